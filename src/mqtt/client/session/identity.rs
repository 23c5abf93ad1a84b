//! Tracks which broker session the client has: its sequence number (*incarnation*), broker and client id.
//!
//! Invariant: the log entry that records a new broker session is emitted before anything else of that
//! session. The handshake progress of an old one is deleted only after the deletion of its stored records is
//! committed.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::wording::count;
use fogfun_core::admin::{AlarmKind, ConnectorProblem};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::{Direction, Key};
use fogfun_core::state::value::encode;

use crate::client::location::SessionLocation;
use crate::client::stored_values::{RecoveredSession, SessionValue};
use crate::client::subscriptions::Subscriptions;
use crate::client::wire::OutputBuffer;
use crate::config::SessionConfig;

#[derive(Debug)]
pub(super) struct SessionIdentity {
    /// The value to store next under the `Session` key. Its subscriptions, entries and `reuses_ids` are
    /// updated only at a write.
    value: SessionValue,
    /// The broker and client id that module.yaml now specifies for the session.
    location: SessionLocation,
    /// The number of the log entry that records the current broker session, or 0 if that was read from
    /// storage.
    entry: u64,
    /// When to write the changed `value` to the log.
    due: Option<Instant>,
    /// Whether this process has already asked to discard the sessions at former brokers or client ids.
    is_leaving: bool,
    /// Whether the broker had no session, and created an empty one for the connection that only checked
    /// whether the client id is in use.
    was_absent: bool,
    /// The numbers of earlier broker sessions, each with the epoch whose commit deletes its stored records.
    stale: Vec<(u64, Option<Epoch>)>,
}

/// Why the client starts over with a new broker session.
#[derive(Clone, Copy, Debug)]
pub(super) enum NewSessionCause {
    /// The broker has lost the session.
    Forgotten,
    /// module.yaml changed the session's broker or client id, or omitted the session for a while, or the
    /// operator dropped its unsent records.
    Reconfigured,
    /// The node's stored state is older than what the broker has seen, for example after a restore.
    Outdated,
}

impl SessionIdentity {
    /// Restores the session's identity at a start. `is_clean` means that the node has lost state that the
    /// broker has seen.
    pub(super) fn recover(config: &SessionConfig, recovered: &RecoveredSession, is_clean: bool) -> Self {
        // A new session with the number of an earlier one would also get the keys of its records.
        let incarnation = recovered.highest_incarnation();
        let is_clean = is_clean || incarnation != recovered.incarnation();

        let mut value = SessionValue { incarnation, ..recovered.session.clone() };
        let location = SessionLocation::new(config);
        value.is_left |= value.left.iter().any(|left| left.is_same(&location));
        value.is_outdated |= is_clean || value.is_left;
        let older = recovered.progress.keys().filter(|(old, _)| *old != value.incarnation);
        let mut stale: Vec<_> = older.map(|(old, _)| (*old, None)).collect();
        stale.dedup();
        // Store at once that state was lost, so the next start knows it even if this process never reaches
        // the broker.
        let due = is_clean.then_some(Instant::MIN);
        Self { value, location, entry: 0, due, is_leaving: false, was_absent: false, stale }
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.value.incarnation
    }

    /// The number of the log entry that records the current broker session. The entry must be durable before
    /// the session is used.
    pub(super) fn entry(&self) -> u64 {
        self.entry
    }

    /// Whether the node's stored state is older than what the broker has seen. The next connection then drops
    /// the old handshakes and starts over.
    pub(super) fn is_outdated(&self) -> bool {
        self.value.is_outdated
    }

    /// Whether the first connection must discard the broker's session. An egress that has lost its stored
    /// state must do so: the broker may still hold its old packet ids, and would drop new records as repeats.
    pub(super) fn needs_clean_start(&self, is_egress: bool) -> bool {
        self.value.is_left || is_egress && self.may_have_lost_ids()
    }

    /// Whether the broker may hold packet ids of outgoing records that the store does not know.
    pub(super) fn may_have_lost_ids(&self) -> bool {
        self.value.is_outdated || self.value.incarnation == 0
    }

    /// Makes the next connection discard the broker's session, even after a restart.
    pub(super) fn abandon(&mut self, now: Instant) {
        self.value.is_left = true;
        self.value.is_outdated = true;
        self.on_changed(now);
    }

    /// Notes that the broker had no session, and created one for the connection that only checks whether the
    /// client id is in use. The next CONNACK will say "session present", although the old session is lost.
    pub(super) fn on_created_by_listening(&mut self) {
        self.value.is_outdated = true;
        self.was_absent = true;
    }

    /// Records the session's broker and client id. Returns the cause if the client must drop its handshakes
    /// and start over with a new broker session.
    pub(super) fn on_connack(
        &mut self,
        now: Instant,
        session_present: bool,
        is_egress: bool,
    ) -> Option<NewSessionCause> {
        let SessionValue { incarnation, is_outdated, is_left, .. } = self.value;
        let is_moved = self.value.location.as_ref().is_some_and(|known| !known.is_same(&self.location));
        self.note_location(now, session_present);
        let cause = if is_left || is_moved && !session_present {
            NewSessionCause::Reconfigured
        } else if self.was_absent || !(session_present || is_outdated && is_egress) {
            NewSessionCause::Forgotten
        } else {
            NewSessionCause::Outdated
        };
        (!session_present || incarnation == 0 || is_outdated).then_some(cause)
    }

    /// Records the session's current broker and client id. If they have changed, schedules the old session to
    /// be discarded, unless the old and the new address appear to belong to the same broker.
    fn note_location(&mut self, now: Instant, session_present: bool) {
        let location = &self.location;
        let SessionValue { location: known, left, .. } = &mut self.value;
        let is_back = left.iter().any(|left| left.is_same(location));
        if known.as_ref() == Some(location) && !is_back {
            return;
        }
        let before = known.replace(location.clone());
        let is_here = |before: &SessionLocation| {
            before.is_same(location) || session_present && before.client_id == location.client_id
        };
        left.extend(before.filter(|before| !is_here(before)));
        left.retain(|left| !left.is_same(location));
        self.due = Some(now);
    }

    pub(super) fn note_declared(&mut self, now: Instant, is_declared: bool) {
        if std::mem::replace(&mut self.value.is_declared, is_declared) != is_declared {
            self.on_changed(now);
        }
    }

    /// Schedules a write if module.yaml has changed the ingress's entries. The log must have them before the
    /// first record that they get.
    pub(super) fn note_entries(&mut self, now: Instant, subscriptions: &Subscriptions) {
        if subscriptions.entries() != self.value.entries {
            self.on_changed(now);
        }
    }

    /// The problem that `status` shows after this site was restored and resends results, until the operator
    /// accepts it.
    pub(super) fn problem(&self) -> Option<ConnectorProblem> {
        let results = count(self.value.repeated?, "result");
        let text = format!("the site {} was restored, and sends {results} again", self.location.client_id);
        Some(ConnectorProblem { kind: AlarmKind::Restored.into(), text, since_ms: 0 })
    }

    pub(super) fn on_loss_accepted(&mut self, now: Instant) {
        if self.value.repeated.take().is_some() {
            self.on_changed(now);
        }
    }

    /// Increments the number of the broker session (the incarnation), and asks for it to be written to the
    /// log.
    pub(super) fn renew(
        &mut self,
        now: Instant,
        id: &str,
        subscriptions: &Subscriptions,
        reuses_ids: bool,
        wire: &mut OutputBuffer,
    ) {
        if self.value.incarnation > 0 {
            self.stale.push((self.value.incarnation, None));
        }
        self.value.incarnation += 1;
        self.value.is_outdated = false;
        self.value.is_left = false;
        self.was_absent = false;
        self.entry = self.emit(now, id, subscriptions, reuses_ids, wire);
    }

    /// Returns the former brokers and client ids whose sessions must be discarded. Does so only once per
    /// process.
    pub(super) fn poll_leave(&mut self) -> Option<Vec<SessionLocation>> {
        let is_due = !self.value.left.is_empty() && !std::mem::replace(&mut self.is_leaving, true);
        is_due.then(|| self.value.left.clone())
    }

    pub(super) fn on_left(&mut self, now: Instant) {
        self.value.left.clear();
        self.on_changed(now);
    }

    /// Schedules the changed `Session` value to be written to the log.
    pub(super) fn on_changed(&mut self, now: Instant) {
        self.due = Some(now);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn is_due(&self, now: Instant, reuses_ids: bool) -> bool {
        self.value.reuses_ids != reuses_ids || self.due.is_some_and(|due| due <= now)
    }

    /// Asks for the `Session` value to be written to the log, with the confirmed subscriptions and whether
    /// the broker reuses packet ids. Returns the number of that log entry.
    pub(super) fn emit(
        &mut self,
        now: Instant,
        id: &str,
        subscriptions: &Subscriptions,
        reuses_ids: bool,
        wire: &mut OutputBuffer,
    ) -> u64 {
        subscriptions.store(&mut self.value);
        self.value.reuses_ids = reuses_ids;
        self.due = None;
        let mut bytes = Vec::new();
        encode(&self.value, &mut bytes);
        wire.record(now, &Key::Session { id }, bytes)
    }

    pub(super) fn cut(&mut self, epoch: Epoch) {
        self.stale.iter_mut().for_each(|(_, cut)| *cut = cut.or(Some(epoch)));
    }

    pub(super) fn on_committed(&mut self, now: Instant, id: &str, epoch: Epoch, wire: &mut OutputBuffer) {
        for (incarnation, _) in self.stale.extract_if(.., |(_, cut)| cut.is_some_and(|cut| cut <= epoch)) {
            for direction in [Direction::In, Direction::Out] {
                wire.record(now + STALE_SYNC, &Key::Progress { id, incarnation, direction }, Vec::new());
            }
        }
    }
}

/// The sync deadline for deleting the handshake progress of a lost session, which is not urgent.
const STALE_SYNC: Duration = Duration::from_secs(60);
