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
    fn from(mark: &LogPosition) -> Self {
        Self {
            entry: mark.entry,
            epoch: mark.epoch.0,
            view: mark.view,
            runtime_ms: mark.time.runtime_ms,
            proven: mark.time.proven,
            term: (mark.term != 0).then_some(mark.term),
            members: mark.members.to_vec(),
            later: mark.later,
        }
    }
}

impl From<LogPositionOnDisk> for LogPosition {
    fn from(mark: LogPositionOnDisk) -> Self {
        Self {
            entry: mark.entry,
            epoch: Epoch(mark.epoch),
            view: mark.view,
            time: EpochTimestamp { runtime_ms: mark.runtime_ms, proven: mark.proven },
            term: mark.term.unwrap_or_default(),
            members: mark.members.into(),
            later: mark.later,
        }
    }
}
