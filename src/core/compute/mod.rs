//! Runs embedded functions in helper processes on all boards, while the leader keeps state and order.
//!
//! ```text
//!  leader                                                any board, the leader included
//!  worker ── request ──▶ dispatcher ── Call ──▶ link ──▶ runner ──▶ helper: invokes on a copy of the state
//!         ◀─ response ──            ◀─ Reply ──      ◀──        ◀──
//! ```
//! A request carries an address's oldest waiting messages and the state that they read. The response carries
//! their effects, which the worker applies as if it had invoked the function itself.
//!
//! Invariants:
//! - A helper changes nothing, so a call may be lost, repeated or given to another board at any time.
//! - The dispatcher answers each request exactly once, with a reply of its own term and module.
//! - Nothing here is stored. After a failover, the messages still wait in their mailboxes.
//!
//! The worker builds requests and applies responses (`worker::offload`). The dispatcher and the runner
//! are in `cluster::scheduler`. The shell starts the helpers and carries the messages.
//! docs/internals/protocols/compute.md lists the crash scenarios.

pub mod cost;
pub mod helper;
pub mod message;
pub mod request;
pub mod response;

/// Where embedded functions run: the option `--compute`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ComputeMode {
    /// On the leader's workers, so functions may share the memory, files and GPIO pins of one process.
    #[default]
    Leader,
    /// In helper processes on all boards.
    All,
    /// In helper processes while an invocation takes longer than [`cost::OFFLOAD_THRESHOLD_US`], and on the
    /// leader's workers otherwise.
    Auto,
}

impl ComputeMode {
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::All => "all",
            Self::Auto => "auto",
        }
    }
}

impl std::str::FromStr for ComputeMode {
    type Err = UnknownMode;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let modes = [Self::Leader, Self::All, Self::Auto];
        modes.into_iter().find(|mode| mode.name() == name).ok_or(UnknownMode)
    }
}

/// The text is not the name of a [`ComputeMode`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `leader`, `all` or `auto`")]
pub struct UnknownMode;
