//! The dead letters, backlogs and connectors' remembered data written since the log was last folded into
//! LMDB.
//!
//! Reads look here first, then in the base. States, mailboxes and timers have their own structures in memory.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use fogfun_core::state::base::EntryVisitor;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;

use super::{REPLAYED, WORKING};

#[derive(Default, Debug)]
pub(crate) struct Overlay {
    /// Keys and values have no spare capacity, which the memory account would miss.
    entries: BTreeMap<Box<[u8]>, OverlayEntry>,
    /// Keys written in the working epoch.
    dirty: Vec<Vec<u8>>,
    memory_bytes: usize,
}

#[derive(Debug)]
struct OverlayEntry {
    value: Option<Box<[u8]>>,
    written: Epoch,
}

impl Overlay {
    /// Writes a key in the working epoch, or deletes it if `value` is `None`.
    pub(crate) fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        let was_dirty = self.insert(&key, OverlayEntry { value: value.map(Box::from), written: WORKING });
        if !was_dirty {
            self.dirty.push(key);
        }
    }

    /// Applies a replayed log record. A delete is remembered only if `hides` is set, which means that the
    /// LMDB base may still have the key.
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>, hides: bool) {
        if value.is_some() || hides {
            self.insert(key, OverlayEntry { value: value.map(Box::from), written: REPLAYED });
        } else if let Some(old) = self.entries.remove(key) {
            self.memory_bytes -= entry_bytes(key, &old);
        }
    }

    pub(crate) fn read<B: BaseRead>(&self, base: &B, key: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        let mut value = Vec::new();
        match self.entries.get(key) {
            Some(entry) => Ok(entry.value.as_deref().map(<[u8]>::to_vec)),
            None => Ok(base.get(key, &mut value)?.then_some(value)),
        }
    }

    /// The size of the value that the working epoch has written under a key, or 0.
    pub(crate) fn working_bytes(&self, key: &[u8]) -> usize {
        let written = self.entries.get(key).filter(|entry| entry.written == WORKING);
        written.and_then(|entry| entry.value.as_ref()).map_or(0, |value| value.len())
    }

    /// Whether the base's value of a key may be stale.
    pub(crate) fn shadows(&self, key: &[u8]) -> bool {
        self.entries.contains_key(key)
    }

    /// Visits, in order, the newest values of the keys that have `prefix` and are greater than `after`.
    pub(crate) fn scan<B: BaseRead>(
        &self,
        base: &B,
        prefix: &[u8],
        after: &[u8],
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), BaseError> {
        let from = if after < prefix { prefix } else { after };
        let newer = self
            .entries
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .map(|(key, entry)| (&key[..], entry.value.as_deref()));
        seek_with_newer(base, from, newer, &mut |key, value| {
            if !key.starts_with(prefix) {
                ControlFlow::Break(())
            } else if key <= after {
                ControlFlow::Continue(())
            } else {
                visit(key, value)
            }
        })
    }

    pub(crate) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        for bytes in self.dirty.drain(..) {
            let (Some(key), Some(entry)) = (Key::decode(&bytes), self.entries.get_mut(&bytes[..])) else {
                unreachable!("only keys of the layout are written here, and a dirty one is not evicted")
            };
            entry.written = epoch;
            match &entry.value {
                Some(value) => frame.put(&key, |out| out.extend_from_slice(value)),
                None => frame.delete(&key),
            }
        }
    }

    /// Drops the entries written up to `epoch`, which a fold has copied into the LMDB base.
    pub(crate) fn folded(&mut self, epoch: Epoch) {
        let memory_bytes = &mut self.memory_bytes;
        self.entries.retain(|key, entry| {
            let is_kept = entry.written > epoch;
            if !is_kept {
                *memory_bytes -= entry_bytes(key, entry);
            }
            is_kept
        });
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn assert_sum(&self) {
        debug_assert_eq!(
            self.memory_bytes,
            self.entries.iter().map(|(key, entry)| entry_bytes(key, entry)).sum::<usize>()
        );
    }

    /// Inserts an entry. Returns whether it replaced one that was written in the working epoch.
    fn insert(&mut self, key: &[u8], entry: OverlayEntry) -> bool {
        self.memory_bytes += entry_bytes(key, &entry);
        let Some(old) = self.entries.insert(key.into(), entry) else { return false };
        self.memory_bytes -= entry_bytes(key, &old);
        old.written == WORKING
    }
}

/// Visits keys and values in order, starting at `from`. Entries of `newer` shadow the base; `None` is a
/// delete.
pub(super) fn seek_with_newer<'a, B: BaseRead>(
    base: &B,
    from: &[u8],
    newer: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    visit: &mut EntryVisitor<'_>,
) -> Result<(), BaseError> {
    let mut newer = newer.peekable();
    let mut flow = ControlFlow::Continue(());
    base.seek(from, &mut |key, value| {
        let mut is_hidden = false;
        while let Some((newer_key, newer_value)) = newer.next_if(|(newer_key, _)| *newer_key <= key) {
            is_hidden = newer_key == key;
            flow = newer_value.map_or(flow, |value| visit(newer_key, value));
            flow?;
        }
        flow = if is_hidden { flow } else { visit(key, value) };
        flow
    })?;
    while flow.is_continue()
        && let Some((key, value)) = newer.next()
    {
        flow = value.map_or(flow, |value| visit(key, value));
    }
    Ok(())
}

fn entry_bytes(key: &[u8], entry: &OverlayEntry) -> usize {
    size_of::<(Box<[u8]>, OverlayEntry)>() + 2 * key.len() + entry.value.as_deref().map_or(0, <[u8]>::len)
}
