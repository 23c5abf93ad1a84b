//! The *review*: after each start, finds the obsolete or changed Home Assistant announcements.
//!
//! It reads them in batches, at the same pace as a [round](super::round) of republishing. Its position is not
//! stored, so a start with unchanged settings writes nothing, and after a crash the review begins again.

use embassy_time::Instant;
use fogfun_core::connector::StoredKeysApi;
use fogfun_core::value::TypeName;

use super::round::{OUTBOX_BYTES_MAX, PAGE_ENTRIES, PAGE_PAUSE, POSITION, page_after};

#[derive(Debug)]
pub(super) struct DiscoveryCleanup {
    egress: TypeName,
    /// The key of the last announcement that was reviewed; `None` once all are.
    after: Option<u64>,
    /// When the next batch of announcements is due; `None` before the first.
    next_at: Option<Instant>,
}

impl DiscoveryCleanup {
    pub(super) fn new(egress: TypeName) -> Self {
        Self { egress, after: Some(POSITION), next_at: None }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.after.and(self.next_at)
    }

    /// Returns the next batch of stored announcements to check, as keys and values. It is empty if none is
    /// due.
    pub(super) fn poll_page(
        &mut self,
        now: Instant,
        outbox_bytes: usize,
        worker: &dyn StoredKeysApi,
    ) -> Vec<(u64, Vec<u8>)> {
        let Some(after) = self.after else { return Vec::new() };
        if self.next_at.is_some_and(|next_at| now < next_at) {
            return Vec::new();
        }
        self.next_at = Some(now + PAGE_PAUSE);
        if outbox_bytes >= OUTBOX_BYTES_MAX.get() {
            return Vec::new();
        }
        let page = page_after(&self.egress, after, worker);
        self.after = page.get(PAGE_ENTRIES.get() - 1).map(|(topic, _)| *topic);
        page
    }
}
