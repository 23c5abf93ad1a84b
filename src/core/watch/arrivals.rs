//! Remembers roughly when the items of a queue arrived, for queues whose items have no timestamp.
//!
//! An item is identified by its number in the order of arrival. Its reported age is too high by at most one
//! second or one eighth. So a queue that has not been empty for a year needs about 200 stored times.

use embassy_time::{Duration, Instant};

#[derive(Default, Debug)]
pub struct ArrivalTimes {
    marks: Vec<ArrivalMark>,
    count: u64,
}

/// A stored arrival time: the items from the number `first` up to the next `ArrivalMark` arrived at `at` or
/// later.
#[derive(Clone, Copy, Debug)]
struct ArrivalMark {
    at: Instant,
    first: u64,
}

impl ArrivalTimes {
    /// Notes that `count` items have arrived so far.
    #[inline]
    pub fn observe(&mut self, now: Instant, count: u64, is_empty: bool) {
        let before = std::mem::replace(&mut self.count, count);
        match self.marks.last() {
            _ if is_empty => self.marks.clear(),
            None => self.marks.push(ArrivalMark { at: now, first: 0 }),
            Some(last) if count > before && now >= last.at + SPACING => {
                self.marks.push(ArrivalMark { at: now, first: before });
                self.merge_one(now);
            }
            Some(_) => {}
        }
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns roughly when the item with this number arrived. `None` if the queue is empty.
    pub fn time_of(&self, number: u64) -> Option<Instant> {
        Some(self.marks.iter().rfind(|mark| mark.first <= number)?.at)
    }

    /// Thins out the stored arrival times: removes the oldest one whose two neighbours are at most an eighth
    /// of their age apart.
    fn merge_one(&mut self, now: Instant) {
        let is_close = |marks: &[ArrivalMark]| marks[2].at - marks[0].at <= (now - marks[2].at) / 8;
        if let Some(before) = self.marks.windows(3).position(is_close) {
            self.marks.remove(before + 1);
        }
    }
}

const SPACING: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_give_every_age_within_an_eighth() {
        let mut arrivals = ArrivalTimes::default();
        let end = 20_000;
        for second in 0..=end {
            arrivals.observe(Instant::from_secs(second), second + 1, false);
        }
        assert!(arrivals.marks.len() < 150, "{}", arrivals.marks.len());
        for number in 0..=end {
            let age = end - arrivals.time_of(number).unwrap().as_secs();
            let true_age = end - number;
            assert!((true_age..=true_age + true_age / 8).contains(&age), "{age} for {true_age}");
        }
    }

    #[test]
    fn an_empty_queue_has_no_times() {
        let mut arrivals = ArrivalTimes::default();
        arrivals.observe(Instant::from_secs(1), 5, false);
        arrivals.observe(Instant::from_secs(2), 5, true);
        assert_eq!(arrivals.time_of(4), None);
        arrivals.observe(Instant::from_secs(9), 6, false);
        assert_eq!(arrivals.time_of(5), Some(Instant::from_secs(9)));
    }
}
