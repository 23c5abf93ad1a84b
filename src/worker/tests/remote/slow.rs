//! Functions that are slow or hang.

use fogfun_core::fake::endpoint::wire::ToFunction;
use fogfun_core::remote::call::CallKind;
use prost::Message as _;

use super::*;

/// The default of `call`.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Serves calls until no message waits. Returns the size of each batch, and whether it was in time.
fn serve(bench: &mut Bench, endpoint: &mut Endpoint, per_message: Duration) -> Vec<(u32, bool)> {
    let mut batches = Vec::new();
    while bench.status(0).messages_waiting > 0 {
        assert!(batches.len() < 1_000, "the backlog does not end: {:?}", &batches[..20]);
        bench.settle();
        let Some((_, call)) = bench.calls.first() else {
            bench.pass_time(Duration::from_secs(1));
            continue;
        };
        let messages = ToFunction::decode(call.body.clone()).unwrap().invocation.unwrap().invocations.len();
        let messages = u32::try_from(messages).unwrap();
        let is_in_time = per_message * messages < TIMEOUT;
        bench.pass_time(TIMEOUT.min(per_message * messages));
        bench.end_call(
            |body| if is_in_time { endpoint.answer(body) } else { failed(AttemptFailureKind::TimedOut) },
        );
        bench.settle();
        batches.extend((messages > 0).then_some((messages, is_in_time)));
    }
    batches
}

fn send_many(bench: &mut Bench, count: usize) {
    (0..count).for_each(|_| bench.send(&address("shared/a", "x"), "count"));
}

#[test]
fn the_backlog_of_a_slow_function_ends_without_a_timeout() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    send_many(&mut bench, 400);
    let batches = serve(&mut bench, &mut endpoint, Duration::from_millis(500));
    // The first call only learns the states.
    assert_eq!(batches[..5], [(1, true), (1, true), (8, true), (10, true), (10, true)]);
    assert_eq!(batches[1..].iter().map(|(messages, _)| messages).sum::<u32>(), 400);
}

#[test]
fn status_tells_how_long_a_backlog_has_waited_and_which_call_is_out() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    send_many(&mut bench, 10);
    serve(&mut bench, &mut endpoint, Duration::from_millis(500));
    send_many(&mut bench, 400);
    bench.settle();
    bench.pass_time(Duration::from_secs(7));
    let status = bench.status(0);
    assert_eq!(status.functions.iter().map(|function| function.lag_seconds).max(), Some(7));
    assert_eq!(status.endpoints[0].unanswered.as_deref(), Some("shared/a/x"));
}

#[test]
fn a_batch_that_times_out_is_halved() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    send_many(&mut bench, 200);
    serve(&mut bench, &mut endpoint, Duration::ZERO);
    send_many(&mut bench, 400);
    let batches = serve(&mut bench, &mut endpoint, Duration::from_secs(1));
    assert_eq!(batches[..4], [(400, false), (200, false), (100, true), (5, true)]);
    assert_eq!((bench.counter(0, "invocations"), bench.events_of("dead-letter").len()), (600, 0));
}

#[test]
fn a_message_that_hangs_its_program_three_times_is_a_dead_letter() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "count");
    answer_for(&mut bench, Duration::from_secs(1), |body| endpoint.answer(body));
    for text in ["count", "hangs", "count"] {
        bench.send(&address("remote/a", "x"), text);
    }
    let mut kinds = Vec::new();
    for _ in 0..50 {
        bench.pass_time(Duration::from_secs(1));
        bench.settle();
        let Some(kind) = bench.calls.first().map(|(_, call)| call.kind) else { continue };
        bench.end_call(|body| {
            if !says(body, "hangs") {
                return endpoint.answer(body);
            }
            kinds.push(kind);
            failed(if kind == CallKind::Suspect {
                AttemptFailureKind::Hung
            } else {
                AttemptFailureKind::TimedOut
            })
        });
    }
    assert_eq!(
        kinds,
        [CallKind::Ordinary, CallKind::Ordinary, CallKind::Suspect, CallKind::Suspect, CallKind::Suspect]
    );
    let letters = bench.events_of("dead-letter");
    assert!(letters.len() == 1 && letters[0].contains("the program hung"), "{letters:?}");
    assert_eq!(count(&mut bench, "x"), long(3));
}

#[test]
fn a_message_that_ends_its_program_takes_no_other_with_it() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("program/a", "first"), "count");
    answer_for(&mut bench, Duration::from_secs(1), |body| endpoint.answer(body));
    bench.send(&address("program/a", "good"), "count");
    bench.send(&address("program/a", "bad"), "fatal");
    for _ in 0..20 {
        bench.settle();
        let has_ended = bench.calls.iter().any(|(_, call)| says(&call.body, "fatal"));
        for _ in 0..bench.calls.len() {
            bench.end_call(|body| {
                if has_ended { failed(AttemptFailureKind::Broken) } else { endpoint.answer(body) }
            });
        }
        bench.pass_time(Duration::from_secs(60));
    }
    let letters = bench.events_of("dead-letter");
    assert!(letters.len() == 1 && letters[0].contains("bad"), "{letters:?}");
    assert_eq!(bench.status(0).messages_waiting, 0);
}

#[test]
fn a_message_that_has_hung_its_program_rests_after_the_restart_while_others_go_on() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("program/a", "good"), "count");
    answer_for(&mut bench, Duration::from_secs(1), |body| endpoint.answer(body));
    bench.send(&address("program/a", "bad"), "hangs");
    bench.settle();
    let serving = Broadcast::Serving(bench.calls[0].1.endpoint, ProcessIndex(0));
    let mut attempts_in = |bench: &mut Bench, seconds: u64| {
        let mut attempts = 0;
        bench.send(&address("program/a", "good"), "count");
        answer_for(bench, Duration::from_secs(seconds), |body| {
            if !says(body, "hangs") {
                return endpoint.answer(body);
            }
            attempts += 1;
            failed(AttemptFailureKind::TimedOut)
        });
        assert_eq!(bench.status(0).messages_waiting, 1);
        attempts
    };
    // The second timeout is that of a suspect, so the node replaces the program, which starts slowly.
    assert_eq!(attempts_in(&mut bench, 60), 2);
    bench.tell(0, WorkerInput::Broadcast(serving));
    assert_eq!([attempts_in(&mut bench, 29), attempts_in(&mut bench, 2)], [0, 1]);
}
