//! A queue that a device sends again counts once, and slow records do not pay for that.

use super::*;
use crate::tests::linked::Linked;

const QUEUE: u32 = 3_000;
/// An expiry time and 32 short entries.
const DEFAULT_LIST_BYTES: usize = 16 + 32 * 8;

#[test]
fn a_queue_counts_once_through_cut_links_and_killed_nodes() {
    for (seed, pause_ms) in [(1, 0), (2, 20), (3, 300)] {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut till = Till::new();
        assert_eq!(till.sell(QUEUE..QUEUE + 40, 1_000), 40);

        let mut counted = 0;
        let mut acknowledged = 0;
        let mut sent = 0;
        while sent < QUEUE {
            sent = QUEUE.min(sent + random.u32(1..1_000));
            counted += till.sell(acknowledged..sent, pause_ms);
            if random.bool() {
                acknowledged = random.u32(acknowledged..sent);
            }
            if random.bool() {
                till.bench.fold();
            }
            if random.bool() {
                till.bench.restart(random.usize(1..3));
            }
            till.bench.pass_time(Duration::from_mins(10));
        }
        assert_eq!(counted, QUEUE as usize, "seed {seed}");
        assert_eq!(till.sell(0..QUEUE, pause_ms), 0, "seed {seed}");
    }
}

/// As behind a broker, which has queued the rest of the device's first attempt before its second one.
#[test]
fn new_records_after_a_pause_do_not_end_a_burst() {
    for keys in ["", ", remembered: 9"] {
        for before in 60..100 {
            let mut till = Till::with_keys(keys);
            assert_eq!(till.sell(0..before, 0), before as usize);
            till.bench.restart(1);
            assert_eq!(till.sell(before..before + 20, 60_000), 20);
            assert_eq!(till.sell(0..before + 20, 0), 0, "{before}");
        }
    }
}

#[test]
fn a_queue_counts_once_if_each_connection_brings_only_two_new_records() {
    let mut till = Till::new();
    for sent in (2..100).step_by(2) {
        till.bench.pass_time(Duration::from_mins(1));
        assert_eq!(till.sell(0..sent, 0), 2, "{sent}");
    }
}

#[test]
fn a_queue_that_a_device_publishes_twice_to_a_broker_counts_once() {
    let Till { bench, ear } = Till::new();
    let mut site = Linked::at(Default::default(), bench);
    site.wait(Duration::from_secs(2));
    for expected in [300, 0] {
        for number in 0..300 {
            site.publish_with_qos_1("till/a", sale(number, 100));
            site.wait(Duration::from_millis(20));
        }
        assert_eq!(ear.take().len(), expected);
        site.wait(Duration::from_secs(30));
    }
}

#[test]
fn a_record_each_second_stores_only_the_last_32_ids() {
    let mut till = Till::new();
    for number in 0..200 {
        assert_eq!(till.sell(number..number + 1, [0, 2_000][number as usize % 2]), 1);
        assert_eq!(till.stored_sizes(), [DEFAULT_LIST_BYTES.min(16 + 8 * (number as usize + 1))]);
    }
}

#[test]
fn a_crowd_of_slow_devices_is_no_burst() {
    let mut till = Till::new();
    for number in 0..40 {
        till.bench.pass_time(Duration::from_mins(1));
        (0..50).for_each(|id| till.publish(&format!("till/{id}"), sale(number, 100)));
        assert_eq!(till.counted().len(), 50);
    }
    assert_eq!(till.stored_sizes(), [DEFAULT_LIST_BYTES; 50]);
}

#[test]
fn slow_records_delete_the_ids_of_a_burst_but_keep_those_remembered() {
    for (keys, remembered) in [("", 32), (", remembered: 100", 100)] {
        let mut till = Till::with_keys(keys);
        till.sell(0..500, 0);
        for number in 500..540 + remembered {
            assert_eq!(till.sell(number..number + 1, 1_000), 1);
        }
        assert_eq!(till.stored_sizes(), [16 + 8 * remembered as usize]);
        assert_eq!(till.sell(540..540 + remembered, 1_000), 0);
        assert_eq!(till.sell(0..1, 1_000), 1);
    }
}

#[test]
fn a_slow_counter_that_wraps_counts_again_some_records_after_a_burst() {
    let mut till = Till::new();
    till.sell(0..256, 0);
    till.sell(0..256, 1_000);
    assert_eq!(till.sell(0..256, 1_000), 256);
}

#[test]
fn a_long_backlog_has_small_blocks_and_a_bound_and_writes_each_id_a_few_times() {
    // Four of the largest runs, with the tiny limit.
    const KEPT: u32 = 4_096;
    let mut till = Till::new();
    let mut written_bytes = 0;
    for first in (0..3 * KEPT).step_by(64) {
        (first..first + 64).for_each(|number| till.publish("till/a", sale(number, 100)));
        till.bench.settle();
        till.bench.commit();
        written_bytes += till.bench.log_bytes();
        till.bench.fold();
    }
    assert_eq!(till.counted().len(), 3 * KEPT as usize);
    assert!(written_bytes < 3 * KEPT as usize * 6 * 12, "{written_bytes}");

    let sizes = till.stored_sizes();
    assert!(sizes.iter().all(|&bytes| bytes < 2_048), "{sizes:?}");
    assert!(sizes.iter().sum::<usize>() < KEPT as usize * 16, "{sizes:?}");
    assert_eq!(till.sell(2 * KEPT..3 * KEPT, 0), 0);
}

#[test]
fn the_ids_of_a_burst_expire_only_with_their_scope() {
    let mut till = Till::new();
    let after_days = |till: &mut Till, days: u64| {
        till.bench.pass_time(Duration::from_hours(24 * days));
        (0..20).map(|_| till.stored_sizes().len()).last().unwrap()
    };
    // The ids of an ingress at the listener expire although no peer is connected.
    till.bench.application = application(&till.ear, "listener", "");
    till.bench.restart(1);
    let send = |till: &mut Till, numbers: Range<u32>| {
        for number in numbers {
            till.bench.workers[0].send_test_record(till.bench.now, "till/a", sale(number, 100).as_bytes());
        }
        till.counted().len()
    };

    assert_eq!(send(&mut till, 0..100), 100);
    assert_eq!(after_days(&mut till, 20), 3);
    assert_eq!(send(&mut till, 100..101), 1);
    assert_eq!(after_days(&mut till, 20), 3);
    assert_eq!(send(&mut till, 0..101), 0);
    assert_eq!(after_days(&mut till, 31), 0);
}
