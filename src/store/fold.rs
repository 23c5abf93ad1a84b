//! A fold compacts the log into the LMDB base: it writes the newest value of each key, in bounded steps.
//!
//! The store keeps in memory all changes that are in the log but not yet in the base, so a fold reads nothing
//! back. A bit flip in the log neither stops a fold nor reaches the base. The store replays the log only at a
//! start, and verifies it before a fold to report damage.
//! (docs/internals/decisions/0010-a-fold-reads-memory.md)
//!
//! - An append costs one copy of its bytes: each key group keeps its records in arrival order. Superseded
//!   records are dropped when a group has grown enough since its last merge, and when a fold begins.
//! - Neither a merge nor a fold copies a group, because one group may have most of the changes: all that the
//!   listener stores, or a backlog.
//! - A fold takes all pending changes. Later appends belong to the next fold.
//! - Each step writes at most `fold_keys`, in transactions of about [`FOLD_TRANSACTION_BYTES`], and frees
//!   them. The last transaction sets the base's position. Until then a start replays the log over the partial
//!   fold, and the overlay hides the partial fold from readers.
//! - Deletes go first, because they make room in a full base. For the same reason a failed fold is abandoned:
//!   the next one includes later deletes.

use std::collections::{HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use fogfun_core::limits::Limit;
use fogfun_core::limits::{FOLD_TRANSACTION_BYTES, KEY_GROUPS, UNFOLDED_BYTES_KEPT};
use fogfun_core::state::base::BaseError;
use fogfun_core::state::base::group_in;
use fogfun_core::state::frame::{encode_record, take_record, take_section};
use foldhash::fast::FixedState;

use super::entry::EntryContent;
use super::{BaseWriter, LogPosition, ReplicatedEntry};

/// The puts and deletes that are in the log but not yet in the LMDB base, for each key group, oldest first.
pub(super) struct PendingChanges {
    groups: Vec<KeyGroupChanges>,
}

#[derive(Clone)]
struct KeyGroupChanges {
    /// Records in the format of [`encode_record`].
    records: Vec<u8>,
    /// When `records` exceeds this size, the records that a later one of the same key supersedes are dropped.
    bytes_max: usize,
    /// How many deletes `records` held when superseded records were last dropped.
    deletes: usize,
}

impl Default for PendingChanges {
    fn default() -> Self {
        let group = KeyGroupChanges { records: Vec::new(), bytes_max: GROUP_BYTES_KEPT.get(), deletes: 0 };
        Self { groups: vec![group; KEY_GROUPS.into()] }
    }
}

impl PendingChanges {
    /// Adds the puts and deletes of a log entry. Deletes of keys that the database `base` does not hold may
    /// be dropped. `base` is `None` during a fold, because the fold may still write those keys.
    pub(super) fn take<B: BaseWriter>(&mut self, entry: &ReplicatedEntry, base: Option<&B>) {
        let taken = match entry.content() {
            Ok(EntryContent::Frame { mut sections, .. }) => {
                while let Some((group, records)) = take_section(&mut sections) {
                    self.groups[group.index()].records.extend_from_slice(records);
                    self.bound(group.index(), base);
                }
                sections.is_empty()
            }
            Ok(content) => content.visit(|key, value| self.note(key, value, base)).is_ok(),
            Err(_) => false,
        };
        assert!(taken, "an entry is understood before it comes into the log");
    }

    /// Adds a put, or a delete if `value` is `None`.
    pub(super) fn note<B: BaseWriter>(&mut self, key: &[u8], value: Option<&[u8]>, base: Option<&B>) {
        let group = group_in(key).index();
        encode_record(&mut self.groups[group].records, key, value);
        self.bound(group, base);
    }

    /// The newest record of each key, group by group, including those that `fold` has not applied yet.
    pub(super) fn newest(&self, fold: Option<&FoldChanges>) -> Vec<Vec<u8>> {
        let mut groups = vec![Vec::new(); KEY_GROUPS.into()];
        for (key, value) in fold.into_iter().flat_map(|fold| fold.deletes.rest().chain(fold.puts.rest())) {
            encode_record(&mut groups[group_in(key).index()], key, value);
        }
        for (records, later) in groups.iter_mut().zip(&self.groups) {
            records.extend_from_slice(&later.records);
            let merged = MergedRecords::new(records);
            let sorted = merged.sorted(|_| true).into_iter();
            *records =
                sorted.map(|at| &records[merged.records[at].place.clone()]).collect::<Vec<_>>().concat();
        }
        groups
    }

    /// Drops a key group's superseded records from memory, once the group has outgrown its `bytes_max`.
    fn bound<B: BaseWriter>(&mut self, group: usize, base: Option<&B>) {
        if self.groups[group].records.len() <= self.groups[group].bytes_max {
            return;
        }
        let of_all: usize = self.groups.iter().map(|group| group.deletes).sum();
        let KeyGroupChanges { records, bytes_max, deletes } = &mut self.groups[group];
        let mut merged = MergedRecords::new(records);
        // Drop deletes of keys that the database does not have. That is common: most messages and handshakes
        // are deleted before a fold has written them.
        if let Some(base) = base
            && merged.delete_count() + of_all - *deletes > DELETES_MIN.get()
        {
            merged.forget_deletes(base);
        }
        *deletes = merged.delete_count();
        keep(&mut merged.into_places(), records);
        let growth = records.len().min(DOUBLING_BYTES_MAX).max(records.len() / 8);
        *bytes_max = GROUP_BYTES_KEPT.get().max(records.len() + growth);
    }
}

/// A copy of the changes that are in the log but not yet in the LMDB base: what a complete fold would write
/// now.
#[derive(Debug)]
pub struct PendingFold {
    pub position: LogPosition,
    /// The records of each key group, in key order.
    pub(super) groups: Vec<Vec<u8>>,
}

impl PendingFold {
    /// The puts and deletes of a key group, in key order.
    pub fn changes(&self, group: u16) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        records(&self.groups[usize::from(group)])
    }
}

/// The newest put or delete of each key in a buffer, in the order of their arrival.
struct MergedRecords<'a> {
    records: Vec<KeyChange<'a>>,
}

struct KeyChange<'a> {
    key: &'a [u8],
    is_delete: bool,
    /// Where the encoded record is in its buffer.
    place: Range<usize>,
}

impl<'a> MergedRecords<'a> {
    fn new(buffer: &'a [u8]) -> Self {
        let mut records = Vec::new();
        let mut rest = buffer;
        while !rest.is_empty() {
            let start = buffer.len() - rest.len();
            let Some((key, value)) = take_record(&mut rest) else {
                unreachable!("only records are kept here")
            };
            records.push(KeyChange {
                key,
                is_delete: value.is_none(),
                place: start..buffer.len() - rest.len(),
            });
        }
        let mut newer = HashSet::with_capacity_and_hasher(records.len(), FixedState::default());
        records.reverse();
        records.retain(|record| newer.insert(record.key));
        records.reverse();
        Self { records }
    }

    /// Returns the indexes of the wanted records, in key order.
    fn sorted(&self, is_wanted: fn(&KeyChange<'_>) -> bool) -> Vec<usize> {
        let mut wanted: Vec<_> = (0..self.records.len()).filter(|&at| is_wanted(&self.records[at])).collect();
        wanted.sort_unstable_by_key(|&at| self.records[at].key);
        wanted
    }

    /// Drops deletes of keys that the base does not hold. Keeps a delete if the base cannot be read.
    fn forget_deletes<B: BaseWriter>(&mut self, base: &B) {
        // The database's first key at or after the key that was last looked up. Smaller keys need no lookup.
        let mut next = Some(Vec::new());
        for at in self.sorted(|record| record.is_delete) {
            let KeyChange { key, place, .. } = &mut self.records[at];
            if next.as_deref().is_some_and(|next| next < *key) {
                next = base.first_key(key).unwrap_or_else(|_| Some(key.to_vec()));
            }
            if next.as_deref() != Some(*key) {
                *place = 0..0;
            }
        }
        self.records.retain(|record| !record.place.is_empty());
    }

    fn into_places(self) -> Vec<Range<usize>> {
        self.records.into_iter().map(|record| record.place).collect()
    }

    fn delete_count(&self) -> usize {
        self.records.iter().filter(|record| record.is_delete).count()
    }
}

pub(super) struct FoldChanges {
    /// The log position up to which the database will be complete after this fold.
    pub(super) target: LogPosition,
    /// Bytes of the log that this fold covers.
    pub(super) bytes: u64,
    deletes: SortedRecords,
    puts: SortedRecords,
}

/// Records in key order, each key once.
#[derive(Default)]
struct SortedRecords {
    /// The key groups that have records left to write. Each is dropped once written, which frees its memory.
    groups: VecDeque<RemainingChanges>,
    /// The number of records that are not in the base yet.
    count: usize,
}

/// The deletes or the puts of one key group that are not in the base yet.
struct RemainingChanges {
    /// The group's merged records, deletes and puts alike.
    buffer: Arc<Vec<u8>>,
    /// The offsets in `buffer` of the records that are still to be written, in descending key order.
    starts: Vec<usize>,
}

impl FoldChanges {
    pub(super) fn new(target: LogPosition, bytes: u64, changes: PendingChanges) -> Self {
        let mut fold =
            Self { target, bytes, deletes: SortedRecords::default(), puts: SortedRecords::default() };
        for KeyGroupChanges { mut records, .. } in changes.groups {
            let merged = MergedRecords::new(&records);
            let deletes = merged.sorted(|it| it.is_delete);
            let puts = merged.sorted(|it| !it.is_delete);
            let mut places = merged.into_places();
            keep(&mut places, &mut records);
            let buffer = Arc::new(records);
            for (part, sorted) in [(&mut fold.deletes, deletes), (&mut fold.puts, puts)] {
                let starts = sorted.iter().rev().map(|&at| places[at].start).collect();
                part.push(RemainingChanges { buffer: Arc::clone(&buffer), starts });
            }
        }
        fold
    }

    /// Writes at most `keys_max` further keys to the database, and returns whether the fold is complete. The
    /// last transaction stores `target` as the database's log position; earlier ones store `position`, if
    /// given.
    pub(super) fn step<B: BaseWriter>(
        &mut self,
        base: &mut B,
        keys_max: usize,
        position: Option<&LogPosition>,
    ) -> Result<bool, BaseError> {
        let Self { deletes, puts, .. } = self;
        let (part, is_last_part) = if deletes.count == 0 { (puts, true) } else { (deletes, puts.count == 0) };
        let mut keys_left = keys_max.max(1);
        loop {
            let keys = part.next_transaction(keys_left);
            let is_last = is_last_part && part.count == keys;
            let position = if is_last { Some(&self.target) } else { position };
            let applied = base.apply(&mut part.rest().take(keys), position);
            match applied {
                Ok(()) => {
                    part.pass(keys);
                    keys_left -= keys;
                    if keys_left == 0 || part.count == 0 {
                        return Ok(is_last);
                    }
                }
                // The database is full. Retry with half the keys, since a smaller transaction needs fewer
                // free pages.
                Err(BaseError::Full { .. }) if keys_left > 1 => keys_left /= 2,
                Err(error) => return Err(error),
            }
        }
    }

    /// Abandons the fold. Returns its unapplied changes, followed by the `later` ones.
    pub(super) fn undone<B: BaseWriter>(self, later: &PendingChanges, base: &B) -> PendingChanges {
        let mut changes = PendingChanges::default();
        for rest in self.deletes.groups.into_iter().chain(self.puts.groups) {
            rest.records().for_each(|(key, value)| changes.note(key, value, Some(base)));
        }
        for (group, later) in later.groups.iter().enumerate() {
            changes.groups[group].records.extend_from_slice(&later.records);
            changes.bound(group, Some(base));
        }
        changes
    }
}

impl SortedRecords {
    fn push(&mut self, group: RemainingChanges) {
        if !group.starts.is_empty() {
            self.count += group.starts.len();
            self.groups.push_back(group);
        }
    }

    fn rest(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.groups.iter().flat_map(RemainingChanges::records)
    }

    /// How many of the next records fit into one transaction: at most `keys_max`, and about
    /// `FOLD_TRANSACTION_BYTES`, which the last record may exceed.
    fn next_transaction(&self, keys_max: usize) -> usize {
        let mut bytes = 0;
        let fitting = self.rest().take(keys_max).take_while(|(key, value)| {
            let has_room = bytes < FOLD_TRANSACTION_BYTES;
            bytes += key.len() + value.map_or(0, <[u8]>::len);
            has_room
        });
        fitting.count()
    }

    fn pass(&mut self, keys: usize) {
        for _ in 0..keys {
            self.groups[0].starts.pop();
            self.groups.pop_front_if(|group| group.starts.is_empty());
        }
        self.count -= keys;
    }
}

impl RemainingChanges {
    fn records(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.starts.iter().rev().filter_map(|&start| take_record(&mut &self.buffer[start..]))
    }
}

fn records(mut buffer: &[u8]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    std::iter::from_fn(move || take_record(&mut buffer))
}

/// Shrinks `buffer` to the ascending byte ranges in `places` by moving them to its front, and updates the
/// ranges.
fn keep(places: &mut [Range<usize>], buffer: &mut Vec<u8>) {
    let mut end = 0;
    for place in places {
        buffer.copy_within(place.clone(), end);
        *place = end..end + place.len();
        end = place.end;
    }
    buffer.truncate(end);
    buffer.shrink_to_fit();
}

/// Bytes of pending changes that a key group may hold in memory before its superseded records are dropped.
const GROUP_BYTES_KEPT: Limit<usize> = Limit {
    real: UNFOLDED_BYTES_KEPT.real / KEY_GROUPS as usize,
    tiny: UNFOLDED_BYTES_KEPT.tiny / KEY_GROUPS as usize,
};
/// A key group's superseded records are dropped again once its pending changes have doubled. A large group
/// waits only until it has grown by this many bytes or by an eighth, whichever is more.
const DOUBLING_BYTES_MAX: usize = 1024 * 1024;
/// Up to this many pending deletes are simply kept. With more, the store looks their keys up in the database,
/// and drops the deletes of keys that it does not have.
const DELETES_MIN: Limit<usize> = Limit { real: 4096, tiny: 4 };

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fogfun_core::state::key::Key;

    use super::*;
    use crate::fake::base::SimBase;
    use crate::fake::disk::SimDisk;

    fn key(id: u64) -> Vec<u8> {
        Key::Seen { id: &format!("id-{}", id % 7), scope: &id.to_be_bytes() }.to_vec()
    }

    #[test]
    fn the_base_gets_the_newest_values_whatever_fails() {
        let mut random = fastrand::Rng::with_seed(5);
        for _ in 0..200 {
            let mut base = SimBase::new(&SimDisk::default());
            let mut changes = PendingChanges::default();
            let mut fold = None::<FoldChanges>;
            let mut model = BTreeMap::new();
            let mut is_ending = false;
            while !is_ending || fold.is_some() {
                for _ in 0..random.usize(0..20) {
                    let key = key(random.u64(0..60));
                    let value = random.bool().then(|| vec![random.u8(..); 9]);
                    changes.note(&key, value.as_deref(), fold.is_none().then_some(&base));
                    match value {
                        Some(value) => model.insert(key, value),
                        None => model.remove(&key),
                    };
                }
                is_ending |= random.u8(..) == 0;
                base.set_space((!is_ending && random.bool()).then(|| base.used()));
                let mut under_way = match fold.take() {
                    Some(fold) => fold,
                    None => FoldChanges::new(LogPosition::default(), 0, std::mem::take(&mut changes)),
                };
                match under_way.step(&mut base, random.usize(1..9), None) {
                    Ok(false) => fold = Some(under_way),
                    Ok(true) if is_ending => {
                        // Fold the changes that arrived meanwhile.
                        let mut rest =
                            FoldChanges::new(LogPosition::default(), 0, std::mem::take(&mut changes));
                        while !rest.step(&mut base, 9, None).unwrap() {}
                    }
                    Ok(true) => {}
                    Err(_) => {
                        is_ending = false;
                        changes = under_way.undone(&changes, &base);
                    }
                }
            }
            assert_eq!(base.values(), model);
        }
    }

    #[test]
    fn what_came_and_went_takes_no_memory() {
        let base = SimBase::new(&SimDisk::default());
        let mut changes = PendingChanges::default();
        for id in 0..20_000 {
            changes.note(&key(id), Some(&[7; 30]), Some(&base));
            changes.note(&key(id), None, Some(&base));
            let bytes: usize = changes.groups.iter().map(|group| group.records.capacity()).sum();
            assert!(bytes <= 2 * UNFOLDED_BYTES_KEPT.get(), "{bytes} bytes");
        }
    }

    #[test]
    fn a_large_group_takes_little_more_than_its_newest_values() {
        let base = SimBase::new(&SimDisk::default());
        let mut changes = PendingChanges::default();
        let value = vec![7; 32 * 1024];
        let count = 400;
        let group = group_in(&key(0)).index();
        for number in 0..3 * count {
            changes.note(&key(7 * (number % count)), Some(&value), Some(&base));
            let bytes = changes.groups[group].records.len() as u64;
            assert!(bytes <= count * 33 * 1024 / 8 * 9, "{bytes} bytes");
        }
        let fold = FoldChanges::new(LogPosition::default(), 0, changes);
        assert_eq!((fold.puts.groups.len(), fold.puts.count as u64), (1, count));
        assert!(count * 33 * 1024 >= fold.puts.groups[0].buffer.capacity() as u64);
    }

    #[test]
    fn a_step_with_large_values_is_several_transactions_and_only_the_last_sets_the_position() {
        let mut base = SimBase::new(&SimDisk::default());
        let mut changes = PendingChanges::default();
        let value = vec![7; FOLD_TRANSACTION_BYTES / 4];
        (0..20).for_each(|id| changes.note(&key(id), Some(&value), Some(&base)));
        let target = LogPosition { entry: 1, ..LogPosition::default() };
        let mut fold = FoldChanges::new(target.clone(), 0, changes);
        assert_eq!(fold.puts.next_transaction(100), 4);
        base.set_space(Some(FOLD_TRANSACTION_BYTES * 3));
        while let Ok(is_complete) = fold.step(&mut base, 100, None) {
            assert!(!is_complete);
        }
        assert_eq!((base.values().len(), base.position().unwrap()), (11, None));
        base.set_space(None);
        let mut fold = FoldChanges::new(target.clone(), 0, fold.undone(&PendingChanges::default(), &base));
        assert!(fold.step(&mut base, 100, None).unwrap());
        assert_eq!((base.values().len(), base.position().unwrap()), (20, Some(target)));
        assert!(fold.puts.groups.is_empty());
    }
}
