//! Decides which message ids a scope keeps. The worker stores this list, and the test harnesses hold it
//! in memory.
//!
//! A scope keeps its last `remembered` ids. But a device that reconnects may send its whole queue at once,
//! and send all of it again if the acknowledgements are lost. So a scope forgets no id during a *burst*. It
//! moves them in batches to an *archive*, which the caller holds, and the list stays short.
//!
//! ```text
//! new id ─▶ list ─┬─ it has an id of a burst, and is full ─▶ the whole list joins the archive
//!                 └─ it has only slow records, and is full ─▶ the oldest id and the archive are forgotten
//! ```
//! A queue is many ids, and the copies of a record are one. So a burst is made only by ids that the list
//! lacks, and by exact repeats of earlier ids.
//!
//! A pause does not end a burst's protection, because a cut link or a dead node causes one too, and the
//! repeats follow it. Only a full list of slow records shows that the device has worked off its queue.
//!
//! A known id with another payload is *reused*. The list remembers that payload too, so that its own repeat
//! is recognised. It also counts the reuses in a row: a few are a radio's retries, and many are new records
//! of a device whose counter has restarted, or whose id is constant. A radio's retry follows its record at
//! once, so it must not join the row of a restarted counter. Hence there are two rows:
//!
//! | a reuse has | its row ends with | a long row shows |
//! |---|---|---|
//! | the id of the record before it | any other id | a constant id |
//! | an earlier id | a new id | a restarted counter |
//!
//! A *copy* joins no row. It has the id and the arguments of the last counted record, with no other reuse
//! between them, as when a meter repeats its last gas reading beside new values that the method ignores.
//!
//! The stored value is an expiry time and [the entries](super::entry), the oldest first. If a copy can be
//! recognised, [`COUNTED_MARK`] and the 8 bytes of that hash come before them. Ordinarily the entries are
//! short. After a burst or a reuse they are long, and follow a header:
//!
//! | bytes | content, big-endian |
//! |---|---|
//! | 6 | [`HEADER_MARK`] |
//! | 1 | 1 if the list has an id of a burst |
//! | 1 | the length of each row in four bits, up to [`REUSES_ALARMING`]: first that of earlier ids |
//! | 8 | the batches that have joined the archive |
//! | 8 each | for each row below that length, in the same order, the numbers of its dead letters |

use super::entry::{IdEntry, IdMatch, RecordHashes};
use crate::connector::RENEWAL_MS;
use crate::limits::REMEMBERED_MS;
use crate::state::value::{decode_remembered, encode_remembered};

/// The newest message ids of a scope.
///
/// Invariant: the entries of one id are adjacent.
#[derive(Default, Debug)]
pub struct RecentIds {
    entries: Vec<IdEntry>,
    /// A leaky bucket, which each id of a queue fills by [`SLOW_INTERVAL_MS`], and which is empty at this
    /// time. The expiry time is a constant later, so that the rate of a scope needs no bytes of its own.
    busy_until_ms: u64,
    has_burst: bool,
    archived_batches: u64,
    earlier_id_reuses: ReuseStreak,
    newest_id_reuses: ReuseStreak,
    /// Whether the record just inserted has the id of the one before it. This is not stored.
    is_id_unchanged: bool,
    /// The hash of the id and the arguments that a copy has.
    counted_call: Option<u64>,
    /// Whether the record just inserted is a copy. This is not stored.
    is_copy: bool,
}

/// A row of records with a reused id.
#[derive(Debug)]
enum ReuseStreak {
    /// The numbers of their quiet dead letters.
    Quiet(Vec<u64>),
    Alarming,
}

impl Default for ReuseStreak {
    fn default() -> Self {
        Self::Quiet(Vec::new())
    }
}

impl ReuseStreak {
    fn length(&self) -> u8 {
        match self {
            Self::Quiet(letters) => u8::try_from(letters.len()).unwrap_or(u8::MAX),
            Self::Alarming => REUSES_ALARMING,
        }
    }

    /// Reads a row of this length, and returns it with the bytes that follow it.
    fn decode(length: u8, data: &[u8]) -> Option<(Self, &[u8])> {
        if length >= REUSES_ALARMING {
            return Some((Self::Alarming, data));
        }
        let (letters, rest) = data.split_at_checked(usize::from(length) * size_of::<u64>())?;
        let letters = letters.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        Some((Self::Quiet(letters.collect()), rest))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        if let Self::Quiet(letters) = self {
            out.extend(letters.iter().flat_map(|letter| letter.to_be_bytes()));
        }
    }
}

/// What the holder of a scope's archive must do after a record.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum ArchiveChange {
    None,
    Add(Vec<IdEntry>),
    Delete,
}

impl RecentIds {
    /// Compares a record with the list. The caller also searches the archive, unless this finds a repeat.
    pub fn search(&self, record: RecordHashes) -> IdMatch {
        record.search(self.entries.iter().copied())
    }

    /// How many batches have joined the archive since it was last deleted.
    pub fn archived_batches(&self) -> u64 {
        self.archived_batches
    }

    /// Whether a record repeats the newest one. That is no sign of a queue, so [`insert`](Self::insert)
    /// ignores it.
    pub fn is_newest(&self, record: RecordHashes) -> bool {
        self.entries.last().is_some_and(|&newest| record.is_repeat_of(newest))
    }

    /// Remembers a record. `found` is its closest match in the list and the archive.
    pub fn insert(
        &mut self,
        now_ms: u64,
        record: RecordHashes,
        found: IdMatch,
        remembered: u16,
    ) -> ArchiveChange {
        if self.is_newest(record) {
            return ArchiveChange::None;
        }
        self.busy_until_ms = self.busy_until_ms.max(now_ms);
        self.is_id_unchanged = self.entries.last().is_some_and(|newest| newest.has_id_of(record.entry()));
        let may_be_of_queue = match self.search(record) {
            IdMatch::New => true,
            IdMatch::Repeat => !self.is_id_unchanged,
            IdMatch::Reused => false,
        };
        let is_burst = may_be_of_queue && self.count_id(now_ms);
        self.has_burst |= is_burst;

        // A slow repeat of an archived record joins the list like a new record. Otherwise a counter that
        // wraps would find all its values in the archive for ever.
        if found == IdMatch::Repeat && (is_burst || self.search(record) == IdMatch::Repeat) {
            return ArchiveChange::None;
        }

        if !self.is_id_unchanged {
            self.newest_id_reuses = ReuseStreak::default();
        }
        self.is_copy = found == IdMatch::Reused && record.call.is_some() && record.call == self.counted_call;
        if found == IdMatch::New {
            self.earlier_id_reuses = ReuseStreak::default();
            self.counted_call = record.call;
        } else if found == IdMatch::Reused && !self.is_copy {
            self.counted_call = None;
        }

        if self.has_burst && self.entries.len() >= BATCH_ENTRIES {
            self.has_burst = is_burst;
            self.archived_batches += 1;
            return ArchiveChange::Add(std::mem::replace(&mut self.entries, vec![record.entry()]));
        }
        self.push(record.entry());
        if self.has_burst { ArchiveChange::None } else { self.trim(remembered) }
    }

    /// Whether the reuse just inserted makes so many in a row that they are probably new records.
    pub fn is_next_reuse_alarming(&self) -> bool {
        let row = if self.is_id_unchanged { &self.newest_id_reuses } else { &self.earlier_id_reuses };
        !self.is_copy && row.length() >= REUSES_ALARMING - 1
    }

    /// Counts the reuse just inserted, whose dead letter has this number. Returns the numbers of the earlier
    /// letters that are no longer quiet.
    pub fn count_reuse(&mut self, letter: u64) -> Vec<u64> {
        if self.is_copy {
            return Vec::new();
        }
        let is_alarming = self.is_next_reuse_alarming();
        let row = if self.is_id_unchanged { &mut self.newest_id_reuses } else { &mut self.earlier_id_reuses };
        let ReuseStreak::Quiet(letters) = row else { return Vec::new() };
        if !is_alarming {
            letters.push(letter);
            return Vec::new();
        }
        let earlier = std::mem::take(letters);
        *row = ReuseStreak::Alarming;
        earlier
    }

    /// Postpones the expiry of a list that is used without a change. Returns whether that was due.
    pub fn renew(&mut self, now_ms: u64) -> bool {
        let lacks_expiry = self.busy_until_ms == 0;
        let is_due = lacks_expiry || self.expires_at_ms() < now_ms + REMEMBERED_MS;
        if is_due {
            self.busy_until_ms = now_ms;
        }
        is_due
    }

    pub fn expires_at_ms(&self) -> u64 {
        self.busy_until_ms + LIFETIME_MS
    }

    /// Adds an id to the leaky bucket, and returns whether the bucket overflows.
    fn count_id(&mut self, now_ms: u64) -> bool {
        let full_ms = now_ms + BURST_RECORDS * SLOW_INTERVAL_MS;
        let busy_until_ms = self.busy_until_ms + SLOW_INTERVAL_MS;
        self.busy_until_ms = busy_until_ms.min(full_ms);
        busy_until_ms > full_ms
    }

    /// Appends an entry, and makes its id the newest.
    fn push(&mut self, entry: IdEntry) {
        if let Some(first) = self.entries.iter().position(|other| other.has_id_of(entry)) {
            let rest = &mut self.entries[first..];
            let payloads = rest.iter().take_while(|other| other.has_id_of(entry)).count();
            rest.rotate_left(payloads);
        }
        self.entries.push(entry);
    }

    /// Forgets what a list of slow records no longer needs.
    fn trim(&mut self, remembered: u16) -> ArchiveChange {
        let remembered = usize::from(remembered.max(1));
        let at_least_a_batch = remembered.max(BATCH_ENTRIES);

        // A constant id would add payloads for ever.
        if self.entries.len() > PAYLOADS_PER_ID * at_least_a_batch
            && let Some(oldest) = self.entries.windows(2).position(|pair| pair[0].has_id_of(pair[1]))
        {
            self.entries.remove(oldest);
        }

        // The first records after a pause seem slow, so a short list must not delete the archive.
        let ids_max = if self.archived_batches > 0 { at_least_a_batch } else { remembered };
        let ids = self.entries.chunk_by(|one, next| one.has_id_of(*next));
        let surplus: usize = ids.rev().skip(ids_max).map(<[_]>::len).sum();
        self.entries.drain(..surplus);

        if surplus == 0 || self.archived_batches == 0 {
            return ArchiveChange::None;
        }
        self.archived_batches = 0;
        ArchiveChange::Delete
    }
}

impl RecentIds {
    /// Reads a stored list. No bytes are an empty list.
    pub fn decode(value: &[u8]) -> Self {
        let (expires_at_ms, data) = decode_remembered(value);
        let (counted_call, data) = match data.strip_prefix(&COUNTED_MARK).and_then(<[u8]>::split_first_chunk)
        {
            Some((hash, rest)) => (Some(u64::from_be_bytes(*hash)), rest),
            None => (None, data),
        };

        let list = Self::decode_with_header(data)
            .unwrap_or_else(|| Self { entries: IdEntry::decode_short(data).collect(), ..Self::default() });
        Self { busy_until_ms: expires_at_ms.unwrap_or(0).saturating_sub(LIFETIME_MS), counted_call, ..list }
    }

    fn decode_with_header(data: &[u8]) -> Option<Self> {
        let (&[has_burst, reuses], rest) = data.strip_prefix(&HEADER_MARK)?.split_first_chunk()?;
        let (archived_batches, rest) = rest.split_first_chunk()?;
        let (earlier_id_reuses, rest) = ReuseStreak::decode(reuses >> 4, rest)?;
        let (newest_id_reuses, entries) = ReuseStreak::decode(reuses & 0x0f, rest)?;
        Some(Self {
            entries: IdEntry::decode_long(entries).collect(),
            has_burst: has_burst != 0,
            archived_batches: u64::from_be_bytes(*archived_batches),
            earlier_id_reuses,
            newest_id_reuses,
            ..Self::default()
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let reuses = (self.earlier_id_reuses.length() << 4) | self.newest_id_reuses.length();

        let mut data = Vec::with_capacity(self.entries.len() * IdEntry::LONG_BYTES);
        if let Some(hash) = self.counted_call {
            data.extend(COUNTED_MARK);
            data.extend(hash.to_be_bytes());
        }
        if self.has_burst || self.archived_batches > 0 || reuses > 0 {
            data.extend(HEADER_MARK);
            data.extend([self.has_burst.into(), reuses]);
            data.extend(self.archived_batches.to_be_bytes());
            self.earlier_id_reuses.encode(&mut data);
            self.newest_id_reuses.encode(&mut data);
            self.entries.iter().for_each(|entry| entry.encode_long(&mut data));
        } else {
            self.entries.iter().for_each(|entry| entry.encode_short(&mut data));
        }
        encode_remembered(self.expires_at_ms(), &data)
    }
}

/// The entries that join the archive together, unless the list is longer when a burst begins. In the long
/// form, half of them take fewer bytes than the default list, so a burst writes no more than slow records do.
pub const BATCH_ENTRIES: usize = 32;

/// Records at this interval or a longer one are never a burst. It leaves a device that reports every second
/// time to catch up after a delay.
const SLOW_INTERVAL_MS: u64 = 500;
/// How many records may come at once before the next one is a burst. At three records a second, a burst is
/// then noticed before the default list has forgotten its first id.
const BURST_RECORDS: u64 = 8;

/// With this many reuses in a row, their dead letters are ordinary. Radios repeat a record a few times.
pub const REUSES_ALARMING: u8 = 10;
const _: () = assert!(REUSES_ALARMING < 16, "the length of a row is stored in four bits");
/// How many payloads a list keeps for its average id. That covers a radio that repeats each record thrice.
const PAYLOADS_PER_ID: usize = 4;

/// How long a list stays after its last change. The margin lets repeats use it without a write.
const LIFETIME_MS: u64 = REMEMBERED_MS + RENEWAL_MS / 2;
/// Begins a list with a header. An id's hash begins like this as rarely as it equals that of another id.
const HEADER_MARK: [u8; 6] = *b"\xfflong\xff";
/// Begins a list with the hash of its last counted record.
const COUNTED_MARK: [u8; 6] = *b"\xfflast\xff";

#[cfg(test)]
mod tests;
