//! Epoch numbers and the time stamps of frames. An epoch is the work between two cuts.

use std::fmt;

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

/// The time stamp of a frame. After a restart, time continues from the latest one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TimeStamp {
    /// Runtime time in milliseconds. It never goes back, even across restarts.
    pub runtime_ms: u64,
    /// The last pair of runtime time and Unix time, in milliseconds, that was read while the kernel reported
    /// its clock as synchronised. `None` if that has not happened since the node's start.
    pub proven: Option<(u64, u64)>,
}
