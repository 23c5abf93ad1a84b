//! A worker's dead letters, in bounded groups. A full group keeps its oldest and its newest ones, and only
//! counts the rest.
//!
//! A group holds the failures of one ingress or egress with one kind of reason, or those of one function
//! type. So a faulty device displaces dead letters only in the groups that it fills. Each kind of
//! [quiet letters](DeadLetterKind::is_quiet) is a further group, which always drops when it is full.
//!
//! ```text
//! the first 10, which show how it began │ dropped, and counted durably │ the newest
//! ```
//! `module.yaml` can choose to wait for the operator instead ([`DeadLetterOverflowPolicy`]). Then nothing is
//! dropped, the intake closes, and an address whose message would exceed the bound keeps retrying. A result
//! that its peer has refused drops nothing in either case: its egress's backlog holds it.
//!
//! Dead letters and drop counts are ordinary stored keys, so one log frame holds the deletion, the new dead
//! letter and the count. This module keeps an index of them, which each start rebuilds.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;

use embassy_time::Instant;
use fogfun_core::admin::{
    AlarmKind, DeadLetterKind, DeadLetterSummary, EventText, FullGroup, NewestDeadLetter,
};
use fogfun_core::limits::{DEAD_LETTERS_FIRST, VALUE_BYTES_DEFAULT};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, KeyKind, group_of, kind_prefix};
use fogfun_core::state::value::{
    DeadLetter, decode_counter, decode_dead_letter, encode_counter, encode_dead_letter,
};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, TypeName};
use fogfun_core::wiring::DeadLetterOverflowPolicy;

use super::damage::{UncheckedReader, damaged};
use super::epochs::EpochTracker;
use super::outputs::OutputQueue;
use super::storage::Storage;
use super::{CONNECTOR_TYPE, WorkerConfig};

/// Invariant: the index lists exactly the dead letters that storage holds after the working epoch.
#[derive(Debug)]
pub(crate) struct DeadLetters {
    when_full: DeadLetterOverflowPolicy,
    groups: BTreeMap<LetterGroupKey, LetterGroupIndex>,
    messages_max: usize,
    bytes_max: usize,
    memory_bytes: usize,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LetterGroupKey {
    /// A connector's name or a function type.
    of: String,
    /// The kind of reason, for a connector. Empty for the failures of a function type.
    kind: String,
}

#[derive(Default, Debug)]
struct LetterGroupIndex {
    /// Maps the time and key of each dead letter to the bytes that it counts towards the bound.
    letters: BTreeMap<(u64, Vec<u8>), usize>,
    bytes: usize,
    /// Dead letters dropped since the data directory was created, by the key group of their address.
    dropped: BTreeMap<KeyGroup, u64>,
}

impl DeadLetters {
    pub(crate) fn new(WorkerConfig { limits, application, .. }: &WorkerConfig) -> Self {
        Self {
            messages_max: limits.dead_letters_max,
            bytes_max: limits.dead_letter_bytes_max,
            when_full: application.when_full(),
            groups: BTreeMap::new(),
            memory_bytes: 0,
        }
    }

    /// The number of dead letters that are not quiet.
    pub(crate) fn count(&self) -> u64 {
        self.ordinary_groups().map(|group| group.letters.len() as u64).sum()
    }

    /// The number of dead letters that are not quiet, per function type and id.
    pub(crate) fn by_address(&self) -> BTreeMap<(&str, &str), u64> {
        let mut counts = BTreeMap::new();
        for (_, key) in self.ordinary_groups().flat_map(|group| group.letters.keys()) {
            if let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(key) {
                *counts.entry((function_type, id)).or_default() += 1;
            }
        }
        counts
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn assert_sum(&self) {
        let letters = self.groups.values().flat_map(|group| group.letters.keys());
        debug_assert_eq!(self.memory_bytes, letters.map(|(_, key)| INDEXED_BYTES + key.len()).sum::<usize>());
    }

    /// Whether the worker must stop accepting records: the module forbids dropping dead letters, and a group
    /// of them may have no room for another.
    pub(crate) fn closes_intake(&self) -> bool {
        self.when_full == DeadLetterOverflowPolicy::Wait
            && self.groups.iter().any(|(name, it)| !self.drops(name) && self.is_full(it))
    }

    /// Summarises each group of dead letters for `status`: how many it holds and has dropped, and its newest
    /// one.
    pub(crate) fn status(&self, storage: &Storage<impl BaseRead>) -> Vec<DeadLetterSummary> {
        let groups =
            self.groups.iter().filter(|(_, group)| !group.letters.is_empty() || !group.dropped.is_empty());
        let status = |(name, group): (&LetterGroupKey, &LetterGroupIndex)| DeadLetterSummary {
            of: name.of.clone(),
            kind: name.kind.clone(),
            letters: group.letters.len() as u64,
            dropped: group.dropped.values().sum(),
            full: self
                .is_full(group)
                .then(|| if self.drops(name) { FullGroup::Drops } else { FullGroup::Waits }),
            first_at_ms: group.letters.keys().next().map(|(at_ms, _)| *at_ms),
            newest: group.letters.keys().next_back().and_then(|(_, key)| newest(storage, key)),
        };
        groups.map(status).collect()
    }

    /// Whether the module forbids dropping dead letters, and the function's group of them may be full.
    pub(crate) fn refuses(&self, function_type: &TypeName) -> bool {
        self.when_full == DeadLetterOverflowPolicy::Wait && !self.has_room(function_type)
    }

    pub(crate) fn has_room(&self, function_type: &TypeName) -> bool {
        let group = self.groups.get(&LetterGroupKey::new(function_type.as_str(), "", ""));
        group.is_none_or(|group| !self.is_full(group))
    }

    /// Whether another dead letter of this kind may drop an earlier one.
    pub(crate) fn would_drop(&self, target: &Address, kind: DeadLetterKind) -> bool {
        let name = LetterGroupKey::new(target.function_type().as_str(), target.id(), kind.as_str());
        self.when_full == DeadLetterOverflowPolicy::Drop
            && self.groups.get(&name).is_some_and(|group| self.is_full(group))
    }

    fn ordinary_groups(&self) -> impl Iterator<Item = &LetterGroupIndex> {
        self.groups.iter().filter(|(name, _)| !name.is_quiet()).map(|(_, group)| group)
    }

    fn drops(&self, name: &LetterGroupKey) -> bool {
        self.when_full == DeadLetterOverflowPolicy::Drop || name.is_quiet()
    }

    fn is_full(&self, group: &LetterGroupIndex) -> bool {
        group.letters.len() >= self.messages_max || group.bytes + VALUE_BYTES_DEFAULT > self.bytes_max
    }

    fn index(&mut self, name: LetterGroupKey, at_ms: u64, key: &[u8], bytes: usize) {
        let bytes = bytes.min(VALUE_BYTES_DEFAULT);
        self.memory_bytes += INDEXED_BYTES + key.len();
        let group = self.groups.entry(name).or_default();
        group.bytes += bytes;
        group.letters.insert((at_ms, key.to_vec()), bytes);
    }

    fn unindex(&mut self, name: &LetterGroupKey, at_ms: u64, key: &[u8]) {
        if let Some(group) = self.groups.get_mut(name)
            && let Some(bytes) = group.letters.remove(&(at_ms, key.to_vec()))
        {
            group.bytes -= bytes;
            self.memory_bytes -= INDEXED_BYTES + key.len();
        }
    }

    /// The dead letter to drop if the group exceeds its bound: the oldest after the protected first ones.
    fn surplus(&self, name: &LetterGroupKey) -> Option<(u64, Vec<u8>)> {
        let group = self.groups.get(name)?;
        let first = DEAD_LETTERS_FIRST.min(self.messages_max / 2);
        // The first dead letters and the newest one are kept, whatever their size.
        let is_over = group.letters.len() > self.messages_max
            || group.bytes > self.bytes_max && first + 1 < group.letters.len();
        if is_over { group.letters.keys().nth(first).cloned() } else { None }
    }

    /// Stores a dead letter of `target`, and drops an older one if its group is full. Returns the number in
    /// the letter's key.
    pub(crate) fn add(
        &mut self,
        target: &Address,
        dead: &DeadLetter,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
        outputs: &mut OutputQueue,
    ) -> u64 {
        let group = target.key_group();
        let number = storage.next_arrival(group);
        epochs.store_counter(group);

        let name = LetterGroupKey::from_letter(target, dead);
        self.store(name.clone(), key_of(target, number), dead, storage, epochs);
        if !name.is_quiet() {
            let topic = dead.letter.topic().map(|topic| format!("{topic}: ")).unwrap_or_default();
            let reason = format!("{topic}{}", dead.reason);
            outputs.event(AlarmKind::DeadLetter, EventText::at(&name.of, target, &reason));
        }

        self.drop_surplus(&name, storage, epochs, outputs);
        number
    }

    /// Gives a dead letter of `target` another kind. It keeps its key, and so its place in a retry. A letter
    /// that is gone or unreadable stays as it is.
    pub(crate) fn change_kind(
        &mut self,
        target: &Address,
        number: u64,
        kind: DeadLetterKind,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
        outputs: &mut OutputQueue,
    ) {
        let key = key_of(target, number);
        let Ok(Some(value)) = storage.read(&key) else { return };
        let Some(mut dead) = decode_dead_letter(&value) else { return };
        self.unindex(&LetterGroupKey::from_letter(target, &dead), dead.at_ms, &key);

        dead.kind = kind.as_str().into();
        let name = LetterGroupKey::from_letter(target, &dead);
        self.store(name.clone(), key, &dead, storage, epochs);
        self.drop_surplus(&name, storage, epochs, outputs);
    }

    fn store(
        &mut self,
        name: LetterGroupKey,
        key: Vec<u8>,
        dead: &DeadLetter,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) {
        let mut value = Vec::new();
        encode_dead_letter(dead, &mut value);
        epochs.add_dirty(key.len() + value.len());
        self.index(name, dead.at_ms, &key, key.len() + value.len());
        storage.write(key, Some(value));
    }

    /// Drops and counts the dead letters by which a group exceeds its bound.
    fn drop_surplus(
        &mut self,
        name: &LetterGroupKey,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
        outputs: &mut OutputQueue,
    ) {
        while self.drops(name)
            && let Some((at_ms, key)) = self.surplus(name)
        {
            self.unindex(name, at_ms, &key);
            let Some(group) = group_of(&key) else { continue };

            let dropped = self.groups.entry(name.clone()).or_default().dropped.entry(group).or_default();
            *dropped += 1;
            let mut value = Vec::new();
            encode_counter(*dropped, &mut value);
            let counter = Key::Dropped { group, of: &name.of, kind: &name.kind }.to_vec();
            epochs.add_dirty(key.len() + counter.len() + value.len());
            storage.write(key, None);
            storage.write(counter, Some(value));

            if !name.is_quiet() {
                let text = format!(
                    "{name}: too many dead letters; keeping the first and the newest: `fogfun dlq list`"
                );
                outputs.event(AlarmKind::DeadLettersDropped, text);
            }
        }
    }

    /// Deletes a dead letter that the operator has retried or dropped.
    pub(crate) fn remove(
        &mut self,
        now: Instant,
        key: Vec<u8>,
        dead: &DeadLetter,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) {
        if let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(&key) {
            self.unindex(&LetterGroupKey::new(function_type, id, &dead.kind), dead.at_ms, &key);
        }
        epochs.mark_dirty(now);
        epochs.add_dirty(key.len());
        storage.write(key, None);
    }

    /// Moves the oldest dead letter of one function type to another type. Returns its size, or `None` if
    /// there is no such letter. The target's group may exceed its limit until its next dead letter is added.
    pub(crate) fn move_first(
        &mut self,
        now: Instant,
        from: &TypeName,
        to: &TypeName,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) -> Result<Option<usize>, BaseError> {
        let first_of =
            |kind| self.groups.get(&LetterGroupKey::new(from.as_str(), "", kind))?.letters.keys().next();
        let Some((_, old_key)) = first_of("").or_else(|| first_of(DeadLetterKind::Skipped.as_str())).cloned()
        else {
            return Ok(None);
        };
        let value = storage.read(&old_key)?.unwrap_or_default();
        let (Some(Key::DeadLetter { id, number, .. }), Some(dead)) =
            (Key::decode(&old_key), decode_dead_letter(&value))
        else {
            return Err(damaged(&old_key));
        };
        let key = Key::DeadLetter { id, function_type: to.as_str(), number }.to_vec();
        let bytes = key.len() + value.len();
        self.remove(now, old_key, &dead, storage, epochs);
        self.index(LetterGroupKey::new(to.as_str(), "", &dead.kind), dead.at_ms, &key, bytes);
        epochs.add_dirty(bytes);
        storage.write(key, Some(value));
        Ok(Some(bytes))
    }

    /// Indexes the dead letters of a key group at startup.
    pub(crate) fn recover(
        &mut self,
        storage: &Storage<impl BaseRead>,
        group: KeyGroup,
    ) -> Result<(), BaseError> {
        let overlay = storage.overlay();
        let base = &UncheckedReader(storage.base());
        overlay.scan(base, &kind_prefix(group, KeyKind::DeadLetter), &[], &mut |key, value| {
            if let (Some(Key::DeadLetter { id, function_type, .. }), Some(dead)) =
                (Key::decode(key), decode_dead_letter(value))
            {
                let name = LetterGroupKey::new(function_type, id, &dead.kind);
                self.index(name, dead.at_ms, key, key.len() + value.len());
            }
            ControlFlow::Continue(())
        })?;
        overlay.scan(base, &kind_prefix(group, KeyKind::Dropped), &[], &mut |key, value| {
            if let (Some(Key::Dropped { of, kind, .. }), Some(dropped)) =
                (Key::decode(key), decode_counter(value))
            {
                let name = LetterGroupKey { of: of.to_owned(), kind: kind.to_owned() };
                self.groups.entry(name).or_default().dropped.insert(group, dropped);
            }
            ControlFlow::Continue(())
        })
    }
}

impl LetterGroupKey {
    fn new(function_type: &str, id: &str, kind: &str) -> Self {
        if function_type == CONNECTOR_TYPE.as_str() {
            Self { of: id.to_owned(), kind: kind.to_owned() }
        } else if DeadLetterKind::is_quiet(kind) {
            Self { of: function_type.to_owned(), kind: kind.to_owned() }
        } else {
            Self { of: function_type.to_owned(), kind: String::new() }
        }
    }

    fn from_letter(target: &Address, dead: &DeadLetter) -> Self {
        Self::new(target.function_type().as_str(), target.id(), &dead.kind)
    }

    fn is_quiet(&self) -> bool {
        DeadLetterKind::is_quiet(&self.kind)
    }
}

impl fmt::Display for LetterGroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.of)?;
        if self.kind.is_empty() { Ok(()) } else { write!(f, ", {}", self.kind) }
    }
}

fn key_of(target: &Address, number: u64) -> Vec<u8> {
    Key::DeadLetter { id: target.id(), function_type: target.function_type().as_str(), number }.to_vec()
}

/// Reads the dead letter with this key for `status`. Returns `None` if storage is damaged, which is reported
/// elsewhere.
fn newest(storage: &Storage<impl BaseRead>, key: &[u8]) -> Option<NewestDeadLetter> {
    let Key::DeadLetter { id, .. } = Key::decode(key)? else { return None };
    let DeadLetter { letter, reason, at_ms, .. } = decode_dead_letter(&storage.read(key).ok()??)?;
    Some(NewestDeadLetter { id: id.to_owned(), topic: letter.topic().map(str::to_owned), reason, at_ms })
}

/// Approximate bytes of an index entry beyond its key.
const INDEXED_BYTES: usize = 2 * size_of::<((u64, Vec<u8>), usize)>();
