//! Sets the will of a session aside, because its device seems to have connected again under another client
//! id. `server::returning_devices` has the rule.

use embassy_time::{Duration, Instant};

use super::Session;
use crate::listener::context::ListenerContext;
use crate::listener::io::ClientRoute;
use crate::listener::records::will::Will;

/// A will that is neither stored nor published. It ends with its connection, unless that proves to be alive.
#[derive(Debug)]
pub(super) struct SuspendedWill {
    pub(super) will: Box<Will>,
    /// The number of the session that seems to be the same device, if that is another session.
    successor: Option<u64>,
    /// When the first bytes arrived after the suspension.
    heard_at: Option<Instant>,
}

impl Session {
    /// Whether a board has probably lost this session's connection, given that its device has returned on
    /// `route`.
    pub(crate) fn is_lost_by_board(&self, route: Option<ClientRoute>, now: Instant) -> bool {
        self.route != route || self.connection.as_ref().is_some_and(|connection| connection.may_return(now))
    }

    /// When the client was last heard on a connection that may still work; `None` if it has none.
    pub(crate) fn last_sign_of_life(&self, now: Instant) -> Option<Instant> {
        let connection = self.connection.as_ref()?;
        (!connection.may_return(now)).then_some(connection.heard_at)
    }

    pub(crate) fn has_suspended_will(&self) -> bool {
        self.suspended_will.is_some()
    }

    /// Whether the session `successor` has suspended this will, although this connection may still work.
    pub(crate) fn may_outlive(&self, successor: u64, now: Instant) -> bool {
        self.suspended_will.as_ref().is_some_and(|suspended| suspended.successor == Some(successor))
            && self.last_sign_of_life(now).is_some()
    }

    /// Removes the will. An open connection can get it back by sending on.
    pub(crate) fn suspend_will(&mut self, successor: Option<u64>, context: &mut ListenerContext<'_>) {
        let Some(will) = self.will.take() else { return };
        if self.connection.is_some() {
            self.suspended_will = Some(Box::new(SuspendedWill { will, successor, heard_at: None }));
        }
        self.store(context);
    }

    /// Passes bytes to the connection. Restores a suspended will if they show that its client is alive.
    pub(crate) fn on_received(&mut self, bytes: &[u8], context: &mut ListenerContext<'_>) {
        let now = context.now;
        let Some(connection) = &mut self.connection else { return };
        connection.on_received(now, bytes);
        self.departed_siblings = 0;

        let Some(suspended) = &mut self.suspended_will else { return };
        let first_heard_at = *suspended.heard_at.get_or_insert(now);
        if now >= first_heard_at + ALIVE_TIME_MIN {
            self.restore_will(context);
        }
    }

    pub(crate) fn restore_will(&mut self, context: &mut ListenerContext<'_>) {
        let Some(suspended) = self.suspended_will.take() else { return };
        self.will = Some(suspended.will);
        self.store(context);
    }
}

/// How long a connection must go on sending to get its will back. A single burst proves nothing, because a
/// standby that wakes up passes on old bytes. Those fit into the kernel's buffers, and arrive much faster.
const ALIVE_TIME_MIN: Duration = Duration::from_secs(5);
