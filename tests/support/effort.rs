//! How much work a seeded or repeated test does. The unit tests of several crates include this file too.

pub(crate) fn quick_or_thorough<T>(quick: T, thorough: T) -> T {
    if is_thorough() { thorough } else { quick }
}

/// Whether `FOGFUN_THOROUGH=1` is set, as `.ci/nightly` does.
pub(crate) fn is_thorough() -> bool {
    std::env::var("FOGFUN_THOROUGH").is_ok_and(|value| value == "1")
}
