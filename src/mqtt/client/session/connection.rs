//! Opens and closes a session's connections, and reads the broker's limits from CONNACK.

use fogfun_core::admin::AlarmKind;
use ring::digest::{SHA256, digest};

use super::identity::NewSessionCause;
use super::*;
use crate::client::reason::{
    CONNECT_UNANSWERED, QUOTA_EXCEEDED, RATE_TOO_HIGH, describe_connack, may_be_in_use,
};
use crate::client::wire::ErrorKind;

impl Session {
    pub(super) fn connection(&self) -> Option<ConnectionNumber> {
        match self.state {
            ConnectionState::Opening { connection, .. }
            | ConnectionState::Connecting { connection, .. }
            | ConnectionState::Preparing { connection, .. }
            | ConnectionState::Listening { connection, .. }
            | ConnectionState::Freeing { connection, .. }
            | ConnectionState::Ready { connection, .. } => Some(connection),
            ConnectionState::Idle | ConnectionState::Waiting { .. } | ConnectionState::Stopped => None,
        }
    }

    pub(super) fn connect(&mut self, now: Instant) {
        self.last_connection.0 += 1;
        let connection = self.last_connection;
        if now < self.doubts_until {
            self.outbound.doubt();
        }
        self.state = ConnectionState::Opening { connection, since: now };
        self.wire.outputs.push_back(SessionOutput::Connect { connection });
    }

    pub(super) fn on_connected(&mut self, now: Instant, connection: ConnectionNumber) {
        if !matches!(self.state, ConnectionState::Opening { connection: opening, .. } if opening == connection)
        {
            return;
        }
        self.state = ConnectionState::Connecting { connection, since: now };
        self.clean_start |= self.stale_ids.take_if(|ids| ids.are_refused()).is_some();
        let config = &self.config;
        self.wire.send(&Packet::Connect(Connect {
            clean_start: self.clean_start && !self.listens_first,
            topic_alias_maximum: TOPIC_ALIAS_MAXIMUM,
            run_id: self.run_id.clone(),
            ..Connect::from_session(config, config.client_id.clone()).with_password(self.password.as_ref())
        }));
    }

    pub(super) fn on_connack(&mut self, now: Instant, connection: ConnectionNumber, ack: &ConnAck) {
        if ack.reason != 0 {
            self.wire
                .error(AlarmKind::ConnectRefused, describe_connack(self.config.broker.protocol, ack.reason));
            self.wire.last_error_kind =
                if may_be_in_use(ack.reason) { ErrorKind::IdRefused } else { ErrorKind::Refused };
            self.close(now);
            return;
        }

        let is_for_backlog = self.catch_up.is_reconnecting();
        self.reconnections =
            Some(Reconnections::continued(self.reconnections, now.as_millis(), is_for_backlog));

        // With MQTT 3.1.1 the broker chooses its window, and does not say which.
        let window = match self.config.broker.protocol {
            Protocol::V5 => self.config.receive_maximum,
            Protocol::V311 => RECEIVE_MAXIMUM_V311,
        };
        self.catch_up.on_connack(now, ack, window);
        if self.listens_first {
            if !ack.session_present {
                self.identity.on_created_by_listening();
            }
            self.wire.connection = Some(connection);
            self.liveness.on_connack(now, ticks(self.config.keep_alive));
            self.state = ConnectionState::Listening { connection, since: now };
            return;
        }

        if !ack.session_present || ack.is_declared || ack.qos_max < Qos::ExactlyOnce {
            self.stale_ids = None;
        }
        if let Some(stale_ids) = &mut self.stale_ids {
            stale_ids.connected(&mut self.wire);
            self.state = ConnectionState::Freeing { connection, since: now };
            return;
        }

        if self.clean_start {
            self.clean_start = false;
            if self.config.broker.protocol == Protocol::V311 {
                // A 3.1.1 clean session ends with its connection, so reconnect with a persistent one.
                self.wire.event(AlarmKind::CleanStart, "discarded the old session at the broker");
                self.disconnect(0);
                self.connect(now);
                return;
            }
        }

        self.doubts_until = self.doubts_until.min(now + CONNECT_LATE_MAX);
        self.adopt_broker_limits(now, ack);
        self.wire.connection = Some(connection);
        self.subscriptions.connected(now, ack, &mut self.wire);
        self.reports.connected(ack.wants_reports);
        self.takeovers.is_site = ack.wants_reports;
        self.identity.note_declared(now, ack.is_declared);
        self.identity.note_entries(now, &self.subscriptions);
        if let Some(cause) = self.identity.on_connack(now, ack.session_present, self.config.is_egress()) {
            self.begin_incarnation(now, ack.session_present, cause);
        }

        if self.takeovers.has_given_way {
            self.state = ConnectionState::Listening { connection, since: now };
            return;
        }

        // Wait until the log entry that records the new broker session is durable. An earlier connection may
        // have emitted that entry, and closed before it was synced.
        let record = self.identity.entry();
        self.state = if record <= self.wire.synced {
            ConnectionState::Ready { connection, since: now }
        } else {
            ConnectionState::Preparing { connection, record }
        };
        self.inbound.connected(now);
        self.outbound.connected();
    }

    /// Applies the limits and the keep-alive that CONNACK grants, and reports a shortened session expiry.
    fn adopt_broker_limits(&mut self, now: Instant, ack: &ConnAck) {
        self.peer = peer_of(&self.config, Some(ack));
        let granted = ack.keep_alive_seconds.map(|seconds| Duration::from_secs(u64::from(seconds)));
        self.liveness.on_connack(now, granted.unwrap_or(ticks(self.config.keep_alive)));

        let expiry = self.config.session_expiry.as_secs();
        if ack.session_expiry_seconds.is_some_and(|granted| u64::from(granted) < expiry) {
            let text = "the broker keeps the session for less than `sessionExpiry`, so a long outage \
                        loses records; raise the broker's limit";
            self.wire.error(AlarmKind::SessionExpiryLowered, text);
        }
    }

    /// Starts over with a new broker session (an incarnation): drops the old handshakes, and requeues unsent
    /// records.
    fn begin_incarnation(&mut self, now: Instant, session_present: bool, cause: NewSessionCause) {
        let old = self.identity.incarnation();
        // Log the old session's progress first. Otherwise a crash before the commit that renumbers the
        // unfinished records would make finished ones look unfinished.
        let id = self.config.name.as_str();
        self.inbound.window.recorder.make_due(now);
        self.inbound.window.emit(now, id, old, &mut self.wire);
        self.outbound.window.recorder.make_due(now);
        self.outbound.window.emit(now, id, old, &mut self.wire);
        self.inbound.start_over(old);
        let again = self.outbound.start_over(old);
        if old > 0 {
            self.report_renewal(now, cause, again);
        }
        self.subscriptions.start_over(&self.config, session_present);
        let id = self.config.name.as_str();
        self.identity.renew(now, id, &self.subscriptions, self.inbound.reuses_ids(), &mut self.wire);
    }

    /// Deletes the records of the outbox, and returns how many. The next connection discards the broker's
    /// session, because the broker may hold their packet ids and would mistake later records for repeats.
    pub fn drop_unsent(&mut self, now: Instant) -> u64 {
        let count = self.outbound.drop_all();
        if count > 0 {
            if self.connection().is_some() {
                self.close(now);
            }
            self.clean_start = true;
            self.identity.abandon(now);
            self.settle(now);
        }
        count
    }

    pub(super) fn on_disconnect(&mut self, now: Instant, reason: u8) {
        if self.is_ready() && matches!(reason, RATE_TOO_HIGH | QUOTA_EXCEEDED) {
            // The broker throttles this client. Do not blame a record or a second client for the disconnect.
            self.wire.error(AlarmKind::BrokerThrottles, describe_throttling(&describe_reason(reason)));
            self.outbound.slow_down(now);
            return self.close(now);
        }
        self.wire.error(AlarmKind::BrokerDisconnects, describe_reason(reason));
        self.wire.last_error_kind = ErrorKind::Refused;
        if let Some(connection) = self.connection() {
            self.wire.outputs.push_back(SessionOutput::Close { connection });
        }
        if matches!(self.state, ConnectionState::Ready { .. }) && self.outbound.on_disconnect(reason) {
            self.backoff.reset();
            self.takeovers.on_explained();
            self.lose_connection(now);
            return;
        }
        self.on_connection_lost(now, reason == SESSION_TAKEN_OVER);
    }

    /// Handles a connection closed by the broker or the network. The cause may be a record, another client
    /// with the same id, or something unrelated.
    pub(super) fn on_connection_lost(&mut self, now: Instant, is_taken_over: bool) {
        let gives_way = match self.state {
            ConnectionState::Listening { .. } => true,
            ConnectionState::Ready { since, .. } => {
                let is_for_record = !is_taken_over && self.outbound.on_connection_lost(&mut self.wire);
                if is_for_record {
                    self.backoff.reset();
                    self.takeovers.on_explained();
                }
                !is_for_record && self.takeovers.on_connection_lost(now - since, is_taken_over)
            }
            ConnectionState::Preparing { .. } => {
                self.takeovers.on_connection_lost(Duration::MIN, is_taken_over)
            }
            ConnectionState::Connecting { .. } if self.config.broker.protocol == Protocol::V5 => {
                self.wire.error(AlarmKind::ConnectRefused, CONNECT_UNANSWERED);
                false
            }
            ConnectionState::Opening { .. } => {
                self.takeovers.on_explained();
                false
            }
            _ => false,
        };
        self.lose_connection(now);

        if gives_way {
            let pause = self.takeovers.pause();
            let id = &self.config.client_id;
            let minutes = pause.as_secs().div_ceil(60);
            let text = format!(
                "another client seems to use the client id `{id}`; trying again in {minutes} min. Give \
                 each node its own `clientId`, or write `oneSession: true` if the broker allows a device only \
                 one connection"
            );
            self.wire.error(AlarmKind::SessionTakenOver, text);
            let until = now + pause;
            self.wire.outputs.push_back(SessionOutput::GiveWay { until });
            self.takeovers.give_way();
            self.state = ConnectionState::Waiting { until };
        }
    }

    /// Disconnects until `until`, because another session of this node has detected a second user of its
    /// client id. A session that has been stably connected ignores this.
    pub(super) fn on_give_way(&mut self, now: Instant, until: Instant) {
        if let ConnectionState::Ready { since, .. } = self.state {
            self.takeovers.on_lasted(now - since);
        }
        if self.takeovers.is_new() && !matches!(self.state, ConnectionState::Idle | ConnectionState::Stopped)
        {
            self.close(now);
            self.takeovers.give_way();
            self.state = ConnectionState::Waiting { until };
        }
    }

    /// Handles a packet while the session only checks whether another client uses its client id. Records are
    /// not acknowledged, so the broker resends them later, except those with QoS 0.
    pub(super) fn on_packet_while_listening(&mut self, now: Instant, packet: &Packet) {
        match packet {
            Packet::Disconnect { reason } => self.on_disconnect(now, *reason),
            Packet::PingResp => self.liveness.end_wait(),
            Packet::Publish(publish) if publish.qos == Qos::AtMostOnce => {
                self.wire.event(
                    AlarmKind::Qos0Dropped,
                    "dropped a QoS 0 record while checking the session at the broker",
                );
            }
            _ => {}
        }
    }

    /// Handles a packet while the session sends a PUBREL for every packet id, to free those that the broker
    /// still holds. Incoming records are ignored; the broker resends them on the next connection.
    pub(super) fn on_packet_while_freeing(
        &mut self,
        now: Instant,
        connection: ConnectionNumber,
        packet: &Packet,
    ) {
        let (Packet::PubComp { .. }, Some(stale_ids)) = (packet, &mut self.stale_ids) else {
            return self.on_packet_while_listening(now, packet);
        };
        stale_ids.on_pubcomp(&mut self.wire);
        self.state = ConnectionState::Freeing { connection, since: now };
        if stale_ids.are_free() {
            self.stale_ids = None;
            self.disconnect(0);
            self.connect(now);
        }
    }

    /// Closes the connection after a protocol violation by the broker. Under MQTT 5, sends the reason first.
    pub(super) fn give_up(&mut self, now: Instant, reason: u8, text: String) {
        self.wire.error(AlarmKind::BrokerBrokeProtocol, text);
        if self.config.broker.protocol == Protocol::V5 && self.wire.connection.is_some() {
            self.wire.send(&Packet::Disconnect { reason });
            self.flush(now);
        }
        self.close(now);
    }

    pub(super) fn disconnect(&mut self, reason: u8) {
        let Some(connection) = self.connection() else {
            return;
        };
        self.wire.send(&Packet::Disconnect { reason });
        let bytes = self.wire.bytes.split().freeze();
        self.wire.outputs.push_back(SessionOutput::Transmit { connection, bytes });
        self.wire.outputs.push_back(SessionOutput::Close { connection });
        self.forget_connection();
    }

    pub(super) fn close(&mut self, now: Instant) {
        if let Some(connection) = self.connection() {
            self.flush(now);
            self.wire.outputs.push_back(SessionOutput::Close { connection });
        }
        self.lose_connection(now);
    }

    /// Forgets the closed connection, and schedules a reconnect. The backoff is reset if the connection was
    /// usable for 10 s, and grows otherwise.
    pub(super) fn lose_connection(&mut self, now: Instant) {
        if matches!(self.state, ConnectionState::Ready { since, .. } if since + USEFUL_AFTER <= now) {
            self.backoff.reset();
        }
        self.forget_connection();
        self.state = ConnectionState::Waiting { until: now + self.backoff.pause() };
    }

    pub(super) fn forget_connection(&mut self) {
        if matches!(self.state, ConnectionState::Opening { .. } | ConnectionState::Connecting { .. }) {
            // The broker may now have lost the session unnoticed: the missing CONNACK may have reported a new
            // session, or the broker may be down and restart from an older save.
            self.doubts_until = Instant::MAX;
        }
        self.drop_held();
        self.reader.clear();
        self.wire.bytes.clear();
        self.wire.connection = None;
        self.liveness.end_wait();
        self.inbound.disconnected();
        self.outbound.connected();
    }
}

/// An unanswered CONNECT of this or an earlier process may still arrive, and create a session unnoticed.
/// Linux keeps retransmitting for a closed socket for about this long.
const CONNECT_LATE_MAX: Duration = Duration::from_secs(120);

/// Derives the id of this run of the site, which CONNECT tells the hub. The seed is hashed to keep it secret,
/// because the node's listener derives the client ids that it assigns from the same seed.
pub(super) fn run_id_of(seed: u64) -> String {
    hex::encode(&digest(&SHA256, &seed.to_be_bytes()).as_ref()[..8])
}

pub(super) fn peer_of(config: &SessionConfig, ack: Option<&ConnAck>) -> BrokerLimits {
    let announced = match config.broker.protocol {
        Protocol::V5 => ack.and_then(|ack| ack.receive_maximum).unwrap_or(u16::MAX),
        Protocol::V311 => RECEIVE_MAXIMUM_V311,
    };
    let packet_bytes_max = ack.and_then(|ack| ack.packet_bytes_max);
    BrokerLimits {
        window: u64::from(announced.max(1)).min(WINDOW_MAX),
        packet_bytes_max: packet_bytes_max
            .and_then(|bytes| usize::try_from(bytes).ok())
            .unwrap_or(PACKET_BYTES_MAX),
        qos_max: ack.map_or(Qos::ExactlyOnce, |ack| ack.qos_max),
        retain_available: ack.is_none_or(|ack| ack.retain_available),
    }
}
