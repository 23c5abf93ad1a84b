//! The [`Summary`] of a window's numbers.

use serde::{Deserialize, Serialize};

use crate::function::windows::WindowError;

/// Statistics of the readings in a window. All of its numbers are finite.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Summary {
    /// The number of readings, at least 1.
    pub count: u64,
    /// The sum of the readings.
    pub sum: f64,
    /// The smallest reading.
    pub min: f64,
    /// The largest reading.
    pub max: f64,
    /// The reading with the earliest time. Among equal times, it is the one that arrived first.
    pub first: f64,
    /// The reading with the latest time. Among equal times, it is the one that arrived last.
    pub last: f64,
    #[serde(rename = "first_time")]
    first_ms: i64,
    #[serde(rename = "last_time")]
    last_ms: i64,
}

impl Summary {
    /// The sum divided by the count.
    #[must_use]
    pub fn mean(&self) -> f64 {
        self.sum / self.count as f64
    }

    /// Returns the summary of these readings and of those that have arrived `later`.
    pub(super) fn joined(self, later: Self) -> Self {
        let earliest = if later.first_ms < self.first_ms { later } else { self };
        let latest = if later.last_ms >= self.last_ms { later } else { self };
        Self {
            count: self.count + later.count,
            sum: self.sum + later.sum,
            min: self.min.min(later.min),
            max: self.max.max(later.max),
            first: earliest.first,
            last: latest.last,
            first_ms: earliest.first_ms,
            last_ms: latest.last_ms,
        }
    }

    /// Returns the summary with one more reading.
    pub(super) fn with(summary: Option<Self>, number: f64, time_ms: i64) -> Result<Self, WindowError> {
        if !number.is_finite() {
            return Err(WindowError::Unusable(format!("the reading {number} is not a finite number")));
        }

        let mut summary = summary.unwrap_or(Self {
            count: 0,
            sum: 0.0,
            min: number,
            max: number,
            first: number,
            last: number,
            first_ms: time_ms,
            last_ms: time_ms,
        });

        summary.count += 1;
        summary.sum += number;
        if !summary.sum.is_finite() {
            let text = format!("the reading {number:e} makes the sum of its window infinite");
            return Err(WindowError::Unusable(text));
        }

        summary.min = summary.min.min(number);
        summary.max = summary.max.max(number);
        if time_ms < summary.first_ms {
            summary.first = number;
            summary.first_ms = time_ms;
        }
        if time_ms >= summary.last_ms {
            summary.last = number;
            summary.last_ms = time_ms;
        }
        Ok(summary)
    }
}
