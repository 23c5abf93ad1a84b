//! Visits the newest states from memory, log and base in key order, within a budget of work.
//!
//! A search with few matches could read the whole base and delay records. So one request does at most
//! [`WORK_MAX`] of work and returns a cursor for the next. Memory is examined one key group at a time, and an
//! id prefix is found by seeking. So are the ids of a function type that has few, after its first scan.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use fogfun_core::function::effects::StateValue;
use fogfun_core::limits::{ID_BYTES_MAX, Limit};
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::key::{Key, KeyKind, address_of, group_of, id_prefix, kind_prefix};
use fogfun_core::state::value::{decode_state, encode_state};
use fogfun_core::value::key_group::KeyGroup;

use super::{SearchFilter, StateSearch, after_address, split_id};
use crate::damage::unless_damaged;
use crate::instances::Instance;
use crate::overlay::seek_with_newer;
use crate::task_error::TaskError;

/// The most work, counted in entries read, that one list or search request does unless it is for a single id.
/// It is about 1 ms on a PC, which a record may have to wait at each step of its processing.
const WORK_MAX: Limit<usize> = Limit { real: 5_000, tiny: 50 };
/// A slice of a list ends with a key group once it has done this much work, and within one at four times as
/// much. Code may ask for lists without a pause, so a slice is much shorter than an operator's page.
const SLICE_WORK: Limit<usize> = Limit { real: 300, tiny: 10 };
/// The further work of an entry that a list evaluates, beyond that of one that it skips.
const EVALUATION_WORK: usize = 2;
/// A search scans all instances in memory for each key group. It counts one unit of work (one entry read) per
/// this many instances.
const INSTANCES_PER_WORK: usize = 128;

/// Where a list or search request may stop once it has read its maximum of entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PageBoundary {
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
pub(super) enum SearchControl {
    On,
    /// Skip the rest of this table or buffer.
    ToNextState,
    Stop,
}

impl<B: BaseRead> StateSearch<'_, B> {
    /// Visits this worker's unexpired states after `after`, in key order. Returns a cursor if the budget ran
    /// out.
    pub(super) fn visit_states(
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
    pub(super) fn in_memory(&self, group: KeyGroup, wanted: &SearchFilter) -> Vec<&Instance> {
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
}

/// Encoded states by key. `None` is a delete.
type InMemory = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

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
