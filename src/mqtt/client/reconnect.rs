//! Decides when a session reconnects, and when it gives way to another client with the same client id.

use embassy_time::Duration;
use fogfun_core::backoff::{Backoff, DecorrelatedBackoff};

/// Detects that another client uses the same client id.
///
/// A broker closes the connection when another client takes over the session, usually without a reason code
/// (Mosquitto 2.0 sends none). Two nodes with one client id would disconnect each other forever, and each
/// would get some of the records. So after several consecutive short-lived connections the session gives way
/// for some minutes, and then [checks](super::session) whether the other client is still there. A session
/// that has been connected for a minute tolerates twice as many disconnects, so a new node gives way to an
/// old one.
///
/// A hub refuses a second board or reports the takeover, so a site treats any other disconnect as a network
/// fault.
#[derive(Debug)]
pub(super) struct TakeoverDetector {
    /// Whether the cluster has chosen this board to use the client id. It then never yields the id to another
    /// client.
    is_chosen: bool,
    /// How many more short-lived connections the session tolerates before it assumes that another client uses
    /// its client id, and stays disconnected for some minutes.
    attempts_left: u32,
    /// Whether the session has left its client id to another client, and has had no undisturbed connection
    /// since.
    pub(super) has_given_way: bool,
    /// Whether the broker is a hub that knows this client as a site.
    pub(super) is_site: bool,
    pauses: DecorrelatedBackoff,
}

impl TakeoverDetector {
    pub(super) fn new(seed: u64, is_chosen: bool) -> Self {
        let pauses = TAKEOVER_BACKOFF.decorrelated(seed);
        Self { is_chosen, attempts_left: NEW_SESSION_ATTEMPTS, has_given_way: false, is_site: false, pauses }
    }

    pub(super) fn on_lasted(&mut self, lasted: Duration) {
        if lasted >= SETTLED_AFTER {
            self.attempts_left = SETTLED_SESSION_ATTEMPTS;
            self.pauses.reset();
        }
    }

    /// Handles a connection that the broker closed after `lasted`. `is_taken_over` means that the broker
    /// reported a takeover. Returns whether to stay disconnected, leaving the client id to another client.
    pub(super) fn on_connection_lost(&mut self, lasted: Duration, is_taken_over: bool) -> bool {
        self.on_lasted(lasted);
        if is_taken_over || lasted < USEFUL_AFTER && !self.is_site {
            self.attempts_left = self.attempts_left.saturating_sub(1);
        }
        !self.is_chosen && (self.attempts_left == 0 || is_taken_over && self.is_new())
    }

    /// Stops counting the recent disconnects as signs of another client with the same id. They had another
    /// cause: the broker is unreachable, or a record was at fault.
    pub(super) fn on_explained(&mut self) {
        self.attempts_left = self.attempts_left.max(NEW_SESSION_ATTEMPTS);
    }

    /// Returns whether the session has never been connected for a minute, or has since been disconnected
    /// often enough to count as new again.
    pub(super) fn is_new(&self) -> bool {
        self.attempts_left <= NEW_SESSION_ATTEMPTS
    }

    /// Returns how long to stay disconnected after leaving the client id to another client.
    pub(super) fn pause(&mut self) -> Duration {
        self.pauses.pause()
    }

    pub(super) fn give_way(&mut self) {
        self.attempts_left = NEW_SESSION_ATTEMPTS;
        self.has_given_way = true;
    }
}

/// A connection that was usable for this long resets the reconnect backoff. A shorter one counts as a sign of
/// a second client with the same id, because two such clients disconnect each other sooner than this.
pub(super) const USEFUL_AFTER: Duration = Duration::from_secs(10);
/// A running node that loses its session to a second client reconnects within this time, unless earlier
/// disconnects have raised its backoff. So a starting node need wait only this long to see whether its client
/// id is in use.
pub(super) const TAKEN_BACK_WITHIN: Duration = Duration::from_secs(3);
/// A connection that lasts this long shows that no other client uses the id.
const SETTLED_AFTER: Duration = Duration::from_secs(60);
/// After this many short-lived connections, a new session leaves its client id to another client. It takes
/// fewer to suspect a record, so a record that causes disconnects is found first.
const NEW_SESSION_ATTEMPTS: u32 = 8;
const SETTLED_SESSION_ATTEMPTS: u32 = 2 * NEW_SESSION_ATTEMPTS;
/// How long a session stays disconnected when another client uses its client id. The time is random, so that
/// one of two new nodes returns first and keeps the id. Retries this rare hardly disturb the other client; a
/// longer time would penalise a node that only has an unreliable link.
const TAKEOVER_BACKOFF: Backoff = Backoff::millis(60_000, 600_000);
/// The backoff between attempts to connect (chosen: a broker takes longer than 100 ms to restart, and 30 s is
/// an acceptable wait for an operator).
pub const RECONNECT: Backoff = Backoff::millis(100, 30_000);
