//! A value as admin answers carry it: its type's name, and its bytes in base64. Secrets in a value that is an
//! HTTP request are masked.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};

use crate::value::question::QUESTION_TYPENAME;
use crate::value::request::{REQUEST_TYPENAME, without_secrets};
use crate::value::topic_records::{KAFKA_PRODUCER_RECORD, KafkaRecord};
use crate::value::{Builtin, TypedValue, Value};

/// Lists truncate a value, topic or reason to this many bytes. A device's typical JSON fits.
const SHOWN_BYTES_MAX: usize = 1_024;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(deny_unknown_fields)]
pub struct AdminValue {
    pub typename: String,
    /// Base64.
    pub bytes: String,
    /// Whether the value was truncated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut: bool,
}

impl AdminValue {
    pub fn new(typename: &str, bytes: &[u8]) -> Self {
        let bytes = BASE64_STANDARD.encode(masked(typename, bytes));
        Self { typename: typename.to_owned(), bytes, is_cut: false }
    }

    /// Parses the operator's text as a value of this type. For a type that is not built in, the text's bytes
    /// are the value.
    pub fn read(text: &str, typename: &str) -> Result<Self, InvalidValue> {
        let wrong = || InvalidValue { text: text.to_owned(), typename: typename.to_owned() };
        let payload = match typename {
            bool::TYPENAME => text.parse::<bool>().map_err(|_| wrong())?.encode(),
            i32::TYPENAME => text.parse::<i32>().map_err(|_| wrong())?.encode(),
            i64::TYPENAME => text.parse::<i64>().map_err(|_| wrong())?.encode(),
            f32::TYPENAME => text.parse::<f32>().map_err(|_| wrong())?.encode(),
            f64::TYPENAME => text.parse::<f64>().map_err(|_| wrong())?.encode(),
            String::TYPENAME => text.to_owned().encode(),
            _ => text.as_bytes().into(),
        };
        Ok(Self::new(typename, &payload))
    }

    /// Truncates to [`SHOWN_BYTES_MAX`]. Valid text stays valid.
    pub fn short(typename: &str, bytes: &[u8]) -> Self {
        let bytes = &*masked(typename, bytes);
        let typename = Self::beginning(typename);
        if bytes.len() <= SHOWN_BYTES_MAX {
            return Self::new(typename, bytes);
        }
        let cut = if let Some(Ok(Builtin::Text(text))) = Builtin::decode(typename, bytes) {
            Self::new(typename, TypedValue::from(Self::beginning(text)).bytes())
        } else if typename == KAFKA_PRODUCER_RECORD
            && let Ok(KafkaRecord { key, value, topic }) = KafkaRecord::decode(bytes)
        {
            let record = KafkaRecord { key: first(key), value: first(value), topic: Self::beginning(topic) };
            let shorter = record.encode();
            return Self { is_cut: shorter.len() < bytes.len(), ..Self::new(typename, &shorter) };
        } else {
            Self::new(typename, first(bytes))
        };
        Self { is_cut: true, ..cut }
    }

    /// Returns at most the first [`SHOWN_BYTES_MAX`] of a text.
    pub fn beginning(text: &str) -> &str {
        text.get(..text.floor_char_boundary(SHOWN_BYTES_MAX)).unwrap_or(text)
    }
}

/// Returns at most the first [`SHOWN_BYTES_MAX`], without a character that the truncation would split.
fn first(bytes: &[u8]) -> &[u8] {
    let Some(first) = bytes.get(..SHOWN_BYTES_MAX) else { return bytes };
    match std::str::from_utf8(first) {
        Err(error) if error.error_len().is_none() => first.get(..error.valid_up_to()).unwrap_or_default(),
        _ => first,
    }
}

fn masked<'a>(typename: &str, bytes: &'a [u8]) -> Cow<'a, [u8]> {
    match typename {
        QUESTION_TYPENAME | REQUEST_TYPENAME => without_secrets(bytes),
        _ => bytes.into(),
    }
}

/// The operator's text is not a valid value of the type.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a valid {typename}")]
pub struct InvalidValue {
    text: String,
    typename: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_before_its_request_is_cut() {
        let json = format!(r#"{{"secrets": {{"token": "topsecret"}}, "value": "{}"}}"#, "x".repeat(2_000));
        for typename in [QUESTION_TYPENAME, REQUEST_TYPENAME] {
            for show in [AdminValue::new, AdminValue::short] {
                let shown = BASE64_STANDARD.decode(show(typename, json.as_bytes()).bytes).unwrap();
                assert!(shown.starts_with(br#"{"secrets":{"token":"***"},"value":"xxx"#));
            }
        }
    }

    #[test]
    fn a_long_text_is_cut_between_letters_and_stays_a_text() {
        let long = "ö".repeat(SHOWN_BYTES_MAX);
        let of = |value: &AdminValue| BASE64_STANDARD.decode(&value.bytes).unwrap();
        let text = AdminValue::short(String::TYPENAME, &long.encode());
        assert!(text.is_cut);
        assert_eq!(String::decode(&of(&text)).unwrap(), "ö".repeat(SHOWN_BYTES_MAX / 2));
        let json = format!("a{long}");
        let json = AdminValue::short("application/json", json.as_bytes());
        assert!(json.is_cut && std::str::from_utf8(&of(&json)).unwrap().ends_with('ö'));
        let bytes = [0xff; SHOWN_BYTES_MAX];
        assert_eq!(AdminValue::short("a/b", &bytes), AdminValue::new("a/b", &bytes));
        assert_eq!(of(&AdminValue::short("a/b", &[0xff; SHOWN_BYTES_MAX + 1])), bytes);
    }
}
