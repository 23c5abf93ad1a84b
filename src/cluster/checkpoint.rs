//! Checkpoints: verifies that all boards hold the same state.
//!
//! ```text
//!  leader:  … 204 │ 205 checkpoint │ 206 …          every 10 minutes in which something was committed
//!  boards:  each in turn ends a fold exactly at 205, and reports the digest of its base
//! ```
//! All boards apply the same entries, so their databases are equal unless a disk has corrupted one or FogFun
//! has a bug. A checkpoint is *whole* when a majority of the voters reports the same digest. There is no
//! coordinator: each board receives all reports by [gossip](super::peer_info) and evaluates them itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use minicbor::{Decode, Encode};

use super::log::EntryPosition;
use super::members::{BoardId, Members};

/// A hash of a board's database (its base) at one log entry. Boards compare these to detect divergence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CheckpointHash {
    #[n(0)]
    pub position: EntryPosition,
    /// A hash of all keys and values in the board's database.
    #[n(1)]
    pub digest: u64,
    /// The runtime time at which the digest was taken.
    #[n(2)]
    pub runtime_ms: u64,
}

/// The checkpoints that each board has reported recently.
#[derive(Default)]
pub struct ReportedCheckpoints {
    reports: BTreeMap<BoardId, VecDeque<CheckpointHash>>,
}

/// The latest checkpoint at which a majority reported the same digest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MajorityDigest {
    pub checkpoint: CheckpointHash,
    pub same: BTreeSet<BoardId>,
    /// Voters that reported a different digest. A voter that has not reported yet is in neither set.
    pub other: BTreeSet<BoardId>,
}

impl ReportedCheckpoints {
    /// Records the checkpoint that `board` gossips. `None` deletes the board's earlier reports, for example
    /// because its database was replaced by a copy.
    pub fn note(&mut self, board: BoardId, checkpoint: Option<CheckpointHash>) {
        let Some(checkpoint) = checkpoint else {
            self.reports.remove(&board);
            return;
        };
        let reports = self.reports.entry(board).or_default();
        reports.retain(|before| before.position != checkpoint.position);
        reports.push_back(checkpoint);
        while reports.len() > REPORTS_MAX {
            reports.pop_front();
        }
    }

    pub fn retain(&mut self, is_known: impl Fn(BoardId) -> bool) {
        self.reports.retain(|board, _| is_known(*board));
    }

    /// The latest checkpoint at which a majority of the voters reported the same digest. `None` if there is
    /// none, or if the cluster has a single voter.
    pub fn whole(&self, members: &Members) -> Option<MajorityDigest> {
        if members.majority() < 2 {
            return None;
        }
        self.positions().into_iter().rev().find_map(|position| {
            let reports = self.at(position, members);
            let agreed = reports.values().find(|one| {
                reports.values().filter(|other| other.digest == one.digest).count() >= members.majority()
            })?;
            let (same, other): (BTreeSet<_>, BTreeSet<_>) = reports
                .keys()
                .partition(|board| reports.get(board).is_some_and(|of| of.digest == agreed.digest));
            Some(MajorityDigest { checkpoint: *agreed, same, other })
        })
    }

    /// If the digest of `own` differs from the majority's: the boards of that majority, whose database it may
    /// copy. If several boards differ, only the one with the lowest id gets `Some`; the next is repaired at a
    /// later checkpoint.
    pub fn repairs_from(&self, own: BoardId, members: &Members) -> Option<BTreeSet<BoardId>> {
        let MajorityDigest { same, other, .. } = self.whole(members)?;
        (other.first() == Some(&own)).then_some(same)
    }

    /// The boards that report conflicting digests, with no majority for any, at a checkpoint after the last
    /// agreed one. Empty until all connected voters have reported that checkpoint.
    pub fn disputed(&self, members: &Members, is_here: impl Fn(BoardId) -> bool) -> BTreeSet<BoardId> {
        let whole = self.whole(members).map_or(EntryPosition::default(), |whole| whole.checkpoint.position);
        let later = self.positions().into_iter().rev().take_while(|position| whole < *position);
        let different = later.map(|position| self.at(position, members)).find(|reports| {
            let digests: BTreeSet<u64> = reports.values().map(|of| of.digest).collect();
            let is_missing = |board: &BoardId| is_here(*board) && !reports.contains_key(board);
            digests.len() > 1 && !members.voters.iter().any(is_missing)
        });
        different.into_iter().flat_map(BTreeMap::into_keys).collect()
    }

    fn positions(&self) -> BTreeSet<EntryPosition> {
        self.reports.values().flatten().map(|checkpoint| checkpoint.position).collect()
    }

    /// The digest that each voter has reported for the checkpoint at `position`.
    fn at(&self, position: EntryPosition, members: &Members) -> BTreeMap<BoardId, CheckpointHash> {
        let of = |board: &BoardId| {
            let reports =
                self.reports.get(board)?.iter().find(|checkpoint| checkpoint.position == position)?;
            Some((*board, *reports))
        };
        members.voters.iter().filter_map(of).collect()
    }
}

/// Reports kept per board: the latest, the previous one (other boards may lag), and the one made at startup.
const REPORTS_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: [BoardId; 3] = [BoardId(1), BoardId(2), BoardId(3)];

    fn reports(digests: &[(u64, u64, u64)]) -> ReportedCheckpoints {
        let mut checkpoints = ReportedCheckpoints::default();
        for (board, index, digest) in digests.iter().copied() {
            let position = EntryPosition { term: 1, index };
            checkpoints.note(BoardId(board), Some(CheckpointHash { position, digest, runtime_ms: index }));
        }
        checkpoints
    }

    /// Returns the index, the boards that agree, and the boards that differ.
    fn whole(checkpoints: &ReportedCheckpoints) -> Option<(u64, Vec<u64>, Vec<u64>)> {
        let boards = |boards: BTreeSet<BoardId>| boards.into_iter().map(|board| board.0).collect();
        let whole = checkpoints.whole(&Members::new(MEMBERS))?;
        Some((whole.checkpoint.position.index, boards(whole.same), boards(whole.other)))
    }

    #[test]
    fn a_checkpoint_is_whole_when_a_majority_says_the_same() {
        assert_eq!(whole(&reports(&[(1, 5, 7)])), None);
        assert_eq!(whole(&reports(&[(1, 5, 7), (3, 5, 7)])), Some((5, vec![1, 3], vec![])));
        assert_eq!(whole(&reports(&[(1, 5, 7), (3, 5, 7), (2, 5, 8)])), Some((5, vec![1, 3], vec![2])));
        assert_eq!(whole(&reports(&[(1, 5, 7), (9, 5, 7), (2, 5, 8)])), None, "foreign peers do not count");
        // While boards fold in turn, the previous checkpoint remains the whole one.
        let slow = reports(&[(1, 5, 7), (2, 5, 7), (3, 5, 7), (1, 9, 8)]);
        assert_eq!(whole(&slow), Some((5, vec![1, 2, 3], vec![])));
    }

    #[test]
    fn a_dispute_is_shown_once_all_connected_voters_have_reported() {
        let disputed = |digests: &[(u64, u64, u64)], here: &[u64]| {
            reports(digests).disputed(&Members::new(MEMBERS), |board| here.contains(&board.0)).len()
        };
        assert_eq!(disputed(&[(1, 5, 7), (2, 5, 8)], &[1, 2, 3]), 0, "the third will say who is right");
        assert_eq!(disputed(&[(1, 5, 7), (2, 5, 8)], &[1, 2]), 2);
        assert_eq!(disputed(&[(1, 5, 7), (2, 5, 8), (3, 5, 9)], &[1, 2, 3]), 3);
        assert_eq!(disputed(&[(1, 5, 7), (2, 5, 8), (1, 9, 7), (2, 9, 7)], &[1, 2]), 0, "they agree again");
    }

    #[test]
    fn boards_that_differ_never_all_get_copies() {
        const NONE: [u64; 0] = [];
        let repairing = |digests: &[(u64, u64, u64)], members: u64| {
            let members = Members::new((1..=members).map(BoardId));
            let repairs = |board: &BoardId| reports(digests).repairs_from(*board, &members).is_some();
            members.voters.iter().filter(|board| repairs(board)).map(|board| board.0).collect::<Vec<_>>()
        };
        assert_eq!(repairing(&[(1, 5, 7), (2, 5, 8)], 3), NONE, "no majority decides");
        assert_eq!(repairing(&[(1, 5, 7), (2, 5, 8)], 2), NONE);
        assert_eq!(repairing(&[(1, 5, 7), (2, 5, 8), (3, 5, 9)], 3), NONE);
        assert_eq!(repairing(&[(1, 5, 7), (2, 5, 8), (3, 5, 8)], 3), [1]);
        assert_eq!(
            repairing(&[(1, 5, 7), (2, 5, 8), (3, 5, 8), (4, 5, 8), (5, 5, 9)], 5),
            [1],
            "one at a time"
        );
    }

    #[test]
    fn a_repaired_board_withdraws_its_reports() {
        let mut repaired = reports(&[(1, 5, 7), (2, 5, 7), (3, 5, 8)]);
        repaired.note(BoardId(3), None);
        assert_eq!(whole(&repaired), Some((5, vec![1, 2], vec![])));
    }
}
