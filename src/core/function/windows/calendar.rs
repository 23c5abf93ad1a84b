//! Where windows begin and end. All times are Unix milliseconds.
//!
//! A window reaches from one boundary to a later one. The step (slide interval) decides where the boundaries
//! are:
//!
//! - If the step divides an hour, a boundary is each moment at which the local clock shows a multiple of it.
//!   So the hour that repeats at the end of summer time has windows of its own.
//! - A longer step has one boundary for each multiple in local time, counted from a Monday's midnight. A time
//!   that repeats counts at its first occurrence, and one that is skipped is read with the earlier offset.
//!
//! The *shift*, which users know as the windows' offset, moves all these boundaries in local time.

use std::ops::Range;

use jiff::Timestamp;
use jiff::tz::TimeZone;

const SECOND_MS: i64 = 1_000;
const HOUR_MS: i64 = 3_600 * SECOND_MS;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;
const FIRST_MONDAY_MS: i64 = 4 * DAY_MS;

/// The size, the step and the shift of windows.
#[derive(Clone, Copy, Debug)]
pub(super) struct WindowGrid {
    step_ms: i64,
    /// How many steps (slide intervals) a window lasts.
    steps: i64,
    /// The offset of the window boundaries in local time. It is less than the windows' slide step.
    shift_ms: i64,
}

impl WindowGrid {
    /// # Panics
    /// Unless the boundaries fall on the same times of each day, and the size is a multiple of the step.
    pub(super) const fn new(size_ms: i64, step_ms: i64) -> Self {
        let is_seconds = step_ms > 0 && step_ms % SECOND_MS == 0 && HOUR_MS % step_ms == 0;
        let is_hours = step_ms > 0 && step_ms % HOUR_MS == 0 && DAY_MS % step_ms == 0;
        let is_days = step_ms > 0 && step_ms % DAY_MS == 0;
        assert!(
            is_seconds || is_hours || is_days,
            "the step must be whole seconds that divide an hour, whole hours that divide a day, or whole days"
        );
        assert!(size_ms > 0 && size_ms % step_ms == 0, "a window's size must be a multiple of its step");
        Self { step_ms, steps: size_ms / step_ms, shift_ms: 0 }
    }

    /// # Panics
    /// Unless the shift is whole seconds.
    pub(super) const fn shifted(self, shift_ms: i64) -> Self {
        assert!(shift_ms % SECOND_MS == 0, "a window's offset must be whole seconds");
        Self { shift_ms: shift_ms % self.step_ms, ..self }
    }

    /// Returns what decides the windows that contain `time_ms`: the size, the step, the shift, and the zone's
    /// offsets from UTC one size before that time, at it, and one size after it.
    pub(super) fn fingerprint(self, time_ms: i64, zone: &TimeZone) -> [i64; 6] {
        let size_ms = self.size_ms();
        let [before, at, after] = [-size_ms, 0, size_ms].map(|away_ms| offset_ms(time_ms + away_ms, zone));
        [size_ms, self.step_ms, self.shift_ms, before, at, after]
    }

    pub(super) const fn size_ms(self) -> i64 {
        self.steps * self.step_ms
    }

    pub(super) const fn step_ms(self) -> i64 {
        self.step_ms
    }

    /// Returns the span of each window that contains `time_ms`, the earliest first.
    pub(super) fn spans_at(self, time_ms: i64, zone: &TimeZone) -> Vec<Range<i64>> {
        let mut boundaries = if self.step_ms <= HOUR_MS {
            self.short_boundaries(time_ms, zone)
        } else {
            self.long_boundaries(time_ms, zone)
        };
        boundaries.sort_unstable();
        boundaries.dedup();
        let ends = boundaries.iter().skip(usize::try_from(self.steps).unwrap_or(usize::MAX));
        let spans = boundaries.iter().zip(ends).map(|(start, end)| *start..*end);
        spans.filter(|span| span.contains(&time_ms)).collect()
    }

    fn short_boundaries(self, time_ms: i64, zone: &TimeZone) -> Vec<i64> {
        let reach_ms = self.reach() * self.step_ms;
        let mut offsets = vec![offset_ms(time_ms - reach_ms, zone), offset_ms(time_ms + reach_ms, zone)];
        offsets.dedup();
        let mut boundaries = Vec::new();
        for &offset in &offsets {
            let nearest = time_ms - (time_ms + offset - self.shift_ms).rem_euclid(self.step_ms);
            let is_shown = |boundary: &i64| offsets.len() == 1 || offset_ms(*boundary, zone) == offset;
            boundaries.extend(self.around(nearest).filter(is_shown));
        }
        boundaries
    }

    fn long_boundaries(self, time_ms: i64, zone: &TimeZone) -> Vec<i64> {
        let local = time_ms + offset_ms(time_ms, zone);
        let nearest = local - (local - FIRST_MONDAY_MS - self.shift_ms).rem_euclid(self.step_ms);
        self.around(nearest).map(|boundary| moment_of(boundary, zone)).collect()
    }

    fn around(self, boundary_ms: i64) -> impl Iterator<Item = i64> {
        (-self.reach()..self.reach()).map(move |steps| boundary_ms + steps * self.step_ms)
    }

    /// How many steps before and after a time to search for window boundaries. It exceeds a window's length,
    /// because a change of the UTC offset may remove or move a boundary.
    fn reach(self) -> i64 {
        self.steps + 3
    }
}

fn moment_of(local_ms: i64, zone: &TimeZone) -> i64 {
    let earlier = offset_ms(local_ms - DAY_MS, zone);
    let later = offset_ms(local_ms + DAY_MS, zone);
    if earlier == later || offset_ms(local_ms - earlier, zone) == earlier {
        return local_ms - earlier;
    }
    let is_skipped = offset_ms(local_ms - later, zone) != later;
    local_ms - if is_skipped { earlier } else { later }
}

fn offset_ms(time_ms: i64, zone: &TimeZone) -> i64 {
    let time = Timestamp::from_millisecond(time_ms).unwrap_or(Timestamp::MAX);
    i64::from(zone.to_offset(time).seconds()) * SECOND_MS
}
