//! Data that prevents repeats: message ids, idempotency keys, and what a connector has already sent.
//!
//! A deduplication scope remembers a bounded number of ids, but there may be a scope per order or guest. So
//! each entry expires when it has been unused for [`REMEMBERED_MS`], and the [sweep](super::expiry) deletes
//! it. Until then, an expired entry still prevents repeats.

mod archive;
mod message_ids;
mod replies;
mod reply_tally;

use embassy_time::Instant;
use fogfun_core::connector::RENEWAL_MS;
use fogfun_core::limits::REMEMBERED_MS;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{decode_remembered, encode_remembered};

pub(crate) use self::message_ids::MessageIdCheck;
pub(crate) use self::replies::EarlierRequest;
pub(crate) use self::reply_tally::ReplyTally;
use super::storage::Storage;
use super::{InvocationMonitor, Worker};

/// A stored entry that prevents repeats, such as an announcement, while it is read and updated.
pub(super) struct DeduplicationEntry {
    key: Vec<u8>,
    data: Vec<u8>,
    /// When the stored entry expires. `None` if the entry is new or changed, or if an older release wrote it
    /// without an expiry time.
    expires_at_ms: Option<u64>,
}

impl DeduplicationEntry {
    pub(super) fn new(key: &Key<'_>) -> Self {
        Self { key: key.to_vec(), data: Vec::new(), expires_at_ms: None }
    }

    /// Reads the newest value. Returns whether there is one.
    pub(super) fn read(&mut self, storage: &Storage<impl BaseRead>) -> Result<bool, BaseError> {
        let found = storage.read(&self.key)?;
        let is_found = found.is_some();
        let mut value = found.unwrap_or_default();
        let (expires_at_ms, data) = decode_remembered(&value);
        value.drain(..value.len() - data.len());
        self.data = value;
        self.expires_at_ms = expires_at_ms;
        Ok(is_found)
    }

    /// Replaces the data, and returns the old data.
    pub(super) fn replace(&mut self, data: &[u8]) -> Vec<u8> {
        self.expires_at_ms.take_if(|_| self.data != data);
        std::mem::replace(&mut self.data, data.to_vec())
    }

    fn expires(&self) -> bool {
        self.expires_at_ms.is_some()
    }

    /// Returns the key and value to write for an entry that is used now; `None` if the stored entry is still
    /// current.
    fn into_write(self, now: Instant) -> Option<(Vec<u8>, Vec<u8>)> {
        // Rounded up to a whole renewal period.
        let expiry_ms = (now.as_millis() / RENEWAL_MS + 1) * RENEWAL_MS + REMEMBERED_MS;
        let is_due = self.expires_at_ms.is_none_or(|stored_ms| stored_ms < expiry_ms);
        is_due.then(|| (self.key, encode_remembered(expiry_ms, &self.data)))
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Writes a deduplication entry with a new expiry time, if it has changed or is due for renewal.
    pub(super) fn remember(&mut self, now: Instant, entry: DeduplicationEntry) {
        if let Some((key, value)) = entry.into_write(now) {
            self.write_remembered(now, key, Some(value));
        }
    }

    fn write_remembered(&mut self, now: Instant, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.epochs.mark_dirty(now);

        // A frame holds only the last value of a key. If a long list counted whole for each record, a few
        // records would fill an epoch, and each of those commits would write the list.
        let bytes = value.as_ref().map_or(0, Vec::len);
        let replaced_bytes =
            if bytes > LONG_LIST_BYTES { self.storage.overlay().working_bytes(&key) } else { 0 };
        self.epochs.add_dirty(key.len() + bytes.saturating_sub(replaced_bytes));

        let entries_before = self.storage.overlay().len();
        self.storage.write(key, value);
        self.expiry.note_written(self.storage.overlay().len() - entries_before);
    }

    /// Whether the expiry sweep may delete a deduplication entry. An entry without an expiry time is given
    /// one instead, and an entry whose peer may still resend the record is kept.
    pub(crate) fn may_forget(&mut self, now: Instant, key: &Key<'_>) -> Result<bool, BaseError> {
        let mut entry = DeduplicationEntry::new(key);
        if self.lifecycle.is_offline() || !entry.read(&self.storage)? {
            return Ok(false);
        }
        if !entry.expires() {
            if self.has_spare_room() {
                self.remember(now, entry);
            }
            return Ok(false);
        }
        let expects_repeats = matches!(key, Key::Seen { id, .. } if self.connectors.expects_repeats(now, id));
        Ok(!expects_repeats && !message_ids::is_needed_block(key, &self.storage)?)
    }
}

/// How long the reply to a request with an idempotency key is stored.
const REPLY_KEPT_MS: u64 = 24 * 60 * 60 * 1000;
/// A list of message ids above this size counts towards its epoch only by its growth. Chosen: hundreds of
/// records with a shorter list fit into an epoch anyway.
const LONG_LIST_BYTES: usize = 4096;
