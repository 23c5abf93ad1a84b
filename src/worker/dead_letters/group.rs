//! What a worker knows in memory of one group of dead letters, and how it finds the group's oldest and newest
//! letters in the index. The index is ordered by time only within a key group, and is read only forwards.

use std::collections::BTreeMap;

use fogfun_core::state::base::BaseRead;
use fogfun_core::value::key_group::KeyGroup;

use super::LetterGroupKey;
use super::index::{IndexedLetter, LetterIndex, LetterPlace, LetterTally};
use crate::storage::Storage;

#[derive(Default, Debug)]
pub(super) struct LetterGroup {
    /// The sum of `tallies`.
    total: LetterTally,
    /// One tally for each key group that has letters.
    tallies: BTreeMap<KeyGroup, LetterTally>,
    /// Some of the group's oldest letters, without a gap.
    oldest: BTreeMap<LetterPlace, IndexedLetter>,
    /// Dead letters dropped since the data directory was created, by the key group of their address.
    pub(super) dropped: BTreeMap<KeyGroup, u64>,
    /// The `floor_bytes` at which the group has stopped growing, because a board is short of room.
    pub(super) frozen_bytes: Option<u64>,
}

/// Reads the letters of one group from the index.
pub(super) struct GroupReader<'a, B> {
    pub(super) name: &'a LetterGroupKey,
    pub(super) index: &'a LetterIndex,
    pub(super) storage: &'a Storage<B>,
}

impl LetterGroup {
    pub(super) fn total(&self) -> LetterTally {
        self.total
    }

    pub(super) fn tally_in(&self, key_group: KeyGroup) -> LetterTally {
        self.tallies.get(&key_group).copied().unwrap_or_default()
    }

    pub(super) fn add_tally(&mut self, key_group: KeyGroup, tally: LetterTally) {
        self.total.add(tally);
        self.tallies.entry(key_group).or_default().add(tally);
    }

    pub(super) fn insert(&mut self, letter: &IndexedLetter) {
        self.add_tally(letter.place.key_group, letter.tally());
        if self.oldest.last_key_value().is_some_and(|(last, _)| letter.place < *last) {
            self.oldest.clear();
        }
    }

    pub(super) fn remove(&mut self, letter: &IndexedLetter) {
        self.oldest.remove(&letter.place);
        let key_group = letter.place.key_group;
        let Some(tally) = self.tallies.get_mut(&key_group) else { return };
        tally.subtract(letter.tally());
        self.total.subtract(letter.tally());
        if tally.letters == 0 {
            self.tallies.remove(&key_group);
        }
    }

    /// Forgets all letters of a key group.
    pub(super) fn clear(&mut self, key_group: KeyGroup) {
        if let Some(tally) = self.tallies.remove(&key_group) {
            self.total.subtract(tally);
            self.oldest.clear();
        }
    }

    /// Returns the letter that has `position` older ones. The position must be small.
    pub(super) fn nth_oldest(
        &mut self,
        position: usize,
        reader: &GroupReader<'_, impl BaseRead>,
    ) -> Option<IndexedLetter> {
        // Read on while a later letter is still known, so that the read begins behind the deleted ones.
        if self.oldest.len() <= position + 1 {
            let after = self.oldest.last_key_value().map(|(place, _)| *place);
            let more = self.following(after, READ_AHEAD, reader);
            self.oldest.extend(more.into_iter().map(|letter| (letter.place, letter)));
        }
        self.oldest.values().nth(position).cloned()
    }

    pub(super) fn first_at_ms(&self, reader: &GroupReader<'_, impl BaseRead>) -> Option<u64> {
        let known = self.oldest.keys().next().copied();
        let first = known.or_else(|| self.following(None, 1, reader).first().map(|letter| letter.place));
        first.map(|place| place.at_ms)
    }

    /// Returns the newest `count` letters, oldest first.
    pub(super) fn newest(&self, count: usize, reader: &GroupReader<'_, impl BaseRead>) -> Vec<IndexedLetter> {
        // Bisect for the latest time since which there are enough letters. The first probe usually finds the
        // single newest one.
        let mut enough_ms = 0;
        if self.total.letters > count as u64 {
            let mut probe_ms = self.total.latest_ms;
            let mut too_late_ms = probe_ms.saturating_add(1);
            while enough_ms + 1 < too_late_ms {
                if self.since(probe_ms, count, reader).len() < count {
                    too_late_ms = probe_ms;
                } else {
                    enough_ms = probe_ms;
                }
                probe_ms = enough_ms.midpoint(too_late_ms);
            }
        }

        let mut letters = self.since(enough_ms, usize::MAX, reader);
        letters.sort_unstable_by_key(|letter| letter.place);
        letters.split_off(letters.len().saturating_sub(count))
    }

    /// Returns the oldest `count` letters that follow a place, oldest first.
    fn following(
        &self,
        after: Option<LetterPlace>,
        count: usize,
        reader: &GroupReader<'_, impl BaseRead>,
    ) -> Vec<IndexedLetter> {
        // Another key group may have a letter with the same time and number, so begin one number earlier.
        let (at_ms, number) = after.map_or((0, 0), |place| (place.at_ms, place.number.saturating_sub(1)));
        let mut letters = Vec::new();
        for &key_group in self.tallies.keys() {
            letters.extend(reader.after(LetterPlace { at_ms, number, key_group }, count + 1));
        }

        letters.retain(|letter| after.is_none_or(|after| letter.place > after));
        letters.sort_unstable_by_key(|letter| letter.place);
        letters.truncate(count);
        letters
    }

    /// Returns up to `count_max` letters from `at_ms` or later, in any order.
    fn since(
        &self,
        at_ms: u64,
        count_max: usize,
        reader: &GroupReader<'_, impl BaseRead>,
    ) -> Vec<IndexedLetter> {
        let mut letters = Vec::new();
        for (&key_group, _) in self.tallies.iter().filter(|(_, tally)| tally.latest_ms >= at_ms) {
            if letters.len() >= count_max {
                break;
            }
            // No letter has the number 0.
            letters
                .extend(reader.after(LetterPlace { at_ms, number: 0, key_group }, count_max - letters.len()));
        }
        letters
    }
}

impl<B: BaseRead> GroupReader<'_, B> {
    fn after(&self, place: LetterPlace, count_max: usize) -> Vec<IndexedLetter> {
        self.index.letters_after(self.name, place, count_max, self.storage)
    }
}

/// How many of a group's oldest letters are read at once. A read seeks in each key group, so it should serve
/// many evictions. They take about 8 KiB of memory.
const READ_AHEAD: usize = 64;
