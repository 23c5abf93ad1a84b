//! The records that an MQTT egress publishes and an MQTT ingress receives, whether through a broker or the
//! listener.

use std::num::NonZeroU64;

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::connector::MessageId;
use fogfun_core::value::payload::Payload;
use smol_str::SmolStr;

use super::config::Qos;
use super::topic::is_url;

/// A record to publish.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxRecord {
    pub topic: SmolStr,
    pub payload: Payload,
    pub qos: Qos,
    pub retain: bool,
    /// The MQTT 5 user property `fogfun-message-id`, by which a consumer drops repeats. It never changes.
    pub message_id: MessageId,
    /// The MQTT 5 properties: first response topic and correlation data, under the reserved names of
    /// [`Headers`](fogfun_core::value::message::Headers), then the user properties in order.
    pub properties: Vec<(String, String)>,
    /// When `giveUpAfter` ends, in milliseconds of runtime time. A retained record has none, because a broker
    /// would delete its value then.
    pub expires_at_ms: Option<NonZeroU64>,
}

/// The property names that stand for MQTT 5's Response Topic and Correlation Data, not for user properties.
pub(crate) const RESPONSE_TOPIC: &str = "response-topic";
pub(crate) const CORRELATION_DATA: &str = "correlation-data";
/// The internal property that names the egress of a record in a broker session that several egresses share.
/// It comes last, and is not published.
const EGRESS: &str = "fogfun-egress";

impl OutboxRecord {
    /// Hides the topic if it is a URL, as 0.1.5 has stored some. A retry refuses what remains of it.
    pub(crate) fn hide_url(&mut self) {
        if is_url(&self.topic) {
            self.topic = SmolStr::new_static("http://(hidden)");
        }
    }

    /// A record that is not retained, and has neither a message id nor properties.
    pub fn new(topic: &str, payload: &[u8], qos: Qos) -> Self {
        Self {
            topic: topic.into(),
            payload: payload.into(),
            qos,
            retain: false,
            message_id: MessageId::NONE,
            properties: Vec::new(),
            expires_at_ms: None,
        }
    }

    #[inline]
    pub(crate) fn has_expired(&self, now: Instant) -> bool {
        self.expires_at_ms.is_some_and(|at_ms| at_ms.get() <= now.as_millis())
    }

    pub(crate) fn with_egress(mut self, egress: &str) -> Self {
        self.properties.reserve_exact(1);
        self.properties.push((EGRESS.to_owned(), egress.to_owned()));
        self
    }

    /// The name of the egress that sent this record, if the record is in the outbox of a broker session that
    /// several egresses share.
    #[inline]
    pub(crate) fn egress(&self) -> Option<&str> {
        self.properties.last().filter(|(name, _)| name == EGRESS).map(|(_, egress)| egress.as_str())
    }

    #[inline]
    pub(crate) fn published_properties(&self) -> &[(String, String)] {
        &self.properties[..self.properties.len() - usize::from(self.egress().is_some())]
    }

    /// Returns the byte length of the longest of topic, property names and property values. MQTT's 16-bit
    /// lengths limit each to [`TOPIC_BYTES_MAX`](fogfun_core::limits::TOPIC_BYTES_MAX).
    #[inline]
    pub fn text_bytes_max(&self) -> usize {
        let properties = self.properties.iter().map(|(name, value)| name.len().max(value.len()));
        properties.max().unwrap_or(0).max(self.topic.len())
    }
}

/// A received record.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedPublish {
    /// The topic name, aliases resolved.
    pub topic: SmolStr,
    pub payload: Bytes,
    pub qos: Qos,
    pub retain: bool,
    /// Whether the record may be old, because it was queued at the broker or in its client while the node was
    /// offline.
    pub is_queued: bool,
    pub user_properties: Vec<(String, String)>,
    pub response_topic: Option<String>,
    pub correlation_data: Option<Bytes>,
    /// Identifies the [overlapping filters](crate::routes) that have brought this copy of the record.
    pub subscription_ids: Vec<u32>,
    /// For a retained record, the hashes of the ingress's entries that have had its topic, and so skip it.
    pub had_by: Vec<u64>,
}
