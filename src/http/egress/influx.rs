//! Writes a JSON value as one line of InfluxDB's line protocol.
//!
//! ```text
//! {"measurement": "climate", "tags": {"room": "a b"}, "fields": {"mean": 20.5}, "time": 1767225600}
//! climate,room=a\ b mean=20.5 1767225600000000000
//! ```
//! Servers differ in edge cases, so a point is refused if any server would misread it or drop it silently.
//! Every number is a float, because JSON does not tell 21 from 21.0, and a field has one type.
//!
//! A point is refused in these cases:
//! - It has an unknown key, or a list or an object as a tag or a field.
//! - Its measurement begins with `#`, a tag or a field is named `time`, or the key of a field has a `"`.
//! - A name or the value of a tag has a control character, or a string has a line break.
//! - A name or the value of a tag has a backslash at its end, or before a blank, a comma, `=` or another
//!   backslash.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fogfun_core::value::time_text::{ParsedTime, seconds_to_ns};
use serde::Deserialize;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

/// A line without its time.
#[derive(Debug)]
pub(super) struct Point {
    line: String,
    /// A hash of the measurement and the tags.
    pub(super) series: u64,
    /// The value's own time, in Unix nanoseconds.
    pub(super) time_ns: Option<i64>,
    /// The number of fields that are null.
    pub(super) left_out: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Json {
    measurement: String,
    /// Sorted by key, which makes a series' text unique and saves the server work.
    tags: Option<BTreeMap<String, Value>>,
    fields: BTreeMap<String, Value>,
    time: Option<Value>,
}

impl Point {
    /// The error says what is wrong with the value.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        // serde would also read a list as the four keys in their order.
        if !json.trim_ascii_start().starts_with(b"{") {
            return Err(format!("{NO_POINT}, but this value is not an object"));
        }
        let Json { measurement, tags, fields, time } =
            serde_json::from_slice(json).map_err(|error| format!("{NO_POINT}: {error}"))?;
        let mut line = String::with_capacity(json.len());
        if measurement.starts_with('#') {
            return Err("a measurement must not begin with `#`, which marks a comment".to_owned());
        }
        push_name("the measurement", &measurement, &[' ', ','], &mut line)?;
        for (key, value) in tags.iter().flatten() {
            push_tag(key, value, &mut line)?;
        }
        let series = xxh3_64(line.as_bytes());
        let mut separator = ' ';
        for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            line.push(std::mem::replace(&mut separator, ','));
            push_field(key, value, &mut line)?;
        }
        if separator == ' ' {
            return Err("a point needs at least one field that is not null".to_owned());
        }
        let left_out = fields.values().filter(|value| value.is_null()).count();
        Ok(Self { line, series, left_out, time_ns: time.as_ref().map(nanoseconds).transpose()? })
    }

    /// Returns the line with this time and a line break.
    pub(super) fn into_line(mut self, time_ns: i64) -> Vec<u8> {
        self.line.push(' ');
        self.line.push_str(itoa::Buffer::new().format(time_ns));
        self.line.push('\n');
        self.line.shrink_to_fit();
        self.line.into_bytes()
    }
}

/// The protocol has no empty tags, so those are left out.
fn push_tag(key: &str, value: &Value, line: &mut String) -> Result<(), String> {
    let text = match value {
        Value::Null => return Ok(()),
        Value::String(text) if text.is_empty() => return Ok(()),
        Value::String(text) => text,
        Value::Bool(_) | Value::Number(_) => &value.to_string(),
        Value::Array(_) | Value::Object(_) => return Err(nested("tag", key)),
    };
    line.push(',');
    push_key(key, line)?;
    push_name("the value of a tag", text, &ESCAPED, line)
}

fn push_field(key: &str, value: &Value, line: &mut String) -> Result<(), String> {
    if key.contains('"') {
        return Err(format!("the key of the field {} has a quotation mark", excerpt_in_backticks(key)));
    }
    push_key(key, line)?;
    match value {
        Value::String(text) if text.contains('\n') => {
            return Err(format!("the field {} has a line break", excerpt_in_backticks(key)));
        }
        Value::String(text) => {
            line.push('"');
            push_escaped(text, &['"', '\\'], line);
            line.push('"');
        }
        Value::Array(_) | Value::Object(_) => return Err(nested("field", key)),
        scalar => _ = write!(line, "{scalar}"),
    }
    Ok(())
}

fn push_key(key: &str, line: &mut String) -> Result<(), String> {
    if key == "time" {
        return Err("a tag or field must not be named `time`: put the time beside `fields`".to_owned());
    }
    push_name("the key", key, &ESCAPED, line)?;
    line.push('=');
    Ok(())
}

/// Appends an escaped name. Servers interpret a backslash alike only if an ordinary character follows it, so
/// other backslashes are refused.
fn push_name(what: &str, name: &str, escaped: &[char], line: &mut String) -> Result<(), String> {
    let is_ambiguous = |behind: &str| behind.is_empty() || behind.starts_with(ESCAPED);
    let fault = if name.is_empty() {
        "is empty"
    } else if name.contains(char::is_control) {
        "has a line break or another control character"
    } else if name.split('\\').skip(1).any(is_ambiguous) {
        "has a backslash at its end, or before a space, a comma, `=` or a backslash"
    } else {
        push_escaped(name, escaped, line);
        return Ok(());
    };
    Err(format!("{what} {} {fault}", excerpt_in_backticks(name)))
}

fn push_escaped(text: &str, escaped: &[char], line: &mut String) {
    for letter in text.chars() {
        if escaped.contains(&letter) {
            line.push('\\');
        }
        line.push(letter);
    }
}

/// Reads Unix seconds, which may be quoted, or ISO text with an offset.
fn nanoseconds(time: &Value) -> Result<i64, String> {
    let nanoseconds = match time {
        Value::String(text) => match ParsedTime::parse(text) {
            Some(ParsedTime::Exact { unix_ns }) => Some(unix_ns),
            // A local time is refused: points in the hour that repeats after summer time would overwrite each
            // other.
            Some(ParsedTime::Local(_)) | None => None,
        },
        _ => time.as_f64().map(seconds_to_ns),
    };
    let text = || excerpt_in_backticks(&time.as_str().map_or_else(|| time.to_string(), str::to_owned));
    let nanoseconds = nanoseconds.ok_or_else(|| {
        format!("the time {} is neither Unix seconds nor text with an offset, such as `2026-01-01T12:00:00+01:00`", text())
    })?;
    i64::try_from(nanoseconds)
        .map_err(|_| format!("the time {} is not between 1678 and 2262; a number counts seconds", text()))
}

fn nested(what: &str, key: &str) -> String {
    format!(
        "the {what} {} is a list or an object, and not a number, a string or a bool",
        excerpt_in_backticks(key)
    )
}

fn excerpt_in_backticks(text: &str) -> String {
    format!("`{}`", text[..text.floor_char_boundary(QUOTED_BYTES_MAX)].escape_debug())
}

/// The characters that are escaped with a backslash in keys and tag values.
const ESCAPED: [char; 3] = [' ', ',', '='];
const NO_POINT: &str = "`format: influx` needs a JSON object with `measurement` and `fields`, and optionally \
                        `tags` and `time`";
const QUOTED_BYTES_MAX: usize = 60;

#[cfg(test)]
mod tests {
    use super::*;

    fn line(json: &str) -> Result<String, String> {
        let point = Point::parse(json.as_bytes())?;
        let time_ns = point.time_ns.unwrap_or(7);
        Ok(String::from_utf8(point.into_line(time_ns)).unwrap())
    }

    /// The Python harness is held to the same cases.
    #[test]
    fn each_value_becomes_its_line_or_is_refused() {
        let cases = include_str!("../../../tests/golden/influx.jsonl");
        for case in cases.lines().map(|case| serde_json::from_str::<Value>(case).unwrap()) {
            match (line(&case["value"].to_string()), case["line"].as_str(), case["error"].as_str()) {
                (Ok(line), Some(expected), _) => assert_eq!(line, format!("{expected}\n")),
                (Err(error), _, Some(expected)) => assert!(error.contains(expected), "{case}: {error}"),
                (found, ..) => panic!("{case}: {found:?}"),
            }
        }
    }

    #[test]
    fn a_time_has_the_spellings_of_windows() {
        let cases = include_str!("../../../tests/golden/times.jsonl");
        for case in cases.lines().map(|case| serde_json::from_str::<Value>(case).unwrap()) {
            let unix_ms = nanoseconds(&case["text"]).ok().map(|time_ns| time_ns / 1_000_000);
            assert_eq!(unix_ms, case["unix_ms"].as_i64(), "{case}");
        }
    }

    #[test]
    fn a_series_is_its_measurement_and_tags_in_any_order() {
        let series =
            |rest: &str| Point::parse(format!(r#"{{"measurement":"m",{rest}}}"#).as_bytes()).unwrap().series;
        let one = series(r#""tags":{"a":1,"b":"x"},"fields":{"f":1}"#);
        assert_eq!(one, series(r#""tags":{"b":"x","c":null,"a":"1"},"fields":{"g":2}"#));
        assert_ne!(one, series(r#""tags":{"a":1,"b":"y"},"fields":{"f":1}"#));
    }
}
