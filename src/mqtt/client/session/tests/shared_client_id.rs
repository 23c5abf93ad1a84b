//! A seeded simulation of nodes with the same client ids at one broker, over unreliable links.

use std::collections::BTreeMap;

use super::bench::out;
use super::*;
use crate::effort::quick_or_thorough;
use crate::fake_broker::{Broker, BrokerInput, BrokerOutput, BrokerSettings};

const LATENCY: Duration = Duration::from_millis(20);
const MINUTE: Duration = Duration::from_secs(60);

struct Member {
    session: Session,
    epoch: Epoch,
    is_committing: bool,
}

enum Event {
    Broker(BrokerInput),
    Session { node: usize, at: usize, input: ConnectorInput },
}

struct Town {
    random: fastrand::Rng,
    now: Instant,
    broker: Broker,
    nodes: Vec<Vec<Member>>,
    events: BTreeMap<(Instant, u64), Event>,
    sequence: u64,
    links: BTreeMap<u64, (usize, usize, ConnectionNumber)>,
    next_link: u64,
    refused: Vec<String>,
    told: Vec<String>,
}

impl Town {
    fn new(seed: u64) -> Self {
        Self {
            random: fastrand::Rng::with_seed(seed),
            now: Instant::from_secs(1000),
            broker: Broker::new(BrokerSettings::default()),
            nodes: Vec::new(),
            events: BTreeMap::new(),
            sequence: 0,
            links: BTreeMap::new(),
            next_link: 0,
            refused: Vec::new(),
            told: Vec::new(),
        }
    }

    /// Starts one more node with an ingress and an egress.
    fn start(&mut self) {
        self.start_as(SessionStart::Resume);
    }

    fn start_as(&mut self, start: SessionStart) {
        let configs =
            [ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]), egress(Protocol::V5, Qos::ExactlyOnce)];
        let mut members = Vec::new();
        for config in configs {
            let recovered = RecoveredSession::default();
            let seed = self.random.u64(..);
            let mut session = Session::new(Arc::new(config), recovered, start, seed);
            session.start(self.now);
            members.push(Member { session, epoch: Epoch(0), is_committing: false });
        }
        self.nodes.push(members);
        for at in 0..2 {
            self.drain(self.nodes.len() - 1, at);
        }
    }

    fn schedule(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + after, self.sequence), event);
    }

    fn run(&mut self, time: Duration) {
        let until = self.now + time;
        loop {
            let sessions = self.nodes.iter().flatten();
            let timeout = sessions.filter_map(|member| member.session.poll_timeout()).min();
            let event = self.events.first_key_value().map(|((at, _), _)| *at);
            let Some(next) = [timeout, event].into_iter().flatten().min().filter(|next| *next <= until)
            else {
                self.now = until;
                return;
            };
            self.now = self.now.max(next);
            if event.is_some_and(|at| at <= self.now) {
                let (_, event) = self.events.pop_first().unwrap();
                self.handle(event);
            }
            for node in 0..self.nodes.len() {
                for at in 0..2 {
                    let session = &mut self.nodes[node][at].session;
                    if session.poll_timeout().is_some_and(|at| at <= self.now) {
                        session.handle_timeout(self.now);
                        self.drain(node, at);
                    }
                }
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Broker(input) => {
                self.broker.handle_input(self.now, input);
                while let Some(output) = self.broker.poll_output() {
                    let (link, input): (u64, Box<dyn Fn(ConnectionNumber) -> ConnectorInput>) = match output {
                        BrokerOutput::Transmit { connection, bytes } => (
                            connection,
                            Box::new(move |connection| ConnectorInput::Received {
                                connection,
                                bytes: bytes.clone(),
                            }),
                        ),
                        BrokerOutput::Close { connection } => (connection, Box::new(disconnected)),
                    };
                    if let Some(&(node, at, connection)) = self.links.get(&link) {
                        self.schedule(LATENCY, Event::Session { node, at, input: input(connection) });
                    }
                }
            }
            Event::Session { node, at, input } => {
                if let ConnectorInput::Committed { .. } = input {
                    self.nodes[node][at].is_committing = false;
                }
                self.nodes[node][at].session.handle_input(self.now, input);
                self.drain(node, at);
            }
        }
    }

    fn drain(&mut self, node: usize, at: usize) {
        while let Some(output) = self.nodes[node][at].session.poll_output() {
            match output {
                SessionOutput::Connect { connection } => {
                    self.next_link += 1;
                    self.links.insert(self.next_link, (node, at, connection));
                    self.schedule(
                        LATENCY,
                        Event::Broker(BrokerInput::Accepted { connection: self.next_link }),
                    );
                    let input = ConnectorInput::Connected { connection };
                    self.schedule(LATENCY, Event::Session { node, at, input });
                }
                SessionOutput::Transmit { connection, bytes } => {
                    if let Some(connection) = self.link_of(node, at, connection) {
                        self.schedule(LATENCY, Event::Broker(BrokerInput::Received { connection, bytes }));
                    }
                }
                SessionOutput::Close { connection } => {
                    if let Some(connection) = self.link_of(node, at, connection) {
                        self.schedule(LATENCY, Event::Broker(BrokerInput::Closed { connection }));
                    }
                }
                SessionOutput::SessionEntry { number, .. } => {
                    let input = ConnectorInput::Synced { record: number };
                    self.schedule(LATENCY, Event::Session { node, at, input });
                }
                SessionOutput::GiveWay { until } => {
                    for at in 0..2 {
                        let input = ConnectorInput::GiveWay { until };
                        self.schedule(Duration::MIN, Event::Session { node, at, input });
                    }
                }
                SessionOutput::Refused { record, .. } => self.refused.push(record.topic.to_string()),
                SessionOutput::Event(event) => self.told.push(format!("{}: {}", event.kind, event.text)),
                SessionOutput::Publish(_)
                | SessionOutput::Oversized { .. }
                | SessionOutput::Leave { .. }
                | SessionOutput::Stopped => {}
            }
        }
        let member = &mut self.nodes[node][at];
        if member.session.is_dirty() && !member.is_committing {
            member.epoch = member.epoch.next();
            member.is_committing = true;
            let epoch = member.epoch;
            member.session.cut(epoch, &mut FrameBuilder::default());
            self.schedule(LATENCY, Event::Session { node, at, input: ConnectorInput::Committed { epoch } });
        }
    }

    fn link_of(&self, node: usize, at: usize, connection: ConnectionNumber) -> Option<u64> {
        let found = self.links.iter().find(|(_, of)| **of == (node, at, connection));
        found.map(|(link, _)| *link)
    }

    /// Breaks all connections.
    fn break_links(&mut self) {
        for (connection, (node, at, number)) in std::mem::take(&mut self.links) {
            self.schedule(Duration::MIN, Event::Broker(BrokerInput::Closed { connection }));
            self.schedule(Duration::MIN, Event::Session { node, at, input: disconnected(number) });
        }
    }

    /// Sends a record to the egress of node 0.
    fn send(&mut self, topic: &str) {
        self.nodes[0][1].session.send(OutboxRecord { topic: topic.into(), ..out(Qos::ExactlyOnce, "x") });
        self.drain(0, 1);
    }

    /// Asserts the sorted connection states of the nodes, each shared by all its sessions. A node that checks
    /// for another client briefly disconnects that client.
    fn assert_connections<const COUNT: usize>(&mut self, expected: [&str; COUNT]) {
        let mut connections = self.connections();
        if connections != expected.map(|of_node| [of_node; 2]) {
            self.run(Duration::from_secs(5));
            connections = self.connections();
        }
        assert_eq!(connections, expected.map(|of_node| [of_node; 2]));
    }

    /// Returns the connection states of each node's sessions, sorted.
    fn connections(&self) -> Vec<Vec<String>> {
        let of_node = |members: &Vec<Member>| {
            members.iter().map(|member| member.session.status().connection.to_string()).collect::<Vec<_>>()
        };
        let mut connections: Vec<_> = self.nodes.iter().map(of_node).collect();
        connections.sort();
        connections
    }
}

fn disconnected(connection: ConnectionNumber) -> ConnectorInput {
    ConnectorInput::Disconnected { connection, cause: "closed by the broker".into() }
}

#[test]
fn one_of_two_new_nodes_with_one_client_id_goes_on_with_all_its_sessions() {
    for seed in 0..quick_or_thorough(10, 100) {
        let mut town = Town::new(seed);
        town.start();
        town.run(Duration::from_millis(seed * 37));
        town.start();
        town.run(30 * MINUTE);
        for _ in 0..20 {
            town.run(MINUTE);
            town.assert_connections(["connected", "taken-over"]);
        }
        assert!(
            town.told.iter().any(|text| text.starts_with("session-taken-over: ") && text.contains("`test/"))
        );
    }
}

#[test]
fn a_new_node_leaves_the_client_id_to_the_old_one_until_that_is_gone() {
    for seed in 0..quick_or_thorough(6, 50) {
        let mut town = Town::new(seed);
        town.start();
        town.run(2 * MINUTE);
        town.start();
        town.run(5 * MINUTE);
        for _ in 0..20 {
            town.run(MINUTE);
            town.assert_connections(["connected", "taken-over"]);
            assert_eq!(town.nodes[0][0].session.status().connection, "connected", "seed {seed}");
        }
        for at in 0..2 {
            let input = ConnectorInput::Stop { deadline: town.now };
            town.handle(Event::Session { node: 0, at, input });
        }
        town.run(11 * MINUTE);
        town.assert_connections(["connected", "stopped"]);
    }
}

#[test]
fn a_board_that_goes_on_alone_changes_nothing_at_the_broker_while_others_serve() {
    for seed in 0..quick_or_thorough(6, 50) {
        let mut town = Town::new(seed);
        town.start_as(SessionStart::TakeOver);
        town.run(Duration::from_secs(seed));
        town.start_as(SessionStart::Alone { is_clean: true });
        town.run(30 * MINUTE);
        town.assert_connections(["connected", "taken-over"]);
        let sessions =
            |node: usize| town.nodes[node].iter().map(|member| member.session.incarnation()).sum::<u64>();
        assert_eq!([sessions(0), sessions(1)], [2, 0], "seed {seed}: {:?}", town.told);
        for at in 0..2 {
            let input = ConnectorInput::Stop { deadline: town.now };
            town.handle(Event::Session { node: 0, at, input });
        }
        town.run(11 * MINUTE);
        town.assert_connections(["connected", "stopped"]);
    }
}

#[test]
fn a_board_that_goes_on_alone_soon_has_the_sessions_of_those_that_are_lost() {
    let mut town = Town::new(1);
    town.start_as(SessionStart::Alone { is_clean: true });
    town.run(Duration::from_secs(5));
    town.assert_connections(["connected"]);
}

#[test]
fn a_record_that_ends_every_connection_is_refused_and_the_rest_goes_on() {
    for seed in 0..quick_or_thorough(6, 50) {
        let mut town = Town::new(seed);
        town.start();
        town.run(Duration::from_secs(seed % 3 * 40));
        for number in 0..60 {
            town.send(if number % 25 == 7 { "unbearable/x" } else { "out/x" });
            town.run(Duration::from_millis(seed));
        }
        town.run(2 * MINUTE);
        assert_eq!(town.refused, ["unbearable/x"; 3], "seed {seed}");
        let status = town.nodes[0][1].session.status();
        assert_eq!((status.connection.as_str(), status.outbox_entries), ("connected", 0), "seed {seed}");
    }
}

#[test]
fn a_link_that_breaks_again_and_again_makes_no_dead_letter() {
    for seed in 0..quick_or_thorough(6, 50) {
        let mut town = Town::new(seed);
        town.start();
        let lasts_ms = [30, 100, 300, 1_000, 3_000, 10_000][usize::try_from(seed).unwrap() % 6];
        for _ in 0..2_000 {
            town.send("out/x");
            let pause = town.random.u64(0..2 * lasts_ms);
            town.run(Duration::from_millis(pause));
            town.break_links();
        }
        town.run(12 * MINUTE);
        assert!(town.refused.is_empty(), "seed {seed}: {:?}", town.refused);
        assert_eq!(town.nodes[0][1].session.status().outbox_entries, 0, "seed {seed}");
    }
}
