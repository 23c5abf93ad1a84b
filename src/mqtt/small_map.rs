//! A map in a sorted vector, for the few entries that each session and each level of a filter has.
//!
//! A `BTreeMap` allocates room for eleven entries at once, which the listener's memory account cannot afford
//! for thousands of maps with one entry. An insertion into a `SmallMap` moves all later entries.

use std::borrow::Borrow;
use std::iter::Map;
use std::ops::Index;
use std::{fmt, slice, vec};

type Items<'a, K, V, Item> = Map<slice::Iter<'a, (K, V)>, fn(&'a (K, V)) -> Item>;
type ItemsMut<'a, K, V, Item> = Map<slice::IterMut<'a, (K, V)>, fn(&'a mut (K, V)) -> Item>;

/// A map that is stored as a sorted vector. Its methods behave like those of a `BTreeMap`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SmallMap<K, V>(Vec<(K, V)>);

impl<K, V> SmallMap<K, V> {
    pub(crate) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn retain(&mut self, mut is_kept: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| is_kept(key, value));
    }

    pub(crate) fn as_slice(&self) -> &[(K, V)] {
        &self.0
    }

    pub(crate) fn iter(&self) -> Items<'_, K, V, (&K, &V)> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub(crate) fn iter_mut(&mut self) -> ItemsMut<'_, K, V, (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (key, value))
    }

    pub(crate) fn keys(&self) -> Items<'_, K, V, &K> {
        self.0.iter().map(|(key, _)| key)
    }

    fn insert_at(&mut self, place: usize, key: K, value: V) {
        // Allocate room for exactly one entry at first. Most maps in the tree of topic filters have only one,
        // and the listener's memory estimate assumes no spare capacity.
        if self.0.is_empty() {
            self.0.reserve_exact(1);
        }
        self.0.insert(place, (key, value));
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        Some(&self.0[place].1)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        Some(&mut self.0[place].1)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(place) => Some(std::mem::replace(&mut self.0[place].1, value)),
            Err(place) => {
                self.insert_at(place, key, value);
                None
            }
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        let (_, value) = self.0.remove(place);
        if self.0.len() < self.0.capacity() / 8 {
            self.0.shrink_to(2 * self.0.len());
        }
        Some(value)
    }

    /// Returns the place of the key, or as an error the place where it belongs.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(own, _)| own.borrow().cmp(key))
    }
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SmallMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self).finish()
    }
}

impl<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized> Index<&Q> for SmallMap<K, V> {
    type Output = V;

    #[expect(clippy::expect_used, reason = "indexing panics, as it does for every collection")]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has no such key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SmallMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K, V> IntoIterator for SmallMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a SmallMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Items<'a, K, V, Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SmallMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = ItemsMut<'a, K, V, Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::hint::black_box;

    use allocation_counter::measure;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn one_entry_takes_a_tenth_of_its_memory_in_a_b_tree() {
        let in_vector = measure(|| {
            let mut map = SmallMap::new();
            map.insert(1_u64, [0_u64; 8]);
            black_box(&map);
        });
        let in_tree = measure(|| {
            let mut tree = BTreeMap::new();
            tree.insert(1_u64, [0_u64; 8]);
            black_box(&tree);
        });
        assert_eq!(in_vector.bytes_max, size_of::<(u64, [u64; 8])>() as u64);
        assert!(10 * in_vector.bytes_max <= in_tree.bytes_max, "{in_tree:?}");
    }

    /// Changes each value by its key and its place, so that a wrong key or order shows.
    fn mix_entries<'a>(entries: impl IntoIterator<Item = (&'a u64, &'a mut u64)>) {
        for (place, (key, value)) in entries.into_iter().enumerate() {
            *value = (*value + *key + place as u64) % 100;
        }
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn it_does_what_a_b_tree_does(
            first in prop::collection::vec((0..24_u64, 0..100_u64), 0..40),
            steps in prop::collection::vec((0..4_u8, 0..24_u64, 0..100_u64), 0..100),
        ) {
            let mut ours = SmallMap::from_iter(first.clone());
            let mut theirs = BTreeMap::from_iter(first);
            for (step, key, value) in steps {
                match step {
                    0 => prop_assert_eq!(ours.insert(key, value), theirs.insert(key, value)),
                    1 => prop_assert_eq!(ours.remove(&key), theirs.remove(&key)),
                    2 => {
                        mix_entries(ours.iter_mut());
                        mix_entries(theirs.iter_mut());
                        mix_entries(&mut ours);
                        mix_entries(&mut theirs);
                    }
                    _ => {
                        ours.retain(|_, own| *own != value);
                        theirs.retain(|_, own| *own != value);
                    }
                }
                prop_assert_eq!(ours.get(&key), theirs.get(&key));
                prop_assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
            }
        }
    }
}
