//! Promise: a seed gives the same run in every build and on every 64-bit machine.
//!
//! `src/sim/golden.rs` has the hashes and explains how to update them. `fogfun sim` checks them first, which
//! covers an optimised build in `.ci/nightly`. `.ci/arm` runs this test as aarch64.

#![cfg(target_pointer_width = "64")]

#[test]
fn the_same_seed_is_the_same_run_everywhere() {
    assert_eq!(fogfun::sim::golden::check(), Ok(()));
}
