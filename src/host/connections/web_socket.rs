//! The client's side of a WebSocket, inside a [`Stream`](super::stream::Stream) to a broker.
//!
//! The stream passes its own reads and writes in, so this part knows neither the socket nor TLS.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};

use bytes::{Buf, Bytes};
use fogfun_mqtt::web_socket::{CloseReason, FrameDecoder, Opcode, Side, frame};
use ring::rand::{SecureRandom, SystemRandom};

pub(super) struct WebSocket {
    decoder: FrameDecoder,
    /// The part of the current frame that is not written to the socket yet.
    unwritten: VecDeque<Bytes>,
}

/// Writes as much of a queue as the socket takes, and returns whether that was all.
type WriteFn<'a> = &'a dyn Fn(&mut VecDeque<Bytes>) -> io::Result<bool>;

impl WebSocket {
    /// `behind_answer` holds the bytes that arrived directly after the response to the upgrade request.
    pub(super) fn new(behind_answer: &mut [u8]) -> io::Result<Self> {
        let mut decoder = FrameDecoder::new(Side::Server);
        if decoder.decode(behind_answer) > 0 {
            return Err(invalid("a packet before it had received CONNECT"));
        }
        Ok(Self { decoder, unwritten: VecDeque::new() })
    }

    /// Reads once. Fails with `Interrupted` if bytes arrived but contained no MQTT data.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        read: &dyn Fn(&mut [u8]) -> io::Result<usize>,
        write: WriteFn<'_>,
    ) -> io::Result<usize> {
        let count = match self.decoder.end() {
            None => read(buffer)?,
            Some(CloseReason::Closed) => 0,
            Some(CloseReason::Invalid(what)) => return Err(invalid(what)),
        };
        let length = self.decoder.decode(&mut buffer[..count]);
        if self.decoder.has_ping() {
            // The next write sends the rest of the pong, or meets the same error.
            let _best_effort = self.write(&mut VecDeque::new(), write);
        }
        if count > 0 && length == 0 { Err(ErrorKind::Interrupted.into()) } else { Ok(length) }
    }

    /// Sends `queue` in frames. Returns whether everything was written.
    pub(super) fn write(&mut self, queue: &mut VecDeque<Bytes>, write: WriteFn<'_>) -> io::Result<bool> {
        while write(&mut self.unwritten)? {
            if let Some(ping) = self.decoder.take_ping() {
                self.push(Opcode::Pong, &ping)?;
            } else if queue.is_empty() {
                return Ok(true);
            } else {
                self.push(Opcode::Binary, &take_payload(queue))?;
            }
        }
        Ok(false)
    }

    pub(super) fn close(&mut self, write: WriteFn<'_>) -> io::Result<bool> {
        self.push(Opcode::Close, &[])?;
        write(&mut self.unwritten)
    }

    fn push(&mut self, opcode: Opcode, payload: &[u8]) -> io::Result<()> {
        self.unwritten.push_back(frame(opcode, payload, Some(random()?)));
        Ok(())
    }
}

/// Returns cryptographically random bytes. RFC 6455 demands that the author of a payload cannot predict a
/// frame's mask.
pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system has no random numbers"))?;
    Ok(bytes)
}

fn take_payload(queue: &mut VecDeque<Bytes>) -> Vec<u8> {
    let mut payload = Vec::new();
    while let Some(first) = queue.front_mut()
        && payload.len() < FRAME_BYTES_MAX
    {
        let count = first.len().min(FRAME_BYTES_MAX - payload.len());
        payload.extend_from_slice(&first[..count]);
        first.advance(count);
        queue.pop_front_if(|first| first.is_empty());
    }
    payload
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the broker sent {what}"))
}

/// The most payload bytes in one WebSocket frame. The payload is copied to be masked (chosen: the size of a
/// TLS record).
const FRAME_BYTES_MAX: usize = 16 * 1024;
