//! Recognises a queue that falls behind in bursts, although it becomes shorter between them.
//!
//! ```text
//! length            │╲
//!           │╲      │  ╲
//!   │╲      │  ╲    │    ╲
//!   │  ╲    │    ╲──┘
//!   │    ╲──┘
//!   └─ gap ─┴─ behind, for two gaps after each higher peak ─▶
//! ```

use embassy_time::Instant;

/// A queue's greatest length. It is forgotten when as many items have left, because their work is done then.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeakLength {
    at: Instant,
    length: u64,
    /// The number of items that have left since the peak.
    departed: u64,
    shortest_since: u64,
}

impl PeakLength {
    pub(super) fn new(now: Instant, length: u64) -> Self {
        Self { at: now, length, departed: 0, shortest_since: length }
    }

    /// Notes a change of the queue's length. If a burst has raised the peak, returns the time by which the
    /// next burst is expected at the latest.
    #[inline]
    pub(super) fn observe(&mut self, now: Instant, before: u64, length: u64) -> Option<Instant> {
        if length > self.length {
            let last = std::mem::replace(self, Self::new(now, length));
            return last.has_receded().then(|| now + now.saturating_duration_since(last.at) * 2);
        }
        self.departed = self.departed.saturating_add(before.saturating_sub(length));
        self.shortest_since = self.shortest_since.min(length);
        if self.departed >= self.length {
            *self = Self::new(now, length);
        }
        None
    }

    pub(super) fn at(&self) -> Instant {
        self.at
    }

    /// Whether the queue became clearly shorter after the peak. Under a steady load it does not, because new
    /// items replace nearly all that leave.
    fn has_receded(&self) -> bool {
        self.length - self.shortest_since > self.departed / 4
    }
}
