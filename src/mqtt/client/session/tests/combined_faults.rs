//! Seeded runs in which a closed intake, a lost session and a crash meet. Most guards matter only then.

use std::collections::BTreeSet;

use super::*;

const RECORDS: usize = 60;

/// Relays the records under crashes, a closing intake and `faults`, once for each seed. Checks that only
/// excused records are lost, and gives `check` what the subscriber has received, and the excused records.
fn for_each_run(faults: Faults, check: impl Fn(Vec<String>, &BTreeSet<String>)) {
    let faults = Faults { breaks: 3, crashes: 8, intake_changes: 15, ..faults };
    for protocol in [Protocol::V5, Protocol::V311] {
        for seed in 0..quick_or_thorough(8, 300) {
            println!("{protocol:?}, seed {seed}");
            let mut world = World::new(seed, protocol, Qos::ExactlyOnce, faults, false);
            let seen = world.run(RECORDS);
            assert_eq!(world.missing(), [""; 0], "records are lost");
            check(seen, &world.excused);
        }
    }
}

#[test]
fn qos_2_is_exactly_once_and_in_order_across_crashes_at_a_closed_intake() {
    for_each_run(Faults::default(), |seen, _| assert_eq!(seen, expected()));
}

#[test]
fn an_ingress_that_loses_its_session_repeats_and_reorders_nothing() {
    for_each_run(Faults { lost_ingress_sessions: 2, ..Faults::default() }, |seen, _| {
        assert!(seen.is_sorted_by(|a, b| a < b), "{seen:?}");
    });
}

#[test]
fn an_egress_that_loses_its_session_delivers_each_result_in_order_or_reports_it() {
    for_each_run(Faults { lost_egress_sessions: 8, ..Faults::default() }, |mut seen, excused| {
        // The new session may repeat a result, so only its first arrival counts.
        let mut arrived = BTreeSet::new();
        seen.retain(|payload| !excused.contains(payload) && arrived.insert(payload.clone()));
        assert!(seen.is_sorted(), "{seen:?}");
    });
}
