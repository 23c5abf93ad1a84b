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
pub(super) enum Kind {
    Branch = 1,
    Leaf = 2,
    Overflow = 4,
    Header = 8,
}

pub(super) struct PageEntry<'p> {
    pub(super) key: &'p [u8],
    /// The size of a leaf's value, or the low bits of a branch's child.
    size: usize,
    flags: usize,
    /// The page from the end of the key on.
    rest: &'p [u8],
}

pub(super) enum Value<'p> {
    Here(&'p [u8]),
    /// A value of the directory, for [`Database::named`].
    Database(&'p [u8]),
    /// The value follows the head of the page `first`.
    Overflow {
        first: usize,
        bytes: usize,
    },
}

/// One of the two pages that LMDB's commits write in turn.
#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) commit: usize,
    pub(super) last_page: usize,
    /// Lists the pages that this commit does not use.
    pub(super) free_list: Database,
    /// The database that lists the other databases by name.
    pub(super) directory: Database,
    /// Whether magic, version and page size are those that LMDB expects when it opens the file.
    pub(super) is_signed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Database {
    /// An empty database has no root.
    pub(super) root: Option<usize>,
    pub(super) depth: usize,
    /// The numbers of its pages and of its entries.
    pub(super) size: (usize, usize),
    /// Whether its flags are those that FogFun gives it. Another flag changes how LMDB compares the keys.
    pub(super) is_plain: bool,
}

impl<'p> Page<'p> {
    /// The place in the file for which the page was written.
    pub(super) fn number(self) -> Option<usize> {
        word_at(self.0, 0)
    }

    pub(super) fn is(self, kind: Kind) -> bool {
        u16_at(self.0, WORD + 2) == Some(kind as usize)
    }

    /// The nodes of a branch or a leaf, if LMDB can follow every pointer to them.
    pub(super) fn nodes(self) -> Option<Vec<PageEntry<'p>>> {
        let pointers = self.pointers()?;
        let first = self.first_node()?;
        let count = pointers.len();
        let is_tree = self.is(Kind::Leaf) && count > 0 || self.is(Kind::Branch) && count > 1;
        if !is_tree || first < HEAD_BYTES + 2 * count {
            return None;
        }
        pointers.map(|at| if at >= first && at % 2 == 0 { self.node(at) } else { None }).collect()
    }

    /// The offsets of the nodes, in key order.
    pub(super) fn pointers(self) -> Option<impl ExactSizeIterator<Item = usize> + use<'p>> {
        let (pointers, []) = self.0.get(HEAD_BYTES..u16_at(self.0, WORD + 4)?)?.as_chunks() else {
            return None;
        };
        Some(pointers.iter().map(|bytes| usize::from(u16::from_ne_bytes(*bytes))))
    }

    /// The offset at which the free space ends.
    pub(super) fn first_node(self) -> Option<usize> {
        u16_at(self.0, WORD + 6)
    }

    pub(super) fn node(self, at: usize) -> Option<PageEntry<'p>> {
        let bytes = self.0.get(at..)?;
        let (key, rest) = bytes.get(NODE_HEAD_BYTES..)?.split_at_checked(u16_at(bytes, 6)?)?;
        Some(PageEntry { key, size: u32_at(bytes, 0)?, flags: u16_at(bytes, 4)?, rest })
    }

    /// The number of overflow pages that begin with this one.
    pub(super) fn overflow_pages(self) -> Option<usize> {
        if self.is(Kind::Overflow) { u32_at(self.0, WORD + 4) } else { None }
    }

    pub(super) fn header(self) -> Option<Header> {
        let bytes = self.0.get(HEAD_BYTES..)?;
        let databases = bytes.get(8 + 2 * WORD..)?;
        Some(Header {
            free_list: Database::decode(databases, FREE_LIST_FLAGS)?,
            directory: Database::named(databases.get(DATABASE_BYTES..2 * DATABASE_BYTES)?)?,
            last_page: word_at(databases, 2 * DATABASE_BYTES)?,
            commit: word_at(databases, 2 * DATABASE_BYTES + WORD)?,
            is_signed: bytes.starts_with(&MAGIC)
                && u32_at(bytes, 4) == Some(VERSION)
                && u32_at(databases, 0) == Some(self.0.len()),
        })
    }

    /// Whether this is the beginning of a header that a program with another word size wrote.
    pub(super) fn is_of_other_word_size(self) -> bool {
        let head_bytes = if WORD == 8 { 4 + 8 } else { 8 + 8 };
        self.0.get(head_bytes..).is_some_and(|bytes| bytes.starts_with(&MAGIC))
    }
}

impl<'p> PageEntry<'p> {
    /// The page to which a node of a branch leads.
    pub(super) fn child(&self) -> usize {
        self.size | self.flags.checked_shl(32).unwrap_or(0)
    }

    /// The value of a node of a leaf.
    pub(super) fn value(&self) -> Option<Value<'p>> {
        match self.flags {
            0 => self.rest.get(..self.size).map(Value::Here),
            NODE_IS_DATABASE => self.rest.get(..self.size).map(Value::Database),
            NODE_OVERFLOWS => Some(Value::Overflow { first: word_at(self.rest, 0)?, bytes: self.size }),
            _ => None,
        }
    }
}

impl Database {
    /// Decodes the directory, or a database that it names.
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

/// The name of a database, from its key in the directory.
pub(super) fn database_name(key: &[u8]) -> &[u8] {
    key.strip_suffix(&[0]).unwrap_or(key)
}

/// The pages in an entry of the free list. Its key is a commit, and its value a count and that many pages.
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
/// The bytes of a header up to the end of its magic, with any word size.
pub(super) const SIGNED_BYTES: usize = 8 + 8 + MAGIC.len();
/// The first page that a database may use.
pub(super) const FIRST_PAGE: usize = 2;

const WORD: usize = size_of::<usize>();
const DATABASE_BYTES: usize = 8 + 5 * WORD;
const MAGIC: [u8; 4] = 0xbeef_c0de_u32.to_ne_bytes();
const VERSION: usize = 1;
const NODE_OVERFLOWS: usize = 1;
const NODE_IS_DATABASE: usize = 2;
/// Integer keys. LMDB also notes here whether the file was created without a directory of its own.
const FREE_LIST_FLAGS: &[usize] = &[0x08, 0x4008];

const _: () = assert!(cfg!(target_endian = "little"), "a node's two halves are read as one number");
