//! The queue of records for one session's client, and their QoS 1 and 2 acknowledgements.
//!
//! ```text
//! number   settled ……… in flight ……… unsent ……… on storage, some also in memory ……… next
//! ```
//! Each record with QoS 1 or 2 has a number, and the packet id 1 + number mod 65,534. A persistent session
//! stores it until its handshake ends, and reads it back by pages. All other records are only in memory.
//!
//! A record with QoS 0 is [unnumbered](super::unnumbered_records), and overtakes numbered records that wait
//! for a commit or for room in the in-flight window. If one of those has the same topic, the QoS 0 record
//! gets a number too, and waits behind it.
//!
//! Invariants:
//! - A record leaves once the epoch that it awaits is committed, and after the earlier ones of its topic.
//! - PUBREL leaves once the stored record is emptied. So no PUBLISH is resent after its PUBREL.
//! - A packet id is used again only when its earlier record is gone from storage.
//! - A full queue drops its oldest records, but none that is known to be in flight.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use fogfun_core::limits::Limit;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::KeyKind;
use fogfun_core::state::value::to_cbor;

use super::delivery::{Delivery, SendAttempt};
use super::unnumbered_records::Qos0Queue;
use crate::codec::cursor::{ProtocolVersion, code};
use crate::codec::fields::kind;
use crate::config::Qos;
use crate::listener::config::ListenerConfig;
use crate::listener::context::{LAZILY, ListenerContext, SOON};
use crate::listener::records::pool::SharedRecord;
use crate::listener::records::topic_hash::WaitingTopics;
use crate::listener::storage_format::{PAGE_BYTES, StoredDelivery, number_of, queued_key, session_prefix};
use crate::listener::wire::writer::{PacketWriter, PendingAck};

#[derive(Debug, Default)]
pub(crate) struct DeliveryQueue {
    /// The session's number, if it is persistent.
    stored_as: Option<u64>,
    entries: VecDeque<QueueEntry>,
    /// Whether the first entry waits for a trusted wall clock.
    pub(super) awaits_clock: bool,
    /// A result that has expired in this queue, until the session has reported it.
    pub(super) expired: Option<Rc<SharedRecord>>,
    /// The memory of the entries, with their records.
    entry_bytes: usize,
    /// The topics of the numbered records that are not sent yet, including those that are only on storage.
    topics: WaitingTopics,
    unnumbered: Qos0Queue,
    flights: VecDeque<InFlightPublish>,
    next: u64,
    /// The lowest number that the current connection has not sent.
    unsent: u64,
    /// Records below this number may have been sent before, and so are resent with the DUP flag.
    dup_below: u64,
    /// The first record number that a full queue may drop. Earlier ones are in flight, or were at a
    /// disconnect.
    droppable: u64,
    /// The highest number that the client has acknowledged.
    acknowledged: u64,
    /// The stored records from this number on are committed with the epoch `stored_in`. Earlier ones are
    /// committed already.
    uncommitted: u64,
    stored_in: Epoch,
    /// Records below this number are deleted once the epoch `settled_in` is committed. Their packet ids are
    /// then free.
    settled: u64,
    settled_in: Epoch,
    stored_records: u64,
    /// How many stored entries hold only a pending PUBREL, and no record any more.
    stored_releases: u64,
    stored_bytes: u64,
}

#[derive(Debug)]
struct QueueEntry {
    number: u64,
    awaited: Epoch,
    /// The record to send; `None` if only its PUBREL is left to send.
    delivery: Option<Delivery>,
    /// The size of this entry on storage, or 0 if it exists only in memory.
    stored_bytes: u32,
}

#[derive(Debug, Clone, Copy)]
struct InFlightPublish {
    number: u64,
    /// The acknowledgement that is expected next from the client: PUBACK, PUBREC or PUBCOMP.
    expects: u8,
    stored_bytes: u32,
}

impl DeliveryQueue {
    /// Creates an empty queue whose records are numbered from `first`, unless stored ones are recovered
    /// afterwards.
    pub(crate) fn new(stored_as: Option<u64>, first: u64) -> Self {
        Self { stored_as, next: first, unsent: first, settled: first, ..Self::default() }
    }

    /// Accounts for a stored record after a restart; call it in ascending order. The record may have been
    /// sent before, so it will get the DUP flag.
    pub(crate) fn recover(&mut self, number: u64, value: &[u8]) {
        if self.stored_records == 0 {
            self.unsent = number;
            self.settled = number;
        }
        self.next = number + 1;
        self.dup_below = number + 1;
        self.topics.forget_below(self.next);
        self.stored_records += 1;
        self.stored_releases += u64::from(is_release(value));
        self.stored_bytes += u64::from(stored_bytes_of(value));
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.next
    }

    pub(crate) fn stores(&self, qos: Qos) -> bool {
        self.stored_as.is_some() && qos != Qos::AtMostOnce
    }

    /// Queues a record, to be sent once the epoch `awaited` is committed. That is `None` if the client is
    /// offline.
    pub(crate) fn push(
        &mut self,
        delivery: Delivery,
        awaited: Option<Epoch>,
        context: &mut ListenerContext<'_>,
    ) {
        let topic = delivery.record.topic_hash;
        let front = self.first_unsent();
        if delivery.qos == Qos::AtMostOnce {
            let Some(awaited) = awaited else { return };
            if front == self.next || !self.topics.contains(topic, front) {
                return self.unnumbered.push(delivery, self.next, awaited, context);
            }
        }
        let number = self.next;
        self.next += 1;
        let stored_bytes = self.store(number, &delivery, context);
        let Some(awaited) = awaited else { return self.topics.forget_below(self.next) };
        self.topics.insert(topic, number, front);
        if stored_bytes == 0 || self.entry_bytes < COPIES_BYTES_MAX {
            let entry = QueueEntry { number, awaited, delivery: Some(delivery), stored_bytes };
            self.entry_bytes += entry.memory_bytes();
            self.entries.push_back(entry);
        }
    }

    /// Sends the records that are ready, while the socket has room. Returns how many were discarded instead,
    /// because they had expired or were too large for the client.
    pub(crate) fn send(&mut self, writer: &mut PacketWriter, context: &mut ListenerContext<'_>) -> u64 {
        let mut discarded = 0;
        while writer.has_room() {
            // Call `prepare_next` before `first_unsent`: it reads storage, and may find that the oldest
            // records were dropped.
            let is_ready = self.prepare_next(writer, context);
            let precedes = self.unnumbered.first_precedes(context.state.committed);
            let is_unnumbered_first = precedes.is_some_and(|number| number <= self.first_unsent());

            let first = self.entries.front().and_then(|entry| entry.delivery.as_ref()?.record.expiring());
            self.awaits_clock = first.is_some_and(|record| context.awaits_clock(&record));

            let is_sent = if !is_unnumbered_first
                && is_ready
                && !self.awaits_clock
                && let Some(entry) = self.entries.pop_front()
            {
                self.entry_bytes -= entry.memory_bytes();
                self.send_entry(&entry, writer, context)
            } else if let Some(delivery) = self.unnumbered.pop(context.state.committed) {
                !self.drops(&delivery.record, false, context)
                    && delivery.send(None, SendAttempt::First, writer, context)
            } else {
                break;
            };
            discarded += u64::from(!is_sent);
        }

        self.bound_readings(writer.window, context);
        self.unnumbered.shrink();
        if self.entries.is_empty() {
            self.entries.shrink_to(4);
        }
        if self.first_unsent() == self.next {
            self.topics.clear();
        }
        if self.flights.is_empty() {
            self.flights.shrink_to(4);
        }
        discarded
    }

    /// Ends the wait for a late commit if a whole window of records waits for it. A command queues behind
    /// them, and each window costs it a round trip, and with QoS 2 a commit too.
    fn bound_readings(&self, window: usize, context: &mut ListenerContext<'_>) {
        if let Some(first) = self.entries.len().checked_sub(window).and_then(|at| self.entries.get(at)) {
            context.hasten(first.awaited);
        }
    }

    /// Drops the in-flight records that the client has skipped while acknowledging later ones, once their
    /// packet ids or their places in the window are needed. Some devices never acknowledge a record that
    /// exceeds their buffer. Returns how many were dropped.
    pub(super) fn give_up_skipped(
        &mut self,
        writer: &mut PacketWriter,
        context: &mut ListenerContext<'_>,
    ) -> u64 {
        let acknowledged = self.acknowledged;
        let needed = self.first_unsent() + u64::from(ListenerConfig::WINDOW_MAX);
        // Free a window slot only before MQTT 5. An MQTT 5 client sets its own Receive Maximum, which the
        // listener must not exceed.
        let needs_window = writer.version != ProtocolVersion::V5 && self.flights.len() >= writer.window;
        let is_in_the_way = |flight: &mut InFlightPublish| {
            let holds_id = flight.number < acknowledged && needed >= flight.number + PACKET_IDS;
            let is_long_skipped =
                flight.expects == kind::PUBACK && acknowledged >= flight.number + LATER_ACKS_MIN;
            holds_id || needs_window && is_long_skipped
        };
        let mut count = 0;
        while let Some(mut flight) = self.flights.pop_front_if(is_in_the_way) {
            count += u64::from(flight.expects != kind::PUBCOMP);
            if flight.expects == kind::PUBREC {
                flight = self.release(flight, writer, context);
            }
            self.delete(flight.number, flight.stored_bytes, context);
        }
        count
    }

    /// Handles PUBACK, PUBREC or PUBCOMP.
    pub(super) fn on_ack(
        &mut self,
        ack: u8,
        id: u16,
        reason: u8,
        writer: &mut PacketWriter,
        context: &mut ListenerContext<'_>,
    ) {
        let first = self.flights.front().map_or(0, |flight| flight.number);
        let number = first + (u64::from(id) - 1 + PACKET_IDS - first % PACKET_IDS) % PACKET_IDS;
        let at = self.flights.binary_search_by_key(&number, |flight| flight.number).ok();
        let at = if id == id_of(number) { at } else { None };
        let is_received = ack == kind::PUBREC && reason < code::FAILURE;
        match at.map(|at| (at, self.flights[at])) {
            Some((at, flight)) if is_received && flight.expects != kind::PUBACK => {
                self.flights[at] = self.release(flight, writer, context);
            }
            Some((at, flight)) if flight.expects == ack => {
                self.flights.remove(at);
                self.acknowledged = self.acknowledged.max(flight.number);
                self.delete(flight.number, flight.stored_bytes, context);
            }
            // Answer an unknown id only after all resends: a PUBREL would free the id of a record that is yet
            // to be resent.
            None if is_received && self.unsent >= self.dup_below => {
                writer.answer(
                    Epoch::default(),
                    PendingAck::new(kind::PUBREL, id, code::ID_NOT_FOUND),
                    context,
                );
            }
            _ => {}
        }
    }

    /// Forgets what is only in memory. The next connection begins with the records in flight [4.4.0-1].
    pub(super) fn on_disconnected(&mut self) {
        self.unsent = self.flights.front().map_or(self.unsent, |flight| flight.number);
        self.entries = VecDeque::new();
        self.flights = VecDeque::new();
        self.unnumbered = Qos0Queue::default();
        self.topics.forget_below(self.next);
        self.entry_bytes = 0;
    }

    /// Notes that the client has lost its session state. Each stored record is then sent as a new one, and
    /// pending PUBRELs are discarded.
    pub(crate) fn forget_handshakes(&mut self) {
        self.dup_below = 0;
        self.droppable = 0;
    }

    /// Drops the oldest records in memory until the rest takes `bytes_max`. Returns how many are lost.
    pub(super) fn drop_from_memory(&mut self, bytes_max: usize) -> u64 {
        self.forget_copies();
        let mut dropped = 0;
        while self.entry_bytes() > bytes_max {
            let precedes = self.unnumbered.first_precedes(ANY_EPOCH);
            let is_oldest = |entry: &mut QueueEntry| precedes.is_none_or(|number| entry.number < number);
            match self.entries.pop_front_if(is_oldest) {
                Some(entry) => self.entry_bytes -= entry.memory_bytes(),
                None => drop(self.unnumbered.pop(ANY_EPOCH)),
            }
            dropped += 1;
        }
        self.unnumbered.shrink();
        self.entries.shrink_to(self.entries.len() + self.entries.len() / 4);
        dropped
    }

    /// Drops the oldest stored records until the rest fit into `bytes_max`, but at most [`DROPPED_AT_ONCE`]
    /// in one call. Returns how many.
    pub(super) fn drop_from_storage(&mut self, bytes_max: u64, context: &mut ListenerContext<'_>) -> u64 {
        let mut excess = self.stored_bytes.saturating_sub(bytes_max);
        let mut oldest = Vec::new();
        self.scan(self.droppable.max(self.unsent), context, &mut |number, value| {
            if excess == 0 || oldest.len() >= DROPPED_AT_ONCE.get() {
                return ControlFlow::Break(());
            }
            if let Ok(StoredDelivery { record: Some(_), qos, .. }) = minicbor::decode(value) {
                excess = excess.saturating_sub(stored_bytes_of(value).into());
                oldest.push((number, stored_bytes_of(value), qos == Qos::ExactlyOnce as u8));
            }
            ControlFlow::Continue(())
        });
        for &(number, stored_bytes, has_release) in &oldest {
            // If a dropped QoS 2 record may have been sent, still send its PUBREL. Otherwise the client may
            // keep the packet id, and mistake a later record for a repeat.
            if has_release && number < self.dup_below {
                self.empty(number, stored_bytes, context);
            } else {
                self.delete(number, stored_bytes, context);
            }
            self.droppable = number + 1;
        }
        self.forget_copies();
        oldest.len() as u64
    }

    /// Whether the next record waits for a commit.
    pub(crate) fn awaits_commit(&self, context: &ListenerContext<'_>) -> bool {
        let waits = |entry: &QueueEntry| !context.is_committed(entry.awaited.max(self.settled_in));
        self.entries.front().is_some_and(waits) || self.unnumbered.awaits_commit(context)
    }

    /// Whether the next record to send may be only on storage, and must be read first.
    pub(super) fn is_unread(&self) -> bool {
        self.stored_as.is_some() && self.unsent < self.entries.front().map_or(self.next, |entry| entry.number)
    }

    /// Whether the queue is short enough to add another batch of retained values.
    pub(crate) fn is_short(&self) -> bool {
        self.entry_bytes() < PAGE_BYTES
            && self.stored_records <= (self.flights.len() + self.entries.len()) as u64
    }

    /// The records that are unsent or in flight.
    pub(crate) fn records(&self) -> u64 {
        let unstored = self.entries.iter().filter(|entry| entry.stored_bytes == 0).count();
        let flights = if self.stored_as.is_some() { 0 } else { self.flights.len() };
        self.stored_records.saturating_sub(self.stored_releases)
            + (unstored + flights + self.unnumbered.len()) as u64
    }

    /// The range of record numbers that the client has yet to acknowledge. It starts after any record that
    /// the client has skipped by acknowledging a later one.
    pub(super) fn unfinished(&self) -> Range<u64> {
        let skipped = self.flights.partition_point(|flight| flight.number < self.acknowledged);
        self.flights.get(skipped).map_or_else(|| self.first_unsent(), |flight| flight.number)..self.next
    }

    pub(crate) fn unnumbered(&self) -> &Qos0Queue {
        &self.unnumbered
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
            && self.flights.is_empty()
            && self.stored_records == 0
            && self.unnumbered.len() == 0
    }

    /// The memory of the entries, with their records.
    pub(crate) fn entry_bytes(&self) -> usize {
        self.entry_bytes + self.unnumbered.entry_bytes()
    }

    /// The memory of the queue without its records, which are shared.
    pub(super) fn own_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<QueueEntry>()
            + self.flights.capacity() * size_of::<InFlightPublish>()
            + self.topics.memory_bytes()
            + self.unnumbered.own_bytes()
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Panics if the parts of the queue contradict each other or the storage, which must be undamaged.
    #[cfg(feature = "testing")]
    pub(crate) fn check_invariants(&self, context: &mut ListenerContext<'_>) {
        let entry_bytes: usize = self.entries.iter().map(QueueEntry::memory_bytes).sum();
        assert_eq!(self.entry_bytes, entry_bytes, "the queue miscounts its memory");

        let in_flight: Vec<u64> = self.flights.iter().map(|flight| flight.number).collect();
        let queued = self.entries.iter().map(|entry| entry.number);
        let numbers = in_flight.iter().copied().chain(queued).chain([self.next]);
        assert!(numbers.is_sorted_by(|a, b| a < b), "the records are out of order");
        assert!(in_flight.iter().all(|number| *number < self.unsent), "a record in flight would be resent");

        let mut records = 0;
        let mut bytes = 0;
        self.scan(0, context, &mut |number, value| {
            let is_queued = (self.unsent..self.next).contains(&number);
            assert!(
                is_queued || in_flight.contains(&number),
                "record {number} is neither queued nor in flight"
            );
            records += 1;
            bytes += u64::from(stored_bytes_of(value));
            ControlFlow::Continue(())
        });
        assert_eq!(self.stored_records, records, "the queue miscounts its stored records");
        assert_eq!(self.stored_bytes, bytes, "the queue miscounts its stored bytes");
    }

    /// The number of the first numbered record that may still be unsent. If all are sent, the next number to
    /// assign.
    fn first_unsent(&self) -> u64 {
        if self.is_unread() {
            self.unsent
        } else {
            self.entries.front().map_or(self.next, |entry| entry.number)
        }
    }

    /// Writes a record to storage if it has QoS 1 or 2 and the session is persistent. Returns its stored
    /// size, or 0.
    fn store(&mut self, number: u64, delivery: &Delivery, context: &mut ListenerContext<'_>) -> u32 {
        if delivery.qos == Qos::AtMostOnce {
            return 0;
        }
        let Some(session_number) = self.stored_as else {
            return 0;
        };
        let value = to_cbor(&StoredDelivery {
            record: Some(delivery.record.bytes().into()),
            qos: delivery.qos as u8,
            retain: delivery.retain,
            identifiers: &delivery.identifiers,
            served: None,
        });
        let stored_bytes = stored_bytes_of(&value);
        self.stored_records += 1;
        self.stored_bytes += u64::from(stored_bytes);
        context.write(queued_key(session_number, number), Some(value));
        if context.is_committed(self.stored_in) {
            self.uncommitted = number;
        }
        self.stored_in = context.awaited();
        stored_bytes
    }

    /// Loads the next entry from storage if necessary, and requests the commit that must precede the reuse of
    /// its packet id. Returns whether the entry may be sent now.
    fn prepare_next(&mut self, writer: &PacketWriter, context: &mut ListenerContext<'_>) -> bool {
        if self.is_unread() && (!context.may_read_page() || self.read_page(context).is_none()) {
            return false;
        }
        let Some(entry) = self.entries.front().filter(|entry| context.is_committed(entry.awaited)) else {
            return false;
        };
        if entry.delivery.as_ref().is_some_and(|delivery| delivery.qos == Qos::AtMostOnce) {
            return true;
        }
        let oldest = self.flights.front().map_or(entry.number, |flight| flight.number);
        if self.flights.len() >= writer.window || entry.number >= oldest + PACKET_IDS {
            return false;
        }
        if self.stored_as.is_some() && entry.number >= self.settled + PACKET_IDS {
            context.worker.commit();
            self.settled = oldest;
            self.settled_in = context.awaited();
        }
        context.is_committed(self.settled_in)
    }

    /// Sends a queue entry's PUBLISH or PUBREL. Returns false if the record was discarded as expired or too
    /// large.
    fn send_entry(
        &mut self,
        entry: &QueueEntry,
        writer: &mut PacketWriter,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let QueueEntry { number, stored_bytes, .. } = *entry;
        let Some(delivery) = &entry.delivery else {
            // The client has lost its state and does not know this packet id, so delete the entry without a
            // PUBREL.
            if number >= self.dup_below {
                self.delete(number, stored_bytes, context);
                self.pass(number, None);
                return true;
            }
            writer.answer(
                Epoch::default(),
                PendingAck::new(kind::PUBREL, id_of(number), code::SUCCESS),
                context,
            );
            self.pass(number, Some(InFlightPublish { number, expects: kind::PUBCOMP, stored_bytes }));
            return true;
        };

        let id = (delivery.qos != Qos::AtMostOnce).then(|| id_of(number));
        let is_dup = id.is_some() && number < self.dup_below;
        let was_in_flight = id.is_some() && number < self.droppable;
        let repeat = if is_dup { SendAttempt::Again } else { SendAttempt::First };
        let is_sent = !self.drops(&delivery.record, was_in_flight, context)
            && delivery.send(id, repeat, writer, context);

        let expects = if delivery.qos == Qos::ExactlyOnce { kind::PUBREC } else { kind::PUBACK };
        let flight = InFlightPublish { number, expects, stored_bytes };
        let flight = match id {
            None => None,
            Some(_) if is_sent => Some(flight),
            Some(_) if is_dup && expects == kind::PUBREC => Some(self.release(flight, writer, context)),
            Some(_) => {
                self.delete(number, stored_bytes, context);
                None
            }
        };
        self.pass(number, flight);
        is_sent
    }

    /// Whether a record is dropped as expired. One that was in flight is sent again [4.3.3-7], unless it is a
    /// result: a lock that has lost its link must not open when it comes back.
    fn drops(
        &mut self,
        record: &Rc<SharedRecord>,
        was_in_flight: bool,
        context: &ListenerContext<'_>,
    ) -> bool {
        let Some(fields) = record.expiring().filter(|fields| context.is_expired(fields)) else {
            return false;
        };
        if fields.egress.is_some() {
            self.expired = Some(Rc::clone(record));
        }
        fields.egress.is_some() || !was_in_flight
    }

    /// Marks record `number` as sent or skipped on this connection. `flight` is the acknowledgement to
    /// expect, if any.
    fn pass(&mut self, number: u64, flight: Option<InFlightPublish>) {
        self.flights.extend(flight);
        self.unsent = number + 1;
        self.dup_below = self.dup_below.max(self.unsent);
        self.droppable = self.droppable.max(self.unsent);
    }

    /// Sends PUBREL for an in-flight record, and returns its new state, in which it awaits PUBCOMP.
    fn release(
        &mut self,
        mut flight: InFlightPublish,
        writer: &mut PacketWriter,
        context: &mut ListenerContext<'_>,
    ) -> InFlightPublish {
        if flight.expects == kind::PUBREC {
            flight.stored_bytes = self.empty(flight.number, flight.stored_bytes, context);
        }
        let awaited = self.stored_as.map_or(Epoch::default(), |_| context.awaited());
        writer.answer(awaited, PendingAck::new(kind::PUBREL, id_of(flight.number), code::SUCCESS), context);
        InFlightPublish { expects: kind::PUBCOMP, ..flight }
    }

    /// Replaces a stored record by a stub that only says that its PUBREL is pending. Returns the stub's size.
    fn empty(&mut self, number: u64, stored_bytes: u32, context: &mut ListenerContext<'_>) -> u32 {
        let Some(session_number) = self.stored_as else { return 0 };
        let value = to_cbor(&StoredDelivery::default());
        let left = stored_bytes_of(&value);
        self.stored_releases += u64::from(stored_bytes != RELEASE_BYTES);
        self.stored_bytes = self.stored_bytes.saturating_sub(stored_bytes.into()) + u64::from(left);
        context.write(queued_key(session_number, number), Some(value));
        left
    }

    fn delete(&mut self, number: u64, stored_bytes: u32, context: &mut ListenerContext<'_>) {
        let Some(session_number) = self.stored_as else { return };
        // Subtract with saturation, because damaged storage may return other records than were counted.
        self.stored_records = self.stored_records.saturating_sub(1);
        self.stored_releases = self.stored_releases.saturating_sub((stored_bytes == RELEASE_BYTES).into());
        self.stored_bytes = self.stored_bytes.saturating_sub(stored_bytes.into());
        // Deleting a PUBREL stub is not urgent: if a crash undoes it, only the PUBREL is repeated, not the
        // record.
        let delay = if stored_bytes == RELEASE_BYTES { LAZILY } else { SOON };
        context.write_lazily(queued_key(session_number, number), None, delay);
    }

    /// Frees the in-memory entries that are also on storage, from where they can be read again.
    fn forget_copies(&mut self) {
        self.entries.retain(|entry| entry.stored_bytes == 0);
        self.entry_bytes = self.entries.iter().map(QueueEntry::memory_bytes).sum();
    }

    /// Loads one batch of the unsent stored records that precede the entries in memory.
    fn read_page(&mut self, context: &mut ListenerContext<'_>) -> Option<()> {
        let end = self.entries.front().map_or(self.next, |entry| entry.number);
        let pool = context.state.pool.clone();
        let all_so_far = context.awaited();
        let mut page = Vec::new();
        let mut bytes = 0;
        self.scan(self.unsent, context, &mut |number, value| {
            if number >= end || bytes >= PAGE_BYTES {
                return ControlFlow::Break(());
            }
            bytes += value.len() + size_of::<QueueEntry>();

            // A stored record that cannot be decoded is treated as a pending PUBREL, which ends its
            // handshake.
            let stored: StoredDelivery<'_> = minicbor::decode(value).unwrap_or_default();
            let delivery = stored.record.and_then(|bytes| pool.load(bytes)).map(|record| Delivery {
                record,
                qos: if stored.qos == Qos::AtLeastOnce as u8 { Qos::AtLeastOnce } else { Qos::ExactlyOnce },
                retain: stored.retain,
                identifiers: stored.identifiers.to_vec(),
            });
            let awaited = match delivery {
                None => all_so_far,
                Some(_) if number < self.uncommitted => Epoch::default(),
                Some(_) => self.stored_in,
            };
            page.push(QueueEntry { number, awaited, delivery, stored_bytes: stored_bytes_of(value) });
            ControlFlow::Continue(())
        })?;

        self.unsent = page.first().map_or(end, |entry| entry.number);
        // If this batch holds the whole queue, rebuild the set of waiting topics from it.
        if end == self.next && bytes < PAGE_BYTES {
            self.topics.clear();
        }

        for entry in page.into_iter().rev() {
            if let Some(delivery) = &entry.delivery {
                self.topics.insert(delivery.record.topic_hash, entry.number, self.unsent);
            }
            self.entry_bytes += entry.memory_bytes();
            self.entries.push_front(entry);
        }
        Some(())
    }

    fn scan(
        &self,
        from: u64,
        context: &mut ListenerContext<'_>,
        visit: &mut dyn FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> Option<()> {
        let session_number = self.stored_as?;
        let after = from.checked_sub(1).map(|before| queued_key(session_number, before)).unwrap_or_default();
        context.scan(&session_prefix(KeyKind::Queued, session_number), &after, &mut |key, value| {
            visit(number_of(key), value)
        })
    }
}

impl QueueEntry {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.delivery.as_ref().map_or(0, Delivery::memory_bytes)
    }
}

fn id_of(number: u64) -> u16 {
    u16::try_from(1 + number % PACKET_IDS).unwrap_or(u16::MAX)
}

/// Whether a stored queue entry is only a stub for a pending PUBREL, without a record.
pub(crate) fn is_release(value: &[u8]) -> bool {
    stored_bytes_of(value) == RELEASE_BYTES
}

/// The bytes of a value and its key.
fn stored_bytes_of(value: &[u8]) -> u32 {
    u32::try_from(19 + value.len()).unwrap_or(u32::MAX)
}

/// Selects records whatever epoch they wait for, because a record that is dropped need not be committed.
const ANY_EPOCH: Epoch = Epoch(u64::MAX);
/// The stored size of a queue entry that holds only a pending PUBREL.
const RELEASE_BYTES: u32 = 24;
/// The number of packet ids in use. Some clients cannot handle the packet id 65,535.
const PACKET_IDS: u64 = 65_534;
/// The packet id that no record uses. The listener sends a PUBREL with it to test whether a site (a remote
/// node) is alive.
pub(crate) const UNUSED_ID: u16 = u16::MAX;
const _: () = assert!(PACKET_IDS < UNUSED_ID as u64);
/// Once a queue has this many bytes in memory, further stored records are not cached, but read back when due.
const COPIES_BYTES_MAX: usize = 256 * 1024;
/// The most stored records that one call drops from a queue, which limits the size of the resulting log
/// entry.
const DROPPED_AT_ONCE: Limit<usize> = Limit { real: 1_024, tiny: 8 };
/// An unacknowledged record counts as skipped once the client has acknowledged one this many records later.
const LATER_ACKS_MIN: u64 = 100;
