//! The connections to [Kafka](fogfun_kafka::fake_broker), and their faults.
//!
//! A request may be lost, or arrive seconds after its connection broke. An answer may be lost too, and an
//! outage may follow in which the brokers forget all producers. Leaders move at any time.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use embassy_time::{Duration, Instant};
use fogfun_core::connector::flink_move::{BoardsUnreadyForMove, GATEWAY};
use fogfun_core::connector::io::{
    ConnectionNumber, ConnectorIndex, ConnectorInput, DriverMessage, IntakeState, SocketRequest,
};
use fogfun_core::value::key_group::Placement;
use fogfun_flink::FlinkConfig;
use fogfun_kafka::fake_broker::{BROKERS, FakeKafka, KafkaMistake, PORT, PRODUCE, RequestContext};
use fogfun_worker::io::WorkerInput;

use super::{BoardEvent, BoardIndex, Event, PipeId, Simulation, WALL_MS, below};

#[derive(Default)]
pub(super) struct KafkaRoutes {
    kafka: FakeKafka,
    links: BTreeMap<u64, KafkaLink>,
    down_until: Option<Instant>,
}

impl KafkaRoutes {
    pub(super) fn connector_of(&self, link: u64) -> Option<ConnectorIndex> {
        self.links.get(&link).map(|link| link.connector)
    }
}

#[derive(Clone, Copy)]
struct KafkaLink {
    board: BoardIndex,
    /// The start of the board's process. A link of an earlier one is dead.
    start: u64,
    connector: ConnectorIndex,
    connection: ConnectionNumber,
    broker: i32,
}

/// A request that reaches its broker.
#[derive(Debug)]
pub(super) struct KafkaRequest {
    pub(super) link: u64,
    pub(super) bytes: Bytes,
    broker: i32,
    has_waited: bool,
}

impl Simulation {
    pub fn kafka(&mut self) -> &mut FakeKafka {
        &mut self.kafka.kafka
    }

    /// Breaks all connections to Kafka, and lets none be opened for this time.
    pub fn stop_kafka(&mut self, time: Duration) {
        self.trace.remark(self.now, &format!("Kafka is away for {time}"));
        self.counts.broker_restarts += 1;
        self.kafka.down_until = self.kafka.down_until.max(Some(self.now + time));
        for link in self.kafka.links.keys().copied().collect::<Vec<_>>() {
            self.close_kafka_link(link);
        }
    }

    #[cfg(test)]
    pub(crate) fn crash_now(&mut self) {
        self.crash(BoardIndex(0));
    }

    /// Tells a gateway to Flink which boards could not go on with a move.
    pub(super) fn tell_gateway(&mut self, board: BoardIndex, lagging: Vec<String>) {
        let Some((connector, _)) = self.application.connectors_of_kind::<FlinkConfig>().pop() else { return };
        let worker = Placement::new(self.boards[board.0].workers()).owner_of(GATEWAY.as_str());
        let input = WorkerInput::DriverMessage {
            connector,
            message: DriverMessage::new(BoardsUnreadyForMove(lagging)),
        };
        self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
    }

    #[cfg(test)]
    pub(crate) fn let_boards_lag(&mut self, lagging: Vec<String>) {
        if let Some(board) = self.serving() {
            self.tell_gateway(board, lagging.clone());
        }
    }

    /// Puts the wall clocks of all boards ahead of Kafka's.
    pub fn advance_wall_clocks(&mut self, time: Duration) {
        self.boards.iter_mut().for_each(|board| board.wall_ms += time.as_millis());
    }

    /// Whether the session is Kafka's. MQTT's come first, and no other kind has connections.
    pub(super) fn is_kafkas(&self, connector: ConnectorIndex) -> bool {
        self.application.at_brokers.len() <= connector.0
    }

    pub(super) fn run_kafka_request(
        &mut self,
        board: BoardIndex,
        connector: ConnectorIndex,
        request: SocketRequest,
    ) {
        let start = self.boards[board.0].start;
        self.kafka.links.retain(|_, link| link.start == self.boards[link.board.0].start);
        let find = |wanted| {
            let mut links = self.kafka.links.iter();
            let found =
                links.find(|(_, it)| (it.board, it.connector, it.connection) == (board, connector, wanted));
            found.map(|(link, it)| (*link, it.broker))
        };
        match request {
            SocketRequest::Open { connection, peer } => {
                let link = self.new_link();
                let broker = i32::from(peer.port.saturating_sub(PORT)) % BROKERS;
                self.kafka.links.insert(link, KafkaLink { board, start, connector, connection, broker });
                if Some(self.now) < self.kafka.down_until {
                    return self.close_kafka_link(link);
                }
                self.pass_from_kafka(link, |connection| ConnectorInput::Connected { connection });
            }
            SocketRequest::Transmit { connection, bytes } => {
                let Some((link, broker)) = find(connection) else { return };
                let mut at = self.arrival(PipeId::ToBroker(link));
                let is_produce = (&bytes[4..]).get_i16() == PRODUCE;
                let mut request = KafkaRequest { link, bytes, broker, has_waited: false };
                if self.draws_kafka_fault(is_produce) {
                    self.counts.disconnects += 1;
                    if is_produce && self.kafka.kafka.mistake == Some(KafkaMistake::OverlapsBatches) {
                        self.acknowledge_early(&request);
                        request.link = 0;
                    } else {
                        self.close_kafka_link(link);
                    }
                    if self.random.bool() {
                        return;
                    }
                    at += Duration::from_millis(self.random.u64(0..LATE_MS_MAX));
                }
                self.schedule_at(at, Event::Kafka(request));
            }
            SocketRequest::Close { connection } => {
                if let Some((link, _)) = find(connection) {
                    self.close_kafka_link(link);
                }
            }
            _ => unreachable!("Kafka's connectors ask for nothing else"),
        }
    }

    pub(super) fn handle_kafka(&mut self, request: KafkaRequest) {
        if Some(self.now) < self.kafka.down_until {
            return;
        }
        let KafkaRequest { link, broker, .. } = request;
        let caller = RequestContext { broker, link, wall_ms: WALL_MS + self.now.as_millis() };
        let mut answer = self.kafka.kafka.answer(caller, request.bytes.clone());
        if answer.wait_ms > 0 && !request.has_waited {
            let at = self.now + Duration::from_millis(answer.wait_ms.into());
            return self.schedule_at(at, Event::Kafka(KafkaRequest { has_waited: true, ..request }));
        }
        if self.draws_kafka_fault((&request.bytes[4..]).get_i16() == PRODUCE) {
            return self.upset_kafka(link);
        }
        while !answer.frame.is_empty() {
            let count = answer.frame.len().min(1 + below(&mut self.random, 2_000));
            let bytes = answer.frame.split_to(count);
            self.pass_from_kafka(link, |connection| ConnectorInput::Received { connection, bytes });
        }
        if self.kafka.kafka.mistake == Some(KafkaMistake::IgnoresIntake) && answer.wait_ms == 0 {
            (0..100).for_each(|_| self.pass_from_kafka(link, |_| ConnectorInput::Intake(IntakeState::Open)));
        }
    }

    /// Batches meet faults more often than other requests, most of which are idle fetches.
    fn draws_kafka_fault(&mut self, is_produce: bool) -> bool {
        self.chance(self.plan.faults.kafka_fails_one_in * if is_produce { 1 } else { 10 })
    }

    /// Loses an answer with its connection. Leaders move too, or the brokers are away and forget producers.
    fn upset_kafka(&mut self, link: u64) {
        self.close_kafka_link(link);
        let fault = self.random.u8(0..4);
        let leader = self.random.i32(0..BROKERS);
        for log in self.kafka.kafka.topics.values_mut().flatten() {
            match fault {
                0 => log.leader = (log.leader + leader) % BROKERS,
                1 => log.forget_producers(),
                _ => {}
            }
        }
        if fault == 1 {
            self.stop_kafka(FORGETFUL_OUTAGE);
        }
    }

    /// Answers a batch from an empty cluster, before the real one has it.
    fn acknowledge_early(&mut self, request: &KafkaRequest) {
        let mut empty = FakeKafka::default();
        empty.topic("out").iter_mut().for_each(|log| log.leader = request.broker);
        let caller = RequestContext { broker: request.broker, link: request.link, wall_ms: u64::MAX / 2 };
        let bytes = empty.answer(caller, request.bytes.clone()).frame;
        self.pass_from_kafka(request.link, |connection| ConnectorInput::Received { connection, bytes });
    }

    fn close_kafka_link(&mut self, link: u64) {
        self.pass_from_kafka(link, |connection| ConnectorInput::Disconnected {
            connection,
            cause: "closed".to_owned(),
        });
        self.kafka.links.remove(&link);
    }

    fn pass_from_kafka(&mut self, link: u64, input: impl FnOnce(ConnectionNumber) -> ConnectorInput) {
        let Some(&KafkaLink { board, start, connector, connection, .. }) = self.kafka.links.get(&link) else {
            return;
        };
        if start == self.boards[board.0].start {
            let at = self.arrival(PipeId::FromBroker(link));
            let worker = self.owner(board, connector);
            let input = WorkerInput::Connector { connector, input: input(connection) };
            self.schedule_for(board, at, BoardEvent::Worker { worker, input });
        }
    }
}

/// The longest time by which a request outlives its connection, in milliseconds.
const LATE_MS_MAX: u64 = 3_000;
/// Stands for the day after which Kafka forgets a producer. It outlasts all that is under way.
const FORGETFUL_OUTAGE: Duration = Duration::from_secs(15);
