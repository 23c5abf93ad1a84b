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
//! brokers ([`broker_failover`](super::broker_failover)). docs/internals/protocols/replication.md has the
//! failure scenarios.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::FaultKind;

use super::broker_failover::{BrokerFailover, ClusterView};
use super::members::BoardId;
use super::peer_info::{BoardFault, GossipTable};

/// Tracks what would keep this board from serving, and makes a leader hand over to a healthier board. Each
/// process has one. After each call, drain [`poll_output`](Self::poll_output).
pub struct FitnessTracker {
    probes: ProbeSchedule,
    /// The faults of this board's programs and function calls that would keep it from serving.
    seen: Vec<BoardFault>,
    /// Whether calls fail only because the functions were unreachable, so that the failure is not reported as
    /// a second fault. It stays set while calls fail, since they may do so until their next retry.
    is_failure_explained: bool,
    failed: Option<FunctionsFailure>,
    /// Whether, at the last round of gossip, the leader reported a fault that keeps it from serving, or this
    /// board led with a session disconnected. Each change triggers a probe.
    is_alarmed: bool,
    /// Whether this board's node runs, with all its sessions connected.
    is_connected: bool,
    departure: HandoverProgress,
    outputs: VecDeque<FitnessOutput>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FitnessOutput {
    /// Probe the functions' endpoints, and the brokers too if `with_brokers`. Then call
    /// [`FitnessTracker::handle_probed`].
    Probe { with_brokers: bool },
    /// Transfer leadership to the board `to`, after sending the current round of gossip.
    HandOver { to: BoardId },
}

/// The schedule and the results of this board's probes.
struct ProbeSchedule {
    due: Instant,
    /// When the probe in progress began.
    began: Option<Instant>,
    /// Since when every probe has failed; `None` if the last probe succeeded.
    failing_since: Option<Instant>,
    obstacles: Vec<BoardFault>,
}

/// The functions failed on every message when this board last led.
struct FunctionsFailure {
    text: String,
    /// The latest other leader on which the functions failed too. If they recover there, this board was not
    /// the cause, and forgets the failure.
    shared_with: Option<BoardId>,
}

/// A leader's progress towards a handover.
#[derive(Clone, Copy)]
enum HandoverProgress {
    Stays,
    /// A board that could serve better has been available from `since` on. The leader waits before it hands
    /// over.
    Waits {
        since: Instant,
    },
    /// The leader has begun to hand over, and tries again at `again_at` if it still leads.
    Leaves {
        again_at: Instant,
    },
}

impl FitnessTracker {
    /// `failed` says how the functions failed when this board last led: the previous process's
    /// [`failure`](Self::failure).
    pub fn new(now: Instant, failed: Option<String>) -> Self {
        Self {
            probes: ProbeSchedule { due: now, began: None, failing_since: None, obstacles: Vec::new() },
            seen: Vec::new(),
            is_failure_explained: false,
            failed: failed.map(|text| FunctionsFailure { text, shared_with: None }),
            is_alarmed: false,
            is_connected: false,
            departure: HandoverProgress::Stays,
            outputs: VecDeque::new(),
        }
    }

    /// Forgets that the functions failed when this board last led. Call it when this board, as the new
    /// leader, has built its node, whose calls will show again whether the functions work.
    pub fn handle_built(&mut self) {
        self.failed = None;
    }

    /// Records the current faults of this board's programs and function calls, which would keep it from
    /// serving.
    pub fn handle_seen(&mut self, obstacles: Vec<BoardFault>) {
        self.seen = obstacles;
    }

    /// Handles the result of [`FitnessOutput::Probe`]: the brokers and endpoints that this board cannot use.
    pub fn handle_probed(&mut self, now: Instant, obstacles: Vec<BoardFault>) {
        let probes = &mut self.probes;
        let began = probes.began.take().unwrap_or(now);
        probes.failing_since = if obstacles.is_empty() { None } else { probes.failing_since.or(Some(began)) };
        let has_lasted = probes.failing_since.is_some_and(|since| now >= since + OUTAGE_MIN);
        let wait = if obstacles.is_empty() { PROBE_EVERY } else { OUTAGE_MIN };
        probes.due = probes.due.min(now + wait);
        probes.obstacles = if has_lasted { obstacles } else { Vec::new() };
    }

    /// Starts a probe if one is due, and makes a leader hand over to a healthier board. Call it at each round
    /// of gossip. `broker_failover` enforces the pause between leadership transfers.
    pub fn handle_turn(
        &mut self,
        now: Instant,
        view: &ClusterView<'_>,
        broker_failover: &mut BrokerFailover,
    ) {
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
        // copy of the database, and would then never catch up with this one.
        let furthest = |board: &BoardId| Reverse(view.table.get(*board).map(|row| row.synced));
        let fitter = fitter(view.own, view.table, &view.successors).into_iter().min_by_key(furthest);
        match fitter {
            Some(to) if is_leader => self.depart(now, to, view, broker_failover),
            _ => self.departure = HandoverProgress::Stays,
        }
    }

    /// The faults that would keep this board from serving, for its gossip. `damage` describes what is wrong
    /// with its database.
    pub fn obstacles(&self, damage: Option<&str>) -> Vec<BoardFault> {
        let probed =
            self.probes.obstacles.iter().filter(|it| it.kind != FaultKind::NoBroker || !self.is_connected);
        let programs = self.seen.iter().filter(|it| it.kind != FaultKind::FunctionsFail);
        let damage = damage.map(|text| BoardFault::new(FaultKind::Damaged, text));
        let failure = self.failure().map(|text| BoardFault::new(FaultKind::FunctionsFail, text));
        damage.into_iter().chain(failure).chain(programs.chain(probed).cloned()).take(OBSTACLES_MAX).collect()
    }

    /// The error with which the functions fail on this board, or failed when it last led. Pass it to the
    /// process that replaces this one.
    pub fn failure(&self) -> Option<&str> {
        let failing =
            self.seen.iter().find(|it| it.kind == FaultKind::FunctionsFail && !self.is_failure_explained);
        failing.map(|it| &*it.text).or(self.failed.as_ref().map(|failed| &*failed.text))
    }

    pub fn poll_output(&mut self) -> Option<FitnessOutput> {
        self.outputs.pop_front()
    }

    fn compare_failure(&mut self, leader: BoardId, of_leader: &[BoardFault]) {
        let Some(failed) = &mut self.failed else { return };
        if has(of_leader, &FaultKind::FunctionsFail) {
            failed.shared_with = Some(leader);
        } else if failed.shared_with == Some(leader) {
            self.failed = None;
        }
    }

    /// Requests a probe when one is due, and also when the leader's trouble (`is_alarmed`) begins or ends,
    /// because this board may have the same fault.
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

    fn depart(
        &mut self,
        now: Instant,
        to: BoardId,
        view: &ClusterView<'_>,
        broker_failover: &mut BrokerFailover,
    ) {
        let [own, other] = [view.own, to].map(|board| ObstacleCounts::new(view.table, board));
        if (ObstacleCounts { brokers: 0, ..own }) <= (ObstacleCounts { brokers: 0, ..other }) {
            self.departure = HandoverProgress::Stays;
            return;
        }
        let is_due = match self.departure {
            HandoverProgress::Leaves { again_at } => again_at <= now,
            // Hand over at once. A damaged database is specific to this board and survives a restart, so
            // leadership cannot bounce back.
            _ if other.damage < own.damage => true,
            HandoverProgress::Waits { since } => {
                now >= since + HANDOVER_DELAY && broker_failover.begin_move(view.runtime_ms)
            }
            HandoverProgress::Stays => {
                self.departure = HandoverProgress::Waits { since: now };
                false
            }
        };
        if is_due {
            self.departure = HandoverProgress::Leaves { again_at: now + HAND_OVER_EVERY };
            self.outputs.push_back(FitnessOutput::HandOver { to });
        }
    }
}

/// The `candidates` with the least serious faults. Empty unless they could serve better than `own`.
pub fn fitter(own: BoardId, table: &GossipTable, candidates: &BTreeSet<BoardId>) -> BTreeSet<BoardId> {
    let obstacle_counts = |board: &BoardId| ObstacleCounts::new(table, *board);
    let least = candidates.iter().map(obstacle_counts).min().filter(|least| *least < obstacle_counts(&own));
    candidates.iter().filter(|board| Some(obstacle_counts(board)) == least).copied().collect()
}

/// The faults that keep `board` from serving, from its gossip. Empty if its version does not gossip them.
pub fn obstacles_of(table: &GossipTable, board: BoardId) -> &[BoardFault] {
    table.get(board).and_then(|peer_info| peer_info.obstacles.as_deref()).unwrap_or_default()
}

pub(super) fn has(faults: &[BoardFault], kind: &FaultKind) -> bool {
    faults.iter().any(|fault| fault.kind == *kind)
}

/// Counts a board's obstacles by kind, to rank the boards: the lower value serves better. Fields are ordered
/// from most to least serious. Damage is last, because it stops only the affected key groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct ObstacleCounts {
    brokers: usize,
    /// Obstacles that make functions unreachable, and those of unknown kinds, which later versions may
    /// report.
    unreachable: usize,
    failing: usize,
    damage: usize,
}

impl ObstacleCounts {
    fn new(table: &GossipTable, board: BoardId) -> Self {
        let mut obstacle_counts = Self::default();
        for obstacle in obstacles_of(table, board) {
            *match obstacle.kind {
                FaultKind::NoBroker => &mut obstacle_counts.brokers,
                FaultKind::FunctionsFail => &mut obstacle_counts.failing,
                FaultKind::Damaged => &mut obstacle_counts.damage,
                _ => &mut obstacle_counts.unreachable,
            } += 1;
        }
        obstacle_counts
    }
}

/// Interval between successful probes. Each costs the broker a connection and two lines of its log.
const PROBE_EVERY: Duration = Duration::from_secs(20);
/// A broker or endpoint counts as unreachable once probes have failed for this long, which outlasts its
/// restart. A failed probe is also repeated after this time.
pub const OUTAGE_MIN: Duration = Duration::from_secs(3);
/// How long another board must look fitter before the leader hands over. This gives that board time to
/// discover whether it has the same obstacle.
const HANDOVER_DELAY: Duration = Duration::from_secs(9);
/// Interval between attempts to hand over. Each holds up commits for half a second at most.
const HAND_OVER_EVERY: Duration = Duration::from_secs(3);
/// The most obstacles that a board reports in its gossip. Each takes less than 700 bytes.
const OBSTACLES_MAX: usize = 4;

const _: () = assert!(2 * OUTAGE_MIN.as_ticks() < HANDOVER_DELAY.as_ticks());

#[cfg(test)]
mod tests;
