//! An ingress or egress whose records pass through the session of another connector.
//!
//! The connector stays on the worker that owns its name, so its backlog, message ids and dead letters keep
//! their keys. An egress passes results to the session's owner only while the session can publish. Until then
//! they wait in the egress's backlog.
//!
//! | the member's former session has left behind | the member |
//! |---|---|
//! | results that may have reached the broker | runs that session until they are acknowledged |
//! | results, and was never connected | posts them to the owner, in the epoch that deletes them |
//! | subscriptions of an ingress | ends that session, as if the module no longer named it |

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{ConnectionStatus, ConnectorProblem, ConnectorStatus};
use fogfun_core::connector::io::{ConnectorIndex, ConnectorInput, DriverMessage, SocketRequest};
use fogfun_core::connector::shared_session::{OutboxLoad, RecordTotals, SessionUpdate, SessionView};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorStart, MemoryUse, OutgoingValue, SendError, SessionCleanupPlan,
    WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::TypeName;
use smol_str::SmolStr;

use super::sessions_of;
use crate::client::session::RecoveredSession;
use crate::config::SessionConfig;
use crate::connector::former_sessions::CurrentSessions;
use crate::connector::post::{SessionMessage, bytes_of};
use crate::connector::results::{ResultPreparer, published_topic_of, room, topic_of};
use crate::connector::{MqttConnector, records};
use crate::publish::OutboxRecord;

pub(in crate::connector) struct Member {
    config: Arc<SessionConfig>,
    own: ConnectorIndex,
    owner: ConnectorIndex,
    results: ResultPreparer,
    phase: SharingPhase,
    view: SessionView,
    /// The number and size of the results that this egress has passed to the session's owner since the node
    /// started.
    posted: RecordTotals,
    received_by_qos: [u64; 3],
    /// The keys (session generation and entry number) of former outbox entries that the next commit deletes.
    stale: Vec<(u64, u64)>,
    /// What to store under the `Session` key once the broker has discarded the former session.
    ended: Option<Vec<u8>>,
    has_left: bool,
    /// Whether the broker is reachable, as last reported to the I/O layer.
    told_reached: Option<bool>,
    of_other_kind: u64,
    /// The time of the last call of `flush`.
    now: Instant,
}

enum SharingPhase {
    /// The egress still sends its last results through the separate session that it had before. With
    /// `oneSession`, the shared session does not connect until that is done.
    Finishing {
        former: Box<MqttConnector>,
        is_told: bool,
    },
    /// The connector is about to join the shared session. The next flush passes its stored unsent results to
    /// the session's owner, and discards its former session.
    Joining {
        outbox: Vec<OutboxRecord>,
        stale: Vec<(u64, u64)>,
        retired: Box<SessionCleanupPlan>,
    },
    Joined,
    /// The connector's stored data is damaged. All it does is tell the session's owner not to wait for it.
    Damaged {
        is_told: bool,
    },
}

impl Member {
    pub(in crate::connector) fn open(
        config: Arc<SessionConfig>,
        now: Instant,
        mut start: ConnectorStart<'_>,
    ) -> Self {
        let recovered = RecoveredSession::from_entries(std::mem::take(&mut start.stored));
        let of_other_kind = recovered.of_other_kind;
        let results = ResultPreparer::new(now, &config, 0, start.module);
        let phase = SharingPhase::new(&config, now, recovered, &start);
        Self { results, phase, of_other_kind, now, ..Self::damaged(config, &start) }
    }

    pub(in crate::connector) fn damaged(config: Arc<SessionConfig>, start: &ConnectorStart<'_>) -> Self {
        let index_of = |name: Option<&TypeName>| {
            let found = sessions_of(start.module).find(|(_, other)| Some(&other.name) == name);
            let Some((index, _)) = found else {
                unreachable!("the module lacks this connector, or the owner of its shared session")
            };
            index
        };
        Self {
            own: index_of(Some(&config.name)),
            owner: index_of(config.owner()),
            config,
            results: ResultPreparer::default(),
            phase: SharingPhase::Damaged { is_told: false },
            view: SessionView::default(),
            posted: RecordTotals::default(),
            received_by_qos: [0; 3],
            stale: Vec::new(),
            ended: None,
            has_left: false,
            told_reached: None,
            of_other_kind: 0,
            now: Instant::MIN,
        }
    }

    /// Takes the next step from the connector's former separate session to the shared one, and tells the
    /// shared session's owner whether it may connect.
    fn join(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        let update = |is_finished| SessionUpdate::FormerSession { of: self.own, is_finished };
        match &mut self.phase {
            SharingPhase::Finishing { former, is_told } => {
                if !std::mem::replace(is_told, true) {
                    worker.shared().tell(self.owner, update(false));
                }
                if former.unsent() == 0 {
                    former.handle_input(now, ConnectorInput::Stop { deadline: now + STOP_MAX });
                }
                former.flush(now, worker);
                if former.is_stopped && former.unsent() == 0 {
                    worker.shared().tell(self.owner, update(true));
                    self.phase = SharingPhase::Joined;
                }
            }
            SharingPhase::Joining { outbox, stale, retired } => {
                worker.shared().tell(self.owner, update(true));
                let outbox = std::mem::take(outbox);
                let SessionCleanupPlan { marked, to_delete, .. } = std::mem::take(&mut **retired);
                self.stale = std::mem::take(stale);
                self.phase = SharingPhase::Joined;
                outbox.into_iter().for_each(|record| self.post(record, worker));
                self.leave(now, marked, to_delete, worker);
            }
            SharingPhase::Damaged { is_told } => {
                if !std::mem::replace(is_told, true) {
                    worker.shared().tell(self.owner, update(true));
                }
            }
            SharingPhase::Joined => {}
        }
    }

    fn leave(
        &mut self,
        now: Instant,
        marked: Option<Vec<u8>>,
        to_delete: Option<(DriverMessage, Vec<u8>)>,
        worker: &mut dyn WorkerApi,
    ) {
        if let Some(marked) = marked {
            worker.peer().append(1, now, self.session_key(), marked);
        }
        if let Some((formers, ended)) = to_delete {
            self.ended = Some(ended);
            worker.peer().leave(formers);
        }
    }

    /// Passes a result to the owner of the shared session. An ingress does this only with egresses' results
    /// that are left over from when it was the owner itself.
    fn post(&mut self, mut record: OutboxRecord, worker: &mut dyn WorkerApi) {
        if self.config.is_egress() {
            record = record.with_egress(self.config.name.as_str());
            self.posted.add(bytes_of(&record));
        }
        worker.shared().post_at_once(self.owner, SessionMessage::Result(record).into_value());
    }

    /// This egress's results that are on their way to the shared session, or wait in its outbox.
    fn outstanding(&self) -> RecordTotals {
        let SessionView { taken, unsent, .. } = self.view;
        RecordTotals {
            records: self.posted.records - taken.records + unsent.records,
            bytes: self.posted.bytes - taken.bytes + unsent.bytes,
        }
    }

    fn outbox_bytes(&self) -> usize {
        usize::try_from(self.outstanding().bytes).unwrap_or(usize::MAX)
    }

    /// The egress's own session, as long as it has one.
    fn former(&self) -> Option<&MqttConnector> {
        match &self.phase {
            SharingPhase::Finishing { former, .. } => Some(former),
            _ => None,
        }
    }

    fn former_mut(&mut self) -> Option<&mut MqttConnector> {
        match &mut self.phase {
            SharingPhase::Finishing { former, .. } => Some(former),
            _ => None,
        }
    }

    fn session_key(&self) -> Vec<u8> {
        Key::Session { id: self.config.name.as_str() }.to_vec()
    }
}

impl SharingPhase {
    fn new(
        config: &SessionConfig,
        now: Instant,
        recovered: RecoveredSession,
        start: &ConnectorStart<'_>,
    ) -> Self {
        let mut retired = SessionCleanupPlan::default();
        if config.is_egress() && recovered.may_have_sent() {
            let client_id = recovered.client_id().unwrap_or(&config.client_id).to_owned();
            let mut own = SessionConfig { client_id, shared: None, ..config.clone() };
            own.client_id = own.client_id_of(start.identity);
            let mut former = MqttConnector::new(own, now, recovered, start);
            former.results = ResultPreparer::default();
            return Self::Finishing { former: Box::new(former), is_told: false };
        }
        if !config.is_egress() && recovered.incarnation() > 0 {
            retired =
                CurrentSessions::new(start.module, start.identity).retire(config.name.as_str(), &recovered);
        }
        let (outbox, stale) = recovered.into_outbox();
        Self::Joining { outbox, stale, retired: Box::new(retired) }
    }
}

impl Connector for Member {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        if let ConnectorInput::Notice(notice) = input {
            self.results.on_notice(notice);
        } else if let Some(former) = self.former_mut() {
            former.handle_input(now, input);
        } else if matches!(input, ConnectorInput::Left) {
            self.has_left = true;
        }
    }

    fn handle_session_update(&mut self, _: Instant, update: SessionUpdate, _: &mut dyn WorkerApi) {
        let SessionUpdate::Session(view) = update else { return };
        self.view = view;
        // The session owner's counts include results that were sent to it before the node restarted. Raise
        // this egress's counts to match, so that the difference is never negative.
        self.posted.records = self.posted.records.max(view.taken.records);
        self.posted.bytes = self.posted.bytes.max(view.taken.bytes);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let former = self.former().and_then(Connector::poll_timeout);
        let may_announce = self.view.is_reached && matches!(self.phase, SharingPhase::Joined);
        let announces_at = if may_announce { self.results.announces_at() } else { None };
        [former, announces_at, self.results.held_until(self.now)].into_iter().flatten().min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Some(former) = self.former_mut() {
            former.handle_timeout(now);
        }
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.now = now;
        self.join(now, worker);
        if !matches!(self.phase, SharingPhase::Joined) {
            return;
        }
        if self.has_left
            && let Some(ended) = self.ended.take()
        {
            worker.peer().append(2, now, self.session_key(), ended);
        }
        let is_reached = self.view.is_reached;
        if self.told_reached.replace(is_reached) != Some(is_reached) {
            worker.peer().request(SocketRequest::Reached { is_reached });
        }
        if is_reached {
            let page = self.results.announce_again(now, self.view.incarnation, self.outbox_bytes(), worker);
            page.into_iter().for_each(|record| self.post(record, worker));
        }
    }

    fn stamp(&self, now: Instant, envelope: &mut Envelope) {
        self.results.stamp(now, envelope);
    }

    fn check_expired(&mut self, now: Instant, waiting: &Envelope) -> bool {
        self.results.check_expired(now, waiting)
    }

    fn deadline_of(&self, waiting: &Envelope) -> Option<Instant> {
        self.results.deadline_of(waiting)
    }

    fn outbox_load(&self) -> Option<OutboxLoad> {
        self.former()?.outbox_load()
    }

    fn topic_of(&self, value: &Envelope) -> Option<SmolStr> {
        topic_of(&self.config, value)
    }

    fn published_topic_of(&self, value: &Envelope) -> Option<SmolStr> {
        published_topic_of(&self.config, value)
    }

    fn handle_outgoing(
        &mut self,
        now: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let records = self.results.records_of(now, &self.config, &value, self.view.incarnation, worker)?;
        records.for_each(|record| self.post(record, worker));
        Ok(())
    }

    fn handle_posted(&mut self, now: Instant, posted: &Envelope, worker: &mut dyn WorkerApi) {
        match SessionMessage::from_envelope(posted) {
            Some(SessionMessage::Result(record)) => self.post(record, worker),
            Some(SessionMessage::Received { .. }) if self.config.is_egress() => {
                self.results.on_birth(now, worker)
            }
            post => {
                if let Some(SessionMessage::Received { publish, .. }) = &post {
                    self.received_by_qos[publish.qos as usize] += 1;
                }
                records::take_posted(&self.config, posted, post, worker);
            }
        }
    }

    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
        records::accept_again(&self.config, undecoded, worker);
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        if let Some(former) = self.former_mut() {
            former.cut(epoch, frame);
        }
        for (incarnation, number) in self.stale.drain(..) {
            frame.delete(&Key::Outbox { id: self.config.name.as_str(), incarnation, number });
        }
    }

    fn condition(&self) -> ConnectorCondition {
        if let Some(former) = self.former() {
            return ConnectorCondition { is_away: true, is_closed: true, ..former.condition() };
        }
        let is_joined = matches!(self.phase, SharingPhase::Joined);
        let may_post = self.view.is_ready && self.results.held_until(self.now).is_none();
        ConnectorCondition {
            // The outbox's memory is counted by the worker of the session's owner, so `all` is 0 here.
            bytes: MemoryUse { all: 0, held: 0, outbox: self.outbox_bytes() },
            is_dirty: !self.stale.is_empty(),
            is_away: !self.view.is_reached || self.config.is_paced(),
            is_closed: self.config.is_egress() && !(is_joined && may_post),
            delays_stop: false,
        }
    }

    fn expects_repeats(&self, _: Instant) -> bool {
        !self.view.is_reached
    }

    fn unsent(&self) -> u64 {
        self.former().map_or(0, Connector::unsent) + self.outstanding().records
    }

    fn last_slow_transfer(&self) -> Option<Instant> {
        self.former().map_or(self.view.last_slow_transfer, Connector::last_slow_transfer)
    }

    fn room(&self) -> Option<usize> {
        room(&self.config, self.unsent())
    }

    /// Drops only the unsent results of this egress's former session. Those in the shared outbox stay:
    /// dropping them would need a clean start, which would also discard the broker's queue of incoming
    /// records.
    fn drop_unsent(&mut self, now: Instant) -> u64 {
        self.former_mut().map_or(0, |former| former.drop_unsent(now))
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        if let Some(former) = self.former()
            && !self.config.has_one_session()
        {
            return former.status(general);
        }
        if let Some(former) = self.former() {
            let mut status = former.status(general)?;
            let id = &former.config.client_id;
            status.last_error = status.last_error.map(|error| {
                format!(
                    "{error}. Allow the former client id `{id}` at the broker until its results are sent, or \
                     drop those results"
                )
            });
            return Some(status);
        }

        // A shared outbox has no `rate`, so it publishes its results as fast as the broker takes them.
        let outbox_in_flight = if self.config.has_one_session() { 0 } else { self.view.unsent.records };
        Some(ConnectorStatus {
            broker: self.config.broker.place(),
            peer: None,
            shares: self.config.owner().map(TypeName::to_string),
            connection: if self.view.is_ready {
                ConnectionStatus::Connected
            } else {
                ConnectionStatus::Waiting
            },
            incarnation: self.view.incarnation,
            unmoved_since_ms: self.results.held_until(self.now).map(|until| until.as_millis()),
            received: self.received_by_qos.iter().sum(),
            received_by_qos: self.received_by_qos,
            published: self.view.finished + outbox_in_flight,
            outbox_in_flight,
            problems: Vec::from_iter(ConnectorProblem::from_other_kind(self.of_other_kind, 0)),
            ..general
        })
    }
}

/// How long a former session with an empty outbox may take to disconnect.
const STOP_MAX: Duration = Duration::from_secs(5);
