//! Kafka's record batches (format 2): a reader that yields one record at a time, and a writer.
//!
//! | bytes | field |
//! |---|---|
//! | 8, 4 | offset of the first record; length of the rest |
//! | 4, 1, 4 | leader epoch; format; CRC-32C of the rest |
//! | 2 | attributes: codec (bits 0 to 2), time set by the broker (3), transactional (4), control (5) |
//! | 4, 8, 8 | offset of the last record less the first; first and latest time |
//! | 8, 2, 4 | producer id and epoch; sequence number of the first record |
//! | 4 | number of records, which follow, compressed together |
//!
//! A record is its length, attributes, time and offset relative to the batch, key, value and headers. Its
//! numbers are zigzag varints, and a length of -1 means null.

use bytes::{Buf, BufMut, Bytes};

mod compression;

use compression::inflate;

/// The records of one partition in a broker's answer.
pub struct FetchedRecords {
    batches: Bytes,
    /// The producer id and first offset of each aborted transaction whose end marker has not been read yet.
    /// Their records are skipped.
    aborted: Vec<(i64, i64)>,
    /// The batch that is being read. Its records are decompressed, and each is removed from the front as it
    /// is read.
    open: Option<Batch>,
    /// The bytes allocated for the broker's answer and for the decompressed batch. Each stays allocated in
    /// full until it is completely read.
    bytes: (usize, usize),
    /// The leader epoch of the last batch that was opened, if it has one.
    pub leader_epoch: Option<i32>,
    /// The first offset after the batch that is being read or could not be read; `None` if its header is
    /// damaged.
    pub batch_end: Option<i64>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    /// The Unix time that the writer or the broker has given the record, if any.
    pub time_ms: Option<i64>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// The encoded headers, after their number.
    pub headers: Bytes,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("is damaged")]
    Malformed,
    #[error("has the record format of Kafka 0.10 or older")]
    OldFormat,
    #[error("needs more than {0} bytes of memory")]
    TooLarge(usize),
}

impl FetchedRecords {
    pub fn new(batches: Bytes, aborted: Vec<(i64, i64)>) -> Self {
        Self {
            bytes: (batches.len() + size_of_val(&aborted[..]), 0),
            batches,
            aborted,
            open: None,
            leader_epoch: None,
            batch_end: None,
        }
    }

    /// Returns the first record at or after the offset `next`. Moves `next` past it, and past transaction
    /// markers, aborted records and offsets without a record.
    pub fn read(&mut self, next: &mut i64, inflated_bytes_max: usize) -> Result<Option<Record>, BatchError> {
        loop {
            if let Some(batch) = &mut self.open {
                while !batch.records.is_empty() {
                    let record = batch.take_record().ok_or(BatchError::Malformed)?;
                    // I3: a broker sends whole batches, so the first batch may begin with records before
                    // `next`.
                    if record.offset >= *next {
                        *next = record.offset + 1;
                        return Ok(Some(record));
                    }
                }
                *next = batch.end.max(*next);
            }

            self.open = None;
            self.bytes.1 = 0;
            self.batch_end = None;

            let Some(mut batch) = Batch::take(&mut self.batches)? else { return Ok(None) };
            self.batch_end = Some(batch.end);
            if batch.attributes & CONTROL != 0 {
                // A marker ends its transaction, so the producer's later batches are not part of it.
                self.aborted.retain(|aborted| !batch.is_in_transaction(*aborted));
            }

            if self.is_hidden(&batch) || batch.end <= *next {
                batch.records.clear();
            } else if let codec @ 1.. = batch.attributes & CODEC {
                batch.records = inflate(codec, &batch.records, inflated_bytes_max)?.into();
                self.bytes.1 = batch.records.len();
            }

            self.leader_epoch = (batch.leader_epoch >= 0).then_some(batch.leader_epoch);
            self.open = Some(batch);
        }
    }

    /// Whether the record that was read last belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.open.as_ref().is_some_and(|batch| batch.attributes & TRANSACTIONAL != 0)
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes.0 + self.bytes.1
    }

    /// I4: whether the batch is a transaction's marker, or belongs to an aborted transaction.
    fn is_hidden(&self, batch: &Batch) -> bool {
        if batch.attributes & CONTROL != 0 {
            return true;
        }
        batch.attributes & TRANSACTIONAL != 0
            && self.aborted.iter().any(|aborted| batch.is_in_transaction(*aborted))
    }
}

pub struct Batch {
    pub first: i64,
    /// The offset after its last record.
    pub end: i64,
    pub stamp: ProducerStamp,
    leader_epoch: i32,
    attributes: u16,
    first_time_ms: i64,
    latest_time_ms: i64,
    records: Bytes,
}

/// The fields by which a broker recognises a repeated batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStamp {
    pub producer: i64,
    pub epoch: i16,
    pub sequence: i32,
}

impl Batch {
    /// Removes the first batch from `bytes`. Returns `None` for a partial one, with which an answer may end.
    pub fn take(bytes: &mut Bytes) -> Result<Option<Self>, BatchError> {
        let mut rest = bytes.clone();
        let (Ok(first), Ok(length)) = (rest.try_get_i64(), rest.try_get_u32()) else { return Ok(None) };
        if rest.len() < length as usize {
            return Ok(None);
        }
        let mut body = rest.split_to(length as usize);
        *bytes = rest;

        if matches!(body.get(4), Some(0 | 1)) {
            return Err(BatchError::OldFormat);
        }
        if body.len() < HEAD_BYTES - 12 {
            return Err(BatchError::Malformed);
        }

        let leader_epoch = body.get_i32();
        let format = body.get_u8();
        let checksum = body.get_u32();
        let is_sound = format == FORMAT && checksum == crc32c::crc32c(&body) && first >= 0;
        let attributes = body.get_u16();
        let last = body.get_u32();
        let first_time_ms = body.get_i64();
        let latest_time_ms = body.get_i64();
        let stamp =
            ProducerStamp { producer: body.get_i64(), epoch: body.get_i16(), sequence: body.get_i32() };
        if !is_sound {
            return Err(BatchError::Malformed);
        }

        let end = first.checked_add(i64::from(last) + 1).ok_or(BatchError::Malformed)?;
        Ok(Some(Self {
            first,
            end,
            stamp,
            leader_epoch,
            attributes,
            first_time_ms,
            latest_time_ms,
            records: body.slice(4..),
        }))
    }

    /// Whether the batch belongs to the open transaction that `producer` began at the offset `first`.
    fn is_in_transaction(&self, (producer, first): (i64, i64)) -> bool {
        producer == self.stamp.producer && first < self.end
    }

    fn take_record(&mut self) -> Option<Record> {
        let mut record = take_bytes(&mut self.records)??;
        let _attributes = record.try_get_u8().ok()?;
        let own_time_ms = self.first_time_ms.checked_add(take_number(&mut record)?);
        // A broker that sets the time writes it only into the head of the batch.
        let time_ms =
            if self.attributes & APPEND_TIME == 0 { own_time_ms } else { Some(self.latest_time_ms) };
        let offset = self.first.checked_add(take_number(&mut record)?).filter(|offset| *offset < self.end)?;
        let key = take_bytes(&mut record)?;
        let value = take_bytes(&mut record)?;
        take_number(&mut record)?;
        Some(Record { offset, time_ms: time_ms.filter(|ms| *ms >= 0), key, value, headers: record })
    }
}

impl Record {
    /// The name and value of each header. A null value is empty.
    pub fn headers(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let mut rest = self.headers.clone();
        std::iter::from_fn(move || {
            Some((take_bytes(&mut rest)??, take_bytes(&mut rest)?.unwrap_or_default()))
        })
    }
}

fn take_number(bytes: &mut Bytes) -> Option<i64> {
    let mut number = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    None
}

/// Returns `None` if the bytes are malformed, and `Some(None)` for null.
fn take_bytes(bytes: &mut Bytes) -> Option<Option<Bytes>> {
    match take_number(bytes)? {
        -1 => Some(None),
        length => {
            let length = usize::try_from(length).ok().filter(|length| *length <= bytes.len())?;
            Some(Some(bytes.split_to(length)))
        }
    }
}

/// Collects the records of a batch.
#[derive(Default)]
pub struct BatchWriter {
    pub records: Vec<u8>,
    count: u32,
    record: Vec<u8>,
}

impl BatchWriter {
    pub fn push(&mut self, key: Option<&[u8]>, value: Option<&[u8]>, (name, header): (&str, &[u8])) {
        let record = &mut self.record;
        record.clear();
        record.put_slice(&[0, 0]);
        put_number(record, self.count.into());
        put_bytes(record, key);
        put_bytes(record, value);
        put_number(record, 1);
        put_bytes(record, Some(name.as_bytes()));
        put_bytes(record, Some(header));
        put_bytes(&mut self.records, Some(record));
        self.count += 1;
    }

    /// Encodes the collected records as one batch. All get the Unix time `time_ms`, or no timestamp if that
    /// is -1.
    pub fn finish(&self, stamp: ProducerStamp, time_ms: i64, attributes: u16) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_BYTES + self.records.len());
        let length = u32::try_from(HEAD_BYTES - 12 + self.records.len()).unwrap_or(u32::MAX);
        out.put_i64(0);
        out.put_u32(length);
        out.put_i32(-1);
        out.put_slice(&[FORMAT, 0, 0, 0, 0]);
        out.put_u16(attributes);
        out.put_u32(self.count.saturating_sub(1));
        out.put_i64(time_ms);
        out.put_i64(time_ms);
        out.put_i64(stamp.producer);
        out.put_i16(stamp.epoch);
        out.put_i32(stamp.sequence);
        out.put_u32(self.count);
        out.put_slice(&self.records);
        seal(&mut out);
        out
    }
}

/// Computes and stores the CRC of an encoded batch, without checking that the batch is well-formed.
pub fn seal(batch: &mut [u8]) {
    if let Some((head, rest)) = batch.split_first_chunk_mut::<21>() {
        head[17..].copy_from_slice(&crc32c::crc32c(rest).to_be_bytes());
    }
}

fn put_number(out: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_number(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.put_slice(bytes.unwrap_or_default());
}

const HEAD_BYTES: usize = 61;
const FORMAT: u8 = 2;
const CODEC: u16 = 7;
const APPEND_TIME: u16 = 1 << 3;
pub const TRANSACTIONAL: u16 = 1 << 4;
pub const CONTROL: u16 = 1 << 5;

#[cfg(test)]
mod tests;
