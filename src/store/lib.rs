//! What survives a crash: an append-only log of epochs, compacted into LMDB (the *base*) by folds.
//!
//! The store is generic over two traits: [`LogDirectory`] (files whose bytes are durable after a sync) and
//! [`BaseWriter`] (LMDB, or a map). The host implements them with the operating system, the simulator with
//! memory and injected faults. The store starts no thread and does not interpret keys.
//!
//! Invariants:
//! - A fold applies values from memory. Only a start reads the log back.
//! - After a failed sync, nothing that is read back counts as durable.
//! - An unreadable entry is corruption only if a later write proves that it had been synced.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod audit;
mod commit_note;
mod compression;
pub mod coverage;
mod entry;
#[cfg(any(test, feature = "testing"))]
pub mod fake;
mod fold;
pub mod io;
mod log;
mod manifest;
pub mod part;
mod recovery;
pub mod sealed_block;
mod segment;
mod writer;

use std::io::Result as IoResult;

use bytes::Bytes;
use fogfun_core::state::base::BaseError;
use fogfun_core::state::epoch::{Epoch, EpochTimestamp};
pub use manifest::{LostEpochs, found, give_up_log, identity, note_given_up, set_aside};
pub use writer::{ANY_END, RecoveredState, ReplicatedLog, Store, StoreStatus};

pub use self::compression::CompressionMode;
pub use self::entry::{ReplicatedEntry, TermAndVote};
pub use self::fold::PendingFold;
pub use self::io::{LogFill, OpenError, StoreCommand, StoreEvent, StoreFailure, StoreLimits};

/// The flat directory that holds the log's segments.
///
/// A name has at most 32 ASCII characters. A crash may lose any part of the bytes that were not synced.
/// Creations, renames and removals are durable after [`sync_directory`](LogDirectory::sync_directory).
pub trait LogDirectory {
    type File;

    fn list(&mut self) -> IoResult<Vec<String>>;
    /// Creates a file that must not exist.
    fn create(&mut self, name: &str) -> IoResult<Self::File>;
    /// Opens a file that must exist, to read and write.
    fn open(&mut self, name: &str) -> IoResult<Self::File>;
    fn length(&mut self, file: &mut Self::File) -> IoResult<u64>;
    /// Fills `buffer` from `offset`; an end of file before it is full is an error.
    fn read(&mut self, file: &mut Self::File, offset: u64, buffer: &mut [u8]) -> IoResult<()>;
    /// Writes all of `bytes` at `offset`, growing the file where needed.
    fn write(&mut self, file: &mut Self::File, offset: u64, bytes: &[u8]) -> IoResult<()>;
    /// Returns when all that was written to the file is durable (`fdatasync`).
    fn sync(&mut self, file: &mut Self::File) -> IoResult<()>;
    /// Renames a file. Fails if `to` exists.
    fn rename(&mut self, from: &str, to: &str) -> IoResult<()>;
    fn remove(&mut self, name: &str) -> IoResult<()>;
    /// Returns when creations, renames and removals are durable.
    fn sync_directory(&mut self) -> IoResult<()>;
}

/// Write access to the base, the database into which the log is compacted. Each call is one transaction,
/// which is durable when the call returns.
pub trait BaseWriter {
    /// Applies sorted puts and deletes, and stores `position` as the base's position in the log if given, in
    /// one atomic and durable transaction.
    fn apply(
        &mut self,
        changes: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        position: Option<&LogPosition>,
    ) -> Result<(), BaseError>;

    /// The log position up to which the last complete fold brought this database; `None` if no fold has
    /// completed.
    fn position(&self) -> Result<Option<LogPosition>, BaseError>;

    /// The first key at or after `from`. If that key is in a later key group, the result may be only a lower
    /// bound of it.
    fn first_key(&self, from: &[u8]) -> Result<Option<Vec<u8>>, BaseError>;

    /// Checks the next key groups for damage: about `bytes_max` bytes on average, and each group at most
    /// once. Returns one line for each damage that this or any earlier check or read has found ([`audit`]).
    fn audit(&mut self, bytes_max: usize) -> Result<Vec<String>, BaseError>;

    /// Does about `bytes_max` of the damage checks that must precede the first write, and returns whether all
    /// are done. [`apply`](Self::apply) does any remaining checks at once.
    fn prepare(&mut self, _bytes_max: usize) -> bool {
        true
    }

    /// Bytes written to the disk since the base was opened; 0 for a base in memory.
    fn bytes_written(&self) -> u64 {
        0
    }

    /// A hash of all keys and values, independent of the order in which they were written.
    fn digest(&self) -> u64;
}

/// A position in the log, with the epoch, time and members at that entry. The LMDB base stores one to say how
/// much of the log it contains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogPosition {
    /// Every log entry up to this one is in the base, and had been synced.
    pub entry: u64,
    /// The term of `entry`.
    pub term: u64,
    /// The payload of the last entry of kind [`MEMBERS`](ReplicatedEntry::MEMBERS); empty if there was none.
    pub members: Bytes,
    pub epoch: Epoch,
    /// The view number in the frame of `epoch`. Frames are ordered by view, then by epoch; the view is always
    /// 1 today.
    pub view: u64,
    /// The time of the latest frame up to `entry`.
    pub time: EpochTimestamp,
    /// The base may also hold newer values, up to this entry, because a fold was interrupted or the base was
    /// copied while it changed. The log has those values too. Set only for a shared log.
    pub later: Option<u64>,
}

#[derive(Clone, Debug)]
pub enum LogEntry {
    /// The changes of all workers in one epoch, which ended at `time`. The view is 1 on a single node.
    /// `sections` holds the changes of each key group ([`fogfun_core::state::frame`]), in ascending order of
    /// groups across all its buffers.
    Frame { view: u64, epoch: Epoch, time: EpochTimestamp, sections: Vec<Vec<u8>> },
    /// How far the handshakes with brokers have progressed for committed records: keys of kind `Session` and
    /// `Progress`, with values. An empty value deletes the key, once the broker has forgotten that session.
    SessionEntries { records: Vec<(Vec<u8>, Vec<u8>)> },
}

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../../tests/support/properties.rs"]
mod properties;
#[cfg(test)]
mod tests;
