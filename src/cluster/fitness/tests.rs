//! The protocol's schedules. Each board has its own gossip table, so a report takes one round to arrive.

use super::*;
use crate::members::Members;
use crate::peer_info::PeerInfo;

/// Three connected boards. Board 0 leads at first.
struct Cluster {
    now: Instant,
    leader: usize,
    boards: Vec<Board>,
    moves: Vec<usize>,
    /// Transfers fail, as if the successor did not catch up in time.
    loses_moves: bool,
}

struct Board {
    table: GossipTable,
    failover: BrokerFailover,
    fitness: FitnessTracker,
    /// The kind of obstacle that a probe finds.
    probed: Option<FaultKind>,
    /// The functions fail on every message while this board leads.
    fails: bool,
    is_damaged: bool,
    synced: u64,
}

const ALL: [usize; 3] = [0, 1, 2];

fn id(at: usize) -> BoardId {
    BoardId(at as u64 + 1)
}

impl Cluster {
    fn new() -> Self {
        let now = Instant::from_secs(100);
        let board = |at| Board {
            table: GossipTable::new(now, id(at), 1, PeerInfo::default()),
            failover: BrokerFailover::new(0),
            fitness: FitnessTracker::new(now, None),
            probed: None,
            fails: false,
            is_damaged: false,
            synced: 0,
        };
        let mut cluster =
            Self { now, leader: 0, boards: ALL.map(board).into(), moves: Vec::new(), loses_moves: false };
        cluster.boards[0].failover.handle_built(now);
        cluster.pass(5);
        cluster
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            let successors = ALL.map(|at| self.turn(at));
            for at in ALL {
                while let Some((to, bytes)) = self.boards[at].table.poll_output() {
                    self.boards[usize::try_from(to.0).unwrap() - 1].table.handle_gossip(&bytes).unwrap();
                }
            }
            successors.into_iter().flatten().for_each(|to| self.hand_over(to));
        }
    }

    fn turn(&mut self, at: usize) -> Option<usize> {
        let now = self.now;
        let board = &mut self.boards[at];
        let others: BTreeSet<_> = ALL.into_iter().filter(|other| *other != at).map(id).collect();
        let fails = board.fails && self.leader == at;
        board.fitness.handle_seen(
            fails.then(|| BoardFault::new(FaultKind::FunctionsFail, "raises")).into_iter().collect(),
        );
        let leader = Some(id(self.leader));
        let successors = others.clone();
        let view =
            ClusterView { own: id(at), leader, runtime_ms: now.as_millis(), table: &board.table, successors };
        board.failover.handle_turn(now, &view);
        board.fitness.handle_turn(now, &view, &mut board.failover);
        let mut successor = None;
        while let Some(output) = board.fitness.poll_output() {
            match output {
                FitnessOutput::Probe { .. } => {
                    board.fitness.handle_probed(
                        now,
                        board.probed.iter().map(|it| BoardFault::new(it.clone(), "")).collect(),
                    );
                }
                FitnessOutput::HandOver { to } => successor = Some(usize::try_from(to.0).unwrap() - 1),
            }
        }
        let obstacles = Some(board.fitness.obstacles(board.is_damaged.then_some("a bit")));
        let reach = board.failover.peer_info();
        let synced = board.synced;
        let row = PeerInfo { hears: others, obstacles, reach, synced, ..PeerInfo::default() };
        board.table.handle_timeout(now, row, &Members::new(ALL.map(id)));
        successor
    }

    /// The old leader's process restarts, and the new one builds its node.
    fn hand_over(&mut self, to: usize) {
        self.moves.push(to);
        if self.loses_moves {
            return;
        }
        let old = &mut self.boards[std::mem::replace(&mut self.leader, to)];
        old.fitness = FitnessTracker::new(self.now, old.fitness.failure().map(str::to_owned));
        old.failover = BrokerFailover::new(0);
        self.boards[to].fitness.handle_built();
        self.boards[to].failover.handle_built(self.now);
    }

    /// The kinds of each board's obstacles, which all boards must agree on.
    fn kinds(&self) -> [String; 3] {
        let seen_by = |board: &Board| {
            ALL.map(|at| {
                obstacles_of(&board.table, id(at)).iter().map(|it| it.kind.as_str()).collect::<String>()
            })
        };
        assert!(self.boards.iter().all(|board| seen_by(board) == seen_by(&self.boards[0])));
        seen_by(&self.boards[0])
    }
}

#[test]
fn every_board_knows_a_standbys_obstacle_while_it_lasts() {
    let mut cluster = Cluster::new();
    cluster.boards[1].probed = Some(FaultKind::NoBroker);
    cluster.pass(25);
    assert_eq!(cluster.kinds(), ["", "no-broker", ""]);
    let fitter = |at: usize| fitter(id(at), &cluster.boards[at].table, &ALL.map(id).into());
    assert_eq!([fitter(1), fitter(2)], [[id(0), id(2)].into(), [].into()]);
    cluster.boards[1].probed = None;
    cluster.pass(5);
    assert_eq!((cluster.kinds(), cluster.moves.len()), (Default::default(), 0));
}

#[test]
fn a_short_outage_is_no_obstacle() {
    for begin in 0..25 {
        let mut cluster = Cluster::new();
        for second in 0..50 {
            cluster.boards[1].probed = (begin..begin + 2).contains(&second).then_some(FaultKind::NoBroker);
            cluster.pass(1);
            assert_eq!(cluster.kinds(), ["", "", ""]);
        }
    }
}

#[test]
fn a_leader_without_functions_hands_over_to_the_board_that_has_them() {
    let mut cluster = Cluster::new();
    cluster.boards[0].probed = Some(FaultKind::NoFunctions);
    cluster.boards[1].probed = Some(FaultKind::NoFunctions);
    cluster.pass(600);
    assert_eq!(cluster.moves, [2]);
}

#[test]
fn an_endpoint_that_is_down_for_all_moves_nothing() {
    for begin in 0..25 {
        let mut cluster = Cluster::new();
        cluster.pass(begin);
        for board in &mut cluster.boards {
            board.probed = Some(FaultKind::NoFunctions);
            board.fails = true;
        }
        cluster.pass(60);
        cluster.boards.iter_mut().for_each(|board| board.probed = None);
        // The leader's calls wait for their next retry.
        cluster.pass(60);
        assert_eq!((cluster.kinds(), cluster.moves.len()), (Default::default(), 0));
    }
}

#[test]
fn boards_on_which_the_functions_fail_stay_marked() {
    let mut cluster = Cluster::new();
    cluster.boards[0].fails = true;
    cluster.boards[1].fails = true;
    cluster.pass(3_000);
    assert_eq!(cluster.moves, [1, 2]);
    assert_eq!(cluster.kinds(), ["functions-fail", "functions-fail", ""]);
}

#[test]
fn functions_that_fail_everywhere_are_tried_once_on_each_board_and_blamed_on_none() {
    let mut cluster = Cluster::new();
    cluster.boards.iter_mut().for_each(|board| board.fails = true);
    cluster.pass(3_000);
    cluster.boards.iter_mut().for_each(|board| board.fails = false);
    cluster.pass(60);
    assert_eq!((cluster.kinds(), cluster.moves), (Default::default(), vec![1, 2]));
}

#[test]
fn a_damaged_leader_hands_over_at_once_and_until_it_succeeds() {
    let mut cluster = Cluster::new();
    cluster.boards[0].is_damaged = true;
    cluster.boards[1].is_damaged = true;
    cluster.loses_moves = true;
    cluster.pass(2);
    assert_eq!(cluster.moves, [2]);
    cluster.loses_moves = false;
    cluster.pass(60);
    assert_eq!((cluster.leader, cluster.moves), (2, vec![2, 2]));
}

#[test]
fn a_damaged_leader_stays_if_the_others_would_serve_nothing() {
    let mut cluster = Cluster::new();
    cluster.boards[1].probed = Some(FaultKind::NoBroker);
    cluster.boards[2].probed = Some(FaultKind::NoFunctions);
    cluster.pass(25);
    cluster.boards[0].is_damaged = true;
    cluster.pass(60);
    assert_eq!(
        (cluster.kinds(), cluster.moves.len()),
        (["damaged", "no-broker", "no-functions"].map(str::to_owned), 0)
    );
}

#[test]
fn a_leader_hands_over_to_the_fit_board_whose_log_is_furthest() {
    for (synced, unfit, successor) in
        [([9, 8], None, 1), ([8, 9], None, 2), ([8, 9], Some(FaultKind::NoBroker), 1)]
    {
        let mut cluster = Cluster::new();
        cluster.boards[1].synced = synced[0];
        cluster.boards[2].synced = synced[1];
        cluster.boards[2].probed = unfit;
        cluster.pass(25);
        cluster.boards[0].is_damaged = true;
        cluster.pass(60);
        assert_eq!(cluster.moves, [successor]);
    }
}
