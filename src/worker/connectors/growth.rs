//! Watches how the waiting results grow: whether they outrun a connected peer, and how fast the backlogs fill
//! their storage, so that `status` can warn before the worker pauses.

use std::ops::Range;

use embassy_time::{Duration, Instant};

#[derive(Default, Debug)]
pub(super) struct BacklogGrowth {
    /// When the backlogs began to grow, and their bytes then.
    origin: Option<(Instant, u64)>,
    elapsed_ms: u64,
    bytes: u64,
    /// The backlogs' largest size in bytes since they began to grow.
    peak: u64,
    bytes_max: u64,
}

impl BacklogGrowth {
    pub(super) fn observe(&mut self, now: Instant, bytes: u64, bytes_max: u64) {
        // Ignore small decreases, because even a growing backlog sends a page now and then.
        if bytes < self.peak - self.peak / 16 {
            *self = Self::default();
        }
        let (since, _) = *self.origin.get_or_insert((now, bytes));
        self.elapsed_ms = now.saturating_duration_since(since).as_millis();
        self.bytes = bytes;
        self.peak = self.peak.max(bytes);
        self.bytes_max = bytes_max;
    }

    pub(super) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    pub(super) fn percent(&self) -> Option<u64> {
        self.percent_of(self.bytes)
    }

    pub(super) fn percent_of(&self, bytes: u64) -> Option<u64> {
        (bytes * 100).checked_div(self.bytes_max)
    }

    /// The time until the storage is full; `None` unless the backlogs have grown.
    pub(super) fn full_in_ms(&self) -> Option<u64> {
        let grown = self.bytes.checked_sub(self.origin?.1)?;
        self.bytes_max.saturating_sub(self.bytes).saturating_mul(self.elapsed_ms).checked_div(grown)
    }
}

/// Decides whether an egress is [outrun](super::outrun).
///
/// Growth counts from the lowest size since the results could last not drain, so that the backlog of an
/// outage holds nothing back. An egress is outrun before its outbox is full, and has caught up long before
/// that is empty. So the results of work that waits need not pass through storage, and the peer stays busy.
#[derive(Default, Debug)]
pub(super) struct OutrunDetector {
    lowest_bytes: u64,
    since: Option<Instant>,
    /// The last period in which the egress was outrun.
    previous: Option<Range<Instant>>,
}

/// The results in an egress's outbox and backlog.
#[derive(Clone, Copy)]
pub(super) struct WaitingResults {
    pub(super) bytes: u64,
    pub(super) outbox_bytes_max: u64,
    pub(super) can_drain: bool,
}

impl OutrunDetector {
    pub(super) fn observe(&mut self, now: Instant, waiting: WaitingResults) {
        let WaitingResults { bytes, outbox_bytes_max, can_drain } = waiting;
        self.lowest_bytes = if can_drain { self.lowest_bytes.min(bytes) } else { bytes };

        let grown = bytes - self.lowest_bytes;
        if grown > outbox_bytes_max / 4 * 3 {
            let continued = self.previous.take().filter(|period| now < period.end + REFILL_TIME);
            self.since.get_or_insert(continued.map_or(now, |period| period.start));
        } else if grown <= outbox_bytes_max / 2
            && let Some(since) = self.since.take()
        {
            self.previous = Some(since..now);
        }
    }

    /// Since when the egress is outrun.
    pub(super) fn since(&self) -> Option<Instant> {
        self.since
    }
}

/// Work that has waited for an egress soon outruns it again. Within this time, that continues the same
/// period, so that `status` keeps naming the egress. Chosen: Kafka needs a fetch or two.
const REFILL_TIME: Duration = Duration::from_secs(2);
