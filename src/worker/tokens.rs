//! An index of the cancellation tokens of delayed messages. At 8 bytes each, a million fit on a small board.
//!
//! An entry maps a token to its message's due time, which is how the message's key in the base begins:
//!
//! ```text
//! hash of id and token, 21 bits │ due ms, 43 bits       sorted, in a list for each key group
//! ```
//! Different tokens may have equal entries, which are all kept. Callers verify a match against the message.

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::value::key_group::KeyGroup;

#[derive(Debug)]
pub(super) struct CancellationIndex {
    groups: Vec<Vec<u64>>,
    capacity: usize,
}

impl Default for CancellationIndex {
    fn default() -> Self {
        Self { groups: vec![Vec::new(); usize::from(KEY_GROUPS)], capacity: 0 }
    }
}

impl CancellationIndex {
    pub(super) fn insert(&mut self, id: &str, token: &str, due_ms: u64) {
        let entry = entry(id, token, due_ms);
        self.change(KeyGroup::from_id(id), |entries| {
            let index = entries.partition_point(|other| *other < entry);
            entries.insert(index, entry);
        });
    }

    /// Adds entries of one key group in bulk. [`entry`] creates them.
    pub(super) fn extend(&mut self, group: KeyGroup, more: &[u64]) {
        self.change(group, |entries| {
            entries.extend_from_slice(more);
            entries.sort_unstable();
            entries.shrink_to_fit();
        });
    }

    pub(super) fn remove(&mut self, id: &str, token: &str, due_ms: u64) {
        let entry = entry(id, token, due_ms);
        self.change(KeyGroup::from_id(id), |entries| {
            if let Ok(index) = entries.binary_search(&entry) {
                entries.remove(index);
            }
            if entries.len() < entries.capacity() / 4 {
                entries.shrink_to(entries.len() * 2);
            }
        });
    }

    /// The candidate due times of the message with this token.
    pub(super) fn due_ms(&self, id: &str, token: &str) -> impl Iterator<Item = u64> {
        let first = entry(id, token, 0);
        let entries = &self.groups[KeyGroup::from_id(id).index()];
        let from = entries.partition_point(|other| *other < first);
        let of_hash = entries[from..].iter().take_while(move |other| *other >> DUE_BITS == first >> DUE_BITS);
        of_hash.map(|entry| entry & DUE_MS_MAX)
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

pub(super) fn entry(id: &str, token: &str, due_ms: u64) -> u64 {
    use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};
    xxh3_64_with_seed(token.as_bytes(), xxh3_64(id.as_bytes())) << DUE_BITS | due_ms.min(DUE_MS_MAX)
}

const DUE_BITS: u32 = 43;
/// The latest time that a delayed message may be due: the year 2248.
pub(super) const DUE_MS_MAX: u64 = (1 << DUE_BITS) - 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_entries_are_counted_and_memory_is_given_back() {
        let mut tokens = CancellationIndex::default();
        for due_ms in 0..1_000 {
            tokens.insert("a", "t", due_ms / 2);
        }
        assert!(tokens.due_ms("a", "t").eq((0..1_000).map(|due_ms| due_ms / 2)));
        assert_eq!(tokens.due_ms("a", "u").count() + tokens.due_ms("b", "t").count(), 0);
        tokens.remove("a", "t", 7);
        assert_eq!(tokens.due_ms("a", "t").filter(|due_ms| *due_ms == 7).count(), 1);
        (0..1_000).for_each(|due_ms| tokens.remove("a", "t", due_ms / 2));
        assert_eq!(tokens.due_ms("a", "t").count(), 0);
        assert!(tokens.memory_bytes() < 100, "{}", tokens.memory_bytes());
    }
}
