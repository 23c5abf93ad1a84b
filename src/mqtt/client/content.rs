//! Distinguishes a record that a broker resends from a new record with the same packet id.
//!
//! A broker that restarts from an older save, or a hub that is restored from a disk image, reuses its packet
//! ids. A new record may then equal an old one in packet id, topic and payload. If FogFun published both,
//! their message ids still differ.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::codec::{MESSAGE_ID_PROPERTY, Publish};

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct ContentFingerprint {
    /// The hash of topic and payload.
    pub(super) hash: u64,
    pub(super) message_id: MessageIdHash,
}

/// The hash of a message id. It is 0 for a record without one, and for a record that an older version stored.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct MessageIdHash(pub(super) u32);

impl ContentFingerprint {
    pub(super) fn new(publish: &Publish) -> Self {
        let hash = xxh3_64_with_seed(&publish.payload, xxh3_64_with_seed(&publish.topic, 0));
        let property = publish.user_properties.iter().find(|(name, _)| name == MESSAGE_ID_PROPERTY);
        let message_id = property.map_or(0, |(_, id)| upper_half(xxh3_64(id.as_bytes())).max(1));
        Self { hash, message_id: MessageIdHash(message_id) }
    }

    pub(super) fn may_repeat(self, earlier: Self) -> bool {
        self.hash == earlier.hash && self.message_id.may_equal(earlier.message_id)
    }
}

impl MessageIdHash {
    pub(super) fn may_equal(self, other: Self) -> bool {
        self == other || self.0 == 0 || other.0 == 0
    }
}

/// Returns the upper 32 bits of a hash. They suffice to distinguish two records with the same packet id.
pub(super) fn upper_half(hash: u64) -> u32 {
    u32::try_from(hash >> 32).unwrap_or(0)
}
