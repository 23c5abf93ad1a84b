//! What a step of the harness returns.

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Result;
use crate::deliveries::{Delivery, read_whole};
use crate::encoding::decode_text;
use crate::shape::ShapeTracer;

/// What has left the application in one step of a [`Harness`](crate::Harness).
#[derive(Default, Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Effects {
    /// The results of outputs and published fields, in their order.
    pub published: Vec<Sent>,
    /// The new questions to services and tasks, in their order.
    pub asked: Vec<Sent>,
    /// The body that a client of [`request`](crate::Harness::request) has got.
    pub reply: Option<String>,
    /// Why a record, a late answer or the timer of an ended object was skipped.
    pub skipped: Vec<String>,
}

/// A published value, or a question to a service or task. A test can compare it with a pair, such as
/// `("alert/front", "open")`.
#[derive(Clone, Eq)]
#[non_exhaustive]
pub struct Sent {
    /// The MQTT topic, or else the name of the output, the service or the task.
    pub to: String,
    /// The payload or the body. For a question, its filled placeholders, such as `page=2`, precede the JSON.
    /// Bytes that are not UTF-8 are replaced.
    pub payload: String,
    /// The payload or the body, byte for byte.
    pub bytes: Vec<u8>,
    /// The delivery with its value as JSON, if the value goes to a function of the application.
    pub(super) delivery: Option<Delivery<String>>,
}

impl Sent {
    /// Reads the payload as the type that was published, as in `sent.value::<bool>()?`. An empty payload is
    /// `None`.
    ///
    /// # Errors
    /// If the payload does not fit the type.
    pub fn value<T: DeserializeOwned>(&self) -> Result<T> {
        let shape = ShapeTracer::default().shape_of::<T>();
        if shape.is_optional() && self.bytes.is_empty() {
            return Ok(T::deserialize(Value::Null)?);
        }
        if shape.present().is_bytes() {
            return Ok(T::deserialize(Value::from(self.bytes.as_slice()))?);
        }
        Ok(decode_text(std::str::from_utf8(&self.bytes)?, &shape)?)
    }

    /// Returns what the function of the output or service would get, as in `write(vec![sent.delivery()?])`.
    /// Its key is unique within the harness.
    ///
    /// # Errors
    /// If the value does not go to a function, or does not fit the type.
    pub fn delivery<T: Serialize + DeserializeOwned>(&self) -> Result<Delivery<T>> {
        let Some(Delivery { key, id, value }) = &self.delivery else {
            return Err(format!("`{}` has no delivery, because it does not go to a function", self.to).into());
        };
        let json = if value.is_empty() { "null" } else { value };
        Ok(Delivery::new(key, id, read_whole(json)?))
    }

    pub(super) fn new(to: &str, payload: &[u8]) -> Self {
        Self {
            to: to.to_owned(),
            payload: String::from_utf8_lossy(payload).into_owned(),
            bytes: payload.to_vec(),
            delivery: None,
        }
    }
}

/// Ignores the key, so that a repeated value equals the first one.
impl PartialEq for Sent {
    fn eq(&self, other: &Self) -> bool {
        self.to == other.to && self.bytes == other.bytes
    }
}

impl PartialEq<(&str, &str)> for Sent {
    fn eq(&self, (to, payload): &(&str, &str)) -> bool {
        self.to == *to && self.payload == *payload
    }
}

impl fmt::Debug for Sent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (&self.to, &self.payload).fmt(formatter)
    }
}
