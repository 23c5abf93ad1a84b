//! One partition of the simulated Kafka.

use std::collections::{BTreeMap, VecDeque};
use std::io::Write;

use bytes::{Buf, Bytes};
use flate2::write::GzEncoder;

use super::{KafkaMistake, RequestContext};
use crate::batch::{Batch, BatchWriter, CONTROL, FetchedRecords, ProducerStamp, Record, TRANSACTIONAL};

#[derive(Default)]
pub struct PartitionLog {
    pub leader: i32,
    /// The first offset that retention has kept.
    pub start: i64,
    pub end: i64,
    /// The first offset of a transaction that is still open. It is the first of a batch.
    pub open_from: Option<i64>,
    /// Each batch under the offset after its last record.
    batches: BTreeMap<i64, Vec<u8>>,
    /// The producer, first offset and marker's offset of each aborted transaction.
    aborted: Vec<[i64; 3]>,
    /// The first sequence number, number of records and offset of each producer's last batches.
    producers: BTreeMap<i64, VecDeque<[i64; 3]>>,
}

#[derive(Default)]
pub(super) struct FetchResult {
    pub(super) end: i64,
    pub(super) stable_end: i64,
    pub(super) aborted: Vec<[i64; 2]>,
    pub(super) records: Vec<u8>,
}

impl PartitionLog {
    pub fn led_by(leader: i32) -> Self {
        Self { leader, ..Self::default() }
    }

    /// Appends one batch of another client. With `transaction`, a marker follows that commits or aborts it.
    pub fn write(&mut self, records: &[(String, String)], transaction: Option<bool>) {
        self.write_bytes(records, transaction);
    }

    pub fn write_bytes(&mut self, records: &[(String, impl AsRef<[u8]>)], transaction: Option<bool>) {
        let mut writer = BatchWriter::default();
        let first = self.end;
        for (key, value) in records {
            writer.push(
                Some(key.as_bytes()).filter(|key| !key.is_empty()),
                Some(value.as_ref()),
                ("from", b"sim"),
            );
        }
        let is_packed = records.len().is_multiple_of(2);
        if is_packed {
            let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            writer.records = gzip.write_all(&writer.records).and_then(|()| gzip.finish()).unwrap_or_default();
        }
        let stamp = ProducerStamp { producer: OTHER_PRODUCER, epoch: 0, sequence: 0 };
        self.append(writer.finish(
            stamp,
            -1,
            u16::from(is_packed) | transaction.map_or(0, |_| TRANSACTIONAL),
        ));
        if let Some(is_committed) = transaction {
            self.aborted.extend((!is_committed).then_some([OTHER_PRODUCER, first, self.end]));
            let mut marker = BatchWriter::default();
            marker.push(Some(&[0, 0, 0, is_committed.into()]), Some(&[0; 6]), ("", b""));
            self.append(marker.finish(stamp, -1, TRANSACTIONAL | CONTROL));
        }
    }

    /// Appends a record without a value.
    pub fn write_tombstone(&mut self, key: &str) {
        let mut writer = BatchWriter::default();
        writer.push(Some(key.as_bytes()), None, ("from", b"sim"));
        self.append(writer.finish(ProducerStamp { producer: OTHER_PRODUCER, epoch: 0, sequence: 0 }, -1, 0));
    }

    /// Returns all records, as a reader without isolation sees them.
    pub fn records(&self) -> Vec<Record> {
        let mut all = FetchedRecords::new(self.batches.values().flatten().copied().collect(), Vec::new());
        let mut next = 0;
        std::iter::from_fn(|| all.read(&mut next, usize::MAX / 2).ok()?).collect()
    }

    /// Loses the batches from `end` on, as in a power cut.
    pub fn truncate(&mut self, end: i64) {
        self.batches.retain(|after, _| *after <= end);
        self.end = end;
    }

    pub fn forget_producers(&mut self) {
        self.producers.clear();
    }

    /// Returns the batch's offset, or an error code.
    pub(super) fn produce(
        &mut self,
        bytes: &Bytes,
        caller: RequestContext,
        mistake: Option<KafkaMistake>,
    ) -> Result<i64, i16> {
        let Ok(Some(batch)) = Batch::take(&mut bytes.clone()) else { unreachable!("a batch is sound") };
        let time_ms = (&bytes[TIME_AT..]).get_i64();
        if time_ms
            .try_into()
            .map_or(mistake == Some(KafkaMistake::SendsWrongTime), |ms: u64| caller.wall_ms + HOUR_MS < ms)
        {
            return Err(32);
        }
        let on_link =
            if mistake == Some(KafkaMistake::RestampsRepeat) { caller.link.cast_signed() << 32 } else { 0 };
        let known = self.producers.entry(batch.stamp.producer + on_link).or_default();
        let sequence = i64::from(batch.stamp.sequence);
        let count = batch.end - batch.first;
        if let Some([.., offset]) = known.iter().find(|it| it[..2] == [sequence, count]) {
            return Ok(*offset);
        }
        if known.back().is_some_and(|[last, count, _]| last + count != sequence) {
            return Err(45);
        }
        known.push_back([sequence, count, self.end]);
        known.drain(..known.len().saturating_sub(5));
        Ok(self.append(bytes.to_vec()))
    }

    /// Reads `bytes_max`, which may end within a batch. The first batch of an answer is whole.
    pub(super) fn fetch(
        &self,
        offset: i64,
        (bytes_max, is_first): (usize, bool),
        is_committed: bool,
        mistake: Option<KafkaMistake>,
    ) -> Result<FetchResult, i16> {
        let offset = if mistake == Some(KafkaMistake::HidesGap) { offset.max(self.start) } else { offset };
        if !(self.start..=self.end).contains(&offset) {
            return Err(1);
        }
        if mistake == Some(KafkaMistake::SkipsReadBack) && !is_committed {
            return Ok(FetchResult { end: offset, ..FetchResult::default() });
        }
        let stable_end = if is_committed { self.open_from.unwrap_or(self.end) } else { self.end };
        let batches = self.batches.range(offset + 1..).take_while(|(after, _)| **after <= stable_end);
        let mut batches = batches.map(|(_, batch)| batch).peekable();
        let whole = if is_first { batches.peek().map_or(0, |batch| batch.len()) } else { 0 };
        let mut records: Vec<u8> = batches.flatten().copied().take(bytes_max.max(whole)).collect();
        if let (Some(KafkaMistake::RereadsBatch), Some(first), true) =
            (mistake, records.first_chunk_mut(), is_committed)
        {
            *first = offset.to_be_bytes();
        }
        let is_listed =
            |it: &&[i64; 3]| is_committed && offset <= it[2] && mistake != Some(KafkaMistake::ReadsAborted);
        let aborted = self.aborted.iter().filter(is_listed).map(|it| [it[0], it[1]]).collect();
        Ok(FetchResult { end: self.end, stable_end, aborted, records })
    }

    fn append(&mut self, mut batch: Vec<u8>) -> i64 {
        let first = self.end;
        batch[..8].copy_from_slice(&first.to_be_bytes());
        self.end += i64::from((&batch[COUNT_AT..]).get_i32());
        self.batches.insert(self.end, batch);
        first
    }
}

const OTHER_PRODUCER: i64 = 1 << 30;
const HOUR_MS: u64 = 3_600_000;
/// Where a batch has its first time, its producer id and its number of records.
const TIME_AT: usize = 27;
pub(super) const PRODUCER_AT: usize = 43;
const COUNT_AT: usize = 57;
