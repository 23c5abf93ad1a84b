//! Tracks how much of the replicated log each disk holds, from the disks and not from what Raft reports.

use std::collections::BTreeMap;

use fogfun_cluster::checkpoint::CheckpointHash;
use fogfun_cluster::{BoardId, EntryPosition, Members};
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_store::{BaseWriter, Store};

use super::Simulation;
use super::event::BoardIndex;
use super::members::ClusterMachines;

/// The entries that are durable on a board's disk.
#[derive(Default)]
pub(super) struct DurableLog {
    /// The last entry that is folded into the base.
    folded: u64,
    /// The terms of the entries after `folded`. Index and term identify an entry.
    terms: Vec<u64>,
}

impl DurableLog {
    pub(super) fn new(store: &Store<SimDisk, SimBase>) -> Self {
        let log = store.shared_log();
        Self { folded: log.position.entry, terms: log.entries.iter().map(|entry| entry.term).collect() }
    }

    /// The index of the last entry.
    pub(super) fn last(&self) -> u64 {
        self.folded + self.terms.len() as u64
    }

    pub(super) fn has(&self, index: u64, term: u64) -> bool {
        let Some(behind) = index.checked_sub(self.folded + 1) else { return true };
        usize::try_from(behind).is_ok_and(|at| self.terms.get(at) == Some(&term))
    }
}

/// The first digest reported for each checkpoint, and the board that reported it. The key includes the
/// branch, because two branches use the same terms and indexes for different entries.
#[derive(Default)]
pub(super) struct CheckpointDigests(BTreeMap<(u64, EntryPosition), (u64, BoardIndex)>);

impl CheckpointDigests {
    /// Returns the first report for this checkpoint, which may be this one.
    fn first(&mut self, members: &Members, report: CheckpointHash, board: BoardIndex) -> (u64, BoardIndex) {
        *self.0.entry((members.branch(), report.position)).or_insert((report.digest, board))
    }
}

impl Simulation {
    /// Rereads a board's log after a write, and updates what the leaders may send.
    pub(super) fn note_copy(&mut self, of: BoardIndex) {
        let Some(store) = &self.boards[of.0].store else { return };
        self.boards[of.0].copy = DurableLog::new(store);
        self.all_boards().for_each(|leader| self.cover(leader));
    }

    /// Marks a leader's entries as committed in its `DurabilityChecker`, as far as a majority has them on
    /// disk.
    pub(super) fn cover(&mut self, leader: BoardIndex) {
        while self.boards[leader.0].watch.waiting() > 0
            && let Some(ClusterMachines { machine, lead: Some((term, covered)), .. }) =
                &self.boards[leader.0].member
            && let Some(member) = machine.membership().member()
            && self.is_on_majority(member.members(), covered + 1, *term)
        {
            let board = &mut self.boards[leader.0];
            board.watch.cover(1);
            let lead = board.member.as_mut().and_then(|member| member.lead.as_mut());
            if let Some((_, covered)) = lead {
                *covered += 1;
            }
        }
    }

    /// Checks that all undamaged boards have the same digest at each checkpoint.
    pub(super) fn compare(&mut self, index: BoardIndex) {
        let board = &mut self.boards[index.0];
        if board.base.is_worn() {
            return;
        }
        let Some(cluster_machines) = board.member.as_mut() else { return };
        let Some(reported) = cluster_machines.checkpoint() else { return };
        if cluster_machines.compared == Some(reported) {
            return;
        }
        cluster_machines.compared = Some(reported);
        // The base ends at the checkpoint, so its position has the members that wrote that entry. The log may
        // already continue in another branch.
        let position = board.base.position().ok().flatten();
        let members = position.and_then(|position| Members::decode(&position.members)).unwrap_or_default();
        let (digest, first) = self.digests.first(&members, reported, index);
        self.counts.comparisons += u64::from(first != index);
        if digest != reported.digest {
            let EntryPosition { index: entry, .. } = reported.position;
            let text =
                format!("boards {} and {} hold different things at checkpoint {entry}", first.0, index.0);
            board.watch.violation(text);
        }
    }

    fn is_on_majority(&self, members: &Members, index: u64, term: u64) -> bool {
        let copies = self.boards.iter().map(|board| (BoardId(board.identity), &board.copy));
        let copies = copies.chain(self.lost.iter().map(|(board, copy)| (*board, copy)));
        let having = copies.filter(|(board, copy)| members.voters.contains(board) && copy.has(index, term));
        having.count() >= members.majority()
    }

    /// Checks that all boards hold the same keys and values. Call it after the faults have stopped.
    pub fn check_copies(&mut self) -> Result<(), String> {
        if self.boards.len() == 1 {
            return Ok(());
        }
        let members = self.boards.iter().map(|board| board.member.as_ref()?.membership().status());
        let committed: Vec<u64> = members.map(|member| member.map_or(0, |member| member.committed)).collect();
        let last = committed.iter().copied().max().unwrap_or(0);
        let mut copies = committed.iter().zip(&self.boards);
        if let Some(behind) =
            copies.position(|(committed, board)| *committed < last || board.copy.last() < last)
        {
            return Err(format!("board {behind} has not all {last} entries"));
        }
        let states: Vec<_> = self.boards.iter().filter_map(|board| board.state_at(last)).collect();
        let different = states.windows(2).find_map(|pair| difference(&pair[0], &pair[1]));
        match different {
            Some(key) => Err(format!("boards differ at entry {last}, in key {}", key.escape_ascii())),
            None => Ok(()),
        }
    }
}

/// The first key that is not the same in both.
fn difference<'a>(
    one: &'a BTreeMap<Vec<u8>, Vec<u8>>,
    other: &'a BTreeMap<Vec<u8>, Vec<u8>>,
) -> Option<&'a [u8]> {
    let differs = |(key, value): &(&'a Vec<u8>, &Vec<u8>), of: &BTreeMap<_, _>| of.get(*key) != Some(*value);
    let first = one.iter().find(|entry| differs(entry, other));
    first.or_else(|| other.iter().find(|entry| differs(entry, one))).map(|(key, _)| key.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_are_compared_only_within_a_branch() {
        let report =
            |digest| CheckpointHash { position: EntryPosition { term: 5, index: 9 }, digest, runtime_ms: 0 };
        let majority = Members::new([1, 2, 3].map(BoardId));
        let alone = Members::founder(BoardId(1), 4, 1);
        let raised = majority.raised_above(alone.generation);
        let mut digests = CheckpointDigests::default();
        assert_eq!(digests.first(&alone, report(7), BoardIndex(0)), (7, BoardIndex(0)));
        assert_eq!(digests.first(&majority, report(8), BoardIndex(1)), (8, BoardIndex(1)));
        assert_eq!(digests.first(&raised, report(9), BoardIndex(2)), (8, BoardIndex(1)));
    }
}
