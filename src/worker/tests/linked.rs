//! A [`Bench`] whose MQTT sessions reach a broker, at which a peer publishes and hears all records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fogfun_advice::health::judge;
use fogfun_core::admin::{AdminReply, AdminRequest, ConnectorStatus, Status};
use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput, SocketRequest};
use fogfun_core::value::key_group::Placement;
use fogfun_core::wiring::Wiring;
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::codec::{Connect, Filter, Packet, Publish, RetainHandling, read, write};
use fogfun_mqtt::config::{Protocol, Qos};
use fogfun_mqtt::fake_broker::{Broker, BrokerInput, BrokerOutput, BrokerSettings};
use serde_json::json;

use super::bench::*;
use crate::io::{ConnectorIndex, WorkerInput};

pub(super) struct Linked {
    pub(super) bench: Bench,
    pub(super) broker: Broker,
    /// The protocol of the node's sessions.
    pub(super) protocol: Protocol,
    /// What the peer has heard, in order.
    pub(super) heard: Vec<Publish>,
    /// The node's PUBLISH packets, whether the broker has taken them or not.
    pub(super) attempts: usize,
    /// The client id of each of the node's connections, and the most that were open at a time.
    pub(super) client_ids: Vec<String>,
    pub(super) connections_max: usize,
    /// How many of the next writes with a PUBLISH the broker discards without an answer.
    pub(super) discards: usize,
    /// Whether the link loses all that the node sends, while the broker's packets still arrive.
    pub(super) is_one_way: bool,
    /// How many steps the broker's packets need to reach the node. They keep their order.
    pub(super) delay_steps: usize,
    /// Whether the broker ignores each PUBLISH with QoS 2.
    pub(super) ignores_qos_2: bool,
    /// Whether the broker ignores each write that begins with a PUBREL.
    pub(super) ignores_pubrel: bool,
    /// Whether the broker closes the connection at a topic below `refused/`, and forgets the session, as
    /// RabbitMQ seems to.
    pub(super) closes_at_refusal: bool,
    /// The broker closes each connection whose client id contains this text.
    pub(super) barred_id: Option<&'static str>,
    /// Whether the node's connections fail.
    is_cut: bool,
    sockets: BTreeMap<u64, Socket>,
    last_socket: u64,
    /// The connectors that do not read their sockets.
    paused: BTreeSet<ConnectorIndex>,
}

struct Socket {
    connector: ConnectorIndex,
    connection: ConnectionNumber,
    client_id: String,
    unread: VecDeque<UnreadBytes>,
}

/// One write of the broker.
struct UnreadBytes {
    bytes: Bytes,
    /// The steps until it reaches the node.
    steps_left: usize,
}

pub(super) fn application(yaml: &str, functions: Module) -> Arc<Application> {
    let yaml = format!("kind: fogfun.time.v1/settings\nspec: {{catchUp: 0}}\n---\n{yaml}");
    let specification = Specification::parse("module.yaml", &yaml, &|_| None);
    match specification.and_then(|specification| Application::link(functions, specification)) {
        Ok(application) => Arc::new(application),
        Err(errors) => panic!("{errors}"),
    }
}

impl Linked {
    pub(super) fn at(settings: BrokerSettings, bench: Bench) -> Self {
        let mut linked = Self {
            bench,
            broker: Broker::new(settings),
            protocol: Protocol::V5,
            heard: Vec::new(),
            attempts: 0,
            client_ids: Vec::new(),
            connections_max: 0,
            discards: 0,
            is_one_way: false,
            delay_steps: 0,
            ignores_qos_2: false,
            ignores_pubrel: false,
            closes_at_refusal: false,
            barred_id: None,
            is_cut: false,
            sockets: BTreeMap::new(),
            last_socket: PEER,
            paused: BTreeSet::new(),
        };
        linked.tell_broker(BrokerInput::Accepted { connection: PEER });
        let connect = Connect::new(Protocol::V5, "peer".to_owned());
        linked.send_as_peer(&Packet::Connect(Connect { keep_alive_seconds: 0, ..connect }));
        let all = Filter { filter: "#".into(), qos: Qos::AtMostOnce, retain_handling: RetainHandling::Never };
        linked.send_as_peer(&Packet::Subscribe { id: 1, filters: vec![all] });
        linked
    }

    /// Breaks all connections of the node, and lets no new one through until [`reconnect`](Self::reconnect).
    pub(super) fn cut(&mut self) {
        self.is_cut = true;
        for socket in self.sockets.keys().copied().collect::<Vec<_>>() {
            self.tell_broker(BrokerInput::Closed { connection: socket });
            self.disconnect(socket);
        }
    }

    pub(super) fn uncut(&mut self) {
        self.is_cut = false;
    }

    /// Lets connections through, and waits for longer than a session does between two attempts.
    pub(super) fn reconnect(&mut self) {
        self.uncut();
        self.wait(Duration::from_secs(40));
    }

    /// Has the peer publish a record with QoS 2.
    pub(super) fn publish(&mut self, topic: &str, payload: String) {
        let publish = Publish::new(topic.to_owned(), payload, Qos::ExactlyOnce);
        self.send_as_peer(&Packet::Publish(Publish { id: 1, ..publish }));
        self.send_as_peer(&Packet::PubRel { id: 1, reason: 0 });
    }

    /// Has the peer publish a retained record with QoS 2.
    pub(super) fn retain(&mut self, topic: &str, payload: &str) {
        let publish = Publish::new(topic.to_owned(), payload.to_owned(), Qos::ExactlyOnce);
        self.send_as_peer(&Packet::Publish(Publish { id: 1, retain: true, ..publish }));
        self.send_as_peer(&Packet::PubRel { id: 1, reason: 0 });
    }

    pub(super) fn publish_with_qos_1(&mut self, topic: &str, payload: String) {
        let publish = Publish::new(topic.to_owned(), payload, Qos::AtLeastOnce);
        self.send_as_peer(&Packet::Publish(Publish { id: 1, ..publish }));
    }

    /// Has the peer ask for the retained records of a topic.
    pub(super) fn subscribe_to_retained(&mut self, topic: &str) {
        let filter =
            Filter { filter: topic.into(), qos: Qos::AtMostOnce, retain_handling: RetainHandling::Always };
        self.send_as_peer(&Packet::Subscribe { id: 2, filters: vec![filter] });
        self.live();
    }

    /// Crashes the node, and starts it with this many workers.
    pub(super) fn restart(&mut self, workers: usize) {
        for socket in std::mem::take(&mut self.sockets).into_keys() {
            self.tell_broker(BrokerInput::Closed { connection: socket });
        }
        self.paused.clear();
        self.bench.restart(workers);
    }

    /// Runs the node and the broker until neither has work.
    pub(super) fn live(&mut self) {
        while self.step() {}
    }

    /// Runs the node until it is idle, and then passes what waits on the link. Returns whether anything did.
    pub(super) fn step(&mut self) -> bool {
        self.bench.pass_time(Duration::ZERO);
        self.bench.live();
        let has_synced = self.bench.sync_entries();
        let has_exchanged = self.exchange();
        has_synced || has_exchanged || self.bench.is_timeout_due()
    }

    pub(super) fn wait(&mut self, time: Duration) {
        self.live();
        for _ in 0..time.as_secs() {
            self.bench.pass_time(Duration::from_secs(1));
            self.live();
        }
    }

    /// The payloads that the peer has heard on a topic, up to their first blank.
    pub(super) fn heard_on(&self, topic: &str) -> Vec<String> {
        let first_word = |publish: &Publish| {
            String::from_utf8_lossy(&publish.payload).split(' ').next().unwrap_or_default().to_owned()
        };
        self.heard.iter().filter(|publish| publish.topic == topic).map(first_word).collect()
    }

    pub(super) fn connections(&self) -> usize {
        self.sockets.len()
    }

    pub(super) fn connector(&mut self, name: &str) -> ConnectorStatus {
        let mut all = self.bench.statuses().into_iter().flat_map(|worker| worker.connectors);
        all.find(|connector| connector.name == name).unwrap()
    }

    /// The kind of reason of each dead letter.
    pub(super) fn dead_letters(&mut self) -> Vec<String> {
        let question =
            AdminRequest::DeadLetterList { letters: <_>::default(), after: None, entries_max: 999 };
        let AdminReply::DeadLetters { letters, .. } = self.bench.ask_all(question) else { panic!() };
        letters.into_iter().map(|letter| letter.kind.to_string()).collect()
    }

    fn exchange(&mut self) -> bool {
        let requests = std::mem::take(&mut self.bench.sockets);
        let mut has_moved = !requests.is_empty();
        for (connector, request) in requests {
            self.run_request(connector, request);
        }
        while let Some(output) = self.broker.poll_output() {
            has_moved = true;
            match output {
                BrokerOutput::Transmit { connection: PEER, bytes } => {
                    self.heard.extend(publishes(&bytes, Protocol::V5))
                }
                BrokerOutput::Transmit { connection, bytes } => {
                    if let Some(socket) = self.sockets.get_mut(&connection) {
                        socket.unread.push_back(UnreadBytes { bytes, steps_left: self.delay_steps });
                    }
                }
                BrokerOutput::Close { connection } => self.disconnect(connection),
            }
        }
        self.deliver_to_node() || has_moved
    }

    /// Hands the node what has reached it, and moves the rest on by a step. Returns whether anything moved.
    fn deliver_to_node(&mut self) -> bool {
        let mut has_moved = false;
        let mut inputs = Vec::new();
        for Socket { connector, connection, unread, .. } in self.sockets.values_mut() {
            let is_reading = !self.paused.contains(connector);
            while let Some(arrived) = unread.pop_front_if(|it| is_reading && it.steps_left == 0) {
                inputs.push((*connector, *connection, arrived.bytes));
            }
            for delayed in unread.iter_mut().filter(|it| it.steps_left > 0) {
                delayed.steps_left -= 1;
                has_moved = true;
            }
        }

        for (connector, connection, bytes) in inputs {
            has_moved = true;
            self.tell_node(connector, ConnectorInput::Received { connection, bytes });
        }
        has_moved
    }

    fn run_request(&mut self, connector: ConnectorIndex, request: SocketRequest) {
        match request {
            SocketRequest::Connect { connection } if self.is_cut => {
                self.tell_node(connector, ConnectorInput::Disconnected { connection, cause: "cut".into() });
            }
            SocketRequest::Connect { connection } => {
                self.last_socket += 1;
                let socket =
                    Socket { connector, connection, client_id: String::new(), unread: VecDeque::new() };
                self.sockets.insert(self.last_socket, socket);
                self.connections_max = self.connections_max.max(self.sockets.len());
                self.tell_broker(BrokerInput::Accepted { connection: self.last_socket });
                self.tell_node(connector, ConnectorInput::Connected { connection });
            }
            SocketRequest::Transmit { connection, bytes } => {
                if let Some(connection) = self.socket_of(connector, connection) {
                    self.transmit(connection, bytes);
                }
            }
            SocketRequest::Close { connection } => {
                if let Some(connection) = self.socket_of(connector, connection) {
                    self.sockets.remove(&connection);
                    self.tell_broker(BrokerInput::Closed { connection });
                }
            }
            SocketRequest::Read { is_wanted: true } => _ = self.paused.remove(&connector),
            SocketRequest::Read { is_wanted: false } => _ = self.paused.insert(connector),
            SocketRequest::Open { .. } | SocketRequest::Reached { .. } | SocketRequest::Subscribed => {}
        }
    }

    fn transmit(&mut self, connection: u64, bytes: Bytes) {
        if self.is_one_way {
            return;
        }
        match read(&mut BytesMut::from(&bytes[..]), self.protocol, u32::MAX) {
            Ok(Some(Packet::Connect(connect))) => {
                if self.barred_id.is_some_and(|part| connect.client_id.contains(part)) {
                    return self.disconnect(connection);
                }
                self.sockets.get_mut(&connection).unwrap().client_id.clone_from(&connect.client_id);
                self.client_ids.push(connect.client_id);
            }
            Ok(Some(Packet::PubRel { .. })) if self.ignores_pubrel => return,
            _ => {}
        }
        let is_refused = |publish: &Publish| publish.topic.starts_with(b"refused/");
        if self.closes_at_refusal && publishes(&bytes, self.protocol).iter().any(is_refused) {
            return self.broker.lose_session(self.bench.now, &self.sockets[&connection].client_id);
        }

        let bytes = if self.ignores_qos_2 { without_qos_2(&bytes) } else { bytes };
        let attempts = publishes(&bytes, self.protocol).len();
        self.attempts += attempts;
        if attempts > 0 && self.discards > 0 {
            self.discards -= 1;
        } else {
            self.tell_broker(BrokerInput::Received { connection, bytes });
        }
    }

    fn socket_of(&self, connector: ConnectorIndex, connection: ConnectionNumber) -> Option<u64> {
        let is_it = |socket: &Socket| socket.connector == connector && socket.connection == connection;
        self.sockets.iter().find(|(_, socket)| is_it(socket)).map(|(number, _)| *number)
    }

    fn disconnect(&mut self, socket: u64) {
        if let Some(Socket { connector, connection, .. }) = self.sockets.remove(&socket) {
            self.tell_node(connector, ConnectorInput::Disconnected { connection, cause: "closed".into() });
        }
    }

    fn tell_node(&mut self, connector: ConnectorIndex, input: ConnectorInput) {
        let config = &self.bench.application.connectors()[connector.0];
        let worker = Placement::new(self.bench.workers.len()).owner_of(config.home_id());
        self.bench.tell(worker.0, WorkerInput::Connector { connector, input });
    }

    fn tell_broker(&mut self, input: BrokerInput) {
        self.broker.handle_input(self.bench.now, input);
    }

    fn send_as_peer(&mut self, packet: &Packet) {
        let mut bytes = BytesMut::new();
        write(packet, Protocol::V5, &mut bytes);
        self.tell_broker(BrokerInput::Received { connection: PEER, bytes: bytes.freeze() });
    }
}

fn publishes(bytes: &[u8], protocol: Protocol) -> Vec<Publish> {
    let mut stream = BytesMut::from(bytes);
    let mut publishes = Vec::new();
    while let Some(packet) = read(&mut stream, protocol, u32::MAX).unwrap() {
        if let Packet::Publish(publish) = packet {
            publishes.push(publish);
        }
    }
    publishes
}

/// The texts of these numbers.
pub(super) fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

/// The peer's connection at the broker.
const PEER: u64 = 0;

fn without_qos_2(bytes: &[u8]) -> Bytes {
    let mut rest = BytesMut::from(bytes);
    let mut kept = Vec::new();
    while !rest.is_empty() {
        let start = bytes.len() - rest.len();
        let packet = read(&mut rest, Protocol::V5, u32::MAX).unwrap().unwrap();
        if !matches!(packet, Packet::Publish(publish) if publish.qos as u8 == 2) {
            kept.extend_from_slice(&bytes[start..bytes.len() - rest.len()]);
        }
    }
    kept.into()
}

pub(super) fn status(site: &mut Linked) -> Status {
    let node = json!({ "serving": true, "runtime_ms": site.bench.now.as_millis() });
    let mut status = Status::from(json!({ "node": node, "workers": site.bench.statuses() }));
    status.share_connections();
    status
}

pub(super) fn problems(site: &mut Linked) -> Vec<String> {
    judge(&status(site), 0)
        .problems
        .into_iter()
        .map(|problem| format!("{} {}", problem.kind, problem.text))
        .collect()
}
