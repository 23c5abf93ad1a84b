use std::collections::BTreeMap;

use fogfun_core::state::epoch::Epoch;
use fogfun_store::{LogEntry, LogFill, StoreFailure};

use super::*;
use crate::{FoldedPrefix, Members, RaftEvent, RaftStart};

/// Boards on links without delay. Their disks sync immediately, or hang.
struct Cluster {
    now: Instant,
    boards: BTreeMap<u64, Board>,
    links: BTreeSet<(u64, u64)>,
    /// Pairs of boards that cannot connect, the lower id first.
    apart: BTreeSet<(u64, u64)>,
    /// Boards that receive nothing.
    deaf: BTreeSet<u64>,
}

#[derive(Default)]
struct Board {
    folded: FoldedPrefix,
    term_and_vote: TermAndVote,
    entries: Vec<ReplicatedEntry>,
    /// The disk does not complete writes.
    hangs: bool,
    asked: Option<StoreCommand>,
    membership: Option<Membership>,
    leads: bool,
    /// How often the board has asked to join.
    joins: usize,
    left_behind: Option<String>,
    gave_way: Option<String>,
    /// The periods with a leader that the previous process remembered.
    served: Vec<(u64, u64)>,
    /// The identity at the brokers of a state that is not replicated yet.
    brings: Option<u64>,
    /// The board has output `Recheck`.
    rechecks: bool,
}

const REPLACE_AFTER: Duration = Duration::from_secs(60);

impl Cluster {
    /// Fully connected empty boards, started with `--boards 3`.
    fn new<const N: usize>(ids: [u64; N]) -> Self {
        let now = Instant::from_secs(1000);
        let links = BTreeSet::new();
        let apart = BTreeSet::new();
        let deaf = BTreeSet::new();
        let mut cluster = Self { now, boards: BTreeMap::new(), links, apart, deaf };
        ids.into_iter().for_each(|id| cluster.start(id, Board::default()));
        cluster
    }

    /// Three members. The first leads, and has appended enough that a new board needs to catch up.
    fn led() -> Self {
        let mut cluster = Self::new([1, 2, 3]);
        cluster.pass(Duration::from_secs(5));
        let leader = cluster.leaders()[0];
        if leader != 1 {
            let term = cluster.membership(leader).status().unwrap().term;
            let message = crate::RaftMessage { term, rpc: Rpc::TimeoutNow };
            cluster.input(1, RaftInput::Message { from: BoardId(leader), message });
        }
        assert_eq!(cluster.leaders(), [1]);
        cluster.input(1, ReplicatedInput::Built);
        cluster.append(1);
        cluster
    }

    fn append(&mut self, epoch: u64) {
        let sections = vec![vec![7; 10_000]];
        let frame = LogEntry::Frame { view: 1, epoch: Epoch(epoch), time: Default::default(), sections };
        self.input(1, ReplicatedInput::Coordinator(StoreCommand::Append(vec![frame])));
    }

    /// Starts a process on this board's disk, and connects it to all running boards.
    fn start(&mut self, id: u64, mut board: Board) {
        let Board { term_and_vote, folded, entries, left_behind, .. } = &board;
        let term_and_vote = *term_and_vote;
        let folded = folded.clone();
        let entries = entries.clone();
        let raft = RaftStart { id: BoardId(id), term_and_vote, folded, entries, lost_end: None, seed: id };
        let checkpoint_every = Duration::from_secs(100_000);
        let start = MemberStart {
            raft,
            log: LogFill::Room,
            checkpoint: None,
            checkpoint_every,
            committed: 0,
            base_reaches: 0,
            write_blocked: None,
        };
        let settings = MembershipSettings {
            boards: 3,
            replace_after: REPLACE_AFTER,
            left_behind: left_behind.clone().map(Exclusion::from),
            brings: board.brings,
            at_seconds: self.now_seconds(),
            served: board.served.clone(),
        };
        board.leads = false;
        board.asked = None;
        board.membership = Some(Membership::new(self.now, start, settings));
        self.boards.insert(id, board);
        self.settle();
        let others = self.there().filter(|other| *other != id);
        let others: Vec<u64> = others.filter(|other| !self.apart.contains(&pair(id, *other))).collect();
        others.into_iter().for_each(|other| self.link(id, other));
    }

    /// Re-executes the process, which keeps its periods with a leader.
    fn restart(&mut self, id: u64) {
        let now = self.now;
        let served = self.membership(id).served(now);
        let board = self.stop(id);
        self.start(id, Board { served, ..board });
    }

    /// Powers the board off.
    fn stop(&mut self, id: u64) -> Board {
        let others: Vec<u64> = self.there().filter(|other| *other != id).collect();
        others.into_iter().for_each(|other| self.cut(id, other));
        self.boards.remove(&id).unwrap()
    }

    fn there(&self) -> impl Iterator<Item = u64> {
        self.boards.keys().copied()
    }

    fn link(&mut self, one: u64, other: u64) {
        self.apart.remove(&pair(one, other));
        self.links.extend([(one, other), (other, one)]);
        for (of, to) in [(one, other), (other, one)] {
            self.hear(to, MembershipInput::Member(RaftInput::Opened { board: BoardId(of) }.into()));
        }
        self.settle();
    }

    fn cut(&mut self, one: u64, other: u64) {
        for (of, to) in [(one, other), (other, one)] {
            if self.links.remove(&(of, to)) {
                self.input(to, RaftInput::Closed { board: BoardId(of) });
            }
        }
    }

    fn input(&mut self, id: u64, input: impl Into<ReplicatedInput>) {
        self.hear(id, MembershipInput::Member(input.into()));
        self.settle();
    }

    fn hear(&mut self, id: u64, input: MembershipInput) {
        let board = self.boards.get_mut(&id).unwrap();
        board.membership.as_mut().unwrap().handle_input(self.now, input);
    }

    /// Delivers `input` if there is a link and the receiver is not deaf.
    fn say(&mut self, from: u64, to: u64, input: MembershipInput) {
        if self.links.contains(&(from, to)) && !self.deaf.contains(&to) {
            self.hear(to, input);
        }
    }

    /// Delivers until nothing is in flight.
    fn settle(&mut self) {
        let all: Vec<u64> = self.there().collect();
        let mut is_quiet = false;
        while !std::mem::replace(&mut is_quiet, true) {
            for &id in &all {
                while let Some(output) = self.membership(id).poll_output() {
                    is_quiet = false;
                    self.carry_out(id, output);
                }
                let board = self.boards.get_mut(&id).unwrap();
                if let Some(StoreCommand::Write { follows, entries, term_and_vote }) =
                    board.asked.take_if(|_| !board.hangs)
                {
                    is_quiet = false;
                    board.entries.truncate(usize::try_from(follows).unwrap());
                    board.entries.extend(entries);
                    board.term_and_vote = term_and_vote.unwrap_or(board.term_and_vote);
                    let event =
                        StoreEvent::Appended { synced: board.entries.len() as u64, log: LogFill::Room };
                    self.hear(id, MembershipInput::Member(ReplicatedInput::Store(event)));
                }
            }
        }
    }

    fn carry_out(&mut self, id: u64, output: MembershipOutput) {
        let from = BoardId(id);
        let board = self.boards.get_mut(&id).unwrap();
        match output {
            MembershipOutput::Member(ReplicatedOutput::Store(write @ StoreCommand::Write { .. })) => {
                assert!(board.asked.replace(write).is_none(), "one command at a time");
            }
            MembershipOutput::Member(ReplicatedOutput::Leads { .. }) => board.leads = true,
            MembershipOutput::Member(ReplicatedOutput::Deposed) => board.leads = false,
            MembershipOutput::Member(ReplicatedOutput::Raft(RaftEvent::Send { to, message })) => {
                self.say(id, to.0, MembershipInput::Member(RaftInput::Message { from, message }.into()));
            }
            MembershipOutput::Member(_) => {}
            MembershipOutput::MemberList(member_list) => {
                let all: Vec<u64> = self.there().collect();
                all.into_iter().for_each(|to| {
                    self.say(id, to, MembershipInput::MemberList { from, member_list: member_list.clone() })
                });
            }
            MembershipOutput::Join { to } => {
                board.joins += 1;
                self.say(id, to.0, MembershipInput::Join { from });
            }
            MembershipOutput::NotFounded { why } => panic!("{why}"),
            MembershipOutput::Recheck => board.rechecks = true,
            MembershipOutput::LeftBehind { why } => {
                board.left_behind = Some(why);
                board.leads = false;
            }
            MembershipOutput::GivesWay { why } => {
                board.gave_way = Some(why);
                board.leads = false;
            }
        }
    }

    /// The Unix time, on which all boards agree.
    fn now_seconds(&self) -> u32 {
        u32::try_from(self.now.as_secs() + 1_790_000_000).unwrap()
    }

    /// Runs `cluster recover` on this board.
    fn recover(&mut self, id: u64) -> bool {
        let now = self.now;
        let at_seconds = self.now_seconds();
        let has_begun = self.membership(id).recover(now, at_seconds);
        self.settle();
        has_begun
    }

    /// Keeps `one` from connecting to `others` until they are linked explicitly.
    fn part(&mut self, one: u64, others: &[u64]) {
        for other in others {
            self.apart.insert(pair(one, *other));
            if self.boards.contains_key(&one) && self.boards.contains_key(other) {
                self.cut(one, *other);
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let due = |(id, board): (&u64, &Board)| Some((board.membership.as_ref()?.poll_timeout()?, *id));
            let next = self.boards.iter().filter_map(due).min();
            let Some((due, id)) = next.filter(|(due, _)| *due <= end) else { break };
            self.now = self.now.max(due);
            let now = self.now;
            self.membership(id).handle_timeout(now);
            self.settle();
        }
        self.now = end;
    }

    fn membership(&mut self, id: u64) -> &mut Membership {
        self.boards.get_mut(&id).unwrap().membership.as_mut().unwrap()
    }

    fn leaders(&self) -> Vec<u64> {
        self.boards.iter().filter(|(_, board)| board.leads).map(|(id, _)| *id).collect()
    }

    /// The voters and learners in this board's log.
    fn members(&mut self, id: u64) -> (Vec<u64>, Vec<u64>) {
        let numbers = |boards: &BTreeSet<BoardId>| boards.iter().map(|board| board.0).collect();
        let members = self.membership(id).member().map(|member| member.members().clone()).unwrap_or_default();
        (numbers(&members.voters), numbers(&members.learners))
    }
}

fn pair(one: u64, other: u64) -> (u64, u64) {
    (one.min(other), one.max(other))
}

fn hanging() -> Board {
    Board { hangs: true, ..Board::default() }
}

#[test]
fn boards_with_nothing_become_members_once_all_are_there() {
    let mut cluster = Cluster::new([1, 2]);
    cluster.pass(Duration::from_secs(100));
    assert!(matches!(cluster.membership(1).stage(), MembershipStage::Founding(_)));
    cluster.start(3, Board::default());
    for id in 1..=3 {
        assert_eq!(cluster.members(id), (vec![1, 2, 3], vec![]));
    }
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.leaders().len(), 1);
}

#[test]
fn a_board_that_was_cut_off_when_the_others_agreed_hears_of_it_from_any() {
    let mut cluster = Cluster::new([1, 2]);
    cluster.boards.get_mut(&1).unwrap().hangs = true;
    cluster.deaf.insert(3);
    cluster.start(3, Board::default());
    assert_eq!(cluster.members(2).0, [1, 2, 3]);
    cluster.input(3, RaftInput::Closed { board: BoardId(2) });
    cluster.deaf.clear();
    assert!(matches!(cluster.membership(3).stage(), MembershipStage::Founding(_)));
    cluster.boards.get_mut(&1).unwrap().hangs = false;
    cluster.settle();
    assert_eq!(cluster.members(3).0, [1, 2, 3]);
}

#[test]
fn a_disk_that_does_not_take_the_first_entry_founds_nothing() {
    let mut cluster = Cluster::new([1, 2]);
    cluster.boards.get_mut(&1).unwrap().hangs = true;
    cluster.start(3, Board::default());
    let failed = StoreEvent::Failed { failure: StoreFailure::DiskFull, text: "full".to_owned() };
    cluster.hear(1, MembershipInput::Member(ReplicatedInput::Store(failed)));
    let output = cluster.membership(1).poll_output();
    assert!(matches!(output, Some(MembershipOutput::NotFounded { why }) if why.ends_with("full")));
}

#[test]
fn a_new_board_replaces_a_long_absent_one_which_learns_of_it() {
    let mut cluster = Cluster::led();
    let lost = cluster.stop(3);
    cluster.start(4, Board::default());
    cluster.pass(REPLACE_AFTER - Duration::from_secs(1));
    assert_eq!(cluster.members(1), (vec![1, 2, 3], vec![]));
    assert!(matches!(cluster.membership(4).stage(), MembershipStage::Founding(_)));
    cluster.pass(Duration::from_secs(3));
    assert_eq!([cluster.members(1), cluster.members(4)], [(); 2].map(|()| (vec![1, 2, 4], vec![])));
    // The replaced board does not receive the log, so it learns of the change from a member list.
    cluster.start(3, lost);
    assert!(cluster.membership(3).is_replaced());
    cluster.pass(Duration::from_secs(100));
    assert_eq!(
        (cluster.leaders(), cluster.members(1).0, cluster.boards[&3].joins),
        (vec![1], vec![1, 2, 4], 0)
    );
}

/// The learner does not ask again, since its log says that it is a member.
#[test]
fn a_board_that_learns_goes_on_to_vote_when_another_one_leads() {
    let mut cluster = Cluster::led();
    cluster.stop(3);
    cluster.pass(REPLACE_AFTER);
    cluster.start(4, hanging());
    cluster.pass(Duration::from_secs(2));
    assert_eq!([cluster.members(1), cluster.members(4)], [(); 2].map(|()| (vec![1, 2, 3], vec![4])));
    cluster.cut(2, 4);
    cluster.input(1, RaftInput::HandOver);
    assert_eq!(cluster.leaders(), [2]);
    cluster.boards.get_mut(&4).unwrap().hangs = false;
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.members(2).1, [4], "a leader promotes only connected learners");
    let joins = cluster.boards[&4].joins;
    cluster.link(2, 4);
    cluster.pass(Duration::from_secs(2));
    assert_eq!((cluster.members(2), cluster.boards[&4].joins), ((vec![1, 2, 4], vec![]), joins));
}

#[test]
fn a_board_that_still_learned_when_others_were_enough_asks_again() {
    let mut cluster = Cluster::led();
    cluster.stop(3);
    cluster.pass(REPLACE_AFTER);
    cluster.start(4, hanging());
    cluster.pass(Duration::from_secs(2));
    cluster.cut(1, 4);
    cluster.cut(2, 4);
    cluster.start(5, Board::default());
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.members(1), (vec![1, 2, 5], vec![]));
    cluster.boards.get_mut(&4).unwrap().hangs = false;
    cluster.link(1, 4);
    cluster.link(2, 4);
    cluster.stop(5);
    cluster.pass(REPLACE_AFTER + Duration::from_secs(2));
    assert_eq!(cluster.members(1), (vec![1, 2, 4], vec![]));
}

#[test]
fn boards_that_a_recovery_left_behind_never_serve_again() {
    let mut cluster = Cluster::led();
    let second = cluster.stop(2);
    // Only board 1 has epoch 2, which is not committed.
    cluster.deaf.insert(3);
    cluster.append(2);
    let first = cluster.stop(1);
    cluster.deaf.clear();
    cluster.pass(Duration::from_secs(2));
    assert!(cluster.recover(3));
    assert_eq!((cluster.leaders(), cluster.members(3).0), (vec![3], vec![3]));

    // Boards 1 and 2 would be a majority of the old branch.
    cluster.start(1, first);
    cluster.start(2, second);
    cluster.pass(Duration::from_secs(100));
    assert_eq!(cluster.leaders(), [3]);
    let why = [1, 2].map(|id| cluster.boards[&id].left_behind.clone().unwrap());
    assert!(why[0].ends_with("which has 1 epochs that they lack"), "{why:?}");
    assert!(why[1].ends_with("which has no data that they lack"), "{why:?}");

    // They also stay out after a restart, when board 3 is not there to tell them.
    let left = [1, 2].map(|id| (id, cluster.stop(id)));
    cluster.stop(3);
    left.into_iter().for_each(|(id, board)| cluster.start(id, board));
    cluster.pass(Duration::from_secs(100));
    assert_eq!(cluster.leaders(), [0; 0]);
}

#[test]
fn two_clusters_ignore_each_other_and_a_new_board_joins_neither() {
    let mut cluster = Cluster::new([]);
    for id in [1, 2] {
        let folded = FoldedPrefix { members: Members::founder(BoardId(id), 0, 0), ..FoldedPrefix::default() };
        cluster.start(id, Board { folded, ..Board::default() });
    }
    cluster.start(3, Board::default());
    cluster.pass(Duration::from_secs(100));
    assert_eq!(cluster.leaders(), [1, 2]);
    assert_eq!(cluster.membership(1).foreign_peers(), &[BoardId(2)].into());
    let term = cluster.membership(2).status().unwrap().term;
    let message = crate::RaftMessage { term: term + 9, rpc: Rpc::StaleTerm };
    cluster.input(2, RaftInput::Message { from: BoardId(1), message });
    assert_eq!(cluster.membership(2).status().unwrap().term, term);
    assert!(matches!(cluster.membership(3).stage(), MembershipStage::Founding(_)));
    // A peer that reconnects may have joined this cluster meanwhile.
    cluster.cut(1, 2);
    assert!(cluster.membership(1).hears(BoardId(2)));
}

/// The operator has recovered board 3, which was only cut off. The others have served ever since.
fn wrongly_recovered() -> Cluster {
    let mut cluster = Cluster::led();
    cluster.pass(Duration::from_secs(30));
    cluster.part(3, &[1, 2]);
    cluster.pass(Duration::from_secs(60));
    assert!(cluster.recover(3));
    cluster.append(2);
    cluster.pass(Duration::from_secs(600));
    assert_eq!(cluster.leaders(), [1, 3]);
    cluster
}

#[test]
fn a_majority_that_never_stopped_goes_on_and_the_recovered_board_gives_way() {
    // It does not matter which board the recovered one meets first.
    for first in [1, 2] {
        let mut cluster = wrongly_recovered();
        cluster.link(3, first);
        cluster.pass(Duration::from_secs(10));
        assert_eq!((cluster.leaders()[0], cluster.members(2).0), (1, vec![1, 2, 3]));
        cluster.link(3, 3 - first);
        assert!(cluster.boards.values().all(|board| board.left_behind.is_none()));
        let why = cluster.boards[&3].gave_way.clone().unwrap();
        assert!(why.ends_with("which has 2 epochs that they lack"), "{why}");
        assert_eq!(cluster.leaders(), [1]);

        // A new board eventually replaces the recovered one.
        cluster.stop(3);
        cluster.start(4, Board::default());
        cluster.pass(REPLACE_AFTER + Duration::from_secs(5));
        assert_eq!((cluster.leaders(), cluster.members(1).0), (vec![1], vec![1, 2, 4]));
    }
}

#[test]
fn a_majority_continues_although_it_was_between_leaders_during_the_recovery() {
    let mut cluster = Cluster::led();
    cluster.part(3, &[1, 2]);
    cluster.pass(Duration::from_secs(60));
    cluster.part(1, &[2]);
    cluster.pass(Duration::from_secs(3));
    assert!(cluster.recover(3));
    cluster.pass(Duration::from_secs(3));
    cluster.link(1, 2);
    cluster.pass(Duration::from_secs(600));
    cluster.link(3, 1);
    cluster.link(3, 2);
    cluster.pass(Duration::from_secs(10));
    assert!(cluster.boards.values().all(|board| board.left_behind.is_none()));
    assert!(cluster.boards[&3].gave_way.is_some());
}

#[test]
fn a_majority_goes_on_though_each_of_its_boards_was_started_again_meanwhile() {
    let mut cluster = wrongly_recovered();
    for id in [1, 2, 3] {
        cluster.restart(id);
        cluster.pass(Duration::from_secs(60));
    }
    // Board 1 restarts, and meets the recovered board before it meets board 2.
    let board = cluster.stop(1);
    cluster.part(1, &[2]);
    cluster.start(1, board);
    cluster.link(1, 3);
    cluster.pass(Duration::from_secs(1));
    cluster.link(1, 2);
    cluster.pass(Duration::from_secs(10));
    cluster.link(2, 3);
    assert!(cluster.boards[&3].gave_way.is_some());
    assert!(cluster.boards.values().all(|board| board.left_behind.is_none()));
    assert_eq!(cluster.leaders().len(), 1);
}

/// Two boards were powered off when the third was recovered, and serve again by the time they meet it.
#[test]
fn lost_boards_that_serve_again_before_they_hear_of_it_stop() {
    let mut cluster = Cluster::led();
    cluster.pass(Duration::from_secs(600));
    let lost = [1, 2].map(|id| (id, cluster.stop(id)));
    cluster.pass(Duration::from_secs(10));
    assert!(cluster.recover(3));
    cluster.pass(Duration::from_secs(10));
    cluster.part(3, &[1, 2]);
    lost.into_iter().for_each(|(id, board)| cluster.start(id, board));
    cluster.pass(Duration::from_secs(3_600));
    assert_eq!(cluster.leaders().len(), 2);
    // The recovered board has restarted, too.
    cluster.restart(3);
    cluster.pass(Duration::from_secs(10));
    cluster.link(3, 1);
    cluster.link(3, 2);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.leaders(), [3]);
    assert!([1, 2].iter().all(|id| cluster.boards[id].left_behind.is_some()));
    assert!(cluster.boards[&3].gave_way.is_none());
}

#[test]
fn the_later_of_two_recoveries_wins() {
    let mut cluster = wrongly_recovered();
    let [_, second] = [1, 2].map(|id| cluster.stop(id));
    cluster.start(2, second);
    cluster.pass(Duration::from_secs(10));
    assert!(cluster.recover(2));
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.leaders(), [2, 3]);
    cluster.link(2, 3);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.leaders(), [2]);
    assert!(cluster.boards[&3].left_behind.is_some());
}

#[test]
fn a_board_with_a_restored_state_waits_until_no_peer_has_it() {
    let mut cluster = Cluster::led();
    let identity = cluster.membership(1).member().unwrap().members().cluster;
    let left_behind =
        Some("board 1 is still running with the state from which this one was copied".to_owned());
    cluster.start(4, Board { left_behind, brings: Some(identity), ..Board::default() });
    cluster.pass(Duration::from_secs(100));
    assert!(!cluster.recover(4), "the others live");
    [1, 2, 3].iter().for_each(|id| drop(cluster.stop(*id)));
    cluster.start(5, Board::default());
    cluster.pass(Duration::from_secs(100));
    assert!(!cluster.boards[&4].rechecks, "the third may have it");
    cluster.start(6, Board::default());
    cluster.pass(Duration::from_secs(2));
    assert!(cluster.boards[&4].rechecks);

    // Alternatively the operator gives the absent board up.
    cluster.boards.get_mut(&4).unwrap().rechecks = false;
    cluster.stop(6);
    assert!(cluster.recover(4));
    cluster.pass(Duration::from_secs(2));
    assert!(cluster.boards[&4].rechecks);
}
