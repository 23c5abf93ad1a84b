//! Finds the ids in a record: that of its target, and the message id by which a repeat is recognised.
//!
//! A JSON number can be an id only if it is an exact integer. Otherwise two different numbers could yield the
//! same text.

mod entry;
mod recent;
mod seen;

pub use entry::{IdEntry, IdMatch, RecordHashes};
pub use recent::{ArchiveChange, BATCH_ENTRIES, REUSES_ALARMING, RecentIds};
pub use seen::SeenMessageIds;
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, SmolStrBuilder, ToSmolStr};
use xxhash_rust::xxh3::xxh3_64;

use super::format::{DecodeError, not_json};
use crate::limits::{ID_BYTES_MAX, MESSAGE_ID_BYTES_MAX, SCOPE_BYTES_MAX};
use crate::value::device_json;
use crate::value::text::without_bom;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdSource {
    Capture(String),
    /// Literal text, captures and JSON fields, joined. Literal text alone is a fixed id.
    Template(Vec<IdPart>),
    /// A JSON pointer (RFC 6901) into the payload; a string, number or bool there is the id.
    JsonPointer(String),
    /// A property of the record, such as an MQTT 5 user property.
    Property(String),
    /// No id: routers choose the addresses. Valid only if `targets` is empty.
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdPart {
    Text(String),
    Capture(String),
    JsonPointer(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageIdSource {
    /// Where a record's message id is found: in a property, or at a JSON pointer.
    pub source: IdSource,
    pub scope: IdScope,
    /// How many message ids are remembered per scope at least.
    pub remembered: u16,
    /// The keys of the payload that the method takes, unless it takes all of them.
    pub taken_keys: Option<Vec<String>>,
}

/// The scope within which a message id is unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdScope {
    Topic,
    Capture(String),
    Ingress,
    /// A topic, but separately for each method of each object that gets its records. The wiring of objects
    /// sets this scope for a method's `message_id`. The ingress narrows the topic's key accordingly.
    Method,
}

/// The id by which a repeat of a record is recognised.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct DeduplicationKey {
    /// The id is unique within this scope.
    pub scope: Vec<u8>,
    pub id: Vec<u8>,
    /// Tells a repeat from another record with the same id.
    pub payload_hash: u64,
    /// The hash with which an earlier version has remembered the same record, if that differs.
    pub former_payload_hash: Option<u64>,
    /// Covers only what the method takes from the payload, if that is known.
    pub arguments_hash: Option<u64>,
    /// How many recent message ids the scope remembers at least.
    pub remembered: u16,
}

impl DeduplicationKey {
    /// The reason of the dead letter of a record whose id is known with another payload.
    pub fn reuse_reason(&self) -> String {
        let id = String::from_utf8_lossy(&self.id);
        format!("the message id `{}` is reused with another payload", id.escape_debug())
    }
}

/// The parts of a record that may hold an id.
pub trait RecordFields {
    fn topic(&self) -> &str;
    fn capture(&self, name: &str) -> Result<&str, DecodeError>;
    fn property(&self, name: &str) -> Option<&str>;
    fn payload(&self) -> &[u8];
}

/// Reads ids from one record. The payload is parsed once, and only if a JSON pointer needs it.
pub struct IdReader<'a, F> {
    record: &'a F,
    json: Option<serde_json::Value>,
}

impl<'a, F: RecordFields> IdReader<'a, F> {
    pub fn new(record: &'a F) -> Self {
        Self { record, json: None }
    }

    pub fn id(&mut self, source: &IdSource) -> Result<Option<SmolStr>, DecodeError> {
        match source {
            IdSource::None => Ok(None),
            source => bounded("the id", self.find(source)?, ID_BYTES_MAX).map(Some),
        }
    }

    pub fn repeat_key(&mut self, source: &MessageIdSource) -> Result<DeduplicationKey, DecodeError> {
        let scope = match &source.scope {
            IdScope::Ingress => "",
            IdScope::Topic | IdScope::Method => self.record.topic(),
            IdScope::Capture(name) => self.record.capture(name)?,
        };
        let scope = bounded("the scope of the message id", scope, SCOPE_BYTES_MAX)?.into();
        let id = self.find(&source.source).map_err(|error| match error {
            DecodeError::PointerMissing { pointer } => DecodeError::MessageIdMissing { pointer },
            other => other,
        })?;
        let id = bounded("the message id", id, MESSAGE_ID_BYTES_MAX)?;
        let payload_hash = xxh3_64(self.record.payload());
        let arguments_hash = source.taken_keys.as_deref().map(|keys| self.hash_values(keys)).transpose()?;
        Ok(DeduplicationKey {
            scope,
            id: id.as_bytes().to_vec(),
            payload_hash,
            former_payload_hash: None,
            arguments_hash,
            remembered: source.remembered,
        })
    }

    fn hash_values(&mut self, keys: &[String]) -> Result<u64, DecodeError> {
        let json = self.json()?;
        let values: Vec<_> = keys.iter().map(|key| json.get(key)).collect();
        Ok(xxh3_64(&serde_json::to_vec(&values).map_err(not_json)?))
    }

    fn json(&mut self) -> Result<&serde_json::Value, DecodeError> {
        let json = match self.json.take() {
            Some(json) => json,
            None => {
                let payload = without_bom(self.record.payload());
                let marked = device_json::mark_keys(payload);
                serde_json::from_slice(marked.as_deref().unwrap_or(payload)).map_err(not_json)?
            }
        };
        Ok(self.json.insert(json))
    }

    fn find(&mut self, source: &IdSource) -> Result<SmolStr, DecodeError> {
        match source {
            IdSource::Capture(name) => self.record.capture(name).map(SmolStr::from),
            IdSource::Template(parts) => {
                let mut id = SmolStrBuilder::new();
                for part in parts {
                    match part {
                        IdPart::Text(text) => id.push_str(text),
                        IdPart::Capture(name) => id.push_str(self.record.capture(name)?),
                        IdPart::JsonPointer(pointer) => id.push_str(&self.pointed(pointer)?),
                    }
                }
                Ok(id.finish())
            }
            IdSource::JsonPointer(pointer) => self.pointed(pointer),
            IdSource::Property(name) => {
                let missing = || DecodeError::PropertyMissing { name: name.clone() };
                self.record.property(name).map(SmolStr::from).ok_or_else(missing)
            }
            IdSource::None => Ok(SmolStr::default()),
        }
    }

    fn pointed(&mut self, pointer: &str) -> Result<SmolStr, DecodeError> {
        let record = self.record;
        match self.json()?.pointer(pointer) {
            None if !pointer.is_ascii()
                && let Some(key) = device_json::first_garbled_key(record.payload()) =>
            {
                Err(DecodeError::from_garbled_key(&key))
            }
            None => Err(DecodeError::PointerMissing { pointer: pointer.to_owned() }),
            Some(serde_json::Value::String(text)) => Ok(text.into()),
            Some(serde_json::Value::Bool(truth)) => Ok(truth.to_smolstr()),
            Some(serde_json::Value::Number(number)) if number.is_i64() || number.is_u64() => {
                Ok(number.to_smolstr())
            }
            Some(other) => match other.as_f64() {
                Some(number) if number.fract() == 0.0 && number.abs() < EXACT_MAX => Ok(number.to_smolstr()),
                _ => Err(DecodeError::PointerNotId { pointer: pointer.to_owned(), found: other.to_string() }),
            },
        }
    }
}

/// A float holds every whole number below this exactly.
const EXACT_MAX: f64 = 1e15;

fn bounded<T: AsRef<str>>(what: &'static str, text: T, bytes_max: usize) -> Result<T, DecodeError> {
    let bytes = text.as_ref().len();
    if bytes > bytes_max {
        return Err(DecodeError::TooLong { what, bytes, bytes_max });
    }
    Ok(text)
}
