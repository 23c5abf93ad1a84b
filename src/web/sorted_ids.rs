//! Collects the top rows of the page's sorted table of ids, which the node lists only in hash order.

use std::cmp::Ordering;
use std::mem::discriminant;

use fogfun_advice::table::cell_of;
use fogfun_core::admin::objects::{Declarations, Kind};
use fogfun_core::admin::{IdEntry, IdState, StateFilter};
use fogfun_core::jiff::tz::TimeZone;
use fogfun_core::list::SortKey;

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
    value: SortKey,
    id: SortKey,
    entry: IdEntry,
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
        let id = SortKey::from_text(&entry.id);
        let value = match &self.query.state {
            Some(name) => self.value_of(&entry, name).unwrap_or(SortKey::None),
            None => id.clone(),
        };
        Row { value, id, entry }
    }

    /// Returns `None` if the id lacks the state.
    fn value_of(&self, entry: &IdEntry, name: &str) -> Option<SortKey> {
        let field = self.declared.objects.get(&entry.function_type).and_then(|class| class.field(name));
        let cell = match entry.states.iter().find(|state| state.name == name) {
            Some(IdState { entries: Some(count), .. }) => {
                return Some(SortKey::from_text(&count.to_string()));
            }
            Some(state) => cell_of(&state.value),
            None => cell_of(&field?.default_value()?),
        };

        // A value that is cut, or has an old type, is ordered as the text that the table shows.
        let kind = field.map_or(&Kind::Any, |field| &field.kind);
        SortKey::new(kind, &cell.to_json(), &TimeZone::UTC).or_else(|| Some(SortKey::from_text(&cell.text)))
    }

    /// An id that equals the searched text comes first.
    fn order(&self, one: &Row, other: &Row) -> Ordering {
        let is_exact =
            |row: &Row| self.query.text().is_some_and(|text| text.eq_ignore_ascii_case(&row.entry.id));
        let ascending = one.value.cmp(&other.value);

        // Numbers precede texts, and texts precede missing values, in both directions.
        let is_reversed = self.query.is_descending && discriminant(&one.value) == discriminant(&other.value);
        let by_value = if is_reversed { ascending.reverse() } else { ascending };
        let by_id = || one.id.cmp(&other.id);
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
                ended: None,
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
