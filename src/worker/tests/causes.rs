//! The causes and the rare calls that a worker records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fogfun_core::admin::{AdminRequest, DeadLetterFilter};
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedCall};
use fogfun_core::limits::WorkerLimits;
use fogfun_module::Module;

use super::bench::*;
use super::journal::replay_application;

/// A message is `STEP NUMBER`, where the number is that of the reading from which it stems.
fn heating(is_broken: Arc<AtomicBool>) -> Module {
    module(move |context: &mut Context<'_>, text: &str| {
        let Some((step, number)) = text.split_once(' ') else { return Ok(()) };
        let Ok(number) = number.parse::<u64>() else { return Ok(()) };
        let heater = address("test/b", &format!("heater {}", number % 3));
        match step {
            "reading" if number % 4 == 0 => {
                let own = context.self_address().clone();
                context.send_after(Duration::from_millis(number % 700), own, format!("late {number}"))
            }
            "reading" | "late" => context.send(heater, format!("cold {number}")),
            "cold" if number % 5 == 0 && is_broken.load(Ordering::Relaxed) => Err(FunctionError::new("no")),
            "cold" => context.send(address("test/b", "lamp"), format!("on {number}")),
            _ => Ok(()),
        }
    })
}

fn calls(bench: &Bench) -> Vec<RecordedCall> {
    let call = |entry: JournalEntry| match entry.event {
        JournalEvent::Call(call) => Some(call),
        _ => None,
    };
    JournalEntry::decode_all(&bench.journal).unwrap().into_iter().filter_map(call).collect()
}

fn text_of(call: &RecordedCall) -> String {
    call.messages[0].value.get().unwrap()
}

/// Uses up the journal's rate, so that recording pauses.
fn overload(bench: &mut Bench) {
    overload_at(bench, "noise");
}

/// Only the worker of this id pauses.
fn overload_at(bench: &mut Bench, id: &str) {
    for _ in 0..250 {
        bench.send(&address("test/a", id), "_".repeat(10_000));
        bench.settle();
    }
    bench.commit();
}

fn live_a_random_day(bench: &mut Bench, is_broken: &AtomicBool, random: &mut fastrand::Rng) {
    let mut numbers = 0..;
    for _ in 0..60 {
        match random.u8(..16) {
            0 => overload(bench),
            1 => {
                bench.now += embassy_time::Duration::from_millis(10);
                bench.restart(random.usize(1..4));
            }
            2 => is_broken.store(random.bool(), Ordering::Relaxed),
            3 => _ = bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() }),
            4 => bench.fold(),
            5..8 => _ = bench.commit(),
            8..10 => bench.settle(),
            10..12 => bench.pass_time(Duration::from_millis(random.u64(..1_000))),
            _ => {
                for number in numbers.by_ref().take(random.usize(1..200)) {
                    let room = address("test/a", &format!("room {}", random.u8(..4)));
                    bench.send(&room, format!("reading {number}"));
                }
            }
        }
    }
    bench.live();
}

#[test]
fn each_recorded_cause_is_the_call_that_sent_the_message() {
    let mut named = 0;
    let mut unknown = 0;
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let is_broken = Arc::new(AtomicBool::new(true));
        let limits = WorkerLimits { attempts_max: 2, ..limits() };
        let mut bench = Bench::new(random.usize(1..4), limits, heating(Arc::clone(&is_broken)));
        live_a_random_day(&mut bench, &is_broken, &mut random);

        let calls = calls(&bench);
        let mut senders = BTreeMap::new();
        for call in &calls {
            let Some(id) = call.id else { continue };
            let earlier = senders.insert((id, call.address.id()), text_of(call));
            assert_eq!(earlier, None, "seed {seed}: two calls have one id");
        }

        let recorded: BTreeSet<_> = senders.values().collect();
        for call in &calls {
            let Some(caller) = &call.messages[0].caller else { continue };
            let text = text_of(call);
            let (step, number) = text.split_once(' ').unwrap();
            let step_before = match step {
                "on" => "cold",
                "cold" if number.parse::<u64>().unwrap() % 4 == 0 => "late",
                _ => "reading",
            };

            let truth = recorded.get(&format!("{step_before} {number}")).copied();
            let cause = call.messages[0].cause.and_then(|id| senders.get(&(id, caller.id())));
            assert_eq!(cause, truth, "seed {seed}: the cause of `{text}`");
            named += usize::from(cause.is_some());
            unknown += usize::from(cause.is_none());
        }
    }
    assert!(named > 1_000 && unknown > 10, "{named} named and {unknown} unknown causes");
}

const COUNT: PersistedValue<i64> = PersistedValue::new("count");

fn door() -> Module {
    module(|context, text| {
        let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
        match text {
            "open" => context.egress(&OUT, count.to_string()),
            "jam" => Err(FunctionError::new("jammed")),
            _ => Ok(()),
        }
    })
}

#[test]
fn rare_calls_are_recorded_during_a_pause_and_are_no_difference_for_a_replay() {
    let mut bench = Bench::new(1, WorkerLimits { attempts_max: 1, ..limits() }, door());
    overload(&mut bench);
    for text in ["shut", "shut", "open", "jam"].repeat(50) {
        bench.send(&address("test/a", "door"), text);
        bench.settle();
    }
    bench.commit();

    let texts: Vec<_> =
        calls(&bench).iter().filter(|call| call.address.id() == "door").map(text_of).collect();
    assert_eq!(texts, ["open", "jam"].repeat(50));

    bench.pass_time(Duration::from_secs(60));
    bench.send(&address("test/a", "door"), "open");
    bench.live();
    let report = replay_application(0, &mut bench, linked(door()), limits()).unwrap();
    assert!(!report.has_differences());
    assert_eq!((report.same_results, report.gaps.count), (1, 1));
}

/// A reading passes two objects, and raises an alarm at a third if its number is a multiple of 100.
fn alarms() -> Module {
    module(|context, text| match text.split_once(' ') {
        Some(("reading", number)) => context.send(address("test/b", number), format!("level {number}")),
        Some(("level", number)) => context.send(address("test/b", "siren"), format!("check {number}")),
        Some(("check", number)) if number.ends_with("00") => context.egress(&OUT, number),
        _ => Ok(()),
    })
}

#[test]
fn an_alarm_during_a_pause_keeps_its_causes_on_any_worker() {
    for workers in [1, 3] {
        let mut bench = Bench::new(workers, limits(), alarms());
        (0..12).for_each(|id| overload_at(&mut bench, &format!("noise {id}")));
        for number in 1..=1_000 {
            bench.send(&address("test/a", "room"), format!("reading {number}"));
            bench.settle();
        }
        bench.live();

        let calls = calls(&bench);
        let cause_of = |call: &RecordedCall| {
            let message = &call.messages[0];
            calls.iter().find(|it| it.id == message.cause && Some(&it.address) == message.caller.as_ref())
        };
        let alarm = calls.iter().find(|call| text_of(call) == "check 900").unwrap();
        let chain: Vec<_> = std::iter::successors(cause_of(alarm), |call| cause_of(call)).collect();
        assert_eq!(Vec::from_iter(chain.iter().map(|call| text_of(call))), ["level 900", "reading 900"]);
        assert!(chain.iter().all(|call| call.omitted_effects == Some(1)));
        assert!(calls.iter().all(|call| text_of(call) != "reading 899"));

        let report = replay_application(0, &mut bench, linked(alarms()), limits()).unwrap();
        assert!(!report.has_differences());
    }
}

#[test]
fn a_sort_of_calls_that_becomes_common_is_left_out_during_a_pause() {
    let mut bench = Bench::new(1, limits(), door());
    overload(&mut bench);
    for _ in 0..1_000 {
        bench.send(&address("test/a", "door"), "open");
        bench.settle();
    }
    bench.commit();
    assert_eq!(calls(&bench).iter().filter(|call| call.address.id() == "door").count(), 200);
}
