//! Records ([`IngressRecord`], [`EgressRecord`]) enter and leave a node; a [`Message`] travels inside it.

use std::sync::Arc;

use smol_str::SmolStr;

use crate::value::TypedValue;
use crate::value::payload::{Payload, allocation_bytes, text_heap_bytes};
use crate::value::{Address, TypeName};

/// A value sent to an address by a function or an ingress.
///
/// Inside a worker a message also has an identity, (target, arrival number), given once when it arrives and
/// kept until it is consumed; see `worker`.
#[derive(Clone, PartialEq, Debug)]
pub struct Message {
    /// The address whose function is invoked with it.
    pub target: Address,
    /// The address that sent it; `None` if it comes from an ingress. The caller of a delayed message is its
    /// sender.
    pub caller: Option<Address>,
    /// The value that the function is given.
    pub argument: TypedValue,
    /// The record's metadata; present only if a router made the message from a record.
    pub headers: Option<Arc<Headers>>,
}

/// The metadata of an ingress record, by name: captures, topic, retain flag, user properties and more.
///
/// Reserved names: `topic`, `retained` (`true` or `false`), `qos`, `response-topic`, `correlation-data`; a
/// capture `{id}` is `capture.id`, an MQTT 5 user property `p` is `property.p` (repeated properties repeat,
/// in order). Over HTTP a header `fogfun-property-p` is `property.p`, and so is a field `p` of the query
/// string beside a body that is not a form. Only these other HTTP headers are passed on:
/// `header.idempotency-key`, `header.traceparent`, `header.tracestate`, `header.x-request-id`. A message for
/// an object or a `program` also has `time`: when the node accepted the record, in Unix milliseconds. The
/// tick of a schedule has `schedule`, with the schedule's name. A Kafka record has `partition`, `offset` and,
/// if Kafka has a time for it, `timestamp` in Unix milliseconds. Its header `p` is `property.p`, with the
/// bytes unchanged. A [queued](Self::is_queued) record has `queued`. If the ingress routes the record to a
/// method, `method` contains its name.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Headers(Vec<(SmolStr, Payload)>);

impl Headers {
    /// An empty list: to be filled with [`push`](Self::push).
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a header; names may repeat.
    pub fn push(&mut self, name: &str, value: impl Into<Payload>) {
        self.0.push((name.into(), value.into()));
    }

    /// The first value of that name.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(candidate, _)| candidate == name).map(|(_, value)| &**value)
    }

    /// The first value of that name, if it is UTF-8.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.bytes(name)?).ok()
    }

    /// Iterates over all headers in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().map(|(name, value)| (name.as_str(), &**value))
    }

    /// Whether the record waited at its broker, in Kafka or in the client that sent it while the node was
    /// disconnected. A record that has waited because its class was held counts too.
    ///
    /// MQTT does not mark where such a backlog ends, so the first live records after it count as queued too.
    #[must_use]
    pub fn is_queued(&self) -> bool {
        self.text(QUEUED) == Some("true")
    }

    /// The user that a proxy has named for an HTTP request. A record from MQTT or Kafka has none, because its
    /// sender chooses its properties.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.text("property.user").filter(|user| !user.is_empty() && self.bytes("topic").is_none())
    }

    #[doc(hidden)]
    pub fn mark_queued(&mut self) {
        self.push(QUEUED, b"true".as_slice());
    }

    /// When the node accepted the record, in Unix milliseconds.
    #[doc(hidden)]
    pub fn time_ms(&self) -> Option<u64> {
        self.text(TIME)?.parse().ok()
    }

    /// Adds the header `time`, which says when the node accepted the record.
    #[doc(hidden)]
    pub fn stamp(headers: &mut Option<Arc<Self>>, time_ms: u64) {
        let headers = Arc::make_mut(headers.get_or_insert_default());
        headers.0.reserve_exact(1);
        headers.push(TIME, itoa::Buffer::new().format(time_ms).as_bytes());
    }

    /// Removes the headers with these names.
    #[doc(hidden)]
    pub fn remove(headers: &mut Option<Arc<Self>>, names: &[&str]) {
        if let Some(headers) = headers {
            Arc::make_mut(headers).0.retain(|(name, _)| !names.contains(&name.as_str()));
        }
    }

    /// The approximate heap size in bytes.
    #[doc(hidden)]
    pub fn heap_bytes(&self) -> usize {
        let of_each = self.0.iter().map(|(name, value)| text_heap_bytes(name) + value.heap_bytes());
        allocation_bytes(self.0.capacity() * HEADER_BYTES) + of_each.sum::<usize>()
    }
}

/// A record that an ingress has accepted, before routing.
#[derive(Clone, PartialEq, Debug)]
pub struct IngressRecord {
    /// The id of the ingress through which it came.
    pub ingress: TypeName,
    /// The id that the ingress's configuration finds in the record (a capture, a JSON pointer, a property),
    /// if it names one.
    pub id: Option<SmolStr>,
    /// The payload, converted according to the ingress's format and value type.
    pub value: TypedValue,
    /// The record's metadata.
    pub headers: Arc<Headers>,
}

/// A record that a function sends to an egress.
#[derive(Clone, PartialEq, Debug)]
pub struct EgressRecord {
    /// The id of the egress through which it leaves.
    pub egress: TypeName,
    /// For an MQTT egress: a `KafkaProducerRecord` (topic and value), an `MqttRecord`,
    /// or any value that the egress's topic template and format support.
    pub value: TypedValue,
}

const TIME: &str = "time";
#[doc(hidden)]
pub const QUEUED: &str = "queued";
#[doc(hidden)]
pub const METHOD: &str = "method";
/// The header that marks a record which a hub received from one of its sites (the nodes that connect to it).
#[doc(hidden)]
pub const OF_SITE: &str = "site";

/// The size of an empty header in memory.
#[doc(hidden)]
pub const HEADER_BYTES: usize = size_of::<(SmolStr, Payload)>();
