//! The cluster's configuration: which boards replicate the log, and which of them vote.
//!
//! A board joins as a *learner*: it receives the log but does not count towards a majority. Then it becomes a
//! *voter*. One voter changes at a time, so the majorities before and after a change overlap. Adding a voter
//! can enlarge the majority, so it waits until the joining boards have nearly caught up.

use std::collections::BTreeSet;

use fogfun_core::state::value::to_cbor;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// Identifies a board by the random number of its data directory. Never 0.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode, Serialize, Deserialize,
)]
#[cbor(transparent)]
pub struct BoardId(#[n(0)] pub u64);

/// The payload of an entry of kind [`MEMBERS`](fogfun_store::ReplicatedEntry::MEMBERS), encoded as a CBOR
/// array.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Members {
    #[n(0)]
    pub voters: BTreeSet<BoardId>,
    #[n(1)]
    pub learners: BTreeSet<BoardId>,
    /// The cluster's id, fixed at its founding. Every leader uses it as its identity at the brokers.
    #[n(2)]
    pub cluster: u64,
    /// Decides between two diverged branches of a cluster's log: the greater generation wins. A branch starts
    /// when the operator [recovers one board](Self::recovered) or [restores a snapshot](Self::founder).
    /// Boards of different branches never replicate to each other.
    #[n(3)]
    pub generation: u64,
    /// The log index after which a recovery or restore started this branch.
    #[n(4)]
    pub behind: u64,
    /// The original generation (rank) of this branch of the log, if it has been [raised](Self::raised_above)
    /// since.
    #[n(5)]
    pub branch_began: Option<u64>,
}

/// How this board relates to the members that a peer reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MembershipRelation {
    /// This board and the peer are on the same branch of the log, and this board is a member.
    Same,
    /// The cluster has replaced or removed this board.
    Replaced,
    /// The cluster dropped this board while it was a learner. The board may ask to join again.
    Forgotten,
    /// The peer belongs to another cluster, or to a superseded branch of this one, and is ignored.
    Foreign,
    /// The peer's branch of this cluster has a greater generation, so it supersedes this board's branch.
    LeftBehind,
}

/// The leader's next step towards the wanted set of voters.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum MembershipChange {
    /// Append this configuration.
    To(Members),
    /// Wait until the boards that the next step needs have nearly caught up.
    Wait,
    /// The leader itself is being removed, so it hands over to one of the wanted voters.
    HandOver,
    Done,
}

impl Members {
    /// A configuration with these voters and no learners.
    pub fn new(voters: impl IntoIterator<Item = BoardId>) -> Self {
        Self { voters: voters.into_iter().collect(), ..Self::default() }
    }

    /// Makes a board that ran alone the first member. Its id becomes the cluster's, so it keeps its sessions
    /// at the brokers.
    ///
    /// The board's state may have been restored from a cluster's snapshot. So it starts a new branch after
    /// index `behind`, with the Unix time `at_seconds` as its generation, which supersedes any board that
    /// still has the old state.
    pub fn founder(board: BoardId, behind: u64, at_seconds: u32) -> Self {
        let generation = u64::from(at_seconds) << 32;
        Self { cluster: board.0, generation, behind, ..Self::new([board]) }
    }

    /// Starts a new branch after index `behind` with `board` as its only voter, because the other boards are
    /// lost for good. `at_seconds` is the Unix time. `random` breaks the tie between two boards that recover
    /// in the same second; the greater one wins.
    pub fn recovered(&self, board: BoardId, behind: u64, at_seconds: u32, random: u64) -> Self {
        let count = ((self.generation >> 32) + 1).max(at_seconds.into());
        let generation = (count << 32) | (random >> 32);
        Self { cluster: self.cluster, generation, behind, ..Self::new([board]) }
    }

    /// Returns these members with a generation above `generation`, so that their branch wins against the
    /// other one. Used if this branch still had a leader when the operator started the other.
    pub fn raised_above(&self, generation: u64) -> Self {
        let count = (generation >> 32) + 1;
        let generation = (count << 32) | (self.generation & u64::from(u32::MAX));
        Self { generation, branch_began: Some(self.branch()), ..self.clone() }
    }

    /// The id of this branch of the log: its original generation, which stays the same if the generation is
    /// raised.
    pub fn branch(&self) -> u64 {
        self.branch_began.unwrap_or(self.generation)
    }

    /// The Unix time at which the operator started this branch. `None` for a branch that empty boards
    /// founded, and once the generation has been raised.
    pub fn began_at_seconds(&self) -> Option<u64> {
        Some(self.generation >> 32).filter(|seconds| *seconds > 0 && self.branch_began.is_none())
    }

    /// Whether this branch of the log began with a [recovery](Self::recovered) and has a single voter.
    pub fn is_alone(&self) -> bool {
        self.voters.len() == 1 && self.branch() & u64::from(u32::MAX) != 0
    }

    /// A number that makes record ids differ between terms and between branches of the log. The term alone is
    /// not enough, because a recovered board may have entries that another leader has since replaced.
    pub fn ids(&self, term: u64) -> u64 {
        term << 32 | self.generation & u64::from(u32::MAX)
    }

    pub fn encode(&self) -> Vec<u8> {
        to_cbor(self)
    }

    /// Decodes the members. `None` if the bytes are malformed, or list more than twice [`MEMBERS_MAX`]
    /// boards.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let members: Self = minicbor::decode(bytes).ok()?;
        (members.voters.len() + members.learners.len() <= 2 * MEMBERS_MAX).then_some(members)
    }

    /// The number of voters that form a majority.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns the next set of voters: the current ones plus joining boards, at most `boards`. Boards join
    /// in pairs, since an even number tolerates no more failures than one fewer. A board that finds no room,
    /// or no partner, replaces a voter that is gone. `None` if no board can join.
    pub fn with_new(
        &self,
        boards: usize,
        joining: &BTreeSet<BoardId>,
        is_gone: impl Fn(BoardId) -> bool,
    ) -> Option<BTreeSet<BoardId>> {
        let mut wanted = self.voters.clone();
        if !self.can_grow(boards, joining) {
            let gone = wanted.iter().copied().find(|board| is_gone(*board))?;
            wanted.remove(&gone);
        }
        let new: Vec<BoardId> = joining.difference(&self.voters).copied().collect();
        let count = new.len().min(boards.saturating_sub(wanted.len()));
        let is_even = (wanted.len() + count).is_multiple_of(2);
        wanted.extend(new.into_iter().take(count.saturating_sub(usize::from(is_even))));
        (!wanted.is_subset(&self.voters)).then_some(wanted)
    }

    /// Whether enough boards are `joining`, and `boards` leaves room, to add voters without replacing an
    /// existing voter.
    pub fn can_grow(&self, boards: usize, joining: &BTreeSet<BoardId>) -> bool {
        let needed = if self.voters.len().is_multiple_of(2) { 1 } else { 2 };
        self.voters.len() < boards && joining.difference(&self.voters).count() >= needed
    }

    /// Like [`with_new`](Self::with_new), but raises `boards` to make room for connected learners. `is_here`
    /// says whether a board is connected, `is_gone` whether it has been away for long.
    pub fn with_joining(
        &self,
        boards: usize,
        joining: &BTreeSet<BoardId>,
        is_here: impl Fn(BoardId) -> bool,
        is_gone: impl Fn(BoardId) -> bool,
    ) -> Option<BTreeSet<BoardId>> {
        // Make room for connected learners, because the operator may have added them under an earlier leader.
        let learners = self.learners.iter().filter(|board| is_here(**board)).count();
        let all = self.voters.len() + learners;
        let boards = boards.max(all - usize::from(all.is_multiple_of(2)));
        self.with_new(boards, joining, is_gone)
    }

    /// Compares these members, from `board`'s own log, with the members that a peer reports.
    pub fn relation(&self, board: BoardId, others: &Self) -> MembershipRelation {
        // A board that is not in its own member list is still joining, and may have copied a database from
        // before the peers' branch. So its branch is not compared.
        if !self.contains(board) || (self.cluster, self.branch()) == (others.cluster, others.branch()) {
            match (others.contains(board), self.voters.contains(&board)) {
                (true, _) => MembershipRelation::Same,
                (false, true) => MembershipRelation::Replaced,
                (false, false) => MembershipRelation::Forgotten,
            }
        } else if self.cluster == others.cluster && self.generation < others.generation {
            MembershipRelation::LeftBehind
        } else {
            MembershipRelation::Foreign
        }
    }

    pub fn contains(&self, board: BoardId) -> bool {
        self.all().any(|member| member == board)
    }

    pub fn all(&self) -> impl Iterator<Item = BoardId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    /// The highest value, such as a log index, that `number_of` reaches or exceeds for a majority of the
    /// voters.
    pub(super) fn reached(&self, number_of: impl Fn(BoardId) -> u64) -> u64 {
        let mut numbers: Vec<u64> = self.voters.iter().map(|board| number_of(*board)).collect();
        numbers.sort_unstable();
        numbers.iter().nth_back(self.majority() - 1).copied().unwrap_or(0)
    }

    /// The next step towards the `wanted` voters. `is_near` says whether a board has nearly caught up.
    pub(super) fn step(
        &self,
        leader: BoardId,
        wanted: &BTreeSet<BoardId>,
        is_near: impl Fn(BoardId) -> bool,
    ) -> MembershipChange {
        // A new board is a learner first, so that it catches up before a majority depends on it.
        let mut next = self.clone();
        next.learners.extend(wanted.difference(&self.voters));
        if next != *self {
            return MembershipChange::To(next);
        }

        let mut joining = wanted.difference(&self.voters).copied().peekable();
        let leaving = self.voters.iter().copied().filter(|board| !wanted.contains(board) && *board != leader);
        // Remove absent boards first: the present ones may be needed for a majority.
        let leaving = leaving.min_by_key(|board| is_near(*board));
        if joining.clone().any(|board| !is_near(board)) {
            return MembershipChange::Wait;
        }
        if !wanted.contains(&leader) && !wanted.is_disjoint(&self.voters) {
            return MembershipChange::HandOver;
        }

        // Remove before adding: four voters, one of them dead, would need all three others for a majority.
        let has_room = self.voters.len() < wanted.len() || leaving.is_none();
        if let Some(board) = joining.next_if(|_| has_room) {
            next.learners.remove(&board);
            next.voters.insert(board);
        } else if let Some(board) = leaving {
            next.voters.remove(&board);
            let there = next.voters.iter().filter(|board| **board == leader || is_near(**board)).count();
            if there < next.majority() {
                // The remaining voters could not commit anything, not even this step.
                return MembershipChange::Wait;
            }
        } else {
            next.learners.clear();
        }

        if next == *self { MembershipChange::Done } else { MembershipChange::To(next) }
    }
}

/// Maximum number of voters. Each costs the leader one more copy of every entry, and more than seven gain
/// nothing.
pub const MEMBERS_MAX: usize = 7;

#[cfg(test)]
mod tests {
    use super::*;

    fn boards<const N: usize>(numbers: [u64; N]) -> BTreeSet<BoardId> {
        numbers.map(BoardId).into()
    }

    /// Returns every set of voters on the way. A removed leader hands over to the lowest wanted voter.
    fn way(from: &[u64], to: &[u64], mut leader: u64) -> Vec<Vec<u64>> {
        let wanted: BTreeSet<BoardId> = to.iter().copied().map(BoardId).collect();
        let mut members = Members::new(from.iter().copied().map(BoardId));
        let mut way = vec![from.to_vec()];
        loop {
            match members.step(BoardId(leader), &wanted, |_| true) {
                MembershipChange::To(next) => members = next,
                MembershipChange::HandOver => leader = members.voters.intersection(&wanted).next().unwrap().0,
                MembershipChange::Wait => panic!("all are near"),
                MembershipChange::Done => return way,
            }
            let voters: Vec<u64> = members.voters.iter().map(|board| board.0).collect();
            if way.last() != Some(&voters) {
                way.push(voters);
            }
            assert!(way.len() < 20, "{way:?}");
        }
    }

    #[test]
    fn one_voter_changes_at_a_time_until_the_wanted_ones_vote() {
        assert_eq!(way(&[1, 2, 3], &[1, 2, 4], 1), [vec![1, 2, 3], vec![1, 2], vec![1, 2, 4]]);
        assert_eq!(way(&[1, 2, 3], &[2, 3, 4], 1).last().unwrap(), &[2, 3, 4]);
        assert_eq!(way(&[1], &[2], 1), [vec![1], vec![1, 2], vec![2]]);
        for (from, to) in
            [(&[1, 2, 3][..], &[1, 2, 3, 4, 5][..]), (&[1, 2, 3, 4, 5], &[3]), (&[1], &[2, 3, 4])]
        {
            let way = way(from, to, from[0]);
            assert_eq!(way.last().unwrap(), to);
            let majority = |voters: &[u64]| voters.len() / 2 + 1;
            let most = majority(from).max(majority(to));
            for pair in way.windows(2) {
                let changed = pair[0].iter().filter(|board| !pair[1].contains(board)).count()
                    + pair[1].iter().filter(|board| !pair[0].contains(board)).count();
                assert_eq!(changed, 1, "{way:?}");
                assert!(most.max(2) >= majority(&pair[1]), "{way:?}");
            }
        }
    }

    #[test]
    fn a_learner_does_not_count_towards_a_majority() {
        let members = Members::new(boards([1, 2, 3]));
        let MembershipChange::To(members) = members.step(BoardId(1), &boards([1, 2, 4]), |_| false) else {
            panic!()
        };
        assert_eq!(members.learners, boards([4]));
        assert_eq!(members.majority(), 2);
        assert_eq!(members.step(BoardId(1), &boards([1, 2, 4]), |_| false), MembershipChange::Wait);
        assert_eq!(members.reached(|board| if board == BoardId(4) { 100 } else { 10 - board.0 }), 8);
    }

    #[test]
    fn absent_voters_are_removed_first() {
        let members = Members::new(boards([1, 2, 3, 4, 5]));
        let step = members.step(BoardId(1), &boards([1, 2, 3]), |board| board != BoardId(5));
        assert_eq!(step, MembershipChange::To(Members::new(boards([1, 2, 3, 4]))));
    }

    #[test]
    fn a_new_board_takes_the_place_of_one_that_is_gone() {
        let members = Members::new(boards([1, 2, 3]));
        let with = |joining, gone| members.with_new(3, &joining, |board| board == BoardId(gone));
        assert_eq!(with(boards([]), 3), None);
        assert_eq!(with(boards([4]), 0), None, "all are there");
        assert_eq!(with(boards([3, 4]), 3), Some(boards([1, 2, 4])));
        assert_eq!(
            Members::new(boards([1, 2])).with_new(3, &boards([4]), |_| false),
            Some(boards([1, 2, 4]))
        );
    }

    #[test]
    fn a_lost_board_is_replaced_although_more_boards_are_wanted() {
        let with =
            |joining| Members::new(boards([1, 2, 3])).with_new(5, &joining, |board| board == BoardId(3));
        assert_eq!(with(boards([])), None);
        assert_eq!(with(boards([4])), Some(boards([1, 2, 4])));
        assert_eq!(with(boards([4, 5])), Some(boards([1, 2, 3, 4, 5])));
    }

    #[test]
    fn boards_join_in_pairs() {
        let with = |voters: &[u64], joining: &[u64]| {
            let joining = joining.iter().copied().map(BoardId).collect();
            let wanted = Members::new(voters.iter().copied().map(BoardId)).with_new(5, &joining, |_| false);
            wanted.map_or(0, |wanted| wanted.len())
        };
        assert_eq!([with(&[1], &[2]), with(&[1], &[2, 3]), with(&[1], &[2, 3, 4])], [0, 3, 3]);
        assert_eq!(
            [with(&[1, 2, 3], &[4]), with(&[1, 2, 3], &[4, 5]), with(&[1], &[2, 3, 4, 5, 6])],
            [0, 5, 5]
        );
    }

    #[test]
    fn a_board_that_learned_when_the_others_were_enough_may_ask_again() {
        let own = Members { learners: boards([3, 4]), ..Members::new(boards([1, 2])) };
        let others = Members::new(boards([1, 3, 5]));
        let relation = [3, 4, 2].map(|board| own.relation(BoardId(board), &others));
        assert_eq!(
            relation,
            [MembershipRelation::Same, MembershipRelation::Forgotten, MembershipRelation::Replaced]
        );
        let recovered = others.recovered(BoardId(1), 9, 0, 7);
        assert_eq!(own.relation(BoardId(4), &recovered), MembershipRelation::LeftBehind);
    }

    #[test]
    fn a_voter_is_not_removed_while_the_majority_needs_it() {
        let step = |wanted: &[u64], away: &[u64]| {
            let members = Members { learners: boards([4]), ..Members::new(boards([1, 2, 3])) };
            let wanted = wanted.iter().copied().map(BoardId).collect();
            members.step(BoardId(1), &wanted, |board| !away.contains(&board.0))
        };
        assert!(matches!(step(&[1, 2, 4], &[2]), MembershipChange::Wait));
        assert!(
            matches!(step(&[1, 2, 4], &[3]), MembershipChange::To(next) if next.voters == boards([1, 2]))
        );
    }

    #[test]
    fn a_branch_that_raises_its_generation_stays_the_same_branch() {
        let three = Members { cluster: 5, ..Members::new(boards([1, 2, 3])) };
        let recovered = three.recovered(BoardId(1), 9, 1_790_000_000, u64::MAX);
        assert_eq!((recovered.began_at_seconds(), recovered.is_alone()), (Some(1_790_000_000), true));
        assert!(!three.is_alone() && !Members::founder(BoardId(1), 9, 7).is_alone());
        let raised = three.raised_above(recovered.generation);
        assert!(recovered.generation < raised.generation && raised.began_at_seconds().is_none());
        assert_eq!(
            three.relation(BoardId(2), &raised),
            MembershipRelation::Same,
            "a member that has not heard of it yet"
        );
        assert_eq!(raised.relation(BoardId(2), &three), MembershipRelation::Same);
        assert_eq!(recovered.relation(BoardId(1), &raised), MembershipRelation::LeftBehind);
        assert_eq!(raised.relation(BoardId(2), &recovered), MembershipRelation::Foreign);
        assert_eq!(raised.raised_above(raised.generation).branch(), three.generation);
        assert_eq!(raised.ids(7), three.ids(7), "its records keep their ids");
        assert_eq!(Members::decode(&raised.encode()), Some(raised));
    }

    #[test]
    fn members_come_back_from_their_bytes_and_garbage_does_not() {
        let members = Members {
            voters: boards([1, u64::MAX]),
            learners: boards([7]),
            cluster: 9,
            generation: 8,
            behind: 7,
            branch_began: None,
        };
        assert_eq!(Members::decode(&members.encode()), Some(members));
        assert_eq!(Members::decode(b"garbage"), None);
        assert_eq!(Members::decode(&Members::new((1..99).map(BoardId)).encode()), None);
    }
}
