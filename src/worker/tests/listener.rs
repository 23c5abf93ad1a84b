//! The listener in real workers, with clients that are lists of bytes.
//!
//! Most tests find a mistake that a simple server would make. `tests/mistakes/listener.toml` names the test
//! for each mistake, and `tests/mistakes/run` checks that it fails.

mod access;
mod catch_up;
mod client_list;
mod clones;
mod connections;
mod declared;
mod deferrable;
mod late;
mod limits;
mod lost_boards;
mod missed;
mod packets;
mod readings;
mod records_in;
mod records_out;
mod relay;
mod retained;
mod retained_once;
mod sites;
mod stored;
pub(super) mod symptoms;
mod wills;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::ListenerStatus;
use fogfun_core::connector::io::{ConnectionNumber, ConnectorIndex, DriverMessage};
use fogfun_core::limits::WorkerLimits;
use fogfun_module::{Application, Specification};
use fogfun_mqtt::listener::ListenerConfig;
use fogfun_mqtt::listener::io::{ClientRoute, ListenerInput, SocketCommand};
use packets::*;

use super::bench::{Bench, Ear, OUT, limits, module};
use crate::io::{Broadcast, ShellRequest, WorkerInput};

/// The function hears `in/{id}`, and repeats each text on `out/{id}`.
const MODULE: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: test/in
  address: listener
  topics:
    - {topic: 'in/{id}', format: text, targets: [test/a]}
    - {topic: 'number/{id}', format: number, targets: [test/a]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: test/out, address: listener, topic: 'out/{caller.id}', format: text, qos: 1}
";
const NOTHING: [&str; 0] = [];

/// Workers, and the sockets that the shell would have. A client is the index of its socket.
struct Rig {
    bench: Bench,
    ear: Ear,
    sockets: Vec<Socket>,
    is_ready: bool,
}

#[derive(Default)]
struct Socket {
    is_v5: bool,
    bytes: Vec<u8>,
    is_closed: bool,
    is_paused: bool,
    /// Whether the client has stopped reading.
    is_stalled: bool,
    owes_drained: bool,
}

fn application(yaml: &str, ear: &Ear, change: impl FnOnce(&mut ListenerConfig)) -> Arc<Application> {
    let mut specification = Specification::parse("module.yaml", yaml, &|_| None).unwrap();
    specification.listener.iter_mut().map(|it| Arc::make_mut(&mut it.config)).next().map(change);
    let ear = ear.clone();
    let function = module(move |context, text| {
        ear.hear(context, text);
        context.egress(&OUT, text)
    });
    Arc::new(Application::link(function, specification).unwrap())
}

impl Rig {
    fn new() -> Self {
        Self::with(|_| ())
    }

    fn with(change: impl FnOnce(&mut ListenerConfig)) -> Self {
        Self::with_settings(1, limits(), MODULE, change)
    }

    fn with_settings(
        workers: usize,
        limits: WorkerLimits,
        yaml: &str,
        change: impl FnOnce(&mut ListenerConfig),
    ) -> Self {
        let mut rig = Self::unstarted(workers, limits, yaml, change);
        rig.open_listener();
        rig
    }

    fn unstarted(
        workers: usize,
        limits: WorkerLimits,
        yaml: &str,
        change: impl FnOnce(&mut ListenerConfig),
    ) -> Self {
        let ear = Ear::default();
        let bench = Bench::with_application(workers, limits, application(yaml, &ear, change));
        Self { bench, ear, sockets: Vec::new(), is_ready: false }
    }

    /// Kills the node, and starts it from what is committed.
    fn crash(&mut self) {
        self.crash_to(self.bench.workers.len());
    }

    fn crash_to(&mut self, workers: usize) {
        self.sockets.iter_mut().for_each(|socket| socket.is_closed = true);
        self.is_ready = false;
        self.bench.restart(workers);
        if self.bench.application.listener.is_some() {
            self.open_listener();
        }
    }

    /// Passes the inputs that the listener awaits at a start. A hub gets an access list that allows all.
    fn open_listener(&mut self) {
        let listener = self.bench.application.listener.as_ref().unwrap();
        if listener.sites.is_some() && listener.access_file.is_some() {
            let list = fogfun_mqtt::listener::AccessList::read(b"pattern #").unwrap();
            self.input(ListenerInput::Access(Arc::new(list)));
        }
        self.route();
    }

    fn change_module(&mut self, yaml: &str) {
        self.bench.application = application(yaml, &self.ear, |_| ());
        self.crash();
    }

    fn input(&mut self, input: ListenerInput) {
        let connector = ConnectorIndex(self.bench.application.connectors().len() - 1);
        self.bench
            .tell(0, WorkerInput::DriverMessage { connector, message: DriverMessage::new(vec![input]) });
        self.route();
    }

    /// Carries out the listener's outputs. The password `wrong` is wrong.
    fn route(&mut self) {
        let mut inputs = Vec::new();
        for request in self.bench.heard_over_http() {
            let ShellRequest::DriverMessage { message, .. } = request else { panic!("{request:?}") };
            for output in message.get::<Vec<SocketCommand>>().unwrap().iter().cloned() {
                let at = |connection: ConnectionNumber| usize::try_from(connection.0).unwrap();
                match output {
                    SocketCommand::Ready => self.is_ready = true,
                    SocketCommand::Admit { connection, login } => {
                        let is_login_right = login.is_none_or(|login| login.password != b"wrong");
                        inputs.push(ListenerInput::Admitted { connection, is_login_right });
                    }
                    SocketCommand::Transmit { connection, bytes } => {
                        self.sockets[at(connection)].bytes.extend(bytes)
                    }
                    SocketCommand::Drain { connection } => self.sockets[at(connection)].owes_drained = true,
                    SocketCommand::Read { connection, is_wanted } => {
                        self.sockets[at(connection)].is_paused = !is_wanted
                    }
                    SocketCommand::Close { connection } => self.sockets[at(connection)].is_closed = true,
                }
            }
        }
        for (socket, number) in self.sockets.iter_mut().zip(0..) {
            if !socket.is_stalled && std::mem::take(&mut socket.owes_drained) {
                inputs.push(ListenerInput::Drained { connection: ConnectionNumber(number) });
            }
        }
        inputs.into_iter().for_each(|input| self.input(input));
    }

    /// Runs the functions, commits and folds until no work is left.
    fn live(&mut self) {
        loop {
            self.bench.live();
            for broadcast in std::mem::take(&mut self.bench.broadcasts) {
                (0..self.bench.workers.len())
                    .for_each(|at| self.bench.tell(at, WorkerInput::Broadcast(broadcast)));
            }
            self.route();
            if self.bench.workers.iter().all(|worker| worker.epochs.uncommitted().is_none()) {
                return;
            }
        }
    }

    /// Lives for this many milliseconds, and meets each timeout on time.
    fn wait(&mut self, ms: u64) {
        let end = self.bench.now + embassy_time::Duration::from_millis(ms);
        while self.bench.now < end {
            self.live();
            let due =
                self.bench.workers.iter().filter_map(|worker| worker.poll_timeout()).fold(end, Ord::min);
            self.bench.pass_time(due.saturating_duration_since(self.bench.now).into());
        }
        self.live();
    }

    fn open(&mut self) -> usize {
        self.open_since(self.bench.now)
    }

    /// Opens a connection that has reached a board earlier.
    fn open_since(&mut self, reached: embassy_time::Instant) -> usize {
        let address = [10, 0, 0, u8::try_from(self.sockets.len() % 256).unwrap()];
        self.open_from(address.into(), reached, ClientRoute::Direct)
    }

    fn open_from(&mut self, address: IpAddr, reached: embassy_time::Instant, route: ClientRoute) -> usize {
        let number = self.sockets.len();
        let connection = ConnectionNumber(number as u64);
        self.sockets.push(Socket::default());
        self.input(ListenerInput::Opened { connection, peer: (address, 1_000).into(), reached, route });
        number
    }

    /// Opens a connection and sends a CONNECT.
    fn begin(&mut self, hello: Hello<'_>) -> usize {
        let client = self.open();
        self.sockets[client].is_v5 = hello.level == 5;
        self.send(client, hello.encode());
        client
    }

    /// Connects, and takes the CONNACK.
    fn connect(&mut self, hello: Hello<'_>) -> usize {
        let client = self.begin(hello);
        self.live();
        let connack = take_packet(&mut self.sockets[client].bytes, hello.level == 5).unwrap();
        assert!(["CONNACK", "CONNACK present"].contains(&&connack[..]), "{connack}");
        client
    }

    /// Connects under MQTT 3.1.1, subscribes, and takes the SUBACK.
    fn subscriber(&mut self, hello: Hello<'_>, filter: &str, qos: u8) -> usize {
        let client = self.connect(hello);
        self.send(client, subscribe(&[(filter, qos)]));
        self.live();
        assert_eq!(take_packet(&mut self.sockets[client].bytes, false).unwrap(), format!("SUBACK [{qos}]"));
        client
    }

    /// Publishes from a client of its own, with QoS 1, and lives.
    fn publish(&mut self, topic: &str, payload: &str, flags: u8) {
        let client = self.connect(clean(""));
        self.send(client, [publish(flags | 2, 1, topic, payload), DISCONNECT.to_vec()].concat());
        self.live();
    }

    fn send(&mut self, client: usize, bytes: impl Into<Vec<u8>>) {
        self.input(ListenerInput::Received {
            connection: ConnectionNumber(client as u64),
            bytes: bytes.into().into(),
        });
    }

    fn hang_up(&mut self, client: usize) {
        self.input(ListenerInput::Closed { connection: ConnectionNumber(client as u64) });
    }

    /// The packets since the last call, in words, and `closed` at the end of the connection.
    fn heard(&mut self, client: usize) -> Vec<String> {
        self.route();
        let socket = &mut self.sockets[client];
        let packets = std::iter::from_fn(|| take_packet(&mut socket.bytes, socket.is_v5));
        packets.chain(std::mem::take(&mut socket.is_closed).then(|| "closed".to_owned())).collect()
    }

    /// Lives, and returns what the client has heard.
    fn hears(&mut self, client: usize) -> Vec<String> {
        self.live();
        self.heard(client)
    }

    /// Acknowledges records with QoS 1 until no more come. Returns their payloads.
    fn drain(&mut self, client: usize) -> Vec<String> {
        let mut payloads = Vec::new();
        loop {
            self.wait(2);
            let heard = self.heard(client);
            let mut acks = Vec::new();
            if heard.is_empty() {
                return payloads;
            }
            for packet in heard {
                payloads.push(packet.split(' ').nth(1).unwrap().to_owned());
                let id =
                    packet.split_once('#').map(|(_, rest)| rest.split(' ').next().unwrap().parse().unwrap());
                acks.extend(id.into_iter().flat_map(|id| ack(PUBACK, id)));
            }
            self.send(client, acks);
        }
    }

    fn close_intake(&mut self, is_closed: bool) {
        self.bench.tell(0, WorkerInput::Broadcast(Broadcast::LogFull(is_closed)));
    }

    fn status(&mut self) -> ListenerStatus {
        self.bench
            .status(0)
            .connectors
            .into_iter()
            .find_map(|connector| connector.listener)
            .map(|it| *it)
            .unwrap()
    }

    /// The latest text of this kind in the status, which the log has too.
    fn trouble(&mut self, kind: &str) -> String {
        assert!(!self.bench.events_of(kind).is_empty(), "{kind} is not logged");
        self.status().troubles.into_iter().find(|trouble| trouble.kind.known().unwrap() == kind).unwrap().text
    }

    fn suspend(&mut self, seconds: u64) {
        self.bench.pass_time(Duration::from_secs(seconds));
    }
}
