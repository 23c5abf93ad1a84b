//! Passes a Kafka record to the worker: its key is the id, and its value is the payload.

use std::sync::Arc;

use bytes::Bytes;
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::connector::format::DecodeError;
use fogfun_core::connector::{
    DeadLetterReason, DecodedRecord, UNDECODED_TYPENAME, UndecodableReason, WorkerApi,
};
use fogfun_core::limits::{ID_BYTES_MAX, SizeLimits};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::TypedValue;
use fogfun_core::value::message::Headers;
use fogfun_core::value::payload::Payload;
use itoa::Buffer;

use super::RecordOrigin;
use crate::batch::Record;
use crate::config::TopicConfig;

/// Has the worker route a record, or make a dead letter of it. Returns about how much memory that takes.
pub(super) fn accept(
    topic: &TopicConfig,
    origin: RecordOrigin,
    record: &Record,
    worker: &mut dyn WorkerApi,
) -> usize {
    let mut headers = Headers::new();
    headers.push("topic", topic.name.as_bytes());
    headers.push("partition", Buffer::new().format(origin.partition).as_bytes());
    headers.push("offset", Buffer::new().format(record.offset).as_bytes());
    if origin.is_queued {
        headers.mark_queued();
    }
    if let Some(time_ms) = record.time_ms {
        headers.push("timestamp", Buffer::new().format(time_ms).as_bytes());
    }

    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let metadata_bytes = length(&record.key) + record.headers.len();
    let bytes = length(&record.value) + metadata_bytes;

    // A value within the highest configurable limit is kept intact in its dead letter, so that it can be
    // retried under a higher limit.
    let refusal = if let Err(size) = SizeLimits::HIGHEST.check_value(length(&record.value)) {
        Some(format!("the record was not kept: its value is {size}"))
    } else if metadata_bytes > METADATA_BYTES_MAX || record.headers().nth(HEADERS_MAX).is_some() {
        Some(format!(
            "the record was not kept: its key and headers total {metadata_bytes} bytes; the limit is \
             {METADATA_BYTES_MAX}, in at most {HEADERS_MAX} headers"
        ))
    } else {
        None
    };
    if let Some(text) = refusal {
        worker.accept(Err(invalid(DeadLetterKind::TooLarge, &text)), &|| undecoded(&headers, None, None));
        return bytes;
    }

    for (name, value) in record.headers() {
        headers.push(&format!("property.{}", String::from_utf8_lossy(&name)), &value[..]);
    }
    // A copy, because a message must not keep the broker's whole answer in memory.
    let value = record.value.as_deref().map(Bytes::copy_from_slice);
    let bytes = (bytes + headers.heap_bytes() + MESSAGE_BYTES) * topic.targets.len().max(1);
    route(Some(topic), record.key.as_deref(), value.as_ref(), headers, worker);
    bytes
}

/// Routes a dead letter of this ingress again.
pub(super) fn accept_again(topics: &[TopicConfig], letter: &Envelope, worker: &mut dyn WorkerApi) {
    let all = letter.headers.clone().unwrap_or_default();
    let mut headers = Headers::new();
    all.iter().filter(|(name, _)| *name != KEY).for_each(|(name, value)| headers.push(name, value));
    let topic = topics.iter().rfind(|topic| all.text("topic") == Some(&topic.name));
    let value = letter.value.value.as_ref().map(Payload::to_bytes);
    route(topic, all.bytes(KEY), value.as_ref(), headers, worker);
}

fn route(
    topic: Option<&TopicConfig>,
    key: Option<&[u8]>,
    value: Option<&Bytes>,
    headers: Headers,
    worker: &mut dyn WorkerApi,
) {
    let headers = Arc::new(headers);
    worker.accept(decode(topic, key, value, &headers), &|| undecoded(&headers, key, value));
}

fn decode<'a>(
    topic: Option<&'a TopicConfig>,
    key: Option<&[u8]>,
    value: Option<&Bytes>,
    headers: &Arc<Headers>,
) -> Result<DecodedRecord<'a>, UndecodableReason> {
    let topic =
        topic.ok_or_else(|| invalid(DeadLetterKind::Topic, "the ingress no longer lists the topic"))?;
    let value = value.ok_or_else(|| invalid(DeadLetterKind::NoValue, TOMBSTONE))?;
    let id = match key.filter(|key| !key.is_empty()) {
        None if topic.targets.is_empty() => None,
        None => {
            return Err(invalid(
                DeadLetterKind::Id,
                "the record has no key, which would be the id of its targets",
            ));
        }
        Some(key) if key.len() > ID_BYTES_MAX => {
            return Err(
                DecodeError::TooLong { what: "the key", bytes: key.len(), bytes_max: ID_BYTES_MAX }.into()
            );
        }
        Some(key) => Some(
            std::str::from_utf8(key).map_err(|_| invalid(DeadLetterKind::Id, "the key is not UTF-8"))?.into(),
        ),
    };
    let corrected = topic.format.check(value, topic.value_type.as_deref(), topic.reader)?;
    let value = topic.format.decode(corrected.as_ref().unwrap_or(value), topic.value_type.clone())?;
    let headers = Some(Arc::clone(headers));
    Ok(DecodedRecord { targets: &topic.targets, id, value, headers, repeat_key: None, reply_to: None })
}

fn undecoded(headers: &Headers, key: Option<&[u8]>, value: Option<&Bytes>) -> Envelope {
    let mut headers = headers.clone();
    if let Some(key) = key {
        headers.push(KEY, key);
    }
    let mut argument = TypedValue::new(UNDECODED_TYPENAME, Payload::EMPTY);
    argument.value = value.cloned().map(Payload::from);
    Envelope::new(None, argument, Some(Arc::new(headers)))
}

fn invalid(kind: DeadLetterKind, text: &str) -> UndecodableReason {
    UndecodableReason::Invalid(DeadLetterReason::new(kind, text))
}

const TOMBSTONE: &str = "the record has no value: it is a tombstone. `ignoreTombstones: true` in the \
    topic's entry skips tombstones";
/// The header in which a dead letter keeps the record's key.
const KEY: &str = "key";
/// The size limit of a record's key and headers together. It equals the limit of an MQTT record's topic and
/// properties.
const METADATA_BYTES_MAX: usize = 64 * 1024;
const HEADERS_MAX: usize = 256;
/// About what a message and a new address take in memory, without value and headers.
const MESSAGE_BYTES: usize = 512;
