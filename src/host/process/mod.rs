//! The process and its machine: clock, signals, log output, service manager, sensors, resolver, inboxes.

pub mod allocator;
pub(super) mod bell;
pub(super) mod children;
pub mod clock;
pub mod failpoint;
pub mod inbox;
pub(super) mod last_addresses;
pub mod logger;
pub(super) mod names;
pub mod notify;
pub(super) mod runtime;
pub mod sensors;
pub mod signals;

/// Ends the process if the thread that holds it panics, because a partial node cannot keep the guarantees.
pub(in crate::host) struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}
