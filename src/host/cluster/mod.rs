//! The shell around the cluster's state machines. None of it runs without `--peers`.
//!
//! - [`key`] authenticates boards, and [`links`] finds them and carries frames between them.
//! - [`member`] is the thread that drives the state machines, and [`copy`] transfers an LMDB base.
//! - [`reexec`] re-executes a deposed leader, and [`exclusion_markers`] marks data that must not be served.

mod connection;
pub mod copy;
pub mod exclusion_markers;
mod handshake;
pub mod key;
pub mod links;
pub mod member;
mod peers;
pub mod reexec;
pub mod routes;

/// The default port for links between boards.
pub const CLUSTER_PORT: u16 = 7077;
