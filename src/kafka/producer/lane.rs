//! The records for one partition, and the one batch of them that is being delivered to Kafka (E2).
//!
//! ```text
//! queue ─ cut ─▶ Committing ─▶ Ready ─ send ─▶ Unsure ─┬─ acknowledged, or found ─▶ delivered
//!                                ▲                     │
//!                                └──── not found ──────┘     a start begins at Unsure
//! ```
//! - E1, E7: a batch is committed before it is sent, so a restarted node or the next Raft leader knows it.
//! - E3: a batch is repeated only shortly after a read from its *floor*, an earlier end of the partition, has
//!   not found it. The broker may have forgotten the producer, and would accept the batch twice.
//! - E4: a resent batch keeps its records, producer id and sequence number, so the broker drops a duplicate.
//!
//! If the broker has forgotten the producer, it drops no duplicates. So the lane checks what was written to
//! the partition between its search for a batch and the resend, and reports a possible duplicate if that may
//! be the first attempt.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::state::epoch::Epoch;

use super::record::Record;
use crate::batch::{self, BatchWriter, ProducerStamp};
use crate::quota::STARVED_TIME;
use crate::values::StoredBatch;
use crate::wire::code;

#[derive(Default)]
pub(super) struct PartitionLane {
    pub(super) queue: VecDeque<Record>,
    /// Whether a request for the partition is in flight.
    pub(super) is_asked: bool,
    /// Whether `batch` has changed since it was last stored, so that the next epoch must store or delete it.
    pub(super) is_changed: bool,
    /// The id that the topic had when the last record was queued; 0 if it is unknown.
    pub(super) topic_id: u128,
    batch: Option<PendingBatch>,
    /// The producer id, epoch and sequence number for the next batch, which continue those of the last
    /// delivered one.
    following: Option<ProducerStamp>,
    /// A recent end offset of the partition, and until when it may be used. A new batch records it as the
    /// offset from which to search for that batch before a retry.
    floor: Option<(i64, Instant)>,
    /// A lower size limit for this partition's batches, set after the broker has refused a batch.
    bytes_max: Option<usize>,
    /// After a repeated batch was delivered: the offsets where its first attempt may have landed too. They
    /// are checked for a duplicate before anything else is sent.
    between: Option<UnsearchedOffsets>,
    doubt: Option<PossibleDuplicates>,
    /// Since when a quota has made the broker refuse every fetch that searches for the sent batch.
    refused_since: Option<Instant>,
}

/// The number of results that may be in the partition twice.
type PossibleDuplicates = usize;

/// The offsets between the end of the search for a batch and the place where its repeat was written. A late
/// first attempt could be there.
struct UnsearchedOffsets {
    offsets: Range<i64>,
    stamp: ProducerStamp,
    count: usize,
}

struct PendingBatch {
    stamp: ProducerStamp,
    floor: i64,
    records: Vec<Record>,
    step: BatchState,
    /// How many attempts to send this batch the broker may have written to the partition.
    attempts: u32,
    /// The offset up to which the last complete search of the partition did not find this batch.
    read_to: Option<i64>,
    /// Whether the search for this batch found a gap in the partition's offsets that is large enough for it.
    /// Compaction may then have removed the batch.
    may_be_compacted: bool,
    /// Whether a possible duplicate of the batch was already reported.
    is_doubted: bool,
    /// How often the broker has called the batch corrupt.
    corrupt_answers: u8,
}

#[derive(Clone, Copy)]
enum BatchState {
    Committing {
        epoch: Epoch,
        until: Instant,
    },
    /// The batch was recently known not to be in the partition, so it may be sent before `until`.
    Ready {
        until: Instant,
    },
    /// The batch may have been written, so the partition must be searched for it before a retry. It is not
    /// below the offset `from`; `bytes` have been searched so far.
    Unsure {
        from: i64,
        bytes: usize,
    },
}

impl PendingBatch {
    fn new(stamp: ProducerStamp, floor: i64, records: Vec<Record>, step: BatchState, attempts: u32) -> Self {
        Self {
            stamp,
            floor,
            records,
            step,
            attempts,
            read_to: None,
            may_be_compacted: false,
            is_doubted: false,
            corrupt_answers: 0,
        }
    }
}

/// The requests that a partition may need, the most urgent first: query its end offset, send the batch, or
/// search for the batch. Sending precedes searching, because a batch may be sent only for a limited time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaneRequestKind {
    Floor,
    Send,
    ReadBack,
}

impl PartitionLane {
    pub(super) fn recovered(stamp: ProducerStamp, floor: i64, records: Vec<Record>) -> Self {
        let step = BatchState::Unsure { from: floor, bytes: 0 };
        let batch = (!records.is_empty()).then(|| PendingBatch::new(stamp, floor, records, step, 1));
        Self { is_changed: batch.is_none(), batch, ..Self::default() }
    }

    /// Whether the lane has no records.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.batch.is_none()
    }

    pub(super) fn in_batch(&self) -> usize {
        self.batch.as_ref().map_or(0, |batch| batch.records.len())
    }

    /// The outbox number of the record that has waited longest for this partition.
    pub(super) fn oldest(&self) -> Option<u64> {
        let in_batch = self.batch.as_ref().and_then(|batch| batch.records.first());
        in_batch.or(self.queue.front()).map(|record| record.number)
    }

    pub(super) fn next_request(&mut self, now: Instant) -> Option<LaneRequestKind> {
        if self.is_asked {
            return None;
        }
        if self.between.is_some() {
            return Some(LaneRequestKind::ReadBack);
        }
        let Some(batch) = &mut self.batch else {
            return (!self.queue.is_empty() && !self.can_form(now)).then_some(LaneRequestKind::Floor);
        };
        match batch.step {
            BatchState::Committing { .. } => None,
            BatchState::Ready { until } if now < until => Some(LaneRequestKind::Send),
            // The last check is too old: a late attempt may have arrived since, or another board may have
            // become the Raft leader. Search the partition again.
            BatchState::Ready { .. } => {
                batch.step = BatchState::Unsure { from: batch.floor, bytes: 0 };
                Some(LaneRequestKind::ReadBack)
            }
            BatchState::Unsure { .. } => Some(LaneRequestKind::ReadBack),
        }
    }

    pub(super) fn set_floor(&mut self, now: Instant, offset: i64) {
        self.floor = Some((offset, now + FRESH));
    }

    pub(super) fn can_form(&self, now: Instant) -> bool {
        self.batch.is_none() && !self.queue.is_empty() && self.floor.is_some_and(|(_, until)| now < until)
    }

    /// Forms a batch of the oldest queued records. It is stored with `epoch`, and may be sent once that is
    /// committed.
    pub(super) fn form(&mut self, now: Instant, epoch: Epoch, (id, id_epoch): (i64, i16), bytes_max: usize) {
        let Some((floor, _)) = self.floor else { return };
        let bytes_max = self.bytes_max.unwrap_or(bytes_max);
        let mut bytes = 0;
        let fitting = self.queue.iter().take_while(|record| {
            bytes += record.wire_bytes();
            bytes <= bytes_max
        });
        let count = fitting.count().max(1);
        let records = self.queue.drain(..count).collect();
        self.queue.shrink_to(2 * self.queue.len());
        let first = ProducerStamp { producer: id, epoch: id_epoch, sequence: 0 };
        let stamp = self.following.filter(|it| (it.producer, it.epoch) == (id, id_epoch)).unwrap_or(first);
        let step = BatchState::Committing { epoch, until: now + FRESH };
        self.batch = Some(PendingBatch::new(stamp, floor, records, step, 0));
        self.is_changed = true;
    }

    pub(super) fn stored<'a>(&self, topic: &'a str) -> Option<StoredBatch<'a>> {
        let PendingBatch { stamp: ProducerStamp { producer, epoch, sequence }, floor, ref records, .. } =
            *self.batch.as_ref()?;
        let numbers = records.iter().map(|record| record.number).collect();
        Some(StoredBatch { topic, producer, epoch, sequence, floor, numbers })
    }

    pub(super) fn commit(&mut self, committed: Epoch) {
        if let Some(batch) = &mut self.batch
            && let BatchState::Committing { epoch, until } = batch.step
            && epoch <= committed
        {
            batch.step = BatchState::Ready { until };
        }
    }

    /// Encodes the batch for [`LaneRequestKind::Send`], and counts an attempt to send it.
    pub(super) fn send(&mut self, time_ms: i64) -> Bytes {
        let Some(batch) = &mut self.batch else { unreachable!("a lane without a batch has nothing to send") };
        batch.step = BatchState::Unsure { from: batch.floor, bytes: 0 };
        batch.attempts = batch.attempts.saturating_add(1);
        let mut writer = BatchWriter::default();
        batch.records.iter().for_each(|record| record.write(&mut writer));
        writer.finish(batch.stamp, time_ms, 0).into()
    }

    /// The offset from which [`LaneRequestKind::ReadBack`] fetches, to search the partition for the sent
    /// batch.
    pub(super) fn reading_from(&self) -> i64 {
        match (&self.between, self.batch.as_ref().map(|batch| batch.step)) {
            (Some(between), _) => between.offsets.start,
            (None, Some(BatchState::Unsure { from, .. })) => from,
            _ => unreachable!("only an unsure batch is read back"),
        }
    }

    /// Searches `fetched`, read from the partition, for the batch that was sent. `end` is the partition's end
    /// offset. Returns the batch's records if it was found, and so is delivered.
    pub(super) fn read_back(&mut self, now: Instant, mut fetched: Bytes, end: i64) -> Vec<Record> {
        self.refused_since = None;

        if let Some(UnsearchedOffsets { mut offsets, stamp, count }) = self.between.take() {
            while let Ok(Some(found)) = batch::Batch::take(&mut fetched)
                && found.stamp != stamp
            {
                offsets.start = found.end;
            }
            self.doubt = (!offsets.is_empty()).then_some(count);
            return Vec::new();
        }

        let Some(batch) = &mut self.batch else { return Vec::new() };
        let BatchState::Unsure { from: before, bytes } = batch.step else { return Vec::new() };
        let mut from = before;
        let bytes = bytes + fetched.len();
        while let Ok(Some(found)) = batch::Batch::take(&mut fetched) {
            if found.stamp == batch.stamp {
                batch.read_to = None;
                return self.acknowledge(now, found.first);
            }
            batch.may_be_compacted |= batch.records.len() as i64 <= found.first.saturating_sub(from);
            from = from.max(found.end);
        }

        if end <= from && !batch.may_be_compacted {
            batch.step = BatchState::Ready { until: now + FRESH };
            batch.read_to = Some(from);
        } else if end <= from || from == before || bytes > READ_BACK_BYTES_MAX {
            self.give_up_reading(now);
        } else {
            batch.step = BatchState::Unsure { from, bytes };
        }
        Vec::new()
    }

    /// Handles a quota's refusal of the fetch that searches for the sent batch. The quota may never allow it,
    /// so after `STARVED_TIME` the search is given up instead of blocking the egress. `free_at` is when the
    /// broker accepts the next request.
    pub(super) fn on_read_refused(&mut self, now: Instant, free_at: Instant) {
        if now >= *self.refused_since.get_or_insert(now) + STARVED_TIME {
            self.give_up_reading(free_at);
        }
    }

    /// Gives up searching the partition for the batch, and allows sending it again. Only Kafka's check of
    /// producer id and sequence number then prevents a duplicate.
    pub(super) fn give_up_reading(&mut self, now: Instant) {
        self.refused_since = None;
        if let Some(between) = self.between.take() {
            self.doubt = Some(between.count);
        } else if let Some(batch) = &mut self.batch {
            batch.step = BatchState::Ready { until: now + FRESH };
            batch.read_to = None;
            if batch.attempts > 0 && !batch.is_doubted {
                batch.is_doubted = true;
                self.doubt = Some(batch.records.len());
            }
        }
    }

    /// Returns the number of results that may be in the partition twice. Each batch is reported at most once.
    pub(super) fn take_possible_duplicates(&mut self) -> Option<PossibleDuplicates> {
        self.doubt.take()
    }

    /// Records that the batch was written to the partition, at `offset` unless that is negative. Returns its
    /// records.
    pub(super) fn acknowledge(&mut self, now: Instant, offset: i64) -> Vec<Record> {
        let Some(PendingBatch { stamp, records, attempts, read_to, is_doubted, .. }) = self.batch.take()
        else {
            return Vec::new();
        };
        let from = read_to.filter(|from| attempts > 1 && offset > *from && !is_doubted);
        self.between =
            from.map(|from| UnsearchedOffsets { offsets: from..offset, stamp, count: records.len() });
        let count = i32::try_from(records.len()).unwrap_or(i32::MAX);
        // Kafka's sequence numbers continue at 0 after the largest.
        self.following =
            Some(ProducerStamp { sequence: stamp.sequence.wrapping_add(count) & i32::MAX, ..stamp });
        self.floor = (offset >= 0).then(|| (offset.saturating_add(count.into()), now + FRESH));
        self.is_changed = true;
        records
    }

    /// Records that the broker answered the last attempt with `error`. After most errors, the attempt still
    /// counts as possibly written.
    pub(super) fn refuse(&mut self, error: i16) {
        let Some(batch) = &mut self.batch else { return };
        if NOT_WRITTEN.contains(&error) {
            batch.attempts = batch.attempts.saturating_sub(1);
        }
        if error == code::CORRUPT {
            batch.corrupt_answers = batch.corrupt_answers.saturating_add(1);
        }
    }

    /// Whether this error means that the broker will never accept the batch as it is.
    pub(super) fn is_unfit(&self, error: i16) -> bool {
        let Some(batch) = &self.batch else { return false };
        match error {
            code::CORRUPT => {
                batch.corrupt_answers >= CORRUPT_REPEATS_MAX && !batch.records.iter().all(Record::has_key)
            }
            _ => code::UNFIT.contains(&error),
        }
    }

    /// Discards the batch, which the broker will never accept, and puts its records back at the front of the
    /// queue.
    pub(super) fn dissolve(&mut self) {
        let records = self.batch.take().into_iter().flat_map(|batch| batch.records);
        records.rev().for_each(|record| self.queue.push_front(record));
        self.is_changed = true;
    }

    /// Handles a batch that the broker refuses for its content: requeues its records, and halves the size of
    /// the next batch. If the batch had only one record, removes and returns that record instead.
    pub(super) fn split(&mut self) -> Option<Record> {
        let records = &self.batch.as_ref()?.records;
        let bytes = records.iter().map(Record::wire_bytes).sum::<usize>();
        let is_single = records.len() == 1;
        self.bytes_max = (!is_single).then_some(bytes / 2);
        self.dissolve();
        self.queue.pop_front_if(|_| is_single)
    }
}

/// The error codes that prove that the broker has not written the batch.
const NOT_WRITTEN: [i16; 5] = [
    code::CORRUPT,
    code::UNKNOWN_TOPIC,
    code::NOT_ENOUGH_REPLICAS,
    code::TOPIC_FORBIDDEN,
    code::INVALID_TIMESTAMP,
];
/// After this many "corrupt" errors for one batch, the egress assumes that the cause is a record without a
/// key in a compacted topic, and not damage in transit.
const CORRUPT_REPEATS_MAX: u8 = 3;
/// How long a partition's end offset, or the finding that a batch is not there, stays valid. An older offset
/// would lengthen the search for a sent batch. The broker detects duplicates far longer: for a day, or, for
/// batches without timestamps, until a check that runs every ten minutes.
const FRESH: Duration = Duration::from_secs(10);
/// The most bytes of a partition that are searched for a sent batch (chosen: other producers rarely write
/// more in `FRESH`).
const READ_BACK_BYTES_MAX: usize = 16 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use fogfun_core::connector::MessageId;

    use super::*;

    const NOW: Instant = Instant::MIN;
    const OWN: i64 = 1;
    const OTHER: i64 = 2;

    /// A lane whose batch of one record may have been written after the offset 10.
    fn unsure() -> PartitionLane {
        let stored =
            [&b"\x84\x61t\xf6\x41v"[..], &minicbor::to_vec(MessageId::NONE.as_str()).unwrap()].concat();
        PartitionLane::recovered(stamp(OWN), 10, vec![Record::decode(0, &stored).unwrap().1])
    }

    fn stamp(producer: i64) -> ProducerStamp {
        ProducerStamp { producer, epoch: 0, sequence: 0 }
    }

    /// Batches of one record, each given by its offset and producer.
    fn log(batches: &[(i64, i64)]) -> Bytes {
        let mut writer = BatchWriter::default();
        writer.push(None, None, ("", b""));
        let encode = |&(offset, producer): &(i64, i64)| {
            [&offset.to_be_bytes(), &writer.finish(stamp(producer), -1, 0)[8..]].concat()
        };
        batches.iter().flat_map(encode).collect()
    }

    #[test]
    fn a_batch_without_keys_is_unfit_only_if_it_stays_corrupt() {
        let mut lane = unsure();
        for _ in 0..CORRUPT_REPEATS_MAX {
            assert!(!lane.is_unfit(code::CORRUPT));
            lane.refuse(code::CORRUPT);
        }
        assert!(lane.is_unfit(code::CORRUPT));
    }

    #[test]
    fn a_batch_that_a_quota_keeps_from_being_read_back_is_repeated_after_the_wait_and_doubted() {
        let at = Instant::from_secs;
        let mut lane = unsure();
        lane.on_read_refused(at(0), at(25));
        lane.on_read_refused(at(25), at(50));
        assert!(
            lane.next_request(at(50)) == Some(LaneRequestKind::ReadBack)
                && lane.take_possible_duplicates().is_none()
        );
        lane.on_read_refused(at(50), at(75));
        assert!(
            lane.next_request(at(75)) == Some(LaneRequestKind::Send)
                && lane.take_possible_duplicates() == Some(1)
        );
    }

    #[test]
    fn a_batch_that_compaction_may_have_removed_is_doubted() {
        for (batches, doubt) in [
            ([(10, OTHER), (11, OTHER)], None),
            ([(11, OTHER), (12, OWN)], None),
            ([(11, OTHER), (12, OTHER)], Some(1)),
        ] {
            let mut lane = unsure();
            lane.read_back(NOW, log(&batches), batches[1].0 + 1);
            assert_eq!(lane.take_possible_duplicates(), doubt, "{batches:?}");
        }
    }

    #[test]
    fn a_first_attempt_that_arrives_between_read_back_and_repeat_is_doubted() {
        for (producer, doubt) in [(OTHER, None), (OWN, Some(1))] {
            let mut lane = unsure();
            lane.read_back(NOW, Bytes::new(), 10);
            lane.send(-1);
            assert_eq!(lane.acknowledge(NOW, 11).len(), 1);
            assert!(lane.next_request(NOW) == Some(LaneRequestKind::ReadBack) && lane.reading_from() == 10);
            lane.read_back(NOW, log(&[(10, producer), (11, OWN)]), 12);
            assert!(lane.take_possible_duplicates() == doubt && lane.next_request(NOW).is_none());
        }
    }
}
