//! What the connectors of a *shared session* tell each other.
//!
//! One ingress, the *owner*, has the connection and the outbox. The other ingresses and egresses of its peer,
//! the *members*, may run on other workers.
//!
//! ```text
//! function ─▶ member: backlog ── results, posted at once ─▶ owner: outbox ─▶ peer
//!                             ◀─ refusals, and news ───────
//! ```
//! Posts are messages, which a crash does not lose. [`News`] is never stored: each start sends it again.

use super::io::ConnectorIndex;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum News {
    /// From an egress to the owner. The owner connects only after every egress has finished the separate
    /// session that it had before.
    FormerSession { of: ConnectorIndex, is_finished: bool },
    /// The state of the session, which the owner sends to a member whenever it changes.
    Session(SessionView),
}

/// The shared session, as far as it concerns one member. Counts are since the start.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct SessionView {
    pub is_reached: bool,
    /// Whether the session may publish.
    pub is_ready: bool,
    pub incarnation: u64,
    /// The member's results that the owner has received.
    pub taken: Amount,
    /// The member's results in the outbox, including any from before the start.
    pub unsent: Amount,
    /// The number of the member's results that have left the outbox.
    pub finished: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Amount {
    pub records: u64,
    pub bytes: u64,
}

impl Amount {
    pub fn add(&mut self, bytes: u64) {
        self.records += 1;
        self.bytes += bytes;
    }

    pub fn remove(&mut self, bytes: u64) {
        self.records -= 1;
        self.bytes -= bytes;
    }
}

/// The type name of a result that is posted to the owner. The worker does not treat it as an incoming record
/// of that ingress.
pub const RESULT_TYPENAME: &str = "fogfun.mqtt/result";
