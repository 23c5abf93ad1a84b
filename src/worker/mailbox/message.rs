//! A message in a mailbox.

use embassy_time::Instant;
use fogfun_core::admin::objects::{OPERATOR_HEADER, ObjectRequest};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::Envelope;

use crate::REPLAYED;

#[derive(Debug, Clone)]
pub(crate) struct WaitingMessage {
    /// The message's number in its key group, which together with the address identifies it.
    pub(crate) arrival: u64,
    /// The epoch whose log frame stores this message; 0 if it is not stored yet.
    pub(crate) persisted: Epoch,
    /// When it entered the mailbox; `Instant::MIN` if that was before the worker started.
    pub(crate) since: Instant,
    pub(crate) envelope: Envelope,
}

impl WaitingMessage {
    /// A message that the log or the base holds.
    pub(crate) fn recovered(arrival: u64, envelope: Envelope) -> Self {
        Self { arrival, persisted: REPLAYED, since: Instant::MIN, envelope }
    }

    /// Whether the message is an operator's call of a method.
    pub(crate) fn is_operator_call(&self) -> bool {
        let Envelope { value, headers, .. } = &self.envelope;
        value.typename == CALL_TYPENAME
            && headers.as_ref().is_some_and(|headers| headers.bytes(OPERATOR_HEADER).is_some())
            && matches!(serde_json::from_slice(value.bytes()), Ok(ObjectRequest::Call(_)))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.envelope.heap_bytes()
    }
}
