//! MQTT over WebSocket (RFC 6455), without I/O: the opening handshake and the frames, for both sides.
//!
//! ```text
//! client ── GET, Upgrade: websocket ─▶ server      `upgrade`
//!        ◀─ 101 Switching Protocols ──
//!        ◀─────── binary frames ─────▶             `frames`
//! ```
//! MQTT is a stream of bytes, and frames may cut it anywhere [6.0.0-2]. So the payload passes through as it
//! arrives, and no frame is ever buffered. MQTT's own limits on packets and on silence bound the rest.
//!
//! This module knows no MQTT packet and no login. docs/internals/decisions/0029-sites-and-websocket.md says
//! why it uses no library for the frames.

mod frames;
mod server;
#[cfg(test)]
mod tests;
mod upgrade;

pub use frames::{CloseReason, FrameDecoder, Opcode, Side, frame, header};
pub use server::{ReadResult, ServerConnection};
pub use upgrade::{ClientHandshake, UpgradeError, is_request};
