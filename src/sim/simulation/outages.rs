//! The routes from the boards to the broker and the endpoint, and the probes of them.
//!
//! A board may reach its peers but not the broker, for a while or permanently. Another board must then take
//! over ([`broker_failover`](fogfun_cluster::broker_failover), [`fitness`](fogfun_cluster::fitness)).

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_cluster::MemberInput;
use fogfun_cluster::peer_info::BoardFault;
use fogfun_core::admin::FaultKind;
use fogfun_mqtt::client::session::{ConnectionNumber, ConnectorInput};
use fogfun_worker::io::{ConnectorIndex, WorkerInput};

use super::Simulation;
use super::event::{BoardEvent, BoardIndex};

#[derive(Default)]
pub(super) struct Outages {
    /// The time until which each board cannot reach the broker.
    lost_routes: BTreeMap<BoardIndex, Instant>,
    /// A session that no board can connect, as if it had a broker of its own that is down.
    pub(super) absent: Option<ConnectorIndex>,
    /// The board that cannot reach the remote functions.
    pub(super) without_endpoint: Option<BoardIndex>,
}

impl Simulation {
    /// Takes the broker away from one session, by its index in the module. `None` brings it back.
    pub fn set_absent_broker(&mut self, connector: Option<usize>) {
        self.outages.absent = connector.map(ConnectorIndex);
        let absent = self.links.iter().filter(|(_, link)| Some(link.connector) == self.outages.absent);
        for link in absent.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.close_link(link, "the broker is down");
        }
    }

    pub(super) fn reaches_broker(&self, board: BoardIndex) -> bool {
        self.outages.lost_routes.get(&board).is_none_or(|until| *until <= self.now)
    }

    /// Restores all routes. If the plan says so, cuts routes of the active board permanently.
    pub(super) fn end_outages(&mut self) {
        self.outages.lost_routes.clear();
        let cuts_endpoint = self.plan.faults.endpoint_stays_lost && !self.application.endpoints.is_empty();
        if (self.plan.faults.route_stays_lost || cuts_endpoint)
            && self.boards.len() > 1
            // After the loss of a majority, this board may be the only one.
            && self.recovery.mistaken.is_none()
            && self.is_whole()
            && let Some(board) = self.serving()
        {
            self.outages.without_endpoint = cuts_endpoint.then_some(board);
            if self.plan.faults.route_stays_lost {
                self.block_route(board, Instant::MAX);
            }
        }
    }

    fn block_route(&mut self, board: BoardIndex, until: Instant) {
        self.trace.remark(self.now, &format!("until {until} board {} does not reach the broker", board.0));
        self.outages.lost_routes.insert(board, until);
        let links: Vec<u64> =
            self.links.iter().filter(|(_, link)| link.board == board).map(|(link, _)| *link).collect();
        for link in links {
            self.close_link(link, "no way to the broker");
        }
    }

    /// Fails a session's attempt to connect, after a random delay.
    pub(super) fn fail_to_open(
        &mut self,
        board: BoardIndex,
        connector: ConnectorIndex,
        connection: ConnectionNumber,
    ) {
        let after = Duration::from_micros(self.random.u64(0..CONNECT_US_MAX));
        let input = ConnectorInput::Disconnected { connection, cause: "no way to the broker".to_owned() };
        let input = WorkerInput::Connector { connector, input };
        let worker = self.owner(board, connector);
        self.schedule_for(board, self.now + after, BoardEvent::Worker { worker, input });
    }

    /// May cut a board's route for a while. Called at each of its rounds of gossip.
    pub(super) fn draw_lost_route(&mut self, index: BoardIndex) {
        if self.chance(self.plan.faults.routes_lost_one_in) {
            let time = Duration::from_micros(self.random.u64(0..OUTAGE_US_MAX));
            self.block_route(index, self.now + time);
        }
    }

    /// Schedules the end of a probe.
    pub(super) fn probe(&mut self, index: BoardIndex, ended: BoardEvent) {
        let after = Duration::from_micros(self.random.u64(0..CONNECT_US_MAX));
        self.schedule_for(index, self.now + after, ended);
    }

    /// Reports the result of the probe of the broker that the leader has asked for.
    pub(super) fn note_broker_probe(&mut self, index: BoardIndex, asked_ms: u64) {
        self.handle_member(index, MemberInput::Probed { asked_ms, sessions: self.sessions_reached(index) });
    }

    /// Reports the result of a board's regular probe.
    pub(super) fn note_obstacles(&mut self, index: BoardIndex, with_brokers: bool) {
        let lacks_broker = with_brokers && self.sessions_reached(index) < self.compared_sessions();
        let lacks = [
            (FaultKind::NoBroker, lacks_broker),
            (FaultKind::NoFunctions, self.outages.without_endpoint == Some(index)),
        ];
        let obstacles =
            lacks.into_iter().filter(|it| it.1).map(|(kind, _)| BoardFault::new(kind, "no route"));
        self.handle_member(index, MemberInput::Unreachable(obstacles.collect()));
    }

    /// The number of sessions that boards compare. The shared outboxes come last, and are not among them.
    pub(super) fn compared_sessions(&self) -> usize {
        self.application.at_brokers.iter().filter(|session| !session.is_shared_outbox()).count()
    }

    fn sessions_reached(&self, index: BoardIndex) -> usize {
        let present = self.compared_sessions() - usize::from(self.outages.absent.is_some());
        if self.reaches_broker(index) { present } else { 0 }
    }

    /// A session has reached the broker, or lost it.
    pub(super) fn note_reached(&mut self, index: BoardIndex, connector: ConnectorIndex, is_reached: bool) {
        // All boards reach the simulated Kafka alike, so its connectors are left out too.
        if connector.0 < self.compared_sessions() {
            self.handle_member(index, MemberInput::Session { session: connector.0, is_reached });
        }
    }
}

/// The longest time until an attempt to reach the broker fails, in microseconds.
const CONNECT_US_MAX: u64 = 10_000_000;
/// The longest temporary loss of the route to the broker, in microseconds: longer than a handoff takes.
const OUTAGE_US_MAX: u64 = 30_000_000;
