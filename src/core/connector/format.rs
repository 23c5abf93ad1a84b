//! Conversions between a payload and a typed value.
//!
//! | format | payload in → value | value → payload out |
//! |---|---|---|
//! | `raw` | the bytes | the bytes |
//! | `text` | UTF-8 → `string`, or the bytes under a custom type | a built-in as text; else UTF-8 bytes |
//! | `number` | a decimal number → `double`, `int`, `long`, `float` or JSON | a numeric built-in as text |
//! | `json` | the bytes, which must be JSON | a built-in as JSON; else JSON bytes |
//!
//! - A byte order mark before JSON is removed, and `nan` in a device's JSON is replaced by `null`.
//! - A JSON string that is not UTF-8 becomes a list with its bytes. Only a method gets such a key.
//! - An absent value is sent as an empty payload in every format.
//! - Apart from that, a conversion never guesses.

use std::fmt::Write as _;

use bytes::Bytes;
use itoa::Buffer;
use serde::de::IgnoredAny;
use smol_str::{SmolStr, SmolStrBuilder, ToSmolStr, format_smolstr};

use crate::admin::DeadLetterKind;
use crate::value::device_json::{self, NonFinitePolicy};
use crate::value::json::is_plain;
use crate::value::payload::Payload;
use crate::value::{Builtin, TypedValue, Value};

pub use crate::value::json::JSON_TYPENAME;

/// The `valueType` that gives functions a record's topic and properties along with its payload.
pub const RECORD_TYPENAME: &str = "fogfun.types/record";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadFormat {
    /// Uninterpreted bytes. Requires a value type.
    Raw,
    /// UTF-8 text; a value of `io.statefun.types/string`.
    Text,
    /// Validated UTF-8 JSON.
    Json,
    /// A decimal number as text; a value of `io.statefun.types/double`, or of the numeric built-in type that
    /// `valueType` names. As `fogfun.types/json`, an integer of any size stays exact.
    Number,
}

/// What gets a record's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadReader {
    /// A method of a class. It can tell whether a JSON key that is not UTF-8 concerns it.
    Method,
    /// A function whose use of the JSON is unknown.
    Function,
}

impl PayloadReader {
    pub fn from_method<T>(method: Option<T>) -> Self {
        if method.is_some() { Self::Method } else { Self::Function }
    }
}

impl PayloadFormat {
    /// The name in `module.yaml`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Text => "text",
            Self::Json => "json",
            Self::Number => "number",
        }
    }

    /// Checks the syntax of a payload that has arrived, if it is JSON. Returns a corrected payload if it
    /// needs one.
    #[inline]
    pub fn check(
        self,
        payload: &Bytes,
        value_type: Option<&str>,
        reader: PayloadReader,
    ) -> Result<Option<Bytes>, DecodeError> {
        if self == Self::Json { check_json(payload, value_type, reader) } else { Ok(None) }
    }

    /// Makes the value of a payload that has passed [`check`](Self::check).
    #[inline]
    pub fn decode(self, payload: &Bytes, value_type: Option<SmolStr>) -> Result<TypedValue, DecodeError> {
        let text = || std::str::from_utf8(payload).map_err(|_| DecodeError::NotUtf8);
        match (self, value_type) {
            (Self::Raw | Self::Json, name) => Ok(TypedValue::new(name.unwrap_or_default(), payload.clone())),
            (Self::Text, Some(name)) if name != String::TYPENAME => {
                text().map(|_| TypedValue::new(name, payload.clone()))
            }
            (Self::Text, _) => Ok(text()?.into()),
            (Self::Number, name) => number(text()?.trim_ascii(), name.as_deref().unwrap_or(f64::TYPENAME)),
        }
    }

    /// Converts a function's value to the payload that an egress sends.
    #[inline]
    pub fn encode(self, value: &TypedValue) -> Result<Payload, UnencodableValue> {
        let Some(payload) = &value.value else {
            return Ok(Payload::EMPTY);
        };
        if self == Self::Raw {
            return Ok(payload.clone());
        }
        let typename = || value.typename.to_string();
        match Builtin::decode(&value.typename, payload) {
            Some(Err(_)) => Err(UnencodableValue::NotOfItsType { typename: typename() }),
            Some(Ok(builtin)) => {
                text_of(self, builtin).ok_or_else(|| UnencodableValue::NotNumber { typename: typename() })
            }
            None => match self {
                Self::Number => Err(UnencodableValue::NotNumber { typename: typename() }),
                Self::Text if std::str::from_utf8(payload).is_err() => {
                    Err(UnencodableValue::NotUtf8 { typename: typename() })
                }
                Self::Json => match serde_json::from_slice::<IgnoredAny>(payload) {
                    Ok(_) => Ok(payload.clone()),
                    Err(error) => {
                        Err(UnencodableValue::NotJson { typename: typename(), cause: error.to_string() })
                    }
                },
                Self::Text | Self::Raw => Ok(payload.clone()),
            },
        }
    }
}

fn check_json(
    payload: &Bytes,
    value_type: Option<&str>,
    reader: PayloadReader,
) -> Result<Option<Bytes>, DecodeError> {
    // In a device's JSON, `nan` is normally replaced by `null`. A custom value type may not expect `null`, so
    // its payload is rejected instead.
    let has_own_type = value_type.is_some_and(|name| ![JSON_TYPENAME, RECORD_TYPENAME].contains(&name));
    let no_numbers = if has_own_type { NonFinitePolicy::Refused } else { NonFinitePolicy::Null };
    let corrected = device_json::check(payload, no_numbers).map_err(not_json)?;

    let takes_any_key = reader == PayloadReader::Method && value_type.is_none_or(is_plain);
    match corrected.as_deref().filter(|_| !takes_any_key).and_then(device_json::first_garbled_key) {
        Some(key) => Err(DecodeError::from_garbled_key(&key)),
        None => Ok(corrected),
    }
}

/// Parses a decimal number. Rejects `inf` and `nan`, which Rust would accept but which are not readings.
fn number(text: &str, typename: &str) -> Result<TypedValue, DecodeError> {
    let not_number = || DecodeError::NotNumber { text: beginning(text) };
    if !text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte)) {
        return Err(not_number());
    }
    let real: f64 = text.parse().map_err(|_| not_number())?;
    let out_of = |typename| DecodeError::NumberRange { text: beginning(text), typename };
    match typename {
        i32::TYPENAME => text.parse::<i32>().map(Into::into).map_err(|_| out_of(i32::TYPENAME)),
        i64::TYPENAME => text.parse::<i64>().map(Into::into).map_err(|_| out_of(i64::TYPENAME)),
        f32::TYPENAME => match text.parse::<f32>() {
            Ok(value) if value.is_finite() => Ok(value.into()),
            _ => Err(out_of(f32::TYPENAME)),
        },
        _ if !real.is_finite() => Err(out_of(f64::TYPENAME)),
        JSON_TYPENAME => {
            Ok(TypedValue::new(SmolStr::new_static(JSON_TYPENAME), json_number(text, real).as_bytes()))
        }
        _ => Ok(real.into()),
    }
}

/// Formats a number as JSON. An integer keeps all its digits, but loses any plus sign and leading zeros,
/// which JSON does not allow.
fn json_number(text: &str, real: f64) -> SmolStr {
    let digits = text.trim_start_matches(['+', '-']).trim_start_matches('0');
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return serde_json::Value::from(real).to_smolstr();
    }
    match digits {
        "" => "0".into(),
        _ if real < 0.0 => format_smolstr!("-{digits}"),
        _ => digits.into(),
    }
}

/// Formats a built-in value. Returns `None` if the format cannot represent it, such as infinity in JSON or a
/// bool as a number.
fn text_of(format: PayloadFormat, value: Builtin<'_>) -> Option<Payload> {
    let numeric = !matches!(value, Builtin::Bool(_) | Builtin::Text(_));
    match (format, value) {
        (PayloadFormat::Number, _) if !numeric || !value.is_finite() => None,
        (PayloadFormat::Json, _) if !value.is_finite() => None,
        (PayloadFormat::Json, Builtin::Text(text)) => serde_json::to_vec(text).ok().map(Payload::from),
        (_, Builtin::Text(text)) => Some(Payload::copy_from(text.as_bytes())),
        (_, Builtin::Int(number)) => Some(Payload::copy_from(Buffer::new().format(number).as_bytes())),
        (_, Builtin::Long(number)) => Some(Payload::copy_from(Buffer::new().format(number).as_bytes())),
        _ => {
            let mut text = SmolStrBuilder::new();
            write!(text, "{value}").ok()?;
            Some(Payload::copy_from(text.as_str().as_bytes()))
        }
    }
}

/// Why a record does not match its ingress's settings. The sender of the record is at fault; no state has
/// changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    #[error("the topic `{topic}` does not match `{pattern}`")]
    Topic { topic: String, pattern: String },
    #[error("{what} is {bytes} bytes long; the limit is {bytes_max}")]
    TooLong { what: &'static str, bytes: usize, bytes_max: usize },
    #[error("the payload is not UTF-8")]
    NotUtf8,
    #[error("the JSON key `{key}` is not UTF-8: let the device send UTF-8")]
    KeyNotUtf8 { key: String },
    #[error("the payload is not JSON: {cause}")]
    NotJson { cause: String },
    #[error("the JSON is nested too deeply: a `jsonPointer` can read payloads of at most 127 levels")]
    JsonTooDeep,
    #[error("`{text}` is not a decimal number")]
    NotNumber { text: String },
    #[error("`{text}` does not fit {typename}")]
    NumberRange { text: String, typename: &'static str },
    #[error("there is nothing at the JSON pointer `{pointer}`")]
    PointerMissing { pointer: String },
    #[error("the record has no message id: there is nothing at the JSON pointer `{pointer}`")]
    MessageIdMissing { pointer: String },
    #[error("the value at the JSON pointer `{pointer}` is not a string, bool or 64-bit integer: {found:.80}")]
    PointerNotId { pointer: String, found: String },
    /// StateFun's SDKs refuse an empty id.
    #[error("the record's id is empty")]
    EmptyId,
    #[error("there is no user property `{name}`")]
    PropertyMissing { name: String },
    /// The topic pattern does not contain the capture. Loading module.yaml rejects this, so only a hand-built
    /// configuration can cause it.
    #[error("the topic has no capture `{name}`")]
    CaptureMissing { name: String },
}

impl DecodeError {
    pub fn from_garbled_key(key: &str) -> Self {
        Self::KeyNotUtf8 { key: beginning(key) }
    }

    pub fn kind(&self) -> DeadLetterKind {
        match self {
            Self::Topic { .. } => DeadLetterKind::Topic,
            Self::TooLong { .. } => DeadLetterKind::TooLong,
            Self::NotUtf8 | Self::KeyNotUtf8 { .. } => DeadLetterKind::NotUtf8,
            Self::NotJson { .. } | Self::JsonTooDeep => DeadLetterKind::NotJson,
            Self::NotNumber { .. } | Self::NumberRange { .. } => DeadLetterKind::NotNumber,
            Self::PointerMissing { .. }
            | Self::MessageIdMissing { .. }
            | Self::PointerNotId { .. }
            | Self::EmptyId
            | Self::PropertyMissing { .. }
            | Self::CaptureMissing { .. } => DeadLetterKind::Id,
        }
    }
}

/// Why an egress's format cannot represent a value. The function that sent it is at fault; no state has
/// changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnencodableValue {
    #[error("the bytes are not a valid {typename}")]
    NotOfItsType { typename: String },
    #[error("the value of type {typename} is not UTF-8 text")]
    NotUtf8 { typename: String },
    #[error("the value of type {typename} is not JSON: {cause}")]
    NotJson { typename: String, cause: String },
    #[error("a value of type {typename} is not a finite number")]
    NotNumber { typename: String },
}

pub(super) fn not_json(error: serde_json::Error) -> DecodeError {
    // serde_json has no error kind for nesting that is too deep, so it is recognised by the error's text.
    match error.to_string() {
        cause if cause.starts_with("recursion limit") => DecodeError::JsonTooDeep,
        cause => DecodeError::NotJson { cause },
    }
}

/// Truncates `text` for an error message.
fn beginning(text: &str) -> String {
    text.chars().take(BEGINNING_CHARACTERS).collect()
}

const BEGINNING_CHARACTERS: usize = 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_in_latin_1_arrives_as_its_bytes_and_only_a_method_gets_such_a_key() {
        let check = |json: &[u8], value_type| {
            PayloadFormat::Json.check(&Bytes::copy_from_slice(json), value_type, PayloadReader::Function)
        };
        let corrected = |json: &'static str| Ok(Some(Bytes::from(json)));
        for value_type in [None, Some("home/reading")] {
            assert_eq!(
                check(b"{\"unit\":\"\xb0C\"}", value_type),
                corrected(r#"{"unit":["not UTF-8",[176,67]]}"#)
            );
            assert_eq!(check("{\"unit\":\"\u{fffd}C\"}".as_bytes(), value_type), Ok(None));
            assert_eq!(check(r#"{"unit":"°C"}"#.as_bytes(), value_type), Ok(None));
        }
        assert_eq!(check(b"[nan,\"\xb0C\"]", None), corrected(r#"[null,["not UTF-8",[176,67]]]"#));
        assert_eq!(check(b"[\"\\\"\xb0\",\"a\"]", None), corrected(r#"[["not UTF-8",[92,34,176]],"a"]"#));
        let wrong_key = DecodeError::KeyNotUtf8 { key: r"k\xfcche".to_owned() };
        assert_eq!(check(b"{\"k\xfcche\" :1}", None), Err(wrong_key.clone()));
        let for_method = |json, value_type| {
            PayloadFormat::Json.check(&Bytes::from_static(json), value_type, PayloadReader::Method)
        };
        assert_eq!(for_method(b"{\"k\xfcche\":nan}", None), Ok(Some(b"{\"k\xfcche\":null}"[..].into())));
        assert_eq!(for_method(b"{\"k\xfcche\":1}", Some("home/reading")), Err(wrong_key));
        assert_eq!(check(b"[\xb0]", None).unwrap_err().kind(), "not-json");
    }
}
