//! Lists and searches states and ids: the newest values from memory, log and base, in pages in key order.
//!
//! A search with few matches could read the whole base and delay records. So one request does at most
//! [`WORK_MAX`] of work and returns a cursor for the next. Memory is examined one key group at a time, and an
//! id prefix is found by seeking. So are the ids of a function type that has few, after its first scan.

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
use fogfun_core::limits::ID_BYTES_MAX;
use fogfun_core::limits::Limit;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::epoch::utc;
use fogfun_core::state::key::{Key, KeyKind, address_of, group_of, id_prefix, kind_prefix};
use fogfun_core::state::value::{decode_state, encode_state};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, Builtin, TypeName, TypedValue};
use fogfun_core::wiring::Wiring;
use smol_str::SmolStr;

use crate::damage::unless_damaged;
use crate::dead_letters::DeadLetters;
use crate::instances::{Instance, Instances};
use crate::journal_buffer::JournalBuffer;
use crate::memory::MemoryAccount;
use crate::overlay::seek_with_newer;
use crate::storage::Storage;
use crate::task_error::TaskError;

/// The most work, counted in entries read, that one list or search request does unless it is for a single id.
/// It is about 1 ms on a PC, which a record may have to wait at each step of its processing.
const WORK_MAX: Limit<usize> = Limit { real: 5_000, tiny: 50 };
/// A slice of a list ends with a key group once it has done this much work, and within one at four times as
/// much. Code may ask for lists without a pause, so a slice is much shorter than an operator's page.
const SLICE_WORK: Limit<usize> = Limit { real: 300, tiny: 10 };
/// The further work of an entry that a list evaluates, beyond that of one that it skips.
const EVALUATION_WORK: usize = 2;
/// The work that a text search counts for each started [`TEXT_BYTES`] of a value. One unit is one entry read.
const TEXT_WORK: Limit<usize> = Limit { real: 10, tiny: 0 };
const TEXT_BYTES: usize = 256;
/// Copying this many bytes of a value costs as much as one entry read. So a page has about 40 MB at most.
const BYTES_PER_WORK: usize = 8 * 1024;
/// A search scans all instances in memory for each key group. It counts one unit of work (one entry read) per
/// this many instances.
const INSTANCES_PER_WORK: usize = 128;
/// A small entry of a table takes up to this multiple of its stored bytes in memory.
const MEMORY_PER_STORED_BYTE: usize = 8;
/// A list of ids counts at most this many entries of a table or buffer.
const COUNTED_MAX: Limit<u64> = Limit { real: 1_000, tiny: 10 };

/// A filter for states. `None` matches everything.
#[derive(Default)]
pub(super) struct SearchFilter {
    function_type: Option<String>,
    id: Option<String>,
    name: Option<String>,
    id_prefix: Option<String>,
    /// The search text, in lower case.
    text: Option<String>,
}

impl SearchFilter {
    pub(super) fn new(states: StateFilter) -> Self {
        let StateFilter { function_type, id, id_prefix, text } = states;
        let text = text.map(|text| text.trim().to_lowercase()).filter(|text| !text.is_empty());
        Self { function_type, id, name: None, id_prefix, text }
    }

    fn from_state(state: [&str; 3]) -> Self {
        let [function_type, id, name] = state.map(|part| Some(part.to_owned()));
        Self { function_type, id, name, ..Self::default() }
    }

    fn matches(&self, function_type: &str, id: &str, name: &str) -> bool {
        self.matches_address(function_type, id) && self.name.as_deref().is_none_or(|wanted| wanted == name)
    }

    fn is_in(&self, group: KeyGroup) -> bool {
        self.id.as_deref().is_none_or(|id| KeyGroup::from_id(id) == group)
    }

    fn matches_address(&self, function_type: &str, id: &str) -> bool {
        self.function_type.as_deref().is_none_or(|wanted| wanted == function_type)
            && self.id.as_deref().is_none_or(|wanted| wanted == id)
            && self.id_prefix.as_deref().is_none_or(|prefix| id.starts_with(prefix))
    }

    /// The key to seek to after `id`: the next one in the key group whose id may have the wanted prefix.
    /// `None` if `id` already matches.
    fn next_with_prefix(&self, group: KeyGroup, id: &str) -> Option<Vec<u8>> {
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
    fn scanned_type(&self) -> Option<&str> {
        if self.id.is_none() { self.function_type.as_deref() } else { None }
    }

    /// The cost of examining a value, in entries read.
    fn work(&self, value: &[u8]) -> usize {
        let matching = self.text.as_ref().map_or(0, |_| TEXT_WORK.get() * (1 + value.len() / TEXT_BYTES));
        1 + value.len() / BYTES_PER_WORK + matching
    }

    fn has_text(&self, function_type: &str, id: &str, value: Option<&StateValue>) -> bool {
        let Some(wanted) = &self.text else { return true };
        let is_in = |text: &str| text.to_lowercase().contains(wanted);
        let is_in_value = |value: &StateValue| match Builtin::decode(&value.typename, &value.value) {
            Some(Ok(value)) => is_in(&value.to_string()),
            _ => std::str::from_utf8(&value.value).is_ok_and(is_in),
        };
        StateFilter::is_in_address(wanted, function_type, id) || value.is_some_and(is_in_value)
    }
}

/// Where a list or search request may stop once it has read its maximum of entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PageBoundary {
    Entry,
    /// After all states of an address, because a list of ids shows them together.
    Address,
    /// After all states of an address too, but with the smaller budget of a slice.
    Slice,
}

impl PageBoundary {
    fn work_max(self) -> usize {
        match self {
            Self::Entry | Self::Address => WORK_MAX.get(),
            Self::Slice => 4 * SLICE_WORK.get(),
        }
    }

    fn is_between(self, last: &[u8], next: &[u8]) -> bool {
        match (self, Key::decode(last), Key::decode(next)) {
            (
                Self::Address | Self::Slice,
                Some(Key::State { id: last_id, function_type: last_type, .. }),
                Some(Key::State { id, function_type, .. }),
            ) => (last_id, last_type) != (id, function_type),
            _ => true,
        }
    }
}

/// A list or search request, and how far it has come.
struct Page<'a> {
    wanted: &'a SearchFilter,
    after: &'a [u8],
    ends_after: PageBoundary,
    work: usize,
    /// The last key that was read.
    last: Vec<u8>,
}

impl Page<'_> {
    fn ends_before(&self, key: &[u8]) -> bool {
        let is_spent = self.wanted.id.is_none() && self.work >= self.ends_after.work_max();
        is_spent && !self.last.is_empty() && self.ends_after.is_between(&self.last, key)
    }

    fn count(&mut self, key: &[u8], value: &[u8]) {
        self.work += self.wanted.work(value);
        self.last.clear();
        self.last.extend_from_slice(key);
    }
}

/// How a search continues.
enum SearchControl {
    On,
    /// Skip the rest of this table or buffer.
    ToNextState,
    Stop,
}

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

    /// Visits this worker's unexpired states after `after`, in key order. Returns a cursor if the budget ran
    /// out.
    fn visit_states(
        &self,
        wanted: &SearchFilter,
        after: &[u8],
        ends_after: PageBoundary,
        visit: &mut dyn FnMut(&[u8], StateValue) -> SearchControl,
    ) -> Result<Option<Vec<u8>>, TaskError> {
        if wanted.id.as_ref().is_some_and(|id| id.len() > ID_BYTES_MAX) {
            return Ok(None);
        }

        let first_key = self.storage.groups(&[]).next().map(|first| kind_prefix(first, KeyKind::State));
        if let Some(function_type) = wanted.scanned_type()
            && first_key.is_some_and(|first| after <= &first[..])
        {
            self.instances.remember_ids(function_type);
        }

        let mut page = Page { wanted, after, ends_after, work: 0, last: Vec::new() };
        for group in self.storage.groups(after).filter(|group| wanted.is_in(*group)) {
            // Each visit of a key group copies its states in memory, so a slice rather ends between two.
            if ends_after == PageBoundary::Slice && page.work >= SLICE_WORK.get() {
                return Ok(Some(kind_prefix(group, KeyKind::State).to_vec()));
            }
            if let ControlFlow::Break(end) = self.visit_group(group, &mut page, visit)? {
                return Ok(end);
            }
        }
        Ok(None)
    }

    /// Visits the states of one key group. Breaks with the result of the search if that ends here.
    fn visit_group(
        &self,
        group: KeyGroup,
        page: &mut Page<'_>,
        visit: &mut dyn FnMut(&[u8], StateValue) -> SearchControl,
    ) -> Result<ControlFlow<Option<Vec<u8>>>, TaskError> {
        let &mut Page { wanted, after, .. } = page;
        let known = self.known_ids(group, wanted);
        match &known {
            Some(known) if known.is_empty() => return Ok(ControlFlow::Continue(())),
            Some(_) => {}
            None => page.work += self.instances.count() / INSTANCES_PER_WORK,
        }
        let learnt_type = wanted.scanned_type().filter(|function_type| {
            wanted.id_prefix.is_none()
                && self.instances.small_types().learns_from(function_type, group, after)
        });

        let newer = self.states_in_memory(group, wanted, after);
        let first_wanted = wanted.next_with_prefix(group, "");
        let prefix = match &wanted.id {
            Some(id) => id_prefix(KeyKind::State, id, None),
            None => kind_prefix(group, KeyKind::State).to_vec(),
        };
        let mut from = after.max(&prefix[..]).max(first_wanted.as_deref().unwrap_or_default()).to_vec();

        let result = loop {
            // The callback of a seek stops it with either the result of the search or the key for the next
            // seek.
            let mut result = None;
            let mut next = None;
            let entries = newer.range(from.clone()..);
            let entries = entries.take_while(|(key, _)| key.starts_with(&prefix));
            let entries = entries.map(|(key, value)| (&key[..], value.as_deref()));

            let sought = seek_with_newer(self.storage.states(), &from, entries, &mut |key, value| {
                let state = if key.starts_with(&prefix) { Key::decode(key) } else { None };
                let Some(Key::State { id, function_type, name, subkey }) = state else {
                    return ControlFlow::Break(());
                };
                if key <= after {
                    return ControlFlow::Continue(());
                }

                if page.ends_before(key) {
                    result = Some(Ok(Some(page.last.clone())));
                    return ControlFlow::Break(());
                }
                page.count(key, value);
                if learnt_type == Some(function_type) {
                    self.instances.small_types().note(function_type, id);
                }

                if let Some(known) = known.as_deref().filter(|known| !has_prefix_of(known, key)) {
                    next = known.iter().find(|prefix| &prefix[..] > key).cloned();
                    return ControlFlow::Break(());
                }
                next = wanted.next_with_prefix(group, id);
                if next.is_some() {
                    return ControlFlow::Break(());
                }
                if !wanted.matches(function_type, id, name) {
                    if subkey.is_empty() {
                        return ControlFlow::Continue(());
                    }
                    next = Some(after_state(function_type, id, name));
                    return ControlFlow::Break(());
                }

                let Some(value) = decode_state(value) else {
                    result = Some(Err(TaskError::UndecodableState { key: key.to_vec() }));
                    return ControlFlow::Break(());
                };
                if value.is_expired(self.now_ms) {
                    return ControlFlow::Continue(());
                }

                if page.ends_after == PageBoundary::Slice {
                    page.work += EVALUATION_WORK;
                }
                match visit(key, value) {
                    SearchControl::On => return ControlFlow::Continue(()),
                    SearchControl::ToNextState => next = Some(after_state(function_type, id, name)),
                    SearchControl::Stop => result = Some(Ok(None)),
                }
                ControlFlow::Break(())
            });

            if unless_damaged(sought)?.is_none() {
                return Ok(ControlFlow::Continue(()));
            }
            match (result, next) {
                (Some(result), _) => break ControlFlow::Break(result?),
                (None, Some(next)) => from = next,
                (None, None) => break ControlFlow::Continue(()),
            }
        };

        if let Some(learnt_type) = learnt_type {
            let mut small_types = self.instances.small_types();
            if result.is_continue() {
                small_types.on_group_read(learnt_type, group);
            } else if let Some(Key::State { id, function_type, .. }) = Key::decode(&page.last)
                && group_of(&page.last) == Some(group)
            {
                small_types.on_read_until(learnt_type, after_address(function_type, id));
            }
        }
        Ok(result)
    }

    /// The key prefixes of all ids that the wanted function type has in a key group, if they are known.
    fn known_ids(&self, group: KeyGroup, wanted: &SearchFilter) -> Option<Vec<Vec<u8>>> {
        self.instances.small_types().in_group(wanted.scanned_type()?, group)
    }

    /// A key group's instances in memory that may match.
    fn in_memory(&self, group: KeyGroup, wanted: &SearchFilter) -> Vec<&Instance> {
        let of_id = |id: &str| self.instances.get(&address_of(wanted.function_type.as_deref()?, id)?);
        let mut found: Vec<_> = match (&wanted.function_type, &wanted.id, self.known_ids(group, wanted)) {
            (Some(_), Some(id), _) => of_id(id).into_iter().collect(),
            (_, _, Some(known)) => known.iter().filter_map(|prefix| of_id(split_id(prefix)?.0)).collect(),
            _ => self.instances.in_group(group).collect(),
        };
        found.retain(|Instance { address, .. }| {
            wanted.matches_address(address.function_type().as_str(), address.id())
        });
        found
    }

    /// A key group's states in memory, which are never older than those in the log and the base.
    fn states_in_memory(&self, group: KeyGroup, wanted: &SearchFilter, after: &[u8]) -> InMemory {
        let mut found = InMemory::default();
        for instance in self.in_memory(group, wanted) {
            let function_type = instance.address.function_type().as_str();
            let id = instance.address.id();
            instance.states.visit(|name, entries| {
                if !wanted.matches(function_type, id, name) {
                    return;
                }
                for (subkey, value) in entries {
                    let key = Key::State { id, function_type, name, subkey }.to_vec();
                    if &key[..] > after {
                        let encoded = value.map(|value| {
                            let mut bytes = Vec::new();
                            encode_state(value, &mut bytes);
                            bytes
                        });
                        found.insert(key, encoded);
                    }
                }
            });
        }
        found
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

/// Encoded states by key. `None` is a delete.
type InMemory = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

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

fn has_prefix_of(prefixes: &[Vec<u8>], key: &[u8]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// The first key after all entries of a state. UTF-8 has no byte 0xFF, so the increment cannot overflow.
fn after_state(function_type: &str, id: &str, name: &str) -> Vec<u8> {
    let mut key = Key::State { id, function_type, name, subkey: &[] }.to_vec();
    if let Some(last) = key.last_mut() {
        *last = last.saturating_add(1);
    }
    key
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
