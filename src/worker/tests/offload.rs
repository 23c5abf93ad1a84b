//! Functions that helpers invoke. `tables` compares their reads of tables and buffers with a model.

use std::time::Duration;

use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue};
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::function::{FunctionError, PersistedTable, PersistedValue};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::value::TypedValue;

use super::bench::*;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const LARGE: PersistedValue<String> = PersistedValue::new("large");
const TABLE: PersistedTable<i64, i64> = PersistedTable::new("table");

/// The function counts, and then does what the text says. The ear hears each invocation that gets to its end.
fn bench(ear: &Ear, limits: WorkerLimits) -> Bench {
    let ear = ear.clone();
    let function = module(move |context, text| {
        // The helper must notice the failed read, although the function ignores it.
        let count = COUNT.get(context).ok().flatten().unwrap_or(0) + 1;
        COUNT.set(context, count)?;
        match text.split_once(' ').map(|(verb, number)| (verb, number.parse::<i64>().unwrap())) {
            Some(("fail", _)) => return Err(FunctionError::new("as asked")),
            Some(("panic", _)) => std::panic::resume_unwind(Box::new("as asked")),
            Some(("store", bytes)) => LARGE.set(context, "x".repeat(bytes.try_into().unwrap()))?,
            Some(("fill", entries)) => (0..entries).try_for_each(|key| TABLE.set(context, &key, key))?,
            Some(("get", entries)) => (0..entries).try_for_each(|key| TABLE.get(context, &key).map(drop))?,
            _ => {}
        }
        ear.hear(context, &format!("{count} {text}"));
        Ok(())
    });
    let mut bench = Bench::new(1, limits, function).with_helpers();
    // The worker learns that the function reads `count`.
    send(&mut bench, "first", &["-"]);
    bench.live();
    bench
}

fn send(bench: &mut Bench, id: &str, texts: &[&str]) {
    texts.iter().for_each(|text| bench.send(&address("test/a", id), *text));
    bench.settle();
}

/// Answers requests until there are none, and returns how many there were.
fn calls(bench: &mut Bench) -> usize {
    let mut calls = 0;
    while !bench.jobs.is_empty() {
        bench.end_job(None);
        bench.settle();
        calls += 1;
    }
    calls
}

fn count(bench: &mut Bench, id: &str) -> Option<AdminValue> {
    let question =
        AdminRequest::StateGet { function_type: "test/a".into(), id: id.into(), name: "count".into() };
    let AdminReply::State { entries, .. } = bench.ask_all(question) else { panic!() };
    entries.into_iter().next().map(|entry| entry.value)
}

fn number(number: i64) -> Option<AdminValue> {
    let value = TypedValue::from(number);
    Some(AdminValue::new(&value.typename, value.bytes()))
}

#[test]
fn an_address_has_one_call_and_its_backlog_goes_in_the_next() {
    let ear = Ear::default();
    let mut bench = bench(&ear, limits());
    assert_eq!((ear.take().pop().unwrap(), count(&mut bench, "first")), ("first 1 -".to_owned(), number(1)));
    send(&mut bench, "x", &["a"]);
    send(&mut bench, "x", &["b", "c", "d"]);
    assert_eq!((bench.jobs.len(), bench.status(0).calls_out), (1, 1));
    assert_eq!(calls(&mut bench), 2);
    assert_eq!(ear.take(), ["x 1 a", "x 2 b", "x 3 c", "x 4 d"]);
    assert_eq!(count(&mut bench, "x"), number(4));
}

#[test]
fn a_crash_during_a_call_leaves_the_messages_waiting() {
    let mut bench = bench(&Ear::default(), limits());
    send(&mut bench, "x", &["a", "b"]);
    bench.commit();
    bench.restart(1);
    bench.live();
    assert_eq!(count(&mut bench, "x"), number(2));
}

#[test]
fn a_failure_costs_only_its_own_message() {
    for text in ["fail 0", "panic 0"] {
        let mut bench = bench(&Ear::default(), limits());
        send(&mut bench, "x", &["a", text, "b"]);
        for _ in 0..3 {
            bench.live();
            bench.pass_time(Duration::from_secs(1));
        }
        assert_eq!((bench.events_of("invocation-failed").len(), count(&mut bench, "x")), (2, number(2)));
        assert!(matches!(bench.events_of("dead-letter")[..], [reason] if reason.contains("as asked")));
    }
}

#[test]
fn a_message_that_ends_its_helper_three_times_is_the_only_dead_letter() {
    let ear = Ear::default();
    let mut bench = bench(&ear, limits());
    ear.take();
    send(&mut bench, "x", &["a", "poison", "b"]);
    let ended = || Some(HelperOutcome::Ended("signal: 6".to_owned()));
    for outcome in [ended(), None, ended(), ended(), None] {
        bench.end_job(outcome);
        bench.settle();
    }
    assert_eq!((ear.take(), bench.jobs.len()), (vec!["x 1 a".to_owned(), "x 2 b".to_owned()], 0));
    assert!(matches!(bench.events_of("dead-letter")[..], [reason] if reason.contains("3 times: signal: 6")));
}

#[test]
fn a_response_does_not_undo_what_the_operator_has_set_meanwhile() {
    for is_answered in [false, true] {
        let mut bench = bench(&Ear::default(), limits());
        send(&mut bench, "x", &["a"]);
        if is_answered {
            bench.end_job(None);
        }
        let function_type = "test/a".into();
        let id = "x".into();
        let name = "count".into();
        bench.ask(
            "x",
            AdminRequest::StateSet { function_type, id, name, value: number(10).unwrap(), expected: None },
        );
        bench.live();
        assert_eq!(count(&mut bench, "x"), number(11));
    }
}

#[test]
fn a_small_table_goes_whole_and_a_large_one_by_the_entry() {
    let mut bench = bench(&Ear::default(), limits());
    send(&mut bench, "small", &["fill 3"]);
    send(&mut bench, "large", &["fill 100"]);
    bench.live();
    for (id, text, expected) in
        [("small", "get 3", 2), ("small", "get 3", 1), ("large", "get 2", 3), ("large", "get 50", 6)]
    {
        send(&mut bench, id, &[text]);
        assert_eq!(calls(&mut bench), expected, "{id}: {text}");
    }
    assert_eq!(bench.counter(0, "too-large-for-helper"), 0);
}

#[test]
fn the_worker_invokes_what_a_call_cannot_carry() {
    let mut bench = bench(&Ear::default(), limits());
    for (text, kept) in [("store 30000", 0), ("store 60000", 1), ("fill 400", 1), ("get 50", 2)] {
        send(&mut bench, "x", &[text]);
        bench.live();
        assert_eq!(bench.counter(0, "too-large-for-helper"), kept, "{text}");
    }
    assert_eq!((count(&mut bench, "x"), bench.events_of("invocation-failed")), (number(4), vec![]));
}

#[test]
fn calls_are_bounded_in_number_and_memory_and_every_address_gets_its_turn() {
    let limits =
        WorkerLimits { memory_bytes: 64 * 1024, sizes: super::bench::with_effects(16 * 1024), ..limits() };
    let mut bench = bench(&Ear::default(), limits);
    let ids: Vec<String> = (0..30).map(|id| id.to_string()).collect();
    ids.iter().for_each(|id| send(&mut bench, id, &["store 6000", "a"]));
    assert_eq!((bench.jobs.len(), bench.status(0).addresses_held), (4, 26));
    calls(&mut bench);
    assert!(bench.counter(0, "waited-for-memory") > 0 && bench.workers[0].memory_bytes() <= 64 * 1024);
    bench.live();
    assert!(ids.iter().all(|id| count(&mut bench, id) == number(2)));
}

#[test]
fn a_malformed_response_is_a_failed_attempt() {
    let mut bench = bench(&Ear::default(), limits());
    send(&mut bench, "x", &["a"]);
    bench.end_job(Some(HelperOutcome::Returned(vec![0xff])));
    bench.settle();
    assert!(matches!(bench.events_of("invocation-failed")[..], [text] if text.contains("malformed")));
    bench.pass_time(Duration::from_secs(1));
    bench.live();
    assert_eq!(count(&mut bench, "x"), number(1));
}
