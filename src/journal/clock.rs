//! Notices when the wall clock is set, by comparing it with the boot clock.

use fogfun_process::clock::{boot_micros, wall_ms};

/// The smallest jump of the wall clock that counts as the clock being set (chosen: more than a leap second).
pub(super) const STEP_MS_MIN: u64 = 2_000;
/// How long the wall clock must run without being set before the journal trusts it to delete old files
/// (chosen: a wrong clock is usually corrected sooner).
const SETTLED_MS: u64 = 6 * 3600 * 1000;

/// One reading of the wall clock and the boot clock, taken together.
#[derive(Clone, Copy, Default)]
pub(super) struct ClockReading {
    pub(super) unix_ms: u64,
    pub(super) boot_ms: u64,
}

pub(super) struct ClockJumpDetector {
    last: ClockReading,
    steady_since_boot_ms: u64,
}

impl ClockReading {
    pub(super) fn read() -> Self {
        Self { unix_ms: wall_ms(), boot_ms: boot_micros() / 1000 }
    }
}

impl ClockJumpDetector {
    pub(super) fn new(now: ClockReading) -> Self {
        Self { last: now, steady_since_boot_ms: now.boot_ms }
    }

    /// If the clock was set since the last reading, returns the time that it would show otherwise.
    pub(super) fn note(&mut self, now: ClockReading) -> Option<u64> {
        let expected_ms = self.last.unix_ms + now.boot_ms.saturating_sub(self.last.boot_ms);
        self.last = now;
        if expected_ms.abs_diff(now.unix_ms) < STEP_MS_MIN {
            return None;
        }
        self.steady_since_boot_ms = now.boot_ms;
        Some(expected_ms)
    }

    /// The last reading of the wall clock, if that has not been set for a long time.
    pub(super) fn settled_unix_ms(&self) -> Option<u64> {
        (self.last.boot_ms >= self.steady_since_boot_ms + SETTLED_MS).then_some(self.last.unix_ms)
    }
}
