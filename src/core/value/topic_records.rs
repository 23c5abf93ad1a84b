//! The types of values that specify their own topic when they are sent to an egress.

use super::protobuf::{Reader, WireError, put_bytes};

/// The type name of StateFun's record for Kafka egresses.
pub const KAFKA_PRODUCER_RECORD: &str = "type.googleapis.com/io.statefun.sdk.egress.KafkaProducerRecord";
/// The type name of an `MqttRecord`.
pub const MQTT_RECORD: &str = "fogfun.types/mqtt-record";
/// The type of Python's `None` sent to an explicit topic. The value's bytes are the topic. The egress decides
/// whether the payload is `null` or empty.
pub const NOTHING_AT: &str = "fogfun.types/nothing-at";

/// StateFun's record for Kafka egresses: `1 key · 2 value_bytes · 3 topic`.
#[derive(Default)]
pub struct KafkaRecord<'a> {
    /// The record's key. Most SDKs write text, but Java's may write any bytes.
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub topic: &'a str,
}

impl<'a> KafkaRecord<'a> {
    pub fn decode(message: &'a [u8]) -> Result<Self, WireError> {
        let mut record = Self::default();
        for field in Reader::new(message) {
            let field = field?;
            match field.number {
                1 => record.key = field.bytes()?,
                2 => record.value = field.bytes()?,
                3 => record.topic = field.text()?,
                _ => {}
            }
        }
        Ok(record)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(1, self.key, &mut out);
        put_bytes(2, self.value, &mut out);
        put_bytes(3, self.topic.as_bytes(), &mut out);
        out
    }
}

/// Describes a record for a Kafka egress to the operator. Returns `None` for any other value.
pub fn text(typename: &str, bytes: &[u8]) -> Option<String> {
    if typename != KAFKA_PRODUCER_RECORD {
        return None;
    }
    let KafkaRecord { key, value, topic } = KafkaRecord::decode(bytes).ok()?;
    let topic = if topic.is_empty() { "the egress's topic".to_owned() } else { format!("topic {topic}") };
    let key = if key.is_empty() { String::new() } else { format!(", key {}", text_or_escaped(key)) };
    Some(format!("{topic}{key}: {}", text_or_escaped(value)))
}

/// Escapes bytes that are not text, because StateFun's SDKs write numbers in binary.
fn text_or_escaped(bytes: &[u8]) -> String {
    let is_text = |character: char| !character.is_control() || character.is_ascii_whitespace();
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().all(is_text) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}
