//! Counts the items that an ingress, an egress or the listener recently handled, and how many were refused.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};

use crate::admin::RefusalStatus;

#[derive(Default, Debug)]
pub struct RecentOutcomes {
    /// The newest is first.
    periods: VecDeque<PeriodCounts>,
    /// The reason of the last refusal.
    reason: String,
}

#[derive(Debug)]
struct PeriodCounts {
    begin: Instant,
    all: u64,
    refused: u64,
}

impl RecentOutcomes {
    /// Counts items, whether they are accepted or refused.
    #[inline]
    pub fn count(&mut self, now: Instant, items: u64) {
        if items > 0 {
            self.period(now).all += items;
        }
    }

    /// Counts refused items. The caller need not pass them to `count` too, because the reported total is
    /// raised to at least the number of refusals.
    pub fn refuse(&mut self, now: Instant, items: u64, reason: &str) {
        self.period(now).refused += items;
        reason.clone_into(&mut self.reason);
    }

    /// Sums up the last minute, and adds earlier minutes until there are enough items to compute a refusal
    /// rate.
    pub fn status(&self, now: Instant, name: &str) -> RefusalStatus {
        let mut status = RefusalStatus { name: name.to_owned(), ..RefusalStatus::default() };
        for period in &self.periods {
            let age = now.saturating_duration_since(period.begin);
            let has_enough = age >= WINDOW_MIN + PERIOD && status.all.max(status.refused) >= ITEMS_MIN;
            if has_enough || age >= WINDOW_MAX {
                break;
            }
            status.all += period.all;
            status.refused += period.refused;
        }
        status.all = status.all.max(status.refused);
        if status.refused > 0 {
            status.reason.clone_from(&self.reason);
        }
        status
    }

    #[inline]
    fn period(&mut self, now: Instant) -> &mut PeriodCounts {
        if self.periods.front().is_none_or(|period| now >= period.begin + PERIOD) {
            self.periods.truncate(PERIODS_MAX - 1);
            self.periods.push_front(PeriodCounts { begin: now, all: 0, refused: 0 });
        }
        &mut self.periods[0]
    }
}

const PERIOD: Duration = Duration::from_secs(15);
const WINDOW_MIN: Duration = Duration::from_secs(60);
/// The longest period over which a refusal rate is computed. Chosen: even a device that sends once a minute
/// can be refused at least ten times in it.
const WINDOW_MAX: Duration = Duration::from_secs(900);
const PERIODS_MAX: usize = 60;
/// The number of items that is enough to compute a refusal rate: twice the refusals that an alarm needs.
const ITEMS_MIN: u64 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Has an item in every `step`th second, refuses those before `fixed`, and returns the sums at `end`.
    fn sums(step: usize, fixed: u64, end: u64) -> [u64; 2] {
        let mut outcomes = RecentOutcomes::default();
        for second in (0..=end).step_by(step) {
            outcomes.count(Instant::from_secs(second), 1);
            if second < fixed {
                outcomes.refuse(Instant::from_secs(second), 1, "no");
            }
        }
        let status = outcomes.status(Instant::from_secs(end), "a/in");
        [status.refused, status.all]
    }

    #[test]
    fn a_busy_entrance_is_judged_by_its_last_minute() {
        assert_eq!(sums(1, 3_600, 3_599), [75, 75]);
        assert_eq!(sums(1, 3_600, 3_660), [0, 61]);
    }

    #[test]
    fn a_quiet_entrance_is_judged_by_a_quarter_of_an_hour() {
        assert_eq!(sums(60, 3_601, 3_600), [15, 15]);
        assert_eq!(sums(10_000, 1, 900), [0, 0]);
    }
}
