//! A client of the listener. It survives broken connections, and may have the bad habits of real devices.
//!
//! It shares no session logic with the listener, and notes the first rule that the listener breaks.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use embassy_time::Instant;
use fogfun_mqtt::codec::{Connect, Filter, Packet, Publish, RetainHandling, read, write};
use fogfun_mqtt::config::{Protocol, Qos};

use super::recipient::Recipient;

#[derive(Clone, Copy, Debug)]
pub struct DeviceBehaviour {
    pub protocol: Protocol,
    pub is_persistent: bool,
    /// The publications that may be unfinished. It takes the lowest free packet id.
    pub window: u16,
    /// The DUP flag of all publications, with or without reason.
    pub dup: Option<bool>,
    /// Whether it stops reading now and then.
    pub reads_late: bool,
}

impl DeviceBehaviour {
    pub const GOOD: Self =
        Self { protocol: Protocol::V5, is_persistent: true, window: 20, dup: None, reads_late: false };
}

#[derive(Debug)]
pub struct Device {
    pub id: &'static str,
    pub behaviour: DeviceBehaviour,
    /// It opens no connection before this time.
    pub away_until: Instant,
    filter: Option<Filter>,
    is_subscribed: bool,
    is_connected: bool,
    has_session: bool,
    incoming: BytesMut,
    outgoing: BytesMut,
    unsent: VecDeque<Publish>,
    /// The unfinished publications in their order, and whether each has its PUBREC.
    flights: Vec<(Publish, bool)>,
    recipient: Recipient,
    /// The payloads for which PUBACK or PUBREC has come.
    pub acknowledged: Vec<Bytes>,
    pub violation: Option<String>,
}

impl Device {
    pub fn new(id: &'static str, behaviour: DeviceBehaviour) -> Self {
        Self {
            id,
            behaviour,
            away_until: Instant::MIN,
            filter: None,
            is_subscribed: false,
            is_connected: false,
            has_session: false,
            incoming: BytesMut::new(),
            outgoing: BytesMut::new(),
            unsent: VecDeque::new(),
            flights: Vec::new(),
            recipient: Recipient::default(),
            acknowledged: Vec::new(),
            violation: None,
        }
    }

    /// Makes the device subscribe whenever its session is new.
    #[must_use]
    pub fn subscribing(self, filter: &str, qos: Qos) -> Self {
        let retain_handling = RetainHandling::WhenNew;
        Self { filter: Some(Filter { filter: filter.to_owned(), qos, retain_handling }), ..self }
    }

    pub fn publish(&mut self, topic: &str, payload: impl Into<Bytes>, qos: Qos) {
        self.unsent.push_back(Publish::new(topic.to_owned(), payload, qos));
    }

    /// All deliveries in order, including duplicates.
    pub fn received(&self) -> &[Publish] {
        &self.recipient.received
    }

    /// Whether it has a session with its filter, and all its publications are finished.
    pub fn is_idle(&self) -> bool {
        let has_filter = self.is_subscribed || self.filter.is_none();
        self.has_session && has_filter && self.unsent.is_empty() && self.flights.is_empty()
    }

    /// Forgets the unfinished publications, but not the session. The connection must end.
    pub fn forget_flights(&mut self) {
        self.flights.clear();
    }

    pub fn on_disconnected(&mut self) {
        self.is_connected = false;
        self.incoming = BytesMut::new();
        self.outgoing = BytesMut::new();
    }

    pub fn connect(&mut self) {
        let connect = Connect::new(self.behaviour.protocol, self.id.to_owned());
        let connect =
            if self.behaviour.is_persistent { connect.resuming(std::time::Duration::MAX) } else { connect };
        self.send(&Packet::Connect(Connect { keep_alive_seconds: 0, ..connect }));
    }

    /// Connects, publishes without waiting for CONNACK as paho does, and gives the connection up. Returns
    /// what it has sent.
    pub fn connect_in_vain(&mut self) -> Bytes {
        self.connect();
        self.repeat_flights();
        self.is_connected = true;
        let sent = self.poll_output().unwrap_or_default();
        self.on_disconnected();
        sent
    }

    pub fn handle_bytes(&mut self, bytes: &[u8]) {
        self.incoming.extend_from_slice(bytes);
        loop {
            match read(&mut self.incoming, self.behaviour.protocol, u32::MAX) {
                Ok(Some(packet)) => self.handle_packet(packet),
                Ok(None) => return,
                Err(error) => return self.complain(&format!("a malformed packet: {error:?}")),
            }
        }
    }

    pub fn poll_output(&mut self) -> Option<Bytes> {
        while self.is_connected
            && let Some(id) =
                (1..=self.behaviour.window).find(|id| self.flights.iter().all(|it| it.0.id != *id))
            && let Some(publish) = self.unsent.pop_front()
        {
            if publish.qos == Qos::AtMostOnce {
                self.send(&Packet::Publish(publish));
            } else {
                let publish = Publish { id, dup: self.behaviour.dup == Some(true), ..publish };
                self.send(&Packet::Publish(publish.clone()));
                self.flights.push((publish, false));
            }
        }
        (!self.outgoing.is_empty()).then(|| self.outgoing.split().freeze())
    }

    fn handle_packet(&mut self, packet: Packet) {
        match packet {
            Packet::ConnAck(ack) if ack.reason == 0 => self.resume(ack.session_present),
            Packet::SubAck { .. } => self.is_subscribed = true,
            Packet::PubAck { id, .. } | Packet::PubRec { id, .. } => self.on_acknowledged(id),
            Packet::PubComp { id, .. } => self.flights.retain(|(publish, _)| publish.id != id),
            other => self.recipient.handle_packet(other).iter().for_each(|answer| self.send(answer)),
        }
    }

    fn resume(&mut self, is_present: bool) {
        // CONNACK does not wait for the commit of an empty session.
        if self.behaviour.is_persistent
            && !is_present
            && (self.is_subscribed || !self.acknowledged.is_empty())
        {
            self.complain("its persistent session is lost");
        }
        self.is_connected = true;
        self.has_session = true;
        if !is_present {
            self.is_subscribed = false;
            self.recipient.on_session_lost();
        }
        if !self.is_subscribed
            && let Some(filter) = self.filter.clone()
        {
            self.send(&Packet::Subscribe { id: u16::MAX, filters: vec![filter] });
        }
        self.repeat_flights();
    }

    fn repeat_flights(&mut self) {
        for (publish, is_received) in self.flights.clone() {
            self.send(&match is_received {
                true => Packet::PubRel { id: publish.id, reason: 0 },
                false => Packet::Publish(Publish { dup: self.behaviour.dup != Some(false), ..publish }),
            });
        }
    }

    fn on_acknowledged(&mut self, id: u16) {
        let oldest = self.flights.iter().position(|(_, is_received)| !is_received);
        let Some(at) = oldest.filter(|at| self.flights[*at].0.id == id) else {
            return self.complain(&format!("packet {id} is acknowledged out of order"));
        };
        self.acknowledged.push(self.flights[at].0.payload.clone());
        if self.flights[at].0.qos == Qos::ExactlyOnce {
            self.flights[at].1 = true;
            self.send(&Packet::PubRel { id, reason: 0 });
        } else {
            self.flights.remove(at);
        }
    }

    fn complain(&mut self, text: &str) {
        self.violation.get_or_insert_with(|| format!("{}: {text}", self.id));
    }

    fn send(&mut self, packet: &Packet) {
        write(packet, self.behaviour.protocol, &mut self.outgoing);
    }
}
