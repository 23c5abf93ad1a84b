//! Egress records that wait on storage, so that an absent broker costs no memory.
//!
//! ```text
//! record ─┬──────────────────────────────────────────────────┬─▶ outbox (memory) ─▶ broker
//!         └─▶ backlog (overlay, then base) ─ a page at a time ┘
//! ```
//! A backlog begins when the broker is away and the outbox has its share of the account. It is the stored
//! mailbox of the session's address, so recovery also finds there the late messages of the last epoch.
//!
//! Invariants:
//! - While a backlog has records, new ones queue behind them. QoS 0 records never enter it.
//! - One epoch deletes a record from the backlog and puts it into the outbox.
//! - A backlog drains into a full log if folds fail. The log then exceeds its bound by the backlog's records.
//! - A full backlog pauses the worker. While the broker is connected, a backlog counts as full as soon as it
//!   grows, so functions cannot outrun a slow broker.

use std::ops::ControlFlow;

use embassy_time::Instant;

use crate::mqtt::config::Role;
use crate::mqtt::session::OutboxRecord;
use crate::state::key::{Key, Kind, address_prefix};
use crate::state::value::{Envelope, decode_envelope, encode_envelope};
use crate::store::{BaseError, BaseRead};
use crate::value::Address;

use super::damage::unless_damaged;
use super::{Notes, Worker};

/// The extent of one session's backlog.
#[derive(Default, Debug)]
pub(crate) struct Backlog {
    pub(super) records: u64,
    /// Bytes of keys and values.
    bytes: u64,
    /// The lowest value of `bytes` since the broker was last away.
    bytes_min: u64,
    /// A lower bound of the arrival numbers. Below it, the base may still hold records that have left.
    first: u64,
}

impl Backlog {
    fn add(&mut self, arrival: u64, bytes: usize) {
        if self.records == 0 {
            *self = Self { first: arrival, ..Self::default() };
        }
        self.records += 1;
        self.bytes += bytes as u64;
    }

    fn remove(&mut self, arrival: u64, bytes: usize) {
        self.first = arrival + 1;
        // Damaged storage may return other records than were counted.
        self.records = self.records.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes as u64);
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Whether a session's next record belongs in its backlog.
    pub(super) fn needs_backlog(&self, at: usize) -> bool {
        let owned = &self.sessions[at];
        0 < owned.backlog.records || !owned.is_reached && !self.has_outbox_room(at)
    }

    pub(super) fn push_backlog(&mut self, at: usize, arrival: u64, envelope: &Envelope) {
        let bytes = self.store_for_session(&self.sessions[at].address.clone(), arrival, envelope);
        self.sessions[at].backlog.add(arrival, bytes);
    }

    /// Stores a record in a session's mailbox, and returns its size there.
    pub(super) fn store_for_session(
        &mut self,
        session: &Address,
        arrival: u64,
        envelope: &Envelope,
    ) -> usize {
        let (key, mut value) = (key_of(session, arrival).to_vec(), Vec::new());
        encode_envelope(envelope, &mut value);
        value.shrink_to_fit();
        let bytes = key.len() + value.len();
        self.overlay.write(key, Some(value), self.epochs.working);
        bytes
    }

    /// Deletes the stored copy of a late message that has not entered a backlog.
    pub(super) fn delete_late(&mut self, session: &Address, arrival: u64) {
        let key = key_of(session, arrival);
        if self.has_backlog() {
            // The key may lie inside a backlog, whose reads must skip it until the delete is folded.
            self.overlay.write(key.to_vec(), None, self.epochs.working);
        } else {
            self.frame.delete(&key);
        }
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.sessions.iter().any(|owned| 0 < owned.backlog.records)
    }

    /// Moves a page of each backlog to its outbox if there is room, and checks the backlogs' bounds.
    pub(super) fn advance_backlogs(&mut self, now: Instant) {
        let mut is_any_full = false;
        for at in 0..self.sessions.len() {
            if self.sessions[at].backlog.records == 0 {
                continue;
            }
            let is_sound = self.is_sound(self.sessions[at].group);
            if self.stop.is_none()
                && is_sound
                && self.has_outbox_room(at)
                && self.has_room_to_refill(self.sessions[at].bytes.outbox)
                && let Err(error) = unless_damaged(self.refill_outbox(now, at))
            {
                self.event("backlog-unread", format!("{}: {error}", self.sessions[at].config.name));
            }
            let bytes_max = self.config.limits.backlog_bytes_max / self.egress_count() as u64;
            let owned = &mut self.sessions[at];
            let Backlog { records, bytes, bytes_min, .. } = &mut owned.backlog;
            *bytes_min = if owned.is_reached && is_sound { (*bytes).min(*bytes_min) } else { *bytes };
            let has_grown = (self.account.backlog_growth_bytes() as u64) < *bytes - *bytes_min;
            is_any_full |= 0 < *records && (has_grown || bytes_max < *bytes);
        }
        self.account.is_backlog_full = is_any_full;
    }

    fn refill_outbox(&mut self, now: Instant, at: usize) -> Result<(), BaseError> {
        let address = self.sessions[at].address.clone();
        let (mut page, mut room) = (Vec::new(), self.account.page_bytes());
        self.scan_backlog(&address, self.sessions[at].backlog.first, &mut |arrival, bytes, value| {
            page.push((arrival, bytes, decode_envelope(value)));
            room = room.saturating_sub(bytes + MOVED_BYTES);
            if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if page.is_empty() {
            let lost = std::mem::take(&mut self.sessions[at].backlog).records;
            self.event("backlog-damaged", format!("{}: storage has lost {lost} records", address.id()));
        }
        for (arrival, bytes, envelope) in page {
            self.mark_dirty(now);
            self.account.add_dirty(bytes + MOVED_BYTES);
            self.sessions[at].backlog.remove(arrival, bytes);
            self.delete_from_backlog(&key_of(&address, arrival));
            let is_ingress = matches!(self.sessions[at].config.role, Role::Ingress { .. });
            if let Some(envelope) = envelope.as_ref().filter(|_| is_ingress) {
                self.resume_record(now, at, envelope);
            } else if let Some(envelope) = envelope {
                let record = self.sessions[at].record_of(arrival, &envelope);
                self.put_into_outbox(now, at, record, envelope);
            } else {
                self.event(
                    "backlog-damaged",
                    format!("{}: storage has damaged record {arrival}", address.id()),
                );
            }
        }
        self.drain_sessions(now);
        Ok(())
    }

    /// Reads begin at [`Backlog::first`], so a delete needs no memory until the next fold, which may be far.
    fn delete_from_backlog(&mut self, key: &Key<'_>) {
        let bytes = key.to_vec();
        if self.overlay.shadows(&bytes) {
            self.overlay.write(bytes, None, self.epochs.working);
        } else {
            self.frame.delete(key);
        }
    }

    /// The bytes of all backlogs of this worker.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.sessions.iter().map(|owned| owned.backlog.bytes).sum()
    }

    /// Measures a session's backlog at startup, without loading it.
    pub(super) fn recover_backlog(&self, session: &Address) -> Result<Backlog, BaseError> {
        let mut backlog = Backlog::default();
        self.scan_backlog(session, 0, &mut |arrival, bytes, _| {
            backlog.add(arrival, bytes);
            ControlFlow::Continue(())
        })?;
        Ok(backlog)
    }

    /// Visits the arrival number, stored size and value of each record from `first` on.
    fn scan_backlog(
        &self,
        session: &Address,
        first: u64,
        visit: &mut dyn FnMut(u64, usize, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let prefix = address_prefix(Kind::Mailbox, session, None);
        // Arrival numbers begin at 1. The extra byte starts the seek after the previous record.
        let after = [&prefix[..], &first.saturating_sub(1).to_be_bytes(), &[0]].concat();
        self.overlay.scan(&self.base, &prefix, &after, &mut |key, value| match Key::decode(key) {
            Some(Key::Mailbox { arrival, .. }) => visit(arrival, key.len() + value.len(), value),
            _ => ControlFlow::Continue(()),
        })
    }

    fn has_outbox_room(&self, at: usize) -> bool {
        self.sessions[at].session.outbox_bytes() <= self.account.outboxes_bytes() / self.egress_count()
    }

    /// The number of egresses that share the bounds; at least 1.
    fn egress_count(&self) -> usize {
        let sessions = self.config.application.sessions.iter();
        sessions.filter(|session| matches!(session.role, Role::Egress(_))).count().max(1)
    }
}

fn key_of(session: &Address, arrival: u64) -> Key<'_> {
    Key::Mailbox { id: session.id(), function_type: session.function_type().as_str(), arrival }
}

/// Approximate bytes that moving a record takes beyond its stored size: an outbox entry and a delete.
const MOVED_BYTES: usize = size_of::<OutboxRecord>() + 128;
