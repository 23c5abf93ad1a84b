//! What the connectors of a *shared session* tell each other.
//!
//! One connector, the *owner*, has the connection and the outbox. The ingresses and egresses that use its
//! session, the *members*, may run on other workers.
//!
//! ```text
//! function ─▶ member: backlog ── results, posted at once ─▶ owner: outbox ─▶ peer
//!                             ◀─ refusals, and news ───────
//! ```
//! What connectors post to each other survives a crash, like any message. [`SessionUpdate`] is never stored,
//! and is sent again after each restart.

use embassy_time::{Duration, Instant};

use super::io::ConnectorIndex;
use crate::value::TypeName;

/// Identifies the egresses of a shared session whose results keep one order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EgressOrderingKey<'a> {
    pub owner: &'a TypeName,
    pub source: EgressSourceKind,
}

/// What produces the results of an egress. The two kinds have no mutual order, so that a command need not
/// wait behind a flood of field values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EgressSourceKind {
    Output,
    Field,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionUpdate {
    /// An egress tells the ingress that owns the shared session whether it has finished the separate session
    /// that it had before. The owner connects only after every egress has.
    FormerSession { of: ConnectorIndex, is_finished: bool },
    /// The state of the shared session. The owner sends this to each member whenever it changes.
    Session(SessionView),
    /// The outbox of `owner`, which this egress does not use, holds none of its results any more. The
    /// egress's worker handles this.
    FormerOutboxSent { owner: ConnectorIndex },
    /// The load of the outbox that this egress uses. The egress's worker handles this.
    OutboxLoad { owner: ConnectorIndex, load: OutboxLoad },
}

/// What decides how long a new result would wait in an outbox.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutboxLoad {
    /// The number of results that have not been published on this connection.
    pub queued: u64,
    pub in_flight: u64,
    /// The most results that may be in flight.
    pub window: u64,
    /// The time that a `rate` leaves between two results.
    pub spacing: Duration,
    /// The end of the current pause, if the `rate` or the peer's quota has caused one.
    pub paused_until: Instant,
}

impl OutboxLoad {
    /// Estimates when a result would be published that enters the outbox now.
    pub fn next_turn(&self, now: Instant) -> Instant {
        let windows = (self.queued + self.in_flight) / self.window.max(1);
        let wait_for_window = windows * WINDOW_TIME.as_ticks();
        let wait_for_rate = self.queued * self.spacing.as_ticks();

        now.max(self.paused_until) + Duration::from_ticks(wait_for_window.max(wait_for_rate))
    }
}

/// The time that a full window of results is assumed to take. Chosen: ten times what it takes on a slow card.
const WINDOW_TIME: Duration = Duration::from_secs(1);

/// The state of a shared MQTT session, as far as it concerns one of the connectors that share it. Counts are
/// since the start.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct SessionView {
    pub is_reached: bool,
    /// Whether the session may publish.
    pub is_ready: bool,
    pub incarnation: u64,
    /// When a slow transfer to or from the broker last made progress. It changes at most once a second.
    pub last_slow_transfer: Option<Instant>,
    /// How much of this egress's output the owner of the shared session has received.
    pub taken: RecordTotals,
    /// This egress's results in the shared outbox, including any from before the start.
    pub unsent: RecordTotals,
    /// The number of this egress's results that have left the shared outbox.
    pub finished: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RecordTotals {
    pub records: u64,
    pub bytes: u64,
}

impl RecordTotals {
    pub fn add(&mut self, bytes: u64) {
        self.records += 1;
        self.bytes += bytes;
    }

    pub fn remove(&mut self, bytes: u64) {
        self.records -= 1;
        self.bytes -= bytes;
    }
}

/// The type name of a result that an egress passes to the owner of its shared session, for publishing.
/// If the owner is an ingress, the worker does not treat it as an incoming record.
pub const RESULT_TYPENAME: &str = "fogfun.mqtt/result";
