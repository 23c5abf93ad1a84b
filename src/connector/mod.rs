//! What all kinds of ingress and egress share.

pub mod format;
pub mod id;
pub mod ledger;
mod message_id;
pub(crate) mod queue;

pub use message_id::MessageId;
