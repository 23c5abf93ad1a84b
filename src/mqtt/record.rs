//! [`MqttRecord`] lets a function set the topic, QoS, retain flag and properties of a PUBLISH.
//!
//! A function in any language sends it as a value of type `fogfun.types/mqtt-record`, encoded as a CBOR map:
//!
//! | key | field | type | absent means |
//! |---|---|---|---|
//! | 0 | topic | text | (required) |
//! | 1 | payload | bytes | (required) |
//! | 2 | QoS | 0, 1 or 2 | the egress's |
//! | 3 | retain | bool | the egress's |
//! | 4 | properties | array of arrays of two texts | none |
//!
//! Unknown keys are skipped, so that a later version may add some.

use fogfun_core::state::value::encode;
use fogfun_core::value::TypedValue;
use fogfun_core::value::payload::Payload;
use minicbor::{Decode, Encode};

use crate::config::Qos;

/// A record for an MQTT egress, with its own topic.
///
/// ```
/// # mod fogfun { pub use {fogfun_core::*, fogfun_mqtt::config::Qos, fogfun_mqtt::record::MqttRecord}; }
/// use fogfun::{MqttRecord, Qos, TypedValue};
///
/// let record = MqttRecord::new("fridge/7/alarm", "too warm").qos(Qos::ExactlyOnce).retain(true);
/// let value = TypedValue::from(record.clone());
/// assert_eq!(MqttRecord::decode(value.bytes()).unwrap(), record);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MqttRecord {
    /// The topic, without wildcards.
    pub topic: String,
    /// The payload, published unchanged. The egress's format is not applied.
    pub payload: Vec<u8>,
    /// The QoS. `None` uses the egress's setting.
    pub qos: Option<Qos>,
    /// The retain flag. `None` uses the egress's setting.
    pub retain: Option<bool>,
    /// MQTT 5 user properties, in order. The names `response-topic` and `correlation-data` set the MQTT
    /// properties of those names instead.
    pub properties: Vec<(String, String)>,
}

impl MqttRecord {
    /// The type name under which remote functions send a record.
    pub const TYPENAME: &'static str = fogfun_core::value::topic_records::MQTT_RECORD;

    /// Creates a record that uses the egress's QoS and retain flag.
    pub fn new(topic: impl Into<String>, payload: impl Into<Vec<u8>>) -> Self {
        Self { topic: topic.into(), payload: payload.into(), qos: None, retain: None, properties: Vec::new() }
    }

    /// Sets the QoS, overriding the egress's setting.
    #[must_use]
    pub fn qos(self, qos: Qos) -> Self {
        Self { qos: Some(qos), ..self }
    }

    /// Sets the retain flag, overriding the egress's setting.
    #[must_use]
    pub fn retain(self, retain: bool) -> Self {
        Self { retain: Some(retain), ..self }
    }

    /// Adds a user property. MQTT 3.1.1 has no properties and omits it.
    #[must_use]
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.push((name.into(), value.into()));
        self
    }

    /// Encodes the record as the bytes of a typed value.
    pub fn encode(&self) -> Payload {
        let wire = Wire {
            topic: &self.topic,
            payload: &self.payload,
            qos: self.qos.map(|qos| qos as u8),
            retain: self.retain,
            properties: self.properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect(),
        };
        let mut bytes = Vec::with_capacity(self.topic.len() + self.payload.len() + 16);
        encode(&wire, &mut bytes);
        bytes.into()
    }

    /// Decodes a record from the bytes of a typed value.
    pub fn decode(bytes: &[u8]) -> Result<Self, MqttRecordError> {
        let wire: Wire<'_> = minicbor::decode(bytes)
            .map_err(|error| MqttRecordError::Malformed { cause: error.to_string() })?;
        let qos = wire.qos.map(|qos| Qos::from_number(qos).ok_or(MqttRecordError::Qos { qos }));
        Ok(Self {
            topic: wire.topic.to_owned(),
            payload: wire.payload.to_vec(),
            qos: qos.transpose()?,
            retain: wire.retain,
            properties: wire
                .properties
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        })
    }
}

impl From<MqttRecord> for TypedValue {
    fn from(record: MqttRecord) -> Self {
        Self::new(MqttRecord::TYPENAME, record.encode())
    }
}

/// The sender's bytes are not a valid [`MqttRecord`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MqttRecordError {
    #[error("not a CBOR map of a record: {cause}")]
    Malformed { cause: String },
    #[error("QoS {qos} is not 0, 1 or 2")]
    Qos { qos: u8 },
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct Wire<'a> {
    #[b(0)]
    topic: &'a str,
    #[cbor(b(1), with = "minicbor::bytes")]
    payload: &'a [u8],
    #[n(2)]
    qos: Option<u8>,
    #[n(3)]
    retain: Option<bool>,
    #[cbor(b(4), default)]
    properties: Vec<(&'a str, &'a str)>,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_record_has_these_bytes() {
        let plain = MqttRecord::new("a", "b");
        assert_eq!(&*plain.encode(), b"\xa3\x00\x61a\x01\x41b\x04\x80");
        let full = plain.qos(Qos::AtLeastOnce).retain(true).property("p", "q");
        assert_eq!(&*full.encode(), b"\xa5\x00\x61a\x01\x41b\x02\x01\x03\xf5\x04\x81\x82\x61p\x61q");
        assert_eq!(MqttRecord::decode(&full.encode()).unwrap(), full);
        assert_eq!(MqttRecord::decode(b"\xa2\x00\x61a\x01\x41b").unwrap(), MqttRecord::new("a", "b"));
        assert_eq!(
            MqttRecord::decode(b"\xa3\x00\x61a\x01\x41b\x18\x63\xf5").unwrap(),
            MqttRecord::new("a", "b")
        );
    }

    #[test]
    fn other_bytes_are_refused() {
        assert!(matches!(MqttRecord::decode(b""), Err(MqttRecordError::Malformed { .. })));
        assert!(matches!(MqttRecord::decode(b"\xa1\x00\x61a"), Err(MqttRecordError::Malformed { .. })));
        assert_eq!(
            MqttRecord::decode(b"\xa3\x00\x61a\x01\x41b\x02\x03"),
            Err(MqttRecordError::Qos { qos: 3 })
        );
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn no_bytes_make_the_decoder_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = MqttRecord::decode(&bytes);
        }
    }
}
