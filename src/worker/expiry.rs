//! Deletes expired states and deduplication entries from storage. Most are never accessed again.
//!
//! After each commit the worker continues a sweep of its part of the LMDB base, at most one full scan between
//! two folds, and the working epoch deletes what has expired. So all boards that share the log delete the
//! same entries. The sweep reads more entries than the worker writes with an expiration, which bounds the
//! expired share of the base. While the log is full, possibly because the base is, the sweep runs a full scan
//! at once.
//!
//! **Invariant.** The sweep never deletes a newer value than the one it read. Until a fold, a newer value is
//! in memory: in its instance, the overlay or the replayed log. The sweep skips such entries, and checks
//! again at the cut.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use fogfun_core::limits::Limit;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::base::{bounds_of, group_in};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Key, KeyKind, PREFIX_BYTES, address_of, kind_prefix};
use fogfun_core::state::value::{decode_remembered, expires_at_ms};

use super::damage::unless_damaged;
use super::instances::Instances;
use super::storage::Storage;

#[derive(Default, Debug)]
pub(crate) struct ExpirySweeper {
    /// The key at which the sweep continues.
    from: Vec<u8>,
    /// The keys that the working epoch will delete.
    found: BTreeSet<Vec<u8>>,
    /// Expiring states written since the sweep's last step.
    written: usize,
    /// Whether the sweep has scanned all of this worker's keys. It restarts only after a fold, because until
    /// then the LMDB base still has the deleted keys.
    is_over: bool,
    /// Whether any entry will expire, so that another sweep is needed: this sweep saw one, or the worker has
    /// written one since.
    is_any: bool,
    /// When the expiry sweep continues, if a full log has made it urgent.
    urgent: Option<Instant>,
}

impl ExpirySweeper {
    pub(super) fn note_written(&mut self, count: usize) {
        self.written += count;
        self.is_any |= count > 0;
    }

    pub(super) fn folded(&mut self) {
        if self.is_over && self.is_any {
            self.is_over = false;
            self.is_any = false;
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.urgent
    }

    /// Restarts the sweep for expired entries and runs it without waiting for commits, because the log is
    /// full.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.from.clear();
        self.urgent = Some(now);
    }

    /// Continues the sweep, and returns the keys of expired entries. The worker decides which to
    /// [`delete`](Self::delete).
    pub(super) fn step(&mut self, now: Instant, storage: &Storage<impl BaseRead>) -> Vec<Vec<u8>> {
        let is_urgent = self.urgent.is_some();
        let written = std::mem::take(&mut self.written);
        if self.is_over && !is_urgent {
            return Vec::new();
        }
        let entries =
            if is_urgent { URGENT_ENTRIES.get() } else { ENTRIES_MIN + ENTRIES_PER_WRITTEN * written };
        // Read errors are reported by the invocations that need the data.
        let (due, is_over) = self.read_on(now, storage, entries).unwrap_or((Vec::new(), true));
        self.is_over = is_over;
        self.urgent = (is_urgent && !is_over).then(|| now + URGENT_PAUSE);
        due
    }

    pub(super) fn abandon_round(&mut self) {
        self.is_over = true;
        self.urgent = None;
    }

    /// Marks an expired key for deletion at the next cut. Returns false if it was marked already.
    pub(super) fn delete(&mut self, key: Vec<u8>) -> bool {
        self.found.insert(key)
    }

    /// Deletes the expired keys, except those that were written since the sweep found them.
    pub(super) fn cut(
        &mut self,
        frame: &mut FrameBuilder,
        storage: &Storage<impl BaseRead>,
        instances: &Instances,
        folded: Epoch,
    ) {
        for bytes in std::mem::take(&mut self.found) {
            let Some(key) = Key::decode(&bytes) else { unreachable!("it was decoded when it was found") };
            if is_newest_in_base(&key, &bytes, storage, instances, folded) {
                frame.delete(&key);
            }
        }
    }

    /// Examines at most `entries` entries. Returns the keys that are due, and whether the sweep is complete.
    fn read_on(
        &mut self,
        now: Instant,
        storage: &Storage<impl BaseRead>,
        mut entries: usize,
    ) -> Result<(Vec<Vec<u8>>, bool), BaseError> {
        let mut from = std::mem::take(&mut self.from);
        let mut is_any = false;
        let mut due = Vec::new();
        let is_over = loop {
            let Some(start) = next_swept(storage, &from) else { break true };
            if entries == 0 {
                self.from = start;
                break false;
            }

            let mut next = None;
            let sought = storage.base().seek(&start, &mut |key, value| {
                entries -= 1;
                if key.get(..PREFIX_BYTES) != start.get(..PREFIX_BYTES) {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }

                let due_ms = due_ms(key, value);
                is_any |= due_ms.is_some();
                if due_ms.is_some_and(|due_ms| due_ms <= now.as_millis()) {
                    due.push(key.to_vec());
                }
                next = (entries == 0).then(|| [key, &[0]].concat());
                if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });

            if unless_damaged(sought)?.is_none() {
                next = bounds_of(group_in(&start)).1;
            }
            let Some(next) = next else { break true };
            from = next;
        };

        self.is_any |= is_any;
        Ok((due, is_over))
    }
}

/// The first possible key from `from` on that this worker owns and that can expire.
fn next_swept(storage: &Storage<impl BaseRead>, from: &[u8]) -> Option<Vec<u8>> {
    let mut prefixes = storage.groups(from).flat_map(|group| SWEPT.map(|kind| kind_prefix(group, kind)));
    let prefix = prefixes.find(|prefix| from < &prefix[..] || from.starts_with(prefix))?;
    Some(from.max(&prefix[..]).to_vec())
}

/// Whether no newer value shadows the base's value of a key. `bytes` is the encoded key.
pub(super) fn is_newest_in_base(
    key: &Key<'_>,
    bytes: &[u8],
    storage: &Storage<impl BaseRead>,
    instances: &Instances,
    folded: Epoch,
) -> bool {
    let Key::State { id, function_type, name, subkey } = *key else {
        return !storage.overlay().shadows(bytes);
    };
    let instance = address_of(function_type, id).and_then(|address| instances.get(&address));
    instance.is_none_or(|instance| !instance.states.is_newer(name, subkey, folded))
        && storage.states().replayed.get(bytes).is_none()
}

/// When the sweep must act on an entry. A deduplication entry without an expiry time is due at once, so that
/// it gets one.
fn due_ms(key: &[u8], value: &[u8]) -> Option<u64> {
    if key.get(PREFIX_BYTES - 1) == Some(&(KeyKind::State as u8)) {
        return expires_at_ms(value);
    }
    Some(decode_remembered(value).0.unwrap_or(0))
}

/// The kinds whose entries can expire, in key order.
const SWEPT: [KeyKind; 3] = [KeyKind::Seen, KeyKind::State, KeyKind::Announced];
/// The entries that the expiry sweep examines after each commit, and the extra ones per expiring entry
/// written. Fewer leave more expired states stored; more delay commits. Chosen: each takes about 50 µs on a
/// Raspberry Pi 3, and at most a quarter of the stored entries has expired.
const ENTRIES_MIN: usize = 32;
const ENTRIES_PER_WRITTEN: usize = 4;
/// Entries per step of the sweep while the log is full, and the pause that lets connectors and commits run.
const URGENT_ENTRIES: Limit<usize> = Limit { real: 4_096, tiny: 50 };
const URGENT_PAUSE: Duration = Duration::from_millis(5);
