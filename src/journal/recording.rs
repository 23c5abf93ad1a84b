//! A recording: a time span of the call journal, plus the 15 minutes before it for their state snapshots.
//! `replay` runs it, and `--save` writes it to a file.
//!
//! docs/internals/formats/journal.md has the layout of its file.

use std::io::{self, Write};
use std::ops::RangeInclusive;

use fogfun_core::admin::{CallQuery, IdCalls};
use fogfun_core::journal::{JournalEntry, TIME_MS_MAX};

use super::block::{BLOCK_BYTES, Block, BlockHeader};
use super::search::Search;
use super::timeline::SectionIndex;

const MAGIC: &[u8] = b"FogFun stretch\0";
const VERSION: u8 = 1;
/// The size of a recording file's header, which holds the magic number, the version and the time span.
const HEADER_BYTES: usize = 32;
/// The CRC-32C of any data that ends with its own CRC-32C.
const CHECKSUM_OF_WHOLE: u32 = 0x4867_4BC7;

pub struct Recording {
    /// The recorded period in Unix milliseconds. The clock may have been set between its start and its end.
    pub span: RangeInclusive<u64>,
    pub(super) blocks: Vec<Block>,
    /// The block that is being filled: it has the entries that were pushed since the last full block.
    open: Block,
}

#[derive(Debug, thiserror::Error)]
pub enum RecordingError {
    #[error(
        "this file is not a saved part of a journal of function calls; create one with \
         `fogfun replay --save FILE`"
    )]
    Foreign,
    #[error("the file has version {0}, and this FogFun reads version {VERSION}; use a newer FogFun")]
    Version(u8),
    #[error("the file is damaged or truncated; copy it again as a binary file")]
    Damaged,
}

impl Recording {
    pub fn new(span: RangeInclusive<u64>) -> Self {
        Self { span, blocks: Vec::new(), open: Block::default() }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, RecordingError> {
        let mut nowhere = io::sink();
        let mut checker = ChecksumWriter::new(&mut nowhere);
        checker.note(bytes);
        let span = checker.span()?;
        let blocks = Block::all_in(bytes.get(HEADER_BYTES..).unwrap_or_default());
        Ok(Self { blocks, ..Self::new(span) })
    }

    /// Adds an entry for [`save`](Self::save).
    pub fn push(&mut self, entry: &JournalEntry) {
        entry.append_to(&mut self.open.body);
        if self.open.body.len() >= BLOCK_BYTES {
            self.seal();
        }
    }

    /// Compresses the open block and appends it to `blocks`. It gets the time 0, so that it begins before the
    /// recording's span ends and `entries` omits nothing that was pushed.
    fn seal(&mut self) {
        self.blocks.push(self.open.seal(0).packed());
    }

    pub fn save(&mut self, to: &mut dyn Write) -> io::Result<()> {
        self.seal();
        let mut saver = RecordingWriter::begin(&self.span, to)?;
        self.blocks.iter().try_for_each(|block| saver.add(block))?;
        saver.end()
    }

    /// Returns the entries block by block, each after the gap before it, up to the end of the span.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = Vec<JournalEntry>> {
        let (last_begun, end) = self.last_begun();
        let mut earlier: Option<BlockHeader> = None;
        self.blocks.iter().enumerate().map(move |(position, block)| {
            let mut entries = block.entries();
            if last_begun.is_none_or(|last_begun| position >= last_begun) {
                // Keep all entries up to the last one with a time within the span, even those whose
                // wall-clock time is later.
                let last_us = entries.iter().filter(|it| it.unix_ms <= end).map(|it| it.runtime_us).max();
                entries.retain(|entry| last_us.is_some_and(|last_us| entry.runtime_us <= last_us));
            }
            let gap = earlier.replace(block.head).and_then(|earlier| earlier.gap_before(&block.head));
            let is_within =
                |gap: &JournalEntry| gap.unix_ms <= end || last_begun.is_some_and(|last| position <= last);
            if let Some(gap) = gap.filter(is_within) {
                entries.insert(0, gap);
            }
            entries
        })
    }

    /// The recording's span, corrected for a wall clock that was set between the span's start and the first
    /// entry, or between the last entry and the span's end.
    pub fn span_of_entries(&self) -> RangeInclusive<u64> {
        let start = *self.span.start();
        let mut blocks = self.blocks.iter().skip_while(|block| block.head.until_unix_ms < start);
        let has_begun =
            blocks.next().is_some_and(|block| block.entries().iter().any(|it| it.unix_ms >= start));
        let next = if has_begun { None } else { blocks.find_map(|block| block.entries().into_iter().next()) };
        next.map_or(start, |entry| entry.unix_ms.min(start))..=self.last_begun().1
    }

    /// Returns the position of the last non-empty block that begins within the recorded time span. Also
    /// returns the span's end, corrected for any jumps of the wall clock after that block.
    fn last_begun(&self) -> (Option<usize>, u64) {
        let mut end = *self.span.end();
        for (position, Block { head, body, .. }) in self.blocks.iter().enumerate().rev() {
            if head.from_unix_ms > end {
                continue;
            }
            if !body.is_empty() {
                return (Some(position), end);
            }
            let earlier = position.checked_sub(1).map(|earlier| self.blocks[earlier].head);
            end = end.saturating_sub_signed(earlier.and_then(|it| it.step_before(head)).unwrap_or(0));
        }
        (None, end)
    }

    /// Answers `why` from the recording, which lets a fuzzer reach the search without files.
    pub fn search(&self, address: Option<(String, String)>, query: CallQuery) -> IdCalls {
        let (function_type, id) = address.unzip();
        let found = IdCalls { now_ms: TIME_MS_MAX, ..IdCalls::default() };
        let search = Search::new(function_type, id, query, found, *self.span.end());
        search.run(self.blocks.clone(), &[], &mut SectionIndex::default(), &|| false)
    }
}

/// Writes the file of a recording, block by block.
pub(super) struct RecordingWriter<'a>(ChecksumWriter<'a>);

impl<'a> RecordingWriter<'a> {
    pub(super) fn begin(span: &RangeInclusive<u64>, to: &'a mut dyn Write) -> io::Result<Self> {
        let mut file = ChecksumWriter::new(to);
        file.write_all(
            &[MAGIC, &[VERSION], &span.start().to_le_bytes(), &span.end().to_le_bytes()].concat(),
        )?;
        Ok(Self(file))
    }

    pub(super) fn add(&mut self, block: &Block) -> io::Result<()> {
        let mut bytes = Vec::new();
        block.append_to(&mut bytes);
        self.0.write_all(&bytes)
    }

    pub(super) fn end(mut self) -> io::Result<()> {
        self.0.write_all(&self.0.checksum.to_le_bytes())?;
        self.0.flush()
    }
}

/// A writer that forwards a recording file to `to`, and keeps its header and checksum so that it can be
/// verified.
pub struct ChecksumWriter<'a> {
    to: &'a mut dyn Write,
    header: Vec<u8>,
    checksum: u32,
    pub bytes: u64,
}

impl<'a> ChecksumWriter<'a> {
    pub fn new(to: &'a mut dyn Write) -> Self {
        Self { to, header: Vec::new(), checksum: 0, bytes: 0 }
    }

    /// Returns the recording's time span, or an error unless the bytes written form one intact recording.
    pub fn span(&self) -> Result<RangeInclusive<u64>, RecordingError> {
        match self.header.strip_prefix(MAGIC).ok_or(RecordingError::Foreign)? {
            [version, ..] if *version != VERSION => Err(RecordingError::Version(*version)),
            [_, times @ ..] if self.checksum == CHECKSUM_OF_WHOLE => match times.as_chunks() {
                (&[start, end], _) => {
                    let [start, end] = [start, end].map(|bytes| u64::from_le_bytes(bytes).min(TIME_MS_MAX));
                    Ok(start..=end)
                }
                _ => Err(RecordingError::Damaged),
            },
            _ => Err(RecordingError::Damaged),
        }
    }

    fn note(&mut self, bytes: &[u8]) {
        self.header.extend(bytes.iter().take(HEADER_BYTES - self.header.len()));
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        self.bytes += bytes.len() as u64;
    }
}

impl Write for ChecksumWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.note(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
