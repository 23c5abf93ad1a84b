//! Decides whether to publish the [wills](crate::listener::records::will) that were stored before a restart.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Instant;

use super::table::SessionTable;
use crate::listener::context::ListenerContext;
use crate::listener::records::record::Record;
use crate::listener::records::topic_hash::TopicHash;
use crate::listener::records::will::{DeviceKey, Will};

/// The sessions with a will from before the restart, which is published unless their client reconnects in
/// time.
#[derive(Default)]
pub(crate) struct InheritedWills {
    /// The wills that a record on their topic discards: that topic, and the session number.
    sessions: BTreeSet<(TopicHash, u64)>,
    has_wait_begun: bool,
}

impl InheritedWills {
    /// Collects the wills of the recovered sessions. It leaves out the topics that several devices share,
    /// because a record there does not show which of them is alive.
    pub(crate) fn new(recovered: &SessionTable) -> Self {
        let mut sessions = BTreeSet::new();
        let mut devices = BTreeMap::<TopicHash, BTreeSet<DeviceKey>>::new();
        for session in recovered.iter() {
            let Some(topic) = session.will.as_deref().map(Will::topic) else { continue };
            sessions.insert((topic, session.session_number));
            devices.entry(topic).or_default().extend(session.device);
        }

        sessions.retain(|(topic, _)| devices[topic].len() <= 1);
        Self { sessions, has_wait_begun: false }
    }

    /// Forgets a session whose client has returned.
    pub(crate) fn remove(&mut self, session_number: u64) {
        self.sessions.retain(|(_, other)| *other != session_number);
    }

    /// When the first client connects after a restart, which shows that the network works, starts the
    /// countdown of all wills stored before it.
    pub(crate) fn on_connected(&mut self, now: Instant, sessions: &mut SessionTable) {
        if std::mem::replace(&mut self.has_wait_begun, true) {
            return;
        }
        let held = sessions.iter().filter(|session| session.will.as_deref().is_some_and(Will::is_held));
        for session_number in held.map(|session| session.session_number).collect::<Vec<_>>() {
            if let Some(will) = sessions.touch(session_number).and_then(|session| session.will.as_mut()) {
                will.begin_wait(now);
            }
        }
    }

    /// Discards the wills from before the restart that have this record's topic, because the record is newer.
    pub(crate) fn on_published(
        &mut self,
        record: &Record,
        sessions: &mut SessionTable,
        context: &mut ListenerContext<'_>,
    ) {
        if self.sessions.is_empty() {
            return;
        }
        let topic = TopicHash::new(record.fields().topic);
        for (_, session_number) in self.sessions.extract_if((topic, 0)..=(topic, u64::MAX), |_| true) {
            if let Some(session) = sessions.touch(session_number) {
                session.discard_held_will(context);
            }
        }
    }
}
