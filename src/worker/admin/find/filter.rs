//! Decides which states a search wants, and what it costs to examine one.

use fogfun_core::admin::StateFilter;
use fogfun_core::function::effects::StateValue;
use fogfun_core::limits::Limit;
use fogfun_core::state::key::{KeyKind, kind_prefix};
use fogfun_core::value::Builtin;
use fogfun_core::value::key_group::KeyGroup;

/// The work that a text search counts for each started [`TEXT_BYTES`] of a value. One unit is one entry read.
const TEXT_WORK: Limit<usize> = Limit { real: 10, tiny: 0 };
const TEXT_BYTES: usize = 256;
/// Copying this many bytes of a value costs as much as one entry read. So a page has about 40 MB at most.
const BYTES_PER_WORK: usize = 8 * 1024;

/// A filter for states. `None` matches everything.
#[derive(Default)]
pub(crate) struct SearchFilter {
    pub(super) function_type: Option<String>,
    pub(super) id: Option<String>,
    pub(super) name: Option<String>,
    pub(super) id_prefix: Option<String>,
    /// The search text, in lower case.
    pub(super) text: Option<String>,
}

impl SearchFilter {
    pub(crate) fn new(states: StateFilter) -> Self {
        let StateFilter { function_type, id, id_prefix, text } = states;
        let text = text.map(|text| text.trim().to_lowercase()).filter(|text| !text.is_empty());
        Self { function_type, id, name: None, id_prefix, text }
    }

    pub(super) fn from_state(state: [&str; 3]) -> Self {
        let [function_type, id, name] = state.map(|part| Some(part.to_owned()));
        Self { function_type, id, name, ..Self::default() }
    }

    pub(super) fn matches(&self, function_type: &str, id: &str, name: &str) -> bool {
        self.matches_address(function_type, id) && self.name.as_deref().is_none_or(|wanted| wanted == name)
    }

    pub(super) fn is_in(&self, group: KeyGroup) -> bool {
        self.id.as_deref().is_none_or(|id| KeyGroup::from_id(id) == group)
    }

    pub(super) fn matches_address(&self, function_type: &str, id: &str) -> bool {
        self.function_type.as_deref().is_none_or(|wanted| wanted == function_type)
            && self.id.as_deref().is_none_or(|wanted| wanted == id)
            && self.id_prefix.as_deref().is_none_or(|prefix| id.starts_with(prefix))
    }

    /// The key to seek to after `id`: the next one in the key group whose id may have the wanted prefix.
    /// `None` if `id` already matches.
    pub(super) fn next_with_prefix(&self, group: KeyGroup, id: &str) -> Option<Vec<u8>> {
        let prefix = self.id_prefix.as_deref().filter(|prefix| !id.starts_with(*prefix))?;
        // Ids sort by length, then by bytes.
        let length = match id.len() {
            shorter if shorter < prefix.len() => prefix.len(),
            same if id.as_bytes() < prefix.as_bytes() => same,
            same => same + 1,
        };
        let mut key = kind_prefix(group, KeyKind::State).to_vec();
        key.push(u8::try_from(length).unwrap_or(u8::MAX));
        key.extend_from_slice(prefix.as_bytes());
        Some(key)
    }

    /// The function type, if the search looks for its ids among all others.
    pub(super) fn scanned_type(&self) -> Option<&str> {
        if self.id.is_none() { self.function_type.as_deref() } else { None }
    }

    /// The cost of examining a value, in entries read.
    pub(super) fn work(&self, value: &[u8]) -> usize {
        let matching = self.text.as_ref().map_or(0, |_| TEXT_WORK.get() * (1 + value.len() / TEXT_BYTES));
        1 + value.len() / BYTES_PER_WORK + matching
    }

    pub(super) fn has_text(&self, function_type: &str, id: &str, value: Option<&StateValue>) -> bool {
        let Some(wanted) = &self.text else { return true };
        let is_in = |text: &str| text.to_lowercase().contains(wanted);
        let is_in_value = |value: &StateValue| match Builtin::decode(&value.typename, &value.value) {
            Some(Ok(value)) => is_in(&value.to_string()),
            _ => std::str::from_utf8(&value.value).is_ok_and(is_in),
        };
        StateFilter::is_in_address(wanted, function_type, id) || value.is_some_and(is_in_value)
    }
}
