//! The number and size of the unfinished records, in all and for each sender.
//!
//! Invariant: the tally counts a record from its entry into the outbox, before its commit, until it is
//! finished. A sender is listed only while it has records.

use std::collections::BTreeMap;

use fogfun_core::connector::SenderOutboxUsage;

use super::record::{QueuedRecord, SenderKey};

#[derive(Default)]
pub(super) struct UnfinishedTotals {
    count: u64,
    bytes: usize,
    senders: BTreeMap<SenderKey, SenderOutboxUsage>,
}

impl UnfinishedTotals {
    pub(super) fn add(&mut self, record: &QueuedRecord) {
        let bytes = record.memory_bytes();
        self.count += 1;
        self.bytes += bytes;
        self.senders.entry(record.sender()).or_default().bytes += bytes;
    }

    pub(super) fn finish(&mut self, record: &QueuedRecord) {
        let bytes = record.memory_bytes();
        self.count -= 1;
        self.bytes -= bytes;
        let sender = record.sender();
        let Some(queue) = self.senders.get_mut(&sender) else { unreachable!("the record was added") };
        queue.bytes -= bytes;
        queue.is_moving = true;
        if queue.bytes == 0 {
            self.senders.remove(&sender);
        }
    }

    pub(super) fn on_failure(&mut self, sender: &SenderKey) {
        if let Some(queue) = self.senders.get_mut(sender) {
            queue.is_moving = false;
        }
    }

    pub(super) fn queue_of(&self, sender: &SenderKey) -> SenderOutboxUsage {
        self.senders.get(sender).copied().unwrap_or_default()
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.senders.len() * 2 * size_of::<(SenderKey, SenderOutboxUsage)>()
    }
}
