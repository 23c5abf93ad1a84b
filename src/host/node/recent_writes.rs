//! Counts what the store has written recently, so that its write rate shows a change even after weeks.

use std::time::{Duration, Instant};

use fogfun_core::admin::status::WriteCount;

/// The shortest period that is reported, once the store has been open that long. Chosen: a fold or a short
/// backlog hardly raises the rate of an hour.
const PERIOD_MIN: Duration = Duration::from_secs(3_600);

/// Two earlier readings of the store's counters. They are at least [`PERIOD_MIN`] apart, or both are the
/// reading at the start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecentWrites {
    older: CounterReading,
    newer: CounterReading,
}

/// The store's counters since its start, at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CounterReading {
    pub(crate) at: Instant,
    pub(crate) bytes_written: u64,
    pub(crate) syncs: u64,
}

impl RecentWrites {
    pub(crate) fn new(opened: Instant) -> Self {
        let start = CounterReading { at: opened, bytes_written: 0, syncs: 0 };
        Self { older: start, newer: start }
    }

    /// Keeps the reading if one is due, and returns the writes since the older one. That is a period of one
    /// to two hours if readings come regularly, and can be longer on an idle store.
    pub(crate) fn count(&mut self, now: CounterReading) -> WriteCount {
        if now.at >= self.newer.at + PERIOD_MIN {
            self.older = self.newer;
            self.newer = now;
        }

        let period = now.at.saturating_duration_since(self.older.at);
        WriteCount {
            bytes_written: now.bytes_written.saturating_sub(self.older.bytes_written),
            syncs: now.syncs.saturating_sub(self.older.syncs),
            counted_ms: u64::try_from(period.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const WEEK_MINUTES: u32 = 7 * 24 * 60;

    struct Store {
        recent: RecentWrites,
        now: CounterReading,
    }

    impl Store {
        fn open() -> Self {
            let at = Instant::now();
            Self { recent: RecentWrites::new(at), now: CounterReading { at, bytes_written: 0, syncs: 0 } }
        }

        fn write(&mut self, minutes: u32, bytes_a_minute: u64) {
            for _ in 0..minutes {
                self.now.at += MINUTE;
                self.now.bytes_written += bytes_a_minute;
                self.now.syncs += 1;
                self.recent.count(self.now);
            }
        }

        fn idle(&mut self, minutes: u32) {
            self.now.at += minutes * MINUTE;
        }

        fn bytes_a_minute(&mut self) -> u64 {
            let count = self.recent.count(self.now);
            count.bytes_written / (count.counted_ms / 60_000)
        }
    }

    #[test]
    fn the_period_is_the_running_time_at_first_and_then_one_to_two_hours() {
        let mut store = Store::open();
        for minutes in 1..=600 {
            store.write(1, 7);

            let counted = if minutes < 120 { minutes } else { 60 + minutes % 60 };
            let expected =
                WriteCount { bytes_written: 7 * counted, syncs: counted, counted_ms: 60_000 * counted };
            assert_eq!(store.recent.count(store.now), expected);
        }
    }

    #[test]
    fn a_loop_after_a_week_shows_its_whole_rate_within_two_hours() {
        let mut store = Store::open();
        store.write(WEEK_MINUTES + 1, 1);
        store.write(119, 1_000);
        assert_eq!(store.bytes_a_minute(), 1_000);
    }

    #[test]
    fn a_loop_on_a_store_that_was_idle_shows_its_whole_rate_after_an_hour() {
        let mut store = Store::open();
        store.idle(WEEK_MINUTES);
        store.write(61, 1_000);
        assert_eq!(store.bytes_a_minute(), 1_000);
    }

    #[test]
    fn the_rate_falls_after_a_loop_has_ended_even_if_nothing_else_writes() {
        let mut store = Store::open();
        store.write(WEEK_MINUTES + 30, 1_000);
        store.idle(90);
        assert_eq!(store.bytes_a_minute(), 250);
    }
}
