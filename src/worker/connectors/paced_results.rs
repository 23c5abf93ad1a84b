//! Chooses which results leave an egress that has both a `rate` and `giveUpAfter`.
//!
//! If the oldest results took all turns, the newest would expire, and a device would keep an outdated set
//! point. So a result stays in the backlog until just before its turn. It then *yields*, and becomes a dead
//! letter, if an [overload](super::overload) requires that.
//!
//! Invariants:
//! - Only the first result of the backlog is removed, so the results that leave keep their order.
//! - The newest result of a topic never yields.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::connector::DeadLetterReason;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;

use super::overload::{ComingTurns, WaitingResult};
use super::refused_results::TopicHash;
use super::{ConnectorSlot, Connectors};
use crate::io::ConnectorIndex;
use crate::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Refills the outbox if the first result's turn is near, and otherwise sets a timeout for that turn.
    pub(super) fn refill_paced(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let first = self.connectors.first_in_backlog(index, u64::MAX, &self.storage);
        if !first.is_some_and(|first| self.connectors.awaits_turn(now, index, &first)) {
            self.take_turns(now, index)?;
        }

        if let Some(pace) = self.connectors.pace_of(index)
            && let Some(due) = (pace.paused_until + pace.own_queue).checked_sub(LEAD_MIN)
            && now < due
        {
            self.connectors.read_again_at(due);
        }
        Ok(())
    }

    fn take_turns(&mut self, now: Instant, index: ConnectorIndex) -> Result<(), BaseError> {
        let slot = &mut self.connectors.slots[index];
        let address = slot.home().address.clone();
        let mut room = slot.room();
        let mut page = slot.backlog.read_main_queue(&self.storage, &address, self.account.page_bytes())?;
        let waiting =
            Vec::from_iter(page.iter().map(|it| slot.waiting_result(it.arrival, it.envelope.as_ref())));
        slot.waiting_topics.on_page_read(&waiting);

        // A result is judged by those behind it, so the second half of a page waits for the next read.
        let has_more = (page.len() as u64) < slot.backlog.main_queue_records();
        if has_more {
            page.truncate(page.len().div_ceil(2));
        }

        for (position, record) in page.into_iter().enumerate() {
            let Some(pace) = self.connectors.pace_of(index) else { return Ok(()) };
            let result = &waiting[position];
            if room == 0 || !pace.admits(now, result.deadline, LEAD_MAX) {
                return Ok(());
            }

            let has_expired = result.deadline <= now;
            let later = &waiting[position + 1..];
            let slot = &mut self.connectors.slots[index];
            if !has_expired && slot.waiting_topics.must_yield(result, later, pace.coming_turns(now)) {
                slot.backlog.remove(&record);
                record.delete(now, &address, &mut self.storage, &mut self.epochs);
                if let Some(envelope) = record.envelope {
                    let reason = DeadLetterReason::new(DeadLetterKind::Expired, YIELDED);
                    self.dead_letter_for(now, index, envelope, reason);
                }
                continue;
            }

            if record.envelope.as_ref().is_some_and(|it| self.connectors.would_leave_late(now, index, it)) {
                return Ok(());
            }
            self.move_to_outbox(now, index, &address, record);
            if !has_expired {
                self.connectors.slots[index].waiting_topics.on_turn_taken(result);
                room -= 1;
            }
        }

        if has_more {
            self.connectors.read_again_at(now);
        }
        Ok(())
    }
}

impl Connectors {
    /// Notes a result that enters the backlog, so that the earlier results of its topic can yield to it.
    pub(super) fn note_waiting_topic(&mut self, index: ConnectorIndex, arrival: u64, result: &Envelope) {
        if self.pace_of(index).is_some() {
            let slot = &mut self.slots[index];
            let result = slot.waiting_result(arrival, Some(result));
            slot.waiting_topics.on_stored(result);
        }
    }

    /// Whether a result must stay in the backlog, because a newer one may still need its turn.
    #[inline]
    pub(super) fn awaits_turn(&self, now: Instant, index: ConnectorIndex, result: &Envelope) -> bool {
        let Some(pace) = self.pace_of(index) else { return false };
        let deadline = self.slots[index].connector.as_ref().and_then(|egress| egress.deadline_of(result));
        deadline.is_some_and(|deadline| !pace.admits(now, deadline, LEAD_MIN))
    }

    /// Returns `None` unless the egress's results can expire, and its outbox has a `rate`.
    #[inline]
    pub(super) fn pace_of(&self, index: ConnectorIndex) -> Option<OutboxPace> {
        let slot = &self.slots[index];
        if !slot.has_expiring_backlog {
            return None;
        }

        let load = self.outbox_load(slot).filter(|load| load.spacing > Duration::MIN)?;
        let own = slot.connector.as_ref()?.unsent().min(load.queued);
        let time_of = |results: u64| Duration::from_ticks(results * load.spacing.as_ticks());
        Some(OutboxPace {
            spacing: load.spacing,
            paused_until: load.paused_until,
            own_queue: time_of(own),
            other_queue: time_of(load.queued - own),
        })
    }
}

impl ConnectorSlot {
    /// Describes a record of the backlog. Its `envelope` is `None` if it is damaged.
    fn waiting_result(&self, arrival: u64, envelope: Option<&Envelope>) -> WaitingResult {
        let Some((egress, envelope)) = self.connector.as_ref().zip(envelope) else {
            return WaitingResult { arrival, topic: None, deadline: Instant::MAX };
        };
        WaitingResult {
            arrival,
            topic: egress.published_topic_of(envelope).map(|topic| TopicHash::new(&topic)),
            deadline: egress.deadline_of(envelope).unwrap_or(Instant::MAX),
        }
    }
}

/// The turns that a `rate` has already assigned, as one egress of the outbox sees them.
pub(super) struct OutboxPace {
    spacing: Duration,
    paused_until: Instant,
    /// The time that the egress's own results in the outbox will take.
    own_queue: Duration,
    /// The time that the results of other egresses in a shared outbox will take.
    other_queue: Duration,
}

impl OutboxPace {
    fn next_turn(&self, now: Instant) -> Instant {
        now.max(self.paused_until) + self.own_queue + self.other_queue
    }

    fn coming_turns(&self, now: Instant) -> ComingTurns {
        // Turns come a little later than planned, and other egresses may queue as much again meanwhile.
        ComingTurns { first: self.next_turn(now) + LEAD_MIN + self.other_queue, spacing: self.spacing }
    }

    /// Whether a result may enter the outbox, which it does `lead` before its turn.
    fn admits(&self, now: Instant, deadline: Instant, lead: Duration) -> bool {
        // Other egresses may never let a shared outbox run empty, so their results do not count.
        let wait = self.next_turn(now) - now;
        if wait <= self.other_queue + lead {
            return true;
        }

        // An egress with ample time queues as the others do, and so keeps its share of the rate.
        let time_left = deadline.saturating_duration_since(now);
        self.other_queue > Duration::MIN && wait < time_left / AMPLE_WAITS
    }
}

const YIELDED: &str = "its topic has a newer result, and the `rate` cannot send all within `giveUpAfter` \
    (`give_up_after`)";

/// A result enters the outbox at least this long before its turn. Chosen: five commits on a slow card.
const LEAD_MIN: Duration = Duration::from_millis(250);
/// A refill also takes the further results whose turns come within this time, so that they share a commit.
/// Chosen: half of the shortest `giveUpAfter`.
const LEAD_MAX: Duration = Duration::from_millis(500);
/// A result has ample time if it could wait this many times as long as the outbox takes.
const AMPLE_WAITS: u32 = 4;
