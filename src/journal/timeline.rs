//! Finds a span of time in a journal whose clock has been set back and forth.
//!
//! The journal is in the order of its entries. A *section* is a part of one file in which the clock ran
//! steadily and no block is missing. A recorded time belongs to the queried span if one of these holds:
//!
//! | a recorded time is in the queried span | typical case |
//! |---|---|
//! | as it was recorded | with a right clock |
//! | once corrected by later clock jumps, up to the next restart | when the network corrects the clock |
//! | by its order: the clock has gone back from a time in the span | after a power cut without a battery |

use std::ops::RangeInclusive;

use fogfun_core::admin::Period;

use super::block::{Block, BlockHeader};
use super::files::{DAY_MS, JournalFile};

/// The file number used for the blocks that are still in memory. It sorts after all real files.
pub(super) const IN_MEMORY: u64 = u64::MAX;
/// Two periods in which this board was the active one (the leader) are merged if the time between them is at
/// most this.
const RESTART_MS_MAX: u64 = 60_000;
const PERIODS_MAX: usize = 20;

/// An index of the call journal's sections (stretches without a gap or clock jump), in order. Those of
/// unchanged files are cached for the next search.
#[derive(Default)]
pub(super) struct SectionIndex {
    pub(super) sections: Vec<ContinuousSection>,
}

#[derive(Clone)]
pub(super) struct ContinuousSection {
    pub(super) file: u64,
    /// The size and the date of the file, which tell whether it has changed.
    version: [u64; 2],
    /// The positions of the blocks in their file.
    pub(super) blocks: RangeInclusive<usize>,
    pub(super) first: BlockHeader,
    pub(super) last: BlockHeader,
    pub(super) times: RangeInclusive<u64>,
    pub(super) wanted: QueriedTimeRanges,
}

/// The times within one section of the journal that belong to the queried period, as they were recorded.
#[derive(Clone)]
pub(super) struct QueriedTimeRanges([RangeInclusive<u64>; 2]);

impl SectionIndex {
    /// Reads the files that have changed, one at a time.
    pub(super) fn update(&mut self, files: &[JournalFile], in_memory: &[Block]) {
        let known = std::mem::take(&mut self.sections);
        for file in files {
            let version = [file.bytes, file.written_unix_ms];
            let of_file = within(&known, file.number);
            if of_file.first().is_some_and(|section| section.version == version) {
                self.sections.extend_from_slice(of_file);
            } else {
                self.add(file.number, version, &file.blocks());
            }
        }
        self.add(IN_MEMORY, [0; 2], in_memory);
    }

    fn add(&mut self, file: u64, version: [u64; 2], blocks: &[Block]) {
        for (position, block) in blocks.iter().enumerate() {
            let head = block.head;
            let times = block.times();
            match self.sections.last_mut() {
                Some(section) if section.file == file && section.is_continued_by(&head) => {
                    section.blocks = *section.blocks.start()..=position;
                    section.last = head;
                    section.times =
                        *times.start().min(section.times.start())..=*times.end().max(section.times.end());
                }
                _ => self.sections.push(ContinuousSection {
                    file,
                    version,
                    blocks: position..=position,
                    first: head,
                    last: head,
                    times,
                    wanted: QueriedTimeRanges::ALL,
                }),
            }
        }
    }

    /// Computes which recorded times of each section are [wanted](ContinuousSection::wanted) for the queried
    /// period, allowing for jumps of the wall clock.
    pub(super) fn select(&mut self, since_unix_ms: Option<u64>, until_unix_ms: Option<u64>, now_ms: u64) {
        let since = since_unix_ms.unwrap_or(0);
        let until = until_unix_ms.unwrap_or(u64::MAX);

        let mut correction_ms: i64 = 0;
        let mut later: Option<BlockHeader> = None;
        for section in self.sections.iter_mut().rev() {
            match later
                .replace(section.first)
                .filter(|later| later.run == section.last.run && later.number > 0)
            {
                Some(later) => correction_ms += section.last.step_before(&later).unwrap_or(0),
                None => correction_ms = 0,
            }

            // A time that was recorded in the future by a clock that was later corrected does not count as
            // recent.
            let recorded_until = if correction_ms == 0 { until } else { until_unix_ms.unwrap_or(now_ms) };
            let corrected =
                since.saturating_sub_signed(correction_ms)..=until.saturating_sub_signed(correction_ms);
            section.wanted = QueriedTimeRanges([since..=recorded_until, corrected]);
        }

        // Distrust times more than a day in the future. Otherwise a run that ended with its clock far ahead
        // would make all later calls count as part of the queried period.
        let credible_until = now_ms.max(since).saturating_add(DAY_MS);
        let mut follows_span = false;
        for position in 1..self.sections.len() {
            let [earlier, section] = &mut self.sections[position - 1..=position] else { continue };
            let end_ms = earlier.last.until_unix_ms;
            if !earlier.is_continued_by(&section.first) {
                follows_span = earlier.wanted.contains(end_ms) && end_ms <= credible_until;
            }
            if follows_span {
                section.wanted.0[0] = 0..=*section.wanted.0[0].end();
            }
        }
    }

    pub(super) fn sections_in(&self, file: u64) -> &[ContinuousSection] {
        within(&self.sections, file)
    }

    /// The latest periods in which this board was the active one, the newest first.
    pub(super) fn periods(&self) -> Vec<Period> {
        let mut periods = Vec::<Period>::new();
        let mut later_run = None;
        for ContinuousSection { first, last, .. } in self.sections.iter().rev() {
            let is_same_run = later_run.replace(first.run) == Some(last.run);
            let has_room = periods.len() < PERIODS_MAX;
            match periods.last_mut() {
                Some(later)
                    if is_same_run || later.from_unix_ms.abs_diff(last.until_unix_ms) <= RESTART_MS_MAX =>
                {
                    later.from_unix_ms = first.from_unix_ms;
                }
                _ if has_room => {
                    periods
                        .push(Period { from_unix_ms: first.from_unix_ms, until_unix_ms: last.until_unix_ms });
                }
                _ => break,
            }
        }
        periods
    }
}

fn within(sections: &[ContinuousSection], file: u64) -> &[ContinuousSection] {
    let rest = &sections[sections.partition_point(|section| section.file < file)..];
    &rest[..rest.partition_point(|section| section.file == file)]
}

impl ContinuousSection {
    /// The range of this section's recorded times that fall into the queried period; `None` if none do.
    pub(super) fn overlap(&self) -> Option<RangeInclusive<u64>> {
        let mut overlapping = self.wanted.0.iter().filter(|range| overlap(range, &self.times));
        let one = overlapping.next()?;
        let other = overlapping.next().unwrap_or(one);
        Some(*one.start().min(other.start())..=*one.end().max(other.end()))
    }

    fn is_continued_by(&self, next: &BlockHeader) -> bool {
        self.last.is_followed_by(next) && self.last.step_before(next).is_none()
    }
}

impl QueriedTimeRanges {
    /// Matches no realistic time.
    pub(super) const NONE: Self = Self([u64::MAX..=u64::MAX, u64::MAX..=u64::MAX]);
    pub(super) const ALL: Self = Self([0..=u64::MAX, 0..=u64::MAX]);

    pub(super) fn contains(&self, unix_ms: u64) -> bool {
        self.overlaps(&(unix_ms..=unix_ms))
    }

    pub(super) fn overlaps(&self, times: &RangeInclusive<u64>) -> bool {
        self.0.iter().any(|range| overlap(range, times))
    }
}

fn overlap(one: &RangeInclusive<u64>, other: &RangeInclusive<u64>) -> bool {
    one.start().max(other.start()) <= one.end().min(other.end())
}
