//! The metadata that the egress attaches to a result when a function sends it.
//!
//! The stamp travels in the headers of the value, so a wait in the backlog or a restart does not change it.
//! A result that an earlier version has stored may have none.

use std::sync::Arc;

use fogfun_core::connector::MessageId;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::Headers;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::expiry::SentAt;

#[derive(Clone, Copy)]
pub(super) struct RecordSendMetadata {
    /// A random number chosen at the node's start. A data directory that is restored from a disk image issues
    /// its message ids again, but with another salt.
    pub(super) salt: Option<u64>,
    pub(super) sent: Option<SentAt>,
}

impl RecordSendMetadata {
    pub(super) fn read(envelope: &Envelope) -> Self {
        let number = |name| envelope.headers.as_ref()?.text(name)?.parse().ok();
        Self { salt: number(SALT), sent: SentAt::read(envelope) }
    }

    /// Writes the salt and the send time into the envelope's headers, replacing those of a retried dead
    /// letter. An InfluxDB point keeps its timestamp.
    pub(super) fn write(self, envelope: &mut Envelope) {
        let time_ms = envelope.time_ms();
        envelope.headers = None;
        if let Some(time_ms) = time_ms {
            Headers::stamp(&mut envelope.headers, time_ms);
        }
        if let Some(salt) = self.salt {
            let headers = Arc::make_mut(envelope.headers.get_or_insert_default());
            headers.push(SALT, itoa::Buffer::new().format(salt).as_bytes());
        }
        if let Some(sent) = self.sent {
            sent.write(envelope);
        }
    }

    /// Mixes the salt into the first part of an id. The id keeps its form, so every FogFun version that reads
    /// the stored record computes the same `Idempotency-Key`.
    pub(super) fn salted(self, id: MessageId) -> MessageId {
        let Some((salt, (identity, rest))) = self.salt.zip(id.as_str().split_once('-')) else { return id };
        let identity = xxh3_64_with_seed(identity.as_bytes(), salt);
        MessageId::from_text(&format!("{identity:016x}-{rest}")).unwrap_or(id)
    }
}

const SALT: &str = "salt";
