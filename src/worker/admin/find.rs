//! Lists and searches states and ids, in pages in key order.

mod filter;
mod scan;
mod slices;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use base64::prelude::{BASE64_STANDARD, Engine};
use embassy_time::Instant;
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::windows;
use fogfun_core::admin::{AdminReply, AdminValue, IdEntry, IdState, StateEntry, StateFilter, StoredStates};
use fogfun_core::function::effects::StateValue;
use fogfun_core::function::steps;
use fogfun_core::journal::StoredState;
use fogfun_core::limits::Limit;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::epoch::utc;
use fogfun_core::state::key::{Key, KeyKind, address_of, group_of, kind_prefix};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_core::wiring::Wiring;
use smol_str::SmolStr;

pub(super) use self::filter::SearchFilter;
use self::scan::{PageBoundary, SearchControl};
use crate::dead_letters::DeadLetters;
use crate::instances::Instances;
use crate::journal_buffer::JournalBuffer;
use crate::memory::MemoryAccount;
use crate::storage::Storage;
use crate::task_error::TaskError;

/// A small entry of a table takes up to this multiple of its stored bytes in memory.
const MEMORY_PER_STORED_BYTE: usize = 8;
/// A list of ids counts at most this many entries of a table or buffer.
const COUNTED_MAX: Limit<u64> = Limit { real: 1_000, tiny: 10 };

/// A search through the newest states, as they are at one time.
pub(crate) struct StateSearch<'a, B> {
    now_ms: u64,
    storage: &'a Storage<B>,
    instances: &'a Instances,
}

impl<'s, B: BaseRead> StateSearch<'s, B> {
    pub(crate) fn new(now: Instant, storage: &'s Storage<B>, instances: &'s Instances) -> Self {
        Self { now_ms: now.as_millis(), storage, instances }
    }

    /// The first entries of one state.
    pub(super) fn entries(&self, state: [&str; 3], entries_max: usize) -> Result<Vec<StateEntry>, TaskError> {
        Ok(self.list_state(&SearchFilter::from_state(state), &[], entries_max)?.0)
    }

    /// Returns a page of entries, and the cursor of the next.
    pub(super) fn list_state(
        &self,
        wanted: &SearchFilter,
        after: &[u8],
        entries_max: usize,
    ) -> Result<(Vec<StateEntry>, Option<String>), TaskError> {
        let mut entries = Vec::new();
        let mut last = Vec::new();
        let mut is_cut = false;
        let ended = self.visit_states(wanted, after, PageBoundary::Entry, &mut |key, value| {
            is_cut = entries.len() >= entries_max;
            if is_cut {
                return SearchControl::Stop;
            }
            last.clear();
            last.extend_from_slice(key);
            entries.extend(state_entry(key, value, wanted, self.now_ms));
            SearchControl::On
        })?;
        let next = if is_cut { Some(last) } else { ended };
        Ok((entries, next.map(|key| hex::encode(&key))))
    }

    /// Lists the ids that have state or are in memory.
    pub(super) fn list_ids(
        &self,
        wanted: &SearchFilter,
        after: &[u8],
        ids_max: usize,
        dead_letters: &DeadLetters,
        journal: &JournalBuffer,
    ) -> Result<AdminReply, TaskError> {
        let mut found = BTreeMap::<Vec<u8>, VisitedId>::new();
        let mut until = self.visit_states(wanted, after, PageBoundary::Address, &mut |key, value| {
            let Some(Key::State { id, function_type, name, subkey }) = Key::decode(key) else {
                return SearchControl::On;
            };

            let cursor = after_address(function_type, id);
            if !found.contains_key(&cursor) {
                found.retain(|_, found| found.is_wanted);
                if found.len() > ids_max {
                    return SearchControl::Stop;
                }
            }

            let found = found.entry(cursor).or_default();
            if name == ended::STATE {
                found.ended = ended::objects(&value.value).filter(|it| it.ended_ms().is_some()).last();
            }
            let is_of_object = name != ended::STATE || found.ended.is_some();
            found.is_wanted |= is_of_object && wanted.has_text(function_type, id, Some(&value));
            found.take(name, subkey, &value)
        })?;

        found.retain(|_, found| found.is_wanted);
        if found.len() > ids_max {
            // The states of the last id may be incomplete.
            until = found.pop_last().and_then(|_| found.last_key_value()).map(|(cursor, _)| cursor.clone());
        } else if let Some(looked_at) = &mut until
            && let Some(Key::State { id, function_type, .. }) = Key::decode(looked_at)
        {
            *looked_at = after_address(function_type, id);
        }

        // An id in memory may have no state, so the search above has not visited it.
        for group in self.storage.groups(after).filter(|group| wanted.is_in(*group)) {
            if until.as_deref().and_then(group_of).is_some_and(|last| group > last) {
                break;
            }

            for instance in self.in_memory(group, wanted) {
                let function_type = instance.address.function_type().as_str();
                let id = instance.address.id();
                let cursor = after_address(function_type, id);
                let is_in_page = &cursor[..] > after && until.as_ref().is_none_or(|until| cursor <= *until);
                if is_in_page && wanted.has_text(function_type, id, None) {
                    found.entry(cursor).or_default();
                }
            }

            while found.len() > ids_max {
                found.pop_last();
                until = found.last_key_value().map(|(cursor, _)| cursor.clone());
            }
        }

        let entry = |(cursor, found): (Vec<u8>, VisitedId)| {
            let (function_type, id) = address_before(&cursor)?;
            let address = address_of(function_type, id)?;
            let instance = self.instances.get(&address);
            let (states, ended) = found.into_states();
            Some(IdEntry {
                key: hex::encode(&cursor),
                function_type: function_type.to_owned(),
                id: id.to_owned(),
                last_at_ms: instance.and_then(|instance| journal.last_call_ms(instance.hash)),
                trouble: super::show::trouble(instance, dead_letters.count_at(&address, self.storage)),
                states,
                ended,
            })
        };
        let ids = found.into_iter().filter_map(entry).collect();
        Ok(AdminReply::Ids { ids, next: until.map(|cursor| hex::encode(&cursor)) })
    }

    /// Returns up to `count_max` addresses of a function that have state, and the cursor to continue from;
    /// `None` after the last.
    pub(crate) fn addresses(
        &self,
        function_type: &TypeName,
        after: &[u8],
        count_max: usize,
    ) -> Result<(Vec<Address>, Option<Vec<u8>>), TaskError> {
        let wanted =
            SearchFilter { function_type: Some(function_type.to_string()), ..SearchFilter::default() };
        let mut found = Vec::<Address>::new();
        let until = self.visit_states(&wanted, after, PageBoundary::Entry, &mut |key, _| {
            let Some(Key::State { id, subkey, .. }) = Key::decode(key) else { return SearchControl::On };
            if found.last().is_none_or(|last| last.id() != id) {
                found.extend(Address::new(function_type.clone(), id));
            }
            match subkey {
                _ if found.len() >= count_max => SearchControl::Stop,
                [] => SearchControl::On,
                _ => SearchControl::ToNextState,
            }
        })?;
        let behind = found.last().map(|last| after_address(function_type.as_str(), last.id()));
        let has_more = until.is_some() || found.len() >= count_max;
        let next = if has_more { until.max(behind) } else { None };
        Ok((found, next))
    }

    /// Visits the unexpired states after `after` until `visit` breaks or the budget runs out. Returns the
    /// cursor to continue from; `None` after the last state.
    pub(crate) fn visit_some(
        &self,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], StateValue) -> ControlFlow<()>,
    ) -> Result<Option<Vec<u8>>, TaskError> {
        self.visit_page(&SearchFilter::default(), after, visit)
    }

    /// Like [`visit_some`](Self::visit_some), for the states of one function type, or one state of it.
    pub(crate) fn visit_of(
        &self,
        function_type: &TypeName,
        name: Option<&str>,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], StateValue) -> ControlFlow<()>,
    ) -> Result<Option<Vec<u8>>, TaskError> {
        let function_type = Some(function_type.to_string());
        let wanted = SearchFilter { function_type, name: name.map(str::to_owned), ..SearchFilter::default() };
        self.visit_page(&wanted, after, visit)
    }

    /// Returns all unexpired states of an address; `None` if they exceed `bytes_max` or cannot be read.
    pub(crate) fn states_of(&self, address: &Address, bytes_max: usize) -> Option<Vec<StoredState>> {
        // Avoid a search that would copy too many states from memory. An entry is larger in memory than on
        // storage.
        if self.instances.get(address)?.states.memory_bytes() / MEMORY_PER_STORED_BYTE > bytes_max {
            return None;
        }
        let wanted =
            SearchFilter::new(StateFilter::new(address.function_type().to_string(), address.id().to_owned()));
        let mut states = Vec::new();
        let mut bytes = 0;
        let visited = self.visit_states(&wanted, &[], PageBoundary::Entry, &mut |key, value| {
            bytes += key.len() + value.typename.len() + value.value.len();
            if let Some(Key::State { name, subkey, .. }) = Key::decode(key) {
                states.push(StoredState { name: name.to_owned(), subkey: subkey.to_vec().into(), value });
            }
            if bytes > bytes_max { SearchControl::Stop } else { SearchControl::On }
        });
        let is_whole = visited.is_ok() && bytes <= bytes_max && !self.storage.is_damaged(address.key_group());
        is_whole.then_some(states)
    }

    /// The names of an address's states that have an unexpired entry.
    pub(crate) fn state_names(&self, address: &Address) -> Result<Vec<String>, TaskError> {
        let filter = StateFilter::new(address.function_type().to_string(), address.id().to_owned());
        let mut names = Vec::new();
        self.visit_states(&SearchFilter::new(filter), &[], PageBoundary::Entry, &mut |key, _| {
            let Some(Key::State { name, subkey, .. }) = Key::decode(key) else { return SearchControl::On };
            names.push(name.to_owned());
            if subkey.is_empty() { SearchControl::On } else { SearchControl::ToNextState }
        })?;
        Ok(names)
    }

    /// The content of a state that is no table, which is empty if the state is absent.
    pub(crate) fn content(&self, address: &Address, name: &str) -> Result<Vec<u8>, TaskError> {
        let wanted = SearchFilter::from_state([address.function_type().as_str(), address.id(), name]);
        let mut content = Vec::new();
        self.visit_states(&wanted, &[], PageBoundary::Entry, &mut |_, value| {
            content = value.value.to_vec();
            SearchControl::Stop
        })?;
        Ok(content)
    }

    /// Whether a state has an unexpired entry.
    pub(crate) fn has_entries(&self, state: [&str; 3]) -> Result<bool, TaskError> {
        Ok(self.first_value(state)?.is_some())
    }

    fn first_value(&self, state: [&str; 3]) -> Result<Option<StateValue>, TaskError> {
        let mut first = None;
        self.visit_states(&SearchFilter::from_state(state), &[], PageBoundary::Entry, &mut |_, value| {
            first = Some(value);
            SearchControl::Stop
        })?;
        Ok(first)
    }

    /// Whether the states of an address are those of an ended object, which was too large to leave them.
    pub(crate) fn ends_in_place(&self, address: &Address) -> Result<bool, TaskError> {
        let objects = self.first_value([address.function_type().as_str(), address.id(), ended::STATE])?;
        Ok(objects.is_some_and(|objects| ended::has_one_in_place(&objects.value)))
    }

    /// If a state has open windows with a [step](steps), returns the name and the value of that step's state.
    pub(crate) fn step_of(&self, state: [&str; 3]) -> Result<Option<(SmolStr, StateValue)>, TaskError> {
        let [function_type, id, name] = state;
        let Some(name) = steps::step_name(name) else { return Ok(None) };
        let step = self.first_value([function_type, id, &name])?;
        Ok(step.filter(|step| step.typename == windows::STATE_TYPENAME).map(|step| (name, step)))
    }

    /// Counts a page of ids by function type. For functions in programs it also counts the state names,
    /// because only programs declare their states. The last cursor points to the key groups of the next
    /// worker.
    pub(super) fn count_stored(
        &self,
        application: &dyn Wiring,
        only: Option<String>,
        after: &[u8],
    ) -> Result<AdminReply, TaskError> {
        let wanted = SearchFilter { function_type: only, ..SearchFilter::default() };
        let mut counts = BTreeMap::<(String, Option<String>), u64>::new();
        let mut last_address = Vec::new();
        let mut counts_names = false;
        let mut counted_names = BTreeSet::new();
        let end = self.visit_states(&wanted, after, PageBoundary::Address, &mut |key, value| {
            let Some(Key::State { id, function_type, name, subkey }) = Key::decode(key) else {
                return SearchControl::On;
            };

            let address = after_address(function_type, id);
            if address != last_address {
                last_address = address;
                counted_names.clear();
                counts_names = wanted.function_type.is_some()
                    || TypeName::parse(function_type)
                        .is_ok_and(|it| application.is_in_program(&it) || application.is_class(&it));
                *counts.entry((function_type.to_owned(), None)).or_default() += 1;
            }
            if counts_names {
                // The states of ended objects have values too, which an edit of their class may lose.
                let content = if name == ended::STATE { &value.value[..] } else { &[] };
                let of_ended = ended::objects(content).flat_map(|ended| ended.states.into_keys());
                for name in of_ended.chain([name.into()]).filter(|name| counted_names.insert(name.clone())) {
                    *counts.entry((function_type.to_owned(), Some(name.to_string()))).or_default() += 1;
                }
            }
            if subkey.is_empty() { SearchControl::On } else { SearchControl::ToNextState }
        })?;

        let next = match end {
            // Continue after the last address, so that the rest of its table is not counted again.
            Some(end) => Some(end.max(last_address)),
            None => {
                let last = self.storage.groups(after).last();
                let following = last.and_then(|last| KeyGroup::from_number(last.number() + 1));
                following.map(|group| kind_prefix(group, KeyKind::State).to_vec())
            }
        };

        let states =
            counts.into_iter().map(|((function_type, name), ids)| StoredStates { function_type, name, ids });
        Ok(AdminReply::StoredStates { states: states.collect(), next: next.map(hex::encode) })
    }

    fn visit_page(
        &self,
        wanted: &SearchFilter,
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], StateValue) -> ControlFlow<()>,
    ) -> Result<Option<Vec<u8>>, TaskError> {
        let mut last = None;
        let mut go = |key: &[u8], value| {
            last = visit(key, value).is_break().then(|| key.to_vec());
            if last.is_some() { SearchControl::Stop } else { SearchControl::On }
        };
        Ok(self.visit_states(wanted, after, PageBoundary::Entry, &mut go)?.or(last))
    }

    /// Answers with all entries of a state, unless they are too many for the worker's memory.
    pub(super) fn read_state(
        &self,
        state: [&str; 3],
        account: &MemoryAccount,
    ) -> Result<AdminReply, TaskError> {
        let name = state[2];
        let most = account.limit() / size_of::<StateEntry>();
        let entries = self.entries(state, most + 1)?;
        if entries.len() > most {
            return Err(TaskError::Refused(format!(
                "`{name}` has more than {most} entries: read it with `fogfun state list`"
            )));
        }
        Ok(AdminReply::State { entries, next: None })
    }
}

/// An id that a search has visited.
#[derive(Default)]
struct VisitedId {
    states: Vec<IdState>,
    is_wanted: bool,
    /// The newest of the id's ended objects.
    ended: Option<Ended>,
}

impl VisitedId {
    /// If the id has nothing but ended objects, returns the fields of the newest and what it waits for.
    fn into_states(self) -> (Vec<IdState>, Option<String>) {
        let (Some(ended), [_]) = (self.ended, &self.states[..]) else { return (self.states, None) };
        let state = |(name, value): (&SmolStr, &TypedValue)| IdState {
            name: name.to_string(),
            value: AdminValue::short(&value.typename, value.bytes()),
            entries: None,
        };
        (ended.fields().map(state).collect(), Some(ended.next_step(&utc)))
    }

    fn take(&mut self, name: &str, subkey: &[u8], value: &StateValue) -> SearchControl {
        match self.states.last_mut().filter(|last| last.name == name) {
            Some(last) => {
                let entries = last.entries.get_or_insert(1);
                *entries += 1;
                if *entries >= COUNTED_MAX.get() { SearchControl::ToNextState } else { SearchControl::On }
            }
            None => {
                let entries = (!subkey.is_empty()).then_some(1);
                let value = AdminValue::short(&value.typename, &value.value);
                self.states.push(IdState { name: name.to_owned(), value, entries });
                SearchControl::On
            }
        }
    }
}

/// A key after all states of an address and before those of the next.
fn after_address(function_type: &str, id: &str) -> Vec<u8> {
    let mut key = Key::State { id, function_type, name: "", subkey: &[] }.to_vec();
    // The key's last byte is the length of the state's name. Replace it with 255, which exceeds any real
    // length.
    key.pop();
    key.push(u8::MAX);
    key
}

/// Function type and id of a key that [`after_address`] has made.
fn address_before(cursor: &[u8]) -> Option<(&str, &str)> {
    let (id, rest) = split_id(cursor)?;
    let (&length, rest) = rest.split_first()?;
    let function_type = rest.get(..usize::from(length))?;
    Some((std::str::from_utf8(function_type).ok()?, id))
}

/// Returns the id with which a state's key begins, and the rest of the key.
fn split_id(key: &[u8]) -> Option<(&str, &[u8])> {
    let rest = key.get(kind_prefix(KeyGroup::from_id(""), KeyKind::State).len()..)?;
    let (&length, rest) = rest.split_first()?;
    let (id, rest) = rest.split_at_checked(usize::from(length))?;
    Some((std::str::from_utf8(id).ok()?, rest))
}

/// Returns `None` if the entry does not match the search text.
fn state_entry(key: &[u8], value: StateValue, wanted: &SearchFilter, now_ms: u64) -> Option<StateEntry> {
    let Some(Key::State { id, function_type, name, subkey }) = Key::decode(key) else {
        return None;
    };
    wanted.has_text(function_type, id, Some(&value)).then(|| StateEntry {
        key: hex::encode(key),
        function_type: function_type.to_owned(),
        id: id.to_owned(),
        name: name.to_owned(),
        subkey: BASE64_STANDARD.encode(subkey),
        value: AdminValue::new(&value.typename, &value.value),
        expires_in_ms: value.expires_at_ms.map(|at_ms| at_ms.saturating_sub(now_ms)),
    })
}
