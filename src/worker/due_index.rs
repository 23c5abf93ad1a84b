//! An index of the delayed messages that have a cancellation token, as all timers of objects do. At 8 bytes
//! for each entry, a million fit on a small board. Other messages are only counted, so they take no memory.
//!
//! An entry has the message's key group and due time, which is how the message's key in the base begins:
//!
//! ```text
//! hash of the id, 7 bits │ hash of id and name, 14 bits │ due ms, 43 bits   sorted, in a list for each key
//! group
//! ```
//! Different messages may have equal entries, which are all kept. Callers verify a match against the message.

use std::collections::BTreeSet;

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::value::key_group::KeyGroup;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

#[derive(Debug)]
pub(super) struct DueIndex {
    groups: Vec<Vec<u64>>,
    unlisted: Vec<Unlisted>,
    capacity: usize,
}

/// The numbers of a key group's messages without a token.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Unlisted {
    pub(super) all: usize,
    /// Those whose target has another id than their sender.
    pub(super) for_others: usize,
}

/// The hash of an id and a name, in the upper bits of an entry.
#[derive(Clone, Copy)]
pub(super) struct IndexKey(u64);

impl IndexKey {
    pub(super) fn new(id: &str, name: &str) -> Self {
        let of_id = xxh3_64(id.as_bytes());
        let of_name = xxh3_64_with_seed(name.as_bytes(), of_id) << DUE_BITS;
        Self(of_id & ID_MASK | of_name & !ID_MASK)
    }

    pub(super) fn entry(self, due_ms: u64) -> u64 {
        self.0 | due_ms.min(DUE_MS_MAX)
    }
}

impl Default for DueIndex {
    fn default() -> Self {
        let groups = usize::from(KEY_GROUPS);
        Self { groups: vec![Vec::new(); groups], unlisted: vec![Unlisted::default(); groups], capacity: 0 }
    }
}

impl DueIndex {
    pub(super) fn insert(&mut self, group: KeyGroup, entry: u64) {
        self.change(group, |entries| {
            let index = entries.partition_point(|other| *other < entry);
            entries.insert(index, entry);
        });
    }

    /// Adds entries of one key group in bulk.
    pub(super) fn extend(&mut self, group: KeyGroup, more: &[u64]) {
        self.change(group, |entries| {
            entries.extend_from_slice(more);
            entries.sort_unstable();
            entries.shrink_to_fit();
        });
    }

    pub(super) fn remove(&mut self, group: KeyGroup, entry: u64) {
        self.change(group, |entries| {
            if let Ok(index) = entries.binary_search(&entry) {
                entries.remove(index);
            }
            if entries.len() < entries.capacity() / 4 {
                entries.shrink_to(entries.len() * 2);
            }
        });
    }

    /// The times at which a key group may have a message with this key, in order and each once.
    pub(super) fn due_ms(&self, group: KeyGroup, key: IndexKey) -> impl Iterator<Item = u64> {
        let entries = &self.groups[group.index()];
        let from = entries.partition_point(|other| *other < key.entry(0));
        let until = entries.partition_point(|other| *other <= key.entry(DUE_MS_MAX));
        entries[from..until].chunk_by(u64::eq).map(|equal| equal[0] & DUE_MS_MAX)
    }

    /// The times at which an id may have sent a message with any token, in order and each once.
    pub(super) fn due_ms_of_id(&self, id: &str) -> BTreeSet<u64> {
        let entries = &self.groups[KeyGroup::from_id(id).index()];
        let of_id = IndexKey::new(id, "").0 & ID_MASK;
        let from = entries.partition_point(|other| *other < of_id);
        let same_hash = entries[from..].iter().take_while(|other| *other & ID_MASK == of_id);
        same_hash.map(|entry| entry & DUE_MS_MAX).collect()
    }

    pub(super) fn unlisted(&self, group: KeyGroup) -> Unlisted {
        self.unlisted[group.index()]
    }

    /// Counts a message without a token that comes, with a `change` of 1, or goes, with -1.
    pub(super) fn count_unlisted(&mut self, group: KeyGroup, is_for_other: bool, change: isize) {
        let Unlisted { all, for_others } = &mut self.unlisted[group.index()];
        *all = all.saturating_add_signed(change);
        *for_others = for_others.saturating_add_signed(change * isize::from(is_for_other));
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.capacity * size_of::<u64>()
    }

    fn change(&mut self, group: KeyGroup, change: impl FnOnce(&mut Vec<u64>)) {
        let entries = &mut self.groups[group.index()];
        let before = entries.capacity();
        change(entries);
        self.capacity = self.capacity + entries.capacity() - before;
    }
}

const ID_MASK: u64 = !(u64::MAX >> 7);
const DUE_BITS: u32 = 43;
/// The latest time that a delayed message may be due: the year 2248.
pub(super) const DUE_MS_MAX: u64 = (1 << DUE_BITS) - 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_entries_are_counted_and_memory_is_given_back() {
        let group = KeyGroup::from_id("a");
        let key = IndexKey::new("a", "t");
        let mut index = DueIndex::default();
        (0..1_000).for_each(|number| index.insert(group, key.entry(number / 2)));
        assert!(index.due_ms(group, key).eq(0..500));
        assert!(index.due_ms_of_id("a").into_iter().eq(0..500));
        for other in [IndexKey::new("a", "u"), IndexKey::new("b", "t")] {
            assert_eq!(index.due_ms(group, other).count(), 0);
        }

        for is_left in [true, false] {
            index.remove(group, key.entry(7));
            assert_eq!(index.due_ms(group, key).any(|due_ms| due_ms == 7), is_left);
        }

        (0..1_000).for_each(|number| index.remove(group, key.entry(number / 2)));
        assert_eq!(index.due_ms(group, key).count(), 0);
        assert!(index.memory_bytes() < 100, "{}", index.memory_bytes());
    }
}
