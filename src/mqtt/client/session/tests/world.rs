//! A seeded, single-threaded simulation of a relay (ingress, function, egress), its store and a broker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::BytesMut;
use fogfun_core::state::frame;
use fogfun_core::state::key::Key;

use super::super::*;
use super::{egress, ingress};
use crate::codec::{self, Publish};
use crate::fake_broker::{Broker, BrokerInput, BrokerOutput, BrokerSettings};

/// Fault rates, per thousand steps.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    pub(super) breaks: u64,
    pub(super) crashes: u64,
    pub(super) restarts: u64,
    /// The intake closes, or opens again.
    pub(super) intake_changes: u64,
    pub(super) lost_ingress_sessions: u64,
    pub(super) lost_egress_sessions: u64,
}

enum Logged {
    Frame(Vec<u8>),
    Record { session: usize, number: u64, key: Vec<u8>, value: Vec<u8> },
}

#[derive(Default)]
struct Pipe {
    session: usize,
    connection: ConnectionNumber,
    up: VecDeque<u8>,
    down: VecDeque<u8>,
    closing: bool,
}

pub(super) struct World {
    random: u64,
    now: Instant,
    faults: Faults,
    pub(super) broker: Broker,
    configs: [Arc<SessionConfig>; 2],
    sessions: Vec<Session>,
    pipes: BTreeMap<u64, Pipe>,
    next_pipe: u64,
    log: Vec<Logged>,
    durable: usize,
    epoch: u64,
    in_flight: Option<Epoch>,
    publisher: BytesMut,
    subscriber: BytesMut,
    seen: Vec<String>,
    /// The payloads that the publisher has sent.
    published: Vec<String>,
    /// The payloads that the broker may have lost with a session.
    pub(super) excused: BTreeSet<String>,
    intake: IntakeState,
    qos: Qos,
    pub(super) events: BTreeMap<&'static str, u64>,
}

/// The places of the two sessions.
const INGRESS: usize = 0;
const EGRESS: usize = 1;
/// The connections of the two clients.
const PUBLISHER: u64 = 1;
const SUBSCRIBER: u64 = 2;
/// A topic this long is on the heap, so that the outbox has bytes to count.
const RESULT_TOPIC: &str = "out/of/the/function/that/relays";

impl World {
    pub(super) fn new(seed: u64, protocol: Protocol, qos: Qos, faults: Faults, mistake: bool) -> Self {
        let settings = BrokerSettings { publishes_after_pubrel: mistake, ..BrokerSettings::default() };
        Self::with_broker(seed, protocol, qos, faults, settings)
    }

    pub(super) fn with_broker(
        seed: u64,
        protocol: Protocol,
        qos: Qos,
        faults: Faults,
        settings: BrokerSettings,
    ) -> Self {
        let configs = [Arc::new(ingress(protocol, qos, &["in/+"])), Arc::new(egress(protocol, qos))];
        let mut world = Self {
            random: seed,
            now: Instant::from_secs(1000),
            faults,
            broker: Broker::new(settings),
            configs,
            sessions: Vec::new(),
            pipes: BTreeMap::new(),
            next_pipe: 10,
            log: Vec::new(),
            durable: 0,
            epoch: 0,
            in_flight: None,
            publisher: BytesMut::new(),
            subscriber: BytesMut::new(),
            seen: Vec::new(),
            published: Vec::new(),
            excused: BTreeSet::new(),
            intake: IntakeState::Open,
            qos,
            events: BTreeMap::new(),
        };
        world.build();
        world
    }

    fn chance(&mut self, below: usize) -> usize {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.random >> 33).unwrap() % below.max(1)
    }

    /// Recovers the sessions from the log.
    fn build(&mut self) {
        let mut recovered = [RecoveredSession::default(), RecoveredSession::default()];
        let names = [self.configs[0].name.as_str(), self.configs[1].name.as_str()];
        let mut take = |key: &[u8], value: Option<&[u8]>| {
            let key = Key::decode(key).unwrap();
            let id = match key {
                Key::Session { id }
                | Key::Progress { id, .. }
                | Key::Accepted { id, .. }
                | Key::Outbox { id, .. } => id,
                other => panic!("{other:?}"),
            };
            let place = names.iter().position(|name| *name == id).unwrap();
            recovered[place].take(&key, value);
        };
        for logged in &self.log {
            match logged {
                Logged::Frame(sections) => frame::read_sections(sections, &mut take).unwrap(),
                Logged::Record { key, value, .. } => take(key, Some(value)),
            }
        }
        self.sessions.clear();
        for (place, recovered) in recovered.into_iter().enumerate() {
            let config = Arc::clone(&self.configs[place]);
            let seed = self.random ^ place as u64;
            let mut session = Session::new(config, recovered, SessionStart::Resume, seed);
            session.start(self.now);
            self.sessions.push(session);
        }
        self.set_intake(self.intake);
    }

    fn set_intake(&mut self, intake: IntakeState) {
        self.intake = intake;
        self.input(INGRESS, ConnectorInput::Intake(intake));
    }

    fn input(&mut self, place: usize, input: ConnectorInput) {
        self.sessions[place].handle_input(self.now, input);
        self.drain();
    }

    fn drain(&mut self) {
        for place in 0..self.sessions.len() {
            while let Some(output) = self.sessions[place].poll_output() {
                self.on_output(place, output);
            }
            self.sessions[place].inbound.check_invariants();
            self.sessions[place].outbound.check_invariants();
        }
    }

    fn on_output(&mut self, session: usize, output: SessionOutput) {
        match output {
            SessionOutput::Connect { connection } => {
                self.next_pipe += 1;
                let pipe = Pipe { session, connection, ..Pipe::default() };
                let number = self.next_pipe;
                self.pipes.insert(number, pipe);
                self.broker_input(BrokerInput::Accepted { connection: number });
                self.input(session, ConnectorInput::Connected { connection });
            }
            SessionOutput::Transmit { connection, bytes } => {
                if let Some(pipe) = self.pipe_of(session, connection) {
                    pipe.up.extend(bytes);
                }
            }
            SessionOutput::Close { connection } => {
                if let Some(pipe) = self.pipe_of(session, connection) {
                    pipe.closing = true;
                }
            }
            SessionOutput::Publish(received) => {
                let message_id = MessageId::from_text(str::from_utf8(&received.payload).unwrap()).unwrap();
                let record = OutboxRecord::new(RESULT_TOPIC, &received.payload, self.qos);
                self.sessions[EGRESS].send(OutboxRecord { message_id, ..record });
            }
            SessionOutput::SessionEntry { number, key, value, .. } => {
                self.log.push(Logged::Record { session, number, key, value })
            }
            SessionOutput::Refused { .. } | SessionOutput::Oversized { .. } => {
                panic!("nothing is refused here")
            }
            SessionOutput::Event(event) => self.on_event(event.kind.as_str(), &event.text),
            SessionOutput::GiveWay { until } => {
                for session in 0..2 {
                    self.input(session, ConnectorInput::GiveWay { until });
                }
            }
            SessionOutput::Leave { .. } | SessionOutput::Stopped => {}
        }
    }

    fn on_event(&mut self, kind: &'static str, text: &str) {
        *self.events.entry(kind).or_default() += 1;
        let loses_sessions = self.faults.lost_ingress_sessions + self.faults.lost_egress_sessions > 0;
        match kind {
            "broker-broke-protocol" | "receive-maximum-exceeded" => panic!("{kind}: {text}"),
            "packet-id-reused" | "session-lost" | "session-renewed" => {
                assert!(loses_sessions, "{kind}: {text}")
            }
            // The egress may lose a result only if it names its message id, which is the payload here.
            "release-unproven" if self.faults.lost_egress_sessions > 0 => {
                let named = self.published.iter().filter(|payload| text.contains(*payload));
                self.excused.extend(named.cloned());
            }
            _ => {}
        }
    }

    fn pipe_of(&mut self, session: usize, connection: ConnectionNumber) -> Option<&mut Pipe> {
        self.pipes
            .values_mut()
            .find(|pipe| pipe.session == session && pipe.connection == connection && !pipe.closing)
    }

    fn broker_input(&mut self, input: BrokerInput) {
        self.broker.handle_input(self.now, input);
        while let Some(output) = self.broker.poll_output() {
            match output {
                BrokerOutput::Transmit { connection: PUBLISHER, bytes } => {
                    self.publisher.extend_from_slice(&bytes)
                }
                BrokerOutput::Transmit { connection: SUBSCRIBER, bytes } => {
                    self.subscriber.extend_from_slice(&bytes)
                }
                BrokerOutput::Transmit { connection, bytes } => {
                    if let Some(pipe) = self.pipes.get_mut(&connection) {
                        pipe.down.extend(bytes);
                    }
                }
                BrokerOutput::Close { connection } => self.break_pipe(connection),
            }
        }
    }

    fn break_pipe(&mut self, pipe: u64) {
        if let Some(pipe) = self.pipes.remove(&pipe) {
            let input = ConnectorInput::Disconnected { connection: pipe.connection, cause: "broken".into() };
            self.input(pipe.session, input);
        }
    }

    fn break_both(&mut self, pipe: u64) {
        self.broker_input(BrokerInput::Closed { connection: pipe });
        self.break_pipe(pipe);
    }

    fn client(&mut self, connection: u64, packet: &Packet) {
        let mut bytes = BytesMut::new();
        codec::write(packet, Protocol::V5, &mut bytes);
        self.broker_input(BrokerInput::Received { connection, bytes: bytes.freeze() });
    }

    fn connect_clients(&mut self) {
        for (connection, name) in [(PUBLISHER, "publisher"), (SUBSCRIBER, "subscriber")] {
            self.broker_input(BrokerInput::Accepted { connection });
            let connect = Connect {
                protocol: Protocol::V5,
                client_id: name.into(),
                clean_start: false,
                keep_alive_seconds: 0,
                session_expiry_seconds: 100_000,
                receive_maximum: 1000,
                packet_bytes_max: None,
                topic_alias_maximum: 0,
                login: None,
                run_id: None,
            };
            self.client(connection, &Packet::Connect(connect));
        }
        let filter = codec::Filter {
            filter: "out/#".into(),
            qos: Qos::ExactlyOnce,
            retain_handling: codec::RetainHandling::Always,
        };
        let filters = vec![filter];
        self.client(SUBSCRIBER, &Packet::Subscribe { id: 1, filters });
    }

    /// Runs the publisher and the subscriber, which suffer no faults.
    fn serve_clients(&mut self) {
        while let Ok(Some(packet)) = codec::read(&mut self.publisher, Protocol::V5, u32::MAX) {
            if let Packet::PubRec { id, .. } = packet {
                self.client(PUBLISHER, &Packet::PubRel { id, reason: 0 });
            }
        }
        while let Ok(Some(packet)) = codec::read(&mut self.subscriber, Protocol::V5, u32::MAX) {
            match packet {
                Packet::Publish(publish) => {
                    self.seen.push(String::from_utf8(publish.payload.to_vec()).unwrap());
                    let id = publish.id;
                    let reason = 0;
                    match publish.qos {
                        Qos::ExactlyOnce => self.client(SUBSCRIBER, &Packet::PubRec { id, reason }),
                        Qos::AtLeastOnce => self.client(SUBSCRIBER, &Packet::PubAck { id, reason }),
                        Qos::AtMostOnce => {}
                    }
                }
                Packet::PubRel { id, .. } => self.client(SUBSCRIBER, &Packet::PubComp { id, reason: 0 }),
                _ => {}
            }
        }
    }

    /// Relays `records` records under faults, lets everything settle, and returns what the subscriber
    /// received.
    pub(super) fn run(&mut self, records: usize) -> Vec<String> {
        self.connect_clients();
        for _ in 0..600 {
            self.step(false);
        }
        for step in 0..100_000 {
            if self.published.len() < records && step % 12 == 0 {
                self.publish();
            }
            let is_faulty = step < records * 30;
            self.step(is_faulty);
            if !is_faulty && step % 500 == 0 && self.missing().is_empty() && self.is_at_rest() {
                break;
            }
        }
        assert!(
            self.is_at_rest(),
            "it does not come to rest: {:?} {:?} {:?}",
            self.sessions[0].status(),
            self.sessions[1].status(),
            self.seen
        );
        self.seen.clone()
    }

    fn publish(&mut self) {
        let number = self.published.len();
        let payload = format!("{number:03}");
        let publish = Publish::new("in/x", payload.clone(), Qos::ExactlyOnce);
        let id = u16::try_from(number + 1).unwrap();
        self.client(PUBLISHER, &Packet::Publish(Publish { id, ..publish }));

        let is_subscribed = self.broker.is_subscribed(self.configs[INGRESS].name.as_str());
        if self.faults.lost_ingress_sessions > 0 && !is_subscribed {
            self.excused.insert(payload.clone());
        }
        self.published.push(payload);
    }

    /// The payloads that the subscriber must still receive.
    pub(super) fn missing(&self) -> Vec<String> {
        let is_missing = |payload: &&String| !self.seen.contains(payload) && !self.excused.contains(*payload);
        self.published.iter().filter(is_missing).cloned().collect()
    }

    fn is_at_rest(&self) -> bool {
        // If the ingress misses the loss of its session, a handshake stays until its packet id is reused.
        let may_keep_accepted = self.faults.lost_ingress_sessions > 0;
        self.sessions.iter().all(|session| {
            let status = session.status();
            status.connection == "connected"
                && status.outbox_entries == 0
                && (status.accepted_unfinished == 0 || may_keep_accepted)
        })
    }

    fn step(&mut self, is_faulty: bool) {
        self.now += Duration::from_micros((self.random >> 20) % 700);
        if is_faulty {
            self.draw_fault();
        } else if self.intake != IntakeState::Open {
            self.set_intake(IntakeState::Open);
        }
        match self.chance(6) {
            0 => self.move_up(),
            1 => self.move_down(),
            2 => self.cut(),
            3 => self.sync(),
            4 => self.serve_clients(),
            _ => self.timeouts(),
        }
    }

    fn draw_fault(&mut self) {
        let roll = self.chance(1000) as u64;
        let mut bound = 0;
        let mut is_drawn = |rate: u64| {
            bound += rate;
            roll < bound
        };

        if is_drawn(self.faults.breaks) {
            if let Some(pipe) = self.random_pipe() {
                self.break_both(pipe);
            }
        } else if is_drawn(self.faults.crashes) {
            self.crash();
        } else if is_drawn(self.faults.restarts) {
            let open: Vec<u64> = self.pipes.keys().copied().collect();
            for pipe in open {
                self.break_both(pipe);
            }
        } else if is_drawn(self.faults.intake_changes) {
            let is_open = self.intake == IntakeState::Open;
            self.set_intake(if is_open { IntakeState::Closed } else { IntakeState::Open });
        } else if is_drawn(self.faults.lost_ingress_sessions) {
            self.excused.extend(self.missing());
            self.lose_session(INGRESS);
        } else if is_drawn(self.faults.lost_egress_sessions) {
            self.lose_session(EGRESS);
        }
    }

    fn lose_session(&mut self, session: usize) {
        let own = self.pipes.iter().filter(|(_, pipe)| pipe.session == session);
        let open: Vec<u64> = own.map(|(number, _)| *number).collect();
        for pipe in open {
            self.break_both(pipe);
        }
        self.broker.lose_session(self.now, self.configs[session].name.as_str());
    }

    fn random_pipe(&mut self) -> Option<u64> {
        let pipes: Vec<u64> = self.pipes.keys().copied().collect();
        let place = self.chance(pipes.len());
        pipes.get(place).copied()
    }

    fn move_up(&mut self) {
        let Some(connection) = self.random_pipe() else {
            return;
        };
        let most = self.chance(200);
        let pipe = self.pipes.get_mut(&connection).unwrap();
        let count = pipe.up.len().min(most);
        let bytes: Bytes = pipe.up.drain(..count).collect();
        let is_over = pipe.closing && pipe.up.is_empty();
        self.broker_input(BrokerInput::Received { connection, bytes });
        if is_over {
            self.pipes.remove(&connection);
            self.broker_input(BrokerInput::Closed { connection });
        }
    }

    fn move_down(&mut self) {
        let Some(number) = self.random_pipe() else { return };
        let most = self.chance(200);
        let pipe = self.pipes.get_mut(&number).unwrap();
        let count = pipe.down.len().min(most);
        let bytes: Bytes = pipe.down.drain(..count).collect();
        let session = pipe.session;
        let connection = pipe.connection;
        self.input(session, ConnectorInput::Received { connection, bytes });
    }

    fn cut(&mut self) {
        if self.in_flight.is_some() || !self.sessions.iter().any(Session::is_dirty) {
            return;
        }
        self.epoch += 1;
        let epoch = Epoch(self.epoch);
        let mut builder = FrameBuilder::default();
        for session in &mut self.sessions {
            session.cut(epoch, &mut builder);
        }
        let mut sections = Vec::new();
        builder.finish(&mut sections);
        self.log.push(Logged::Frame(sections));
        self.in_flight = Some(epoch);
    }

    fn sync(&mut self) {
        let from = self.durable;
        self.durable = self.log.len();
        let mut synced = [0, 0];
        for logged in &self.log[from..] {
            if let Logged::Record { session, number, .. } = logged {
                synced[*session] = *number;
            }
        }
        for (session, record) in synced.into_iter().enumerate() {
            if record > 0 {
                self.input(session, ConnectorInput::Synced { record });
            }
        }
        if let Some(epoch) = self.in_flight.take() {
            for session in 0..2 {
                self.input(session, ConnectorInput::Committed { epoch });
            }
        }
    }

    /// Skips to the next timeout when nothing else can happen.
    fn timeouts(&mut self) {
        let is_quiet = self.in_flight.is_none()
            && self.pipes.values().all(|pipe| pipe.up.is_empty() && pipe.down.is_empty());
        let wake = self.sessions.iter().filter_map(Session::poll_timeout).min();
        if is_quiet && let Some(wake) = wake {
            self.now = self.now.max(wake);
        }
        for place in 0..2 {
            if self.sessions[place].poll_timeout().is_some_and(|at| at <= self.now) {
                self.sessions[place].handle_timeout(self.now);
            }
        }
        self.drain();
    }

    /// Simulates a power failure, which loses a random suffix of the unsynced log.
    fn crash(&mut self) {
        let unsynced = self.log.len() - self.durable;
        let kept = self.chance(unsynced + 1);
        self.log.truncate(self.durable + kept);
        self.durable = self.log.len();
        let open: Vec<u64> = self.pipes.keys().copied().collect();
        self.pipes.clear();
        for connection in open {
            self.broker_input(BrokerInput::Closed { connection });
        }
        self.in_flight = None;
        self.build();
    }
}
