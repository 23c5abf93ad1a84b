//! Walks the B-trees of a damaged file, and notes the key ranges that it cannot read.

use std::collections::BTreeSet;

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::key::group_number;
use fogfun_store::LogPosition;
use fogfun_store::audit::{unseal, weight};

use super::pages::{Entries, IntactEntries, LoadedPage, PageReader, is_delete};
use crate::base::decode_position;
use crate::page::{DatabaseRecord, LeafValue, MetaPage, PageEntry, PageKind, database_name, free_pages};

/// For each key group, the sum of its entries' hashes.
pub(super) type GroupSums = [u64; KEY_GROUPS as usize];
pub(super) const NO_SUMS: GroupSums = [0; KEY_GROUPS as usize];

/// The keys whose changes were diverted to `meta` because `values` was damaged. They override the entries of
/// `values` with the same keys.
pub(super) type DivertedKeys = BTreeSet<Vec<u8>>;

/// One commit of the base, as far as it can be read.
pub(super) struct ReadableCommit {
    pub(super) values: TreeScan,
    pub(super) meta: SalvagedMetadata,
    /// The pages that the commit does not use; `None` if their list is damaged.
    free: Option<BTreeSet<usize>>,
    last_page: usize,
    /// LMDB can read and change this commit safely.
    pub(super) is_whole: bool,
}

/// The roots of the two named databases, `values` and `meta`, as a page of LMDB's main database lists them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct DatabaseRoots {
    pub(super) values: DatabaseRecord,
    pub(super) meta: DatabaseRecord,
}

/// What could be read of the database `meta`: the log position, the key groups' sums, and the changes
/// diverted from a damaged `values`.
#[derive(Default)]
pub(super) struct SalvagedMetadata {
    pub(super) record: Option<CommitMetadata>,
    /// The leaf pages of `meta`, which hold the puts that were diverted from a damaged `values` tree.
    pub(super) tree: TreeScan,
    pub(super) hidden: DivertedKeys,
}

/// What one commit stores about itself: the log position that it has reached, and each key group's sum of
/// entry hashes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct CommitMetadata {
    pub(super) position: LogPosition,
    /// Each key group's sum of entry hashes; `None` in a database of format 1, which stores none.
    pub(super) sums: Option<GroupSums>,
}

/// What a walk of one B-tree has found: its leaf pages, and the damage.
#[derive(Default)]
pub(super) struct TreeScan {
    pub(super) leaves: Vec<LeafSummary>,
    /// The key ranges that could not be read completely, so that entries may be missing there.
    pub(super) holes: Vec<KeyRange>,
    /// The keys of entries that fail their checksums.
    pub(super) broken: Vec<Vec<u8>>,
    /// Every page that the walk reached.
    pub(super) pages: BTreeSet<usize>,
    is_whole: bool,
}

/// A leaf page, summarised by what it adds to each key group's sum. Its entries are read again when they are
/// needed.
#[derive(Clone)]
pub(super) struct LeafSummary {
    pub(super) page: usize,
    sums: Vec<(u16, u64)>,
    is_diverted: bool,
    /// The entries rescued from this page if it is damaged. `None` if the page is intact and can simply be
    /// read again.
    rescued: Option<Entries>,
}

/// The keys from `from` on, and below `to`.
#[derive(Clone)]
pub(super) struct KeyRange {
    pub(super) from: Vec<u8>,
    pub(super) to: Vec<u8>,
}

impl ReadableCommit {
    pub(super) fn read(pages: &PageReader, header: Option<&MetaPage>) -> Self {
        let roots = header.and_then(|header| DatabaseRoots::from_meta_page(pages, header));
        let meta = roots.map(|roots| SalvagedMetadata::read(pages, &roots)).unwrap_or_default();
        let values =
            roots.map_or_else(TreeScan::lost, |roots| TreeScan::scan_values(pages, &roots, &meta.hidden));
        let free = header.and_then(|header| free_list(pages, &header.free_list));
        let last_page = header.map_or(0, |header| header.last_page);
        let is_whole =
            header.zip(free.as_ref()).is_some_and(|(MetaPage { directory, .. }, (free, of_list))| {
                let mut used =
                    values.pages.iter().chain(&meta.tree.pages).chain(of_list).chain(&directory.root);
                let is_apart = used.all(|page| *page <= last_page && !free.contains(page));
                let is_inside =
                    free.last().is_none_or(|page| *page <= last_page) && last_page < pages.count();
                let is_plain = directory.is_plain && directory.depth == 1;
                values.is_whole && meta.tree.is_whole && is_apart && is_inside && is_plain
            });
        Self { values, meta, free: free.map(|(free, _)| free), last_page, is_whole }
    }

    /// Whether the commit uses this page; `None` if that is not known.
    pub(super) fn uses(&self, page: usize) -> Option<bool> {
        self.free.as_ref().map(|free| page <= self.last_page && !free.contains(&page))
    }
}

impl DatabaseRoots {
    pub(super) fn from_meta_page(pages: &PageReader, header: &MetaPage) -> Option<Self> {
        Self::decode(&pages.page(header.directory.root?)?)
    }

    pub(super) fn decode(page: &LoadedPage) -> Option<Self> {
        let [meta, values] = &page.nodes(PageKind::Leaf)?[..] else { return None };
        let database = |node: &PageEntry<'_>, name: &[u8]| match node.value()? {
            LeafValue::Database(bytes) if database_name(node.key) == name => DatabaseRecord::named(bytes),
            _ => None,
        };
        Some(Self { values: database(values, b"values")?, meta: database(meta, b"meta")? })
    }
}

impl SalvagedMetadata {
    pub(super) fn read(pages: &PageReader, roots: &DatabaseRoots) -> Self {
        let mut hidden = DivertedKeys::new();
        let mut own = Entries::new();
        let all = KeyRange { from: Vec::new(), to: vec![u8::MAX] };
        let tree = TreeScan::read(pages, &roots.meta, all, &mut |page, mut leaf| {
            own.append(&mut leaf.entries.split_off(&KeyRange::all().to));
            hidden.extend(leaf.entries.keys().cloned());
            LeafSummary { is_diverted: true, ..LeafSummary::new(page, leaf, &DivertedKeys::new()) }
        });
        if own.is_empty() && tree.leaves.len() == 1 {
            // Treat `meta` as lost: its only leaf has neither log position nor sums, so it may be a misplaced
            // page of `values`.
            return Self::default();
        }
        let is_complete = tree.is_whole || (own.contains_key(POSITION_KEY) && own.contains_key(SUMS));
        let empty = CommitMetadata {
            position: LogPosition::default(),
            sums: roots.values.root.is_none().then_some(NO_SUMS),
        };
        let record = if roots.meta.root.is_none() { Some(empty) } else { CommitMetadata::decode(&own) };
        Self { record: if is_complete { record } else { None }, tree, hidden }
    }
}

impl CommitMetadata {
    pub(super) fn decode(entries: &Entries) -> Option<Self> {
        let value = |key: &[u8]| unseal(key, entries.get(key)?).ok();
        let position = value(POSITION_KEY);
        let sums = value(SUMS);
        position.or(sums)?;
        let sums = sums.map(|bytes| bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect());
        let sums = sums.map(|sums: Vec<u64>| GroupSums::try_from(sums)).transpose().ok()?;
        Some(Self { position: position.map_or_else(|| Some(LogPosition::default()), decode_position)?, sums })
    }
}

impl TreeScan {
    pub(super) fn scan_values(pages: &PageReader, roots: &DatabaseRoots, hidden: &DivertedKeys) -> Self {
        Self::read(pages, &roots.values, KeyRange::all(), &mut |page, leaf| {
            LeafSummary::new(page, leaf, hidden)
        })
    }

    fn read(
        pages: &PageReader,
        database: &DatabaseRecord,
        all: KeyRange,
        take: &mut dyn FnMut(usize, IntactEntries) -> LeafSummary,
    ) -> Self {
        let mut tree = Self { is_whole: true, ..Self::default() };
        let mut count = 0;
        let (reached, is_even) = walk(pages, database, all, &mut |page, keys| {
            let number = page.as_ref().map_or(0, |(number, _)| *number);
            let mut leaf = page.map(|(_, mut page)| pages.sealed(&mut page)).unwrap_or_default();
            if !leaf.entries.keys().all(|key| keys.contains(key)) {
                // The page has keys that do not belong at this place in the tree. If it is otherwise intact,
                // it is outdated or misplaced, so drop all its entries; if it is damaged, drop only those
                // keys.
                leaf.entries.retain(|key, _| !leaf.is_whole && keys.contains(key));
                leaf.is_whole = false;
                leaf.is_complete = false;
            }
            count += leaf.entries.len();
            tree.is_whole &= leaf.is_whole;
            tree.holes.extend((!leaf.is_complete).then(|| keys.clone()));
            let broken = std::mem::take(&mut leaf.broken);
            if leaf.is_complete {
                tree.broken.extend(broken);
            }
            tree.pages.extend(leaf.overflow.drain(..).flatten());
            tree.leaves.push(take(number, leaf));
        });
        tree.pages.extend(reached);
        tree.is_whole &= is_even && database.size == (tree.pages.len(), count);
        tree
    }

    fn lost() -> Self {
        Self { holes: vec![KeyRange::all()], ..Self::default() }
    }
}

impl LeafSummary {
    pub(super) fn new(page: usize, mut leaf: IntactEntries, hidden: &DivertedKeys) -> Self {
        leaf.entries.retain(|key, sealed| is_shown(key, sealed, hidden));
        let mut sums: Vec<(u16, u64)> = Vec::new();
        for (key, sealed) in &leaf.entries {
            let group = group_number(key);
            let weight = weight(key, sealed);
            match sums.last_mut().filter(|(last, _)| *last == group) {
                Some((_, sum)) => *sum = sum.wrapping_add(weight),
                None => sums.push((group, weight)),
            }
        }
        Self { page, sums, is_diverted: false, rescued: (!leaf.is_whole).then_some(leaf.entries) }
    }

    /// What this leaf page adds to the sum of the key group; `None` if it has no entry of that group.
    pub(super) fn sum(&self, group: u16) -> Option<u64> {
        self.sums.iter().find(|(of, _)| *of == group).map(|(_, sum)| *sum)
    }

    /// Reads this leaf page's entries of one key group again. `None` if they no longer match the sum from the
    /// first read, which means that the storage is unreliable.
    pub(super) fn entries(&self, pages: &PageReader, group: u16, hidden: &DivertedKeys) -> Option<Entries> {
        let none = DivertedKeys::new();
        let read = || {
            let mut entries = pages.sealed(&mut pages.page(self.page)?).entries;
            entries
                .retain(|key, sealed| is_shown(key, sealed, if self.is_diverted { &none } else { hidden }));
            Some(entries)
        };
        let mut entries = self.rescued.clone().or_else(read)?;
        entries.retain(|key, _| group_number(key) == group);
        let sum = entries.iter().fold(0_u64, |sum, (key, sealed)| sum.wrapping_add(weight(key, sealed)));
        (Some(sum) == self.sum(group)).then_some(entries)
    }
}

fn is_shown(key: &[u8], sealed: &[u8], hidden: &DivertedKeys) -> bool {
    key < &KEY_GROUPS.to_be_bytes()[..] && !hidden.contains(key) && !is_delete(key, sealed)
}

pub(super) fn add_up<'l>(leaves: impl IntoIterator<Item = &'l LeafSummary>) -> GroupSums {
    let mut sums = NO_SUMS;
    for (group, sum) in leaves.into_iter().flat_map(|leaf| &leaf.sums) {
        sums[usize::from(*group)] = sums[usize::from(*group)].wrapping_add(*sum);
    }
    sums
}

impl KeyRange {
    pub(super) fn all() -> Self {
        Self { from: Vec::new(), to: KEY_GROUPS.to_be_bytes().to_vec() }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        &self.from[..] <= key && key < &self.to[..]
    }

    pub(super) fn touches(&self, group: u16) -> bool {
        self.from[..] < (group + 1).to_be_bytes()[..] && group.to_be_bytes()[..] < self.to[..]
    }
}

/// The free pages and the pages of their list; `None` if the list is damaged.
fn free_list(pages: &PageReader, database: &DatabaseRecord) -> Option<(BTreeSet<usize>, BTreeSet<usize>)> {
    let mut free = BTreeSet::new();
    let mut overflow = Vec::new();
    let mut count = 0;
    let mut take = |page: Option<(usize, LoadedPage)>| {
        for node in page?.1.nodes(PageKind::Leaf)? {
            let (value, pages, is_right) = pages.value(&node)?;
            let is_new = free_pages(node.key, &value)?.into_iter().all(|page| free.insert(page));
            (is_right && is_new).then_some(())?;
            overflow.extend(pages);
            count += 1;
        }
        Some(())
    };
    let mut is_whole = true;
    let (mut used, is_even) =
        walk(pages, database, KeyRange::all(), &mut |page, _| is_whole &= take(page).is_some());
    used.extend(overflow);
    (is_whole && is_even && count == database.size.1).then_some((free, used))
}

/// A callback for each page that is not an intact branch. It gets the page, if that is readable, and the
/// range of keys that belongs there.
type PageVisitor<'v> = dyn FnMut(Option<(usize, LoadedPage)>, &KeyRange) + 'v;

/// Visits a B-tree's leaves and unreadable pages in key order. Returns the numbers of the pages that it
/// reached, and whether the tree's depth and flags match what `database` states.
fn walk(
    pages: &PageReader,
    database: &DatabaseRecord,
    all: KeyRange,
    visit: &mut PageVisitor<'_>,
) -> (BTreeSet<usize>, bool) {
    let mut reached = BTreeSet::new();
    let mut is_even = database.is_plain && database.root.is_some() == (database.depth > 0);
    let mut waiting: Vec<_> = database.root.map(|root| (root, 1, all)).into_iter().collect();
    while let Some((number, depth, keys)) = waiting.pop() {
        // Read each page only once, because the pointers of a damaged branch may form a cycle.
        let page = reached.insert(number).then(|| pages.page(number)).flatten();
        let Some(children) = page.as_ref().and_then(|page| page.nodes(PageKind::Branch)) else {
            is_even &= depth == database.depth;
            visit(page.map(|page| (number, page)), &keys);
            continue;
        };
        let mut to = &keys.to[..];
        // Give each child its key range. The first child's begins at `keys.from`, because LMDB ignores the
        // first key of a branch.
        for (index, node) in children.iter().enumerate().rev() {
            let from = if index == 0 { &keys.from[..] } else { node.key.max(&keys.from[..]) };
            waiting.push((node.child(), depth + 1, KeyRange { from: from.to_vec(), to: to.to_vec() }));
            to = from.min(&keys.to[..]);
        }
    }
    (reached, is_even)
}

const POSITION_KEY: &[u8] = b"mark";
const SUMS: &[u8] = b"sums";
