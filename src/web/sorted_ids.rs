//! Collects the top rows of the page's sorted table of ids, which the node lists only in hash order.

use std::cmp::Ordering;

use fogfun_advice::table::{cell_of, compare};
use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::{IdEntry, IdState, StateFilter};

/// The request for a sorted list of ids.
pub struct SortedIdsQuery {
    pub ids: StateFilter,
    /// A text that the row of each listed id shows.
    pub shown: Option<String>,
    pub after: Option<String>,
    pub entries_max: u32,
    /// The state by which the ids are sorted; `None` sorts by the id.
    pub state: Option<String>,
    pub is_descending: bool,
}

impl SortedIdsQuery {
    /// The searched text. An id that equals it comes first.
    pub fn text(&self) -> Option<&str> {
        self.ids.text.as_deref().or(self.shown.as_deref())
    }
}

pub struct SortedIds<'a> {
    query: &'a SortedIdsQuery,
    declared: &'a Declarations,
    rows: Vec<Row>,
}

struct Row {
    /// Empty if the id has no value for the sorted state.
    text: String,
    section: Section,
    entry: IdEntry,
}

/// The parts of a table that is sorted by a state. They keep this order in both directions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Section {
    Number,
    Text,
    NoValue,
}

impl<'a> SortedIds<'a> {
    pub fn new(query: &'a SortedIdsQuery, declared: &'a Declarations) -> Self {
        Self { query, declared, rows: Vec::new() }
    }

    /// Merges `entries` into the sorted rows, and keeps the first `entries_max`. A repeated id gets one row.
    pub fn add(&mut self, entries: Vec<IdEntry>) {
        let mut rows = std::mem::take(&mut self.rows);
        rows.extend(entries.into_iter().map(|entry| self.row_of(entry)));
        rows.sort_by(|one, other| self.order(one, other));
        rows.dedup_by(|one, other| one.entry.key == other.entry.key);
        rows.truncate(self.query.entries_max as usize);
        self.rows = rows;
    }

    pub fn into_entries(self) -> Vec<IdEntry> {
        self.rows.into_iter().map(|row| row.entry).collect()
    }

    fn row_of(&self, entry: IdEntry) -> Row {
        let Some(name) = &self.query.state else {
            return Row { text: entry.id.clone(), section: Section::Text, entry };
        };
        let text = self.text_of(&entry, name).unwrap_or_default();
        let section = match text.parse::<f64>() {
            Ok(number) if !number.is_nan() => Section::Number,
            _ if text.is_empty() => Section::NoValue,
            _ => Section::Text,
        };
        Row { text, section, entry }
    }

    /// Returns `None` if the id lacks the state, or its value is `None`.
    fn text_of(&self, entry: &IdEntry, name: &str) -> Option<String> {
        let cell = match entry.states.iter().find(|state| state.name == name) {
            Some(IdState { entries: Some(count), .. }) => return Some(count.to_string()),
            Some(state) => cell_of(&state.value),
            None => cell_of(&self.declared.objects.get(&entry.function_type)?.field(name)?.default_value()?),
        };
        match serde_json::from_str::<Option<String>>(&cell.text) {
            // A `Decimal` is a string in JSON.
            Ok(unquoted) if cell.is_json => unquoted,
            _ => Some(cell.text),
        }
    }

    /// An id that equals the searched text comes first.
    fn order(&self, one: &Row, other: &Row) -> Ordering {
        let is_exact =
            |row: &Row| self.query.text().is_some_and(|text| text.eq_ignore_ascii_case(&row.entry.id));
        let ascending = compare(&one.text, &other.text);
        let by_text = if self.query.is_descending { ascending.reverse() } else { ascending };
        let by_value = one.section.cmp(&other.section).then(by_text);
        let by_id = || compare(&one.entry.id, &other.entry.id);
        let by_key = || one.entry.key.cmp(&other.entry.key);
        is_exact(other).cmp(&is_exact(one)).then(by_value).then_with(by_id).then_with(by_key)
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::AdminValue;
    use fogfun_core::value::Value;
    use fogfun_core::value::json::JSON_TYPENAME;

    use super::*;

    fn sorted(state: Option<&str>, is_descending: bool, text: Option<&str>) -> Vec<String> {
        let ids = StateFilter { text: text.map(str::to_owned), ..StateFilter::default() };
        let query = SortedIdsQuery {
            ids,
            shown: None,
            after: None,
            entries_max: 3,
            state: state.map(str::to_owned),
            is_descending,
        };
        let state = |watts: i64| IdState {
            name: "watts".into(),
            value: AdminValue::new(i64::TYPENAME, &watts.encode()),
            entries: None,
        };
        let declared = Declarations::default();
        let mut sorted = SortedIds::new(&query, &declared);
        for (id, watts) in
            [("m10", Some(9)), ("m3", None), ("m2", Some(100)), ("m", Some(20)), ("m", Some(20))]
        {
            sorted.add(vec![IdEntry {
                key: id.into(),
                function_type: "a/f".into(),
                id: id.into(),
                last_at_ms: None,
                trouble: None,
                states: watts.map(state).into_iter().collect(),
            }]);
        }
        sorted.into_entries().into_iter().map(|entry| entry.id).collect()
    }

    #[test]
    fn rows_without_a_number_come_last_in_both_directions() {
        let sorted = |is_descending| {
            let state = Some("level".to_owned());
            let ids = StateFilter::default();
            let query =
                SortedIdsQuery { ids, shown: None, after: None, entries_max: 9, state, is_descending };
            let entry = |json: &str| {
                let state = serde_json::json!({ "name": "level", "value": AdminValue::new(JSON_TYPENAME, json.as_bytes()) });
                let entry =
                    serde_json::json!({ "key": json, "function_type": "a/f", "id": json, "states": [state] });
                serde_json::from_value(entry).unwrap()
            };
            let declared = Declarations::default();
            let mut sorted = SortedIds::new(&query, &declared);
            sorted.add(["null", "9", r#""off""#, "-3", r#""9.50""#, r#""broken""#, "10"].map(entry).into());
            sorted.into_entries().into_iter().map(|entry| entry.id.replace('"', "")).collect::<Vec<_>>()
        };
        assert_eq!(sorted(false), ["-3", "9", "9.50", "10", "broken", "off", "null"]);
        assert_eq!(sorted(true), ["10", "9.50", "9", "-3", "off", "broken", "null"]);
    }

    #[test]
    fn the_first_rows_are_those_of_all_pages() {
        assert_eq!(sorted(None, false, None), ["m", "m2", "m3"]);
        assert_eq!(sorted(Some("watts"), false, None), ["m10", "m", "m2"]);
        assert_eq!(sorted(Some("watts"), true, None), ["m2", "m", "m10"]);
        assert_eq!(sorted(None, true, Some("m")), ["m", "m10", "m3"]);
    }
}
