//! Counts and prints what an import has changed, or what a dry run would change.
//!
//! An import has the objects' answers. A dry run calls no object for this, and compares the texts itself.
//! Where it cannot tell whether two texts mean one value, it shows a change.

use std::collections::BTreeMap;

use fogfun_advice::table::naive_time;
use fogfun_core::admin::objects::{Class, Field, FieldTexts, Kind, ObjectAnswer};
use fogfun_core::admin::wording::count;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_process::logger::printable;
use serde_json::Value;

use super::reader::Row;
use crate::cli::print;

#[derive(Default)]
pub(super) struct ImportSummary {
    rows: u64,
    /// The examples are ids. They are printed so that the user notices a row of sums or units that was
    /// imported as an object.
    new: ObjectCount,
    /// For each state, the existing objects whose value changes. The examples are old and new values.
    changed: BTreeMap<String, ObjectCount>,
}

#[derive(Default)]
struct ObjectCount {
    objects: u64,
    examples: Vec<String>,
}

impl ImportSummary {
    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    pub(super) fn add(&mut self, answer: &ObjectAnswer) {
        self.rows += 1;
        if answer.is_new {
            self.new.add(answer.id.clone());
            return;
        }
        for state in &answer.changed {
            self.changed.entry(state.clone()).or_default().objects += 1;
        }
    }

    /// `held` is what the row's object holds, if it exists.
    pub(super) fn add_preview(&mut self, row: &Row, held: Option<&FieldTexts>, class: &Class) {
        self.rows += 1;
        let Some(held) = held else {
            self.new.add(row.id.clone());
            return;
        };
        for field in &class.fields {
            let Some(new) = row.values.get(&field.state).map(Option::as_deref) else { continue };
            let old = held.get(&field.state).and_then(Option::as_deref);
            if !is_same(old, new, field) {
                let new = new.map(|text| as_read(text, &field.kind));
                let example = format!("{}: {} -> {}", row.id, shown(old), shown(new));
                self.changed.entry(field.state.clone()).or_default().add(example);
            }
        }
    }

    pub(super) fn print(&self, class: &Class) {
        self.print_with(["imported", "new", "changed"], class);
    }

    pub(super) fn print_preview(&self, class: &Class) {
        self.print_with(["checked", "would create", "would change"], class);
        print("Nothing was changed.");
    }

    fn print_with(&self, [rows, new, changed]: [&str; 3], class: &Class) {
        print(&format!("{rows}: {}", count(self.rows, "row")));
        if self.new.objects > 0 {
            let more = if self.new.objects > NAMED_MAX as u64 { ", …" } else { "" };
            let ids = self.new.examples.join(", ");
            print(&format!("{new}: {} ({ids}{more})", count(self.new.objects, "object")));
        }
        for field in &class.fields {
            let Some(tally) = self.changed.get(&field.state) else { continue };
            print(&format!("{changed}: {} of {}", field.name, count(tally.objects, "object")));
            for example in &tally.examples {
                print(&format!("  {}", printable(example, &[])));
            }
        }
    }
}

impl ObjectCount {
    fn add(&mut self, example: String) {
        self.objects += 1;
        if self.examples.len() < NAMED_MAX {
            self.examples.push(example);
        }
    }
}

/// Whether a field that an export writes as `old` would read `new` as that value.
fn is_same(old: Option<&str>, new: Option<&str>, field: &Field) -> bool {
    let is_json = field.typename == JSON_TYPENAME;
    if field.kind == Kind::Text && !is_json {
        return old == new;
    }
    let old = old.unwrap_or("null");
    let new = new.unwrap_or("null");
    match field.kind {
        _ if old == new => true,
        Kind::Bool if old == "true" => {
            ["true", "on", "yes", "1"].contains(&new.trim().to_lowercase().as_str())
        }
        Kind::Bool if old == "false" => {
            ["false", "off", "no", "0"].contains(&new.trim().to_lowercase().as_str())
        }
        Kind::Decimal => old == new.trim_matches('"'),
        Kind::Int if let Ok(new) = new.parse::<i128>() => old.parse() == Ok(new),
        Kind::Int | Kind::Float | Kind::Timedelta => {
            new.parse::<f64>().is_ok_and(|new| old.parse() == Ok(new))
        }
        Kind::Timestamp if let Some(new) = naive_time(new) => naive_time(old) == Some(new),
        _ => is_json && json_of(old) == json_of(new),
    }
}

/// Removes the trailing zeros of a float, because a reader can take `12.000` for twelve thousand.
fn as_read<'a>(text: &'a str, kind: &Kind) -> &'a str {
    let has_fraction = text.contains('.') && !text.contains(['e', 'E']);
    if has_fraction && matches!(kind, Kind::Float | Kind::Timedelta) {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}

/// A text needs no quotes in a field that is stored as JSON.
fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}

fn shown(text: Option<&str>) -> String {
    match text {
        None => "none".to_owned(),
        Some(text) if let Some((end, _)) = text.char_indices().nth(SHOWN_CHARS_MAX) => {
            format!("{}…", &text[..end])
        }
        Some(text) if text.is_empty() || text != text.trim() => format!("\"{text}\""),
        Some(text) => text.to_owned(),
    }
}

/// The most ids or values that a message lists.
pub(super) const NAMED_MAX: usize = 5;
/// The longest value that is shown whole. Chosen: an old and a new one fit into a line of a wide terminal.
const SHOWN_CHARS_MAX: usize = 60;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_shows_a_float_as_it_is_read() {
        let floats = ["12.000", "120", "100.250", "1.50E+10"].map(|text| as_read(text, &Kind::Float));
        assert_eq!(floats, ["12", "120", "100.25", "1.50E+10"]);
        assert_eq!(as_read("12.000", &Kind::Decimal), "12.000");
    }

    #[test]
    fn a_dry_run_compares_values_and_not_their_spelling() {
        for (kind, typename, old, same, other) in [
            (Kind::Int, "", "9007199254740993", "+9007199254740993", "9007199254740992"),
            (Kind::Int, "", "12", "12.0", "13.0"),
            (Kind::Float, "", "0.00000015", "1.50E-07", "15"),
            (Kind::Bool, "", "true", "TRUE", "off"),
            (Kind::Bool, "", "false", "No", "1"),
            (Kind::Text, "", "007", "007", "7"),
            (Kind::Decimal, "", "0.30", "0.30", "0.3"),
            (Kind::Decimal, JSON_TYPENAME, "12.5", "\"12.5\"", "12.50"),
            (Kind::Timestamp, "", "2026-12-31T10:00:00", "2026-12-31 10:00", "2026-12-31T10:00:00+01:00"),
            (Kind::List, JSON_TYPENAME, "[1, 2]", "[1,2]", "[2,1]"),
            (Kind::Text, JSON_TYPENAME, "\"a\"", "a", "null"),
        ] {
            let field = Field { kind, typename: typename.to_owned(), ..Field::default() };
            assert!(is_same(Some(old), Some(same), &field), "{same}");
            assert!(!is_same(Some(old), Some(other), &field), "{other}");
            assert!(!is_same(Some(old), None, &field) && !is_same(None, Some(old), &field), "{old}");
        }
    }
}
