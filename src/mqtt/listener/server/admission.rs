//! Attaches an authenticated connection to a session: the client's existing one, or a new one.
//!
//! Invariants:
//! - A connection that its client has given up never replaces a later one.
//! - Only an abandoned session, which has no record and no open QoS handshake, is evicted for a new one.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;
use ring::digest::{SHA256, digest};
use smol_str::SmolStr;

use super::declared_sessions::begin_anew;
use super::{Server, is_live};
use crate::codec::cursor::code;
use crate::listener::context::{ListenerContext, advance, quoted_excerpt};
use crate::listener::hub::probe;
use crate::listener::io::SocketCommand;
use crate::listener::records::will::Will;
use crate::listener::sessions::session::{SESSION_BYTES, SMALL_SESSION_BYTES, Session, granted_expiry_s};
use crate::listener::storage_format::StoredSession;
use crate::listener::wire::connect::Connect;
use crate::listener::wire::handshakes::{CompletedConnect, TAKEOVER_DELAY};
use crate::listener::wire::outdated_connections::{CLOSE_AWAITED, ConnectionRecency, only_qos_0};
use crate::listener::wire::writer::turn_away;

impl Server {
    /// Accepts or refuses a connection whose login is valid. Delays it instead if its client may have
    /// abandoned it, if the site that has its session is being tested for liveness, or if its client id is
    /// taken over repeatedly.
    pub(super) fn on_arrival(&mut self, mut arrival: CompletedConnect, context: &mut ListenerContext<'_>) {
        if let Some(reason) = self.hub.check_arrival(&mut arrival, &self.sessions, context) {
            return turn_away(arrival.connection, arrival.connect.version, reason, &mut context.state.wire);
        }
        let order = self.order_of(&arrival, context.now);
        if order == ConnectionRecency::Older {
            return self.dismiss(arrival, order, context);
        }
        if let Some(until) = probe::send(&arrival, &mut self.sessions, context) {
            return self.hold(until, arrival);
        }
        let rival = self.sessions.with_id(&arrival.connect.client_id).filter(|rival| {
            let (since, count) = rival.takeovers;
            count >= TAKEOVERS_MAX && context.now < since + TAKEOVERS_WITHIN && is_live(rival)
        });
        if let Some(rival) = rival {
            let name = rival.name();
            let address = arrival.peer.ip();
            let text =
                format!("{name} and another client at {address} keep taking over each other's session");
            context.event(AlarmKind::ClientIdShared, &text);
            self.handshakes.delay_takeover(context.now, arrival);
            advance(&mut self.sweep_at, context.now + TAKEOVER_DELAY);
        } else if order == ConnectionRecency::Unknown && !arrival.is_ended {
            self.hold(context.now + CLOSE_AWAITED, arrival);
        } else {
            self.admit_unless_outdated(arrival, context);
        }
    }

    /// Delays a connection's admission until the first check of timeouts at or after `until`.
    pub(super) fn hold(&mut self, until: Instant, arrival: CompletedConnect) {
        self.handshakes.hold(until, arrival);
        advance(&mut self.sweep_at, until);
    }

    pub(super) fn admit_unless_outdated(
        &mut self,
        arrival: CompletedConnect,
        context: &mut ListenerContext<'_>,
    ) {
        match self.order_of(&arrival, context.now) {
            ConnectionRecency::Older => self.dismiss(arrival, ConnectionRecency::Older, context),
            ConnectionRecency::Unknown if arrival.is_ended => {
                self.dismiss(arrival, ConnectionRecency::Unknown, context)
            }
            ConnectionRecency::Unknown | ConnectionRecency::Newer => self.admit(arrival, context),
        }
    }

    fn order_of(&self, arrival: &CompletedConnect, now: Instant) -> ConnectionRecency {
        let id = &arrival.connect.client_id;
        if let Some(session) = self.sessions.with_id(id) {
            return ConnectionRecency::new(arrival.reached, session.reached_at, now);
        }
        self.ended
            .reached_at(id)
            .map_or(ConnectionRecency::Newer, |last| ConnectionRecency::new(arrival.reached, Some(last), now))
    }

    /// Closes, without CONNACK, a connection that the network delayed and its client has abandoned. Only its
    /// QoS 0 records are published, since the client resends the others.
    fn dismiss(
        &mut self,
        arrival: CompletedConnect,
        order: ConnectionRecency,
        context: &mut ListenerContext<'_>,
    ) {
        let id = quoted_excerpt(&arrival.connect.client_id);
        let address = arrival.peer.ip();
        let text = format!(
            "closed a connection that the network had delayed, and that the client {id} at {address} had \
             abandoned"
        );
        context.event(AlarmKind::ConnectionOutdated, &text);
        context.state.wire.push(SocketCommand::Close { connection: arrival.connection });
        if let Some(unnamed) = only_qos_0(arrival, order) {
            self.admit(unnamed, context);
        }
    }

    /// Gives a connection its session: the one that the client has, or a new one [3.1.4-3, 3.1.2-4 to -6].
    fn admit(&mut self, arrival: CompletedConnect, context: &mut ListenerContext<'_>) {
        if let Some(closes_at) =
            probe::await_late_answer(context.now, &arrival, &mut self.sessions, &mut self.handshakes)
        {
            advance(&mut self.sweep_at, closes_at);
        }

        let connect = &arrival.connect;
        let connection = arrival.connection;
        let user = connect.login.as_ref().map(|login| login.user.as_str());
        let mut takeovers = (context.now, 0);
        let mut resumed = None;
        let is_known = self.sessions.with_id(&connect.client_id).is_some()
            || self.ended.reached_at(&connect.client_id).is_some();
        if let Some(old) = self.sessions.with_id(&connect.client_id) {
            let (since, count) =
                Some(old.takeovers).filter(|it| context.now < it.0 + TAKEOVERS_WITHIN).unwrap_or(takeovers);
            takeovers = (since, count + u32::from(is_live(old)));
            let session_number = old.session_number;
            let is_same_user = old.user.as_deref() == user;
            let is_wanted = !connect.is_clean_start || old.declared.is_some();

            self.wills.remove(session_number);
            if let Some(old) = self.sessions.get_mut(session_number) {
                old.discard_held_will(context);
                if is_same_user && old.is_lost_by_board(Some(arrival.route), context.now) {
                    old.suspend_will(None, context);
                }
            }
            self.disconnect(session_number, Some(code::TAKEN_OVER), context);

            let is_left = self.sessions.get(session_number).is_some_and(|old| !old.is_expired(context.now));
            resumed = (is_left && is_same_user && is_wanted).then_some(session_number);
            if resumed.is_none() {
                let how = if is_same_user { "with a new session" } else { "as another user" };
                self.report_replaced(session_number, how, context);
                self.end(session_number, context);
            }
        }

        let Some(session_number) = resumed.or_else(|| self.begin_session(connect, context)) else {
            return turn_away(connection, connect.version, code::QUOTA_EXCEEDED, &mut context.state.wire);
        };
        self.sessions.assign(connection, Some(session_number));
        self.sessions.set_device(session_number, arrival.device());
        if let Some(session) = self.sessions.touch(session_number) {
            let ends = self.ending.iter().filter(|(origin, _)| *origin == session.origin);
            let ended_in = ends.map(|(_, epoch)| *epoch).fold(self.ended_at_start, Epoch::max);
            self.hub.on_admitted(session, &arrival, context);
            let begins_anew = connect.is_clean_start || !session.has_connected;
            let awaited = match resumed {
                None => Some(ended_in),
                Some(_) if begins_anew => Some(begin_anew(session, context)),
                Some(_) => None,
            };
            session.takeovers = takeovers;
            session.attach(arrival, awaited, context);
        }
        if !is_known {
            self.suspend_older_will(session_number, context);
        }

        // A resumed session already has filters and may send no SUBSCRIBE, so register it as a subscriber
        // now.
        self.on_subscribed(session_number, &[], context);
        if self.is_stopping {
            self.begin_stop();
        } else {
            self.wills.on_connected(context.now, &mut self.sessions);
        }
    }

    /// Creates a session, and returns its session number. Logs the reason if there is no room for it.
    fn begin_session(&mut self, connect: &Connect, context: &mut ListenerContext<'_>) -> Option<u64> {
        let is_persistent = granted_expiry_s(connect.expiry_s, context) > 0;
        let will_bytes = connect.will.as_ref().map_or(0, Will::memory_bytes);
        let sessions_max = context.state.config.persistent_sessions_max();
        if is_persistent && self.sessions.persistent() >= sessions_max && !self.evict_abandoned(context) {
            let id = quoted_excerpt(&connect.client_id);
            let why = format!("all {sessions_max} persistent sessions are connected or have queued records");
            context.event(
                AlarmKind::ListenerSessionsFull,
                &format!("the client {id} is refused, since it needs a persistent session and {why}"),
            );
            return None;
        }

        let is_small = !is_persistent && will_bytes <= SMALL_SESSION_BYTES;
        if !is_small && !self.make_room(SESSION_BYTES + will_bytes, context) {
            let text =
                format!("the client {} is refused: memory is full", quoted_excerpt(&connect.client_id));
            context.event(AlarmKind::ListenerMemory, &text);
            return None;
        }

        self.session_number += 1;
        let id = if connect.client_id.is_empty() { self.assigned_id() } else { connect.client_id.clone() };
        let user = connect.login.as_ref().map(|login| login.user.as_str());
        let stored = StoredSession {
            session_number: self.session_number,
            user,
            has_fed_no_ingress: Some(true),
            ..StoredSession::default()
        };
        self.sessions.insert(Session::new(id, &stored, is_persistent, context.now));
        Some(self.session_number)
    }

    /// Deletes offline sessions that hold no records until `bytes` of memory are free. Returns whether that
    /// succeeded.
    pub(super) fn make_room(&mut self, bytes: usize, context: &mut ListenerContext<'_>) -> bool {
        while bytes > self.allowance(context).room {
            if !self.evict_abandoned(context) {
                return false;
            }
        }
        true
    }

    /// Deletes the session that has been offline the longest among those that hold no records. Returns false
    /// if there is none, or if storage has no room for the deletion.
    pub(super) fn evict_abandoned(&mut self, context: &mut ListenerContext<'_>) -> bool {
        if !context.worker.has_room() {
            return false;
        }
        let Some(session) = self.sessions.longest_abandoned() else {
            return false;
        };
        let text = format!("deleted the empty, offline session of {} to make room", session.name());
        context.event(AlarmKind::ClientSessionEvicted, &text);
        self.end(session.session_number, context);
        true
    }

    fn report_replaced(&self, session_number: u64, how: &str, context: &mut ListenerContext<'_>) {
        if let Some(old) = self.sessions.get(session_number).filter(|old| old.queue.records() > 0) {
            let text =
                format!("{} connected {how}, and lost {} queued records", old.name(), old.queue.records());
            context.event(AlarmKind::ClientSessionReplaced, &text);
        }
    }

    /// Returns a client id for a client that sent none: `auto-` and 128 bits that no other client can guess.
    fn assigned_id(&self) -> SmolStr {
        let hash = digest(&SHA256, [self.seed, self.session_number].map(u64::to_be_bytes).as_flattened());
        format!("auto-{}", hex::encode(&hash.as_ref()[..16])).into()
    }
}

/// After this many takeovers of a client id within `TAKEOVERS_WITHIN`, each further takeover is delayed.
const TAKEOVERS_MAX: u32 = 5;
const TAKEOVERS_WITHIN: Duration = Duration::from_secs(60);
