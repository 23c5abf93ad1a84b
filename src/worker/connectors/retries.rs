//! The rule for a result that its peer refuses, at an egress of any kind: it becomes a dead letter if that
//! drops no other one. Otherwise the backlog [holds it](super::refused_results), and the worker retries it.

use embassy_time::Instant;
use fogfun_core::admin::wording;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::connector::expiry::SentAt;
use fogfun_core::connector::{ConnectorRole, DeadLetterReason, RefusedTopic};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;

use super::ConnectorSlot;
use super::backlog::MOVED_BYTES;
use super::refused_results::{RetryStep, TopicHash};
use crate::io::ConnectorIndex;
use crate::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Handles a result that was removed from its outbox without being delivered. `topic` is set if the
    /// refusal applies to all results of that topic.
    pub(super) fn take_refused(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        mut letter: Envelope,
        reason: DeadLetterReason,
        topic: Option<RefusedTopic<'_>>,
    ) {
        let slot = &self.connectors.slots[index];
        let home = slot.home();
        if slot.role != ConnectorRole::Egress || !self.dead_letters.would_drop(&home.address, reason.kind) {
            return self.dead_letter_for(now, index, letter, reason);
        }
        let group = home.key_group;
        let refused = &slot.backlog.refused;
        let hash = topic.map_or(TopicHash::UNORDERED, |topic| refused.hash_for(topic.name));
        refused.age_of_refused(now, hash).write(&mut letter);
        let ordered = if hash == TopicHash::UNORDERED { None } else { topic };
        let arrival = ordered.and_then(|topic| slot.ids.arrival_of(topic.message_id));
        let arrival = arrival.unwrap_or_else(|| self.stored_arrival(group));
        let text = match letter.topic() {
            Some(topic) => format!("{topic}: {}", reason.failure.cause),
            None => reason.failure.cause,
        };
        let bytes = self.hold(now, index, hash, arrival, letter);
        let slot = &mut self.connectors.slots[index];
        self.outputs.event(AlarmKind::ResultsRefused, EventText::about(slot.config.name(), &text));
        slot.outcomes.refuse(now, 1, &text);
        slot.backlog.refused.on_refusal(now, hash, bytes, text);
    }

    /// Stores a result that the peer refused, or that must wait behind one, in the backlog for a later retry.
    /// Returns its stored size.
    pub(super) fn hold(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        topic: TopicHash,
        arrival: u64,
        envelope: Envelope,
    ) -> usize {
        let slot = &mut self.connectors.slots[index];
        let address = slot.home().address.clone();
        let bytes = slot.backlog.hold(&mut self.storage, &address, topic, arrival, envelope);
        self.connectors.on_backlog_grown(index);
        self.epochs.mark_dirty(now);
        self.epochs.add_dirty(bytes + MOVED_BYTES);
        bytes
    }

    /// Retries refused results by moving a page of them from the backlog to the outbox, if a retry is due.
    pub(super) fn retry_refused(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let slot = &mut self.connectors.slots[index];
        let unsent = slot.connector.as_ref().map_or(0, |egress| egress.unsent());
        let from = match slot.backlog.refused.step(now, slot.records, unsent) {
            RetryStep::Read { from } => from,
            RetryStep::AwaitOutbox => return Ok(()),
            RetryStep::Pause { until } => {
                self.connectors.read_again_at(until);
                return Ok(());
            }
        };

        let address = slot.home().address.clone();
        let page = slot.backlog.read_refused(&self.storage, &address, from, self.account.page_bytes())?;
        let mut end = page.end;
        for (topic, record) in page.records {
            let slot = &mut self.connectors.slots[index];
            let Some(envelope) = &record.envelope else { continue };
            if !slot.backlog.refused.is_due(topic) {
                continue;
            }

            // Checking the result's age may make the egress wait for a clock.
            if !slot.check_expired(now, envelope) && slot.current_condition().is_closed {
                end = Some(record.arrival);
                break;
            }

            let sent = SentAt::read(envelope);
            let entered = slot.records;
            self.move_to_outbox(now, index, &address, record);
            let slot = &mut self.connectors.slots[index];
            if slot.records > entered {
                slot.backlog.refused.on_retry(topic, sent, slot.records);
            }
        }

        if let lost @ 1.. = self.connectors.slots[index].backlog.refused.end_read(end) {
            let reason = format!("storage has lost {}", wording::count(lost, "record"));
            self.outputs.event(AlarmKind::BacklogDamaged, EventText::about(address.id(), &reason));
        }

        self.connectors.read_condition(index);
        self.connectors.read_again_at(now);
        self.flush_connectors(now);
        Ok(())
    }
}

impl ConnectorSlot {
    /// If the peer has refused earlier results with this value's topic, returns the topic's hash. The value
    /// must then wait behind them.
    #[inline]
    pub(super) fn held_topic(&self, envelope: &Envelope) -> Option<TopicHash> {
        if self.backlog.refused.is_empty() || self.is_posted(envelope) {
            return None;
        }
        let topic = TopicHash::new(&self.connector.as_ref()?.topic_of(envelope)?);
        self.backlog.refused.holds(topic).then_some(topic)
    }
}
