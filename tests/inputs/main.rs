//! The library's answers to given bytes and seeds. These tests start no process, so they also run emulated.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests say failure by a panic")]
#![allow(unreachable_pub, reason = "the modules are this program's own")]

mod allocations;
mod determinism;
mod formats;
mod hostile;
#[path = "../support/mod.rs"]
mod support;
mod workloads;
