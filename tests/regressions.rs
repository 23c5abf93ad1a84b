//! Promise: the seeds for which `fogfun sim` once failed still pass.
//!
//! Library tests cannot repeat them, because they have smaller limits. They take too long for `cargo test`.

#![cfg(target_pointer_width = "64")]

use fogfun::sim::workload::{SimulationCase, Workload};

#[test]
fn what_once_failed_holds() {
    // Deadlock: every address waited for memory while it held a reply and the messages of that call.
    assert!(SimulationCase::new(Workload::Counting, 46_437).run().is_ok());
    // A worker granted credit for more than its memory could hold.
    assert!(SimulationCase::new(Workload::Growth, 157).run().is_ok());
    assert!(SimulationCase::new(Workload::Counting, 4_354).run().is_ok());
    // The simulated broker forgot its subscriptions in the middle of a publication.
    assert!(SimulationCase::new(Workload::Counting, 1_589).run().is_ok());
    // The simulated broker dropped results in a run that plans no drops.
    assert!(SimulationCase::new(Workload::Counting, 6_508).run().is_ok());
    // A worker overdrew its account, although the next fold would have made room.
    assert!(SimulationCase::new(Workload::Bursts, 416).run().is_ok());
    // A simulated board that was elected while it exited never ended, and virtual time stood still.
    assert!(on_boards(3, Workload::Hangs, 333).run().is_ok());
    // A simulated disk still hung when the faults had ended, and the stop that waited for it counted as late.
    assert!(on_boards(3, Workload::Readings, 27).run().is_ok());
    // A new leader had recovered many timers, and granted credit before it had evicted them.
    assert!(on_boards(5, Workload::Bursts, 23).run().is_ok());
}

fn on_boards(boards: usize, workload: Workload, seed: u64) -> SimulationCase {
    SimulationCase { boards, ..SimulationCase::new(workload, seed) }
}
