//! The store's commands and events. The store handles one command at a time and answers with one event.

use std::io::ErrorKind;

use fogfun_core::state::base::BaseError;
use fogfun_core::state::epoch::Epoch;

use super::{CompressionMode, LogEntry, ReplicatedEntry, TermAndVote};

#[derive(Debug)]
pub enum StoreCommand {
    /// Appends the entries with one write and one sync. Only for a single board.
    Append(Vec<LogEntry>),
    /// Truncates the log after the entry `follows`, appends `entries` and stores `term_and_vote`, all in one
    /// durable step. Only for a shared log ([`Store::open_shared`](super::Store::open_shared)). Entries of a
    /// finished or running fold must not be truncated, and every entry must be
    /// [understood](ReplicatedEntry::is_understood).
    Write { follows: u64, entries: Vec<ReplicatedEntry>, term_and_vote: Option<TermAndVote> },
    /// After [`StoreEvent::Failed`]: repeats the failed write in a new segment.
    Rewrite,
    /// Runs one step of a fold, which compacts the log into the LMDB base, and starts a fold if none is
    /// running. The first step verifies the log; each further step writes a batch of keys.
    Fold,
    /// Like `Fold`, but folds only the log entries up to `last`. A fold that is already running keeps its own
    /// end.
    FoldUpTo { last: u64 },
}

#[derive(Debug)]
pub enum StoreEvent {
    /// All entries up to `synced` are durable on this board. The caller decides whether that commits them.
    Appended { synced: u64, log: LogFill },
    /// A write or sync failed. The store keeps the entries in memory and is write-blocked until
    /// [`StoreCommand::Rewrite`].
    Failed { failure: StoreFailure, text: String },
    /// A step of a fold is done, and the base holds every epoch up to `epoch`. `damage` describes a part of
    /// the log that a start could not read; it is harmless once the fold is complete. `digest` is
    /// [`Store::digest`](super::Store::digest) after a complete fold.
    Folded { epoch: Epoch, complete: bool, log: LogFill, damage: Option<String>, digest: Option<u64> },
    /// A fold failed. Nothing is lost; the next [`StoreCommand::Fold`] begins it again.
    NotFolded { text: String },
}

/// How full the log is: the size of the entries not yet compacted into the LMDB base, relative to the log's
/// limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum LogFill {
    #[default]
    Room,
    FoldDue,
    /// Folds have not kept up: the node must append no more until a fold completes.
    Full,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreFailure {
    /// ENOSPC or EDQUOT.
    DiskFull,
    /// EROFS.
    ReadOnly,
    Other,
}

impl StoreFailure {
    pub(super) fn from_error(error: &std::io::Error) -> Self {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::DiskFull,
            ErrorKind::ReadOnlyFilesystem => Self::ReadOnly,
            _ => Self::Other,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreLimits {
    /// Bytes of a segment. Smaller segments cost more files and directory syncs; larger ones cost more
    /// memory, because the store reads a segment whole. A larger append gets a segment of its own.
    pub segment_bytes: u32,
    /// Bytes of log entries, before compression, at which a fold into the LMDB base is due. At twice this
    /// size the log is full. A smaller bound causes more folds and more writes per record; a larger one costs
    /// start time and memory.
    pub log_bytes_max: u64,
    /// The most keys that one step of a fold writes. This bounds memory: LMDB keeps every page that it
    /// changes on the heap.
    pub fold_keys: usize,
    pub compression: CompressionMode,
}

impl StoreLimits {
    pub(super) fn fill(&self, unfolded_bytes: u64) -> LogFill {
        if unfolded_bytes >= self.log_bytes_max.saturating_mul(2) {
            LogFill::Full
        } else if unfolded_bytes >= self.log_bytes_max {
            LogFill::FoldDue
        } else {
            LogFill::Room
        }
    }
}

/// The advice that error messages give for a data directory that has lost its log.
pub const WITHOUT_LOG: &str = "if this board belongs to a cluster, start it while the other boards run, and \
    it copies their data automatically; on a single board, restore a snapshot, or keep the older data in \
    the database with `fogfun doctor --accept`";

/// Why a data directory cannot be opened. The directory is unchanged, or in a state that an interrupted start
/// could leave.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// An I/O error; a retry may succeed.
    #[error("the write-ahead log cannot be read or written: {0}")]
    Disk(#[from] std::io::Error),
    #[error(transparent)]
    Base(#[from] BaseError),
    #[error("the data directory has lost its log and its manifest: {WITHOUT_LOG}")]
    ManifestLost,
    #[error("the data directory has lost its log, and its manifest is damaged: {WITHOUT_LOG}")]
    ManifestDamaged,
    #[error("the data directory has lost its log: {WITHOUT_LOG}")]
    LogLost,
    #[error("a restore into the data directory was interrupted: restore the snapshot again")]
    RestoreUnfinished,
    #[error(
        "the data directory has lost its database (`base/`): the log begins after entry {log_follows}, but \
         the database ends at entry {base_entry}; restore a snapshot, or keep what is left with \
         `fogfun doctor --accept`"
    )]
    BaseLost { base_entry: u64, log_follows: u64 },
    #[error(
        "the data directory has format {format} ({key_groups} key groups, hash {hash}), which this version \
         cannot read"
    )]
    Incompatible { format: u32, key_groups: u16, hash: String },
    #[error("the data directory belongs to a member of a cluster: only a node with --peers may change it")]
    Shared,
    /// An entry passes its checksum but cannot be decoded: a newer version wrote it, or this is a bug.
    #[error("entry {entry} of the log is intact but cannot be decoded; a newer version probably wrote it")]
    Malformed { entry: u64 },
}
