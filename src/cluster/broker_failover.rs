//! Transfers leadership from a leader that cannot reach the brokers to a board that can.
//!
//! ```text
//!  leader: a session has had no broker for 5 s ── question, by gossip ──▶ all boards probe the brokers once
//!  leader: hands over if a follower reaches more ◀── number of sessions, by gossip ──┘
//! ```
//! A question (the leader's request to probe) is identified by the runtime time at which it was asked, so
//! answers to older questions are ignored. Followers probe only when asked. The leader probes too, because
//! its sessions may merely be waiting to reconnect, for example after a broker restart.
//!
//! Invariants:
//! - Leadership moves only to a board that has caught up and reaches the brokers of strictly more sessions
//!   than the leader.
//! - All boards know when leadership last moved because of unreachable brokers. It does not move again during
//!   a pause, which doubles when moves follow each other closely. So boards with misleading probes cannot
//!   pass leadership back and forth.
//!
//! Left to other modules: probing a broker, gossip, and the transfer itself.
//! docs/internals/protocols/replication.md has the failure scenarios.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};

use super::members::BoardId;
use super::peer_info::{BrokerFailoverInfo, GossipTable};

/// This board's view of the cluster at a round of gossip.
pub struct ClusterView<'a> {
    pub own: BoardId,
    pub leader: Option<BoardId>,
    pub runtime_ms: u64,
    pub table: &'a GossipTable,
    /// Possible successors: connected voters that have caught up and have no fault.
    pub successors: BTreeSet<BoardId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BrokerFailoverOutput {
    /// Probe the broker of each session, then call [`BrokerFailover::handle_probed`] with the same
    /// `asked_ms`.
    Probe { asked_ms: u64 },
    /// Transfer leadership to the board `to`, after sending the current round of gossip.
    HandOver { to: BoardId },
}

/// Moves leadership away from a leader that cannot reach its brokers. Each process has one. After each call,
/// drain [`poll_output`](Self::poll_output).
pub struct BrokerFailover {
    /// The number of the module's MQTT sessions and Kafka connectors.
    sessions: usize,
    lead: Option<LeaderState>,
    info: BrokerFailoverInfo,
    outputs: VecDeque<BrokerFailoverOutput>,
}

/// The state that exists only while this board leads.
struct LeaderState {
    /// For each session: since when it has been disconnected from its broker; `None` while it is connected.
    away: Vec<Option<Instant>>,
    /// When the leader asked all boards to probe the brokers; `None` unless it is waiting for their answers.
    asked: Option<Instant>,
    /// The number of sessions whose broker the leader's own probe reached; `None` until that probe finishes.
    probed: Option<usize>,
    /// The earliest time at which the leader may ask the boards to probe again.
    asks_at: Instant,
}

impl BrokerFailover {
    pub fn new(sessions: usize) -> Self {
        Self { sessions, lead: None, info: BrokerFailoverInfo::default(), outputs: VecDeque::new() }
    }

    /// Starts to watch the broker sessions. Call it when this board, as the new leader, has built its node.
    pub fn handle_built(&mut self, now: Instant) {
        self.lead = Some(LeaderState {
            away: vec![Some(now); self.sessions],
            asked: None,
            probed: None,
            asks_at: now,
        });
    }

    /// A session of this board's node has reached its broker, or lost it.
    pub fn handle_session(&mut self, now: Instant, session: usize, is_reached: bool) {
        let away = self.lead.as_mut().and_then(|lead| lead.away.get_mut(session));
        if let Some(away) = away {
            *away = if is_reached { None } else { away.or(Some(now)) };
        }
    }

    /// Handles the result of [`BrokerFailoverOutput::Probe`]: the number of sessions whose broker this board
    /// reaches.
    pub fn handle_probed(&mut self, asked_ms: u64, sessions: usize) {
        if self.info.asked_ms != asked_ms {
            return;
        }
        match &mut self.lead {
            Some(lead) => lead.probed = Some(sessions),
            None => self.info.sessions = Some(u32::try_from(sessions).unwrap_or(u32::MAX)),
        }
    }

    /// Asks for broker probes, answers the leader, or hands over, as is due. Call it at each round of gossip,
    /// before [`peer_info`](Self::peer_info).
    pub fn handle_turn(&mut self, now: Instant, view: &ClusterView<'_>) {
        for (_, peer_info) in view.table.others() {
            if let Some(other) = peer_info.reach.filter(|other| self.info.moved_ms < other.moved_ms) {
                self.info.moved_ms = other.moved_ms;
                self.info.pause_ms = other.pause_ms;
            }
        }
        if view.leader == Some(view.own) {
            self.lead(now, view);
        } else {
            self.follow(view);
        }
    }

    /// Whether this board's node runs, with all its sessions connected.
    pub fn is_connected(&self) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.away.iter().all(Option::is_none))
    }

    /// Records a leadership transfer that is not caused by the brokers, and starts the pause before the next
    /// one. Returns false, and records nothing, if the previous pause is still running.
    pub fn begin_move(&mut self, runtime_ms: u64) -> bool {
        let may_move = self.info.is_over(runtime_ms);
        if may_move {
            self.info.note_move(runtime_ms);
        }
        may_move
    }

    /// What this board gossips; `None` while there is nothing to report.
    pub fn peer_info(&self) -> Option<BrokerFailoverInfo> {
        Some(self.info).filter(|info| *info != BrokerFailoverInfo::default())
    }

    pub fn poll_output(&mut self) -> Option<BrokerFailoverOutput> {
        self.outputs.pop_front()
    }

    fn follow(&mut self, view: &ClusterView<'_>) {
        let of_leader =
            view.leader.and_then(|leader| view.table.get(leader)).and_then(|peer_info| peer_info.reach);
        let question = of_leader.filter(|info| info.sessions.is_none()).map_or(0, |info| info.asked_ms);
        if self.info.asked_ms != question {
            self.info.asked_ms = question;
            self.info.sessions = None;
            if question != 0 {
                self.outputs.push_back(BrokerFailoverOutput::Probe { asked_ms: question });
            }
        }
    }

    fn lead(&mut self, now: Instant, view: &ClusterView<'_>) {
        self.info.sessions = None;
        let Some(lead) = &mut self.lead else {
            self.info.asked_ms = 0;
            return;
        };

        let is_away = |since: &&Instant| now >= **since + AWAY_MIN;
        let reached = self.sessions - lead.away.iter().flatten().filter(is_away).count();
        if reached == self.sessions || view.successors.is_empty() {
            lead.asked = None;
            self.info.asked_ms = 0;
            return;
        }

        let Some(asked) = lead.asked else {
            if lead.asks_at <= now && self.info.is_over(view.runtime_ms) {
                let asked_ms = view.runtime_ms.max(1);
                lead.asked = Some(now);
                lead.probed = None;
                self.info.asked_ms = asked_ms;
                self.outputs.push_back(BrokerFailoverOutput::Probe { asked_ms });
            }
            return;
        };

        let answer = |board: BoardId| {
            let info = view.table.get(board)?.reach.filter(|info| info.asked_ms == self.info.asked_ms)?;
            Some((info.sessions? as usize, Reverse(board)))
        };

        // A board with a fault that keeps it from serving is chosen only if every successor has one.
        let is_sound = |board: &&BoardId| {
            view.table.get(**board).is_none_or(|row| row.obstacles.as_ref().is_none_or(Vec::is_empty))
        };
        let has_sound = view.successors.iter().any(|board| is_sound(&board));
        let successors: Vec<_> =
            view.successors.iter().filter(|board| !has_sound || is_sound(board)).collect();

        let answers: Vec<_> = successors.iter().filter_map(|board| answer(**board)).collect();
        let best = answers.iter().max().copied();
        let reaches_all = best.is_some_and(|(sessions, _)| self.sessions <= sessions);
        let is_answered = reaches_all || answers.len() == successors.len() || now >= asked + ANSWER_WAIT_MAX;
        let has_probed = lead.probed.is_some() || now >= asked + OWN_PROBE_MAX;
        if !is_answered || !has_probed {
            return;
        }

        lead.asked = None;
        lead.asks_at = now + ASK_EVERY;
        self.info.asked_ms = 0;
        // Hand over only to a board that reaches more sessions than this one.
        let reached = reached.max(lead.probed.unwrap_or(0));
        if let Some((_, Reverse(to))) = best.filter(|(sessions, _)| reached < *sessions) {
            self.info.note_move(view.runtime_ms);
            self.outputs.push_back(BrokerFailoverOutput::HandOver { to });
        }
    }
}

impl BrokerFailoverInfo {
    /// Whether leadership may be transferred again, because the pause after the last transfer is over.
    fn is_over(&self, runtime_ms: u64) -> bool {
        self.since_move(runtime_ms).is_none_or(|since| since >= self.pause_ms)
    }

    fn note_move(&mut self, runtime_ms: u64) {
        let is_again =
            self.since_move(runtime_ms).is_some_and(|since| since < self.pause_ms * PAUSES_REMEMBERED);
        let pause_ms = if is_again { self.pause_ms * 2 } else { PAUSE_MIN.as_millis() };
        self.moved_ms = runtime_ms.max(1);
        self.pause_ms = pause_ms.min(PAUSE_MAX.as_millis());
    }

    /// Milliseconds since the last leadership transfer. `None` if there was none, or if its recorded time is
    /// in the future.
    fn since_move(&self, runtime_ms: u64) -> Option<u64> {
        if self.moved_ms == 0 { None } else { runtime_ms.checked_sub(self.moved_ms) }
    }
}

/// How long a session must be disconnected before the leader asks all boards to probe the brokers. A broker
/// restarts in less time.
const AWAY_MIN: Duration = Duration::from_secs(5);
/// How long the leader waits for the results of the followers' broker probes, which take at most 15 s.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(20);
/// How long the leader waits for its own broker probe, which hangs if the network drops its packets.
const OWN_PROBE_MAX: Duration = Duration::from_secs(3);
/// If no follower reaches more brokers than the leader, the leader asks all boards to probe again after this
/// time.
const ASK_EVERY: Duration = Duration::from_secs(20);
/// After a first leadership transfer, no further one happens for this long. A second fault rarely follows
/// sooner.
const PAUSE_MIN: Duration = Duration::from_secs(30);
/// The longest pause between leadership transfers. After repeated transfers, output may stall this long
/// although another board could serve.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The pause between leadership transfers doubles if a transfer follows the previous one within this many
/// times the current pause.
const PAUSES_REMEMBERED: u64 = 4;

#[cfg(test)]
mod tests;
