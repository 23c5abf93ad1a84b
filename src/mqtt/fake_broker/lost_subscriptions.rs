//! Subscriptions that a broker loses although it keeps the session.
//!
//! Mosquitto loses shared subscriptions at each restart, and new ones if it crashes before its next save.

use embassy_time::Instant;

use super::Broker;

impl Broker {
    /// Closes this client's connection, as a restart does, and keeps its session without subscriptions.
    pub fn forget_subscriptions(&mut self, now: Instant, client_id: &str) {
        if let Some(connection) = self.sessions.get(client_id).and_then(|session| session.connection) {
            self.close(now, connection);
        }
        if let Some(session) = self.sessions.get_mut(client_id) {
            session.filters.clear();
            session.has_forgotten = true;
        }
    }

    /// Whether the broker has forgotten subscriptions of this client since the session began.
    pub fn has_forgotten(&self, client_id: &str) -> bool {
        self.sessions.get(client_id).is_some_and(|session| session.has_forgotten)
    }

    /// Whether this client is connected and has a subscription.
    pub fn is_listening(&self, client_id: &str) -> bool {
        let session = self.sessions.get(client_id);
        session.is_some_and(|session| session.connection.is_some() && !session.filters.is_empty())
    }

    /// Whether no record is queued or in flight for this client.
    pub fn is_drained(&self, client_id: &str) -> bool {
        let session = self.sessions.get(client_id);
        session.is_none_or(|session| session.flights.is_empty() && session.queue.is_empty())
    }
}
