//! The repeat of a request with an idempotency key gets the reply of the first.

use std::time::Duration;

use fogfun_core::Value;
use fogfun_core::admin::objects::{ObjectAsk, ObjectRequest};
use fogfun_core::admin::questions::TIMEOUT_TYPENAME;
use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_core::connector::replies::{read_refusal, refusal};
use fogfun_core::connector::{FAILURE_TYPENAME, REFUSAL_TYPENAME, REPLY_TYPE};
use fogfun_core::function::{Context, Handlers, OperationResult, PersistedValue};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::message::{Headers, METHOD};
use fogfun_core::value::question::ANSWER_TYPENAME;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_http::connector::{CommitNotice, PostedRecord};
use fogfun_module::Module;
use fogfun_objects::prelude::{Answer, App, Cx, Object, Reply, Service, State, Task, function};

use super::bench::*;
use super::linked::application;
use crate::invocation::envelope_hash;
use crate::io::{Broadcast, ShellRequest, WorkerInput};
use crate::{CRASHES_MAX, Suspect};

/// A request's text is its reply, or says that it fails, or names an id that replies in its place.
fn bench_with(workers: usize, limits: WorkerLimits) -> Bench {
    let function = module(|context, text| match text.split_once(' ') {
        Some(("via", id)) => {
            let client = context.caller().unwrap().id();
            context.send(address("test/a", id), format!("answer {client}"))
        }
        Some(("answer", client)) => context.send(Address::new(REPLY_TYPE, client)?, "passed on"),
        _ if text == "fail" => Err(fogfun_core::FunctionError::terminal("it fails")),
        _ if text == "silent" => Ok(()),
        _ if text == "busy" => {
            let calls =
                PersistedValue::<i64>::new("calls").update(context, |calls| calls.unwrap_or(0) + 1)?;
            context.reply(refusal(if calls == 1 { 503 } else { 429 }, "later"))
        }
        _ => context.reply(text),
    });
    Bench::new(workers, limits, function)
}

fn bench(workers: usize) -> Bench {
    bench_with(workers, limits())
}

fn request_with(id: &str, key: &str, text: &str, headers: &[(&str, &str)]) -> PostedRecord {
    let mut all = Headers::new();
    headers.iter().for_each(|(name, value)| all.push(name, value.as_bytes()));
    let target = address("test/a", id);
    let idempotency = Some((key.into(), 1));
    let record =
        PostedRecord { target, value: text.into(), headers: Some(all.into()), idempotency, reply_to: None };
    PostedRecord { reply_to: record.keyed_client(), ..record }
}

fn request(key: &str, text: &str) -> PostedRecord {
    request_with("x", key, text, &[(METHOD, "rent"), ("property.user", "ada")])
}

/// Returns the outcomes and the replies that the shell has got.
fn heard(bench: &mut Bench) -> Vec<String> {
    let words = |output| match output {
        ShellRequest::DriverMessage { message, .. } => match message.get().unwrap() {
            CommitNotice::Taken { taken, .. } => format!("{taken:?}"),
            CommitNotice::Fetchable(_) => panic!("nothing is fetchable"),
        },
        ShellRequest::Replied { value, .. } if value.typename == FAILURE_TYPENAME => "failed".to_owned(),
        ShellRequest::Replied { value, .. } if value.typename == REFUSAL_TYPENAME => {
            read_refusal(value.bytes()).0.to_string()
        }
        ShellRequest::Replied { value, .. } => value.get::<String>().unwrap(),
        other => panic!("{other:?}"),
    };
    let is_for_egress = |output: &ShellRequest| match output {
        ShellRequest::DriverMessage { message, .. } => message.get::<CommitNotice>().is_none(),
        _ => false,
    };
    bench.heard_over_http().into_iter().filter(|output| !is_for_egress(output)).map(words).collect()
}

fn post(bench: &mut Bench, record: PostedRecord) -> Vec<String> {
    bench.take(record);
    bench.live();
    heard(bench)
}

#[test]
fn a_reply_outlasts_a_crash_a_fold_other_workers_and_the_list_of_keys() {
    let mut bench = bench(2);
    assert_eq!(post(&mut bench, request("first", "bike 7")), ["Accepted", "bike 7"]);
    bench.pass_time(Duration::from_secs(600));
    post(&mut bench, request("second", "bike 8"));

    for workers in [2, 3, 1] {
        bench.restart(workers);
        assert_eq!(post(&mut bench, request("first", "bike 7")), ["bike 7", "Joined"]);
        bench.fold();
    }
}

#[test]
fn another_user_or_another_body_gets_no_reply() {
    let mut bench = bench(1);
    post(&mut bench, request("k", "secret"));
    let of_bob = request_with("x", "k", "secret", &[(METHOD, "rent"), ("property.user", "bob")]);
    assert_eq!(post(&mut bench, of_bob.clone()), ["Reused"]);
    assert_eq!(post(&mut bench, PostedRecord { reply_to: None, ..of_bob }), ["Reused"]);
    assert_eq!(post(&mut bench, request("k", "other")), ["Reused"]);
}

fn json_request(json: &str) -> PostedRecord {
    let record =
        PostedRecord { value: TypedValue::new("application/json", json.as_bytes()), ..request("k", "") };
    PostedRecord { reply_to: record.keyed_client(), ..record }
}

/// Its function replies with the number of its calls.
fn counting_bench(features: DataFeatures) -> Bench {
    let count = |context: &mut Context<'_>, _: &TypedValue| {
        let calls = PersistedValue::<i64>::new("calls").update(context, |calls| calls.unwrap_or(0) + 1)?;
        context.reply(format!("call {calls}"))
    };
    let module = Module::new().bind(TypeName::from_static("test/a"), Handlers::new().fallback(count));
    let mut bench = Bench::new(1, limits(), module);
    let support = ClusterCapabilities { features, ..ClusterCapabilities::newest(bench.limits.sizes) };
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Support(support)));
    bench
}

#[test]
fn a_repeat_may_write_its_json_in_another_way_but_not_its_numbers() {
    let mut bench = counting_bench(DataFeatures::ALL);
    assert_eq!(post(&mut bench, json_request(r#"{"b": 1.0, "a": 2}"#)), ["Accepted", "call 1"]);
    for repeat in [r#"{"a":2,"b":1.0}"#, "{\n \"a\" : 2,\n \"b\" : 1.0\n}"] {
        assert_eq!(post(&mut bench, json_request(repeat)), ["call 1", "Joined"]);
        assert_eq!(post(&mut bench, PostedRecord { reply_to: None, ..json_request(repeat) }), ["Repeated"]);
    }
    assert_eq!(post(&mut bench, json_request(r#"{"a":2,"b":1}"#)), ["Reused"]);
}

#[test]
fn the_new_hashes_wait_for_every_board_and_the_former_ones_still_match() {
    let first = json_request(r#"{"b": 1, "a": 2}"#);
    let mut bench = counting_bench(DataFeatures::LAST_RELEASE);
    assert_eq!(post(&mut bench, first.clone()), ["Accepted", "call 1"]);
    assert_eq!(post(&mut bench, json_request(r#"{"a":2,"b":1}"#)), ["Reused"]);

    // After a restart, the bench has all features.
    bench.restart(1);
    assert_eq!(post(&mut bench, first.clone()), ["call 1", "Joined"]);
    assert_eq!(post(&mut bench, PostedRecord { reply_to: None, ..first }), ["Repeated"]);
}

#[test]
fn after_a_refusal_with_503_one_repeat_runs_and_the_others_join_it() {
    let mut bench = bench(1);
    assert_eq!(post(&mut bench, request("k", "busy")), ["Accepted", "503"]);
    bench.restart(1);
    assert_eq!(post(&mut bench, PostedRecord { reply_to: None, ..request("k", "busy") }), ["Repeated"]);

    bench.take(request("k", "busy"));
    assert_eq!(post(&mut bench, request("k", "busy")), ["Accepted", "Joined", "429"]);
    assert_eq!(post(&mut bench, request("k", "busy")), ["429", "Joined"]);
}

#[test]
fn a_repeat_waits_only_for_a_method() {
    let mut bench = bench(1);
    for (headers, outcome) in [(&[(METHOD, "rent")][..], "Joined"), (&[], "Repeated")] {
        assert_eq!(post(&mut bench, request_with(outcome, "k", "silent", headers)), ["Accepted"]);
        assert_eq!(post(&mut bench, request_with(outcome, "k", "silent", headers)), [outcome]);
    }
}

#[test]
fn a_dead_letter_and_a_dropped_request_end_the_wait() {
    let mut bench = bench(1);
    post(&mut bench, request("dead", "fail"));
    bench.take(request("dropped", "never"));
    bench.ask_all(AdminRequest::MessageDrop { function_type: "test/a".to_owned(), id: None });
    bench.live();
    heard(&mut bench);

    assert_eq!(post(&mut bench, request("dead", "fail")), ["failed", "Joined"]);
    assert_eq!(post(&mut bench, request("dropped", "never")), ["failed", "Joined"]);
}

#[derive(Default, State)]
struct Locker {}

#[function("test/a")]
impl Locker {
    const NOWHERE: Service<String, String> = Service::post("test/nowhere", "http://nowhere/");
    const MOTOR: Task<String, String> = Task::new("test/motor", Ok);

    /// The text says who is asked, and whether the object ends at once or in the continuation.
    #[on_request]
    fn rent(&self, cx: &mut Cx<Self>, text: String) -> Reply<String> {
        let timeout = Duration::from_hours(1);
        if text == "answered" {
            return cx.ask_and_reply(Self::of("other").echo(text), timeout, cx.me().answered());
        }
        if text == "task" {
            return cx.ask_and_reply(Self::MOTOR.with(text), timeout, cx.me().answered());
        }
        if text == "ended" {
            cx.forget();
        }
        cx.ask_and_reply(Self::NOWHERE.with(text), timeout, cx.me().answered())
    }

    #[on_request]
    fn open(&self, cx: &mut Cx<Self>) -> String {
        if cx.is_older_than(Duration::from_secs(5)) { "too late" } else { "open" }.to_owned()
    }

    #[on_request]
    fn body(&self, cx: &mut Cx<Self>) -> String {
        String::from_utf8_lossy(cx.payload()).into_owned()
    }

    fn echo(&self, text: String) -> String {
        text
    }

    #[then]
    fn answered(&self, cx: &mut Cx<Self>, answer: Answer<String>) -> String {
        cx.forget();
        answer.unwrap_or_else(|_| "no answer".to_owned())
    }
}

fn lockers() -> Bench {
    let module = Module::from(App::new("test").with::<Locker>());
    let limits =
        WorkerLimits { sizes: with_effects(1024 * 1024), memory_bytes: 32 * 1024 * 1024, ..limits() };
    Bench::with_application(1, limits, application(&module.with_wiring(""), module))
}

#[test]
fn the_payload_of_a_request_in_plain_text_is_its_body() {
    let mut bench = lockers();
    let heard = post(&mut bench, request_with("x", "k", "z=1&a=b", &[(METHOD, "body")]));
    assert_eq!(heard, ["Accepted", "z=1&a=b"]);
}

#[test]
fn an_object_sees_that_its_request_has_waited_also_through_a_restart() {
    let mut bench = lockers();
    for (seconds, reply) in [(4, "open"), (6, "too late")] {
        // The bench has no wall clock, so the node does not stamp the request.
        let taken_ms = bench.now.as_millis().to_string();
        bench.take(request_with("x", reply, "", &[(METHOD, "open"), ("time", &taken_ms)]));
        bench.commit();
        bench.restart(1);
        bench.pass_time(Duration::from_secs(seconds));
        bench.live();
        assert_eq!(heard(&mut bench).last().unwrap(), reply);
    }
}

#[test]
fn an_operators_removal_ends_the_wait_for_each_continuation() {
    let asks = vec![ObjectAsk { id: "x".to_owned(), request: ObjectRequest::Remove {} }];
    let by_object = AdminRequest::Objects { function_type: "test/a".to_owned(), asks };
    let by_node = AdminRequest::ObjectDelete { function_type: "test/a".to_owned(), id: "x".to_owned() };
    // The later questions of a backlog are stored in their timers.
    let requests = || (0..120).map(|key| request(&key.to_string(), if key == 0 { "ended" } else { "open" }));

    for removal in [by_object, by_node] {
        let mut bench = lockers();
        for request in requests() {
            assert_eq!(post(&mut bench, request), ["Accepted"]);
        }

        bench.ask("x", removal);
        bench.live();
        assert_eq!(heard(&mut bench), ["failed"; 119]);

        // The client of the ended object waits on, until that is deleted too.
        let name = "_ended".to_owned();
        bench.ask(
            "x",
            AdminRequest::StateDelete { function_type: "test/a".to_owned(), id: "x".to_owned(), name },
        );
        bench.live();
        assert_eq!(heard(&mut bench), ["failed"]);

        bench.restart(1);
        for request in requests() {
            assert_eq!(post(&mut bench, request), ["failed", "Joined"]);
        }
    }
}

#[test]
fn dropping_the_timeout_of_its_question_ends_the_wait() {
    let mut bench = lockers();
    post(&mut bench, request("k", "open"));
    bench.pass_time(Duration::from_hours(2));
    bench.ask_all(drop_all());
    bench.live();
    assert_eq!(heard(&mut bench), ["failed"]);
}

#[test]
fn after_a_dropped_answer_the_client_hears_only_of_the_timeout() {
    let mut bench = lockers();
    bench.take(request("k", "answered"));
    run_until(&mut bench, ANSWER_TYPENAME);
    bench.ask_all(drop_all());
    bench.live();
    assert_eq!(heard(&mut bench), ["Accepted"]);

    bench.pass_time(Duration::from_hours(2));
    bench.live();
    assert_eq!(heard(&mut bench), ["no answer"]);
}

#[test]
fn deleting_the_open_questions_ends_the_wait_for_each_continuation() {
    let mut bench = with_backlog();
    post(&mut bench, request("carried", "open"));

    let [function_type, id, name] = ["test/a", "x", "_questions"].map(str::to_owned);
    bench.ask("x", AdminRequest::StateDelete { function_type, id, name });
    bench.live();
    assert_eq!(heard(&mut bench), ["failed"; 101]);
}

/// The object has so many open questions that the next ones carry their continuations.
fn with_backlog() -> Bench {
    let mut bench = lockers();
    for key in 0..100 {
        post(&mut bench, request(&key.to_string(), "open"));
    }
    bench
}

fn drop_all() -> AdminRequest {
    AdminRequest::MessageDrop { function_type: "test/a".to_owned(), id: Some("x".to_owned()) }
}

/// Runs until the object's first message has this type. Returns that as a suspect of too many crashes.
fn run_until(bench: &mut Bench, typename: &str) -> Suspect {
    for _ in 0..10 {
        if let Some(locker) = bench.workers[0].instances.get(&address("test/a", "x"))
            && let Some(first) = locker.mailbox.in_memory().next()
            && first.envelope.value.typename == typename
        {
            let message_hash = envelope_hash(&first.envelope);
            return Suspect { address_hash: locker.hash, message_hash, ends: CRASHES_MAX };
        }
        bench.run(0, 1);
    }
    panic!("no message is a {typename}");
}

/// Lets the worker give up the next message of this type. The mailbox is evicted at once.
fn give_up(bench: &mut Bench, typename: &str) {
    let suspect = run_until(bench, typename);
    bench.commit();
    bench.fold();
    let worker = &mut bench.workers[0];
    worker.config.suspects.push(suspect);
    worker.run(bench.now, 1);

    let index = worker.instances.find(&address("test/a", "x")).unwrap();
    worker.instances.at(index).spill(worker.epochs.folded(), 0);
    bench.live();
}

/// Returns what a repeat gets after the time of the timeout, and after a retry of the dead letters.
fn repeats(bench: &mut Bench, text: &str) -> [String; 2] {
    bench.pass_time(Duration::from_hours(2));
    bench.live();
    heard(bench);
    let before = post(bench, request("k", text)).remove(0);

    bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    bench.live();
    heard(bench);
    [before, post(bench, request("k", text)).remove(0)]
}

#[test]
fn p10_the_continuation_of_an_answer_that_is_given_up_runs_only_as_a_retried_dead_letter() {
    for mut bench in [lockers(), with_backlog()] {
        bench.take(request("k", "answered"));
        give_up(&mut bench, ANSWER_TYPENAME);
        assert_eq!(heard(&mut bench), ["Accepted", "failed"]);
        assert_eq!(bench.workers[0].config.suspects, []);
        assert_eq!(repeats(&mut bench, "answered"), ["failed", "answered"]);
    }
}

#[test]
fn an_answer_that_cannot_even_close_its_question_is_the_dead_letter() {
    let mut bench = lockers();
    bench.take(request("k", "answered"));
    for _ in 0..2 {
        let suspect = run_until(&mut bench, ANSWER_TYPENAME);
        bench.workers[0].config.suspects.push(suspect);
        bench.run(0, 1);
    }
    bench.live();
    assert_eq!(heard(&mut bench), ["Accepted"]);

    bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    bench.live();
    assert_eq!(heard(&mut bench), ["answered"]);
}

#[test]
fn p10_the_outcome_of_a_task_is_given_up_as_an_answer_is() {
    let mut bench = lockers();
    post(&mut bench, request("k", "task"));
    bench.end_operation(Ok(TypedValue::new(JSON_TYPENAME, br#""task""#.to_vec())));
    give_up(&mut bench, OperationResult::TYPENAME);
    assert_eq!(repeats(&mut bench, "task"), ["failed", "task"]);
}

#[test]
fn p10_a_timeout_that_is_given_up_closes_its_question() {
    let mut bench = lockers();
    post(&mut bench, request("k", "open"));
    bench.pass_time(Duration::from_hours(2));
    give_up(&mut bench, TIMEOUT_TYPENAME);
    assert_eq!(heard(&mut bench), ["failed"]);

    // The object counts the dead letter of its continuation for as long as that exists.
    bench.ask_all(AdminRequest::DeadLetterDrop { letters: DeadLetterFilter::default() });
    bench.live();
    bench.fold();
    assert_eq!(bench.stored(|key| matches!(key, Key::State { id: "x", .. })), 0);
}

#[test]
fn a_continuation_that_replies_and_ends_its_object_sends_no_failure() {
    assert_eq!(post(&mut lockers(), request("k", "answered")), ["Accepted", "answered"]);
}

#[test]
fn a_reply_that_crosses_a_cut_from_another_worker_is_stored_in_that_frame() {
    let mut bench = bench(2);
    let request = || request_with(&id_of(0, 2), "k", &format!("via {}", id_of(1, 2)), &[(METHOD, "rent")]);
    bench.take(request());
    bench.run(0, 1);
    while bench.pass(0, 1) {}
    bench.run(1, 1);
    bench.cut();
    bench.gather();
    bench.restart(2);

    heard(&mut bench);
    assert_eq!(post(&mut bench, request()), ["passed on", "Joined"]);
}

#[test]
fn replies_are_bounded_through_restarts_and_go_after_a_day() {
    let mut bench = bench_with(1, WorkerLimits { backlog_bytes_max: 16 * 2_000, ..limits() });
    let text = "x".repeat(500);
    let is_kept = |bench: &mut Bench, key: &str| {
        post(bench, request(key, &text));
        bench.restart(1);
        post(bench, request(key, &text)) != ["Repeated"]
    };
    assert_eq!(["a", "b", "c", "d"].map(|key| is_kept(&mut bench, key)), [true, true, true, false]);
    post(&mut bench, request("e", &text));
    assert_eq!(bench.counter(0, "replies-not-kept"), 1);

    bench.fold();
    bench.pass_time(Duration::from_hours(29));
    assert!(is_kept(&mut bench, "f"));
    for _ in 0..3 {
        bench.fold();
        bench.send(&address("test/a", "y"), "silent");
        bench.live();
    }
    bench.fold();
    assert_eq!(
        bench.stored(|key| matches!(key, Key::Seen { id, scope: b"reply" } if id.starts_with('k'))),
        1
    );
}
