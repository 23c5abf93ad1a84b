//! What a consumer knows about one partition, and which part of that it stores.

use embassy_time::Instant;

use super::identity::Identity;
use crate::config::EARLIEST;
use crate::values::Position;

#[derive(Default)]
pub(super) struct Partition {
    /// The offset of the next record; [`EARLIEST`] while there is none.
    pub(super) next: i64,
    /// What must be looked up to replace `next`.
    pub(super) seek: Option<Seek>,
    /// The lower half of the topic's id.
    pub(super) topic_id: u64,
    /// The leader epoch of the record before `next`, by which a broker notices that it has lost that record.
    pub(super) last_epoch: Option<i32>,
    /// The offsets that were skipped because Kafka no longer had them, until the operator accepts that.
    pub(super) missed: Option<i64>,
    /// Whether it has lost records that were read, until the operator accepts that.
    pub(super) has_shrunk: bool,
    /// Detects a topic that was created again. Holds a witness only if the topic has no id.
    pub(super) identity: Identity,
    /// The offset at which an open transaction holds up reading, and since when.
    pub(super) held_up: Option<(i64, Instant)>,
    /// I2: the first offsets of a topic are stored together, and none of its partitions is read before.
    pub(super) is_new: bool,
    pub(super) is_dirty: bool,
    /// Whether it has a request in flight or an answer in the queue.
    pub(super) is_busy: bool,
    /// Whether it was part of an answer that was too large. It is then fetched without others.
    pub(super) is_suspect: bool,
    /// Set if the partition has an unreadable batch. It is not fetched again before this time.
    pub(super) stopped_until: Option<Instant>,
    /// The end, with open transactions, as the broker has last reported it.
    pub(super) end: Option<i64>,
    /// The end of what could be read at the first fetch after the start. Timers wait for those records.
    pub(super) end_at_start: Option<i64>,
    /// `next` in the last committed frame, and as the group knows it.
    pub(super) committed: Option<i64>,
    pub(super) reported: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Seek {
    Group,
    Time(i64),
    /// The partition's end offset, which replaces `next` only if the end is lower.
    Back,
}

impl Partition {
    pub(super) fn at(next: i64) -> Self {
        Self { next, seek: (next < 0).then_some(Seek::Time(EARLIEST)), ..Self::default() }
    }

    pub(super) fn stored(position: &Position) -> Self {
        Self {
            topic_id: position.topic_id,
            last_epoch: position.last_epoch,
            missed: position.missed,
            has_shrunk: position.has_shrunk == Some(true),
            identity: Identity::stored(position.witness),
            committed: (position.next >= 0).then_some(position.next),
            ..Self::at(position.next)
        }
    }

    pub(super) fn position(&self) -> Position {
        Position {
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

    pub(super) fn has_caught_up(&self) -> bool {
        self.stopped_until.is_some() || self.end_at_start.is_some_and(|end| self.next >= end)
    }

    pub(super) fn is_readable(&self) -> bool {
        self.seek.is_none() && !self.is_new && self.stopped_until.is_none()
    }
}
