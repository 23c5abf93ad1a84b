//! A durable queue of numbered records: the outbox of an egress, or what an ingress has yet to acknowledge.
//!
//! ```text
//! number      first ……………… committed ……………… cut ……………… next
//!             may be sent     in a frame       in the working epoch
//! ```
//! An entry is stored in the log record (frame) of the epoch that pushed it, under a key of kind `Outbox` or
//! `Accepted`. A record that needs no stored entry is *passed*: only its commit is tracked.
//!
//! - Numbers have no gaps, and ascend from the first number, which the connector chooses. A connector
//!   whose peer cannot lose a session has only incarnation 0.
//! - Entries leave from the front. The connector decides when their stored copies are deleted.

use std::collections::VecDeque;
use std::ops::Range;

use super::queue::{grow, shrink};
use crate::state::epoch::Epoch;
use crate::state::frame::FrameBuilder;
use crate::state::key::{Direction, Key};

#[derive(Debug)]
pub struct DurableQueue<T> {
    direction: Direction,
    /// Index `i` holds entry number `first + i`.
    entries: VecDeque<T>,
    first: u64,
    /// Entries below this number belong to epochs that have ended, and so were written to those epochs' log
    /// records (frames).
    cut: u64,
    /// Entries below this number are durable.
    committed: u64,
    /// The number of records added by `pass`, which are not stored but wait for a commit. `passed_cut` is
    /// this count at the end of the last epoch.
    passed: u64,
    passed_cut: u64,
    cuts: VecDeque<QueueEpochBoundary>,
    /// The stored entries that the next epoch's frame deletes, each as session incarnation and entry number.
    deleted: Vec<(u64, u64)>,
}

#[derive(Debug)]
struct QueueEpochBoundary {
    epoch: Epoch,
    entries: u64,
    passed: u64,
}

/// What a commit has made durable.
#[derive(Debug)]
pub struct CommittedProgress {
    pub entries: Range<u64>,
    /// The running total, up to this commit, of the records that waited for a commit without being stored.
    pub passed: u64,
}

impl<T> DurableQueue<T> {
    /// Creates an empty queue whose next entry gets the number `first`.
    pub fn new(direction: Direction, first: u64) -> Self {
        Self {
            direction,
            entries: VecDeque::new(),
            first,
            cut: first,
            committed: first,
            passed: 0,
            passed_cut: 0,
            cuts: VecDeque::new(),
            deleted: Vec::new(),
        }
    }

    /// Adds a record to the queue in the current (working) epoch, and returns its sequence number.
    pub fn push(&mut self, entry: T) -> u64 {
        grow(&mut self.entries);
        self.entries.push_back(entry);
        self.next() - 1
    }

    /// Adds an entry that recovery found in the store. It gets the number [`next`](Self::next), so the caller
    /// must add the stored entries in order and without gaps.
    pub fn push_recovered(&mut self, entry: T) {
        self.cut = self.push(entry) + 1;
        self.committed = self.cut;
    }

    /// Counts a record that is not stored, but must wait for the working epoch's commit. Returns the number
    /// of earlier such records.
    pub fn pass(&mut self) -> u64 {
        self.passed += 1;
        self.passed - 1
    }

    /// Removes finished entries from the front. Their stored copies stay until [`delete`](Self::delete).
    pub fn remove_while(&mut self, is_finished: impl Fn(&T) -> bool) {
        while self.entries.pop_front_if(|entry| is_finished(entry)).is_some() {
            self.first += 1;
        }
        shrink(&mut self.entries);
        self.cut = self.cut.max(self.first);
    }

    /// Schedules these stored entries for deletion in the next epoch's log record. Each is given as session
    /// incarnation and entry number.
    pub fn delete(&mut self, entries: impl IntoIterator<Item = (u64, u64)>) {
        self.deleted.extend(entries);
    }

    /// Ends the working epoch of the connector `id`, and writes its deletes and new entries into `frame`.
    /// `encoder` returns a closure that writes an entry's value, or `None` if the entry needs no stored copy
    /// any more.
    pub fn cut<'a, E: FnOnce(&mut Vec<u8>)>(
        &'a mut self,
        epoch: Epoch,
        (id, incarnation): (&str, u64),
        frame: &mut FrameBuilder,
        encoder: impl Fn(&'a T) -> Option<E>,
    ) {
        let direction = self.direction;
        let key = |incarnation, number| match direction {
            Direction::In => Key::Accepted { id, incarnation, number },
            Direction::Out => Key::Outbox { id, incarnation, number },
        };
        self.deleted.drain(..).for_each(|(incarnation, number)| frame.delete(&key(incarnation, number)));
        let new = self.cut..self.next();
        self.cut = new.end;
        self.passed_cut = self.passed;
        self.cuts.push_back(QueueEpochBoundary { epoch, entries: self.cut, passed: self.passed });
        let queue: &'a Self = self;
        for number in new {
            if let Some(encode) = queue.entry(number).and_then(&encoder) {
                frame.put(&key(incarnation, number), encode);
            }
        }
    }

    /// Takes the oldest epoch that was waiting for its commit, if it is `epoch` or earlier. Returns which
    /// records that commit has made durable.
    pub fn pop_committed(&mut self, epoch: Epoch) -> Option<CommittedProgress> {
        let cut = self.cuts.pop_front_if(|cut| cut.epoch <= epoch)?;
        let from = self.committed.max(self.first);
        self.committed = self.committed.max(cut.entries);
        Some(CommittedProgress { entries: from..cut.entries, passed: cut.passed })
    }

    /// Removes the first entry if it is durable, and returns it with its number. Its stored copy stays until
    /// [`delete`](Self::delete).
    pub fn take_durable(&mut self) -> Option<(u64, T)> {
        let number = self.first;
        if number >= self.committed {
            return None;
        }
        let entry = self.entries.pop_front()?;
        shrink(&mut self.entries);
        self.first += 1;
        Some((number, entry))
    }

    /// Empties the queue, restarts its numbering at 0, and schedules the stored entries of this session
    /// incarnation for deletion. Returns the removed entries.
    pub fn start_over(&mut self, incarnation: u64, is_stored: impl Fn(&T) -> bool) -> VecDeque<T> {
        let entries = std::mem::take(&mut self.entries);
        let stored = (self.first..self.cut).zip(&entries).filter(|(_, entry)| is_stored(entry));
        self.delete(stored.map(|(number, _)| (incarnation, number)));
        self.first = 0;
        self.cut = 0;
        self.committed = 0;
        self.cuts.iter_mut().for_each(|cut| cut.entries = 0);
        entries
    }

    /// Returns whether the current (working) epoch has added records.
    pub fn is_dirty(&self) -> bool {
        self.cut < self.next() || self.passed_cut < self.passed
    }

    /// Returns whether the next epoch's log record (frame) deletes stored entries. A crash before its commit
    /// brings those entries back.
    pub fn has_deletes(&self) -> bool {
        !self.deleted.is_empty()
    }

    /// Returns whether any record is not committed yet.
    pub fn is_committing(&self) -> bool {
        self.is_dirty() || !self.cuts.is_empty()
    }

    /// The number of the first unfinished entry.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The number of the next record.
    pub fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// Entries below this number are durable.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Returns whether the epoch that added this entry has ended, so that the entry is in a frame.
    pub fn is_cut(&self, number: u64) -> bool {
        number < self.cut
    }

    pub fn passed(&self) -> u64 {
        self.passed
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn memory_bytes(&self) -> usize {
        self.entries.len() * size_of::<T>()
    }

    pub fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        (self.first..).zip(&self.entries)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.entries.iter_mut()
    }

    pub fn entry(&self, number: u64) -> Option<&T> {
        self.entries.get(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    pub fn entry_mut(&mut self, number: u64) -> Option<&mut T> {
        self.entries.get_mut(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }
}
