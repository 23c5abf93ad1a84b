//! How long the coordinator waits between two cuts (ends of epochs), to spare flash storage.
//!
//! An SD card's wear depends on the number of syncs per day, not on the gaps between them. So if clients wait
//! for commits, a *budget* replaces the fixed pause between commits. It is a token bucket that gains one
//! token per pause, and holds one minute's worth of tokens:
//!
//! | the bucket is | the coordinator waits |
//! |---|---|
//! | at least half full | not at all |
//! | a quarter full, as under steady load | one pause |
//! | empty | two pauses |
//!
//! Invariant: in any span of time, there are at most as many epochs as with the fixed pause, plus one
//! bucket's worth of tokens.

use embassy_time::{Duration, Instant};
use fogfun_core::token_bucket::TokenBucket;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pacing {
    /// Each epoch ends at least the configured `pause` after the one before.
    Fixed,
    Budget,
}

#[derive(Debug)]
pub(super) struct CutPacer {
    pacing: Pacing,
    pause: Duration,
    bucket: TokenBucket,
}

impl CutPacer {
    pub(super) fn new(pacing: Pacing, pause: Duration) -> Self {
        Self { pacing, pause, bucket: TokenBucket::new(pause, BUCKET) }
    }

    pub(super) fn on_sync(&mut self, now: Instant) {
        self.bucket.take(now);
    }

    /// The earliest time at which the next epoch may end, if the last one ended at `last_cut`.
    pub(super) fn next_cut(&self, last_cut: Instant) -> Instant {
        if self.pacing == Pacing::Fixed {
            return last_cut + self.pause;
        }
        let missing_ms = self.bucket.full_at().saturating_duration_since(last_cut).min(BUCKET).as_millis();
        let half_ms = BUCKET.as_millis() / 2;
        let below_half_ms = missing_ms.saturating_sub(half_ms);
        last_cut + Duration::from_micros(2 * self.pause.as_micros() * below_half_ms / half_ms)
    }
}

/// The time in which the token bucket that paces commits refills from empty (chosen: enough for the burst of
/// a device that sends its stored readings).
const BUCKET: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_millis(40);
    const SYNC: Duration = Duration::from_millis(5);

    /// Cuts as soon as the pace allows, from `start` on for `span`. Returns the times of the cuts.
    fn cuts(pace: &mut CutPacer, start: Instant, span: Duration) -> Vec<Instant> {
        let mut cuts = Vec::new();
        let mut now = start;
        while now < start + span {
            cuts.push(now);
            pace.on_sync(now + SYNC);
            now = pace.next_cut(now).max(now + SYNC);
        }
        cuts
    }

    #[test]
    fn a_burst_of_five_hundred_records_waits_only_for_its_syncs() {
        let mut pace = CutPacer::new(Pacing::Budget, PAUSE);
        assert_eq!(cuts(&mut pace, Instant::MIN, SYNC * 500).len(), 500);
    }

    #[test]
    fn steady_load_causes_no_more_syncs_than_the_pause_and_one_bucket() {
        let hour = Duration::from_secs(3_600);
        let fixed = cuts(&mut CutPacer::new(Pacing::Fixed, PAUSE), Instant::MIN, hour).len();
        let with_budget = cuts(&mut CutPacer::new(Pacing::Budget, PAUSE), Instant::MIN, hour).len();
        assert_eq!(fixed, 90_000);
        assert!((fixed..=fixed + 1_500).contains(&with_budget), "{with_budget}");
    }

    #[test]
    fn the_budget_returns_after_a_rest() {
        let mut pace = CutPacer::new(Pacing::Budget, PAUSE);
        let last = *cuts(&mut pace, Instant::MIN, BUCKET * 10).last().unwrap();
        assert!(last + PAUSE / 2 < pace.next_cut(last));
        assert_eq!(cuts(&mut pace, last + BUCKET, SYNC * 500).len(), 500);
    }
}
