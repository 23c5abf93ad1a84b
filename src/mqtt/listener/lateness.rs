//! Measures how late the records for a connected client are. An absent client is not late.

use embassy_time::Instant;
use fogfun_core::admin::{QueueKind, QueueStatus};
use fogfun_core::watch::{Arrivals, Trend};

use super::context::quoted;
use super::queue::Queue;

/// Belongs to one connection, so the records of an absence count from the client's return.
#[derive(Debug, Default)]
pub(super) struct Lateness {
    arrivals: Arrivals,
    trend: Trend,
}

impl Lateness {
    #[inline]
    pub(super) fn observe(&mut self, now: Instant, queue: &Queue) {
        let numbers = queue.unfinished();
        self.arrivals.observe(now, numbers.end, numbers.is_empty());
        self.trend.observe(now, numbers.end.saturating_sub(numbers.start) + queue.unnumbered().len() as u64);
    }

    /// Returns `None` if no record waits.
    pub(super) fn status(&self, now: Instant, client_id: &str, queue: &Queue) -> Option<QueueStatus> {
        let numbered = self.arrivals.time_of(queue.unfinished().start);
        let oldest = numbered.into_iter().chain(queue.unnumbered().oldest_since()).min()?;
        let name = quoted(client_id);
        Some(self.trend.status(now, (QueueKind::Subscriber, &name), queue.records(), Some(oldest)))
    }
}
