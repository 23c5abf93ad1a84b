//! The sessions that module.yaml declares. Each is a persistent session that exists from the start and never
//! expires, so that records wait for a site however long it is away.
//!
//! | schedule | rule |
//! |---|---|
//! | a record comes before the client has ever connected | the start has stored the session and its filters |
//! | the client connects first, or after a restore | CONNACK says "no session", so it forgets its ids |
//! | the node crashes just after that CONNACK | it has waited for the commit, so the next says "present" |
//! | a new card starts clean, and uses the old packet ids | their delete is committed before CONNACK |
//! | another user has the client id | it is refused, and the session's own client stays connected |
//! | the listener's keys are damaged | it is refused, since a clean session would void its handshakes |
//! | a leader's module or version lacks the declaration | the session is an ordinary one from that start on |
//! | a record of the client would reach nothing | `status` names its topic, and a site's is refused |
//!
//! The keys are those of any persistent session, so boards of older versions read them.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;

use super::Server;
use crate::listener::connection::Arrival;
use crate::listener::context::{ListenerContext, quoted};
use crate::listener::cursor::code;
use crate::listener::notes::Notes;
use crate::listener::pattern::DeclaredSession;
use crate::listener::record::Record;
use crate::listener::session::{NEVER_EXPIRES, Session};
use crate::listener::stored::StoredSession;

/// A stored session that was declared, and that the module still declares.
pub(super) struct Redeclared {
    pub(super) declared: Arc<DeclaredSession>,
    /// The topics of the earlier declaration.
    pub(super) topics: Vec<String>,
    pub(super) removed_ms: Option<u64>,
}

impl Server {
    /// Makes the recovered sessions what the module declares, and adds the listed ones that storage lacks.
    /// `stored` has the sessions by their client ids.
    pub(super) fn declare_sessions(
        &mut self,
        stored: BTreeMap<String, Redeclared>,
        context: &mut ListenerContext<'_>,
    ) {
        for declared in &Arc::clone(&context.common.config).sessions {
            if !stored.contains_key(&declared.client_id) {
                self.declare(Arc::clone(declared), &[], context);
            }
        }
        for (client_id, Redeclared { declared, topics, removed_ms }) in stored {
            if declared.is_site
                && let Some(session_number) = self.sessions.with_id(&client_id).map(|it| it.session_number)
                && let Some(session) = self.sessions.touch(session_number)
            {
                session.removed_at = removed_ms.map(|ms| Instant::from_millis(ms).min(context.now));
                // The hub's own downtime is no absence of a site.
                if session.is_expected {
                    session.absent_since = context.now;
                }
            }
            self.declare(declared, &topics, context);
        }
    }

    /// Makes the session with this client id a declared one, or creates it.
    pub(super) fn declare(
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
        session.lost_in_restore += self.lost_in_restore.remove(&declared.client_id).unwrap_or(0);
        session.declared = Some(declared);
        session.store(context);
        context.common.notes.insert(session.id.clone(), Notes::default());
        self.sessions.recount(session_number);
    }

    /// Returns the reason code for a connection that must not have the declared session of its client id.
    pub(super) fn refusal_of_declared(
        &self,
        arrival: &Arrival,
        context: &mut ListenerContext<'_>,
    ) -> Option<u8> {
        let client_id = &arrival.connect.client_id;
        let user = arrival.connect.login.as_ref().map(|login| login.user.as_str());
        let existing = self.sessions.with_id(client_id).and_then(|session| session.declared.clone());
        let declared = existing.clone().or_else(|| context.common.config.declared(client_id, user))?;
        let refused = |why: &str| {
            format!("the client {} at {} is refused, because {why}", quoted(client_id), arrival.peer.ip())
        };
        if user != declared.user.as_deref() {
            let name = |user: Option<&str>| user.map_or_else(|| "none".to_owned(), quoted);
            let text = refused(&format!(
                "the listener declares its session for another user: {} instead of {}",
                name(declared.user.as_deref()),
                name(user)
            ));
            context.note_refused_login(client_id, text);
            return Some(code::NOT_AUTHORIZED);
        }
        if context.common.is_damaged {
            let text = refused("its declared session is in damaged storage");
            context.event(AlarmKind::ListenerUnread, &text);
            return Some(code::UNAVAILABLE);
        }
        if existing.is_none() {
            let why = self.left_out.get(user?).map_or("its site has no session", String::as_str);
            context.worker.event(AlarmKind::SiteLeftOut, &refused(why));
            return Some(code::QUOTA_EXCEEDED);
        }
        None
    }

    /// Notes the topic of a declared session's record that would reach nothing and is not retained. Returns
    /// whether it is such a record of a site.
    pub(super) fn note_unrouted(
        &self,
        session_number: u64,
        record: &Record,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let Some(session) = self.sessions.get(session_number).filter(|it| it.declared.is_some()) else {
            return false;
        };
        let parts = record.parts();
        // The dispatcher has its own answers for topics with `$`.
        if parts.retain
            || parts.topic.starts_with('$')
            || self.dispatcher.connectors.is_taken(&parts)
            || self.dispatcher.has_receiver(parts.topic, &self.sessions, context.common)
        {
            return false;
        }
        if let Some(notes) = context.common.notes.get_mut(&session.id) {
            notes.unrouted_topic = Some(parts.topic.to_owned());
        }
        session.is_site()
    }

    /// Returns the number of the stored session with the declared client id and user. It ends that of another
    /// user, whose records the declared one may not be allowed to read.
    fn adopt(&mut self, declared: &DeclaredSession, context: &mut ListenerContext<'_>) -> Option<u64> {
        let session_number = self.sessions.with_id(&declared.client_id)?.session_number;
        let session = self.sessions.get_mut(session_number)?;
        if session.is_persistent && session.user == declared.user {
            return Some(session_number);
        }
        if let records @ 1.. = session.queue.records() {
            let text =
                format!("{} is declared with another user, and loses {records} records", session.name());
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

/// Drops the unfinished handshakes of a declared session whose client has no state, or must forget it.
/// Returns the epoch for which the CONNACK must wait.
pub(super) fn begin_anew(session: &mut Session, context: &mut ListenerContext<'_>) -> Epoch {
    session.unreleased.forget_all(context);
    session.queue.forget_handshakes();
    context.worker.commit();
    context.awaited()
}
