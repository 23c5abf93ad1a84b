//! Data that prevents repeats: message ids, idempotency keys, and what a connector has already sent.
//!
//! A deduplication scope remembers a bounded number of ids, but there may be a scope per order or guest. So
//! each entry expires when it has been unused for [`REMEMBERED_MS`], and the [sweep](super::expiry) deletes
//! it. Until then, an expired entry still prevents repeats.

use embassy_time::Instant;
use fogfun_core::connector::RENEWAL_MS;
use fogfun_core::limits::REMEMBERED_MS;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{decode_remembered, encode_remembered};

use super::storage::Storage;

/// A stored entry that prevents repeats, such as a list of recent message ids, while it is read and updated.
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

    /// Adds an id if it is new, and then keeps the newest `count_max`. Returns whether the id is new.
    ///
    /// A repeat drops no id, because more repeats may follow than its `count_max` allows for.
    pub(super) fn insert(&mut self, id: &[u8], count_max: u16) -> bool {
        let hash = xxhash_rust::xxh3::xxh3_64(id).to_be_bytes();
        let is_new = self.data.chunks_exact(hash.len()).all(|seen| seen != hash);
        if is_new {
            self.data.extend_from_slice(&hash);
            self.data.drain(..self.data.len().saturating_sub(usize::from(count_max.max(1)) * hash.len()));
            self.expires_at_ms = None;
        }
        is_new
    }

    /// Replaces the data, and returns the old data.
    pub(super) fn replace(&mut self, data: &[u8]) -> Vec<u8> {
        self.expires_at_ms.take_if(|_| self.data != data);
        std::mem::replace(&mut self.data, data.to_vec())
    }

    pub(super) fn expires(&self) -> bool {
        self.expires_at_ms.is_some()
    }

    /// Returns the key and value to write for an entry that is used now; `None` if the stored entry is still
    /// current.
    pub(super) fn into_write(self, now: Instant) -> Option<(Vec<u8>, Vec<u8>)> {
        // Rounded up to a whole renewal period.
        let expiry_ms = (now.as_millis() / RENEWAL_MS + 1) * RENEWAL_MS + REMEMBERED_MS;
        let is_due = self.expires_at_ms.is_none_or(|stored_ms| stored_ms < expiry_ms);
        is_due.then(|| (self.key, encode_remembered(expiry_ms, &self.data)))
    }
}
