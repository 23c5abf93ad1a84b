//! The demo's accounting, which checks that every event was counted exactly once and in order.
//!
//! A function publishes its statistics and its count after every reading. The records of one fridge must
//! therefore count 1, 2, 3 …, and the n-th must carry the n-th temperature and the mean of the first n.
//! Records are deduplicated only with QoS 1, which allows duplicates: these are recognised by message id and
//! counted separately.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::fridge::Statistics;

/// The number of message ids kept to recognise QoS 1 duplicates; more than the node has in flight.
const MESSAGE_IDS_MAX: usize = 10_000;
/// Allows for rounding: the functions compute their means in a different order of operations.
const TOLERANCE: f64 = 1e-6;

#[derive(Debug, Default)]
pub(super) struct EventAccounting {
    fridges: BTreeMap<String, FridgeAccount>,
    repeats: DuplicateFilter,
    pub(super) totals: EventTotals,
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct EventTotals {
    pub(super) sent: u64,
    pub(super) counted: u64,
    /// The number of results that are missing from a fridge's sequence 1, 2, 3 … and never arrived later.
    pub(super) lost: u64,
    /// The number of results that repeated a count in a fridge's sequence 1, 2, 3 ….
    pub(super) doubled: u64,
    /// The number of results that arrived after a result of the same fridge with a higher count.
    pub(super) out_of_order: u64,
    /// Records with a wrong temperature or mean, and alarms out of sequence.
    pub(super) wrong: u64,
    /// Duplicates that QoS 1 allows, recognised by their message id.
    pub(super) repeated: u64,
    pub(super) alarms: u64,
}

#[derive(Debug, Default, Clone)]
pub(super) struct FridgeAccount {
    /// Readings whose result has not arrived, oldest first.
    waiting: VecDeque<f64>,
    missing: BTreeSet<u64>,
    sum: f64,
    pub(super) statistics: Statistics,
    /// The sequence number of the fridge's last alarm.
    pub(super) alarms: u64,
    /// Whether the last alarm is still active.
    pub(super) is_alarmed: bool,
}

#[derive(Debug, Default)]
struct DuplicateFilter {
    order: VecDeque<String>,
    known: BTreeSet<String>,
}

impl EventAccounting {
    pub(super) fn on_sent(&mut self, fridge: &str, celsius: f64) {
        self.totals.sent += 1;
        let account = self.fridges.entry(fridge.to_owned()).or_default();
        account.waiting.push_back(celsius);
    }

    /// Checks a published record. `message_id` is given only if the QoS allows duplicates.
    pub(super) fn on_record(&mut self, topic: &str, payload: &[u8], message_id: Option<&str>) {
        if message_id.is_some_and(|id| self.repeats.is_repeat(id)) {
            self.totals.repeated += 1;
            return;
        }
        let mut levels = topic.split('/').skip(1);
        let (Some(fridge), Some(kind)) = (levels.next(), levels.next()) else {
            self.totals.wrong += 1;
            return;
        };
        let account = self.fridges.entry(fridge.to_owned()).or_default();
        match kind {
            "statistics" => match serde_json::from_slice(payload) {
                Ok(statistics) => account.on_statistics(statistics, &mut self.totals),
                Err(_) => self.totals.wrong += 1,
            },
            _ => account.on_alarm(payload, &mut self.totals),
        }
    }

    pub(super) fn account(&self, fridge: &str) -> Option<&FridgeAccount> {
        self.fridges.get(fridge)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.totals.sent <= self.totals.counted
    }
}

impl EventTotals {
    pub(super) fn is_balanced(&self) -> bool {
        let faults = [self.lost, self.doubled, self.out_of_order, self.wrong];
        self.sent > 0 && self.sent == self.counted && faults == [0; 4]
    }
}

impl FridgeAccount {
    fn on_statistics(&mut self, statistics: Statistics, totals: &mut EventTotals) {
        let number = statistics.count;
        let known = self.statistics.count;
        // A count that is not the newest either fills a gap or is a duplicate.
        if number <= known {
            if self.missing.remove(&number) {
                totals.lost -= 1;
                totals.out_of_order += 1;
                totals.counted += 1;
            } else {
                totals.doubled += 1;
            }
            return;
        }

        for skipped in known + 1..number {
            self.missing.insert(skipped);
            totals.lost += 1;
            self.sum += self.waiting.pop_front().unwrap_or_default();
        }

        totals.counted += 1;
        let is_as_sent = match self.waiting.pop_front() {
            None => false,
            Some(sent) => {
                self.sum += sent;
                let mean = self.sum / number as f64;
                (statistics.last - sent).abs() < TOLERANCE && (statistics.mean - mean).abs() < TOLERANCE
            }
        };
        if !is_as_sent {
            totals.wrong += 1;
        }

        self.statistics = statistics;
    }

    /// Checks the sequence "alarm 1", "all clear 1", "alarm 2" and so on.
    fn on_alarm(&mut self, payload: &[u8], totals: &mut EventTotals) {
        let text = String::from_utf8_lossy(payload);
        let head = text.split(':').next().unwrap_or_default();
        let turn = if self.is_alarmed {
            format!("all clear {}", self.alarms)
        } else {
            format!("alarm {}", self.alarms + 1)
        };
        if head != turn {
            totals.wrong += 1;
            return;
        }
        if !self.is_alarmed {
            self.alarms += 1;
            totals.alarms += 1;
        }
        self.is_alarmed = !self.is_alarmed;
    }
}

impl DuplicateFilter {
    fn is_repeat(&mut self, message_id: &str) -> bool {
        if !self.known.insert(message_id.to_owned()) {
            return true;
        }
        self.order.push_back(message_id.to_owned());
        if self.order.len() > MESSAGE_IDS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the totals after `sent` readings (1.0, 2.0, …) and results with the counts `numbers`.
    fn totals_of(sent: u64, numbers: &[u64]) -> EventTotals {
        let mut books = EventAccounting::default();
        for number in 1..=sent {
            books.on_sent("a", number as f64);
        }
        for number in numbers {
            books.on_record("fridge/a/statistics", &record(*number, *number as f64), None);
        }
        books.totals
    }

    fn record(count: u64, last: f64) -> Vec<u8> {
        let mean = (count + 1) as f64 / 2.0;
        let statistics = Statistics { count, mean, last, ..Statistics::default() };
        serde_json::to_vec(&statistics).unwrap()
    }

    #[test]
    fn books_balance_if_all_came_once_in_order() {
        assert!(totals_of(3, &[1, 2, 3]).is_balanced());
    }

    #[test]
    fn books_detect_lost_doubled_and_out_of_order() {
        assert!(!totals_of(0, &[]).is_balanced());
        assert!(!totals_of(3, &[1, 2]).is_balanced());
        let lost = totals_of(3, &[1, 3]);
        assert_eq!((lost.lost, lost.is_balanced()), (1, false));
        let doubled = totals_of(3, &[1, 2, 2, 3]);
        assert_eq!((doubled.doubled, doubled.is_balanced()), (1, false));
        let swapped = totals_of(3, &[1, 3, 2]);
        assert_eq!((swapped.out_of_order, swapped.lost, swapped.is_balanced()), (1, 0, false));
        assert!(!totals_of(3, &[1, 2, 3, 4]).is_balanced());
    }

    #[test]
    fn books_detect_wrong_contents() {
        let mut books = EventAccounting::default();
        books.on_sent("a", 5.0);
        books.on_record("fridge/a/statistics", &record(1, 6.0), None);
        assert_eq!(books.totals.wrong, 1);
    }

    #[test]
    fn an_alarm_out_of_turn_is_wrong() {
        let mut books = EventAccounting::default();
        for text in ["alarm 1: 9 °C", "all clear 1: 5 °C", "alarm 2: 9 °C"] {
            books.on_record("fridge/a/alarm", text.as_bytes(), None);
        }
        assert_eq!((books.totals.wrong, books.totals.alarms), (0, 2));
        for text in ["alarm 2: 9 °C", "all clear 1: 5 °C"] {
            books.on_record("fridge/a/alarm", text.as_bytes(), None);
        }
        assert_eq!(books.totals.wrong, 2);
    }

    #[test]
    fn a_duplicate_is_recognised_only_by_its_message_id() {
        let mut books = EventAccounting::default();
        books.on_sent("a", 1.0);
        for _ in 0..2 {
            books.on_record("fridge/a/statistics", &record(1, 1.0), Some("1-1"));
        }
        assert_eq!((books.totals.repeated, books.totals.doubled), (1, 0));
        books.on_record("fridge/a/statistics", &record(1, 1.0), Some("1-2"));
        assert_eq!(books.totals.doubled, 1);
    }
}
