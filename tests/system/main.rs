//! The tests with real processes and released programs, one folder per subject.
//!
//! They form one program, so that the library is linked once and tests that wait run side by side.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests say failure by a panic")]
#![allow(unreachable_pub, reason = "the modules are this program's own")]

mod boards;
mod brokers;
mod conformance;
mod crashes;
mod functions;
mod limits;
mod operation;
#[path = "../released/mod.rs"]
mod released;
#[path = "../support/mod.rs"]
mod support;

#[used]
#[expect(unsafe_code, reason = "the loader calls it before `main`, when there is only one thread")]
#[unsafe(link_section = ".init_array")]
static CLEAN_ENVIRONMENT: unsafe extern "C" fn() = support::environment::clean;
