//! An outgoing Kafka record: converted from a function's value, stored in the outbox, and written into a
//! batch.

use std::sync::Arc;

use fogfun_core::connector::format::UnencodableValue;
use fogfun_core::connector::{MessageId, OutgoingValue};
use fogfun_core::state::value::{Envelope, encode};
use fogfun_core::value::TypedValue;
use fogfun_core::value::message::Headers;
use fogfun_core::value::payload::Payload;
use fogfun_core::value::protobuf::WireError;
use fogfun_core::value::topic_records::{KAFKA_PRODUCER_RECORD, KafkaRecord, MQTT_RECORD, NOTHING_AT};
use smol_str::SmolStr;

use crate::batch::BatchWriter;
use crate::config::{EgressConfig, InvalidTopic, check_topic};
use crate::values::StoredRecord;

pub(super) struct Record {
    /// The record's number in the outbox, which is part of its storage key.
    pub(super) number: u64,
    key: Option<Payload>,
    value: Option<Payload>,
    message_id: MessageId,
}

/// Converts a function's value to the Kafka record that Flink's egress expects. Fails if it cannot be
/// converted.
pub fn producer_record(config: &EgressConfig, envelope: &Envelope) -> Result<TypedValue, RecordError> {
    let (topic, record) = Record::from_value(
        config,
        0,
        &OutgoingValue { envelope, message_id: MessageId::NONE, has_room: true },
    )?;
    match (&record.value, record.key.as_deref().map(std::str::from_utf8)) {
        (None, _) => Err(RecordError::TombstoneOnFlink),
        (_, Some(Err(_))) => Err(RecordError::BinaryKeyOnFlink),
        _ => Ok(record.letter(&topic).value),
    }
}

/// Converts a function's value for display: returns its topic, and its Kafka record as `KEY:VALUE`.
pub(crate) fn shown_record(
    config: &EgressConfig,
    outgoing: &OutgoingValue<'_>,
) -> Result<(SmolStr, Vec<u8>), RecordError> {
    let (topic, record) = Record::from_value(config, 0, outgoing)?;
    let parts = [&record.key, &record.value].map(|bytes| bytes.as_deref().unwrap_or_default());
    Ok((topic, parts.join(&b':')))
}

/// The partition that Java's producer chooses for this key, among `count`.
pub fn partition_of(key: &[u8], count: usize) -> Option<usize> {
    ((murmur2(key) & 0x7fff_ffff) as usize).checked_rem(count)
}

impl Record {
    pub(super) fn new(number: u64, key: &[u8], value: Vec<u8>, message_id: MessageId) -> Self {
        Self { number, key: Some(Payload::copy_from(key)), value: Some(value.into()), message_id }
    }

    /// Converts a function's value to a Kafka record with the outbox number `number`, and returns it with its
    /// topic.
    pub(super) fn from_value(
        config: &EgressConfig,
        number: u64,
        outgoing: &OutgoingValue<'_>,
    ) -> Result<(SmolStr, Self), RecordError> {
        let Envelope { caller, value: argument, headers, .. } = outgoing.envelope;
        let caller = caller.as_ref().map_or("", |caller| caller.id()).as_bytes();
        let (topic, key, value) = match argument.typename.as_str() {
            KAFKA_PRODUCER_RECORD => {
                let record = KafkaRecord::decode(argument.bytes());
                let record = record.map_err(RecordError::Malformed)?;
                let is_tombstone = headers.as_ref().is_some_and(|all| all.bytes(TOMBSTONE).is_some());
                (record.topic, record.key, (!is_tombstone).then(|| Payload::copy_from(record.value)))
            }
            NOTHING_AT => (std::str::from_utf8(argument.bytes()).unwrap_or_default(), caller, None),
            MQTT_RECORD => return Err(RecordError::Mqtt),
            _ if argument.value.is_none() => ("", caller, None),
            _ => ("", caller, Some(config.format.encode(argument)?)),
        };
        let topic = match topic {
            "" => config.topic.clone().ok_or(RecordError::NoTopic)?,
            named => check_topic(named).map(|()| named.into())?,
        };
        let key = (!key.is_empty()).then(|| Payload::copy_from(key));
        Ok((topic, Self { number, key, value, message_id: outgoing.message_id }))
    }

    pub(super) fn decode(number: u64, stored: &[u8]) -> Option<(SmolStr, Self)> {
        let StoredRecord { topic, key, value, message_id } = minicbor::decode(stored).ok()?;
        let [key, value] = [key, value].map(|bytes| bytes.map(|bytes| Payload::copy_from(bytes)));
        Some((topic.into(), Self { number, key, value, message_id: MessageId::from_text(message_id)? }))
    }

    pub(super) fn encode(&self, topic: &str, out: &mut Vec<u8>) {
        let [key, value] = [&self.key, &self.value].map(|bytes| bytes.as_deref().map(Into::into));
        encode(&StoredRecord { topic, key, value, message_id: self.message_id.as_str() }, out);
    }

    pub(super) fn write(&self, batch: &mut BatchWriter) {
        batch.push(
            self.key.as_deref(),
            self.value.as_deref(),
            (MESSAGE_ID_HEADER, self.message_id.as_bytes()),
        );
    }

    /// The dead letter of a record that Kafka refuses, from which `dlq retry` makes the record again.
    pub(super) fn letter(&self, topic: &str) -> Envelope {
        let key = self.key.as_deref().unwrap_or_default();
        let record = KafkaRecord { key, value: self.value.as_deref().unwrap_or_default(), topic };
        let mut headers = Headers::new();
        headers.push("topic", topic.as_bytes());
        if self.value.is_none() {
            headers.push(TOMBSTONE, &b"true"[..]);
        }
        let argument = TypedValue::new(KAFKA_PRODUCER_RECORD, record.encode());
        Envelope::new(None, argument, Some(Arc::new(headers)))
    }

    /// The partition that Java's producer chooses for the key. Records without a key go to one partition for
    /// `RUN_RECORDS` records, and then to another.
    pub(super) fn partition(&self, count: usize) -> Option<i32> {
        match &self.key {
            Some(key) => partition_of(key, count)?.try_into().ok(),
            None => (self.number / RUN_RECORDS).checked_rem(count as u64)?.try_into().ok(),
        }
    }

    pub(super) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// An upper bound of the record's size in a batch.
    pub(super) fn wire_bytes(&self) -> usize {
        self.payloads().map(|payload| payload.len()).sum::<usize>() + 80
    }

    /// The bytes that it takes in memory, with the spare capacity of a queue.
    pub(super) fn memory_bytes(&self) -> usize {
        self.payloads().map(Payload::heap_bytes).sum::<usize>() + 3 * size_of::<Self>() / 2
    }

    fn payloads(&self) -> impl Iterator<Item = &Payload> {
        self.key.iter().chain(&self.value)
    }
}

fn murmur2(bytes: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, rest) = bytes.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ u32::try_from(bytes.len()).unwrap_or(0);
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ word >> 24).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        hash = (hash ^ rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte)))
            .wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

/// The header that marks the dead letter of a record without a value, which StateFun's Kafka record type
/// cannot express.
const TOMBSTONE: &str = "tombstone";
const MESSAGE_ID_HEADER: &str = "fogfun-message-id";
/// How many consecutive records without a key go to the same partition, so that they can share a batch.
const RUN_RECORDS: u64 = 64;

/// Why a function's value cannot be converted to a Kafka record.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("not a KafkaProducerRecord: {0}")]
    Malformed(#[source] WireError),
    #[error("an MQTT record cannot be sent to Kafka")]
    Mqtt,
    #[error(transparent)]
    Format(#[from] UnencodableValue),
    #[error("neither the egress nor the record names a topic")]
    NoTopic,
    #[error(transparent)]
    Topic(#[from] InvalidTopic),
    #[error("Flink's egress cannot write a record without a value")]
    TombstoneOnFlink,
    #[error("Flink's egress accepts only keys that are UTF-8")]
    BinaryKeyOnFlink,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_letter_tells_a_tombstone_from_an_empty_value() {
        let config = EgressConfig {
            topic: None,
            format: fogfun_core::connector::format::PayloadFormat::Raw,
            batch_bytes_max: 1,
        };
        let message_id = MessageId::NONE;
        for value in [None, Some(Payload::EMPTY)] {
            let record = Record { number: 0, key: None, value, message_id };
            let outgoing = OutgoingValue { envelope: &record.letter("out"), message_id, has_room: true };
            assert_eq!(
                Record::from_value(&config, 1, &outgoing).unwrap().1.value.as_deref(),
                record.value.as_deref()
            );
        }
    }

    /// The cases of Kafka's `UtilsTest.testMurmur2`.
    #[test]
    fn keys_have_the_hashes_of_javas_producer() {
        let cases = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("abc", 479_470_107),
        ];
        for (key, hash) in cases {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        }
    }
}
