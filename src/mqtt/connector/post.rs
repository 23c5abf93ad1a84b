//! The messages (*posts*) that ingresses and egresses exchange when they share one MQTT session.
//!
//! A post may still wait in a backlog after module.yaml has changed, so every MQTT connector can read every
//! kind. docs/internals/formats/keys.md lists their fields.

use fogfun_core::connector::shared_session::RESULT_TYPENAME;
use fogfun_core::state::value::{Envelope, encode};
use fogfun_core::value::TypedValue;
use minicbor::{Decode, Encode};

use crate::client::session::{RefusalScope, decode_outbox, encode_outbox};
use crate::config::Qos;
use crate::publish::{OutboxRecord, ReceivedPublish};

#[derive(Clone, PartialEq, Debug)]
pub(super) enum SessionMessage {
    /// A result to publish, sent by an egress to the ingress that owns the shared session.
    Result(OutboxRecord),
    /// A result that the broker refused, returned by the session's owner to the egress that sent it.
    Refused { record: OutboxRecord, reason: String, scope: RefusalScope },
    /// A received record that the session's owner forwards to another ingress, or Home Assistant's birth
    /// message that it forwards to an egress. `oversize` is the size of a packet whose payload was skipped.
    Received { publish: ReceivedPublish, oversize: Option<usize> },
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct RefusedValue<'a> {
    #[cbor(b(0), with = "minicbor::bytes")]
    record: &'a [u8],
    #[b(1)]
    reason: &'a str,
    #[n(2)]
    is_of_topic: bool,
    #[cbor(n(3), skip_if = "std::ops::Not::not")]
    has_expired: bool,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct ReceivedValue<'a> {
    #[b(0)]
    topic: &'a str,
    #[cbor(b(1), with = "minicbor::bytes")]
    payload: &'a [u8],
    #[n(2)]
    qos: u8,
    #[n(3)]
    retain: bool,
    #[n(4)]
    is_queued: bool,
    #[n(5)]
    user_properties: Vec<(String, String)>,
    #[n(6)]
    response_topic: Option<String>,
    #[cbor(b(7), with = "minicbor::bytes")]
    correlation_data: Option<&'a [u8]>,
    #[n(8)]
    subscription_ids: Vec<u32>,
    #[n(9)]
    oversize: Option<usize>,
    #[cbor(n(10), skip_if = "Vec::is_empty")]
    had_by: Vec<u64>,
}

impl SessionMessage {
    pub(super) fn into_value(self) -> TypedValue {
        let mut bytes = Vec::new();
        let typename = match self {
            Self::Result(record) => {
                encode_outbox(&record, &mut bytes);
                RESULT_TYPENAME
            }
            Self::Refused { record: refused, reason, scope } => {
                let mut record = Vec::new();
                encode_outbox(&refused, &mut record);
                let is_of_topic = scope == RefusalScope::Topic;
                let has_expired = scope == RefusalScope::Expired;
                encode(
                    &RefusedValue { record: &record, reason: &reason, is_of_topic, has_expired },
                    &mut bytes,
                );
                REFUSED
            }
            Self::Received { publish, oversize } => {
                let value = ReceivedValue {
                    topic: &publish.topic,
                    payload: &publish.payload,
                    qos: publish.qos as u8,
                    retain: publish.retain,
                    is_queued: publish.is_queued,
                    user_properties: publish.user_properties,
                    response_topic: publish.response_topic,
                    correlation_data: publish.correlation_data.as_deref(),
                    subscription_ids: publish.subscription_ids,
                    oversize,
                    had_by: publish.had_by,
                };
                encode(&value, &mut bytes);
                RECEIVED
            }
        };

        TypedValue::new(typename, bytes)
    }

    /// Decodes a message from another connector. Returns `None` if it has another type name or is malformed.
    pub(super) fn from_envelope(posted: &Envelope) -> Option<Self> {
        let bytes = posted.value.bytes();
        match posted.value.typename.as_str() {
            RESULT_TYPENAME => decode_outbox(bytes).map(Self::Result),
            REFUSED => {
                let RefusedValue { record, reason, is_of_topic, has_expired } =
                    minicbor::decode(bytes).ok()?;
                let scope = match (is_of_topic, has_expired) {
                    (true, _) => RefusalScope::Topic,
                    (false, true) => RefusalScope::Expired,
                    (false, false) => RefusalScope::Record,
                };
                Some(Self::Refused { record: decode_outbox(record)?, reason: reason.to_owned(), scope })
            }
            RECEIVED => {
                let value: ReceivedValue<'_> = minicbor::decode(bytes).ok()?;
                let publish = ReceivedPublish {
                    topic: value.topic.into(),
                    payload: value.payload.to_vec().into(),
                    qos: Qos::from_number(value.qos)?,
                    retain: value.retain,
                    is_queued: value.is_queued,
                    user_properties: value.user_properties,
                    response_topic: value.response_topic,
                    correlation_data: value.correlation_data.map(|data| data.to_vec().into()),
                    subscription_ids: value.subscription_ids,
                    had_by: value.had_by,
                };
                Some(Self::Received { publish, oversize: value.oversize })
            }
            _ => None,
        }
    }
}

/// Estimates the memory that a result takes in a shared session's outbox. The sending egress and the
/// session's owner both use this estimate, so their counts agree.
pub(super) fn bytes_of(record: &OutboxRecord) -> u64 {
    let properties = record.properties.iter().map(|(name, value)| name.len() + value.len());
    (ENTRY_BYTES + record.topic.len() + record.payload.len() + properties.sum::<usize>()) as u64
}

pub(super) const REFUSED: &str = "fogfun.mqtt/refused";
pub(super) const RECEIVED: &str = "fogfun.mqtt/received";
/// The estimated memory of an outbox entry, without the bytes of its topic, payload and properties.
const ENTRY_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn posts_have_these_bytes() {
        let record = OutboxRecord::new("t", b"x", Qos::ExactlyOnce).with_egress("a/b");
        let publish = ReceivedPublish {
            topic: "t".into(),
            payload: "x".into(),
            qos: Qos::AtLeastOnce,
            retain: true,
            is_queued: false,
            user_properties: vec![("a".into(), "b".into())],
            response_topic: Some("r".into()),
            correlation_data: Some("c".into()),
            subscription_ids: vec![7],
            had_by: Vec::new(),
        };
        let result = b"\xA6\x00\x61t\x01\x41x\x02\x02\x03\xF4\x04\x60\x05\x81\x82\x6Dfogfun-egress\x63a/b";
        let refused = [b"\xA3\x00\x58\x22", &result[..], b"\x01\x62no\x02\xF5"].concat();
        let received =
            b"\xAA\x00\x61t\x01\x41x\x02\x01\x03\xF5\x04\xF4\x05\x81\x82\x61a\x61b\x06\x61r\x07\x41c\
                         \x08\x81\x07\x09\x05";
        let skipped = ReceivedPublish { had_by: vec![3], ..publish.clone() };
        let received_skipped = [b"\xAB", &received[1..], b"\x0A\x81\x03"].concat();
        let expired = [b"\xA4\x00\x58\x22", &result[..], b"\x01\x60\x02\xF4\x03\xF5"].concat();
        let scope = RefusalScope::Expired;
        for (post, bytes) in [
            (SessionMessage::Refused { record: record.clone(), reason: String::new(), scope }, &expired[..]),
            (SessionMessage::Result(record.clone()), &result[..]),
            (SessionMessage::Refused { record, reason: "no".into(), scope: RefusalScope::Topic }, &refused),
            (SessionMessage::Received { publish, oversize: Some(5) }, received),
            (SessionMessage::Received { publish: skipped, oversize: Some(5) }, &received_skipped),
        ] {
            let value = post.clone().into_value();
            assert_eq!(value.bytes(), bytes);
            assert_eq!(SessionMessage::from_envelope(&Envelope::new(None, value, None)), Some(post));
        }
    }
}
