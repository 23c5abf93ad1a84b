//! Formats a state as a cell of the page's table.
//!
//! The node writes the cells, and not the browser, so that a search reads the very texts that the page shows.
//! A cell is for reading: numbers are rounded, and times lose their fractions of a second.

use fogfun_advice::rows::summary::{count_entries, cut, format_number, list_leaves};
use fogfun_advice::value::shown;
use fogfun_core::admin::wording::count;
use fogfun_core::admin::{AdminValue, IdState};
use serde_json::Value;

/// The most parts of a JSON object, and the most items of a list, that a cell has.
const PARTS_MAX: usize = 6;

pub fn format_state(state: &IdState) -> String {
    state.entries.map_or_else(|| format_value(&state.value), count_entries)
}

pub fn format_value(value: &AdminValue) -> String {
    let shown = shown(value);
    if let Some(words) = shown["call"].as_str() {
        return cut(words);
    }
    let Some(text) = shown["text"].as_str() else {
        let bytes = value.bytes.trim_end_matches('=').len() * 3 / 4;
        return count(bytes as u64, "byte") + if value.is_cut { " …" } else { "" };
    };
    match shown.get("json") {
        None => format_text(text),
        Some(Value::Null) => String::new(),
        // The text has all digits of an integer that is too large for `Value`.
        Some(Value::Number(_)) => format_number(text.trim()),
        Some(json @ Value::Object(object)) if !object.is_empty() => list_leaves(json, PARTS_MAX, format_part),
        Some(json) => format_part(json),
    }
}

fn format_part(json: &Value) -> String {
    let is_plain = |item: &Value| !item.is_object() && !item.is_array();
    match json {
        Value::Null => "null".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => format_number(&number.to_string()),
        Value::String(text) => format_text(text),
        Value::Array(items) if (1..=PARTS_MAX).contains(&items.len()) && items.iter().all(is_plain) => {
            cut(&items.iter().map(format_part).collect::<Vec<_>>().join(", "))
        }
        Value::Array(items) => count_entries(items.len() as u64),
        Value::Object(object) => count_entries(object.len() as u64),
    }
}

fn format_text(text: &str) -> String {
    format_time(text).unwrap_or_else(|| cut(text))
}

/// Writes a time, with or without a date, to the second: `2026-12-31 09:00:00 +01:00`. Returns `None` unless
/// the text has the form in which a class stores its times.
fn format_time(text: &str) -> Option<String> {
    let (date, rest) = match text.split_once('T') {
        Some((date, rest)) if has_form(date, "0000-00-00") => (format!("{date} "), rest),
        _ => (String::new(), text),
    };
    let (time, rest) = rest.split_at_checked("00:00:00".len())?;
    let fraction = rest.strip_prefix('.');
    let offset = fraction.map_or(rest, |it| it.trim_start_matches(|letter: char| letter.is_ascii_digit()));
    let offset = match offset {
        "" => String::new(),
        "Z" | "+00:00" => " UTC".to_owned(),
        _ if has_form(offset, "+00:00") || has_form(offset, "-00:00") => format!(" {offset}"),
        _ => return None,
    };
    has_form(time, "00:00:00").then(|| format!("{date}{time}{offset}"))
}

/// In `form`, `0` stands for any digit.
fn has_form(text: &str, form: &str) -> bool {
    text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(form.bytes())
}

#[cfg(test)]
mod tests {
    use fogfun_core::value::Value as _;
    use fogfun_core::value::json::JSON_TYPENAME;

    use super::*;

    fn format_json(json: &str) -> String {
        format_value(&AdminValue::new(JSON_TYPENAME, json.as_bytes()))
    }

    fn format_string(text: &str) -> String {
        format_value(&AdminValue::new(String::TYPENAME, &text.to_owned().encode()))
    }

    #[test]
    fn a_fraction_is_rounded_and_an_integer_is_exact() {
        for (json, cell) in [
            ("0", "0"),
            ("4.0", "4"),
            ("-1284.25", "-1,284.25"),
            ("999.9996", "1,000"),
            ("0.30000000000000004", "0.3"),
            ("-0.00041234", "-0.000412"),
            ("1e-7", "0.0000001"),
            ("1e300", "1e300"),
            ("8949020000012345678", "8,949,020,000,012,345,678"),
            ("89490200000123456789", "89490200000123456789"),
        ] {
            assert_eq!(format_json(json), cell);
        }
        assert_eq!(format_value(&AdminValue::new(f64::TYPENAME, &f64::NAN.encode())), "NaN");
    }

    #[test]
    fn a_time_has_no_fraction_and_keeps_its_offset() {
        for (text, cell) in [
            ("2026-12-31T09:00:07.123456+01:00", "2026-12-31 09:00:07 +01:00"),
            ("2026-12-31T09:00:07-03:30", "2026-12-31 09:00:07 -03:30"),
            ("2026-12-31T09:00:07.123456789Z", "2026-12-31 09:00:07 UTC"),
            ("2026-12-31T09:00:07.5", "2026-12-31 09:00:07"),
            ("07:30:00.250000", "07:30:00"),
        ] {
            assert_eq!(format_string(text), cell);
        }
    }

    #[test]
    fn any_other_text_is_only_cut() {
        for text in ["", "0.0035", "007", "2026-12-31", "00:11:22:33:44:55", "09:00:07.5 h", "1234567ü"] {
            assert_eq!(format_string(text), text);
        }
        assert_eq!(format_string(&"ü".repeat(81)), "ü".repeat(80) + "…");
    }

    #[test]
    fn a_structure_is_summarised() {
        for (json, cell) in [
            ("null", ""),
            ("true", "yes"),
            ("[]", "0 entries"),
            (r#"[{"street": "a"}]"#, "1 entry"),
            (r#"["a", 1.23456, false]"#, "a, 1.235, no"),
            (r#"{"at": "07:30:00.5", "hour": {"mean": 4.6}}"#, "at 07:30:00, hour mean 4.6"),
            (r#"{"a":1,"b":2,"c":3,"d":4,"e":5,"f":6,"g":7}"#, "a 1, b 2, c 3, d 4, e 5, f 6 …"),
        ] {
            assert_eq!(format_json(json), cell);
        }
        assert_eq!(format_value(&AdminValue::new("a/b", b"\x00\x01")), "2 bytes");
    }
}
