//! Ends a broker's session for a client id that module.yaml no longer names. The broker would otherwise keep
//! queueing records for it, indefinitely under MQTT 3.1.1.
//!
//! ```text
//! Connect ─▶ CONNECT with clean start, session expiry 0 ─▶ CONNACK ─▶ DISCONNECT: ended
//! ```
//! If a current session has the same client id at another address, both addresses may belong to one broker,
//! and a clean start would destroy the live session. In that case the machine first connects without clean
//! start and waits to see whether another client takes the client id back.
//!
//! Failed attempts are retried with backoff for at most `TIME_MAX`, and again after the node's next start.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use embassy_time::{Duration, Instant};

use super::codec::{self, Connect, Packet};
use super::config::Broker;
use super::reason::broker_says;
use crate::backoff::Backoff;
use crate::value::credentials::Secret;

/// A session to end, and how to reach its broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Former {
    /// The ingress or egress that owned the session.
    pub name: String,
    pub broker: Broker,
    pub client_id: String,
    pub login: Option<(String, Secret)>,
    /// Whether a current session has the same client id at another address.
    pub is_shared: bool,
}

#[derive(Debug)]
pub enum FarewellInput {
    Connected,
    Received(Bytes),
    Disconnected { cause: String },
}

#[derive(Debug, PartialEq)]
pub enum FarewellOutput {
    /// Open a socket; answer with `Connected` or `Disconnected`.
    Connect,
    Transmit(Bytes),
    /// Close the socket once all bytes are written, and deliver no further events from it.
    Close,
    /// An attempt failed and will be retried.
    Failed {
        text: String,
    },
    /// The machine has finished.
    Over(Outcome),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ended,
    /// The address belongs to a broker that the module names under another address, so the session is kept.
    InUse,
    /// All attempts failed for too long. The node's next start tries again.
    GivenUp,
}

/// The state machine that ends one former session. After each input and timeout, call
/// [`poll_output`](Self::poll_output) until it returns `None`.
#[derive(Debug)]
pub struct Farewell {
    former: Former,
    began: Instant,
    phase: Phase,
    pause: Duration,
    /// Whether it is known that no other client uses the client id at this broker.
    is_free: bool,
    input: BytesMut,
    outputs: VecDeque<FarewellOutput>,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Waiting { until: Instant },
    Opening,
    Greeting { since: Instant },
    Listening { since: Instant },
    Over,
}

impl Farewell {
    pub fn new(former: Former, now: Instant) -> Self {
        let is_free = !former.is_shared;
        // Give the session with the same client id time to connect first.
        let until = if is_free { now } else { now + LISTEN };
        Self {
            former,
            began: now,
            phase: Phase::Waiting { until },
            pause: RETRY.first,
            is_free,
            input: BytesMut::new(),
            outputs: VecDeque::new(),
        }
    }

    pub fn former(&self) -> &Former {
        &self.former
    }

    pub fn poll_output(&mut self) -> Option<FarewellOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.phase {
            Phase::Waiting { until } => Some(until),
            Phase::Greeting { since } => Some(since + CONNACK_MAX),
            Phase::Listening { since } => Some(since + LISTEN),
            Phase::Opening | Phase::Over => None,
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        match self.phase {
            Phase::Waiting { .. } => self.connect(),
            Phase::Greeting { .. } => self.fail(now, "the broker did not answer CONNECT in time".to_owned()),
            Phase::Listening { .. } => {
                // No other client took the client id back.
                self.is_free = true;
                self.leave();
                self.connect();
            }
            Phase::Opening | Phase::Over => {}
        }
    }

    pub fn handle_input(&mut self, now: Instant, input: FarewellInput) {
        match (input, self.phase) {
            (FarewellInput::Connected, Phase::Opening) => {
                self.phase = Phase::Greeting { since: now };
                self.send(&Packet::Connect(Connect {
                    protocol: self.former.broker.protocol,
                    client_id: self.former.client_id.clone(),
                    clean_start: self.is_free,
                    keep_alive_seconds: 60,
                    // If the session has an owner, its next CONNECT sets the expiry again.
                    session_expiry_seconds: if self.is_free { 0 } else { SHARED_EXPIRY_SECONDS },
                    receive_maximum: 1,
                    packet_bytes_max: None,
                    topic_alias_maximum: 0,
                    login: self.former.login.clone().map(|(user, password)| (user, password.0)),
                }));
            }
            (FarewellInput::Received(bytes), Phase::Greeting { .. }) => {
                self.input.extend_from_slice(&bytes);
                self.read_connack(now);
            }
            (FarewellInput::Disconnected { .. }, Phase::Listening { .. }) => self.end(Outcome::InUse),
            (FarewellInput::Disconnected { cause }, Phase::Opening | Phase::Greeting { .. }) => {
                self.fail(now, cause);
            }
            _ => {}
        }
    }

    fn read_connack(&mut self, now: Instant) {
        match codec::read(&mut self.input, self.former.broker.protocol, CONNACK_BYTES_MAX) {
            Ok(None) => {}
            Ok(Some(Packet::ConnAck(ack))) if ack.reason != 0 => self.fail(now, broker_says(ack.reason)),
            Ok(Some(Packet::ConnAck(_))) if !self.is_free => self.phase = Phase::Listening { since: now },
            Ok(Some(Packet::ConnAck(_))) => {
                self.leave();
                self.end(Outcome::Ended);
            }
            Ok(Some(other)) => self.fail(now, format!("the broker sent {} before CONNACK", other.name())),
            Err(error) => self.fail(now, error.to_string()),
        }
    }

    fn connect(&mut self) {
        self.input.clear();
        self.phase = Phase::Opening;
        self.outputs.push_back(FarewellOutput::Connect);
    }

    fn leave(&mut self) {
        self.send(&Packet::Disconnect { reason: 0 });
        self.outputs.push_back(FarewellOutput::Close);
    }

    fn send(&mut self, packet: &Packet) {
        let mut bytes = BytesMut::new();
        codec::write(packet, self.former.broker.protocol, &mut bytes);
        self.outputs.push_back(FarewellOutput::Transmit(bytes.freeze()));
    }

    fn fail(&mut self, now: Instant, text: String) {
        if !matches!(self.phase, Phase::Opening) {
            self.outputs.push_back(FarewellOutput::Close);
        }
        if self.began + TIME_MAX <= now {
            self.end(Outcome::GivenUp);
            return;
        }
        self.outputs.push_back(FarewellOutput::Failed { text });
        self.phase = Phase::Waiting { until: now + self.pause };
        self.pause = RETRY.after(self.pause);
    }

    fn end(&mut self, outcome: Outcome) {
        self.phase = Phase::Over;
        self.outputs.push_back(FarewellOutput::Over(outcome));
    }
}

/// The timeout from opening the socket to CONNACK.
const CONNACK_MAX: Duration = Duration::from_secs(20);
/// Enough for a CONNACK with all its properties. Packets after CONNACK are not read.
const CONNACK_BYTES_MAX: u32 = 1 << 20;
/// How long to wait for another client to take the id back. A disconnected session reconnects much sooner.
const LISTEN: Duration = Duration::from_secs(10);
/// The expiry for a session that may be in use: never, as in MQTT 3.1.1.
const SHARED_EXPIRY_SECONDS: u32 = u32::MAX;
/// The first and the longest retry delay (chosen to suit a restarting broker and a removed one).
const RETRY: Backoff = Backoff::millis(1_000, 600_000);
/// The machine gives up after failing for this long (chosen).
const TIME_MAX: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqtt::codec::ConnAck;
    use crate::mqtt::config::{Protocol, Qos};

    fn former(protocol: Protocol, is_shared: bool) -> Former {
        Former {
            name: "a/old".into(),
            broker: Broker { host: "broker".into(), port: 1883, protocol, tls: None },
            client_id: "old".into(),
            login: Some(("me".into(), Secret("secret".into()))),
            is_shared,
        }
    }

    struct Bench {
        now: Instant,
        farewell: Farewell,
        protocol: Protocol,
        /// The clean start flag of the last CONNECT.
        clean: Option<bool>,
        outcome: Option<Outcome>,
        failures: usize,
        connects: usize,
        has_left: bool,
    }

    impl Bench {
        fn new(protocol: Protocol, is_shared: bool) -> Self {
            let now = Instant::from_secs(100);
            let farewell = Farewell::new(former(protocol, is_shared), now);
            let (clean, outcome) = (None, None);
            Self { now, farewell, protocol, clean, outcome, failures: 0, connects: 0, has_left: false }
        }

        fn drain(&mut self) {
            while let Some(output) = self.farewell.poll_output() {
                match output {
                    FarewellOutput::Connect => self.connects += 1,
                    FarewellOutput::Transmit(bytes) => {
                        let mut bytes = BytesMut::from(&bytes[..]);
                        match codec::read(&mut bytes, self.protocol, u32::MAX).unwrap().unwrap() {
                            Packet::Connect(connect) => {
                                assert_eq!(connect.client_id, "old");
                                assert_eq!(connect.login, Some(("me".into(), "secret".into())));
                                self.clean = Some(connect.clean_start);
                            }
                            Packet::Disconnect { reason: 0 } => self.has_left = true,
                            other => panic!("{other:?}"),
                        }
                    }
                    FarewellOutput::Close => {}
                    FarewellOutput::Failed { .. } => self.failures += 1,
                    FarewellOutput::Over(outcome) => self.outcome = Some(outcome),
                }
            }
        }

        fn input(&mut self, input: FarewellInput) {
            self.farewell.handle_input(self.now, input);
            self.drain();
        }

        fn timeout(&mut self) {
            self.now = self.farewell.poll_timeout().unwrap();
            self.farewell.handle_timeout(self.now);
            self.drain();
        }

        fn connack(&mut self, reason: u8) {
            self.input(FarewellInput::Connected);
            let ack = ConnAck {
                session_present: false,
                reason,
                receive_maximum: None,
                qos_max: Qos::ExactlyOnce,
                retain_available: true,
                packet_bytes_max: None,
                session_expiry_seconds: None,
                keep_alive_seconds: None,
            };
            let mut bytes = BytesMut::new();
            codec::write(&Packet::ConnAck(ack), self.protocol, &mut bytes);
            self.input(FarewellInput::Received(bytes.freeze()));
        }
    }

    #[test]
    fn a_session_is_ended_by_a_clean_start() {
        for protocol in [Protocol::V5, Protocol::V311] {
            let mut bench = Bench::new(protocol, false);
            bench.timeout();
            bench.connack(0);
            assert_eq!((bench.clean, bench.has_left), (Some(true), true));
            assert_eq!((bench.outcome, bench.farewell.poll_timeout()), (Some(Outcome::Ended), None));
        }
    }

    #[test]
    fn a_broker_that_refuses_or_is_away_is_asked_for_a_day() {
        let mut bench = Bench::new(Protocol::V5, false);
        let began = bench.now;
        while bench.outcome.is_none() {
            bench.timeout();
            match bench.connects % 2 {
                0 => bench.connack(0x87),
                _ => bench.input(FarewellInput::Disconnected { cause: "refused".into() }),
            }
        }
        assert_eq!(bench.outcome, Some(Outcome::GivenUp));
        assert!(bench.failures < 200 && began + TIME_MAX <= bench.now);
    }

    #[test]
    fn a_session_that_lives_at_another_address_of_its_broker_is_left_alone() {
        let mut bench = Bench::new(Protocol::V5, true);
        bench.timeout();
        bench.connack(0);
        assert_eq!((bench.clean, bench.outcome), (Some(false), None));
        // The session's owner takes the client id back.
        bench.input(FarewellInput::Disconnected { cause: "closed".into() });
        assert_eq!((bench.outcome, bench.connects), (Some(Outcome::InUse), 1));
    }

    #[test]
    fn a_client_id_that_is_not_taken_back_is_free() {
        let mut bench = Bench::new(Protocol::V311, true);
        bench.timeout();
        bench.connack(0);
        bench.timeout();
        bench.connack(0);
        assert_eq!((bench.clean, bench.outcome), (Some(true), Some(Outcome::Ended)));
    }
}
