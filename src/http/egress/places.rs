//! Limits the requests that an egress has in flight, each on a connection of its own.
//!
//! A server may swallow a request, and a question waits for its answer as long as its timeout allows. So by
//! default an old request gives up its place. It stays open, because its answer may only be slow.

use embassy_time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Places {
    /// [`REQUESTS_MAX`], not counting old requests.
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

    /// When a further request may start beside those that `began` at these times, in ascending order. It must
    /// leave `spared` places free, unless there is no other. Returns `None` if a request must end first.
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
/// The requests in flight including old ones. Chosen: it lasts through four minutes in which all are lost.
const CONNECTIONS_MAX: usize = 64;
/// The age at which a request gives up its place. Chosen: the default `timeout` of a result.
const COUNTED_FOR: Duration = Duration::from_secs(30);
