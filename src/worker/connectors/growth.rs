//! Watches how fast the backlogs fill their storage, so that `status` can warn before the worker pauses.

use embassy_time::Instant;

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

/// The lowest size of a backlog since it could last not drain. Growth above it shows that a connected peer is
/// too slow.
#[derive(Default, Debug)]
pub(super) struct LowWaterMark(u64);

/// The size of a backlog, or of those of an order group.
#[derive(Clone, Copy)]
pub(super) struct BacklogSize {
    pub(super) bytes: u64,
    pub(super) can_drain: bool,
}

impl LowWaterMark {
    /// Returns by how many bytes the backlog has grown while it could drain.
    pub(super) fn observe(&mut self, level: BacklogSize) -> u64 {
        self.0 = if level.can_drain { self.0.min(level.bytes) } else { level.bytes };
        level.bytes - self.0
    }
}
