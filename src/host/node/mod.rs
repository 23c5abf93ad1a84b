//! A running node: its start, its threads, and the event loop that drives the state machines.

mod aside;
mod closing;
pub mod embedded;
pub mod error;
mod held_classes;
pub mod member;
mod name_checks;
pub mod operations;
pub mod pause;
pub(super) mod prober;
mod readiness;
mod recent_writes;
mod recover;
mod refresh;
pub mod shell;
pub mod snapshot;
pub mod snapshot_status;
pub mod start;
mod stored_states;
pub mod threads;
mod usage;
pub mod view;
mod wall_clock;
pub mod watchdog;
