//! Discards the will of a connection that a board has lost, once its device has connected again.
//!
//! The listener cannot tell a board that has failed from a device that has. But a device that returns on
//! another [route](crate::listener::io::ClientRoute), or after its old connection was interrupted, has
//! probably been alive all the time. Its old will would report it as offline.
//!
//! | the new connection has | it is the device of | the old will |
//! |---|---|---|
//! | the client id and user of a session | that session alone | is discarded with the old connection |
//! | the client id of a session that has just ended | no other session | |
//! | no client id, or an unknown one | one session with its [`DeviceKey`] | is *suspended* |
//!
//! Several clients can have one key, as behind a gateway. Their wills are equal, so only their number
//! matters: each device that returns suspends one, however often it connects. The old connection stays open.
//! It gets its will back if it goes on sending, or if it was never interrupted and the new connection ends
//! with DISCONNECT. A will without a connection is discarded at once.
//!
//! [`DeviceKey`]: crate::listener::records::will::DeviceKey

use embassy_time::Instant;

use super::Server;
use crate::listener::context::ListenerContext;
use crate::listener::sessions::session::Session;

impl Server {
    /// Suspends at most one outdated will of a device that has just got a new session.
    pub(super) fn suspend_older_will(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        let now = context.now;
        let Some(new) = self.sessions.get(session_number) else { return };

        // The new session's connection may have waited at a frozen standby, while its device went on.
        let is_successor =
            |other: &&Session| other.reached_at > new.reached_at && new.is_lost_by_board(other.route, now);
        let successor = self.sessions.of_same_device(new).find(is_successor).map(|it| it.session_number);
        if let Some(successor) = successor {
            return self.suspend(session_number, successor, context);
        }

        let lost = self.lost_sessions(new, now);
        let is_repeat = lost.iter().any(|old| old.departed_siblings > 0);
        let likeliest = lost.iter().min_by_key(|old| old.last_sign_of_life(now));
        let Some(likeliest) = likeliest.map(|old| old.session_number) else { return };
        if is_repeat {
            self.count_departed(session_number, -1, now);
        } else {
            self.suspend(likeliest, session_number, context);
        }
        if let Some(new) = self.sessions.get_mut(session_number) {
            new.has_returned = true;
        }
    }

    /// Undoes the return of a device whose connection is about to close: restores the will that it has
    /// suspended, or else notes that its next connection is not that of a further device.
    pub(super) fn on_device_leaving(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        let now = context.now;
        let Some(session) = self.sessions.get_mut(session_number) else { return };
        let has_returned = std::mem::take(&mut session.has_returned);
        // With a suspended will, the device lives on in a later connection.
        if !has_returned || session.has_suspended_will() || self.is_stopping {
            return;
        }

        let Some(session) = self.sessions.get(session_number) else { return };
        let has_sent_disconnect = session.will.is_none();
        let is_mistaken = |old: &&Session| has_sent_disconnect && old.may_outlive(session_number, now);
        let mistaken = self.sessions.of_same_device(session).find(is_mistaken).map(|old| old.session_number);
        match mistaken.and_then(|number| self.sessions.touch(number)) {
            Some(old) => old.restore_will(context),
            None => self.count_departed(session_number, 1, now),
        }
    }

    fn suspend(&mut self, session_number: u64, successor: u64, context: &mut ListenerContext<'_>) {
        if let Some(session) = self.sessions.touch(session_number) {
            session.suspend_will(Some(successor), context);
        }
    }

    /// Changes `departed_siblings` of the lost sessions that have this session's device key.
    fn count_departed(&mut self, session_number: u64, change: i16, now: Instant) {
        let Some(session) = self.sessions.get(session_number) else { return };
        let lost: Vec<_> = self.lost_sessions(session, now).iter().map(|old| old.session_number).collect();
        for number in lost {
            if let Some(old) = self.sessions.get_mut(number) {
                old.departed_siblings = old.departed_siblings.saturating_add_signed(change);
            }
        }
    }

    /// Returns the earlier sessions with a will that `new` may replace.
    fn lost_sessions(&self, new: &Session, now: Instant) -> Vec<&Session> {
        let earlier = self.sessions.of_same_device(new).filter(|old| old.reached_at <= new.reached_at);
        earlier.filter(|old| old.will.is_some() && old.is_lost_by_board(new.route, now)).collect()
    }
}
