//! Planted mistakes on the wire: they alter the packets between a session and the broker.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use fogfun_mqtt::codec::{Packet, read, write};
use fogfun_mqtt::config::{Protocol, Qos};
use fogfun_worker::io::ConnectorIndex;

use super::PlantedMistake;

#[derive(Default)]
pub(crate) struct WireMistakes {
    /// Topic and payload of the last record under a packet id.
    last: BTreeMap<(ConnectorIndex, u16), (Bytes, Bytes)>,
    /// Packet ids of records that were not passed on.
    swallowed: BTreeSet<(ConnectorIndex, u16)>,
    /// By packet id, topic and payload: the link on which a record was first sent with QoS 2.
    sent: BTreeMap<(u16, Bytes, Bytes), u64>,
    /// Packet ids that the broker acknowledged in its present session.
    acknowledged: BTreeSet<(ConnectorIndex, u16)>,
    /// Packet ids that the broker acknowledged in the previous session, until the mistake replays them.
    stale: BTreeSet<(ConnectorIndex, u16)>,
}

impl WireMistakes {
    pub(super) fn crash(&mut self) {
        self.swallowed.clear();
    }

    /// Alters bytes from the broker. Returns what the session reads, and what the mistake answers for it.
    pub(crate) fn receive(
        &mut self,
        mistake: PlantedMistake,
        connector: ConnectorIndex,
        bytes: Bytes,
    ) -> (Bytes, Bytes) {
        let is_heard_wrongly = matches!(
            mistake,
            PlantedMistake::FreesPacketId
                | PlantedMistake::GuardOutlives
                | PlantedMistake::HearsOldSession
                | PlantedMistake::InUseIsRefusal
        );
        if !is_heard_wrongly {
            return (bytes, Bytes::new());
        }
        let mut stream = BytesMut::from(&bytes[..]);
        let mut heard = BytesMut::new();
        let mut answer = BytesMut::new();
        while let Ok(Some(packet)) = read(&mut stream, Protocol::V5, u32::MAX) {
            if mistake == PlantedMistake::GuardOutlives && self.swallows(connector, &packet, &mut answer) {
                continue;
            }
            if mistake == PlantedMistake::HearsOldSession {
                self.note_session(connector, &packet);
            }
            let packet = match packet {
                Packet::PubRec { id, reason: PACKET_ID_IN_USE }
                    if mistake == PlantedMistake::InUseIsRefusal =>
                {
                    Packet::PubRec { id, reason: UNSPECIFIED_ERROR }
                }
                packet => packet,
            };
            write(&packet, Protocol::V5, &mut heard);
            if let (PlantedMistake::FreesPacketId, Packet::PubRec { id, reason: 0 }) = (mistake, &packet) {
                write(&Packet::PubComp { id: *id, reason: 0 }, Protocol::V5, &mut heard);
            }
        }
        (heard.freeze(), answer.freeze())
    }

    fn note_session(&mut self, connector: ConnectorIndex, packet: &Packet) {
        match packet {
            Packet::ConnAck(ack) if !ack.session_present => {
                let all = std::mem::take(&mut self.acknowledged);
                (self.stale, self.acknowledged) = all.into_iter().partition(|(of, _)| *of == connector);
            }
            Packet::PubRec { id, .. } => {
                self.acknowledged.insert((connector, *id));
            }
            _ => {}
        }
    }

    /// Returns the previous session's PUBRECs for the PUBLISHes in `bytes`.
    pub(crate) fn stale_answers(&mut self, connector: ConnectorIndex, bytes: &[u8]) -> Bytes {
        let mut stream = BytesMut::from(bytes);
        let mut answers = BytesMut::new();
        while let Ok(Some(packet)) = read(&mut stream, Protocol::V5, u32::MAX) {
            if let Packet::Publish(publish) = packet
                && self.stale.remove(&(connector, publish.id))
            {
                write(&Packet::PubRec { id: publish.id, reason: 0 }, Protocol::V5, &mut answers);
            }
        }
        answers.freeze()
    }

    /// Records the link on which each PUBLISH in `bytes` was first sent.
    pub(crate) fn note_sent(&mut self, link: u64, bytes: &[u8]) {
        let mut stream = BytesMut::from(bytes);
        while let Ok(Some(packet)) = read(&mut stream, Protocol::V5, u32::MAX) {
            if let Packet::Publish(publish) = packet {
                self.sent.entry((publish.id, publish.topic, publish.payload)).or_insert(link);
            }
        }
    }

    /// Sets DUP on each PUBLISH in `bytes` that was first sent on another link.
    pub(crate) fn with_dup(&self, link: u64, bytes: &[u8]) -> Bytes {
        let mut stream = BytesMut::from(bytes);
        let mut out = BytesMut::new();
        while let Ok(Some(mut packet)) = read(&mut stream, Protocol::V5, u32::MAX) {
            if let Packet::Publish(publish) = &mut packet {
                let sent = (publish.id, publish.topic.clone(), publish.payload.clone());
                publish.dup = self.sent.get(&sent).is_some_and(|first| *first != link);
            }
            write(&packet, Protocol::V5, &mut out);
        }
        out.freeze()
    }

    fn swallows(&mut self, connector: ConnectorIndex, packet: &Packet, answer: &mut BytesMut) -> bool {
        match packet {
            Packet::Publish(publish) if publish.qos == Qos::ExactlyOnce => {
                let at = (connector, publish.id);
                let record = (publish.topic.clone(), publish.payload.clone());
                if !publish.dup && self.last.get(&at) == Some(&record) {
                    self.swallowed.insert(at);
                    write(&Packet::PubRec { id: publish.id, reason: 0 }, Protocol::V5, answer);
                    return true;
                }
                self.last.insert(at, record);
                false
            }
            Packet::PubRel { id, .. } if self.swallowed.remove(&(connector, *id)) => {
                write(&Packet::PubComp { id: *id, reason: 0 }, Protocol::V5, answer);
                true
            }
            _ => false,
        }
    }
}

/// MQTT 5 reason codes.
const UNSPECIFIED_ERROR: u8 = 0x80;
const PACKET_ID_IN_USE: u8 = 0x91;
