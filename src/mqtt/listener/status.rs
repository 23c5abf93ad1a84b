//! Describes the listener and its sessions for `status`.

use std::cmp::Reverse;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::{ClientStatus, DeclaredStatus, ListenerStatus, QueueStatus};

use super::access::Action;
use super::connection::Connection;
use super::context::{Common, quoted};
use super::pattern::DeclaredSession;
use super::server::Server;
use super::session::Session;

/// Leaves out what depends on the listener's phase.
pub(super) fn of(server: &Server, common: &Common) -> ListenerStatus {
    let sessions = &server.sessions;
    let counted = &common.status;
    let connections = sessions.iter().filter_map(|session| session.connection.as_deref());
    // The other sessions only hold a will.
    let listed = || sessions.iter().filter(|session| session.is_persistent || session.connection.is_some());
    let mut status = ListenerStatus {
        connected: sessions.connections() as u64,
        absent: sessions.iter().filter(|it| it.is_persistent && it.connection.is_none()).count() as u64,
        unacknowledged: connections.map(Connection::unacknowledged).sum(),
        queued: sessions.iter().map(|session| session.queue.records()).sum(),
        queued_bytes: sessions.usage().stored,
        memory_bytes: sessions.memory_bytes(common.pool.bytes()) as u64,
        memory_bytes_max: common.config.memory_bytes as u64,
        expected: server.dispatcher.roster.expected() as u64,
        kept_results: server.dispatcher.missed.count() as u64,
        clean_with_qos_2: listed().find(|it| is_clean_with_qos_2(it)).map(|it| it.id.to_string()),
        ..counted.clone()
    };
    if counted.unrouted > 0 {
        status.nearest_topic =
            server.dispatcher.connectors.nearest(&counted.unrouted_topic).map(str::to_owned);
        status.unrouted_topic = quoted(&counted.unrouted_topic);
    }
    if counted.unheard > 0 {
        status.unheard_topic = quoted(&counted.unheard_topic);
    }
    let rank = |it: &Session| {
        [it.dropped > 0, is_clean_with_qos_2(it), !it.queue.is_empty(), true].iter().position(|it| *it)
    };
    let ranked = (0..4).flat_map(|wanted| listed().filter(move |session| rank(session) == Some(wanted)));
    status.clients = ranked.take(CLIENTS_LISTED_MAX).map(of_client).collect();
    if !common.config.sessions.is_empty() || common.config.sites.is_some() {
        status.declared = of_declared_sessions(server, common);
        status.undeclared = sessions.iter().filter(|it| is_undeclared_site(it)).map(of_client).collect();
    }
    status
}

/// The queues of the connected clients that are furthest behind.
pub(super) fn of_subscribers(now: Instant, server: &Server) -> Vec<QueueStatus> {
    let of_session = |session: &Session| {
        let connection = session.connection.as_deref().filter(|connection| connection.is_open())?;
        // Without a keep-alive, silence never ends the connection.
        let alive_at = if connection.silence_max.is_some() { connection.heard_at } else { now };
        connection.lateness.status(now, &session.id, &session.queue, alive_at)
    };
    let mut queues: Vec<_> = server.sessions.iter().filter_map(of_session).collect();
    queues.sort_by_key(|queue| Reverse((queue.is_behind, queue.age_ms)));
    queues.truncate(QUEUES_LISTED_MAX);
    queues
}

fn of_client(session: &Session) -> ClientStatus {
    ClientStatus {
        id: session.id.to_string(),
        user: session.user.clone(),
        address: session.connection.as_ref().map(|connection| connection.peer.to_string()),
        is_kept: session.is_persistent,
        uses_qos_2: session.uses_qos_2,
        queued: session.queue.records(),
        dropped: session.dropped,
    }
}

fn is_clean_with_qos_2(session: &Session) -> bool {
    session.uses_qos_2 && !session.is_persistent
}

/// Finds a site that was forgotten, or whose client id has changed with a name in its application. Such an id
/// consists of the site's user, and the two parts of the id of an ingress or egress.
fn is_undeclared_site(session: &Session) -> bool {
    let is_in_use = session.connection.is_some() || session.queue.records() > 0;
    let rest = || session.id.strip_prefix(session.user.as_deref()?)?.strip_prefix('-');
    session.is_persistent
        && session.declared.is_none()
        && is_in_use
        && rest().is_some_and(|it| it.contains('-'))
}

fn of_declared_sessions(server: &Server, common: &Common) -> Vec<DeclaredStatus> {
    let of_list = |declared: &Arc<DeclaredSession>| server.sessions.with_id(&declared.client_id);
    let listed = common.config.sessions.iter().filter_map(of_list).filter(|session| !session.is_site());
    let of_sites = server.sessions.iter().filter(|session| session.is_site());
    listed.chain(of_sites).filter_map(|session| of_declared(session, server, common)).collect()
}

fn of_declared(session: &Session, server: &Server, common: &Common) -> Option<DeclaredStatus> {
    let declared = session.declared.as_ref()?;
    let notes = common.notes.get(&session.id)?;
    let room = common.config.stored_bytes_max.saturating_sub(server.sessions.usage().stored);
    let is_unreadable = |topic: &&String| !common.allows(session.identity(), Action::Read, topic);
    let is_unwritable = |topic: &&String| !common.allows(session.identity(), Action::Write, topic);
    let is_unrouted = |topic: &&String| !server.dispatcher.has_receiver(topic, &server.sessions, common);
    let is_away = session.connection.is_none();
    let queued_bytes = session.queue.stored_bytes();
    Some(DeclaredStatus {
        id: declared.client_id.clone(),
        user: declared.user.clone(),
        is_site: declared.is_site,
        has_connected: session.has_connected,
        away_since_ms: is_away.then(|| session.absent_since.as_millis()),
        expires_ms: session.expires_at().map(|at| at.as_millis()),
        queued: session.queue.records(),
        queued_bytes,
        queued_bytes_max: declared.queue_bytes_max.min(queued_bytes + room),
        dropped: session.dropped,
        lost_in_restore: session.lost_in_restore,
        unreadable: declared.topics.iter().filter(is_unreadable).cloned().collect(),
        unwritable: notes.forbidden_topic.as_ref().filter(is_unwritable).cloned(),
        unrouted: notes.unrouted_topic.as_ref().filter(is_unrouted).cloned(),
        refusal: if is_away { notes.refusal.clone() } else { None },
        rival: notes.rival.clone(),
        report: notes.report.as_ref().map(|(report, _)| (**report).clone()),
        has_invalid_report: notes.has_invalid_report,
        reported_ms: notes.report.as_ref().map(|(_, at)| at.as_millis()),
    })
}

/// The clients that `status` lists: first those that have lost records, or that have some waiting.
const CLIENTS_LISTED_MAX: usize = 100;
/// Chosen: each may be an alarm.
const QUEUES_LISTED_MAX: usize = 5;
