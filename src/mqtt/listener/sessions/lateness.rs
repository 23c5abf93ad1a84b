//! Measures how long records wait for a connected subscriber, for `status`.
//!
//! A client does not count as slow while it is disconnected, or has been silent since its oldest record
//! arrived.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{QueueKind, QueueStatus};
use fogfun_core::watch::{ArrivalTimes, QueueTrend};

use super::queue::DeliveryQueue;
use crate::listener::context::quoted_excerpt;

/// Tracks how long records wait for a subscriber. It belongs to one connection, so records that were queued
/// while the client was offline count only from its reconnect.
#[derive(Debug, Default)]
pub(crate) struct DeliveryDelay {
    arrivals: ArrivalTimes,
    trend: QueueTrend,
}

impl DeliveryDelay {
    #[inline]
    pub(crate) fn observe(&mut self, now: Instant, queue: &DeliveryQueue) {
        let numbers = queue.unfinished();
        self.arrivals.observe(now, numbers.end, numbers.is_empty());
        self.trend.observe(now, numbers.end.saturating_sub(numbers.start) + queue.unnumbered().len() as u64);
    }

    /// Describes how far the client is behind, or returns `None` if no record waits. `alive_at` is when the
    /// client was last known to be alive.
    pub(crate) fn status(
        &self,
        now: Instant,
        client_id: &str,
        queue: &DeliveryQueue,
        alive_at: Instant,
    ) -> Option<QueueStatus> {
        let numbered = self.arrivals.time_of(queue.unfinished().start);
        let oldest = numbered.into_iter().chain(queue.unnumbered().oldest_since()).min()?;
        let name = quoted_excerpt(client_id);
        let mut status =
            self.trend.status(now, (QueueKind::Subscriber, &name), queue.records(), Some(oldest));
        status.is_behind &= alive_at > oldest + UNDER_WAY_MAX;
        Some(status)
    }
}

/// The longest transit time of a packet. A packet that arrives within this time after a record was
/// queued may have been sent before that record, so it does not prove that the client is still alive.
const UNDER_WAY_MAX: Duration = Duration::from_secs(10);
