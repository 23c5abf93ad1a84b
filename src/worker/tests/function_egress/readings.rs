//! On a board with late commits, the values for a batched function share commits and calls.

use super::*;
use crate::io::Broadcast;

/// The calls that start at once after a quiet minute.
const BURST: usize = 30;

impl Rig {
    fn on_card(limits: WorkerLimits, keys: &str) -> Self {
        let mut rig = Self::with(limits, keys);
        rig.bench.commit_late();
        rig
    }

    /// A rig whose calls have just used up their tokens.
    fn busy(limits: WorkerLimits, keys: &str) -> Self {
        let mut rig = Self::on_card(limits, keys);
        for number in 0..BURST {
            rig.commit(number..number + 1);
            assert_eq!(rig.values(), [number]);
            rig.end(DeliveryOutcome::Returned);
        }
        rig
    }

    fn measure(&mut self, numbers: Range<usize>) {
        self.bench.handle_unacknowledged("a", numbers.map(|number| number.to_string()));
    }
}

#[test]
fn only_values_for_a_batch_that_is_not_full_wait_for_a_late_commit() {
    for (keys, count, may_wait) in [
        ("batch: 1", 1, false),
        ("batch: 10", 9, true),
        ("batch: 10", 10, false),
        ("batch: 10, giveUpAfter: 60 s", 1, true),
        ("batch: 10, giveUpAfter: 59 s", 1, false),
    ] {
        let mut rig = Rig::on_card(limits(), keys);
        rig.measure(0..count);
        assert_eq!(rig.bench.is_deferrable(), may_wait, "{count} values with {keys}");
        assert_eq!(rig.call(), None);
    }
}

#[test]
fn a_busy_function_is_called_once_in_two_seconds() {
    let mut rig = Rig::busy(limits(), "batch: 100");
    let mut calls = Vec::new();
    for number in 0..=60 {
        rig.commit(number..number + 1);
        rig.wait(100);
        if rig.call().is_some() {
            calls.push(rig.values());
            rig.end(DeliveryOutcome::Returned);
        }
    }
    assert_eq!(calls, [all(0..20), all(20..40), all(40..60)]);
    assert_eq!(rig.alarms(), [""; 0]);
}

#[test]
fn the_waits_for_the_commit_and_for_the_call_do_not_add_up() {
    let mut rig = Rig::busy(limits(), "batch: 100");
    rig.commit(0..1);
    rig.wait(1_000);
    rig.measure(1..2);
    rig.wait(1_000);
    assert_eq!(rig.values(), [0]);
    rig.end(DeliveryOutcome::Returned);

    rig.bench.commit();
    rig.wait(999);
    assert_eq!(rig.call(), None);
    rig.wait(1);
    assert_eq!(rig.values(), [1]);
}

#[test]
fn a_function_without_readings_is_called_at_once_however_busy_it_is() {
    let on_ssd = |rig: &mut Rig| {
        rig.bench.late = embassy_time::Duration::MIN;
        rig.restart();
    };
    let cases: [(&str, fn(&mut Rig)); 3] =
        [("batch: 1", |_| ()), ("batch: 10, giveUpAfter: 59 s", |_| ()), ("batch: 10", on_ssd)];
    for (keys, change_board) in cases {
        let mut rig = Rig::on_card(limits(), keys);
        change_board(&mut rig);
        for number in 0..2 * BURST {
            rig.commit(number..number + 1);
            assert_eq!(rig.values(), [number], "{keys}");
            rig.end(DeliveryOutcome::Returned);
        }
    }
}

#[test]
fn a_full_batch_is_called_at_once() {
    let mut rig = Rig::busy(limits(), "batch: 10");
    rig.commit(0..9);
    assert_eq!(rig.call(), None);
    rig.commit(9..10);
    assert_eq!(rig.values(), all(0..10));
}

#[test]
fn a_backlog_is_not_paced_although_the_outbox_holds_less_than_a_batch() {
    let mut rig = Rig::busy(WorkerLimits { memory_bytes: 256 * 1024, ..limits() }, "batch: 1000");
    rig.measure(0..500);
    assert!(!rig.bench.is_deferrable());

    let mut calls = Vec::new();
    rig.bench.live();
    while rig.call().is_some() {
        calls.push(rig.values());
        rig.end(DeliveryOutcome::Returned);
        rig.bench.live();
    }
    assert!(calls.len() > 1, "the outbox has held all values");
    assert_eq!(calls.concat(), all(0..500));
}

#[test]
fn the_search_for_a_refused_value_is_not_paced() {
    let mut rig = Rig::busy(limits(), "batch: 100");
    rig.commit(0..8);
    rig.wait(2_000);
    assert_eq!(rig.serve(0, stumble_at(5, refused())), [0, 1, 2, 3, 4, 6, 7]);
}

#[test]
fn a_stop_calls_the_function_with_all_that_has_gathered() {
    let mut rig = Rig::busy(limits(), "batch: 100");
    rig.commit(0..1);
    rig.measure(1..2);
    let deadline = rig.bench.now + embassy_time::Duration::from_secs(10);
    rig.bench.tell(0, WorkerInput::Broadcast(Broadcast::Stop(deadline)));
    assert_eq!(rig.values(), [0]);

    rig.end(DeliveryOutcome::Returned);
    rig.bench.commit();
    assert_eq!(rig.values(), [1]);
}

#[test]
fn the_end_of_a_batched_call_is_committed_late_so_a_crash_repeats_it_with_the_same_keys() {
    for (keys, is_late) in [("batch: 1", false), ("batch: 10", true)] {
        let mut rig = Rig::on_card(limits(), keys);
        rig.commit(0..1);
        let first = rig.call();
        rig.end(DeliveryOutcome::Returned);
        assert_eq!(rig.bench.is_deferrable(), is_late, "{keys}");

        rig.restart();
        assert!(first.is_some() && rig.call() == first, "{keys}");
    }
}
