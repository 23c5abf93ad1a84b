//! Reads the log at startup, up to an unfinished last write (a torn end) or the first corruption.
//!
//! The scan reads segments in the order of their numbers, each up to the entry that a later segment follows.
//! It skips entries that the base holds, and reads only the header of a segment that has no others. It visits
//! the remaining entries up to the first hole in the chain.
//!
//! A hole is *corruption* if a later entry, a later segment's header or the base's position proves that the
//! missing entry had been synced, or if the hole lies on an unreadable page. Otherwise it is the *torn end*.
//! All frames after a hole are ignored. Session entries after a corruption are kept, because they record what
//! the broker knows.
//!
//! The *tail* is the entries that are not proven to be synced. The store writes them again: after a kill, the
//! page cache may hold entries that never reached the disk, and after a failed sync a second sync proves
//! nothing.

use std::collections::{BTreeMap, VecDeque};

use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::MalformedFrame;

use super::entry::{
    ENTRY_ALIGNMENT, ENTRY_HEADER_BYTES, EntryContent, StoredEntry, payload_length, size_of_payload,
};
use super::segment::{SEGMENT_HEADER_BYTES, Segment, SegmentBytes, SegmentHeader, log_name};
use super::{LogDirectory, LogPosition, LostEpochs, OpenError, ReplicatedEntry, TermAndVote};

/// A callback for a key and its value; `None` is a delete.
pub(super) type ChangeVisitor<'r> = dyn FnMut(&[u8], Option<&[u8]>) + 'r;

/// A callback for each log entry that is not in the database yet. It also gets the `LogPosition`
/// after that entry.
pub(super) type LogEntryVisitor<'v> =
    dyn FnMut(&StoredEntry<'_>, &EntryContent<'_>, &LogPosition) -> Result<(), MalformedFrame> + 'v;

#[derive(Default)]
pub(super) struct LogScan {
    /// The position of the last usable entry, with the epoch and time of the last usable frame.
    pub(super) last: LogPosition,
    /// The last usable entry that a later write proves to have been synced.
    pub(super) proven: u64,
    /// The usable entries after `proven`. They may not be on disk yet, so the start writes them again.
    pub(super) tail: VecDeque<ReplicatedEntry>,
    /// The entries of `tail` as they were read from the file. They end where the last segment's valid entries
    /// end.
    pub(super) tail_bytes: Vec<u8>,
    /// The highest term and vote found anywhere in the log.
    pub(super) term_and_vote: TermAndVote,
    /// The keys and values of the MQTT session entries found after a corruption. They are kept, because they
    /// record what the broker knows.
    pub(super) salvage: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) lost: Option<LostEpochs>,
    /// After a corruption: the term and number of the last entry that the log may have had.
    pub(super) lost_end: Option<(u64, u64)>,
    pub(super) segments: Vec<Segment>,
    /// Bytes of usable log entries that are not in the database yet.
    pub(super) unfolded_bytes: u64,
    /// The number of damaged entries whose changes the base already holds.
    pub(super) damaged: u64,
}

/// Reads the log entries that the database lacks, those after `position`, from the segments with these
/// `numbers` (ascending).
pub(super) fn scan<D: LogDirectory>(
    disk: &mut D,
    numbers: &[u64],
    position: Option<LogPosition>,
    visit: &mut LogEntryVisitor<'_>,
) -> Result<LogScan, OpenError> {
    let mut buffer = SegmentBytes::default();
    let mut headers = Vec::with_capacity(numbers.len());
    for &number in numbers {
        headers.push((number, SegmentHeader::read(disk, number)?));
    }
    let has_position = position.is_some();
    let mut walk = LogScanner::new(position.unwrap_or_default());
    walk.begin(&headers, has_position)?;
    for (index, &(number, header)) in headers.iter().enumerate() {
        let limit = limit_behind(&headers, index);
        match header {
            None => walk.unreadable_segment(number, limit),
            Some(header) if header.follows >= limit => walk.superseded(&header),
            Some(header) if walk.position.entry >= limit => walk.in_base(&header, limit),
            Some(header) => {
                buffer.read(disk, &log_name(number))?;
                walk.segment(&header, limit, &buffer, visit)?;
            }
        }
    }
    Ok(walk.finish())
}

/// The highest entry that may be valid in the segment at `index`. Later segments supersede all after it.
fn limit_behind(headers: &[(u64, Option<SegmentHeader>)], index: usize) -> u64 {
    let later = headers.iter().skip(index + 1);
    later.filter_map(|(_, header)| Some(header.as_ref()?.follows)).min().unwrap_or(u64::MAX)
}

#[derive(Default)]
struct LogScanner {
    scan: LogScan,
    position: LogPosition,
    /// The number of the next expected entry.
    next: u64,
    /// The number of the first entry that is missing or damaged and is not in the database either, with a
    /// description.
    hole: Option<(u64, String)>,
    /// Whether `hole` is certainly corruption, and not a write that a crash interrupted, even if no later
    /// entry proves that.
    is_hole_damage: bool,
    epoch_behind_hole: Option<Epoch>,
    /// The highest term of any intact entry.
    term: u64,
    /// The offset in its segment of the first entry that is not proven to be synced.
    tail_offset: usize,
}

impl LogScanner {
    fn new(position: LogPosition) -> Self {
        let scan = LogScan { last: position.clone(), proven: position.entry, ..LogScan::default() };
        Self { scan, next: position.entry + 1, position, ..Self::default() }
    }

    /// Sets the first expected entry. Fails if the log begins after the database's last entry, which leaves a
    /// gap.
    fn begin(
        &mut self,
        headers: &[(u64, Option<SegmentHeader>)],
        has_position: bool,
    ) -> Result<(), OpenError> {
        let first = headers.iter().enumerate().find_map(|(index, (_, header))| {
            let header = header.as_ref()?;
            (header.follows < limit_behind(headers, index)).then_some(header.follows)
        });
        let is_whole = headers.iter().all(|(_, header)| header.is_some());
        match first {
            Some(follows) if follows > self.position.entry && (is_whole || !has_position) => {
                Err(OpenError::BaseLost { base_entry: self.position.entry, log_follows: follows })
            }
            first => {
                self.next = first.unwrap_or(self.position.entry).min(self.position.entry) + 1;
                Ok(())
            }
        }
    }

    fn superseded(&mut self, header: &SegmentHeader) {
        self.scan.term_and_vote = self.scan.term_and_vote.max(header.term_and_vote.unwrap_or_default());
        self.scan.segments.push(Segment::empty(header.number, header.random, header.follows));
    }

    /// Records a segment that need not be read, because all its valid entries, up to `last`, are already in
    /// the database.
    fn in_base(&mut self, header: &SegmentHeader, last: u64) {
        self.superseded(header);
        if let Some(segment) = self.scan.segments.last_mut() {
            segment.last = last;
        }
        self.next = self.next.max(last + 1);
    }

    /// Records a segment of which no copy of the header can be read. That is corruption and never an
    /// interrupted write, because the header was synced before the file became a segment.
    fn unreadable_segment(&mut self, number: u64, limit: u64) {
        // List the segment as empty, so that its file is recycled at once or by the first fold.
        self.scan.segments.push(Segment::empty(number, 0, self.next - 1));
        if self.position.entry >= limit {
            self.scan.damaged += 1;
        } else if self.hole.is_none() {
            self.hole = Some((
                self.next.max(self.position.entry + 1),
                format!("the header of {} is damaged", log_name(number)),
            ));
            self.is_hole_damage = true;
        }
    }

    fn segment(
        &mut self,
        header: &SegmentHeader,
        limit: u64,
        buffer: &SegmentBytes,
        visit: &mut LogEntryVisitor<'_>,
    ) -> Result<(), OpenError> {
        let name = log_name(header.number);
        self.superseded(header);
        self.prove(header.follows);
        self.continue_with(header.follows + 1, || format!("entries before {name} are missing"));

        let mut offset = SEGMENT_HEADER_BYTES;
        let mut expected = header.follows + 1;
        while expected <= limit {
            let bytes = buffer.bytes.get(offset..).unwrap_or_default();
            let entry = StoredEntry::decode(bytes, header.random).filter(|entry| entry.number == expected);
            let Some(entry) = entry else {
                self.note_unreadable(buffer, header.random, offset, expected);
                let Some((found, number)) = find_next(&buffer.bytes, header.random, offset, expected, limit)
                else {
                    break;
                };
                self.pass_to(number, || format!("entry {expected} in {name} at byte {offset} is damaged"));
                offset = found;
                expected = number;
                continue;
            };

            if let Some(term_and_vote) = entry.term_and_vote() {
                self.scan.term_and_vote = self.scan.term_and_vote.max(term_and_vote);
            } else {
                self.entry(&entry, offset, visit)?;
                expected += 1;
            }
            offset += entry.size();
        }

        self.copy_tail(buffer);
        Ok(())
    }

    /// Saves the raw bytes of the entries that are not proven to be synced. They all lie in the segment that
    /// was read last, because a segment proves that all earlier ones were synced.
    fn copy_tail(&mut self, buffer: &SegmentBytes) {
        self.scan.tail_bytes.clear();
        if let Some(segment) = self.scan.segments.last()
            && !self.scan.tail.is_empty()
        {
            let end = usize::try_from(segment.end).unwrap_or(usize::MAX);
            let bytes = buffer.bytes.get(self.tail_offset..end).unwrap_or_default();
            self.scan.tail_bytes.extend_from_slice(bytes);
        }
    }

    /// Treats a bad entry on an unreadable page as corruption, since it may have been synced.
    fn note_unreadable(&mut self, buffer: &SegmentBytes, random: u64, offset: usize, expected: u64) {
        let mut range = offset..offset + ENTRY_HEADER_BYTES;
        let header = buffer.bytes.get(range.clone());
        if let Some(header) = header.and_then(|bytes| bytes.first_chunk::<ENTRY_HEADER_BYTES>())
            && header[8..16] == random.to_le_bytes()
        {
            range.end = offset.saturating_add(size_of_payload(payload_length(header).unwrap_or(0)));
        }
        if buffer.is_unreadable(&range) && expected > self.position.entry && self.hole.is_none() {
            self.hole = Some((expected, format!("entry {expected} cannot be read")));
            self.is_hole_damage = true;
        }
    }

    /// Skips damaged bytes up to the entry `number`, and counts the skipped entries that the database already
    /// has. If no entry is missing, those bytes held a term and vote.
    fn pass_to(&mut self, number: u64, reason: impl FnOnce() -> String) {
        let first_not_in_base = self.next.max(self.position.entry + 1);
        self.scan.damaged += number.min(first_not_in_base).saturating_sub(self.next);
        self.continue_with(number, reason);
    }

    /// Skips missing entries up to `number`, and records a hole unless the database has them all. Those may
    /// be missing without harm: their segments were recycled, and a power cut may persist renames in any
    /// order.
    fn continue_with(&mut self, number: u64, reason: impl FnOnce() -> String) {
        if number <= self.next {
            return;
        }
        let first_not_in_base = self.next.max(self.position.entry + 1);
        if number > first_not_in_base && self.hole.is_none() {
            self.hole = Some((first_not_in_base, reason()));
        }
        self.next = number;
    }

    fn prove(&mut self, entry: u64) {
        self.scan.proven = self.scan.proven.max(entry);
        // Remove the entries up to `entry` from the front of `tail`, since they are now proven to be synced.
        let unproven = self.scan.last.entry.saturating_sub(entry);
        while self.scan.tail.len() as u64 > unproven {
            self.scan.tail.pop_front();
        }
    }

    fn entry(
        &mut self,
        entry: &StoredEntry<'_>,
        offset: usize,
        visit: &mut LogEntryVisitor<'_>,
    ) -> Result<(), OpenError> {
        self.prove(entry.synced);
        self.next = entry.number + 1;
        self.term = self.term.max(entry.term);
        if self.hole.is_none()
            && let Some(segment) = self.scan.segments.last_mut()
        {
            segment.last = entry.number;
            segment.end = (offset + entry.size()) as u64;
        }
        if entry.number <= self.position.entry {
            return Ok(());
        }
        let malformed = |_| OpenError::Malformed { entry: entry.number };
        let mut frame = Vec::new();
        let entry = &entry.decompressed(&mut frame).map_err(malformed)?;
        let content = entry.content().map_err(malformed)?;
        if self.hole.is_some() {
            return self.behind_hole(&content).map_err(malformed);
        }
        self.scan.last.pass(entry.number, entry.term, &content);
        visit(entry, &content, &self.scan.last).map_err(malformed)?;
        if entry.number > self.scan.proven {
            if self.scan.tail.is_empty() {
                self.tail_offset = offset;
            }
            self.scan.tail.push_back(entry.to_entry());
        }
        self.scan.unfolded_bytes += entry.size() as u64;
        Ok(())
    }

    fn behind_hole(&mut self, content: &EntryContent<'_>) -> Result<(), MalformedFrame> {
        match content {
            EntryContent::Frame { head, .. } => {
                self.epoch_behind_hole = self.epoch_behind_hole.max(Some(head.epoch()));
                Ok(())
            }
            EntryContent::SessionEntries { .. } => content.visit(|key, value| {
                let value = value.unwrap_or_default().to_vec();
                self.scan.salvage.insert(key.to_vec(), value);
            }),
            EntryContent::OfRaft { .. } => Ok(()),
        }
    }

    /// If corruption has shortened the log: the term and number of the last entry that it may have had. The
    /// number is `u64::MAX` after an unreadable page, which may hide any number of entries.
    fn lost_end(&self) -> Option<(u64, u64)> {
        let (first, _) = self.hole.as_ref()?;
        let last = if self.is_hole_damage { u64::MAX } else { self.scan.proven.max(self.next - 1) };
        let term = self.term.max(self.position.term).max(self.scan.term_and_vote.term);
        (self.is_hole_damage || *first <= self.scan.proven).then_some((term, last))
    }

    fn finish(mut self) -> LogScan {
        // Compute `lost_end` before checking whether the log ends earlier than the database. For a cluster
        // member that is normal after it has copied another board's database.
        self.scan.lost_end = self.lost_end();
        if self.next <= self.position.entry && self.hole.is_none() {
            let found = self.next - 1;
            let position = self.position.entry;
            self.hole = Some((
                position + 1,
                format!(
                    "the log ends at entry {found}, the database says that entry {position} had been synced"
                ),
            ));
            self.is_hole_damage = true;
        }
        let Self { hole, is_hole_damage, epoch_behind_hole, mut scan, .. } = self;
        let corruption = hole.filter(|(entry, _)| is_hole_damage || *entry <= scan.proven);
        let last = epoch_behind_hole.unwrap_or_default();
        scan.lost = corruption.map(|(_, reason)| LostEpochs::behind(&scan.last, last, reason));
        if scan.lost.is_none() {
            scan.salvage.clear();
        }
        scan.proven = scan.proven.min(scan.last.entry);
        scan
    }
}

/// Returns the offset and number of the next intact entry or ballot after the bad bytes at `offset`.
fn find_next(bytes: &[u8], random: u64, offset: usize, expected: u64, limit: u64) -> Option<(usize, u64)> {
    (offset..bytes.len()).step_by(ENTRY_ALIGNMENT).skip(1).find_map(|place| {
        let entry = StoredEntry::decode(&bytes[place..], random)?;
        (expected <= entry.number && entry.number <= limit).then_some((place, entry.number))
    })
}
