//! Wires the parts of a listener that serves: how sessions take their turns, and end. [`admission`] begins
//! them, and [`declared`] those that the [`hub`] declares.

mod admission;
mod declared;
mod returns;

use std::ops::ControlFlow;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::{ConnectionNumber, ConnectorIndex, Notice};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::{Kind, PREFIX_BYTES, listener_key};

use super::catch_up::CatchUp;
use super::cleanup::Cleanup;
use super::connection::{SMALL_BYTES_MAX, STUCK_BYTES_MAX};
use super::connectors::SubscribedConnectors;
use super::context::{ListenerContext, advance, quoted};
use super::cursor::{Refusal, code};
use super::dispatcher::{Dispatcher, is_heard};
use super::handshakes::{CONNECT_TIME_MAX, Handshakes};
use super::hub::users::RecoveredDeclarations;
use super::hub::{self, Hub};
use super::inherited::InheritedWills;
use super::io::Input;
use super::outdated::EndedSessions;
use super::reader::Publish;
use super::record::{Purpose, Record};
use super::retained;
use super::session::{Allowance, NEVER_EXPIRES, Session, Step, granted_expiry_s};
use super::sessions::Sessions;
use super::stored::{DISPATCHER, StoredLoss, StoredSession, client_key, number_of, session_number_of};
use super::waiting::WaitingBounds;

#[derive(Default)]
pub(super) struct Server {
    pub(super) sessions: Sessions,
    pub(super) dispatcher: Dispatcher,
    pub(super) catch_up: CatchUp,
    pub(super) hub: Hub,
    handshakes: Handshakes,
    cleanup: Cleanup,
    ended: EndedSessions,
    wills: InheritedWills,
    /// The highest session number in use.
    session_number: u64,
    /// The secret from which assigned client ids derive.
    seed: u64,
    /// The stored sessions whose end may be uncommitted: the hash of each client id, and the epoch.
    ending: Vec<(u64, Epoch)>,
    /// The epoch in which the start has ended the sessions that it could not use.
    ended_at_start: Epoch,
    /// No timeout of a connection or session is due before this time.
    sweep_at: Option<Instant>,
    /// The topics for whose subscribers egresses wait.
    awaited: Vec<Record>,
    /// The memory of the wills that were published since storage last had room.
    late_will_bytes: usize,
    is_stopping: bool,
    /// Whether a stop has closed the connections.
    is_closed: bool,
}

impl Server {
    pub(super) fn new(connectors: SubscribedConnectors, seed: u64) -> Self {
        Self { dispatcher: Dispatcher::new(connectors), seed, ..Self::default() }
    }

    /// Reads the stored sessions, and measures their queues. If storage has lost epochs, all sessions end,
    /// since their old packet ids would swallow new records.
    pub(super) fn recover(&mut self, is_outdated: bool, context: &mut ListenerContext<'_>) -> Option<()> {
        let catch_up = std::mem::take(&mut self.catch_up);
        *self = Self { catch_up, ..Self::new(std::mem::take(&mut self.dispatcher.connectors), self.seed) };
        let now = context.now;
        let mut ended = Vec::new();
        let mut sessions = 0;
        let mut restarted = Vec::new();
        let mut declarations = RecoveredDeclarations::default();
        let config = Arc::clone(&context.common.config);
        let expiry_s_max = granted_expiry_s(NEVER_EXPIRES, context);
        context.scan(&listener_key(Kind::Client, &[]), &[], &mut |key, value| {
            let stored = minicbor::decode::<StoredSession<'_>>(value).ok();
            if let (None, Ok(StoredLoss { records })) = (&stored, minicbor::decode(value)) {
                self.hub.recover_loss(String::from_utf8_lossy(&key[PREFIX_BYTES..]).into_owned(), records);
            }
            let is_persistent = stored.as_ref().is_none_or(|stored| stored.is_clean.is_none());
            let stored = if is_outdated { None } else { stored };
            if let (Ok(id), Some(mut stored)) = (str::from_utf8(&key[PREFIX_BYTES..]), stored) {
                stored.expiry_s = stored.expiry_s.min(expiry_s_max);
                declarations.add(id, &mut stored, &config);
                let session = Session::new(id.into(), &stored, is_persistent, now);
                if let Some(will) = &session.will {
                    self.wills.insert(will, session.session_number);
                }
                if is_persistent && stored.absent_since_ms.is_none() {
                    restarted.push(session.session_number);
                }
                self.session_number = self.session_number.max(session.session_number);
                self.sessions.insert(session);
            } else {
                sessions += u64::from(is_persistent);
                ended.push(key.to_vec());
            }
            ControlFlow::Continue(())
        })?;
        let mut lost = 0;
        for kind in SESSION_KINDS {
            context.scan(&listener_key(kind, &[]), &[], &mut |key, value| {
                let has_session = self.recover_key(kind, key, value);
                lost += u64::from(kind == Kind::Queued && !has_session);
                ControlFlow::Continue(())
            })?;
        }
        retained::measure(context)?;
        self.recover_roster(context)?;
        self.dispatcher.connectors.recover(context)?;
        for session_number in restarted {
            if let Some(session) = self.sessions.get_mut(session_number) {
                session.store(context);
            }
        }
        if sessions > 0 {
            let why = "storage was restored or has lost data";
            let text = format!("{sessions} persistent sessions have ended with {lost} queued records: {why}");
            context.common.status.dropped += lost;
            context.event(AlarmKind::ClientSessionsEnded, &text);
        }
        for key in ended {
            context.write(key, None);
            self.ended_at_start = context.awaited();
        }
        declarations.declare_all(self, context);
        for session_number in self.sessions.iter().map(|session| session.session_number).collect::<Vec<_>>() {
            self.sessions.touch(session_number);
        }
        Some(())
    }

    /// Returns false if the key's session has ended.
    fn recover_key(&mut self, kind: Kind, key: &[u8], value: &[u8]) -> bool {
        let session_number = session_number_of(key);
        self.session_number = self.session_number.max(session_number);
        match (kind, self.sessions.get_mut(session_number)) {
            (Kind::Queued, _) if session_number == DISPATCHER => {
                self.dispatcher.recover(number_of(key), value)
            }
            _ if session_number == DISPATCHER => {}
            (_, None) => {
                self.cleanup.add(kind, session_number);
                return false;
            }
            (Kind::Queued, Some(session)) => session.queue.recover(number_of(key), value),
            (Kind::Held, Some(session)) => {
                session.unreleased.recover(key.last_chunk().map_or(0, |id| u16::from_be_bytes(*id)), value);
            }
            (_, Some(session)) => {
                if let Ok(stored) = minicbor::decode(value) {
                    session.filters.recover(stored, &mut self.dispatcher.tree);
                }
            }
        }
        true
    }

    pub(super) fn handle_input(&mut self, input: Input, context: &mut ListenerContext<'_>) {
        match input {
            // The listener has taken these when they came.
            Input::OlderBoards(_) | Input::Access(_) => {}
            Input::Users(users) => hub::users::follow(&users, self, context),
            Input::SomeUsers(users) => hub::users::add(&users, self, context),
            Input::Revoked(users) => self.revoke(&users, context),
            Input::LossAccepted => hub::operator::accept_losses(&mut self.sessions, context),
            Input::Trouble { kind, text } => context.event(kind, &text),
            Input::Mended { kind } => context.common.status.troubles.retain(|trouble| trouble.kind != kind),
            Input::Metrics(metrics) => {
                for (topic, payload) in metrics {
                    self.dispatcher.relay_metric(&topic, &payload, &mut self.sessions, context);
                }
            }
            Input::Encrypted { connection } => self.handshakes.on_encrypted(connection),
            Input::ForeignOrigin { connection, origin } => {
                self.handshakes.on_foreign_origin(connection, &origin)
            }
            Input::Opened { connection, peer, reached } => {
                self.handshakes.on_opened(context.now, connection, peer, reached);
                advance(&mut self.sweep_at, context.now + CONNECT_TIME_MAX);
            }
            Input::TurnedAway { peer, connections_max } => {
                let text =
                    format!("a client at {} is turned away: {connections_max} are connected", peer.ip());
                context.refuse(AlarmKind::ListenerFull, 1, &text);
            }
            Input::Received { connection, bytes } => self.on_received(connection, &bytes, context),
            Input::Moved { connection } => {
                let session = self.sessions.touch_connected(connection);
                if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
                    accepted.excuse(context.now);
                }
            }
            Input::Admitted { connection, is_login_right } => {
                if let Some(arrival) = self.handshakes.on_admitted(connection, is_login_right, context) {
                    self.on_arrival(arrival, context);
                }
            }
            Input::Congested { connection } => {
                let session = self.sessions.touch_connected(connection);
                if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
                    accepted.writer.on_congested(context.now);
                }
            }
            Input::Drained { connection } => {
                let session = self.sessions.touch_connected(connection);
                if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
                    accepted.writer.on_drained();
                }
            }
            Input::Closed { connection } => {
                match self
                    .sessions
                    .touch_connected(connection)
                    .and_then(|session| session.connection.as_mut())
                {
                    Some(accepted) => accepted.on_closed(),
                    None => self.handshakes.on_closed(connection, context),
                }
            }
            Input::Interrupted { connection } => match self.sessions.touch_connected(connection) {
                Some(session) => {
                    session.on_interrupted(context.now);
                    if self.dispatcher.roster.is_subscribed(session) {
                        let first = self.dispatcher.missed.begin();
                        self.dispatcher.roster.on_interrupted(context.now, session, first);
                    }
                }
                None => self.handshakes.on_closed(connection, context),
            },
        }
    }

    fn on_received(&mut self, connection: ConnectionNumber, bytes: &[u8], context: &mut ListenerContext<'_>) {
        let session = self.sessions.touch_connected(connection);
        if let Some(accepted) = session.and_then(|session| session.connection.as_mut()) {
            accepted.on_received(context.now, bytes);
        } else if let Some(replaced) = self.handshakes.replaced(connection) {
            if self.hub.take_late_answer(replaced, bytes, context) {
                self.handshakes.give_up(connection, context);
            }
        } else {
            self.handshakes.on_received(connection, bytes, context);
        }
    }

    /// Lets what has waited go on, ahead of new input.
    pub(super) fn resume(&mut self, context: &mut ListenerContext<'_>) {
        let is_retry = context.common.retry_at.take_if(|due| *due <= context.now).is_some();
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

    /// Handles the timeouts, and gives each session that has changed its turn.
    pub(super) fn serve(&mut self, context: &mut ListenerContext<'_>) {
        self.handshakes.enforce_bound(self.sessions.connections(), context);
        if let Some(due) = self.sweep_at.take_if(|due| *due <= context.now) {
            self.sweep(due, context);
        }
        while let Some(session_number) = self.sessions.pop_touched() {
            context.common.status.turns += 1;
            let memory_bytes = self.sessions.memory_bytes(context.common.pool.bytes());
            context.common.is_memory_short = memory_bytes > context.common.config.memory_bytes / 4 * 3;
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
        if context.common.held.take_freed()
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

    /// Takes what an egress has posted.
    pub(super) fn take_result(
        &mut self,
        record: Record,
        purpose: Purpose,
        context: &mut ListenerContext<'_>,
    ) {
        if purpose == Purpose::Awaited {
            self.awaited.push(record);
            return self.release_egresses(context);
        }
        // The subscribers get this result when they return after the next start.
        if self.is_closed && !self.dispatcher.roster.is_empty() {
            return self.dispatcher.postpone(record, None, context);
        }
        let unheard = context.common.status.unheard;
        self.publish(record, context);
        if purpose == Purpose::Moved {
            self.dispatcher.missed.count_last(context);
        }
        if purpose == Purpose::Moved && context.common.status.unheard > unheard {
            context.common.status.dropped += 1;
            let topic = quoted(&context.common.status.unheard_topic);
            let text = format!(
                "a result on {topic} found no subscriber with QoS 1 or 2, just after the move from a broker"
            );
            context.event(AlarmKind::ResultsUnheard, &text);
        }
    }

    /// Tells each waiting egress whose topic has a subscriber.
    fn release_egresses(&mut self, context: &mut ListenerContext<'_>) {
        self.awaited.retain(|record| {
            let parts = record.parts();
            let mut found = Vec::new();
            self.dispatcher.tree.find(parts.topic, &mut found);
            let is_heard = is_heard(parts.qos(), &found);
            if let Some(of) = parts.origin.and_then(|it| it.try_into().ok())
                && is_heard
            {
                context.worker.notify(Notice::Intake { of: ConnectorIndex(of), is_closed: false });
            }
            !is_heard
        });
    }

    fn publish(&mut self, record: Record, context: &mut ListenerContext<'_>) -> u8 {
        self.wills.on_published(&record, &mut self.sessions, context);
        self.dispatcher.publish(record, &mut self.sessions, context)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let due = [self.sweep_at, self.catch_up.poll_timeout(), self.dispatcher.roster.poll_timeout()];
        due.into_iter().flatten().min()
    }

    /// Takes no more records from clients, and publishes no wills. The retained ones stay stored.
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
    ) -> Result<(), Refusal> {
        let Some(connection) = self.sessions.connection_mut(session_number) else { return Ok(()) };
        connection.release(context);
        if connection.has_waiting() {
            self.relay_freed(session_number, context);
        }
        loop {
            let allowance = self.allowance(context);
            let Some(session) = self.sessions.get_mut(session_number) else { return Ok(()) };
            match session.step(allowance, &mut self.dispatcher.tree, context)? {
                Step::Again => {}
                Step::Subscribed(added) if added.is_empty() => {}
                Step::Subscribed(added) => {
                    self.on_subscribed(session_number, &added, context);
                    self.sessions.recount(session_number);
                    // The next SUBSCRIBE may have a thousand filters.
                    self.make_room(context.common.config.memory_bytes / 32, context);
                }
                Step::Unsubscribed(removed) => self.on_unsubscribed(session_number, &removed),
                Step::Publish(publish) => self.accept(session_number, &publish, context),
                Step::Relay(publish) => self.relay(session_number, publish, context),
                Step::Alive => self.hub.on_probe_answered(session, &mut self.handshakes, context),
                Step::Left => {
                    self.disconnect(session_number, None, context);
                    return Ok(());
                }
                Step::Done => {
                    session.finish(allowance, context);
                    let has_large =
                        session.connection.as_ref().is_some_and(|connection| connection.large_bytes() > 0);
                    return if has_large { self.check_large(session_number, context) } else { Ok(()) };
                }
            }
        }
    }

    /// Takes a client's record while the intake is open, and answers it.
    fn accept(&mut self, session_number: u64, publish: &Publish, context: &mut ListenerContext<'_>) {
        let is_queued = self.catch_up.on_record(context.now, session_number, publish.qos);
        let marked = is_queued.then(|| publish.record.to_queued());
        let record = marked.as_ref().unwrap_or(&publish.record);
        if publish.is_relayed {
            self.note_publisher(session_number, record, context);
            self.dispatcher.connectors.pass(record, &record.parts(), context);
            return;
        }
        let is_report = self.hub.take_report(session_number, record, &self.sessions, context);
        if !is_report {
            context.count_received();
        }
        let is_allowed =
            self.sessions.get(session_number).is_some_and(|session| session.may_publish(record, context));
        let reason = if is_report {
            code::SUCCESS
        } else if !is_allowed {
            code::NOT_AUTHORIZED
        } else if hub::note_unrouted(session_number, record, &self.sessions, &self.dispatcher, context) {
            context.common.count_unrouted(record.parts().topic);
            code::TOPIC_INVALID
        } else {
            self.note_publisher(session_number, record, context);
            self.publish(record.clone(), context)
        };
        if let Some(session) = self.sessions.get_mut(session_number) {
            if reason < code::FAILURE {
                session.unreleased.on_accepted(publish.id);
            }
            session.acknowledge(publish, reason, context);
        }
    }

    /// Stores that timers must wait for this client, in the frame of its first record for an ingress.
    fn note_publisher(&mut self, session_number: u64, record: &Record, context: &mut ListenerContext<'_>) {
        if let Some(session) = self.sessions.get_mut(session_number)
            && !session.may_feed_ingress
            && self.dispatcher.connectors.has_ingress_for(record.parts().topic)
        {
            session.may_feed_ingress = true;
            if session.is_persistent {
                session.store(context);
            }
        }
    }

    /// Passes a client's record with QoS 0 to its subscribers. It then waits only if an ingress takes it.
    fn relay(&mut self, session_number: u64, mut publish: Publish, context: &mut ListenerContext<'_>) {
        if self.hub.take_report(session_number, &publish.record, &self.sessions, context) {
            return;
        }
        let is_held = self.dispatcher.holds(publish.topic) || publish.is_delayed_by(&context.common.held);
        let waits = is_held || self.pass_to_subscribers(session_number, &mut publish, context);
        let is_throttled =
            publish.is_retained && context.common.retained.congested_until(context.now).is_some();
        if (waits || is_throttled)
            && let Some(connection) = self.sessions.connection_mut(session_number)
        {
            connection.is_throttled = is_throttled;
            if waits {
                connection.push_waiting(context.now, publish);
            }
        }
    }

    /// Relays the client's records with QoS 0 that have waited for others which are gone now.
    fn relay_freed(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        while let Some(connection) = self.sessions.connection_mut(session_number)
            && let Some((index, mut publish)) = connection
                .take_freed(|it| !self.dispatcher.holds(it.topic) && !it.is_delayed_by(&context.common.held))
        {
            if self.pass_to_subscribers(session_number, &mut publish, context)
                && let Some(connection) = self.sessions.connection_mut(session_number)
            {
                connection.put_back(index, publish);
            }
        }
    }

    /// Relays a record with QoS 0, unless it is forbidden. Returns whether an ingress is to get it too.
    fn pass_to_subscribers(
        &mut self,
        session_number: u64,
        publish: &mut Publish,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        context.count_received();
        let record = &publish.record;
        if !self.sessions.get(session_number).is_some_and(|session| session.may_publish(record, context)) {
            return false;
        }
        hub::note_unrouted(session_number, record, &self.sessions, &self.dispatcher, context);
        publish.is_relayed = true;
        self.wills.on_published(record, &mut self.sessions, context);
        self.dispatcher.relay(record, &mut self.sessions, context)
    }

    /// Keeps the large packets within their memory. Clients that have paused within one give way first.
    fn check_large(&mut self, session_number: u64, context: &mut ListenerContext<'_>) -> Result<(), Refusal> {
        self.sessions.recount(session_number);
        let bytes_max = large_bytes_max(context).max(context.common.config.packet_bytes_max);
        let now = context.now;
        let has_paused =
            |session: &&Session| session.connection.as_ref().is_some_and(|it| it.has_paused(now));
        while self.sessions.usage().large > bytes_max {
            let Some(paused) = self.sessions.iter().find(has_paused).map(|it| it.session_number) else {
                let text = "a large packet while those of other clients fill the memory";
                return Err(Refusal { code: code::QUOTA_EXCEEDED, text });
            };
            let text = "a part of a large packet and then nothing, while other clients need the memory";
            self.expel(paused, Refusal { code: code::KEEP_ALIVE_TIMEOUT, text }, context);
            self.sessions.recount(paused);
        }
        Ok(())
    }

    /// Sessions may take three quarters of the memory. From one half on, little may wait in a connection.
    fn allowance(&self, context: &ListenerContext<'_>) -> Allowance {
        let usage = self.sessions.usage();
        let bytes_max = context.common.config.memory_bytes;
        let is_short = usage.sessions >= bytes_max / 2;
        let usual = if is_short { SMALL_BYTES_MAX / 64 } else { SMALL_BYTES_MAX };
        // What waits beyond the usual bound counts as large packets, and leaves them half of their memory.
        let has_spare = !is_short && usage.large < large_bytes_max(context) / 2;
        Allowance {
            may_publish: self.dispatcher.is_open() && !self.is_stopping && !context.common.is_damaged,
            waiting: WaitingBounds { usual, with_qos_0: if has_spare { STUCK_BYTES_MAX } else { usual } },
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
        Refusal { code, text }: Refusal,
        context: &mut ListenerContext<'_>,
    ) {
        let text = format!(
            "{} has sent {text}",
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
        context.common.status.dropped += session.queue.records();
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

    fn publish_will(&mut self, will: Option<Record>, context: &mut ListenerContext<'_>) {
        if self.is_stopping {
            return;
        }
        let Some(will) = will else { return };
        let parts = will.parts();
        let leaves_at_once = parts.is_relayed()
            && self.dispatcher.waiting() == 0
            && !self.dispatcher.connectors.is_taken(&parts);
        let is_late = !leaves_at_once && !context.common.is_damaged && !context.worker.has_room();
        if is_late {
            self.late_will_bytes += WILL_BYTES + will.bytes().len();
        }
        if is_late && self.late_will_bytes > context.common.config.memory_bytes / 4 {
            let topic = quoted(parts.topic);
            let text = format!("a will on {topic} is dropped: storage is stuck, and others fill the memory");
            context.event(AlarmKind::ListenerMemory, &text);
            context.common.status.dropped += 1;
        } else if !context.common.is_damaged {
            self.publish(will, context);
        } else if self.dispatcher.relay(&will, &mut self.sessions, context) {
            context.event(
                AlarmKind::Qos0Dropped,
                "a will does not reach the functions, because storage is damaged",
            );
            context.common.status.dropped += 1;
        }
    }

    /// Visits all sessions for their timeouts, at most ten times a second.
    fn sweep(&mut self, due: Instant, context: &mut ListenerContext<'_>) {
        let now = context.now;
        let mut next = None;
        let mut due_now = Vec::new();
        let was_suspended = now >= due + SUSPENSION_MIN;
        if was_suspended {
            self.handshakes.excuse(now);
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
                connection.excuse(now);
            }
            if let Err(refusal) = session.handle_timeout(context) {
                self.expel(session_number, refusal, context);
            } else if session.is_expired(now) {
                if session.is_persistent {
                    let records = session.queue.records();
                    let text =
                        format!("the session of {} has expired, with {records} records", session.name());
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

/// The memory for the large packets of all clients.
fn large_bytes_max(context: &ListenerContext<'_>) -> usize {
    (context.common.config.memory_bytes / 2).min(LARGE_BYTES_MAX)
}

fn is_live(session: &Session) -> bool {
    session.connection.as_ref().is_some_and(|connection| !connection.is_ended())
}

/// The kinds of keys that begin with a session number.
const SESSION_KINDS: [Kind; 3] = [Kind::Filter, Kind::Held, Kind::Queued];
/// About the memory that a published will takes until its commit, apart from its record.
const WILL_BYTES: usize = 256;
/// The bytes of all large packets that are incomplete.
const LARGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A timeout that is this late shows that the node did not run.
const SUSPENSION_MIN: Duration = Duration::from_secs(1);
const SWEEP_PAUSE: Duration = Duration::from_millis(100);
