//! Key groups, the unit in which addresses are assigned to workers.
//!
//! `group = XXH3-64(id as UTF-8, seed 0) mod 128`. As in StateFun **only the id** is hashed, so all function
//! types with one id share a group. Stored data depends on the count and the hash; golden tests pin both.

use crate::limits::KEY_GROUPS;

/// One of the [`KEY_GROUPS`] partitions of all ids. Storage keys begin with it in big-endian, so a group's
/// keys are contiguous in LMDB.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct KeyGroup(u16);

impl KeyGroup {
    /// Group 0, which worker 0 owns.
    pub const FIRST: Self = Self(0);

    /// The group of an id.
    #[must_use]
    pub fn from_id(id: &str) -> Self {
        #[expect(clippy::cast_possible_truncation, reason = "a remainder below 128 fits in 16 bits")]
        Self((xxhash_rust::xxh3::xxh3_64(id.as_bytes()) % u64::from(KEY_GROUPS)) as u16)
    }

    /// The group with this number, `None` from [`KEY_GROUPS`] on.
    #[must_use]
    pub fn from_number(number: u16) -> Option<Self> {
        (number < KEY_GROUPS).then_some(Self(number))
    }

    /// Every group in ascending order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..KEY_GROUPS).map(Self)
    }

    /// The number, below [`KEY_GROUPS`].
    #[must_use]
    pub fn number(self) -> u16 {
        self.0
    }

    /// The number as an index.
    #[must_use]
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// Names key groups by their ascending numbers: `key groups 3 to 7, 9`.
pub fn named(numbers: &[u16]) -> String {
    let run = |run: &[u16]| match run {
        [first, .., last] => format!("{first} to {last}"),
        _ => run.iter().map(u16::to_string).collect(),
    };
    let runs: Vec<String> =
        numbers.chunk_by(|one, next| next.checked_sub(1) == Some(*one)).map(run).collect();
    format!("key group{} {}", if numbers.len() == 1 { "" } else { "s" }, runs.join(", "))
}

/// The index of a worker on its board.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WorkerIndex(pub usize);

/// Which worker owns which key groups: contiguous ranges in ascending order, as even as can be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Placement {
    workers: usize,
}

impl Placement {
    /// Distributes all key groups over `workers` workers.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        assert!((1..=usize::from(KEY_GROUPS)).contains(&workers), "a worker owns a key group at least");
        Self { workers }
    }

    /// The worker that owns a key group.
    #[must_use]
    pub fn owner(self, group: KeyGroup) -> WorkerIndex {
        WorkerIndex(group.index() * self.workers / usize::from(KEY_GROUPS))
    }

    /// The worker that owns all addresses with this id, and the session of this name.
    #[must_use]
    pub fn owner_of(self, id: &str) -> WorkerIndex {
        self.owner(KeyGroup::from_id(id))
    }

    /// How many workers there are.
    #[must_use]
    pub fn worker_count(self) -> usize {
        self.workers
    }

    /// Every worker, in the order of its key groups.
    pub fn workers(self) -> impl Iterator<Item = WorkerIndex> {
        (0..self.workers).map(WorkerIndex)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_fixed_for_ever() {
        let groups: Vec<u16> =
            ["", "0", "kitchen", "fridge-17", "größe"].map(|id| KeyGroup::from_id(id).number()).to_vec();
        assert_eq!(groups, GOLDEN);
    }

    #[test]
    fn neighbouring_groups_are_named_as_a_range() {
        assert_eq!(named(&[5]), "key group 5");
        assert_eq!(named(&[3, 4, 5, 9, 11, 12]), "key groups 3 to 5, 9, 11 to 12");
    }

    #[test]
    fn every_worker_owns_a_contiguous_even_range() {
        for workers in 1..=crate::limits::WORKERS_MAX {
            let owners: Vec<usize> =
                KeyGroup::all().map(|group| Placement::new(workers).owner(group).0).collect();
            assert!(owners.is_sorted());
            let counts: Vec<usize> =
                (0..workers).map(|w| owners.iter().filter(|&&o| o == w).count()).collect();
            assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1);
        }
    }

    const GOLDEN: [u16; 5] = [66, 85, 111, 107, 44];
}
