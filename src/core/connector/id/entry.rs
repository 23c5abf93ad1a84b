//! The hashes by which a scope remembers a record, and how a later record compares with them.
//!
//! | form | bytes | content, big-endian |
//! |---|---|---|
//! | short | 8 | 48 bits of the id's hash, and 16 of the payload's |
//! | long | 12 | the short form, and 16 more bits of each hash |
//! | without a payload | 8 | 64 bits of the id's hash, as versions up to 0.1.5 have stored it |
//!
//! The short form suits a list of some dozen ids. Among the 65,536 ids of a burst, it would mistake one new
//! id in four billion for a used one. A short entry that is stored in the long form ends with four zeros.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::DeduplicationKey;

/// How a record compares with the remembered ones. The closest match is the greatest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum IdMatch {
    New,
    /// The message id is known, but only with other payloads.
    Reused,
    Repeat,
}

/// A remembered record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdEntry {
    short: u64,
    /// The further bits of the long form, or 0 if they are unknown.
    extension: u32,
}

impl IdEntry {
    pub const LONG_BYTES: usize = 12;

    fn new(id_hash: u64, payload_hash: u64) -> Self {
        let [a, b, c, d, e, f, g, h] = id_hash.to_be_bytes();
        let [p, q, r, s, ..] = payload_hash.to_be_bytes();
        Self {
            short: u64::from_be_bytes([a, b, c, d, e, f, p, q]),
            extension: u32::from_be_bytes([g, h, r, s]),
        }
    }

    /// Reads entries in the long form.
    pub fn decode_long(bytes: &[u8]) -> impl Iterator<Item = Self> {
        let entries = bytes.as_chunks::<{ Self::LONG_BYTES }>().0;
        entries.iter().map(|&[short @ .., a, b, c, d]| Self {
            short: u64::from_be_bytes(short),
            extension: u32::from_be_bytes([a, b, c, d]),
        })
    }

    pub(super) fn decode_short(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks().0.iter().map(|&short| Self { short: u64::from_be_bytes(short), extension: 0 })
    }

    pub fn encode_long(self, out: &mut Vec<u8>) {
        self.encode_short(out);
        out.extend_from_slice(&self.extension.to_be_bytes());
    }

    pub(super) fn encode_short(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.short.to_be_bytes());
    }

    /// The first byte of the id's hash, which all payloads of an id share.
    pub fn first_byte(self) -> u8 {
        self.short.to_be_bytes()[0]
    }

    pub(super) fn has_id_of(self, other: Self) -> bool {
        let is_short = self.extension == 0 || other.extension == 0;
        self.short >> 16 == other.short >> 16 && (is_short || self.extension >> 16 == other.extension >> 16)
    }
}

/// The hashes of a record that has just arrived.
#[derive(Clone, Copy, Debug)]
pub struct RecordHashes {
    id: u64,
    entry: IdEntry,
    /// The entry that an earlier version has stored for this record, if that differs.
    former_entry: Option<IdEntry>,
    /// The hash of the id together with the method's arguments, if those are known.
    pub(super) call: Option<u64>,
}

impl RecordHashes {
    pub fn new(key: &DeduplicationKey) -> Self {
        let id = xxh3_64(&key.id);
        let entry = IdEntry::new(id, key.payload_hash);
        let former_entry = key.former_payload_hash.map(|payload| IdEntry::new(id, payload));
        let call = key.arguments_hash.map(|arguments| xxh3_64_with_seed(&key.id, arguments));
        Self { id, entry, former_entry, call }
    }

    pub fn entry(self) -> IdEntry {
        self.entry
    }

    fn entry_without_payload(self) -> IdEntry {
        IdEntry { short: self.id, extension: 0 }
    }

    /// Returns the closest match among the entries.
    pub fn search(self, entries: impl IntoIterator<Item = IdEntry>) -> IdMatch {
        let of_same_id = entries.into_iter().filter(|entry| entry.has_id_of(self.entry));
        let compare = |entry| if self.is_repeat_of(entry) { IdMatch::Repeat } else { IdMatch::Reused };
        of_same_id.map(compare).max().unwrap_or(IdMatch::New)
    }

    pub(super) fn is_repeat_of(self, entry: IdEntry) -> bool {
        let is_form_of = |own: IdEntry| entry == own || entry == IdEntry { extension: 0, ..own };
        is_form_of(self.entry)
            || self.former_entry.is_some_and(is_form_of)
            || entry == self.entry_without_payload()
    }
}
