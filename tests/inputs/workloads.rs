//! Promise: each workload of the simulator keeps its guarantees, with the limits of a real node.
//!
//! One seed is enough for `cargo test`. The simulator's own tests in `tests/run-slow` take many.

use fogfun::sim::workload::{SimulationCase, Workload};

/// A seed that neither `.ci/run simulator` nor the golden runs have.
const SEED: u64 = 1_000;

#[test]
fn each_workload_holds_on_one_board() {
    holds(&Workload::ALL, 1);
}

#[test]
fn three_boards_count_each_record_once() {
    holds(&[Workload::Counting], 3);
}

fn holds(workloads: &[Workload], boards: usize) {
    let mut crashes = 0;
    for &workload in workloads {
        let case = SimulationCase { boards, ..SimulationCase::new(workload, SEED) };
        let passed = case.run().unwrap_or_else(|error| panic!("{}: {error}", workload.name()));
        crashes += passed.counts.crashes;
    }
    assert!(crashes > 0, "no board crashed with this seed, so nothing was shown");
}
