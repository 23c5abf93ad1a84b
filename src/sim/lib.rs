//! The simulator: boards and their environment as state machines in one thread, repeatable from a seed.
//!
//! ```text
//!                 ┌ Worker, Node, Session, Store: the production code ┐
//!  clients ─ broker ─ network ─ board ─ disk, base, clock               one thread, virtual time, one seed
//! ```
//!
//! - [`Run`] tests an application's module in the simulator, from a unit test.
//! - `workload` has FogFun's own workloads and `hunt` shrinks a failing run; `fogfun sim` uses both.
//! - [`swarm`] draws the faults of a seed.
//! - [`simulation::planted_mistakes`] plants mistakes, to show that the checkers find them.
//!
//! Not simulated: the operating system's shell (`host`), threads, LMDB, TLS and real execution time.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod client;
pub mod commands;
pub mod counting;
pub mod database;
pub mod device;
pub mod golden;
pub mod hunt;
mod recipient;
mod run;
pub mod simulation;
pub mod swarm;
pub mod watch;
pub mod web_server;
pub mod workload;

pub use run::{Outcome, Run, RunFailure};

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
mod tests;

// A workload declares objects, whose macros name `fogfun::TypeName` and `fogfun::objects`.
extern crate self as fogfun;
use fogfun_core::TypeName;
use fogfun_objects as objects;
