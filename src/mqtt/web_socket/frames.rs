//! Reads and writes frames.
//!
//! | bits | field |
//! |---|---|
//! | 1 | whether the frame ends its message |
//! | 3 | reserved for extensions, of which FogFun has none |
//! | 4 | opcode |
//! | 1 | whether a mask follows. A client masks all its frames, and a server none |
//! | 7 | the length of the payload; 126 and 127 announce a length of 16 and of 64 bits |
//! | 0 or 32 | mask |

use bytes::Bytes;

/// The side that has written a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Client,
    Server,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Opcode {
    Continuation = 0,
    Binary = 2,
    Close = 8,
    Ping = 9,
    Pong = 10,
}

/// Why a WebSocket stream has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The other side has sent a Close frame.
    Closed,
    /// The other side sent something that WebSocket or MQTT forbids. The text says what, for the log.
    Invalid(&'static str),
}

/// Extracts the payload from the WebSocket frames that one side sends. It buffers at most a header and two
/// pings.
#[derive(Debug)]
pub struct FrameDecoder {
    writer: Side,
    state: DecoderState,
    /// The incomplete header, or the incomplete payload of a ping.
    partial: Vec<u8>,
    /// Whether a message has begun whose last frame is still to come.
    is_in_message: bool,
    /// The payload of the latest ping. Earlier ones need no answer.
    ping: Option<Vec<u8>>,
}

#[derive(Debug, Clone, Copy)]
enum DecoderState {
    Header,
    /// Reading a frame's payload, of which `left` bytes remain. `mask` is rotated so that its first byte
    /// comes next.
    Payload {
        opcode: Opcode,
        left: u64,
        mask: [u8; 4],
    },
    Ended(CloseReason),
}

impl FrameDecoder {
    pub fn new(writer: Side) -> Self {
        Self { writer, state: DecoderState::Header, partial: Vec::new(), is_in_message: false, ping: None }
    }

    /// Decodes received bytes in place: strips the frame headers, moves the unmasked payload to the start of
    /// `bytes`, and returns its length.
    pub fn decode(&mut self, bytes: &mut [u8]) -> usize {
        let mut read = 0;
        let mut written = 0;
        while let Some(&byte) = bytes.get(read) {
            match self.state {
                DecoderState::Ended(_) => break,
                DecoderState::Header => {
                    self.partial.push(byte);
                    read += 1;
                    self.read_header();
                }
                DecoderState::Payload { opcode, left, mut mask } => {
                    let count = (bytes.len() - read).min(usize::try_from(left).unwrap_or(usize::MAX));
                    let part = read..read + count;
                    read += count;
                    apply_mask(&mut bytes[part.clone()], mask);
                    mask.rotate_left(count % NO_MASK.len());
                    match opcode {
                        Opcode::Binary | Opcode::Continuation => {
                            bytes.copy_within(part, written);
                            written += count;
                        }
                        Opcode::Ping => self.partial.extend_from_slice(&bytes[part]),
                        Opcode::Pong | Opcode::Close => {}
                    }
                    self.expect_payload(opcode, left - count as u64, mask);
                }
            }
        }
        written
    }

    pub fn end(&self) -> Option<CloseReason> {
        if let DecoderState::Ended(end) = self.state { Some(end) } else { None }
    }

    pub fn has_ping(&self) -> bool {
        self.ping.is_some()
    }

    /// Returns the payload for a pong. Call it only when earlier bytes are written, so that pongs cannot pile
    /// up for a peer that does not read.
    pub fn take_ping(&mut self) -> Option<Vec<u8>> {
        self.ping.take()
    }

    /// Goes on to the payload if the header is complete.
    fn read_header(&mut self) {
        let [first, second, ref rest @ ..] = self.partial[..] else { return };
        let short_length = second & !MASKED;
        let length_bytes = match short_length {
            LENGTH_16 => 2,
            LENGTH_64 => 8,
            _ => 0,
        };
        let Some((long_length, mask)) = rest.split_at_checked(length_bytes) else { return };
        let mask = match mask.first_chunk() {
            Some(mask) => *mask,
            None if second & MASKED == 0 => NO_MASK,
            None => return,
        };
        let length = match long_length {
            [] => short_length.into(),
            bytes => bytes.iter().fold(0, |length, byte| length << 8 | u64::from(*byte)),
        };
        self.partial.clear();
        match self.check(first, second, length) {
            Ok(opcode) => self.expect_payload(opcode, length, mask),
            Err(what) => self.state = DecoderState::Ended(CloseReason::Invalid(what)),
        }
    }

    fn check(&mut self, first: u8, second: u8, length: u64) -> Result<Opcode, &'static str> {
        let is_last = first & LAST != 0;
        // The reserved bits stay in the matched value, so a frame that sets one is refused as an unknown
        // type.
        let opcode = match first & !LAST {
            0 => Opcode::Continuation,
            1 => return Err("a text frame, although MQTT needs binary ones"),
            2 => Opcode::Binary,
            8 => Opcode::Close,
            9 => Opcode::Ping,
            10 => Opcode::Pong,
            _ => return Err("an unknown frame type"),
        };
        if (second & MASKED != 0) != (self.writer == Side::Client) {
            return Err("a frame that is wrongly masked");
        }
        if length > PAYLOAD_BYTES_MAX {
            return Err("a frame that is longer than any packet");
        }
        if matches!(opcode, Opcode::Binary | Opcode::Continuation) {
            if self.is_in_message != (opcode == Opcode::Continuation) {
                return Err("frames in the wrong order");
            }
            self.is_in_message = !is_last;
        } else if !is_last || length > CONTROL_BYTES_MAX {
            return Err("a control frame that is too long");
        }
        Ok(opcode)
    }

    fn expect_payload(&mut self, opcode: Opcode, left: u64, mask: [u8; 4]) {
        self.state = match opcode {
            _ if left > 0 => DecoderState::Payload { opcode, left, mask },
            Opcode::Close => DecoderState::Ended(CloseReason::Closed),
            Opcode::Ping => {
                self.ping = Some(std::mem::take(&mut self.partial));
                DecoderState::Header
            }
            Opcode::Binary | Opcode::Continuation | Opcode::Pong => DecoderState::Header,
        };
    }
}

/// Returns a whole frame. A client passes a random `mask`.
pub fn frame(opcode: Opcode, payload: &[u8], mask: Option<[u8; 4]>) -> Bytes {
    let mut frame = header(opcode, payload.len(), mask);
    let start = frame.len();
    frame.extend_from_slice(payload);
    apply_mask(&mut frame[start..], mask.unwrap_or(NO_MASK));
    frame.into()
}

/// Returns the header of a frame that is a whole message.
pub fn header(opcode: Opcode, length: usize, mask: Option<[u8; 4]>) -> Vec<u8> {
    let long_length = (length as u64).to_be_bytes();
    let (short_length, long_length) = match u8::try_from(length) {
        Ok(length) if length < LENGTH_16 => (length, &[][..]),
        _ if length <= usize::from(u16::MAX) => (LENGTH_16, &long_length[6..]),
        _ => (LENGTH_64, &long_length[..]),
    };
    let mut header = vec![LAST | opcode as u8, short_length | mask.map_or(0, |_| MASKED)];
    header.extend_from_slice(long_length);
    header.extend(mask.into_iter().flatten());
    header
}

fn apply_mask(bytes: &mut [u8], mask: [u8; 4]) {
    let (words, rest) = bytes.as_chunks_mut();
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(mask)).to_ne_bytes();
    }
    for (byte, mask) in rest.iter_mut().zip(mask) {
        *byte ^= mask;
    }
}

const LAST: u8 = 0x80;
const MASKED: u8 = 0x80;
const LENGTH_16: u8 = 126;
const LENGTH_64: u8 = 127;
const NO_MASK: [u8; 4] = [0; 4];
/// RFC 6455's limit for the payload of Close, Ping and Pong.
const CONTROL_BYTES_MAX: u64 = 125;
/// The largest accepted frame payload: the longest MQTT packet. Frames are not buffered, so this limit saves
/// no memory and only detects garbage early.
const PAYLOAD_BYTES_MAX: u64 = 268_435_460;
