//! The periods in which a branch of the log had a leader, as far as any member's process remembers.
//!
//! The operator may recover one board when the others are lost for good. If the others had a leader at that
//! moment, they were only cut off, and their branch must win. No log shows the difference, so boards compare
//! times. They exchange ages instead of timestamps, because their clocks may differ.

use embassy_time::{Duration, Instant};

/// The periods in which the cluster had a leader, as start and end, disjoint and ascending. Times are
/// milliseconds of the monotonic clock plus `EPOCH_MS`.
#[derive(Debug, Default)]
pub struct LeaderPeriods(Vec<(u64, u64)>);

impl LeaderPeriods {
    /// Records that there is a leader now.
    pub fn note(&mut self, now: Instant) {
        let now = millis(now);
        match self.0.last_mut() {
            Some((_, end)) if now <= *end + GAP_MAX.as_millis() => *end = now.max(*end),
            _ => self.add([(now, now)]),
        }
    }

    /// Whether the branch was in service `ago_ms` milliseconds ago: it has had a leader ever since, or it had
    /// one both shortly before and for a while shortly after. So an election or a network glitch at that
    /// moment does not count as the loss of the boards.
    pub fn had_leader(&self, now: Instant, ago_ms: u64) -> bool {
        let now = millis(now);
        let at = now.saturating_sub(ago_ms);
        let Some((_, end)) = self.0.iter().rfind(|(begin, _)| *begin <= at) else { return false };
        let is_unbroken = at <= *end && now <= end + GAP_MAX.as_millis();
        let outage = OUTAGE_MAX.as_millis();
        let after = self.0.iter().map(|&(begin, end)| end.min(at + outage).saturating_sub(begin.max(at)));
        is_unbroken || (at <= end + outage && after.sum::<u64>() >= SERVICE_MIN.as_millis())
    }

    /// The start and end of each period in milliseconds ago, to send to other members.
    pub fn periods(&self, now: Instant) -> Vec<(u64, u64)> {
        let ago = |at| millis(now).saturating_sub(at);
        self.0.iter().map(|(begin, end)| (ago(*begin), ago(*end))).collect()
    }

    /// Merges the periods that another member remembers.
    pub fn learn(&mut self, now: Instant, periods: &[(u64, u64)]) {
        let at = |ago| millis(now).saturating_sub(ago);
        self.add(
            periods.iter().map(|(begin, end)| (at(*begin), at(*end))).filter(|(begin, end)| begin <= end),
        );
    }

    fn add(&mut self, spans: impl IntoIterator<Item = (u64, u64)>) {
        self.0.extend(spans);
        self.0.sort();
        self.0.dedup_by(|later, earlier| {
            let is_one = later.0 <= earlier.1 + GAP_MAX.as_millis();
            if is_one {
                earlier.1 = earlier.1.max(later.1);
            }
            is_one
        });
        while self.0.len() > SPANS_MAX {
            // There are too many periods. Merge two across a short outage if possible, and drop the oldest
            // only otherwise, so that a flapping network does not erase the history.
            let short = self.0.windows(2).position(|pair| pair[1].0 < pair[0].1 + OUTAGE_MAX.as_millis());
            let (begin, _) = self.0.remove(short.unwrap_or(0));
            if let Some(next) = short {
                self.0[next].0 = begin;
            }
        }
    }
}

fn millis(at: Instant) -> u64 {
    EPOCH_MS + at.as_millis()
}

/// The number of recent periods with a leader that are kept. A period ends only when the majority is lost for
/// a while.
pub const SPANS_MAX: usize = 16;
/// Two periods with a leader count as one if at most this time lies between them. An election takes less,
/// unless disks hang.
const GAP_MAX: Duration = Duration::from_secs(2);
/// If one board is recovered alone, the other boards win only if they had a leader within this time both
/// before and after the recovery (chosen: longer than a reboot). After a longer outage the recovered board
/// wins, since it has served meanwhile.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// To win against a board that was recovered alone, the other boards must have had a leader for this long
/// after the recovery. A stalled board may believe in a lost leader for some seconds, but not for this long.
const SERVICE_MIN: Duration = Duration::from_secs(5);
/// 35 years, added to the monotonic clock so that times from before this board booted are not negative.
const EPOCH_MS: u64 = 1 << 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_any_member_remembers_is_known_to_all() {
        let at = Instant::from_secs;
        let mut one = LeaderPeriods::default();
        (100..200).chain(300..400).for_each(|second| one.note(at(second)));
        assert_eq!(one.periods(at(400)), [(300_000, 201_000), (100_000, 1_000)]);
        assert!(one.had_leader(at(400), 50_000) && one.had_leader(at(400), 250_000));
        assert!(
            !one.had_leader(at(400), 135_000)
                && !one.had_leader(at(400), 165_000)
                && !one.had_leader(at(400), 500_000)
        );
        assert!(
            one.had_leader(at(400), 3_000) && !one.had_leader(at(500), 103_000),
            "it goes on, or went on for a while"
        );
        // A board that has just booted.
        let mut other = LeaderPeriods::default();
        other.note(at(3));
        other.learn(at(3), &one.periods(at(400)));
        assert_eq!(other.periods(at(3)), [(300_000, 201_000), (100_000, 0)]);
        other.learn(at(3), &[(1, 5), (u64::MAX, 0)]);
        assert_eq!(other.periods(at(3)).len(), 1, "one period covers all others");
    }

    #[test]
    fn only_a_short_outage_between_times_of_service_is_bridged() {
        let was_in_service = |periods: &[(u64, u64)]| {
            let mut served = LeaderPeriods::default();
            let seconds = periods.iter().flat_map(|(begin, end)| *begin..=*end);
            seconds.for_each(|second| served.note(Instant::from_secs(second)));
            // The recovery is at second 100.
            served.had_leader(Instant::from_secs(1_000), 900_000)
        };
        assert!(was_in_service(&[(0, 98), (103, 200)]));
        assert!(was_in_service(&[(0, 101), (105, 107), (111, 114)]));
        assert!(!was_in_service(&[(103, 200)]), "all boards were off");
        assert!(!was_in_service(&[(0, 98), (103, 104)]), "a board that woke up believed in its leader");
        assert!(!was_in_service(&[(0, 98), (160, 900)]) && !was_in_service(&[(0, 39), (103, 900)]));
        let flapping: Vec<_> = (0..99).map(|count| (10 * count, 10 * count + 5)).collect();
        assert!(was_in_service(&flapping));
    }

    #[test]
    fn the_latest_are_remembered() {
        let mut served = LeaderPeriods::default();
        (0..100).for_each(|minute| served.note(Instant::from_secs(60 * minute)));
        assert_eq!(served.0.len(), SPANS_MAX);
        assert!(served.had_leader(Instant::from_secs(99 * 60), 0));
    }
}
