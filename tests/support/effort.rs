//! How much work a test does, and how long it waits. The unit tests of several crates include this file too.

#![allow(dead_code, reason = "each crate uses another part of it")]

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// The limit of a wait that only guards against a hang. No load on the machine should make a test reach it.
pub(crate) const HANG: Duration = Duration::from_secs(300);

pub(crate) fn quick_or_thorough<T>(quick: T, thorough: T) -> T {
    if is_thorough() { thorough } else { quick }
}

/// Whether `FOGFUN_THOROUGH=1` is set, as `.ci/nightly` does.
pub(crate) fn is_thorough() -> bool {
    std::env::var("FOGFUN_THOROUGH").is_ok_and(|value| value == "1")
}

/// Returns the variable `SEED` if it is set, a fresh seed in a thorough run, and otherwise `fixed`. The
/// output of a failed test shows the seed.
pub(crate) fn seed(fixed: u64) -> u64 {
    let given = std::env::var("SEED").ok().and_then(|text| text.parse().ok());
    let fresh = RandomState::new().hash_one(());
    let seed = given.unwrap_or(quick_or_thorough(fixed, fresh));
    eprintln!("SEED={seed}");
    seed
}
