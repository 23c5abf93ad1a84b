//! The review: one pass over the stored announcements of an egress after each start, to find those that the
//! settings no longer make, or make with other keys.
//!
//! It has the pace of a [round](super::round). Its position is not stored, so a start with the same settings
//! writes nothing, and after a crash the review begins again.

use embassy_time::Instant;
use fogfun_core::connector::KeyApi;
use fogfun_core::value::TypeName;

use super::round::{OUTBOX_BYTES_MAX, PAGE_ENTRIES, PAGE_PAUSE, POSITION, page_after};

#[derive(Debug)]
pub(super) struct Review {
    egress: TypeName,
    /// The key of the last announcement that was reviewed; `None` once all are.
    after: Option<u64>,
    /// `None` before the first page.
    next_at: Option<Instant>,
}

impl Review {
    pub(super) fn new(egress: TypeName) -> Self {
        Self { egress, after: Some(POSITION), next_at: None }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.after.and(self.next_at)
    }

    /// Returns the keys and values that are due.
    pub(super) fn poll_page(
        &mut self,
        now: Instant,
        outbox_bytes: usize,
        worker: &dyn KeyApi,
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
