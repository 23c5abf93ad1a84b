//! Epochs that are cut late.

use super::*;

#[test]
fn a_crash_loses_only_recent_readings_that_nothing_has_waited_for() {
    for (boards, count) in [(1, 30), (3, 10)] {
        let wanted: Vec<Wanted> = vec![("a lost reading", |counts| counts.readings_lost > 0)];
        pass(
            |seed| SimulationCase { boards, ..SimulationCase::new(Workload::Readings, seed) },
            seeds(count),
            wanted,
        );
    }
}

#[test]
fn values_for_a_sensor_and_a_batched_function_share_late_cuts_and_arrive_once() {
    // These seeds have such outputs, and no faults but the crashes.
    let case = |seed| SimulationCase::new(Workload::Readings, 4 * seed + 2);
    let wanted: Vec<Wanted> = vec![("a lost reading", |counts| counts.readings_lost > 0)];
    pass(case, seeds(10), wanted);
}

#[test]
fn a_cut_that_comes_too_late_is_found() {
    for mistake in [PlantedMistake::DefersAwaited, PlantedMistake::ForgetsLateCut] {
        found_and_passes_without(|seed| SimulationCase::planted(seed, mistake), "must count");
    }
}
