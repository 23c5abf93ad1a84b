//! The shell around the state machines: it reads clocks, sockets, files and signals for them. Apart from it,
//! only the crates `process`, `disk` and `journal` and the command line use the operating system, which
//! `tests/tidy.rs` checks.
//!
//! ```text
//!   sockets ─┐                        ┌─ worker 0 ──┐
//!   signals ─┤   one closed `Event`   │             ├─ outputs ─ sockets, store thread, other workers
//!   admin  ──┼──── one inbox ─────────┤ coordinator ┘
//!   store  ──┤                        └─ (thread 0)
//!   workers ─┘
//! ```
//! Threads: thread 0 (worker 0, coordinator, all network I/O), one for each further worker, one for the
//! store, the watchdog, and with `--compute` one for the helper processes.
//!
//! Invariants:
//! - The shell makes no protocol decision: it moves events in and outputs out.
//! - Thread 0 never waits for another thread, while the others may wait for thread 0. This rules out
//!   deadlocks.
//! - Threads exchange batches through inboxes. They share no other lock on the path of a message.
//! - An HTTP client gets its 202 only after the worker has reported the record as durable.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

#[cfg(feature = "http")]
mod asked_function;
pub mod clock_file;
pub mod cluster;
pub mod compute;
pub mod connections;
pub mod crash_markers;
mod debug_log;
pub mod dev;
pub mod drivers;
pub mod dry_run;
pub mod event;
#[cfg(feature = "http")]
mod function_egress;
pub mod hardware;
pub mod http;
pub mod node;
pub mod operator;
pub mod panics;
pub mod programs;
pub mod ram;
pub mod room;
pub mod sensors;
pub mod snapshots;
pub mod users;

#[cfg(test)]
#[path = "../../tests/support/skipped.rs"]
#[allow(unreachable_pub, reason = "the tests in tests/ share it")]
mod skipped;
