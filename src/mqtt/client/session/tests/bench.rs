//! A test bench for one session, in which the test acts as the broker.

use super::*;

/// A session and its collected outputs.
pub(super) struct Bench {
    pub(super) now: Instant,
    pub(super) session: Session,
    pub(super) connection: ConnectionNumber,
    pub(super) protocol: Protocol,
    pub(super) sent: Vec<Packet>,
    pub(super) published: Vec<ReceivedPublish>,
    /// Topic and length.
    pub(super) oversized: Vec<(String, usize)>,
    pub(super) records: Vec<(u64, Instant, Vec<u8>, Vec<u8>)>,
    pub(super) refused: Vec<String>,
    pub(super) events: Vec<&'static str>,
    pub(super) log: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The locations at which the session asked to be ended.
    pub(super) left: Vec<SessionLocation>,
    pub(super) closed: bool,
    pub(super) stopped: bool,
    pub(super) epoch: u64,
    /// Whether CONNACK asks for reports.
    pub(super) wants_reports: bool,
    pub(super) is_declared: bool,
}

impl Bench {
    pub(super) fn new(config: SessionConfig) -> Self {
        Self::recover(config, SessionStart::Resume, Vec::new())
    }

    pub(super) fn recover(
        config: SessionConfig,
        start: SessionStart,
        log: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ) -> Self {
        let mut recovered = RecoveredSession::default();
        for (key, value) in &log {
            recovered.take(&Key::decode(key).unwrap(), value.as_deref());
        }
        let protocol = config.broker.protocol;
        let mut bench = Self {
            now: Instant::from_secs(100),
            session: Session::new(Arc::new(config), recovered, start, 1),
            connection: ConnectionNumber(0),
            protocol,
            sent: vec![],
            published: vec![],
            oversized: vec![],
            records: vec![],
            refused: vec![],
            events: vec![],
            log,
            left: vec![],
            closed: false,
            stopped: false,
            epoch: 0,
            wants_reports: false,
            is_declared: false,
        };
        bench.session.start(bench.now);
        bench.drain();
        bench
    }

    pub(super) fn drain(&mut self) {
        while let Some(output) = self.session.poll_output() {
            match output {
                SessionOutput::Connect { connection } => self.connection = connection,
                SessionOutput::Transmit { bytes, .. } => {
                    let mut bytes = BytesMut::from(&bytes[..]);
                    while let Some(packet) = codec::read(&mut bytes, self.protocol, u32::MAX).unwrap() {
                        self.sent.push(packet);
                    }
                }
                SessionOutput::Close { .. } => self.closed = true,
                SessionOutput::Publish(publish) => self.published.push(publish),
                SessionOutput::Oversized { publish, bytes } => {
                    self.oversized.push((publish.topic.to_string(), bytes));
                }
                SessionOutput::SessionEntry { number, deadline, key, value } => {
                    self.log.push((key.clone(), Some(value.clone())));
                    self.records.push((number, deadline, key, value));
                }
                SessionOutput::Refused { reason, .. } => self.refused.push(reason),
                SessionOutput::GiveWay { until } => assert!(self.now < until),
                SessionOutput::Event(event) => self.events.push(event.kind.as_str()),
                SessionOutput::Leave { locations } => self.left = locations,
                SessionOutput::Stopped => self.stopped = true,
            }
        }
    }

    pub(super) fn input(&mut self, input: ConnectorInput) {
        self.session.handle_input(self.now, input);
        self.drain();
    }

    pub(super) fn send(&mut self, record: OutboxRecord) {
        self.session.send(record);
    }

    pub(super) fn receive(&mut self, packet: &Packet) {
        let mut bytes = BytesMut::new();
        codec::write(packet, self.protocol, &mut bytes);
        let connection = self.connection;
        self.input(ConnectorInput::Received { connection, bytes: bytes.freeze() });
    }

    pub(super) fn sync(&mut self) {
        let record = self.records.last().map_or(0, |record| record.0);
        self.input(ConnectorInput::Synced { record });
    }

    pub(super) fn connack(&mut self, session_present: bool) {
        self.connack_with(session_present, 20, Qos::ExactlyOnce, None);
    }

    pub(super) fn connack_with(
        &mut self,
        session_present: bool,
        window: u16,
        qos_max: Qos,
        packet_bytes_max: Option<u32>,
    ) {
        let connection = self.connection;
        self.input(ConnectorInput::Connected { connection });
        self.receive(&Packet::ConnAck(ConnAck {
            session_present,
            reason: 0,
            receive_maximum: Some(window),
            qos_max,
            retain_available: true,
            subscription_ids_available: true,
            packet_bytes_max,
            session_expiry_seconds: None,
            keep_alive_seconds: None,
            wants_reports: self.wants_reports,
            is_declared: self.is_declared,
        }));
    }

    /// Connects, syncs the incarnation, grants the subscriptions, and discards the packets sent so far.
    pub(super) fn ready(&mut self, session_present: bool) {
        self.connack(session_present);
        self.sync();
        if let Some(Packet::Subscribe { filters, .. }) = self.sent.last() {
            let reasons = filters.iter().map(|filter| filter.qos as u8).collect();
            self.receive(&Packet::SubAck { id: 65_535, reasons });
            self.sync();
        }
        self.sent.clear();
    }

    pub(super) fn cut(&mut self) {
        self.epoch += 1;
        let mut frame = FrameBuilder::default();
        self.session.cut(Epoch(self.epoch), &mut frame);
        let mut sections = Vec::new();
        frame.finish(&mut sections);
        fogfun_core::state::frame::read_sections(&sections, |key, value| {
            self.log.push((key.to_vec(), value.map(<[u8]>::to_vec)));
        })
        .unwrap();
        self.drain();
    }

    pub(super) fn commit(&mut self) {
        self.cut();
        self.input(ConnectorInput::Committed { epoch: Epoch(self.epoch) });
    }

    pub(super) fn lose_connection(&mut self) {
        let connection = self.connection;
        self.input(ConnectorInput::Disconnected { connection, cause: "gone".into() });
        self.sent.clear();
        while self.connection == connection {
            self.timeout();
        }
    }

    /// Loses the connection, and then loses the next one before CONNACK.
    pub(super) fn connect_in_vain(&mut self) {
        self.lose_connection();
        self.input(ConnectorInput::Connected { connection: self.connection });
        self.lose_connection();
    }

    pub(super) fn timeout(&mut self) {
        self.now = self.session.poll_timeout().unwrap().max(self.now);
        self.session.handle_timeout(self.now);
        self.drain();
    }

    /// Runs all timeouts that are due.
    pub(super) fn catch_up(&mut self) {
        while self.session.poll_timeout().is_some_and(|at| at <= self.now) {
            self.timeout();
        }
    }

    /// Lets time pass, and runs each timeout at its time.
    pub(super) fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.session.poll_timeout().is_some_and(|at| at <= end) {
            self.timeout();
        }
        self.now = end;
    }

    pub(super) fn said(&mut self) -> Vec<Packet> {
        std::mem::take(&mut self.sent)
    }

    pub(super) fn publish_in(&mut self, id: u16, qos: Qos, dup: bool, payload: &'static str) {
        self.receive(&Packet::Publish(publish(id, qos, dup, "in/x", payload)));
    }
}

pub(super) fn publish(id: u16, qos: Qos, dup: bool, topic: &'static str, payload: &'static str) -> Publish {
    Publish {
        dup,
        qos,
        retain: false,
        id,
        topic: Bytes::from_static(topic.as_bytes()),
        alias: None,
        payload: Bytes::from_static(payload.as_bytes()),
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        user_properties: vec![],
    }
}

pub(super) fn out(qos: Qos, payload: &'static str) -> OutboxRecord {
    let id = format!("id-{}", payload.get(..8).unwrap_or(payload));
    OutboxRecord {
        message_id: MessageId::from_text(&id).unwrap(),
        ..OutboxRecord::new("out", payload.as_bytes(), qos)
    }
}

pub(super) fn listener() -> Bench {
    let mut bench = Bench::new(ingress(Protocol::V5, Qos::ExactlyOnce, &["in/+"]));
    bench.ready(false);
    bench
}

pub(super) fn speaker() -> Bench {
    let mut bench = Bench::new(egress(Protocol::V5, Qos::ExactlyOnce));
    bench.ready(false);
    bench
}

/// Returns an egress with one released record: PUBREL was sent, and PUBCOMP has not arrived.
pub(super) fn speaker_that_released() -> Bench {
    let mut bench = speaker();
    bench.send(out(Qos::ExactlyOnce, "x"));
    bench.commit();
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    bench.sync();
    bench
}

/// Returns (dup, id, payload) of each PUBLISH.
pub(super) fn publishes(packets: &[Packet]) -> Vec<(bool, u16, String)> {
    let text = |publish: &Publish| String::from_utf8_lossy(&publish.payload).into_owned();
    let one = |packet: &Packet| match packet {
        Packet::Publish(publish) => Some((publish.dup, publish.id, text(publish))),
        _ => None,
    };
    packets.iter().filter_map(one).collect()
}

pub(super) const PUBREC_7: Packet = Packet::PubRec { id: 7, reason: 0 };
pub(super) const PUBCOMP_7: Packet = Packet::PubComp { id: 7, reason: 0 };
pub(super) const PUBREL_7: Packet = Packet::PubRel { id: 7, reason: 0 };
