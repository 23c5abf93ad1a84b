//! Decides when the *plain fields*, which are published but are not entities, are restored.
//!
//! To a login that may only write, every topic looks empty. So an empty topic proves a loss only if the
//! broker has also lost the session of the field's egress, or if that egress is new or has a new topic. The
//! stored settings say in which session each egress was last restored, so a crash postpones a restore but
//! skips none.

use std::collections::BTreeMap;

use fogfun_core::admin::Status;
use fogfun_module::{Application, DeclaredSettings};
use fogfun_mqtt::config::{Role, SessionConfig};
use serde::{Deserialize, Serialize};

/// For each egress and topic, the incarnation of the session in which its fields were last restored. `None`
/// stands for the next session that is seen.
#[derive(Serialize, Deserialize, Default, Clone, PartialEq)]
pub(super) struct RestoredSessions(BTreeMap<String, Option<u64>>);

/// The session that an egress without entities has now.
#[derive(Clone)]
pub(super) struct EgressSession {
    pub(super) egress: String,
    key: String,
    incarnation: u64,
}

/// Whether the node may publish a value of this egress again. A subscriber at a named broker could take it
/// for a command, and a broker with `oneSession` may close the node's connection when a second one opens.
pub(super) fn may_repeat(session: &DeclaredSettings<SessionConfig>) -> bool {
    let is_retained = matches!(&session.role, Role::Egress(egress) if egress.retain);
    is_retained && session.broker_name().is_none() && !session.has_one_session()
}

impl RestoredSessions {
    /// Keeps the `stored` sessions of the application's egresses. If nothing is stored, the node is new or
    /// has just been upgraded, and no egress counts as new.
    pub(super) fn new(application: &Application, stored: Option<&Self>) -> Self {
        let keys = application.mqtt().filter_map(key_of);
        match stored {
            None => Self(keys.map(|key| (key, None)).collect()),
            Some(stored) => Self(keys.filter_map(|key| Some((key.clone(), *stored.0.get(&key)?))).collect()),
        }
    }

    /// Returns the sessions of the egresses whose fields must be restored.
    pub(super) fn due(&mut self, application: &Application, status: &Status) -> Vec<EgressSession> {
        let mut due = Vec::new();
        for session in application.mqtt().filter_map(|egress| session_of(egress, status)) {
            match self.0.get(&session.key) {
                Some(None) => self.note_restored(&session),
                Some(Some(restored)) if *restored == session.incarnation => {}
                Some(Some(_)) | None => due.push(session),
            }
        }
        due
    }

    pub(super) fn note_restored(&mut self, session: &EgressSession) {
        self.0.insert(session.key.clone(), Some(session.incarnation));
    }
}

/// Whether this may be the egress of a plain field that the node restores.
pub(super) fn is_plain(egress: &DeclaredSettings<SessionConfig>) -> bool {
    key_of(egress).is_some()
}

fn key_of(session: &DeclaredSettings<SessionConfig>) -> Option<String> {
    let Role::Egress(egress) = &session.role else { return None };
    let topic = egress.topic.as_ref()?;
    let is_plain = egress.home_assistant.is_empty() && may_repeat(session);
    is_plain.then(|| format!("{} {}", session.name, topic.text))
}

/// Returns `None` for an egress that is not plain, or has not had a session yet.
fn session_of(egress: &DeclaredSettings<SessionConfig>, status: &Status) -> Option<EgressSession> {
    let key = key_of(egress)?;
    let incarnation = if egress.broker.is_listener() {
        AT_LISTENER
    } else {
        let connector =
            status.connectors().find(|it| it.name == egress.name.as_str() && it.incarnation > 0)?;
        connector.incarnation
    };
    Some(EgressSession { egress: egress.name.to_string(), key, incarnation })
}

/// An egress at the listener has no session to lose. The sessions at a broker are counted from 1.
const AT_LISTENER: u64 = 0;
