//! Summarises a value in a few words, and the parts in which two values differ.
//!
//! The values are those of [`shown`](crate::value::shown).

use fogfun_core::admin::wording::{count, grouped};
use fogfun_core::value::Value as _;
use serde_json::Value;

use super::line::{Line, Span};

/// The most parts of a structure in a summary.
const PARTS_MAX: usize = 4;
/// A longer list is only counted.
const ITEMS_MAX: usize = 8;
/// The most parts that are compared.
const COMPARED_MAX: usize = 1_000;
/// The most characters of a string.
const LETTERS_MAX: usize = 80;

#[derive(Clone, Copy)]
pub(super) enum Style {
    /// As it was sent: `kWh 1284.0213, heating false`.
    Message,
    /// As in the cells of a table: `kWh 1,284.021, heating no`.
    State,
}

/// A part of a state that a write has changed. The path is empty for the whole state.
pub(super) struct Difference {
    pub(super) path: String,
    pub(super) was: Option<Line>,
    pub(super) now: Option<Line>,
}

pub(super) fn summarise(value: &Value, style: Style) -> Line {
    if let Some(parts) = value["call_parts"].as_array() {
        let words = |part: &Value| Span::Plain(cut(part.as_str().unwrap_or_default()));
        return parts.iter().map(|part| part.as_u64().map_or_else(|| words(part), Span::Time)).collect();
    }
    if let Some(words) = value["call"].as_str() {
        return Line::plain(cut(words));
    }
    let Some(text) = value["text"].as_str() else {
        let base64 = value["bytes"].as_str().unwrap_or_default();
        return Line::plain(count(base64.trim_end_matches('=').len() as u64 * 3 / 4, "byte"));
    };

    Line::plain(match value.get("json") {
        None if text.is_empty() && value["type"] != String::TYPENAME => "no value".to_owned(),
        None if value["is_cut"] == true => format!("{} …", cut(text)),
        None => word(&text.into(), style),
        Some(Value::Number(_)) => number_word(text.trim(), style),
        Some(Value::Array(items)) if items.is_empty() => "an empty list".to_owned(),
        Some(Value::Object(object)) if object.is_empty() => "empty".to_owned(),
        Some(json @ Value::Object(_)) => list_leaves(json, PARTS_MAX, |leaf| leaf_word(leaf, style)),
        Some(json) => leaf_word(json, style),
    })
}

/// Lists the parts that differ. A value without named parts is compared as a whole.
pub(super) fn differences(was: Option<&Value>, now: Option<&Value>) -> Vec<Difference> {
    let mut changed = Vec::new();
    if let (Some(before), Some(after)) = (was.and_then(named_parts), now.and_then(named_parts)) {
        let added = after.iter().filter(|(path, _)| part_at(&before, path).is_none());
        for (path, _) in before.iter().chain(added) {
            let parts = [part_at(&before, path), part_at(&after, path)];
            if parts[0] != parts[1] {
                let rounded = |part: &Value| Line::plain(leaf_word(part, Style::State));
                changed.push(tell_apart(path, parts, rounded, Value::to_string));
            }
        }
    }

    if changed.is_empty() {
        let exact = |value: &Value| value.get("text").unwrap_or(&value["bytes"]).as_str().map(str::to_owned);
        let rounded = |value: &Value| summarise(value, Style::State);
        changed.push(tell_apart("", [was, now], rounded, |value| exact(value).unwrap_or_default()));
    }
    changed
}

fn named_parts(value: &Value) -> Option<Vec<(String, &Value)>> {
    let json = &value["json"];
    let has_parts = json.as_object().is_some_and(|object| !object.is_empty()) && value["call"].is_null();
    has_parts.then(|| leaves(json, COMPARED_MAX))
}

fn part_at<'a>(parts: &[(String, &'a Value)], wanted: &str) -> Option<&'a Value> {
    parts.iter().find(|(path, _)| path == wanted).map(|(_, part)| *part)
}

/// Words an old and a new value. It uses `exact` if `rounded` makes them equal.
fn tell_apart(
    path: &str,
    values: [Option<&Value>; 2],
    rounded: impl Fn(&Value) -> Line,
    exact: impl Fn(&Value) -> String,
) -> Difference {
    let mut lines = values.map(|value| value.map(&rounded));
    // The bytes of ended objects or windows tell a reader nothing.
    let has_words = values.iter().flatten().any(|value| value.get("call_parts").is_some());
    if lines[0] == lines[1] && !has_words {
        lines = values.map(|value| Some(Line::plain(cut(&exact(value?)))));
    }

    let [was, now] = lines;
    Difference { path: path.to_owned(), was, now }
}

/// Lists the first leaves of an object with their paths: `hour mean 4.6, tariff peak`.
pub fn list_leaves(object: &Value, parts_max: usize, word: impl Fn(&Value) -> String) -> String {
    let found = leaves(object, parts_max + 1);
    let parts: Vec<_> =
        found.iter().take(parts_max).map(|(path, leaf)| format!("{path} {}", word(leaf))).collect();
    parts.join(", ") + if found.len() > parts_max { " …" } else { "" }
}

/// A list counts as one leaf.
fn leaves(object: &Value, leaves_max: usize) -> Vec<(String, &Value)> {
    fn add<'a>(json: &'a Value, path: &str, leaves_max: usize, found: &mut Vec<(String, &'a Value)>) {
        match json {
            _ if found.len() == leaves_max => {}
            Value::Object(object) if !object.is_empty() => {
                for (name, inner) in object {
                    add(inner, format!("{path} {name}").trim_start(), leaves_max, found);
                }
            }
            leaf => found.push((path.to_owned(), leaf)),
        }
    }

    let mut found = Vec::new();
    add(object, "", leaves_max, &mut found);
    found
}

fn leaf_word(leaf: &Value, style: Style) -> String {
    match leaf {
        Value::Array(items) if items.len() > ITEMS_MAX => count_entries(items.len() as u64),
        Value::Array(items) if !items.is_empty() => {
            cut(&items.iter().map(|item| word(item, style)).collect::<Vec<_>>().join(", "))
        }
        _ => word(leaf, style),
    }
}

fn word(json: &Value, style: Style) -> String {
    match (json, style) {
        (Value::Null, Style::State) => "None".to_owned(),
        (Value::Bool(true), Style::State) => "yes".to_owned(),
        (Value::Bool(false), Style::State) => "no".to_owned(),
        (Value::Number(number), _) => number_word(&number.to_string(), style),
        (Value::String(text), Style::State) if text == "None" => "“None”".to_owned(),
        (Value::String(text), _) if text.is_empty() => "“”".to_owned(),
        (Value::String(text), _) => cut(text),
        _ => cut(&json.to_string()),
    }
}

fn number_word(text: &str, style: Style) -> String {
    match style {
        Style::Message => cut(text),
        Style::State => format_number(text),
    }
}

pub fn count_entries(count: u64) -> String {
    format!("{} {}", grouped(count), if count == 1 { "entry" } else { "entries" })
}

/// Writes `1,284.25`, with at most three decimals, or three significant digits below 1. An integer is exact.
pub fn format_number(text: &str) -> String {
    let (sign, digits) = text.strip_prefix('-').map_or(("", text), |digits| ("-", digits));
    let rounded = match digits.parse::<f64>() {
        Ok(number) if digits.contains(['.', 'e', 'E']) => {
            let short = if number < 1.0 { format!("{number:.2e}") } else { format!("{number:.3}") };
            short.parse().unwrap_or(number).to_string()
        }
        _ => digits.to_owned(),
    };
    let (whole, fraction) = rounded.split_at(rounded.find('.').unwrap_or(rounded.len()));
    match whole.parse() {
        Ok(whole) => cut(&format!("{sign}{}{fraction}", grouped(whole))),
        Err(_) => cut(text),
    }
}

pub fn cut(text: &str) -> String {
    match text.char_indices().nth(LETTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
