//! Keeps the leadership on a board that can serve.
//!
//! Each board gossips its *obstacles*: whatever would keep it from serving.
//!
//! | kind | found by |
//! |---|---|
//! | [`FaultKind::NoBroker`] | a probe of each broker, with the module's login |
//! | [`FaultKind::NoFunctions`] | a probe of each endpoint, and the supervisor of the programs |
//! | [`FaultKind::FunctionsFail`] | the leader's calls. A standby remembers those of its last leadership |
//! | [`FaultKind::Damaged`] | the store, and the [comparison](super::checkpoint) of the copies |
//!
//! Obstacles do not affect elections, because a board with one may have the only complete log. A board that
//! wins an election passes the leadership to a [`fitter`] one before it builds a node, and a leader that gets
//! an obstacle hands over.
//!
//! Invariants:
//! - Leadership moves only to a strictly fitter board. So a fault that all boards share moves nothing, and
//!   functions that fail everywhere are tried once on each board.
//! - An outage shorter than [`OUTAGE_MIN`] is no obstacle.
//!
//! Left to other modules: the probes, gossip, the transfer, and the handover of a leader that lacks only its
//! brokers ([`broker_failover`](super::broker_failover)). docs/internals/protocols/replica.md has the
//! schedules.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::FaultKind;

use super::broker_failover::{BrokerFailover, View};
use super::members::BoardId;
use super::peer_info::{Fault, Table};

/// Each process has one. After each call, drain [`poll_output`](Self::poll_output).
pub struct Fitness {
    probes: Probes,
    /// The obstacles that were observed in the programs and in the node's function calls.
    seen: Vec<Fault>,
    /// Whether unreachable functions explain the failing calls. The calls may keep failing until their next
    /// retry.
    is_failure_explained: bool,
    failed: Option<FunctionsFailure>,
    /// Whether the leader was in trouble at the last round.
    is_alarmed: bool,
    /// Whether this board's node runs, with all its sessions connected.
    is_connected: bool,
    departure: Departure,
    outputs: VecDeque<FitnessOutput>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FitnessOutput {
    /// Probe the endpoints, and the brokers if asked. Then call [`Fitness::handle_probed`].
    Probe { with_brokers: bool },
    /// Transfer leadership to this board, after sending the current round of gossip.
    HandOver { to: BoardId },
}

/// The schedule and the results of this board's probes.
struct Probes {
    due: Instant,
    /// When the probe in progress began.
    began: Option<Instant>,
    /// When the first of the failed probes in a row began.
    failing_since: Option<Instant>,
    obstacles: Vec<Fault>,
}

/// The functions failed on every message when this board last led.
struct FunctionsFailure {
    text: String,
    /// The latest leader on which they failed too. If they recover there, this board was not the cause.
    shared_with: Option<BoardId>,
}

/// A leader's progress towards a handover.
#[derive(Clone, Copy)]
enum Departure {
    Stays,
    /// A fitter board has been available since then.
    Waits {
        since: Instant,
    },
    /// The handover has begun, and is repeated then if this board still leads.
    Leaves {
        again_at: Instant,
    },
}

impl Fitness {
    /// `failed` is the previous process's [`failure`](Self::failure).
    pub fn new(now: Instant, failed: Option<String>) -> Self {
        Self {
            probes: Probes { due: now, began: None, failing_since: None, obstacles: Vec::new() },
            seen: Vec::new(),
            is_failure_explained: false,
            failed: failed.map(|text| FunctionsFailure { text, shared_with: None }),
            is_alarmed: false,
            is_connected: false,
            departure: Departure::Stays,
            outputs: VecDeque::new(),
        }
    }

    /// This board's node has been built, so its calls will show again whether the functions work.
    pub fn handle_built(&mut self) {
        self.failed = None;
    }

    /// Records the obstacles that are currently observed in the programs and in the node's function calls.
    pub fn handle_seen(&mut self, obstacles: Vec<Fault>) {
        self.seen = obstacles;
    }

    /// Handles the result of [`FitnessOutput::Probe`].
    pub fn handle_probed(&mut self, now: Instant, obstacles: Vec<Fault>) {
        let probes = &mut self.probes;
        let began = probes.began.take().unwrap_or(now);
        probes.failing_since = if obstacles.is_empty() { None } else { probes.failing_since.or(Some(began)) };
        let has_lasted = probes.failing_since.is_some_and(|since| now >= since + OUTAGE_MIN);
        let wait = if obstacles.is_empty() { PROBE_EVERY } else { OUTAGE_MIN };
        probes.due = probes.due.min(now + wait);
        probes.obstacles = if has_lasted { obstacles } else { Vec::new() };
    }

    /// Advances the protocol. Call it at each round of gossip. `broker_failover` keeps the pause between
    /// moves.
    pub fn handle_turn(&mut self, now: Instant, view: &View<'_>, broker_failover: &mut BrokerFailover) {
        let is_leader = view.leader == Some(view.own);
        self.is_connected = broker_failover.is_connected();
        let is_unreachable =
            has(&self.probes.obstacles, &FaultKind::NoFunctions) || has(&self.seen, &FaultKind::NoFunctions);
        self.is_failure_explained =
            has(&self.seen, &FaultKind::FunctionsFail) && (self.is_failure_explained || is_unreachable);
        if let Some(leader) = view.leader
            && !is_leader
        {
            self.compare_failure(leader, obstacles_of(view.table, leader));
        }
        let has_trouble = view.leader.is_some_and(|leader| !obstacles_of(view.table, leader).is_empty());
        self.probe(now, has_trouble || is_leader && !self.is_connected);
        // Prefer the board with the longest log. A board that is only a few entries behind may still need a
        // copy of the base, and would then never catch up with this one.
        let furthest = |board: &BoardId| Reverse(view.table.of(*board).map(|row| row.synced));
        let fitter = fitter(view.own, view.table, &view.successors).into_iter().min_by_key(furthest);
        match fitter {
            Some(to) if is_leader => self.depart(now, to, view, broker_failover),
            _ => self.departure = Departure::Stays,
        }
    }

    /// The obstacles that this board gossips. `damage` describes what is wrong with its base.
    pub fn obstacles(&self, damage: Option<&str>) -> Vec<Fault> {
        let probed =
            self.probes.obstacles.iter().filter(|it| it.kind != FaultKind::NoBroker || !self.is_connected);
        let programs = self.seen.iter().filter(|it| it.kind != FaultKind::FunctionsFail);
        let damage = damage.map(|text| Fault::new(FaultKind::Damaged, text));
        let failure = self.failure().map(|text| Fault::new(FaultKind::FunctionsFail, text));
        damage.into_iter().chain(failure).chain(programs.chain(probed).cloned()).take(OBSTACLES_MAX).collect()
    }

    /// How the functions fail on this board, or failed when it last led. Pass it to the next process.
    pub fn failure(&self) -> Option<&str> {
        let failing =
            self.seen.iter().find(|it| it.kind == FaultKind::FunctionsFail && !self.is_failure_explained);
        failing.map(|it| &*it.text).or(self.failed.as_ref().map(|failed| &*failed.text))
    }

    pub fn poll_output(&mut self) -> Option<FitnessOutput> {
        self.outputs.pop_front()
    }

    fn compare_failure(&mut self, leader: BoardId, of_leader: &[Fault]) {
        let Some(failed) = &mut self.failed else { return };
        if has(of_leader, &FaultKind::FunctionsFail) {
            failed.shared_with = Some(leader);
        } else if failed.shared_with == Some(leader) {
            self.failed = None;
        }
    }

    /// Probes when that is due, and whenever the leader's trouble begins or ends: all boards may share it.
    fn probe(&mut self, now: Instant, is_alarmed: bool) {
        let probes = &mut self.probes;
        if std::mem::replace(&mut self.is_alarmed, is_alarmed) != is_alarmed {
            probes.due = now;
        }
        if probes.began.is_none() && probes.due <= now {
            probes.began = Some(now);
            probes.due = Instant::MAX;
            self.outputs.push_back(FitnessOutput::Probe { with_brokers: !self.is_connected });
        }
    }

    fn depart(&mut self, now: Instant, to: BoardId, view: &View<'_>, broker_failover: &mut BrokerFailover) {
        let [own, other] = [view.own, to].map(|board| Handicap::of(view.table, board));
        if (Handicap { brokers: 0, ..own }) <= (Handicap { brokers: 0, ..other }) {
            self.departure = Departure::Stays;
            return;
        }
        let is_due = match self.departure {
            Departure::Leaves { again_at } => again_at <= now,
            // Hand over at once. Damage is specific to this board and survives a restart, so leadership
            // cannot bounce back.
            _ if other.damage < own.damage => true,
            Departure::Waits { since } => {
                now >= since + PATIENCE && broker_failover.begin_move(view.runtime_ms)
            }
            Departure::Stays => {
                self.departure = Departure::Waits { since: now };
                false
            }
        };
        if is_due {
            self.departure = Departure::Leaves { again_at: now + HAND_OVER_EVERY };
            self.outputs.push_back(FitnessOutput::HandOver { to });
        }
    }
}

/// The fittest of the `candidates`, if they are fitter than `own`.
pub fn fitter(own: BoardId, table: &Table, candidates: &BTreeSet<BoardId>) -> BTreeSet<BoardId> {
    let handicap = |board: &BoardId| Handicap::of(table, *board);
    let least = candidates.iter().map(handicap).min().filter(|least| *least < handicap(&own));
    candidates.iter().filter(|board| Some(handicap(board)) == least).copied().collect()
}

/// The obstacles that `board` gossips. A version that does not gossip them counts as having none.
pub fn obstacles_of(table: &Table, board: BoardId) -> &[Fault] {
    table.of(board).and_then(|peer_info| peer_info.obstacles.as_deref()).unwrap_or_default()
}

pub(super) fn has(faults: &[Fault], kind: &FaultKind) -> bool {
    faults.iter().any(|fault| fault.kind == *kind)
}

/// A board's obstacles by kind. The most serious kinds come first. Damage is the least serious, because it
/// stops only the affected key groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Handicap {
    brokers: usize,
    /// Also counts obstacles of unknown kinds, which later versions may report.
    unreachable: usize,
    failing: usize,
    damage: usize,
}

impl Handicap {
    fn of(table: &Table, board: BoardId) -> Self {
        let mut handicap = Self::default();
        for obstacle in obstacles_of(table, board) {
            *match obstacle.kind {
                FaultKind::NoBroker => &mut handicap.brokers,
                FaultKind::FunctionsFail => &mut handicap.failing,
                FaultKind::Damaged => &mut handicap.damage,
                _ => &mut handicap.unreachable,
            } += 1;
        }
        handicap
    }
}

/// Interval between successful probes. Each costs the broker a connection and two lines of its log (chosen).
const PROBE_EVERY: Duration = Duration::from_secs(20);
/// Probes must fail for this long to count, and are repeated this often meanwhile. A restart takes less.
pub const OUTAGE_MIN: Duration = Duration::from_secs(3);
/// How long another board must look fitter before the leader hands over. This gives that board time to
/// discover whether it has the same obstacle.
const PATIENCE: Duration = Duration::from_secs(9);
/// Interval between attempts to hand over. Each holds up commits for half a second at most.
const HAND_OVER_EVERY: Duration = Duration::from_secs(3);
/// Obstacles in a board's gossip. Each takes less than 700 bytes.
const OBSTACLES_MAX: usize = 4;

const _: () = assert!(2 * OUTAGE_MIN.as_ticks() < PATIENCE.as_ticks());

#[cfg(test)]
mod tests;
