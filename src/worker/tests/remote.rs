//! Remote calls, interleaved with commits, failures and crashes.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use fogfun_core::fake::endpoint::{Endpoint, answered};
use fogfun_core::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::remote::call::{AttemptFailureKind, CallOutcome};
use fogfun_core::remote::program::ProcessIndex;
use fogfun_core::value::TypedValue;
use fogfun_module::Module;

use super::bench::*;
use crate::io::{Broadcast, ShellRequest, WorkerActivity, WorkerInput, WorkerOutput};

mod bursts;
mod endpoints;
mod extra_calls;
mod listings;
mod methods;
mod partial;
mod quick;
mod sizes;
mod slow;
mod steps;
mod stuck;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");

/// What runs behind the endpoint: counts; `bad` fails, `to <id>` tells another.
fn function(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    match message.get::<String>()?.as_str() {
        "bad" => return Err("as asked".into()),
        "nowhere" => context.send(address("unbound/type", "x"), "lost")?,
        "here" => context.send(address("test/ear", context.self_address().id()), "told")?,
        _ => {}
    }
    COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    Ok(())
}

fn endpoint() -> Endpoint {
    Endpoint::new(
        |_| Some(Box::new(function) as Box<dyn StatefulFunction>),
        vec![("count", "io.statefun.types/long")],
    )
}

fn bench(ear: &Ear, workers: usize) -> Bench {
    let ear = ear.clone();
    let hears = move |context: &mut Context<'_>, text: &str| {
        ear.hear(context, text);
        Ok(())
    };
    let module: Module = module(hears);
    Bench::new(workers, limits(), module)
}

fn failed(failure: AttemptFailureKind) -> CallOutcome {
    CallOutcome::Failed { failure, text: "as planned".to_owned() }
}

/// Answers calls until none is in flight. Returns the number of messages in each request, except probes.
fn answer_all(bench: &mut Bench, endpoint: &mut Endpoint) -> Vec<usize> {
    let mut batches = Vec::new();
    while !bench.calls.is_empty() {
        batches.push(bench.end_call(|body| endpoint.answer(body)).invocations.len());
        bench.settle();
    }
    batches.retain(|&messages| messages > 0);
    batches
}

/// Answers every call with `answer` for the given time.
fn answer_for(bench: &mut Bench, time: Duration, mut answer: impl FnMut(&Bytes) -> CallOutcome) {
    const STEP: Duration = Duration::from_millis(50);
    for _ in 0..time.as_millis() / STEP.as_millis() {
        while !bench.calls.is_empty() {
            bench.end_call(&mut answer);
            bench.settle();
        }
        bench.pass_time(STEP);
        bench.settle();
    }
}

fn says(body: &Bytes, text: &str) -> bool {
    body.windows(text.len()).any(|window| window == text.as_bytes())
}

fn count(bench: &mut Bench, id: &str) -> Option<String> {
    count_at(bench, "remote/a", id)
}

fn count_at(bench: &mut Bench, function_type: &str, id: &str) -> Option<String> {
    use fogfun_core::admin::{AdminReply, AdminRequest};
    bench.live();
    let function_type = function_type.to_owned();
    let id = id.to_owned();
    let name = "count".to_owned();
    match bench.ask(&id.clone(), AdminRequest::StateGet { function_type, id, name }) {
        Some(AdminReply::State { entries, .. }) => entries.first().map(|entry| entry.value.bytes.clone()),
        other => panic!("{other:?}"),
    }
}

fn long(number: i64) -> Option<String> {
    use fogfun_core::value::Value;
    Some(BASE64_STANDARD.encode(number.encode()))
}

#[test]
fn one_request_per_address_is_out_and_what_comes_meanwhile_is_the_next_batch() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for _ in 0..6 {
        bench.send(&address("remote/a", "x"), "count");
        bench.settle();
        assert_eq!(bench.calls.len(), 1);
    }
    // The first asked without states and is repeated; of the other five three are a batch at most.
    assert_eq!(answer_all(&mut bench, &mut endpoint), [1, 1, 3, 2]);
    assert_eq!(count(&mut bench, "x"), long(6));
}

#[test]
fn the_operator_sets_aside_the_bad_messages_of_a_function_that_fails_for_every_id() {
    use fogfun_core::admin::{AdminReply, AdminRequest};
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for text in ["bad", "bad", "bad", "count"] {
        ["x", "y", "z"].iter().for_each(|id| bench.send(&address("remote/a", id), text));
    }
    bench.settle();
    let mut set_aside = 0;
    for _ in 0..4 {
        answer_for(&mut bench, Duration::from_millis(50), |body| endpoint.answer(body));
        let request = AdminRequest::MessageSetAside { function_type: "remote/a".to_owned() };
        let AdminReply::Done { count } = bench.ask_all(request) else { panic!("no count") };
        set_aside += count;
        bench.settle();
    }
    assert_eq!((set_aside, bench.status(0).dead_letters), (9, 9));
    assert_eq!(["x", "y", "z"].map(|id| count(&mut bench, id)), [long(1), long(1), long(1)]);
}

#[test]
fn a_new_version_may_change_the_type_of_a_state() {
    fn overwrite(context: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        PersistedValue::<f64>::new("count").set(context, 0.5)
    }
    let half = Some(BASE64_STANDARD.encode(TypedValue::from(0.5).bytes()));
    // A function that writes another type than it declares still fails.
    for (declared, expected) in [("io.statefun.types/double", half), ("io.statefun.types/long", long(1))] {
        let mut bench = bench(&Ear::default(), 1);
        let make = |_: &_| Some(Box::new(overwrite) as Box<dyn StatefulFunction>);
        for mut version in [endpoint(), Endpoint::new(make, vec![("count", declared)])] {
            bench.send(&address("remote/a", "x"), "count");
            bench.settle();
            answer_all(&mut bench, &mut version);
            assert_eq!(version.negotiated, 1);
        }
        assert_eq!(count(&mut bench, "x"), expected);
    }
}

#[test]
fn a_state_that_the_operator_changes_during_a_call_is_not_overwritten() {
    use fogfun_core::admin::{AdminRequest, AdminValue};
    use fogfun_core::value::Value;
    let place = || ("remote/a".to_owned(), "x".to_owned(), "count".to_owned());
    let (function_type, id, name) = place();
    let value = AdminValue::new(i64::TYPENAME, &10_i64.encode());
    let set = AdminRequest::StateSet { function_type, id, name, value, expected: None };
    let (function_type, id, name) = place();
    for (change, expected) in [(set, 11), (AdminRequest::StateDelete { function_type, id, name }, 1)] {
        let mut bench = bench(&Ear::default(), 1);
        let mut endpoint = endpoint();
        bench.send(&address("remote/a", "x"), "count");
        bench.settle();
        answer_all(&mut bench, &mut endpoint);
        bench.send(&address("remote/a", "x"), "count");
        bench.settle();
        bench.ask("x", change);
        bench.live();
        assert!(bench.answer().is_some() && bench.calls.len() == 1);
        let batches = answer_all(&mut bench, &mut endpoint);
        assert_eq!((count(&mut bench, "x"), batches), (long(expected), vec![1, 1]));
    }
}

#[test]
fn an_answer_that_comes_behind_the_time_to_stop_holds_up_no_stop() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    let mut calls: Vec<_> = bench.calls.drain(..).map(|(_, call)| call).collect();
    let now = bench.now;
    let worker = &mut bench.workers[0];
    worker.handle_input(now, WorkerInput::Broadcast(Broadcast::Stop(now)));
    let mut has_effect = false;
    let mut is_stopped = false;
    while let Some(call) = calls.pop() {
        let outcome = endpoint.answer(&call.body);
        worker.handle_input(now, WorkerInput::Called { call: call.number, outcome });
        worker.run(now, 10);
        while let Some(output) = worker.poll_output() {
            match output {
                WorkerOutput::Stopped => is_stopped = true,
                WorkerOutput::Activity(WorkerActivity { first_effect: Some(_), .. }) => {
                    has_effect = true;
                    is_stopped = false;
                }
                WorkerOutput::ShellRequest(ShellRequest::Call(call)) => calls.push(call),
                _ => {}
            }
        }
    }
    assert!(has_effect && is_stopped);
}

#[test]
fn states_are_asked_for_once_and_the_others_of_the_type_are_held_meanwhile() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in ["a", "b", "c", "d", "e"] {
        bench.send(&address("remote/a", id), "count");
    }
    bench.settle();
    assert_eq!((bench.calls.len(), bench.status(0).addresses_held), (1, 4));
    assert_eq!(bench.end_call(|body| endpoint.answer(body)).state.len(), 0);
    bench.settle();
    assert_eq!(bench.end_call(|body| endpoint.answer(body)).state.len(), 1);
    bench.settle();
    // The URL takes two at a time.
    assert_eq!((bench.calls.len(), bench.status(0).addresses_held), (2, 0));
    answer_all(&mut bench, &mut endpoint);
    assert_eq!((endpoint.answered, endpoint.negotiated), (6, 1));
    assert_eq!(count(&mut bench, "e"), long(1));
}

#[test]
fn a_first_asker_that_fails_hands_the_question_on() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "bad"), "bad");
    bench.send(&address("remote/a", "good"), "count");
    bench.settle();
    bench.end_call(|_| answered(500, Some("text/plain"), b"no".to_vec()));
    bench.settle();
    assert_eq!(answer_all(&mut bench, &mut endpoint).len(), 2, "the other goes on though the first waits");
    assert_eq!(count(&mut bench, "good"), long(1));
}

#[test]
fn a_request_that_is_out_when_the_process_ends_is_made_again_and_counts_once() {
    for (folds, workers) in [(false, 1), (true, 3)] {
        let mut bench = bench(&Ear::default(), 2);
        let mut endpoint = endpoint();
        for _ in 0..3 {
            bench.send(&address("remote/a", "x"), "count");
        }
        bench.settle();
        bench.commit();
        // The function runs, but its reply is lost.
        let (_, call) = bench.calls.remove(0);
        endpoint.answer(&call.body);
        if folds {
            bench.fold();
        }
        bench.restart(workers);
        bench.settle();
        answer_all(&mut bench, &mut endpoint);
        assert_eq!(count(&mut bench, "x"), long(3));
    }
}

#[test]
fn a_reply_that_nothing_was_committed_of_is_undone_by_a_crash() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "here");
    bench.settle();
    bench.commit();
    answer_all(&mut bench, &mut endpoint);
    assert_eq!(ear.take(), ["x told"]);
    bench.restart(1);
    bench.settle();
    answer_all(&mut bench, &mut endpoint);
    assert_eq!(ear.take(), ["x told"], "of the epoch that never was nothing is left");
    assert_eq!(count(&mut bench, "x"), long(1));
}

#[test]
fn a_call_counts_as_unanswered_across_a_timeout() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    let since = |bench: &mut Bench| bench.status(0).endpoints[0].unanswered_since_ms;
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    let began = since(&mut bench).unwrap();
    bench.pass_time(Duration::from_secs(60));
    bench.end_call(|_| failed(AttemptFailureKind::TimedOut));
    bench.settle();
    assert_eq!(since(&mut bench), Some(began));
    for _ in 0..3 {
        bench.pass_time(Duration::from_secs(60));
        bench.settle();
        answer_all(&mut bench, &mut endpoint);
    }
    assert_eq!(since(&mut bench), None);
}

#[test]
fn an_endpoint_that_is_down_makes_its_addresses_wait_with_the_identical_request() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    let first: Bytes = bench.calls[0].1.body.clone();
    for turn in 0..20 {
        bench.end_call(|_| failed(AttemptFailureKind::Unreachable));
        bench.send(&address("remote/a", "x"), "count");
        bench.settle();
        assert!(bench.calls.is_empty(), "it waits");
        // Other functions go on.
        bench.send(&address("test/ear", "y"), "hello");
        bench.settle();
        assert_eq!(ear.take(), ["y hello"]);
        bench.pass_time(Duration::from_millis(900));
        bench.settle();
        // Every second request is a probe without messages.
        let body = &bench.calls[0].1.body;
        assert!(if turn % 2 == 0 { !says(body, "count") } else { *body == first });
    }
    let status = bench.status(0);
    assert_eq!(status.endpoints[0].failures, 20);
    assert!(status.endpoints[0].last_failure.as_ref().unwrap().cause.contains("as planned"), "{status:?}");
    assert!(bench.events_of("endpoint-down")[0].starts_with("remote/a/x at http://endpoint/a, attempt 1: "));
    answer_all(&mut bench, &mut endpoint);
    assert_eq!(count(&mut bench, "x"), long(21));
    assert!(bench.events_of("dead-letter").is_empty());
}

#[test]
fn messages_of_a_call_that_failed_leave_memory_to_others() {
    let limits =
        WorkerLimits { memory_bytes: 64 * 1024, sizes: super::bench::with_effects(16 * 1024), ..limits() };
    let mut endpoint = endpoint();
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    let text = format!("{:1000}", "count");
    let ids: Vec<String> = (0..12).map(|id| id.to_string()).collect();
    let seconds = |bench: &mut Bench, seconds, answer: &mut dyn FnMut(&Bytes) -> CallOutcome| {
        for _ in 0..seconds {
            answer_for(bench, Duration::from_secs(1), &mut *answer);
            bench.commit();
            bench.fold();
        }
    };
    bench.send(&address("remote/a", "first"), "count");
    seconds(&mut bench, 1, &mut |body| endpoint.answer(body));
    for id in &ids {
        for _ in 0..4 {
            bench.send(&address("remote/a", id), text.as_str());
        }
        seconds(&mut bench, 1, &mut |_| answered(500, None, b"no such module".to_vec()));
    }
    let status = bench.status(0);
    let in_memory = status.messages_waiting - status.messages_spilled;
    assert!(in_memory <= 2 * ids.len() as u64, "{in_memory} of {}", status.messages_waiting);
    seconds(&mut bench, 100, &mut |body| endpoint.answer(body));
    for id in &ids {
        assert_eq!(count(&mut bench, id), long(4), "{id}: {:?}", bench.status(0));
    }
}

#[test]
fn waiting_for_an_endpoint_writes_nothing() {
    let mut bench = bench(&Ear::default(), 1);
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    bench.commit();
    for _ in 0..5 {
        bench.end_call(|_| failed(AttemptFailureKind::TimedOut));
        bench.settle();
        assert!(bench.workers[0].epochs.first_effect().is_none());
        bench.pass_time(Duration::from_secs(2));
        bench.settle();
    }
}

#[test]
fn only_the_message_that_fails_alone_in_a_failed_batch_is_a_dead_letter() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "first");
    bench.settle();
    for text in ["count", "bad", "count"] {
        bench.send(&address("remote/a", "x"), text);
    }
    for _ in 0..20 {
        answer_all(&mut bench, &mut endpoint);
        bench.pass_time(Duration::from_millis(500));
        bench.settle();
    }
    assert_eq!(count(&mut bench, "x"), long(3));
    let letters = bench.events_of("dead-letter");
    assert_eq!(letters.len(), 1);
    assert_eq!(letters[0], "remote/a/x: as asked (status 500) (remote/a/x at http://endpoint/a, attempt 3)");
    let status = bench.status(0);
    assert_eq!((status.dead_letters, status.messages_waiting), (1, 0));
}

#[test]
fn a_target_that_nothing_binds_is_the_functions_error_and_nothing_of_the_reply_counts() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "nowhere");
    for _ in 0..10 {
        bench.settle();
        answer_all(&mut bench, &mut endpoint);
        bench.pass_time(Duration::from_millis(500));
    }
    assert_eq!(count(&mut bench, "x"), None);
    assert!(
        bench.events_of("dead-letter")[0].contains("`unbound/type`"),
        "{:?}",
        bench.events_of("dead-letter")
    );
}

#[test]
fn a_request_may_exceed_the_limit_of_a_body_by_one_message() {
    let mut bench = bench(&Ear::default(), 1);
    for text in ["count", &*"x".repeat(70_000), &*"x".repeat(70_000)] {
        bench.send(&address("remote/a", "long"), text);
    }
    bench.settle();
    assert_eq!(answer_all(&mut bench, &mut endpoint()), [1, 1, 1, 1]);
    assert_eq!(count(&mut bench, "long"), long(3));
}

#[test]
fn where_failures_block_the_address_tries_for_ever() {
    let mut bench = bench(&Ear::default(), 1);
    bench.send(&address("remote/blocking", "x"), "bad");
    for _ in 0..30 {
        bench.settle();
        bench.end_call(|_| answered(404, Some("text/html"), b"<html>".to_vec()));
        bench.pass_time(Duration::from_secs(1));
    }
    assert!(bench.events_of("dead-letter").is_empty());
    assert_eq!(bench.status(0).messages_waiting, 1);
}

#[test]
fn a_function_that_asks_for_what_it_was_sent_does_not_go_round_for_ever() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    let first = bench.calls[0].1.body.clone();
    let mut missing = None;
    bench.end_call(|_| {
        let answer = endpoint.answer(&first);
        missing = Some(answer.clone());
        answer
    });
    bench.settle();
    for _ in 0..10 {
        if !bench.calls.is_empty() {
            bench.end_call(|_| missing.clone().unwrap());
        }
        bench.pass_time(Duration::from_millis(500));
        bench.settle();
    }
    assert!(bench.events_of("dead-letter")[0].contains("it asks for states that it was sent"));
}

#[test]
fn a_reply_waits_while_the_epoch_is_full() {
    let mut limits = limits();
    limits.epoch_bytes = 1;
    let ear = Ear::default();
    let mut endpoint = endpoint();
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    // An epoch is in flight, and the next is full.
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    bench.cut();
    bench.gather();
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    let before = bench.workers[0].functions.invocations();
    if !bench.calls.is_empty() {
        bench.end_call(|body| endpoint.answer(body));
        bench.settle();
        assert_eq!(bench.workers[0].functions.invocations(), before);
    }
    bench.tell_committed();
    bench.live();
    answer_all(&mut bench, &mut endpoint);
    assert_eq!(count(&mut bench, "x"), long(3));
    drop(ear);
}

#[test]
fn a_new_version_that_declares_another_state_is_asked_again_and_gets_it() {
    let mut bench = bench(&Ear::default(), 1);
    let mut old = endpoint();
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    answer_all(&mut bench, &mut old);
    let make = |_: &fogfun_core::value::TypeName| Some(Box::new(function) as Box<dyn StatefulFunction>);
    let mut new =
        Endpoint::new(make, vec![("count", "io.statefun.types/long"), ("added", "io.statefun.types/string")]);
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    assert_eq!(answer_all(&mut bench, &mut new), [1, 1]);
    bench.send(&address("remote/a", "y"), "count");
    bench.settle();
    assert_eq!(bench.end_call(|body| new.answer(body)).state.len(), 2, "what one address learnt all know");
    assert_eq!(count(&mut bench, "x"), long(2));
}

#[test]
fn an_address_whose_state_is_damaged_makes_no_call_and_holds_up_no_other() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    let ids = ["a", "b", "c", "d", "e", "f"];
    let mut send_to_all = |bench: &mut Bench| {
        ids.iter().for_each(|id| bench.send(&address("remote/a", id), "add"));
        bench.settle();
        answer_all(bench, &mut endpoint);
        bench.live();
    };
    send_to_all(&mut bench);
    bench.fold();
    bench.restart(1);
    // The groups pass their checks, so the damage is met while a request is built.
    ids.iter().for_each(|id| bench.send(&address("test/ear", id), "check"));
    bench.damage(|key| matches!(key, fogfun_core::state::key::Key::State { id: "a" | "b" | "c", .. }));
    send_to_all(&mut bench);
    assert_eq!(["d", "e", "f"].map(|id| count(&mut bench, id)), [2, 2, 2].map(long));
    let status = bench.status(0);
    assert_eq!(
        (status.stopped.unwrap().messages, status.dead_letters, status.endpoints[0].in_flight),
        (3, 0, 0)
    );
}

#[test]
fn a_timer_brings_its_token_only_in_a_module_with_a_python_application() {
    let program = "---\nkind: io.statefun.endpoints.v2/http\nspec: {functions: home/*, program: p}\n";
    for app in ["", "---\nkind: fogfun.python.v1/app\nspec: {file: app.py}\n"] {
        let sets_timer = module(|context, _| {
            context.send_after_with_token(
                Duration::from_secs(1),
                address("home/door", "x"),
                "late",
                "my-timer",
            )
        });
        let mut bench =
            Bench::with_application(1, limits(), linked_with(sets_timer, &format!("{program}{app}")));
        bench.send(&address("test/a", "x"), "");
        bench.live();
        bench.pass_time(Duration::from_secs(2));
        bench.settle();
        let request = String::from_utf8_lossy(&bench.calls[0].1.body).into_owned();
        assert_eq!(request.contains("my-timer"), !app.is_empty(), "{request:?}");
    }
}
