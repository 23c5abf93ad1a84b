//! Measures how many records wait in Kafka, and whether the ingress catches up with them.
//!
//! Each fetch reports the end of a partition. But the ingress does not fetch while the worker has no room, or
//! is busy with the last fetch, which can take minutes. It then queries the ends every few seconds.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{QueueKind, QueueStatus};
use fogfun_core::watch::{ArrivalTimes, QueueTrend};

use super::partition::Partition;

/// Watches the records that the ingress may read as one queue. Their ages count from when the ingress learnt
/// of them, because their timestamps may come from any clock.
#[derive(Default)]
pub(super) struct LagMonitor {
    unread: u64,
    arrivals: ArrivalTimes,
    trend: QueueTrend,
}

impl LagMonitor {
    pub(super) fn observe<'a>(&mut self, now: Instant, partitions: impl Iterator<Item = &'a Partition>) {
        let mut unread = 0_u64;
        let mut measured = 0_u64;
        for partition in partitions.filter(|it| it.is_readable() && it.unread() > 0) {
            unread = unread.saturating_add(partition.unread());
            measured = measured.saturating_add(partition.unread_when_measured);
        }
        let arrived = unread.saturating_sub(self.unread);
        self.unread = unread;
        self.arrivals.observe(now, self.arrivals.count().saturating_add(arrived), unread == 0);
        // Between two measurements every backlog seems to shrink, so the trend gets the measured lengths.
        self.trend.observe(now, measured);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unread == 0
    }

    pub(super) fn status(&self, now: Instant, name: &str) -> QueueStatus {
        let oldest = self.arrivals.time_of(self.arrivals.count().saturating_sub(self.unread));
        self.trend.status(now, (QueueKind::Kafka, name), self.unread, oldest)
    }
}

/// How often the partitions' ends are queried while the ingress does not fetch.
pub(super) const MEASURE_EVERY: Duration = Duration::from_secs(5);
