//! Parses the pages of LMDB's file, and trusts none of their bytes.
//!
//! LMDB trusts every offset in a page and reads through a mapping, so a damaged page can crash the process.
//! This parser checks every bound. *W* is the size of a word; numbers have the processor's byte order.
//!
//! | structure | fields |
//! |---|---|
//! | page | own number W · unused 2 · kind 2 · end of the pointers 2 · first node 2 · pointers, 2 each |
//! | first overflow page | own number W · unused 2 · kind 2 · count of pages 4 · the value |
//! | node of a leaf | size of the value 4 · flags 2 · size of the key 2 · key · value, or its page W |
//! | node of a branch | child page 4, and 2 more if W is 8 · size of the key 2 · the child's first key |
//! | database | unused 4 · flags 2 · depth 2 · W each: branch, leaf and overflow pages, entries, root |
//! | pages 0 and 1 | page · magic 4 · version 4 · 2 W · free list · directory · last page W · commit W |
//!
//! The callers read the file and decide how to handle damage. The checks of a running node
//! ([`base`](super::base)) stop at the first fault; a repair ([`salvage`](super::salvage)) continues past it.

/// The bytes of a page. A method returns `None` if the requested data would lie outside the page.
#[derive(Clone, Copy)]
pub(super) struct Page<'p>(pub(super) &'p [u8]);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PageKind {
    Branch = 1,
    Leaf = 2,
    Overflow = 4,
    Header = 8,
}

pub(super) struct PageEntry<'p> {
    pub(super) key: &'p [u8],
    /// In a leaf page, the size of the value. In a branch page, the low 32 bits of the child's page number.
    size: usize,
    flags: usize,
    /// The page's bytes after this entry's key. In a leaf they begin with the value.
    rest: &'p [u8],
}

pub(super) enum LeafValue<'p> {
    Here(&'p [u8]),
    /// A value in LMDB's main database, which describes a named database. Decode it with
    /// [`DatabaseRecord::named`].
    Database(&'p [u8]),
    /// A large value of `bytes` bytes, stored in overflow pages. It begins after the head of the page
    /// `first`.
    Overflow {
        first: usize,
        bytes: usize,
    },
}

/// One of LMDB's two meta pages, which its commits overwrite in turn. It describes the trees of one commit.
#[derive(Clone, Copy)]
pub(super) struct MetaPage {
    pub(super) commit: usize,
    pub(super) last_page: usize,
    /// Lists the pages that this commit does not use.
    pub(super) free_list: DatabaseRecord,
    /// The database that lists the other databases by name.
    pub(super) directory: DatabaseRecord,
    /// Whether magic, version and page size are those that LMDB expects when it opens the file.
    pub(super) is_signed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct DatabaseRecord {
    /// The number of the B-tree's root page; `None` if the database is empty.
    pub(super) root: Option<usize>,
    pub(super) depth: usize,
    /// How many pages and how many entries the database has.
    pub(super) size: (usize, usize),
    /// Whether the database has exactly the flags that FogFun creates it with. Another flag would change how
    /// LMDB compares the keys.
    pub(super) is_plain: bool,
}

impl<'p> Page<'p> {
    /// The page number that this page states in its head. It differs from the page's position if the page is
    /// misplaced.
    pub(super) fn number(self) -> Option<usize> {
        word_at(self.0, 0)
    }

    pub(super) fn is(self, kind: PageKind) -> bool {
        u16_at(self.0, WORD + 2) == Some(kind as usize)
    }

    /// The entries of a branch or leaf page; `None` unless LMDB could safely follow every pointer to them.
    pub(super) fn nodes(self) -> Option<Vec<PageEntry<'p>>> {
        let pointers = self.pointers()?;
        let first = self.first_node()?;
        let count = pointers.len();
        let is_tree = self.is(PageKind::Leaf) && count > 0 || self.is(PageKind::Branch) && count > 1;
        if !is_tree || first < HEAD_BYTES + 2 * count {
            return None;
        }
        pointers.map(|at| if at >= first && at % 2 == 0 { self.node(at) } else { None }).collect()
    }

    /// The offsets of the page's entries, in key order.
    pub(super) fn pointers(self) -> Option<impl ExactSizeIterator<Item = usize> + use<'p>> {
        let (pointers, []) = self.0.get(HEAD_BYTES..u16_at(self.0, WORD + 4)?)?.as_chunks() else {
            return None;
        };
        Some(pointers.iter().map(|bytes| usize::from(u16::from_ne_bytes(*bytes))))
    }

    /// The offset at which the page's free space ends and its entries begin.
    pub(super) fn first_node(self) -> Option<usize> {
        u16_at(self.0, WORD + 6)
    }

    pub(super) fn node(self, at: usize) -> Option<PageEntry<'p>> {
        let bytes = self.0.get(at..)?;
        let (key, rest) = bytes.get(NODE_HEAD_BYTES..)?.split_at_checked(u16_at(bytes, 6)?)?;
        Some(PageEntry { key, size: u32_at(bytes, 0)?, flags: u16_at(bytes, 4)?, rest })
    }

    /// The length in pages of the run of overflow pages that this page begins; `None` for any other kind of
    /// page.
    pub(super) fn overflow_pages(self) -> Option<usize> {
        if self.is(PageKind::Overflow) { u32_at(self.0, WORD + 4) } else { None }
    }

    pub(super) fn header(self) -> Option<MetaPage> {
        let bytes = self.0.get(HEAD_BYTES..)?;
        let databases = bytes.get(8 + 2 * WORD..)?;
        Some(MetaPage {
            free_list: DatabaseRecord::decode(databases, FREE_LIST_FLAGS)?,
            directory: DatabaseRecord::named(databases.get(DATABASE_BYTES..2 * DATABASE_BYTES)?)?,
            last_page: word_at(databases, 2 * DATABASE_BYTES)?,
            commit: word_at(databases, 2 * DATABASE_BYTES + WORD)?,
            is_signed: bytes.starts_with(&MAGIC)
                && u32_at(bytes, 4) == Some(VERSION)
                && u32_at(databases, 0) == Some(self.0.len()),
        })
    }

    /// Whether these bytes begin an LMDB file that was written with the other word size (32 instead of 64
    /// bits, or the reverse).
    pub(super) fn is_of_other_word_size(self) -> bool {
        let head_bytes = if WORD == 8 { 4 + 8 } else { 8 + 8 };
        self.0.get(head_bytes..).is_some_and(|bytes| bytes.starts_with(&MAGIC))
    }
}

impl<'p> PageEntry<'p> {
    /// The number of the child page to which this entry of a branch page points.
    pub(super) fn child(&self) -> usize {
        self.size | self.flags.checked_shl(32).unwrap_or(0)
    }

    /// The value of this entry of a leaf page.
    pub(super) fn value(&self) -> Option<LeafValue<'p>> {
        match self.flags {
            0 => self.rest.get(..self.size).map(LeafValue::Here),
            NODE_IS_DATABASE => self.rest.get(..self.size).map(LeafValue::Database),
            NODE_OVERFLOWS => Some(LeafValue::Overflow { first: word_at(self.rest, 0)?, bytes: self.size }),
            _ => None,
        }
    }
}

impl DatabaseRecord {
    /// Decodes the description (root page, depth, size) of LMDB's main database, or of a named database that
    /// it lists.
    pub(super) fn named(bytes: &[u8]) -> Option<Self> {
        if bytes.len() == DATABASE_BYTES { Self::decode(bytes, &[0]) } else { None }
    }

    fn decode(bytes: &[u8], flags: &[usize]) -> Option<Self> {
        let [branches, leaves, overflow, entries, root] =
            [0, 1, 2, 3, 4].map(|at| word_at(bytes, 8 + at * WORD));
        Some(Self {
            root: Some(root?).filter(|root| *root != usize::MAX),
            depth: u16_at(bytes, 6)?,
            size: (branches?.saturating_add(leaves?).saturating_add(overflow?), entries?),
            is_plain: flags.contains(&u16_at(bytes, 4)?),
        })
    }
}

/// The name of a database, from its key in LMDB's main database, without the trailing NUL.
pub(super) fn database_name(key: &[u8]) -> &[u8] {
    key.strip_suffix(&[0]).unwrap_or(key)
}

/// Decodes the page numbers in one entry of LMDB's free list. Its key is a transaction id, and its value a
/// count followed by that many page numbers.
pub(super) fn free_pages(key: &[u8], value: &[u8]) -> Option<Vec<usize>> {
    if key.len() != WORD {
        return None;
    }
    let count = word_at(value, 0)?;
    (1..=count).map(|at| word_at(value, at * WORD).filter(|page| *page >= FIRST_PAGE)).collect()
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

pub(super) const HEAD_BYTES: usize = WORD + 8;
pub(super) const NODE_HEAD_BYTES: usize = 8;
/// How many bytes at the start of LMDB's file include its magic number, with either word size.
pub(super) const SIGNED_BYTES: usize = 8 + 8 + MAGIC.len();
/// The first page that a B-tree may use. Pages 0 and 1 are LMDB's meta pages.
pub(super) const FIRST_PAGE: usize = 2;

const WORD: usize = size_of::<usize>();
const DATABASE_BYTES: usize = 8 + 5 * WORD;
const MAGIC: [u8; 4] = 0xbeef_c0de_u32.to_ne_bytes();
const VERSION: usize = 1;
const NODE_OVERFLOWS: usize = 1;
const NODE_IS_DATABASE: usize = 2;
/// The valid flags of LMDB's free list: integer keys (0x08), optionally with `MDB_NOSUBDIR` (0x4000), which
/// LMDB also stores here.
const FREE_LIST_FLAGS: &[usize] = &[0x08, 0x4008];

const _: () = assert!(cfg!(target_endian = "little"), "a node's two halves are read as one number");
