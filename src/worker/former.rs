//! Sessions that module.yaml no longer names, because an ingress was removed, renamed or moved to another
//! broker.
//!
//! Their brokers keep queueing for them, under MQTT 3.1.1 forever. If such a name returned, it would receive
//! records that another ingress has already counted. So at startup the worker finds these sessions in the
//! store and marks them in its first frame; a marked session starts clean if it ever returns. The worker also
//! asks the shell to end them at their brokers.
//!
//! An egress with unsent records keeps its session, and sends them when the module names it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use embassy_time::Instant;

use crate::mqtt::config::{Broker, Protocol};
use crate::mqtt::farewell::Former;
use crate::mqtt::session::{Abandoned, Place, RecoveredSession, SessionInput};
use crate::state::key::{Key, Kind, kind_prefix};
use crate::store::{BaseError, BaseRead};
use crate::value::credentials::{Secret, TlsFiles};
use crate::value::key_group::KeyGroup;

use super::damage::unless_damaged;
use super::io::{SessionIndex, ShellRequest};
use super::recovery::{scan, session_of};
use super::{Notes, Worker};

/// Sessions to end at their brokers. The shell returns this value when it has ended them.
#[derive(Debug)]
pub struct Leaving {
    pub formers: Vec<Former>,
    of: Of,
}

#[derive(Debug)]
enum Of {
    /// A session of the module, which has moved away from these places.
    Session(SessionIndex),
    /// A session that the module no longer names. This entry records that it has ended.
    Unnamed { key: Vec<u8>, value: Vec<u8> },
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Ends the sessions that the module no longer names. Called after the module's sessions are opened.
    pub(crate) fn leave_sessions(&mut self, now: Instant) -> Result<(), BaseError> {
        for (id, recovered) in self.read_unnamed()? {
            if !self.is_sound(KeyGroup::of(&id)) {
                continue;
            }
            let records = self.records_of(&id, &recovered)?;
            if 0 < records {
                self.records_without_session.iter_mut().for_each(|sum| *sum += records);
                let text = format!(
                    "module.yaml does not name `{id}` any more, and {records} records wait to be sent by it: they go out once it is named again"
                );
                self.event("egress-removed", text);
                continue;
            }
            let Abandoned { marked, places, ended } = recovered.abandon();
            let formers: Vec<Former> = places.iter().filter_map(|place| self.former(&id, place)).collect();
            let key = Key::Session { id: &id };
            // If a session of the module uses the same client id, it has taken over the broker's session.
            let marked = if formers.is_empty() && !places.is_empty() { Some(ended.clone()) } else { marked };
            if let Some(marked) = marked {
                self.write_session(now, key.to_vec(), marked);
            }
            if !formers.is_empty() {
                let of = Of::Unnamed { key: key.to_vec(), value: ended };
                self.shell_request(ShellRequest::Leave(Box::new(Leaving { formers, of })));
            }
        }
        Ok(())
    }

    /// Counts the records that wait for brokers. An offline command has no module, so it names no session.
    pub(super) fn count_records_at_rest(&mut self) -> Result<u64, BaseError> {
        self.read_unnamed()?.iter().map(|(id, recovered)| self.records_of(id, recovered)).sum()
    }

    /// The number of records in a stored session's outbox and backlog.
    fn records_of(&self, id: &str, recovered: &RecoveredSession) -> Result<u64, BaseError> {
        let session = self.replayed.backlogs.iter().find(|session| session.id() == id);
        let backlog = session.map_or(Ok(None), |session| unless_damaged(self.recover_backlog(session)))?;
        Ok(recovered.waiting() as u64 + backlog.map_or(0, |backlog| backlog.records))
    }

    /// Ends a session of the module at the places that it has moved away from.
    pub(crate) fn leave_places(&mut self, at: usize, places: &[Place]) {
        let (name, index) = (self.sessions[at].config.name.to_string(), self.sessions[at].index);
        let formers = places.iter().filter_map(|place| self.former(&name, place)).collect();
        self.shell_request(ShellRequest::Leave(Box::new(Leaving { formers, of: Of::Session(index) })));
    }

    pub(crate) fn handle_left(&mut self, now: Instant, leaving: Leaving) {
        match leaving.of {
            Of::Session(session) => self.handle_session(now, session, SessionInput::Left),
            Of::Unnamed { key, value } => self.write_session(now, key, value),
        }
    }

    fn write_session(&mut self, now: Instant, key: Vec<u8>, value: Vec<u8>) {
        self.overlay.write(key, Some(value), self.epochs.working);
        self.mark_dirty(now);
    }

    /// Describes how to end a broker's session. `None` if a session of the module uses it.
    fn former(&self, name: &str, place: &Place) -> Option<Former> {
        let sessions = &self.config.application.sessions;
        let mut same =
            sessions.iter().filter(|session| session.client_id_of(self.identity) == place.client_id);
        if same.any(|session| place.is_at(&session.broker)) {
            return None;
        }
        let is_shared = sessions.iter().any(|session| session.client_id_of(self.identity) == place.client_id);
        let beside = sessions.iter().find(|session| place.is_at(&session.broker));
        let protocol = if place.is_3_1_1 { Protocol::V311 } else { Protocol::V5 };
        let tls = match beside {
            Some(session) => session.broker.tls.clone(),
            None => place.has_tls.then(TlsFiles::default),
        };
        let login = beside.and_then(|session| {
            let password = session.password.clone().unwrap_or_else(|| Secret(String::new()));
            Some((session.user.clone()?, password))
        });
        Some(Former {
            name: name.to_owned(),
            broker: Broker { host: place.host.clone(), port: place.port, protocol, tls },
            client_id: place.client_id.clone(),
            login,
            is_shared,
        })
    }

    /// Reads the stored sessions that the module does not name.
    fn read_unnamed(&mut self) -> Result<BTreeMap<String, RecoveredSession>, BaseError> {
        let application = Arc::clone(&self.config.application);
        let named: BTreeSet<&str> =
            application.sessions.iter().map(|session| session.name.as_str()).collect();
        let mut unnamed: BTreeMap<String, RecoveredSession> = BTreeMap::new();
        for session in self.replayed.backlogs.iter().filter(|session| !named.contains(session.id())) {
            unnamed.entry(session.id().to_owned()).or_default();
        }
        let mut take = |key: &Key<'_>, value: Option<&[u8]>| {
            let id = session_of(key).filter(|id| !named.contains(id) && !matches!(key, Key::Accepted { .. }));
            if let Some(id) = id {
                unnamed.entry(id.to_owned()).or_default().take(key, value);
            }
        };
        for group in self.groups_behind(&[]) {
            for kind in [Kind::Session, Kind::Progress, Kind::Outbox] {
                unless_damaged(scan(&self.base, &kind_prefix(group, kind), |key, value| {
                    take(&key, Some(value));
                    Some(())
                }))?;
            }
        }
        for (bytes, value) in std::mem::take(&mut self.replayed.sessions) {
            if let Some(key) = Key::decode(&bytes) {
                take(&key, value.as_deref());
            }
        }
        Ok(unnamed)
    }
}
