//! Reads the pages of LMDB's file without trusting any of their bytes.
//!
//! LMDB maps its file and follows every offset in it, so a damaged page can end the process. This reader uses
//! `pread` and checks each offset. *W* is the size of a word; numbers have the processor's byte order.
//!
//! | part | layout |
//! |---|---|
//! | page | number W · 2 unused · flags u16 · end of the pointers u16 · first node u16 · pointers, u16 each |
//! | overflow page | number W · 2 unused · flags u16 · count of pages u32 · the value |
//! | node | size of the value, or child page, u32 · flags u16 · size of the key u16 · key · value |
//! | database | 4 unused · flags u16 · depth u16 · W each: branch, leaf, overflow pages, entries, root |
//! | header (pages 0, 1) | magic u32 · version u32 · 2 W · free list · directory · last page W · commit W |

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::limits::READ_ATTEMPTS_MAX;
use crate::store::audit::unseal;

pub(super) struct Pages {
    /// `None` if the file does not exist.
    file: Option<File>,
    length: u64,
    page_bytes: usize,
}

/// One of the two pages that LMDB's commits write in turn.
#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) commit: u64,
    pub(super) last_page: u64,
    /// Lists the pages that this commit does not use.
    pub(super) free_list: Database,
    /// Names the other databases.
    pub(super) directory: Database,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Database {
    pub(super) root: Option<u64>,
    pub(super) depth: usize,
    /// The numbers of its pages and of its entries.
    pub(super) size: (u64, u64),
    /// Whether its flags are those that FogFun gives it.
    pub(super) is_plain: bool,
}

pub(super) struct Page {
    number: u64,
    bytes: Vec<u8>,
}

/// Keys with their sealed values.
pub(super) type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// The entries of a page that pass their checksums.
#[derive(Default)]
pub(super) struct Sealed {
    pub(super) entries: Entries,
    /// The keys, possibly garbled, of entries that fail their checksums.
    pub(super) broken: Vec<Vec<u8>>,
    pub(super) overflow: Vec<Range<u64>>,
    /// The page has no entries besides `entries` and `broken`.
    pub(super) is_complete: bool,
    /// LMDB would read exactly `entries`.
    pub(super) is_whole: bool,
}

pub(super) struct Node<'p> {
    pub(super) key: &'p [u8],
    flags: u16,
    size: u32,
    /// The bytes behind the key, to the end of the page.
    rest: &'p [u8],
}

impl Pages {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let length = file.as_ref().map(File::metadata).transpose()?.map_or(0, |metadata| metadata.len());
        let mut pages = Self { file, length, page_bytes: PAGE_SIZES[0] };
        // The headers state the page size, but they may be lost. Each page begins with its own number.
        let numbered = |size: &usize| {
            let word_at = |number: u64| word(&pages.bytes(number * *size as u64, WORD)?, 0);
            (1..64).filter(|&number| word_at(number) == Some(number)).count()
        };
        pages.page_bytes = PAGE_SIZES.into_iter().rev().max_by_key(numbered).unwrap_or(PAGE_SIZES[0]);
        Ok(pages)
    }

    /// Whether a program with another word size wrote the file.
    pub(super) fn is_of_other_word_size(&self) -> bool {
        let head = if WORD == 8 { 4 + 8 } else { 8 + 8 };
        let mut places = [0].into_iter().chain(PAGE_SIZES).map(|page| (page + head) as u64);
        self.headers().is_empty() && places.any(|at| self.bytes(at, 4).is_some_and(|bytes| bytes == MAGIC))
    }

    pub(super) fn count(&self) -> u64 {
        self.length / self.page_bytes as u64
    }

    /// The headers that can be read, the newest first.
    pub(super) fn headers(&self) -> Vec<Header> {
        let mut headers: Vec<Header> = (0..2).filter_map(|number| self.page(number)?.header()).collect();
        headers.sort_by_key(|header| std::cmp::Reverse(header.commit));
        headers
    }

    /// `None` if the page is beyond the file's end or unreadable.
    pub(super) fn page(&self, number: u64) -> Option<Page> {
        Some(Page {
            number,
            bytes: self.bytes(number.checked_mul(self.page_bytes as u64)?, self.page_bytes)?,
        })
    }

    /// A node's value, the overflow pages that hold it, and whether their header is right.
    pub(super) fn value(&self, node: &Node<'_>) -> Option<(Vec<u8>, Range<u64>, bool)> {
        let size = usize::try_from(node.size).ok().filter(|size| *size <= VALUE_BYTES_MAX)?;
        match node.flags {
            0 => Some((node.rest.get(..size)?.to_vec(), 0..0, true)),
            NODE_OVERFLOWS => {
                let first = word(node.rest, 0)?;
                let mut bytes = self.bytes(first.checked_mul(self.page_bytes as u64)?, HEAD + size)?;
                let (count, needed) = (u32_at(&bytes, WORD + 4)?, (HEAD + size).div_ceil(self.page_bytes));
                let is_right = word(&bytes, 0) == Some(first)
                    && u16_at(&bytes, WORD + 2) == Some(OVERFLOW)
                    && (needed as u64..=self.count().saturating_sub(first)).contains(&count.into());
                bytes.drain(..HEAD);
                Some((bytes, first..first + if is_right { count.into() } else { 0 }, is_right))
            }
            _ => None,
        }
    }

    /// Reads a leaf whose values end with a checksum. In a damaged page it corrects single flipped bits, and
    /// looks for entries that no pointer leads to.
    pub(super) fn sealed(&self, page: &mut Page) -> Sealed {
        let pointers = page.pointers().unwrap_or_default();
        let is_complete = page.is(LEAF);
        let mut leaf = Sealed { is_complete, is_whole: is_complete, ..Sealed::default() };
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
        if failed.len() <= MENDED_MAX {
            failed.retain(|&at| !self.mend(page, at));
        }
        // The free space before the first node may hold remains of deleted entries.
        let mut at = page.first_node().filter(|_| is_complete).unwrap_or(HEAD);
        while at < page.bytes.len() {
            let entry = self.entry(page, at);
            at += entry.as_ref().map_or(2, |(key, _)| (NODE_HEAD + key.len()).next_multiple_of(2));
            leaf.entries.extend(entry.map(|(key, (value, ..))| (key, value)));
        }
        if leaf.entries.len() < pointers.len() {
            leaf.broken = failed.iter().filter_map(|&at| Some(page.node(at)?.key.to_vec())).collect();
            leaf.broken.retain(|key| !key.is_empty());
            leaf.is_complete &= leaf.entries.len() + leaf.broken.len() == pointers.len();
        }
        leaf
    }

    #[expect(clippy::type_complexity, reason = "the key, and the result of `value`")]
    fn entry(&self, page: &Page, at: usize) -> Option<(Vec<u8>, (Vec<u8>, Range<u64>, bool))> {
        let node = page.node(at).filter(|node| !node.key.is_empty())?;
        let value = self.value(&node)?;
        (unseal(node.key, &value.0).is_ok() || is_delete(node.key, &value.0))
            .then(|| (node.key.to_vec(), value))
    }

    /// Flips each bit of the node in turn, and keeps the flip with which the entry passes its checksum. The
    /// sum of the key group confirms the result later.
    fn mend(&self, page: &mut Page, at: usize) -> bool {
        for place in at..page.bytes.len().min(at + MENDED_BYTES_MAX) {
            for bit in 0..8 {
                page.bytes[place] ^= 1 << bit;
                // A trial with a value in overflow pages would cost a read of the disk.
                if page.node(at).is_some_and(|node| node.flags == 0) && self.entry(page, at).is_some() {
                    return true;
                }
                page.bytes[place] ^= 1 << bit;
            }
        }
        false
    }

    fn bytes(&self, offset: u64, length: usize) -> Option<Vec<u8>> {
        let file = self.file.as_ref().filter(|_| offset.saturating_add(length as u64) <= self.length)?;
        let mut bytes = vec![0; length];
        (0..READ_ATTEMPTS_MAX).any(|_| file.read_exact_at(&mut bytes, offset).is_ok()).then_some(bytes)
    }
}

impl Page {
    /// Whether the page claims to be a leaf, whatever its place.
    pub(super) fn is_some_leaf(&self) -> bool {
        u16_at(&self.bytes, WORD + 2) == Some(LEAF)
    }

    /// The nodes of a leaf with an intact structure.
    pub(super) fn leaf(&self) -> Option<Vec<Node<'_>>> {
        self.nodes(LEAF)
    }

    /// The children of a branch with an intact structure, each with its lowest key. The first key means
    /// nothing.
    pub(super) fn branch(&self) -> Option<Vec<(&[u8], u64)>> {
        let high = |node: &Node<'_>| if WORD == 8 { u64::from(node.flags) << 32 } else { 0 };
        Some(self.nodes(BRANCH)?.iter().map(|node| (node.key, high(node) | u64::from(node.size))).collect())
    }

    fn nodes(&self, kind: u16) -> Option<Vec<Node<'_>>> {
        self.pointers().filter(|_| self.is(kind))?.into_iter().map(|at| self.node(at)).collect()
    }

    /// Whether the page's header is that of an intact page of this kind, in this place.
    fn is(&self, kind: u16) -> bool {
        let first = self.pointers().and_then(|pointers| pointers.into_iter().min());
        self.has_head(kind) && first.is_some() && first == self.first_node()
    }

    fn has_head(&self, kind: u16) -> bool {
        word(&self.bytes, 0) == Some(self.number) && u16_at(&self.bytes, WORD + 2) == Some(kind)
    }

    fn first_node(&self) -> Option<usize> {
        u16_at(&self.bytes, WORD + 6).map(usize::from)
    }

    fn pointers(&self) -> Option<Vec<usize>> {
        let end = usize::from(u16_at(&self.bytes, WORD + 4)?);
        let (pointers, []) = self.bytes.get(HEAD..end)?.as_chunks() else { return None };
        Some(pointers.iter().map(|bytes| u16::from_ne_bytes(*bytes).into()).collect())
    }

    fn node(&self, at: usize) -> Option<Node<'_>> {
        let bytes = self.bytes.get(at..)?;
        let (key, rest) = bytes.get(NODE_HEAD..)?.split_at_checked(u16_at(bytes, 6)?.into())?;
        Some(Node { key, flags: u16_at(bytes, 4)?, size: u32_at(bytes, 0)?, rest })
    }

    fn header(&self) -> Option<Header> {
        let bytes =
            self.bytes.get(HEAD..).filter(|bytes| self.has_head(HEADER) && bytes.starts_with(&MAGIC))?;
        let databases = bytes.get(8 + 2 * WORD..)?;
        let header = Header {
            free_list: Database::decode(databases, FREE_LIST_FLAGS)?,
            directory: Database::decode(databases.get(DATABASE..)?, &[0])?,
            last_page: word(databases, 2 * DATABASE)?,
            commit: word(databases, 2 * DATABASE + WORD)?,
        };
        let is_right = u32_at(bytes, 4) == Some(VERSION)
            && u32_at(databases, 0).map(u64::from) == Some(self.bytes.len() as u64)
            && header.commit % 2 == self.number;
        is_right.then_some(header)
    }
}

impl Node<'_> {
    /// The database that this node of the directory names.
    pub(super) fn database(&self) -> Option<Database> {
        let is_database = self.flags == NODE_IS_DATABASE && usize::try_from(self.size) == Ok(DATABASE);
        Database::decode(self.rest, &[0]).filter(|_| is_database)
    }
}

impl Database {
    fn decode(bytes: &[u8], flags: &[u16]) -> Option<Self> {
        let [branches, leaves, overflow, entries, root] =
            [0, 1, 2, 3, 4].map(|at| word(bytes, 8 + at * WORD));
        Some(Self {
            root: Some(root?).filter(|root| *root != usize::MAX as u64),
            depth: u16_at(bytes, 6)?.into(),
            size: (branches?.saturating_add(leaves?).saturating_add(overflow?), entries?),
            is_plain: flags.contains(&u16_at(bytes, 4)?),
        })
    }
}

/// Whether this is a diverted delete: the inverted checksum of an empty value.
pub(super) fn is_delete(key: &[u8], stored: &[u8]) -> bool {
    <[u8; 4]>::try_from(stored).is_ok_and(|stored| unseal(key, &stored.map(|byte| !byte)).is_ok())
}

/// The page numbers in a value of the free list, which begins with their count.
pub(super) fn free_pages(value: &[u8]) -> Option<Vec<u64>> {
    (1..=usize::try_from(word(value, 0)?).ok()?).map(|at| word(value, at * WORD)).collect()
}

fn word(bytes: &[u8], at: usize) -> Option<u64> {
    Some(usize::from_ne_bytes(*bytes.get(at..)?.first_chunk()?) as u64)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

const WORD: usize = size_of::<usize>();
const HEAD: usize = WORD + 8;
const NODE_HEAD: usize = 8;
const DATABASE: usize = 8 + 5 * WORD;
const MAGIC: [u8; 4] = 0xbeef_c0de_u32.to_ne_bytes();
const VERSION: u32 = 1;
/// LMDB takes the kernel's page size, up to 32 KiB.
const PAGE_SIZES: [usize; 4] = [4096, 8192, 16384, 32768];
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const OVERFLOW: u16 = 4;
const HEADER: u16 = 8;
const NODE_OVERFLOWS: u16 = 1;
const NODE_IS_DATABASE: u16 = 2;
/// Integer keys. LMDB also notes here whether the file was created without a directory of its own.
const FREE_LIST_FLAGS: &[u16] = &[0x08, 0x4008];
/// A node that claims more bytes is damaged. The free list of a base of 32 GiB still fits.
const VALUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// A page with more failed entries has worse damage than flipped bits.
const MENDED_MAX: usize = 2;
/// A flipped bit is sought this far into a node: the largest node of a page of 4 KiB. Costs 16,384 checksums.
const MENDED_BYTES_MAX: usize = 2048;
