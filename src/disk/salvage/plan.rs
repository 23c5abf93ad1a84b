//! Decides for each key group which leaf pages of a damaged LMDB file hold its committed entries.
//!
//! The file holds more than its newest commit: LMDB leaves the pages of earlier commits in place until it
//! needs them. Each key group's stored sum of entry hashes tells the right pages from the others.
//!
//! 1. A *record* is the log position and the sums of one commit. It is usable if the log reaches back to that
//!    position.
//! 2. A *view* is a set of leaves: the tree of one commit, or all leaves that the free list does not name.
//!    The newest commit's diverted changes apply to each view.
//! 3. A group is *proven* if its entries add up to the record's sum, in a view or with one further leaf.
//!
//! The plan uses the record whose sums prove the most key groups intact. Any other group keeps the entries
//! that the newest tree has for it.

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::key::group_number;
use fogfun_store::coverage::LogCoverageReader;
use fogfun_store::{LogDirectory, LogPosition, OpenError};

use super::pages::PageReader;
use super::tree::{
    CommitMetadata, DatabaseRoots, DivertedKeys, GroupSums, KeyRange, LeafSummary, NO_SUMS, ReadableCommit,
    SalvagedMetadata, TreeScan, add_up,
};
use crate::page::{MetaPage, PageKind};

pub(super) struct SalvagePlan {
    pub(super) position: LogPosition,
    /// Whether the file has the key groups' hash sums of any commit from which the log can continue. If not,
    /// no key group can be proven intact.
    pub(super) has_record: bool,
    /// For each key group, the leaf pages whose entries add up to its stored sum, which proves it intact;
    /// `None` if none were found.
    proofs: Vec<Option<VerifiedSource>>,
    found: FileScan,
}

#[derive(Clone, Copy)]
struct VerifiedSource {
    view: usize,
    /// One more leaf page that the key group needs besides those of `view`, as an index into
    /// `FileScan::leaves`.
    further: Option<usize>,
}

/// Everything that a search of all pages found in the damaged LMDB file, from any commit.
struct FileScan {
    newest: ReadableCommit,
    /// Every leaf page with values, of any commit.
    leaves: Vec<LeafSummary>,
    /// Candidate sets of leaf pages, each with its key groups' sums. The first is the newest tree, plus the
    /// leaves that its damaged branches no longer point to.
    views: Vec<(Vec<LeafSummary>, GroupSums)>,
    /// The log position and sums of each commit that was found, the newest first.
    records: Vec<CommitMetadata>,
}

impl SalvagePlan {
    /// Plans which pages a repair copies. Returns `None` if the database is undamaged and the log continues
    /// from the database's log position.
    pub(super) fn make<D: LogDirectory>(
        pages: &PageReader,
        log: &mut LogCoverageReader<'_, D>,
    ) -> Result<Option<Self>, OpenError> {
        let headers = pages.headers();
        let newest = ReadableCommit::read(pages, headers.first());
        if let ([new, old], Some(CommitMetadata { position, sums })) = (&headers[..], &newest.meta.record)
            && newest.is_whole
            && new.commit - old.commit == 1
            && sums.is_none_or(|sums| {
                sums == add_up(newest.values.leaves.iter().chain(&newest.meta.tree.leaves))
            })
            && log.end_from(position)?.is_some()
        {
            return Ok(None);
        }

        let found = FileScan::search(pages, &headers, newest);
        let latest = found.records.first().map(|record| record.position.clone()).unwrap_or_default();
        let needed = found.newest.meta.record.as_ref().map_or(0, |record| record.position.entry);

        // Among the records that the log continues far enough, choose the one that proves most key groups.
        let mut best: Option<(LogPosition, Vec<Option<VerifiedSource>>)> = None;
        let count = |proofs: &[Option<VerifiedSource>]| proofs.iter().flatten().count();
        for record in found.records.iter().cloned().chain(found.stand_ins(log, &latest)?) {
            let proofs = found.prove(&record);
            if best.as_ref().is_none_or(|(_, best)| count(best) < count(&proofs))
                && log.end_from(&record.position)?.is_some_and(|end| end >= needed)
            {
                best = Some((record.position, proofs));
            }
        }

        let has_record = best.is_some();
        let (mut position, proofs) = match best {
            Some(best) => best,
            None => {
                let entry = log.beginning()?.unwrap_or(latest.entry);
                (log.position_at(entry, &latest)?, vec![None; KEY_GROUPS.into()])
            }
        };
        position.members = latest.members;
        Ok(Some(Self { position, has_record, proofs, found }))
    }

    pub(super) fn hidden(&self) -> &DivertedKeys {
        &self.found.newest.meta.hidden
    }

    pub(super) fn is_proven(&self, group: u16) -> bool {
        self.proofs[usize::from(group)].is_some()
    }

    /// The leaf pages from which the repair takes this key group's entries: those that match its sum, or else
    /// those of the newest tree.
    pub(super) fn leaves(&self, group: u16) -> impl Iterator<Item = &LeafSummary> {
        let VerifiedSource { view, further } =
            self.proofs[usize::from(group)].unwrap_or(VerifiedSource { view: 0, further: None });
        let leaves = self.found.views[view].0.iter().chain(further.map(|at| &self.found.leaves[at]));
        leaves.filter(move |leaf| leaf.sum(group).is_some())
    }

    /// The leaf pages with entries of this key group that the newest tree does not include, each with whether
    /// it is known to be outdated. Leaves of older trees come first.
    pub(super) fn other_leaves(&self, group: u16) -> Vec<(&LeafSummary, bool)> {
        let FileScan { newest, leaves, views, .. } = &self.found;
        let is_in =
            |view: &[LeafSummary], leaf: &LeafSummary| view.iter().any(|other| other.page == leaf.page);
        let of_group = |leaves: &'_ [LeafSummary]| -> Vec<LeafSummary> {
            leaves.iter().filter(|leaf| leaf.sum(group).is_some()).cloned().collect()
        };
        let views: Vec<Vec<LeafSummary>> = views.iter().map(|(leaves, _)| of_group(leaves)).collect();
        let others = leaves.iter().filter(|leaf| leaf.sum(group).is_some() && !is_in(&views[0], leaf));
        let others = others.map(|leaf| (leaf, newest.uses(leaf.page).is_some()));
        let (mut in_views, rest): (Vec<_>, Vec<_>) =
            others.partition(|(leaf, _)| views.iter().any(|view| is_in(view, leaf)));
        in_views.extend(rest);
        in_views
    }

    /// The key ranges that overlap this key group and cannot be read from the newest tree.
    pub(super) fn holes(&self, group: u16) -> impl Iterator<Item = &KeyRange> {
        self.found.holes(group)
    }

    /// The group's keys whose entries fail their checksums.
    pub(super) fn broken(&self, group: u16) -> impl Iterator<Item = &[u8]> {
        self.found.broken(group)
    }
}

impl FileScan {
    fn search(pages: &PageReader, headers: &[MetaPage], newest: ReadableCommit) -> Self {
        let mut leaves = Vec::new();
        let mut strays = Vec::new();
        let mut roots = Vec::new();
        for number in 0..pages.count() {
            let Some(mut page) = pages.page(number).filter(|page| page.page().is(PageKind::Leaf)) else {
                continue;
            };
            roots.extend(DatabaseRoots::decode(&page));
            let leaf = pages.sealed(&mut page);
            strays.extend(CommitMetadata::decode(&leaf.entries).map(|record| (number, record)));
            if !newest.meta.tree.pages.contains(&number) {
                leaves.push(LeafSummary::new(number, leaf, &newest.meta.hidden));
            }
        }

        // Keep a stray record (a log position and sums, found by scanning all pages) only if its page is in
        // use, or its position is above the lowest one found. Others may stem from a restore, whose commits
        // share one position and each hold only a part of the state.
        let lowest = strays.iter().map(|(_, record)| record.position.entry).min().unwrap_or(0);
        strays.retain(|(page, record)| {
            record.sums.is_some() && (newest.uses(*page) == Some(true) || record.position.entry > lowest)
        });

        let named: Vec<DatabaseRoots> =
            headers.iter().filter_map(|header| DatabaseRoots::from_meta_page(pages, header)).collect();
        roots.retain(|roots| {
            !named.contains(roots) && strays.iter().any(|(page, _)| roots.meta.root == Some(*page))
        });

        let older = named.iter().skip(1).filter_map(|roots| SalvagedMetadata::read(pages, roots).record);
        let mut records: Vec<CommitMetadata> = newest.meta.record.iter().cloned().collect();
        records.extend(older.filter(|record| record.sums.is_some()));
        records.extend(strays.into_iter().map(|(_, record)| record));
        records.sort_by_key(|record| std::cmp::Reverse(record.position.entry));

        let in_use: Vec<LeafSummary> =
            leaves.iter().filter(|leaf| newest.uses(leaf.page) == Some(true)).cloned().collect();
        let orphans = in_use.iter().filter(|leaf| !newest.values.pages.contains(&leaf.page));
        let mut views = vec![newest.values.leaves.iter().chain(orphans).cloned().collect(), in_use];
        let of_roots =
            |roots: &DatabaseRoots| TreeScan::scan_values(pages, roots, &newest.meta.hidden).leaves;
        views.extend(named.iter().chain(&roots).map(of_roots));
        views
            .iter_mut()
            .for_each(|view: &mut Vec<LeafSummary>| view.extend_from_slice(&newest.meta.tree.leaves));
        views.push(Vec::new());

        let views = views.into_iter().map(|leaves: Vec<LeafSummary>| (add_up(&leaves), leaves));
        Self { newest, leaves, views: views.map(|(sums, leaves)| (leaves, sums)).collect(), records }
    }

    /// Derives log positions and sums from the log, in case the file's own are lost: those of the database at
    /// the last clean stop, and those of an empty database if the log has every entry.
    fn stand_ins<D: LogDirectory>(
        &self,
        log: &mut LogCoverageReader<'_, D>,
        latest: &LogPosition,
    ) -> Result<Vec<CommitMetadata>, OpenError> {
        let mut records = Vec::new();
        if let Some((entry, at_stop)) = log.base_at_stop()
            && let Some((_, sums)) = self.views.iter().find(|(_, sums)| digest(sums) == at_stop)
            && log.end_from(&LogPosition { entry, ..LogPosition::default() })?.is_some()
        {
            records.push(CommitMetadata { position: log.position_at(entry, latest)?, sums: Some(*sums) });
        }
        records.extend(
            log.is_complete()
                .then(|| CommitMetadata { position: LogPosition::default(), sums: Some(NO_SUMS) }),
        );
        Ok(records)
    }

    fn prove(&self, record: &CommitMetadata) -> Vec<Option<VerifiedSource>> {
        let prove = |group: u16| {
            let Some(sums) = &record.sums else {
                // A database of format 1 has no sums, so a key group counts as intact if it has no visible
                // damage.
                let is_intact = self.holes(group).next().is_none() && self.broken(group).next().is_none();
                return is_intact.then_some(VerifiedSource { view: 0, further: None });
            };
            let missing =
                |view: usize| sums[usize::from(group)].wrapping_sub(self.views[view].1[usize::from(group)]);
            if let Some(view) = (0..self.views.len()).find(|view| missing(*view) == 0) {
                return Some(VerifiedSource { view, further: None });
            }
            (0..self.views.len()).find_map(|view| {
                let further = self.leaves.iter().position(|leaf| leaf.sum(group) == Some(missing(view)))?;
                Some(VerifiedSource { view, further: Some(further) })
            })
        };
        (0..KEY_GROUPS).map(prove).collect()
    }

    fn holes(&self, group: u16) -> impl Iterator<Item = &KeyRange> {
        self.newest.values.holes.iter().filter(move |keys| keys.touches(group))
    }

    fn broken(&self, group: u16) -> impl Iterator<Item = &[u8]> {
        self.newest.values.broken.iter().map(Vec::as_slice).filter(move |key| group_number(key) == group)
    }
}

/// The digest of a database whose key groups have these hash sums
/// ([`Base::digest`](fogfun_store::Base::digest)).
fn digest(sums: &GroupSums) -> u64 {
    xxhash_rust::xxh3::xxh3_64(sums.map(u64::to_le_bytes).as_flattened())
}
