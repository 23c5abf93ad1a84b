//! Reads the pages of a damaged file, and rescues the entries of leaves whose structure is broken.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use fogfun_core::limits::READ_ATTEMPTS_MAX;
use fogfun_store::audit::unseal;

use crate::page::{
    HEAD_BYTES, LeafValue, MetaPage, NODE_HEAD_BYTES, Page, PageEntry, PageKind, SIGNED_BYTES,
};

pub(super) struct PageReader {
    /// LMDB's data file; `None` if it does not exist.
    file: Option<File>,
    length: u64,
    page_bytes: usize,
}

/// A page as it was read, and its place in the file.
pub(super) struct LoadedPage {
    number: usize,
    bytes: Vec<u8>,
}

/// Keys with their values, each of which still ends with its checksum.
pub(super) type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// The entries of a page that pass their checksums.
#[derive(Default)]
pub(super) struct IntactEntries {
    pub(super) entries: Entries,
    /// The keys, possibly garbled, of entries that fail their checksums.
    pub(super) broken: Vec<Vec<u8>>,
    pub(super) overflow: Vec<Range<usize>>,
    /// Whether `entries` and `broken` together cover all entries of the page.
    pub(super) is_complete: bool,
    /// Whether the page is undamaged, so that LMDB would read exactly `entries` from it.
    pub(super) is_whole: bool,
}

impl PageReader {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let length = file.as_ref().map(File::metadata).transpose()?.map_or(0, |metadata| metadata.len());
        let mut pages = Self { file, length, page_bytes: PAGE_SIZES[0] };
        // Find the page size by trying each one: with the right size, pages begin with their own numbers.
        // LMDB's meta pages state the size, but they may be lost.
        let numbered = |size: &usize| {
            let has_own = |number: &usize| {
                pages
                    .bytes((number * size) as u64, HEAD_BYTES)
                    .is_some_and(|head| Page(&head).number() == Some(*number))
            };
            (1..64).filter(has_own).count()
        };
        pages.page_bytes = PAGE_SIZES.into_iter().rev().max_by_key(numbered).unwrap_or(PAGE_SIZES[0]);
        Ok(pages)
    }

    /// Whether a program with another word size wrote the file.
    pub(super) fn is_of_other_word_size(&self) -> bool {
        let mut heads =
            [0].into_iter().chain(PAGE_SIZES).filter_map(|at| self.bytes(at as u64, SIGNED_BYTES));
        self.headers().is_empty() && heads.any(|head| Page(&head).is_of_other_word_size())
    }

    pub(super) fn count(&self) -> usize {
        usize::try_from(self.length / self.page_bytes as u64).unwrap_or(usize::MAX)
    }

    /// LMDB's meta pages that can still be read, the newest commit first.
    pub(super) fn headers(&self) -> Vec<MetaPage> {
        let mut headers: Vec<MetaPage> = (0..2).filter_map(|number| self.page(number)?.header()).collect();
        headers.sort_by_key(|header| std::cmp::Reverse(header.commit));
        headers
    }

    /// `None` if the page is beyond the file's end or unreadable.
    pub(super) fn page(&self, number: usize) -> Option<LoadedPage> {
        Some(LoadedPage { number, bytes: self.bytes_from(number, self.page_bytes)? })
    }

    /// Reads a leaf entry's value. Also returns the overflow pages that hold it, if any, and whether the head
    /// of the first one is valid.
    pub(super) fn value(&self, node: &PageEntry<'_>) -> Option<(Vec<u8>, Range<usize>, bool)> {
        match node.value()? {
            LeafValue::Here(value) => Some((value.to_vec(), 0..0, true)),
            LeafValue::Overflow { first, bytes } if bytes <= VALUE_BYTES_MAX => {
                let mut bytes = self.bytes_from(first, HEAD_BYTES + bytes)?;
                let possible = bytes.len().div_ceil(self.page_bytes)..=self.count().saturating_sub(first);
                let head = Page(&bytes);
                let count = head
                    .overflow_pages()
                    .filter(|count| head.number() == Some(first) && possible.contains(count));
                bytes.drain(..HEAD_BYTES);
                Some((bytes, first..first + count.unwrap_or(0), count.is_some()))
            }
            LeafValue::Overflow { .. } | LeafValue::Database(_) => None,
        }
    }

    /// Reads a leaf whose values end with a checksum. In a damaged page it corrects single flipped bits, and
    /// looks for entries that no pointer leads to.
    pub(super) fn sealed(&self, page: &mut LoadedPage) -> IntactEntries {
        let pointers: Vec<usize> = page.page().pointers().into_iter().flatten().collect();
        let is_complete = page.is_intact(PageKind::Leaf);
        let mut leaf = IntactEntries { is_complete, is_whole: is_complete, ..IntactEntries::default() };

        let mut failed = Vec::new();
        for &at in &pointers {
            match self.entry(page, at) {
                Some((key, (value, overflow, is_right))) => {
                    leaf.is_whole &=
                        is_right && leaf.entries.last_key_value().is_none_or(|last| *last.0 < key);
                    leaf.overflow.push(overflow);
                    leaf.entries.insert(key, value);
                }
                None => failed.push(at),
            }
        }
        leaf.is_whole &= failed.is_empty();
        if leaf.is_whole {
            return leaf;
        }

        if failed.len() <= BIT_REPAIRS_MAX {
            failed.retain(|&at| !self.repair_bit(page, at));
        }

        // Search the page for entries that no pointer leads to. Skip the free space if its end is known,
        // because it may hold remains of deleted entries.
        let first_node = if is_complete { page.page().first_node() } else { None };
        let mut at = first_node.unwrap_or(HEAD_BYTES);
        while at < page.bytes.len() {
            let entry = self.entry(page, at);
            at += entry.as_ref().map_or(2, |(key, _)| (NODE_HEAD_BYTES + key.len()).next_multiple_of(2));
            leaf.entries.extend(entry.map(|(key, (value, ..))| (key, value)));
        }

        if leaf.entries.len() < pointers.len() {
            leaf.broken = failed.iter().filter_map(|&at| Some(page.page().node(at)?.key.to_vec())).collect();
            leaf.broken.retain(|key| !key.is_empty());
            leaf.is_complete &= leaf.entries.len() + leaf.broken.len() == pointers.len();
        }
        leaf
    }

    #[expect(clippy::type_complexity, reason = "the key, and the result of `value`")]
    fn entry(&self, page: &LoadedPage, at: usize) -> Option<(Vec<u8>, (Vec<u8>, Range<usize>, bool))> {
        let node = page.page().node(at).filter(|node| !node.key.is_empty())?;
        let value = self.value(&node)?;
        (unseal(node.key, &value.0).is_ok() || is_delete(node.key, &value.0))
            .then(|| (node.key.to_vec(), value))
    }

    /// Tries to repair the entry at offset `at`: flips each of its bits in turn, and keeps the flip with
    /// which it passes its checksum. The sum of the key group confirms the result later.
    fn repair_bit(&self, page: &mut LoadedPage, at: usize) -> bool {
        for place in at..page.bytes.len().min(at + BIT_REPAIR_BYTES_MAX) {
            for bit in 0..8 {
                page.bytes[place] ^= 1 << bit;
                // Consider only values stored in this page. Trying one in overflow pages would cost a disk
                // read for each bit.
                let value = page.page().node(at).and_then(|node| node.value());
                if matches!(value, Some(LeafValue::Here(_))) && self.entry(page, at).is_some() {
                    return true;
                }
                page.bytes[place] ^= 1 << bit;
            }
        }
        false
    }

    fn bytes_from(&self, page: usize, length: usize) -> Option<Vec<u8>> {
        self.bytes((page as u64).checked_mul(self.page_bytes as u64)?, length)
    }

    fn bytes(&self, offset: u64, length: usize) -> Option<Vec<u8>> {
        if offset.saturating_add(length as u64) > self.length {
            return None;
        }
        let file = self.file.as_ref()?;
        let mut bytes = vec![0; length];
        (0..READ_ATTEMPTS_MAX).any(|_| file.read_exact_at(&mut bytes, offset).is_ok()).then_some(bytes)
    }
}

impl LoadedPage {
    pub(super) fn page(&self) -> Page<'_> {
        Page(&self.bytes)
    }

    /// The entries of this branch or leaf page; `None` if it is not of this `kind` or its structure is
    /// damaged.
    pub(super) fn nodes(&self, kind: PageKind) -> Option<Vec<PageEntry<'_>>> {
        self.is_intact(kind).then(|| self.page().nodes())?
    }

    /// Whether the page's head is intact: it states this `kind` and the page's own number, and agrees with
    /// the pointers on where the entries begin.
    fn is_intact(&self, kind: PageKind) -> bool {
        let first = self.page().pointers().and_then(Iterator::min);
        self.has_head(kind) && first.is_some() && first == self.page().first_node()
    }

    fn has_head(&self, kind: PageKind) -> bool {
        self.page().number() == Some(self.number) && self.page().is(kind)
    }

    fn header(&self) -> Option<MetaPage> {
        if !self.has_head(PageKind::Header) {
            return None;
        }
        let header = self.page().header()?;
        (header.is_signed && header.commit % 2 == self.number).then_some(header)
    }
}

/// Whether `stored` marks a delete that was diverted to `meta` because `values` was damaged. The marker is
/// the inverted checksum of an empty value.
pub(super) fn is_delete(key: &[u8], stored: &[u8]) -> bool {
    <[u8; 4]>::try_from(stored).is_ok_and(|stored| unseal(key, &stored.map(|byte| !byte)).is_ok())
}

/// LMDB uses the kernel's page size, up to 32 KiB.
const PAGE_SIZES: [usize; 4] = [4096, 8192, 16384, 32768];
/// An entry that claims a larger value is damaged. The free list of a database of 32 GiB still fits.
const VALUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Single flipped bits are repaired only in a page where at most this many entries fail their checksums. More
/// failures indicate worse damage.
const BIT_REPAIRS_MAX: usize = 2;
/// The search for a flipped bit covers this many bytes of an entry: the largest entry of a 4 KiB page. It
/// costs 16,384 checksums.
const BIT_REPAIR_BYTES_MAX: usize = 2048;
