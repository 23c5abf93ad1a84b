//! Gives subscribers that reconnect after an outage the egress records that they have missed.

use smol_str::SmolStr;

use super::{Server, is_live};
use crate::listener::context::ListenerContext;
use crate::listener::routing::missed_results::MissedSelection;

impl Server {
    /// Reads the stored list of the subscribers that were connected before the restart. Call it after the
    /// sessions are recovered.
    pub(super) fn recover_roster(&mut self, context: &mut ListenerContext<'_>) -> Option<()> {
        // Allow twice `connections_max`, because all clients from before the restart may reconnect under new
        // ids.
        let clients_max = context.state.config.connections_max.saturating_mul(2);
        let clients_max = if self.dispatcher.connectors.has_egress() { clients_max } else { 0 };
        self.dispatcher.roster.recover(clients_max, context)?;
        // An older version stored no list of subscribers. But a clean session that was stored for its
        // retained will shows that its client was connected.
        for session in self.sessions.iter().filter(|session| !session.is_persistent) {
            self.dispatcher.roster.inherit(session);
        }
        Some(())
    }

    /// Adds a connected client with filters to the stored list of subscribers, and queues the results that it
    /// missed during an outage and that match the filters just `added`.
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
            self.dispatcher.missed.deliver(first, MissedSelection::Filters(added), session, context);
        }
    }

    /// Queues the egress records that a client has missed again, after its connection is removed. An
    /// interrupted connection with a will is kept for a while, and the QoS 0 records queued in that time were
    /// discarded with it.
    pub(super) fn requeue_missed(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        if let Some(session) = self.sessions.get_mut(session_number)
            && !self.dispatcher.roster.is_subscribed(session)
            && let Some(first) = self.dispatcher.roster.first_owed_to(session)
        {
            self.dispatcher.missed.deliver(first, MissedSelection::Unstored, session, context);
        }
    }

    /// Stops the delivery of missed egress records to a client that removed a filter which matches one. Only
    /// its filters show which records it has received, so it could otherwise get some twice.
    pub(super) fn on_unsubscribed(&mut self, session_number: u64, removed: &[SmolStr]) {
        if let Some(session) = self.sessions.get(session_number)
            && self.dispatcher.roster.is_owed(session)
            && self.dispatcher.missed.has_match(removed)
        {
            self.dispatcher.roster.owe_nothing(session);
        }
    }

    /// Discards the egress records buffered for the clients that did not reconnect in time, and stops
    /// expecting those clients.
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
