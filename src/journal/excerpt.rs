//! Finds the blocks of a journal that cover a requested time span, and passes them on file by file.
//!
//! An excerpt has all blocks from the first with a time in the span to the last one, whatever the times of
//! those between them. It also has the 15 minutes before them, which hold the state snapshots (baselines)
//! that a replay starts from.

use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::Path;

use fogfun_core::journal::SEGMENT_MS;
use fogfun_disk::files::PathError;
use fogfun_process::clock::wall_ms;

use super::block::{Block, BlockHeader};
use super::files::{JournalDirectory, JournalFile};
use super::recording::{Recording, RecordingWriter};
use super::timeline::{ContinuousSection, SectionIndex};

pub struct Excerpt {
    /// The period that the excerpt covers, in Unix milliseconds. The end is earlier than the start if the
    /// clock was set back that far.
    pub span: RangeInclusive<u64>,
    /// Whether the journal has no entries before the requested time span.
    pub is_at_beginning: bool,
    /// Whether the journal ends within the requested time span, and not with a clean stop of the node.
    pub is_open_ended: bool,
    files: Vec<JournalFile>,
    sections: Vec<ContinuousSection>,
    /// The first section's blocks before this time are left out.
    from_unix_ms: u64,
    /// The header of the first block after the excerpt. Its number shows whether blocks are missing at the
    /// end.
    next: Option<BlockHeader>,
}

impl Excerpt {
    /// Returns `None` if a data directory's journal covers nothing of the span.
    pub fn find(
        data: &Path,
        since_unix_ms: Option<u64>,
        until_unix_ms: Option<u64>,
    ) -> Result<Option<Self>, PathError> {
        let files = JournalDirectory::new(data);
        let listed = files.list().map_err(PathError::at(&files.directory()))?;
        Ok(Self::from_files(listed, since_unix_ms, until_unix_ms, wall_ms()))
    }

    pub(super) fn from_files(
        files: Vec<JournalFile>,
        since: Option<u64>,
        until: Option<u64>,
        now_ms: u64,
    ) -> Option<Self> {
        let mut timeline = SectionIndex::default();
        timeline.update(&files, &[]);
        timeline.select(since, until, now_ms);
        let mut sections = timeline.sections;
        let first = sections.iter().position(|section| section.overlap().is_some())?;
        let last = sections.iter().rposition(|section| section.overlap().is_some())?;

        let mut start = *sections[first].overlap()?.start();
        let is_at_beginning = first == 0 && start < sections[0].first.from_unix_ms;
        if is_at_beginning || start == 0 {
            start = *sections[first].times.start();
        }
        let mut end = *sections[last].overlap()?.end();
        let next = sections.get(last + 1).map(|section| section.first);
        let last_head = sections[last].last;
        let is_open_ended = next.is_none() && end > last_head.until_unix_ms && !last_head.is_last;
        let next = next.filter(|next| next.from_unix_ms > end);
        if next.is_none() {
            end = end.min(last_head.until_unix_ms);
        }

        let (context, from_unix_ms) = segment_before(&sections[..=first], start);
        sections.truncate(last + 1);
        sections.drain(..context);
        Some(Self { span: start..=end, is_at_beginning, is_open_ended, files, sections, from_unix_ms, next })
    }

    pub fn read(&self) -> Recording {
        let mut recording = Recording::new(self.span.clone());
        let _never_fails = self.visit(&mut |block| {
            recording.blocks.push(block.clone());
            Ok(())
        });
        recording
    }

    /// Writes the excerpt as a recording file (`replay --save`). Holds only one journal file in memory at a
    /// time.
    pub fn save(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut saver = RecordingWriter::begin(&self.span, to)?;
        self.visit(&mut |block| saver.add(block))?;
        saver.end()
    }

    fn visit(&self, take: &mut dyn FnMut(&Block) -> io::Result<()>) -> io::Result<()> {
        let mut next = self.next;
        let mut position = 0;
        for file in &self.files {
            let is_of_file =
                |position: usize| self.sections.get(position).filter(|it| it.file == file.number);
            let blocks = if is_of_file(position).is_some() { file.blocks() } else { Vec::new() };
            while let Some(section) = is_of_file(position) {
                let mut blocks = blocks.get(section.blocks.clone()).unwrap_or_default();
                if position == 0 {
                    let early =
                        blocks.iter().take_while(|it| it.head.until_unix_ms < self.from_unix_ms).count();
                    blocks = &blocks[early..];
                }
                position += 1;
                if position == self.sections.len() {
                    let late =
                        blocks.iter().rev().take_while(|it| it.times().start() > self.span.end()).count();
                    let (wanted, late) = blocks.split_at(blocks.len() - late);
                    next = late.first().map(|block| block.head).or(next);
                    blocks = wanted;
                }
                blocks.iter().try_for_each(&mut *take)?;
            }
        }
        next.map_or(Ok(()), |head| take(&Block::empty(head)))
    }
}

/// Finds the point that lies `SEGMENT_MS` of the node's uptime before `start`, a time in the last section. A
/// replay needs the state snapshots (baselines) from there on. Returns the section's position, and the time
/// in that section.
fn segment_before(sections: &[ContinuousSection], start: u64) -> (usize, u64) {
    let mut missing_ms = SEGMENT_MS;
    for (position, section) in sections.iter().enumerate().rev() {
        let end = if position + 1 == sections.len() { start } else { section.last.until_unix_ms };
        match missing_ms.checked_sub(end.saturating_sub(section.first.from_unix_ms)) {
            Some(rest_ms) => missing_ms = rest_ms,
            None => return (position, end - missing_ms),
        }
    }
    (0, 0)
}
