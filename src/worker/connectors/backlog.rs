//! Egress records that wait on storage, so that a slow or absent peer costs no memory.
//!
//! ```text
//! record ─┬──────────────────────────────────────────────────┬─▶ outbox (memory) ─▶ peer
//!         └─▶ backlog (overlay, then base) ─ a page at a time ┘
//! ```
//! A backlog begins when the outbox has used up its share of memory. It is the stored mailbox of the
//! connector's address, so recovery also finds there the late messages of the last epoch. An ingress has a
//! backlog while its key group is damaged, and for posted records that outlive an epoch. An egress that
//! damage keeps closed stores all its records there.
//!
//! Invariants:
//! - While a backlog has records, new ones queue behind them, unless those are of other senders that are
//!   [held back](super::held_senders), or were [refused](super::refused_results). Records that may be lost
//!   never enter it.
//! - One epoch deletes a record from the backlog and puts it into the outbox.
//! - If folds fail, a backlog still drains, even into a full log. The log then exceeds its bound by the
//!   backlog's records.

use std::ops::{ControlFlow, Range};

use embassy_time::Instant;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, KeyKind, address_prefix};
use fogfun_core::state::value::{Envelope, decode_envelope, encode_envelope};
use fogfun_core::value::Address;

use super::held_senders::HeldSenders;
use super::refused_results::{RefusedResults, TopicHash};
use crate::epochs::EpochTracker;
use crate::mailbox::key_of;
use crate::storage::Storage;

/// The counts and read positions of one connector's backlog: the records that wait on storage instead of in
/// memory.
#[derive(Default, Debug)]
pub(super) struct StoredBacklog {
    /// The number of records, without the refused ones.
    records: u64,
    /// Bytes of their keys and values.
    bytes: u64,
    /// The number of records in the *main queue*: the part of the backlog that no read has skipped.
    in_main_queue: u64,
    /// A lower bound of the arrival numbers of the records that no read has reached yet. Below it, the LMDB
    /// base may still hold records that were already removed from the backlog.
    first: u64,
    pub(super) held: HeldSenders,
    pub(super) refused: RefusedResults,
    /// When to check whether the first record has [expired](super::expired_results). `None` before the first
    /// check.
    pub(super) next_sweep: Option<Instant>,
}

/// A record that was read from a backlog.
pub(super) struct BacklogRecord {
    pub(super) arrival: u64,
    /// Bytes of its key and value.
    pub(super) bytes: usize,
    /// `None` if the value is damaged.
    pub(super) envelope: Option<Envelope>,
}

/// The records that one read has found.
#[derive(Default)]
pub(super) struct BacklogPage {
    pub(super) records: Vec<BacklogRecord>,
    /// The arrival number of the next record, if the read has stopped because that is too high.
    pub(super) next: Option<u64>,
}

/// The refused results that one read has found, each with its topic.
pub(super) struct RefusedResultsPage {
    pub(super) records: Vec<(TopicHash, BacklogRecord)>,
    /// The arrival number at which the read has stopped; `None` at the end of the backlog.
    pub(super) end: Option<u64>,
}

impl BacklogRecord {
    /// Returns `None` unless the record is a refused result.
    pub(super) fn topic(&self) -> Option<TopicHash> {
        TopicHash::read(self.envelope.as_ref()?)
    }

    /// Deletes the key of a record that has left its backlog.
    pub(super) fn delete(
        &self,
        now: Instant,
        address: &Address,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) {
        epochs.mark_dirty(now);
        epochs.add_dirty(self.bytes + MOVED_BYTES);
        // Keep the delete in memory only if a later read could find the record again. Usually later reads
        // start after it, and the delete goes only into the frame.
        let key = key_of(address, self.arrival);
        match key.to_vec() {
            bytes if self.topic().is_some() || storage.overlay().shadows(&bytes) => {
                storage.write(bytes, None)
            }
            _ => epochs.delete(&key),
        }
    }
}

impl StoredBacklog {
    /// Measures the backlog of an address at a start, without loading it.
    pub(super) fn recover(storage: &Storage<impl BaseRead>, of: &Address) -> Result<Self, BaseError> {
        let mut backlog = Self::default();
        scan(storage, of, 0, &mut |arrival, bytes, value| {
            match decode_envelope(value).as_ref().and_then(TopicHash::read) {
                Some(topic) => backlog.refused.add(topic, arrival, bytes),
                None => backlog.add(arrival, bytes),
            }
            ControlFlow::Continue(())
        })?;
        Ok(backlog)
    }

    /// Measures the readable part of a backlog in a damaged key group. No record may be taken from the
    /// returned backlog.
    pub(super) fn read_surviving(storage: &Storage<impl BaseRead>, of: &Address) -> Self {
        let mut backlog = Self::default();
        storage.read_surviving(&address_prefix(KeyKind::Mailbox, of, None), &mut |key, value| {
            backlog.add(0, key.len() + value.len());
            ControlFlow::Continue(())
        });
        backlog
    }

    pub(super) fn push(
        &mut self,
        storage: &mut Storage<impl BaseRead>,
        of: &Address,
        arrival: u64,
        envelope: &Envelope,
    ) {
        self.add(arrival, write(storage, of, arrival, envelope));
        if self.in_main_queue == 1 && self.held.contains(envelope.caller.as_ref()) {
            self.pass_over(envelope.caller.as_ref(), arrival);
        }
    }

    /// Stores a result that the peer refused, or that must wait behind one, for a later retry. Returns its
    /// stored size.
    pub(super) fn hold(
        &mut self,
        storage: &mut Storage<impl BaseRead>,
        of: &Address,
        topic: TopicHash,
        arrival: u64,
        mut envelope: Envelope,
    ) -> usize {
        topic.write(&mut envelope);
        let bytes = write(storage, of, arrival, &envelope);
        self.refused.add(topic, arrival, bytes);
        bytes
    }

    /// Reads a page of the refused results, from the arrival number `from` on, until `room` bytes are used.
    /// Other records that the read skips count towards `room` too.
    pub(super) fn read_refused(
        &self,
        storage: &Storage<impl BaseRead>,
        of: &Address,
        from: u64,
        mut room: usize,
    ) -> Result<RefusedResultsPage, BaseError> {
        let mut page = RefusedResultsPage { records: Vec::new(), end: None };
        scan(storage, of, from, &mut |arrival, bytes, value| {
            if room == 0 {
                page.end = Some(arrival);
                return ControlFlow::Break(());
            }
            room = room.saturating_sub(bytes + MOVED_BYTES);
            let record = BacklogRecord { arrival, bytes, envelope: decode_envelope(value) };
            page.records.extend(record.topic().map(|topic| (topic, record)));
            ControlFlow::Continue(())
        })?;
        Ok(page)
    }

    /// Reads the oldest records that no read has skipped (the *main queue*), until moving them to the outbox
    /// would take `room` bytes.
    pub(super) fn read_main_queue(
        &mut self,
        storage: &Storage<impl BaseRead>,
        of: &Address,
        room: usize,
    ) -> Result<Vec<BacklogRecord>, BaseError> {
        Ok(self.read_main_queue_up_to(storage, of, u64::MAX, room)?.records)
    }

    /// Reads as [`read_main_queue`](Self::read_main_queue) does, but no record with a number above `last`.
    pub(super) fn read_main_queue_up_to(
        &mut self,
        storage: &Storage<impl BaseRead>,
        of: &Address,
        last: u64,
        room: usize,
    ) -> Result<BacklogPage, BaseError> {
        if !self.has_main_queue() {
            return Ok(BacklogPage::default());
        }
        let page = read_page(storage, of, self.first..last.saturating_add(1), room)?;
        if page.records.is_empty() && page.next.is_none() {
            self.in_main_queue = 0;
        }
        Ok(page)
    }

    /// A lower bound of the arrival numbers in the main queue.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// Notes that the main queue has no record below this arrival number.
    pub(super) fn skip_to(&mut self, arrival: u64) {
        self.first = arrival;
    }

    /// Reads a page of the records that were skipped because their senders had no room in the outbox. The
    /// page may also contain records that were already removed.
    pub(super) fn read_held(
        &mut self,
        storage: &Storage<impl BaseRead>,
        of: &Address,
        from: u64,
        room: usize,
    ) -> Result<Vec<BacklogRecord>, BaseError> {
        self.held.begin_read(from);
        Ok(read_page(storage, of, from..self.first, room)?.records)
    }

    /// Finishes a `read_held`, and releases the senders that have no skipped records left. `last` is the
    /// arrival number of the page's last record.
    pub(super) fn end_held(&mut self, last: Option<u64>) {
        self.held.end_read(last.map_or(self.first, |last| last + 1), self.first);
    }

    /// Skips the next record because its sender has no room in the outbox. The record stays in the backlog,
    /// and so do the sender's later ones.
    pub(super) fn pass_over(&mut self, sender: Option<&Address>, arrival: u64) {
        self.held.hold(sender, arrival);
        self.leave_main_queue(arrival);
    }

    /// Stops counting the records that no read can find any more, and returns their number.
    pub(super) fn take_lost(&mut self) -> u64 {
        if self.has_main_queue() || !self.held.is_empty() {
            return 0;
        }
        let lost = self.records;
        self.start_over();
        lost
    }

    /// Notes that a record was taken out of the backlog. The caller deletes its key.
    pub(super) fn remove(&mut self, record: &BacklogRecord) {
        if let Some(topic) = record.topic() {
            return self.refused.remove(topic, record.bytes);
        }
        if record.arrival >= self.first {
            self.leave_main_queue(record.arrival);
        }
        // Damaged storage may return other records than were counted.
        self.records = self.records.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(record.bytes as u64);
        if self.records == 0 {
            self.held = HeldSenders::default();
        }
    }

    pub(super) fn bytes_without_refused(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records == 0 && self.refused.is_empty()
    }

    pub(super) fn has_main_queue(&self) -> bool {
        self.in_main_queue > 0
    }

    pub(super) fn main_queue_records(&self) -> u64 {
        self.in_main_queue
    }

    pub(super) fn records(&self) -> u64 {
        self.records + self.refused.records()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes + self.refused.bytes()
    }

    fn add(&mut self, arrival: u64, bytes: usize) {
        if self.records == 0 {
            self.start_over();
        }
        if !self.has_main_queue() {
            self.first = arrival;
        }
        self.in_main_queue += 1;
        self.records += 1;
        self.bytes += bytes as u64;
    }

    /// Resets the backlog's counts and positions, but keeps the results that the peer has refused.
    fn start_over(&mut self) {
        let before = std::mem::take(self);
        if !before.refused.is_empty() {
            self.refused = before.refused;
        }
    }

    fn leave_main_queue(&mut self, arrival: u64) {
        self.first = arrival + 1;
        self.in_main_queue = self.in_main_queue.saturating_sub(1);
    }
}

/// Stores a record, and returns the bytes of its key and value.
fn write(storage: &mut Storage<impl BaseRead>, of: &Address, arrival: u64, envelope: &Envelope) -> usize {
    let key = key_of(of, arrival).to_vec();
    let mut value = Vec::new();
    encode_envelope(envelope, &mut value);
    value.shrink_to_fit();
    let bytes = key.len() + value.len();
    storage.write(key, Some(value));
    bytes
}

/// Reads the records with these arrival numbers, until moving them takes `room` bytes. Skips refused results.
fn read_page(
    storage: &Storage<impl BaseRead>,
    of: &Address,
    arrivals: Range<u64>,
    mut room: usize,
) -> Result<BacklogPage, BaseError> {
    let mut page = BacklogPage::default();
    scan(storage, of, arrivals.start, &mut |arrival, bytes, value| {
        if arrival >= arrivals.end {
            page.next = Some(arrival);
            return ControlFlow::Break(());
        }
        let record = BacklogRecord { arrival, bytes, envelope: decode_envelope(value) };
        if record.topic().is_some() {
            return ControlFlow::Continue(());
        }
        page.records.push(record);
        room = room.saturating_sub(bytes + MOVED_BYTES);
        if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(page)
}

/// Visits the arrival number, stored size and value of each record, beginning with the number `first`.
fn scan(
    storage: &Storage<impl BaseRead>,
    of: &Address,
    first: u64,
    visit: &mut dyn FnMut(u64, usize, &[u8]) -> ControlFlow<()>,
) -> Result<(), BaseError> {
    let prefix = address_prefix(KeyKind::Mailbox, of, None);
    // Arrival numbers begin at 1. The extra byte starts the seek after the previous record.
    let after = [&prefix[..], &first.saturating_sub(1).to_be_bytes(), &[0]].concat();
    storage.scan(&prefix, &after, &mut |key, value| match Key::decode(key) {
        Some(Key::Mailbox { arrival, .. }) => visit(arrival, key.len() + value.len(), value),
        _ => ControlFlow::Continue(()),
    })
}

/// Approximate bytes that moving a record to the outbox takes beyond its stored size: an entry and a delete.
pub(super) const MOVED_BYTES: usize = 256;
