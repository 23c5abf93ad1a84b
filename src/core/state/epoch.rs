//! The numbers and time stamps of epochs. An epoch is the work that a node commits as one log entry.

use std::fmt;

use jiff::Timestamp;
use jiff::tz::Offset;

/// The number of an epoch: 1, 2, 3 …; 0 is before the first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Epoch(pub u64);

impl Epoch {
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The time stamp that is stored with each epoch in the log. After a restart, runtime time continues from the
/// latest one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EpochTimestamp {
    /// Runtime time in milliseconds. It never goes back, even across restarts.
    pub runtime_ms: u64,
    /// The last pair of runtime time and Unix time, in milliseconds, that was read while the kernel reported
    /// its clock as synchronised. `None` if that has not happened since the node's start.
    pub proven: Option<(u64, u64)>,
}

/// Formats Unix milliseconds as `2026-12-22 16:20:04 UTC`.
pub fn utc(wall_ms: u64) -> String {
    let timestamp = Timestamp::from_second((wall_ms / 1000).cast_signed()).unwrap_or(Timestamp::MAX);
    let time = Offset::UTC.to_datetime(timestamp);
    format!("{} {:.0} UTC", time.date(), time.time())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_know_leap_years() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(951_868_799_999), "2000-02-29 23:59:59 UTC");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01 00:00:00 UTC");
        assert_eq!(utc(u64::MAX), "9999-12-30 22:00:00 UTC");
    }
}
