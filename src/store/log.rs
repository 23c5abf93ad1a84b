//! The segments of the log. An append is one write and one sync to the active segment, or starts a new one.
//!
//! A segment starts as a spare file. The log writes the header, the first entries and zeros at once, syncs,
//! renames the file to its `log-` name, and syncs the directory. So a new segment supersedes older entries
//! only after their replacements are durable.
//!
//! - After a failed write or sync the log never appends to that segment again. Only the entries that were
//!   synced before the failure count.
//! - A segment whose entries are all in the database becomes a spare file. Spares and segments together stay
//!   within the log's bound plus two segments.
//! - A write may follow an entry other than the last. It then starts a new segment, which supersedes the
//!   rest.
//! - The term and vote are in each segment's header, and between entries wherever they changed, so
//!   recycling old segments never loses it.
//! - The log overwrites a spare only after the spare's name is durable.

use std::io;

use fogfun_core::limits::{APPEND_BUFFER_KEPT_BYTES, ZERO_AHEAD_BYTES};

use super::entry::{encode_ballot, encode_entries};
use super::segment::{FORMAT, PAGE_BYTES, Segment, SegmentHeader, log_name, spare_name};
use super::{LogDirectory, ReplicatedEntry, StoreLimits, TermAndVote};

pub(super) struct Log<D: LogDirectory> {
    pub(super) disk: D,
    limits: StoreLimits,
    identity: u64,
    /// The term and vote of the last write; durable if that write succeeded.
    term_and_vote: TermAndVote,
    /// Generates the random numbers that distinguish the uses of a recycled file. Seeded, so that simulations
    /// are reproducible.
    random: fastrand::Rng,
    number_next: u64,
    closed: Vec<Segment>,
    active: Option<ActiveSegment<D::File>>,
    spares: Vec<u64>,
    is_directory_ahead: bool,
    buffer: Vec<u8>,
    pub(super) bytes_written: u64,
    pub(super) syncs: u64,
}

struct ActiveSegment<F> {
    segment: Segment,
    file: F,
    /// The length of the file, which holds entries, zeros or the old contents of a recycled file.
    length: u64,
}

impl<D: LogDirectory> Log<D> {
    pub(super) fn new(disk: D, limits: StoreLimits, entropy: u64) -> Self {
        Self {
            disk,
            limits,
            identity: 0,
            term_and_vote: TermAndVote::default(),
            random: fastrand::Rng::with_seed(entropy),
            number_next: 1,
            closed: Vec::new(),
            active: None,
            spares: Vec::new(),
            is_directory_ahead: true,
            buffer: Vec::new(),
            bytes_written: 0,
            syncs: 0,
        }
    }

    /// Takes over the segment files and spare files that were found at startup. The next append starts a new
    /// segment.
    pub(super) fn adopt(&mut self, identity: u64, closed: Vec<Segment>, spares: Vec<u64>, number_next: u64) {
        self.identity = identity;
        self.closed = closed;
        self.spares = spares;
        self.number_next = number_next;
    }

    pub(super) fn term_and_vote(&self) -> TermAndVote {
        self.term_and_vote
    }

    /// Durably appends entries after the entry `follows`, and the term and vote if they changed.
    pub(super) fn append(
        &mut self,
        follows: u64,
        entries: &[ReplicatedEntry],
        term_and_vote: TermAndVote,
    ) -> io::Result<()> {
        let is_new_term_or_vote = std::mem::replace(&mut self.term_and_vote, term_and_vote) != term_and_vote;
        let Some(active) = self.active.as_mut().filter(|active| active.segment.last == follows) else {
            return self.begin(follows, entries, term_and_vote);
        };

        self.buffer.clear();
        if is_new_term_or_vote {
            encode_ballot(&mut self.buffer, active.segment.random, follows, term_and_vote, &[]);
        }
        let last = encode_entries(
            &mut self.buffer,
            active.segment.random,
            follows,
            entries,
            self.limits.compression,
        );

        let bytes = self.buffer.len() as u64;
        let end = active.segment.end + bytes;
        let bound = u64::from(self.limits.segment_bytes);
        if end > bound {
            return self.begin(follows, entries, term_and_vote);
        }

        extend_with_zeros(&mut self.buffer, end, active.length, bound);
        let written = self
            .disk
            .write(&mut active.file, active.segment.end, &self.buffer)
            .and_then(|()| self.disk.sync(&mut active.file));
        if let Err(error) = written {
            self.close_active();
            return Err(error);
        }

        self.bytes_written += in_pages(active.segment.end, &self.buffer);
        self.syncs += 1;
        active.length = active.length.max(active.segment.end + self.buffer.len() as u64);
        active.segment.end = end;
        active.segment.last = last;
        self.shrink_buffer(bytes);
        Ok(())
    }

    /// Starts a new segment file with these entries after the entry `follows`, and makes it durable.
    pub(super) fn begin(
        &mut self,
        follows: u64,
        entries: &[ReplicatedEntry],
        term_and_vote: TermAndVote,
    ) -> io::Result<()> {
        self.term_and_vote = term_and_vote;
        let (spare, file, length) = self.take_spare()?;
        let prepared = match self.prepare(file, length, follows, entries) {
            Ok(prepared) => prepared,
            Err(error) => {
                self.discard(spare);
                return Err(error);
            }
        };
        let number = prepared.segment.number;
        if let Err(error) = self.disk.rename(&spare_name(spare), &log_name(number)) {
            self.discard(spare);
            return Err(error);
        }
        if let Err(error) = self.disk.sync_directory() {
            // The rename may or may not survive a crash. Both outcomes are safe: the segment's entries are
            // intact, and the next segment will supersede them, since it follows the same entry.
            let mut segment = prepared.segment;
            segment.last = follows;
            self.close_active();
            self.closed.push(segment);
            return Err(error);
        }
        self.syncs += 1;
        self.close_active();
        self.shrink_buffer(prepared.segment.end);
        self.active = Some(prepared);
        Ok(())
    }

    /// Makes the end of the newest segment found at startup durable, by writing its `bytes` again in place.
    /// Unlike a new segment, this needs no free space on the disk.
    pub(super) fn rewrite_in_place(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(segment) = self.closed.last()
            && !bytes.is_empty()
        {
            let offset = segment.end - bytes.len() as u64;
            let mut file = self.disk.open(&log_name(segment.number))?;
            self.disk.write(&mut file, offset, bytes)?;
            self.disk.sync(&mut file)?;
            self.bytes_written += in_pages(offset, bytes);
            self.syncs += 1;
        }
        // The previous process may have exited before the segment's name was durable.
        self.disk.sync_directory()?;
        self.syncs += 1;
        Ok(())
    }

    fn prepare(
        &mut self,
        mut file: D::File,
        length: u64,
        follows: u64,
        entries: &[ReplicatedEntry],
    ) -> io::Result<ActiveSegment<D::File>> {
        let number = self.number_next;
        self.number_next += 1;
        let random = self.random.u64(..);
        self.buffer.clear();
        let term_and_vote = (self.term_and_vote != TermAndVote::default()).then_some(self.term_and_vote);
        let header =
            SegmentHeader { format: FORMAT, number, random, follows, identity: self.identity, term_and_vote };
        header.encode(&mut self.buffer);
        let last = encode_entries(&mut self.buffer, random, follows, entries, self.limits.compression);
        let end = self.buffer.len() as u64;
        extend_with_zeros(&mut self.buffer, end, length, u64::from(self.limits.segment_bytes));
        self.disk.write(&mut file, 0, &self.buffer)?;
        self.disk.sync(&mut file)?;
        self.bytes_written += in_pages(0, &self.buffer);
        self.syncs += 1;
        Ok(ActiveSegment {
            segment: Segment { number, random, follows, last, end },
            file,
            length: length.max(self.buffer.len() as u64),
        })
    }

    fn take_spare(&mut self) -> io::Result<(u64, D::File, u64)> {
        if self.is_directory_ahead && !self.spares.is_empty() {
            self.disk.sync_directory()?;
            self.syncs += 1;
            self.is_directory_ahead = false;
        }
        while let Some(spare) = self.spares.pop() {
            let opened = self.disk.open(&spare_name(spare)).and_then(|mut file| {
                let length = self.disk.length(&mut file)?;
                Ok((spare, file, length))
            });
            match opened {
                Ok(opened) => return Ok(opened),
                Err(_) => self.discard(spare),
            }
        }
        let spare = self.number_next;
        self.number_next += 1;
        let file = self.disk.create(&spare_name(spare))?;
        Ok((spare, file, 0))
    }

    /// Deletes a spare file instead of reusing it as a segment. A failure is harmless: recovery never reads
    /// spare files.
    fn discard(&mut self, spare: u64) {
        let _ = self.disk.remove(&spare_name(spare));
        self.is_directory_ahead = true;
    }

    fn close_active(&mut self) {
        if let Some(active) = self.active.take() {
            self.closed.push(active.segment);
        }
    }

    /// Empties the write buffer, and frees the capacity that a large epoch left, or the zero padding after
    /// the `used` bytes.
    fn shrink_buffer(&mut self, used: u64) {
        let used = usize::try_from(used).unwrap_or(usize::MAX);
        let has_zeros = used < self.buffer.len();
        self.buffer.clear();
        if has_zeros {
            self.buffer.shrink_to(used);
        }
        self.buffer.shrink_to(APPEND_BUFFER_KEPT_BYTES);
    }

    /// Turns the segments that recovery no longer needs into spare files for reuse. The database holds all
    /// entries up to `position`.
    pub(super) fn release(&mut self, position: u64) {
        // Release nothing until a new segment is active. Otherwise the log could be left without segments,
        // which the next start would report as a lost log.
        let Some(active) = &self.active else { return };
        let active_follows = active.segment.follows;
        let mut limit = active_follows;
        let mut kept = Vec::with_capacity(self.closed.len());
        for segment in std::mem::take(&mut self.closed).into_iter().rev() {
            let last = segment.last.min(limit);
            limit = limit.min(segment.follows);
            if last > position.max(segment.follows) || !self.retire(segment.number) {
                kept.push(segment);
            }
        }
        kept.reverse();
        self.closed = kept;
        self.bound_spares();
    }

    /// Renames an obsolete segment to a spare file, and returns whether that worked. If not, the next
    /// `release` tries again.
    fn retire(&mut self, number: u64) -> bool {
        let is_retired = self.disk.rename(&log_name(number), &spare_name(number)).is_ok();
        if is_retired {
            self.spares.push(number);
            self.is_directory_ahead = true;
        }
        is_retired
    }

    fn bound_spares(&mut self) {
        let segments_max = self.limits.log_bytes_max / u64::from(self.limits.segment_bytes).max(1) + 2;
        let segments_max = usize::try_from(segments_max).unwrap_or(usize::MAX);
        let spares_max = segments_max.saturating_sub(self.segment_count()).max(1);
        while self.spares.len() > spares_max {
            let Some(spare) = self.spares.pop() else { break };
            self.discard(spare);
        }
    }

    pub(super) fn segment_count(&self) -> usize {
        self.closed.len() + usize::from(self.active.is_some())
    }

    pub(super) fn spare_count(&self) -> usize {
        self.spares.len()
    }

    pub(super) fn segment_numbers(&self) -> Vec<u64> {
        let segments = self.closed.iter().chain(self.active.iter().map(|active| &active.segment));
        segments.map(|segment| segment.number).collect()
    }
}

/// If a write that ends at `end` grows the file, pads `buffer` with zeros up to the next multiple of
/// `ZERO_AHEAD_BYTES`, but not beyond `bound`.
fn extend_with_zeros(buffer: &mut Vec<u8>, end: u64, written: u64, bound: u64) {
    if end <= written {
        return;
    }
    let filled = end.next_multiple_of(ZERO_AHEAD_BYTES).min(bound).max(end);
    let zeros = usize::try_from(filled - end).unwrap_or(0);
    buffer.resize(buffer.len() + zeros, 0);
}

/// The bytes of all pages that a write at `offset` touches. A sync writes each of them whole.
fn in_pages(offset: u64, written: &[u8]) -> u64 {
    let page = PAGE_BYTES as u64;
    (offset % page + written.len() as u64).next_multiple_of(page)
}
