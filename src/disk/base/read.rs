//! Reads from the LMDB base, only in key groups that have been [checked](super::checks) for damage.

use std::ops::{Bound, ControlFlow};
use std::sync::atomic::Ordering;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::base::{EntryVisitor, group_in};
use fogfun_core::state::key::PREFIX_BYTES;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_store::audit::{CheckError, ChecksumMismatch, fails_checksum, seek_checked, unseal};

use super::guard::LmdbGuard;
use super::pages::KeyRange;
use super::{LmdbReader, SharedDatabase, base_error, check_error};

impl BaseRead for LmdbReader {
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError> {
        let _guard = LmdbGuard::enter();
        let shared = &self.shared;
        let group = group_in(key);
        value.clear();
        shared.trust(group)?;
        let transaction = shared.env.read_txn().map_err(base_error)?;
        let stored = shared.stored(&transaction, key);
        let stored = stored.map_err(|error| shared.checks.note(group, error.to_string()))?;
        let Some(stored) = stored else { return Ok(false) };
        let found = unseal(key, stored).map_err(|_| shared.checks.note(group, fails_checksum(key)))?;
        value.extend_from_slice(found);
        Ok(true)
    }

    fn seek(&self, from: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        // LMDB rejects an empty key. A single zero byte sorts before all other keys.
        let from = if from.is_empty() { &[0][..] } else { from };
        let note = |group, why| self.shared.checks.note(group, why);
        self.read(|transaction| {
            let mut entries =
                |visit: &mut EntryVisitor<'_>| self.shared.seek_stored(transaction, from, visit);
            seek_checked(self, &note, from, &mut entries, visit)
        })
    }

    fn check(&self, group: KeyGroup) -> Result<(), BaseError> {
        self.shared.trust(group)
    }

    fn is_damaged(&self, group: KeyGroup) -> bool {
        self.shared.checks.is_damaged(group)
    }

    fn peek(&self, from: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        let checks = &self.shared.checks;
        let group = group_in(from);
        checks.refuse_damaged(group)?;
        let [high, low, kind] = match from.first_chunk::<PREFIX_BYTES>() {
            Some(prefix) if checks.may_peek(group) => *prefix,
            _ => return self.seek(from, visit),
        };
        let mut whole = Ok(());
        let keys = KeyRange { from, until: Some(&[high, low, kind.saturating_add(1)]) };
        let walked = self.shared.walk_entries(keys, &mut |key, sealed| match unseal(key, sealed) {
            Ok(value) => visit(key, value),
            Err(_) => {
                whole = Err(CheckError::Entries(ChecksumMismatch::One(fails_checksum(key))));
                ControlFlow::Break(())
            }
        });
        walked.and(whole).map_err(|error| checks.note(group, error.to_string()))
    }

    fn read_surviving(&self, prefix: &[u8], visit: &mut EntryVisitor<'_>) {
        let keys = KeyRange { from: prefix, until: Some(&[prefix, &[u8::MAX]].concat()) };
        let _unreadable = self.shared.walk_readable(keys, &mut |key, sealed| {
            unseal(key, sealed).map_or(ControlFlow::Continue(()), |value| visit(key, value))
        });
    }
}

impl SharedDatabase {
    /// Looks up a key with LMDB. The value still ends with its checksum.
    pub(super) fn stored<'t>(
        &self,
        transaction: &'t heed::RoTxn<'_>,
        key: &[u8],
    ) -> heed::Result<Option<&'t [u8]>> {
        self.diverted(transaction, key)?.map_or_else(|| self.values.get(transaction, key), Ok)
    }

    /// Visits the entries from `from` on with LMDB, checksums included. `visit` must break before a key group
    /// that has not been checked, where damage could crash LMDB.
    pub(super) fn seek_stored(
        &self,
        transaction: &heed::RoTxn<'_>,
        from: &[u8],
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), CheckError> {
        let mut of_tree = |visit: &mut EntryVisitor<'_>| {
            let range = (Bound::Included(from), Bound::Unbounded);
            for entry in self.values.range(transaction, &range).map_err(check_error)? {
                let (key, sealed) = entry.map_err(check_error)?;
                // Stop at a damaged key group here too. A delete that was diverted to `meta` hides the key
                // from `visit`, which then cannot notice that the cursor has entered such a group.
                let is_hidden_damage =
                    || self.is_frozen.load(Ordering::SeqCst) && self.trust(group_in(key)).is_err();
                if visit(key, sealed).is_break() || is_hidden_damage() {
                    break;
                }
            }
            Ok(())
        };
        self.with_diverted(transaction, KeyRange { from, until: None }, &mut of_tree, visit)
    }
}
