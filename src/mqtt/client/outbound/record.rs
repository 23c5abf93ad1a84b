//! Converts an outbox record into a PUBLISH, and checks that it fits into one.

use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::MessageId;
use fogfun_core::limits::TOPIC_BYTES_MAX;
use fogfun_core::value::payload::{allocation_bytes, text_heap_bytes};

use super::super::wire::OutputBuffer;
use super::BrokerLimits;
use crate::codec::{PublishRef, publish_bytes};
use crate::config::{Protocol, Qos};
use crate::publish::{CORRELATION_DATA, OutboxRecord, RESPONSE_TOPIC};
use crate::topic::{TopicError, is_url};

#[inline]
pub(super) fn packet_of<'a>(
    now: Instant,
    record: &'a OutboxRecord,
    qos: Qos,
    id: u16,
    peer: &BrokerLimits,
) -> PublishRef<'a> {
    let is_reserved = |(name, _): &&(String, String)| name == RESPONSE_TOPIC || name == CORRELATION_DATA;
    // The response topic and correlation data are stored before the user properties.
    let properties = record.published_properties();
    let (reserved, user_properties) = properties.split_at(properties.iter().take_while(is_reserved).count());
    let find =
        |wanted: &str| reserved.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    let left_ms = record.expires_at_ms.map(|at_ms| at_ms.get().saturating_sub(now.as_millis()));
    PublishRef {
        dup: false,
        qos,
        retain: record.retain && peer.retain_available,
        id,
        topic: record.topic.as_bytes(),
        payload: &record.payload,
        response_topic: find(RESPONSE_TOPIC),
        correlation_data: find(CORRELATION_DATA).map(str::as_bytes),
        user_properties,
        message_id: (record.message_id != MessageId::NONE).then(|| record.message_id.as_bytes()),
        expiry_s: left_ms.map(|left_ms| u32::try_from(left_ms.div_ceil(1_000)).unwrap_or(u32::MAX)),
    }
}

/// Returns the reason why the record cannot be sent to this broker, if any. An outbox entry written by an
/// older version may exceed MQTT's string length, or have a URL as its topic.
pub(super) fn unfit(
    record: &OutboxRecord,
    packet: &PublishRef<'_>,
    peer: &BrokerLimits,
    protocol: Protocol,
) -> Option<String> {
    if is_url(&record.topic) {
        return Some(TopicError::Url.to_string());
    }
    let longest = record.text_bytes_max();
    if longest > TOPIC_BYTES_MAX {
        return Some(format!(
            "its topic or a property is {longest} bytes long; MQTT allows {TOPIC_BYTES_MAX}"
        ));
    }
    let bytes = publish_bytes(packet, protocol);
    (bytes > peer.packet_bytes_max)
        .then(|| format!("the packet is {bytes} bytes long; the broker's limit is {}", peer.packet_bytes_max))
}

pub(super) fn publish(
    record: &OutboxRecord,
    packet: &PublishRef<'_>,
    peer: &BrokerLimits,
    wire: &mut OutputBuffer,
) {
    if record.retain && !peer.retain_available {
        wire.event(
            AlarmKind::RetainUnavailable,
            format!(
                "the broker does not support retained messages; published {} without retain",
                record.topic
            ),
        );
    }
    wire.publish(packet);
}

/// The record's approximate heap size, in bytes.
#[inline]
pub(super) fn record_bytes(record: &OutboxRecord) -> usize {
    let properties = &record.properties;
    let text = |text: &String| allocation_bytes(text.capacity());
    text_heap_bytes(&record.topic)
        + record.payload.heap_bytes()
        + allocation_bytes(properties.capacity() * size_of::<(String, String)>())
        + properties.iter().map(|(name, value)| text(name) + text(value)).sum::<usize>()
}
