//! The mean of a window, weighted by time. All times are Unix milliseconds.
//!
//! A number applies from its reading until the next reading, even across the start of a window. A delayed
//! reading shortens the span of the previous reading, so an id stores its latest readings separately from its
//! windows.
//!
//! Invariant: an open window's weighted sum covers only the time before the oldest [`Recent`] reading. The
//! recent readings are added when the window closes.

use serde::{Deserialize, Serialize};

use crate::function::windows::open_window::Open;

/// How many readings an id keeps, so that a delayed reading can be sorted in. They use about 400 bytes.
const RECENT_MAX: usize = 16;

/// An id's latest readings as (time, value) pairs, sorted by time.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Recent(Vec<(i64, f64)>);

impl Recent {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Inserts a reading by its time. If the list is then too long, its oldest reading is removed and added
    /// to the weighted sums of the open windows.
    pub(super) fn insert<A>(&mut self, time_ms: i64, number: f64, windows: &mut [Open<A>]) {
        let place = self.0.partition_point(|(other_ms, _)| *other_ms <= time_ms);
        if place == 0 && self.0.len() >= RECENT_MAX {
            return;
        }
        self.0.insert(place, (time_ms, number));
        if self.0.len() > RECENT_MAX {
            let (since_ms, oldest) = self.0.remove(0);
            let (until_ms, _) = self.0[0];
            for window in windows {
                window.weigh(oldest, since_ms..until_ms);
            }
        }
    }

    /// Adds the recent readings to the weighted sum of a window that is closing.
    pub(super) fn complete<A>(&self, window: &mut Open<A>) {
        let mut until_ms = window.end_ms;
        for &(since_ms, number) in self.0.iter().rev() {
            window.weigh(number, since_ms..until_ms);
            until_ms = since_ms;
        }
    }
}
