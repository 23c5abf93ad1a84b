//! A model of the disk: the Raft state that survives a crash.

use super::*;

#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) term_and_vote: TermAndVote,
    pub(super) folded: FoldedPrefix,
    /// A checksum of all folded entries.
    pub(super) sum: u64,
    pub(super) entries: Vec<ReplicatedEntry>,
}

impl Disk {
    pub(super) fn last(&self) -> u64 {
        self.folded.position.index + self.entries.len() as u64
    }

    pub(super) fn has(&self, index: u64, entry: &ReplicatedEntry) -> bool {
        match index.checked_sub(self.folded.position.index + 1) {
            Some(place) => self.entries.get(at(place)) == Some(entry),
            None => true,
        }
    }

    pub(super) fn write(&mut self, write: &LogWrite) {
        self.term_and_vote = write.term_and_vote.unwrap_or(self.term_and_vote);
        if !write.entries.is_empty() {
            assert!(write.follows <= self.last(), "a log has no gap");
            self.entries.truncate(at(write.follows - self.folded.position.index));
            self.entries.extend(write.entries.iter().cloned());
        }
    }

    pub(super) fn fold(&mut self, up_to: u64) {
        for entry in self.entries.drain(..at(up_to - self.folded.position.index)) {
            self.sum = add(self.sum, &entry);
            self.folded.position = EntryPosition { term: entry.term, index: self.folded.position.index + 1 };
            if entry.kind == ReplicatedEntry::MEMBERS {
                self.folded.members = Members::decode(&entry.payload).unwrap();
            }
        }
    }
}

pub(super) fn add(sum: u64, entry: &ReplicatedEntry) -> u64 {
    let words =
        entry.payload.chunks(8).map(|word| word.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)));
    words.fold(sum ^ entry.term, |sum, word| (sum ^ word).wrapping_mul(0x0100_0000_01B3).rotate_left(9))
}

/// Converts a count or an offset to `usize`.
pub(super) fn at(number: u64) -> usize {
    number.try_into().unwrap()
}
