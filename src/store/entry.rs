//! One entry of the log: a checksummed header with its position, then a frame or session entries.
//!
//! ```text
//!  0  length of the payload   u32 LE
//!  4  CRC32C                  u32 LE, over bytes 0..4, 8..40 and the payload
//!  8  segment's random number u64 LE     a recycled segment's old entries carry another
//! 16  entry number            u64 LE     the previous entry's plus one
//! 24  synced up to            u64 LE     all entries up to this number were synced before this write
//! 32  kind                    u8         0 ballot, 1 frame, 2 session entries, 3 a leader's first,
//!                                        4 members, 5 checkpoint, 6 compressed frame
//! 33  term                    7 bytes LE 0 on a single board
//! 40  payload
//!     zeros up to the next multiple of 8
//! ```
//! A *ballot* has this layout but is not an entry: it carries the number of the next entry, the ballot's
//! term, and the vote (u64 LE) as payload. More payload may follow the vote.
//!
//! A frame's payload is its head in postcard (view, epoch, runtime ms, last synchronised pair of runtime and
//! Unix time), followed by its sections ([`fogfun_core::state::frame`]). Session entries are encoded like a
//! frame's records, without sections.

use bytes::Bytes;
use fogfun_core::state::epoch::{Epoch, EpochTimestamp};
use fogfun_core::state::frame::{MalformedFrame, encode_record, read_records, read_sections};
use serde::{Deserialize, Serialize};

use super::compression::{CompressionMode, compress, decompress};
use super::{LogEntry, LogPosition};

pub(super) const ENTRY_HEADER_BYTES: usize = 40;
/// Entries begin at multiples of this many bytes of the file.
pub(super) const ENTRY_ALIGNMENT: usize = 8;

/// A log entry, as boards store and replicate it. Its index is its position in the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicatedEntry {
    /// The term of the leader that proposed the entry, below 2^56; 0 on a single board.
    pub term: u64,
    /// The kind of payload: one of the constants of this type, or a kind from a newer version.
    pub kind: u8,
    pub payload: Bytes,
}

impl ReplicatedEntry {
    /// The kind of an entry that holds the changes of one epoch: a [`LogEntry::Frame`].
    pub const FRAME: u8 = 1;
    /// The kind of an entry that holds the progress of broker sessions: a [`LogEntry::SessionEntries`].
    pub const SESSION_ENTRIES: u8 = 2;
    /// The kind of the entry with which a new leader begins its term. Its payload is empty.
    pub const LEADS: u8 = 3;
    /// The kind of an entry that sets the cluster's members. The store does not interpret the payload.
    pub const MEMBERS: u8 = 4;
    /// The kind of an entry at which each board ends a fold, so that the boards can compare their databases.
    /// The payload is empty.
    pub const CHECKPOINT: u8 = 5;

    /// Encodes a node's entry as a proposal of the leader of `term`.
    pub fn new(term: u64, entry: &LogEntry) -> Self {
        let (kind, payload) = match entry {
            LogEntry::Frame { view, epoch, time, sections } => {
                let head = FrameHead {
                    view: *view,
                    epoch: epoch.0,
                    runtime_ms: time.runtime_ms,
                    proven: time.proven,
                };
                let bytes = FRAME_HEAD_BYTES_MAX + sections.iter().map(Vec::len).sum::<usize>();
                let mut payload = Vec::with_capacity(bytes);
                if let Err(error) = postcard::to_extend(&head, &mut payload) {
                    unreachable!("numbers in memory always encode: {error}");
                }
                sections.iter().for_each(|piece| payload.extend_from_slice(piece));
                (Self::FRAME, payload)
            }
            LogEntry::SessionEntries { records } => {
                let mut payload = Vec::new();
                for (key, value) in records {
                    encode_record(&mut payload, key, (!value.is_empty()).then_some(value));
                }
                (Self::SESSION_ENTRIES, payload)
            }
        };
        Self { term, kind, payload: payload.into() }
    }

    /// Whether this version can apply the entry. A follower checks this before it passes a received entry to
    /// its store, because the store panics at an entry that it cannot apply.
    pub fn is_understood(&self) -> bool {
        self.content().and_then(|content| content.visit(|_, _| ())).is_ok()
    }

    /// Bytes in the file without compression, padding included.
    pub(super) fn size(&self) -> u64 {
        size_of_payload(self.payload.len()) as u64
    }

    pub(super) fn content(&self) -> Result<EntryContent<'_>, MalformedFrame> {
        content_of(self.kind, &self.payload)
    }
}

/// A board's current term and vote. It is durable before any other board learns of it.
#[derive(minicbor::Encode, minicbor::Decode, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct TermAndVote {
    /// The highest term that the board has seen. Below 2^56.
    #[n(0)]
    pub term: u64,
    /// The identity of the board that got the vote in this term; 0 if no vote was cast.
    #[n(1)]
    pub vote: u64,
}

/// An entry or a ballot that was read from a segment and passed its checksum.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredEntry<'a> {
    pub(super) number: u64,
    pub(super) term: u64,
    pub(super) synced: u64,
    pub(super) kind: u8,
    pub(super) payload: &'a [u8],
}

pub(super) enum EntryContent<'a> {
    Frame {
        head: FrameHead,
        sections: &'a [u8],
    },
    SessionEntries {
        records: &'a [u8],
    },
    /// An entry that only Raft needs, and that changes no key. `members` is the payload of a membership
    /// entry, which the store does not interpret.
    OfRaft {
        members: Option<&'a [u8]>,
    },
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FrameHead {
    pub(super) view: u64,
    epoch: u64,
    runtime_ms: u64,
    proven: Option<(u64, u64)>,
}

impl FrameHead {
    pub(super) fn epoch(&self) -> Epoch {
        Epoch(self.epoch)
    }

    pub(super) fn time(&self) -> EpochTimestamp {
        EpochTimestamp { runtime_ms: self.runtime_ms, proven: self.proven }
    }
}

impl<'a> StoredEntry<'a> {
    /// Decodes the entry at the start of `bytes`. `None` if it is invalid, or if it lacks the segment's
    /// `random` number and so is left over from an earlier use of the file.
    pub(super) fn decode(bytes: &'a [u8], random: u64) -> Option<Self> {
        let header = bytes.first_chunk::<ENTRY_HEADER_BYTES>()?;
        if number_at::<8>(header)? != random {
            return None;
        }
        let payload = bytes[ENTRY_HEADER_BYTES..].get(..payload_length(header)?)?;
        let stored = u32::from_le_bytes(*header[4..].first_chunk()?);
        if checksum(header, payload) != stored {
            return None;
        }
        Some(Self {
            number: number_at::<16>(header)?,
            synced: number_at::<24>(header)?,
            kind: header[32],
            term: number_at::<32>(header)? >> 8,
            payload,
        })
    }

    /// Bytes in the file, padding included.
    pub(super) fn size(&self) -> usize {
        size_of_payload(self.payload.len())
    }

    /// Returns the entry as it was appended. A compressed frame is decompressed into `buffer`.
    pub(super) fn decompressed<'b>(self, buffer: &'b mut Vec<u8>) -> Result<StoredEntry<'b>, MalformedFrame>
    where
        'a: 'b,
    {
        if self.kind != KIND_COMPRESSED_FRAME {
            return Ok(self);
        }
        *buffer = decompress(self.payload)?;
        Ok(StoredEntry { kind: ReplicatedEntry::FRAME, payload: buffer, ..self })
    }

    /// The term and vote, if this record stores a ballot rather than a log entry.
    pub(super) fn term_and_vote(&self) -> Option<TermAndVote> {
        let vote = self.payload.first_chunk().copied().map(u64::from_le_bytes)?;
        (self.kind == KIND_BALLOT).then_some(TermAndVote { term: self.term, vote })
    }

    pub(super) fn content(&self) -> Result<EntryContent<'a>, MalformedFrame> {
        content_of(self.kind, self.payload)
    }

    pub(super) fn to_entry(self) -> ReplicatedEntry {
        ReplicatedEntry { term: self.term, kind: self.kind, payload: Bytes::copy_from_slice(self.payload) }
    }
}

fn content_of(kind: u8, payload: &[u8]) -> Result<EntryContent<'_>, MalformedFrame> {
    match kind {
        ReplicatedEntry::FRAME => {
            let (head, sections) = postcard::take_from_bytes(payload).map_err(|_| MalformedFrame)?;
            Ok(EntryContent::Frame { head, sections })
        }
        ReplicatedEntry::SESSION_ENTRIES => Ok(EntryContent::SessionEntries { records: payload }),
        ReplicatedEntry::LEADS | ReplicatedEntry::CHECKPOINT => Ok(EntryContent::OfRaft { members: None }),
        ReplicatedEntry::MEMBERS => Ok(EntryContent::OfRaft { members: Some(payload) }),
        _ => Err(MalformedFrame),
    }
}

impl<'a> EntryContent<'a> {
    /// Calls `visit(key, value)` for every record; `None` is a delete.
    pub(super) fn visit(
        &self,
        mut visit: impl FnMut(&'a [u8], Option<&'a [u8]>),
    ) -> Result<(), MalformedFrame> {
        match self {
            Self::Frame { sections, .. } => read_sections(sections, visit),
            Self::SessionEntries { records } => read_records(records, |key, value| {
                visit(key, value);
                Ok(())
            }),
            Self::OfRaft { .. } => Ok(()),
        }
    }
}

impl LogPosition {
    /// Advances this log position to `entry`, and takes over the epoch, time or members that the entry sets.
    pub(super) fn pass(&mut self, entry: u64, term: u64, content: &EntryContent<'_>) {
        self.entry = entry;
        self.term = term;
        match content {
            EntryContent::Frame { head, .. } => {
                self.epoch = head.epoch();
                self.view = head.view;
                self.time = head.time();
            }
            EntryContent::OfRaft { members: Some(members) } => self.members = Bytes::copy_from_slice(members),
            EntryContent::SessionEntries { .. } | EntryContent::OfRaft { members: None } => {}
        }
    }
}

/// The payload length that an entry's header states. The checksum has not been verified, so it may be wrong.
pub(super) fn payload_length(header: &[u8; ENTRY_HEADER_BYTES]) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*header.first_chunk()?)).ok()
}

/// The size in the file of an entry with `length` bytes of payload. Saturates, because a damaged header may
/// state any 32-bit length.
pub(super) fn size_of_payload(length: usize) -> usize {
    length.saturating_add(ENTRY_HEADER_BYTES).checked_next_multiple_of(ENTRY_ALIGNMENT).unwrap_or(usize::MAX)
}

/// Encodes `entries` into `out`, numbered from `synced + 1`. Returns the number of the last one.
pub(super) fn encode_entries(
    out: &mut Vec<u8>,
    random: u64,
    synced: u64,
    entries: &[ReplicatedEntry],
    compression: CompressionMode,
) -> u64 {
    let mut number = synced;
    for ReplicatedEntry { term, kind, payload } in entries {
        number += 1;
        encode_one(
            out,
            StoredEntry { number, term: *term, synced, kind: *kind, payload },
            random,
            compression,
        );
    }
    number
}

/// Encodes a term and vote into `out`, to be written after the log entry `synced`. The bytes of `more` follow
/// the vote.
pub(super) fn encode_ballot(
    out: &mut Vec<u8>,
    random: u64,
    synced: u64,
    term_and_vote: TermAndVote,
    more: &[u8],
) {
    let payload = &[&term_and_vote.vote.to_le_bytes(), more].concat();
    let stored =
        StoredEntry { number: synced + 1, term: term_and_vote.term, synced, kind: KIND_BALLOT, payload };
    encode_one(out, stored, random, CompressionMode::None);
}

fn encode_one(out: &mut Vec<u8>, stored: StoredEntry<'_>, random: u64, compression: CompressionMode) {
    let StoredEntry { number, term, synced, mut kind, payload } = stored;
    assert!(term <= TERM_MAX, "a term has 56 bits");
    let start = out.len();
    out.extend_from_slice(&[0; ENTRY_HEADER_BYTES]);
    if kind == ReplicatedEntry::FRAME && compression == CompressionMode::Lz4 && compress(out, payload) {
        kind = KIND_COMPRESSED_FRAME;
    } else {
        out.extend_from_slice(payload);
    }
    let payload = &out[start + ENTRY_HEADER_BYTES..];
    let Ok(length) = u32::try_from(payload.len()) else {
        unreachable!("an epoch is bounded far below 4 GiB")
    };
    let mut header = [0; ENTRY_HEADER_BYTES];
    header[..4].copy_from_slice(&length.to_le_bytes());
    header[8..16].copy_from_slice(&random.to_le_bytes());
    header[16..24].copy_from_slice(&number.to_le_bytes());
    header[24..32].copy_from_slice(&synced.to_le_bytes());
    header[32..].copy_from_slice(&(term << 8 | u64::from(kind)).to_le_bytes());
    let checksum = checksum(&header, payload);
    header[4..8].copy_from_slice(&checksum.to_le_bytes());
    out.resize(start + size_of_payload(payload.len()), 0);
    out[start..start + ENTRY_HEADER_BYTES].copy_from_slice(&header);
}

fn checksum(header: &[u8; ENTRY_HEADER_BYTES], payload: &[u8]) -> u32 {
    let length = crc32c::crc32c(&header[..4]);
    crc32c::crc32c_append(crc32c::crc32c_append(length, &header[8..]), payload)
}

fn number_at<const OFFSET: usize>(header: &[u8; ENTRY_HEADER_BYTES]) -> Option<u64> {
    Some(u64::from_le_bytes(*header.get(OFFSET..)?.first_chunk()?))
}

const KIND_BALLOT: u8 = 0;
/// A frame in the form of [`compression`](super::compression). No [`ReplicatedEntry`] has this kind.
const KIND_COMPRESSED_FRAME: u8 = 6;
const TERM_MAX: u64 = (1 << 56) - 1;
/// The longest encoding of a frame's head: six varints of ten bytes each, and one tag byte.
const FRAME_HEAD_BYTES_MAX: usize = 61;
