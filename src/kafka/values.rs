//! What the Kafka connectors store in the node's log (docs/internals/formats/keys.md).
//!
//! The Kafka connectors use only kinds of storage key that every FogFun release knows, and share no key with
//! an MQTT session of the same name: see [`ConnectorKind`](fogfun_core::state::key::ConnectorKind).

use fogfun_core::state::key::{HASHED_INCARNATIONS, Key};
use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::batch::Record;
use super::wire::TopicPartition;

/// The constant that fills the `incarnation` field in the storage keys of a Kafka egress's outbox.
pub(super) const OUTBOX: u64 = u64::MAX;

/// The storage key under which an ingress stores a partition's [`ConsumerPosition`], or an egress its
/// `StoredBatch`.
pub fn partition_key<'a>(id: &'a str, of: &TopicPartition) -> Key<'a> {
    Key::Accepted { id, incarnation: topic_number(&of.topic), number: of.partition.cast_unsigned().into() }
}

pub fn topic_number(topic: &str) -> u64 {
    xxh3_64(topic.as_bytes()) | HASHED_INCARNATIONS
}

/// Decodes a stored entry as an ingress's offset: the hash of the topic's name, the partition and the
/// position. `None` for any other entry.
pub fn position_of(key: &[u8], value: &[u8]) -> Option<(u64, i32, ConsumerPosition)> {
    let Key::Accepted { incarnation, number, .. } = Key::decode(key)? else { return None };
    Some((incarnation, number.try_into().ok()?, minicbor::decode(value).ok()?))
}

#[derive(Default, Encode, Decode)]
pub struct ConsumerPosition {
    /// The offset of the next record, or -2 for the partition's beginning.
    #[n(0)]
    pub next: i64,
    /// Distinguishes a topic from an earlier one of the same name; 0 if the brokers have no ids.
    #[n(1)]
    pub(super) topic_id: u64,
    /// The leader epoch of the record before `next`.
    #[n(2)]
    pub(super) last_epoch: Option<i32>,
    /// How many offsets Kafka deleted before they were read. Cleared when the operator accepts the loss.
    #[n(3)]
    pub(super) missed: Option<i64>,
    /// The offset and hash of the last record that was read. If the brokers have no topic ids, it reveals a
    /// topic that was created again.
    #[n(4)]
    pub(super) witness: Option<RecordFingerprint>,
    /// Whether the partition has lost records that were read, until the operator accepts that.
    #[n(5)]
    pub(super) has_shrunk: Option<bool>,
}

/// The offset and hash of a record that an ingress has read. Kafka never changes the record at an offset, so
/// a different one there means that the topic was created again or has lost records.
#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(super) struct RecordFingerprint {
    #[n(0)]
    pub(super) offset: i64,
    #[n(1)]
    hash: u64,
}

impl RecordFingerprint {
    pub(super) fn new(record: &Record) -> Self {
        let mut hash = record.time_ms.unwrap_or(-1).cast_unsigned();
        for bytes in [&record.key, &record.value] {
            hash = xxh3_64_with_seed(bytes.as_deref().unwrap_or_default(), hash);
        }
        Self { offset: record.offset, hash }
    }
}

#[derive(Encode, Decode)]
pub(super) struct StoredRecord<'a> {
    #[b(0)]
    pub(super) topic: &'a str,
    #[b(1)]
    pub(super) key: Option<&'a ByteSlice>,
    #[b(2)]
    pub(super) value: Option<&'a ByteSlice>,
    #[b(3)]
    pub(super) message_id: &'a str,
}

#[derive(Encode, Decode)]
pub(super) struct StoredBatch<'a> {
    #[b(0)]
    pub(super) topic: &'a str,
    #[n(1)]
    pub(super) producer: i64,
    #[n(2)]
    pub(super) epoch: i16,
    #[n(3)]
    pub(super) sequence: i32,
    #[n(4)]
    pub(super) floor: i64,
    /// The outbox numbers of its records.
    #[n(5)]
    pub(super) numbers: Vec<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_with_a_witness_has_golden_bytes() {
        let witness = Some(RecordFingerprint { offset: 8, hash: 7 });
        let position =
            ConsumerPosition { next: 9, witness, has_shrunk: Some(true), ..ConsumerPosition::default() };
        let bytes = minicbor::to_vec(position).unwrap();
        assert_eq!(bytes, b"\x86\x09\x00\xf6\xf6\x82\x08\x07\xf5");
    }

    #[test]
    fn offsets_are_told_from_batches() {
        let key = partition_key("a/b", &TopicPartition::default()).to_vec();
        let position = minicbor::to_vec(ConsumerPosition { next: 1, ..ConsumerPosition::default() }).unwrap();
        assert!(position_of(&key, &position).is_some());
        assert!(position_of(&key, b"\x86\x61t\x01\x02\x03\x04\x82\x05\x06").is_none());
    }

    #[test]
    fn stored_values_have_golden_bytes() {
        let position = |last_epoch| {
            minicbor::to_vec(ConsumerPosition {
                next: 300,
                topic_id: 7,
                last_epoch,
                ..ConsumerPosition::default()
            })
            .unwrap()
        };
        assert_eq!(position(None), b"\x82\x19\x01\x2c\x07");
        assert_eq!(position(Some(2)), b"\x83\x19\x01\x2c\x07\x02");
        let missed =
            ConsumerPosition { next: 1, topic_id: 7, missed: Some(9), ..ConsumerPosition::default() };
        assert_eq!(minicbor::to_vec(missed).unwrap(), b"\x84\x01\x07\xf6\x09");
        let record = StoredRecord { topic: "t", key: None, value: Some(b"v"[..].into()), message_id: "m" };
        assert_eq!(minicbor::to_vec(record).unwrap(), b"\x84\x61t\xf6\x41v\x61m");
        let batch =
            StoredBatch { topic: "t", producer: 1, epoch: 2, sequence: 3, floor: 4, numbers: vec![5, 6] };
        assert_eq!(minicbor::to_vec(batch).unwrap(), b"\x86\x61t\x01\x02\x03\x04\x82\x05\x06");
        // XXH3-64 of no bytes is 0x2d06800538d394c2.
        let key = partition_key("a/in", &TopicPartition { topic: "".into(), partition: 3 });
        assert_eq!(key, Key::Accepted { id: "a/in", incarnation: 0xad06_8005_38d3_94c2, number: 3 });
    }
}
