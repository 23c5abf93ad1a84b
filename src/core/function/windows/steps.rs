//! The further readings of one step of sliding windows, which share a summary in a small state of their own.
//!
//! All readings between two boundaries count in the same windows. So only the first rewrites the open
//! windows. The others change a [`Step`], which the next write of the open windows adds to them and deletes.
//!
//! Invariants:
//! - A step's reading neither opens nor closes a window.
//! - A step has the newer clocks and timer. It counts only beside the very state with which it has begun.
//!
//! `src/python/fogfun/_windows/steps.py` is the twin.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};

use super::state::State;
use super::summary::Summary;
use crate::limits::STATE_NAME_BYTES_MAX;

const PREFIX: &str = "_step_";
/// A step of numbers below this cannot make the sum of a window infinite.
pub(super) const NUMBER_MAX: f64 = 1e100;

#[derive(Serialize, Deserialize)]
pub(super) struct Step {
    /// The times of the readings that it takes.
    pub(super) span: (i64, i64),
    /// The size, the step and the offset of the windows, as they were declared when it began.
    pub(super) grid: [i64; 3],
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

/// Returns the name of the state for a step of the windows `name`. Windows with a very long name have none.
pub fn step_name(name: &str) -> Option<SmolStr> {
    (PREFIX.len() + name.len() <= STATE_NAME_BYTES_MAX).then(|| format_smolstr!("{PREFIX}{name}"))
}

/// Returns the state of open windows with the readings of its step, or `None` if the step is not its own.
pub fn with_step(windows: &[u8], step: &[u8]) -> Option<Vec<u8>> {
    let step = Step::decode(step, windows.len())?;
    let state: State<Summary> = serde_json::from_slice(windows).ok()?;
    serde_json::to_vec(&state.with_step(step)).ok()
}
