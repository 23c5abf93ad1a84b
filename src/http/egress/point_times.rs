//! Assigns timestamps to points that have no time.
//!
//! A server keeps one point for each series and time, and VictoriaMetrics keeps only milliseconds. So each
//! point gets the clock's millisecond, or the one after the last point of its series if that is later.
//!
//! Invariant: the times of a series ascend, also across restarts and takeovers. `floor_ms`, the earliest time
//! that a point can get, never goes back. The commit of a point stores it, with the series that are ahead of
//! it. While the clock is behind the floor, the floor advances at half speed until the clock has caught up.
//!
//! The floor goes back only if a trusted clock is more than an hour behind it. Then the earlier clock was
//! wrong, and following it would misdate every later point.

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::connector::io::{ClockSyncStatus, WallClock};
use fogfun_core::state::value::encode;
use minicbor::{Decode, Encode};

#[derive(Debug)]
pub(super) struct TimestampAllocator {
    clock: Option<WallClock>,
    /// The earliest time that a point can get, in Unix milliseconds, and when it was last set.
    floor_ms: u64,
    floor_at: Instant,
    /// The last timestamp of each series that got a point in this epoch, or whose timestamp is ahead of
    /// `floor_ms`.
    last_ms: BTreeMap<u64, u64>,
    is_changed: bool,
}

#[derive(Encode, Decode)]
struct StoredTimes {
    #[n(0)]
    floor_ms: u64,
    /// The hash and the last timestamp of each series whose last timestamp is later than `floor_ms`.
    #[n(1)]
    ahead: Vec<(u64, u64)>,
}

impl TimestampAllocator {
    pub(super) fn new(now: Instant, stored: Option<&[u8]>) -> Self {
        let stored = stored.and_then(|bytes| minicbor::decode::<StoredTimes>(bytes).ok());
        Self {
            clock: None,
            floor_ms: stored.as_ref().map_or(0, |stored| stored.floor_ms.saturating_add(1)),
            floor_at: now,
            last_ms: stored.into_iter().flat_map(|stored| stored.ahead).collect(),
            is_changed: false,
        }
    }

    pub(super) fn handle_clock(&mut self, clock: WallClock) {
        if clock.source != ClockSyncStatus::Guess
            && self.floor_ms > clock.unix_ms.saturating_add(BEHIND_MS_MAX)
        {
            self.floor_ms = clock.unix_ms;
            self.floor_at = clock.at;
            self.last_ms.clear();
        }
        self.clock = Some(clock);
    }

    pub(super) fn has_clock(&self) -> bool {
        self.clock.is_some()
    }

    /// Returns the time for a point of this series, in Unix milliseconds; `None` until the wall-clock time is
    /// known.
    pub(super) fn next(&mut self, now: Instant, series: u64) -> Option<u64> {
        let clock = self.clock?;
        let clock_ms = clock.unix_ms + now.saturating_duration_since(clock.at).as_millis();
        let crept_ms = self.floor_ms + now.saturating_duration_since(self.floor_at).as_millis() / 2;
        if clock_ms.max(crept_ms) > self.floor_ms {
            self.floor_ms = clock_ms.max(crept_ms);
            self.floor_at = now;
        }
        self.is_changed = true;
        let floor_ms = self.floor_ms;
        Some(
            *self
                .last_ms
                .entry(series)
                .and_modify(|last| *last = floor_ms.max(*last + 1))
                .or_insert(floor_ms),
        )
    }

    /// Ends the current epoch (commit batch). If a point got a time in it, returns a closure that writes the
    /// value to store.
    pub(super) fn cut(&mut self) -> Option<impl FnOnce(&mut Vec<u8>)> {
        if !std::mem::take(&mut self.is_changed) {
            return None;
        }
        let floor_ms = self.floor_ms;
        self.last_ms.retain(|_, last| floor_ms <= *last);
        let ahead = self.last_ms.iter().map(|(series, last)| (*series, *last));
        let stored = StoredTimes { floor_ms, ahead: ahead.filter(|(_, last)| floor_ms < *last).collect() };
        Some(move |out: &mut Vec<u8>| encode(&stored, out))
    }
}

/// How far a trusted wall clock may be behind `floor_ms`, the earliest time for a point, before it resets
/// that, in milliseconds. Chosen: far more than the boards of a cluster differ.
const BEHIND_MS_MAX: u64 = 3_600_000;

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_767_268_800_000;

    fn started(stored: Option<&[u8]>, unix_ms: u64, source: ClockSyncStatus) -> TimestampAllocator {
        let mut times = TimestampAllocator::new(Instant::MIN, stored);
        times.handle_clock(WallClock { at: Instant::MIN, unix_ms, source });
        times
    }

    /// The stored value after three points of the series 1 and one of the series 2, all at noon.
    fn stored_after_burst() -> Vec<u8> {
        let mut times = started(None, NOON, ClockSyncStatus::Host);
        let given = [1, 1, 2, 1].map(|series| times.next(Instant::MIN, series).unwrap() - NOON);
        assert_eq!(given, [0, 1, 0, 2]);
        let mut stored = Vec::new();
        times.cut().unwrap()(&mut stored);
        assert!(times.cut().is_none());
        stored
    }

    #[test]
    fn the_stored_times_have_their_golden_bytes() {
        assert_eq!(hex::encode(stored_after_burst()), "821b0000019b796dd6008182011b0000019b796dd602");
    }

    #[test]
    fn a_leader_with_a_slower_clock_repeats_no_time() {
        let mut times = started(Some(&stored_after_burst()), NOON - 10_000, ClockSyncStatus::Synchronised);
        assert_eq!([1, 2].map(|series| times.next(Instant::MIN, series)), [Some(NOON + 3), Some(NOON + 1)]);
        assert_eq!(times.next(Instant::from_secs(4), 2), Some(NOON + 2_001), "half speed");
        assert_eq!(times.next(Instant::from_secs(30), 2), Some(NOON + 20_000), "the clock has caught up");
    }

    #[test]
    fn only_a_trusted_clock_takes_the_times_far_back() {
        let yesterday = NOON - 86_400_000;
        let first = |source| started(Some(&stored_after_burst()), yesterday, source).next(Instant::MIN, 1);
        assert_eq!(first(ClockSyncStatus::Guess), Some(NOON + 3));
        assert_eq!(first(ClockSyncStatus::Synchronised), Some(yesterday));
    }
}
