//! A *round*: republishes all stored Home Assistant announcements of an egress, in batches.
//!
//! The progress of a republishing round is stored in the commit that acknowledges Home Assistant's birth
//! message, and then with each batch. So a round continues after a crash or a failover, and skips nothing. It
//! does not extend the life of a stored announcement: that of a topic without records still expires.

use embassy_time::{Duration, Instant};
use fogfun_core::connector::StoredKeysApi;
use fogfun_core::limits::Limit;
use fogfun_core::state::key::{Key, KeyKind, id_prefix};
use fogfun_core::value::TypeName;

#[derive(Debug)]
pub(super) struct DiscoveryRepublish {
    egress: TypeName,
    /// The generation number of the broker session at the last connect, or 0 before the first. A change means
    /// a lost session.
    incarnation: u64,
    position: RoundPosition,
}

#[derive(Debug, Clone, Copy)]
enum RoundPosition {
    /// The node has just started, and has not yet read from storage whether republishing was under way.
    Unread,
    Done,
    /// Republishing is under way: the announcements up to the key `topic` are sent, and more are due at
    /// `next_at`.
    After {
        topic: u64,
        next_at: Instant,
    },
}

impl DiscoveryRepublish {
    pub(super) fn new(egress: TypeName, incarnation: u64) -> Self {
        Self { egress, incarnation, position: RoundPosition::Unread }
    }

    /// Starts republishing all announcements. If that is already under way, it restarts from the first one,
    /// but no sooner than the next batch was due.
    pub(super) fn begin(&mut self, now: Instant, worker: &mut dyn StoredKeysApi) {
        let next_at = self.poll_timeout().unwrap_or(now);
        self.move_to(RoundPosition::After { topic: POSITION, next_at }, worker);
    }

    /// Starts republishing all announcements if the broker has lost the session, as a changed `incarnation`
    /// shows.
    pub(super) fn on_incarnation(&mut self, now: Instant, incarnation: u64, worker: &mut dyn StoredKeysApi) {
        let before = std::mem::replace(&mut self.incarnation, incarnation);
        if before != 0 && before != incarnation {
            self.begin(now, worker);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        match self.position {
            RoundPosition::After { next_at, .. } => Some(next_at),
            RoundPosition::Unread | RoundPosition::Done => None,
        }
    }

    /// Returns the next batch of stored announcements, if one is due, and stores the new position. The caller
    /// must publish them in the current epoch, so that a crash skips none.
    pub(super) fn poll_page(
        &mut self,
        now: Instant,
        outbox_bytes: usize,
        worker: &mut dyn StoredKeysApi,
    ) -> Vec<(u64, Vec<u8>)> {
        if matches!(self.position, RoundPosition::Unread) {
            self.position = self.stored_position(now, worker);
        }
        let RoundPosition::After { topic, next_at } = &mut self.position else { return Vec::new() };
        if now < *next_at {
            return Vec::new();
        }
        *next_at = now + PAGE_PAUSE;
        if outbox_bytes >= OUTBOX_BYTES_MAX.get() {
            return Vec::new();
        }
        let after = *topic;
        let next_at = *next_at;
        let page = page_after(&self.egress, after, worker);
        let last = page.get(PAGE_ENTRIES.get() - 1);
        self.move_to(
            last.map_or(RoundPosition::Done, |&(topic, _)| RoundPosition::After { topic, next_at }),
            worker,
        );
        page
    }

    fn stored_position(&self, now: Instant, worker: &dyn StoredKeysApi) -> RoundPosition {
        let stored = worker.recall(&self.key(POSITION).to_vec(), &[], 1);
        let topic = stored.first().and_then(|(_, value)| value.first_chunk());
        topic.map_or(RoundPosition::Done, |topic| RoundPosition::After {
            topic: u64::from_be_bytes(*topic),
            next_at: now,
        })
    }

    fn move_to(&mut self, position: RoundPosition, worker: &mut dyn StoredKeysApi) {
        self.position = position;
        let value: &[u8] = match position {
            RoundPosition::After { topic, .. } => &topic.to_be_bytes(),
            RoundPosition::Unread | RoundPosition::Done => &[],
        };
        worker.remember(&self.key(POSITION), value);
    }

    fn key(&self, topic: u64) -> Key<'_> {
        Key::Announced { id: self.egress.as_str(), topic }
    }
}

/// Returns the keys and values of an egress's next stored announcements after the topic hash `topic`.
pub(super) fn page_after(egress: &TypeName, topic: u64, worker: &dyn StoredKeysApi) -> Vec<(u64, Vec<u8>)> {
    let prefix = id_prefix(KeyKind::Announced, egress.as_str(), None);
    let after = Key::Announced { id: egress.as_str(), topic }.to_vec();
    let page = worker.recall(&prefix, &after, PAGE_ENTRIES.get()).into_iter();
    page.filter_map(|(key, value)| Some((u64::from_be_bytes(*key.last_chunk()?), value))).collect()
}

/// The key under which the progress of republishing is stored. It sorts before the keys of all announcements.
pub(super) const POSITION: u64 = 0;
/// How many Home Assistant announcements are processed in one batch, about 32 KiB.
pub(super) const PAGE_ENTRIES: Limit<usize> = Limit { real: 64, tiny: 4 };
/// The pause between two batches of announcements (chosen: 640 entities a second leave most of a board's time
/// for records).
pub(super) const PAGE_PAUSE: Duration = Duration::from_millis(100);
/// No batch of announcements is added while the outbox has this many bytes. So a slow broker slows down the
/// republishing instead of filling the memory.
pub(super) const OUTBOX_BYTES_MAX: Limit<usize> = Limit { real: 256 * 1024, tiny: 24 * 1024 };
