//! A record on its way to one session.

use std::rc::Rc;

use crate::config::Qos;
use crate::listener::context::ListenerContext;
use crate::listener::records::pool::SharedRecord;
use crate::listener::wire::writer::{PacketWriter, SubscriberFields};

/// A record as one session gets it.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) record: Rc<SharedRecord>,
    pub(crate) qos: Qos,
    pub(crate) retain: bool,
    /// The subscription identifiers, as properties on the wire.
    pub(crate) identifiers: Vec<u8>,
}

/// Whether a record is sent for the first time, or is resent and so gets the DUP flag.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendAttempt {
    First,
    Again,
}

impl Delivery {
    /// The memory of the record and its subscription identifiers.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.record.bytes().len() + self.identifiers.len()
    }

    /// Sends the record as a PUBLISH. Returns false if it exceeds the client's Maximum Packet Size.
    pub(crate) fn send(
        &self,
        id: Option<u16>,
        repeat: SendAttempt,
        writer: &mut PacketWriter,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let flags =
            u8::from(repeat == SendAttempt::Again) << 3 | (self.qos as u8) << 1 | u8::from(self.retain);
        let is_sent = writer.publish(
            &self.record,
            &SubscriberFields { flags, id, identifiers: &self.identifiers },
            context,
        );
        context.state.status.sent += u64::from(is_sent);
        is_sent
    }
}
