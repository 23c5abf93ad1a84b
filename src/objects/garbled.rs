//! Finds the texts of a record's or an answer's JSON in which the node has replaced bytes that are not UTF-8.
//!
//! Only a value whose type is a text counts, and a key that stands for a declared one. So a `°` in Latin-1
//! costs no reading if the method takes other keys, or an untyped `Value`.

use fogfun_core::TypedValue;
use fogfun_core::value::Builtin;
use serde_json::{Map, Value};

use crate::encoding::BYTES_TYPENAME;
use crate::shape::{Kind, Shape, Structs};

/// The first byte of U+FFFD in UTF-8.
const REPLACEMENT_START: u8 = 0xef;

/// A part of JSON that has a replaced character. It is displayed as the subject of a sentence.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GarbledPart {
    #[error("`{0:.80}`")]
    Text(String),
    #[error("the key `{0:.80}`")]
    Key(String),
}

impl GarbledPart {
    /// Returns why a record or a request with this part is refused.
    pub(crate) fn reason(&self) -> String {
        format!("{self} has a character that is not UTF-8: let the device send UTF-8")
    }
}

/// A quick check that spares nearly all records the search of [`garbled_part`]. The node repairs JSON of any
/// type, such as that of an ingress's own `valueType`, but never a plain text, a number or bytes.
pub(crate) fn may_be_garbled(payload: &TypedValue) -> bool {
    payload.bytes().contains(&REPLACEMENT_START)
        && payload.typename != BYTES_TYPENAME
        && Builtin::decode(&payload.typename, payload.bytes()).is_none()
}

/// Returns the first text or key with a replaced character that a type of this shape would take from `json`.
pub(crate) fn garbled_part(json: &Value, shape: &Shape, structs: &Structs) -> Option<GarbledPart> {
    let find = |json, shape| garbled_part(json, shape, structs);
    match (shape, json) {
        (Shape::Scalar(Kind::Text) | Shape::Choice(_), Value::String(text)) if has_replacement(text) => {
            Some(GarbledPart::Text(text.clone()))
        }
        (Shape::Optional(inner), _) => find(json, inner),
        (Shape::Union(variants), _) => variants.iter().find_map(|variant| find(json, variant)),
        (Shape::List(shape) | Shape::Set(shape), Value::Array(items)) => {
            items.iter().find_map(|item| find(item, shape))
        }
        (Shape::Tuple(shapes), Value::Array(items)) => {
            items.iter().zip(shapes).find_map(|(item, shape)| find(item, shape))
        }
        (Shape::Map(_, shape), Value::Object(entries)) => entries.iter().find_map(|(key, item)| {
            if has_replacement(key) { Some(GarbledPart::Key(key.clone())) } else { find(item, shape) }
        }),
        (Shape::Struct(name), Value::Object(fields)) => {
            structs.get(name)?.iter().find_map(|(key, attribute)| match fields.get(key) {
                Some(field) => find(field, &attribute.shape),
                None => garbled_key(fields, key),
            })
        }
        _ => None,
    }
}

/// Returns a garbled key that differs from the missing key `declared` only beyond ASCII. A default or an
/// `Option` would hide that its value is lost.
pub(crate) fn garbled_key(fields: &Map<String, Value>, declared: &str) -> Option<GarbledPart> {
    if declared.is_ascii() || fields.contains_key(declared) {
        return None;
    }
    let found = fields.keys().find(|key| has_replacement(key) && ascii_part(key).eq(ascii_part(declared)))?;
    Some(GarbledPart::Key(found.clone()))
}

fn ascii_part(key: &str) -> impl Iterator<Item = char> {
    key.chars().filter(char::is_ascii)
}

/// Unlike in a file, a NUL in JSON is no sign of another encoding.
pub(crate) fn has_replacement(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}
