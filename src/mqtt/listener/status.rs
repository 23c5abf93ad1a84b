//! Describes the listener and its sessions for `status`.

use std::cmp::Reverse;

use embassy_time::Instant;
use fogfun_core::admin::{ListenerStatus, QueueStatus};

use super::context::{ListenerState, quoted_excerpt};
use super::server::Server;
use super::sessions::connection::Connection;
use super::sessions::session::Session;

/// Builds the listener's status. The caller adds the fields that depend on whether it is starting or running.
pub(super) fn collect(server: &Server, state: &ListenerState) -> ListenerStatus {
    let sessions = &server.sessions;
    let counted = &state.status;
    let connections = sessions.iter().filter_map(|session| session.connection.as_deref());
    // Omit the clean sessions without a connection: they exist only to hold a will.
    let listed = || sessions.iter().filter(|session| session.is_persistent || session.connection.is_some());
    let mut status = ListenerStatus {
        connected: sessions.connections() as u64,
        absent: sessions.iter().filter(|it| it.is_persistent && it.connection.is_none()).count() as u64,
        unacknowledged: connections.map(Connection::unacknowledged).sum(),
        queued: sessions.iter().map(|session| session.queue.records()).sum(),
        queued_bytes: sessions.usage().stored,
        memory_bytes: sessions.memory_bytes(state.pool.bytes()) as u64,
        memory_bytes_max: state.config.memory_bytes as u64,
        expected: server.dispatcher.roster.expected() as u64,
        kept_results: server.dispatcher.missed.count() as u64,
        clean_with_qos_2: listed().find(|it| is_clean_with_qos_2(it)).map(|it| it.id.to_string()),
        ..counted.clone()
    };

    if counted.unrouted > 0 {
        status.nearest_topic =
            server.dispatcher.connectors.nearest(&counted.unrouted_topic).map(str::to_owned);
        status.unrouted_topic = quoted_excerpt(&counted.unrouted_topic);
    }
    if counted.unheard > 0 {
        status.unheard_topic = quoted_excerpt(&counted.unheard_topic);
    }

    let rank = |it: &Session| {
        [it.dropped > 0, is_clean_with_qos_2(it), !it.queue.is_empty(), true].iter().position(|it| *it)
    };
    let ranked = (0..4).flat_map(|wanted| listed().filter(move |session| rank(session) == Some(wanted)));
    status.clients = ranked.take(CLIENTS_LISTED_MAX).map(Session::status).collect();
    server.hub.add_status(&mut status, sessions, &server.dispatcher, state);
    status
}

/// The queues of the connected clients that are furthest behind.
pub(super) fn collect_subscribers(now: Instant, server: &Server, state: &ListenerState) -> Vec<QueueStatus> {
    let of_session = |session: &Session| {
        let connection = session.connection.as_deref().filter(|connection| connection.is_open())?;
        // A client without a keep-alive may sleep with its socket open, so its silence counts as absence. It
        // is never disconnected, so it is reported before its queue loses records.
        let is_at_risk = connection.silence_max.is_none() && session.is_queue_half_full(&state.config);
        let alive_at = if is_at_risk { now } else { connection.heard_at };
        connection.lateness.status(now, &session.id, &session.queue, alive_at)
    };
    let mut queues: Vec<_> = server.sessions.iter().filter_map(of_session).collect();
    queues.sort_by_key(|queue| Reverse((queue.is_behind, queue.age_ms)));
    queues.truncate(QUEUES_LISTED_MAX);
    queues
}

fn is_clean_with_qos_2(session: &Session) -> bool {
    session.uses_qos_2 && !session.is_persistent
}

/// The most clients that `status` lists. Those that have lost records come first, and idle ones last.
const CLIENTS_LISTED_MAX: usize = 100;
/// The most slow subscribers that `status` lists (chosen: few, because each may raise an alarm).
const QUEUES_LISTED_MAX: usize = 5;
