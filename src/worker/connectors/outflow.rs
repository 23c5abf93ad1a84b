//! Watches whether the results that wait at an egress leave it, and how late they are.
//!
//! This needs only counts, so it works for every kind of egress and every cause of delay.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{QueueKind, QueueStatus};
use fogfun_core::watch::{ArrivalTimes, QueueTrend};

#[derive(Default)]
pub(super) struct OutflowMonitor {
    last: EgressCounts,
    /// Whether the results of the first observation all still wait. `None` before that observation.
    is_unmoved_since_start: Option<bool>,
    /// Since when results have been waiting without any being delivered.
    unmoved_since: Option<Instant>,
    arrivals: ArrivalTimes,
    trend: QueueTrend,
}

/// The results of one egress at one moment.
#[derive(Default, Clone, Copy)]
pub(super) struct EgressCounts {
    /// The number of results that have entered the outbox since the start.
    pub(super) entered: u64,
    pub(super) in_outbox: u64,
    pub(super) in_backlog: u64,
    /// How many items in the outbox are questions (requests whose answer a function awaits) that the server
    /// is working on. They do not count as waiting.
    pub(super) at_peer: u64,
}

impl EgressCounts {
    fn all(self) -> u64 {
        self.in_outbox + self.in_backlog
    }

    fn waiting(self) -> u64 {
        self.all().saturating_sub(self.at_peer)
    }
}

impl OutflowMonitor {
    pub(super) fn with_rate(interval: std::time::Duration) -> Self {
        Self { trend: QueueTrend::with_rate(interval), ..Self::default() }
    }

    /// Returns how many results have left since the last observation.
    pub(super) fn observe(&mut self, now: Instant, counts: EgressCounts) -> u64 {
        let last = std::mem::replace(&mut self.last, counts);
        let left = (last.in_outbox + (counts.entered - last.entered)).saturating_sub(counts.in_outbox);
        if counts.all() == 0 {
            self.unmoved_since = None;
        } else if left > 0 || self.unmoved_since.is_none() {
            self.unmoved_since = Some(now);
        }
        *self.is_unmoved_since_start.get_or_insert(true) &= counts.all() > 0 && left == 0;

        let arrived = (counts.all() + left).saturating_sub(last.all());
        self.arrivals.observe(now, self.arrivals.count() + arrived, counts.all() == 0);
        self.trend.observe(now, counts.waiting());
        left
    }

    pub(super) fn observe_transfer(&mut self, at: Option<Instant>) {
        self.trend.observe_transfer(at);
    }

    /// Reports how many results wait at the egress, and since when. `since_oldest` counts the results since
    /// the oldest one in the outbox; it gives a higher age if later results have overtaken that one.
    pub(super) fn status(&self, now: Instant, queue: (QueueKind, &str), since_oldest: u64) -> QueueStatus {
        let waiting = self.last.waiting();
        let number = self.arrivals.count().saturating_sub(waiting.max(since_oldest + self.last.in_backlog));
        let oldest = if waiting > 0 { self.arrivals.time_of(number) } else { None };
        self.trend.status(now, queue, waiting, oldest)
    }

    /// Handles a reconnect. After a long outage, the measurement of the delay restarts. After a short one it
    /// continues, so that a flapping connection cannot hide a delay.
    pub(super) fn on_peer_back(&mut self, now: Instant, away_since: Instant) {
        if now >= away_since + LONG_OUTAGE {
            self.restart_measurement(now);
        }
    }

    /// Forgets the delay so far, because its cause is over.
    pub(super) fn restart_measurement(&mut self, now: Instant) {
        self.unmoved_since = self.unmoved_since.and(Some(now));
        self.trend.forget();
    }

    pub(super) fn unmoved_since(&self) -> Option<Instant> {
        self.unmoved_since
    }

    pub(super) fn is_unmoved_since_start(&self) -> bool {
        self.is_unmoved_since_start == Some(true)
    }
}

/// After an outage of this length, the measurement of an egress's delay restarts, because `status` reports
/// such an outage separately.
const LONG_OUTAGE: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes the counts at `second`, and returns the second since which nothing has moved.
    fn observe(
        outflow: &mut OutflowMonitor,
        second: u64,
        [entered, in_outbox, in_backlog]: [u64; 3],
    ) -> Option<u64> {
        outflow
            .observe(Instant::from_secs(second), EgressCounts { entered, in_outbox, in_backlog, at_peer: 0 });
        outflow.unmoved_since().map(|since| since.as_secs())
    }

    #[test]
    fn only_a_result_that_leaves_counts_as_movement() {
        let mut outflow = OutflowMonitor::default();
        assert_eq!(observe(&mut outflow, 1, [0, 0, 0]), None);
        assert_eq!(observe(&mut outflow, 2, [1, 1, 0]), Some(2));
        assert_eq!(observe(&mut outflow, 3, [5, 5, 9]), Some(2));
        assert_eq!(observe(&mut outflow, 4, [8, 7, 6]), Some(4), "one has left while the outbox grew");
        assert_eq!(observe(&mut outflow, 5, [14, 0, 0]), None);
    }

    #[test]
    fn a_backlog_waits_even_if_the_outbox_is_empty() {
        assert_eq!(observe(&mut OutflowMonitor::default(), 1, [0, 0, 3]), Some(1));
    }

    #[test]
    fn only_a_long_outage_excuses_the_wait() {
        let mut outflow = OutflowMonitor::default();
        observe(&mut outflow, 1, [1, 1, 0]);
        outflow.on_peer_back(Instant::from_secs(20), Instant::from_secs(19));
        assert_eq!(observe(&mut outflow, 20, [1, 1, 0]), Some(1));
        outflow.on_peer_back(Instant::from_secs(90), Instant::from_secs(30));
        assert_eq!(observe(&mut outflow, 90, [1, 1, 0]), Some(90));
    }
}
