//! Sessions that module.yaml no longer names, because an ingress was removed, renamed or moved to another
//! broker.
//!
//! Brokers keep queueing for sessions that module.yaml no longer names, under MQTT 3.1.1 forever. If such a
//! name returned, it would receive records that another ingress has already counted. So the first commit
//! after startup marks these sessions; a marked session starts clean if it ever returns. The I/O layer ends
//! them at their brokers.

use std::any::Any;
use std::sync::Arc;

use fogfun_core::admin::DeadLetterKind;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::connector::{AllConfigs, DeadLetterReason, LeftoverKeys, SessionCleanupPlan};
use fogfun_core::state::key::Key;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::credentials::{Secret, TlsFiles};

use super::records::letter_of;
use crate::client::former_session::SessionToDiscard;
use crate::client::session::{AbandonedSession, RecoveredSession, SessionLocation};
use crate::config::{BrokerConfig, Protocol, SessionConfig};
use crate::listener::ListenerConfig;
use crate::topic::{TopicError, is_url};

/// Decides how to clean up after an ingress or egress that module.yaml no longer names: what to store, and at
/// which brokers to discard its session.
pub fn retire(leftover: LeftoverKeys<'_>) -> SessionCleanupPlan {
    if !leftover.stored.iter().any(|(key, _)| matches!(Key::decode(key), Some(Key::Session { .. }))) {
        return SessionCleanupPlan::from_outbox(leftover);
    }
    let LeftoverKeys { name, stored, identity, module } = leftover;
    let recovered = RecoveredSession::from_entries(stored);
    let plan = CurrentSessions::new(module, identity).retire(name, &recovered);
    SessionCleanupPlan { dead_letters: letters_for_urls(recovered), ..plan }
}

/// Returns the unsent results as dead letters if each has a URL as its topic, because no module can send
/// them. Beside other results they stay, and the session refuses them when the module declares it again.
fn letters_for_urls(recovered: RecoveredSession) -> Vec<(Envelope, DeadLetterReason)> {
    let (records, _) = recovered.into_outbox();
    if !records.iter().all(|record| is_url(&record.topic)) {
        return Vec::new();
    }

    let mut letters = Vec::new();
    for mut record in records {
        record.hide_url();
        let reason = DeadLetterReason::new(DeadLetterKind::Refused, TopicError::Url.to_string());
        letters.push((letter_of(&record), reason));
    }
    letters
}

/// The sessions that the module names. A former session may share a broker or a client id with them.
pub(super) struct CurrentSessions {
    module: AllConfigs,
    identity: u64,
}

impl CurrentSessions {
    pub(super) fn new(module: &AllConfigs, identity: u64) -> Self {
        Self { module: Arc::clone(module), identity }
    }

    pub(super) fn retire(&self, name: &str, recovered: &RecoveredSession) -> SessionCleanupPlan {
        let AbandonedSession { marked, locations, ended } = recovered.abandon();
        let formers = self.formers(name, &locations);
        let unsent = recovered.waiting() as u64;
        if !formers.is_empty() {
            return SessionCleanupPlan {
                unsent,
                marked,
                to_delete: Some((DriverMessage::new(formers), ended)),
                ..SessionCleanupPlan::default()
            };
        }
        // No broker needs to be contacted, for example because a current ingress or egress uses the same
        // client id and has taken over the broker's session.
        SessionCleanupPlan {
            unsent,
            marked: if locations.is_empty() { marked } else { Some(ended) },
            to_delete: None,
            ..SessionCleanupPlan::default()
        }
    }

    pub(super) fn formers(&self, name: &str, locations: &[SessionLocation]) -> Vec<SessionToDiscard> {
        locations.iter().filter_map(|location| self.former(name, location)).collect()
    }

    /// Returns how to reach the broker at `location` to discard a former session. Returns `None` if a current
    /// ingress or egress uses that session, or if the node's own listener now has that address.
    fn former(&self, name: &str, location: &SessionLocation) -> Option<SessionToDiscard> {
        if self.configs::<ListenerConfig>().any(|listener| listener.is_at(&location.host, location.port)) {
            return None;
        }

        let has_own = |session: &&SessionConfig| !session.broker.is_listener() && session.owner().is_none();
        let sessions: Vec<_> = self.configs().filter(has_own).collect();
        let same =
            sessions.iter().filter(|session| session.client_id_of(self.identity) == location.client_id);
        if same.clone().any(|session| location.is_at(&session.broker)) {
            return None;
        }

        let is_shared = same.count() > 0;
        let beside = sessions.iter().find(|session| location.is_at(&session.broker));
        let protocol = if location.is_3_1_1 { Protocol::V311 } else { Protocol::V5 };
        let tls = match beside {
            Some(session) => session.broker.tls.clone(),
            None => location.has_tls.then(TlsFiles::default),
        };
        let login = beside.and_then(|session| {
            let password = session.password.clone().unwrap_or_else(|| Secret(String::new()));
            Some((session.user.clone()?, password))
        });
        let web_socket_path = location.web_socket_path.clone();

        Some(SessionToDiscard {
            name: name.to_owned(),
            broker: BrokerConfig {
                host: location.host.clone(),
                port: location.port,
                protocol,
                tls,
                web_socket_path,
                alpn: beside.and_then(|session| session.broker.alpn.clone()),
            },
            client_id: location.client_id.clone(),
            login,
            is_shared,
        })
    }

    fn configs<T: Any>(&self) -> impl Iterator<Item = &T> {
        self.module.iter().filter_map(|config| (&**config as &dyn Any).downcast_ref())
    }
}
