//! Limits the requests that an egress has in flight, each on a separate connection.
//!
//! A server may never respond to a request, and a question waits for its answer until its timeout. So by
//! default an old request no longer counts towards the limit. It stays open, because its answer may only be
//! slow.

use embassy_time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Places {
    /// Allows [`REQUESTS_MAX`] requests in flight, not counting those that are older than `COUNTED_FOR`.
    Default,
    /// The module's `requestsMax`. Every request counts.
    Strict(usize),
}

impl Places {
    pub fn count(self) -> usize {
        match self {
            Self::Default => REQUESTS_MAX,
            Self::Strict(count) => count,
        }
    }

    pub(super) fn connections_max(self) -> usize {
        match self {
            Self::Default => CONNECTIONS_MAX,
            Self::Strict(count) => count,
        }
    }

    /// When another request may start. `began` has the start times of the requests in flight, in ascending
    /// order. The new request must leave `spared` connection slots free, but at least one slot is always
    /// usable. Returns `None` if a request must end first.
    pub(super) fn free_at(
        self,
        began: impl DoubleEndedIterator<Item = Instant> + Clone,
        spared: usize,
    ) -> Option<Instant> {
        if began.clone().count() >= (self.connections_max() - spared).max(1) {
            return None;
        }
        let places = (self.count() - spared).max(1);
        Some(began.rev().nth(places - 1).map_or(Instant::MIN, |began| began + COUNTED_FOR))
    }
}

/// The default of `requestsMax`. Chosen: browsers open six connections, so small servers cope with about that
/// many.
pub const REQUESTS_MAX: usize = 8;
/// The limit on requests in flight, including those older than `COUNTED_FOR`. Chosen: if no request gets a
/// response, it is reached after four minutes.
const CONNECTIONS_MAX: usize = 64;
/// The age at which a request stops counting towards the limit. Chosen: the default `timeout` of a result.
const COUNTED_FOR: Duration = Duration::from_secs(30);
