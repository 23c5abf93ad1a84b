//! Finds the texts of a record's or an answer's JSON in which the node has replaced bytes that are not UTF-8.
//!
//! Only a value whose type is a text counts. So a `°` in Latin-1 costs no reading if the method takes other
//! keys, or an untyped `Value`.

use fogfun_core::TypedValue;
use fogfun_core::value::json::is_plain;
use serde_json::Value;

use crate::shape::{Kind, Shape, Structs};

/// The first byte of U+FFFD in UTF-8.
const REPLACEMENT_START: u8 = 0xef;

/// A quick check that spares nearly all records the search of [`garbled_text`].
pub(crate) fn may_be_garbled(payload: &TypedValue) -> bool {
    payload.bytes().contains(&REPLACEMENT_START) && is_plain(&payload.typename)
}

/// Returns the first text with a replaced character that a type of this shape would take from `json`.
pub(crate) fn garbled_text<'a>(json: &'a Value, shape: &Shape, structs: &Structs) -> Option<&'a str> {
    let find = |json, shape| garbled_text(json, shape, structs);
    match (shape, json) {
        (Shape::Scalar(Kind::Text), Value::String(text)) => is_garbled(text).then_some(text),
        (Shape::Optional(inner), _) => find(json, inner),
        (Shape::Union(variants), _) => variants.iter().find_map(|variant| find(json, variant)),
        (Shape::List(shape) | Shape::Set(shape), Value::Array(items)) => {
            items.iter().find_map(|item| find(item, shape))
        }
        (Shape::Tuple(shapes), Value::Array(items)) => {
            items.iter().zip(shapes).find_map(|(item, shape)| find(item, shape))
        }
        (Shape::Map(_, shape), Value::Object(entries)) => entries
            .iter()
            .find_map(|(key, item)| if is_garbled(key) { Some(key.as_str()) } else { find(item, shape) }),
        (Shape::Struct(name), Value::Object(fields)) => {
            structs.get(name)?.iter().find_map(|(key, attribute)| find(fields.get(key)?, &attribute.shape))
        }
        _ => None,
    }
}

pub(crate) fn is_garbled(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}
