//! Walks LMDB's B-trees with `pread`, so that LMDB follows only pages that have been checked.
//!
//! **Invariant.** If a walk over a range of keys succeeds, LMDB's searches in that range reach the entries
//! that the walk has visited, and its cursor can step to the first entry after them. A fault among other
//! keys of the same page fails the walk only if it could mislead such a search.

use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use fogfun_core::state::base::EntryVisitor;
use fogfun_store::audit::CheckError;

use crate::page::{
    DatabaseRecord, FIRST_PAGE, HEAD_BYTES, LeafValue, Page, PageKind, database_name, free_pages,
};

/// LMDB's data file, opened to read and check its pages without LMDB.
#[derive(Debug)]
pub(super) struct DataFile {
    path: PathBuf,
    file: File,
    page_bytes: usize,
}

/// From where a damage check reads LMDB's pages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PageSource {
    /// The kernel's page cache, which is what LMDB sees.
    Cache,
    /// The storage itself, which is what LMDB sees after an eviction or a reboot.
    Storage,
}

/// The root pages of one transaction's trees. An empty tree has none.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct RootPages {
    pub(super) transaction: usize,
    pub(super) last_page: usize,
    pub(super) main: Option<usize>,
    pub(super) values: Option<usize>,
    pub(super) meta: Option<usize>,
    free: Option<usize>,
}

/// The keys from `from` on, and below `until`.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct KeyRange<'k> {
    pub(super) from: &'k [u8],
    pub(super) until: Option<&'k [u8]>,
}

/// Reads the B-trees of one LMDB transaction page by page, without LMDB. The caller keeps the transaction
/// open.
pub(super) struct TreeWalker<'p> {
    pages: &'p DataFile,
    /// The file, opened so that reads bypass the page cache.
    direct: Option<File>,
    last_page: usize,
    /// The numbers of all pages that this walk has read, overflow pages included.
    pub(super) used: Vec<usize>,
}

impl DataFile {
    pub(super) fn open(path: PathBuf, page_bytes: usize) -> io::Result<Self> {
        Ok(Self { file: File::open(&path)?, path, page_bytes })
    }

    /// Reads the B-tree root pages of the LMDB transaction with this id. Fails if two later transactions have
    /// been committed, because the second overwrites its header page.
    pub(super) fn roots(&self, transaction: usize) -> Result<RootPages, CheckError> {
        let mut walk = self.walk(PageSource::Cache, &RootPages::default());
        let of_page = |number: usize| {
            let header = walk.read(number, 1).ok()?.page().header()?;
            let last_page = header.last_page;
            let main = header.directory.root;
            let free = header.free_list.root;
            let roots = RootPages { transaction, last_page, main, free, ..RootPages::default() };
            (header.commit == transaction && header.directory.is_plain).then_some(roots)
        };
        let roots = of_page(transaction % 2).or_else(|| of_page(1 - transaction % 2));
        let mut roots = roots.ok_or(CheckError::NoHeader)?;
        walk.last_page = roots.last_page;
        let mut is_whole = true;
        walk.entries(roots.main, KeyRange::default(), &mut |name, tree| {
            match (database_name(name), DatabaseRecord::named(tree).filter(|tree| tree.is_plain)) {
                (b"values", Some(tree)) => roots.values = tree.root,
                (b"meta", Some(tree)) => roots.meta = tree.root,
                _ => is_whole = false,
            }
            ControlFlow::Continue(())
        })?;
        is_whole.then_some(roots).ok_or(CheckError::MalformedDatabases)
    }

    pub(super) fn walk(&self, source: PageSource, roots: &RootPages) -> TreeWalker<'_> {
        // If the file system refuses direct reads, as tmpfs does, fall back to the page cache.
        let open = || File::options().read(true).custom_flags(libc::O_DIRECT).open(&self.path).ok();
        let direct = if source == PageSource::Storage { open() } else { None };
        TreeWalker { pages: self, direct, last_page: roots.last_page, used: Vec::new() }
    }
}

impl TreeWalker<'_> {
    /// Visits a tree's entries with these keys in order, until `visit` breaks.
    pub(super) fn entries(
        &mut self,
        root: Option<usize>,
        keys: KeyRange<'_>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), CheckError> {
        let Some(root) = root else { return Ok(()) };
        let place = TreePage { number: root, depth: 0, holds: KeyRange::default() };
        self.descend(place, Some(keys), visit).map(drop)
    }

    /// Returns the pages on LMDB's free list, which it will overwrite next.
    pub(super) fn free_pages(&mut self, roots: &RootPages) -> Result<Vec<usize>, CheckError> {
        let mut free = Vec::new();
        let mut is_whole = true;
        let Some(root) = roots.free else { return Ok(free) };
        // Walk the free list without checking its key order: its keys are integers, which do not sort as
        // bytes.
        let place = TreePage { number: root, depth: 0, holds: KeyRange::default() };
        let _all = self.descend(place, None, &mut |key, list| {
            is_whole &= free_pages(key, list).map(|pages| free.extend(pages)).is_some();
            ControlFlow::Continue(())
        })?;
        is_whole &= free.iter().all(|page| *page <= roots.last_page);
        is_whole.then_some(free).ok_or(CheckError::UnknownFreePages)
    }

    /// Visits the entries with the `wanted` keys in the subtree of a page. Without `wanted` it visits all,
    /// and does not check their order.
    fn descend(
        &mut self,
        place: TreePage<'_>,
        wanted: Option<KeyRange<'_>>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<ControlFlow<()>, CheckError> {
        let TreePage { number, depth, holds } = place;
        let page = self.page(number)?;
        if depth >= DEPTH_MAX {
            return Err(CheckError::MalformedPage(number));
        }

        let nodes = page.page().nodes().ok_or(CheckError::MalformedPage(number))?;
        let is_branch = page.page().is(PageKind::Branch);
        // LMDB ignores the first key of a branch.
        let compared = nodes.iter().skip(usize::from(is_branch)).map(|node| node.key);
        if wanted.is_some_and(|wanted| !is_searchable(compared, wanted, holds)) {
            return Err(CheckError::MisplacedKeys(number));
        }

        let keys = wanted.unwrap_or_default();
        for (at, node) in nodes.iter().enumerate() {
            let flow = if is_branch {
                let next = nodes.get(at + 1).map(|next| next.key);
                if next.is_some_and(|next| next <= keys.from) {
                    continue;
                }
                let from = if at == 0 { holds.from } else { holds.from.max(node.key) };
                let holds = KeyRange { from, until: next.into_iter().chain(holds.until).min() };
                self.descend(TreePage { number: node.child(), depth: depth + 1, holds }, wanted, visit)?
            } else if node.key < keys.from {
                continue;
            } else {
                match node.value().ok_or(CheckError::MalformedPage(number))? {
                    _ if keys.is_after(node.key) => ControlFlow::Break(()),
                    LeafValue::Here(value) | LeafValue::Database(value) => visit(node.key, value),
                    LeafValue::Overflow { first, bytes } => self.visit_long(node.key, first, bytes, visit)?,
                }
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn visit_long(
        &mut self,
        key: &[u8],
        first: usize,
        bytes: usize,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<ControlFlow<()>, CheckError> {
        let head = self.page(first)?;
        let end = bytes.saturating_add(HEAD_BYTES);
        let needed = end.div_ceil(self.pages.page_bytes);
        let count = (head.page().overflow_pages())
            .filter(|count| (needed..=self.last_page - first + 1).contains(count))
            .ok_or(CheckError::MalformedPage(first))?;
        self.used.extend(first + 1..first + count);
        let all = if needed == 1 { head } else { self.read(first, needed)? };
        Ok(visit(key, all.bytes().get(HEAD_BYTES..end).ok_or(CheckError::MalformedPage(first))?))
    }

    /// Reads the page `number`, and fails unless the page's head states that same number.
    fn page(&mut self, number: usize) -> Result<AlignedBuffer, CheckError> {
        if !(FIRST_PAGE..=self.last_page).contains(&number) {
            return Err(CheckError::NoPage(number));
        }
        let page = self.read(number, 1)?;
        if page.page().number() != Some(number) {
            return Err(CheckError::WrongPage(number));
        }
        self.used.push(number);
        Ok(page)
    }

    fn read(&self, first: usize, count: usize) -> Result<AlignedBuffer, CheckError> {
        let DataFile { file, page_bytes, .. } = self.pages;
        let offset = first as u64 * *page_bytes as u64;
        let mut block =
            AlignedBuffer::new(count * page_bytes, if self.direct.is_some() { DIRECT_ALIGNMENT } else { 1 });
        let read = match self.direct.as_ref().map(|direct| direct.read_exact_at(block.bytes_mut(), offset)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => file.read_exact_at(block.bytes_mut(), offset),
        };
        read.map(|()| block).map_err(|source| CheckError::Unreadable { page: first, source })
    }
}

impl KeyRange<'_> {
    fn is_after(&self, key: &[u8]) -> bool {
        self.until.is_some_and(|until| key >= until)
    }
}

/// Whether a binary search among a page's keys finds every wanted one: lower keys come first, higher ones
/// last, and the wanted ones ascend and lie in the range that the page `holds`.
fn is_searchable<'k>(
    keys: impl Iterator<Item = &'k [u8]>,
    wanted: KeyRange<'_>,
    holds: KeyRange<'_>,
) -> bool {
    let mut last = None;
    let mut is_past = false;
    for key in keys {
        let is_in_place = if key < wanted.from {
            last.is_none() && !is_past && holds.from <= wanted.from
        } else if wanted.is_after(key) {
            is_past = true;
            true
        } else {
            !is_past
                && last.replace(key).is_none_or(|last| key > last)
                && key >= holds.from
                && !holds.is_after(key)
        };
        if !is_in_place {
            return false;
        }
    }
    true
}

/// A page that a walk has reached, with its depth in the B-tree and the key range that belongs there.
#[derive(Clone, Copy)]
struct TreePage<'k> {
    number: usize,
    depth: usize,
    /// The range of keys that the parent branches assign to this page.
    holds: KeyRange<'k>,
}

/// A buffer for pages, which begins at an aligned address as direct reads require.
struct AlignedBuffer {
    buffer: Vec<u8>,
    start: usize,
}

impl AlignedBuffer {
    fn new(bytes: usize, alignment: usize) -> Self {
        let mut buffer = vec![0; bytes + alignment];
        let address = buffer.as_ptr().addr();
        let start = address.next_multiple_of(alignment) - address;
        buffer.truncate(start + bytes);
        Self { buffer, start }
    }

    fn bytes(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    fn page(&self) -> Page<'_> {
        Page(self.bytes())
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.buffer[self.start..]
    }
}

/// The deepest B-tree that LMDB's cursor can follow. A deeper tree is damaged.
const DEPTH_MAX: usize = 32;
/// A direct read needs a buffer that begins at a multiple of the device's block size.
const DIRECT_ALIGNMENT: usize = 4096;
