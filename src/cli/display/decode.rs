//! Displays values: StateFun's built-in types, JSON and text as text, anything else by size and first bytes.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::value::name_of_unit;
use fogfun_core::admin::{AdminValue, ended, questions};
use fogfun_core::function::OperationResult;
use fogfun_core::remote::method::{CALL_TYPENAME, call_text};
use fogfun_core::value::Value;
use fogfun_core::value::topic_records;

use super::span;

/// Like [`show`], but the state of an aggregation over time windows is summarised in words.
pub(crate) fn tell(value: &AdminValue) -> String {
    let bytes = BASE64_STANDARD.decode(&value.bytes).unwrap_or_default();
    ended::text(&value.typename, &bytes, &span::time).unwrap_or_else(|| show(value))
}

/// Like [`show`], but a message without content, such as a unit struct, is shown as the name of its type.
pub(crate) fn show_message(value: &AdminValue) -> String {
    name_of_unit(value).map_or_else(|| show(value), str::to_owned)
}

pub(crate) fn show(value: &AdminValue) -> String {
    let Ok(bytes) = BASE64_STANDARD.decode(&value.bytes) else {
        return format!("not base64: {}", value.bytes);
    };
    if let Some(words) =
        questions::text(&value.typename, &bytes).or_else(|| topic_records::text(&value.typename, &bytes))
    {
        return words;
    }
    let text = match value.typename.as_str() {
        bool::TYPENAME => bool::decode(&bytes).ok().map(|value| value.to_string()),
        i32::TYPENAME => i32::decode(&bytes).ok().map(|value| value.to_string()),
        i64::TYPENAME => i64::decode(&bytes).ok().map(|value| value.to_string()),
        f32::TYPENAME => f32::decode(&bytes).ok().map(|value| value.to_string()),
        f64::TYPENAME => f64::decode(&bytes).ok().map(|value| value.to_string()),
        String::TYPENAME => String::decode(&bytes).ok().map(|value| format!("{value:?}")),
        OperationResult::TYPENAME => {
            OperationResult::decode(&bytes).ok().and_then(|result| plain(&result.to_string()))
        }
        CALL_TYPENAME if !value.is_cut => call_text(&bytes),
        _ => std::str::from_utf8(&bytes).ok().and_then(|text| compact_json(text).or_else(|| plain(text))),
    };
    text.unwrap_or_else(|| match bytes.get(..FIRST_BYTES) {
        _ if bytes.is_empty() => "0 bytes".to_owned(),
        None => format!("{} bytes: {}", bytes.len(), bytes.escape_ascii()),
        Some(first) => format!("{} bytes: {}…", bytes.len(), first.escape_ascii()),
    })
}

/// Returns `None` if the text is empty or has control characters, as binary values do.
fn plain(text: &str) -> Option<String> {
    let is_text = |character: char| !character.is_control() || character.is_ascii_whitespace();
    (!text.is_empty() && text.chars().all(is_text)).then(|| text.to_owned())
}

/// Bytes shown of a binary value.
const FIRST_BYTES: usize = 32;

/// Removes the whitespace between JSON tokens. It does not re-encode, so numbers keep every digit.
fn compact_json(text: &str) -> Option<String> {
    serde_json::from_slice::<serde::de::IgnoredAny>(text.as_bytes()).ok()?;
    let mut in_string = false;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        let is_quote = *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        in_string ^= is_quote;
        in_string || !character.is_ascii_whitespace()
    };
    Some(text.chars().filter(is_kept).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, typename: &str) -> Result<AdminValue, fogfun_core::admin::InvalidValue> {
        AdminValue::read(text, typename)
    }

    #[test]
    fn a_unit_struct_is_shown_by_its_type() {
        assert_eq!(show_message(&AdminValue::new("home/still-open", b"null")), "home/still-open");
        assert_eq!(show_message(&AdminValue::new("fogfun.types/json", b"null")), "null");
    }

    #[test]
    fn a_record_for_kafka_is_shown_with_topic_and_key_also_if_it_is_cut() {
        let shown = |topic: &str, key: &[u8], value: &[u8]| {
            let record = topic_records::KafkaRecord { key, value, topic }.encode();
            show(&AdminValue::short(topic_records::KAFKA_PRODUCER_RECORD, &record))
        };
        assert_eq!(shown("receipts", b"ada", b"{\"total\": 47}"), "topic receipts, key ada: {\"total\": 47}");
        assert_eq!(shown("", b"", &7_i32.to_be_bytes()), r"the egress's topic: \x00\x00\x00\x07");
        let long = format!("a{}", "ö".repeat(1_000));
        assert_eq!(shown("t", b"", long.as_bytes()), format!("topic t: a{}", "ö".repeat(511)));
    }

    #[test]
    fn what_is_read_is_shown() {
        for (text, typename) in [
            ("42", "io.statefun.types/long"),
            ("-7", "io.statefun.types/int"),
            ("21.5", "io.statefun.types/double"),
            ("true", "io.statefun.types/bool"),
            ("{\"a\":1}", "example/json"),
        ] {
            assert_eq!(show(&read(text, typename).unwrap()), text);
        }
        // Every digit and the order of fields stay; only space between them goes.
        let json = "{ \"b\": 1.50,\n \"a c\": [12345678901234567890123, 0.30000000000000004, \" \\\" \"] }";
        let compact = "{\"b\":1.50,\"a c\":[12345678901234567890123,0.30000000000000004,\" \\\" \"]}";
        assert_eq!(show(&read(json, "example/json").unwrap()), compact);
        assert_eq!(show(&read("a b", "io.statefun.types/string").unwrap()), "\"a b\"");
        assert!(read("4x", "io.statefun.types/long").is_err());
        let shown = |bytes: &[u8]| {
            show(&AdminValue {
                bytes: BASE64_STANDARD.encode(bytes),
                ..read("{}", "example/reading").unwrap()
            })
        };
        assert_eq!(shown(b"{\"Temperature\": nan}"), "{\"Temperature\": nan}");
        assert_eq!(shown(b"21,5 \xb0C"), "7 bytes: 21,5 \\xb0C");
        assert_eq!(
            (shown(b""), shown(&[7; 40])),
            ("0 bytes".into(), format!("40 bytes: {}…", "\\x07".repeat(32)))
        );
    }
}
