//! Creates and ends the sessions that the [`hub`] declares. Each is a persistent session that exists from the
//! start and never expires, so that records wait for its client however long that is away.
//!
//! | situation | rule |
//! |---|---|
//! | a record comes before the client has ever connected | the start has stored the session and its filters |
//! | the client connects first, or after a restore | CONNACK says "no session", so it forgets its ids |
//! | the node crashes just after that CONNACK | it has waited for the commit, so the next says "present" |
//! | a new card starts clean, and uses the old packet ids | their delete is committed before CONNACK |
//! | a leader's module or version lacks the declaration | the session is an ordinary one from that start on |
//!
//! A declared session is stored like any persistent one.

use std::sync::Arc;

use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::wording;
use fogfun_core::state::epoch::Epoch;

use super::Server;
use crate::codec::cursor::code;
use crate::listener::context::ListenerContext;
use crate::listener::declarations::DeclaredSession;
use crate::listener::hub::users::SessionOwner;
use crate::listener::hub::{self, Hub};
use crate::listener::sessions::session::{NEVER_EXPIRES, SESSION_BYTES, Session};
use crate::listener::sessions::table::SessionTable;
use crate::listener::storage_format::StoredSession;

impl SessionOwner for Server {
    fn hub(&mut self) -> &mut Hub {
        &mut self.hub
    }

    fn sessions(&mut self) -> &mut SessionTable {
        &mut self.sessions
    }

    fn declare(
        &mut self,
        declared: Arc<DeclaredSession>,
        former_topics: &[String],
        context: &mut ListenerContext<'_>,
    ) {
        let session_number =
            self.adopt(&declared, context).unwrap_or_else(|| self.create(&declared, context));
        let Some(session) = self.sessions.touch(session_number) else { return };
        let tree = &mut self.dispatcher.tree;
        for topic in former_topics.iter().filter(|topic| !declared.topics.contains(topic)) {
            session.filters.unsubscribe(topic, tree, context);
        }
        for topic in &declared.topics {
            session.filters.declare(topic, tree, context);
        }
        session.declared = Some(declared);
        self.hub.on_declared(session, context);
        session.store(context);
        self.sessions.recount(session_number);
    }

    fn make_room_to_declare(&mut self, context: &mut ListenerContext<'_>) -> Result<(), String> {
        let sessions_max = context.state.config.persistent_sessions_max();
        if self.sessions.persistent() >= sessions_max && !self.evict_abandoned(context) {
            return Err(format!(
                "the listener has room for {sessions_max} sessions, so raise `connectionsMax`"
            ));
        }
        if !self.make_room(SESSION_BYTES, context) {
            return Err(
                "the listener's memory is full, so raise `memory_bytes` in the board profile".to_owned()
            );
        }
        Ok(())
    }
}

impl Server {
    /// Ends the sessions that [the operator has named](hub::operator::named), with their queues.
    pub(in crate::listener) fn end_named(
        &mut self,
        name: &str,
        context: &mut ListenerContext<'_>,
    ) -> Result<(), String> {
        for session_number in hub::operator::sessions_to_end(name, &self.sessions)? {
            self.end(session_number, context);
        }
        context.worker.commit();
        Ok(())
    }

    /// Returns the number of the stored session with the declared client id and user. If the client id's
    /// session belongs to another user, it is ended, because the declared user may not be allowed to read its
    /// records.
    fn adopt(&mut self, declared: &DeclaredSession, context: &mut ListenerContext<'_>) -> Option<u64> {
        let session_number = self.sessions.with_id(&declared.client_id)?.session_number;
        let session = self.sessions.get_mut(session_number)?;
        if session.is_persistent && session.user == declared.user {
            return Some(session_number);
        }
        if let records @ 1.. = session.queue.records() {
            let records = wording::count(records, "record");
            let text = format!("{} is now declared for another user, and loses {records}", session.name());
            context.event(AlarmKind::ClientSessionReplaced, &text);
        }
        session.discard_held_will(context);
        self.wills.remove(session_number);
        self.disconnect(session_number, Some(code::TAKEN_OVER), context);
        self.end(session_number, context);
        None
    }

    fn create(&mut self, declared: &DeclaredSession, context: &ListenerContext<'_>) -> u64 {
        self.session_number += 1;
        let stored = StoredSession {
            session_number: self.session_number,
            user: declared.user.as_deref(),
            expiry_s: NEVER_EXPIRES,
            absent_since_ms: Some(context.now.as_millis()),
            has_fed_no_ingress: Some(true),
            ..StoredSession::default()
        };
        let mut session = Session::new(declared.client_id.as_str().into(), &stored, true, context.now);
        session.has_connected = false;
        self.sessions.insert(session);
        self.session_number
    }
}

/// Drops the unfinished QoS handshakes of a declared session whose client connects for the first time or with
/// Clean Start. Returns the epoch whose commit the CONNACK must wait for.
pub(super) fn begin_anew(session: &mut Session, context: &mut ListenerContext<'_>) -> Epoch {
    session.unreleased.forget_all(context);
    session.queue.forget_handshakes();
    context.worker.commit();
    context.awaited()
}
