//! Partial replies: a program keeps the effects of the messages before one that fails or is rejected.

use fogfun_core::fake::endpoint::{REJECTS, wire};
use prost::Message as _;

use super::*;

fn function_with_rejections(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
    if message.get::<String>()? == "reject" {
        return Err(REJECTS.into());
    }
    function(context, message)
}

fn program() -> Endpoint {
    let make = |_: &_| Some(Box::new(function_with_rejections) as Box<dyn StatefulFunction>);
    Endpoint::new(make, vec![("count", "io.statefun.types/long")]).replying_in_part()
}

/// Has one message of `x` counted, and then these messages form one batch.
fn with_batch(function_type: &'static str, texts: &[&str]) -> (Bench, Endpoint) {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = program();
    bench.send(&address(function_type, "x"), "count");
    bench.settle();
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    for &text in texts {
        bench.send(&address(function_type, "x"), text);
    }
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    (bench, endpoint)
}

/// Answers until no message waits, and returns the number of messages in each request.
fn answer_until_done(bench: &mut Bench, endpoint: &mut Endpoint) -> Vec<usize> {
    let mut batches = Vec::new();
    for _ in 0..20 {
        batches.extend(answer_all(bench, endpoint));
        bench.pass_time(Duration::from_secs(60));
        bench.settle();
    }
    assert_eq!(bench.status(0).messages_waiting, 0);
    batches
}

fn counted(bench: &mut Bench, function_type: &str) -> Option<String> {
    use fogfun_core::admin::{AdminReply, AdminRequest};
    bench.live();
    let request =
        AdminRequest::StateGet { function_type: function_type.into(), id: "x".into(), name: "count".into() };
    match bench.ask("x", request) {
        Some(AdminReply::State { entries, .. }) => entries.first().map(|entry| entry.value.bytes.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_messages_before_a_failure_run_once_and_the_failure_uses_an_attempt() {
    let (mut bench, mut endpoint) = with_batch("program/a", &["count", "count", "bad", "count"]);
    assert_eq!(answer_all(&mut bench, &mut endpoint), [4]);
    assert_eq!(counted(&mut bench, "program/a"), long(3));
    assert_eq!(bench.events_of("invocation-failed").len(), 1);
    let batches = answer_until_done(&mut bench, &mut endpoint);
    let letters = bench.events_of("dead-letter");
    // The batch was the first attempt, and the last request has the message behind the bad one.
    let last_attempt = format!("as asked (status 500) (program/a/x at `any`, attempt {})", batches.len());
    assert!(letters.len() == 1 && letters[0].contains(&last_attempt), "{letters:?} {batches:?}");
    assert!(batches.iter().all(|&messages| messages == 1), "{batches:?}");
    assert_eq!(counted(&mut bench, "program/a"), long(4));
}

#[test]
fn a_rejected_message_is_a_dead_letter_at_once_wherever_it_stands() {
    let (mut bench, mut endpoint) = with_batch("program/a", &["reject", "count", "count", "reject", "count"]);
    // No time passes, so nothing has waited for a retry.
    assert_eq!(answer_all(&mut bench, &mut endpoint), [5, 1, 3, 1]);
    let letters = bench.events_of("dead-letter");
    let reason = format!("{REJECTS} (program/a/x at `any`, attempt 1)");
    assert!(letters.len() == 2 && letters.iter().all(|letter| letter.ends_with(&reason)), "{letters:?}");
    assert_eq!(counted(&mut bench, "program/a"), long(4));
    assert_eq!(bench.status(0).messages_waiting, 0);
}

#[test]
fn a_crash_after_a_partial_reply_loses_and_repeats_nothing() {
    let (mut bench, mut endpoint) = with_batch("program/a", &["count", "bad", "count"]);
    answer_all(&mut bench, &mut endpoint);
    bench.live();
    bench.restart(1);
    bench.settle();
    answer_until_done(&mut bench, &mut endpoint);
    assert_eq!(counted(&mut bench, "program/a"), long(3));
    assert_eq!(bench.status(0).dead_letters, 1);
}

#[test]
fn a_url_is_offered_no_partial_reply() {
    let (mut bench, mut endpoint) = with_batch("remote/a", &["count", "bad"]);
    let request = bench.end_call(|body| endpoint.answer(body));
    assert_eq!((request.invocations.len(), request.extension), (2, None));
}

#[test]
fn a_reply_that_stops_beyond_its_batch_has_no_effects() {
    let (mut bench, mut endpoint) = with_batch("program/a", &["count", "count"]);
    bench.end_call(|body| {
        let CallOutcome::Answered { body, .. } = endpoint.answer(body) else { panic!() };
        let stop = wire::BatchStop { handled: 2, ..Default::default() };
        let reply = wire::FromFunction { stop: Some(stop), ..wire::FromFunction::decode(body).unwrap() };
        answered(200, Some("application/octet-stream"), reply.encode_to_vec())
    });
    bench.settle();
    assert_eq!(counted(&mut bench, "program/a"), long(1));
    answer_until_done(&mut bench, &mut endpoint);
    assert!(bench.events_of("batch-failed")[0].contains("stops after 2 messages"));
    assert_eq!(counted(&mut bench, "program/a"), long(3));
}
