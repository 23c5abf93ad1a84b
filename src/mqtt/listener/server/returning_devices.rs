//! Discards the will of a connection that a board has lost, once its device has connected again.
//!
//! The listener cannot tell a board that has failed from a device that has. But a device that returns on
//! another [route](crate::listener::io::ClientRoute), or after its old connection was interrupted, has
//! probably been alive all the time. Its old will would report it as offline.
//!
//! | the new connection has | it is the device of | the old will |
//! |---|---|---|
//! | the client id and user of a session | that session alone | is discarded with the old connection |
//! | no client id, or an unknown one | each session with its [`DeviceKey`] | is *suspended* |
//!
//! Two living clients can have one key, as behind a gateway. So the old connection stays open, and gets its
//! will back if it goes on sending. A will without a connection is discarded at once.
//!
//! [`DeviceKey`]: crate::listener::records::will::DeviceKey

use super::Server;
use crate::listener::context::ListenerContext;

impl Server {
    /// Suspends the outdated wills of a device that has just got a new session.
    pub(super) fn suspend_older_wills(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        let Some(new) = self.sessions.get(session_number) else { return };
        let mut outdated = Vec::new();
        for other in self.sessions.of_same_device(new) {
            // The new session's connection may have waited at a frozen standby, while its device went on.
            let (earlier, later) =
                if other.reached_at > new.reached_at { (new, other) } else { (other, new) };
            if earlier.is_lost_by_board(later.route, context.now) {
                outdated.push(earlier.session_number);
            }
        }

        for session_number in outdated {
            if let Some(session) = self.sessions.touch(session_number) {
                session.suspend_will(context);
            }
        }
    }
}
