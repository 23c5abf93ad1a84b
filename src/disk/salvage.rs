//! Reads a base that is too damaged for LMDB, and copies its readable entries into a new base.
//!
//! `pages` reads the file, `tree` walks its commits, and `plan` proves which pages are the committed
//! ones. This file copies the entries, and says what is lost.
//!
//! - A key group that is not reported as damaged has exactly its committed entries, once the log is replayed.
//! - A reported group keeps its readable entries. They are *doubtful*: any of them may be outdated.
//! - A page that is known to be outdated supplies only the names of lost ids. A page of unknown age supplies
//!   state, but never a message, which may have been handled long ago.
//!
//! The damaged file is only read. The caller locks the data directory, and swaps the files.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use fogfun_core::limits::{FOLD_TRANSACTION_BYTES, KEY_GROUPS};
use fogfun_core::state::base::BaseError;
use fogfun_core::state::frame::encode_record;
use fogfun_core::state::key::{Key, describe, group_number};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_store::audit::{KnownDamage, SUM_DIFFERS, unseal};
use fogfun_store::coverage::LogCoverageReader;
use fogfun_store::part::BaseChunk;
use fogfun_store::{BaseWriter, LogDirectory, LogPosition, OpenError};

use self::pages::{Entries, PageReader};
use self::plan::SalvagePlan;
use self::tree::{KeyRange, LeafSummary};

mod pages;
mod plan;
mod tree;

/// A damaged base, and the plan for its repair.
pub struct Salvage {
    pages: PageReader,
    plan: SalvagePlan,
    /// The broker sessions that appear in the log, with their key groups. They are reported as possibly
    /// outdated if their group is damaged, even if the database has lost all their keys.
    sessions: BTreeSet<(u16, String)>,
}

#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Log(#[from] OpenError),
    #[error(transparent)]
    Base(#[from] BaseError),
    #[error("the storage returns different data on each read: copy the data directory to another disk first")]
    Unsteady,
    #[error(
        "a fogfun with another word size (32 or 64 bits) wrote the database: create a snapshot with that \
         fogfun, and restore it with this fogfun"
    )]
    OtherWordSize,
}

impl Salvage {
    /// Reads the whole LMDB file and plans its repair. Returns `None` if it is undamaged.
    pub fn survey<D: LogDirectory>(
        file: &Path,
        log: &mut LogCoverageReader<'_, D>,
    ) -> Result<Option<Self>, SalvageError> {
        let pages = PageReader::open(file)?;
        if pages.is_of_other_word_size() {
            return Err(SalvageError::OtherWordSize);
        }
        let Some(plan) = SalvagePlan::make(&pages, log)? else { return Ok(None) };
        let mut sessions = BTreeSet::new();
        log.keys(&mut |key| sessions.extend(session(key).map(|name| (group_number(key), name))))?;
        Ok(Some(Self { pages, plan, sessions }))
    }

    /// The log position up to which the repaired database will be complete.
    pub fn position(&self) -> &LogPosition {
        &self.plan.position
    }

    /// The key groups that are not proven to be intact.
    pub fn doubtful_groups(&self) -> impl Iterator<Item = KeyGroup> {
        KeyGroup::all().filter(|group| !self.plan.is_proven(group.number()))
    }

    /// Describes the loss: a line for each cause, with its key groups. Empty if the repair loses nothing.
    pub fn losses(&self) -> Vec<String> {
        let mut damage = KnownDamage::default();
        for group in self.doubtful_groups() {
            match self.loss_of(group.number()) {
                // Skip this key group's line: `ALL_DOUBTFUL` already says that any entry of any group may be
                // lost.
                loss if !self.plan.has_record && [ANY_LOST, SUM_DIFFERS].contains(&&loss[..]) => {}
                loss => _ = damage.note(group, loss),
            }
        }
        (!self.plan.has_record).then(|| ALL_DOUBTFUL.to_owned()).into_iter().chain(damage.lines()).collect()
    }

    fn loss_of(&self, group: u16) -> String {
        let mut lost: Vec<String> = self.plan.holes(group).map(|keys| describe_hole(keys, group)).collect();
        lost.dedup();
        let mut broken: Vec<String> = self.plan.broken(group).map(describe).collect();
        broken.sort();
        lost.extend(broken.chunk_by(String::eq).map(|same| match same.len() {
            1 => format!("{} is lost", same[0]),
            count => format!("{} is lost, and {} more like it", same[0], count - 1),
        }));
        if lost.is_empty() { SUM_DIFFERS.to_owned() } else { lost.join("; ") }
    }

    /// Copies the readable entries into the empty database `base`, without setting its log position. Writes a
    /// line to `ids` for each address or session of a doubtful key group that appears in any page, and for
    /// each such session in the log.
    pub fn copy(&self, base: &mut impl BaseWriter, ids: &mut impl Write) -> Result<(), SalvageError> {
        let mut part = BaseChunk { records: Vec::new(), next_key: Vec::new() };
        let mut put = |entries: &Entries| {
            for (key, sealed) in entries {
                encode_record(&mut part.records, key, Some(unseal(key, sealed)?));
            }
            if part.records.len() >= FOLD_TRANSACTION_BYTES {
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
        let logged = self.sessions.iter().filter(|(of, _)| *of == group).map(|(_, name)| name.clone());
        let mut sessions: BTreeSet<String> =
            logged.chain(self.plan.broken(group).filter_map(session)).collect();
        let mut kept = BTreeSet::new();
        let mut keep = |entries: &Entries| {
            kept.extend(entries.keys().filter_map(|key| address(key)));
            put(entries)
        };
        for (leaf, is_outdated) in self.plan.other_leaves(group) {
            let mut entries = self.entries(leaf, group)?;
            sessions.extend(entries.keys().filter_map(|key| session(key)));
            entries.retain(|key, _| matches!(Key::decode(key), Some(Key::State { .. })));
            named.extend(entries.keys().filter_map(|key| address(key)));
            entries.retain(|key, _| !is_outdated && self.plan.holes(group).any(|keys| keys.contains(key)));
            keep(&entries)?;
        }
        self.plan.leaves(group).try_for_each(|leaf| keep(&self.entries(leaf, group)?))?;
        kept.append(&mut sessions);
        for address in named.difference(&kept) {
            writeln!(ids, "lost      {address}  (key group {group})")?;
        }
        Ok(kept.iter().try_for_each(|address| writeln!(ids, "doubtful  {address}  (key group {group})"))?)
    }

    fn entries(&self, leaf: &LeafSummary, group: u16) -> Result<Entries, SalvageError> {
        leaf.entries(&self.pages, group, self.plan.hidden()).ok_or(SalvageError::Unsteady)
    }
}

fn describe_hole(keys: &KeyRange, group: u16) -> String {
    let bound = |key: &[u8]| (key.len() > 2 && group_number(key) == group).then(|| describe(key));
    match (bound(&keys.from), bound(&keys.to)) {
        (None, None) => ANY_LOST.to_owned(),
        (Some(from), None) => format!("a range of entries is lost that begins at {from}"),
        (None, Some(to)) => format!("a range of entries is lost that ends before {to}"),
        (Some(from), Some(to)) => {
            format!("a range of entries is lost that begins at {from} and ends before {to}")
        }
    }
}

/// The address or session to which an entry belongs; `None` if the id in the key is damaged.
fn address(key: &[u8]) -> Option<String> {
    Key::decode(key)?.owner()
}

fn session(key: &[u8]) -> Option<String> {
    Key::decode(key).filter(|key| key.session().is_some())?.owner()
}

const ANY_LOST: &str = "any entry may be lost";
const ALL_DOUBTFUL: &str = "all key groups are doubtful: the database's checksums are lost, or the database \
    is older than the log's beginning, so any entry may be missing or outdated";

#[cfg(test)]
mod tests;
