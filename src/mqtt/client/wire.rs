//! The output side of a client session: bytes to send, pending outputs and its log entry numbers.

use std::collections::VecDeque;

use bytes::BytesMut;
use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::key::Key;

use super::io::{ConnectionNumber, SessionAlarm, SessionOutput};
use crate::codec::{self, Packet, PublishRef};
use crate::config::Protocol;

#[derive(Debug)]
pub(super) struct OutputBuffer {
    pub(super) protocol: Protocol,
    /// The current connection, once CONNACK has arrived on it.
    pub(super) connection: Option<ConnectionNumber>,
    pub(super) outputs: VecDeque<SessionOutput>,
    pub(super) bytes: BytesMut,
    /// The number of the last log entry that the session has asked to write.
    pub(super) recorded: u64,
    /// The session's log entries up to this number are durable.
    pub(super) synced: u64,
    pub(super) last_error: Option<String>,
    pub(super) last_error_kind: ErrorKind,
}

/// The errors for which `status` gives specific advice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ErrorKind {
    /// The broker has given a reason for refusing or ending the connection.
    Refused,
    /// The broker has refused the connection for its client id.
    IdRefused,
    TlsHandshake,
    Other,
}

impl OutputBuffer {
    pub(super) fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            connection: None,
            outputs: VecDeque::new(),
            bytes: BytesMut::new(),
            recorded: 0,
            synced: 0,
            last_error: None,
            last_error_kind: ErrorKind::Other,
        }
    }

    pub(super) fn send(&mut self, packet: &Packet) {
        codec::write(packet, self.protocol, &mut self.bytes);
    }

    pub(super) fn publish(&mut self, publish: &PublishRef<'_>) {
        codec::write_publish(publish, self.protocol, &mut self.bytes);
    }

    pub(super) fn event(&mut self, kind: AlarmKind, text: impl Into<String>) {
        self.outputs.push_back(SessionOutput::Event(SessionAlarm { kind, text: text.into() }));
    }

    /// Emits an event that `status` also shows as the last error.
    pub(super) fn error(&mut self, kind: AlarmKind, text: impl Into<String>) {
        let text = text.into();
        self.last_error = Some(text.clone());
        self.last_error_kind = ErrorKind::Other;
        self.event(kind, text);
    }

    pub(super) fn record(&mut self, deadline: Instant, key: &Key<'_>, value: Vec<u8>) -> u64 {
        self.recorded += 1;
        self.outputs.push_back(SessionOutput::SessionEntry {
            number: self.recorded,
            deadline,
            key: key.to_vec(),
            value,
        });
        self.recorded
    }
}
