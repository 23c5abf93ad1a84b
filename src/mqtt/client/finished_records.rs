//! Remembers finished QoS 2 records, because a broker that was killed may restart from an older save.
//!
//! Such a broker redelivers the records that were in flight or queued at the save, and reuses the packet ids
//! that it has assigned since. Most brokers, including Mosquitto, assign all packet ids in sequence, so an id
//! shortly before the newest reappears only after such a rollback. A broker that picks the lowest free id
//! reuses ids at once. Its ids cannot identify a repeat, so nothing is remembered for it.
//!
//! The records of the 32,767 ids before the newest are remembered. They are stored as `Accepted` entries:
//! instead of being deleted, [`PAGE_RECORDS`] finished entries are merged into one *page*, at about 6 bytes
//! per record, or 10 with message ids. A *place* is a packet id extended to 32 bits by counting its
//! wraparounds.

use std::collections::VecDeque;

use fogfun_core::limits::Limit;

use super::content::{ContentFingerprint, MessageIdHash, upper_half};
use super::stored_values::AcceptedValue;

/// The QoS 2 records received in the current broker session whose handshakes are complete.
#[derive(Debug)]
pub(super) struct FinishedRecords {
    /// The records, in the order in which they finished.
    records: VecDeque<FinishedRecord>,
    /// The finished records that are not yet merged into a stored page, in the order of
    /// [`ProgressRecorder::deletable`](super::window::ProgressRecorder).
    loose: VecDeque<FinishedRecord>,
    /// For each stored page of finished records: its entry number, and the 32-bit packet id of its last
    /// record.
    pages: VecDeque<(u64, u32)>,
    /// The newest packet id that the broker has used, extended to 32 bits by counting its wraparounds.
    place: u32,
    is_counting: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct FinishedRecord {
    place: u32,
    hash: u32,
    message_id: MessageIdHash,
}

impl Default for FinishedRecords {
    fn default() -> Self {
        Self {
            records: VecDeque::new(),
            loose: VecDeque::new(),
            pages: VecDeque::new(),
            place: 0,
            is_counting: true,
        }
    }
}

impl FinishedRecords {
    /// Creates an empty set, to be filled from the store. `newest` is the packet id of the last stored
    /// record.
    pub(super) fn new(newest: u16) -> Self {
        Self { place: u32::from(newest), ..Self::default() }
    }

    /// Loads a finished entry from the store, in any order. Returns whether it is a page of many merged
    /// records.
    pub(super) fn recover(&mut self, number: u64, value: &AcceptedValue) -> bool {
        let message_id = value.message_id(value.earlier.len() / RECORD_BYTES);
        let record = self.record_of(value.packet_id, ContentFingerprint { hash: value.hash, message_id });
        let (records, _) = value.earlier.as_chunks::<RECORD_BYTES>();
        let earlier = records.iter().enumerate().filter_map(|(position, bytes)| {
            let (id, hash) = bytes.split_first_chunk()?;
            let hash = u32::from_be_bytes(hash.try_into().ok()?);
            let message_id = value.message_id(position);
            Some(FinishedRecord { place: self.widen_packet_id(u16::from_be_bytes(*id)), hash, message_id })
        });
        let place = self.place;
        let records: Vec<FinishedRecord> =
            earlier.chain([record]).filter(|record| is_near(record.place, place)).collect();
        let is_page = !value.earlier.is_empty();
        if is_page {
            let last = records.iter().min_by_key(|record| place.wrapping_sub(record.place));
            self.pages.push_back((number, last.map_or(record.place, |last| last.place)));
        } else {
            self.loose.push_back(record);
        }
        self.records.extend(records);
        is_page
    }

    /// Stops remembering records, because the broker does not assign packet ids in sequence.
    pub(super) fn give_up(&mut self) {
        self.is_counting = false;
        self.records = VecDeque::new();
        self.loose = VecDeque::new();
    }

    /// Notes the packet id of a new record. An id behind the newest one means that the broker restarted from
    /// an older save if this is the connection's first record, and otherwise that it does not assign ids in
    /// sequence.
    pub(super) fn give(&mut self, id: u16, is_first: bool) {
        if self.pass(id) {
            return;
        }
        if !is_first {
            self.give_up();
            return;
        }
        self.place = self.widen_packet_id(id);
        let place = self.place;
        self.records.retain(|record| record.place != place && is_near(record.place, place));
    }

    /// Advances the newest packet id to `id`, which the broker has just used. Returns false, and changes
    /// nothing, if `id` is not ahead of the newest.
    pub(super) fn pass(&mut self, id: u16) -> bool {
        let step = id.wrapping_sub(low(self.place));
        if step == 0 || step > BEHIND_MAX {
            return false;
        }
        self.place = self.place.wrapping_add(u32::from(step));
        let place = self.place;
        while self.records.pop_front_if(|record| !is_near(record.place, place)).is_some() {}
        true
    }

    /// Remembers a finished record whose entry is in the store.
    pub(super) fn push(&mut self, id: u16, content: ContentFingerprint) {
        if self.is_counting {
            let record = self.record_of(id, content);
            self.records.push_back(record);
            self.loose.push_back(record);
        }
    }

    /// Returns whether a record with this content was finished under this id.
    pub(super) fn holds(&self, id: u16, content: ContentFingerprint) -> bool {
        let FinishedRecord { place, hash, message_id } = self.record_of(id, content);
        self.records
            .iter()
            .any(|it| it.place == place && it.hash == hash && it.message_id.may_equal(message_id))
    }

    /// Returns whether one of the `newest` records that were finished, under any id, has this hash.
    pub(super) fn holds_among(&self, newest: usize, hash: u64) -> bool {
        self.records.iter().rev().take(newest).any(|record| record.hash == upper_half(hash))
    }

    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// Returns whether the broker has so far assigned its packet ids in sequence.
    pub(super) fn is_counting(&self) -> bool {
        self.is_counting
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Deletes obsolete stored entries at the end of an epoch. Once `done` lists enough finished entries,
    /// merges them into one page, and returns the page with the entry number under which to store it.
    pub(super) fn cut(
        &mut self,
        done: &mut Vec<u64>,
        mut delete: impl FnMut(u64),
    ) -> Option<(u64, AcceptedValue)> {
        let place = self.place;
        let is_counting = self.is_counting;
        while let Some((number, _)) =
            self.pages.pop_front_if(|(_, last)| !is_counting || is_old(*last, place))
        {
            delete(number);
        }
        if !is_counting {
            done.drain(..).for_each(delete);
            return None;
        }
        if done.len() < PAGE_RECORDS.get() {
            return None;
        }
        // The page is stored under the highest of the merged entry numbers, because recovery reads the newest
        // packet id from the last stored entry.
        let records = self.loose.drain(..done.len());
        let mut entries: Vec<(u64, FinishedRecord)> = done.drain(..).zip(records).collect();
        entries.sort_unstable_by_key(|(number, _)| *number);
        let message_ids: Vec<MessageIdHash> = entries.iter().map(|(_, record)| record.message_id).collect();
        let (number, last) = entries.pop()?;
        let mut earlier = Vec::with_capacity(entries.len() * RECORD_BYTES);
        for (number, record) in entries {
            earlier.extend_from_slice(&low(record.place).to_be_bytes());
            earlier.extend_from_slice(&record.hash.to_be_bytes());
            delete(number);
        }
        self.pages.push_back((number, last.place));
        Some((number, AcceptedValue::new(low(last.place), u64::from(last.hash) << 32, earlier, &message_ids)))
    }

    /// Forgets everything after the broker has lost the session. Returns the numbers of the stored pages.
    pub(super) fn start_over(&mut self) -> impl Iterator<Item = u64> + use<> {
        std::mem::take(self).pages.into_iter().map(|(number, _)| number)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.records.len() + self.loose.len()) * size_of::<FinishedRecord>()
    }

    fn record_of(
        &self,
        id: u16,
        ContentFingerprint { hash, message_id }: ContentFingerprint,
    ) -> FinishedRecord {
        FinishedRecord { place: self.widen_packet_id(id), hash: upper_half(hash), message_id }
    }

    /// Extends a packet id to 32 bits: returns the latest value that ends in `id` and is not ahead of the
    /// newest.
    fn widen_packet_id(&self, id: u16) -> u32 {
        self.place.wrapping_sub(u32::from(low(self.place).wrapping_sub(id)))
    }
}

/// Returns whether the 32-bit packet id `place` is at most 32,767 behind `newest`, and so is still
/// remembered.
fn is_near(place: u32, newest: u32) -> bool {
    newest.wrapping_sub(place) <= u32::from(BEHIND_MAX)
}

/// Returns whether the 32-bit packet id `place` is too far behind `newest` to be remembered. An id that is
/// ahead of `newest`, as after a broker's rollback, is not old: other records in its stored page are still
/// needed.
fn is_old(place: u32, newest: u32) -> bool {
    newest.wrapping_sub(place).cast_signed() > i32::from(BEHIND_MAX.cast_signed())
}

fn low(place: u32) -> u16 {
    u16::try_from(place & 0xFFFF).unwrap_or(0)
}

/// How far a remembered packet id may be behind the newest: half of all ids. An id further behind cannot be
/// distinguished from one that is ahead.
const BEHIND_MAX: u16 = 32_767;
/// The bytes of one finished record in a stored page: 2 for its packet id and 4 for its hash.
const RECORD_BYTES: usize = 6;
/// How many finished entries are merged into one stored page (chosen: 1.5 KB). Recovery reads at most this
/// many unmerged entries.
const PAGE_RECORDS: Limit<usize> = Limit { real: 256, tiny: 8 };

#[cfg(test)]
mod tests {
    use super::*;

    /// Records 1 to `count`, each with its id for a hash.
    fn counted(count: u16) -> FinishedRecords {
        let mut finished = FinishedRecords::default();
        for id in 1..=count {
            finished.give(id, id == 1);
            finished.push(id, hash(id));
        }
        finished
    }

    fn hash(id: u16) -> ContentFingerprint {
        ContentFingerprint { hash: u64::from(id) << 40, message_id: MessageIdHash(id.into()) }
    }

    fn held(finished: &FinishedRecords) -> Vec<u16> {
        let near = finished.records.iter().filter(|record| is_near(record.place, finished.place));
        let mut ids: Vec<u16> = near.map(|record| low(record.place)).collect();
        ids.sort_unstable();
        assert!(ids.iter().step_by(1000).all(|id| finished.holds(*id, hash(*id))));
        ids
    }

    #[test]
    fn half_a_round_is_remembered() {
        let mut finished = counted(40_000);
        assert_eq!((held(&finished).len(), finished.holds(39_999, hash(0))), (32_768, false));
        finished.give(60_000, false);
        assert_eq!(held(&finished), Vec::from_iter(27_233..=40_000));
        // Ids used by other records also advance the count.
        assert!(finished.pass(20_000));
        assert_eq!(held(&finished).len(), 0);
    }

    #[test]
    fn a_broker_that_went_back_uses_its_ids_again() {
        let mut finished = counted(100);
        finished.give(60, true);
        assert_eq!(held(&finished), Vec::from_iter(1..60));
        finished.push(60, hash(60));
        finished.give(61, false);
        assert_eq!(held(&finished), Vec::from_iter(1..=60));
    }

    #[test]
    fn a_broker_that_does_not_count_is_not_remembered() {
        let mut finished = counted(3);
        finished.give(1, false);
        finished.push(1, hash(1));
        assert_eq!((held(&finished).len(), finished.memory_bytes()), (0, 0));
    }

    #[test]
    fn the_store_keeps_what_is_remembered_of_a_broker_that_went_back() {
        let mut finished = counted(20);
        let mut done = (0..20).collect();
        let mut stored = Vec::new();
        stored.extend(finished.cut(&mut done, |_| {}));
        finished.give(15, true);
        assert!(finished.cut(&mut done, |number| unreachable!("{number} is needed")).is_none());
        let mut again = FinishedRecords::new(15);
        for (number, value) in &stored {
            again.recover(*number, value);
        }
        again.give(16, true);
        assert_eq!((held(&again), held(&finished)), (Vec::from_iter(1..=15), Vec::from_iter(1..15)));
        assert!(again.cut(&mut done, |number| unreachable!("{number} is needed")).is_none());
    }

    #[test]
    fn the_store_keeps_few_entries_and_all_that_is_remembered() {
        let mut finished = FinishedRecords::default();
        let mut stored = std::collections::BTreeMap::new();
        let mut waiting = Vec::new();
        let mut done = Vec::new();
        for number in 0..=70_000_u32 {
            // Cycle through ids 1 to 65,535.
            let id = u16::try_from(1 + number % 65_535).unwrap();
            stored.insert(
                u64::from(number),
                AcceptedValue::new(id, hash(id).hash, Vec::new(), &[hash(id).message_id]),
            );
            finished.give(id, false);
            waiting.push((number, id));
            if number % 5 != 0 {
                continue;
            }
            // The records finish out of order.
            for (number, id) in waiting.drain(..).rev() {
                finished.push(id, hash(id));
                done.push(u64::from(number));
            }
            let mut deleted = Vec::new();
            let page = finished.cut(&mut done, |number| deleted.push(number));
            for number in deleted {
                assert!(stored.remove(&number).is_some());
            }
            stored.extend(page);
        }
        assert!(stored.len() <= 32_768 / PAGE_RECORDS.get() + 2 * PAGE_RECORDS.get(), "{}", stored.len());
        let newest = stored.last_key_value().unwrap().1.packet_id;
        let mut again = FinishedRecords::new(newest);
        for (number, value) in &stored {
            again.recover(*number, value);
        }
        assert_eq!(held(&again), held(&finished));
        assert!(held(&again).len() >= 32_766);
    }
}
