//! The records that the listener holds in memory, in queues, in sockets or as retained values.
//!
//! Invariants:
//! - A record counts once towards the listener's memory, for as long as anything refers to it.
//! - A large record is in memory once, however many sessions read it from storage.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::record::{Record, RecordFields, SHARED_BYTES_MIN};
use super::topic_hash::TopicHash;

/// Creates [`SharedRecord`] values and keeps the total of their memory. Clones of a pool share that total.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordPool(Rc<PoolUsage>);

#[derive(Debug, Default)]
struct PoolUsage {
    bytes: Cell<usize>,
    /// The large records that were read from storage, by the hash of their bytes.
    loaded: RefCell<BTreeMap<u128, Weak<SharedRecord>>>,
}

/// An encoded record with the byte ranges of its fields, so that it is decoded once and not for each
/// subscriber.
#[derive(Debug)]
pub(crate) struct SharedRecord {
    record: Record,
    topic: Range<usize>,
    properties: Range<usize>,
    payload: Range<usize>,
    pub(crate) topic_hash: TopicHash,
    /// When the record expires, in milliseconds on the node's runtime clock.
    pub(crate) expires_at_ms: Option<u64>,
    /// The record's key in [`PoolUsage::loaded`], if it is there.
    loaded_as: Option<u128>,
    pool: RecordPool,
}

impl RecordPool {
    /// Wraps a record so that several queues can share it, and counts its memory. `fields` must be decoded
    /// from `record`.
    pub(crate) fn share(&self, record: &Record, fields: &RecordFields<'_>) -> Rc<SharedRecord> {
        self.add(record, fields, None)
    }

    /// Returns the record that a stored value encodes, or `None` if the value is not a valid record.
    pub(crate) fn load(&self, value: &[u8]) -> Option<Rc<SharedRecord>> {
        let hash = (value.len() >= SHARED_BYTES_MIN).then(|| xxh3_128(value));
        let known = hash.and_then(|hash| self.0.loaded.borrow().get(&hash)?.upgrade());
        if let Some(known) = known.filter(|known| known.record.bytes() == value) {
            return Some(known);
        }
        let record = Record::decode(value)?;
        let shared = self.add(&record, &record.fields(), hash);
        if let Some(hash) = hash {
            self.0.loaded.borrow_mut().insert(hash, Rc::downgrade(&shared));
        }
        Some(shared)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes.get()
    }

    fn add(&self, record: &Record, fields: &RecordFields<'_>, loaded_as: Option<u128>) -> Rc<SharedRecord> {
        let shared = SharedRecord {
            record: record.clone(),
            topic: range_in(record.bytes(), fields.topic.as_bytes()),
            properties: range_in(record.bytes(), fields.properties),
            payload: range_in(record.bytes(), fields.payload),
            topic_hash: TopicHash::new(fields.topic),
            expires_at_ms: fields.expires_at_ms,
            loaded_as,
            pool: self.clone(),
        };
        self.0.bytes.update(|bytes| bytes + shared.memory_bytes());
        Rc::new(shared)
    }
}

impl SharedRecord {
    pub(crate) fn record(&self) -> &Record {
        &self.record
    }

    pub(crate) fn fields(&self) -> RecordFields<'_> {
        self.record.fields()
    }

    /// The whole record, as it is stored.
    pub(crate) fn bytes(&self) -> &[u8] {
        self.record.bytes()
    }

    pub(crate) fn topic(&self) -> &[u8] {
        &self.bytes()[self.topic.clone()]
    }

    pub(crate) fn properties(&self) -> &[u8] {
        &self.bytes()[self.properties.clone()]
    }

    pub(crate) fn payload(&self) -> &[u8] {
        &self.bytes()[self.payload.clone()]
    }

    /// Returns `part`, a slice of this record's bytes, as `Bytes`. A large slice is shared instead of copied.
    pub(crate) fn slice(&self, part: &[u8]) -> Bytes {
        self.record.slice(part)
    }

    /// Returns the fields of a record that expires. Only such a record is decoded for each subscriber.
    pub(in crate::listener) fn expiring(&self) -> Option<RecordFields<'_>> {
        self.expires_at_ms.map(|_| self.record.fields())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + ALLOCATIONS_BYTES + self.bytes().len()
    }
}

impl Drop for SharedRecord {
    fn drop(&mut self) {
        let totals = &self.pool.0;
        totals.bytes.update(|bytes| bytes - self.memory_bytes());
        if let Some(hash) = self.loaded_as {
            totals.loaded.borrow_mut().remove(&hash);
        }
    }
}

/// Returns the byte range of the subslice `part` within `whole`. An empty `part` gives `0..0`, since its
/// pointer may lie outside.
fn range_in(whole: &[u8], part: &[u8]) -> Range<usize> {
    if part.is_empty() {
        return 0..0;
    }
    let start = part.as_ptr().addr() - whole.as_ptr().addr();
    start..start + part.len()
}

/// About the overhead of a record's allocations.
const ALLOCATIONS_BYTES: usize = 64;
