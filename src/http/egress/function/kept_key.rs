//! Lets a dead letter keep its key, so that a function which has already stored the result recognises the
//! retry. A header of the dead letter has the message id, from which the key is computed.

use std::sync::Arc;

use fogfun_core::connector::MessageId;
use fogfun_core::state::value::Envelope;

pub(super) fn write(message_id: MessageId, envelope: &mut Envelope) {
    let headers = Arc::make_mut(envelope.headers.get_or_insert_default());
    headers.push(HEADER, message_id.as_str().as_bytes());
}

/// Returns the message id that a retried dead letter has kept.
pub(super) fn read(envelope: &Envelope) -> Option<MessageId> {
    // A router's value has no caller, and its headers may come from a device.
    envelope.caller.as_ref()?;
    MessageId::from_text(envelope.headers.as_ref()?.text(HEADER)?)
}

const HEADER: &str = "kept-message-id";
