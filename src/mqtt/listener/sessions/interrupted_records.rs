//! Recognises the records that a site (a remote node) resends after a clone of it has used its session.
//!
//! A packet id identifies a repeat only while one client uses the session. So before a restarted or cloned
//! site (a remote node) gets the session, the listener notes the [`RecordFingerprint`] of each QoS 2 record
//! that awaits PUBREL. No packet from a client removes a fingerprint.
//!
//! | situation | rule |
//! |---|---|
//! | a clone starts clean, or frees or uses the packet ids | the fingerprints stay |
//! | a copy of the SD card resends the records, and releases them | they are repeats from both boards |
//! | the hub crashes in between | no commit drops a packet id before its fingerprint is stored |
//! | both boards leave records in flight | there is room for two windows, and the oldest go first |
//! | a copy or an old image of the card makes new results | each start of a site skips some message ids |
//! | a site of an older version uses ids again | it resends first, so its first new record ends the search |

use std::num::NonZeroU64;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::listener::context::{LAZILY, ListenerContext};
use crate::listener::storage_format::{INTERRUPTED_ID, held_key};
use crate::listener::wire::reader::Publish;

#[derive(Debug, Default)]
pub(crate) struct ResendDeduplicator {
    /// The hashes of the QoS 2 records that awaited PUBREL when a restarted or cloned client took over the
    /// session, oldest first.
    fingerprints: Vec<RecordFingerprint>,
    /// Whether the current process of the site (a remote node) has sent a new record. It resends old ones
    /// first, so no more repeats follow.
    has_caught_up: bool,
}

/// The hash of a record's message id, topic and payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordFingerprint(NonZeroU64);

impl ResendDeduplicator {
    pub(crate) fn recover(&mut self, value: &[u8]) {
        self.fingerprints =
            value.chunks(RecordFingerprint::BYTES).filter_map(RecordFingerprint::decode).collect();
    }

    /// Remembers the records that await PUBREL, because a restarted or cloned client is taking over the
    /// session. When room runs out, they are forgotten in the given order.
    pub(super) fn begin_run(
        &mut self,
        unreleased: impl Iterator<Item = RecordFingerprint>,
        session_number: u64,
        context: &mut ListenerContext<'_>,
    ) {
        self.has_caught_up = false;
        let count_max = FINGERPRINTS_MAX.min(2 * usize::from(context.state.config.receive_maximum));
        let added: Vec<_> = unreleased.take(count_max).collect();
        if self.fingerprints.ends_with(&added) {
            return;
        }
        self.fingerprints.retain(|known| !added.contains(known));
        let excess = (self.fingerprints.len() + added.len()).saturating_sub(count_max);
        self.fingerprints = [&self.fingerprints[excess..], &added].concat();
        let value = self.fingerprints.iter().flat_map(|fingerprint| fingerprint.encode()).collect();
        context.write_lazily(held_key(session_number, INTERRUPTED_ID), Some(value), LAZILY);
    }

    pub(super) fn is_resent(&self, fingerprint: RecordFingerprint) -> bool {
        !self.has_caught_up && self.fingerprints.contains(&fingerprint)
    }

    pub(super) fn on_new_record(&mut self) {
        self.has_caught_up = true;
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.fingerprints.capacity() * size_of::<RecordFingerprint>()
    }
}

impl RecordFingerprint {
    const BYTES: usize = 8;

    /// Hashes a record's message id, topic and payload. Returns `None` for a record without a message id.
    pub(crate) fn from_publish(publish: &Publish) -> Option<Self> {
        let message_id = publish.record.fields().message_id()?;
        NonZeroU64::new(xxh3_64_with_seed(message_id.as_bytes(), publish.hash)).map(Self)
    }

    pub(crate) fn encode(self) -> [u8; Self::BYTES] {
        self.0.get().to_be_bytes()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        NonZeroU64::new(u64::from_be_bytes(bytes.try_into().ok()?)).map(Self)
    }
}

/// The most record hashes kept per session: twice what a FogFun client can have in flight. The
/// `receive_maximum` of a Pi 3B+ lowers it to 500, which take 4 KB for each session.
const FINGERPRINTS_MAX: usize = 4_096;
const _: () = assert!(FINGERPRINTS_MAX as u64 == 2 * crate::client::session::WINDOW_MAX);
