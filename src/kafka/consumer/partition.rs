//! What a consumer knows about one partition, and which part of that it stores.

use embassy_time::Instant;

use super::identity::TopicRecreationDetector;
use crate::config::EARLIEST;
use crate::values::ConsumerPosition;

#[derive(Default)]
pub(super) struct Partition {
    /// The offset of the next record to read; [`EARLIEST`] while that is not known yet.
    pub(super) next: i64,
    /// Set while the position to read from is being looked up at Kafka. The result replaces `next`.
    pub(super) seek: Option<SeekTarget>,
    /// The lower 64 bits of Kafka's topic id, which changes if the topic is created again; 0 if unknown.
    pub(super) topic_id: u64,
    /// The leader epoch of the record before `next`, by which a broker notices that it has lost that record.
    pub(super) last_epoch: Option<i32>,
    /// How many offsets were skipped because Kafka had deleted them. Cleared when the operator accepts the
    /// loss.
    pub(super) missed: Option<i64>,
    /// Whether the partition has lost records that the ingress had already read. Cleared when the operator
    /// accepts that.
    pub(super) has_shrunk: bool,
    /// Detects that a topic without an id was created again, by comparing the last record that was read.
    pub(super) identity: TopicRecreationDetector,
    /// The offset at which an open transaction holds up reading, and since when.
    pub(super) held_up: Option<(i64, Instant)>,
    /// I2: set until the start offsets of all partitions of a new topic are known and stored together. None
    /// of them is read before.
    pub(super) is_new: bool,
    pub(super) is_dirty: bool,
    /// Whether the partition has a request in flight, or fetched records that wait for the worker.
    pub(super) is_busy: bool,
    /// Whether the partition was part of a fetch whose answer was too large. It is then fetched alone.
    pub(super) is_suspect: bool,
    /// Set if the partition has an unreadable batch. It is not fetched again before this time.
    pub(super) stopped_until: Option<Instant>,
    /// The partition's end offset as the broker last reported it, including open transactions.
    pub(super) end: Option<i64>,
    /// The end of the records that the ingress may read, and how many of them were unread when the broker
    /// reported it.
    pub(super) readable_end: i64,
    pub(super) unread_when_measured: u64,
    /// The end to query next to measure the lag, and the one whose query is in flight. Such a query does not
    /// change `is_busy`.
    pub(super) wanted_end: Option<EndOffsetKind>,
    pub(super) asked_end: Option<EndOffsetKind>,
    /// The readable end offset at the first fetch after the node's start. Timers do not fire until the
    /// records before it have been read.
    pub(super) end_at_start: Option<i64>,
    /// `committed` is the value of `next` in the last committed epoch, and `reported` the offset that the
    /// consumer group has.
    pub(super) committed: Option<i64>,
    pub(super) reported: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SeekTarget {
    Group,
    Time(i64),
    /// Look up the partition's end offset, and move `next` back to it if the partition has shrunk.
    Back,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EndOffsetKind {
    /// The end of all records, including open transactions.
    HighWatermark,
    /// The beginning of the first open transaction, if there is one.
    LastStable,
}

impl Partition {
    pub(super) fn at(next: i64) -> Self {
        Self { next, seek: (next < 0).then_some(SeekTarget::Time(EARLIEST)), ..Self::default() }
    }

    pub(super) fn stored(position: &ConsumerPosition) -> Self {
        Self {
            topic_id: position.topic_id,
            last_epoch: position.last_epoch,
            missed: position.missed,
            has_shrunk: position.has_shrunk == Some(true),
            identity: TopicRecreationDetector::stored(position.witness),
            committed: (position.next >= 0).then_some(position.next),
            ..Self::at(position.next)
        }
    }

    pub(super) fn position(&self) -> ConsumerPosition {
        ConsumerPosition {
            next: self.next,
            topic_id: self.topic_id,
            last_epoch: self.last_epoch,
            missed: self.missed,
            witness: self.identity.witness(),
            has_shrunk: self.has_shrunk.then_some(true),
        }
    }

    pub(super) fn accept_loss(&mut self) {
        self.is_dirty |= self.missed.is_some() || self.has_shrunk;
        self.missed = None;
        self.has_shrunk = false;
    }

    pub(super) fn set_readable_end(&mut self, offset: i64) {
        self.readable_end = offset;
        self.unread_when_measured = self.unread();
    }

    /// The number of offsets that the ingress may read now.
    pub(super) fn unread(&self) -> u64 {
        self.readable_end.saturating_sub(self.next).try_into().unwrap_or(0)
    }

    pub(super) fn has_caught_up(&self) -> bool {
        self.stopped_until.is_some() || self.end_at_start.is_some_and(|end| self.next >= end)
    }

    pub(super) fn is_readable(&self) -> bool {
        self.seek.is_none() && !self.is_new && self.stopped_until.is_none()
    }
}
