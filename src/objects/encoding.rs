//! Converts between Rust's values and those of the node, as Python's classes do.
//!
//! Every value is first written as JSON. A bool, a number and a text then become StateFun's built-in types,
//! and all else stays JSON. No scalar needs an allocation on the way.

use std::any::Any;
use std::io::Write;

pub(crate) use fogfun_core::value::BYTES_TYPENAME;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::payload::Payload;
use fogfun_core::value::text::without_bom;
use fogfun_core::value::{Builtin, TypedValue, Value as _};
use serde::Serialize;
use serde::de::value::{F64Deserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _};
use serde_json::{Error, Value};
use smol_str::SmolStr;

use crate::shape::{Kind, Shape, ShapeTracer};

/// A field of any type, so that the code which loads and stores fields is compiled only once.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be stored in a field",
    note = "derive `serde::Serialize` and `serde::Deserialize` for it"
)]
pub trait Slot {
    fn load(&mut self, typename: &str, bytes: &[u8]) -> Result<(), Error>;
    fn assign_payload(&mut self, payload: &TypedValue, shape: &Shape) -> Result<(), Error>;
    /// Appends the value as JSON. A NaN or infinite `f64` or `f32` is written as Rust displays it.
    fn write(&self, out: &mut Vec<u8>) -> Result<(), Error>;
    /// Fails if what [`write`](Self::write) has written could not be loaded again.
    fn check(&self, json: &[u8]) -> Result<(), Error>;
    /// Returns the paths of the keys in the JSON that the type would ignore.
    fn unknown_keys(&self, json: &[u8]) -> Vec<String>;
    fn shape(&self, tracer: &mut ShapeTracer) -> Shape;
}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + 'static> Slot for T {
    fn load(&mut self, typename: &str, bytes: &[u8]) -> Result<(), Error> {
        *self = decode(typename, bytes)?;
        Ok(())
    }

    fn assign_payload(&mut self, payload: &TypedValue, shape: &Shape) -> Result<(), Error> {
        *self = decode_payload(payload, shape)?;
        Ok(())
    }

    fn write(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        let any = self as &dyn Any;
        let widened = || any.downcast_ref::<f32>().copied().map(f64::from);
        match any.downcast_ref::<f64>().copied().or_else(widened) {
            Some(number) if !number.is_finite() => write!(out, "{number}").map_err(Error::io),
            _ => serde_json::to_writer(out, self),
        }
    }

    fn check(&self, json: &[u8]) -> Result<(), Error> {
        check_read_back::<T>(json)
    }

    fn unknown_keys(&self, json: &[u8]) -> Vec<String> {
        let Ok(json) = serde_json::from_slice::<Value>(json) else { return Vec::new() };
        let mut unknown = Vec::new();
        // `serde_ignored` writes `?` for each `Option` along the path.
        let note = |path: serde_ignored::Path<'_>| unknown.push(path.to_string().replace("?.", ""));
        let read: Result<T, _> = serde_ignored::deserialize(json, note);
        if read.is_ok() { unknown } else { Vec::new() }
    }

    fn shape(&self, tracer: &mut ShapeTracer) -> Shape {
        tracer.shape_of::<T>()
    }
}

/// NaN is written as `null`, and serde's attributes may omit a required key.
pub(crate) fn check_read_back<T: DeserializeOwned>(json: &[u8]) -> Result<(), Error> {
    if has_null(json) || json.contains(&b'{') { serde_json::from_slice::<T>(json).map(drop) } else { Ok(()) }
}

/// Removes the tabs and line breaks of JSON, which can only be white space.
pub(crate) fn on_one_line(json: &str) -> String {
    json.replace(['\t', '\n', '\r'], "")
}

/// Converts a field to a `Slot`. As a generic function, it makes the compiler's error name the field's type.
pub fn slot<T: Slot>(field: &mut T) -> &mut dyn Slot {
    field
}

pub(crate) fn json_value(typename: &'static str, json: &[u8]) -> TypedValue {
    TypedValue::new(SmolStr::new_static(typename), Payload::copy_from(json))
}

/// Makes a value of what [`Slot::write`] or serde_json has written. `null` is an absent value.
pub(crate) fn pack(json: &[u8]) -> TypedValue {
    let text = std::str::from_utf8(json).unwrap_or_default();
    let built_in = match json {
        b"null" => return TypedValue { value: None, ..json_value(JSON_TYPENAME, json) },
        b"true" | b"false" => Some((json == b"true").into()),
        [b'[' | b'{', ..] => None,
        [b'"', ..] if !text.contains('\\') => text.get(1..text.len() - 1).map(Into::into),
        [b'"', ..] => serde_json::from_str::<String>(text).ok().map(Into::into),
        _ if json.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'-')) => {
            text.parse::<i64>().ok().map(Into::into)
        }
        _ => text.parse::<f64>().ok().map(Into::into),
    };
    built_in.unwrap_or_else(|| json_value(JSON_TYPENAME, json))
}

/// Reads a value as it was stored, in whichever type an earlier version of the code has chosen.
pub(crate) fn decode<T: DeserializeOwned>(typename: &str, bytes: &[u8]) -> Result<T, Error> {
    let Some(built_in) = Builtin::decode(typename, bytes) else {
        if typename == BYTES_TYPENAME {
            return T::deserialize(SeqDeserializer::new(bytes.iter().copied()));
        }
        return serde_json::from_slice(without_bom(bytes));
    };
    match built_in.map_err(Error::custom)? {
        Builtin::Bool(it) => T::deserialize(Value::from(it)),
        Builtin::Int(it) => T::deserialize(Value::from(it)),
        Builtin::Long(it) => T::deserialize(Value::from(it)),
        Builtin::Unsigned(it) => T::deserialize(Value::from(it)),
        Builtin::Float(it) => from_number(it.into()),
        Builtin::Double(it) => from_number(it),
        Builtin::Text(it) => T::deserialize(Value::from(it)),
    }
}

/// Reads a record as its sender meant it: a text may spell a number, and `21.0` is a whole number.
pub(crate) fn decode_payload<T: DeserializeOwned>(payload: &TypedValue, shape: &Shape) -> Result<T, Error> {
    let Some(bytes) = &payload.value else { return T::deserialize(Value::Null) };
    if payload.typename == String::TYPENAME
        && let Some(Ok(Builtin::Text(text))) = Builtin::decode(String::TYPENAME, bytes)
    {
        return decode_text(text, shape);
    }
    decode(&payload.typename, bytes).or_else(|error| match serde_json::from_slice(bytes) {
        Ok(Value::Number(number)) => number.as_f64().and_then(|it| from_number(it).ok()).ok_or(error),
        _ => Err(error),
    })
}

/// Parses a text from a payload, a topic capture, an HTTP form or an operator's command.
pub(crate) fn decode_text<T: DeserializeOwned>(text: &str, shape: &Shape) -> Result<T, Error> {
    let word = text.trim();
    let as_text = || T::deserialize(Value::from(text));
    match shape.present().kind() {
        Kind::Text => as_text(),
        _ if shape.is_optional() && ["", "null", "None"].contains(&word) => T::deserialize(Value::Null),
        Kind::Bool => truth_of(word).map_or_else(as_text, |truth| T::deserialize(Value::from(truth))),
        Kind::Int if let Ok(number) = word.parse::<i64>() => T::deserialize(Value::from(number)),
        Kind::Int if let Ok(number) = word.parse::<u64>() => T::deserialize(Value::from(number)),
        Kind::Int | Kind::Float => {
            word.parse().ok().filter(|it: &f64| it.is_finite()).map_or_else(as_text, from_number)
        }
        Kind::List | Kind::Set | Kind::Map | Kind::Tuple | Kind::Struct => serde_json::from_str(text),
        Kind::Any | Kind::Union => serde_json::from_str(text).or_else(|_| as_text()),
        _ => as_text(),
    }
}

pub(crate) fn truth_of(word: &str) -> Option<bool> {
    let is_among = |words: [&str; 4]| words.iter().any(|known| known.eq_ignore_ascii_case(word));
    if is_among(["true", "on", "yes", "1"]) {
        Some(true)
    } else if is_among(["false", "off", "no", "0"]) {
        Some(false)
    } else {
        None
    }
}

fn from_number<T: DeserializeOwned>(number: f64) -> Result<T, Error> {
    if !number.is_finite() {
        return T::deserialize(F64Deserializer::new(number));
    }
    // If the type rejects the float, parse its text: Rust prints `21.0` as `21`, which an integer type
    // accepts.
    T::deserialize(Value::from(number))
        .or_else(|error| serde_json::from_str(&number.to_string()).or(Err(error)))
}

/// Whether a float could not be read because it is `null`, which JSON has in place of NaN and infinity.
pub(crate) fn lacks_float(error: &Error) -> bool {
    let text = error.to_string();
    ["f64", "f32"].iter().any(|float| text.starts_with(&format!("invalid type: null, expected {float}")))
}

/// Whether JSON may hold a number that serde_json has replaced, because it was NaN or infinite.
pub(crate) fn has_null(json: &[u8]) -> bool {
    json.windows(4).any(|word| word == b"null")
}

/// Returns the bytes of a `Vec<u8>` that was written as JSON.
pub(crate) fn pack_bytes(json: &[u8]) -> Result<TypedValue, Error> {
    let bytes: Vec<u8> = serde_json::from_slice(json)?;
    Ok(TypedValue::new(SmolStr::new_static(BYTES_TYPENAME), bytes))
}
