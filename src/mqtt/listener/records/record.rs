//! A record at the listener. It has one encoding in memory, between workers and on storage, so passing it on
//! copies nothing.

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::connector::MessageId;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::state::value::{Envelope, encode};
use fogfun_core::value::TypedValue;
use fogfun_core::value::payload::Payload;
use minicbor::{Decode, Encode};

use crate::codec::MESSAGE_ID_PROPERTY;
use crate::codec::cursor::{PacketCursor, Property};
use crate::codec::fields::{property, put_binary};
use crate::config::Qos;
use crate::publish::{CORRELATION_DATA, OutboxRecord, RESPONSE_TOPIC, ReceivedPublish};

/// An MQTT record at the listener, as the CBOR encoding of its [`RecordFields`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record(Payload);

#[derive(Encode, Decode, Default, Clone, Copy)]
pub(crate) struct RecordFields<'a> {
    #[b(0)]
    pub(crate) topic: &'a str,
    #[cbor(b(1), with = "minicbor::bytes")]
    pub(crate) payload: &'a [u8],
    #[n(2)]
    pub(in crate::listener) qos: u8,
    #[n(3)]
    pub(in crate::listener) retain: bool,
    /// The MQTT 5 properties that are passed on unchanged, as on the wire.
    #[cbor(b(4), with = "minicbor::bytes")]
    pub(in crate::listener) properties: &'a [u8],
    /// The hash of the publisher's client id; `None` for an egress.
    #[n(5)]
    pub(crate) origin: Option<u64>,
    /// When the record expires, in milliseconds on the node's runtime clock.
    #[n(6)]
    pub(in crate::listener) expires_at_ms: Option<u64>,
    /// The size of the packet, if it was too large and its payload was skipped.
    #[n(7)]
    pub(in crate::listener) skipped_bytes: Option<u32>,
    /// `Some(true)` if the client may have queued the record while the node was unreachable.
    #[n(8)]
    pub(in crate::listener) is_queued: Option<bool>,
    /// Set if this is a retained value for an ingress's new filter that overlaps another: the new filter's
    /// subscription identifier.
    #[n(9)]
    pub(in crate::listener) subscription_id: Option<u32>,
    /// `Some(true)` if the publisher is a site of this hub.
    #[n(10)]
    pub(crate) is_of_site: Option<bool>,
    /// Set if this is a retained value for an ingress, some of whose entries have had it:
    /// [`ReceivedPublish::had_by`], as u64 BE each.
    #[cbor(b(11), with = "minicbor::bytes")]
    pub(in crate::listener) had_by: Option<&'a [u8]>,
    /// For a result that expires, the name of its egress.
    #[b(12)]
    pub(in crate::listener) egress: Option<&'a str>,
    /// When that result expires by a trusted wall clock, which also counts a time without power.
    #[n(13)]
    pub(in crate::listener) expires_at_unix_ms: Option<u64>,
}

/// Why a record is sent to another connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ForwardReason {
    Published,
    /// The record is a retained value, delivered because the ingress has a new filter that matches it.
    Retained,
    /// The record is a result of an egress that has just switched from a broker to the listener.
    Moved,
    /// Asks the listener to notify an egress once this topic has a subscriber with at least this QoS. Until
    /// then the egress holds back the results left from its former broker. The record's `origin` is the
    /// egress's index.
    Awaited,
}

impl Record {
    pub(in crate::listener) fn new(fields: &RecordFields<'_>) -> Self {
        let mut bytes = Vec::with_capacity(encoded_bytes_max(fields));
        encode(fields, &mut bytes);
        Self(bytes.into())
    }

    pub(crate) fn from_egress(record: &OutboxRecord, egress: &str, expires_at_unix_ms: Option<u64>) -> Self {
        let mut properties = Vec::new();
        let mut add = |id, texts: &[&[u8]]| {
            properties.reserve(64);
            properties.push(id);
            texts.iter().for_each(|text| put_binary(&mut properties, text));
        };
        if record.message_id != MessageId::NONE {
            add(property::USER, &[MESSAGE_ID_PROPERTY.as_bytes(), record.message_id.as_bytes()]);
        }
        for (at, (name, value)) in record.properties.iter().enumerate() {
            let is_first = || record.properties[..at].iter().all(|(earlier, _)| earlier != name);
            match name.as_str() {
                RESPONSE_TOPIC | CORRELATION_DATA if !is_first() => {}
                RESPONSE_TOPIC => add(property::RESPONSE_TOPIC, &[value.as_bytes()]),
                CORRELATION_DATA => add(property::CORRELATION_DATA, &[value.as_bytes()]),
                _ => add(property::USER, &[name.as_bytes(), value.as_bytes()]),
            }
        }
        let OutboxRecord { topic, payload, qos, retain, .. } = record;
        let qos = *qos as u8;
        let retain = *retain;
        let properties = &properties[..];
        let expires_at_ms = record.expires_at_ms.map(Into::into);
        let egress = expires_at_ms.map(|_| egress);
        let fields = RecordFields { expires_at_ms, egress, expires_at_unix_ms, ..RecordFields::default() };
        Self::new(&RecordFields { topic, payload, qos, retain, properties, ..fields })
    }

    /// Builds the request with which an egress asks to be told when this result's topic has a subscriber. A
    /// QoS 0 subscriber may be just a debugging tool, so it suffices only if the result is retained or has
    /// QoS 0.
    pub(crate) fn awaiting(result: &OutboxRecord, egress: ConnectorIndex) -> Self {
        let qos = u8::from(result.qos != Qos::AtMostOnce && !result.retain);
        Self::new(&RecordFields {
            topic: &result.topic,
            qos,
            origin: Some(egress.0 as u64),
            ..RecordFields::default()
        })
    }

    pub(in crate::listener) fn to_queued(&self) -> Self {
        Self::new(&RecordFields { is_queued: Some(true), ..self.fields() })
    }

    /// Addresses a retained value to the entries of one filter of an ingress, except those that have had it.
    pub(in crate::listener) fn for_subscription(&self, subscription_id: Option<u32>, had_by: &[u64]) -> Self {
        if subscription_id.is_none() && had_by.is_empty() {
            return self.clone();
        }
        let hashes: Vec<u8> = had_by.iter().flat_map(|entry| entry.to_be_bytes()).collect();
        let had_by = (!hashes.is_empty()).then_some(hashes.as_slice());
        Self::new(&RecordFields { subscription_id, had_by, ..self.fields() })
    }

    /// Returns `None` if the stored bytes are not a valid record.
    pub(in crate::listener) fn decode(bytes: &[u8]) -> Option<Self> {
        RecordFields::decode(bytes).map(|_| Self(Payload::copy_from(bytes)))
    }

    /// Returns the record that another connector has posted. Returns `None` for a value that a function sent.
    pub(crate) fn from_message(envelope: &Envelope) -> Option<(Self, ForwardReason)> {
        let purpose = match envelope.value.typename.as_str() {
            _ if envelope.caller.is_some() => return None,
            PUBLISHED => ForwardReason::Published,
            RETAINED => ForwardReason::Retained,
            MOVED => ForwardReason::Moved,
            AWAITED => ForwardReason::Awaited,
            _ => return None,
        };
        Some((Self(envelope.value.value.clone()?), purpose))
    }

    pub(crate) fn into_message(self, purpose: ForwardReason) -> TypedValue {
        let name = match purpose {
            ForwardReason::Published => PUBLISHED,
            ForwardReason::Retained => RETAINED,
            ForwardReason::Moved => MOVED,
            ForwardReason::Awaited => AWAITED,
        };
        TypedValue::new(smol_str::SmolStr::new_static(name), self.0)
    }

    /// Decodes the record. A damaged one yields an empty topic, which the dispatcher and each ingress refuse.
    pub(crate) fn fields(&self) -> RecordFields<'_> {
        RecordFields::decode(&self.0).unwrap_or_default()
    }

    pub(in crate::listener) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns `part`, a slice of this record's bytes, as `Bytes`. A large slice is shared instead of copied.
    pub(in crate::listener) fn slice(&self, part: &[u8]) -> Bytes {
        if part.len() < SHARED_BYTES_MIN {
            Bytes::copy_from_slice(part)
        } else {
            self.0.to_bytes().slice_ref(part)
        }
    }

    /// Converts this record, decoded as `fields`, into the form in which an ingress receives it.
    pub(crate) fn received(&self, fields: &RecordFields<'_>, purpose: ForwardReason) -> ReceivedPublish {
        let (had_by, _) = fields.had_by.unwrap_or_default().as_chunks();
        let mut publish = ReceivedPublish {
            topic: fields.topic.into(),
            payload: self.slice(fields.payload),
            qos: fields.qos(),
            retain: purpose == ForwardReason::Retained,
            is_queued: purpose == ForwardReason::Published && fields.is_queued == Some(true),
            user_properties: Vec::new(),
            response_topic: None,
            correlation_data: None,
            subscription_ids: fields.subscription_id.into_iter().collect(),
            had_by: had_by.iter().copied().map(u64::from_be_bytes).collect(),
        };
        let mut properties = PacketCursor(fields.properties);
        while let Ok(one) = properties.property() {
            match one.id {
                property::USER => publish.user_properties.push((one.name.to_owned(), one.text.to_owned())),
                property::RESPONSE_TOPIC => publish.response_topic = Some(one.text.to_owned()),
                property::CORRELATION_DATA => {
                    publish.correlation_data = Some(Bytes::copy_from_slice(one.bytes))
                }
                _ => {}
            }
        }
        publish
    }
}

impl<'a> RecordFields<'a> {
    pub(in crate::listener) fn decode(bytes: &'a [u8]) -> Option<Self> {
        minicbor::decode(bytes).ok()
    }

    pub(in crate::listener) fn qos(&self) -> Qos {
        Qos::from_number(self.qos).unwrap_or(Qos::ExactlyOnce)
    }

    /// Whether a client published the record with QoS 0. Such a record confirms nothing, so it does not wait
    /// for a commit.
    pub(in crate::listener) fn is_relayed(&self) -> bool {
        self.origin.is_some() && self.qos() == Qos::AtMostOnce
    }

    pub(in crate::listener) fn response_topic(&self) -> Option<&'a str> {
        self.text_of(|one| one.id == property::RESPONSE_TOPIC)
    }

    pub(in crate::listener) fn message_id(&self) -> Option<&'a str> {
        self.text_of(|one| one.name == MESSAGE_ID_PROPERTY)
    }

    /// Returns the text of the first property that is wanted.
    fn text_of(&self, is_wanted: fn(&Property<'a>) -> bool) -> Option<&'a str> {
        let mut properties = PacketCursor(self.properties);
        let mut all = std::iter::from_fn(|| properties.property().ok());
        all.find(is_wanted).map(|one| one.text)
    }

    pub(in crate::listener) fn is_expired(&self, now: Instant) -> bool {
        self.expires_at_ms.is_some_and(|at_ms| at_ms <= now.as_millis())
    }

    /// About the size of the PUBLISH that brought the record.
    pub(crate) fn packet_bytes(&self) -> usize {
        let kept = 6 + self.topic.len() + self.properties.len() + self.payload.len();
        self.skipped_bytes.map_or(kept, |bytes| bytes as usize)
    }
}

/// When a record with this Message Expiry Interval expires. An interval of 0 counts as one second, so that
/// the record does not expire before its commit.
pub(in crate::listener) fn expiry_ms(now: Instant, seconds: u32) -> u64 {
    now.as_millis() + 1_000 * u64::from(seconds.max(1))
}

fn encoded_bytes_max(fields: &RecordFields<'_>) -> usize {
    44 + fields.topic.len() + fields.payload.len() + fields.properties.len()
}

/// The type names of the messages in which the listener and its ingresses and egresses exchange records.
const PUBLISHED: &str = "fogfun.types/published";
const RETAINED: &str = "fogfun.types/retained";
const MOVED: &str = "fogfun.types/moved";
const AWAITED: &str = "fogfun.types/awaited";
pub(crate) const POSTED_TYPES: [&str; 4] = [PUBLISHED, RETAINED, MOVED, AWAITED];
/// A shorter payload is cheaper to copy than to share.
pub(in crate::listener) const SHARED_BYTES_MIN: usize = 4 * 1024;
