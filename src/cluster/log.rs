//! The log in memory: all entries not yet compacted into the database, a bounded amount of compacted ones for
//! lagging members, and the members at each entry.

use std::collections::VecDeque;

use fogfun_store::{ANY_END, ReplicatedEntry};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::members::Members;

/// An index in the log and the term of its entry. Terms compare first, so the log with the greater last
/// position is the more up to date.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, Encode, Decode,
)]
pub struct EntryPosition {
    #[n(0)]
    pub term: u64,
    #[n(1)]
    pub index: u64,
}

impl EntryPosition {
    /// Stands for the unknown last position of a log that was lost completely. It compares greater than every
    /// real position.
    pub const ANY: Self = Self { term: ANY_END.0, index: ANY_END.1 };
}

/// The compacted prefix of the log: all entries up to `position` have been applied to the database (the
/// base).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoldedPrefix {
    pub position: EntryPosition,
    /// The members at `position`. Empty if the board has never been a member.
    pub members: Members,
}

#[derive(Clone, Debug)]
pub(super) struct RaftLog {
    /// The entry that precedes the first one in `entries`.
    before: EntryPosition,
    entries: VecDeque<CachedEntry>,
    /// The members at `before`, with the index of the entry that set them.
    members_before: (u64, Members),
    /// Membership changes after `before`, ascending.
    changes: Vec<(u64, Members)>,
    /// Indexes of the checkpoint entries, at which boards compare their databases, after `before`, ascending.
    checkpoints: Vec<u64>,
}

#[derive(Clone, Debug)]
struct CachedEntry {
    entry: ReplicatedEntry,
    /// Cumulative size of all entries up to and including this one.
    bytes: u64,
}

impl RaftLog {
    pub(super) fn new(folded: FoldedPrefix, entries: Vec<ReplicatedEntry>) -> Self {
        let mut log = Self {
            before: folded.position,
            entries: VecDeque::new(),
            members_before: (folded.position.index, folded.members),
            changes: Vec::new(),
            checkpoints: Vec::new(),
        };
        for entry in entries {
            log.push(entry);
        }
        log
    }

    pub(super) fn before(&self) -> EntryPosition {
        self.before
    }

    pub(super) fn last(&self) -> EntryPosition {
        let last = self.before.index + self.entries.len() as u64;
        self.entries
            .back()
            .map_or(self.before, |cached| EntryPosition { term: cached.entry.term, index: last })
    }

    /// `None` if the entry is not in memory.
    pub(super) fn position(&self, index: u64) -> Option<EntryPosition> {
        if index == self.before.index {
            return Some(self.before);
        }
        self.cached(index).map(|cached| EntryPosition { term: cached.entry.term, index })
    }

    /// The latest members in the log, committed or not.
    pub(super) fn members(&self) -> &Members {
        &self.changes.last().unwrap_or(&self.members_before).1
    }

    /// The index of the entry that set the current members, or a later index if that entry is no longer
    /// known.
    pub(super) fn members_index(&self) -> u64 {
        self.changes.last().unwrap_or(&self.members_before).0
    }

    /// Whether a recovery or restore started the current branch within this log, and no entry with
    /// application data (a frame) has been appended since.
    pub(super) fn is_new_branch(&self) -> bool {
        let branch = self.members().branch();
        let begins = self.changes.iter().find(|(_, members)| members.branch() == branch);
        let has_frame = |index| {
            self.entries.range(self.place(index)..).any(|cached| cached.entry.kind == ReplicatedEntry::FRAME)
        };
        branch != self.members_before.1.branch() && begins.is_some_and(|(index, _)| !has_frame(*index))
    }

    /// The index of the first checkpoint entry after `index`.
    pub(super) fn checkpoint_after(&self, index: u64) -> Option<u64> {
        self.checkpoints.get(self.checkpoints.partition_point(|checkpoint| *checkpoint <= index)).copied()
    }

    pub(super) fn push(&mut self, entry: ReplicatedEntry) {
        assert!(self.last().term <= entry.term, "terms ascend in a log");
        let bytes = self.bytes_up_to(self.last().index) + entry.payload.len() as u64 + ENTRY_BYTES;
        let index = self.last().index + 1;
        if entry.kind == ReplicatedEntry::MEMBERS {
            let Some(members) = Members::decode(&entry.payload) else {
                unreachable!("entry {index} has a member list that a newer version wrote: upgrade this board")
            };
            self.changes.push((index, members));
        }
        self.checkpoints.extend((entry.kind == ReplicatedEntry::CHECKPOINT).then_some(index));
        self.entries.push_back(CachedEntry { entry, bytes });
    }

    /// Truncates the log from this index on.
    pub(super) fn cut(&mut self, from: u64) {
        assert!(from > self.before.index, "folded entries are never truncated");
        self.entries.truncate(self.place(from));
        self.changes.retain(|(index, _)| *index < from);
        self.checkpoints.retain(|index| *index < from);
    }

    /// Returns entries from this index on, up to `bytes_max` but at least one.
    pub(super) fn from(&self, index: u64, bytes_max: u64) -> Vec<ReplicatedEntry> {
        let bytes_max = self.bytes_up_to(index - 1) + bytes_max;
        let rest = self.entries.range(self.place(index).min(self.entries.len())..).enumerate();
        rest.take_while(|(at, cached)| *at == 0 || cached.bytes <= bytes_max)
            .map(|(_, cached)| cached.entry.clone())
            .collect()
    }

    /// The size of the entries in memory after `index`, up to and including `last`.
    pub(super) fn bytes_between(&self, index: u64, last: u64) -> u64 {
        self.bytes_up_to(last).saturating_sub(self.bytes_up_to(index))
    }

    /// The lowest index that has at most `bytes` of entries between itself and `last`.
    pub(super) fn first_within(&self, bytes: u64, last: u64) -> u64 {
        let forgotten = self.bytes_up_to(last).saturating_sub(bytes);
        if forgotten <= self.bytes_up_to(self.before.index) {
            return self.before.index;
        }
        self.before.index + 1 + self.entries.partition_point(|cached| cached.bytes < forgotten) as u64
    }

    /// Drops the entries up to `up_to` from memory. They must already have been folded into the database.
    pub(super) fn forget(&mut self, up_to: u64) {
        let Some(before) = self.position(up_to) else { return };
        self.entries.drain(..self.place(up_to + 1));
        self.before = before;
        self.checkpoints.retain(|index| *index > up_to);
        let passed = self.changes.iter().take_while(|(index, _)| *index <= up_to).count();
        if let Some(members) = self.changes.drain(..passed).next_back() {
            self.members_before = members;
        }
    }

    fn cached(&self, index: u64) -> Option<&CachedEntry> {
        self.entries.get(usize::try_from(index.checked_sub(self.before.index + 1)?).ok()?)
    }

    fn place(&self, index: u64) -> usize {
        usize::try_from(index.saturating_sub(self.before.index + 1)).unwrap_or(usize::MAX)
    }

    fn bytes_up_to(&self, index: u64) -> u64 {
        let forgotten = self
            .entries
            .front()
            .map_or(0, |cached| cached.bytes - ENTRY_BYTES - cached.entry.payload.len() as u64);
        self.cached(index).map_or(forgotten, |cached| cached.bytes)
    }
}

/// Approximate overhead of an entry besides its payload, in memory and in a log file.
const ENTRY_BYTES: u64 = 40;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::BoardId;

    #[test]
    fn a_branch_is_new_until_its_first_frame() {
        let entry = |kind, payload: Vec<u8>| ReplicatedEntry { term: 1, kind, payload: payload.into() };
        let first = Members::new([1, 2, 3].map(BoardId));
        let recovered = first.recovered(BoardId(1), 1, 0, 7);
        let mut log = RaftLog::new(
            FoldedPrefix { members: first, ..FoldedPrefix::default() },
            vec![entry(ReplicatedEntry::FRAME, Vec::new())],
        );
        assert!(!log.is_new_branch());
        log.push(entry(ReplicatedEntry::MEMBERS, recovered.encode()));
        log.push(entry(
            ReplicatedEntry::MEMBERS,
            Members { learners: [BoardId(4)].into(), ..recovered }.encode(),
        ));
        assert!(log.is_new_branch());
        log.push(entry(ReplicatedEntry::FRAME, Vec::new()));
        assert!(!log.is_new_branch());
    }

    #[test]
    fn raising_the_generation_starts_no_new_branch() {
        let first = Members::new([1, 2, 3].map(BoardId));
        let mut log =
            RaftLog::new(FoldedPrefix { members: first.clone(), ..FoldedPrefix::default() }, Vec::new());
        log.push(ReplicatedEntry {
            term: 1,
            kind: ReplicatedEntry::MEMBERS,
            payload: first.raised_above(7 << 32).encode().into(),
        });
        assert!(!log.is_new_branch());
    }
}
