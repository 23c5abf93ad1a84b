//! The limits on replies and on the states of a remote id, and the memory that calls share.

use fogfun_core::admin::AdminRequest;
use fogfun_core::fake::endpoint::bounded;
use fogfun_core::limits::SizeLimits;
use fogfun_core::value::Value;

use super::*;

/// Each text is a state's name and its new size, or `send` and a number of messages of 1,000 bytes.
fn sized(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    let text = message.get::<String>()?;
    let (name, number) = text.split_once(' ').unwrap();
    let number: usize = number.parse()?;
    for name in ["a", "b", "c"].into_iter().filter(|known| name.contains(known)) {
        PersistedValue::<String>::new(name).set(context, "x".repeat(number))?;
    }
    if name == "send" {
        (0..number).try_for_each(|_| context.send(address("test/ear", "x"), "x".repeat(1_000)))?;
    }
    COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    Ok(())
}

struct Rig {
    bench: Bench,
    endpoint: Endpoint,
}

impl Rig {
    fn new(limits: WorkerLimits) -> Self {
        let mut states = vec![("count", i64::TYPENAME)];
        states.extend(["a", "b", "c"].map(|name| (name, String::TYPENAME)));
        let endpoint = Endpoint::new(|_| Some(Box::new(sized) as Box<dyn StatefulFunction>), states);
        Self { bench: Bench::new(1, limits, module(|_, _| Ok(()))), endpoint }
    }

    /// Sends a message to `remote/a`, whose limit is 65,536 bytes. No time passes, so nothing is retried.
    fn send(&mut self, id: &str, text: &str) {
        self.bench.send(&address("remote/a", id), text);
        self.answer();
    }

    fn answer(&mut self) {
        self.bench.settle();
        while let Some((_, call)) = self.bench.calls.first().cloned() {
            let outcome = bounded(&call, self.endpoint.answer(&call.body));
            self.bench.end_call(|_| outcome);
            self.bench.settle();
        }
    }

    /// Stores states without a check of their total, as Rust functions do.
    fn store(&mut self, id: &str, names: &[&str], bytes: usize) {
        for name in names {
            let value = fogfun_core::admin::AdminValue {
                typename: String::TYPENAME.to_owned(),
                bytes: BASE64_STANDARD.encode("x".repeat(bytes).encode()),
                ..Default::default()
            };
            let [function_type, id, name] = ["remote/a", id, name].map(str::to_owned);
            self.bench
                .ask(&id.clone(), AdminRequest::StateSet { function_type, id, name, value, expected: None });
            self.bench.commit();
            self.bench.answer().unwrap();
        }
    }
}

fn roomy() -> WorkerLimits {
    WorkerLimits { memory_bytes: 16 << 20, sizes: SizeLimits::DEFAULT, ..limits() }
}

#[test]
fn a_write_beyond_the_total_of_the_states_is_a_dead_letter_at_once_and_the_id_goes_on() {
    let mut rig = Rig::new(roomy());
    for text in ["a 30000", "b 30000", "c 30000", "c 10"] {
        rig.send("x", text);
    }
    let [letter] = rig.bench.events_of("dead-letter")[..] else { panic!() };
    let refusal = "would total 90115 bytes; the limit is 65536. Raise the endpoint's `payload_max_bytes`";
    assert!(letter.contains(refusal), "{letter}");
    assert_eq!(count(&mut rig.bench, "x"), long(3));
}

#[test]
fn a_total_near_its_limit_is_listed_with_its_largest_state() {
    let mut rig = Rig::new(roomy());
    for (text, listed) in [("a 20000", 0), ("b 30000", 1), ("c 10", 1), ("a 10", 0)] {
        rig.send("x", text);
        assert_eq!(rig.bench.status(0).large_states.len(), listed);
    }
    let [warning] = rig.bench.events_of("state-large")[..] else { panic!() };
    assert!(warning.starts_with("the state `b`") && warning.contains("other states total"), "{warning}");
}

#[test]
fn states_that_already_exceed_the_total_are_delivered_and_may_only_shrink() {
    let mut rig = Rig::new(roomy());
    rig.store("x", &["a", "b", "c"], 30_000);
    // The first call also adds the count.
    for text in ["abc 29000", "a 29001", "a 0"] {
        rig.send("x", text);
    }
    assert_eq!(rig.bench.events_of("dead-letter").len(), 1);
    assert_eq!(count(&mut rig.bench, "x"), long(2));
}

#[test]
fn states_far_above_the_total_wait_without_a_connection_until_one_is_deleted() {
    let mut rig = Rig::new(roomy());
    rig.store("x", &["a", "b"], 70_000);
    rig.send("x", "b 0");
    rig.send("y", "b 0");
    let status = rig.bench.status(0);
    assert_eq!((status.messages_waiting, status.dead_letters, status.endpoints[0].in_flight), (1, 0, 0));
    assert!(status.too_large[0].reason.contains("`payload_max_bytes`"), "{:?}", status.too_large);
    let [function_type, id, name] = ["remote/a", "x", "a"].map(str::to_owned);
    rig.bench.ask("x", AdminRequest::StateDelete { function_type, id, name });
    rig.answer();
    let status = rig.bench.status(0);
    assert_eq!((status.messages_waiting, status.dead_letters, status.too_large), (0, 0, vec![]));
}

#[test]
fn a_reply_above_the_limit_is_a_dead_letter_at_once_that_names_the_setting() {
    let mut rig = Rig::new(roomy());
    rig.send("x", "send 70");
    let [letter] = rig.bench.events_of("dead-letter")[..] else { panic!() };
    assert!(letter.contains("the limit is 65536. Raise the endpoint's `payload_max_bytes`"), "{letter}");
}

#[test]
fn where_failures_block_a_value_above_the_limit_is_no_dead_letter() {
    let mut rig =
        Rig::new(WorkerLimits { sizes: SizeLimits { value_bytes: 100, ..roomy().sizes }, ..roomy() });
    rig.bench.send(&address("remote/blocking", "x"), "a 200");
    rig.answer();
    assert!(rig.bench.events_of("invocation-failed")[0].contains("the limit is 100. Raise"));
    assert!(rig.bench.status(0).too_large[0].reason.contains("`memory_bytes`"));
    rig.send("x", "a 200");
    let status = rig.bench.status(0);
    assert_eq!((status.messages_waiting, status.dead_letters), (1, 1));
}

#[test]
fn a_reply_that_outgrows_its_room_is_asked_for_again_with_all_room() {
    let mut rig = Rig::new(WorkerLimits { memory_bytes: 512 * 1024, usual_reply_bytes: 100, ..limits() });
    rig.send("x", "c 0");
    let before = rig.endpoint.answered;
    rig.send("x", "a 10000");
    assert_eq!(rig.endpoint.answered - before, 1, "memory was to spare");
    rig.send("y", "a 40000");
    assert_eq!(rig.endpoint.answered - before, 3);
    rig.send("z", "a 40000");
    assert_eq!(rig.endpoint.answered - before, 4, "the function's next call has that room at once");
    assert_eq!((rig.bench.events.len(), rig.bench.status(0).messages_waiting), (0, 0));
}

#[test]
fn a_url_whose_calls_hang_leaves_another_its_share() {
    // Room for four calls. Each function of `remote/*` has a URL of its own, with two connections.
    let mut rig = Rig::new(WorkerLimits { calls_bytes: 4 * 131_072, ..roomy() });
    for function in ["shared/a", "remote/a"] {
        rig.bench.send(&address(function, "first"), "c 0");
        rig.answer();
    }
    for function in ["shared/a", "remote/a"] {
        (0..9).for_each(|id| rig.bench.send(&address(function, &id.to_string()), "c 0"));
        rig.bench.settle();
    }
    let in_flight: Vec<_> = rig.bench.status(0).endpoints.iter().map(|url| url.in_flight).collect();
    assert_eq!(in_flight, [4, 2]);
    rig.answer();
    assert_eq!(rig.bench.status(0).messages_waiting, 0);
}
