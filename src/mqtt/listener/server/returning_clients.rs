//! Wires the roster and the missed results to the sessions of the clients that return.

use smol_str::SmolStr;

use super::{Server, is_live};
use crate::listener::context::ListenerContext;
use crate::listener::routing::missed_results::Lack;

impl Server {
    /// Reads the roster. The stored sessions must have been read.
    pub(super) fn recover_roster(&mut self, context: &mut ListenerContext<'_>) -> Option<()> {
        // The clients of the last start may all return under other ids.
        let clients_max = context.state.config.connections_max.saturating_mul(2);
        let clients_max = if self.dispatcher.connectors.has_egress() { clients_max } else { 0 };
        self.dispatcher.roster.recover(clients_max, context)?;
        // An older version has stored no roster, but the retained wills of its clean sessions.
        for session in self.sessions.iter().filter(|session| !session.is_persistent) {
            self.dispatcher.roster.inherit(session);
        }
        Some(())
    }

    /// Adds a connected client with filters to the roster, and queues the missed results that match the
    /// filters that it has just `added`.
    pub(super) fn on_subscribed(
        &mut self,
        session_number: u64,
        added: &[SmolStr],
        context: &mut ListenerContext<'_>,
    ) {
        let Some(session) = self.sessions.get_mut(session_number) else { return };
        if !is_live(session) || session.filters.is_empty() {
            return;
        }
        self.dispatcher.roster.on_subscribed(session);
        if let Some(first) = self.dispatcher.roster.first_owed_to(session) {
            self.dispatcher.missed.deliver(first, Lack::Filters(added), session, context);
        }
    }

    /// Queues the missed results again for a session that has just lost its connection. An interrupted
    /// connection with a will is kept for a while, and the results queued in that time were discarded with
    /// it.
    pub(super) fn requeue_missed(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        if let Some(session) = self.sessions.get_mut(session_number)
            && !self.dispatcher.roster.is_subscribed(session)
            && let Some(first) = self.dispatcher.roster.first_owed_to(session)
        {
            self.dispatcher.missed.deliver(first, Lack::Unstored, session, context);
        }
    }

    /// Stops the delivery of missed results to a client that removed a filter which matches one. Only its
    /// filters show which results it has received, so it could otherwise get some twice.
    pub(super) fn on_unsubscribed(&mut self, session_number: u64, removed: &[SmolStr]) {
        if let Some(session) = self.sessions.get(session_number)
            && self.dispatcher.roster.is_owed(session)
            && self.dispatcher.missed.has_match(removed)
        {
            self.dispatcher.roster.owe_nothing(session);
        }
    }

    /// Forgets the missed results and the clients that have stayed away, once their time is over.
    pub(super) fn end_returns_if_due(&mut self, context: &mut ListenerContext<'_>) {
        if !self.dispatcher.roster.expire(context.now) {
            return;
        }
        self.dispatcher.missed.keep_from(self.dispatcher.roster.first_owed(), context);
        let absent = self.sessions.iter().filter(|it| it.connection.is_none() && it.queue.entry_bytes() > 0);
        for session_number in absent.map(|session| session.session_number).collect::<Vec<_>>() {
            if let Some(session) = self.sessions.touch(session_number)
                && !self.dispatcher.roster.is_owed(session)
            {
                session.discard_unstored(context);
            }
        }
    }
}
