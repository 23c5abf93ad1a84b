//! Measures how late a worker's mailboxes, timers and operations are.
//! `connectors::outflow` measures the same for results.
//!
//! Each kind has one trend for the whole worker, because a count for each function would slow every message.

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::admin::{QueueKind, QueueStatus};
use fogfun_core::state::base::BaseRead;
use fogfun_core::watch::Trend;

use super::{Notes, Worker};

#[derive(Default)]
pub(super) struct Lateness {
    messages: Trend,
    operations: Trend,
    /// Two trends show whether late timers are catching up: their number, which falls after a burst, and
    /// their delay, which falls for periodic timers.
    timer_count: Trend,
    timer_delay: Trend,
}

/// The length of each function's queue, and since when its oldest item waits.
#[derive(Default)]
struct ByFunction<'a>(BTreeMap<&'a str, (u64, Option<Instant>)>);

impl<B: BaseRead, N: Notes> Worker<B, N> {
    #[inline]
    pub(super) fn observe_lateness(&mut self, now: Instant) {
        self.lateness.messages.observe(now, self.instances.held().envelopes);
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
        let Lateness { messages, operations, timer_count, timer_delay } = &self.lateness;
        let mut mailboxes = ByFunction(functions.map(|name| (name, (0, None))).collect());
        for (_, instance) in self.instances.iter() {
            if let Some(since) = instance.mailbox.oldest_since() {
                // Messages from before a restart count as waiting since this start.
                let since = since.max(messages.began().unwrap_or(now));
                mailboxes.add(instance.address.function_type().as_str(), instance.mailbox.count(), since);
            }
        }
        let mut ready = ByFunction::default();
        for (address, count, since) in self.operations.ready() {
            ready.add(address.function_type().as_str(), count, since);
        }
        let due = self.overdue_since(now);
        let mut timers = timer_count.status(now, (QueueKind::Timers, ""), self.timers.count() as u64, due);
        timers.is_behind &= due.is_some_and(|due| timer_delay.is_behind(now, due));

        let mut queues = mailboxes.status(now, QueueKind::Mailboxes, messages);
        queues.push(timers);
        queues.extend(ready.status(now, QueueKind::Operations, operations));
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

impl<'a> ByFunction<'a> {
    fn add(&mut self, function_type: &'a str, count: u64, since: Instant) {
        let (length, oldest) = self.0.entry(function_type).or_default();
        *length += count;
        *oldest = Some(oldest.map_or(since, |oldest| oldest.min(since)));
    }

    fn status(self, now: Instant, kind: QueueKind, trend: &Trend) -> Vec<QueueStatus> {
        let status = |(name, (length, oldest))| trend.status(now, (kind, name), length, oldest);
        self.0.into_iter().map(status).collect()
    }
}
