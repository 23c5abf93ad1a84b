//! The simulation's publishers and subscribers: plain MQTT 5 clients that never lose bytes or state.
//!
//! They share no session logic with the state machine under test. The publisher counts what it sends, and the
//! subscriber records every delivery in order, **without** dropping duplicates.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

use crate::mqtt::codec::{
    Connect, Filter, MESSAGE_ID_PROPERTY, Packet, Publish, RetainHandling, read, write,
};
use crate::mqtt::config::{Protocol, Qos};

#[derive(Debug)]
pub struct Client {
    incoming: BytesMut,
    outgoing: BytesMut,
    next_id: u16,
    /// Packet ids of received QoS 2 PUBLISHes that wait for PUBREL.
    taken: BTreeSet<u16>,
    /// Packet ids of publications that the broker has not finished.
    unfinished: BTreeSet<u16>,
    received: Vec<Publish>,
    is_reading: bool,
}

impl Client {
    pub fn connect(client_id: &str) -> Self {
        let mut client = Self {
            incoming: BytesMut::new(),
            outgoing: BytesMut::new(),
            next_id: 1,
            taken: BTreeSet::new(),
            unfinished: BTreeSet::new(),
            received: Vec::new(),
            is_reading: true,
        };
        let connect = Connect::new(Protocol::V5, client_id.to_owned()).resuming(std::time::Duration::MAX);
        client.send(&Packet::Connect(Connect { keep_alive_seconds: 0, ..connect }));
        client
    }

    /// Subscribes with QoS 2.
    pub fn subscribe(&mut self, filter: &str) {
        let filters = vec![Filter {
            filter: filter.to_owned(),
            qos: Qos::ExactlyOnce,
            retain_handling: RetainHandling::WhenNew,
        }];
        self.send(&Packet::Subscribe { id: u16::MAX, filters });
    }

    pub fn publish(&mut self, topic: &str, payload: &[u8], qos: Qos, user_properties: Vec<(String, String)>) {
        let id = if qos == Qos::AtMostOnce { 0 } else { self.free_id() };
        if qos != Qos::AtMostOnce {
            self.unfinished.insert(id);
        }
        let publish = Publish::new(topic.to_owned(), payload.to_vec(), qos);
        self.send(&Packet::Publish(Publish { id, user_properties, ..publish }));
    }

    pub fn handle_bytes(&mut self, bytes: &[u8]) {
        self.incoming.extend_from_slice(bytes);
        if self.is_reading {
            self.read();
        }
    }

    /// Pauses or resumes reading. During a pause, the broker queues what exceeds the client's window.
    pub fn set_reading(&mut self, is_reading: bool) {
        self.is_reading = is_reading;
        if is_reading {
            self.read();
        }
    }

    fn read(&mut self) {
        while let Ok(Some(packet)) = read(&mut self.incoming, Protocol::V5, u32::MAX) {
            self.handle_packet(packet);
        }
    }

    /// Whether the broker has yet to finish the handshake of a publication.
    pub fn is_publishing(&self) -> bool {
        !self.unfinished.is_empty()
    }

    pub fn poll_output(&mut self) -> Option<Bytes> {
        (!self.outgoing.is_empty()).then(|| self.outgoing.split().freeze())
    }

    /// All delivered records in order, including duplicates.
    pub fn received(&self) -> &[Publish] {
        &self.received
    }

    /// Takes the [`received`](Self::received) records, so that a long-running client does not grow.
    pub fn take_received(&mut self) -> Vec<Publish> {
        std::mem::take(&mut self.received)
    }

    fn handle_packet(&mut self, packet: Packet) {
        match packet {
            Packet::Publish(publish) => {
                let (id, qos) = (publish.id, publish.qos);
                // QoS 2 defines a resent PUBLISH before PUBREL as the same delivery.
                if qos != Qos::ExactlyOnce || self.taken.insert(id) {
                    self.received.push(publish);
                }
                match qos {
                    Qos::AtMostOnce => {}
                    Qos::AtLeastOnce => self.send(&Packet::PubAck { id, reason: 0 }),
                    Qos::ExactlyOnce => self.send(&Packet::PubRec { id, reason: 0 }),
                }
            }
            Packet::PubRel { id, .. } => {
                self.taken.remove(&id);
                self.send(&Packet::PubComp { id, reason: 0 });
            }
            Packet::PubRec { id, .. } => self.send(&Packet::PubRel { id, reason: 0 }),
            Packet::PubAck { id, .. } | Packet::PubComp { id, .. } => {
                self.unfinished.remove(&id);
            }
            _ => {}
        }
    }

    fn free_id(&mut self) -> u16 {
        loop {
            let id = self.next_id;
            self.next_id = if id == u16::MAX - 1 { 1 } else { id + 1 };
            if !self.unfinished.contains(&id) {
                return id;
            }
        }
    }

    fn send(&mut self, packet: &Packet) {
        write(packet, Protocol::V5, &mut self.outgoing);
    }
}

pub fn message_id_of(publish: &Publish) -> Option<&str> {
    let id = publish.user_properties.iter().find(|(name, _)| name == MESSAGE_ID_PROPERTY);
    id.map(|(_, id)| id.as_str())
}
