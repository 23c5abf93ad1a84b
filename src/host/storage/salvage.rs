//! Reads a base that LMDB cannot be trusted with, and copies what is left of it into a new one.
//!
//! `pages` reads the file, `tree` walks its commits, and `plan` proves which pages are the committed
//! ones. This file copies the entries, and says what is lost.
//!
//! - A key group that is not listed has exactly its committed entries, once the log is replayed.
//! - A listed group keeps its readable entries. They are *doubtful*: any of them may be outdated.
//! - A page that is known to be outdated supplies only the names of lost ids. A page of unknown age supplies
//!   state, but never a message, which may have been handled long ago.
//!
//! The damaged file is only read. The caller locks the data directory, and swaps the files.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use self::pages::{Entries, Pages};
use self::plan::Plan;
use self::tree::{Keys, Leaf};
use crate::limits::{FOLD_TRANSACTION_BYTES, KEY_GROUPS};
use crate::state::frame::encode_record;
use crate::state::key::{Key, describe, group_number};
use crate::store::audit::unseal;
use crate::store::part::Part;
use crate::store::reach::Reach;
use crate::store::{Base, BaseError, Disk, Mark, OpenError};

mod pages;
mod plan;
mod tree;

/// A damaged base, and the plan for its repair.
pub struct Salvage {
    pages: Pages,
    plan: Plan,
}

#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Log(#[from] OpenError),
    #[error(transparent)]
    Base(#[from] BaseError),
    #[error("the storage returns other bytes at each read: copy the data directory to another disk first")]
    Unsteady,
    #[error(
        "a fogfun with another word size (32 or 64 bits) wrote the base: make a snapshot with that one, and \
         restore it with this one"
    )]
    OtherWordSize,
}

impl Salvage {
    /// Reads the whole file. Returns `None` if the base is sound.
    pub fn survey<D: Disk>(file: &Path, log: &mut Reach<'_, D>) -> Result<Option<Self>, SalvageError> {
        let pages = Pages::open(file)?;
        if pages.is_of_other_word_size() {
            return Err(SalvageError::OtherWordSize);
        }
        Ok(Plan::make(&pages, log)?.map(|plan| Self { pages, plan }))
    }

    /// The mark of the new base.
    pub fn mark(&self) -> &Mark {
        &self.plan.mark
    }

    /// The key groups that are not proven to be whole.
    pub fn doubtful_groups(&self) -> impl Iterator<Item = u16> {
        (0..KEY_GROUPS).filter(|group| !self.plan.is_proven(*group))
    }

    /// Describes the loss: a line for each doubtful key group. Empty if the repair loses nothing.
    pub fn losses(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.plan.has_record {
            lines.push(ALL_DOUBTFUL.to_owned());
        }
        for group in self.doubtful_groups() {
            let holes = self.plan.holes(group).map(|keys| describe_hole(keys, group));
            let broken = self.plan.broken(group).map(|key| format!("{} is lost", describe(key)));
            let mut lost: Vec<String> = holes.chain(broken).collect();
            if lost.is_empty() && self.plan.has_record {
                lost.push("entries are missing, or older than what was committed".to_owned());
            }
            lines.extend((!lost.is_empty()).then(|| format!("key group {group}: {}", lost.join("; "))));
        }
        lines
    }

    /// Copies the entries into an empty base, without a mark. Writes a line to `ids` for each address of a
    /// doubtful group that any page names.
    pub fn copy(&self, base: &mut impl Base, ids: &mut impl Write) -> Result<(), SalvageError> {
        let mut part = Part { records: Vec::new(), next_key: Vec::new() };
        let mut put = |entries: &Entries| {
            for (key, sealed) in entries {
                encode_record(&mut part.records, key, Some(unseal(key, sealed)?));
            }
            if FOLD_TRANSACTION_BYTES <= part.records.len() {
                part.put(base, None)?;
                part.records.clear();
            }
            Ok(())
        };
        for group in 0..KEY_GROUPS {
            if self.plan.is_proven(group) {
                self.plan.leaves(group).try_for_each(|leaf| put(&self.entries(leaf, group)?))?;
            } else {
                self.copy_doubtful(group, &mut put, ids)?;
            }
        }
        Ok(part.put(base, None)?)
    }

    fn copy_doubtful(
        &self,
        group: u16,
        put: &mut dyn FnMut(&Entries) -> Result<(), SalvageError>,
        ids: &mut impl Write,
    ) -> Result<(), SalvageError> {
        let mut named: BTreeSet<String> = self.plan.broken(group).filter_map(address).collect();
        let mut kept = BTreeSet::new();
        let mut keep = |entries: &Entries| {
            kept.extend(entries.keys().filter_map(|key| address(key)));
            put(entries)
        };
        for (leaf, is_outdated) in self.plan.other_leaves(group) {
            let mut entries = self.entries(leaf, group)?;
            entries.retain(|key, _| matches!(Key::decode(key), Some(Key::State { .. })));
            named.extend(entries.keys().filter_map(|key| address(key)));
            entries.retain(|key, _| !is_outdated && self.plan.holes(group).any(|keys| keys.contains(key)));
            keep(&entries)?;
        }
        self.plan.leaves(group).try_for_each(|leaf| keep(&self.entries(leaf, group)?))?;
        for address in named.difference(&kept) {
            writeln!(ids, "lost      {address}  (key group {group})")?;
        }
        Ok(kept.iter().try_for_each(|address| writeln!(ids, "doubtful  {address}  (key group {group})"))?)
    }

    fn entries(&self, leaf: &Leaf, group: u16) -> Result<Entries, SalvageError> {
        leaf.entries(&self.pages, group, self.plan.hidden()).ok_or(SalvageError::Unsteady)
    }
}

fn describe_hole(keys: &Keys, group: u16) -> String {
    let bound = |key: &[u8]| (2 < key.len() && group_number(key) == group).then(|| describe(key));
    match (bound(&keys.from), bound(&keys.to)) {
        (None, None) => "any of its entries may be lost".to_owned(),
        (Some(from), None) => format!("entries are lost from {from} on"),
        (None, Some(to)) => format!("entries are lost before {to}"),
        (Some(from), Some(to)) => format!("entries are lost from {from} on, and before {to}"),
    }
}

/// The address or session to which an entry belongs. A key with a damaged id names none.
fn address(key: &[u8]) -> Option<String> {
    Key::decode(key)?.owner()
}

const ALL_DOUBTFUL: &str = "all key groups are doubtful: the base's sums are lost, or the base is older than the \
    log's beginning, so any entry may be missing or outdated";

#[cfg(test)]
mod tests;
