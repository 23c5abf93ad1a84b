//! Changes that a log compaction (a fold) writes to LMDB's `meta` database because `values` is damaged.
//!
//! If LMDB changes a damaged tree, it may crash the process or overwrite good pages, and a delete also
//! changes neighbouring pages. So once any damage is known, the tree is *frozen* until the base is repaired.
//! Folds write to the database `meta` instead, under the same keys, and readers look there first. The sums
//! cover both databases together.
//!
//! A diverted put is stored as in `values`. A diverted delete is the inverted checksum of an empty value.

use std::ops::{Bound, ControlFlow};
use std::sync::atomic::Ordering;

use fogfun_core::state::base::{EntryVisitor, group_in};
use fogfun_store::audit::{CheckError, GroupChecksums, seal};
use heed::{RoTxn, RwTxn};

use super::pages::KeyRange;
use super::{POSITION_KEY, SharedDatabase, check_error};

impl SharedDatabase {
    /// Records and returns whether `meta` holds changes that were diverted there from a damaged `values`
    /// tree. If it holds none, readers skip the lookup in `meta`.
    pub(super) fn note_diverted(&self, transaction: &RoTxn<'_>) -> heed::Result<bool> {
        let is_any = self.meta.first(transaction)?.is_some_and(|(key, _)| key < POSITION_KEY);
        self.is_frozen.store(is_any, Ordering::SeqCst);
        Ok(is_any)
    }

    /// Stores a put (a value with its checksum) or a delete in `meta` instead of the damaged `values` tree,
    /// and updates the key group's sum.
    pub(super) fn divert(
        &self,
        transaction: &mut RwTxn<'_>,
        audit: &mut GroupChecksums,
        key: &[u8],
        new: Option<&[u8]>,
    ) -> heed::Result<()> {
        let is_damaged = self.checks.is_damaged(group_in(key));
        let in_tree = if is_damaged { None } else { self.values.get(transaction, key)? };
        let may_be_in_tree = is_damaged || in_tree.is_some();
        match self.diverted(transaction, key)? {
            Some(old) => audit.change(key, old, new),
            None if is_damaged => audit.change(key, self.readable(key).as_deref(), new),
            None => audit.change(key, in_tree, new),
        }
        if new.is_none() && !may_be_in_tree {
            return self.meta.delete(transaction, key).map(drop);
        }
        self.is_frozen.store(true, Ordering::SeqCst);
        self.meta.put(transaction, key, new.unwrap_or(&deleted(key)))
    }

    /// Reads a key's value and checksum from a damaged key group, so that the group's sum can be updated. If
    /// the read fails, the sum simply stays wrong.
    fn readable(&self, key: &[u8]) -> Option<Vec<u8>> {
        let until = [key, &[0]].concat();
        let mut found = None;
        let _unreadable = self.walk_entries(KeyRange { from: key, until: Some(&until) }, &mut |_, sealed| {
            found = Some(sealed.to_vec());
            ControlFlow::Break(())
        });
        found
    }

    /// Looks up a change of `key` that is stored in `meta` because `values` is damaged. `Some(Some(_))` is a
    /// value with its checksum, `Some(None)` a delete.
    pub(super) fn diverted<'t>(
        &self,
        transaction: &'t RoTxn<'_>,
        key: &[u8],
    ) -> heed::Result<Option<Option<&'t [u8]>>> {
        if !self.is_frozen.load(Ordering::SeqCst) {
            return Ok(None);
        }
        Ok(self.meta.get(transaction, key)?.map(|stored| change(key, stored)))
    }

    /// Visits the entries that `of_tree` yields from the `values` tree, merged with the newer puts and
    /// deletes in `keys` that were diverted to `meta`.
    pub(super) fn with_diverted(
        &self,
        transaction: &RoTxn<'_>,
        keys: KeyRange<'_>,
        of_tree: &mut dyn FnMut(&mut EntryVisitor<'_>) -> Result<(), CheckError>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), CheckError> {
        if !self.is_frozen.load(Ordering::SeqCst) {
            return of_tree(visit);
        }

        let range = (Bound::Included(keys.from), Bound::Excluded(keys.until.unwrap_or(POSITION_KEY)));
        let mut diverted = self.meta.range(transaction, &range).map_err(check_error)?.peekable();
        let mut flow = ControlFlow::Continue(());
        of_tree(&mut |key, sealed| {
            let mut is_replaced = false;
            while let Some(Ok((newer, stored))) =
                diverted.next_if(|next| next.as_ref().is_ok_and(|(newer, _)| *newer <= key))
            {
                is_replaced = newer == key;
                flow = change(newer, stored).map_or(flow, |sealed| visit(newer, sealed));
                flow?;
            }

            // Stop if the next diverted change cannot be read. The loop after this closure returns the error.
            if diverted.peek().is_some_and(Result::is_err) {
                return ControlFlow::Break(());
            }
            if !is_replaced {
                flow = visit(key, sealed);
            }
            flow
        })?;

        // Visit the diverted changes that come after the tree's last key.
        while flow.is_continue()
            && let Some(next) = diverted.next()
        {
            let (key, stored) = next.map_err(check_error)?;
            flow = change(key, stored).map_or(flow, |sealed| visit(key, sealed));
        }
        Ok(())
    }
}

/// Decodes a change that was diverted to `meta`: a value with its checksum, or `None` for a delete.
fn change<'s>(key: &[u8], stored: &'s [u8]) -> Option<&'s [u8]> {
    (stored.len() != size_of::<u32>() || stored != deleted(key)).then_some(stored)
}

fn deleted(key: &[u8]) -> Vec<u8> {
    let mut sealed = Vec::new();
    seal(key, &mut sealed);
    sealed.iter().map(|byte| !byte).collect()
}
