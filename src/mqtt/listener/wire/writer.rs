//! Writes the packets for one connection, and holds answers back until their commit.
//!
//! Invariants:
//! - PUBACKs and PUBRECs leave in the order of their records [4.6.0-2, -3].
//! - Unsent acknowledgements are dropped with their connection, since the next one may reuse their ids.
//! - The I/O layer buffers at most [`UNWRITTEN_BYTES_MAX`] of records for the socket, and one more packet.
//! - A large record counts towards the listener's memory until the socket has taken it.

use std::collections::VecDeque;
use std::rc::Rc;

use embassy_time::Instant;
use fogfun_core::connector::io::ConnectionNumber;
use fogfun_core::state::epoch::Epoch;

use super::connect::Connect;
use super::reader::ALIASES_MAX;
use crate::codec::cursor::{ProtocolVersion, code};
use crate::codec::fields::{PublishLayout, kind, property, put_binary, put_variable};
use crate::codec::{DECLARED_PROPERTY, REPORT_PROPERTY, REPORT_TOPIC};
use crate::listener::config::ListenerConfig;
use crate::listener::context::{ListenerContext, SocketOutputs};
use crate::listener::io::SocketCommand;
use crate::listener::records::pool::SharedRecord;
use crate::listener::records::record::SHARED_BYTES_MIN;

#[derive(Debug)]
pub(crate) struct PacketWriter {
    pub(crate) connection: ConnectionNumber,
    pub(crate) version: ProtocolVersion,
    /// Whether [`close`](Self::close) leaves the socket open, to see if a site (a remote node) whose session
    /// was taken over still answers on it, which reveals a clone.
    pub(crate) leaves_socket: bool,
    /// The most records that may be in flight to the client.
    pub(crate) window: usize,
    packet_bytes_max: usize,
    /// The acknowledgements that wait for a commit, each with the epoch that it waits for, in epoch order.
    answers: VecDeque<(Epoch, PendingAck)>,
    answer_bytes: usize,
    /// How many of the waiting `answers` are PUBACKs or PUBRECs.
    unanswered: usize,
    /// The bytes passed to the I/O layer since the socket was last known to have accepted everything.
    unwritten: usize,
    /// A large record that the socket has not accepted yet, and how many of the unwritten bytes are shared
    /// with it rather than copied.
    in_socket: Option<(Rc<SharedRecord>, usize)>,
    /// Set while the socket may be full, until the I/O layer reports with `Drained` that the socket has
    /// accepted all bytes.
    draining: Option<DrainWait>,
}

#[derive(Debug, Clone, Copy)]
struct DrainWait {
    since: Instant,
    /// The bytes of the acknowledgements that were passed to the I/O layer while waiting for the socket to
    /// drain.
    answer_bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct PendingAck {
    pub(crate) kind: u8,
    pub(crate) id: u16,
    pub(crate) reason: u8,
    /// For a PUBACK, the hash of its record.
    pub(crate) hash: u64,
    /// For a SUBACK or UNSUBACK, the reason code of each filter.
    pub(crate) reasons: Box<[u8]>,
}

impl PendingAck {
    pub(crate) fn new(kind: u8, id: u16, reason: u8) -> Self {
        Self { kind, id, reason, ..Self::default() }
    }

    fn is_of_record(&self) -> bool {
        matches!(self.kind, kind::PUBACK | kind::PUBREC)
    }

    fn memory_bytes(&self) -> usize {
        size_of::<(Epoch, Self)>() + self.reasons.len()
    }
}

/// The parts of a PUBLISH that differ between subscribers.
pub(crate) struct SubscriberFields<'a> {
    /// The flags in the first byte.
    pub(crate) flags: u8,
    /// `None` with QoS 0.
    pub(crate) id: Option<u16>,
    pub(crate) identifiers: &'a [u8],
}

impl PacketWriter {
    pub(crate) fn new(connection: ConnectionNumber, connect: &Connect, config: &ListenerConfig) -> Self {
        Self {
            connection,
            version: connect.version,
            leaves_socket: false,
            window: connect.window(config).into(),
            packet_bytes_max: connect.packet_bytes_max as usize,
            answers: VecDeque::new(),
            answer_bytes: 0,
            unanswered: 0,
            unwritten: 0,
            in_socket: None,
            draining: None,
        }
    }

    /// Sends an acknowledgement once the epoch `awaited` is committed. A PUBACK or PUBREC also waits behind
    /// earlier acknowledgements, to keep their order.
    pub(crate) fn answer(&mut self, awaited: Epoch, answer: PendingAck, context: &mut ListenerContext<'_>) {
        if context.is_committed(awaited) && (self.answers.is_empty() || !answer.is_of_record()) {
            return self.write_answer(&answer, &mut context.state.wire);
        }
        self.unanswered += usize::from(answer.is_of_record());
        self.answer_bytes += answer.memory_bytes();
        self.answers.push_back((awaited, answer));
    }

    /// Sends the answers whose epochs are committed.
    pub(crate) fn release(&mut self, context: &mut ListenerContext<'_>) {
        while let Some((_, answer)) = self.answers.pop_front_if(|(awaited, _)| context.is_committed(*awaited))
        {
            self.unanswered -= usize::from(answer.is_of_record());
            self.answer_bytes -= answer.memory_bytes();
            self.write_answer(&answer, &mut context.state.wire);
        }
    }

    /// Whether the PUBACK for this record is still to be sent.
    pub(crate) fn owes_puback(&self, id: u16, hash: u64) -> bool {
        self.answers.iter().any(|(_, it)| (it.kind, it.id, it.hash) == (kind::PUBACK, id, hash))
    }

    pub(crate) fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    pub(crate) fn unanswered(&self) -> usize {
        self.unanswered
    }

    /// The bytes of the answers that wait: for a commit, or for the client to read.
    pub(crate) fn answer_bytes(&self) -> usize {
        self.answer_bytes + self.draining.map_or(0, |draining| draining.answer_bytes)
    }

    /// The bytes that the I/O layer buffers for a client that reads slowly, without those shared with a large
    /// record.
    pub(crate) fn buffered_bytes(&self) -> usize {
        let shared_bytes = self.in_socket.as_ref().map_or(0, |(_, bytes)| *bytes);
        self.draining.map_or(0, |_| self.unwritten - shared_bytes)
    }

    /// Since when the listener has waited for the socket to take its bytes.
    pub(crate) fn draining_since(&self) -> Option<Instant> {
        self.draining.map(|draining| draining.since)
    }

    /// Whether a large record is still waiting to be written to the socket.
    pub(crate) fn holds_large_packet(&self) -> bool {
        self.in_socket.is_some()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.unwritten < UNWRITTEN_BYTES_MAX && self.draining.is_none()
    }

    /// Called after the client was served. If the socket may be full, asks the I/O layer to report when it
    /// has room.
    pub(crate) fn finish(&mut self, context: &mut ListenerContext<'_>) {
        if self.unwritten >= UNWRITTEN_BYTES_MAX && self.draining.is_none() {
            self.on_congested(context.now);
            context.state.wire.push(SocketCommand::Drain { connection: self.connection });
        }
        if self.answers.is_empty() {
            self.answers.shrink_to(4);
        }
    }

    pub(crate) fn on_congested(&mut self, now: Instant) {
        self.draining.get_or_insert(DrainWait { since: now, answer_bytes: 0 });
    }

    pub(crate) fn on_drained(&mut self) {
        self.unwritten = 0;
        self.in_socket = None;
        self.draining = None;
    }

    /// Sends a PUBLISH. Returns false if it exceeds the client's Maximum Packet Size [3.1.2-24].
    pub(crate) fn publish(
        &mut self,
        record: &Rc<SharedRecord>,
        sending: &SubscriberFields<'_>,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let left_ms = record.expires_at_ms.map(|at_ms| at_ms.saturating_sub(context.now.as_millis()));
        let expiry_s = left_ms.map(|left_ms| u32::try_from(left_ms.div_ceil(1_000)).unwrap_or(u32::MAX));
        let is_v5 = self.version == ProtocolVersion::V5;
        let properties = if is_v5 { record.properties() } else { &[] };
        let payload = record.payload();
        let layout = PublishLayout {
            flags: sending.flags,
            topic: record.topic(),
            id: sending.id,
            property_bytes: is_v5
                .then(|| properties.len() + sending.identifiers.len() + expiry_s.map_or(0, |_| 5)),
            payload_bytes: payload.len(),
        };

        let bytes = layout.packet_bytes();
        if bytes > self.packet_bytes_max {
            return false;
        }

        self.unwritten += bytes;
        let wire = &mut context.state.wire;
        let mut shared_bytes = 0;
        layout.put_start(wire.to(self.connection));
        if is_v5 {
            if let Some(seconds) = expiry_s {
                put_number(wire.to(self.connection), property::MESSAGE_EXPIRY, seconds);
            }
            shared_bytes += self.put_part(record, properties, wire);
            wire.to(self.connection).extend_from_slice(sending.identifiers);
        }
        shared_bytes += self.put_part(record, payload, wire);

        if bytes >= UNWRITTEN_BYTES_MAX {
            self.in_socket = Some((Rc::clone(record), shared_bytes));
        }
        true
    }

    /// Closes the connection. An MQTT 5 client first gets a DISCONNECT with the reason, if there is one.
    pub(crate) fn close(&self, reason: Option<u8>, wire: &mut SocketOutputs) {
        // Send no DISCONNECT at a shutdown. Mosquitto sends none either, and `mosquitto_sub` 2.0.11 exits if
        // it gets one.
        let reason = reason.filter(|reason| *reason != code::SHUTTING_DOWN);
        if let Some(reason) = reason
            && self.version == ProtocolVersion::V5
        {
            wire.to(self.connection).extend_from_slice(&[kind::DISCONNECT, 2, reason, 0]);
        }
        if !self.leaves_socket {
            wire.push(SocketCommand::Close { connection: self.connection });
        }
    }

    /// Appends a part of a record. Returns how many bytes are shared with the record instead of copied.
    fn put_part(&self, record: &SharedRecord, part: &[u8], wire: &mut SocketOutputs) -> usize {
        if part.len() < SHARED_BYTES_MIN {
            wire.to(self.connection).extend_from_slice(part);
            return 0;
        }
        wire.push(SocketCommand::Transmit { connection: self.connection, bytes: record.slice(part) });
        part.len()
    }

    fn write_answer(&mut self, answer: &PendingAck, wire: &mut SocketOutputs) {
        let out = wire.to(self.connection);
        let is_v5 = self.version == ProtocolVersion::V5;
        let before = out.len();
        let [high, low] = answer.id.to_be_bytes();
        match answer.kind {
            kind::PINGRESP => out.extend_from_slice(&[answer.kind, 0]),
            kind::SUBACK | kind::UNSUBACK if is_v5 || answer.kind == kind::SUBACK => {
                out.push(answer.kind);
                put_variable(out, 2 + usize::from(is_v5) + answer.reasons.len());
                out.extend_from_slice(&[high, low, 0][..2 + usize::from(is_v5)]);
                out.extend(answer.reasons.iter().map(|&it| if is_v5 { it } else { it.min(code::FAILURE) }));
            }
            _ if is_v5 && answer.reason != code::SUCCESS => {
                out.extend_from_slice(&[answer.kind, 3, high, low, answer.reason]);
            }
            _ => out.extend_from_slice(&[answer.kind, 2, high, low]),
        }
        // Drop a SUBACK or UNSUBACK that exceeds the client's Maximum Packet Size, as one for many filters
        // may [3.1.2-24, -25].
        if out.len() - before > self.packet_bytes_max {
            return out.truncate(before);
        }
        self.unwritten += out.len() - before;
        if let Some(draining) = &mut self.draining {
            draining.answer_bytes += out.len() - before;
        }
    }
}

/// What the listener grants a client that it accepts.
pub(crate) struct ConnAckFields<'a> {
    pub(crate) is_present: bool,
    pub(crate) client_id: &'a str,
    pub(crate) expiry_s: u32,
    pub(crate) is_declared: bool,
    pub(crate) wants_reports: bool,
    pub(crate) config: &'a ListenerConfig,
}

impl ConnAckFields<'_> {
    /// Encodes the CONNACK that answers `connect`.
    pub(crate) fn connack(&self, connect: &Connect) -> Vec<u8> {
        // The Session Present flag stays 0 under MQTT 3.1, where that bit is reserved.
        let mut body =
            vec![u8::from(self.is_present && connect.version != ProtocolVersion::V31), code::SUCCESS];
        if connect.version == ProtocolVersion::V5 {
            let [high, low] = self.config.receive_maximum.to_be_bytes();
            let mut properties = vec![property::RECEIVE_MAXIMUM, high, low, property::SHARED_AVAILABLE, 0];
            properties.extend_from_slice(&[property::ALIAS_MAXIMUM, 0, ALIASES_MAX]);
            put_number(
                &mut properties,
                property::PACKET_MAXIMUM,
                u32::try_from(self.config.packet_bytes_max).unwrap_or(u32::MAX),
            );

            if self.expiry_s != connect.expiry_s {
                put_number(&mut properties, property::SESSION_EXPIRY, self.expiry_s);
            }
            if connect.client_id.is_empty() {
                properties.push(property::ASSIGNED_ID);
                put_binary(&mut properties, self.client_id.as_bytes());
            }

            let declared = self.is_declared.then_some(DECLARED_PROPERTY);
            let report = self.wants_reports.then_some([REPORT_PROPERTY, REPORT_TOPIC]);
            for [name, value] in declared.into_iter().chain(report) {
                properties.push(property::USER);
                put_binary(&mut properties, name.as_bytes());
                put_binary(&mut properties, value.as_bytes());
            }

            put_variable(&mut body, properties.len());
            body.extend_from_slice(&properties);
        }

        let mut packet = vec![kind::CONNACK];
        put_variable(&mut packet, body.len());
        [packet, body].concat()
    }
}

/// Refuses a CONNECT, with a CONNACK if the version has a code for the reason, and closes the connection.
pub(crate) fn turn_away(
    connection: ConnectionNumber,
    version: ProtocolVersion,
    reason: u8,
    wire: &mut SocketOutputs,
) {
    let older = match reason {
        code::UNSUPPORTED_VERSION => Some(1),
        code::CLIENT_ID_INVALID => Some(2),
        code::QUOTA_EXCEEDED | code::UNAVAILABLE => Some(3),
        code::WRONG_LOGIN => Some(4),
        code::NOT_AUTHORIZED => Some(5),
        _ => None,
    };
    if version == ProtocolVersion::V5 {
        wire.to(connection).extend_from_slice(&[kind::CONNACK, 3, 0, reason, 0]);
    } else if let Some(older) = older {
        wire.to(connection).extend_from_slice(&[kind::CONNACK, 2, 0, older]);
    }
    wire.push(SocketCommand::Close { connection });
}

fn put_number(out: &mut Vec<u8>, id: u8, number: u32) {
    out.push(id);
    out.extend_from_slice(&number.to_be_bytes());
}

/// After transmitting this many bytes, the listener sends the client no more records until the socket has
/// accepted them (chosen: about what a client reads at once).
pub(super) const UNWRITTEN_BYTES_MAX: usize = 16 * 1024;
