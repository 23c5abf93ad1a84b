//! The server's side of one connection: the request, and then the frames.

use std::collections::VecDeque;

use bytes::Bytes;

use super::frames::{CloseReason, FrameDecoder, Opcode, Side, frame, header};
use super::upgrade::{REFUSAL, UpgradeRequest};

/// The server's side of a WebSocket connection. Each method appends the bytes for the client to `unwritten`.
#[derive(Debug)]
pub struct ServerConnection(ConnectionState);

#[derive(Debug)]
enum ConnectionState {
    /// The request is incomplete.
    Upgrading(Vec<u8>),
    Open(FrameDecoder),
    Closed,
}

/// The result of one read from the socket. The caller must handle the fields in the order of their
/// declaration.
#[derive(Debug, Default)]
pub struct ReadResult {
    /// The `Origin` header of the HTTP upgrade request, if this read completed that request.
    pub origin: Option<String>,
    pub mqtt: Vec<u8>,
    pub end: Option<CloseReason>,
}

impl Default for ServerConnection {
    fn default() -> Self {
        Self(ConnectionState::Upgrading(Vec::new()))
    }
}

impl ServerConnection {
    pub fn receive(&mut self, mut bytes: Vec<u8>, unwritten: &mut VecDeque<Bytes>) -> ReadResult {
        let mut origin = None;
        if let ConnectionState::Upgrading(head) = &mut self.0 {
            head.append(&mut bytes);
            match UpgradeRequest::read(head) {
                Ok(None) => {}
                Ok(Some(request)) => {
                    unwritten.push_back(request.answer.into());
                    origin = request.origin;
                    bytes = head.split_off(request.length);
                    self.0 = ConnectionState::Open(FrameDecoder::new(Side::Client));
                }
                Err(what) => {
                    unwritten.push_back(REFUSAL.into());
                    self.0 = ConnectionState::Closed;
                    return ReadResult { end: Some(CloseReason::Invalid(what)), ..ReadResult::default() };
                }
            }
        }
        let ConnectionState::Open(decoder) = &mut self.0 else { return ReadResult::default() };
        let length = decoder.decode(&mut bytes);
        bytes.truncate(length);
        let end = decoder.end();
        match end {
            None => {}
            Some(CloseReason::Closed) => self.close(unwritten),
            Some(CloseReason::Invalid(_)) => self.close_with(PROTOCOL_ERROR, unwritten),
        }
        ReadResult { origin, mqtt: bytes, end }
    }

    /// Sends bytes of MQTT as one frame, without copying them.
    pub fn send(&self, mqtt: Bytes, unwritten: &mut VecDeque<Bytes>) {
        if matches!(self.0, ConnectionState::Open(_)) {
            unwritten.push_back(header(Opcode::Binary, mqtt.len(), None).into());
            unwritten.push_back(mqtt);
        }
    }

    /// Sends a pong for the latest ping, unless earlier bytes are still unwritten. Returns whether it sent
    /// one.
    pub fn answer_ping(&mut self, unwritten: &mut VecDeque<Bytes>) -> bool {
        let ConnectionState::Open(decoder) = &mut self.0 else { return false };
        let ping = if unwritten.is_empty() { decoder.take_ping() } else { None };
        let Some(ping) = ping else { return false };
        unwritten.push_back(frame(Opcode::Pong, &ping, None));
        true
    }

    pub fn close(&mut self, unwritten: &mut VecDeque<Bytes>) {
        self.close_with(NORMAL_CLOSURE, unwritten);
    }

    pub fn has_ping(&self) -> bool {
        matches!(&self.0, ConnectionState::Open(decoder) if decoder.has_ping())
    }

    pub fn is_upgrading(&self) -> bool {
        matches!(self.0, ConnectionState::Upgrading(_))
    }

    fn close_with(&mut self, code: u16, unwritten: &mut VecDeque<Bytes>) {
        if let ConnectionState::Open(_) = std::mem::replace(&mut self.0, ConnectionState::Closed) {
            unwritten.push_back(frame(Opcode::Close, &code.to_be_bytes(), None));
        }
    }
}

const NORMAL_CLOSURE: u16 = 1000;
const PROTOCOL_ERROR: u16 = 1002;
