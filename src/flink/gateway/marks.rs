//! Numbered marks between the messages of each partition, which show whether Flink reads each record once.
//!
//! ```text
//! a partition of NAME.in    m m m 7 m m 8 m 9        a round of marks follows the messages within 5 s
//! the receipts              7 8 9   fine
//!                           7 9     M8: Kafka has deleted records before Flink read them
//!                           7 8 7   M7: the job has gone back to an older checkpoint
//!                           7 | 9   M9: after the discard at |, the job has not returned to its checkpoint
//! ```
//! Hellos cannot do this: they use one partition, and Kafka trims each partition at its own time. A mark is
//! encoded as a trial (a state that is not stored) and sent to the door function, because every version of
//! `serve` answers a trial with a receipt under the same key. The receipt also reports the partition's first
//! mark that the job's state remembers. If that first mark changes to a later one, the job has restarted
//! without state (M7).
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use embassy_time::{Duration, Instant};
use fogfun_kafka::pair::partition_of;
use minicbor::{Decode, Encode};

use crate::parcel::MARK_PREFIX;

#[derive(Default, Encode, Decode)]
pub(super) struct PartitionMarkTracker {
    /// The number of the last round of marks that was sent. A round has one test record for each partition.
    #[n(0)]
    sent: u64,
    /// The first round of marks (test records) whose answers from Flink are checked. Answers to earlier
    /// rounds may repeat or be missing.
    #[n(1)]
    checked_from: u64,
    /// For each partition, the highest round of marks (test records) that Flink has answered.
    #[n(2)]
    answered: Vec<u64>,
    /// The first round of marks (test records) sent after the operator last discarded Flink's results. Flink
    /// has caught up in a partition once it answers this round there.
    #[n(3)]
    after_discard: Option<u64>,
    /// For each partition, the first round of marks (test records) that the state of Flink's job remembers;
    /// `None` until an answer has reported it.
    #[n(4)]
    remembered: Vec<Option<u64>>,
    /// When the last round of marks was sent. `None` makes the next round due at once.
    #[cbor(skip)]
    sent_at: Option<Instant>,
    /// Whether a message was sent to Flink since the last round of marks.
    #[cbor(skip)]
    has_traffic: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PartitionMarkVerdict {
    InOrder,
    Repeated,
    /// Flink has not answered an earlier mark (test record) of this partition, so it has skipped records.
    AfterGap,
    /// The answer to an earlier mark (test record) of this partition was discarded with the held results, and
    /// the job has not repeated it. So the job continued from too late a checkpoint.
    AfterDiscarded,
}

impl PartitionMarkTracker {
    pub(super) fn on_message(&mut self) {
        self.has_traffic = true;
    }

    /// When to send the next round of marks (numbered test records). An unanswered round is followed by
    /// another, since only the answer to a later mark reveals that records were skipped.
    pub(super) fn due(&self, has_room: bool) -> Option<Instant> {
        let Some(sent_at) = self.sent_at else { return Some(Instant::MIN) };
        if self.has_traffic {
            return Some(sent_at + BUSY_PAUSE);
        }
        let is_awaited = self.answered.iter().any(|round| *round < self.sent);
        (is_awaited && has_room).then(|| sent_at + AWAITED_PAUSE)
    }

    /// Starts a round of marks, one numbered test record per partition. Returns each mark's Kafka key, and
    /// its number, which encodes partition and round.
    pub(super) fn send(&mut self, now: Instant, partitions: usize) -> Vec<(String, u64)> {
        let keys = keys(partitions);
        if self.answered.len() != keys.len() {
            self.begin_anew(now);
            self.answered = vec![0; keys.len()];
        }
        self.sent += 1;
        self.sent_at = Some(now);
        self.has_traffic = false;
        let trials = (0..).map(|partition: u64| (partition << ROUND_BITS) | self.sent);
        keys.into_iter().zip(trials).collect()
    }

    /// Records the first mark that the job remembers in a partition. Returns true if the job reported an
    /// earlier first mark before, which means that it has lost its state.
    pub(super) fn has_forgotten(&mut self, first_mark: u64) -> bool {
        let (partition, round) = partition_and_round(first_mark);
        self.remembered.resize(self.answered.len(), None);
        let Some(remembered) = self.remembered.get_mut(partition) else { return false };
        if remembered.is_some_and(|first| round > first) {
            return true;
        }
        *remembered = Some(round);
        false
    }

    pub(super) fn judge(&mut self, trial: u64) -> PartitionMarkVerdict {
        let (partition, round) = partition_and_round(trial);
        let Some(answered) = self.answered.get_mut(partition) else { return PartitionMarkVerdict::InOrder };
        let before = *answered;
        let is_returning = self.after_discard.is_some_and(|first| first > before);
        let has_gap = round > self.checked_from.max(before + 1);
        if has_gap && is_returning {
            // Do not record this answer: it is from a Flink job that resumed from the wrong checkpoint, and
            // the right job will continue after round `before`.
            return PartitionMarkVerdict::AfterDiscarded;
        }
        *answered = before.max(round);
        if has_gap {
            PartitionMarkVerdict::AfterGap
        } else if round <= before && before >= self.checked_from && !is_returning {
            PartitionMarkVerdict::Repeated
        } else {
            PartitionMarkVerdict::InOrder
        }
    }

    /// Makes the next round of marks (numbered test records for Flink) due at once.
    pub(super) fn hasten(&mut self) {
        self.sent_at = None;
    }

    /// Records that the operator has discarded Flink's held results, so the job must answer their marks
    /// again. Until it has caught up, repeated answers are tolerated, because the wrong job may have answered
    /// a new mark before the hold.
    pub(super) fn on_discarded(&mut self) {
        self.after_discard = Some(self.sent + 1);
        self.hasten();
    }

    /// Whether the operator has discarded Flink's results, and some partition has not yet answered a mark
    /// (test record) that was sent after that.
    pub(super) fn is_returning(&self) -> bool {
        self.after_discard.is_some_and(|first| self.answered.iter().any(|round| *round < first))
    }

    /// Stops checking the answers to the marks (test records) sent so far, and makes a new round of marks
    /// due. Its number is at least the current time in milliseconds, so it also exceeds rounds that were sent
    /// after a restored snapshot was taken.
    pub(super) fn begin_anew(&mut self, now: Instant) {
        self.sent = self.answered.iter().copied().fold(self.sent.max(now.as_millis()), u64::max);
        self.checked_from = self.sent + 1;
        self.after_discard = None;
        self.remembered.clear();
        self.hasten();
    }
}

fn partition_and_round(trial: u64) -> (usize, u64) {
    let partition = usize::try_from(trial >> ROUND_BITS).unwrap_or(usize::MAX);
    (partition, trial & ((1 << ROUND_BITS) - 1))
}

/// Finds, for each of a topic's `partitions`, a Kafka key that hashes to it, so that a mark can be sent
/// there.
fn keys(partitions: usize) -> Vec<String> {
    let mut keys = vec![String::new(); partitions.min(PARTITIONS_MAX)];
    let mut number = 0_u64;
    while keys.iter().any(String::is_empty) {
        let key = format!("{MARK_PREFIX}{number}");
        let place = partition_of(key.as_bytes(), partitions).and_then(|partition| keys.get_mut(partition));
        if let Some(place) = place.filter(|place| place.is_empty()) {
            *place = key;
        }
        number += 1;
    }
    keys
}

/// The low bits of a mark's number, which hold its round. The high bits hold its partition.
const ROUND_BITS: u32 = 48;
/// Only this many partitions are checked with marks (chosen: the number of Flink's key groups). Each takes 18
/// bytes in the stored progress.
const PARTITIONS_MAX: usize = 128;
/// The interval between rounds of marks (numbered test records) while messages flow. Flink can repeat or skip
/// records for this long before a mark reveals it (chosen: equal to the interval between hellos).
const BUSY_PAUSE: Duration = Duration::from_secs(5);
const AWAITED_PAUSE: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::PartitionMarkVerdict::*;
    use super::*;

    /// Sends four rounds, and returns the marks of the second partition.
    fn four_rounds(marks: &mut PartitionMarkTracker) -> [u64; 4] {
        [0, 1, 2, 3].map(|round| marks.send(Instant::from_secs(round), 2)[1].1)
    }

    #[test]
    fn each_partition_gets_a_key_of_its_own() {
        for count in [1, 8, 13, 200] {
            let partitions = keys(count).into_iter().map(|key| partition_of(key.as_bytes(), count).unwrap());
            assert!(partitions.eq(0..count.min(PARTITIONS_MAX)));
        }
    }

    #[test]
    fn a_repeat_and_a_gap_are_told_from_the_right_order() {
        for (order, last) in [
            (&[0, 1, 2][..], InOrder),
            (&[0, 1, 1], Repeated),
            (&[0, 1, 0], Repeated),
            (&[0, 2], AfterGap),
            (&[1], AfterGap),
        ] {
            let mut marks = PartitionMarkTracker::default();
            let sent = four_rounds(&mut marks);
            let mut judged: Vec<_> = order.iter().map(|round| marks.judge(sent[*round])).collect();
            assert_eq!(judged.pop(), Some(last), "{order:?}");
            assert!(judged.iter().all(|mark| *mark == InOrder), "{order:?}");
        }
    }

    #[test]
    fn after_a_new_beginning_a_partition_is_checked_once_it_has_caught_up() {
        let mut marks = PartitionMarkTracker::default();
        let old = four_rounds(&mut marks);
        marks.judge(old[0]);
        marks.begin_anew(Instant::from_secs(9));
        let new = four_rounds(&mut marks);
        let judged = [old[0], old[3], new[0], old[3]].map(|trial| marks.judge(trial));
        assert_eq!(judged, [InOrder, InOrder, InOrder, Repeated]);
    }

    #[test]
    fn after_a_discard_a_mark_may_repeat_but_none_may_be_missing() {
        let mut marks = PartitionMarkTracker::default();
        let old = four_rounds(&mut marks);
        marks.judge(old[0]);
        marks.on_discarded();
        let new = four_rounds(&mut marks);
        assert_eq!([old[2], new[0]].map(|trial| marks.judge(trial)), [AfterDiscarded; 2]);
        assert_eq!(old.map(|trial| marks.judge(trial)), [InOrder; 4]);
        assert_eq!([new[0], old[3], new[2]].map(|trial| marks.judge(trial)), [InOrder, Repeated, AfterGap]);
    }

    #[test]
    fn an_idle_node_sends_no_marks_once_all_are_answered() {
        let mut marks = PartitionMarkTracker::default();
        let now = Instant::from_secs(1);
        let round = marks.send(now, 2);
        assert_eq!((marks.due(true), marks.due(false)), (Some(now + AWAITED_PAUSE), None));
        round.iter().for_each(|(_, trial)| _ = marks.judge(*trial));
        assert_eq!(marks.due(true), None);
        marks.on_message();
        assert_eq!(marks.due(false), Some(now + BUSY_PAUSE));
    }
}
