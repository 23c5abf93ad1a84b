//! The outputs of a session. Its inputs are those of every connector.

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::admin::{AlarmKind, DeadLetterKind};
pub use fogfun_core::connector::MessageId;
pub use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput, IntakeState, SessionStart};

pub use super::location::SessionLocation;
pub use crate::publish::{OutboxRecord, ReceivedPublish};

#[derive(Debug)]
pub enum SessionOutput {
    /// Open a socket to the broker; answer with `Connected` or `Disconnected` of this number.
    Connect { connection: ConnectionNumber },
    /// Write these bytes: whole packets, one or more.
    Transmit { connection: ConnectionNumber, bytes: Bytes },
    /// Close the socket once all transmitted bytes are written.
    Close { connection: ConnectionNumber },
    /// The session accepted this PUBLISH in the current epoch, and the caller must route it now. A repeated
    /// PUBLISH is not output again.
    Publish(ReceivedPublish),
    /// An accepted PUBLISH exceeds the size limit and becomes a dead letter. Its payload was skipped; `bytes`
    /// is the size of the whole packet.
    Oversized { publish: ReceivedPublish, bytes: usize },
    /// Append this session entry to the log and sync it by `deadline`. It replaces any entry with the same
    /// key.
    SessionEntry {
        /// An increasing number, which [`ConnectorInput::Synced`] refers to.
        number: u64,
        deadline: Instant,
        /// A key of kind `Session` or `Progress`.
        key: Vec<u8>,
        /// The new value. An empty value deletes the key.
        value: Vec<u8>,
    },
    /// The broker permanently refused this outgoing record, or it has expired. The worker makes it a dead
    /// letter in the current epoch.
    Refused { record: OutboxRecord, reason: String, scope: RefusalScope },
    /// Another node appears to use this client id, so the session stays disconnected until `until`. Pass this
    /// to all of this node's sessions at the same broker, or the two nodes might each keep some of the
    /// sessions.
    GiveWay { until: Instant },
    /// Discard the sessions at these former brokers or client ids, which module.yaml no longer names.
    Leave { locations: Vec<SessionLocation> },
    /// An event to count and possibly log.
    Event(SessionAlarm),
    /// Answers [`ConnectorInput::Stop`]: the session has disconnected and has no further output.
    Stopped,
}

/// Whether the broker's refusal of a PUBLISH applies to that record only, or to its whole topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalScope {
    /// The refusal is due to the record's size or content, or its cause is unknown.
    Record,
    /// The broker would refuse every record on this topic.
    Topic,
    /// The session itself has given the record up, because of its `giveUpAfter`.
    Expired,
}

impl RefusalScope {
    pub(crate) fn letter_kind(self) -> DeadLetterKind {
        match self {
            Self::Record | Self::Topic => DeadLetterKind::Refused,
            Self::Expired => DeadLetterKind::Expired,
        }
    }

    pub(super) fn from_reason(reason: u8) -> Self {
        const NOT_AUTHORIZED: u8 = 0x87;
        const TOPIC_NAME_INVALID: u8 = 0x90;
        if matches!(reason, NOT_AUTHORIZED | TOPIC_NAME_INVALID) { Self::Topic } else { Self::Record }
    }
}

/// An event of a session. Events are counted by kind, and logged at most once per kind and minute.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionAlarm {
    /// The kind of event. Its kebab-case name is also the name of its counter.
    pub kind: AlarmKind,
    pub text: String,
}
