//! A segment of the log: a file with a header page that names the entry it follows, then entries.
//!
//! ```text
//!    0  header, sealed ("FOGFUNLG", CBOR below), zeros behind it
//! 2048  the same once more: one damaged sector does not cost a segment
//! 4096  a ballot that repeats the header: one damaged block does not cost a segment either
//! 4160  entries
//!
//! CBOR map   0 format (1) │ 1 segment number │ 2 random number │ 3 the entry it follows
//!            4 identity of the data directory │ 5 ballot [term, vote], if the board has ever voted
//! ```
//! A name is `log-` or `spare-` plus the number in 16 hexadecimal digits. A segment is written and synced as
//! a spare before it is renamed, so a `log-` file has its header and first entries unless it is damaged. The
//! contents of a spare are never read.
//!
//! A segment supersedes all entries after the one it follows in segments with lower numbers. All entries up
//! to that one had been synced when the header was written.

use std::io;
use std::ops::Range;

use fogfun_core::limits::{Limit, READ_ATTEMPTS_MAX};

use super::entry::{ENTRY_HEADER_BYTES, StoredEntry, encode_ballot};
use super::sealed_block::{seal, unseal};
use super::{LogDirectory, TermAndVote};

/// The format version, which covers the manifest, the segments and the entries.
pub(super) const FORMAT: u32 = 1;
/// The offset of the first entry or ballot. The header has its own page, so that no append writes to it.
pub(super) const SEGMENT_HEADER_BYTES: usize = 4096;

#[derive(minicbor::Encode, minicbor::Decode, Clone, Copy, PartialEq, Eq, Debug)]
#[cbor(map)]
pub(super) struct SegmentHeader {
    #[n(0)]
    pub(super) format: u32,
    #[n(1)]
    pub(super) number: u64,
    #[n(2)]
    pub(super) random: u64,
    #[n(3)]
    pub(super) follows: u64,
    #[n(4)]
    pub(super) identity: u64,
    #[n(5)]
    pub(super) term_and_vote: Option<TermAndVote>,
}

impl SegmentHeader {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        seal(out, MAGIC, self);
        assert!(out.len() - start <= COPY_OFFSET, "a header fits its half of the page");
        out.resize(start + COPY_OFFSET, 0);
        out.extend_from_within(start..start + COPY_OFFSET);
        let more = [self.number.to_le_bytes(), self.identity.to_le_bytes()];
        encode_ballot(
            out,
            self.random,
            self.follows,
            self.term_and_vote.unwrap_or_default(),
            more.as_flattened(),
        );
    }

    /// Reads the header of the segment `number`; `None` if no copy can be read. A copy with another number is
    /// left over from the file's previous use.
    pub(super) fn read<D: LogDirectory>(disk: &mut D, number: u64) -> io::Result<Option<Self>> {
        let mut file = disk.open(&log_name(number))?;
        let length = disk.length(&mut file)?;
        let mut read = |offset: usize, bytes_max: usize| {
            let rest = usize::try_from(length.saturating_sub(offset as u64)).unwrap_or(bytes_max);
            let mut bytes = vec![0; rest.min(bytes_max)];
            let is_read =
                (0..READ_ATTEMPTS_MAX).any(|_| disk.read(&mut file, offset as u64, &mut bytes).is_ok());
            is_read.then_some(bytes)
        };
        let is_own = |header: &Self| header.number == number;
        let mut sealed = |offset| Self::decode(&read(offset, COPY_OFFSET)?).filter(is_own);
        let header = sealed(0).or_else(|| sealed(COPY_OFFSET));
        Ok(header.or_else(|| Self::from_ballot(&read(SEGMENT_HEADER_BYTES, BALLOT_BYTES)?).filter(is_own)))
    }

    /// Rebuilds a segment's header from the ballot record at its beginning, which repeats the header's
    /// fields. Segments of earlier versions have no such record.
    fn from_ballot(bytes: &[u8]) -> Option<Self> {
        let random = u64::from_le_bytes(*bytes.get(8..)?.first_chunk()?);
        let stored = StoredEntry::decode(bytes, random)?;
        let term_and_vote =
            Some(stored.term_and_vote()?).filter(|term_and_vote| *term_and_vote != TermAndVote::default());
        let [_vote, number, identity] = stored.payload.as_chunks().0 else { return None };
        let number = u64::from_le_bytes(*number);
        let identity = u64::from_le_bytes(*identity);
        Some(Self { format: FORMAT, number, random, follows: stored.synced, identity, term_and_vote })
    }

    /// Decodes the sealed header at the start of `bytes`.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        unseal(bytes, MAGIC)
    }
}

/// The metadata of a segment in the log.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) random: u64,
    pub(super) follows: u64,
    /// The segment's last valid entry; `follows` if it has none.
    pub(super) last: u64,
    /// The offset at which the entry `last` ends.
    pub(super) end: u64,
}

impl Segment {
    pub(super) fn empty(number: u64, random: u64, follows: u64) -> Self {
        Self { number, random, follows, last: follows, end: SEGMENT_HEADER_BYTES as u64 }
    }
}

/// A parsed file name of the log's directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LogFileName {
    Log(u64),
    Spare(u64),
    Manifest(u64),
    ManifestNew,
    Other,
}

impl LogFileName {
    pub(super) fn parse(name: &str) -> Self {
        let number = |prefix: &str| {
            let digits = name.strip_prefix(prefix)?;
            let number = u64::from_str_radix(digits, 16).ok()?;
            (format!("{number:016x}") == digits).then_some(number)
        };
        if name == MANIFEST_NEW {
            Self::ManifestNew
        } else if let Some(number) = number("log-") {
            Self::Log(number)
        } else if let Some(number) = number("spare-") {
            Self::Spare(number)
        } else if let Some(number) = number("manifest-") {
            Self::Manifest(number)
        } else {
            Self::Other
        }
    }
}

/// The numbers of the directory's files, by kind, ascending.
#[derive(Default)]
pub(super) struct DirectoryListing {
    pub(super) logs: Vec<u64>,
    pub(super) spares: Vec<u64>,
    pub(super) manifests: Vec<u64>,
}

impl DirectoryListing {
    pub(super) fn read<D: LogDirectory>(disk: &mut D) -> io::Result<Self> {
        let mut listing = Self::default();
        for name in disk.list()? {
            match LogFileName::parse(&name) {
                LogFileName::Log(number) => listing.logs.push(number),
                LogFileName::Spare(number) => listing.spares.push(number),
                LogFileName::Manifest(number) => listing.manifests.push(number),
                LogFileName::ManifestNew | LogFileName::Other => {}
            }
        }
        listing.logs.sort_unstable();
        listing.spares.sort_unstable();
        listing.manifests.sort_unstable();
        Ok(listing)
    }

    pub(super) fn number_next(&self) -> u64 {
        let last = |numbers: &[u64]| numbers.last().copied().unwrap_or(0);
        last(&self.logs).max(last(&self.spares)) + 1
    }
}

pub(super) fn log_name(number: u64) -> String {
    format!("log-{number:016x}")
}

/// The name of a spare file, which will be reused as a segment of the log.
pub(super) fn spare_name(number: u64) -> String {
    format!("spare-{number:016x}")
}

pub(super) const MANIFEST_NEW: &str = "manifest.new";

/// A segment's bytes as far as they can be read.
#[derive(Default, Debug)]
pub(super) struct SegmentBytes {
    pub(super) bytes: Vec<u8>,
    /// Pages that could not be read and are zero in `bytes`.
    pub(super) unreadable: Vec<Range<usize>>,
}

impl SegmentBytes {
    /// Reads a whole file; a page that cannot be read after several attempts is noted, not an error.
    pub(super) fn read<D: LogDirectory>(&mut self, disk: &mut D, name: &str) -> io::Result<()> {
        self.bytes.clear();
        self.unreadable.clear();
        let mut file = disk.open(name)?;
        let length = disk.length(&mut file)?;
        let length = usize::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge)?;
        self.bytes.resize(length, 0);
        for start in (0..length).step_by(READ_BYTES.get()) {
            let end = length.min(start + READ_BYTES.get());
            let chunk = &mut self.bytes[start..end];
            if disk.read(&mut file, start as u64, chunk).is_ok() {
                continue;
            }
            for page in (start..end).step_by(PAGE_BYTES) {
                let page = page..end.min(page + PAGE_BYTES);
                let bytes = &mut self.bytes[page.clone()];
                let is_read =
                    (0..READ_ATTEMPTS_MAX).any(|_| disk.read(&mut file, page.start as u64, bytes).is_ok());
                if !is_read {
                    bytes.fill(0);
                    self.unreadable.push(page);
                }
            }
        }
        Ok(())
    }

    pub(super) fn is_unreadable(&self, range: &Range<usize>) -> bool {
        self.unreadable.iter().any(|page| page.start < range.end && range.start < page.end)
    }
}

const MAGIC: [u8; 8] = *b"FOGFUNLG";
const COPY_OFFSET: usize = SEGMENT_HEADER_BYTES / 2;
/// The size of the ballot record that begins a segment and repeats its header: an entry header, then vote,
/// segment number and identity.
const BALLOT_BYTES: usize = ENTRY_HEADER_BYTES + 3 * size_of::<u64>();
/// A segment file is read in chunks of this size.
const READ_BYTES: Limit<usize> = Limit { real: 256 * 1024, tiny: 2 * PAGE_BYTES };
/// The smallest unit that a disk writes or loses.
pub(super) const PAGE_BYTES: usize = 4096;
