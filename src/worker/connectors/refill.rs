//! Moves records from the backlogs to their outboxes, and pauses the worker while the backlogs are full.
//!
//! The backlogs of a worker share their storage, so an egress may use the room that the others do not need.
//! That storage is a part of the base, and at most half of what the disk would have free without them. The
//! other half is for the log, the folds, and the writes that record their delivery.
//!
//! A backlog below that bound pauses nothing. [`outrun`](super::outrun) holds back the work that can wait.

use embassy_time::Instant;
use fogfun_core::admin::{AlarmKind, EventText, wording};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;

use super::backlog::BacklogRecord;
use super::held_senders::AllowanceLeft;
use super::records::RecordOrigin;
use super::{ConnectorSlot, Connectors, TopicHash, expired_results};
use crate::damage::unless_damaged;
use crate::epochs::Urgency;
use crate::io::ConnectorIndex;
use crate::memory::MemoryShare;
use crate::outputs::OutputQueue;
use crate::storage::Storage;
use crate::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Moves a page of each backlog or order group to its outbox if there is room, and checks their bounds.
    pub(crate) fn advance_backlogs(&mut self, now: Instant) {
        self.connectors.next_read = None;
        if !self.connectors.may_have_backlog {
            return;
        }
        if !self.lifecycle.is_stopping() {
            self.refill_outboxes(now);
        }
        self.connectors.observe_outflows(now);
        let bytes = self.connectors.backlog_bytes();
        let in_base = self.connectors.share_of(self.config.limits.backlog_bytes_max);
        let bytes_max = in_base.min(self.connectors.disk_bytes_max);
        self.connectors.growth.observe(now, bytes, bytes_max);
        self.account.set_backlog_full(bytes > bytes_max);
        if !self.connectors.has_backlog() {
            self.connectors.on_backlogs_empty();
        }
    }

    fn refill_outboxes(&mut self, now: Instant) {
        let mut from = ConnectorIndex(0);
        while let Some(index) = self.connectors.awake.next(from) {
            from = ConnectorIndex(index.0 + 1);
            let slot = &self.connectors.slots[index];
            if !slot.backlog.is_empty()
                && self.storage.check_sound(slot.home().key_group)
                && !self.connectors.is_closed_by_move(index)
                && let Err(error) = self.advance_backlog(now, index)
            {
                self.connectors.slots[index].report_unreadable(error, &mut self.outputs);
            }
        }
        for group in 0..self.connectors.order_groups.len() {
            if self.connectors.order_groups[group].has_main_queue() {
                self.refill_in_order(now, group);
            }
        }
    }

    fn advance_backlog(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        if self.connectors.slots[index].has_expiring_backlog {
            self.give_up_expired(now, index)?;
        }
        let condition = self.connectors.slots[index].condition;
        if condition.is_closed || !self.has_room_to_refill(condition.bytes.outbox) {
            return Ok(());
        }
        if !self.connectors.slots[index].backlog.refused.is_empty() {
            self.retry_refused(now, index)?;
        }
        if self.connectors.slots[index].condition.is_closed || self.connectors.order_group(index).is_some() {
            return Ok(());
        }
        self.refill_outbox(now, index)
    }

    /// Moves records from an egress's backlog to its outbox: first a page of those that were skipped earlier,
    /// if their senders have room again, and then a page of the unread ones.
    fn refill_outbox(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let outboxes_bytes = self.account.share(MemoryShare::Outboxes);
        let records = self.connectors.slots[index].backlog.records();
        let held_due = self.connectors.held_due(index, outboxes_bytes);
        if let Some(from) = held_due {
            self.refill_from_held(now, index, from)?;
        }
        let is_main_queue_due = self.connectors.slots[index].backlog.has_main_queue()
            && self.connectors.has_outbox_room(index, outboxes_bytes)
            && self.connectors.held_due(index, outboxes_bytes).is_none()
            && !self.connectors.first_would_leave_late(now, index, u64::MAX, &self.storage);
        if is_main_queue_due && self.connectors.pace_of(index).is_some() {
            self.refill_paced(now, index)?;
        } else if is_main_queue_due {
            self.refill_from_main_queue(now, index)?;
        } else if held_due.is_none() {
            return Ok(());
        }
        self.connectors.slots[index].report_lost(&mut self.outputs);
        let slot = &self.connectors.slots[index];
        if slot.orders_by_sender && slot.backlog.records() == records {
            self.connectors.read_again_at(now);
        }
        self.flush_connectors(now);
        Ok(())
    }

    fn refill_from_held(&mut self, now: Instant, index: ConnectorIndex, from: u64) -> Result<(), BaseError> {
        let slot = &mut self.connectors.slots[index];
        let address = slot.home().address.clone();
        let page = slot.backlog.read_held(&self.storage, &address, from, self.account.page_bytes())?;
        let last = page.last().map(|record| record.arrival);
        for record in page {
            // Skip a damaged record, whose sender is unknown. It is counted as lost once no sender has
            // skipped records left.
            let Some(envelope) = &record.envelope else { continue };
            let sender = envelope.caller.as_ref();
            let room = self.connectors.room_of(index, sender, self.account.share(MemoryShare::Outboxes));
            if self.connectors.slots[index].backlog.held.take(sender, record.arrival, room) {
                self.move_to_outbox(now, index, &address, record);
            }
        }
        self.connectors.slots[index].backlog.end_held(last);
        Ok(())
    }

    fn refill_from_main_queue(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let outboxes_bytes = self.account.share(MemoryShare::Outboxes);
        let slot = &mut self.connectors.slots[index];
        let address = slot.home().address.clone();
        let page = slot.backlog.read_main_queue(&self.storage, &address, self.account.page_bytes())?;
        for record in page.into_iter().take(slot.room()) {
            if record.envelope.as_ref().is_some_and(|it| self.connectors.would_leave_late(now, index, it)) {
                break;
            }

            let slot = &self.connectors.slots[index];
            if let Some(envelope) = &record.envelope
                && slot.orders_by_sender
                && let sender = envelope.caller.as_ref()
                && (slot.backlog.held.contains(sender)
                    || self.connectors.room_of(index, sender, outboxes_bytes) == AllowanceLeft::Used)
            {
                self.connectors.slots[index].backlog.pass_over(sender, record.arrival);
            } else {
                self.move_to_outbox(now, index, &address, record);
            }
        }
        Ok(())
    }

    /// Deletes a record from a backlog, and passes it to its connector. If the peer has refused an earlier
    /// result of the same topic, the record stays in the backlog behind that one.
    pub(super) fn move_to_outbox(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        address: &Address,
        mut record: BacklogRecord,
    ) {
        let slot = &mut self.connectors.slots[index];
        slot.backlog.remove(&record);
        let arrival = record.arrival;
        let is_retry = record.topic().is_some();
        if !is_retry
            && let Some(topic) = record.envelope.as_ref().and_then(|envelope| slot.held_topic(envelope))
            && let Some(envelope) = record.envelope.take_if(|envelope| !slot.check_expired(now, envelope))
        {
            self.hold(now, index, topic, arrival, envelope);
            return;
        }
        record.delete(now, address, &mut self.storage, &mut self.epochs);
        if is_retry && let Some(envelope) = &mut record.envelope {
            TopicHash::erase(envelope);
        }
        match record.envelope {
            Some(envelope) if self.connectors.slots[index].takes_in(&envelope) => {
                let via = RecordOrigin::Backlog { time_ms: envelope.time_ms() };
                self.pass_to_ingress(now, index, via, &envelope);
            }
            Some(envelope) if self.connectors.slots[index].check_expired(now, &envelope) => {
                self.dead_letter_for(now, index, envelope, expired_results::reason());
            }
            Some(envelope) => _ = self.send_value(now, index, arrival, envelope, true, Urgency::Prompt),
            None => self.outputs.event(
                AlarmKind::BacklogDamaged,
                EventText::about(address.id(), &format!("record {arrival} is damaged on storage")),
            ),
        }
    }
}

impl Connectors {
    pub(crate) fn on_disk_free(&mut self, free_bytes: u64) {
        self.disk_bytes_max = self.backlog_bytes().midpoint(self.share_of(free_bytes));
    }

    fn observe_outflows(&mut self, now: Instant) {
        for &index in self.awake.slots() {
            self.slots[index].observe_outflow(now);
        }
    }

    /// Returns the first record of a backlog, unless its number is above `last` or it is unreadable. A refill
    /// reports the latter.
    pub(super) fn first_in_backlog(
        &mut self,
        index: ConnectorIndex,
        last: u64,
        storage: &Storage<impl BaseRead>,
    ) -> Option<Envelope> {
        let slot = &mut self.slots[index];
        let address = slot.home().address.clone();
        slot.backlog.read_main_queue_up_to(storage, &address, last, 1).ok()?.records.pop()?.envelope
    }
}

impl ConnectorSlot {
    /// Reports that a backlog cannot be read. Damage has an alarm of its own.
    pub(super) fn report_unreadable(&self, error: BaseError, outputs: &mut OutputQueue) {
        if let Err(error) = unless_damaged::<()>(Err(error)) {
            let text = EventText::about(self.config.name(), &error.to_string());
            outputs.event(AlarmKind::BacklogUnread, text);
        }
    }

    /// Reports the records of a backlog that no read can find any more.
    pub(super) fn report_lost(&mut self, outputs: &mut OutputQueue) {
        if let lost @ 1.. = self.backlog.take_lost() {
            let reason = format!("storage has lost {}", wording::count(lost, "record"));
            outputs.event(AlarmKind::BacklogDamaged, EventText::about(self.home().address.id(), &reason));
        }
    }
}
