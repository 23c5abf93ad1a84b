//! Decides when a damaged board copies the database (the base) of another board, and of which one.
//!
//! A board is damaged if its store has found damage, or if it differs from a majority at a
//! [checkpoint](super::checkpoint). It gossips that as an [obstacle](super::fitness), so it hands over if it
//! leads. As a follower it copies the base of a sound board.
//!
//! Invariants:
//! - The board that is copied from is connected, and knows of no damage. If that changes, the copy restarts
//!   from another board.
//! - The source has compacted its log at least as far as this board, whose log reaches back no further.
//!   Undamaged boards compact theirs to make that true, because an idle cluster would never do so.
//! - An undamaged board that is too far behind a damaged leader copies an undamaged board's database too.
//! - Repairs never cease, but the pause between them doubles: a failing disk must not keep the others busy.
//!
//! Left to other modules: finding damage, gossip, and the copy itself.

use std::collections::BTreeSet;

use fogfun_core::admin::FaultKind;
use fogfun_core::backoff::Backoff;

use super::fitness::{has, obstacles_of};
use super::members::{BoardId, Members};
use super::peer_info::GossipTable;

/// Decides when this board copies another board's database, and which board's. Each process has one.
pub struct RepairPolicy {
    history: RepairHistory,
    /// The board whose database this one is copying to repair its own.
    from: Option<BoardId>,
    /// The board whose database this one is copying because its own log is too far behind.
    catches_up_from: Option<BoardId>,
}

/// The repairs that this board has had.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RepairHistory {
    /// The Unix time of the last repair; 0 if there was none.
    pub at_ms: u64,
    /// The number of consecutive repairs, each within `REMEMBERED_MS` of the previous one.
    pub in_a_row: u32,
}

/// This board's view of the cluster after a round of gossip.
pub struct RepairView<'a> {
    pub own: BoardId,
    pub leader: Option<BoardId>,
    pub members: &'a Members,
    pub table: &'a GossipTable,
    pub wall_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairOutput {
    /// Repair this board by copying the database of `from`. `is_again`: this board's disk has needed a repair
    /// before.
    Copy { from: BoardId, is_again: bool },
    /// This board is too far behind, and the board that Raft wants to copy from is damaged. Copy the database
    /// of `from` instead.
    CatchUp { from: BoardId },
    /// Apply all committed entries to this board's database, so that it is recent enough for a damaged board
    /// to copy.
    Fold,
}

impl RepairPolicy {
    pub fn new(history: RepairHistory) -> Self {
        Self { history, from: None, catches_up_from: None }
    }

    /// Records that this board is too far behind, and that Raft has asked to copy the database of `leader`.
    /// Pass `None` after a change of the leader.
    pub fn handle_behind(&mut self, leader: Option<BoardId>) {
        self.catches_up_from = leader;
    }

    /// Whether this board must copy another board's database, because it is too far behind the leader.
    pub fn is_behind(&self) -> bool {
        self.catches_up_from.is_some()
    }

    /// Decides whether this board starts a copy of another's database, or compacts its log so that a damaged
    /// board can copy from it. Call it after each round of gossip.
    pub fn handle_turn(&mut self, view: &RepairView<'_>) -> Option<RepairOutput> {
        if !view.is_damaged(view.own) {
            if let Some(damaged) = self.catches_up_from.filter(|board| view.is_damaged(*board))
                && let Some(from) =
                    view.sources().into_iter().find(|it| view.folded(damaged) <= view.folded(*it))
            {
                self.catches_up_from = Some(from);
                return Some(RepairOutput::CatchUp { from });
            }
            let is_ahead = |board| view.is_damaged(board) && view.folded(view.own) < view.folded(board);
            // Compact the log if a damaged board has compacted further than this one, since that board could
            // not use this board's database. Check all connected boards, not only voters: one whose database
            // does not open connects under a random id.
            return view.heard().any(is_ahead).then_some(RepairOutput::Fold);
        }
        let sources = view.sources();
        let is_copying = self.from.is_some_and(|from| sources.contains(&from));
        if is_copying || view.leader == Some(view.own) || self.history.is_pausing(view.wall_ms) {
            return None;
        }
        let usable = sources.into_iter().filter(|board| view.folded(view.own) <= view.folded(*board));
        // Prefer a follower as the source, since the leader is busy.
        let from = usable.min_by_key(|board| Some(*board) == view.leader)?;
        self.from = Some(from);
        Some(RepairOutput::Copy { from, is_again: self.history.recent(view.wall_ms) > 0 })
    }

    /// Call this when the copy of a database is complete. If the copy was a repair, returns the repair
    /// history for the next process.
    pub fn handle_copied(&self, wall_ms: u64) -> Option<RepairHistory> {
        self.from.map(|_| RepairHistory {
            at_ms: wall_ms,
            in_a_row: self.history.recent(wall_ms).saturating_add(1),
        })
    }
}

/// Chooses where a board that cannot open its database copies one from: the undamaged one of the `members`
/// that has folded the most log entries.
pub fn source_for_lost_base(table: &GossipTable, members: &BTreeSet<BoardId>) -> Option<BoardId> {
    let sound = members.iter().copied().filter(|board| !may_be_damaged(table, *board));
    sound.max_by_key(|board| table.get(*board).map(|row| row.folded))
}

/// Whether `board` gossips that its data is damaged, or has gossiped nothing. A version that gossips no
/// obstacles reports damage as a `Degraded` fault.
fn may_be_damaged(table: &GossipTable, board: BoardId) -> bool {
    table.get(board).is_none_or(|row| match &row.obstacles {
        Some(obstacles) => has(obstacles, &FaultKind::Damaged),
        None => has(row.faults.as_deref().unwrap_or_default(), &FaultKind::Degraded),
    })
}

impl RepairHistory {
    fn recent(self, wall_ms: u64) -> u32 {
        if wall_ms.abs_diff(self.at_ms) < REMEMBERED_MS { self.in_a_row } else { 0 }
    }

    fn is_pausing(self, wall_ms: u64) -> bool {
        let pause_ms = PAUSES.nth(self.in_a_row).as_millis();
        self.in_a_row > 0 && wall_ms.abs_diff(self.at_ms) < pause_ms
    }
}

impl RepairView<'_> {
    /// The connected, undamaged voters whose database this board may copy to replace its own.
    fn sources(&self) -> BTreeSet<BoardId> {
        let whole = self.table.checkpoints().whole(self.members);
        let differs = |board| whole.as_ref().is_some_and(|whole| whole.other.contains(&board));
        let majority = self.table.checkpoints().repairs_from(self.own, self.members).unwrap_or_default();
        let is_trusted = |board| if differs(self.own) { majority.contains(&board) } else { !differs(board) };
        self.connected().filter(|board| is_trusted(*board) && !may_be_damaged(self.table, *board)).collect()
    }

    fn connected(&self) -> impl Iterator<Item = BoardId> {
        self.heard().filter(|board| self.members.voters.contains(board))
    }

    fn heard(&self) -> impl Iterator<Item = BoardId> {
        self.table.get(self.own).into_iter().flat_map(|own| &own.hears).copied()
    }

    fn is_damaged(&self, board: BoardId) -> bool {
        has(obstacles_of(self.table, board), &FaultKind::Damaged)
    }

    fn folded(&self, board: BoardId) -> u64 {
        self.table.get(board).map_or(0, |row| row.folded)
    }
}

/// The growing pauses between consecutive repairs of a board, up to 68 minutes. So a failing disk
/// does not keep the other boards busy with copies.
const PAUSES: Backoff = Backoff::millis(1_000, 4_096_000);
/// A board that needs another repair within this time has a bad disk.
const REMEMBERED_MS: u64 = 24 * 3_600_000;

#[cfg(test)]
mod tests {
    use embassy_time::Instant;

    use super::*;
    use crate::EntryPosition;
    use crate::checkpoint::CheckpointHash;
    use crate::peer_info::{BoardFault, PeerInfo};

    const WALL_MS: u64 = 1_700_000_000_000;

    fn sound(folded: u64) -> PeerInfo {
        PeerInfo { folded, obstacles: Some(Vec::new()), ..PeerInfo::default() }
    }

    fn damaged(folded: u64) -> PeerInfo {
        PeerInfo { obstacles: Some(vec![BoardFault::new(FaultKind::Damaged, "")]), ..sound(folded) }
    }

    /// A turn of board 1, with the rows of boards 1, 2 and 3.
    fn turn(
        repair: &mut RepairPolicy,
        leader: u64,
        rows: [PeerInfo; 3],
        wall_ms: u64,
    ) -> Option<RepairOutput> {
        let own = BoardId(1);
        let members = Members::new([1, 2, 3].map(BoardId));
        let mut table = GossipTable::new(Instant::MIN, own, 1, PeerInfo::default());
        for (board, row) in [2, 3].into_iter().zip(&rows[1..]) {
            let mut other = GossipTable::new(Instant::MIN, BoardId(board), 1, row.clone());
            other.handle_opened(own);
            table.handle_gossip(&other.poll_output().unwrap().1).unwrap();
        }
        let row = PeerInfo { hears: [2, 3].map(BoardId).into(), ..rows[0].clone() };
        table.handle_timeout(Instant::MIN, row, &members);
        let leader = Some(BoardId(leader));
        repair.handle_turn(&RepairView { own, leader, members: &members, table: &table, wall_ms })
    }

    fn first(leader: u64, rows: [PeerInfo; 3]) -> Option<RepairOutput> {
        turn(&mut RepairPolicy::new(RepairHistory::default()), leader, rows, WALL_MS)
    }

    fn copy(from: u64) -> RepairOutput {
        RepairOutput::Copy { from: BoardId(from), is_again: false }
    }

    #[test]
    fn a_damaged_follower_copies_a_sound_base_that_is_not_older() {
        assert_eq!(first(2, [damaged(5), sound(5), sound(5)]), Some(copy(3)));
        assert_eq!(first(2, [damaged(5), sound(5), sound(4)]), Some(copy(2)));
        assert_eq!(first(2, [damaged(5), sound(5), damaged(5)]), Some(copy(2)));
        let older = PeerInfo {
            obstacles: None,
            faults: Some(vec![BoardFault::new(FaultKind::Degraded, "")]),
            ..sound(5)
        };
        assert_eq!(first(2, [damaged(5), damaged(5), older]), None);
        assert_eq!(first(1, [damaged(5), sound(5), sound(5)]), None, "a leader hands over first");
    }

    #[test]
    fn a_sound_board_folds_until_a_damaged_one_can_use_its_base() {
        assert_eq!(first(2, [sound(4), sound(9), damaged(5)]), Some(RepairOutput::Fold));
        assert_eq!(first(2, [sound(5), sound(9), damaged(5)]), None);
    }

    #[test]
    fn a_board_behind_a_damaged_leader_copies_a_sound_base_that_is_not_older() {
        let mut repair = RepairPolicy::new(RepairHistory::default());
        repair.handle_behind(Some(BoardId(2)));
        let mut with = |third| turn(&mut repair, 2, [sound(1), damaged(5), sound(third)], WALL_MS);
        let fold = RepairOutput::Fold;
        let catch_up = RepairOutput::CatchUp { from: BoardId(3) };
        assert_eq!([with(4), with(5), with(5)], [Some(fold), Some(catch_up), Some(fold)]);
    }

    #[test]
    fn a_copy_begins_anew_only_if_its_source_turns_out_damaged() {
        let mut repair = RepairPolicy::new(RepairHistory::default());
        let mut with = |third| turn(&mut repair, 2, [damaged(5), sound(5), third], WALL_MS);
        assert_eq!([with(sound(5)), with(sound(6)), with(damaged(6))], [Some(copy(3)), None, Some(copy(2))]);
    }

    #[test]
    fn a_board_that_differs_from_the_majority_is_no_source() {
        let with = |digest, row| {
            let position = EntryPosition { term: 1, index: 5 };
            PeerInfo { checkpoint: Some(CheckpointHash { position, digest, runtime_ms: 0 }), ..row }
        };
        assert_eq!(first(2, [with(7, damaged(5)), with(7, sound(5)), with(8, sound(5))]), Some(copy(2)));
    }

    #[test]
    fn a_board_is_repaired_every_time_with_growing_pauses() {
        let mut history = RepairHistory::default();
        let mut seconds = Vec::new();
        for second in 0..40 {
            let mut repair = RepairPolicy::new(history);
            let wall_ms = WALL_MS + second * 1_000;
            if turn(&mut repair, 2, [damaged(5), sound(5), sound(5)], wall_ms).is_some() {
                history = repair.handle_copied(wall_ms).unwrap();
                seconds.push(second);
            }
        }
        assert_eq!(seconds, [0, 1, 3, 7, 15, 31]);
        assert_eq!(history.recent(WALL_MS + 2 * REMEMBERED_MS), 0);
    }
}
