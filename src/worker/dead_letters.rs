//! A worker's dead letters, in groups with [bounds](bounds). A group that must lose letters keeps its oldest
//! and its newest ones, and only counts the rest.
//!
//! A group holds the failures of one ingress or egress with one kind of reason, or those of one function
//! type. Each kind of [quiet letters](DeadLetterKind::is_quiet) is a further group, which always drops when
//! it is full. When the groups have filled their share of storage, the largest one loses letters. So a faulty
//! device displaces none of a smaller group.
//!
//! ```text
//! the first 10, which show how it began │ dropped, and counted durably │ the newest
//! ```
//! `module.yaml` can choose to wait for the operator instead ([`DeadLetterOverflowPolicy`]). Then nothing is
//! dropped, the intake closes, and an address whose message would exceed the bound keeps retrying. A result
//! that its peer has refused drops nothing in either case: its egress's backlog holds it.
//!
//! Dead letters, drop counts and the [index] are ordinary stored keys, so one log frame holds all changes
//! that a new dead letter causes.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;

use bounds::LetterBounds;
use embassy_time::Instant;
use fogfun_core::admin::{
    AlarmKind, DeadLetterKind, DeadLetterSummary, EventText, FullGroup, NewestDeadLetter,
};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, KeyKind, kind_prefix};
use fogfun_core::state::value::{
    DeadLetter, decode_counter, decode_dead_letter, encode_counter, encode_dead_letter,
};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, TypeName};
use fogfun_core::wiring::DeadLetterOverflowPolicy;
use group::{GroupReader, LetterGroup};
use index::{IndexedLetter, LetterIndex, LetterPlace, scan_unchecked};

use super::damage::damaged;
use super::dropped_continuations::release_for_letter;
use super::epochs::EpochTracker;
use super::io::AddressedEnvelope;
use super::outputs::OutputQueue;
use super::storage::Storage;
use super::{CONNECTOR_TYPE, WorkerConfig};

mod bounds;
mod group;
mod index;

/// Invariant: the index and the groups' tallies cover exactly the dead letters that storage holds after the
/// working epoch, unless damage has destroyed some of either.
#[derive(Debug)]
pub(crate) struct DeadLetters {
    when_full: DeadLetterOverflowPolicy,
    bounds: LetterBounds,
    groups: BTreeMap<LetterGroupKey, LetterGroup>,
    index: LetterIndex,
    /// The messages that tell objects which of their continuations a bound has just dropped.
    releases: Vec<AddressedEnvelope>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct LetterGroupKey {
    /// A connector's name or a function type.
    of: String,
    /// The kind of reason, for a connector. Empty for the failures of a function type.
    kind: String,
}

/// Writes keys in the working epoch, and counts their bytes.
struct LetterWriter<'a, B> {
    storage: &'a mut Storage<B>,
    epochs: &'a mut EpochTracker,
}

impl DeadLetters {
    pub(crate) fn new(WorkerConfig { limits, application, .. }: &WorkerConfig) -> Self {
        Self {
            when_full: application.when_full(),
            bounds: LetterBounds::new(limits),
            groups: BTreeMap::new(),
            index: LetterIndex::default(),
            releases: Vec::new(),
        }
    }

    pub(crate) fn set_short_of_room(&mut self, is_short_of_room: bool) {
        self.bounds.set_short_of_room(is_short_of_room);
    }

    /// The number of dead letters that are not quiet.
    pub(crate) fn count(&self) -> u64 {
        self.ordinary_groups().map(|(_, group)| group.total().letters).sum()
    }

    /// The number of an address's dead letters that are not quiet; `None` if it has none.
    pub(crate) fn count_at(&self, address: &Address, storage: &Storage<impl BaseRead>) -> Option<u64> {
        let count = self.index.count_at(address.function_type().as_str(), address.id(), storage);
        (count > 0).then_some(count)
    }

    /// The keys of the newest `count` letters of each group that is not quiet.
    pub(crate) fn newest_keys(&self, count: usize, storage: &Storage<impl BaseRead>) -> Vec<Vec<u8>> {
        let of_group = |(name, group): (&LetterGroupKey, &LetterGroup)| {
            group.newest(count, &GroupReader { name, index: &self.index, storage })
        };
        self.ordinary_groups().flat_map(of_group).map(|letter| letter.key).collect()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes()
    }

    pub(crate) fn assert_sum(&self) {
        self.index.assert_sum();
    }

    /// Whether the worker must stop accepting records: the module forbids dropping dead letters, and a group
    /// of them may have no room for another.
    pub(crate) fn closes_intake(&self) -> bool {
        if self.when_full != DeadLetterOverflowPolicy::Wait {
            return false;
        }
        let shared_bytes = self.shared_bytes();
        self.ordinary_groups().any(|(name, group)| self.bounds.is_full(name, group, shared_bytes))
    }

    /// Summarises each group of dead letters for `status`: how many it holds and has dropped, and its newest
    /// one.
    pub(crate) fn status(&self, storage: &Storage<impl BaseRead>) -> Vec<DeadLetterSummary> {
        let shared_bytes = self.shared_bytes();
        let status = |(name, group): (&LetterGroupKey, &LetterGroup)| {
            let reader = GroupReader { name, index: &self.index, storage };
            DeadLetterSummary {
                of: name.of.clone(),
                kind: name.kind.clone(),
                letters: group.total().letters,
                dropped: group.dropped.values().sum(),
                full: self.fullness(name, group, shared_bytes),
                first_at_ms: group.first_at_ms(&reader),
                newest: group.newest(1, &reader).first().and_then(|letter| newest(storage, &letter.key)),
            }
        };
        let groups = self.groups.iter().filter(|(_, it)| it.total().letters > 0 || !it.dropped.is_empty());
        groups.map(status).collect()
    }

    /// Whether the module forbids dropping dead letters, and the function's group of them may be full.
    pub(crate) fn refuses(&self, function_type: &TypeName) -> bool {
        self.when_full == DeadLetterOverflowPolicy::Wait && !self.has_room(function_type)
    }

    pub(crate) fn has_room(&self, function_type: &TypeName) -> bool {
        !self.is_full(&LetterGroupKey::new(function_type.as_str(), "", ""))
    }

    /// Whether another dead letter of this kind may drop an earlier one.
    pub(crate) fn would_drop(&self, target: &Address, kind: DeadLetterKind) -> bool {
        let name = LetterGroupKey::new(target.function_type().as_str(), target.id(), kind.as_str());
        self.when_full == DeadLetterOverflowPolicy::Drop && self.is_full(&name)
    }

    /// Stores a dead letter of `target`, and drops older ones if it exceeds a bound. Returns the number in
    /// the letter's key.
    pub(crate) fn add(
        &mut self,
        target: &Address,
        dead: &DeadLetter,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
        outputs: &mut OutputQueue,
    ) -> u64 {
        let key_group = target.key_group();
        let number = storage.next_arrival(key_group);
        epochs.store_counter(key_group);

        let name = LetterGroupKey::from_letter(target, dead);
        let writer = &mut LetterWriter { storage, epochs };
        self.store(&name, key_of(target, number), dead, writer);
        if !name.is_quiet() {
            let topic = dead.letter.topic().map(|topic| format!("{topic}: ")).unwrap_or_default();
            let reason = format!("{topic}{}", dead.reason);
            outputs.event(AlarmKind::DeadLetter, EventText::at(&name.of, target, &reason));
        }

        self.drop_surplus(&name, writer, outputs);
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
        let writer = &mut LetterWriter { storage, epochs };
        self.delete(&key, &dead, writer);

        dead.kind = kind.as_str().into();
        let name = LetterGroupKey::from_letter(target, &dead);
        self.store(&name, key, &dead, writer);
        self.drop_surplus(&name, writer, outputs);
    }

    /// Returns a message that the worker must deliver in the working epoch, after it has added a letter.
    pub(crate) fn poll_release(&mut self) -> Option<AddressedEnvelope> {
        self.releases.pop()
    }

    /// Deletes a dead letter that the operator has retried or dropped.
    pub(crate) fn remove(
        &mut self,
        now: Instant,
        key: &[u8],
        dead: &DeadLetter,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) {
        epochs.mark_dirty(now);
        self.delete(key, dead, &mut LetterWriter { storage, epochs });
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
        let first = ["", DeadLetterKind::Skipped.as_str(), DeadLetterKind::EndedTimer.as_str()]
            .into_iter()
            .find_map(|kind| {
                let name = LetterGroupKey::new(from.as_str(), "", kind);
                self.nth_oldest(&name, 0, storage).map(|letter| (name, letter))
            });
        let Some((name, letter)) = first else { return Ok(None) };
        let Some(value) = storage.read(&letter.key)? else {
            // Damage has destroyed the letter, and left its entry in the index.
            epochs.mark_dirty(now);
            self.unindex(&name, &letter, &mut LetterWriter { storage, epochs });
            return Ok(Some(0));
        };
        let (Some(Key::DeadLetter { id, number, .. }), Some(dead)) =
            (Key::decode(&letter.key), decode_dead_letter(&value))
        else {
            return Err(damaged(&letter.key));
        };

        let key = Key::DeadLetter { id, function_type: to.as_str(), number }.to_vec();
        let bytes = key.len() + value.len();
        self.remove(now, &letter.key, &dead, storage, epochs);
        let name = LetterGroupKey::new(to.as_str(), "", &dead.kind);
        self.store(&name, key, &dead, &mut LetterWriter { storage, epochs });
        Ok(Some(bytes))
    }

    /// Deletes the stored index of each key group that has no letters left. It has entries only if damage has
    /// destroyed their letters, which `status` would otherwise count for good.
    pub(crate) fn forget_lost(
        &mut self,
        now: Instant,
        storage: &mut Storage<impl BaseRead>,
        epochs: &mut EpochTracker,
    ) {
        for key_group in self.index.stored().clone() {
            let mut is_empty = true;
            let scanned = storage.scan(&kind_prefix(key_group, KeyKind::DeadLetter), &[], &mut |_, _| {
                is_empty = false;
                ControlFlow::Break(())
            });
            if scanned.is_ok() && is_empty {
                epochs.mark_dirty(now);
                self.groups.values_mut().for_each(|group| group.clear(key_group));
                self.index.clear_part(key_group, &mut LetterWriter { storage, epochs });
            }
        }
    }

    /// Reads the tallies of a key group at startup, or else its dead letters.
    pub(crate) fn recover(
        &mut self,
        storage: &Storage<impl BaseRead>,
        key_group: KeyGroup,
    ) -> Result<(), BaseError> {
        for (name, tally) in self.index.recover(key_group, storage)? {
            self.groups.entry(name).or_default().add_tally(key_group, tally);
        }
        if !self.index.stored().contains(&key_group) {
            scan_unchecked(storage, &kind_prefix(key_group, KeyKind::DeadLetter), &[], &mut |key, value| {
                if let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(key)
                    && let Some(dead) = decode_dead_letter(value)
                    && let Some(letter) = IndexedLetter::new(key, value.len(), dead.at_ms)
                {
                    let name = LetterGroupKey::new(function_type, id, &dead.kind);
                    self.index.restore(&name, &letter, storage);
                    self.groups.entry(name).or_default().insert(&letter);
                }
                ControlFlow::Continue(())
            })?;
        }

        scan_unchecked(storage, &kind_prefix(key_group, KeyKind::Dropped), &[], &mut |key, value| {
            if let (Some(Key::Dropped { of, kind, .. }), Some(dropped)) =
                (Key::decode(key), decode_counter(value))
            {
                let name = LetterGroupKey { of: of.to_owned(), kind: kind.to_owned() };
                self.groups.entry(name).or_default().dropped.insert(key_group, dropped);
            }
            ControlFlow::Continue(())
        })
    }

    fn ordinary_groups(&self) -> impl Iterator<Item = (&LetterGroupKey, &LetterGroup)> {
        self.groups.iter().filter(|(name, _)| !name.is_quiet())
    }

    fn sharing_groups(&self) -> impl Iterator<Item = (&LetterGroupKey, &LetterGroup)> {
        self.groups.iter().filter(|(name, _)| self.bounds.uses_share(name))
    }

    /// The used part of the share of storage.
    fn shared_bytes(&self) -> u64 {
        self.sharing_groups().map(|(_, group)| group.total().bytes).sum()
    }

    fn drops(&self, name: &LetterGroupKey) -> bool {
        self.when_full == DeadLetterOverflowPolicy::Drop || name.is_quiet()
    }

    fn is_full(&self, name: &LetterGroupKey) -> bool {
        self.groups.get(name).is_some_and(|group| self.bounds.is_full(name, group, self.shared_bytes()))
    }

    fn fullness(&self, name: &LetterGroupKey, group: &LetterGroup, shared_bytes: u64) -> Option<FullGroup> {
        if self.bounds.is_full(name, group, shared_bytes) {
            return Some(if self.drops(name) { FullGroup::Drops } else { FullGroup::Waits });
        }
        let is_filling = self.bounds.uses_share(name) && self.bounds.exceeds_share(2 * shared_bytes);
        is_filling.then_some(FullGroup::Filling)
    }

    fn nth_oldest(
        &mut self,
        name: &LetterGroupKey,
        position: usize,
        storage: &Storage<impl BaseRead>,
    ) -> Option<IndexedLetter> {
        self.groups.get_mut(name)?.nth_oldest(position, &GroupReader { name, index: &self.index, storage })
    }

    fn store(
        &mut self,
        name: &LetterGroupKey,
        key: Vec<u8>,
        dead: &DeadLetter,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        let mut value = Vec::new();
        encode_dead_letter(dead, &mut value);
        let Some(letter) = IndexedLetter::new(&key, value.len(), dead.at_ms) else {
            unreachable!("every caller builds the key of a dead letter")
        };
        writer.write(key, Some(value));

        let key_group = letter.place.key_group;
        let outgrows_memory = self.groups.get(name).is_some_and(|it| self.bounds.outgrows_memory(name, it));
        if outgrows_memory && !self.index.stored().contains(&key_group) {
            let tallies = self.groups.iter().map(|(name, group)| (name, group.tally_in(key_group)));
            self.index.store_part(key_group, tallies.filter(|(_, tally)| tally.letters > 0), writer);
        }

        let group = self.groups.entry(name.clone()).or_default();
        self.bounds.freeze_if_short(group);
        group.insert(&letter);
        self.index.insert(name, &letter, group.tally_in(key_group), writer);
    }

    fn delete(&mut self, key: &[u8], dead: &DeadLetter, writer: &mut LetterWriter<'_, impl BaseRead>) {
        writer.write(key.to_vec(), None);
        let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(key) else { return };
        let name = LetterGroupKey::new(function_type, id, &dead.kind);
        let place = LetterPlace::new(key, dead.at_ms);
        if let Some(letter) = place.and_then(|place| self.index.find(&name, place, writer.storage)) {
            self.unindex(&name, &letter, writer);
        }
        if let Some(group) = self.groups.get_mut(&name) {
            group.frozen_bytes = None;
        }
    }

    fn unindex(
        &mut self,
        name: &LetterGroupKey,
        letter: &IndexedLetter,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let key_group = letter.place.key_group;
        group.remove(letter);
        self.index.remove(name, letter, group.tally_in(key_group), writer);
        if self.groups.values().all(|group| group.tally_in(key_group).letters == 0) {
            self.index.clear_part(key_group, writer);
        }
    }

    /// Drops and counts the dead letters by which a bound is exceeded, now that the group `grown` has grown.
    fn drop_surplus(
        &mut self,
        grown: &LetterGroupKey,
        writer: &mut LetterWriter<'_, impl BaseRead>,
        outputs: &mut OutputQueue,
    ) {
        for _ in 0..DROPS_AT_ONCE_MAX {
            let Some(name) = self.group_to_shrink(grown) else { return };
            let Some(letter) = self.nth_oldest(&name, self.bounds.protected(), writer.storage) else {
                return;
            };
            if name.kind.is_empty()
                && let Ok(Some(value)) = writer.storage.read(&letter.key)
                && let Some(dead) = decode_dead_letter(&value)
            {
                self.releases.extend(release_for_letter(&letter.key, &dead));
            }
            writer.write(letter.key.clone(), None);
            self.unindex(&name, &letter, writer);

            let group = letter.place.key_group;
            let dropped = self.groups.entry(name.clone()).or_default().dropped.entry(group).or_default();
            *dropped += 1;
            let mut value = Vec::new();
            encode_counter(*dropped, &mut value);
            writer.write(Key::Dropped { group, of: &name.of, kind: &name.kind }.to_vec(), Some(value));

            if !name.is_quiet() {
                let text = format!(
                    "{name}: too many dead letters; keeping the first and the newest: `fogfun dlq list`"
                );
                outputs.event(AlarmKind::DeadLettersDropped, text);
            }
        }
    }

    fn group_to_shrink(&self, grown: &LetterGroupKey) -> Option<LetterGroupKey> {
        if !self.drops(grown) {
            return None;
        }
        if self.bounds.exceeds_own_bound(grown, self.groups.get(grown)?) {
            return Some(grown.clone());
        }
        if !self.bounds.uses_share(grown) || !self.bounds.exceeds_share(self.shared_bytes()) {
            return None;
        }
        let above_floor = self.sharing_groups().filter(|(_, group)| self.bounds.exceeds_floor(group));
        above_floor.max_by_key(|(_, group)| group.total().bytes).map(|(name, _)| name.clone())
    }
}

impl<B: BaseRead> LetterWriter<'_, B> {
    fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.epochs.add_dirty(key.len() + value.as_ref().map_or(0, Vec::len));
        self.storage.write(key, value);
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
    let topic = letter.topic().map(str::to_owned);
    Some(NewestDeadLetter {
        id: id.to_owned(),
        topic,
        reason: reason.to_string(),
        failure: Some(reason),
        at_ms,
    })
}

/// The most dead letters that one new letter displaces. After a bound was lowered, a group therefore shrinks
/// in steps that fit into an epoch, of about 200 KiB each.
const DROPS_AT_ONCE_MAX: usize = 1_000;
