//! Reads the sessions from storage at a start, with their filters, queues and unreleased packet ids.

use std::ops::ControlFlow;
use std::sync::Arc;

use fogfun_core::admin::AlarmKind;
use fogfun_core::state::key::{KeyKind, PREFIX_BYTES, listener_key};

use super::{SESSION_KINDS, Server};
use crate::listener::context::ListenerContext;
use crate::listener::hub::users::RecoveredDeclaredSessions;
use crate::listener::retained;
use crate::listener::sessions::inherited_wills::InheritedWills;
use crate::listener::sessions::session::{NEVER_EXPIRES, Session, granted_expiry_s};
use crate::listener::storage_format::{DISPATCHER, StoredLoss, StoredSession, number_of, session_number_of};

impl Server {
    /// Reads the stored sessions, and measures their queues. If storage is outdated, as after a restore, it
    /// deletes all sessions instead, since new records with their old packet ids would be dropped as repeats.
    pub(in crate::listener) fn recover(
        &mut self,
        is_outdated: bool,
        context: &mut ListenerContext<'_>,
    ) -> Option<()> {
        let catch_up = std::mem::take(&mut self.catch_up);
        *self = Self { catch_up, ..Self::new(std::mem::take(&mut self.dispatcher.connectors), self.seed) };

        let now = context.now;
        let mut ended = Vec::new();
        let mut sessions = 0;
        let mut restarted = Vec::new();
        let mut declarations = RecoveredDeclaredSessions::default();
        let config = Arc::clone(&context.state.config);
        let expiry_s_max = granted_expiry_s(NEVER_EXPIRES, context);
        context.scan(&listener_key(KeyKind::Client, &[]), &[], &mut |key, value| {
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

        self.wills = InheritedWills::new(&self.sessions);
        let lost = self.recover_keys(context)?;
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
            let text = format!("deleted {sessions} persistent sessions with {lost} queued records: {why}");
            context.state.status.dropped += lost;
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

    /// Loads the stored keys of all sessions. Returns the number of queued records whose session is gone.
    fn recover_keys(&mut self, context: &mut ListenerContext<'_>) -> Option<u64> {
        let mut lost = 0;
        for kind in SESSION_KINDS {
            context.scan(&listener_key(kind, &[]), &[], &mut |key, value| {
                let has_session = self.recover_key(kind, key, value);
                lost += u64::from(kind == KeyKind::Queued && !has_session);
                ControlFlow::Continue(())
            })?;
        }
        Some(lost)
    }

    /// Loads one stored filter, queued record or packet id into its session. Returns false, and schedules the
    /// key for deletion, if that session no longer exists.
    fn recover_key(&mut self, kind: KeyKind, key: &[u8], value: &[u8]) -> bool {
        let session_number = session_number_of(key);
        self.session_number = self.session_number.max(session_number);
        match (kind, self.sessions.get_mut(session_number)) {
            (KeyKind::Queued, _) if session_number == DISPATCHER => {
                self.dispatcher.recover(number_of(key), value)
            }
            _ if session_number == DISPATCHER => {}
            (_, None) => {
                self.cleanup.add(kind, session_number);
                return false;
            }
            (KeyKind::Queued, Some(session)) => session.queue.recover(number_of(key), value),
            (KeyKind::Held, Some(session)) => {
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
}
