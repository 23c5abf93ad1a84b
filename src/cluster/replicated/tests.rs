mod losses;

use fogfun_store::{StoreFailure, TermAndVote};

use super::*;
use crate::log::EntryPosition;
use crate::message::{ElectionKind, RaftMessage, Rpc};

/// Members on links without delay. Their disks sync immediately, or hang.
struct Cluster {
    now: Instant,
    boards: Vec<Board>,
    /// Links that drop all messages.
    cut: Vec<(usize, usize)>,
}

struct Board {
    member: ReplicatedStore,
    hangs: bool,
    /// The disk completes only writes without entries.
    hangs_with_entries: bool,
    /// The command that the store has not answered.
    asked: Option<StoreCommand>,
    last: u64,
    log: LogFill,
    leads: bool,
    /// The outputs for the shell and the node, in order.
    heard: Vec<ReplicatedOutput>,
}

impl Cluster {
    fn new(count: u64) -> Self {
        let now = Instant::from_secs(1000);
        let members = Members::new((1..=count).map(BoardId));
        let folded = FoldedPrefix { position: EntryPosition { term: 1, index: 1 }, members };
        let board = |id: u64| {
            let term_and_vote = TermAndVote { term: 1, vote: 0 };
            let raft = RaftStart {
                id: BoardId(id),
                term_and_vote,
                folded: folded.clone(),
                entries: Vec::new(),
                lost_end: None,
                seed: id,
            };
            let member = ReplicatedStore::new(
                now,
                MemberStart {
                    raft,
                    log: LogFill::Room,
                    checkpoint: None,
                    checkpoint_every: COMPARE_EVERY,
                    committed: 0,
                    base_reaches: 0,
                    write_blocked: None,
                },
            );
            Board {
                member,
                hangs: false,
                hangs_with_entries: false,
                asked: None,
                last: 1,
                log: LogFill::Room,
                leads: false,
                heard: Vec::new(),
            }
        };
        let mut cluster = Self { now, boards: (1..=count).map(board).collect(), cut: Vec::new() };
        for a in 0..cluster.boards.len() {
            for b in (0..cluster.boards.len()).filter(|b| *b != a) {
                cluster.input(a, RaftInput::Opened { board: BoardId(b as u64 + 1) });
            }
        }
        cluster
    }

    /// A cluster whose first board leads and has built its node.
    fn led() -> Self {
        let mut cluster = Self::new(3);
        cluster.lead(0);
        assert_eq!(cluster.leader(), Some(0));
        cluster.input(0, ReplicatedInput::Built);
        cluster
    }

    /// Restarts a board whose log has lost all entries after the first, up to `index` in the leader's term.
    fn damage_log(&mut self, at: usize, index: u64) {
        let MemberStatus { term, members, .. } = self.boards[at].member.status();
        let folded = FoldedPrefix { position: EntryPosition { term: 1, index: 1 }, members };
        let id = BoardId(at as u64 + 1);
        let term_and_vote = TermAndVote { term, vote: 0 };
        let lost_end = Some(EntryPosition { term, index });
        let raft = RaftStart { id, term_and_vote, folded, entries: Vec::new(), lost_end, seed: 7 };
        let start = MemberStart {
            raft,
            log: LogFill::Room,
            checkpoint: None,
            checkpoint_every: COMPARE_EVERY,
            committed: 0,
            base_reaches: 0,
            write_blocked: None,
        };
        let board = &mut self.boards[at];
        board.member = ReplicatedStore::new(self.now, start);
        board.leads = false;
        board.heard = Vec::new();
    }

    fn isolate(&mut self, at: usize) {
        self.cut = (0..self.boards.len()).flat_map(|other| [(at, other), (other, at)]).collect();
    }

    fn lead(&mut self, at: usize) {
        let message = RaftMessage { term: self.boards[at].member.status().term, rpc: Rpc::TimeoutNow };
        self.input(at, RaftInput::Message { from: BoardId(9), message });
    }

    /// Completes exactly one command of a hanging disk.
    fn answer(&mut self, at: usize, complete: bool) {
        let board = &mut self.boards[at];
        let command = board.asked.take().expect("the store was asked");
        let event = board.answer(command, complete);
        self.input(at, ReplicatedInput::Store(event));
    }

    fn leader(&self) -> Option<usize> {
        self.boards.iter().position(|board| board.leads)
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let due = |board: &Board| board.member.poll_timeout();
            let next = self.boards.iter().enumerate().filter_map(|(at, board)| Some((due(board)?, at))).min();
            let Some((due, at)) = next.filter(|(due, _)| *due <= end) else { break };
            self.now = self.now.max(due);
            self.boards[at].member.handle_timeout(self.now);
            self.settle();
        }
        self.now = end;
    }

    fn input(&mut self, at: usize, input: impl Into<ReplicatedInput>) {
        self.boards[at].member.handle_input(self.now, input.into());
        self.settle();
    }

    /// Delivers until nothing is in flight.
    fn settle(&mut self) {
        let mut is_quiet = false;
        while !std::mem::replace(&mut is_quiet, true) {
            for at in 0..self.boards.len() {
                while let Some(output) = self.boards[at].member.poll_output() {
                    is_quiet = false;
                    match output {
                        ReplicatedOutput::Raft(RaftEvent::Send { to, message }) => {
                            let from = BoardId(at as u64 + 1);
                            let to = usize::try_from(to.0).unwrap() - 1;
                            if !self.cut.contains(&(at, to)) {
                                let input = RaftInput::Message { from, message }.into();
                                self.boards[to].member.handle_input(self.now, input);
                            }
                        }
                        ReplicatedOutput::Store(command) => {
                            assert!(
                                self.boards[at].asked.replace(command).is_none(),
                                "one command at a time"
                            );
                        }
                        output => {
                            let board = &mut self.boards[at];
                            board.leads |= matches!(output, ReplicatedOutput::Leads { .. });
                            board.leads &= !matches!(output, ReplicatedOutput::Deposed);
                            board.heard.push(output);
                        }
                    }
                }
                let board = &mut self.boards[at];
                let syncs = |command: &StoreCommand| match command {
                    StoreCommand::Write { entries, .. } => !board.hangs_with_entries || entries.is_empty(),
                    _ => true,
                };
                if let Some(command) = board.asked.take_if(|command| !board.hangs && syncs(command)) {
                    is_quiet = false;
                    let event = board.answer(command, true);
                    board.member.handle_input(self.now, ReplicatedInput::Store(event));
                }
            }
        }
    }

    fn append(&mut self, epoch: u64) {
        let frame = LogEntry::Frame {
            view: 1,
            epoch: Epoch(epoch),
            time: Default::default(),
            sections: vec![vec![7; 1000]],
        };
        self.input(0, ReplicatedInput::Coordinator(StoreCommand::Append(vec![frame])));
    }

    /// The events that this board's node has received since the last call.
    fn node_events(&mut self, at: usize) -> Vec<String> {
        let heard = std::mem::take(&mut self.boards[at].heard);
        let of_node = heard.into_iter().filter_map(|output| match output {
            ReplicatedOutput::Coordinator(StoreEvent::Appended { synced, .. }) => {
                Some(format!("appended {synced}"))
            }
            ReplicatedOutput::Coordinator(StoreEvent::Folded { complete, .. }) => {
                Some(format!("folded {complete}"))
            }
            ReplicatedOutput::Coordinator(event) => Some(format!("{event:?}")),
            ReplicatedOutput::Deposed => Some("deposed".to_owned()),
            _ => None,
        });
        of_node.collect()
    }
}

impl Board {
    fn answer(&mut self, command: StoreCommand, complete: bool) -> StoreEvent {
        match command {
            StoreCommand::Write { follows, entries, .. } => {
                self.last = follows + entries.len() as u64;
                StoreEvent::Appended { synced: self.last, log: self.log }
            }
            StoreCommand::Rewrite => StoreEvent::Appended { synced: self.last, log: self.log },
            StoreCommand::FoldUpTo { last: up_to } => {
                assert!(up_to <= self.member.raft.committed());
                if complete {
                    self.log = LogFill::Room;
                }
                self.heard.push(ReplicatedOutput::Store(StoreCommand::FoldUpTo { last: up_to }));
                StoreEvent::Folded {
                    epoch: Epoch(0),
                    complete,
                    log: self.log,
                    damage: None,
                    digest: Some(up_to),
                }
            }
            other => panic!("{other:?} is no command"),
        }
    }
}

#[test]
fn a_node_hears_in_its_own_count_what_a_majority_has() {
    let mut cluster = Cluster::led();
    let ReplicatedOutput::Leads { up_to, .. } = *cluster.boards[0]
        .heard
        .iter()
        .find(|output| matches!(output, ReplicatedOutput::Leads { .. }))
        .unwrap()
    else {
        panic!()
    };
    cluster.node_events(0);
    cluster.append(1);
    assert_eq!(cluster.node_events(0), [format!("appended {}", up_to + 1)]);
    // An entry that the node did not append comes in between.
    cluster.input(0, RaftInput::Members { wanted: [1, 2].map(BoardId).into() });
    cluster.append(2);
    assert_eq!(cluster.node_events(0), [format!("appended {}", up_to + 2)]);
    assert!(up_to + 3 < cluster.boards[0].member.status().committed + 1);
    // Both remaining voters are needed for a majority.
    cluster.boards[1].hangs = true;
    cluster.append(3);
    assert_eq!(cluster.node_events(0), [""; 0]);
    cluster.boards[1].hangs = false;
    cluster.settle();
    assert_eq!(cluster.node_events(0), [format!("appended {}", up_to + 3)]);
}

#[test]
fn a_lead_that_is_over_answers_nothing() {
    let mut cluster = Cluster::led();
    cluster.node_events(0);
    cluster.cut = vec![(0, 1), (0, 2), (1, 0), (2, 0)];
    cluster.append(1);
    cluster.input(0, RaftInput::Confirm { question: 1 });
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.node_events(0), ["deposed"]);
    let other = cluster.leader().expect("the others have a leader");
    cluster.cut.clear();
    cluster.pass(Duration::from_secs(1));
    cluster.append(2);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.node_events(0), [""; 0]);
    assert_eq!(cluster.boards[0].member.status().leader, Some(BoardId(other as u64 + 1)));
    assert_eq!(cluster.boards[0].member.status().committed, cluster.boards[other].member.status().committed);
}

#[test]
fn a_damaged_log_elects_no_board_that_lacks_a_committed_entry() {
    let mut cluster = Cluster::led();
    cluster.isolate(2);
    cluster.append(1);
    assert_eq!(cluster.node_events(0), ["appended 3"]);
    cluster.isolate(0);
    cluster.damage_log(1, 3);
    cluster.pass(Duration::from_secs(30));
    assert_eq!(cluster.leader(), None);
    cluster.cut.clear();
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.leader(), Some(0));
    assert!(!cluster.boards[1].member.status().is_log_damaged);
}

#[test]
fn a_damaged_log_elects_a_board_that_has_all_it_may_have_had() {
    let mut cluster = Cluster::led();
    cluster.append(1);
    cluster.pass(Duration::from_secs(1));
    cluster.isolate(0);
    cluster.damage_log(1, 3);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_leader_repairs_a_log_whose_lost_end_is_unknown() {
    let mut cluster = Cluster::led();
    cluster.append(1);
    cluster.damage_log(1, u64::MAX);
    cluster.pass(Duration::from_secs(1));
    let is_repaired = |output: &_| matches!(output, ReplicatedOutput::Raft(RaftEvent::LogRepaired));
    assert!(cluster.boards[1].heard.iter().any(is_repaired));
    cluster.isolate(0);
    cluster.pass(Duration::from_secs(10));
    assert!(matches!(cluster.leader(), Some(1 | 2)));
}

#[test]
fn the_only_board_reports_what_its_log_has_lost() {
    let mut cluster = Cluster::new(1);
    cluster.pass(Duration::from_secs(1));
    cluster.damage_log(0, 2);
    cluster.pass(Duration::from_secs(1));
    let is_loss = |output: &_| matches!(output, ReplicatedOutput::Leads { leader_context, .. } if leader_context.is_degraded && !leader_context.is_recovered);
    assert!(cluster.boards[0].heard.iter().any(is_loss));
}

#[test]
fn a_board_with_a_damaged_log_can_be_recovered() {
    let mut cluster = Cluster::led();
    cluster.isolate(1);
    cluster.damage_log(1, u64::MAX);
    assert!(cluster.boards[1].member.recover(cluster.now, 0));
    cluster.settle();
    assert!(cluster.boards[1].leads && !cluster.boards[1].member.status().is_log_damaged);
}

#[test]
fn a_board_goes_on_alone_only_when_no_majority_is_there() {
    let mut cluster = Cluster::led();
    cluster.append(1);
    cluster.input(2, RaftInput::Closed { board: BoardId(1) });
    assert!(!cluster.boards[2].member.recover(cluster.now, 0), "two are there");
    cluster.cut = vec![(0, 2), (1, 2), (2, 0), (2, 1)];
    cluster.input(2, RaftInput::Closed { board: BoardId(2) });
    let last = cluster.boards[2].last;
    assert!(cluster.boards[2].member.recover(cluster.now, 0));
    cluster.settle();
    let members = cluster.boards[2].member.status().members;
    assert_eq!((members.voters, members.behind), ([BoardId(3)].into(), last));
    let is_careful = |output: &ReplicatedOutput| matches!(output, ReplicatedOutput::Leads { leader_context, .. } if leader_context.is_degraded && leader_context.is_recovered);
    assert!(cluster.boards[2].heard.iter().any(is_careful), "brokers may know more");
}

#[test]
fn a_leader_that_only_asks_for_votes_is_none_and_holds_up_no_recovery() {
    let mut cluster = Cluster::led();
    // The leader has restarted and reconnected, and the third board is gone.
    let message = RaftMessage {
        term: cluster.boards[1].member.status().term + 1,
        rpc: Rpc::RequestVote { election: ElectionKind::PreVote, last: EntryPosition { term: 9, index: 99 } },
    };
    cluster.boards[1]
        .member
        .handle_input(cluster.now, RaftInput::Message { from: BoardId(1), message }.into());
    assert_eq!(cluster.boards[1].member.leader(), None);
}

#[test]
fn a_new_leader_continues_from_the_runtime_time_of_its_voters() {
    let mut cluster = Cluster::led();
    cluster.cut = vec![(0, 2), (2, 0)];
    cluster.input(0, RaftInput::Runtime { runtime_ms: HOUR_MS });
    cluster.pass(Duration::from_millis(200));
    cluster.cut.extend([(0, 1), (1, 0)]);
    cluster.lead(2);
    assert!(handed_ms(&cluster, 2) >= Some(HOUR_MS), "{:?}", cluster.boards[2].heard);
}

#[test]
fn a_new_leader_is_not_ahead_of_the_last_one_though_its_clock_was() {
    let mut cluster = Cluster::led();
    cluster.input(0, RaftInput::Runtime { runtime_ms: HOUR_MS });
    cluster.input(2, RaftInput::Runtime { runtime_ms: 2 * HOUR_MS });
    let told_at = cluster.now;
    cluster.pass(Duration::from_millis(200));
    cluster.cut = vec![(0, 2), (2, 0), (0, 1), (1, 0)];
    cluster.lead(2);
    let of_last_leader = HOUR_MS + (cluster.now - told_at).as_millis();
    assert!((HOUR_MS..=of_last_leader).contains(&handed_ms(&cluster, 2).unwrap()));
}

#[test]
fn a_candidate_takes_a_voters_time_only_from_the_last_leader_of_its_log() {
    for (missed_terms, expected) in [(0, Some(2 * HOUR_MS)), (1, None)] {
        let mut cluster = Cluster::led();
        cluster.pass(Duration::from_millis(200));
        let now = cluster.now;
        let member = &mut cluster.boards[2].member;
        member.handle_input(now, RaftInput::Closed { board: member.leader().unwrap() }.into());
        let term = member.status().term;
        let last = EntryPosition::default();
        let rpc = Rpc::VoteGranted {
            election: ElectionKind::PreVote,
            last,
            committed: 0,
            runtime_ms: 2 * HOUR_MS,
            runtime_term: term - missed_terms,
        };
        member.handle_input(
            now,
            RaftInput::Message { from: BoardId(2), message: RaftMessage { term, rpc } }.into(),
        );
        assert_eq!(member.runtime().read(now).map(|time| time.as_millis()), expected);
    }
}

#[test]
fn the_first_leader_after_a_start_of_all_boards_knows_no_runtime_time() {
    assert_eq!(handed_ms(&Cluster::led(), 0), None);
}

/// The runtime time now, by the clock that this board has handed to its node.
fn handed_ms(cluster: &Cluster, board: usize) -> Option<u64> {
    let clock = cluster.boards[board].heard.iter().find_map(|output| match output {
        ReplicatedOutput::Leads { leader_context, .. } => Some(leader_context.runtime),
        _ => None,
    });
    clock.unwrap().read(cluster.now).map(|runtime| runtime.as_millis())
}

const HOUR_MS: u64 = 3_600_000;

#[test]
fn a_leader_whose_disk_hangs_commits_within_a_bound_and_gives_the_lead_away() {
    let mut cluster = Cluster::led();
    cluster.node_events(0);
    cluster.boards[0].hangs = true;
    for epoch in 1..=4 {
        cluster.append(epoch);
        cluster.pass(Duration::from_millis(100));
    }
    assert_eq!(cluster.node_events(0).len(), 3, "the last one is held back: too much is in memory only");
    cluster.pass(Duration::from_secs(6));
    assert_eq!(cluster.node_events(0), ["deposed"]);
    assert!(cluster.leader().is_some_and(|leader| leader != 0));
}

#[test]
fn a_disk_that_fails_is_asked_again_and_the_node_hears_nothing_of_it() {
    let mut cluster = Cluster::led();
    cluster.node_events(0);
    cluster.boards[0].hangs = true;
    cluster.append(1);
    assert!(matches!(cluster.boards[0].asked.take(), Some(StoreCommand::Write { .. })));
    let failed = StoreEvent::Failed { failure: StoreFailure::DiskFull, text: "full".to_owned() };
    cluster.input(0, ReplicatedInput::Store(failed));
    assert_eq!(cluster.boards[0].member.status().write_blocked.as_deref(), Some("DiskFull: full"));
    cluster.pass(Duration::from_millis(200));
    assert!(matches!(cluster.boards[0].asked, Some(StoreCommand::Rewrite)));
    cluster.boards[0].hangs = false;
    cluster.settle();
    assert_eq!(cluster.boards[0].member.status().write_blocked, None);
    assert_eq!(cluster.node_events(0).len(), 1);
}

#[test]
fn disks_that_were_full_for_an_hour_do_not_hold_up_the_next_election() {
    let mut cluster = Cluster::led();
    cluster.boards[1].hangs = true;
    cluster.boards[2].hangs = true;
    cluster.append(1);
    cluster.pass(Duration::from_secs(3600));
    cluster.boards[1].hangs = false;
    cluster.boards[2].hangs = false;
    cluster.settle();
    let leader_is_lost = vec![(0, 1), (0, 2), (1, 0), (2, 0)];
    cluster.cut = [leader_is_lost.clone(), vec![(1, 2), (2, 1)]].concat();
    cluster.pass(Duration::from_secs(3));
    assert_eq!(cluster.leader(), None);
    cluster.cut = leader_is_lost;
    cluster.pass(Duration::from_secs(60));
    assert!(cluster.leader().is_some());
}

#[test]
fn a_follower_without_room_for_more_state_takes_no_more_of_the_log() {
    let mut cluster = Cluster::led();
    let small = 1;
    cluster.boards[small].log = LogFill::Full;
    cluster.boards[small].hangs = true;
    cluster.append(1);
    cluster.answer(small, true);
    cluster.pass(Duration::from_millis(200));
    assert!(matches!(cluster.boards[small].asked.take(), Some(StoreCommand::FoldUpTo { .. })));
    cluster.input(small, ReplicatedInput::Store(StoreEvent::NotFolded { text: "no room".to_owned() }));
    cluster.node_events(0);
    cluster.append(2);
    assert_eq!(cluster.node_events(0).len(), 1, "the others go on");
    cluster.pass(Duration::from_secs(1));
    assert!(cluster.boards[small].asked.is_none());
    assert_eq!(cluster.boards[small].member.status().write_blocked.as_deref(), Some("no room"));
    // The full board still votes, and could lead.
    cluster.cut = vec![(0, 1), (0, 2), (1, 0), (2, 0)];
    cluster.boards[small].hangs = false;
    cluster.pass(Duration::from_secs(3));
    assert!(cluster.leader().is_some_and(|leader| leader != 0));
    // The operator has freed space.
    cluster.cut.clear();
    cluster.pass(Duration::from_secs(6));
    assert_eq!(cluster.boards[small].last, cluster.boards[0].last);
    assert_eq!(cluster.boards[small].member.status().write_blocked, None);
}

#[test]
fn boards_fold_in_turn() {
    let mut cluster = Cluster::led();
    for board in &mut cluster.boards {
        board.log = LogFill::FoldDue;
        board.heard.clear();
    }
    let mut folds = Vec::new();
    for epoch in 1..200 {
        cluster.append(epoch);
        cluster.pass(Duration::from_millis(100));
        for (at, board) in cluster.boards.iter_mut().enumerate() {
            let heard = std::mem::take(&mut board.heard);
            for output in heard {
                match output {
                    ReplicatedOutput::Store(StoreCommand::FoldUpTo { .. }) => folds.push((epoch, at)),
                    ReplicatedOutput::Coordinator(StoreEvent::Appended { log: LogFill::FoldDue, .. }) => {
                        folds.push((epoch, at));
                        board.log = LogFill::Room;
                    }
                    _ => {}
                }
            }
        }
    }
    let mut boards: Vec<usize> = folds.iter().map(|(_, at)| *at).collect();
    boards.sort_unstable();
    boards.dedup();
    assert_eq!(boards, [0, 1, 2], "{folds:?}");
    let is_apart = |pair: &[(u64, usize)]| pair[0].1 == pair[1].1 || pair[1].0 - pair[0].0 > 20;
    assert!(folds.windows(2).all(is_apart), "{folds:?}");
}

const COMPARE_EVERY: Duration = Duration::from_secs(60);

#[test]
fn every_board_ends_a_fold_where_all_are_compared_and_an_idle_cluster_compares_nothing() {
    let mut cluster = Cluster::led();
    // The first checkpoint comes early in a term. The logs have room throughout.
    for epoch in 1..=200 {
        cluster.append(epoch);
        cluster.pass(Duration::from_millis(100));
        let is_wanted = |output: &ReplicatedOutput| matches!(output, ReplicatedOutput::FoldWanted);
        if cluster.boards[0].heard.extract_if(.., |output| is_wanted(output)).next().is_some() {
            cluster.input(0, ReplicatedInput::Coordinator(StoreCommand::Fold));
        }
    }
    let checkpoints = |cluster: &Cluster| {
        let checkpoint = |board: &Board| board.member.checkpoint().map(|of| (of.position, of.digest));
        cluster.boards.iter().map(checkpoint).collect::<Vec<_>>()
    };
    let first = checkpoints(&cluster)[0].expect("they were compared");
    assert_eq!(checkpoints(&cluster), [Some(first); 3]);
    assert!(
        first.0.index < cluster.boards[0].member.status().committed,
        "folds end there, not at the log's end"
    );

    cluster.pass(COMPARE_EVERY * 2);
    let committed = cluster.boards[0].member.status().committed;
    cluster.pass(COMPARE_EVERY * 9);
    assert_eq!(cluster.boards[0].member.status().committed, committed);
}

#[test]
fn a_board_under_repair_does_not_fold() {
    let mut cluster = Cluster::led();
    cluster.append(1);
    cluster.boards[1].log = LogFill::FoldDue;
    cluster.input(1, ReplicatedInput::Repair { from: BoardId(3) });
    let copies = |board: &Board| {
        board
            .heard
            .iter()
            .filter(|output| {
                matches!(output, ReplicatedOutput::Raft(RaftEvent::Copy { from: BoardId(3), .. }))
            })
            .count()
    };
    for epoch in 2..=100 {
        cluster.append(epoch);
        cluster.pass(Duration::from_millis(100));
    }
    assert_eq!(copies(&cluster.boards[1]), 1);
    assert!(
        !cluster.boards[1]
            .heard
            .iter()
            .any(|output| matches!(output, ReplicatedOutput::Store(StoreCommand::FoldUpTo { .. })))
    );
}

#[test]
fn a_node_is_built_on_a_base_at_rest_and_hears_of_later_folds_only() {
    let mut cluster = Cluster::led();
    cluster.append(1);
    // The second board is in the middle of a fold when it is elected.
    cluster.boards[1].log = LogFill::Full;
    cluster.boards[1].hangs = true;
    // The other disks sync their votes, but not the new leader's first entry.
    cluster.boards[0].hangs_with_entries = true;
    cluster.boards[2].hangs_with_entries = true;
    cluster.lead(1);
    cluster.answer(1, true);
    assert!(matches!(cluster.boards[1].asked, Some(StoreCommand::FoldUpTo { .. })));
    cluster.answer(1, false);
    assert!(matches!(cluster.boards[1].asked, Some(StoreCommand::Write { .. })));
    cluster.answer(1, true);
    let Some(StoreCommand::FoldUpTo { last: old }) = cluster.boards[1].asked else { panic!() };
    cluster.boards[0].hangs_with_entries = false;
    cluster.boards[2].hangs_with_entries = false;
    cluster.settle();
    assert_eq!(cluster.leader(), None, "its base changes");
    cluster.answer(1, false);
    assert_eq!(cluster.leader(), Some(1));
    assert!(cluster.boards[1].asked.is_none(), "no fold while workers are built");
    cluster.input(1, ReplicatedInput::Built);
    cluster.node_events(1);
    cluster.input(1, ReplicatedInput::Coordinator(StoreCommand::Fold));
    assert!(matches!(cluster.boards[1].asked, Some(StoreCommand::FoldUpTo { last: up_to }) if up_to == old));
    cluster.answer(1, true);
    assert_eq!(cluster.node_events(1), ["folded false"], "it ends before what the workers were built from");
    cluster.input(1, ReplicatedInput::Coordinator(StoreCommand::Fold));
    cluster.answer(1, true);
    assert_eq!(cluster.node_events(1), ["folded true"]);
}

#[test]
fn an_elected_board_passes_the_leadership_to_a_fitter_one_without_serving() {
    let mut cluster = Cluster::new(3);
    cluster.input(0, ReplicatedInput::Fitter([BoardId(3)].into()));
    cluster.lead(0);
    assert_eq!(cluster.leader(), Some(2));
    let served = |output: &ReplicatedOutput| {
        matches!(output, ReplicatedOutput::Leads { .. } | ReplicatedOutput::Deposed)
    };
    assert!(!cluster.boards[0].heard.iter().any(served));
}

#[test]
fn an_elected_board_serves_if_the_fitter_one_never_catches_up() {
    let mut cluster = Cluster::new(3);
    cluster.boards[2].hangs_with_entries = true;
    cluster.input(0, ReplicatedInput::Fitter([BoardId(3)].into()));
    cluster.lead(0);
    cluster.pass(PASS_ON_MAX / 2);
    assert_eq!(cluster.leader(), None);
    cluster.pass(PASS_ON_MAX);
    assert_eq!(cluster.leader(), Some(0));
}

#[test]
fn a_follower_calls_only_a_slow_board_behind() {
    let mut cluster = Cluster::led();
    let mut epochs = 1..;
    let mut have_all = |cluster: &mut Cluster| {
        epochs.by_ref().take(300).for_each(|epoch| cluster.append(epoch));
        cluster.pass(Duration::from_secs(1));
        // The commit index advances after the last heartbeat.
        epochs.by_ref().take(300).for_each(|epoch| cluster.append(epoch));
        [1, 2, 3].map(|board| cluster.boards[1].member.status().has_all(BoardId(board)))
    };
    assert_eq!(have_all(&mut cluster), [true; 3]);
    cluster.boards[2].hangs = true;
    assert_eq!(have_all(&mut cluster), [true, true, false]);
}
