//! Pure conversions between a PUBLISH and a record with a typed value.
//!
//! Inbound, [`record_of`] extracts the id, message id, headers and typed value. Outbound, [`outbox_of`]
//! accepts a `KafkaProducerRecord`, an [`MqttRecord`], or any value that fits the egress's topic template and
//! format.
//!
//! - A value of type `RECORD_TYPENAME` also carries its record's topic and properties.
//! - An absent value is published as an empty payload. With the retain flag, that clears the topic.

mod inbound;
mod outbound;
mod record_json;

pub use fogfun_core::value::topic_records::KAFKA_PRODUCER_RECORD;
pub(super) use inbound::id_of;
pub use inbound::{Undecoded, decode_for_entry, explained, record_of};
pub(super) use outbound::outbox;
pub use outbound::{EncodeError, outbox_of};

#[cfg(doc)]
use crate::record::MqttRecord;

#[cfg(test)]
mod tests;
