//! A table or buffer state of any size. Its entries stay in the LMDB base, and are read and written one by
//! one.
//!
//! Memory holds the changes that the base may lack, which shadow it, and a copy of a small table that a
//! function has read whole. Only a whole read and a clear need memory for every entry. They fail if the table
//! is too large, which affects no other address.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::{StateValue, decode_state};
use fogfun_core::value::payload::Payload;

use super::WORKING;
use super::damage::damaged;

pub(super) type Entries = BTreeMap<Payload, StateValue>;

#[derive(Default, Debug)]
pub(super) struct CachedTable {
    /// The common prefix of the entries' keys.
    prefix: Vec<u8>,
    changes: BTreeMap<Payload, ChangedEntry>,
    changes_bytes: usize,
    /// The subkeys that the working epoch has changed.
    dirty: Vec<Payload>,
    copy: Option<TableCopy>,
    /// The entry that [`get`](Self::get) last read from the base.
    read: Option<StateValue>,
    /// The cached result of [`last`](Self::last).
    last: Option<Payload>,
}

#[derive(Debug)]
struct ChangedEntry {
    /// `None` is a delete.
    value: Option<Box<StateValue>>,
    written: Epoch,
}

/// All unexpired entries of a table. The copy is dropped when it outgrows `bytes_max`.
#[derive(Debug)]
struct TableCopy {
    entries: Entries,
    bytes: usize,
    bytes_max: usize,
}

impl CachedTable {
    pub(super) fn new(prefix: Vec<u8>) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Returns an entry, which may have expired.
    pub(super) fn get(
        &mut self,
        base: &dyn BaseRead,
        subkey: &[u8],
        scratch: &mut Vec<u8>,
    ) -> Result<Option<&StateValue>, BaseError> {
        if let Some(copy) = &self.copy {
            return Ok(copy.entries.get(subkey));
        }
        if let Some(changed) = self.changes.get(subkey) {
            return Ok(changed.value.as_deref());
        }
        self.read = if is_storable(subkey) {
            read_state(base, &[&self.prefix, subkey].concat(), scratch)?
        } else {
            None
        };
        Ok(self.read.as_ref())
    }

    /// Puts or deletes an entry.
    pub(super) fn set(&mut self, subkey: Payload, value: Option<StateValue>, written: Epoch) {
        if !is_storable(&subkey) {
            return;
        }
        if let Some(copy) = &mut self.copy {
            copy.set(&subkey, value.as_ref());
        }
        self.copy.take_if(|copy| copy.bytes > copy.bytes_max);
        if value.is_some() && self.last.as_ref().is_some_and(|last| *last < subkey) {
            self.last = Some(subkey.clone());
        }
        self.changes_bytes += entry_bytes(&subkey, value.as_ref());
        let old = self.changes.insert(subkey.clone(), ChangedEntry { value: value.map(Box::new), written });
        self.changes_bytes -= old.as_ref().map_or(0, |old| entry_bytes(&subkey, old.value.as_deref()));
        if written == WORKING && old.is_none_or(|old| old.written != WORKING) {
            self.dirty.push(subkey);
        }
    }

    /// Returns all unexpired entries, or `None` if they take more than `account_bytes`.
    pub(super) fn entries(
        &mut self,
        base: &dyn BaseRead,
        now_ms: u64,
        account_bytes: usize,
    ) -> Result<Option<Entries>, BaseError> {
        let expired = self.in_memory().filter(|(_, value)| value.is_expired(now_ms));
        for subkey in expired.map(|(subkey, _)| subkey.clone()).collect::<Vec<_>>() {
            self.set(subkey, None, WORKING);
        }
        if let Some(copy) = &self.copy {
            return Ok(Some(copy.entries.clone()));
        }
        let mut whole = TableCopy::new(account_bytes);
        let mut damage = Ok(());
        self.in_memory().for_each(|(subkey, value)| whole.set(subkey, Some(value)));
        self.scan_unchanged(base, &mut |subkey, value| {
            match decode_state(value) {
                Some(value) if value.is_expired(now_ms) => {}
                Some(value) => whole.set(&subkey.into(), Some(&value)),
                None => damage = Err(damaged(&[&self.prefix, subkey].concat())),
            }
            damage.is_ok() && whole.bytes <= account_bytes
        })?;
        damage?;
        if whole.bytes <= whole.bytes_max {
            return Ok(Some(self.copy.insert(whole).entries.clone()));
        }
        Ok((whole.bytes <= account_bytes).then_some(whole.entries))
    }

    /// Whether the table has an unexpired entry. It reads only up to the first one. A damaged entry counts,
    /// so that the call which reads it reports the damage.
    pub(super) fn has_entries(&self, base: &dyn BaseRead, now_ms: u64) -> Result<bool, BaseError> {
        let mut is_found = self.in_memory().any(|(_, value)| !value.is_expired(now_ms));
        if !is_found && self.copy.is_none() {
            self.scan_unchanged(base, &mut |_, value| {
                is_found = decode_state(value).is_none_or(|value| !value.is_expired(now_ms));
                !is_found
            })?;
        }
        Ok(is_found)
    }

    /// Whether the part of the table that is in memory, deletes included, takes more than `bytes_max`.
    pub(super) fn is_known_to_exceed(&self, bytes_max: usize) -> bool {
        self.copy.as_ref().map_or(self.changes_bytes, |copy| copy.bytes) > bytes_max
    }

    /// Lists the entries that a clear must delete, until the deletes exceed `bytes_max`. Returns their
    /// subkeys and the bytes of the deletes.
    pub(super) fn subkeys(
        &self,
        base: &dyn BaseRead,
        bytes_max: usize,
    ) -> Result<(Vec<Payload>, usize), BaseError> {
        let mut subkeys = Vec::new();
        let mut bytes = 0;
        let mut add = |subkey: &[u8]| {
            subkeys.push(subkey.into());
            // The log frame carries the whole key of each delete.
            bytes += entry_bytes(subkey, None).max(self.prefix.len() + subkey.len());
            bytes <= bytes_max
        };
        if self.in_memory().all(|(subkey, _)| add(subkey)) && self.copy.is_none() {
            self.scan_unchanged(base, &mut |subkey, _| add(subkey))?;
        }
        Ok((subkeys, bytes))
    }

    /// Deletes all entries. The caller has already deleted those that only the base holds.
    pub(super) fn clear(&mut self, account_bytes: usize) {
        for subkey in self.in_memory().map(|(subkey, _)| subkey.clone()).collect::<Vec<_>>() {
            self.set(subkey, None, WORKING);
        }
        self.copy = Some(TableCopy::new(account_bytes));
        self.last = None;
    }

    /// Returns an upper bound of the subkeys of a buffer's unexpired elements. `None` means that the buffer
    /// is empty.
    pub(super) fn last(&mut self, base: &dyn BaseRead) -> Result<Option<Payload>, BaseError> {
        if self.last.is_none() {
            let stored = if self.copy.is_some() { None } else { self.last_stored(base)? };
            let in_memory = self.in_memory().next_back().map(|(subkey, _)| subkey.clone());
            self.last = stored.max(in_memory);
        }
        Ok(self.last.clone())
    }

    /// Finds the base's last element by exponential search, because the base only seeks forward.
    fn last_stored(&self, base: &dyn BaseRead) -> Result<Option<Payload>, BaseError> {
        let mut last = None;
        let mut low = 0;
        let mut high = u64::MAX;
        let mut step = 0_u64;
        while low < high {
            let probe = low + step.min((high - low) / 2);
            let mut found = None;
            base.seek(&[&self.prefix[..], &probe.to_be_bytes()].concat(), &mut |key, _| {
                found = key.strip_prefix(&self.prefix[..]).map(Payload::from);
                ControlFlow::Break(())
            })?;
            match found.as_deref().map(<[u8; 8]>::try_from) {
                None => high = probe,
                Some(Ok(number)) => {
                    last = found;
                    low = u64::from_be_bytes(number).saturating_add(1);
                }
                // A subkey that is not a number means that this state is not a buffer, which the caller
                // reports.
                Some(Err(_)) => return Ok(found),
            }
            step = step.saturating_mul(2) | 1;
        }
        Ok(last)
    }

    /// Passes the working epoch's changes to `write`.
    pub(super) fn cut(&mut self, epoch: Epoch, mut write: impl FnMut(&[u8], Option<&StateValue>)) {
        for subkey in std::mem::take(&mut self.dirty) {
            let Some(changed) = self.changes.get_mut(&subkey) else {
                unreachable!("a dirty entry is not shed")
            };
            changed.written = epoch;
            write(&subkey, changed.value.as_deref());
        }
    }

    /// Evicts the cached entries, which can be read from the LMDB base again.
    pub(super) fn shed(&mut self, folded: Epoch) {
        self.copy = None;
        self.read = None;
        self.changes.retain(|_, changed| changed.written > folded);
        self.changes_bytes = self.count_changes_bytes();
    }

    /// Whether the base may lack the newest value of an entry.
    pub(super) fn is_newer(&self, subkey: &[u8], folded: Epoch) -> bool {
        self.changes.get(subkey).is_some_and(|changed| changed.written > folded)
    }

    pub(super) fn is_folded(&self, folded: Epoch) -> bool {
        self.changes.values().all(|changed| changed.written <= folded)
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// The entries that shadow the base; `None` is a delete.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&[u8], Option<&StateValue>)> {
        self.changes.iter().map(|(subkey, changed)| (&**subkey, changed.value.as_deref()))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let read = self.read.as_ref().map_or(0, StateValue::heap_bytes);
        let copy = self.copy.as_ref().map_or(0, |copy| copy.bytes);
        size_of::<Self>() + self.prefix.len() + self.changes_bytes + read + copy
    }

    pub(super) fn assert_sum(&self) {
        debug_assert_eq!(self.changes_bytes, self.count_changes_bytes());
        debug_assert!(self.copy.as_ref().is_none_or(|copy| {
            copy.bytes
                == copy.entries.iter().map(|(subkey, value)| entry_bytes(subkey, Some(value))).sum::<usize>()
        }));
    }

    fn count_changes_bytes(&self) -> usize {
        self.changes().map(|(subkey, value)| entry_bytes(subkey, value)).sum()
    }

    /// The entries that are known without the base, in order: all of them if there is a copy.
    fn in_memory(&self) -> Box<dyn DoubleEndedIterator<Item = (&Payload, &StateValue)> + '_> {
        match &self.copy {
            Some(copy) => Box::new(copy.entries.iter()),
            None => Box::new(
                self.changes.iter().filter_map(|(subkey, changed)| Some((subkey, changed.value.as_deref()?))),
            ),
        }
    }

    /// Visits the subkey and value of each stored entry that no change shadows, while `visit` returns true.
    fn scan_unchanged(
        &self,
        base: &dyn BaseRead,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), BaseError> {
        base.seek(&self.prefix, &mut |key, value| match key.strip_prefix(&self.prefix[..]) {
            Some(subkey) if self.changes.contains_key(subkey) || visit(subkey, value) => {
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Break(()),
        })
    }
}

impl TableCopy {
    fn new(account_bytes: usize) -> Self {
        Self { entries: Entries::new(), bytes: 0, bytes_max: account_bytes / 100 * COPY_PERCENT }
    }

    fn set(&mut self, subkey: &Payload, value: Option<&StateValue>) {
        self.bytes += value.map_or(0, |value| entry_bytes(subkey, Some(value)));
        let old = match value {
            Some(value) => self.entries.insert(subkey.clone(), value.clone()),
            None => self.entries.remove(subkey),
        };
        self.bytes -= old.map_or(0, |old| entry_bytes(subkey, Some(&old)));
    }
}

pub(super) fn read_state(
    base: &dyn BaseRead,
    key: &[u8],
    scratch: &mut Vec<u8>,
) -> Result<Option<StateValue>, BaseError> {
    base.get(key, scratch)?.then(|| decode_state(scratch).ok_or_else(|| damaged(key))).transpose()
}

/// Whether a subkey is short enough to be stored. A function may get or remove a longer one, which must not
/// reach the base.
fn is_storable(subkey: &[u8]) -> bool {
    subkey.len() <= fogfun_core::limits::TABLE_KEY_BYTES_MAX
}

/// Approximate bytes of memory of an entry, or of its delete.
fn entry_bytes(subkey: &[u8], value: Option<&StateValue>) -> usize {
    let of_value = value.map_or(0, |value| size_of::<StateValue>() + value.heap_bytes());
    ENTRY_BYTES + size_of::<Payload>() + subkey.len() + of_value
}

/// Approximate overhead of a map entry beyond its key and value, in bytes.
const ENTRY_BYTES: usize = 32;
/// The largest table that stays cached in full, in percent of the worker's memory limit. Chosen to fit the
/// memory that is kept in reserve.
const COPY_PERCENT: usize = 8;
