//! Converts a PUBLISH into a record: its id, message id, headers and typed value.

use std::sync::Arc;

use serde::de::IgnoredAny;
use smol_str::{SmolStr, ToSmolStr};

use super::JSON_TYPENAME;
use super::described::{RECORD_TYPENAME, described};
use super::mended::mended;
use crate::limits::{ID_BYTES_MAX, MESSAGE_ID_BYTES_MAX, SCOPE_BYTES_MAX, VALUE_BYTES_MAX};
use crate::mqtt::config::{Format, IdPart, IdSource, MessageIdSource, Qos, Scope, Subscription};
use crate::mqtt::session::ReceivedPublish;
use crate::value::TypeName;
use crate::value::message::{Headers, IngressRecord};
use crate::value::text::without_bom;
use crate::value::{TypedValue, Value};

/// A record, with the message id that identifies repeats of it.
#[derive(Debug, Clone, PartialEq)]
pub struct Decoded {
    pub record: IngressRecord,
    /// (scope, id), if the subscription has a `messageId` and the QoS is above 0. A scope is unique only
    /// within its ingress.
    pub message_id: Option<(Vec<u8>, Vec<u8>)>,
}

/// Decodes a PUBLISH that matched `subscription`. On an error the PUBLISH becomes a dead letter.
pub fn record_of(
    subscription: &Subscription,
    ingress: &TypeName,
    publish: &ReceivedPublish,
) -> Result<Decoded, DecodeError> {
    if VALUE_BYTES_MAX < publish.payload.len() {
        return Err(DecodeError::TooLong {
            what: "the payload",
            bytes: publish.payload.len(),
            bytes_max: VALUE_BYTES_MAX,
        });
    }
    let unmarked = unmarked_json(subscription, publish);
    let publish = unmarked.as_ref().unwrap_or(publish);
    let mended = mended_json(subscription, publish)?;
    let publish = mended.as_ref().unwrap_or(publish);
    let source = Source::new(subscription, publish)?;
    let id = match &subscription.id {
        IdSource::None => None,
        wanted => Some(bounded("the id", source.find(wanted)?, ID_BYTES_MAX)?),
    };
    let message_id = match &subscription.message_id {
        // QoS 0 is never retransmitted, so an id that recurs there belongs to a new record.
        Some(wanted) if publish.qos != Qos::AtMostOnce => Some(source.message_id(wanted)?),
        _ => None,
    };
    Ok(Decoded {
        record: IngressRecord {
            ingress: ingress.clone(),
            id,
            value: value_of(subscription, publish)?,
            headers: Arc::new(headers_of(subscription, publish)?),
        },
        message_id,
    })
}

/// Returns a copy without the byte order mark, if the payload is JSON and has one.
fn unmarked_json(subscription: &Subscription, publish: &ReceivedPublish) -> Option<ReceivedPublish> {
    let json = without_bom(&publish.payload);
    (subscription.format == Format::Json && json.len() < publish.payload.len())
        .then(|| ReceivedPublish { payload: json.to_vec().into(), ..publish.clone() })
}

/// Validates a JSON payload. Returns a corrected copy if it is valid only with `null` for `nan` and `inf`.
fn mended_json(
    subscription: &Subscription,
    publish: &ReceivedPublish,
) -> Result<Option<ReceivedPublish>, DecodeError> {
    let read = |json: &[u8]| serde_json::from_slice::<IgnoredAny>(json).map_err(not_json);
    if subscription.format != Format::Json {
        return Ok(None);
    }
    let Err(error) = read(&publish.payload) else { return Ok(None) };
    // A function that names its own type may not expect `null`, so it gets only what the device wrote.
    if subscription
        .value_type
        .as_deref()
        .is_some_and(|name| ![JSON_TYPENAME, RECORD_TYPENAME].contains(&name))
    {
        return Err(error);
    }
    let payload = mended(&publish.payload).filter(|mended| read(mended).is_ok()).ok_or(error)?;
    Ok(Some(ReceivedPublish { payload: payload.into(), ..publish.clone() }))
}

/// A PUBLISH does not match its subscription's settings. The error is the publisher's; no state has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    #[error("the topic `{topic}` does not match `{pattern}`")]
    Topic { topic: String, pattern: String },
    #[error("{what} has {bytes} bytes; the limit is {bytes_max}")]
    TooLong { what: &'static str, bytes: usize, bytes_max: usize },
    #[error("the payload is not UTF-8")]
    NotUtf8,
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
    #[error("the value at the JSON pointer `{pointer}` is not a string, bool or 64-bit integer")]
    PointerNotId { pointer: String },
    #[error("there is no user property `{name}`")]
    PropertyMissing { name: String },
    /// The pattern lacks the capture. Loading module.yaml rejects this, so only a hand-built configuration
    /// can cause it.
    #[error("the topic has no capture `{name}`")]
    CaptureMissing { name: String },
}

impl DecodeError {
    /// A short name for the kind of error.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Topic { .. } => "topic",
            Self::TooLong { .. } => "too-long",
            Self::NotUtf8 => "not-utf8",
            Self::NotJson { .. } | Self::JsonTooDeep => "not-json",
            Self::NotNumber { .. } | Self::NumberRange { .. } => "not-number",
            Self::PointerMissing { .. }
            | Self::PointerNotId { .. }
            | Self::PropertyMissing { .. }
            | Self::CaptureMissing { .. } => "id",
        }
    }
}

/// Extracts ids from a PUBLISH. The payload is parsed once, and only if a JSON pointer needs it.
struct Source<'a> {
    subscription: &'a Subscription,
    publish: &'a ReceivedPublish,
    json: Option<serde_json::Value>,
}

impl<'a> Source<'a> {
    fn new(subscription: &'a Subscription, publish: &'a ReceivedPublish) -> Result<Self, DecodeError> {
        let points = |source: &IdSource| matches!(source, IdSource::JsonPointer(_));
        let wanted = points(&subscription.id)
            || subscription.message_id.as_ref().is_some_and(|message_id| points(&message_id.source));
        let json = if wanted {
            Some(serde_json::from_slice(without_bom(&publish.payload)).map_err(not_json)?)
        } else {
            None
        };
        Ok(Self { subscription, publish, json })
    }

    fn find(&self, wanted: &IdSource) -> Result<SmolStr, DecodeError> {
        match wanted {
            IdSource::Capture(name) => self.capture(name).map(SmolStr::from),
            IdSource::Captures(parts) => {
                let mut id = String::new();
                for part in parts {
                    id.push_str(match part {
                        IdPart::Text(text) => text,
                        IdPart::Capture(name) => self.capture(name)?,
                    });
                }
                Ok(id.into())
            }
            IdSource::JsonPointer(pointer) => self.pointed(pointer),
            IdSource::Property(wanted) => self
                .publish
                .user_properties
                .iter()
                .find(|(name, _)| name == wanted)
                .map(|(_, value)| value.into())
                .ok_or_else(|| DecodeError::PropertyMissing { name: wanted.clone() }),
            IdSource::None => Ok(SmolStr::default()),
        }
    }

    fn message_id(&self, wanted: &MessageIdSource) -> Result<(Vec<u8>, Vec<u8>), DecodeError> {
        let scope = match &wanted.scope {
            Scope::Ingress => "",
            Scope::Topic => &*self.publish.topic,
            Scope::Capture(name) => self.capture(name)?,
        };
        let scope = bounded("the scope of the message id", scope, SCOPE_BYTES_MAX)?;
        let id = bounded("the message id", self.find(&wanted.source)?, MESSAGE_ID_BYTES_MAX)?;
        Ok((scope.as_bytes().to_vec(), id.as_bytes().to_vec()))
    }

    fn capture(&self, wanted: &str) -> Result<&'a str, DecodeError> {
        captures(self.subscription, self.publish)?
            .find(|(name, _)| *name == wanted)
            .map(|(_, part)| part)
            .ok_or_else(|| DecodeError::CaptureMissing { name: wanted.to_owned() })
    }

    fn pointed(&self, pointer: &str) -> Result<SmolStr, DecodeError> {
        let found = self.json.as_ref().and_then(|json| json.pointer(pointer));
        match found {
            None => Err(DecodeError::PointerMissing { pointer: pointer.to_owned() }),
            Some(serde_json::Value::String(text)) => Ok(text.into()),
            Some(serde_json::Value::Bool(truth)) => Ok(truth.to_smolstr()),
            Some(serde_json::Value::Number(number)) if number.is_i64() || number.is_u64() => {
                Ok(number.to_smolstr())
            }
            Some(_) => Err(DecodeError::PointerNotId { pointer: pointer.to_owned() }),
        }
    }
}

fn captures<'a>(
    subscription: &'a Subscription,
    publish: &'a ReceivedPublish,
) -> Result<impl Iterator<Item = (&'a str, &'a str)>, DecodeError> {
    let pattern = &subscription.pattern;
    pattern
        .captures(&publish.topic)
        .ok_or_else(|| DecodeError::Topic { topic: publish.topic.to_string(), pattern: pattern.text.clone() })
}

fn headers_of(subscription: &Subscription, publish: &ReceivedPublish) -> Result<Headers, DecodeError> {
    let captures = captures(subscription, publish)?;
    let mut headers = Headers::new();
    headers.push("topic", publish.topic.as_bytes());
    headers.push("retained", if publish.retain { "true" } else { "false" }.as_bytes());
    headers.push("qos", [b'0' + publish.qos as u8].as_slice());
    if let Some(topic) = &publish.response_topic {
        headers.push("response-topic", topic.as_bytes());
    }
    if let Some(data) = &publish.correlation_data {
        headers.push("correlation-data", data.clone());
    }
    let mut name = String::new();
    for (capture, part) in captures {
        headers.push(prefixed(&mut name, "capture.", capture), part.as_bytes());
    }
    for (property, value) in &publish.user_properties {
        headers.push(prefixed(&mut name, "property.", property), value.as_bytes());
    }
    Ok(headers)
}

fn prefixed<'a>(name: &'a mut String, prefix: &str, rest: &str) -> &'a str {
    name.clear();
    name.push_str(prefix);
    name.push_str(rest);
    name
}

fn value_of(subscription: &Subscription, publish: &ReceivedPublish) -> Result<TypedValue, DecodeError> {
    let is_described = subscription.value_type.as_deref() == Some(RECORD_TYPENAME);
    let value = payload_of(subscription, publish, subscription.value_type.clone().filter(|_| !is_described))?;
    if !is_described {
        return Ok(value);
    }
    let record = described(publish, captures(subscription, publish)?, subscription.format, &value);
    let (what, bytes) = ("the record with its topic and properties", record.bytes().len());
    if VALUE_BYTES_MAX < bytes {
        return Err(DecodeError::TooLong { what, bytes, bytes_max: VALUE_BYTES_MAX });
    }
    Ok(record)
}

fn payload_of(
    subscription: &Subscription,
    publish: &ReceivedPublish,
    named: Option<SmolStr>,
) -> Result<TypedValue, DecodeError> {
    let payload = &publish.payload;
    match subscription.format {
        // `mended_json` has already validated JSON.
        Format::Raw | Format::Json => Ok(TypedValue::new(named.unwrap_or_default(), payload.clone())),
        Format::Text => {
            let text = std::str::from_utf8(payload).map_err(|_| DecodeError::NotUtf8)?;
            match named {
                Some(typename) if typename != String::TYPENAME => {
                    Ok(TypedValue::new(typename, payload.clone()))
                }
                _ => Ok(text.into()),
            }
        }
        Format::Number => {
            let text = std::str::from_utf8(payload).map_err(|_| DecodeError::NotUtf8)?;
            number(text.trim_ascii(), named.as_deref().unwrap_or(f64::TYPENAME))
        }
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
        _ if real.is_finite() => Ok(real.into()),
        _ => Err(out_of(f64::TYPENAME)),
    }
}

fn not_json(error: serde_json::Error) -> DecodeError {
    // serde_json distinguishes this case only by its text.
    match error.to_string() {
        cause if cause.starts_with("recursion limit") => DecodeError::JsonTooDeep,
        cause => DecodeError::NotJson { cause },
    }
}

/// Truncates `text` for an error message.
fn beginning(text: &str) -> String {
    text.chars().take(BEGINNING_CHARACTERS).collect()
}

fn bounded<T: AsRef<str>>(what: &'static str, text: T, bytes_max: usize) -> Result<T, DecodeError> {
    let bytes = text.as_ref().len();
    if bytes_max < bytes {
        return Err(DecodeError::TooLong { what, bytes, bytes_max });
    }
    Ok(text)
}

const BEGINNING_CHARACTERS: usize = 40;
