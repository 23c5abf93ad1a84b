//! What the objects held before an import, as far as its table names them.
//!
//! The memory that this takes depends on the table's ids and columns, and not on the number of objects.

use std::collections::{BTreeSet, HashMap, HashSet};

use fogfun_advice::table::Row;
use fogfun_core::admin::objects::FieldTexts;

pub(super) struct StateBeforeImport {
    /// The states that the table sets.
    states: BTreeSet<String>,
    /// The texts of `states` for each id, as a JSON array. A map for each id would take ten times the memory.
    texts: HashMap<String, Box<str>>,
    /// The ids that have capital letters, keyed by their lower case.
    capitalised: HashMap<String, String>,
    /// The ids of digits that have leading zeros, keyed by the number that a spreadsheet would save.
    padded: HashMap<String, String>,
}

impl StateBeforeImport {
    pub(super) fn new(states: BTreeSet<String>) -> Self {
        Self { states, texts: HashMap::new(), capitalised: HashMap::new(), padded: HashMap::new() }
    }

    /// Keeps what the import needs of an object. `table_ids` are in lower case.
    pub(super) fn add(&mut self, row: &Row, table_ids: &HashSet<String>) {
        let id = &row.id;
        let number = id.trim_start_matches('0');
        if number != id && id.bytes().all(|byte| byte.is_ascii_digit()) && table_ids.contains(number) {
            self.padded.insert(number.to_owned(), id.clone());
        }
        let lower_case = id.to_lowercase();
        if !table_ids.contains(&lower_case) {
            return;
        }
        if lower_case != *id {
            self.capitalised.insert(lower_case, id.clone());
        }
        let texts = self.states.iter().map(|state| row.cells.get(state).map(|cell| cell.text.as_str()));
        self.texts.insert(id.clone(), texts.collect::<serde_json::Value>().to_string().into());
    }

    /// Returns the fields as an export writes them; `None` if the id is new.
    pub(super) fn texts_of(&self, id: &str) -> Option<FieldTexts> {
        let texts: Vec<Option<String>> = serde_json::from_str(self.texts.get(id)?).ok()?;
        Some(self.states.iter().cloned().zip(texts).collect())
    }

    /// For a new id, returns an existing one that differs from it only by leading zeros.
    pub(super) fn with_leading_zeros(&self, id: &str) -> Option<&str> {
        if self.texts.contains_key(id) { None } else { self.padded.get(id).map(String::as_str) }
    }

    /// For a new id, returns an existing one that differs from it only in letter case.
    pub(super) fn in_other_case(&self, id: &str) -> Option<&str> {
        if self.texts.contains_key(id) {
            return None;
        }
        let lower_case = id.to_lowercase();
        let in_lower_case = self.texts.get_key_value(&lower_case).map(|(id, _)| id);
        in_lower_case.or_else(|| self.capitalised.get(&lower_case)).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_id_is_compared_with_the_existing_ones() {
        let table_ids = ["7", "8", "hall", "ab", "cd"].map(String::from).into();
        let mut stored = StateBeforeImport::new(BTreeSet::new());
        for id in ["007", "08", "8", "hall", "AB", "cd", "CD"] {
            stored.add(&Row { id: id.to_owned(), cells: [].into() }, &table_ids);
        }
        assert_eq!(["7", "8"].map(|id| stored.with_leading_zeros(id)), [Some("007"), None]);
        let others = ["Hall", "ab", "Ab", "cd", "CD", "7"].map(|id| stored.in_other_case(id));
        assert_eq!(others, [Some("hall"), Some("AB"), Some("AB"), None, None, None]);
    }
}
