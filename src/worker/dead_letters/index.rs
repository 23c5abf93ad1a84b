//! The index of a worker's dead letters: by group and time, and by address.
//!
//! Each key group has its own part of the index, which is either in memory or stored. A start rebuilds a part
//! in memory from its letters. Of a stored part it reads only the tallies, so neither the start nor the
//! memory grows with the letters. A part is stored from when a group outgrows the memory until the key
//! group's last letter is gone. So a few dead letters cost no writes for the index.
//!
//! | rest of a [`Key::LetterIndex`] | value |
//! |---|---|
//! | 0, `of`, `kind` | the [`LetterTally`] of a group; only in a stored part |
//! | 1, `of`, `kind`, time, number | the letter's size, and its key |
//! | 2, id, type | the number of the address's letters that are not quiet |
//!
//! A text is a length byte and that many bytes, and a number is a u64 BE.
//!
//! Invariant: a part is stored if and only if storage has a tally in its key group.
//!
//! Reads do not verify a key group, and treat what is unreadable as absent. The base reports its damage.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};

use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use fogfun_core::state::base::{BaseError, BaseRead, EntryVisitor};
use fogfun_core::state::key::{Key, KeyKind, kind_prefix};
use fogfun_core::value::key_group::KeyGroup;

use super::{LetterGroupKey, LetterWriter};
use crate::damage::UncheckedReader;
use crate::storage::Storage;

#[derive(Default, Debug)]
pub(super) struct LetterIndex {
    /// The parts that are not stored, under the keys that they would have in storage.
    in_memory: BTreeMap<Box<[u8]>, Box<[u8]>>,
    memory_bytes: usize,
    stored: BTreeSet<KeyGroup>,
}

#[derive(Clone, Debug)]
pub(super) struct IndexedLetter {
    pub(super) place: LetterPlace,
    pub(super) key: Vec<u8>,
    /// The size of the letter's key and value.
    pub(super) bytes: u64,
}

/// Orders the dead letters of a group by the time of their failure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct LetterPlace {
    pub(super) at_ms: u64,
    pub(super) number: u64,
    pub(super) key_group: KeyGroup,
}

/// The sums of some dead letters.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct LetterTally {
    pub(super) letters: u64,
    pub(super) bytes: u64,
    /// The bytes that count towards a group's floor: at most [`VALUE_BYTES_DEFAULT`] for each letter.
    pub(super) floor_bytes: u64,
    /// No letter is newer than this.
    pub(super) latest_ms: u64,
}

impl LetterIndex {
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(super) fn assert_sum(&self) {
        let sizes = self.in_memory.iter().map(|(key, value)| entry_bytes(key, value));
        debug_assert_eq!(self.memory_bytes, sizes.sum::<usize>());
    }

    /// The key groups whose part of the index is stored.
    pub(super) fn stored(&self) -> &BTreeSet<KeyGroup> {
        &self.stored
    }

    /// The number of an address's dead letters that are not quiet.
    pub(super) fn count_at(&self, function_type: &str, id: &str, storage: &Storage<impl BaseRead>) -> u64 {
        let value = self.read(KeyGroup::from_id(id), &address_key(function_type, id), storage);
        value.and_then(|value| split_number(&value).map(|(count, _)| count)).unwrap_or(0)
    }

    /// Finds a letter of a group by its place.
    pub(super) fn find(
        &self,
        name: &LetterGroupKey,
        place: LetterPlace,
        storage: &Storage<impl BaseRead>,
    ) -> Option<IndexedLetter> {
        let key = entry_key(name, place);
        decode_entry(place.key_group, &key, &self.read(place.key_group, &key, storage)?)
    }

    /// Returns, oldest first, up to `count_max` letters of a group that are in the key group of `after` and
    /// follow that place.
    pub(super) fn letters_after(
        &self,
        name: &LetterGroupKey,
        after: LetterPlace,
        count_max: usize,
        storage: &Storage<impl BaseRead>,
    ) -> Vec<IndexedLetter> {
        let key_group = after.key_group;
        let prefix = index_key(key_group, ENTRY, [&name.of, &name.kind]);
        let after = entry_key(name, after);
        let mut found = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            found.extend(decode_entry(key_group, key, value));
            if found.len() < count_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };

        if self.stored.contains(&key_group) {
            let _unread = scan_unchecked(storage, &prefix, &after, &mut visit);
        } else {
            let later = self.in_memory.range::<[u8], _>((Bound::Excluded(&after[..]), Bound::Unbounded));
            let mut of_group = later.take_while(|(key, _)| key.starts_with(&prefix));
            let _is_cut = of_group.try_for_each(|(key, value)| visit(key, value));
        }
        found
    }

    /// Adds a letter. `tally` is that of its group and key group, including the letter.
    pub(super) fn insert(
        &mut self,
        name: &LetterGroupKey,
        letter: &IndexedLetter,
        tally: LetterTally,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        let key_group = letter.place.key_group;
        self.write(key_group, entry_key(name, letter.place), Some(encode_entry(letter)), writer);
        self.count_address(name, letter, 1, writer);
        self.write_tally(key_group, name, tally, writer);
    }

    /// Removes a letter. `tally` is that of its group and key group, without the letter.
    pub(super) fn remove(
        &mut self,
        name: &LetterGroupKey,
        letter: &IndexedLetter,
        tally: LetterTally,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        let key_group = letter.place.key_group;
        self.write(key_group, entry_key(name, letter.place), None, writer);
        self.count_address(name, letter, -1, writer);
        self.write_tally(key_group, name, tally, writer);
    }

    /// Moves a key group's part from memory to storage. `tallies` are those of all groups in it.
    pub(super) fn store_part<'a>(
        &mut self,
        key_group: KeyGroup,
        tallies: impl Iterator<Item = (&'a LetterGroupKey, LetterTally)>,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        self.stored.insert(key_group);
        let prefix = kind_prefix(key_group, KeyKind::LetterIndex);
        for (key, value) in self.in_memory.extract_if(.., |key, _| key.starts_with(&prefix)) {
            self.memory_bytes -= entry_bytes(&key, &value);
            writer.write(key.into(), Some(value.into()));
        }
        for (name, tally) in tallies {
            self.write_tally(key_group, name, tally, writer);
        }
    }

    /// Deletes whatever is left of a stored part. Its key group must have no letters.
    pub(super) fn clear_part(&mut self, key_group: KeyGroup, writer: &mut LetterWriter<'_, impl BaseRead>) {
        if !self.stored.remove(&key_group) {
            return;
        }
        let prefix = kind_prefix(key_group, KeyKind::LetterIndex);
        let mut keys = Vec::new();
        let _unread = writer.storage.scan(&prefix, &[], &mut |key, _| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        });
        for key in keys {
            writer.write(key, None);
        }
    }

    /// Reads the tallies of a key group at startup. If there are none, its part is not stored, and the caller
    /// must pass each of its letters to [`restore`](Self::restore).
    pub(super) fn recover(
        &mut self,
        key_group: KeyGroup,
        storage: &Storage<impl BaseRead>,
    ) -> Result<Vec<(LetterGroupKey, LetterTally)>, BaseError> {
        let prefix = index_key(key_group, TALLY, []);
        let mut tallies = Vec::new();
        scan_unchecked(storage, &prefix, &[], &mut |key, value| {
            tallies.extend(key.get(prefix.len()..).and_then(decode_name).zip(LetterTally::decode(value)));
            ControlFlow::Continue(())
        })?;
        if !tallies.is_empty() {
            self.stored.insert(key_group);
        }
        Ok(tallies)
    }

    /// Adds a letter to a part in memory at startup.
    pub(super) fn restore(
        &mut self,
        name: &LetterGroupKey,
        letter: &IndexedLetter,
        storage: &Storage<impl BaseRead>,
    ) {
        self.write_in_memory(entry_key(name, letter.place), Some(encode_entry(letter)));
        if let Some((key, value)) = self.changed_count(name, letter, 1, storage) {
            self.write_in_memory(key, value);
        }
    }

    fn count_address(
        &mut self,
        name: &LetterGroupKey,
        letter: &IndexedLetter,
        change: i64,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        if let Some((key, value)) = self.changed_count(name, letter, change, writer.storage) {
            self.write(letter.place.key_group, key, value, writer);
        }
    }

    /// Returns the key and the new value of the count of a letter's address, or `None` for a quiet letter.
    fn changed_count(
        &self,
        name: &LetterGroupKey,
        letter: &IndexedLetter,
        change: i64,
        storage: &Storage<impl BaseRead>,
    ) -> Option<(Vec<u8>, Option<Vec<u8>>)> {
        let Key::DeadLetter { id, function_type, .. } = Key::decode(&letter.key)? else { return None };
        if name.is_quiet() {
            return None;
        }
        let count = self.count_at(function_type, id, storage).saturating_add_signed(change);
        Some((address_key(function_type, id), (count > 0).then(|| count.to_be_bytes().to_vec())))
    }

    fn write_tally(
        &self,
        key_group: KeyGroup,
        name: &LetterGroupKey,
        tally: LetterTally,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        if self.stored.contains(&key_group) {
            let key = index_key(key_group, TALLY, [&name.of, &name.kind]);
            writer.write(key, (tally.letters > 0).then(|| tally.encode()));
        }
    }

    fn read(&self, key_group: KeyGroup, key: &[u8], storage: &Storage<impl BaseRead>) -> Option<Vec<u8>> {
        if self.stored.contains(&key_group) {
            storage.overlay().read(&UncheckedReader(storage.base()), key).ok()?
        } else {
            self.in_memory.get(key).map(|value| value.to_vec())
        }
    }

    fn write(
        &mut self,
        key_group: KeyGroup,
        key: Vec<u8>,
        value: Option<Vec<u8>>,
        writer: &mut LetterWriter<'_, impl BaseRead>,
    ) {
        if self.stored.contains(&key_group) {
            writer.write(key, value);
        } else {
            self.write_in_memory(key, value);
        }
    }

    fn write_in_memory(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        if let Some(before) = self.in_memory.remove(&key[..]) {
            self.memory_bytes -= entry_bytes(&key, &before);
        }
        if let Some(value) = value {
            self.memory_bytes += entry_bytes(&key, &value);
            self.in_memory.insert(key.into(), value.into());
        }
    }
}

impl IndexedLetter {
    /// Returns `None` if `key` is not that of a dead letter.
    pub(super) fn new(key: &[u8], value_bytes: usize, at_ms: u64) -> Option<Self> {
        let place = LetterPlace::new(key, at_ms)?;
        Some(Self { place, key: key.to_vec(), bytes: (key.len() + value_bytes) as u64 })
    }

    pub(super) fn tally(&self) -> LetterTally {
        let floor_bytes = self.bytes.min(VALUE_BYTES_DEFAULT as u64);
        LetterTally { letters: 1, bytes: self.bytes, floor_bytes, latest_ms: self.place.at_ms }
    }
}

impl LetterPlace {
    /// Returns `None` if `key` is not that of a dead letter.
    pub(super) fn new(key: &[u8], at_ms: u64) -> Option<Self> {
        let key @ Key::DeadLetter { number, .. } = Key::decode(key)? else { return None };
        Some(Self { at_ms, number, key_group: key.group() })
    }
}

impl LetterTally {
    pub(super) fn add(&mut self, other: Self) {
        self.letters += other.letters;
        self.bytes += other.bytes;
        self.floor_bytes += other.floor_bytes;
        self.latest_ms = self.latest_ms.max(other.latest_ms);
    }

    /// Saturates, because damage may have destroyed a tally and left its letters.
    pub(super) fn subtract(&mut self, other: Self) {
        self.letters = self.letters.saturating_sub(other.letters);
        self.bytes = self.bytes.saturating_sub(other.bytes);
        self.floor_bytes = self.floor_bytes.saturating_sub(other.floor_bytes);
    }

    fn encode(self) -> Vec<u8> {
        [self.letters, self.bytes, self.floor_bytes, self.latest_ms].map(u64::to_be_bytes).concat()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let (letters, rest) = split_number(value)?;
        let (bytes, rest) = split_number(rest)?;
        let (floor_bytes, rest) = split_number(rest)?;
        let (latest_ms, _) = split_number(rest)?;
        Some(Self { letters, bytes, floor_bytes, latest_ms })
    }
}

pub(super) fn scan_unchecked(
    storage: &Storage<impl BaseRead>,
    prefix: &[u8],
    after: &[u8],
    visit: &mut EntryVisitor<'_>,
) -> Result<(), BaseError> {
    storage.overlay().scan(&UncheckedReader(storage.base()), prefix, after, visit)
}

fn index_key<const N: usize>(key_group: KeyGroup, tag: u8, texts: [&str; N]) -> Vec<u8> {
    let mut key = Key::LetterIndex { group: key_group, rest: &[tag] }.to_vec();
    for text in texts {
        // Names are bounded where they come in.
        key.push(u8::try_from(text.len()).unwrap_or(u8::MAX));
        key.extend_from_slice(text.as_bytes());
    }
    key
}

fn address_key(function_type: &str, id: &str) -> Vec<u8> {
    index_key(KeyGroup::from_id(id), ADDRESS, [id, function_type])
}

fn entry_key(name: &LetterGroupKey, place: LetterPlace) -> Vec<u8> {
    let mut key = index_key(place.key_group, ENTRY, [&name.of, &name.kind]);
    key.extend_from_slice(&place.at_ms.to_be_bytes());
    key.extend_from_slice(&place.number.to_be_bytes());
    key
}

fn encode_entry(letter: &IndexedLetter) -> Vec<u8> {
    [&letter.bytes.to_be_bytes()[..], &letter.key].concat()
}

fn decode_entry(key_group: KeyGroup, key: &[u8], value: &[u8]) -> Option<IndexedLetter> {
    let (rest, number) = key.split_last_chunk()?;
    let at_ms = u64::from_be_bytes(*rest.last_chunk()?);
    let place = LetterPlace { at_ms, number: u64::from_be_bytes(*number), key_group };
    let (bytes, letter_key) = split_number(value)?;
    // An eviction deletes this key, so a damaged one must not name anything but its letter.
    let is_sound = LetterPlace::new(letter_key, at_ms) == Some(place);
    is_sound.then(|| IndexedLetter { place, key: letter_key.to_vec(), bytes })
}

fn decode_name(texts: &[u8]) -> Option<LetterGroupKey> {
    let (of, rest) = split_text(texts)?;
    let (kind, _) = split_text(rest)?;
    Some(LetterGroupKey { of: of.to_owned(), kind: kind.to_owned() })
}

fn split_text(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (&length, rest) = bytes.split_first()?;
    let (text, rest) = rest.split_at_checked(length.into())?;
    Some((std::str::from_utf8(text).ok()?, rest))
}

fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), rest))
}

/// The approximate memory of an entry, in a tree whose nodes are half full.
fn entry_bytes(key: &[u8], value: &[u8]) -> usize {
    2 * size_of::<[Box<[u8]>; 2]>() + key.len() + value.len()
}

const TALLY: u8 = 0;
const ENTRY: u8 = 1;
const ADDRESS: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_and_a_tally_have_fixed_bytes() {
        let name = LetterGroupKey { of: "a/b".to_owned(), kind: "id".to_owned() };
        let place = LetterPlace { at_ms: 2, number: 3, key_group: KeyGroup::FIRST };
        assert_eq!(
            hex::encode(entry_key(&name, place)),
            "0000150103612f6202696400000000000000020000000000000003"
        );

        let tally = LetterTally { letters: 1, bytes: 2, floor_bytes: 3, latest_ms: 4 };
        let golden = "0000000000000001000000000000000200000000000000030000000000000004";
        assert_eq!(hex::encode(tally.encode()), golden);
    }
}
