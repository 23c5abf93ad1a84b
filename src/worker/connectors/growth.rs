//! Watches how fast a backlog fills its storage, so that `status` can warn before the worker pauses.

use embassy_time::Instant;

#[derive(Default, Debug)]
pub(super) struct Growth {
    /// When the backlog began to grow, and its bytes then.
    origin: Option<(Instant, u64)>,
    elapsed_ms: u64,
    bytes: u64,
    /// The backlog's largest size in bytes since it began to grow.
    peak: u64,
    bytes_max: u64,
}

impl Growth {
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
        (self.bytes * 100).checked_div(self.bytes_max)
    }

    /// The time until the backlog is full; `None` unless it has grown.
    pub(super) fn full_in_ms(&self) -> Option<u64> {
        let grown = self.bytes.checked_sub(self.origin?.1)?;
        self.bytes_max.saturating_sub(self.bytes).saturating_mul(self.elapsed_ms).checked_div(grown)
    }
}
