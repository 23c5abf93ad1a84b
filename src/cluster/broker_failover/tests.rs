//! The protocol's schedules. Each board has its own gossip table, so a report takes one round to arrive.

use std::collections::BTreeMap;

use super::*;
use crate::members::Members;
use crate::peer_info::PeerInfo;

/// Fully connected boards 1, 2, …
struct Cluster {
    now: Instant,
    leader: u64,
    boards: BTreeMap<u64, Board>,
    members: Members,
    sessions: usize,
    /// How long a probe takes.
    probe_time: Duration,
    moves: Vec<(Instant, u64)>,
    probes: usize,
}

struct Board {
    table: GossipTable,
    failover: BrokerFailover,
    /// For each session, whether the board reaches its broker.
    reaches: Vec<bool>,
    /// A false result for the board's probes while it follows.
    false_probe: Option<usize>,
    /// The board's probes succeed although its sessions are not connected.
    probes_succeed: bool,
    is_dead: bool,
    has_all: bool,
    /// The board runs an older version, which does not answer.
    is_old: bool,
    probed: Vec<(Instant, u64)>,
}

impl Cluster {
    /// Board 1 leads.
    fn new(reaches: &[&[bool]]) -> Self {
        let now = Instant::from_secs(100);
        let ids = || (1..=reaches.len() as u64).map(BoardId);
        let sessions = reaches[0].len();
        let board = |(id, reaches): (BoardId, &&[bool])| {
            let mut table = GossipTable::new(now, id, 1_000, PeerInfo::default());
            ids().filter(|other| *other != id).for_each(|other| table.handle_opened(other));
            let failover = BrokerFailover::new(sessions);
            let reaches = reaches.to_vec();
            let board = Board {
                table,
                failover,
                reaches,
                false_probe: None,
                probes_succeed: false,
                is_dead: false,
                has_all: true,
                is_old: false,
                probed: Vec::new(),
            };
            (id.0, board)
        };
        let boards = ids().zip(reaches).map(board).collect();
        let members = Members::new(ids());
        let probe_time = Duration::from_millis(100);
        let mut cluster =
            Self { now, leader: 1, boards, members, sessions, probe_time, moves: Vec::new(), probes: 0 };
        cluster.lead(1);
        cluster
    }

    fn lead(&mut self, board: u64) {
        self.leader = board;
        self.boards.get_mut(&board).unwrap().failover.handle_built(self.now);
    }

    /// Changes which brokers a board reaches.
    fn set(&mut self, board: u64, reaches: &[bool]) {
        self.boards.get_mut(&board).unwrap().reaches = reaches.to_vec();
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            let ids: Vec<u64> = self.boards.keys().copied().filter(|id| !self.boards[id].is_dead).collect();
            for id in &ids {
                self.turn(*id, &ids);
            }
            for id in &ids {
                while let Some((to, bytes)) = self.boards.get_mut(id).unwrap().table.poll_output() {
                    self.boards.get_mut(&to.0).unwrap().table.handle_gossip(&bytes).unwrap();
                }
            }
        }
    }

    fn turn(&mut self, id: u64, here: &[u64]) {
        let now = self.now;
        let leader = self.leader;
        let own = BoardId(id);
        let successors = here.iter().filter(|other| **other != id && self.boards[other].has_all);
        let successors = successors.map(|other| BoardId(*other)).collect();
        let board = self.boards.get_mut(&id).unwrap();
        if leader == id {
            for (session, is_reached) in board.reaches.iter().enumerate() {
                board.failover.handle_session(now, session, *is_reached);
            }
        }
        let reached = board.reaches.iter().filter(|is_reached| **is_reached).count();
        let reached = if leader == id { reached } else { board.false_probe.unwrap_or(reached) };
        let reached = if board.probes_succeed { board.reaches.len() } else { reached };
        for (_, asked_ms) in board.probed.extract_if(.., |(at, _)| *at <= now) {
            board.failover.handle_probed(asked_ms, reached);
        }
        let view = ClusterView {
            own,
            leader: Some(BoardId(leader)),
            runtime_ms: now.as_millis(),
            table: &board.table,
            successors,
        };
        board.failover.handle_turn(now, &view);
        let mut successor = None;
        while let Some(output) = board.failover.poll_output() {
            match output {
                BrokerFailoverOutput::Probe { asked_ms } => {
                    self.probes += 1;
                    board.probed.push((now + self.probe_time, asked_ms));
                }
                BrokerFailoverOutput::HandOver { to } => successor = Some(to.0),
            }
        }
        let hears = here.iter().filter(|other| **other != id).map(|other| BoardId(*other)).collect();
        let reach = if board.is_old { None } else { board.failover.peer_info() };
        board.table.handle_timeout(now, PeerInfo { hears, reach, ..PeerInfo::default() }, &self.members);
        if let Some(successor) = successor.filter(|successor| here.contains(successor)) {
            self.moves.push((now, successor));
            // A deposed leader restarts.
            self.boards.get_mut(&id).unwrap().failover = BrokerFailover::new(self.sessions);
            self.lead(successor);
        }
    }

    fn moves(&self) -> Vec<u64> {
        self.moves.iter().map(|(_, board)| *board).collect()
    }
}

const ALL: &[bool] = &[true, true];
const NONE: &[bool] = &[false, false];

#[test]
fn the_lead_moves_to_a_board_that_reaches_the_brokers() {
    let mut cluster = Cluster::new(&[ALL, ALL, ALL]);
    cluster.pass(60);
    assert_eq!((cluster.moves(), cluster.probes), (vec![], 0), "a cluster without trouble is quiet");
    cluster.set(1, NONE);
    let begin = cluster.now;
    cluster.pass(600);
    assert_eq!(cluster.moves(), [2]);
    assert!(cluster.moves[0].0 <= begin + Duration::from_secs(10), "{:?}", cluster.moves);
    assert_eq!(cluster.probes, 3, "each board probes once");
}

#[test]
fn a_broker_that_is_away_for_all_moves_nothing() {
    let mut cluster = Cluster::new(&[NONE, NONE, NONE]);
    cluster.pass(3_600);
    assert!(cluster.moves.is_empty(), "{:?}", cluster.moves);
    assert!(cluster.probes <= 3 * 3_600 / 20, "{} probes", cluster.probes);
    // The broker comes back for one board first.
    cluster.set(3, ALL);
    cluster.pass(30);
    assert_eq!(cluster.moves(), [3]);
}

#[test]
fn a_board_that_reaches_most_of_five_leads() {
    let mut cluster = Cluster::new(&[NONE, NONE, &[true, false], ALL, ALL]);
    cluster.pass(600);
    assert_eq!(cluster.moves(), [4]);
}

#[test]
fn a_broker_that_comes_back_ends_the_question() {
    let mut cluster = Cluster::new(&[NONE, ALL, ALL]);
    cluster.probe_time = Duration::from_secs(5);
    cluster.pass(7);
    assert_eq!(cluster.probes, 3, "they are asked");
    cluster.set(1, ALL);
    cluster.pass(600);
    assert_eq!((cluster.moves(), cluster.probes), (vec![], 3));
}

#[test]
fn a_chosen_board_that_dies_costs_one_pause() {
    let mut cluster = Cluster::new(&[NONE, ALL, ALL]);
    // Board 2 is still alive when the leader chooses it.
    cluster.pass(8);
    assert_eq!(cluster.moves(), [2]);
    cluster.boards.get_mut(&2).unwrap().is_dead = true;
    cluster.lead(1);
    cluster.pass(60);
    assert_eq!(cluster.moves(), [2, 3]);
}

#[test]
fn answers_to_an_older_question_count_for_nothing() {
    let mut cluster = Cluster::new(&[NONE, ALL, NONE]);
    // Each answer arrives after its question has expired.
    cluster.probe_time = ANSWER_WAIT_MAX + Duration::from_secs(15);
    cluster.pass(600);
    assert!(cluster.moves.is_empty(), "{:?}", cluster.moves);
    cluster.probe_time = Duration::from_secs(15);
    cluster.pass(90);
    assert_eq!(cluster.moves(), [2], "a slow network is no reason to stay");
}

#[test]
fn boards_that_each_reach_another_broker_leave_the_lead_where_it_is() {
    let mut cluster = Cluster::new(&[&[true, false], &[false, true], &[false, true]]);
    cluster.pass(600);
    assert!(cluster.moves.is_empty(), "{:?}", cluster.moves);
    cluster.set(2, ALL);
    cluster.pass(60);
    assert_eq!(cluster.moves(), [2]);
}

/// The broker is back, but the leader's sessions have not reconnected yet.
#[test]
fn a_session_that_waits_to_connect_moves_nothing() {
    let mut cluster = Cluster::new(&[NONE, ALL, ALL]);
    cluster.boards.get_mut(&1).unwrap().probes_succeed = true;
    cluster.pass(600);
    assert!(cluster.moves.is_empty(), "{:?}", cluster.moves);
}

/// The broker accepts every follower's probe, and then refuses its sessions.
#[test]
fn boards_that_are_wrong_about_what_they_reach_do_not_pass_the_lead_on() {
    let mut cluster = Cluster::new(&[NONE, NONE, NONE]);
    for board in cluster.boards.values_mut() {
        board.false_probe = Some(2);
    }
    let mut before = 0;
    let counts: Vec<usize> = (0..6)
        .map(|_| {
            cluster.pass(600);
            cluster.moves.len() - std::mem::replace(&mut before, cluster.moves.len())
        })
        .collect();
    assert!(
        counts[0] <= 5 && counts[1..].iter().all(|count| *count <= 1),
        "moves in 10 minutes each: {counts:?}"
    );
}

#[test]
fn a_board_that_lacks_something_or_cannot_answer_gets_no_lead() {
    let mut cluster = Cluster::new(&[NONE, ALL, ALL]);
    cluster.boards.get_mut(&2).unwrap().has_all = false;
    cluster.boards.get_mut(&3).unwrap().is_old = true;
    cluster.pass(120);
    assert!(cluster.moves.is_empty(), "{:?}", cluster.moves);
    cluster.boards.get_mut(&2).unwrap().has_all = true;
    cluster.pass(60);
    assert_eq!(cluster.moves(), [2], "one that answers is enough");
}
