//! How a worker reads the base, the LMDB database of compacted state. Only the store writes it.

use std::ops::ControlFlow;

use crate::limits::KEY_GROUPS;
use crate::value::key_group::KeyGroup;

/// A worker's read access to the LMDB base: committed state, without the changes that are still in the log.
///
/// From the worker's point of view, the results change only when the node notifies it that the log was
/// compacted into the base. A read returns what was committed or fails: it first [checks](Self::check) the
/// checksum of each key group that it reads from, and a group with any damage fails every read with
/// [`BaseError::GroupDamaged`].
pub trait BaseRead {
    /// Clears `value`, copies the value of `key` into it, and returns whether the key exists.
    fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, BaseError>;

    /// Visits entries in order, from the first key not below `from`, until `visit` breaks or there are no
    /// more entries.
    ///
    /// If the seek reaches a later key group that is damaged, `visit` gets the group's number as a key, with
    /// an empty value. The seek fails only if `visit` then continues.
    fn seek(
        &self,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), BaseError>;

    /// Visits all entries whose keys have this prefix.
    fn visit_prefix(&self, prefix: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), BaseError> {
        self.seek(prefix, &mut |key, value| {
            if !key.starts_with(prefix) {
                return ControlFlow::Break(());
            }
            visit(key, value);
            ControlFlow::Continue(())
        })
    }

    /// Verifies a key group against its checksum, unless that was done recently. This reads the whole group.
    fn check(&self, _group: KeyGroup) -> Result<(), BaseError> {
        Ok(())
    }

    /// Whether any check or read has found damage in the group. Reads nothing.
    fn is_damaged(&self, _group: KeyGroup) -> bool {
        false
    }

    /// Like [`seek`](Self::seek), but may skip the key group's checksum check, and may stop after the keys
    /// with the group and kind of `from`. So entries may be missing or old: the caller must not act on them
    /// before the group has passed that check.
    fn peek(&self, from: &[u8], visit: &mut EntryVisitor<'_>) -> Result<(), BaseError> {
        self.seek(from, visit)
    }

    /// Visits the entries with this prefix that can still be read in a damaged key group. They may be
    /// incomplete or old, so they serve only to count.
    fn read_surviving(&self, _prefix: &[u8], _visit: &mut EntryVisitor<'_>) {}
}

/// Takes a key and its value.
pub type EntryVisitor<'v> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'v;

/// An operation on the LMDB base failed because of the storage, and changed nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BaseError {
    #[error("the node's database is damaged: the value of key {key} fails its checksum")]
    Damaged { key: String },
    /// The key group is damaged. Nothing can be read from it until the LMDB base is repaired.
    #[error("the node's database is damaged: key group {group}: {why}")]
    GroupDamaged { group: u16, why: String },
    /// LMDB's memory map or the disk is full. A transaction that only deletes may still fit.
    #[error("the node's database is full: {text}")]
    Full { text: String, is_disk_full: bool },
    #[error("the node's database failed: {0}")]
    Failed(String),
    /// The stored data is intact, but conflicts with the application's configuration, so the node cannot
    /// start.
    #[error("{0}")]
    Conflict(String),
}

/// Returns the key group in a key's first two bytes. A number that is too high counts as the last group, so
/// that every key belongs to a group.
pub fn group_in(key: &[u8]) -> KeyGroup {
    let number = u16::from_be_bytes([0, 1].map(|at| key.get(at).copied().unwrap_or(0)));
    let Some(group) = KeyGroup::from_number(number.min(KEY_GROUPS - 1)) else {
        unreachable!("it is clamped")
    };
    group
}

/// The smallest key that [`group_in`] assigns to a group, and the smallest key of the next group.
pub fn bounds_of(group: KeyGroup) -> (Vec<u8>, Option<Vec<u8>>) {
    let least = |number: u16| if number == 0 { vec![0] } else { number.to_be_bytes().to_vec() };
    (least(group.number()), KeyGroup::from_number(group.number() + 1).map(|next| least(next.number())))
}
