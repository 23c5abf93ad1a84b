//! Bootstrap: empty boards found a cluster once all of them are connected and agree on the members.
//!
//! As soon as a board sees exactly `--boards` boards, it sends the others that list. It founds the cluster
//! when all of them send the same list. A board that is cut off at that moment learns the result later from
//! any founder. With more boards than `--boards`, no cluster is founded.
//!
//! Founding writes the same first log entry on each disk. A board that is already a member of a cluster never
//! runs this code.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::admin::wording::is_or_are;
use fogfun_core::state::value::to_cbor;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_64;

use super::leader_periods::SPANS_MAX;
use super::members::{BoardId, Members};
use super::peer_info::JoinPlan;

pub struct Founding {
    own: BoardId,
    /// The number of initial members.
    wanted: usize,
    open: BTreeSet<BoardId>,
    heard: BTreeMap<BoardId, MemberList>,
}

/// The members as one board sees them.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct MemberList {
    #[n(0)]
    pub members: Members,
    /// True if the cluster exists; false if the list is a proposal for founding it.
    #[n(1)]
    pub is_founded: bool,
    /// Milliseconds since the operator started this branch of the log by a recovery or restore. `None` when
    /// [`Members::began_at_seconds`] is.
    #[n(2)]
    pub began_ago_ms: Option<u64>,
    /// The periods in which this branch of the log had a leader, as start and end in milliseconds ago.
    #[n(3)]
    pub served: Option<Vec<(u64, u64)>>,
    /// The generation (branch number) of another branch of the log that started while this one had a leader.
    /// This branch's leader must raise its generation above it.
    #[n(4)]
    pub refused: Option<u64>,
}

impl Founding {
    pub fn new(own: BoardId, wanted: usize) -> Self {
        Self { own, wanted, open: BTreeSet::new(), heard: BTreeMap::new() }
    }

    pub fn handle_opened(&mut self, board: BoardId) {
        self.open.insert(board);
    }

    pub fn handle_closed(&mut self, board: BoardId) {
        self.open.remove(&board);
        self.heard.remove(&board);
    }

    pub fn handle_member_list(&mut self, from: BoardId, list: MemberList) {
        self.heard.insert(from, list);
    }

    /// The members that this board proposes for a new cluster; `None` unless it sees exactly `--boards`
    /// boards, itself included. Send it to all boards whenever it changes, and to each board that connects.
    pub fn member_list(&self) -> Option<MemberList> {
        if self.open.len() + 1 != self.wanted {
            return None;
        }
        let mut members = Members::new(self.open.iter().copied().chain([self.own]));
        let numbers: Vec<u8> = members.voters.iter().flat_map(|board| board.0.to_be_bytes()).collect();
        members.cluster = xxh3_64(&numbers);
        Some(MemberList::new(members, false))
    }

    /// The initial members, once they are agreed.
    pub fn founded(&self) -> Option<Members> {
        let founded =
            self.heard.values().find(|list| list.is_founded && list.members.voters.contains(&self.own));
        if let Some(list) = founded {
            return Some(list.members.clone());
        }
        let own = self.member_list()?;
        let agree = self.open.iter().all(|board| self.heard.get(board) == Some(&own));
        agree.then_some(own.members)
    }

    /// The clusters that peers belong to and this board does not, with their numbers of voters.
    fn others(&self) -> BTreeMap<u64, usize> {
        let others = self.heard.values().filter(|list| list.is_founded && !list.members.contains(self.own));
        others.map(|list| (list.members.cluster, list.members.voters.len())).collect()
    }

    /// Whether this board may ask to join: its peers belong to exactly one cluster. If they belong to
    /// several, the operator has to choose.
    pub fn may_join(&self) -> bool {
        self.others().len() == 1
    }

    /// Whether the peers' cluster is complete without this board.
    pub fn is_spare(&self) -> bool {
        self.may_join() && self.others().into_values().any(|boards| boards >= self.wanted)
    }

    /// Whether a majority of the peers' cluster is connected to this board.
    fn reaches_majority(&self) -> bool {
        let mut clusters = self.heard.values().filter(|list| list.is_founded).map(|list| &list.members);
        clusters.any(|members| members.voters.intersection(&self.open).count() >= members.majority())
    }

    /// Whether this board can be admitted: the peers must form a cluster that may have a leader, because only
    /// a leader admits boards. `admission` is the plan that a leader gossips.
    pub fn can_be_admitted(&self, admission: Option<&JoinPlan>) -> bool {
        self.may_join() && (self.reaches_majority() || admission.is_some())
    }

    /// Whether this board waits as a spare, because the cluster has all its voters. The leader's `admission`
    /// decides that; without one, this board's own `--boards` does.
    pub fn waits_as_spare(&self, admission: Option<&JoinPlan>) -> bool {
        let is_complete = admission.map_or_else(|| self.is_spare(), |it| it.is_complete);
        self.can_be_admitted(admission) && is_complete
    }

    /// Explains to the operator why this board is not a member yet.
    pub fn waits_for(&self, admission: Option<&JoinPlan>) -> String {
        let replacement = admission.and_then(|admission| admission.replacement.as_ref());
        let there = self.open.len() + 1;
        let wanted = self.wanted;
        let others = self.others();
        if others.len() > 1 {
            "several boards already have separate data; restart all but one with an empty data directory"
                .to_owned()
        } else if self.may_join() && replacement.is_some_and(|it| it.new == self.own) {
            "this board is a spare, and will replace a member that is unreachable".to_owned()
        } else if self.waits_as_spare(admission) {
            "the cluster is complete; this board joins if a member stays unreachable for a long time"
                .to_owned()
        } else if self.can_be_admitted(admission) {
            "the other boards already form a cluster, which admits two new boards at a time".to_owned()
        } else if self.may_join() {
            "too few members are reachable to admit this empty board; `fogfun status` on a member says what to do"
                .to_owned()
        } else if there > wanted {
            format!("{there} boards are reachable, but --boards is {wanted}")
        } else {
            let are = is_or_are(there as u64);
            format!("{there} of {wanted} boards {are} reachable, and the first start needs all of them")
        }
    }
}

impl MemberList {
    /// A list of only the `members`, without the age and history of their branch of the log.
    pub fn new(members: Members, is_founded: bool) -> Self {
        Self { members, is_founded, began_ago_ms: None, served: None, refused: None }
    }

    pub fn encode(&self) -> Vec<u8> {
        to_cbor(self)
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let list: Self = minicbor::decode(bytes).ok()?;
        Some(list).filter(|list| list.served.as_ref().is_none_or(|spans| spans.len() <= SPANS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets all boards but the `silent` ones exchange lists. Returns the cluster that each has founded.
    fn talk(boards: &mut BTreeMap<u64, Founding>, silent: &[u64]) -> BTreeMap<u64, Option<Members>> {
        for _ in 0..3 {
            let lists: Vec<(u64, Option<MemberList>)> = boards
                .iter()
                .map(|(id, board)| {
                    let founded = board.founded().map(|members| MemberList::new(members, true));
                    (*id, founded.or(board.member_list()))
                })
                .collect();
            for (from, list) in lists.into_iter().filter(|(from, _)| !silent.contains(from)) {
                for board in boards.values_mut().filter(|board| board.open.contains(&BoardId(from))) {
                    if let Some(list) = &list {
                        board.handle_member_list(BoardId(from), list.clone());
                    }
                }
            }
        }
        boards.iter().map(|(id, board)| (*id, board.founded())).collect()
    }

    fn boards(count: u64, wanted: usize) -> BTreeMap<u64, Founding> {
        let board = |id: u64| {
            let mut board = Founding::new(BoardId(id), wanted);
            (1..=count).filter(|other| *other != id).for_each(|other| board.handle_opened(BoardId(other)));
            (id, board)
        };
        (1..=count).map(board).collect()
    }

    #[test]
    fn a_member_list_of_a_newer_version_is_understood() {
        #[derive(Encode)]
        struct NewerMemberList(
            #[n(0)] NewerMembers,
            #[n(1)] bool,
            #[n(2)] Option<u64>,
            #[n(3)] [(u64, u64); 1],
            #[n(4)] u64,
            #[n(5)] u64,
        );
        #[derive(Encode)]
        struct NewerMembers(
            #[n(0)] [BoardId; 1],
            #[n(1)] [BoardId; 0],
            #[n(2)] u64,
            #[n(3)] u64,
            #[n(4)] u64,
            #[n(5)] u64,
            #[n(6)] u64,
        );
        let newer =
            NewerMemberList(NewerMembers([BoardId(1)], [], 2, 3, 4, 5, 6), true, None, [(9, 8)], 7, 6);
        let voters = [BoardId(1)].into();
        let learners = BTreeSet::new();
        let branch_began = Some(5);
        let members = Members { voters, learners, cluster: 2, generation: 3, behind: 4, branch_began };
        let served = Some(vec![(9, 8)]);
        let list = MemberList { members, is_founded: true, began_ago_ms: None, served, refused: Some(7) };
        assert_eq!(MemberList::decode(&minicbor::to_vec(newer).unwrap()), Some(list));
    }

    #[test]
    fn member_lists_are_compatible_with_an_older_version() {
        #[derive(Encode, Decode, PartialEq, Debug)]
        struct OlderMemberList(#[n(0)] OlderMembers, #[n(1)] bool);
        #[derive(Encode, Decode, PartialEq, Debug)]
        struct OlderMembers(
            #[n(0)] BTreeSet<BoardId>,
            #[n(1)] BTreeSet<BoardId>,
            #[n(2)] u64,
            #[n(3)] u64,
            #[n(4)] u64,
        );
        let members = Members { cluster: 2, behind: 4, ..Members::new([BoardId(1)]) };
        let older = OlderMemberList(OlderMembers(members.voters.clone(), BTreeSet::new(), 2, 0, 4), true);
        let list = MemberList::new(members, true);
        assert_eq!(list.encode(), minicbor::to_vec(&older).unwrap(), "what is not there takes no bytes");
        let newer = MemberList { served: Some(vec![(9, 8)]), ..list };
        assert_eq!(minicbor::decode(&newer.encode()).ok(), Some(older));
    }

    #[test]
    fn a_waiting_founder_says_how_many_boards_are_reachable() {
        let mut founding = Founding::new(BoardId(1), 3);
        assert!(founding.waits_for(None).starts_with("1 of 3 boards is reachable"));
        founding.handle_opened(BoardId(2));
        assert!(founding.waits_for(None).starts_with("2 of 3 boards are reachable"));
    }

    #[test]
    fn all_that_are_wanted_found_the_same_cluster() {
        let founded = talk(&mut boards(3, 3), &[]);
        let members = founded[&1].clone().expect("all are there");
        assert_eq!(members.voters, [1, 2, 3].map(BoardId).into());
        assert!(members.cluster != 0 && founded.values().all(|other| other.as_ref() == Some(&members)));
        for count in [1, 2, 4] {
            let founded = talk(&mut boards(count, 3), &[]);
            assert!(founded.values().all(Option::is_none), "{count} are there");
        }
    }

    #[test]
    fn a_founder_that_missed_the_agreement_learns_of_it_and_a_fourth_board_waits() {
        let mut three = boards(3, 3);
        let founded = talk(&mut three, &[3]);
        assert!(founded[&3].is_some() && founded[&1].is_none() && founded[&2].is_none());
        // Board 2 disconnects, so board 1 sees only board 3.
        let first = three.get_mut(&1).unwrap();
        first.handle_closed(BoardId(2));
        first.handle_member_list(BoardId(3), MemberList::new(founded[&3].clone().unwrap(), true));
        assert_eq!(first.founded(), founded[&3]);
        let mut foreign_peer = Founding::new(BoardId(4), 3);
        foreign_peer.handle_opened(BoardId(3));
        foreign_peer.handle_member_list(BoardId(3), MemberList::new(founded[&3].clone().unwrap(), true));
        assert_eq!(foreign_peer.founded(), None);
        assert!(foreign_peer.waits_for(None).contains("too few members"));
        foreign_peer.handle_opened(BoardId(2));
        assert!(
            foreign_peer.is_spare() && foreign_peer.waits_for(None).contains("if a member stays unreachable")
        );
        // The cluster has a single voter, and only one new board is connected.
        foreign_peer.handle_closed(BoardId(2));
        let alone = MemberList::new(Members::founder(BoardId(3), 0, 0), true);
        foreign_peer.handle_member_list(BoardId(3), alone);
        assert!(foreign_peer.may_join() && !foreign_peer.is_spare());
        assert!(foreign_peer.waits_for(None).contains("two new boards at a time"));
    }

    #[test]
    fn an_empty_board_joins_one_cluster_and_does_not_choose_between_two() {
        let mut empty = Founding::new(BoardId(1), 3);
        let list = |board| MemberList::new(Members::founder(BoardId(board), 0, 0), true);
        for (board, may_join) in [(2, true), (3, false)] {
            empty.handle_opened(BoardId(board));
            empty.handle_member_list(BoardId(board), list(board));
            assert_eq!((empty.founded(), empty.may_join()), (None, may_join));
        }
        assert!(empty.waits_for(None).contains("already have separate data"));
    }

    #[test]
    fn a_member_list_survives_encoding() {
        let list = boards(3, 3)[&1].member_list().unwrap();
        assert_eq!(MemberList::decode(&list.encode()), Some(list));
        assert_eq!(MemberList::decode(b"other"), None);
    }
}
