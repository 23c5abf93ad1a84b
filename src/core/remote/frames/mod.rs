//! The binary transport between a node and the Python function server `fogfun.serve`: one connection, which
//! carries the calls of many addresses.
//!
//! ```text
//! ToFunction, … ─ FrameWriter ─▶ one frame, which Python decodes in C
//! FromFunction  ◀─ ReplyReader ─ replies in any order, each with the number of its call
//! ```
//! It replaces only HTTP. A worker builds the same requests and gets the same outcomes, so it does not know
//! which transport a call takes. docs/internals/protocols/frames.md describes both directions.

mod reader;
mod writer;

pub use self::reader::{Answer, ReplyReader, UnknownFrameKind};
pub use self::writer::FrameWriter;

/// The environment variable by which a node offers a program this binary transport instead of HTTP. It holds
/// the transport's [`VERSION`].
pub const VARIABLE: &str = "FOGFUN_FRAMES";
pub const VERSION: &str = "1";
/// The environment variable by which a node says that it can send
/// [extra calls](super::call::CallAttempt::is_extra). It holds [`VERSION`] too.
pub const EXTRA_CALLS_VARIABLE: &str = "FOGFUN_EXTRA_CALLS";
/// A program accepts the offered binary transport by listening on a second socket, whose path has this file
/// extension.
pub const SOCKET_EXTENSION: &str = "fast";
