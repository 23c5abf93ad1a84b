//! Decides about the [wills](crate::listener::records::will) that an earlier start has stored.

use std::collections::BTreeSet;

use embassy_time::Instant;

use super::table::Sessions;
use crate::listener::context::ListenerContext;
use crate::listener::records::record::Record;
use crate::listener::records::topic_hash::TopicHash;
use crate::listener::records::will::Will;

/// The sessions whose inherited wills are still to be decided.
#[derive(Default)]
pub(crate) struct InheritedWills {
    /// The topic of each will, and the session number of its session.
    sessions: BTreeSet<(TopicHash, u64)>,
    has_wait_begun: bool,
}

impl InheritedWills {
    pub(crate) fn insert(&mut self, will: &Will, session_number: u64) {
        self.sessions.insert((will.topic(), session_number));
    }

    /// Forgets a session whose client has returned.
    pub(crate) fn remove(&mut self, session_number: u64) {
        self.sessions.retain(|(_, other)| *other != session_number);
    }

    /// Begins the wait of all wills, if this is the first client since the start.
    pub(crate) fn on_connected(&mut self, now: Instant, sessions: &mut Sessions) {
        if std::mem::replace(&mut self.has_wait_begun, true) {
            return;
        }
        for &(_, session_number) in &self.sessions {
            if let Some(will) = sessions.touch(session_number).and_then(|session| session.will.as_mut()) {
                will.begin_wait(now);
            }
        }
    }

    /// Discards the wills that this record makes outdated.
    pub(crate) fn on_published(
        &mut self,
        record: &Record,
        sessions: &mut Sessions,
        context: &mut ListenerContext<'_>,
    ) {
        if self.sessions.is_empty() {
            return;
        }
        let topic = TopicHash::of(record.parts().topic);
        for (_, session_number) in self.sessions.extract_if((topic, 0)..=(topic, u64::MAX), |_| true) {
            if let Some(session) = sessions.touch(session_number) {
                session.discard_held_will(context);
            }
        }
    }
}
