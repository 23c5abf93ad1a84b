//! The settings of each `proptest!` block. The crates that have one include this file and `effort.rs`.

use proptest::test_runner::{Config, RngSeed};

/// Gives every run the same cases, unless it is thorough. `SEED` repeats a failure, so no file records it.
pub(crate) fn seeded() -> Config {
    let rng_seed = RngSeed::Fixed(crate::effort::seed(1));
    Config { rng_seed, failure_persistence: None, ..Config::default() }
}
