//! The newest state values of the replayed log, kept as bytes until the base holds them.
//!
//! Recovery replays every state in the log. Most are not accessed before the first fold, so they stay in one
//! arena, and become instances only when a message arrives. [`BaseWithLog`] merges them with the base, whose
//! older values they shadow.
//!
//! ```text
//! arena   key length u16 │ value length u32, u32::MAX is a delete │ key │ value
//! offsets hash of a key → offset of its newest value in the arena; collisions use linear probing
//! ```

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::ops::ControlFlow;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::group_of;
use fogfun_core::value::key_group::KeyGroup;
use foldhash::fast::FixedState;

use super::overlay::seek_with_newer;

/// The newest value of each key. All writes precede the first read.
#[derive(Default, Debug)]
pub(crate) struct ReplayedStates {
    arena: Vec<u8>,
    offsets: HashMap<u32, u32, FixedState>,
    /// Offsets by key group, built on the first ordered read.
    groups: OnceCell<Vec<KeyGroupOffsets>>,
}

/// The offsets of one key group, sorted by key on first use.
#[derive(Default, Debug)]
struct KeyGroupOffsets {
    found: RefCell<Vec<u32>>,
    sorted: OnceCell<Vec<u32>>,
}

impl ReplayedStates {
    /// Puts or, without a value, deletes.
    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.groups.take();
        let (number, offset) = self.find(key);
        if let Some(offset) = offset {
            // Values such as counters keep their length, so overwriting in place stores a frequently written
            // key once.
            let (old, old_value) = self.record(offset);
            if let (Some(value), Some(old_value)) = (value, old_value)
                && value.len() == old_value.len()
            {
                let start = offset as usize + HEAD_BYTES + old.len();
                self.arena[start..start + value.len()].copy_from_slice(value);
                return;
            }
        }
        let offset = self.append(key, value);
        self.offsets.insert(number, offset);
    }

    /// Returns `None` if the log does not mention the key, and `Some(None)` if it deletes the key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        if self.offsets.is_empty() {
            return None;
        }
        let (_, offset) = self.find(key);
        Some(self.record(offset?).1)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.arena.capacity() + self.offsets.capacity() * SLOT_BYTES
    }

    /// Releases the arena's spare capacity.
    pub(crate) fn shrink(&mut self) {
        self.arena.shrink_to_fit();
    }

    /// The entries with keys from `from` on, in order.
    fn range<'a>(&'a self, from: &[u8]) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let first = group_of(from).map_or(0, KeyGroup::index);
        let from = from.to_vec();
        let groups = if self.offsets.is_empty() { &[][..] } else { self.groups() };
        groups.iter().skip(first).flat_map(move |group| {
            let offsets = group.sorted.get_or_init(|| self.sort(group.found.take()));
            let begin = offsets.partition_point(|&offset| self.record(offset).0 < from.as_slice());
            offsets[begin..].iter().map(|&offset| self.record(offset))
        })
    }

    fn groups(&self) -> &[KeyGroupOffsets] {
        self.groups.get_or_init(|| {
            let mut groups: Vec<KeyGroupOffsets> =
                KeyGroup::all().map(|_| KeyGroupOffsets::default()).collect();
            for &offset in self.offsets.values() {
                if let Some(group) = group_of(self.record(offset).0) {
                    groups[group.index()].found.get_mut().push(offset);
                }
            }
            groups
        })
    }

    fn sort(&self, mut offsets: Vec<u32>) -> Vec<u32> {
        offsets.sort_unstable_by_key(|&offset| self.record(offset).0);
        offsets
    }

    fn append(&mut self, key: &[u8], value: Option<&[u8]>) -> u32 {
        let offset = u32::try_from(self.arena.len());
        let key_length = u16::try_from(key.len());
        let value_length = value.map_or(Ok(DELETED), |value| u32::try_from(value.len()));
        let (Ok(offset), Ok(key_length), Ok(value_length)) = (offset, key_length, value_length) else {
            unreachable!("keys, epochs and the log are bounded below this")
        };
        self.arena.extend_from_slice(&key_length.to_le_bytes());
        self.arena.extend_from_slice(&value_length.to_le_bytes());
        self.arena.extend_from_slice(key);
        self.arena.extend_from_slice(value.unwrap_or_default());
        offset
    }

    fn record(&self, offset: u32) -> (&[u8], Option<&[u8]>) {
        let bytes = &self.arena[offset as usize..];
        let key_length = usize::from(u16::from_le_bytes([bytes[0], bytes[1]]));
        let value_length = u32::from_le_bytes([bytes[2], bytes[3], bytes[4], bytes[5]]);
        let (key, rest) = bytes[HEAD_BYTES..].split_at(key_length);
        let value = (value_length != DELETED).then(|| &rest[..value_length as usize]);
        (key, value)
    }

    /// Returns the key's slot in `offsets`, and its offset if it has one.
    fn find(&self, key: &[u8]) -> (u32, Option<u32>) {
        let mut number = u32::try_from(xxhash_rust::xxh3::xxh3_64(key) >> 32).unwrap_or_default();
        loop {
            match self.offsets.get(&number) {
                Some(&offset) if self.record(offset).0 != key => number = number.wrapping_add(1),
                offset => return (number, offset.copied()),
            }
        }
    }
}

/// A view of the LMDB base in which the newer state values from the replayed log take precedence.
pub(crate) struct BaseWithLog<B> {
    pub(super) replayed: ReplayedStates,
    pub(super) base: B,
}

impl<B: BaseRead> BaseRead for BaseWithLog<B> {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        match self.replayed.get(key) {
            None => self.base.get(key, value),
            Some(found) => {
                value.clear();
                value.extend_from_slice(found.unwrap_or_default());
                Ok(found.is_some())
            }
        }
    }

    fn seek(
        &self,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        seek_with_newer(&self.base, from, self.replayed.range(from), visit)
    }
}

const HEAD_BYTES: usize = 6;
const DELETED: u32 = u32::MAX;
/// Bytes per slot of the hash table: a hash, an offset and a control byte, plus its share of the empty slots.
const SLOT_BYTES: usize = 10;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fogfun_core::state::key::Key;
    use fogfun_store::BaseWriter;
    use fogfun_store::fake::base::SimBase;
    use fogfun_store::fake::disk::SimDisk;

    use super::*;

    fn key(number: u32) -> Vec<u8> {
        let id = (number % 97).to_string();
        Key::State { id: &id, function_type: "a/b", name: "c", subkey: &number.to_be_bytes() }.to_vec()
    }

    fn all(base: &impl BaseRead, from: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut found = Vec::new();
        base.seek(from, &mut |key, value| {
            found.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        })
        .unwrap();
        found
    }

    #[test]
    fn the_log_hides_what_the_base_says() {
        let mut base = SimBase::new(&SimDisk::default());
        let mut expected = BTreeMap::new();
        for number in 0..500 {
            expected.insert(key(number), vec![1]);
        }
        let held = expected.clone();
        base.apply(&mut held.iter().map(|(key, value)| (&key[..], Some(&value[..]))), None).unwrap();
        let mut replayed = ReplayedStates::default();
        let mut random = fastrand::Rng::with_seed(7);
        for _ in 0..2_000 {
            let key = key(random.u32(250..1_000));
            if random.bool() {
                let value = vec![2; random.usize(0..3)];
                replayed.put(&key, Some(&value));
                expected.insert(key, value);
            } else {
                replayed.put(&key, None);
                expected.remove(&key);
            }
        }
        let with_log = BaseWithLog { replayed, base };
        let mut value = Vec::new();
        for number in 0..1_100 {
            let key = key(number);
            let found = with_log.get(&key, &mut value).unwrap().then(|| value.clone());
            assert_eq!(found, expected.get(&key).cloned());
            let from: Vec<_> = expected.range(key.clone()..).take(1).collect();
            let seen = all(&with_log, &key);
            assert_eq!(seen.first().map(|(key, value)| (key, value)), from.first().copied());
        }
        assert_eq!(all(&with_log, &[]), expected.into_iter().collect::<Vec<_>>());
    }

    #[test]
    fn a_counter_written_often_takes_its_room_once() {
        let mut replayed = ReplayedStates::default();
        (0..1_000).for_each(|_| replayed.put(b"\0\0key", Some(&[0; 8])));
        let bytes = replayed.arena.len();
        assert_eq!(bytes, HEAD_BYTES + 5 + 8);
    }
}
