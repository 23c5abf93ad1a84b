//! The running listener: passes inputs to the connections, serves the sessions, and ends them.
//!
//! | file | has |
//! |---|---|
//! | [`recovery`] | the sessions that a start finds on storage |
//! | [`admission`] | the session that a new connection gets |
//! | [`declared_sessions`] | the sessions that the [`hub`] declares |
//! | [`publishing`] | the way of records, results and wills to the dispatcher |
//! | [`returning_clients`] | the results for subscribers that return after a downtime |
//! | [`returning_devices`] | the wills of devices that return after the loss of a board |

mod admission;
mod declared_sessions;
mod publishing;
mod recovery;
mod returning_clients;
mod returning_devices;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::wording;
use fogfun_core::connector::io::ConnectionNumber;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::KeyKind;

use super::context::{ListenerContext, advance};
use super::hub::{self, Hub};
use super::io::ListenerInput;
use super::records::record::Record;
use super::retained;
use super::routing::connectors::SubscribedConnectors;
use super::routing::dispatcher::Dispatcher;
use super::sessions::catch_up::ClientBacklogTracker;
use super::sessions::cleanup::PendingDeletions;
use super::sessions::connection::{SMALL_BYTES_MAX, STUCK_BYTES_MAX};
use super::sessions::inherited_wills::InheritedWills;
use super::sessions::session::{BackpressureLimits, NextStep, Session};
use super::sessions::table::SessionTable;
use super::sessions::waiting_publishes::WaitingByteLimits;
use super::storage_format::client_key;
use super::wire::handshakes::{CONNECT_TIME_MAX, PendingConnects};
use super::wire::outdated_connections::EndedSessions;
use crate::codec::cursor::{DisconnectReason, code};

#[derive(Default)]
pub(super) struct Server {
    pub(super) sessions: SessionTable,
    pub(super) dispatcher: Dispatcher,
    pub(super) catch_up: ClientBacklogTracker,
    pub(super) hub: Hub,
    handshakes: PendingConnects,
    cleanup: PendingDeletions,
    ended: EndedSessions,
    wills: InheritedWills,
    /// The highest session number in use.
    session_number: u64,
    /// The secret from which assigned client ids derive.
    seed: u64,
    /// The persistent sessions that were just deleted: the hash of each client id, and the epoch that commits
    /// the deletion. A new session with that id gets its CONNACK only after that commit.
    ending: Vec<(u64, Epoch)>,
    /// The epoch that commits the deletion of the stored sessions that were found unusable at the start.
    ended_at_start: Epoch,
    /// No timeout of a connection or session is due before this time.
    sweep_at: Option<Instant>,
    /// The requests of egresses that hold back their results until a topic has a subscriber.
    awaited: Vec<Record>,
    /// The bytes of the wills that were published while storage had no room. Reset once it has room.
    late_will_bytes: usize,
    is_stopping: bool,
    /// Whether the shutdown has closed all connections.
    is_closed: bool,
}

impl Server {
    pub(super) fn new(connectors: SubscribedConnectors, seed: u64) -> Self {
        Self { dispatcher: Dispatcher::new(connectors), seed, ..Self::default() }
    }

    pub(super) fn handle_input(&mut self, input: ListenerInput, context: &mut ListenerContext<'_>) {
        match input {
            // Nothing to do: `ListenerConnector::handle_driver_message` has already applied this input.
            ListenerInput::Access(_) => {}
            ListenerInput::Users(users) => hub::users::follow(&users, self, context),
            ListenerInput::SomeUsers(users) => hub::users::add(&users, self, context),
            ListenerInput::Revoked(users) => self.revoke(&users, context),
            ListenerInput::LossAccepted => hub::operator::accept_losses(&mut self.sessions, context),
            ListenerInput::Trouble { kind, text } => context.event(kind, &text),
            ListenerInput::TroubleEnded { kind } => {
                context.state.status.troubles.retain(|trouble| trouble.kind != kind)
            }
            #[cfg(feature = "testing")]
            ListenerInput::CheckInvariants => {
                self.sessions.iter().for_each(|session| session.queue.check_invariants(context));
            }
            ListenerInput::Metrics(metrics) => {
                for (topic, payload) in metrics {
                    self.dispatcher.relay_metric(&topic, &payload, &mut self.sessions, context);
                }
            }
            ListenerInput::Encrypted { connection } => self.handshakes.on_encrypted(connection),
            ListenerInput::ForeignOrigin { connection, origin } => {
                self.handshakes.on_foreign_origin(connection, &origin)
            }
            ListenerInput::Opened { connection, peer, reached, route } => {
                self.handshakes.on_opened(context.now, connection, peer, reached, route);
                advance(&mut self.sweep_at, context.now + CONNECT_TIME_MAX);
            }
            ListenerInput::TurnedAway { peer, connections_max } => {
                let text = format!(
                    "a client at {} is refused: {connections_max} are connected, which is the limit",
                    peer.ip()
                );
                context.refuse(AlarmKind::ListenerFull, 1, &text);
            }
            ListenerInput::Received { connection, bytes } => self.on_received(connection, &bytes, context),
            ListenerInput::Moved { connection } => {
                let session = self.sessions.touch_connected(connection);
                if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
                    accepted.restart_timeout(context.now);
                }
            }
            ListenerInput::Admitted { connection, is_login_right } => {
                if let Some(arrival) = self.handshakes.on_admitted(connection, is_login_right, context) {
                    self.on_arrival(arrival, context);
                }
            }
            ListenerInput::Congested { connection } => {
                let session = self.sessions.touch_connected(connection);
                if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
                    accepted.writer.on_congested(context.now);
                }
            }
            ListenerInput::Drained { connection } => {
                let session = self.sessions.touch_connected(connection);
                if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
                    accepted.writer.on_drained();
                }
            }
            ListenerInput::Closed { connection } => self.on_closed(connection, context),
            ListenerInput::Interrupted { connection } => self.on_interrupted(connection, context),
        }
    }

    fn on_received(&mut self, connection: ConnectionNumber, bytes: &[u8], context: &mut ListenerContext<'_>) {
        if let Some(session) = self.sessions.touch_connected(connection) {
            session.on_received(bytes, context);
        } else if let Some(replaced) = self.handshakes.replaced(connection) {
            if self.hub.take_late_answer(replaced, bytes, context) {
                self.handshakes.give_up(connection, context);
            }
        } else {
            self.handshakes.on_received(connection, bytes, context);
        }
    }

    fn on_closed(&mut self, connection: ConnectionNumber, context: &mut ListenerContext<'_>) {
        match self.sessions.touch_connected(connection).and_then(|session| session.connection.as_mut()) {
            Some(accepted) => accepted.on_closed(),
            None => self.handshakes.on_closed(connection, context),
        }
    }

    fn on_interrupted(&mut self, connection: ConnectionNumber, context: &mut ListenerContext<'_>) {
        match self.sessions.touch_connected(connection) {
            Some(session) => {
                session.on_interrupted(context.now);
                if self.dispatcher.roster.is_subscribed(session) {
                    let first = self.dispatcher.missed.begin();
                    self.dispatcher.roster.on_interrupted(context.now, session, first);
                }
            }
            None => self.handshakes.on_closed(connection, context),
        }
    }

    /// Resumes the work that was waiting, before any new input is handled.
    pub(super) fn resume(&mut self, context: &mut ListenerContext<'_>) {
        let is_retry = context.state.retry_at.take_if(|due| *due <= context.now).is_some();
        if self.dispatcher.is_congested() && context.worker.uncommitted().is_none() {
            self.dispatcher.on_committed();
        }
        if self.late_will_bytes > 0 && context.worker.has_room() {
            self.late_will_bytes = 0;
        }
        self.end_returns_if_due(context);
        retained::write_unwritten(context);
        if !self.is_stopping {
            self.dispatcher.resume(&mut self.sessions, context);
        }
        if self.sessions.has_blocked()
            && (is_retry || self.dispatcher.is_open() && context.worker.is_intake_open())
        {
            self.sessions.touch_blocked();
        }
    }

    /// Handles the timeouts, and then serves each session that has new input or has changed.
    pub(super) fn serve(&mut self, context: &mut ListenerContext<'_>) {
        self.handshakes.enforce_bound(self.sessions.connections(), context);
        if let Some(due) = self.sweep_at.take_if(|due| *due <= context.now) {
            self.sweep(due, context);
        }

        while let Some(session_number) = self.sessions.pop_touched() {
            context.state.status.turns += 1;
            let memory_bytes = self.sessions.memory_bytes(context.state.pool.bytes());
            context.state.is_memory_short = memory_bytes > context.state.config.memory_bytes / 4 * 3;
            if let Err(refusal) = self.serve_session(session_number, context) {
                self.expel(session_number, refusal, context);
            }

            if let Some(session) = self.sessions.get_mut(session_number) {
                session.reserve_numbers(context);
            }
            self.sessions.end_turn(session_number, context);
            if let Some(session) = self.sessions.get(session_number) {
                self.catch_up.observe(context.now, session);
            }
            if let Some(due) = self.sessions.get(session_number).and_then(Session::poll_timeout) {
                advance(&mut self.sweep_at, due);
            }
            self.sessions.shed_from_memory(context);
        }

        if context.state.held.take_freed()
            || self.dispatcher.is_congested() && context.worker.uncommitted().is_none()
        {
            context.resume_soon();
        }
        if !self.is_stopping {
            self.cleanup.delete_slice(context);
            self.dispatcher.roster.advance(context);
            self.catch_up.advance(&mut self.sessions, context);
        }
        self.release_egresses(context);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let due = [self.sweep_at, self.catch_up.poll_timeout(), self.dispatcher.roster.poll_timeout()];
        due.into_iter().flatten().min()
    }

    /// Begins the shutdown: stops accepting records and publishing wills. Retained wills stay stored for the
    /// next start.
    pub(super) fn begin_stop(&mut self) {
        self.is_stopping = true;
        for will in self.sessions.iter_mut().filter_map(|session| session.will.as_mut()) {
            will.hold();
        }
    }

    pub(super) fn close_all(&mut self, context: &mut ListenerContext<'_>) {
        self.is_closed = true;
        self.dispatcher.roster.write_all(context);
        self.handshakes.close_all(context);
        let connected = self.sessions.iter().filter(|session| session.connection.is_some());
        for session_number in connected.map(|session| session.session_number).collect::<Vec<_>>() {
            self.disconnect(session_number, Some(code::SHUTTING_DOWN), context);
        }
    }

    fn serve_session(
        &mut self,
        session_number: u64,
        context: &mut ListenerContext<'_>,
    ) -> Result<(), DisconnectReason> {
        let Some(connection) = self.sessions.connection_mut(session_number) else { return Ok(()) };
        connection.release(context);
        if connection.has_waiting() {
            self.relay_freed(session_number, context);
        }

        loop {
            let allowance = self.allowance(context);
            let Some(session) = self.sessions.get_mut(session_number) else { return Ok(()) };
            match session.step(allowance, &mut self.dispatcher.tree, context)? {
                NextStep::Again => {}
                NextStep::Subscribed(added) if added.is_empty() => {}
                NextStep::Subscribed(added) => {
                    self.on_subscribed(session_number, &added, context);
                    self.sessions.recount(session_number);
                    // Evict unused offline sessions now to keep some memory free: the next SUBSCRIBE may have
                    // a thousand filters.
                    self.make_room(context.state.config.memory_bytes / 32, context);
                }
                NextStep::Unsubscribed(removed) => self.on_unsubscribed(session_number, &removed),
                NextStep::Publish(publish) => self.accept(session_number, &publish, context),
                NextStep::Relay(publish) => self.relay(session_number, publish, context),
                NextStep::Alive => self.hub.on_probe_answered(session, &mut self.handshakes, context),
                NextStep::Left => {
                    self.disconnect(session_number, None, context);
                    return Ok(());
                }
                NextStep::Done => {
                    session.finish(allowance, context);
                    let has_large =
                        session.connection.as_ref().is_some_and(|connection| connection.large_bytes() > 0);
                    return if has_large { self.check_large(session_number, context) } else { Ok(()) };
                }
            }
        }
    }

    /// Enforces the memory limit for large packets. Clients that have stalled within such a packet are
    /// disconnected first.
    fn check_large(
        &mut self,
        session_number: u64,
        context: &mut ListenerContext<'_>,
    ) -> Result<(), DisconnectReason> {
        self.sessions.recount(session_number);
        let bytes_max = large_bytes_max(context).max(context.state.config.packet_bytes_max);
        let now = context.now;
        let has_paused =
            |session: &&Session| session.connection.as_ref().is_some_and(|it| it.has_paused(now));
        while self.sessions.usage().large > bytes_max {
            let Some(paused) = self.sessions.iter().find(has_paused).map(|it| it.session_number) else {
                let text = "a large packet while other clients' large packets fill the memory";
                return Err(DisconnectReason { code: code::QUOTA_EXCEEDED, text });
            };
            let text = "part of a large packet and then stalled, while other clients need the memory";
            self.expel(paused, DisconnectReason { code: code::KEEP_ALIVE_TIMEOUT, text }, context);
            self.sessions.recount(paused);
        }
        Ok(())
    }

    /// Returns the current limits for a client: whether it may publish, how many bytes may wait in its
    /// connection, and the memory left for filters. Sessions may use three quarters of the memory; once they
    /// use half, the limit on waiting bytes drops sharply.
    fn allowance(&self, context: &ListenerContext<'_>) -> BackpressureLimits {
        let usage = self.sessions.usage();
        let bytes_max = context.state.config.memory_bytes;
        let is_short = usage.sessions >= bytes_max / 2;
        let usual = if is_short { SMALL_BYTES_MAX / 64 } else { SMALL_BYTES_MAX };
        // Let a connection whose PUBLISHes are stuck buffer more of them only while less than half of the
        // memory for large packets is used, because the extra bytes are charged to that memory.
        let has_spare = !is_short && usage.large < large_bytes_max(context) / 2;
        BackpressureLimits {
            may_publish: self.dispatcher.is_open() && !self.is_stopping && !context.state.is_damaged,
            waiting: WaitingByteLimits { usual, with_qos_0: if has_spare { STUCK_BYTES_MAX } else { usual } },
            room: (bytes_max / 4 * 3).saturating_sub(usage.sessions),
        }
    }

    /// Disconnects the clients of these users. Their sessions stay.
    fn revoke(&mut self, users: &[String], context: &mut ListenerContext<'_>) {
        let is_revoked = |session: &&Session| session.user.as_ref().is_some_and(|user| users.contains(user));
        let revoked = self.sessions.iter().filter(|session| is_live(session)).filter(is_revoked);
        let revoked: Vec<_> = revoked.map(|session| (session.session_number, session.name())).collect();
        for (session_number, name) in revoked {
            let text = format!("{name} is disconnected, because its user was removed or has a new password");
            context.event(AlarmKind::ClientRevoked, &text);
            self.disconnect(session_number, Some(code::NOT_AUTHORIZED), context);
        }
    }

    fn expel(
        &mut self,
        session_number: u64,
        DisconnectReason { code, text }: DisconnectReason,
        context: &mut ListenerContext<'_>,
    ) {
        let text = format!(
            "{} sent {text}",
            self.sessions.get(session_number).map(Session::name).unwrap_or_default()
        );
        match code {
            code::KEEP_ALIVE_TIMEOUT => context.event(AlarmKind::ClientSilent, &text),
            code::TOO_LARGE | code::QUOTA_EXCEEDED => context.refuse(AlarmKind::PacketTooLarge, 1, &text),
            _ => context.event(AlarmKind::ClientRefused, &text),
        }
        self.disconnect(session_number, Some(code), context);
    }

    /// Closes a session's connection, if it has one. A clean session ends with it.
    fn disconnect(&mut self, session_number: u64, reason: Option<u8>, context: &mut ListenerContext<'_>) {
        self.on_device_leaving(session_number, context);
        let Some(session) = self.sessions.touch(session_number) else { return };
        let Some(connection) = session.connection.as_ref().map(|it| it.writer.connection) else { return };
        if reason != Some(code::SHUTTING_DOWN) {
            self.dispatcher.roster.on_left(session);
        }
        let will = session.detach(reason, context);
        let is_over = session.is_expired(context.now);
        if let Some(waiting) = hub::probe::cancel(session, &mut self.handshakes) {
            self.hold(context.now, waiting);
        }
        self.sessions.assign(connection, None);
        if is_over {
            self.end(session_number, context);
        } else {
            self.requeue_missed(session_number, context);
        }
        self.publish_will(will, context);
    }

    /// Ends a session that has no connection.
    fn end(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        let Some(mut session) = self.sessions.remove(session_number) else { return };
        session.filters.remove_all(&mut self.dispatcher.tree);
        self.hub.on_ended(&session, context);
        if let Some(reached_at) = session.reached_at {
            self.ended.insert(session.origin, reached_at);
        }
        context.state.status.dropped += session.queue.records();
        if session.is_persistent {
            context.write(client_key(&session.id), None);
            self.ending.retain(|(_, epoch)| !context.is_committed(*epoch));
            self.ending.push((session.origin, context.awaited()));
            SESSION_KINDS.into_iter().for_each(|kind| self.cleanup.add(kind, session_number));
        } else {
            session.delete_stored_will(context);
        }
        let will = session.take_will(context);
        self.publish_will(will, context);
    }

    /// Visits all sessions for their timeouts, at most ten times a second.
    fn sweep(&mut self, due: Instant, context: &mut ListenerContext<'_>) {
        let now = context.now;
        let mut next = None;
        let mut due_now = Vec::new();
        let was_suspended = now >= due + SUSPENSION_MIN;
        if was_suspended {
            self.handshakes.restart_timeout(now);
        }
        while let Some(arrival) = self.handshakes.handle_timeout(context) {
            self.admit_unless_outdated(arrival, context);
        }

        for session in self.sessions.iter() {
            match session.poll_timeout() {
                Some(at) if at <= now || was_suspended => due_now.push(session.session_number),
                Some(at) => advance(&mut next, at),
                None => {}
            }
        }
        self.sweep_at =
            next.into_iter().chain(self.handshakes.poll_timeout()).min().map(|at| at.max(now + SWEEP_PAUSE));

        for session_number in due_now {
            let Some(session) = self.sessions.touch(session_number) else { continue };
            if was_suspended && let Some(connection) = &mut session.connection {
                connection.restart_timeout(now);
            }
            if let Err(refusal) = session.handle_timeout(context) {
                self.expel(session_number, refusal, context);
            } else if session.is_expired(now) {
                if session.is_persistent {
                    let records = wording::count(session.queue.records(), "record");
                    let text = format!("the session of {} expired with {records} queued", session.name());
                    context.event(AlarmKind::ClientExpired, &text);
                    hub::on_expired(session, &text, context);
                }
                self.end(session_number, context);
            } else {
                let will = session.take_will_if_due(context);
                self.publish_will(will, context);
            }
        }
    }
}

/// The most memory that all clients' large packets may use together.
fn large_bytes_max(context: &ListenerContext<'_>) -> usize {
    (context.state.config.memory_bytes / 2).min(LARGE_BYTES_MAX)
}

fn is_live(session: &Session) -> bool {
    session.connection.as_ref().is_some_and(|connection| !connection.is_ended())
}

/// The kinds of storage keys that begin with a session number.
const SESSION_KINDS: [KeyKind; 3] = [KeyKind::Filter, KeyKind::Held, KeyKind::Queued];
/// The upper limit on the memory for all clients' partly received large packets, in bytes.
const LARGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A timeout that fires this late shows that the node was suspended, so the clients' timeouts are restarted.
const SUSPENSION_MIN: Duration = Duration::from_secs(1);
const SWEEP_PAUSE: Duration = Duration::from_millis(100);
