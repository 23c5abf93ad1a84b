//! A token bucket, which paces what wears flash storage: commits, and the calls of a batched function.

use embassy_time::{Duration, Instant};

/// A token bucket that gains one token per period. Taking a token from the empty bucket leaves no debt, so
/// there is a token at most one period after the last one was taken.
#[derive(Debug)]
pub struct TokenBucket {
    period: Duration,
    fill_time: Duration,
    full_at: Instant,
}

impl TokenBucket {
    /// Creates a full bucket, which refills from empty in `fill_time`.
    pub fn new(period: Duration, fill_time: Duration) -> Self {
        Self { period, fill_time, full_at: Instant::MIN }
    }

    /// Creates the bucket for writes that may be up to `late` late, which is the board's `epoch_late_ms`.
    pub fn for_late_writes(late: Duration) -> Self {
        Self::new(late, late * BURST_WRITES)
    }

    pub fn take(&mut self, now: Instant) {
        self.full_at = (self.full_at.max(now) + self.period).min(now + self.fill_time);
    }

    /// From when on the bucket has a token.
    pub fn next_token(&self) -> Instant {
        (self.full_at + self.period).checked_sub(self.fill_time).unwrap_or(Instant::MIN)
    }

    /// When the bucket will be full again if no token is taken.
    pub fn full_at(&self) -> Instant {
        self.full_at
    }
}

/// After an idle period, this many writes happen at once although they could be late (chosen: enough for a
/// smart-home scene that switches all devices).
const BURST_WRITES: u32 = 30;
