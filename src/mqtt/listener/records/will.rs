//! The wills of clients, and how those that are retained outlast the node.
//!
//! A retained will is stored lazily with its session, even with a clean one. The next start, or the next
//! leader, *inherits* it. The client may well be alive then, so an inherited will is published only if
//!
//! - some client has connected since, which shows that the network works,
//! - its own client has not returned within a minute after that, or within 1.5 times its keep-alive, and
//! - nothing was published to its topic meanwhile, as by the same device under a new client id.

use embassy_time::{Duration, Instant};

use super::record::{Parts, Record, expiry_ms};
use super::topic_hash::TopicHash;
use crate::listener::config::silence_max;
use crate::listener::storage_format::StoredWill;

#[derive(Debug)]
pub(crate) struct Will {
    record: Record,
    delay_s: u32,
    expiry_s: Option<u32>,
    keep_alive_s: u16,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The will is published when the client's connection closes.
    Own,
    /// The will is kept for the node's next start, or it was inherited and no client has connected yet.
    Held,
    /// The will was inherited, and is published at this time unless its client reconnects.
    DueAt(Instant),
}

impl Will {
    pub(crate) fn new(record: Record, delay_s: u32, expiry_s: Option<u32>, keep_alive_s: u16) -> Self {
        Self { record, delay_s, expiry_s, keep_alive_s, state: State::Own }
    }

    pub(crate) fn inherit(stored: &StoredWill<'_>) -> Option<Self> {
        let StoredWill { record, delay_s, expiry_s, keep_alive_s } = *stored;
        Some(Self { record: Record::decode(record)?, delay_s, expiry_s, keep_alive_s, state: State::Held })
    }

    /// Returns `None` unless the will is retained. Any other would be stale news after a restart.
    pub(crate) fn to_stored(&self) -> Option<StoredWill<'_>> {
        let Self { delay_s, expiry_s, keep_alive_s, .. } = *self;
        let stored = StoredWill { record: self.record.bytes(), delay_s, expiry_s, keep_alive_s };
        self.record.parts().retain.then_some(stored)
    }

    /// Keeps the will for the next start, because the node stops.
    pub(crate) fn hold(&mut self) {
        if self.record.parts().retain {
            self.state = State::Held;
        }
    }

    /// Whether the will waits for its client's return, so that its session must not end yet.
    pub(crate) fn is_held(&self) -> bool {
        self.state != State::Own
    }

    /// When to publish the will of a client that has been absent since `absent_since`.
    pub(crate) fn due(&self, absent_since: Instant) -> Option<Instant> {
        match self.state {
            State::Own => Some(absent_since + Duration::from_secs(self.delay_s.into())),
            State::Held => None,
            State::DueAt(due) => Some(due),
        }
    }

    /// The record to publish now for the client with this hash of its id.
    pub(crate) fn record(&self, now: Instant, origin: u64) -> Record {
        let expires_at_ms = self.expiry_s.map(|seconds| expiry_ms(now, seconds));
        Record::new(&Parts { origin: Some(origin), expires_at_ms, ..self.record.parts() })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.bytes().len()
    }

    pub(crate) fn topic(&self) -> TopicHash {
        TopicHash::of(self.record.parts().topic)
    }

    /// Gives the client of an inherited will its time to return.
    pub(crate) fn begin_wait(&mut self, now: Instant) {
        let silence = silence_max(self.keep_alive_s).unwrap_or_default();
        let delay = Duration::from_secs(self.delay_s.into());
        self.state = State::DueAt(now + RETURN_TIME_MIN.max(silence).max(delay));
    }
}

/// How long clients have to return after a start (chosen: Wi-Fi devices need up to half a minute).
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
        let parts = will.record.parts();
        assert_eq!((parts.topic, parts.payload, parts.retain), ("lamp/state", &b"offline"[..], true));
    }
}
