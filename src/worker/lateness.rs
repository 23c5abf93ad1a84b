//! Measures how late a worker's mailboxes, timers and operations are.
//! `connectors::outflow` measures the same for results.
//!
//! The mailboxes have a trend for each function. Timers and operations each have one for the whole worker.

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::admin::{QueueKind, QueueStatus};
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::TypeName;
use fogfun_core::watch::QueueTrend;

use super::instances::{Instances, SchedulingState};
use super::{InvocationMonitor, Worker};

#[derive(Default)]
pub(super) struct LatenessTracker {
    operations: QueueTrend,
    /// Two trends show whether late timers are catching up: their number, which falls after a burst, and
    /// their delay, which falls for periodic timers.
    timer_count: QueueTrend,
    timer_delay: QueueTrend,
}

/// The length of each function's queue, and since when its oldest item waits.
#[derive(Default)]
struct QueueStatsByFunction<'a>(BTreeMap<&'a TypeName, (u64, Instant)>);

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    #[inline]
    pub(super) fn observe_lateness(&mut self, now: Instant) {
        self.instances.observe_trends(now);
        self.lateness.operations.observe(now, self.operations.waiting_count() as u64);
        let due = self.overdue_since(now);
        self.lateness.timer_count.observe(now, due.map_or(0, |_| self.timers.count() as u64));
        self.lateness.timer_delay.observe(now, due.map_or(0, |due| (now - due).as_millis()));
    }

    /// Reports the length and the delay of the queues of messages, operations and timers. Each of `functions`
    /// gets an entry for its mailboxes, even if they are empty.
    pub(super) fn queue_status<'a>(
        &'a self,
        now: Instant,
        functions: impl Iterator<Item = &'a str>,
    ) -> Vec<QueueStatus> {
        let LatenessTracker { operations, timer_count, timer_delay } = &self.lateness;
        let due = self.overdue_since(now);
        let mut timers = timer_count.status(now, (QueueKind::Timers, ""), self.timers.count() as u64, due);
        timers.is_behind &= due.is_some_and(|due| timer_delay.is_behind(now, due));

        let empty = |name: &'a str| (name, QueueStatus { name: name.to_owned(), ..QueueStatus::default() });
        let mut mailboxes: BTreeMap<_, _> = functions.map(empty).collect();
        for (function_type, mut queue) in mailbox_status(now, &self.instances) {
            // Due timers refill these mailboxes, so only the timers show whether the function catches up.
            if self.overtaking.has_lane(function_type) {
                queue.is_behind &= timers.is_behind;
            }
            mailboxes.insert(function_type.as_str(), queue);
        }
        let mut queues: Vec<_> = mailboxes.into_values().chain([timers]).collect();

        let mut ready = QueueStatsByFunction::default();
        for (address, count, since) in self.operations.ready() {
            ready.add(address.function_type(), count, since);
        }
        for (name, (length, oldest)) in ready.0 {
            queues.push(operations.status(now, (QueueKind::Operations, name.as_str()), length, Some(oldest)));
        }
        queues
    }

    /// When the first timer was due, if it should have fired. A catch-up after a downtime and a move to Flink
    /// hold timers on purpose.
    #[inline]
    fn overdue_since(&self, now: Instant) -> Option<Instant> {
        let due_ms = self.timers.first_due_ms()?;
        let is_released = self.timers.released_until_ms(now).is_some_and(|until_ms| due_ms <= until_ms);
        (is_released && !self.holds_timers()).then(|| Instant::from_millis(due_ms))
    }
}

impl<'a> QueueStatsByFunction<'a> {
    fn add(&mut self, function_type: &'a TypeName, count: u64, since: Instant) {
        let (length, oldest) = self.0.entry(function_type).or_insert((0, since));
        *length += count;
        *oldest = since.min(*oldest);
    }
}

/// Describes the mailboxes of each function that has messages. An address that waits for a slow peer is left
/// out, because its function is not the cause.
fn mailbox_status(now: Instant, instances: &Instances) -> impl Iterator<Item = (&TypeName, QueueStatus)> {
    let mut mailboxes = QueueStatsByFunction::default();
    for (_, instance) in instances.iter() {
        if instance.status() != SchedulingState::WaitingForPeer
            && let Some(since) = instance.mailbox.oldest_since()
            && let count @ 1.. = instance.mailbox.waiting_count()
        {
            mailboxes.add(instance.address.function_type(), count, since);
        }
    }
    mailboxes.0.into_iter().filter_map(move |(name, (length, oldest))| {
        let trend = instances.trend_of(name)?;
        // Messages from before a restart count as waiting since this start.
        let oldest = oldest.max(trend.began().unwrap_or(now));
        Some((name, trend.status(now, (QueueKind::Mailboxes, name.as_str()), length, Some(oldest))))
    })
}
