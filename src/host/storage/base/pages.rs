//! Reads LMDB's B-trees without trusting them, so that LMDB follows only pages that have been checked.
//!
//! LMDB believes every offset in a page and reads through a mapping, so a damaged or unreadable page would
//! end the process. A [`Walk`] reads with `pread` and checks every bound. *W* is the size of a word:
//!
//! | structure | fields |
//! |---|---|
//! | page | own number W · unused 2 · kind 2 · end of the offsets 2 · first node 2 · offsets, 2 each |
//! | first page of a long value | own number W · unused 2 · kind 2 · pages 4 · the value |
//! | node of a leaf | size of the value 4 · flags 2 · size of the key 2 · key · value, or its page W |
//! | node of a branch | child page 4, and 2 more if W is 8 · size of the key 2 · the child's first key |
//! | tree | unused 4 · flags 2 · depth 2 · four counts W · root page W |
//! | pages 0 and 1 | header · magic 4 · version 4 · 2 W · free list · main tree · last page W · commit W |
//!
//! **Invariant.** If a walk over a range of keys succeeds, LMDB's searches in that range reach the entries
//! that the walk has visited, and its cursor can step to the first entry after them. A fault among other
//! keys of the same page fails the walk only if it could mislead such a search.

use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use crate::store::audit::Visit;

/// LMDB's file.
#[derive(Debug)]
pub(super) struct Pages {
    path: PathBuf,
    file: File,
    page_bytes: usize,
}

/// Where a walk gets its pages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// The kernel's page cache, which is what LMDB sees.
    Cache,
    /// The storage itself, which is what LMDB sees after an eviction or a reboot.
    Storage,
}

/// The root pages of one transaction's trees. An empty tree has none.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Roots {
    pub(super) transaction: usize,
    pub(super) last_page: usize,
    pub(super) main: Option<usize>,
    pub(super) values: Option<usize>,
    pub(super) meta: Option<usize>,
    free: Option<usize>,
}

/// The keys from `from` on, and below `until`.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Keys<'k> {
    pub(super) from: &'k [u8],
    pub(super) until: Option<&'k [u8]>,
}

/// Reads trees of one transaction, which the caller keeps open. Errors describe the damage.
pub(super) struct Walk<'p> {
    pages: &'p Pages,
    /// The file, opened so that reads bypass the page cache.
    direct: Option<File>,
    last_page: usize,
    /// The pages of the trees and values that have been read.
    pub(super) used: Vec<usize>,
}

impl Pages {
    pub(super) fn open(path: PathBuf, page_bytes: usize) -> io::Result<Self> {
        Ok(Self { file: File::open(&path)?, path, page_bytes })
    }

    /// Fails if two later transactions have been committed, because the second reuses the page of the roots.
    pub(super) fn roots(&self, transaction: usize) -> Result<Roots, String> {
        let mut walk = self.walk(Source::Cache, &Roots::default());
        let of_page = |number: usize| {
            let page = walk.read(number, 1).ok()?;
            let trees = page.bytes().get(HEADER_BYTES + 8 + 2 * WORD..)?;
            let (free, main) = (root_of(trees)?, plain_root_of(trees.get(TREE_BYTES..)?)?);
            let last_page = word_at(trees, 2 * TREE_BYTES)?;
            let roots = Roots { transaction, last_page, main, free, ..Roots::default() };
            (word_at(trees, 2 * TREE_BYTES + WORD)? == transaction).then_some(roots)
        };
        let roots = of_page(transaction % 2).or_else(|| of_page(1 - transaction % 2));
        let mut roots = roots.ok_or("the first pages do not describe the last transaction")?;
        walk.last_page = roots.last_page;
        let mut is_whole = true;
        walk.entries(roots.main, Keys::default(), &mut |name, tree| {
            match (name.strip_suffix(&[0]).unwrap_or(name), plain_root_of(tree)) {
                (b"values", Some(root)) => roots.values = root,
                (b"meta", Some(root)) => roots.meta = root,
                _ => is_whole = false,
            }
            ControlFlow::Continue(())
        })?;
        is_whole.then_some(roots).ok_or_else(|| "the list of databases is malformed".to_owned())
    }

    pub(super) fn walk(&self, source: Source, roots: &Roots) -> Walk<'_> {
        // A file system that refuses direct reads, such as tmpfs, has only its cache.
        let open = || File::options().read(true).custom_flags(libc::O_DIRECT).open(&self.path).ok();
        let direct = if source == Source::Storage { open() } else { None };
        Walk { pages: self, direct, last_page: roots.last_page, used: Vec::new() }
    }
}

impl Walk<'_> {
    /// Visits a tree's entries with these keys in order, until `visit` breaks.
    pub(super) fn entries(
        &mut self,
        root: Option<usize>,
        keys: Keys<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), String> {
        let Some(root) = root else { return Ok(()) };
        let place = Place { number: root, depth: 0, holds: Keys::default() };
        self.descend(place, Some(keys), visit).map(drop)
    }

    /// Returns the pages that LMDB will overwrite next.
    pub(super) fn free_pages(&mut self, roots: &Roots) -> Result<Vec<usize>, String> {
        let (mut free, mut is_whole) = (Vec::new(), true);
        let Some(root) = roots.free else { return Ok(free) };
        // A value is a count and that many page numbers. The keys are integers, which do not sort as bytes.
        let place = Place { number: root, depth: 0, holds: Keys::default() };
        let _all = self.descend(place, None, &mut |key, list| {
            let count = word_at(list, 0).filter(|count| *count < list.len() / WORD);
            is_whole &= count.is_some() && key.len() == WORD;
            free.extend((1..=count.unwrap_or(0)).filter_map(|at| word_at(list, at * WORD)));
            ControlFlow::Continue(())
        })?;
        is_whole &= free.iter().all(|page| (FIRST_PAGE..=roots.last_page).contains(page));
        is_whole.then_some(free).ok_or_else(|| "it names pages that do not exist".to_owned())
    }

    /// Visits the entries below a page. Without `wanted` it visits all, and ignores their order.
    fn descend(
        &mut self,
        place: Place<'_>,
        wanted: Option<Keys<'_>>,
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, String> {
        let Place { number, depth, holds } = place;
        let page = self.page(number)?;
        let (kind, nodes) =
            nodes_of(page.bytes()).filter(|_| depth < DEPTH_MAX).ok_or_else(|| malformed(number))?;
        // LMDB ignores the first key of a branch.
        let compared = nodes.iter().skip(usize::from(kind == BRANCH)).map(|node| node.key);
        if wanted.is_some_and(|wanted| !is_searchable(compared, wanted, holds)) {
            return Err(format!("page {number} has keys that are out of order, or belong to another page"));
        }
        let keys = wanted.unwrap_or_default();
        for (at, node) in nodes.iter().enumerate() {
            let flow = if kind == BRANCH {
                let next = nodes.get(at + 1).map(|next| next.key);
                if next.is_some_and(|next| next <= keys.from) {
                    continue;
                }
                let from = if at == 0 { holds.from } else { holds.from.max(node.key) };
                let holds = Keys { from, until: next.into_iter().chain(holds.until).min() };
                self.descend(Place { number: node.child(), depth: depth + 1, holds }, wanted, visit)?
            } else if node.key < keys.from {
                continue;
            } else {
                let value = node.value(self.last_page).ok_or_else(|| malformed(number))?;
                match value {
                    _ if keys.is_after(node.key) => ControlFlow::Break(()),
                    Value::Here(value) => visit(node.key, value),
                    Value::Long { first, bytes } => self.visit_long(node.key, first, bytes, visit)?,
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
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, String> {
        let head = self.page(first)?;
        let end = bytes.saturating_add(HEADER_BYTES);
        let needed = end.div_ceil(self.pages.page_bytes);
        let count = u32_at(head.bytes(), WORD + 4)
            .filter(|count| (needed..=self.last_page - first + 1).contains(count))
            .filter(|_| u16_at(head.bytes(), WORD + 2) == Some(LONG))
            .ok_or_else(|| malformed(first))?;
        self.used.extend(first + 1..first + count);
        let all = if needed == 1 { head } else { self.read(first, needed)? };
        Ok(visit(key, all.bytes().get(HEADER_BYTES..end).ok_or_else(|| malformed(first))?))
    }

    /// Reads a page that begins with its own number.
    fn page(&mut self, number: usize) -> Result<Block, String> {
        if !(FIRST_PAGE..=self.last_page).contains(&number) {
            return Err(format!("page {number} does not exist"));
        }
        let page = self.read(number, 1)?;
        if word_at(page.bytes(), 0) != Some(number) {
            return Err(format!("page {number} is blank, or holds the content of another place"));
        }
        self.used.push(number);
        Ok(page)
    }

    fn read(&self, first: usize, count: usize) -> Result<Block, String> {
        let Pages { file, page_bytes, .. } = self.pages;
        let offset = first as u64 * *page_bytes as u64;
        let mut block =
            Block::new(count * page_bytes, if self.direct.is_some() { DIRECT_ALIGNMENT } else { 1 });
        let read = match self.direct.as_ref().map(|direct| direct.read_exact_at(block.bytes_mut(), offset)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => file.read_exact_at(block.bytes_mut(), offset),
        };
        read.map(|()| block).map_err(|error| format!("page {first} cannot be read: {error}"))
    }
}

impl Keys<'_> {
    fn is_after(&self, key: &[u8]) -> bool {
        self.until.is_some_and(|until| until <= key)
    }
}

/// Whether a binary search among a page's keys finds every wanted one: lower keys come first, higher ones
/// last, and the wanted ones ascend and lie in the range that the page `holds`.
fn is_searchable<'k>(keys: impl Iterator<Item = &'k [u8]>, wanted: Keys<'_>, holds: Keys<'_>) -> bool {
    let (mut last, mut is_past) = (None, false);
    for key in keys {
        let is_in_place = if key < wanted.from {
            last.is_none() && !is_past && holds.from <= wanted.from
        } else if wanted.is_after(key) {
            is_past = true;
            true
        } else {
            !is_past && last.replace(key) < Some(key) && holds.from <= key && !holds.is_after(key)
        };
        if !is_in_place {
            return false;
        }
    }
    true
}

/// A page in a tree.
#[derive(Clone, Copy)]
struct Place<'k> {
    number: usize,
    depth: usize,
    /// The keys that searches look for in this page.
    holds: Keys<'k>,
}

struct Node<'p> {
    /// The size of a leaf's value, or the low bits of a branch's child.
    size: usize,
    flags: usize,
    key: &'p [u8],
    /// The page from the end of the key on.
    rest: &'p [u8],
}

enum Value<'p> {
    Here(&'p [u8]),
    Long { first: usize, bytes: usize },
}

impl<'p> Node<'p> {
    fn child(&self) -> usize {
        self.size | self.flags.checked_shl(32).unwrap_or(0)
    }

    fn value(&self, last_page: usize) -> Option<Value<'p>> {
        match self.flags {
            0 | IS_TREE => self.rest.get(..self.size).map(Value::Here),
            IS_LONG => word_at(self.rest, 0)
                .filter(|first| *first <= last_page)
                .map(|first| Value::Long { first, bytes: self.size }),
            _ => None,
        }
    }
}

/// Returns the kind and the nodes of a branch or a leaf.
fn nodes_of(page: &[u8]) -> Option<(usize, Vec<Node<'_>>)> {
    let (kind, lower, upper) = (u16_at(page, WORD + 2)?, u16_at(page, WORD + 4)?, u16_at(page, WORD + 6)?);
    let node = |offset: &[u8; 2]| {
        let offset = usize::from(u16::from_ne_bytes(*offset));
        let node = page.get(offset..).filter(|_| upper <= offset && offset % 2 == 0)?;
        let (key, rest) = node.get(8..)?.split_at_checked(u16_at(node, 6)?)?;
        Some(Node { size: u32_at(node, 0)?, flags: u16_at(node, 4)?, key, rest })
    };
    let (offsets, odd) = page.get(HEADER_BYTES..lower)?.as_chunks();
    let is_tree = kind == LEAF && !offsets.is_empty() || kind == BRANCH && 1 < offsets.len();
    if !is_tree || !odd.is_empty() || upper < lower {
        return None;
    }
    Some((kind, offsets.iter().map(node).collect::<Option<_>>()?))
}

fn root_of(tree: &[u8]) -> Option<Option<usize>> {
    word_at(tree, TREE_BYTES - WORD).map(|root| (root != usize::MAX).then_some(root))
}

/// The root of a tree without flags. A flag would change how LMDB compares the keys.
fn plain_root_of(tree: &[u8]) -> Option<Option<usize>> {
    root_of(tree).filter(|_| u16_at(tree, 4) == Some(0))
}

fn malformed(page: usize) -> String {
    format!("page {page} is malformed")
}

fn word_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(usize::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?).try_into().ok()
}

fn u16_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?).into())
}

/// Bytes at an aligned address.
struct Block {
    buffer: Vec<u8>,
    start: usize,
}

impl Block {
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

    fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.buffer[self.start..]
    }
}

const WORD: usize = size_of::<usize>();
const HEADER_BYTES: usize = WORD + 8;
const TREE_BYTES: usize = 8 + 5 * WORD;
/// The first page that a tree may use.
const FIRST_PAGE: usize = 2;
/// The depth of LMDB's cursor.
const DEPTH_MAX: usize = 32;
/// A direct read needs a buffer that begins at a multiple of the device's block size.
const DIRECT_ALIGNMENT: usize = 4096;

// Kinds of pages.
const BRANCH: usize = 1;
const LEAF: usize = 2;
const LONG: usize = 4;

// Flags of a leaf's node.
const IS_LONG: usize = 1;
const IS_TREE: usize = 2;

const _: () = assert!(cfg!(target_endian = "little"), "a node's two halves are read as one number");
