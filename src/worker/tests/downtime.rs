//! A downtime that is learnt after the start shortens only the durations that began before it.

use std::time::Duration;

use fogfun_core::function::{Expiration, PersistedTable, PersistedValue};
use fogfun_core::limits::WorkerLimits;

use super::bench::*;
use crate::io::{Broadcast, WorkerInput};

const HOUR: Duration = Duration::from_hours(1);

/// `set <hours>` starts a timer with that token, a value and a table entry, all for that long. `look <hours>`
/// reports which of the two states exist, and `cancel <hours>` cancels the timer.
fn bench(ear: &Ear, workers: usize, limits: WorkerLimits) -> Bench {
    let ear = ear.clone();
    let function = module(move |context, text| {
        let (verb, hours) = text.split_once(' ').unwrap();
        let life = HOUR * hours.parse::<u32>().unwrap();
        let value = PersistedValue::<bool>::with_expiration("value", Expiration::AfterWrite(life));
        let table = PersistedTable::<String, bool>::with_expiration("table", Expiration::AfterWrite(life));
        match verb {
            "set" => {
                value.set(context, true)?;
                table.set(context, &hours.to_owned(), true)?;
                let own = context.self_address().clone();
                context.send_after_with_token(life, own, format!("fired {hours}"), hours)?;
            }
            "look" => {
                let found = [value.get(context)?, table.get(context, &hours.to_owned())?];
                ear.hear(context, &format!("has {}", found.iter().flatten().count()));
            }
            "cancel" => context.cancel(hours)?,
            _ => ear.hear(context, text),
        }
        Ok(())
    });
    Bench::new(workers, limits, function)
}

fn tell(bench: &mut Bench, id: &str, text: &str) {
    bench.send(&address("test/a", id), text);
    bench.live();
}

fn reboot(bench: &mut Bench) {
    bench.restart(bench.workers.len());
    bench.workers.iter_mut().for_each(|worker| worker.await_downtime(bench.now));
}

/// Tells the downtime, and runs until the workers have subtracted it, which takes less than a minute.
fn synchronise(bench: &mut Bench, hours: u64) {
    let downtime = Broadcast::Downtime(embassy_time::Duration::from_secs(3_600 * hours));
    (0..bench.workers.len()).for_each(|worker| bench.tell(worker, WorkerInput::Broadcast(downtime)));
    for _ in 0..600 {
        bench.pass_time(Duration::from_millis(100));
        bench.live();
        if bench.workers.iter().all(|worker| worker.downtime.is_none()) {
            return;
        }
    }
    panic!("the pass does not end");
}

fn pass(bench: &mut Bench, time: Duration) {
    bench.pass_time(time);
    bench.live();
}

#[test]
fn old_durations_count_the_downtime_and_fresh_ones_do_not() {
    for (workers, folds) in [(1, false), (1, true), (3, true)] {
        let ear = Ear::default();
        let mut bench = bench(&ear, workers, limits());
        [("over", "set 2"), ("old", "set 10")].into_iter().for_each(|(id, text)| tell(&mut bench, id, text));
        reboot(&mut bench);
        tell(&mut bench, "fresh", "set 1");
        if folds {
            bench.fold();
        }
        synchronise(&mut bench, 8);
        assert_eq!(ear.take(), ["over fired 2"]);
        // What the pass has written is durable.
        bench.restart(workers);
        let look = |bench: &mut Bench| {
            [("over", "look 2"), ("fresh", "look 1"), ("old", "look 10")]
                .into_iter()
                .for_each(|(id, text)| tell(bench, id, text));
            ear.take()
        };
        pass(&mut bench, HOUR - Duration::from_mins(1));
        assert_eq!(look(&mut bench), ["over has 0", "fresh has 2", "old has 2"]);
        pass(&mut bench, HOUR);
        assert_eq!(look(&mut bench), ["fresh fired 1", "over has 0", "fresh has 0", "old has 2"]);
        pass(&mut bench, Duration::from_mins(1));
        assert_eq!(look(&mut bench), ["old fired 10", "over has 0", "fresh has 0", "old has 0"]);
    }
}

#[test]
fn an_old_state_that_is_written_again_is_fresh() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1, limits());
    tell(&mut bench, "x", "set 2");
    reboot(&mut bench);
    tell(&mut bench, "x", "set 3");
    synchronise(&mut bench, 8);
    ["look 2", "look 3"].into_iter().for_each(|text| tell(&mut bench, "x", text));
    assert_eq!(ear.take(), ["x fired 2", "x has 1", "x has 2"]);
}

#[test]
fn timers_beyond_memory_keep_their_order_and_their_tokens() {
    let ear = Ear::default();
    let tight =
        WorkerLimits { memory_bytes: 64 * 1024, sizes: super::bench::with_effects(16 * 1024), ..limits() };
    let mut bench = bench(&ear, 1, tight);
    (1..=400).for_each(|hours| tell(&mut bench, "x", &format!("set {hours}")));
    bench.fold();
    reboot(&mut bench);
    synchronise(&mut bench, 300);
    let fired =
        |hours: std::ops::RangeInclusive<u32>| hours.map(|at| format!("x fired {at}")).collect::<Vec<_>>();
    assert_eq!(ear.take(), fired(1..=300));
    tell(&mut bench, "x", "cancel 400");
    pass(&mut bench, 100 * HOUR);
    assert_eq!(ear.take(), fired(301..=399));
    assert_eq!(bench.workers[0].timers.count(), 0);
}

#[test]
fn after_too_many_fresh_states_none_is_shortened_and_the_worker_says_so() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1, limits());
    tell(&mut bench, "old", "set 2");
    reboot(&mut bench);
    (0..101).for_each(|id| tell(&mut bench, &id.to_string(), "set 1"));
    synchronise(&mut bench, 8);
    [("old", "look 2"), ("100", "look 1")].into_iter().for_each(|(id, text)| tell(&mut bench, id, text));
    assert_eq!(ear.take(), ["old fired 2", "old has 2", "100 has 2"]);
    assert_eq!(bench.events_of("downtime-not-counted").len(), 1);
}

#[test]
fn a_lost_downtime_is_reported_only_if_timers_wait() {
    for (text, alarms) in [("look 2", 0), ("set 2", 1)] {
        let mut bench = bench(&Ear::default(), 1, limits());
        tell(&mut bench, "x", text);
        bench.fold();

        bench.restart(1);
        bench.workers[0].report_lost_downtime();
        tell(&mut bench, "x", "look 2");
        assert_eq!(bench.events_of("downtime-not-counted").len(), alarms);
    }
}
