//! An MQTT ingress or egress at the node's own listener. It has no session: records travel as messages.
//!
//! The connector stays on the worker that owns its name, so its message ids, announcements and dead letters
//! keep their keys when it moves from a broker. Once the listener serves, it ends its session at the broker
//! and passes its outbox to the listener. Until then, switching back to the broker loses nothing. Subscribers
//! switch later than the node, so the outbox is held until one has subscribed, or for five minutes. The
//! listener always counts a result that finds no subscriber, and for five more minutes it also raises an
//! alarm.
//!
//! A shared outbox passes on its results at once, because its egresses would overtake them with newer ones.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ConnectionStatus, ConnectorProblem, ConnectorStatus};
use fogfun_core::backoff::ticks;
use fogfun_core::connector::expiry::{OutboxExpiry, SentAt};
use fogfun_core::connector::io::{ConnectorIndex, ConnectorInput, ConnectorNotice, IntakeState};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorStart, MemoryUse, MessageId, NOT_AN_EGRESS, OutgoingValue,
    SendError, SessionCleanupPlan, WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::Envelope;

use super::announcer::{DiscoveryAnnouncer, is_published, record_of};
use super::former_sessions::CurrentSessions;
use super::post::SessionMessage;
use super::records::{accept_again, accept_posted, take_posted};
use super::results::set_expiry;
use crate::client::session::RecoveredSession;
use crate::config::{Role, SessionConfig};
use crate::format::outbox_of;
use crate::listener::NAME;
use crate::listener::record::{ForwardReason, POSTED_TYPES, Record};
use crate::publish::OutboxRecord;

pub(super) fn open(config: Arc<SessionConfig>, connector_start: ConnectorStart<'_>) -> Box<dyn Connector> {
    let ConnectorStart { stored, first_waiting, identity, module, .. } = connector_start;
    let index_of = |name| ConnectorIndex(module.iter().take_while(|other| other.name() != name).count());

    let had_session = stored.iter().any(|(key, _)| matches!(Key::decode(key), Some(Key::Session { .. })));
    let recovered = RecoveredSession::from_entries(stored);
    let retire = || CurrentSessions::new(module, identity).retire(config.name.as_str(), &recovered);
    let retired = had_session.then(retire).unwrap_or_default();
    let of_other_kind = recovered.of_other_kind;
    let (outbox, stale) = recovered.into_outbox();

    let mut first_held = None;
    let mut awaits_listener = false;
    if !config.is_shared_outbox() {
        first_held = outbox.first().cloned().or_else(|| waiting_for_broker(&config, &first_waiting?));
        awaits_listener = retired.marked.is_some() || retired.to_delete.is_some() || first_held.is_some();
    }

    let age_max = if let Role::Egress(egress) = &config.role { egress.give_up_after } else { None };
    Box::new(ConnectorAtListener {
        own: index_of(&config.name),
        listener: index_of(&NAME),
        announcer: DiscoveryAnnouncer::new(&config, INCARNATION, module),
        held_bytes: outbox.iter().map(|it| size_of_val(it) + it.topic.len() + it.payload.len()).sum(),
        start: Some(Box::new((retired, outbox))),
        first_held: first_held.map(Box::new),
        awaits_listener,
        expiry: age_max.map(|age| OutboxExpiry::new(Instant::MIN, Some(ticks(age)))),
        held_until: None,
        moved_until: Instant::MIN,
        uncommitted: Vec::new(),
        stale,
        ended: None,
        has_left: false,
        is_closed: false,
        is_told_closed: false,
        received: 0,
        unpublished: 0,
        of_other_kind,
        config,
    })
}

/// Returns the record of a result in the backlog, if it has waited there for a broker. No other result
/// there has a time.
fn waiting_for_broker(config: &SessionConfig, waiting: &Envelope) -> Option<OutboxRecord> {
    let Role::Egress(egress) = &config.role else { return None };
    SentAt::read(waiting)?;
    outbox_of(egress, waiting.caller.as_ref(), &waiting.value, MessageId::NONE).ok()
}

struct ConnectorAtListener {
    config: Arc<SessionConfig>,
    own: ConnectorIndex,
    listener: ConnectorIndex,
    announcer: Option<Box<DiscoveryAnnouncer>>,
    /// What remains from before the move from a broker to the listener: the old session, and its unsent
    /// records. New values wait until a flush has passed those records on, so that they do not overtake them.
    start: Option<Box<(SessionCleanupPlan, Vec<OutboxRecord>)>>,
    /// The first result from before the move, until its topic has a subscriber.
    first_held: Option<Box<OutboxRecord>>,
    /// Whether this connector has moved here from a broker, and keeps its old session until the listener is
    /// running.
    awaits_listener: bool,
    held_bytes: usize,
    /// Gives each result its expiry. It is `None` without `giveUpAfter`.
    expiry: Option<OutboxExpiry>,
    /// When the unsent records of the former broker session are published, even if they still have no
    /// subscriber.
    held_until: Option<Instant>,
    /// Until this time, a subscriber may still be switching from the broker to the listener.
    moved_until: Instant,
    /// The number of results in each epoch that is not committed.
    uncommitted: Vec<(Epoch, u64)>,
    /// The key (session generation and entry number) of each stored entry of the former session's outbox.
    /// They are deleted when that outbox is published.
    stale: Vec<(u64, u64)>,
    /// What to store under the `Session` key once the broker has discarded the former session.
    ended: Option<Vec<u8>>,
    has_left: bool,
    /// Whether this ingress's worker has stopped accepting records.
    is_closed: bool,
    /// Whether the listener was last told that this ingress's worker accepts no records.
    is_told_closed: bool,
    /// How many records this ingress has received. The worker's count does not serve for `status`, because it
    /// counts a record once for each of the ingress's topics that match it.
    received: u64,
    /// How many values were not published, such as Home Assistant's birth messages and dropped results.
    /// `status` subtracts them from the worker's count of published values.
    unpublished: u64,
    of_other_kind: u64,
}

impl Connector for ConnectorAtListener {
    fn handle_input(&mut self, _: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Intake(intake) if !self.config.is_egress() => {
                self.is_closed = intake == IntakeState::Closed
            }
            ConnectorInput::Notice(ConnectorNotice::Intake { of, is_closed: false }) if of == self.own => {
                self.held_until = self.held_until.and(Some(Instant::MIN));
            }
            ConnectorInput::Notice(ConnectorNotice::ExchangeServes) => self.awaits_listener = false,
            ConnectorInput::Notice(ConnectorNotice::Clock(clock)) if let Some(expiry) = &mut self.expiry => {
                expiry.handle_clock(clock);
            }
            ConnectorInput::Committed { epoch } => self.uncommitted.retain(|(later, _)| *later > epoch),
            ConnectorInput::Left => self.has_left = true,
            _ => {}
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let announcer = if self.awaits_listener { None } else { self.announcer.as_ref() };
        self.held_until.or_else(|| announcer?.poll_timeout())
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        if self.awaits_listener {
            return;
        }

        if let Some(first) = &self.first_held
            && self.held_until.is_none()
        {
            let awaited = Record::awaiting(first, self.own).into_message(ForwardReason::Awaited);
            worker.posts().post(self.listener, awaited);
            self.held_until = Some(now + HELD_MAX);
        }
        if self.held_until.is_some_and(|until| now < until) {
            return;
        }

        if self.held_until.take().is_some() || !self.held().is_empty() {
            self.moved_until = now + HELD_MAX;
            self.held_bytes = 0;
            self.first_held = None;
        }

        if let Some(start) = self.start.take() {
            self.leave_broker(now, start.0, worker);
            start.1.iter().for_each(|record| self.post(record, now, worker));
        }
        if self.has_left
            && let Some(ended) = self.ended.take()
        {
            worker.peer().append(2, now, self.session_key(), ended);
        }

        if self.is_closed != self.is_told_closed {
            self.is_told_closed = self.is_closed;
            worker.posts().notify(ConnectorNotice::Intake { of: self.own, is_closed: self.is_closed });
        }

        if let Some(announcer) = &mut self.announcer {
            let outbox_bytes = if worker.posts().has_room() { 0 } else { usize::MAX };
            announcer
                .announce_again(now, INCARNATION, outbox_bytes, worker.keys())
                .iter()
                .for_each(|record| self.post(record, now, worker));
        }
    }

    fn handle_outgoing(
        &mut self,
        now: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let Role::Egress(egress) = &self.config.role else {
            return Err(SendError::Unfit(NOT_AN_EGRESS.to_owned()));
        };
        if !value.has_room {
            return Err(SendError::NoRoom { time_ms: None });
        }
        let mut record = record_of(egress, &value)?;
        set_expiry(&mut record, now, self.expiry.as_ref(), value.envelope);
        if record.topic.starts_with('$') {
            return Err(SendError::Unfit(
                "the listener does not accept topics that begin with `$`".to_owned(),
            ));
        }
        if let Some(announcer) = &mut self.announcer {
            let before =
                announcer.records_before(now, INCARNATION, value.envelope, &record.topic, worker.keys());
            before.iter().for_each(|record| self.post(record, now, worker));
        }
        if !is_published(value.envelope, &record) {
            self.unpublished += 1;
            return Ok(());
        }
        self.post(&record, now, worker);
        match (worker.posts().uncommitted(), self.uncommitted.last_mut()) {
            (Some(epoch), Some((last, count))) if epoch == *last => *count += 1,
            (epoch, _) => self.uncommitted.extend(epoch.map(|epoch| (epoch, 1))),
        }
        Ok(())
    }

    /// Handles a message from the listener: for an ingress a client's record, and for an egress Home
    /// Assistant's birth message.
    fn handle_posted(&mut self, now: Instant, posted: &Envelope, worker: &mut dyn WorkerApi) {
        // The message may instead be left over from when this connector shared a session at a broker.
        let post = SessionMessage::from_envelope(posted);
        if let Some(SessionMessage::Result(record)) = &post {
            return self.post(record, now, worker);
        }
        if self.config.is_egress() && !matches!(post, Some(SessionMessage::Refused { .. })) {
            self.unpublished += 1;
            if let Some(announcer) = &mut self.announcer {
                announcer.round.begin(now, worker.keys());
            }
            return;
        }

        self.received += u64::from(!self.config.is_egress());
        if !POSTED_TYPES.contains(&posted.value.typename.as_str()) {
            return take_posted(&self.config, posted, post, worker);
        }
        accept_posted(&self.config, posted, worker);
    }

    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
        accept_again(&self.config, undecoded, worker);
    }

    fn cut(&mut self, _: Epoch, frame: &mut FrameBuilder) {
        for (incarnation, number) in self.stale.extract_if(.., |_| self.start.is_none()) {
            frame.delete(&Key::Outbox { id: self.config.name.as_str(), incarnation, number });
        }
    }

    fn condition(&self) -> ConnectorCondition {
        ConnectorCondition {
            bytes: MemoryUse { all: self.held_bytes, held: 0, outbox: self.held_bytes },
            is_dirty: !self.stale.is_empty() && self.start.is_none(),
            is_away: self.awaits_listener || self.held_until.is_some(),
            is_closed: self.start.is_some(),
            delays_stop: false,
        }
    }

    fn unsent(&self) -> u64 {
        self.held().len() as u64
    }

    fn drop_unsent(&mut self, _: Instant) -> u64 {
        let Some(start) = &mut self.start else { return 0 };
        if self.awaits_listener {
            return 0;
        }
        // Stop waiting for a subscriber, so that the next flush goes on to delete the stored outbox entries.
        self.held_until = Some(Instant::MIN);
        let count = std::mem::take(&mut start.1).len() as u64;
        self.unpublished += count;
        count
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        if self.config.is_shared_outbox() {
            return None;
        }
        let mut problems = Vec::from_iter(ConnectorProblem::from_other_kind(self.of_other_kind, 0));
        if let Some(first) = &self.first_held
            && !self.awaits_listener
        {
            let text = format!("its results wait for a subscriber of `{}`", first.topic.escape_debug());
            problems.push(ConnectorProblem { kind: AlarmKind::ResultsHeld.into(), text, since_ms: 0 });
        }
        let outbox_in_flight: u64 = self.uncommitted.iter().map(|(_, count)| count).sum();
        Some(ConnectorStatus {
            connection: ConnectionStatus::Connected,
            away_since_ms: None,
            received: self.received,
            published: general.published.saturating_sub(self.unpublished + outbox_in_flight),
            outbox_in_flight,
            problems,
            ..general
        })
    }
}

impl ConnectorAtListener {
    /// Discards the connector's former session at a broker, now that the connector has moved to the listener.
    fn leave_broker(&mut self, now: Instant, retired: SessionCleanupPlan, worker: &mut dyn WorkerApi) {
        if let Some(marked) = retired.marked {
            worker.peer().append(1, now, self.session_key(), marked);
            self.moved_until = now + HELD_MAX;
            // Publish all Home Assistant announcements again, because the retained ones stayed behind at the
            // broker.
            if let Some(announcer) = &mut self.announcer {
                announcer.round.begin(now, worker.keys());
            }
        }
        if let Some((formers, ended)) = retired.to_delete {
            self.ended = Some(ended);
            worker.peer().leave(formers);
        }
    }

    fn held(&self) -> &[OutboxRecord] {
        self.start.as_ref().map_or(&[], |start| &start.1)
    }

    fn post(&self, record: &OutboxRecord, now: Instant, worker: &mut dyn WorkerApi) {
        let purpose = if now < self.moved_until { ForwardReason::Moved } else { ForwardReason::Published };
        let unix_ms = self.expiry.as_ref().and_then(|expiry| expiry.sent_at(now).unix_ms);
        let left_ms = record.expires_at_ms.map(|at_ms| at_ms.get().saturating_sub(now.as_millis()));
        let expires_at_unix_ms = unix_ms.zip(left_ms).map(|(unix_ms, left_ms)| unix_ms + left_ms);
        let record = Record::from_egress(record, self.config.name.as_str(), expires_at_unix_ms);
        worker.posts().post(self.listener, record.into_message(purpose));
    }

    fn session_key(&self) -> Vec<u8> {
        Key::Session { id: self.config.name.as_str() }.to_vec()
    }
}

/// How long subscribers may take to follow the node from a broker to the listener.
const HELD_MAX: Duration = Duration::from_secs(300);
/// Stands in for the broker session's generation in the hashes of Home Assistant announcements. No broker
/// session has the number 0, so each topic is announced again after a move between a broker and the listener.
const INCARNATION: u64 = 0;
