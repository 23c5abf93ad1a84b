//! The process and its machine: clock, signals, log output, service manager, resolver, inboxes.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

use std::io;
use std::thread::{Builder, JoinHandle};

pub mod allocator;
pub mod bell;
mod blocking;
pub mod children;
pub mod clock;
pub mod cores;
pub mod failpoint;
pub mod inbox;
pub mod last_addresses;
pub mod logger;
pub mod names;
pub mod notify;
pub mod open_files;
pub mod platform;
pub mod runtime;
pub mod signals;
pub mod usage;

pub use blocking::{detach, unblock};

/// Starts a thread with a name.
pub fn spawn_thread(name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    Builder::new().name(name.to_owned()).spawn(body)
}

/// An error of [`spawn_thread`].
#[derive(Debug, thiserror::Error)]
#[error("cannot start a thread: {0}")]
pub struct SpawnError(#[source] pub io::Error);

/// Ends the process if the thread that holds it panics, because a partial node cannot keep the guarantees.
pub struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}

/// Bytes that the calling thread has passed to `write(2)` and related calls.
///
/// The kernel's `write_bytes` overstates wear: it counts a whole folio, often 128 KiB, per small append.
pub fn thread_bytes_written() -> Option<u64> {
    let counts = std::fs::read_to_string("/proc/thread-self/io").ok()?;
    counts.lines().find_map(|line| line.strip_prefix("wchar:"))?.trim().parse().ok()
}

/// The size of a page of memory.
pub fn page_bytes() -> Option<u64> {
    usage::read_size("/proc/self/smaps", "KernelPageSize:")
}
