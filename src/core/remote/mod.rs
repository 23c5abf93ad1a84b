//! StateFun's request–reply protocol for remote functions: encodes requests, and turns replies into effects.
//!
//! ```text
//! messages + states ─ request ─→ (the node's call) ─→ outcome ─ reply ─→ Effects, as of an embedded function
//!                                                        └─ missing states: registered, request repeated
//! ```
//! - Each address has at most one request in flight. Its messages stay in the mailbox until the reply is
//!   applied, so an epoch cut meanwhile stores them, and they are resent after a crash. Effects apply exactly
//!   once; the function's code runs at least once.
//! - A reply with any error is not applied at all.
//! - The memory used to decode a reply is bounded.
//!
//! Pure: no socket, no clock. Source: StateFun 3.3, `sdk/request-reply.proto`, `RequestReplyFunction`.

pub mod blame;
pub mod call;
pub mod config;
pub mod declaration;
pub mod extension;
pub mod frames;
pub mod health;
pub mod method;
pub mod outcome;
pub mod program;
pub mod reply;
pub mod request;
pub mod server;
pub mod size;
pub mod specs;
pub mod url;
pub mod value;

#[cfg(test)]
mod tests;
