//! The stored form of the `LogPosition` up to which the LMDB base is complete.

use fogfun_core::state::epoch::{Epoch, EpochTimestamp};
use fogfun_store::LogPosition;

#[derive(minicbor::Encode, minicbor::Decode)]
#[cbor(map)]
pub(super) struct LogPositionOnDisk {
    #[n(0)]
    entry: u64,
    #[n(1)]
    epoch: u64,
    #[n(2)]
    view: u64,
    #[n(3)]
    runtime_ms: u64,
    #[n(4)]
    proven: Option<(u64, u64)>,
    /// The Raft term of `entry`. Like `members`, it is present only if the log was replicated.
    #[n(5)]
    term: Option<u64>,
    #[cbor(n(6), with = "minicbor::bytes", skip_if = "Vec::is_empty")]
    members: Vec<u8>,
    #[n(7)]
    later: Option<u64>,
}

impl From<&LogPosition> for LogPositionOnDisk {
    fn from(position: &LogPosition) -> Self {
        Self {
            entry: position.entry,
            epoch: position.epoch.0,
            view: position.view,
            runtime_ms: position.time.runtime_ms,
            proven: position.time.proven,
            term: (position.term != 0).then_some(position.term),
            members: position.members.to_vec(),
            later: position.later,
        }
    }
}

impl From<LogPositionOnDisk> for LogPosition {
    fn from(position: LogPositionOnDisk) -> Self {
        Self {
            entry: position.entry,
            epoch: Epoch(position.epoch),
            view: position.view,
            time: EpochTimestamp { runtime_ms: position.runtime_ms, proven: position.proven },
            term: position.term.unwrap_or_default(),
            members: position.members.into(),
            later: position.later,
        }
    }
}
