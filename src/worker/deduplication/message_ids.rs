//! Checks a record's message id against those that its scope has stored, and keeps a record whose id is
//! reused.
//!
//! A check only reads. Its changes are stored once the record is routed or kept, in the same epoch, so a
//! record that is refused leaves no trace among the ids.
//!
//! A reused id is either a repeat with another time or signal strength, or a new record. The worker cannot
//! tell which, so the record never counts by itself, and is never dropped. It becomes a dead letter, which is
//! quiet until [many come in a row](RecentIds::is_next_reuse_alarming).

use embassy_time::Instant;
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::admin::failure::Failure;
use fogfun_core::connector::id::{ArchiveChange, DeduplicationKey, IdMatch, RecentIds, RecordHashes};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{DeadLetter, Envelope};
use fogfun_core::value::Address;

use super::archive::{self, BlockWrite, BurstArchive};
use crate::storage::Storage;
use crate::{InvocationMonitor, Worker};

/// How a record compares with those of its scope, and what remembering it would write.
#[must_use]
pub(crate) struct MessageIdCheck {
    found: IdMatch,
    list_key: Vec<u8>,
    list: RecentIds,
    is_list_changed: bool,
    block_writes: Vec<BlockWrite>,
}

impl MessageIdCheck {
    /// `owner` is the id under which the scope is stored.
    pub(crate) fn new(
        now: Instant,
        owner: &str,
        key: &DeduplicationKey,
        storage: &Storage<impl BaseRead>,
    ) -> Result<Self, BaseError> {
        let list_key = Key::Seen { id: owner, scope: &key.scope }.to_vec();
        let mut list = RecentIds::decode(&storage.read(&list_key)?.unwrap_or_default());
        let archive = BurstArchive { list_key: &list_key, batches: list.archived_batches() };

        let record = RecordHashes::new(key);
        let mut found = list.search(record);
        if found != IdMatch::Repeat {
            found = found.max(archive.search(record, storage)?);
        }

        let now_ms = now.as_millis();
        if list.is_newest(record) {
            let is_list_changed = list.renew(now_ms);
            return Ok(Self { found, list_key, list, is_list_changed, block_writes: Vec::new() });
        }

        let block_writes = match list.insert(now_ms, record, found, key.remembered) {
            ArchiveChange::None => Vec::new(),
            ArchiveChange::Add(batch) => archive.add(batch, list.expires_at_ms(), storage)?,
            ArchiveChange::Delete => archive.delete(),
        };
        Ok(Self { found, list_key, list, is_list_changed: true, block_writes })
    }

    pub(crate) fn found(&self) -> IdMatch {
        self.found
    }

    /// Whether the dead letter of a record with a reused id is quiet.
    pub(crate) fn is_reuse_quiet(&self) -> bool {
        !self.list.is_next_reuse_alarming()
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(crate) fn remember_message_id(&mut self, now: Instant, check: MessageIdCheck) {
        for (key, value) in check.block_writes {
            self.write_remembered(now, key, value);
        }
        if check.is_list_changed {
            self.write_remembered(now, check.list_key, Some(check.list.encode()));
        }
    }

    /// Makes a dead letter of a record whose message id is reused, and remembers its payload.
    pub(crate) fn keep_reused(
        &mut self,
        now: Instant,
        ingress: &Address,
        letter: Envelope,
        reason: String,
        mut check: MessageIdCheck,
    ) {
        let kind = if check.is_reuse_quiet() { DeadLetterKind::ReusedQuiet } else { DeadLetterKind::Reused };
        let reason = Failure::new(reason);
        let dead =
            DeadLetter { letter, reason, kind: kind.as_str().into(), attempts: 1, at_ms: now.as_millis() };
        let Self { dead_letters, storage, epochs, outputs, .. } = self;
        let number = dead_letters.add(ingress, &dead, storage, epochs, outputs);

        for earlier in check.list.count_reuse(number) {
            dead_letters.change_kind(ingress, earlier, kind, storage, epochs, outputs);
        }
        self.release_displaced(now);
        self.remember_message_id(now, check);
    }
}

/// Whether this is the key of an archive's block that its list still needs. A block does not expire before
/// its list, because it may have some of the scope's last ids.
pub(super) fn is_needed_block(key: &Key<'_>, storage: &Storage<impl BaseRead>) -> Result<bool, BaseError> {
    let Some(list_key) = archive::list_of(key) else { return Ok(false) };
    let list_key = list_key.to_vec();
    let list = RecentIds::decode(&storage.read(&list_key)?.unwrap_or_default());
    Ok(BurstArchive { list_key: &list_key, batches: list.archived_batches() }.has_block(&key.to_vec()))
}
