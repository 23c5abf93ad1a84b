//! Distinguishes a queue that falls behind from one that catches up, by its lengths in the last minute and
//! by its [`PeakLength`].

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};

use super::peak::PeakLength;
use crate::admin::{QueueKind, QueueStatus};
use crate::backoff::ticks;

/// Tracks a queue's length over the last minute, to tell whether it is falling behind. A queue that empties
/// within seconds costs no allocation.
#[derive(Default, Debug)]
pub struct QueueTrend {
    current: Option<QueueHistory>,
    past: VecDeque<PeriodLengths>,
    /// The interval of a rate limit that lets items leave so rarely that a constant length says nothing.
    long_pause: Option<Duration>,
    /// When a slow transfer on the items' connection last made progress.
    transferred_at: Option<Instant>,
}

/// What is known about a queue since it was last empty.
#[derive(Clone, Copy, Debug)]
struct QueueHistory {
    began: Instant,
    /// When the queue last became longer.
    grown_at: Instant,
    period: PeriodLengths,
    peak: PeakLength,
    /// Until this time the queue is between two bursts, so it does not catch up by becoming shorter.
    next_burst_by: Instant,
}

#[derive(Clone, Copy, Debug)]
struct PeriodLengths {
    begin: Instant,
    shortest: u64,
    last: u64,
}

impl QueueTrend {
    /// Creates the trend of a queue whose rate limit lets one item leave per `interval`.
    pub fn with_rate(interval: std::time::Duration) -> Self {
        Self { long_pause: (interval >= LONG_PAUSE).then(|| ticks(interval)), ..Self::default() }
    }

    #[inline]
    pub fn observe(&mut self, now: Instant, length: u64) {
        if length == 0 {
            return self.forget();
        }
        let new = PeriodLengths { begin: now, shortest: length, last: length };
        let first = || QueueHistory {
            began: now,
            grown_at: now,
            period: new,
            peak: PeakLength::new(now, length),
            next_burst_by: now,
        };
        let QueueHistory { began, grown_at, period, peak, next_burst_by } =
            self.current.get_or_insert_with(first);
        if length > period.last {
            *grown_at = now;
        }
        if let Some(expected_by) = peak.observe(now, period.last, length)
            && now >= *began + BURST_TIME
        {
            *next_burst_by = expected_by.max(*next_burst_by);
        }
        if now < period.begin + PERIOD {
            period.shortest = period.shortest.min(length);
            period.last = length;
            return;
        }
        self.past.push_back(std::mem::replace(period, new));
        while self.past.get(1).is_some_and(|next| next.begin + LATE_AFTER <= now) {
            self.past.pop_front();
        }
    }

    /// Notes when a slow transfer on the items' connection last made progress. A queue that does not grow
    /// then counts as catching up, even if no item has left it for a minute.
    #[inline]
    pub fn observe_transfer(&mut self, at: Option<Instant>) {
        self.transferred_at = at;
    }

    /// Discards the history, so that the queue cannot count as behind for a minute after its next
    /// observation.
    #[inline]
    pub fn forget(&mut self) {
        self.current = None;
        self.past.clear();
    }

    /// Since when the queue has not been empty.
    pub fn began(&self) -> Option<Instant> {
        self.current.map(|backlog| backlog.began)
    }

    /// Whether the queue is falling behind: its oldest item, which arrived at `oldest`, has waited for a
    /// minute, and the queue has not become shorter, or grows from burst to burst.
    pub fn is_behind(&self, now: Instant, oldest: Instant) -> bool {
        let Some(QueueHistory { began, grown_at, period: current, peak, next_burst_by }) = self.current
        else {
            return false;
        };
        let from = began.max(oldest);
        if now < from + LATE_AFTER {
            return false;
        }
        if let Some(pause) = self.long_pause {
            let has_grown = peak.at() > began + BURST_TIME && now < peak.at() + pause + LATE_AFTER;
            return current.last > PACED_ITEMS_MAX && (has_grown || now < next_burst_by);
        }
        if now < next_burst_by {
            return true;
        }
        // Picks the earlier time with whose queue length to compare: a minute ago, but not within the first
        // half minute of the wait, in which a burst may still be arriving.
        let then = (now - LATE_AFTER).max(from + BURST_TIME);
        if grown_at <= then && self.transferred_at > Some(then) {
            return false;
        }
        let periods = self.past.iter().chain([&current]);
        let period = periods.take_while(|period| period.begin <= then).last().unwrap_or(&current);
        let length_then = if then < period.begin + PERIOD { period.shortest } else { period.last };
        current.last >= length_then
    }

    /// Returns the queue's entry for `fogfun status`. `oldest` is when its oldest item arrived, if it has
    /// one.
    pub fn status(
        &self,
        now: Instant,
        (kind, name): (QueueKind, &str),
        length: u64,
        oldest: Option<Instant>,
    ) -> QueueStatus {
        QueueStatus {
            kind,
            name: name.to_owned(),
            length,
            age_ms: oldest.map_or(0, |oldest| now.saturating_duration_since(oldest).as_millis()),
            is_behind: oldest.is_some_and(|oldest| self.is_behind(now, oldest)),
        }
    }
}

const LATE_AFTER: Duration = Duration::from_secs(60);
/// How long the items of one burst may take to arrive.
const BURST_TIME: Duration = Duration::from_secs(30);
/// From this interval of a rate limit on, only a growing queue is behind. With a shorter one, an item leaves
/// between any two lengths that are compared.
const LONG_PAUSE: std::time::Duration = std::time::Duration::from_secs(20);
/// This many items may wait for a slow rate limit without being behind, however they have arrived.
const PACED_ITEMS_MAX: u64 = 2;
/// A queue's length history has one entry per period of this length, with the shortest and the last length in
/// it.
const PERIOD: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes the length in every `step`th second up to `end`, and judges an item of the second 0.
    fn is_behind_at(end: u64, step: usize, length: fn(u64) -> u64) -> bool {
        let mut trend = QueueTrend::default();
        for second in (0..=end).step_by(step) {
            trend.observe(Instant::from_secs(second), length(second));
            assert!(trend.past.len() <= 13);
        }
        trend.is_behind(Instant::from_secs(end), Instant::MIN)
    }

    #[test]
    fn a_queue_that_grows_or_stands_is_behind_after_a_minute() {
        assert!(!is_behind_at(59, 1, |second| 1 + second));
        assert!(is_behind_at(60, 1, |second| 1 + second));
        assert!(is_behind_at(900, 1, |second| 1 + second));
        assert!(is_behind_at(60, 1, |_| 7));
        assert!(is_behind_at(900, 1_000, |_| 7), "nothing has happened since the first observation");
        assert!(is_behind_at(200, 1, |second| 500 + second / 20 - second % 4), "batches leave");
    }

    #[test]
    fn a_burst_that_drains_is_never_behind() {
        for end in 0..300 {
            assert!(!is_behind_at(end, 1, |second| (1 + 100 * second).min(2_000 - second)), "{end}");
            assert!(!is_behind_at(end, 20, |second| 100 - second / 20), "{end}");
        }
    }

    #[test]
    fn a_backlog_that_stops_draining_is_behind_a_minute_later() {
        assert!(!is_behind_at(150, 1, |second| 200 - second.min(100)));
        assert!(is_behind_at(160, 1, |second| 200 - second.min(100)));
    }

    #[test]
    fn a_transfer_on_a_slow_link_excuses_only_a_queue_that_does_not_grow() {
        let is_behind = |end: u64, transfer_end: u64, length: fn(u64) -> u64| {
            let mut trend = QueueTrend::default();
            for second in 0..=end {
                trend.observe(Instant::from_secs(second), length(second));
                trend.observe_transfer(Some(Instant::from_secs(second.min(transfer_end))));
            }
            trend.is_behind(Instant::from_secs(end), Instant::MIN)
        };

        assert!((0..300).all(|end| !is_behind(end, 300, |second| 1 + 100 * second.min(10))));
        assert!((0..380).all(|end| !is_behind(end, 400, |second| 3 - second / 127)));
        assert!(!is_behind(159, 100, |_| 2));
        assert!(is_behind(160, 100, |_| 2), "the link has carried nothing for a minute");
        assert!((60..300).all(|end| is_behind(end, 300, |second| 1 + second / 20)), "the queue grows");
        assert!(is_behind(200, 300, |second| 500 + second % 2), "as many arrive as leave");
    }

    #[test]
    fn a_queue_that_was_empty_begins_anew() {
        assert!(!is_behind_at(100, 1, |second| second.abs_diff(50)));
    }

    #[test]
    fn growing_bursts_are_behind_until_two_of_them_have_failed_to_come() {
        let length = |second: u64| 1_000 * (1 + second.min(400) / 200) - second;
        assert!(!is_behind_at(199, 1, length));
        assert!((200..800).all(|end| is_behind_at(end, 1, length)));
        assert!(!is_behind_at(800, 1, length));
    }

    #[test]
    fn one_burst_into_a_steady_queue_is_not_behind_while_it_drains() {
        let length = |second| if second < 600 { 500 - second % 2 } else { 5_000 - second };
        assert!(!is_behind_at(700, 1, length));
    }

    #[test]
    fn a_backlog_that_drains_in_spite_of_small_bursts_is_not_behind_between_them() {
        assert!(!is_behind_at(500, 1, |second| 1_000 + 100 * (second / 200) - second));
    }
}
