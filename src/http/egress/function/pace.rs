//! Spaces the calls of a batched function on a board with late commits.
//!
//! Such a function usually writes to a database on the same card, where each call costs a sync. So every call
//! takes a token, from a bucket like that of the late commits. Without a token, the readings gather until the
//! oldest one is due. Its time counts from its sending, so its waits for the commit and for the call do not
//! add up.

use embassy_time::{Duration, Instant};
use fogfun_core::token_bucket::TokenBucket;

pub(super) struct CallPacer {
    bucket: TokenBucket,
    /// When the most urgent committed record that waits for a call is due.
    due: Instant,
}

impl CallPacer {
    /// With a `late` of zero, the bucket always has a token.
    pub(super) fn new(late: Duration) -> Self {
        Self { bucket: TokenBucket::for_late_writes(late), due: Instant::MAX }
    }

    /// The earliest time for a call that is not full.
    pub(super) fn next_call(&self) -> Instant {
        self.due.min(self.bucket.next_token())
    }

    /// Lets the next call wait until `due` at most.
    pub(super) fn call_by(&mut self, due: Instant) {
        self.due = self.due.min(due);
    }

    pub(super) fn on_call(&mut self, now: Instant, records_left: usize) {
        self.bucket.take(now);
        if records_left == 0 {
            self.due = Instant::MAX;
        }
    }
}
