//! A small MQTT 5 and 3.1.1 broker as a state machine, for the simulator.
//!
//! It supports persistent sessions, QoS 0, 1 and 2 in both directions, retained records, `+`, `#` and
//! `$share`. It forwards a QoS 2 record when PUBREL arrives. Like Mosquitto, the broker
//!
//! - queues a bounded number of records per session and drops the rest, although it has acknowledged them;
//!   [`dropped`](Broker::dropped) counts these;
//! - drops a record that exceeds a client's maximum packet size, and leaks its slot in that client's window;
//! - closes a connection without a reason code if a string contains a control character, or if another client
//!   takes over the session;
//! - answers any PUBREL with success, unless it [imitates EMQX](BrokerSettings::trusts_dup);
//! - can restart [from an older save](Broker::restore_session), or [without
//!   subscriptions](Broker::forget_subscriptions).
//!
//! It has no wills, authorisation, subscription identifiers or outgoing topic aliases. It never exceeds a
//! client's Receive Maximum, which Mosquitto 2.0 does after the first acknowledgement.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::BytesMut;
use embassy_time::{Duration, Instant};

use crate::codec::{self, ConnAck, Connect, Filter, Packet, Publish, RetainHandling};
use crate::config::{Protocol, Qos};
use crate::topic::refused_character;

mod io;
mod lost_subscriptions;

pub use io::{BrokerInput, BrokerOutput, BrokerSettings};

/// A broker. After each input, drain [`poll_output`](Self::poll_output) until `None`.
#[derive(Debug, Default)]
pub struct Broker {
    settings: BrokerSettings,
    connections: BTreeMap<u64, Connection>,
    sessions: BTreeMap<String, BrokerSession>,
    /// Sessions as of their last save.
    saved: BTreeMap<String, BrokerSession>,
    retained: BTreeMap<String, Publish>,
    /// The round-robin position of each shared subscription.
    turns: BTreeMap<String, usize>,
    outputs: VecDeque<BrokerOutput>,
    dropped: u64,
    /// The ids of the clients that have had too many PUBLISHes in flight.
    over_window: BTreeSet<String>,
}

#[derive(Debug)]
struct Connection {
    input: BytesMut,
    output: BytesMut,
    protocol: Protocol,
    /// `None` until CONNECT.
    client_id: Option<String>,
    receive_maximum: usize,
    packet_bytes_max: Option<u32>,
    /// Slots of the client's window that oversized records have leaked.
    places_lost: usize,
}

#[derive(Debug, Clone, Default)]
struct BrokerSession {
    connection: Option<u64>,
    filters: Vec<Filter>,
    /// QoS 2 PUBLISHes that wait for PUBREL.
    received: BTreeMap<u16, Publish>,
    flights: VecDeque<InFlightPublish>,
    queue: VecDeque<Publish>,
    next_id: u16,
    expiry: Duration,
    expires_at: Option<Instant>,
    /// Whether the broker has [forgotten](Broker::forget_subscriptions) this session's subscriptions.
    has_forgotten: bool,
}

#[derive(Debug, Clone)]
struct InFlightPublish {
    publish: Publish,
    /// Whether the broker has received PUBREC and sent PUBREL.
    is_released: bool,
}

impl Broker {
    pub fn new(settings: BrokerSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// `now` never goes back.
    pub fn handle_input(&mut self, now: Instant, input: BrokerInput) {
        self.sessions.retain(|_, session| session.expires_at.is_none_or(|at| now < at));
        match input {
            BrokerInput::Accepted { connection } => {
                self.connections.insert(connection, Connection::new());
            }
            BrokerInput::Received { connection, bytes } => {
                if let Some(found) = self.connections.get_mut(&connection) {
                    found.input.extend_from_slice(&bytes);
                    self.read_packets(now, connection);
                }
            }
            BrokerInput::Closed { connection } => self.forget(now, connection),
            BrokerInput::Restart { persistent } => {
                let open: Vec<u64> = self.connections.keys().copied().collect();
                for connection in open {
                    self.close(now, connection);
                }
                if !persistent {
                    self.sessions.clear();
                    self.retained.clear();
                }
            }
        }
        self.flush();
    }

    pub fn poll_output(&mut self) -> Option<BrokerOutput> {
        self.outputs.pop_front()
    }

    /// Records dropped because a session's queue was full.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Whether this client has ever exceeded [`BrokerSettings::receive_maximum`] with QoS 2.
    pub fn has_exceeded_window(&self, client_id: &str) -> bool {
        self.over_window.contains(client_id)
    }

    /// Changes [`BrokerSettings::refusal`]. With 0 the broker takes every topic.
    pub fn set_refusal(&mut self, reason: u8) {
        self.settings.refusal = reason;
    }

    /// Whether this client has a session with a subscription.
    pub fn is_subscribed(&self, client_id: &str) -> bool {
        (self.sessions.get(client_id)).is_some_and(|session| !session.filters.is_empty())
    }

    pub fn lose_session(&mut self, now: Instant, client_id: &str) {
        if let Some(connection) = self.sessions.get(client_id).and_then(|session| session.connection) {
            self.close(now, connection);
        }
        self.sessions.remove(client_id);
    }

    /// Saves a session, as Mosquitto does every few minutes.
    pub fn save_session(&mut self, client_id: &str) {
        if let Some(session) = self.sessions.get(client_id) {
            self.saved.insert(client_id.to_owned(), session.clone());
        }
    }

    /// Resets a session to its last save, as after a crash. Returns how many records may have been lost.
    pub fn restore_session(&mut self, now: Instant, client_id: &str) -> usize {
        let Some(saved) = self.saved.get(client_id).cloned() else { return 0 };
        if let Some(connection) = self.sessions.get(client_id).and_then(|session| session.connection) {
            self.close(now, connection);
        }
        let restored = BrokerSession { connection: None, expires_at: None, ..saved };
        let lost = self.sessions.insert(client_id.to_owned(), restored);
        lost.map_or(0, |lost| lost.flights.len() + lost.queue.len())
    }

    /// Sends DISCONNECT (MQTT 5) to a client and closes.
    pub fn disconnect(&mut self, now: Instant, client_id: &str, reason: u8) {
        if let Some(connection) = self.sessions.get(client_id).and_then(|session| session.connection) {
            self.send(connection, &Packet::Disconnect { reason });
            self.close(now, connection);
        }
    }

    fn read_packets(&mut self, now: Instant, connection: u64) {
        loop {
            let Some(found) = self.connections.get_mut(&connection) else {
                return;
            };
            if found.client_id.is_none() {
                match protocol_of_connect(&found.input) {
                    Some(protocol) => found.protocol = protocol,
                    None => return,
                }
            }
            match codec::read(&mut found.input, found.protocol, self.settings.packet_bytes_max) {
                Ok(None) => return,
                Ok(Some(packet)) => self.on_packet(now, connection, packet),
                Err(_) => self.close(now, connection),
            }
        }
    }

    fn on_packet(&mut self, now: Instant, connection: u64, packet: Packet) {
        if let Packet::Connect(connect) = packet {
            self.on_connect(now, connection, connect);
            return;
        }
        let client_id = self.connections.get(&connection).and_then(|found| found.client_id.clone());
        let Some(client_id) = client_id else {
            self.close(now, connection);
            return;
        };
        let Some(session) = self.sessions.get_mut(&client_id) else {
            return;
        };
        match packet {
            Packet::Publish(publish) if !is_acceptable(&publish) => self.close(now, connection),
            Packet::Publish(publish) => self.on_publish(connection, &client_id, publish),
            Packet::PubRel { id, .. } => {
                let reason = match session.received.remove(&id) {
                    Some(publish) if !self.settings.trusts_dup => {
                        self.route(publish);
                        0
                    }
                    None if self.settings.trusts_dup => PACKET_ID_NOT_FOUND,
                    _ => 0,
                };
                self.send(connection, &Packet::PubComp { id, reason });
            }
            Packet::PubRec { id, reason } if reason < 0x80 => {
                let flight = session.flights.iter_mut().find(|flight| flight.publish.id == id);
                let reason = match flight {
                    Some(flight) => {
                        flight.is_released = true;
                        0
                    }
                    None => PACKET_ID_NOT_FOUND,
                };
                self.send(connection, &Packet::PubRel { id, reason });
            }
            Packet::PubAck { id, .. } | Packet::PubRec { id, .. } | Packet::PubComp { id, .. } => {
                session.flights.retain(|flight| flight.publish.id != id);
                self.pump(&client_id);
            }
            Packet::Subscribe { id, filters } => self.on_subscribe(connection, &client_id, id, filters),
            Packet::Unsubscribe { id, filters } => {
                session.filters.retain(|held| !filters.contains(&held.filter));
                let reasons = vec![0; filters.len()];
                self.send(connection, &Packet::UnsubAck { id, reasons });
            }
            Packet::PingReq => self.send(connection, &Packet::PingResp),
            _ => self.close(now, connection),
        }
    }

    fn on_connect(&mut self, now: Instant, connection: u64, mut connect: Connect) {
        // Clients such as `mosquitto_pub` leave the choice of their id to the broker.
        if connect.client_id.is_empty() {
            connect.client_id = format!("anonymous-{connection}");
        }
        if let Some(old) = self.sessions.get(&connect.client_id).and_then(|session| session.connection) {
            self.close(now, old);
        }
        if connect.clean_start {
            self.sessions.remove(&connect.client_id);
        }
        let session_present = self.sessions.contains_key(&connect.client_id);
        let session = self.sessions.entry(connect.client_id.clone()).or_default();
        session.connection = Some(connection);
        session.expires_at = None;
        session.expiry = Duration::from_secs(u64::from(connect.session_expiry_seconds));
        if let Some(found) = self.connections.get_mut(&connection) {
            found.client_id = Some(connect.client_id.clone());
            found.receive_maximum = usize::from(connect.receive_maximum);
            found.packet_bytes_max = connect.packet_bytes_max;
        }
        let settings = &self.settings;
        let ack = ConnAck {
            session_present,
            reason: 0,
            receive_maximum: Some(settings.receive_maximum),
            qos_max: settings.qos_max,
            retain_available: settings.retain_available,
            subscription_ids_available: false,
            packet_bytes_max: Some(settings.packet_bytes_max),
            session_expiry_seconds: None,
            keep_alive_seconds: None,
            wants_reports: false,
            is_declared: false,
        };
        self.send(connection, &Packet::ConnAck(ack));
        self.resume(connection, &connect.client_id);
        self.pump(&connect.client_id);
    }

    /// Resends the packets that were in flight when the connection was lost.
    fn resume(&mut self, connection: u64, client_id: &str) {
        let Some(session) = self.sessions.get_mut(client_id) else {
            return;
        };
        let mut packets = Vec::new();
        for flight in &mut session.flights {
            if flight.is_released && !self.settings.publishes_after_pubrel {
                packets.push(Packet::PubRel { id: flight.publish.id, reason: 0 });
            } else {
                flight.is_released = false;
                packets.push(Packet::Publish(Publish { dup: true, ..flight.publish.clone() }));
            }
        }
        for packet in packets {
            self.send(connection, &packet);
        }
    }

    fn on_publish(&mut self, connection: u64, client_id: &str, publish: Publish) {
        let id = publish.id;
        let is_refused = publish.topic.starts_with(b"refused/") && self.settings.refusal != 0;
        let reason = if is_refused { self.settings.refusal } else { 0 };
        match publish.qos {
            Qos::AtMostOnce if is_refused => {}
            Qos::AtMostOnce => self.route(publish),
            Qos::AtLeastOnce => {
                if !is_refused {
                    self.route(publish);
                }
                self.send(connection, &Packet::PubAck { id, reason });
            }
            Qos::ExactlyOnce if self.settings.trusts_dup && !is_refused => {
                let reason = self.take_trusting_dup(client_id, publish);
                self.send(connection, &Packet::PubRec { id, reason });
            }
            Qos::ExactlyOnce => {
                if let (false, Some(session)) = (is_refused, self.sessions.get_mut(client_id)) {
                    session.received.entry(id).or_insert(publish);
                }
                self.send(connection, &Packet::PubRec { id, reason });
            }
        }

        let window = usize::from(self.settings.receive_maximum);
        if self.sessions.get(client_id).is_some_and(|session| session.received.len() > window) {
            self.over_window.insert(client_id.to_owned());
        }
    }

    /// Takes a PUBLISH as EMQX does, and returns the reason code of its PUBREC.
    fn take_trusting_dup(&mut self, client_id: &str, publish: Publish) -> u8 {
        let Some(session) = self.sessions.get_mut(client_id) else { return 0 };
        if session.received.contains_key(&publish.id) {
            return if publish.dup { 0 } else { PACKET_ID_IN_USE };
        }
        session.received.insert(publish.id, publish.clone());
        if !publish.dup {
            self.route(publish);
        }
        0
    }

    /// Forwards a record to every subscriber, and stores it if it is retained.
    fn route(&mut self, publish: Publish) {
        let topic = String::from_utf8_lossy(&publish.topic).into_owned();
        if publish.retain && self.settings.retain_available {
            if publish.payload.is_empty() {
                self.retained.remove(&topic);
            } else {
                self.retained.insert(topic.clone(), publish.clone());
            }
        }
        let mut targets: Vec<(String, Qos)> = Vec::new();
        let mut shared: BTreeMap<String, Vec<(String, Qos)>> = BTreeMap::new();
        for (client_id, session) in &self.sessions {
            for held in &session.filters {
                match held.filter.strip_prefix("$share/") {
                    None if matches(&topic, &held.filter) => targets.push((client_id.clone(), held.qos)),
                    Some(rest) if rest.split_once('/').is_some_and(|(_, filter)| matches(&topic, filter)) => {
                        let members = shared.entry(held.filter.clone()).or_default();
                        members.push((client_id.clone(), held.qos));
                    }
                    _ => {}
                }
            }
        }
        for (filter, members) in shared {
            let turn = self.turns.entry(filter).or_default();
            *turn += 1;
            targets.extend(members.get(*turn % members.len()).cloned());
        }
        for (client_id, qos) in targets {
            let copy = Publish { qos: publish.qos.min(qos), retain: false, dup: false, ..publish.clone() };
            self.enqueue(&client_id, copy);
            self.pump(&client_id);
        }
    }

    fn enqueue(&mut self, client_id: &str, publish: Publish) {
        let Some(session) = self.sessions.get_mut(client_id) else {
            return;
        };
        match (publish.qos, session.connection) {
            (Qos::AtMostOnce, Some(connection)) => {
                if !self.is_too_large(connection, &publish) {
                    self.send(connection, &Packet::Publish(Publish { id: 0, ..publish }));
                }
            }
            (Qos::AtMostOnce, None) => {}
            _ if session.queue.len() >= self.settings.queue_max => self.dropped += 1,
            _ => session.queue.push_back(publish),
        }
    }

    /// Sends queued records as far as the client's window allows.
    fn pump(&mut self, client_id: &str) {
        loop {
            let Some(session) = self.sessions.get_mut(client_id) else {
                return;
            };
            let Some(connection) = session.connection else {
                return;
            };
            let (allowed, places_lost) = (self.connections.get(&connection))
                .map_or((0, 0), |found| (found.receive_maximum, found.places_lost));
            if session.flights.len() + places_lost >= allowed.min(self.settings.in_flight_max) {
                return;
            }
            let Some(mut publish) = session.queue.pop_front() else {
                return;
            };
            publish.id = session.take_id(self.settings.packet_ids_max);
            if self.is_too_large(connection, &publish) {
                if let Some(found) = self.connections.get_mut(&connection) {
                    found.places_lost += 1;
                }
                continue;
            }
            let Some(session) = self.sessions.get_mut(client_id) else {
                return;
            };
            let packet = Packet::Publish(publish.clone());
            session.flights.push_back(InFlightPublish { publish, is_released: false });
            self.send(connection, &packet);
        }
    }

    fn on_subscribe(&mut self, connection: u64, client_id: &str, id: u16, filters: Vec<Filter>) {
        let mut reasons = Vec::new();
        let mut retained = Vec::new();
        for filter in filters {
            if filter.filter.starts_with("refused/") {
                reasons.push(if self.protocol(connection) == Protocol::V5 { 0x87 } else { 0x80 });
                continue;
            }
            reasons.push(filter.qos as u8);
            let Some(session) = self.sessions.get_mut(client_id) else {
                return;
            };
            let is_new = !session.filters.iter().any(|held| held.filter == filter.filter);
            let wants_retained = match filter.retain_handling {
                RetainHandling::Always => true,
                RetainHandling::WhenNew => is_new,
                RetainHandling::Never => false,
            };
            if wants_retained && !filter.filter.starts_with("$share/") {
                let found = self.retained.iter().filter(|(topic, _)| matches(topic, &filter.filter));
                retained.extend(found.map(|(_, publish)| Publish {
                    qos: publish.qos.min(filter.qos),
                    dup: false,
                    ..publish.clone()
                }));
            }
            session.filters.retain(|held| held.filter != filter.filter);
            session.filters.push(filter);
        }
        self.send(connection, &Packet::SubAck { id, reasons });
        for publish in retained {
            self.enqueue(client_id, publish);
        }
        self.pump(client_id);
    }

    fn is_too_large(&self, connection: u64, publish: &Publish) -> bool {
        self.connections.get(&connection).is_some_and(|found| {
            let bytes = codec::publish_bytes(&publish.borrowed(), found.protocol);
            found.packet_bytes_max.and_then(|max| usize::try_from(max).ok()).is_some_and(|max| bytes > max)
        })
    }

    fn protocol(&self, connection: u64) -> Protocol {
        self.connections.get(&connection).map_or(Protocol::V5, |found| found.protocol)
    }

    fn send(&mut self, connection: u64, packet: &Packet) {
        let Some(found) = self.connections.get_mut(&connection) else {
            return;
        };
        let is_disconnect = matches!(packet, Packet::Disconnect { .. });
        if !is_disconnect || found.protocol == Protocol::V5 {
            codec::write(packet, found.protocol, &mut found.output);
        }
    }

    fn close(&mut self, now: Instant, connection: u64) {
        self.flush();
        if self.connections.contains_key(&connection) {
            self.outputs.push_back(BrokerOutput::Close { connection });
        }
        self.forget(now, connection);
    }

    fn forget(&mut self, now: Instant, connection: u64) {
        let client_id = self.connections.remove(&connection).and_then(|found| found.client_id);
        let Some(session) = client_id.and_then(|client_id| self.sessions.get_mut(&client_id)) else {
            return;
        };
        if session.connection == Some(connection) {
            session.connection = None;
            session.expires_at = Some(now + session.expiry);
        }
    }

    fn flush(&mut self) {
        for (connection, found) in &mut self.connections {
            if !found.output.is_empty() {
                let bytes = found.output.split().freeze();
                let connection = *connection;
                self.outputs.push_back(BrokerOutput::Transmit { connection, bytes });
            }
        }
    }
}

impl Connection {
    fn new() -> Self {
        Self {
            input: BytesMut::new(),
            output: BytesMut::new(),
            protocol: Protocol::V5,
            client_id: None,
            receive_maximum: 0,
            packet_bytes_max: None,
            places_lost: 0,
        }
    }
}

impl BrokerSession {
    /// Returns the next packet id that is not in flight.
    fn take_id(&mut self, ids_max: u16) -> u16 {
        loop {
            self.next_id = if self.next_id < ids_max { self.next_id + 1 } else { 1 };
            if !self.flights.iter().any(|flight| flight.publish.id == self.next_id) {
                return self.next_id;
            }
        }
    }
}

/// Returns the protocol version of a client's CONNECT, or `None` until enough bytes have arrived.
pub(crate) fn protocol_of_connect(stream: &[u8]) -> Option<Protocol> {
    let head = 1 + stream.iter().skip(1).take(4).take_while(|byte| **byte >= 0x80).count() + 1;
    // Skip the protocol name (2 length bytes and `MQTT`) to read the protocol level.
    match stream.get(head + 6)? {
        5 => Some(Protocol::V5),
        _ => Some(Protocol::V311),
    }
}

/// Whether the broker accepts this PUBLISH without closing the connection. It rejects control characters, and
/// topics below `unbearable/`, which stand for reasons that a client cannot foresee.
fn is_acceptable(publish: &Publish) -> bool {
    let topic = String::from_utf8_lossy(&publish.topic);
    let properties = publish.user_properties.iter().flat_map(|(name, value)| [name.as_str(), value]);
    let mut texts = properties.chain([&*topic]).chain(publish.response_topic.as_deref());
    texts.all(|text| refused_character(text).is_none()) && !topic.starts_with("unbearable/")
}

/// Whether the topic matches the filter. A leading wildcard does not match topics that begin with `$`.
fn matches(topic: &str, filter: &str) -> bool {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        match (wanted, levels.next()) {
            ("#", _) => return true,
            ("+", Some(_)) => {}
            (wanted, Some(level)) if wanted == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// MQTT 5 reason codes.
const PACKET_ID_IN_USE: u8 = 0x91;
const PACKET_ID_NOT_FOUND: u8 = 0x92;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_match_as_the_standard_says() {
        for (topic, filter, is_match) in [
            ("a/b", "a/+", true),
            ("a", "a/#", true),
            ("a/b/c", "a/#", true),
            ("a/b", "a", false),
            ("a", "+/b", false),
            ("$SYS/x", "#", false),
            ("$SYS/x", "$SYS/#", true),
            ("/a", "+/a", true),
        ] {
            assert_eq!(matches(topic, filter), is_match, "{topic} {filter}");
        }
    }
}
