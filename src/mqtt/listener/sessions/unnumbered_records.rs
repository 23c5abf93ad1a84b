//! The records with QoS 0 in the queue of one session. They need no packet id, so no window holds them up.
//!
//! ```text
//! record ─┬─ committed, or a client's own QoS 0 ─▶ at once ──────┬─▶ socket
//!         └─ uncommitted, or behind such a one ──▶ after commit ─┘
//! ```
//! Invariant: a record never overtakes an earlier one of its topic.

use std::collections::VecDeque;

use embassy_time::Instant;
use fogfun_core::state::epoch::Epoch;

use super::delivery::Delivery;
use crate::listener::context::ListenerContext;
use crate::listener::records::topic_hash::WaitingTopics;

#[derive(Debug, Default)]
pub(crate) struct Qos0Queue {
    at_once: VecDeque<Qos0QueueEntry>,
    after_commit: VecDeque<Qos0QueueEntry>,
    /// The topics in `after_commit`.
    topics: WaitingTopics,
    /// The sequence number for the next queued record, which orders the two lanes.
    next: u64,
    entry_bytes: usize,
}

#[derive(Debug)]
struct Qos0QueueEntry {
    position: u64,
    /// The number of the first QoS 1 or 2 record that was queued after this QoS 0 record. It orders the two
    /// kinds.
    precedes: u64,
    awaited: Epoch,
    since: Instant,
    delivery: Delivery,
}

impl Qos0Queue {
    /// Queues a QoS 0 record, to be sent once the epoch `awaited` is committed. `precedes` is the number that
    /// the next QoS 1 or 2 record will get.
    pub(crate) fn push(
        &mut self,
        delivery: Delivery,
        precedes: u64,
        awaited: Epoch,
        context: &ListenerContext<'_>,
    ) {
        let topic = delivery.record.topic_hash;
        let entry = Qos0QueueEntry { position: self.next, precedes, awaited, since: context.now, delivery };
        let front = self.after_commit.front().map(|front| front.position);
        self.next += 1;
        self.entry_bytes += entry.memory_bytes();
        if context.is_committed(awaited) && !front.is_some_and(|front| self.topics.contains(topic, front)) {
            self.at_once.push_back(entry);
        } else {
            self.topics.insert(topic, entry.position, front.unwrap_or(entry.position));
            self.after_commit.push_back(entry);
        }
    }

    /// For the oldest QoS 0 record that may be sent once `committed` is committed, returns the number of the
    /// QoS 1 or 2 record that follows it.
    pub(super) fn first_precedes(&self, committed: Epoch) -> Option<u64> {
        let lane = if self.is_first_after_commit(committed) { &self.after_commit } else { &self.at_once };
        lane.front().map(|entry| entry.precedes)
    }

    /// Removes and returns the oldest record that may be sent once the epoch `committed` is committed.
    pub(crate) fn pop(&mut self, committed: Epoch) -> Option<Delivery> {
        let is_after_commit = self.is_first_after_commit(committed);
        let lane = if is_after_commit { &mut self.after_commit } else { &mut self.at_once };
        let entry = lane.pop_front()?;
        self.entry_bytes -= entry.memory_bytes();
        Some(entry.delivery)
    }

    /// Releases the spare capacity that sent records have left.
    pub(super) fn shrink(&mut self) {
        for lane in [&mut self.at_once, &mut self.after_commit] {
            if lane.len() <= lane.capacity() / 2 {
                lane.shrink_to(lane.len() + lane.len() / 4 + 1);
            }
        }
        if self.after_commit.is_empty() {
            self.topics.clear();
        }
    }

    pub(crate) fn awaits_commit(&self, context: &ListenerContext<'_>) -> bool {
        self.after_commit.front().is_some_and(|entry| !context.is_committed(entry.awaited))
    }

    pub(super) fn oldest_since(&self) -> Option<Instant> {
        self.at_once.front().into_iter().chain(self.after_commit.front()).map(|entry| entry.since).min()
    }

    pub(crate) fn len(&self) -> usize {
        self.at_once.len() + self.after_commit.len()
    }

    /// The memory of the entries, with their records.
    pub(crate) fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// The memory of the queue's own structures. The records are not counted, because several queues share
    /// them.
    pub(super) fn own_bytes(&self) -> usize {
        let entries = self.at_once.capacity() + self.after_commit.capacity();
        entries * size_of::<Qos0QueueEntry>() + self.topics.memory_bytes()
    }

    fn is_first_after_commit(&self, committed: Epoch) -> bool {
        let Some(entry) = self.after_commit.front().filter(|entry| entry.awaited <= committed) else {
            return false;
        };
        self.at_once.front().is_none_or(|other| entry.position < other.position)
    }
}

impl Qos0QueueEntry {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.delivery.memory_bytes()
    }
}
