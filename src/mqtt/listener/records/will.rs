//! The wills of clients, and how wills with the retain flag survive a restart of the node.
//!
//! A retained will is stored lazily with its session, even with a clean one. The next start, or the next
//! leader, *inherits* it. The client may well be alive then, so an inherited will is published only if
//!
//! - some client has connected since, which shows that the network works,
//! - its own client has not returned within a minute after that, or within 1.5 times its keep-alive, and
//! - nothing was published to its topic meanwhile, as by the same device under a new client id. This
//!   condition does not apply to a topic on which several devices have left a will.

use std::net::IpAddr;

use embassy_time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::record::{Record, RecordFields, expiry_ms};
use super::topic_hash::TopicHash;
use crate::listener::config::silence_max;
use crate::listener::storage_format::StoredWill;

#[derive(Debug)]
pub(crate) struct Will {
    record: Record,
    delay_s: u32,
    expiry_s: Option<u32>,
    keep_alive_s: u16,
    state: WillState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WillState {
    /// The will is published when the client's connection closes.
    Own,
    /// The will must not be published yet: the node is stopping, or has restarted and no client has connected
    /// since.
    Held,
    /// The will was stored before a restart or failover, and is published at this time unless its client
    /// reconnects.
    DueAt(Instant),
}

/// Recognises a device whose client id changes: the hash of its IP address, its user, and the topic and
/// payload of its will. It is stored, so its formula must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeviceKey(pub(crate) u64);

impl Will {
    pub(crate) fn new(record: Record, delay_s: u32, expiry_s: Option<u32>, keep_alive_s: u16) -> Self {
        Self { record, delay_s, expiry_s, keep_alive_s, state: WillState::Own }
    }

    pub(crate) fn inherit(stored: &StoredWill<'_>) -> Option<Self> {
        let StoredWill { record, delay_s, expiry_s, keep_alive_s } = *stored;
        Some(Self {
            record: Record::decode(record)?,
            delay_s,
            expiry_s,
            keep_alive_s,
            state: WillState::Held,
        })
    }

    /// Returns the will in its stored form, or `None` if it has no retain flag: it would be stale after a
    /// restart.
    pub(crate) fn to_stored(&self) -> Option<StoredWill<'_>> {
        let Self { delay_s, expiry_s, keep_alive_s, .. } = *self;
        let stored = StoredWill { record: self.record.bytes(), delay_s, expiry_s, keep_alive_s };
        self.record.fields().retain.then_some(stored)
    }

    /// Keeps a retained will from being published when the node stops. It stays stored for the next start.
    pub(crate) fn hold(&mut self) {
        if self.record.fields().retain {
            self.state = WillState::Held;
        }
    }

    /// Whether the will is kept across a restart to see if its client reconnects. Its session must not end
    /// meanwhile.
    pub(crate) fn is_held(&self) -> bool {
        self.state != WillState::Own
    }

    /// When to publish the will of a client that has been absent since `absent_since`.
    pub(crate) fn due(&self, absent_since: Instant) -> Option<Instant> {
        match self.state {
            WillState::Own => Some(absent_since + Duration::from_secs(self.delay_s.into())),
            WillState::Held => None,
            WillState::DueAt(due) => Some(due),
        }
    }

    /// Builds the record that publishes the will now. `origin` is the hash of its client's id.
    pub(crate) fn record(&self, now: Instant, origin: u64) -> Record {
        let expires_at_ms = self.expiry_s.map(|seconds| expiry_ms(now, seconds));
        Record::new(&RecordFields { origin: Some(origin), expires_at_ms, ..self.record.fields() })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.bytes().len()
    }

    pub(crate) fn topic(&self) -> TopicHash {
        TopicHash::new(self.record.fields().topic)
    }

    /// Returns the key of the device that has connected with this will.
    pub(crate) fn device(&self, address: IpAddr, user: &str) -> DeviceKey {
        // A port that is open for IPv6 too reports an IPv4 address in this mapped form.
        let address = match address {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let fields = self.record.fields();
        let parts = [&address.octets(), user.as_bytes(), fields.topic.as_bytes(), fields.payload];
        DeviceKey(parts.into_iter().fold(0, |hash, part| xxh3_64_with_seed(part, hash)))
    }

    /// Schedules a will that was stored before a restart. Its client gets a minute to reconnect, or longer if
    /// its keep-alive or its will delay requires that.
    pub(crate) fn begin_wait(&mut self, now: Instant) {
        let silence = silence_max(self.keep_alive_s).unwrap_or_default();
        let delay = Duration::from_secs(self.delay_s.into());
        self.state = WillState::DueAt(now + RETURN_TIME_MIN.max(silence).max(delay));
    }
}

/// How long a client has to reconnect after a restart of the node before its stored will is published
/// (chosen: Wi-Fi devices need up to half a minute).
const RETURN_TIME_MIN: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listener::storage_format::{StoredSession, client_key};

    #[test]
    fn the_will_that_0b7a19d_has_stored_is_inherited() {
        assert_eq!(client_key("lamp"), b"\x00\x00\x10lamp");
        let stored = include_bytes!("../../../../tests/golden/0b7a19d-client-with-will");
        let session: StoredSession<'_> = minicbor::decode(stored).unwrap();
        let will = Will::inherit(&session.will.unwrap()).unwrap();
        let fields = will.record.fields();
        assert_eq!((fields.topic, fields.payload, fields.retain), ("lamp/state", &b"offline"[..], true));
    }

    #[test]
    fn the_device_whose_key_fab3bac_has_stored_is_recognised() {
        let stored = include_bytes!("../../../../tests/golden/fab3bac-client-with-will");
        let session: StoredSession<'_> = minicbor::decode(stored).unwrap();
        let will = Will::inherit(&session.will.unwrap()).unwrap();
        assert_eq!(session.device.map(DeviceKey), Some(will.device(IpAddr::from([127, 0, 0, 1]), "")));
    }
}
