//! Publishes metrics over a separate connection, one retained value per topic: `$fogfun/<node>/<metric>`.
//!
//! ```text
//! waiting ─ pause over ─→ opening ─ socket ─→ greeting ─ CONNACK ─→ connected ─ every interval: read the
//!    ↑                       │                   │                      │       values, publish changes
//!    └───────────────────────┴──── away, refused, silent: counted ──────┘
//! ```
//! Some brokers refuse topics that begin with `$`, so the first connection is only a test. It has no will,
//! and publishes `offline` to the status topic without retain. If the broker refuses that, the next
//! connection tries `fogfun/<node>/status`, and the two alternate. Once the broker has accepted `fogfun/…`,
//! the shell stores that choice permanently (`Settle`) before anything is retained there.
//!
//! `$fogfun/<node>/status` is `online` after CONNACK. `offline` is the will. A clean stop only closes the
//! socket, so it also triggers the will.
//!
//! Invariants:
//! - The publisher shares nothing with a session. It has its own client id, starts clean, and uses QoS 0
//!   except for the status, whose PUBACK shows whether publishing is allowed.
//! - Values are read at most once per interval, even across reconnects, and not while the previous ones are
//!   unwritten. So at most one reading waits for the broker.
//! - No PUBLISH or will is retained before the broker has accepted the topics.
//! - A new connection publishes every value once, then only changes. The topic of a metric that no longer
//!   exists is cleared.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use embassy_time::{Duration, Instant};

use super::codec::{self, Connect, Packet, PublishRef, Will};
use super::config::{MetricsConfig, MetricsRoot, Qos, ticks};
use super::reason::broker_says;
use super::reconnect::RECONNECT;
use crate::backoff::Decorrelated;
use crate::value::credentials::Secret;

/// The maximum number of values per node, in topic order; the rest are omitted and counted. Costs about 150
/// KiB of memory, and one retained message per value at the broker.
pub const VALUES_MAX: usize = if cfg!(test) { 3 } else { 1_000 };
/// Longest name of a node, in bytes.
pub const NODE_BYTES_MAX: usize = 64;
/// The timeout from opening the socket to CONNACK. A longer one tolerates an overloaded broker; a shorter one
/// retries sooner.
pub const GREETING_TIME_MAX: Duration = Duration::from_secs(10);
/// The largest packet expected from the broker. The publisher has no subscriptions.
const PACKET_BYTES_MAX: u32 = 4 * 1024;
/// The packet id of the PUBLISHes to the status topic.
const STATUS_PACKET_ID: u16 = 1;
/// This many consecutive connections closed before PUBACK count as a refusal, since an MQTT 3.1.1 broker has
/// no other way to refuse. More would take longer; fewer could be a restarting broker.
const CLOSES_MAX: u8 = 3;

/// Returns whether `name` is a valid node name, which is one topic level: not empty, at most
/// [`NODE_BYTES_MAX`] bytes, and without `/`, `+`, `#` or control characters.
pub fn is_node_name(name: &str) -> bool {
    let is_bad = |letter: char| matches!(letter, '/' | '+' | '#') || letter.is_control();
    !name.is_empty() && name.len() <= NODE_BYTES_MAX && !name.contains(is_bad)
}

/// Returns the topic on which the node publishes `online` or `offline`.
pub fn status_topic(root: MetricsRoot, node: &str) -> String {
    prefix(root, node) + STATUS
}

/// Returns the prefix of a node's metric topics.
pub fn prefix(root: MetricsRoot, node: &str) -> String {
    match root {
        MetricsRoot::Dollar => format!("$fogfun/{node}/"),
        MetricsRoot::Plain => format!("fogfun/{node}/"),
    }
}

const STATUS: &str = "status";

#[derive(Debug)]
pub enum MetricsInput {
    Connected,
    /// The current content of the password file, for the next CONNECT.
    Password(Secret),
    Disconnected {
        cause: String,
    },
    Received(Bytes),
    /// Answers [`MetricsOutput::Settle`]: the choice is durable.
    Settled,
    // All transmitted bytes have been written.
    Written,
    // Answers [`MetricsOutput::Read`]. The keys are topics without the node's prefix.
    Values(BTreeMap<String, f64>),
}

#[derive(Debug, PartialEq)]
pub enum MetricsOutput {
    /// Open a socket: answered by `Connected` or `Disconnected`.
    Connect,
    /// Write these bytes: answered by `Written`.
    Transmit(Bytes),
    /// Close the socket now. There is no answer.
    Close,
    /// Read the values: answered by `Values`.
    Read,
    /// Store durably that the broker accepts only [`MetricsRoot::Plain`]: answered by `Settled` or
    /// `Disconnected`.
    Settle,
    /// An event to count and possibly log.
    Event { kind: &'static str, text: String },
}

#[derive(Debug)]
pub struct MetricsPublisher {
    config: Arc<MetricsConfig>,
    client_id: String,
    /// `$fogfun/<node>/` or `fogfun/<node>/`.
    prefix: String,
    /// How many consecutive test connections the broker has closed. `None` once it has accepted the topics.
    closes: Option<u8>,
    link: Link,
    backoff: Decorrelated,
    /// The values last published on this connection.
    published: BTreeMap<String, String>,
    /// The earliest time of the next reading.
    read_due: Instant,
    received: BytesMut,
    outputs: VecDeque<MetricsOutput>,
}

#[derive(Debug)]
enum Link {
    Waiting {
        until: Instant,
    },
    Opening,
    Greeting {
        deadline: Instant,
    },
    /// Testing whether the broker accepts the topics.
    Asking {
        deadline: Instant,
    },
    Settling,
    Connected(Connected),
}

#[derive(Debug)]
struct Connected {
    keep_alive: Duration,
    heard: Instant,
    pinged: Option<Instant>,
    is_reading: bool,
    is_unwritten: bool,
}

impl MetricsPublisher {
    /// Creates a publisher that connects at once. `node` must be a [valid name](is_node_name).
    pub fn new(config: Arc<MetricsConfig>, node: &str, seed: u64, now: Instant) -> Self {
        assert!(is_node_name(node), "a node's name was checked where it came in");
        let mut publisher = Self {
            client_id: client_id(&config, node),
            prefix: prefix(config.root, node),
            closes: (config.root == MetricsRoot::Dollar).then_some(0),
            config,
            link: Link::Waiting { until: now },
            backoff: RECONNECT.decorrelated(seed),
            published: BTreeMap::new(),
            read_due: now,
            received: BytesMut::new(),
            outputs: VecDeque::new(),
        };
        if publisher.closes.is_none() {
            publisher.say_plain();
        }
        publisher
    }

    pub fn handle_input(&mut self, now: Instant, input: MetricsInput) {
        match (input, &mut self.link) {
            (MetricsInput::Connected, Link::Opening) => {
                self.link = Link::Greeting { deadline: now + GREETING_TIME_MAX };
                self.greet();
            }
            (MetricsInput::Password(password), _) => {
                Arc::make_mut(&mut self.config).password = Some(password);
            }
            (MetricsInput::Disconnected { cause }, Link::Asking { .. }) => {
                self.on_unaccepted(now, 1, cause);
            }
            (MetricsInput::Disconnected { cause }, _) => {
                self.closes = self.closes.map(|_| 0);
                self.wait(now, "metrics-disconnected", cause);
            }
            (MetricsInput::Settled, Link::Settling) => {
                self.say_plain();
                self.begin(now);
            }
            (
                MetricsInput::Received(bytes),
                Link::Greeting { .. } | Link::Asking { .. } | Link::Connected(_),
            ) => {
                self.received.extend_from_slice(&bytes);
                self.read_packets(now);
            }
            (MetricsInput::Written, Link::Connected(connected)) => connected.is_unwritten = false,
            (MetricsInput::Values(values), Link::Connected(connected)) if connected.is_reading => {
                connected.is_reading = false;
                self.publish(&values);
            }
            // A late input from a closed connection.
            _ => {}
        }
    }

    pub fn poll_output(&mut self) -> Option<MetricsOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.link {
            Link::Waiting { until } => Some(*until),
            Link::Opening | Link::Settling => None,
            Link::Greeting { deadline } | Link::Asking { deadline } => Some(*deadline),
            Link::Connected(connected) => {
                let may_read = !connected.is_reading && !connected.is_unwritten;
                let read = may_read.then_some(self.read_due);
                Some(read.map_or(connected.silent(), |read| read.min(connected.silent())))
            }
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        match &mut self.link {
            Link::Waiting { until } if *until <= now => {
                self.link = Link::Opening;
                self.outputs.push_back(MetricsOutput::Connect);
            }
            Link::Greeting { deadline } if *deadline <= now => {
                self.close(
                    now,
                    "metrics-disconnected",
                    "the broker did not answer CONNECT in time".to_owned(),
                );
            }
            Link::Asking { deadline } if *deadline <= now => {
                self.close(
                    now,
                    "metrics-disconnected",
                    "the broker did not acknowledge a PUBLISH in time".to_owned(),
                );
            }
            Link::Connected(connected) => {
                if connected.silent() <= now {
                    if connected.pinged.is_some() {
                        self.close(now, "metrics-disconnected", "the broker no longer answers".to_owned());
                        return;
                    }
                    connected.pinged = Some(now);
                    self.send(&Packet::PingReq);
                } else if self.read_due <= now && !connected.is_reading && !connected.is_unwritten {
                    connected.is_reading = true;
                    self.read_due = now + ticks(self.config.interval);
                    self.outputs.push_back(MetricsOutput::Read);
                }
            }
            Link::Waiting { .. }
            | Link::Opening
            | Link::Greeting { .. }
            | Link::Asking { .. }
            | Link::Settling => {}
        }
    }

    fn greet(&mut self) {
        let user = self.config.user.clone();
        let login =
            user.map(|user| (user, self.config.password.clone().map_or_else(String::new, |secret| secret.0)));
        let connect = Connect {
            protocol: self.config.broker.protocol,
            client_id: self.client_id.clone(),
            clean_start: true,
            keep_alive_seconds: u16::try_from(self.config.keep_alive.as_secs()).unwrap_or(u16::MAX),
            session_expiry_seconds: 0,
            receive_maximum: 1,
            packet_bytes_max: Some(PACKET_BYTES_MAX),
            topic_alias_maximum: 0,
            login,
        };
        let topic = self.status_topic();
        let mut bytes = BytesMut::new();
        let will = self.closes.is_none().then_some(Will { topic: &topic, payload: b"offline" });
        codec::write_connect(&connect, will, &mut bytes);
        self.outputs.push_back(MetricsOutput::Transmit(bytes.freeze()));
    }

    fn read_packets(&mut self, now: Instant) {
        loop {
            match codec::read(&mut self.received, self.config.broker.protocol, PACKET_BYTES_MAX) {
                Ok(None) => return,
                Ok(Some(packet)) => self.on_packet(now, packet),
                Err(error) => self.close(now, "metrics-disconnected", error.to_string()),
            }
        }
    }

    fn on_packet(&mut self, now: Instant, packet: Packet) {
        match (packet, &mut self.link) {
            (Packet::ConnAck(ack), Link::Greeting { .. }) if ack.reason == 0 && self.closes.is_some() => {
                self.link = Link::Asking { deadline: now + GREETING_TIME_MAX };
                self.ask(ack.qos_max.min(Qos::AtLeastOnce));
            }
            (Packet::PubAck { reason: ..0x80, .. } | Packet::PingResp, Link::Asking { .. }) => {
                self.on_accepted(now);
            }
            (Packet::PubAck { reason, .. } | Packet::Disconnect { reason }, Link::Asking { .. }) => {
                self.outputs.push_back(MetricsOutput::Close);
                self.on_unaccepted(now, closes_worth(reason), broker_says(reason));
            }
            (Packet::ConnAck(ack), Link::Greeting { .. }) if ack.reason == 0 => {
                let keep_alive = ack
                    .keep_alive_seconds
                    .map_or(ticks(self.config.keep_alive), |seconds| Duration::from_secs(u64::from(seconds)));
                self.link = Link::Connected(Connected {
                    keep_alive,
                    heard: now,
                    pinged: None,
                    is_reading: false,
                    is_unwritten: false,
                });
                self.say_online(ack.qos_max.min(Qos::AtLeastOnce));
            }
            (Packet::ConnAck(ack), Link::Greeting { .. }) => {
                self.close(now, "metrics-refused", broker_says(ack.reason));
            }
            (Packet::Disconnect { reason }, Link::Greeting { .. } | Link::Connected(_)) => {
                self.close(now, "metrics-disconnected", broker_says(reason));
            }
            (packet, Link::Connected(connected)) => {
                (connected.heard, connected.pinged) = (now, None);
                if let Packet::PubAck { reason: reason @ 0x80.., .. } = packet {
                    let text = format!(
                        "the broker refuses {} (0x{reason:02X}); check its access list",
                        self.status_topic()
                    );
                    self.outputs.push_back(MetricsOutput::Event { kind: "metrics-refused", text });
                }
            }
            _ => {}
        }
    }

    fn ask(&mut self, qos: Qos) {
        let mut bytes = BytesMut::new();
        self.write(&self.status_topic(), "offline", qos, &mut bytes);
        if qos == Qos::AtMostOnce {
            // QoS 0 has no PUBACK, so PINGRESP serves as the answer.
            codec::write(&Packet::PingReq, self.config.broker.protocol, &mut bytes);
        }
        self.transmit(bytes);
    }

    fn on_accepted(&mut self, now: Instant) {
        self.outputs.push_back(MetricsOutput::Close);
        if self.prefix.starts_with('$') {
            self.begin(now);
        } else {
            self.link = Link::Settling;
            self.outputs.push_back(MetricsOutput::Settle);
        }
    }

    /// Reconnects with a will and starts publishing, now that the broker has accepted the topics.
    fn begin(&mut self, now: Instant) {
        self.closes = None;
        self.received.clear();
        self.link = Link::Waiting { until: now };
    }

    /// Repeats a failed test. After enough failures, switches to the other prefix.
    fn on_unaccepted(&mut self, now: Instant, closes: u8, cause: String) {
        let closes = self.closes.unwrap_or(0) + closes;
        if closes < CLOSES_MAX {
            self.closes = Some(closes);
            return self.wait(now, "metrics-disconnected", cause);
        }
        let refused = self.status_topic();
        self.prefix = match self.prefix.strip_prefix('$') {
            Some(plain) => plain.to_owned(),
            None => format!("${}", self.prefix),
        };
        self.closes = Some(0);
        let text = format!("cannot publish to {refused} ({cause}); trying {}", self.status_topic());
        self.wait(now, "metrics-refused", text);
    }

    fn say_plain(&mut self) {
        let text =
            format!("the broker refuses topics that begin with `$`: metrics are under {}", self.prefix);
        self.outputs.push_back(MetricsOutput::Event { kind: "metrics-moved", text });
    }

    fn say_online(&mut self, qos: Qos) {
        let topic = self.status_topic();
        let mut bytes = BytesMut::new();
        self.write(&topic, "online", qos, &mut bytes);
        self.transmit(bytes);
    }

    fn publish(&mut self, values: &BTreeMap<String, f64>) {
        if VALUES_MAX < values.len() {
            let text = format!(
                "only {VALUES_MAX} of {} metrics are published over MQTT; Prometheus gets all",
                values.len()
            );
            self.outputs.push_back(MetricsOutput::Event { kind: "metrics-left-out", text });
        }
        let mut bytes = BytesMut::new();
        let mut published = BTreeMap::new();
        for (name, value) in values.iter().take(VALUES_MAX) {
            let text = value.to_string();
            if self.published.get(name) != Some(&text) {
                self.write(&format!("{}{name}", self.prefix), &text, Qos::AtMostOnce, &mut bytes);
            }
            published.insert(name.clone(), text);
        }
        for name in self.published.keys().filter(|name| !published.contains_key(*name)) {
            self.write(&format!("{}{name}", self.prefix), "", Qos::AtMostOnce, &mut bytes);
        }
        self.published = published;
        self.backoff.reset();
        if !bytes.is_empty() {
            self.transmit(bytes);
        }
    }

    fn write(&self, topic: &str, payload: &str, qos: Qos, out: &mut BytesMut) {
        let publish = PublishRef {
            dup: false,
            qos,
            retain: self.closes.is_none(),
            id: STATUS_PACKET_ID,
            topic: topic.as_bytes(),
            payload: payload.as_bytes(),
            response_topic: None,
            correlation_data: None,
            user_properties: &[],
            message_id: None,
        };
        codec::write_publish(&publish, self.config.broker.protocol, out);
    }

    fn send(&mut self, packet: &Packet) {
        let mut bytes = BytesMut::new();
        codec::write(packet, self.config.broker.protocol, &mut bytes);
        self.transmit(bytes);
    }

    fn transmit(&mut self, bytes: BytesMut) {
        if let Link::Connected(connected) = &mut self.link {
            connected.is_unwritten = true;
        }
        self.outputs.push_back(MetricsOutput::Transmit(bytes.freeze()));
    }

    fn close(&mut self, now: Instant, kind: &'static str, text: String) {
        self.outputs.push_back(MetricsOutput::Close);
        self.wait(now, kind, text);
    }

    fn wait(&mut self, now: Instant, kind: &'static str, text: String) {
        self.outputs.push_back(MetricsOutput::Event { kind, text });
        self.link = Link::Waiting { until: now + self.backoff.pause() };
        self.published.clear();
        self.received.clear();
    }

    fn status_topic(&self) -> String {
        format!("{}{STATUS}", self.prefix)
    }
}

impl Connected {
    /// Returns when the next PINGREQ is due, or when the outstanding one times out.
    fn silent(&self) -> Instant {
        self.pinged.unwrap_or(self.heard) + self.keep_alive / 2
    }
}

/// Weighs a PUBACK or DISCONNECT reason as evidence against the topic, in silently closed connections.
fn closes_worth(reason: u8) -> u8 {
    match reason {
        // Protocol error (HiveMQ), not authorized, invalid topic name.
        0x82 | 0x87 | 0x90 => CLOSES_MAX,
        // Unspecified or implementation-specific error.
        0x80 | 0x83 => 1,
        // Unrelated to the topic, such as a broker that is busy or shutting down.
        _ => 0,
    }
}

pub fn client_id(config: &MetricsConfig, node: &str) -> String {
    config.client_id.clone().unwrap_or_else(|| format!("fogfun-metrics-{node}"))
}

#[cfg(test)]
mod tests;
