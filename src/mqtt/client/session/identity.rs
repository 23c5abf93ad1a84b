//! Which session the broker has: its incarnation and location, as the `Session` key stores them.
//!
//! Invariant: a new incarnation's session entry is emitted before anything else of that incarnation, and the
//! progress of an old one is deleted only after the frame that deletes its entries is committed.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::wording::count;
use fogfun_core::admin::{AlarmKind, ConnectorProblem};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::{Direction, Key};
use fogfun_core::state::value::encode;

use crate::client::location::Location;
use crate::client::stored_values::{ConfirmedSubscription, RecoveredSession, SessionValue};
use crate::client::wire::Wire;
use crate::config::SessionConfig;

#[derive(Debug)]
pub(super) struct Identity {
    /// What the next session entry stores. `held` and `reuses_ids` are as last written.
    value: SessionValue,
    /// Where the module says that the session is.
    location: Location,
    /// The session entry that records the incarnation, or 0 if the incarnation was recovered.
    entry: u64,
    /// When to write the changed value as a session entry.
    due: Option<Instant>,
    /// Whether this process has already asked to end the session at its former locations.
    is_leaving: bool,
    /// Whether the broker had no session when a listening connection began, and created an empty one for it.
    was_absent: bool,
    /// Older incarnations, each with the epoch whose frame deletes its entries.
    stale: Vec<(u64, Option<Epoch>)>,
}

/// Why a new incarnation begins.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    /// The broker has lost the session.
    Forgotten,
    /// module.yaml has moved the session or did not name it for a while, or its records were dropped.
    Reconfigured,
    /// The store is behind the broker, for example after a restore.
    Outdated,
}

impl Identity {
    /// `is_clean` means that the store has lost state that the broker has seen.
    pub(super) fn recover(config: &SessionConfig, recovered: &RecoveredSession, is_clean: bool) -> Self {
        let mut value = recovered.session.clone();
        let location = Location::of(config);
        value.is_left |= value.left.iter().any(|left| left.is_same(&location));
        value.is_outdated |= is_clean || value.is_left;
        let older = recovered.progress.keys().filter(|(old, _)| *old != value.incarnation);
        let mut stale: Vec<_> = older.map(|(old, _)| (*old, None)).collect();
        stale.dedup();
        // Record the loss for the next start, in case this process never reaches the broker.
        let due = is_clean.then_some(Instant::MIN);
        Self { value, location, entry: 0, due, is_leaving: false, was_absent: false, stale }
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.value.incarnation
    }

    /// The session entry that must be durable before the session uses its incarnation.
    pub(super) fn entry(&self) -> u64 {
        self.entry
    }

    /// Whether the store is behind the broker, so that the next connection begins a new incarnation.
    pub(super) fn is_outdated(&self) -> bool {
        self.value.is_outdated
    }

    /// Whether the first connection must discard the broker's session. A broker that still holds the packet
    /// ids of an egress's lost store would drop new records as repeats.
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

    /// A listening connection has created the broker's session, so the next CONNACK reports it as present.
    pub(super) fn on_created_by_listening(&mut self) {
        self.value.is_outdated = true;
        self.was_absent = true;
    }

    /// Records the session's location. Returns the cause if this CONNACK must begin a new incarnation.
    pub(super) fn on_connack(
        &mut self,
        now: Instant,
        session_present: bool,
        is_egress: bool,
    ) -> Option<Cause> {
        let SessionValue { incarnation, is_outdated, is_left, .. } = self.value;
        let is_moved = self.value.location.as_ref().is_some_and(|known| !known.is_same(&self.location));
        self.note_location(now, session_present);
        let cause = if is_left || is_moved && !session_present {
            Cause::Reconfigured
        } else if self.was_absent || !(session_present || is_outdated && is_egress) {
            Cause::Forgotten
        } else {
            Cause::Outdated
        };
        (!session_present || incarnation == 0 || is_outdated).then_some(cause)
    }

    /// Records the session's current location, and schedules the session at the previous one to be ended. It
    /// is kept if both locations appear to be addresses of one broker.
    fn note_location(&mut self, now: Instant, session_present: bool) {
        let location = &self.location;
        let SessionValue { location: known, left, .. } = &mut self.value;
        let is_back = left.iter().any(|left| left.is_same(location));
        if known.as_ref() == Some(location) && !is_back {
            return;
        }
        let before = known.replace(location.clone());
        let is_here = |before: &Location| {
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

    /// What `status` says of a restore, until the operator accepts it.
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

    /// Begins the next incarnation, and emits its session entry.
    pub(super) fn renew(
        &mut self,
        now: Instant,
        id: &str,
        held: &[ConfirmedSubscription],
        reuses_ids: bool,
        wire: &mut Wire,
    ) {
        if self.value.incarnation > 0 {
            self.stale.push((self.value.incarnation, None));
        }
        self.value.incarnation += 1;
        self.value.is_outdated = false;
        self.value.is_left = false;
        self.was_absent = false;
        self.entry = self.emit(now, id, held, reuses_ids, wire);
    }

    /// Returns the former locations at which to end the session, once per process.
    pub(super) fn poll_leave(&mut self) -> Option<Vec<Location>> {
        let is_due = !self.value.left.is_empty() && !std::mem::replace(&mut self.is_leaving, true);
        is_due.then(|| self.value.left.clone())
    }

    pub(super) fn on_left(&mut self, now: Instant) {
        self.value.left.clear();
        self.on_changed(now);
    }

    /// Schedules a session entry.
    pub(super) fn on_changed(&mut self, now: Instant) {
        self.due = Some(now);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn is_due(&self, now: Instant, reuses_ids: bool) -> bool {
        self.value.reuses_ids != reuses_ids || self.due.is_some_and(|due| due <= now)
    }

    /// Emits a session entry with the broker's subscriptions and use of packet ids. Returns its number.
    pub(super) fn emit(
        &mut self,
        now: Instant,
        id: &str,
        held: &[ConfirmedSubscription],
        reuses_ids: bool,
        wire: &mut Wire,
    ) -> u64 {
        self.value.held = held.to_vec();
        self.value.reuses_ids = reuses_ids;
        self.due = None;
        let mut bytes = Vec::new();
        encode(&self.value, &mut bytes);
        wire.record(now, &Key::Session { id }, bytes)
    }

    pub(super) fn cut(&mut self, epoch: Epoch) {
        self.stale.iter_mut().for_each(|(_, cut)| *cut = cut.or(Some(epoch)));
    }

    pub(super) fn on_committed(&mut self, now: Instant, id: &str, epoch: Epoch, wire: &mut Wire) {
        for (incarnation, _) in self.stale.extract_if(.., |(_, cut)| cut.is_some_and(|cut| cut <= epoch)) {
            for direction in [Direction::In, Direction::Out] {
                wire.record(now + STALE_SYNC, &Key::Progress { id, incarnation, direction }, Vec::new());
            }
        }
    }
}

/// The sync deadline for deleting the progress of a lost session, which is not urgent.
const STALE_SYNC: Duration = Duration::from_secs(60);
