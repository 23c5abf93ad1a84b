//! The state machine of an MQTT session: its connection and its unfinished handshakes with the broker.
//!
//! ```text
//!            Connect              Connected            CONNACK             entry synced
//!  Waiting ──────────▶ Opening ──────────────▶ Connecting ────▶ Preparing ─────────────▶ Ready
//!     ▲                   │                       │                 │                      │
//!     └───────────────────┴───── Disconnected ────┴─────────────────┴──────────────────────┘
//! ```
//! A session that has given way to another client enters *Listening* after CONNACK. It neither sends nor
//! accepts records there, and reconnects if no other client takes the client id back. A shared session
//! whose store was lost enters *Freeing* after CONNACK, and reconnects when it has freed its `stale_ids`.
//!
//! `inbound` and `outbound` hold the handshakes, which outlive connections, and `identity` the incarnation.
//! `reader` and `held` belong to one connection, and `liveness` watches it. This module holds that
//! connection's state, and wires these parts together. docs/internals/protocols/mqtt-session.md describes the
//! protocol.
//!
//! Invariants:
//! - Session-present 0 starts a new incarnation, whose session entry is durable before SUBSCRIBE or a
//!   record is sent.
//! - While the worker accepts no records, only an ingress's PUBLISHes are buffered; every other packet is
//!   handled.
//! - One input produces at most one log entry of handshake progress per direction.

use std::sync::Arc;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::admin::{
    AlarmKind, ConnectionStatus, ConnectorProblem, ConnectorStatus, Reconnections, SiteReport,
};
use fogfun_core::backoff::DecorrelatedBackoff;
use fogfun_core::backoff::ticks;
use fogfun_core::connector::io::{ConnectorNotice, TimerHold};
use fogfun_core::connector::shared_session::OutboxLoad;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::value::credentials::Secret;

use super::inbound::{DuplicateCheck, InboundHandshakes};
pub use super::io::{
    ConnectionNumber, ConnectorInput, IntakeState, MessageId, OutboxRecord, ReceivedPublish, RefusalScope,
    SessionAlarm, SessionLocation, SessionOutput, SessionStart,
};
use super::outbound::{BrokerLimits, Outbound};
use super::reason::{describe_reason, describe_throttling};
use super::reconnect::{RECONNECT, TAKEN_BACK_WITHIN, TakeoverDetector, USEFUL_AFTER};
use super::report::SiteReporter;
pub use super::stored_values::{AbandonedSession, RecoveredSession, outdated, repeating};
pub(crate) use super::stored_values::{decode_outbox, encode_outbox};
use super::subscriptions::Subscriptions;
use super::wire::{ErrorKind, OutputBuffer};
use crate::codec::{CodecError, ConnAck, Connect, Packet, RECEIVE_MAXIMUM_V311};
use crate::config::{Protocol, Qos, SessionConfig};

mod catch_up;
mod connection;
mod held_publishes;
mod identity;
mod intake;
mod liveness;
mod overdue;
mod overflow;
mod reader;
mod renewal;
mod resumed_backlog;
mod stale_ids;
mod unconfirmed;

use catch_up::{BacklogEndDetector, ProbeVerdict};
use connection::{peer_of, run_id_of};
use held_publishes::{HeldPublishes, IncomingPublish};
use identity::SessionIdentity;
use liveness::{Liveness, MissingAnswer, ReadState};
use overflow::InboundOverflow;
use reader::PacketReader;
use renewal::LossPeriod;
use stale_ids::StaleIdRelease;
use unconfirmed::UnconfirmedRecords;

/// One MQTT session.
///
/// A session has no socket or clock. Its owner executes its outputs and passes `now`, which must never go
/// back. There are three groups of methods:
///
/// - *Events*: call [`start`](Self::start) once, then [`handle_input`](Self::handle_input), and
///   [`handle_timeout`](Self::handle_timeout) at the time that [`poll_timeout`](Self::poll_timeout) returns.
/// - *The end of an epoch*: [`cut`](Self::cut) writes the changes into the epoch's frame. The session
///   publishes and acknowledges nothing of an epoch before [`ConnectorInput::Committed`].
/// - *Queries*, whose results change only through the other two groups. Drain the outputs first, because
///   executing them may produce the next input.
///
/// | query | may change after |
/// |---|---|
/// | [`poll_output`](Self::poll_output), until `None` | any event |
/// | [`is_dirty`](Self::is_dirty) | a received, sent or refused record; `cut` resets it |
/// | [`wants_bytes`](Self::wants_bytes) | `Received`, `Intake`, the end of a connection |
/// | [`poll_timeout`](Self::poll_timeout) | any event |
/// | [`memory_bytes`](Self::memory_bytes) and its parts, [`status`](Self::status) | any event |
#[derive(Debug)]
pub struct Session {
    config: Arc<SessionConfig>,
    state: ConnectionState,
    last_connection: ConnectionNumber,
    wire: OutputBuffer,
    reader: PacketReader,
    inbound: InboundHandshakes,
    outbound: Outbound,
    subscriptions: Subscriptions,
    identity: SessionIdentity,
    password: Option<Secret>,
    /// Until this time, the broker may have replaced the session without this client noticing.
    doubts_until: Instant,
    peer: BrokerLimits,
    backoff: DecorrelatedBackoff,
    takeovers: TakeoverDetector,
    clean_start: bool,
    /// Whether the session must first stay connected for a while, to check that no other client uses its
    /// client id, before it changes anything at the broker.
    listens_first: bool,
    intake: IntakeState,
    held: HeldPublishes,
    overflow: InboundOverflow,
    /// Set while the broker may hold packet ids of records that the store has lost.
    stale_ids: Option<StaleIdRelease>,
    liveness: Liveness,
    losses: LossPeriod,
    reconnections: Option<Reconnections>,
    catch_up: BacklogEndDetector,
    unconfirmed: UnconfirmedRecords,
    reports: SiteReporter,
    run_id: Option<String>,
    stopping: Option<Instant>,
    received_by_qos: [u64; 3],
    /// The problem that `status` reports if a Kafka or HTTP egress of the same name left unsent results in
    /// storage. An MQTT session cannot send them.
    stranded: Option<ConnectorProblem>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum ConnectionState {
    Idle,
    Waiting { until: Instant },
    Opening { connection: ConnectionNumber, since: Instant },
    Connecting { connection: ConnectionNumber, since: Instant },
    // A new broker session has begun. Nothing is published until the log entry `record`, which notes that, is
    // synced.
    Preparing { connection: ConnectionNumber, record: u64 },
    Ready { connection: ConnectionNumber, since: Instant },
    // Waiting to see whether another client takes the client id back. No records are sent or accepted.
    Listening { connection: ConnectionNumber, since: Instant },
    // Sending a PUBREL for every packet id, because the broker may hold ids of records that the node has
    // lost. No records are sent or accepted. `since` is the time of the last answer.
    Freeing { connection: ConnectionNumber, since: Instant },
    Stopped,
}

impl Session {
    /// Creates a session from its stored state. It is idle until [`start`](Self::start).
    pub fn new(
        config: Arc<SessionConfig>,
        mut recovered: RecoveredSession,
        start: SessionStart,
        seed: u64,
    ) -> Self {
        let is_clean = matches!(start, SessionStart::Clean | SessionStart::Alone { is_clean: true });
        let identity = SessionIdentity::recover(&config, &recovered, is_clean);
        let incarnation = identity.incarnation();
        let unreadable = recovered.unreadable;
        let inbound = InboundHandshakes::new(
            &mut recovered,
            incarnation,
            identity.is_outdated(),
            config.receive_maximum,
        );
        let outbound = Outbound::new(&mut recovered, incarnation, ticks(config.spacing()));
        let shares_qos_2 = config.shared.as_ref().is_some_and(|shared| shared.has_qos_2);

        let mut wire = OutputBuffer::new(config.broker.protocol);
        if unreadable > 0 {
            let text = format!(
                "cannot read {unreadable} stored values of the session. Either a newer version wrote them \
                 or the disk is damaged; run `fogfun doctor`"
            );
            wire.error(AlarmKind::SessionValueUnreadable, text);
        }

        Self {
            subscriptions: Subscriptions::new(&config, recovered.session, &inbound),
            state: ConnectionState::Idle,
            last_connection: ConnectionNumber(0),
            wire,
            reader: PacketReader::default(),
            inbound,
            outbound,
            password: config.password.clone(),
            doubts_until: if incarnation == 0 { Instant::MIN } else { Instant::MAX },
            peer: peer_of(&config, None),
            backoff: RECONNECT.decorrelated(seed),
            takeovers: TakeoverDetector::new(seed, start == SessionStart::TakeOver),
            clean_start: identity.needs_clean_start(config.is_egress()),
            stale_ids: (shares_qos_2 && identity.may_have_lost_ids()).then(StaleIdRelease::default),
            identity,
            listens_first: matches!(start, SessionStart::Alone { .. }),
            intake: IntakeState::Open,
            held: HeldPublishes::new(&config),
            overflow: InboundOverflow::None,
            liveness: Liveness::new(ticks(config.keep_alive)),
            losses: LossPeriod::default(),
            reconnections: None,
            catch_up: BacklogEndDetector::default(),
            unconfirmed: UnconfirmedRecords::new(&config),
            reports: SiteReporter::default(),
            run_id: config.is_at_hub.then(|| run_id_of(seed)),
            stopping: None,
            received_by_qos: [0; 3],
            stranded: ConnectorProblem::from_other_kind(recovered.of_other_kind, 0),
            config,
        }
    }

    /// Makes an ingress mark the records that the broker had queued, as opposed to live ones. This costs a
    /// few pings on each connection.
    pub fn mark_queued_records(&mut self) {
        if !self.config.is_egress() {
            self.catch_up.enable_marks();
        }
    }

    pub fn start(&mut self, now: Instant) {
        self.connect(now);
        self.settle(now);
    }

    pub fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Connected { connection } => self.on_connected(now, connection),
            ConnectorInput::Received { connection, bytes } => {
                if self.connection() == Some(connection) {
                    self.on_received(now, &bytes);
                }
            }
            ConnectorInput::Moved { connection } => {
                if self.connection() == Some(connection) {
                    self.liveness.on_slow_transfer(now);
                }
            }
            ConnectorInput::Disconnected { connection, cause } => {
                if self.connection() == Some(connection) {
                    self.wire.error(AlarmKind::Disconnected, cause);
                    self.on_connection_lost(now, false);
                }
            }
            ConnectorInput::TimedOut { connection } => {
                if self.connection() == Some(connection) && self.is_ready() {
                    self.wire.error(AlarmKind::Disconnected, "sending to the broker stalled and timed out");
                    self.lose_connection(now);
                }
            }
            ConnectorInput::TlsFailed { connection, cause } => {
                if self.connection() == Some(connection) {
                    self.wire.error(AlarmKind::Disconnected, cause);
                    self.wire.last_error_kind = ErrorKind::TlsHandshake;
                    self.takeovers.on_explained();
                    self.lose_connection(now);
                }
            }
            ConnectorInput::Committed { epoch } => self.on_committed(now, epoch),
            ConnectorInput::Synced { record } => self.on_synced(now, record),
            ConnectorInput::Notice(ConnectorNotice::Hold(hold)) => {
                return match hold {
                    TimerHold::Everything if !self.config.is_egress() => self.catch_up.begin(now),
                    _ => self.catch_up.release(),
                };
            }
            ConnectorInput::Notice(ConnectorNotice::Frozen) => return self.catch_up.on_freeze(now),
            ConnectorInput::Notice(ConnectorNotice::Downtime(None)) => self.outbound.await_downtime(now),
            ConnectorInput::Notice(ConnectorNotice::Downtime(Some(time))) => {
                self.outbound.subtract_downtime(time)
            }
            ConnectorInput::Notice(ConnectorNotice::LossAccepted) => self.identity.on_loss_accepted(now),
            ConnectorInput::Notice(_) | ConnectorInput::Ids(_) | ConnectorInput::Trigger(_) => return,
            ConnectorInput::Intake(intake) => self.on_intake(now, intake),
            ConnectorInput::GiveWay { until } => self.on_give_way(now, until),
            ConnectorInput::Password(password) => self.password = Some(password),
            ConnectorInput::Left => self.identity.on_left(now),
            ConnectorInput::Stop { deadline } => {
                self.stopping = Some(deadline);
                self.catch_up.end();
                self.drop_held();
                self.inbound.window.recorder.make_due(now);
                self.outbound.window.recorder.make_due(now);
            }
        }

        self.settle(now);
    }

    /// Adds a record to the outbox. It is published once the current epoch is committed.
    pub fn send(&mut self, record: OutboxRecord) {
        self.outbound.push(record);
    }

    /// Like [`send`](Self::send), for a record that [may wait for a late commit](Self::may_commit_late).
    pub fn send_reading(&mut self, record: OutboxRecord) {
        self.outbound.push_reading(record);
    }

    /// Sends this site's status report to its hub if one is due. Unlike a record, it does not wait for the
    /// disk.
    pub fn offer_report(&mut self, now: Instant, report: SiteReport) {
        if matches!(self.state, ConnectionState::Preparing { .. } | ConnectionState::Ready { .. }) {
            self.reports.offer(now, report, &mut self.wire);
            self.flush(now);
        }
    }

    pub fn poll_output(&mut self) -> Option<SessionOutput> {
        self.wire.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        if matches!(self.state, ConnectionState::Stopped) {
            return None;
        }
        let timers = [
            self.link_due(),
            self.ping_at(),
            self.probe_at(),
            self.liveness.poll_timeout(self.socket()),
            self.overflow.poll_timeout(),
            self.outbound.poll_timeout(),
            self.inbound.window.recorder.poll_timeout(),
            self.outbound.window.recorder.poll_timeout(),
            self.identity.poll_timeout(),
            self.stopping,
            self.releases_held().then_some(Instant::MIN),
        ];
        timers.into_iter().flatten().min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.link_due().is_some_and(|at| at <= now) {
            match self.state {
                ConnectionState::Waiting { .. } => self.connect(now),
                ConnectionState::Opening { .. } | ConnectionState::Connecting { .. } => {
                    self.wire.error(AlarmKind::ConnectTimeout, "the broker did not answer CONNECT in time");
                    self.close(now);
                }
                ConnectionState::Listening { .. } => {
                    self.takeovers.has_given_way = false;
                    self.listens_first = false;
                    self.disconnect(0);
                    self.connect(now);
                }
                ConnectionState::Freeing { .. } => {
                    self.wire.error(AlarmKind::ConnectTimeout, "the broker did not answer PUBREL in time");
                    self.close(now);
                }
                // `settle` sends whatever has become due.
                ConnectionState::Idle
                | ConnectionState::Preparing { .. }
                | ConnectionState::Ready { .. }
                | ConnectionState::Stopped => {}
            }
        }

        match self.liveness.handle_timeout(now, self.socket()) {
            Some(MissingAnswer::PingResponse) => {
                self.wire.error(AlarmKind::PingLost, "the broker stopped answering keep-alive pings");
                self.close(now);
            }
            Some(MissingAnswer::Acknowledgement) => {
                // A shared session may fall back to QoS 1 once no egress asks for QoS 2. Otherwise an old
                // QoS 2 record would block it, because `messages drop` cannot remove a record from a shared
                // outbox.
                let may_lower_qos = self.config.shared.as_ref().is_some_and(|shared| !shared.has_qos_2);
                self.outbound.on_overdue(may_lower_qos, &mut self.wire);
                self.close(now);
            }
            None => {}
        }

        self.outbound.handle_timeout(now);
        if self.overflow.poll_timeout().is_some_and(|at| at <= now) {
            self.overflow = InboundOverflow::Reading;
            self.liveness.restart_wait(now);
            self.read_packets(now);
        }
        if self.releases_held() {
            self.release_held(now);
        }

        self.settle(now);
    }

    /// Writes the session's changes since the last cut into the frame of `epoch`.
    pub fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        let id = self.config.name.as_str();
        self.inbound.cut(epoch, id, self.identity.incarnation(), frame);
        self.outbound.cut(epoch, id, self.identity.incarnation(), frame);
        self.identity.cut(epoch);
        self.unconfirmed.on_cut(epoch);
    }

    /// How many of the newest records the broker may still resend. It is 0 unless a method has a message id.
    pub(crate) fn unconfirmed_records(&self) -> u16 {
        self.unconfirmed.count()
    }

    /// Returns whether the session has changes in the working epoch that need a commit.
    pub fn is_dirty(&self) -> bool {
        self.inbound.window.is_dirty() || self.outbound.is_dirty()
    }

    /// Returns whether the session's only changes in the working epoch are a bounded number of readings.
    pub fn may_commit_late(&self) -> bool {
        !self.inbound.window.is_dirty() && self.outbound.may_commit_late(&self.peer)
    }

    /// Counts the sessions that the broker has begun for this client. When the count rises, the broker may
    /// also have lost other state, such as retained messages.
    pub fn incarnation(&self) -> u64 {
        self.identity.incarnation()
    }

    /// The session's memory use, in bytes. Every unfinished record counts, even if it is also on disk.
    pub fn memory_bytes(&self) -> usize {
        self.inbound.memory_bytes() + self.outbox_bytes() + self.reader.memory_bytes() + self.held_bytes()
    }

    /// The memory used by received PUBLISHes that wait until the worker accepts records again.
    pub fn held_bytes(&self) -> usize {
        self.held.memory_bytes()
    }

    /// The memory used by records that wait for the broker.
    pub fn outbox_bytes(&self) -> usize {
        self.outbound.memory_bytes()
    }

    pub fn outbox_entries(&self) -> usize {
        self.outbound.entries()
    }

    pub(crate) fn outbox_load(&self) -> OutboxLoad {
        self.outbound.load(&self.peer)
    }

    /// Logs the finished handshakes of outgoing records without the usual delay. Returns whether any were
    /// not logged yet.
    pub(crate) fn log_outbound_progress(&mut self, now: Instant) -> bool {
        let window = &mut self.outbound.window;
        let is_pending = window.recorder.poll_timeout().is_some();
        window.recorder.make_due(now);
        window.emit(now, self.config.name.as_str(), self.identity.incarnation(), &mut self.wire);
        is_pending
    }

    /// The number of entries with QoS 1 or 2, from the first unfinished one on.
    pub(crate) fn stored_entries(&self) -> usize {
        self.outbound.window.count()
    }

    /// The unfinished records with QoS 1 or 2, in order.
    pub(crate) fn stored_records(&self) -> impl Iterator<Item = &OutboxRecord> {
        self.outbound.stored_records()
    }

    /// Returns whether to read the socket. It is false while the worker accepts no records and the buffer of
    /// waiting PUBLISHes is full, unless the outbox needs the broker's acknowledgements.
    pub fn wants_bytes(&self) -> bool {
        self.held.has_room() || self.overflow.reads_on()
    }

    /// Returns whether the broker has accepted the connection. Also true while the session leaves its client
    /// id to another client, because the broker is reachable then.
    pub fn reaches_broker(&self) -> bool {
        matches!(
            self.state,
            ConnectionState::Freeing { .. }
                | ConnectionState::Preparing { .. }
                | ConnectionState::Ready { .. }
        ) || self.takeovers.has_given_way
    }

    /// Returns whether the session has neither been started nor stopped.
    pub fn is_idle(&self) -> bool {
        self.state == ConnectionState::Idle
    }

    /// Returns whether the session has a connection on which it may publish.
    pub fn is_ready(&self) -> bool {
        matches!(self.state, ConnectionState::Ready { .. })
    }

    /// Returns whether the broker has confirmed or refused each needed subscription on this connection.
    pub fn has_subscribed(&self) -> bool {
        self.is_ready() && !self.subscriptions.are_pending()
    }

    /// Returns whether the broker may still have records that it queued before the node's start. It is false
    /// while another client uses this client id, because that client gets them.
    pub fn awaits_queue(&self) -> bool {
        self.catch_up.is_awaited() && !self.takeovers.has_given_way
    }

    /// When a slow transfer to or from the broker last made progress.
    pub fn last_slow_transfer(&self) -> Option<Instant> {
        self.liveness.last_slow_transfer()
    }

    pub fn status(&self) -> ConnectorStatus {
        let connection = match self.state {
            ConnectionState::Ready { .. } => ConnectionStatus::Connected,
            ConnectionState::Stopped => ConnectionStatus::Stopped,
            _ if self.takeovers.has_given_way => ConnectionStatus::TakenOver,
            ConnectionState::Opening { .. }
            | ConnectionState::Connecting { .. }
            | ConnectionState::Freeing { .. }
            | ConnectionState::Preparing { .. } => ConnectionStatus::Connecting,
            ConnectionState::Idle | ConnectionState::Waiting { .. } | ConnectionState::Listening { .. } => {
                ConnectionStatus::Waiting
            }
        };

        let silent_since = self.liveness.silent_since(self.socket());
        let unmoved_since = self.liveness.moved_at().max(self.outbound.rests_until());
        ConnectorStatus {
            name: self.config.name.as_str().to_owned(),
            broker: self.config.broker.place(),
            connection,
            away_since_ms: self.liveness.away_since().map(|since| since.as_millis()),
            silent_since_ms: silent_since.map(|since| since.as_millis()),
            unmoved_since_ms: unmoved_since.map(|at| at.as_millis()),
            incarnation: self.identity.incarnation(),
            lost_session: self.losses.last(),
            reconnections: self.reconnections.filter(|series| series.count > 1),
            intake_open: self.intake != IntakeState::Closed,
            accepted_unfinished: self.inbound.unfinished() as u64,
            outbox_entries: self.outbound.entries() as u64,
            outbox_in_flight: self.outbound.in_flight(),
            full_window: if self.is_ready() { self.outbound.full_window(&self.peer) } else { None },
            received: self.received_by_qos.iter().sum(),
            published: self.outbound.published,
            received_by_qos: self.received_by_qos,
            subscribing: matches!(self.state, ConnectionState::Ready { .. })
                && self.subscriptions.are_pending(),
            subscriptions_refused: self.subscriptions.refused().map(str::to_owned).collect(),
            last_error: self.wire.last_error.clone(),
            is_refused: matches!(self.wire.last_error_kind, ErrorKind::Refused | ErrorKind::IdRefused),
            is_id_refused: self.wire.last_error_kind == ErrorKind::IdRefused,
            has_tls_failed: self.wire.last_error_kind == ErrorKind::TlsHandshake,
            problems: self.stranded.iter().cloned().chain(self.identity.problem()).collect(),
            ..ConnectorStatus::default()
        }
    }

    fn on_received(&mut self, now: Instant, bytes: &[u8]) {
        self.liveness.on_bytes_moved(now);
        self.reader.push(bytes);
        self.read_packets(now);

        if self.wire.connection.is_some() && !self.listens_first {
            self.losses.on_heard(now);
        }
        // A partly received large record may delay the broker's acknowledgements, so count it as progress.
        if self.reader.has_bytes() {
            self.liveness.on_records_moved(now);
        }
    }

    fn read_packets(&mut self, now: Instant) {
        while self.connection().is_some() && self.wants_bytes() {
            if self.reader.is_skipping() {
                let Some(oversized) = self.reader.skip() else { return };
                self.on_publish(now, oversized);
                continue;
            }
            match self.reader.read(&self.config) {
                Ok(None) => return,
                Ok(Some(packet)) => self.on_packet(now, packet),
                Err(CodecError::TooLarge { .. })
                    if self.wire.connection.is_some() && self.reader.is_publish_next() =>
                {
                    match self.reader.begin_skip(&self.config) {
                        Ok(true) => {}
                        Ok(false) => return,
                        Err(error) => self.give_up(now, MALFORMED_PACKET, error.to_string()),
                    }
                }
                Err(error @ CodecError::TooLarge { .. }) => {
                    self.give_up(now, PACKET_TOO_LARGE, error.to_string())
                }
                Err(error) => self.give_up(now, MALFORMED_PACKET, error.to_string()),
            }
        }
    }

    fn on_packet(&mut self, now: Instant, packet: Packet) {
        match packet {
            Packet::PingResp if !self.liveness.on_pong(now) => return,
            Packet::PubAck { .. } => self.liveness.on_acknowledged(),
            Packet::PubRec { reason: ..0x80, .. } => {
                self.liveness.on_acknowledged();
                // The record's PUBREL will be queued behind all records in flight, so its PUBCOMP may take
                // long.
                self.liveness.on_records_moved(now);
            }
            _ => {}
        }

        if let ConnectionState::Connecting { connection, .. } = self.state {
            match packet {
                Packet::ConnAck(ack) => self.on_connack(now, connection, &ack),
                other => self.give_up(
                    now,
                    PROTOCOL_ERROR,
                    format!("the broker sent {} before CONNACK", other.name()),
                ),
            }
            return;
        }
        if matches!(self.state, ConnectionState::Listening { .. }) {
            self.on_packet_while_listening(now, &packet);
            return;
        }
        if let ConnectionState::Freeing { connection, .. } = self.state {
            self.on_packet_while_freeing(now, connection, &packet);
            return;
        }

        match packet {
            Packet::Publish(publish) => self.on_publish(now, IncomingPublish { publish, oversize: None }),
            Packet::PubAck { id, reason } => self.outbound.on_puback(now, id, reason, &mut self.wire),
            Packet::PubRec { id, reason } => self.outbound.on_pubrec(now, id, reason, &mut self.wire),
            Packet::PubRel { id, .. } => self.inbound.on_pubrel(now, id, &mut self.wire),
            Packet::PubComp { id, reason } => self.outbound.on_pubcomp(now, id, reason, &mut self.wire),
            Packet::SubAck { reasons, .. } => {
                if self.subscriptions.on_suback(now, &reasons, &mut self.wire) {
                    self.identity.on_changed(now);
                }
            }
            Packet::UnsubAck { .. } => {
                if self.subscriptions.on_unsuback(&mut self.wire) {
                    self.identity.on_changed(now);
                }
            }
            Packet::PingResp => self.on_pingresp(now),
            Packet::Disconnect { reason } => self.on_disconnect(now, reason),
            other => {
                self.give_up(now, PROTOCOL_ERROR, format!("the broker sent an unexpected {}", other.name()))
            }
        }
    }

    fn on_pingresp(&mut self, now: Instant) {
        self.liveness.end_wait();
        self.unconfirmed.on_pong();
        if self.catch_up.is_probing() {
            return self.on_probe_answered(now);
        }

        let is_quiet = self.inbound.on_pong(now, self.held.is_empty());
        if self.subscriptions.on_pong(now, is_quiet, &mut self.wire) {
            self.identity.on_changed(now);
        }
    }

    fn on_probe_answered(&mut self, now: Instant) {
        let verdict = self.catch_up.on_probe_answered(now, self.held.count(), self.config.receive_maximum);
        if verdict == ProbeVerdict::Reconnect {
            let text = "reconnecting after a backlog with QoS 0 records, because a Mosquitto with \
                        `queue_qos0_messages` would deliver no further records with QoS 1 or 2";
            self.wire.event(AlarmKind::BacklogReconnect, text);
            self.disconnect(0);
            self.connect(now);
        }
    }

    fn on_committed(&mut self, now: Instant, epoch: Epoch) {
        self.inbound.on_committed(now, epoch, &mut self.wire);
        self.unconfirmed.on_committed(now, epoch);
        self.outbound.on_committed(now, epoch, &mut self.wire);
        self.inbound.window.recorder.join_commit(now);
        self.outbound.window.recorder.join_commit(now);
        self.identity.on_committed(now, self.config.name.as_str(), epoch, &mut self.wire);
    }

    fn on_synced(&mut self, now: Instant, record: u64) {
        self.wire.synced = self.wire.synced.max(record);
        self.inbound.on_synced(now, &mut self.wire);
        self.outbound.on_synced(&mut self.wire);
        if let ConnectionState::Preparing { connection, record } = self.state
            && record <= self.wire.synced
        {
            self.state = ConnectionState::Ready { connection, since: now };
        }
    }

    /// Runs after every input: sends what is due, asks for changed session state to be logged, and flushes
    /// all packets as one write.
    fn settle(&mut self, now: Instant) {
        if self.is_ready() {
            self.liveness.on_ready();
        } else {
            self.liveness.on_away(now);
        }
        if matches!(self.state, ConnectionState::Stopped) {
            return;
        }

        if let ConnectionState::Ready { since, .. } = self.state {
            if self.stopping.is_none() {
                self.subscriptions.pump(now, &mut self.wire);
                self.wire
                    .outputs
                    .extend(self.identity.poll_leave().map(|locations| SessionOutput::Leave { locations }));
            }
            self.outbound.pump(now, now >= since + QUIET_AFTER, &self.peer, &mut self.wire);
        }

        let id = self.config.name.as_str();
        self.inbound.window.emit(now, id, self.identity.incarnation(), &mut self.wire);
        self.outbound.window.emit(now, id, self.identity.incarnation(), &mut self.wire);
        let reuses_ids = self.inbound.reuses_ids();
        if self.identity.is_due(now, reuses_ids) {
            self.identity.emit(now, id, &self.subscriptions, reuses_ids, &mut self.wire);
        }

        let is_blocked = self.intake == IntakeState::Closed && !self.held.has_room();
        self.overflow.observe(now, is_blocked && self.stored_entries() > 0);

        let unanswered = self.outbound.unanswered(&self.wire);
        self.liveness.watch(now, unanswered, self.socket());
        if self.ping_at().is_some_and(|at| at <= now) {
            self.wire.send(&Packet::PingReq);
            self.liveness.on_ping_sent(now);
            self.inbound.on_ping_sent();
            self.unconfirmed.on_ping_sent();
            self.subscriptions.on_ping_sent(now);
        }

        self.catch_up.note_in_flight(self.inbound.in_flight());
        if self.probe_at().is_some_and(|at| at <= now) {
            self.wire.send(&Packet::PingReq);
            self.liveness.on_probe_sent(now);
            self.unconfirmed.on_ping_sent();
            self.catch_up.on_probe_sent(self.inbound.in_flight() + self.held.count());
        }
        if self.liveness.poll_repeat(now) {
            self.wire.send(&Packet::PingReq);
        }
        self.liveness.count_silence(now, unanswered);

        self.flush(now);
        self.stop_if_done(now);
    }

    /// Returns the timeout of the current state.
    fn link_due(&self) -> Option<Instant> {
        match self.state {
            ConnectionState::Waiting { until } => self.stopping.is_none().then_some(until),
            ConnectionState::Opening { since, .. }
            | ConnectionState::Connecting { since, .. }
            | ConnectionState::Freeing { since, .. } => Some(since + CONNECT_MAX),
            ConnectionState::Ready { since, .. } if self.outbound.waits_for_quiet() => {
                Some(since + QUIET_AFTER)
            }
            ConnectionState::Ready { .. } => self.subscriptions.poll_timeout(),
            ConnectionState::Listening { since, .. } if !self.takeovers.has_given_way => {
                Some(since + TAKEN_BACK_WITHIN)
            }
            ConnectionState::Listening { since, .. } => Some(since + USEFUL_AFTER),
            ConnectionState::Idle | ConnectionState::Preparing { .. } | ConnectionState::Stopped => None,
        }
    }

    fn ping_at(&self) -> Option<Instant> {
        if self.wire.connection.is_none() || self.liveness.is_waiting() {
            return None;
        }
        let subscriptions = self.subscriptions.probe_at(self.inbound.is_answered());
        // The probes for the end of the broker's queue confirm records too, and must get their turn.
        let may_confirm = self.is_ready() && self.catch_up.probe_at().is_none();
        let confirmation = if may_confirm { self.unconfirmed.ping_at() } else { None };
        let due = [self.liveness.ping_at(), self.inbound.probe_at(), subscriptions, confirmation];
        due.into_iter().flatten().min()
    }

    /// Returns when to send a PINGREQ that looks for the end of the broker's queue.
    fn probe_at(&self) -> Option<Instant> {
        let may_ping = matches!(self.state, ConnectionState::Ready { .. }) && !self.liveness.is_waiting();
        if may_ping { self.catch_up.probe_at() } else { None }
    }

    fn socket(&self) -> ReadState {
        if self.wants_bytes() { ReadState::Read } else { ReadState::Unread }
    }

    fn flush(&mut self, now: Instant) {
        if self.wire.bytes.is_empty() {
            return;
        }
        let bytes = self.wire.bytes.split().freeze();
        if let Some(connection) = self.connection() {
            self.liveness.on_sent(now);
            self.wire.outputs.push_back(SessionOutput::Transmit { connection, bytes });
        }
    }

    fn stop_if_done(&mut self, now: Instant) {
        let Some(deadline) = self.stopping else { return };
        let is_ready = matches!(self.state, ConnectionState::Ready { .. });
        let is_done = if is_ready {
            self.inbound.is_settled() && self.outbound.is_settled()
        } else {
            !self.inbound.window.is_dirty() && !self.outbound.is_committing()
        };
        if !is_done && now < deadline {
            return;
        }
        // A stopped session has no timeout, so handshakes that finished during the stop are recorded now.
        self.log_outbound_progress(now);
        if self.wire.connection.is_some() {
            self.disconnect(0);
        } else if let Some(connection) = self.connection() {
            self.wire.outputs.push_back(SessionOutput::Close { connection });
        }
        self.state = ConnectionState::Stopped;
        self.wire.connection = None;
        self.wire.outputs.push_back(SessionOutput::Stopped);
    }
}

/// Topic aliases that the broker may use (each costs a pointer; names are shared).
const TOPIC_ALIAS_MAXIMUM: u16 = 16;
/// The most PUBLISHes that the session sends unacknowledged, even if the broker allows more, because they
/// occupy the socket's send queue.
pub(crate) const WINDOW_MAX: u64 = 2048;
/// The longest packet that MQTT can carry.
const PACKET_BYTES_MAX: usize = 268_435_460;
/// The timeout for opening the socket, and then for CONNACK.
const CONNECT_MAX: Duration = Duration::from_secs(20);
/// A connection must last this long before the session tests a record that may have caused disconnects.
const QUIET_AFTER: Duration = Duration::from_secs(1);
/// MQTT 5 reason codes.
const MALFORMED_PACKET: u8 = 0x81;
const PROTOCOL_ERROR: u8 = 0x82;
const SESSION_TAKEN_OVER: u8 = 0x8E;
const TOPIC_ALIAS_INVALID: u8 = 0x94;
const PACKET_TOO_LARGE: u8 = 0x95;

#[cfg(test)]
mod tests;
