//! Decides whether a JSON key that is not UTF-8 concerns a method. Python's `garbled_keys.py` is the twin.
//!
//! | the JSON object with that key is read as | outcome |
//! |---|---|
//! | nothing, or a struct whose keys are ASCII | the key is ignored |
//! | a struct that has found each of its keys beyond ASCII | the key is ignored |
//! | a struct that misses a key beyond ASCII | an error, because this may be that key |
//! | a map, a `Value` or a type without a shape | an error, because it takes all keys |

use fogfun_core::TypedValue;
use fogfun_core::connector::format::DecodeError;
use fogfun_core::value::device_json::{garbled_key, mark_keys};
use fogfun_core::value::json::is_plain;
use serde_json::Value;

use crate::shape::{Shape, Structs};

/// JSON that had keys which are not UTF-8. They are marked now, so that serde can read it.
pub(crate) struct MarkedJson {
    pub(crate) bytes: Vec<u8>,
    json: Value,
}

impl MarkedJson {
    /// Returns `None` unless the bytes are JSON with such a key.
    pub(crate) fn new(json: &[u8]) -> Option<Self> {
        let bytes = mark_keys(json)?;
        Some(Self { json: serde_json::from_slice(&bytes).ok()?, bytes })
    }

    #[inline]
    pub(crate) fn from_payload(payload: &TypedValue) -> Option<Self> {
        is_plain(&payload.typename).then(|| Self::new(payload.bytes()))?
    }

    /// Checks a type that takes the whole JSON.
    pub(crate) fn check_whole(&self, shape: &Shape, structs: &Structs) -> Result<(), DecodeError> {
        refuse(needed_key(&self.json, shape, structs))
    }

    /// Checks a parameter that takes the field `name`.
    pub(crate) fn check_field(
        &self,
        name: &str,
        shape: &Shape,
        structs: &Structs,
    ) -> Result<(), DecodeError> {
        refuse(needed_by_field(&self.json, name, shape, structs))
    }
}

fn refuse(key: Option<&str>) -> Result<(), DecodeError> {
    key.map_or(Ok(()), |key| Err(DecodeError::from_garbled_key(key)))
}

/// Returns a garbled key that a type of this shape may need.
fn needed_key<'a>(json: &'a Value, shape: &Shape, structs: &Structs) -> Option<&'a str> {
    match (shape.unnamed().present(), json) {
        (Shape::Struct(name), _) => {
            let mut attributes = structs.get(name).into_iter().flatten();
            attributes.find_map(|(key, attribute)| needed_by_field(json, key, &attribute.shape, structs))
        }
        (Shape::List(shape) | Shape::Set(shape), Value::Array(items)) => {
            items.iter().find_map(|item| needed_key(item, shape, structs))
        }
        (Shape::Tuple(shapes), Value::Array(items)) => {
            items.iter().zip(shapes).find_map(|(item, shape)| needed_key(item, shape, structs))
        }
        (Shape::Map(_, shape), Value::Object(entries)) => {
            own_key(json).or_else(|| entries.values().find_map(|item| needed_key(item, shape, structs)))
        }
        (Shape::Union(options), _) => options.iter().find_map(|option| needed_key(json, option, structs)),
        (Shape::Any | Shape::Tagged(_), _) => any_key(json),
        _ => None,
    }
}

fn needed_by_field<'a>(json: &'a Value, key: &str, shape: &Shape, structs: &Structs) -> Option<&'a str> {
    match json.get(key) {
        Some(field) => needed_key(field, shape, structs),
        None if key.is_ascii() => None,
        None => own_key(json),
    }
}

fn own_key(json: &Value) -> Option<&str> {
    json.as_object()?.keys().find_map(|key| garbled_key(key))
}

fn any_key(json: &Value) -> Option<&str> {
    match json {
        Value::Array(items) => items.iter().find_map(any_key),
        Value::Object(entries) => own_key(json).or_else(|| entries.values().find_map(any_key)),
        _ => None,
    }
}
