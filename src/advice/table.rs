//! The objects of one function type as a table: a row for each id, and a column for each field.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::ended;
use fogfun_core::admin::objects::{Class, ExpectedValue, Field, Kind, ObjectRequest};
use fogfun_core::admin::{AdminRequest, AdminValue, StateEntry, StateFilter};
use fogfun_core::jiff::Timestamp;
use fogfun_core::jiff::civil::DateTime;
use fogfun_core::value::{BYTES_TYPENAME, Builtin};
use serde_json::value::RawValue;

use crate::value::{key, text_of};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cell {
    /// The value as text, in the form in which an operator would enter it.
    pub text: String,
    /// Whether the text is JSON rather than plain text. Numbers and bools are JSON.
    pub is_json: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    pub id: String,
    /// The id's values, keyed by state name.
    pub cells: BTreeMap<String, Cell>,
}

/// Reads the rows page by page. A row that fits into a page is a consistent view of its object.
pub struct RowReader<'a> {
    function_type: String,
    class: Option<&'a Class>,
    after: Option<String>,
    is_done: bool,
    /// The entries of the last id, which the next page may continue.
    unfinished: Vec<StateEntry>,
}

impl<'a> RowReader<'a> {
    /// Creates a reader for one function type. With a `class`, each row has the class's fields, with defaults
    /// for those that are not stored. Without one, it has all stored states.
    pub fn new(function_type: &str, class: Option<&'a Class>) -> Self {
        Self {
            function_type: function_type.to_owned(),
            class,
            after: None,
            is_done: false,
            unfinished: Vec::new(),
        }
    }

    /// Returns the request for the next page of state entries; `None` after the last page.
    pub fn next_request(&self) -> Option<AdminRequest> {
        let states =
            StateFilter { function_type: Some(self.function_type.clone()), ..StateFilter::default() };
        let request =
            AdminRequest::StateList { states, after: self.after.clone(), entries_max: PAGE_ENTRIES };
        (!self.is_done).then_some(request)
    }

    /// Takes the reply to the last request, and returns the rows that are complete.
    pub fn take(&mut self, mut entries: Vec<StateEntry>, next: Option<String>) -> Vec<Row> {
        self.is_done = next.is_none();
        self.after = next;
        let last_id = entries.last().map(|entry| entry.id.clone());
        let before_last = entries.iter().rposition(|entry| Some(&entry.id) != last_id.as_ref());
        match before_last {
            _ if self.is_done => {}
            // The last id's entries may be incomplete, so the next page reads them all again.
            Some(position) => {
                entries.truncate(position + 1);
                self.after = Some(entries[position].key.clone());
            }
            None => {
                self.unfinished.append(&mut entries);
                let Some(last) = self.unfinished.last() else { return Vec::new() };
                let complete = self.unfinished.partition_point(|entry| entry.id != last.id);
                let entries: Vec<_> = self.unfinished.drain(..complete).collect();
                return self.rows_of(&entries);
            }
        }
        let mut all = std::mem::take(&mut self.unfinished);
        all.append(&mut entries);
        self.rows_of(&all)
    }

    fn rows_of(&self, entries: &[StateEntry]) -> Vec<Row> {
        let has_object = |of_id: &&[StateEntry]| of_id.iter().any(|entry| entry.name != ended::STATE);
        entries
            .chunk_by(|one, other| one.id == other.id)
            .filter(has_object)
            .map(|of_id| self.row_of(of_id))
            .collect()
    }

    fn row_of(&self, entries: &[StateEntry]) -> Row {
        let mut cells = BTreeMap::new();
        for field in self.class.iter().flat_map(|class| &class.fields) {
            cells.extend(field.default_value().map(|default| (field.state.clone(), cell_of(&default))));
        }
        for state in entries.chunk_by(|one, other| one.name == other.name) {
            let name = &state[0].name;
            if self.class.is_none_or(|class| class.fields.iter().any(|field| field.state == *name)) {
                let cell =
                    if state[0].subkey.is_empty() { cell_of(&state[0].value) } else { cell_of_table(state) };
                cells.insert(name.clone(), cell);
            }
        }
        for field in
            self.class.iter().flat_map(|class| &class.fields).filter(|field| field.kind == Kind::Decimal)
        {
            cells.entry(field.state.clone()).and_modify(Cell::unquote);
        }
        Row { id: entries[0].id.clone(), cells }
    }
}

/// Returns the request that has an object return a published field to its default. The object stores that
/// default, so that the field still counts as published.
pub fn reset_of(field: &Field) -> ObjectRequest {
    let state = field.state.clone();
    match field.default_value() {
        Some(default) => {
            ObjectRequest::Correct { state, text: Some(cell_of(&default).text), expected: ExpectedValue::Any }
        }
        None => ObjectRequest::Import { values: [(state, None)].into() },
    }
}

/// Returns the request that resets a field without its object; `None` if its state must be deleted instead.
/// The default of an entity is stored, because the node's next start publishes only stored values. The
/// object's next call publishes the default of any other field, once that has no state.
pub fn direct_reset_of(field: &Field, stored: &StateEntry) -> Option<AdminRequest> {
    let value = field.default_value()?;
    if !field.has_entity || field.has_broker || value.typename != stored.value.typename {
        return None;
    }
    let StateEntry { function_type, id, name, .. } = stored.clone();
    Some(AdminRequest::StateSet { function_type, id, name, value, expected: None })
}

/// Binary data is written in hexadecimal digits.
pub fn cell_of(value: &AdminValue) -> Cell {
    let bytes = BASE64_STANDARD.decode(&value.bytes).unwrap_or_default();
    let text = if value.typename == BYTES_TYPENAME { None } else { text_of(value) };
    let Some(text) = text else {
        return Cell { text: hex::encode(bytes), is_json: false };
    };
    let is_text = matches!(Builtin::decode(&value.typename, &bytes), Some(Ok(Builtin::Text(_))));
    Cell { is_json: !is_text && serde_json::from_str::<&RawValue>(&text).is_ok(), text }
}

/// Parses a time that has no offset.
pub fn naive_time(text: &str) -> Option<DateTime> {
    if text.parse::<Timestamp>().is_ok() { None } else { text.parse().ok() }
}

fn cell_of_table(entries: &[StateEntry]) -> Cell {
    let pair = |entry: &StateEntry| {
        let name = key(&entry.subkey)["text"].as_str().unwrap_or(&entry.subkey).to_owned();
        format!("{}:{}", serde_json::Value::from(name), cell_of(&entry.value).to_json())
    };
    Cell { text: format!("{{{}}}", entries.iter().map(pair).collect::<Vec<_>>().join(",")), is_json: true }
}

impl Cell {
    /// Replaces a string of JSON by its text.
    fn unquote(&mut self) {
        if self.is_json
            && let Ok(text) = serde_json::from_str(&self.text)
        {
            *self = Self { text, is_json: false };
        }
    }

    /// Returns JSON without a line break. A number keeps all its digits.
    pub fn to_json(&self) -> String {
        if self.is_json {
            self.text.replace(['\n', '\r'], " ")
        } else {
            serde_json::Value::from(&*self.text).to_string()
        }
    }
}

/// The state entries that one request lists. Chosen: a listing delays a record by at most the time to read
/// one such page. benches/README.md says how long that is.
const PAGE_ENTRIES: u32 = 1_000;

#[cfg(test)]
mod tests {
    use fogfun_core::value::Value;

    use super::*;

    /// Reads ids with these numbers of states, from a node whose pages have `page` entries.
    fn read(states: &[usize], page: usize) -> Vec<(String, usize)> {
        let entry = |id: usize, state: usize| StateEntry {
            key: format!("{id}{state}"),
            function_type: "a/f".to_owned(),
            id: id.to_string(),
            name: state.to_string(),
            subkey: String::new(),
            value: AdminValue::new(i64::TYPENAME, &7_i64.encode()),
            expires_in_ms: None,
        };
        let of_id = |(id, count): (usize, &usize)| (0..*count).map(move |state| entry(id, state));
        let all: Vec<_> = states.iter().enumerate().flat_map(of_id).collect();
        let mut reader = RowReader::new("a/f", None);
        let mut rows = Vec::new();
        while let Some(AdminRequest::StateList { after, .. }) = reader.next_request() {
            let rest: Vec<_> =
                all.iter().filter(|entry| Some(&entry.key) > after.as_ref()).cloned().collect();
            let next = (rest.len() > page).then(|| rest[page - 1].key.clone());
            rows.extend(reader.take(rest.into_iter().take(page).collect(), next));
        }
        rows.into_iter().map(|row| (row.id, row.cells.len())).collect()
    }

    #[test]
    fn each_id_has_one_whole_row_wherever_the_pages_end() {
        let states = [1, 3, 2, 7, 1, 1, 4];
        let expected: Vec<_> =
            states.iter().enumerate().map(|(id, count)| (id.to_string(), *count)).collect();
        for page in 1..20 {
            assert_eq!(read(&states, page), expected, "{page}");
        }
    }
}
