//! An output to a function in a worker, without threads or programs. The numbers H1 to H24 are those of the
//! crash schedules in docs/internals/protocols/http-egress.md.

use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

use fogfun_advice::health::judge;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::{AdminReply, AdminRequest, ConnectorStatus, DeadLetterFilter, Status};
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::limits::WorkerLimits;
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_http::egress::{DeliveryCall, DeliveryOutcome, EgressConfig, FunctionEgressConfig};
use fogfun_module::{Module, Specification};
use serde_json::{Value, json};

use super::bench::*;
use crate::io::{ConnectorIndex, ShellRequest, WorkerInput};

mod readings;

const BOOKS: TypeName = TypeName::from_static("test/books");

/// The deliveries of one call.
type Batch = Vec<Value>;

struct Rig {
    bench: Bench,
    connector: ConnectorIndex,
    /// The call that the egress has started, and that the test has not ended yet.
    running: Option<Batch>,
}

impl Rig {
    fn new(keys: &str) -> Self {
        Self::with(limits(), keys)
    }

    fn with(limits: WorkerLimits, keys: &str) -> Self {
        let mut bench = Bench::new(1, limits, forwarding());
        let connector = bench.restart_with_kind(forwarding(), config(keys));
        Self { bench, connector, running: None }
    }

    fn restart(&mut self) {
        self.call();
        self.running = None;
        self.bench.restart(1);
    }

    /// Has an id send these numbers as texts, without a commit.
    fn send(&mut self, id: &str, numbers: Range<usize>) {
        for number in numbers {
            self.bench.send(&address("test/a", id), number.to_string());
            self.bench.settle();
        }
    }

    fn commit(&mut self, numbers: Range<usize>) {
        self.send("a", numbers);
        self.bench.commit();
    }

    /// Returns the running call, and checks that no other has started beside it.
    fn call(&mut self) -> Option<Batch> {
        for request in self.bench.heard_over_http() {
            if let ShellRequest::DriverMessage { message, .. } = request
                && let Some(DeliveryCall { deliveries }) = message.get()
            {
                let earlier = self.running.replace(serde_json::from_slice(deliveries).unwrap());
                assert_eq!(earlier, None, "two calls overlap");
            }
        }
        self.running.clone()
    }

    fn values(&mut self) -> Vec<usize> {
        values(&self.call().unwrap_or_default())
    }

    fn end(&mut self, outcome: DeliveryOutcome) {
        assert!(self.call().is_some(), "no call runs");
        self.running = None;
        let message = DriverMessage::new(outcome);
        self.bench.tell(0, WorkerInput::DriverMessage { connector: self.connector, message });
    }

    fn wait(&mut self, milliseconds: u64) {
        self.bench.pass_time(Duration::from_millis(milliseconds));
    }

    /// Ends each call for this many seconds. Returns the values of the calls that have returned.
    fn serve(&mut self, seconds: u64, function: impl Fn(&[usize]) -> DeliveryOutcome) -> Vec<usize> {
        let mut written = Vec::new();
        for _ in 0..=10 * seconds {
            while self.call().is_some() {
                let values = self.values();
                let outcome = function(&values);
                if outcome == DeliveryOutcome::Returned {
                    written.extend(values);
                }
                self.end(outcome);
            }
            self.bench.commit();
            self.wait(100);
        }
        written
    }

    fn set_aside(&mut self) -> bool {
        let reply = self.bench.ask_all(AdminRequest::DeadLetterAdd { egress: BOOKS.to_string() });
        matches!(reply, AdminReply::Done { count: 1 })
    }

    fn status(&mut self) -> ConnectorStatus {
        self.bench.status(0).connectors.into_iter().find(|it| it.name == BOOKS.as_str()).unwrap()
    }

    /// The kind and text of each alarm that names the egress. No alarm may speak of HTTP or halt the node.
    fn alarms(&mut self) -> Vec<String> {
        let node = json!({ "serving": true, "runtime_ms": self.bench.now.as_millis() });
        let status = Status::from(json!({ "node": node, "workers": [self.bench.status(0)] }));
        let mut problems = judge(&status, 0).problems;
        problems.retain(|problem| problem.text.contains(BOOKS.as_str()));
        for problem in &problems {
            let words = format!("{} {}", problem.text, problem.advice);
            assert!(["URL", "HTTP", "server", "request"].iter().all(|it| !words.contains(it)), "{words}");
            assert!(!problem.halts, "{words}");
        }
        problems.iter().map(|problem| format!("{} {}", problem.kind, problem.text)).collect()
    }

    fn dead_letters(&mut self) -> Vec<String> {
        self.bench.commit();
        let letters = DeadLetterFilter::default();
        match self.bench.ask_all(AdminRequest::DeadLetterList { letters, after: None, entries_max: 100 }) {
            AdminReply::DeadLetters { letters, .. } => letters.into_iter().map(|it| it.reason).collect(),
            other => panic!("{other:?}"),
        }
    }
}

fn specification(keys: &str) -> Specification {
    let yaml = format!("kind: fogfun.http.v1/egress\nspec: {{id: {BOOKS}, {keys}}}");
    Specification::parse("module.yaml", &yaml, &|_| None).unwrap()
}

fn config(keys: &str) -> FunctionEgressConfig {
    let module = specification(&format!("function: {BOOKS}, {keys}"));
    FunctionEgressConfig::clone(&module.connectors_of_kind::<FunctionEgressConfig>()[0].1)
}

/// The shell would run the operation, so the tests take its place.
fn forwarding() -> Module {
    module(|context, text| context.egress(&BOOKS, text))
        .operation("test/books", |_: &TypedValue| Ok(TypedValue::default()))
}

fn values(batch: &[Value]) -> Vec<usize> {
    batch.iter().map(|delivery| delivery["value"].as_str().unwrap().parse().unwrap()).collect()
}

fn all(numbers: Range<usize>) -> Vec<usize> {
    numbers.collect()
}

fn failed() -> DeliveryOutcome {
    DeliveryOutcome::Failed(Failure::new("no database"))
}

fn refused() -> DeliveryOutcome {
    DeliveryOutcome::Refused(Failure::new("bad row"))
}

fn accept(_: &[usize]) -> DeliveryOutcome {
    DeliveryOutcome::Returned
}

/// A function that ends with `outcome` if it gets the value `bad`.
fn stumble_at(bad: usize, outcome: DeliveryOutcome) -> impl Fn(&[usize]) -> DeliveryOutcome {
    move |values| if values.contains(&bad) { outcome.clone() } else { DeliveryOutcome::Returned }
}

#[test]
fn h1_no_call_has_a_result_before_its_commit() {
    let mut rig = Rig::new("batch: 10");
    rig.send("a", 0..3);
    rig.bench.cut();
    assert_eq!(rig.call(), None);

    rig.restart();
    rig.commit(3..4);
    assert_eq!(rig.values(), [3]);
}

#[test]
fn all_senders_share_one_order_and_a_call_has_at_most_a_batch() {
    let mut rig = Rig::new("batch: 3");
    rig.send("a", 0..1);
    rig.send("b\"\n", 1..2);
    rig.commit(2..5);
    let ids: Vec<_> = rig.call().unwrap().iter().map(|delivery| delivery["id"].clone()).collect();
    assert_eq!(ids, ["a", "b\"\n", "a"]);
    assert_eq!(rig.values(), [0, 1, 2]);

    rig.end(DeliveryOutcome::Returned);
    assert_eq!(rig.values(), [3, 4]);
}

#[test]
fn h5_a_refused_result_is_in_the_outbox_or_a_dead_letter_and_never_both() {
    let mut rig = Rig::new("batch: 1");
    rig.commit(0..2);
    rig.end(refused());
    rig.restart();
    assert_eq!(rig.values(), [0]);
    assert_eq!(rig.dead_letters(), [""; 0]);

    rig.end(refused());
    rig.bench.commit();
    rig.restart();
    assert_eq!(rig.values(), [1]);
    assert_eq!(rig.dead_letters(), ["the function refused it: bad row"]);
}

#[test]
fn h6_a_retried_refusal_has_its_sender_and_a_new_key() {
    let mut rig = Rig::new("batch: 1");
    rig.commit(0..1);
    let first = rig.call().unwrap().remove(0);
    rig.end(refused());
    rig.bench.commit();

    rig.bench.ask_worker(0, AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    rig.commit(0..0);
    let again = rig.call().unwrap().remove(0);
    assert_eq!((&again["id"], &again["value"]), (&first["id"], &first["value"]));
    assert_ne!(again["key"], first["key"]);
}

#[test]
fn h24_a_dead_letter_that_the_function_may_have_stored_keeps_its_key() {
    let hang: fn(&mut Rig) = |rig| {
        rig.wait(30_000);
        assert!(rig.set_aside());
        rig.end(DeliveryOutcome::Returned);
    };
    let fail: fn(&mut Rig) = |rig| {
        rig.end(failed());
        assert!(rig.set_aside());
    };
    let expire: fn(&mut Rig) = |rig| {
        rig.wait(60_000);
        rig.end(failed());
    };
    for give_up in [hang, fail, expire] {
        let mut rig = Rig::new("batch: 1, giveUpAfter: 60 s");
        rig.commit(0..1);
        let first = rig.call();
        for seed in [2, 3] {
            give_up(&mut rig);
            assert_eq!(rig.dead_letters().len(), 1);
            rig.bench.seed = seed;
            rig.restart();

            rig.bench.ask_worker(0, AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
            rig.commit(0..0);
            assert_eq!(rig.call(), first);
        }
    }
}

#[test]
fn h8_the_results_of_a_renamed_output_wait_until_it_is_back() {
    let mut rig = Rig::new("batch: 10");
    rig.commit(0..2);
    let first = rig.call();
    rig.running = None;

    rig.bench.restart_with(1, forwarding());
    let alarm = "egress-removed 2 results wait for an egress that is no longer in the module: test/books";
    assert_eq!(rig.alarms(), [alarm]);

    rig.bench.restart_with_kind(forwarding(), config("batch: 10"));
    assert_eq!(rig.call(), first);
}

#[test]
fn h14_a_copy_of_the_data_gives_new_results_other_keys() {
    let [one, other] = [2, 3].map(|seed| {
        let mut rig = Rig::new("batch: 1");
        rig.bench.seed = seed;
        rig.restart();
        rig.commit(0..1);
        rig.call().unwrap().remove(0)
    });
    assert_ne!(one["key"], other["key"]);
}

#[test]
fn h19_results_repeat_with_their_keys_until_their_delete_is_committed() {
    let mut rig = Rig::new("batch: 10");
    rig.commit(0..2);
    let first = rig.call().unwrap();
    rig.commit(2..3);
    rig.end(DeliveryOutcome::Returned);

    rig.restart();
    assert_eq!(rig.values(), [0, 1, 2]);
    assert_eq!(rig.call().unwrap()[..2], first);

    rig.end(DeliveryOutcome::Returned);
    rig.bench.commit();
    rig.restart();
    rig.commit(0..1);
    assert_eq!(rig.values(), [0]);
    assert_ne!(rig.call().unwrap()[0]["key"], first[0]["key"], "an equal value is another result");
}

#[test]
fn h20_a_refusal_makes_one_dead_letter_and_the_others_arrive_in_order() {
    for bad in 0..13 {
        let mut rig = Rig::new("batch: 10");
        rig.commit(0..13);
        let written = rig.serve(0, stumble_at(bad, refused()));
        assert_eq!(written, [all(0..bad), all(bad + 1..13)].concat());
        assert_eq!(rig.dead_letters().len(), 1);
        assert_eq!(rig.status().published, 12);
    }
}

/// Sends 600 results in batches of up to 50, and returns the size of each call.
fn call_sizes(is_bad: impl Fn(&usize) -> bool) -> Vec<usize> {
    let mut rig = Rig::new("batch: 50");
    rig.commit(0..600);
    let sizes = RefCell::new(Vec::new());
    let written = rig.serve(0, |values| {
        sizes.borrow_mut().push(values.len());
        if values.iter().any(&is_bad) { refused() } else { DeliveryOutcome::Returned }
    });

    assert_eq!(written, Vec::from_iter((0..600).filter(|value| !is_bad(value))));
    sizes.into_inner()
}

#[test]
fn h20_frequent_refusals_do_not_each_cost_a_search_of_the_full_batch() {
    let offered: usize = call_sizes(|value| value % 10 == 3).iter().sum();
    assert!(offered < 4 * 600, "the function has got {offered} results");
}

#[test]
fn h20_the_batches_grow_back_to_their_full_size_after_refusals() {
    let sizes = call_sizes(|value| *value < 20);
    let last_single = sizes.iter().rposition(|size| *size == 1).unwrap();
    assert_eq!(sizes[last_single..][..8], [1, 2, 4, 8, 16, 32, 50, 50]);
}

#[test]
fn a_result_that_does_not_fit_into_a_call_is_in_the_next() {
    let mut rig = Rig::new("batch: 500");
    rig.commit(0..200);
    assert!(rig.values().len() < 200, "the limit on bytes cuts the batch");
    assert_eq!(rig.serve(0, accept), all(0..200));
}

#[test]
fn h20_later_results_wait_behind_a_failing_one_until_the_operator_sets_it_aside() {
    for bad in 0..13 {
        let mut rig = Rig::new("batch: 10");
        rig.commit(0..13);
        assert_eq!(rig.serve(20, stumble_at(bad, failed())), all(0..bad));
        let alarm =
            "http-failing test/books: results wait, because the call of the function failed: no database";
        assert_eq!(rig.alarms(), [alarm]);

        assert!(rig.set_aside());
        assert_eq!(rig.serve(1, accept), all(bad + 1..13));
        assert_eq!(rig.dead_letters().len(), 1);
    }
}

#[test]
fn the_operator_cannot_set_aside_a_result_that_has_only_failed_among_others() {
    let mut rig = Rig::new("batch: 10");
    rig.commit(0..10);
    rig.end(failed());
    assert!(!rig.set_aside());
}

#[test]
fn after_an_outage_of_days_all_results_arrive_and_the_batches_are_full_again() {
    let mut rig = Rig::new("batch: 10");
    rig.commit(0..30);
    for _ in 0..72 {
        rig.end(failed());
        assert_eq!(rig.call(), None);
        rig.wait(3_600_000);
    }

    assert_eq!(rig.values(), [0]);
    rig.end(DeliveryOutcome::Returned);
    assert_eq!(rig.values(), all(1..11));
    assert_eq!(rig.serve(0, accept), all(1..30));
    assert_eq!((rig.alarms().len(), rig.dead_letters().len()), (0, 0));
}

#[test]
fn h21_a_call_that_outlasts_its_timeout_is_reported_and_still_counts() {
    let mut rig = Rig::new("batch: 10, timeout: 50 s");
    rig.commit(0..2);
    rig.commit(2..3);
    rig.wait(49_000);
    assert_eq!(rig.alarms(), [""; 0]);

    rig.wait(1_000);
    let alarms = rig.alarms();
    assert!(alarms.len() == 1 && alarms[0].contains("has not returned within its `timeout`"), "{alarms:?}");

    rig.end(DeliveryOutcome::Returned);
    assert_eq!(rig.values(), [2]);
    assert_eq!(rig.alarms(), [""; 0]);
}

#[test]
fn a_hung_function_stalls_no_object() {
    let mut rig = Rig::with(WorkerLimits { memory_bytes: 1024 * 1024, ..limits() }, "batch: 100");
    rig.commit(0..1);
    rig.wait(1_000);
    for hundreds in 0..30 {
        rig.commit(1 + 100 * hundreds..101 + 100 * hundreds);
        rig.bench.fold();
    }
    assert_eq!(rig.status().outbox_entries, 3_001);
    assert!(rig.bench.status(0).intake_closed.is_none());

    assert_eq!(rig.serve(10, accept), all(0..3_001));
}

#[test]
fn h23_a_function_that_hangs_or_fails_at_the_end_of_a_burst_stalls_no_object() {
    let hang: fn(&mut Rig) = |_| {};
    let fail: fn(&mut Rig) = |rig| rig.end(failed());
    for fault in [hang, fail] {
        let mut rig = Rig::with(WorkerLimits { memory_bytes: 1024 * 1024, ..limits() }, "batch: 100");
        for hundreds in 0..25 {
            rig.commit(100 * hundreds..100 * (hundreds + 1));
            rig.bench.fold();
        }
        fault(&mut rig);
        rig.wait(1_000);
        assert_eq!(rig.bench.status(0).intake_closed, None);

        assert_eq!(rig.serve(10, accept), all(0..2_500));
    }
}

#[test]
fn h22_the_end_of_a_call_finishes_no_result_in_place_of_removed_ones() {
    let drop_all: fn(&mut Rig) = |rig| assert_eq!(rig.bench.drop_results(&BOOKS), 1);
    let set_aside: fn(&mut Rig) = |rig| assert!(rig.set_aside());
    for remove in [drop_all, set_aside] {
        for outcome in [DeliveryOutcome::Returned, refused(), failed()] {
            let mut rig = Rig::new("batch: 10");
            rig.commit(0..1);
            rig.wait(30_000);
            remove(&mut rig);
            rig.commit(1..2);
            assert_eq!(rig.values(), [0], "the next call waits for the running one");

            rig.end(outcome);
            assert_eq!(rig.values(), [1]);
        }
    }
}

#[test]
fn a_function_that_refuses_everything_does_not_use_up_a_backlog() {
    let mut rig = Rig::new("batch: 4");
    rig.commit(0..600);
    rig.serve(10, |_| refused());
    assert_eq!(rig.status().outbox_entries, 100);
    let alarms = rig.alarms();
    assert!(alarms.iter().any(|it| it.contains("has refused the last 500 results")), "{alarms:?}");

    assert_eq!(rig.serve(40, accept), all(500..600));
}

#[test]
fn dlq_add_lets_further_refusals_become_dead_letters() {
    let mut rig = Rig::new("batch: 1");
    rig.commit(0..600);
    let function = |values: &[usize]| if values == [599] { DeliveryOutcome::Returned } else { refused() };
    assert_eq!(rig.serve(1, function), all(0..0));

    assert!(rig.set_aside());
    assert_eq!(rig.serve(1, function), [599]);
}

#[test]
fn a_result_expires_only_while_the_function_does_not_have_it() {
    for (outcome, expired) in [(DeliveryOutcome::Returned, 1), (failed(), 2)] {
        let mut rig = Rig::new("batch: 1, giveUpAfter: 10 s");
        rig.commit(0..2);
        rig.wait(10_000);
        assert_eq!(rig.dead_letters().len(), 1);

        rig.end(outcome);
        assert_eq!(rig.dead_letters().len(), expired);
        assert_eq!((rig.status().outbox_entries, rig.status().problems.len()), (0, 0));
    }
}

#[test]
fn a_rate_spaces_the_calls() {
    let mut rig = Rig::new("batch: 2, rate: 1/min");
    rig.commit(0..3);
    rig.end(DeliveryOutcome::Returned);
    rig.wait(59_999);
    assert_eq!(rig.call(), None);
    assert_eq!(rig.alarms(), [""; 0]);

    rig.wait(1);
    assert_eq!(rig.values(), [2]);
}

#[test]
fn results_that_were_stored_for_a_url_reach_the_function_only_if_they_are_json() {
    for (format, delivered, alarms) in [("json", vec![0], 0), ("text", vec![], 1)] {
        let module = specification(&format!("url: 'http://web/', format: {format}"));
        let to_url = EgressConfig::clone(&module.connectors_of_kind::<EgressConfig>()[0].1);
        let mut rig = Rig::new("batch: 1");
        rig.bench.restart_with(1, forwarding());
        rig.bench.restart_with_kind(forwarding(), to_url);
        rig.commit(0..1);

        rig.bench.restart_with(1, forwarding());
        rig.bench.restart_with_kind(forwarding(), config("batch: 1"));
        assert_eq!(rig.values(), delivered);
        assert_eq!(rig.alarms().len(), alarms);
    }
}
