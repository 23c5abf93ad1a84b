//! An [`Open`] window, as an id stores and sends it. All times are Unix milliseconds.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The unit in which the time-weighted mean measures durations. It is longer than any window, so no weighted
/// sum overflows. As a power of two it adds no rounding error.
const UNIT_MS: f64 = (1_u64 << 36) as f64;

/// A window with its readings so far.
#[derive(Serialize, Deserialize)]
pub(super) struct Open<A> {
    #[serde(rename = "start")]
    pub(super) start_ms: i64,
    #[serde(rename = "end")]
    pub(super) end_ms: i64,
    pub(super) value: A,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) weight: Option<Weight>,
}

/// The sum of a window's readings, each multiplied by how long it applied, and the total of those durations.
/// It is a tuple to keep the stored JSON small.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Weight(f64, f64);

impl<A> Open<A> {
    /// Adds `number` to the time-weighted mean, weighted by the part of `span` that lies in this window.
    pub(super) fn weigh(&mut self, number: f64, span: Range<i64>) {
        let overlap = (span.end.min(self.end_ms) - span.start.max(self.start_ms)) as f64 / UNIT_MS;
        if overlap > 0.0 {
            let Weight(sum, duration) = self.weight.get_or_insert_default();
            *sum += number * overlap;
            *duration += overlap;
        }
    }
}

impl Weight {
    pub(super) fn mean(self) -> f64 {
        let Self(sum, duration) = self;
        sum / duration
    }
}
