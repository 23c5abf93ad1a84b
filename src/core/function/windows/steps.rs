//! The further readings of one step of sliding windows, which share a summary in a small state of their own.
//!
//! All readings between two boundaries count in the same windows. So only the first rewrites the open
//! windows. The others change a `Step`, which the next write of the open windows adds to them and deletes.
//!
//! Invariants:
//! - A step's reading neither opens nor closes a window.
//! - A step has the newer clocks and timer. It counts only beside the very state with which it has begun.
//!
//! `src/python/fogfun/_windows/steps.py` is the twin.

use std::ops::Range;

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};

use super::calendar::WindowGrid;
use super::open_window::Open;
use super::state::{STEPS_MAX, State};
use super::summary::Summary;
use crate::admin::ended::Ended;
use crate::admin::windows::STATE_TYPENAME;
use crate::limits::STATE_NAME_BYTES_MAX;
use crate::value::TypedValue;

const PREFIX: &str = "_step_";
/// With fewer open windows than these, a step would save nothing.
const WINDOWS_MIN: i64 = 4;
/// A step of numbers below this cannot make the sum of a window infinite.
pub(super) const NUMBER_MAX: f64 = 1e100;

#[derive(Serialize, Deserialize)]
pub(super) struct Step {
    /// The times of the readings that it takes.
    pub(super) span: (i64, i64),
    /// The [fingerprint](WindowGrid::fingerprint) of the windows and the zone with which it began.
    pub(super) grid: [i64; 6],
    /// The size of the state of the open windows.
    pub(super) base_bytes: usize,
    pub(super) value: Option<Summary>,
    /// That state with only its first window, and without readings.
    pub(super) head: State<()>,
}

impl Step {
    /// Reads a step, unless the state of the open windows has been replaced since it began.
    pub(super) fn decode(step: &[u8], base_bytes: usize) -> Option<Self> {
        serde_json::from_slice(step).ok().filter(|step: &Self| step.base_bytes == base_bytes)
    }

    pub(super) fn span(&self) -> Range<i64> {
        self.span.0..self.span.1
    }
}

impl State<Summary> {
    /// Begins a step for a reading at `time_ms`, if its windows that have not closed are all open, and a step
    /// saves enough.
    pub(super) fn begin_step(
        &self,
        time_ms: i64,
        calendar: WindowGrid,
        zone: &TimeZone,
        base_bytes: usize,
    ) -> Option<Step> {
        let is_open = |span: &Range<i64>| {
            self.open.binary_search_by_key(&(span.end, span.start), |it| (it.end_ms, it.start_ms)).is_ok()
        };
        let count = i64::try_from(self.open.len()).ok()?;
        if !(WINDOWS_MIN..=STEPS_MAX).contains(&count) || self.is_overdue() {
            return None;
        }
        let spans = calendar.spans_at(time_ms, zone);
        let unclosed = &spans[spans.partition_point(|span| span.end <= self.closed_until_ms())..];
        if unclosed.is_empty() || !unclosed.iter().all(is_open) {
            return None;
        }

        // The reading's first window ends where the next step begins, even if that window has closed.
        let open_bounds = self.open.iter().flat_map(|window| [window.start_ms, window.end_ms]);
        let bounds = open_bounds.chain([spans.first()?.end]);
        let start_ms = bounds.clone().filter(|bound| *bound <= time_ms).max()?;
        let end_ms = bounds.filter(|bound| *bound > time_ms).min()?;
        let Open { start_ms: first_start_ms, end_ms: first_end_ms, .. } = *self.open.first()?;
        let first = Open { start_ms: first_start_ms, end_ms: first_end_ms, value: (), weight: None };
        let head = self.with_windows(vec![first]);
        let grid = calendar.fingerprint(start_ms, zone);
        Some(Step { span: (start_ms, end_ms), grid, base_bytes, value: None, head })
    }

    fn with_step(mut self, step: Step) -> Self {
        let time_ms = step.span().start;
        for window in self.open.iter_mut().filter(|it| (it.start_ms..it.end_ms).contains(&time_ms)) {
            window.value = step.value.map_or(window.value, |later| window.value.joined(later));
        }
        step.head.with_windows(self.open)
    }
}

/// Returns the name of the state for a step of the windows `name`. Windows with a very long name have none.
pub fn step_name(name: &str) -> Option<SmolStr> {
    (PREFIX.len() + name.len() <= STATE_NAME_BYTES_MAX).then(|| format_smolstr!("{PREFIX}{name}"))
}

/// Whether a state's name is that of a step.
pub fn is_step_name(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Returns the state of open windows with the readings of its step, or `None` if the step is not its own.
pub fn with_step(windows: &[u8], step: &[u8]) -> Option<Vec<u8>> {
    let step = Step::decode(step, windows.len())?;
    let state: State<Summary> = serde_json::from_slice(windows).ok()?;
    serde_json::to_vec(&state.with_step(step)).ok()
}

/// Removes a state of an ended object and returns it. That of open windows includes the readings of its step.
pub fn take_state(ended: &mut Ended, name: &str) -> Option<TypedValue> {
    let state = ended.states.remove(name)?;
    let step = step_name(name).and_then(|step| ended.states.remove(step.as_str()));
    let joined = step.and_then(|step| with_step(state.bytes(), step.bytes()));
    Some(joined.map_or(state, |joined| TypedValue::new(STATE_TYPENAME, joined)))
}
