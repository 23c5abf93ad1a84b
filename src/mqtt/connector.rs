//! An MQTT ingress or egress as a [`Connector`]: a session, with the conversion of its records and the
//! announcements for Home Assistant.
//!
//! Several ingresses and egresses may also use one session, which `shared_session` describes.

use std::collections::BTreeSet;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{ConnectorStatus, SiteReport};
use fogfun_core::connector::io::{
    ConnectorIndex, ConnectorInput, ConnectorNotice, DriverMessage, SocketRequest,
};
use fogfun_core::connector::shared_session::{EgressOrderingKey, OutboxLoad, RESULT_TYPENAME, SessionUpdate};
use fogfun_core::connector::{
    AllConfigs, BrokerAddress, Connector, ConnectorCondition, ConnectorConfig, ConnectorRole, ConnectorStart,
    MemoryUse, OutboxPolicy, OutgoingValue, SendError, WorkerApi, outlasts_late_commit,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::credentials::TlsFiles;
use fogfun_core::value::{Address, TypeName};
use smol_str::SmolStr;

use super::client::session::{RecoveredSession, RefusalScope, Session, SessionOutput};
use super::config::{Role, SessionConfig};
use super::home_assistant::{is_birth, is_measurement};
use super::listener::record::POSTED_TYPES;
use super::publish::{OutboxRecord, ReceivedPublish};

mod announcer;
mod former_sessions;
pub mod journal_records;
mod local;
mod post;
pub mod records;
mod results;
mod review;
mod round;
mod shared_session;

use former_sessions::CurrentSessions;
pub use former_sessions::retire;
use post::{RECEIVED, REFUSED, SessionMessage};
use results::ResultPreparer;
use shared_session::member::Member;
use shared_session::owner::Members;

impl ConnectorConfig for SessionConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        match self.role {
            Role::Ingress { .. } => ConnectorRole::Ingress,
            Role::Egress(_) if self.is_shared_outbox() => ConnectorRole::SharedOutbox,
            Role::Egress(_) => ConnectorRole::Egress,
        }
    }

    fn posted_types(&self) -> &'static [&'static str] {
        if self.role() == ConnectorRole::Egress && !self.broker.is_listener() {
            &[REFUSED, RECEIVED]
        } else {
            &ALL_POSTED_TYPES
        }
    }

    fn place(&self) -> String {
        self.broker.place()
    }

    fn detail(&self) -> Option<String> {
        match &self.role {
            Role::Egress(egress) => egress.shown_topic().map(str::to_owned),
            Role::Ingress { subscriptions } => match subscriptions.split_first()? {
                (only, []) => Some(only.pattern.text.clone()),
                (first, more) => Some(format!("{} and {} more", first.pattern.text, more.len())),
            },
        }
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        // An ingress has an outbox too if it owns a shared session.
        Some(OutboxPolicy {
            orders_by_sender: false,
            has_expiring_backlog: self.give_up_after().is_some(),
            outbox_owner: self.outbox_owner(),
            order_key: self.order_key(),
            skips_message_ids: self.role() == ConnectorRole::Egress,
            answers_questions: false,
            takes_requests: false,
            rate_interval: self.spacing(),
        })
    }

    fn open(self: Arc<Self>, now: Instant, mut connector_start: ConnectorStart<'_>) -> Box<dyn Connector> {
        if self.broker.is_listener() {
            return local::open(self, connector_start);
        }
        if self.owner().is_some() {
            return Box::new(Member::open(self, now, connector_start));
        }
        let config = Self { client_id: self.client_id_of(connector_start.identity), ..Self::clone(&self) };
        let recovered = RecoveredSession::from_entries(std::mem::take(&mut connector_start.stored));
        Box::new(MqttConnector::new(config, now, recovered, &connector_start))
    }

    fn open_without_storage(
        self: Arc<Self>,
        connector_start: ConnectorStart<'_>,
    ) -> Option<Box<dyn Connector>> {
        if self.outbox_owner().is_some() {
            Some(Box::new(Member::damaged(self, &connector_start)))
        } else {
            None
        }
    }

    fn possible_former_members(&self, module: &AllConfigs) -> Vec<ConnectorIndex> {
        shared_session::possible_former_members(self, module)
    }

    fn has_expiry(&self) -> bool {
        matches!(&self.role, Role::Egress(egress) if egress.give_up_after.is_some())
    }

    /// Measurements for Home Assistant are readings, unless the application itself subscribes to them.
    fn takes_readings(&self, module: &[Arc<dyn ConnectorConfig>]) -> bool {
        let Role::Egress(egress) = &self.role else { return false };
        let Some(topic) = &egress.topic else { return false };
        let is_sensor = !egress.home_assistant.is_empty() && egress.home_assistant.iter().all(is_measurement);
        // A burst of readings would take the turns that the session's commands need.
        let shares_rate = self.has_one_session() && self.is_paced();
        let is_subscribed = |(_, other): (_, Arc<Self>)| {
            other.subscriptions().iter().any(|subscription| topic.may_match(&subscription.pattern))
        };

        is_sensor
            && outlasts_late_commit(egress.give_up_after)
            && !shares_rate
            && !shared_session::sessions_of(module).any(is_subscribed)
    }

    fn subscribers(&self) -> Option<Vec<TypeName>> {
        let Role::Ingress { subscriptions } = &self.role else { return None };
        Some(subscriptions.iter().flat_map(|subscription| &subscription.targets).cloned().collect())
    }

    fn pattern_of(&self, topic: &str) -> Option<&str> {
        self.subscriptions().matching(topic).next().map(|first| first.pattern.text.as_str())
    }

    fn addressees(&self, undecoded: &Envelope) -> Vec<Address> {
        journal_records::addressees(self, undecoded)
    }

    fn tls_files(&self) -> Option<&TlsFiles> {
        self.broker.tls.as_ref()
    }

    fn brokers(&self) -> Vec<BrokerAddress> {
        let address = BrokerAddress { host: self.broker.host.clone(), port: self.broker.port };
        if self.has_session() { vec![address] } else { Vec::new() }
    }

    fn has_session(&self) -> bool {
        !self.broker.is_listener()
    }

    fn sockets_max(&self) -> usize {
        usize::from(self.has_session() && self.owner().is_none())
    }
}

impl SessionConfig {
    fn outbox_owner(&self) -> Option<&TypeName> {
        if self.is_egress() { self.owner() } else { None }
    }

    /// In a session with a `rate`, the egresses take turns, because one backlog can last for hours.
    fn order_key(&self) -> Option<EgressOrderingKey<'_>> {
        let shared = self.shared.as_ref()?;
        let key = EgressOrderingKey { owner: &shared.owner, source: shared.source };
        (self.outbox_owner().is_some() && !self.is_paced()).then_some(key)
    }
}

struct MqttConnector {
    config: Arc<SessionConfig>,
    session: Session,
    current: CurrentSessions,
    results: ResultPreparer,
    /// The other ingresses and egresses that use this session, if it is shared.
    members: Option<Box<Members>>,
    /// The site's latest status report for its hub, until the next flush passes it to the session.
    report: Option<Box<SiteReport>>,
    /// The time of the last call of `flush`.
    now: Instant,
    /// Whether the I/O layer was last told to read the session's socket, rather than to pause reading.
    is_read: bool,
    /// Since when the session reaches its broker, as last reported to the I/O layer.
    reached_since: Option<Instant>,
    /// Whether the I/O layer has been told that the session has subscribed.
    has_subscribed: bool,
    is_stopped: bool,
}

impl MqttConnector {
    /// Creates the connector from its stored state. The client id of `config` must have its placeholder
    /// filled in.
    fn new(
        config: SessionConfig,
        now: Instant,
        recovered: RecoveredSession,
        connector_start: &ConnectorStart<'_>,
    ) -> Self {
        let ConnectorStart { start, identity, seed, module, .. } = *connector_start;
        let mut members = Members::new(&config, module);
        let config = Arc::new(config);
        let mut of_session = Arc::clone(&config);
        if let Some(members) = &members {
            members.subscribe(Arc::make_mut(&mut of_session));
        }
        let mut session = Session::new(of_session, recovered, start, seed);
        session.mark_queued_records();
        if let Some(members) = &mut members {
            members.recover(&session);
            // A shared session starts in a later flush, once the connectors that share it are ready. This
            // call makes `status` count it as disconnected from now on.
            session.handle_timeout(now);
        } else {
            session.start(now);
        }
        Self {
            results: ResultPreparer::new(now, &config, session.incarnation(), module),
            members,
            report: None,
            now,
            config,
            session,
            current: CurrentSessions::new(module, identity),
            is_read: true,
            reached_since: None,
            has_subscribed: false,
            is_stopped: false,
        }
    }

    #[inline]
    fn receive(&mut self, publish: ReceivedPublish, oversize: Option<usize>, worker: &mut dyn WorkerApi) {
        let own = match &mut self.members {
            Some(members) => members.pass_on(&self.config, publish, oversize, worker),
            None => Some(publish),
        };
        let Some(publish) = own else { return };
        if !self.config.is_egress() {
            records::take(&self.config, &publish, oversize, self.session.unconfirmed_records(), worker);
        } else if is_birth(&publish) {
            self.results.on_birth(self.now, worker);
        }
    }

    fn send_result(&mut self, record: OutboxRecord, worker: &dyn WorkerApi) {
        if worker.is_reading() {
            self.session.send_reading(record);
        } else {
            self.session.send(record);
        }
    }

    /// Whether all results in the outbox are this connector's own.
    fn is_plain_egress(&self) -> bool {
        self.config.is_egress() && self.members.is_none()
    }

    fn on_refused(
        &self,
        record: OutboxRecord,
        reason: &str,
        scope: RefusalScope,
        worker: &mut dyn WorkerApi,
    ) {
        if self.is_plain_egress() {
            return records::dead_letter_refused(record, reason, scope, worker);
        }
        let own = match &self.members {
            Some(members) => members.give_back(record, reason, scope, worker),
            None => Some(record),
        };
        if let Some(record) = own {
            records::dead_letter_shared(record, reason, scope, worker);
        }
    }

    /// Handles all pending outputs of the session.
    fn drain_session(&mut self, worker: &mut dyn WorkerApi) {
        while let Some(output) = self.session.poll_output() {
            match output {
                SessionOutput::Publish(publish) => self.receive(publish, None, worker),
                SessionOutput::Oversized { publish, bytes } => self.receive(publish, Some(bytes), worker),
                SessionOutput::Refused { record, reason, scope } => {
                    self.on_refused(record, &reason, scope, worker)
                }
                SessionOutput::Connect { connection } => {
                    worker.peer().request(SocketRequest::Connect { connection })
                }
                SessionOutput::Transmit { connection, bytes } => {
                    worker.peer().request(SocketRequest::Transmit { connection, bytes });
                }
                SessionOutput::Close { connection } => {
                    worker.peer().request(SocketRequest::Close { connection })
                }
                SessionOutput::SessionEntry { number, deadline, key, value } => {
                    worker.peer().append(number, deadline, key, value);
                }
                SessionOutput::GiveWay { until } => worker.peer().give_way(until),
                SessionOutput::Leave { locations } => {
                    let formers = self.current.formers(self.config.name.as_str(), &locations);
                    worker.peer().leave(DriverMessage::new(formers));
                }
                SessionOutput::Event(event) => worker.event(event.kind, &event.text),
                SessionOutput::Stopped => self.is_stopped = true,
            }
        }
    }
}

impl Connector for MqttConnector {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Notice(notice @ (ConnectorNotice::PlainMetrics | ConnectorNotice::Clock(_))) => {
                self.results.on_notice(notice);
            }
            input => self.session.handle_input(now, input),
        }
    }

    fn handle_driver_message(&mut self, message: &DriverMessage, _: &mut dyn WorkerApi) {
        self.report = message.get::<SiteReport>().cloned().map(Box::new);
    }

    fn handle_session_update(&mut self, _: Instant, update: SessionUpdate, worker: &mut dyn WorkerApi) {
        let SessionUpdate::FormerSession { of, is_finished } = update else { return };
        let Some(members) = self.members.as_mut().filter(|members| !members.are_ready()) else { return };
        if !is_finished {
            // An egress is still sending its last results through its former session, so this one cannot
            // connect yet. Report the broker as unreachable, so that the node becomes ready without waiting
            // for it.
            return worker.peer().request(SocketRequest::Reached { is_reached: false });
        }
        members.on_finished(of);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let announces_at = self.reached_since.and_then(|_| self.results.announces_at());
        let due = [self.session.poll_timeout(), announces_at, self.results.held_until(self.now)];
        due.into_iter().flatten().min()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.session.handle_timeout(now);
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        self.now = now;
        if self.session.is_idle() && self.members.as_mut().is_some_and(|members| members.may_connect(worker))
        {
            self.session.start(now);
        }
        // A shared outbox without egresses has connected only to send its last results.
        if self.session.is_ready()
            && self.unsent() == 0
            && self.members.as_ref().is_some_and(|it| it.is_deserted())
        {
            self.session.handle_input(now, ConnectorInput::Stop { deadline: now });
        }
        if let Some(report) = self.report.take() {
            self.session.offer_report(now, *report);
        }

        self.drain_session(worker);

        let is_wanted = self.session.wants_bytes();
        if std::mem::replace(&mut self.is_read, is_wanted) != is_wanted {
            worker.peer().request(SocketRequest::Read { is_wanted });
        }
        let is_reached = self.session.reaches_broker();
        if self.reached_since.is_some() != is_reached {
            self.reached_since = is_reached.then_some(now);
            worker.peer().request(SocketRequest::Reached { is_reached });
        }
        if !self.has_subscribed && self.session.has_subscribed() {
            self.has_subscribed = true;
            worker.peer().request(SocketRequest::Subscribed);
        }

        if is_reached {
            let page = self.results.announce_again(
                now,
                self.session.incarnation(),
                self.session.outbox_bytes(),
                worker,
            );
            page.into_iter().for_each(|record| self.session.send(record));
        }

        if let Some(members) = &mut self.members {
            members.tell(now, &self.session, worker);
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
        Some(self.session.outbox_load())
    }

    fn egresses_in_outbox(&self) -> BTreeSet<&str> {
        self.session.stored_records().filter_map(OutboxRecord::egress).collect()
    }

    fn log_progress(&mut self, now: Instant) -> bool {
        self.session.log_outbound_progress(now)
    }

    fn topic_of(&self, value: &Envelope) -> Option<SmolStr> {
        results::topic_of(&self.config, value)
    }

    fn published_topic_of(&self, value: &Envelope) -> Option<SmolStr> {
        results::published_topic_of(&self.config, value)
    }

    fn handle_outgoing(
        &mut self,
        now: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        let records =
            self.results.records_of(now, &self.config, &value, self.session.incarnation(), worker)?;
        records.for_each(|record| self.send_result(record, worker));
        Ok(())
    }

    /// Handles a message from another connector: a result of an egress that shares this session, or a
    /// leftover from when this connector was at the listener or used another connector's session.
    fn handle_posted(&mut self, now: Instant, posted: &Envelope, worker: &mut dyn WorkerApi) {
        match SessionMessage::from_envelope(posted) {
            Some(SessionMessage::Result(record)) => {
                if let Some(members) = &mut self.members {
                    members.on_result(&record);
                }
                self.send_result(record, worker);
            }
            Some(SessionMessage::Received { .. }) if self.config.is_egress() => {
                self.results.on_birth(now, worker)
            }
            post => records::take_posted(&self.config, posted, post, worker),
        }
    }

    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
        records::accept_again(&self.config, undecoded, worker);
    }

    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.session.cut(epoch, frame);
    }

    fn condition(&self) -> ConnectorCondition {
        let session = &self.session;
        let all = session.memory_bytes();
        let held = session.held_bytes();
        // Only an egress reports its outbox. In a shared session, each egress limits its own part of the
        // outbox.
        let outbox = if self.is_plain_egress() { session.outbox_bytes() } else { 0 };
        ConnectorCondition {
            bytes: MemoryUse { all, held, outbox },
            is_dirty: session.is_dirty(),
            // An egress with a `rate` counts as disconnected, so that its delayed results wait on storage and
            // do not pause the functions that send them.
            is_away: self.reached_since.is_none() || self.config.is_paced(),
            is_closed: self.results.expire()
                && (!session.is_ready() || self.results.held_until(self.now).is_some()),
            delays_stop: !self.is_stopped,
        }
    }

    fn may_commit_late(&self) -> bool {
        self.session.may_commit_late()
    }

    fn expects_repeats(&self, now: Instant) -> bool {
        self.session.held_bytes() > 0 || self.reached_since.is_none_or(|since| now < since + RESENT_WITHIN)
    }

    fn unsent(&self) -> u64 {
        self.session.outbox_entries() as u64
    }

    fn last_slow_transfer(&self) -> Option<Instant> {
        self.session.last_slow_transfer()
    }

    fn room(&self) -> Option<usize> {
        results::room(&self.config, self.unsent())
    }

    fn drop_unsent(&mut self, now: Instant) -> u64 {
        self.session.drop_unsent(now)
    }

    fn awaited(&self) -> Option<&'static str> {
        self.session.awaits_queue().then_some("the broker's queue")
    }

    fn status(&self, _: ConnectorStatus) -> Option<ConnectorStatus> {
        let mut status = self.session.status();
        let held_until_ms = self.results.held_until(self.now).map(|at| at.as_millis());
        status.unmoved_since_ms = status.unmoved_since_ms.max(held_until_ms);
        if let Some(members) = &self.members {
            if members.is_unused() {
                return None;
            }
            members.adjust(&mut status);
        }
        Some(status)
    }
}

/// For this long after a connect, the broker may still be resending its unacknowledged records.
const RESENT_WITHIN: Duration = Duration::from_secs(60);
/// The type names of all messages that MQTT connectors and the listener send to each other.
const ALL_POSTED_TYPES: [&str; 7] = {
    let [published, retained, moved, awaited] = POSTED_TYPES;
    [published, retained, moved, awaited, RESULT_TYPENAME, REFUSED, RECEIVED]
};
