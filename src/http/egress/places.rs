//! Limits the requests that an egress has in flight, each on a separate connection.
//!
//! A server may never respond to a request, and a question waits for its answer until its timeout. So by
//! default a request gives up its *place* after 30 s. It stays open, because its answer may only be slow.
//!
//! But an old request may also stand in the server's queue, which more requests would only lengthen. So an
//! answer to a request that still has its place renews the places of those that have waited with it. Long
//! polls and slow parallel requests renew nothing, because they have lost their places when they end.
//!
//! `src/worker/tests/http_egress/servers.rs` has the table of servers that this rule must serve.

use embassy_time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InFlightLimit {
    /// Allows [`REQUESTS_MAX`] requests in flight, not counting those that have given up their places.
    Default,
    /// The module's `requestsMax`. Every request counts.
    Strict(usize),
}

impl InFlightLimit {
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

    /// When another request may start beside those `in_flight`. The new request must leave `spared`
    /// connection slots free, but at least one slot is always usable. Returns `None` if a request must end
    /// first.
    pub(super) fn free_at(
        self,
        in_flight: impl Iterator<Item = InFlightPermit> + Clone,
        spared: usize,
    ) -> Option<Instant> {
        let count = in_flight.clone().count();
        if count >= (self.connections_max() - spared).max(1) {
            return None;
        }
        let places = (self.count() - spared).max(1);
        let Some(excess) = count.checked_sub(places) else { return Some(Instant::MIN) };
        let mut ends: Vec<_> = in_flight.map(|place| place.until).collect();
        ends.sort_unstable();
        Some(ends[excess])
    }
}

/// The time in which a request in flight counts towards the default limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct InFlightPermit {
    pub(super) began: Instant,
    until: Instant,
}

impl InFlightPermit {
    pub(super) fn new(now: Instant) -> Self {
        Self { began: now, until: now + COUNTED_FOR }
    }
}

/// Renews places while the server works through a queue.
#[derive(Debug, Default)]
pub(super) struct PermitRenewer {
    server: ServerConcurrency,
    /// The latest start of a request that has been answered.
    newest_start: Option<Instant>,
}

/// What the answers have shown about the server.
#[derive(Clone, Copy, Debug, Default)]
enum ServerConcurrency {
    #[default]
    Unknown,
    /// A request has kept its place until its answer only through renewals. Any answer now renews places, so
    /// that one pause of the server does not lift the limit for good.
    HasLongQueue,
    /// The server has answered far out of order, so no answer renews places for a while.
    Parallel { until: Instant },
}

impl PermitRenewer {
    pub(super) fn on_answer<'a>(
        &mut self,
        now: Instant,
        answered: InFlightPermit,
        in_flight: impl Iterator<Item = &'a mut InFlightPermit>,
    ) {
        let took = now - answered.began;
        self.newest_start = self.newest_start.max(Some(answered.began));
        if self.newest_start.is_some_and(|newest| newest >= answered.began + COUNTED_FOR) {
            self.server = ServerConcurrency::Parallel { until: now + took * 2 };
        }
        let has_place = now < answered.until;
        match self.server {
            ServerConcurrency::Parallel { until } if now < until => return,
            _ if has_place && took > COUNTED_FOR => self.server = ServerConcurrency::HasLongQueue,
            _ if has_place => self.server = ServerConcurrency::Unknown,
            ServerConcurrency::HasLongQueue => {}
            ServerConcurrency::Unknown | ServerConcurrency::Parallel { .. } => return,
        }
        // A request that has waited twice as long was overtaken, so it does not stand in the same queue.
        for place in in_flight.filter(|place| now - place.began < took * 2) {
            place.until = now + COUNTED_FOR;
        }
    }
}

/// The default of `requestsMax`. Chosen: browsers open six connections, so small servers cope with about that
/// many.
pub const REQUESTS_MAX: usize = 8;
/// The limit on requests in flight, including those without a place. Chosen: if no request gets a
/// response, it is reached after four minutes.
const CONNECTIONS_MAX: usize = 64;
/// How long a request keeps its place without a renewal. Chosen: the default `timeout` of a result.
const COUNTED_FOR: Duration = Duration::from_secs(30);
