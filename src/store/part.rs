//! Splits the LMDB base into parts that fit into memory, for copies between boards and for snapshots.

use std::ops::ControlFlow;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::frame::{encode_record, take_record};

use super::sealed_block::{seal, unseal};
use super::{BaseWriter, LogDirectory, LogPosition, Store, StoreCommand, StoreEvent, StoreFailure};

#[derive(Clone, Debug, minicbor::Encode, minicbor::Decode)]
#[cbor(map)]
pub struct BaseChunk {
    /// The part's keys and values in key order, encoded like the records of a frame.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub records: Vec<u8>,
    /// The first key of the next part; empty in the last part.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub next_key: Vec<u8>,
}

impl BaseChunk {
    pub const MAGIC: [u8; 8] = *b"FOGFUNPT";

    pub fn read(reader: &impl BaseRead, from_key: &[u8], bytes_max: usize) -> Result<Self, BaseError> {
        let mut part = Self { records: Vec::new(), next_key: Vec::new() };
        reader.seek(from_key, &mut |key, value| {
            if part.records.len() >= bytes_max {
                part.next_key = key.to_vec();
                return ControlFlow::Break(());
            }
            encode_record(&mut part.records, key, Some(value));
            ControlFlow::Continue(())
        })?;
        Ok(part)
    }

    /// Writes this part's keys and values to the database `base` in one transaction, and stores `position` as
    /// its log position if given.
    pub fn put(&self, base: &mut impl BaseWriter, position: Option<&LogPosition>) -> Result<(), BaseError> {
        let mut rest = &self.records[..];
        base.apply(&mut std::iter::from_fn(|| take_record(&mut rest)), position)
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        seal(out, Self::MAGIC, self);
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        unseal(bytes, Self::MAGIC)
    }
}

/// An unfinished copy of another board's database, received part by part. That board keeps writing to its
/// database during the copy.
pub struct IncomingDatabaseCopy<B> {
    base: B,
    /// The source's log position when it read the first part. Later parts may have newer values, which the
    /// log after this position contains too.
    position: Option<LogPosition>,
    /// The first key of the next part; `None` after the last part.
    wanted: Option<Vec<u8>>,
}

impl<B: BaseWriter> IncomingDatabaseCopy<B> {
    pub fn into_empty(base: B) -> Self {
        Self { base, position: None, wanted: Some(Vec::new()) }
    }

    /// The key from which to request the next part; `None` if the copy is complete.
    pub fn wanted(&self) -> Option<&[u8]> {
        self.wanted.as_deref()
    }

    /// Stores the received part that begins at `from_key`. `position` is the source's log position just
    /// before it read the part. Returns false and stores nothing if this is not the next part, but a late
    /// answer to an abandoned request.
    pub fn take(
        &mut self,
        from_key: &[u8],
        position: Option<LogPosition>,
        part: BaseChunk,
    ) -> Result<bool, BaseError> {
        if self.wanted() != Some(from_key) {
            return Ok(false);
        }
        let latest = position.as_ref().map(|position| position.later.unwrap_or(position.entry));
        let mut position = self.position.take().or(position);
        if let Some(position) = &mut position {
            position.later = position.later.max(latest.filter(|latest| *latest > position.entry));
        }
        let is_last = part.next_key.is_empty();
        part.put(&mut self.base, if is_last { position.as_ref() } else { None })?;
        self.position = position;
        self.wanted = (!is_last).then_some(part.next_key);
        Ok(true)
    }

    pub fn into_base(self) -> B {
        self.base
    }
}

/// Truncates this board's uncommitted log entries if they contradict a database that it copied from another
/// board. Must run before the log is read.
pub fn truncate_contradicted<D: LogDirectory, B: BaseWriter>(
    store: &mut Store<D, B>,
) -> Result<(), LogTruncationError> {
    let log = store.shared_log();
    if log.entries.first().is_none_or(|entry| log.position.term <= entry.term) {
        return Ok(());
    }
    let cut = StoreCommand::Write { follows: log.position.entry, entries: Vec::new(), term_and_vote: None };
    match store.handle(cut) {
        StoreEvent::Failed { failure, text } => Err(LogTruncationError { failure, text }),
        _ => Ok(()),
    }
}

/// The store could not write its log.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("{text}")]
pub struct LogTruncationError {
    pub failure: StoreFailure,
    text: String,
}

/// The size of the parts in which a database is copied; a part's last record may exceed it. Each costs 20 ms
/// at 100 Mbit/s, and one sync.
pub const PART_BYTES: usize = 256 * 1024;
