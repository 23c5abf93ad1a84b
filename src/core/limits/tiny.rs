//! Limits that are tiny in unit tests, so that a few records reach them.
//!
//! `cfg(test)` cannot select them, because it is off in every crate but the tested one. A feature would also
//! reach the binary that the system tests run. So each crate's test program chooses the tiny limits for its
//! whole process, before `main`. No limit changes while a state machine exists.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

static ARE_TINY: AtomicBool = AtomicBool::new(false);

/// A limit with one value for real nodes, and one for unit tests.
pub struct Limit<T> {
    pub real: T,
    pub tiny: T,
}

impl<T: Copy> Limit<T> {
    /// The tiny value in a unit test's process, otherwise the real one.
    #[inline]
    pub fn get(&self) -> T {
        if ARE_TINY.load(Ordering::Relaxed) { self.tiny } else { self.real }
    }
}

impl<T: Copy + fmt::Display> fmt::Display for Limit<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(formatter)
    }
}

/// Only `tiny_limits_in_tests!` calls this.
pub extern "C" fn choose_tiny() {
    ARE_TINY.store(true, Ordering::Relaxed);
}

/// Gives the unit tests of the calling crate the tiny limits of all crates.
#[doc(hidden)]
#[macro_export]
macro_rules! tiny_limits_in_tests {
    () => {
        #[cfg(test)]
        #[used]
        #[allow(unsafe_code, reason = "the loader calls it before `main`, and it only sets an atomic")]
        #[unsafe(link_section = ".init_array")]
        static CHOOSE_TINY: extern "C" fn() = $crate::limits::choose_tiny;

        #[test]
        fn unit_tests_have_the_tiny_limits() {
            assert_eq!($crate::limits::Limit { real: 64, tiny: 4 }.get(), 4);
        }
    };
}
