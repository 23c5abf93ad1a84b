//! Holds actions back until a majority confirms that this board is still the leader (Raft's ReadIndex).
//!
//! - A broker connection waits twice: before CONNECT, and at its first incoming bytes (CONNACK). From then on
//!   the broker itself fences the previous leader. Without the second check, a delayed CONNECT could arrive
//!   after that of the next leader.
//! - A read-only admin request waits, so that its answer is not stale.
//! - An async operation waits, because a newer leader may already have reported its outcome as unknown.
//!
//! The engine's caller passes the number that [`hold`](LeadershipCheck::hold) returns to the
//! `ReplicatedStore` for confirmation. A single board needs no check.

use std::collections::{BTreeMap, VecDeque};

use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput};
use fogfun_worker::io::ConnectorIndex;

/// The queue of held actions. `T` is an action that the caller runs once leadership is confirmed.
pub struct LeadershipCheck<T> {
    checks: u64,
    held: VecDeque<HeldAction<T>>,
    /// For each connector, the last connection that has received bytes. It identifies the first bytes of a
    /// new connection, which wait for a leadership check.
    met: BTreeMap<ConnectorIndex, ConnectionNumber>,
}

struct HeldAction<T> {
    check: u64,
    /// The connector that this action is input for, if any.
    connector: Option<ConnectorIndex>,
    what: T,
}

impl<T> LeadershipCheck<T> {
    /// Whether a connector's input must wait for a leadership check. That applies to the first bytes of a
    /// connection, and to any input behind input that already waits, to keep the order.
    pub fn holds(&mut self, connector: ConnectorIndex, input: &ConnectorInput) -> bool {
        let is_first = match input {
            ConnectorInput::Received { connection, .. } => {
                self.met.insert(connector, *connection) != Some(*connection)
            }
            _ => false,
        };
        is_first || self.held.iter().any(|held| held.connector == Some(connector))
    }

    /// Queues the action `what` until leadership is confirmed. Returns the number of the check that releases
    /// the action; a later check releases it too.
    pub fn hold(&mut self, connector: Option<ConnectorIndex>, what: T) -> u64 {
        self.checks += 1;
        self.held.push_back(HeldAction { check: self.checks, connector, what });
        self.checks
    }

    /// Pops the next action that may run now that the leadership check with the number `check` is
    /// confirmed.
    pub fn pop_confirmed(&mut self, check: u64) -> Option<T> {
        self.held.pop_front_if(|held| held.check <= check).map(|held| held.what)
    }
}

impl<T> Default for LeadershipCheck<T> {
    fn default() -> Self {
        Self { checks: 0, held: VecDeque::new(), met: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_bytes_of_a_connection_wait_and_so_does_what_comes_behind_them() {
        let mut leadership_check = LeadershipCheck::default();
        let one = ConnectorIndex(0);
        let other = ConnectorIndex(1);
        let bytes = |connection| ConnectorInput::Received {
            connection: ConnectionNumber(connection),
            bytes: bytes::Bytes::from_static(b"CONNACK"),
        };
        assert!(leadership_check.holds(one, &bytes(1)));
        assert_eq!(leadership_check.hold(Some(one), "first"), 1);
        assert!(leadership_check.holds(one, &bytes(1)), "it is behind the first");
        assert_eq!(leadership_check.hold(Some(one), "second"), 2);
        assert!(leadership_check.holds(other, &bytes(1)) && !leadership_check.holds(other, &bytes(1)));
        assert_eq!(leadership_check.hold(None, "a question"), 3);
        assert_eq!(
            [(); 3].map(|()| leadership_check.pop_confirmed(2)),
            [Some("first"), Some("second"), None]
        );
        assert!(!leadership_check.holds(one, &bytes(1)));
        assert!(
            leadership_check.holds(one, &bytes(2)),
            "another connection may be to a broker that knows another leader"
        );
    }
}
