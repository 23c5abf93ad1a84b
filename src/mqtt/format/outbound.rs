//! Converts a value sent to an egress into a PUBLISH: topic, payload, QoS, retain flag and properties.

use fogfun_core::connector::MessageId;
use fogfun_core::connector::format::UnencodableValue;
use fogfun_core::limits::{MQTT_PAYLOAD_BYTES_MAX, TOPIC_BYTES_MAX};
use fogfun_core::value::payload::Payload;
use fogfun_core::value::protobuf::Reader;
use fogfun_core::value::topic_records::{KAFKA_PRODUCER_RECORD, KafkaRecord, NOTHING_AT};
use fogfun_core::value::{Address, TypedValue};
use smol_str::SmolStr;

use crate::config::{EgressConfig, PayloadFormat};
use crate::publish::{CORRELATION_DATA, OutboxRecord, RESPONSE_TOPIC};
use crate::record::{MqttRecord, MqttRecordError};
use crate::topic::{TopicError, check_result_topic, refused_character};

/// Encodes a value that a function sent to an egress. On an error the value becomes a dead letter.
///
/// A `KafkaProducerRecord` supplies topic and payload; its key matters only for `keyed_topics`. An
/// [`MqttRecord`] supplies all fields that it sets. Any other value uses the egress's topic template and
/// format.
///
/// The SDKs put a number into a `KafkaProducerRecord` in binary and without its type, so no format can be
/// applied: eight bytes may be a `double` or a `long`. If the egress has a format, such a record is an error,
/// whose text explains how to send a number.
pub fn outbox_of(
    config: &EgressConfig,
    caller: Option<&Address>,
    value: &TypedValue,
    message_id: MessageId,
) -> Result<OutboxRecord, EncodeError> {
    let mut record = match value.typename.as_str() {
        KAFKA_PRODUCER_RECORD => {
            let KafkaRecord { key, value: payload, topic } = KafkaRecord::decode(value.bytes())
                .map_err(|error| EncodeError::KafkaProducerRecord { cause: error.to_string() })?;
            if config.format != PayloadFormat::Raw && is_encoded(payload) {
                return Err(EncodeError::Encoded);
            }
            let topic = match topic {
                "" => templated(config, caller)?,
                _ if config.keyed_topics.iter().any(|keyed| keyed == topic) => {
                    let key =
                        std::str::from_utf8(key).ok().filter(|key| !key.is_empty() && !key.contains('/'));
                    named(&format!("{topic}/{}", key.ok_or(EncodeError::Key)?))?
                }
                _ => named(topic)?,
            };
            outbox(config, topic, Payload::copy_from(payload))
        }
        NOTHING_AT => {
            let payload = if config.format == PayloadFormat::Json {
                Payload::copy_from(b"null")
            } else {
                Payload::EMPTY
            };
            outbox(config, named(&String::from_utf8_lossy(value.bytes()))?, payload)
        }
        MqttRecord::TYPENAME => {
            let record = MqttRecord::decode(value.bytes())?;
            check_characters(&record.properties)?;
            let (mut properties, others): (Vec<_>, Vec<_>) =
                record.properties.into_iter().partition(|(name, _)| is_reserved(name));
            properties.extend(others);
            OutboxRecord {
                qos: record.qos.unwrap_or(config.qos),
                retain: record.retain.unwrap_or(config.retain),
                properties,
                ..outbox(config, named(&record.topic)?, record.payload.into())
            }
        }
        _ => outbox(config, templated(config, caller)?, config.format.encode(value)?),
    };

    if record.text_bytes_max() > TOPIC_BYTES_MAX {
        return Err(EncodeError::PropertyTooLong { bytes: record.text_bytes_max() });
    }
    if record.payload.len() > MQTT_PAYLOAD_BYTES_MAX {
        return Err(EncodeError::TooLong { bytes: record.payload.len() });
    }

    record.message_id = message_id;
    Ok(record)
}

fn is_reserved(name: &str) -> bool {
    name == RESPONSE_TOPIC || name == CORRELATION_DATA
}

/// Rejects properties with characters that may make a broker close the connection, again at every resend.
fn check_characters(properties: &[(String, String)]) -> Result<(), EncodeError> {
    for (name, value) in properties {
        // Correlation data are bytes, not text.
        let value = if name == CORRELATION_DATA { "" } else { value };
        if let Some(found) = refused_character(name).or_else(|| refused_character(value)) {
            let name = name.escape_debug().to_string();
            return Err(EncodeError::Character { name, code: found.into() });
        }
    }
    Ok(())
}

/// A value cannot be published by this egress. The error is the sending function's; no state has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    #[error(transparent)]
    Topic(#[from] TopicError),
    #[error("neither the egress nor the record names a topic")]
    NoTopic,
    #[error("the topic is in `keyedTopics`, so the record needs a key that is text without `/`")]
    Key,
    #[error("not a KafkaProducerRecord: {cause}")]
    KafkaProducerRecord { cause: String },
    #[error(
        "the value is binary, because the SDK encodes numbers and typed values that way in a Kafka record. \
         Send it with `egress_message_builder`, which applies the egress's `format`, or as a string"
    )]
    Encoded,
    #[error("not an MQTT record: {0}")]
    MqttRecord(#[from] MqttRecordError),
    #[error(transparent)]
    Value(#[from] UnencodableValue),
    #[error("the property `{name}` has U+{code:04X}, a character that brokers refuse")]
    Character { name: String, code: u32 },
    #[error("the name or value of a property is {bytes} bytes long; MQTT allows {TOPIC_BYTES_MAX}")]
    PropertyTooLong { bytes: usize },
    #[error(
        "the payload is {bytes} bytes long; the limit for MQTT is {MQTT_PAYLOAD_BYTES_MAX} on every board"
    )]
    TooLong { bytes: usize },
}

/// Returns whether `payload` is a number or typed value as StateFun's SDKs encode it for Kafka.
///
/// | sent | bytes |
/// |---|---|
/// | Go `int` or `float`, Python `int` | 4, big-endian |
/// | `long` or `double`, Python `float` | 8, big-endian |
/// | anything with a built-in `value_type` | a protobuf message whose only field has number 1 |
///
/// A number whose bytes are readable text is indistinguishable from that text, and is treated as text.
fn is_encoded(payload: &[u8]) -> bool {
    let is_unreadable = |letter: char| letter.is_control() && !letter.is_whitespace();
    let is_text = || std::str::from_utf8(payload).is_ok_and(|text| !text.contains(is_unreadable));
    let mut fields = Reader::new(payload);
    let is_wrapper = matches!((fields.next(), fields.next()), (Some(Ok(field)), None) if field.number == 1);
    is_wrapper || matches!(payload.len(), 4 | 8) && !is_text()
}

pub(crate) fn outbox(config: &EgressConfig, topic: SmolStr, payload: Payload) -> OutboxRecord {
    OutboxRecord {
        topic,
        payload,
        qos: config.qos,
        retain: config.retain,
        message_id: MessageId::NONE,
        properties: Vec::new(),
        expires_at_ms: None,
    }
}

fn named(topic: &str) -> Result<SmolStr, EncodeError> {
    check_result_topic(topic)?;
    Ok(topic.into())
}

fn templated(config: &EgressConfig, caller: Option<&Address>) -> Result<SmolStr, EncodeError> {
    let template = config.topic.as_ref().ok_or(EncodeError::NoTopic)?;
    Ok(template.fill(caller)?)
}
