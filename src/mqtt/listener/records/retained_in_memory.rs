//! The [retained values](crate::listener::retained) that storage does not have, or has not committed.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use embassy_time::Instant;
use fogfun_core::state::epoch::Epoch;
use foldhash::fast::FixedState;

use super::pool::SharedRecord;
use super::topic_hash::TopicHash;
use crate::listener::config::STALL_MIN;

/// What the listener knows of retained values beyond storage.
#[derive(Default)]
pub(crate) struct RetainedInMemory {
    /// The values that wait for room on storage.
    pub(crate) unwritten: Values,
    pub(crate) unwritten_bytes: usize,
    /// Since when these have taken so much memory that their publishers should wait.
    pub(crate) congested_since: Option<Instant>,
    pub(crate) metrics: Values,
    /// The topics whose values no subscriber may get before this epoch is committed.
    pub(crate) uncommitted: HashMap<TopicHash, Epoch, FixedState>,
}

/// Values by their keys. `None` hides the value that storage has.
pub(crate) type Values = BTreeMap<Vec<u8>, Option<Rc<SharedRecord>>>;

impl RetainedInMemory {
    pub(crate) fn on_committed(&mut self, committed: Epoch) {
        self.uncommitted.retain(|_, epoch| *epoch > committed);
        if self.uncommitted.is_empty() {
            self.uncommitted.shrink_to_fit();
        }
    }

    /// The epoch after whose commit this value may leave.
    pub(crate) fn awaited(&self, value: &SharedRecord) -> Epoch {
        self.uncommitted.get(&value.topic_hash).copied().unwrap_or_default()
    }

    /// Until when a client that has retained a value should wait for storage. Storage that takes longer is
    /// stuck, and must not stop the client.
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
