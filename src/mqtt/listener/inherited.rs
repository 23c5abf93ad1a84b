//! Decides about the [wills](super::will) that an earlier start has stored.

use std::collections::BTreeSet;

use embassy_time::Instant;

use super::clients::Clients;
use super::record::Record;
use super::topics::TopicHash;
use super::turn::Turn;
use super::will::Will;

/// The sessions whose inherited wills are still to be decided.
#[derive(Default)]
pub(super) struct InheritedWills {
    /// The topic of each will, and the incarnation of its session.
    sessions: BTreeSet<(TopicHash, u64)>,
    has_wait_begun: bool,
}

impl InheritedWills {
    pub(super) fn insert(&mut self, will: &Will, incarnation: u64) {
        self.sessions.insert((will.topic(), incarnation));
    }

    /// Forgets a session whose client has returned.
    pub(super) fn remove(&mut self, incarnation: u64) {
        self.sessions.retain(|(_, other)| *other != incarnation);
    }

    /// Begins the wait of all wills, if this is the first client since the start.
    pub(super) fn on_connected(&mut self, now: Instant, clients: &mut Clients) {
        if std::mem::replace(&mut self.has_wait_begun, true) {
            return;
        }
        for &(_, incarnation) in &self.sessions {
            if let Some(will) = clients.touch(incarnation).and_then(|client| client.will.as_mut()) {
                will.begin_wait(now);
            }
        }
    }

    /// Discards the wills that this record makes outdated.
    pub(super) fn on_published(&mut self, record: &Record, clients: &mut Clients, turn: &mut Turn<'_>) {
        if self.sessions.is_empty() {
            return;
        }
        let topic = TopicHash::of(record.parts().topic);
        for (_, incarnation) in self.sessions.extract_if((topic, 0)..=(topic, u64::MAX), |_| true) {
            if let Some(client) = clients.touch(incarnation) {
                client.discard_held_will(turn);
            }
        }
    }
}
