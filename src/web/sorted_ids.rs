//! Collects the top rows of the page's sorted table of ids, which the node lists only in hash order.

use std::cmp::Ordering;

use fogfun_advice::table::{cell_of, compare};
use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::{IdEntry, StateFilter};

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
    /// `None` if the id lacks the sorted state.
    text: Option<String>,
    entry: IdEntry,
}

impl<'a> SortedIds<'a> {
    pub fn new(query: &'a SortedIdsQuery, declared: &'a Declarations) -> Self {
        Self { query, declared, rows: Vec::new() }
    }

    /// Merges `entries` into the sorted rows, and keeps the first `entries_max`. A repeated id gets one row.
    pub fn add(&mut self, entries: Vec<IdEntry>) {
        let mut rows = std::mem::take(&mut self.rows);
        rows.extend(entries.into_iter().map(|entry| Row { text: self.text_of(&entry), entry }));
        rows.sort_by(|one, other| self.order(one, other));
        rows.dedup_by(|one, other| one.entry.key == other.entry.key);
        rows.truncate(self.query.entries_max as usize);
        self.rows = rows;
    }

    pub fn into_entries(self) -> Vec<IdEntry> {
        self.rows.into_iter().map(|row| row.entry).collect()
    }

    fn text_of(&self, entry: &IdEntry) -> Option<String> {
        let Some(name) = &self.query.state else { return Some(entry.id.clone()) };
        match entry.states.iter().find(|state| state.name == *name) {
            Some(state) => {
                Some(state.entries.map_or_else(|| cell_of(&state.value).text, |it| it.to_string()))
            }
            None => {
                let field = self.declared.objects.get(&entry.function_type)?.field(name)?;
                Some(cell_of(&field.default_value()?).text)
            }
        }
    }

    /// An id that equals the searched text comes first, and ids without a value come last.
    fn order(&self, one: &Row, other: &Row) -> Ordering {
        let is_exact = |row: &Row| self.query.text() == Some(row.entry.id.as_str());
        let by_text = match (&one.text, &other.text) {
            (Some(one), Some(other)) if self.query.is_descending => compare(other, one),
            (Some(one), Some(other)) => compare(one, other),
            (one, other) => one.is_none().cmp(&other.is_none()),
        };
        let by_id = || compare(&one.entry.id, &other.entry.id);
        let by_key = || one.entry.key.cmp(&other.entry.key);
        is_exact(other).cmp(&is_exact(one)).then(by_text).then_with(by_id).then_with(by_key)
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::{AdminValue, IdState};
    use fogfun_core::value::Value;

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
    fn the_first_rows_are_those_of_all_pages() {
        assert_eq!(sorted(None, false, None), ["m", "m2", "m3"]);
        assert_eq!(sorted(Some("watts"), false, None), ["m10", "m", "m2"]);
        assert_eq!(sorted(Some("watts"), true, None), ["m2", "m", "m10"]);
        assert_eq!(sorted(None, true, Some("m")), ["m", "m10", "m3"]);
    }
}
