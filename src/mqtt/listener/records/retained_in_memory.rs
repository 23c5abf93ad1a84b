//! The [retained values](crate::listener::retained) that storage does not have, or has not committed.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use embassy_time::Instant;
use fogfun_core::state::epoch::Epoch;
use foldhash::fast::FixedState;

use super::pool::SharedRecord;
use super::topic_hash::TopicHash;
use crate::listener::config::STALL_MIN;

/// The retained values that are only in memory, and the topics whose stored values are not committed yet.
#[derive(Default)]
pub(crate) struct RetainedInMemory {
    /// The values that wait for room on storage.
    pub(crate) unwritten: Values,
    pub(crate) unwritten_bytes: usize,
    /// Since when the unwritten values have taken so much memory that their publishers should be paused.
    pub(crate) congested_since: Option<Instant>,
    pub(crate) metrics: Values,
    /// For each topic with an uncommitted retained value, the epoch that must commit before a subscriber gets
    /// it.
    pub(crate) uncommitted: HashMap<TopicHash, Epoch, FixedState>,
}

/// Retained values by their storage keys. `None` is a deletion, which hides the value that storage still has.
pub(crate) type Values = BTreeMap<Vec<u8>, Option<Rc<SharedRecord>>>;

impl RetainedInMemory {
    pub(crate) fn on_committed(&mut self, committed: Epoch) {
        self.uncommitted.retain(|_, epoch| *epoch > committed);
        if self.uncommitted.is_empty() {
            self.uncommitted.shrink_to_fit();
        }
    }

    /// The epoch that must be committed before this retained value may be sent to a subscriber.
    pub(crate) fn awaited(&self, value: &SharedRecord) -> Epoch {
        self.uncommitted.get(&value.topic_hash).copied().unwrap_or_default()
    }

    /// Until when to pause a client that publishes retained values faster than storage accepts them. The
    /// pause is limited to a second, so that stuck storage does not block the client.
    pub(crate) fn congested_until(&self, now: Instant) -> Option<Instant> {
        self.congested_since.map(|since| since + STALL_MIN).filter(|until| now < *until)
    }

    pub(crate) fn forget_unwritten(&mut self, key: &[u8]) {
        if let Some(value) = self.unwritten.remove(key) {
            self.unwritten_bytes -= memory_bytes(key, value.as_deref());
        }
    }
}

pub(crate) fn memory_bytes(key: &[u8], value: Option<&SharedRecord>) -> usize {
    RECORD_BYTES + key.len() + value.map_or(0, SharedRecord::memory_bytes)
}

/// About the memory of a record's entry in a queue or a map.
pub(crate) const RECORD_BYTES: usize = 64;
