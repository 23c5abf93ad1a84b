//! Formats values for the HTTP API and for `state`: as text where possible, and also as JSON if they parse.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::{AdminValue, ended, questions};
use fogfun_core::function::OperationResult;
use fogfun_core::remote::method::{CALL_TYPENAME, call_text};
use fogfun_core::state::epoch::utc;
use fogfun_core::value::json::JSON_LINES_BEGIN;
use fogfun_core::value::json::is_plain;
use fogfun_core::value::topic_records;
use fogfun_core::value::{Builtin, Value as _};
use serde_json::{Value, json};

pub fn shown(value: &AdminValue) -> Value {
    let bytes = BASE64_STANDARD.decode(&value.bytes).unwrap_or_default();
    let mut shown = json!({ "type": value.typename });
    match text(value, &bytes) {
        Some((text, is_json)) => {
            if is_json && let Ok(json) = serde_json::from_slice::<Value>(text.as_bytes()) {
                shown["json"] = json;
            }
            shown["text"] = text.into();
        }
        None => shown["bytes"] = value.bytes.as_str().into(),
    }

    if value.typename == CALL_TYPENAME {
        shown["call"] = call_text(&bytes).into();
    }
    if let Some(words) = ended::text(&value.typename, &bytes, &utc) {
        shown["call"] = words.into();
        shown["call_parts"] =
            parts_with_times(|time| ended::text(&value.typename, &bytes, time).unwrap_or_default()).into();
    }
    if let Some(words) = questions::text(&value.typename, &bytes) {
        shown["call"] = words.into();
    }
    if let Some(words) = topic_records::text(&value.typename, &bytes) {
        shown["call"] = words.into();
    }
    if let Some(name) = name_of_unit(value) {
        shown["call"] = name.into();
    }

    if value.is_cut {
        shown["is_cut"] = true.into();
    }
    shown
}

/// Splits the words for windows or ended objects into parts: strings, and between them times in Unix
/// milliseconds. A browser writes those in its own zone.
pub fn parts_with_times(describe: impl FnOnce(&dyn Fn(u64) -> String) -> String) -> Vec<Value> {
    // The description contains no NUL of its own, because it quotes values as JSON.
    let words = describe(&|ms| format!("\0{ms}\0"));
    let part = |(position, part): (usize, &str)| match part.parse::<u64>() {
        Ok(ms) if position % 2 == 1 => Value::from(ms),
        _ => Value::from(part),
    };
    words.split('\0').enumerate().map(part).collect()
}

/// Returns the type's name if the value is the `null` of a custom type, such as a unit struct in Rust.
pub fn name_of_unit(value: &AdminValue) -> Option<&str> {
    (value.bytes == BASE64_STANDARD.encode("null") && !is_plain(&value.typename)).then_some(&value.typename)
}

/// Returns the value as the page displays it; `None` if it is binary.
pub fn text_of(value: &AdminValue) -> Option<String> {
    let bytes = BASE64_STANDARD.decode(&value.bytes).ok()?;
    text(value, &bytes).map(|(text, _)| text)
}

/// Returns a value as text, and whether that text may be JSON; `None` if the value is binary.
fn text(value: &AdminValue, bytes: &[u8]) -> Option<(String, bool)> {
    if value.typename == OperationResult::TYPENAME {
        return Some((OperationResult::decode(bytes).ok()?.to_string(), false));
    }
    match Builtin::decode(&value.typename, bytes) {
        Some(Ok(Builtin::Text(text))) => Some((text.to_owned(), false)),
        Some(Ok(other)) => Some((other.to_string(), other.is_finite())),
        _ => Some((without_lines(printable(bytes)?), !value.is_cut)),
    }
}

/// The lines in which a long history is stored mean nothing to a reader.
fn without_lines(text: &str) -> String {
    text.strip_prefix(JSON_LINES_BEGIN)
        .map_or_else(|| text.to_owned(), |items| format!("[{}", items.replace('\n', " ")))
}

/// Formats a key of a table state or an index of a list state. The type is not stored, so 4 or 8 binary bytes
/// are taken for an integer in its order-preserving encoding.
pub fn key(subkey: &str) -> Value {
    let bytes = BASE64_STANDARD.decode(subkey).unwrap_or_default();
    if let Some(text) = printable(&bytes) {
        return json!({ "text": text });
    }
    // Signed keys have their sign bit flipped, so small ones begin with 0x7f or 0x80. Unsigned ones rarely
    // do.
    let number = match bytes.len() {
        4 => bytes.as_slice().try_into().ok().map(u32::from_be_bytes).map(|bits| match bits >> 24 {
            0x7f..=0x80 => i64::from((bits ^ (1 << 31)).cast_signed()),
            _ => i64::from(bits),
        }),
        8 => bytes.as_slice().try_into().ok().map(u64::from_be_bytes).map(|bits| match bits >> 56 {
            0x7f..=0x80 => (bits ^ (1 << 63)).cast_signed(),
            _ => bits.cast_signed(),
        }),
        _ => None,
    };
    match number {
        Some(number) => json!({ "text": number.to_string(), "json": number }),
        None => json!({ "bytes": subkey }),
    }
}

fn printable(bytes: &[u8]) -> Option<&str> {
    let is_shown = |letter: char| !letter.is_control() || matches!(letter, '\n' | '\r' | '\t');
    std::str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_shown))
}

#[cfg(test)]
mod tests {
    use fogfun_core::function::{OperationOutcome, Subkey};
    use fogfun_core::value::{TypeName, TypedValue};

    use super::*;

    #[test]
    fn a_value_is_as_readable_as_its_type_allows() {
        let of = |value: TypedValue| shown(&AdminValue::new(&value.typename, value.bytes()));
        assert_eq!(of(21.5_f64.into()), json!({ "type": f64::TYPENAME, "text": "21.5", "json": 21.5 }));
        assert_eq!(of("42".into()), json!({ "type": String::TYPENAME, "text": "42" }));
        assert_eq!(of(f64::NAN.into()), json!({ "type": f64::TYPENAME, "text": "NaN" }));
        let json = of(TypedValue::new("a/b", &b"{\"b\": 1.50}"[..]));
        assert_eq!(json, json!({ "type": "a/b", "text": "{\"b\": 1.50}", "json": { "b": 1.5 } }));
        assert_eq!(of(TypedValue::new("a/b", &b"\x00\x01"[..])), json!({ "type": "a/b", "bytes": "AAE=" }));
    }

    #[test]
    fn a_call_is_shown_as_python_writes_it() {
        let of = |json: &str| shown(&AdminValue::new(CALL_TYPENAME, json.as_bytes()))["call"].clone();
        assert_eq!(of(r#"{"method": "off"}"#), "off()");
        assert_eq!(of(r#"{"method": "dim", "args": ["a"], "kwargs": {"to": 3}}"#), r#"dim("a", to=3)"#);
        assert_eq!(of("[1]"), Value::Null);
    }

    #[test]
    fn the_times_of_a_window_are_numbers_among_its_words() {
        let state = br#"{"open": [{"start": 1000, "end": 2000, "value": 7}]}"#;
        let shown = shown(&AdminValue::new(fogfun_core::admin::windows::STATE_TYPENAME, state));
        assert_eq!(shown["call_parts"], json!(["open window: 7 (from ", 1000, " to ", 2000, ")"]));
    }

    #[test]
    fn the_result_of_an_operation_is_a_sentence() {
        for (outcome, text) in [
            (OperationOutcome::Success(7_i64.into()), "a/mail returned 7"),
            (OperationOutcome::Failure("no such user".to_owned()), "a/mail failed: no such user"),
        ] {
            let result =
                OperationResult { operation: TypeName::from_static("a/mail"), request: "hi".into(), outcome };
            assert_eq!(shown(&AdminValue::new(OperationResult::TYPENAME, &result.encode()))["text"], text);
        }
    }

    #[test]
    fn keys_of_tables_are_read_as_they_were_written() {
        let text = |bytes: &[u8]| key(&BASE64_STANDARD.encode(bytes))["text"].as_str().map(str::to_owned);
        assert_eq!(text(&"kitchen".encode_subkey()).as_deref(), Some("kitchen"));
        for number in [-3_i64, 0, 7, 1_000_000] {
            assert_eq!(text(&number.encode_subkey()), Some(number.to_string()));
        }
        assert_eq!(text(&7_u64.encode_subkey()).as_deref(), Some("7"));
        assert_eq!(text(&(-3_i32).encode_subkey()).as_deref(), Some("-3"));
        assert_eq!(text(&[0xff, 0, 1]), None);
    }
}
