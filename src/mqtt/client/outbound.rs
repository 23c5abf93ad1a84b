//! The outbound half of a session: each record to publish and the state of its handshake.
//!
//! ```text
//! QoS 2   Send → put (s) → committed → PUBLISH … PUBREC → released → entry synced → PUBREL … PUBCOMP → done
//! QoS 1   Send → put (s) → committed → PUBLISH … PUBACK → done
//! QoS 0   Send →           committed → PUBLISH
//! refused by the broker → dead letter, s deleted → done
//! put off by the broker (0x97) → a pause → PUBLISH again
//! too old for a PUBLISH → see `expiry`
//! ```
//! Invariants:
//! - Entry s always has packet id 1 + s mod 65,534.
//! - A record is published only after the epoch that put it is committed.
//! - The entries in flight span at most the window, counted from the first unfinished entry.
//! - No PUBLISH has the DUP flag, not even a resend. Some brokers assume that they have already forwarded a
//!   DUP, even if the original never arrived (docs/internals/decisions/0015-a-resend-without-dup.md).
//! - PUBREL is sent only after the log entry that records the PUBREC is durable.

use std::collections::{BTreeMap, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::queue::shrink;
use fogfun_core::connector::shared_session::OutboxLoad;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Direction, Key};

use super::inbound::PACKET_ID_NOT_FOUND;
use super::io::{OutboxRecord, RefusalScope, SessionOutput};
use super::progress::HandshakeStage;
use super::reason::{QUOTA_EXCEEDED, describe_reason, describe_throttling};
use super::stored_values::{RecoveredSession, encode_outbox};
use super::subscriptions::REQUEST_PACKET_ID;
use super::window::{HandshakeState, HandshakeWindow, RELEASED_BEFORE_START};
use super::wire::OutputBuffer;
use crate::codec::Packet;
use crate::config::Qos;

mod expiry;
mod learned_limits;
mod pace;
mod record;
mod suspects;

use learned_limits::LearnedLimits;
use pace::PublishPacer;
use record::{packet_of, publish, record_bytes, unfit};
use suspects::{STRIKES_MAX, SuspectRecords, Verdict};

/// The outbox: the records that the session sends to the broker, and their handshakes.
#[derive(Debug)]
pub(super) struct Outbound {
    pub(super) window: HandshakeWindow<SentRecord>,
    /// QoS 0 records, which are never stored.
    instant: VecDeque<OutboxRecord>,
    instant_committed: u64,
    /// While the session is ready, entries below this number were published or resumed on this connection.
    cursor: u64,
    /// The entries whose PUBREC came from a broker session that may since have been lost unnoticed.
    doubted: Vec<u64>,
    /// How the broker answers a PUBREL with an unknown packet id. If a record may have been lost with the
    /// broker's session, this is tested once per connection, to learn whether a PUBCOMP proves delivery.
    unknown: UnknownIdAnswer,
    /// Entries that the broker refused, each with the epoch whose frame deletes it.
    refused: Vec<(u64, Option<Epoch>)>,
    suspects: SuspectRecords,
    learned: LearnedLimits,
    pace: PublishPacer,
    /// Until this time, the stored records that can expire wait for the length of the node's downtime.
    downtime_awaited_until: Option<Instant>,
    bytes: usize,
    /// Whether the working epoch has a record that is not a reading.
    has_urgent_record: bool,
    /// The working epoch's readings with QoS 1 or 2.
    readings: u64,
    pub(super) published: u64,
}

/// An outgoing record with QoS 1 or 2 whose handshake is not complete.
#[derive(Debug, Default)]
pub(super) struct SentRecord {
    /// `None` once the broker has refused the record.
    record: Option<OutboxRecord>,
    /// Whether the record may have been sent on an earlier connection. Always true for a recovered entry.
    was_sent: bool,
    /// The QoS with which the record was published on this connection.
    qos: Option<Qos>,
    history: RecordHistory,
    /// On how many connections an expired record has waited for the release of its packet id.
    releases: u32,
}

/// What has happened to a record before its present entry, or in an earlier run of the node.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
enum RecordHistory {
    #[default]
    New,
    /// It was sent in a session that the broker has lost.
    SentInLostSession,
    /// It was stored before the node's start, and may have been sent then.
    Recovered,
}

impl SentRecord {
    fn new(record: OutboxRecord, history: RecordHistory) -> Self {
        Self { record: Some(record), history, ..Self::default() }
    }
}

/// Whether the broker answers a PUBREL for an unknown packet id with "not found". Mosquitto does not, and
/// MQTT 3.1.1 cannot.
#[derive(Debug, Clone, Copy, PartialEq)]
enum UnknownIdAnswer {
    NotAsked,
    /// The broker answered the test PUBREL with success, or has not answered it yet.
    IsSuccess,
    IsNotFound,
}

/// A packet to which the broker owes an answer, with the number of its entry.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum UnansweredPacket {
    Publish(u64),
    PubRel(u64),
}

/// The broker's limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerLimits {
    pub(super) window: u64,
    pub(super) packet_bytes_max: usize,
    pub(super) qos_max: Qos,
    pub(super) retain_available: bool,
}

impl Outbound {
    pub(super) fn new(recovered: &mut RecoveredSession, incarnation: u64, spacing: Duration) -> Self {
        let progress = recovered.progress.remove(&(incarnation, Direction::Out)).unwrap_or_default();
        let mut forgotten = Vec::new();
        let mut deletable = Vec::new();
        let mut again = Vec::new();
        let mut stored = BTreeMap::new();
        let mut bytes = 0;

        for ((of, number), record) in std::mem::take(&mut recovered.outbox) {
            if of != incarnation {
                let old = recovered.progress.get(&(of, Direction::Out));
                if old.map_or(HandshakeStage::Open, |old| old.mark(number)) != HandshakeStage::Done {
                    again.push(record);
                }
                forgotten.push((of, number));
            } else if progress.mark(number) == HandshakeStage::Done {
                deletable.push(number);
            } else {
                bytes += record_bytes(&record);
                let entry = SentRecord::new(record, RecordHistory::Recovered);
                stored.insert(number, SentRecord { was_sent: true, ..entry });
            }
        }

        let mut window = HandshakeWindow::recover(Direction::Out, progress, stored);
        window.recorder.deletable = deletable;
        window.delete(forgotten);
        let mut outbound = Self {
            cursor: window.first(),
            window,
            instant: VecDeque::new(),
            instant_committed: 0,
            doubted: Vec::new(),
            unknown: UnknownIdAnswer::NotAsked,
            refused: Vec::new(),
            suspects: SuspectRecords::default(),
            learned: LearnedLimits::default(),
            pace: PublishPacer::new(spacing),
            downtime_awaited_until: None,
            bytes,
            has_urgent_record: false,
            readings: 0,
            published: 0,
        };

        for record in again {
            outbound.push_again(record, RecordHistory::Recovered);
        }
        outbound
    }

    /// Adds a record to the outbox. It is published after the current epoch is committed.
    pub(super) fn push(&mut self, record: OutboxRecord) {
        self.has_urgent_record = true;
        self.enqueue(record);
    }

    pub(super) fn push_reading(&mut self, record: OutboxRecord) {
        self.readings += u64::from(record.qos != Qos::AtMostOnce);
        self.enqueue(record);
    }

    /// Adds a record of a lost session.
    fn push_again(&mut self, record: OutboxRecord, history: RecordHistory) {
        self.has_urgent_record = true;
        self.bytes += record_bytes(&record);
        self.window.push(SentRecord::new(record, history));
    }

    fn enqueue(&mut self, record: OutboxRecord) {
        self.bytes += record_bytes(&record);
        if record.qos == Qos::AtMostOnce {
            self.instant.push_back(record);
            self.window.pass();
        } else {
            self.window.push(SentRecord::new(record, RecordHistory::New));
        }
    }

    /// Rewinds to the first unfinished entry for a new connection.
    pub(super) fn connected(&mut self) {
        self.cursor = self.window.first();
        self.unknown = UnknownIdAnswer::NotAsked;
        self.window.disconnected();
        self.suspects.connected();
        self.pace.connected();
        for entry in self.window.iter_mut() {
            entry.of.was_sent |= entry.of.qos.take().is_some();
        }
    }

    /// Handles a connection closed by the broker. Returns whether a record is the likely cause.
    pub(super) fn on_connection_lost(&mut self, wire: &mut OutputBuffer) -> bool {
        let sent = self.window.iter().take_while(|(number, _)| *number < self.cursor);
        let unanswered =
            sent.filter(|(_, entry)| entry.state == HandshakeState::Open && entry.of.qos.is_some()).last();
        let verdict = self.suspects.on_connection_lost(unanswered.map(|(number, _)| number + 1));
        if let Verdict::Guilty(number) = verdict
            && !self.learned.try_lower_qos(wire.protocol, self.qos_of(number))
        {
            let reason = format!(
                "this record was sent {STRIKES_MAX} times with no other record in flight, and each time the \
                 broker closed the connection. For a forbidden topic at RabbitMQ, set \
                 `mqtt.disconnect_on_unauthorized = false`"
            );
            self.refuse(number, reason, RefusalScope::Record, wire);
        }
        verdict != Verdict::Nothing
    }

    /// Logs that the broker has read the oldest record in flight but has not acknowledged it. That does not
    /// prove that QoS 2 is unsupported, so the session falls back to QoS 1 only if module.yaml no longer asks
    /// for QoS 2.
    pub(super) fn on_overdue(&mut self, may_lower_qos: bool, wire: &mut OutputBuffer) {
        let may_lack_qos = self.learned.may_lack(self.qos_of(self.window.first()));
        if may_lack_qos && may_lower_qos {
            self.learned.give_up_exactly_once();
        }
        let text = if may_lack_qos && !may_lower_qos {
            QOS_2_UNANSWERED.to_owned()
        } else {
            describe_throttling("the broker answers pings, but has not acknowledged a record")
        };
        wire.error(AlarmKind::BrokerThrottles, text);
    }

    /// Handles DISCONNECT. Returns whether its reason reveals a limit on the window or the QoS that CONNACK
    /// did not announce. No record is then blamed for the disconnect.
    pub(super) fn on_disconnect(&mut self, reason: u8) -> bool {
        self.learned.on_disconnect(reason)
    }

    /// Pauses publishing, after a DISCONNECT that says that the session sends records too fast.
    pub(super) fn slow_down(&mut self, now: Instant) {
        self.pace.pause(now);
    }

    /// When the next record that is delayed by pacing, or by an unknown downtime, may be published.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.pace.poll_timeout().into_iter().chain(self.downtime_awaited_until).min()
    }

    /// The time until which the `rate` delays the next record; `None` without a `rate`.
    pub(super) fn rests_until(&self) -> Option<Instant> {
        self.pace.rests_until()
    }

    /// Returns the QoS with which the entry was published on this connection.
    fn qos_of(&self, number: u64) -> Option<Qos> {
        self.window.entry(number).and_then(|entry| entry.of.qos)
    }

    /// Returns whether a record that may have caused disconnects waits to be tested, until the connection has
    /// lasted a second.
    pub(super) fn waits_for_quiet(&self) -> bool {
        self.suspects.waits_for_quiet
    }

    /// Sends PUBLISH or PUBREL for the committed entries that fit the in-flight window. `is_quiet` means that
    /// the connection has lasted long enough to test a record that may have caused earlier disconnects.
    pub(super) fn pump(
        &mut self,
        now: Instant,
        is_quiet: bool,
        peer: &BrokerLimits,
        wire: &mut OutputBuffer,
    ) {
        let peer = &self.learned.limit(peer);
        let end =
            self.window.committed().min(self.window.recorder.progress.first().saturating_add(peer.window));
        self.suspects.waits_for_quiet = false;
        self.pace.begin_round();

        while let Some(number) = self.pace.pop_postponed(now) {
            self.continue_entry(now, number, peer, wire);
        }
        while self.cursor < end {
            let number = self.cursor;
            let is_open = self.window.entry(number).is_some_and(|entry| entry.state == HandshakeState::Open);
            // A suspect waits for the handshakes before it, or a lost session would repeat those for ever.
            if is_open && self.suspects.contains(number) && number > self.window.first() {
                break;
            }
            if is_open && self.awaits_downtime(number) {
                break;
            }
            if is_open && !(self.pace.admit(now) && self.suspects.admit(number, is_quiet)) {
                break;
            }
            self.cursor += 1;
            self.continue_entry(now, number, peer, wire);
        }

        if self.suspects.is_isolating() {
            return;
        }
        while self.instant_ready() > 0
            && self.pace.admit_instant(now)
            && let Some(record) = self.instant.pop_front()
        {
            self.bytes -= record_bytes(&record);
            if record.has_expired(now) {
                report_refused(record, expiry::UNSENT.to_owned(), RefusalScope::Expired, wire);
                continue;
            }
            let packet = packet_of(now, &record, Qos::AtMostOnce, 0, peer);
            if let Some(reason) = unfit(&record, &packet, peer, wire.protocol) {
                report_refused(record, reason, RefusalScope::Record, wire);
                continue;
            }
            self.published += 1;
            publish(&record, &packet, peer, wire);
        }
        shrink(&mut self.instant);
    }

    /// Returns the number of committed QoS 0 records.
    fn instant_ready(&self) -> usize {
        let uncommitted = usize::try_from(self.window.passed() - self.instant_committed);
        self.instant.len().saturating_sub(uncommitted.unwrap_or(usize::MAX))
    }

    fn continue_entry(&mut self, now: Instant, number: u64, peer: &BrokerLimits, wire: &mut OutputBuffer) {
        if self.continue_expired(now, number, peer, wire) {
            return;
        }
        let Some(entry) = self.window.entry_mut(number) else {
            return;
        };

        match entry.state {
            HandshakeState::Done | HandshakeState::Refused => {}
            HandshakeState::Released { record } => {
                if self.unknown == UnknownIdAnswer::NotAsked && self.is_doubted(number, record) {
                    self.unknown = UnknownIdAnswer::IsSuccess;
                    wire.send(&Packet::PubRel { id: REQUEST_PACKET_ID, reason: 0 });
                }
                self.send_pubrel(number, record, wire);
            }
            HandshakeState::Open => {
                let Some(record) = &entry.of.record else { return };
                let qos = record.qos.min(peer.qos_max);
                let packet = packet_of(now, record, qos, packet_id(number), peer);
                if let Some(reason) = unfit(record, &packet, peer, wire.protocol) {
                    self.refuse(number, reason, RefusalScope::Record, wire);
                    return;
                }

                if qos < record.qos {
                    wire.error(AlarmKind::QosLowered, lowered(qos));
                }
                publish(record, &packet, peer, wire);
                self.published += u64::from(!entry.of.was_sent);
                entry.of.qos = Some(qos);
                self.pace.on_published(now, number);
                if qos == Qos::AtMostOnce {
                    self.finish(now, number);
                }
            }
        }
    }

    fn send_pubrel(&mut self, number: u64, record: u64, wire: &mut OutputBuffer) {
        if record <= wire.synced {
            wire.send(&Packet::PubRel { id: packet_id(number), reason: 0 });
        } else {
            self.window.owe(record, number);
        }
    }

    pub(super) fn on_puback(&mut self, now: Instant, id: u16, reason: u8, wire: &mut OutputBuffer) {
        match self.outstanding(id) {
            Some((number, HandshakeState::Open, Some(qos))) => {
                self.learned.on_puback(qos);
                if reason < 0x80 {
                    self.finish(now, number);
                } else {
                    self.on_failure(now, number, reason, wire);
                }
            }
            _ => wire.event(AlarmKind::UnknownPuback, unexpected(id)),
        }
    }

    pub(super) fn on_pubrec(&mut self, now: Instant, id: u16, reason: u8, wire: &mut OutputBuffer) {
        let outstanding = self.outstanding(id);
        if matches!(outstanding, Some((_, _, Some(Qos::ExactlyOnce)))) {
            self.learned.on_pubrec();
        }
        match outstanding {
            Some((number, HandshakeState::Open, Some(Qos::ExactlyOnce)))
                if reason < 0x80 || reason == PACKET_ID_IN_USE && self.may_be_there(number) =>
            {
                self.on_answered(number);
                self.window.release(now, number, now);
            }
            Some((number, HandshakeState::Open, Some(Qos::ExactlyOnce))) => {
                self.on_failure(now, number, reason, wire)
            }
            Some((number, HandshakeState::Released { record }, _)) => self.send_pubrel(number, record, wire),
            _ if reason < 0x80 => {
                wire.event(AlarmKind::UnknownPubrec, unexpected(id));
                wire.send(&Packet::PubRel { id, reason: PACKET_ID_NOT_FOUND });
            }
            _ => wire.event(AlarmKind::UnknownPubrec, unexpected(id)),
        }
    }

    pub(super) fn on_pubcomp(&mut self, now: Instant, id: u16, reason: u8, wire: &mut OutputBuffer) {
        match self.outstanding(id) {
            Some((number, HandshakeState::Released { .. }, _)) if self.is_released_after_expiry(number) => {
                self.give_up(number, wire);
            }
            Some((number, HandshakeState::Released { record }, _)) => {
                let is_proof = reason != PACKET_ID_NOT_FOUND && self.unknown == UnknownIdAnswer::IsNotFound;
                if !is_proof && self.is_doubted(number, record) {
                    self.log_unproven(number, wire);
                }
                self.finish(now, number);
            }
            _ if id == REQUEST_PACKET_ID && self.unknown == UnknownIdAnswer::IsSuccess => {
                if reason == PACKET_ID_NOT_FOUND {
                    self.unknown = UnknownIdAnswer::IsNotFound;
                }
            }
            _ => wire.event(AlarmKind::UnknownPubcomp, unexpected(id)),
        }
    }

    /// Handles a PUBACK or PUBREC whose reason code says that the broker did not accept the record.
    fn on_failure(&mut self, now: Instant, number: u64, reason: u8, wire: &mut OutputBuffer) {
        if reason != QUOTA_EXCEEDED {
            return self.refuse(number, describe_reason(reason), RefusalScope::from_reason(reason), wire);
        }
        let Some(entry) = self.window.entry_mut(number) else { return };
        entry.of.qos = None;
        entry.of.was_sent = true;
        self.suspects.answered(number);
        self.pace.postpone(now, number);
        wire.error(AlarmKind::BrokerThrottles, describe_throttling(&describe_reason(reason)));
    }

    fn on_answered(&mut self, number: u64) {
        self.suspects.answered(number);
        self.pace.on_answered(number);
    }

    /// Returns whether the broker may have the record from an earlier connection. If so, "packet identifier
    /// in use" refers to this record.
    fn may_be_there(&self, number: u64) -> bool {
        self.window.entry(number).is_some_and(|entry| entry.of.was_sent)
    }

    fn is_doubted(&self, number: u64, record: u64) -> bool {
        record == RELEASED_BEFORE_START || self.doubted.contains(&number)
    }

    /// Logs that a QoS 2 record may not have been delivered. Either an earlier PUBCOMP was lost, which is
    /// harmless, or the broker lost the session and the record with it. Both look the same on the wire
    /// (docs/internals/decisions/0007-releases-after-a-lost-session.md).
    fn log_unproven(&self, number: u64, wire: &mut OutputBuffer) {
        let record = self.window.entry(number).and_then(|entry| entry.of.record.as_ref());
        let (topic, id) = record.map_or(("", ""), |record| (&record.topic, record.message_id.as_str()));
        let id = if id.is_empty() { "without an id" } else { id };
        let text = "delivery is unconfirmed; the message is lost only if the broker lost the session";
        wire.event(AlarmKind::ReleaseUnproven, format!("{topic}: message {id}: {text}"));
    }

    /// Finds the entry with this packet id among those sent on this connection.
    fn outstanding(&self, id: u16) -> Option<(u64, HandshakeState, Option<Qos>)> {
        let offset = u64::from(id.checked_sub(1)?);
        let first = self.window.first();
        let number = first + (offset + PACKET_IDS - first % PACKET_IDS) % PACKET_IDS;
        if number >= self.cursor || offset >= PACKET_IDS {
            return None;
        }
        self.window.entry(number).map(|entry| (number, entry.state, entry.of.qos))
    }

    fn refuse(&mut self, number: u64, reason: String, scope: RefusalScope, wire: &mut OutputBuffer) {
        let Some(entry) = self.window.entry_mut(number) else {
            return;
        };
        entry.state = HandshakeState::Refused;
        let Some(record) = entry.of.record.take() else { return };
        self.on_answered(number);
        self.bytes -= record_bytes(&record);
        self.refused.push((number, None));
        report_refused(record, reason, scope, wire);
    }

    /// Drops all unfinished QoS 1 and 2 records, and returns how many. The next commit deletes them from
    /// storage.
    pub(super) fn drop_all(&mut self) -> u64 {
        let mut count = 0;
        for (number, entry) in (self.window.first()..).zip(self.window.iter_mut()) {
            let Some(record) = entry.of.record.take() else { continue };
            entry.state = HandshakeState::Refused;
            self.bytes -= record_bytes(&record);
            self.refused.push((number, None));
            count += 1;
        }
        count
    }

    pub(super) fn on_synced(&mut self, wire: &mut OutputBuffer) {
        while let Some(number) = self.window.pop_owed(wire.synced) {
            wire.send(&Packet::PubRel { id: packet_id(number), reason: 0 });
        }
    }

    fn finish(&mut self, now: Instant, number: u64) {
        if let Some(record) = self.window.finish(now, number).and_then(|sent| sent.record) {
            self.bytes -= record_bytes(&record);
        }
        self.on_answered(number);
        self.cursor = self.cursor.max(self.window.first());
    }

    pub(super) fn is_dirty(&self) -> bool {
        self.window.is_dirty() || self.has_new_refusal()
    }

    pub(super) fn may_commit_late(&self, peer: &BrokerLimits) -> bool {
        let readings_max = LATE_WINDOWS_MAX * self.learned.limit(peer).window;
        !self.has_urgent_record && !self.has_new_refusal() && self.readings < readings_max
    }

    fn has_new_refusal(&self) -> bool {
        self.refused.iter().any(|(_, cut)| cut.is_none())
    }

    /// Returns whether all records have been committed, published and acknowledged.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_committing() && self.entries() == 0
    }

    /// Returns whether the outbox has a change that is not committed yet.
    pub(super) fn is_committing(&self) -> bool {
        self.is_dirty() || self.window.is_committing()
    }

    pub(super) fn cut(&mut self, epoch: Epoch, id: &str, incarnation: u64, frame: &mut FrameBuilder) {
        self.has_urgent_record = false;
        self.readings = 0;

        let refused = self.refused.iter_mut().filter(|(_, cut)| cut.is_none());
        let refused = refused.map(|(number, cut)| {
            *cut = Some(epoch);
            *number
        });
        for number in self.window.recorder.deletable.drain(..).chain(refused) {
            frame.delete(&Key::Outbox { id, incarnation, number });
        }
        self.window.cut(epoch, (id, incarnation), frame, |entry| {
            entry.of.record.as_ref().map(|record| |out: &mut Vec<u8>| encode_outbox(record, out))
        });
    }

    pub(super) fn on_committed(&mut self, now: Instant, epoch: Epoch, wire: &mut OutputBuffer) {
        while let Some(committed) = self.window.pop_committed(epoch) {
            self.instant_committed = committed.passed;
        }
        let is_deleted = |(_, cut): &mut (u64, Option<Epoch>)| cut.is_some_and(|cut| cut <= epoch);
        for (number, _) in self.refused.extract_if(.., is_deleted) {
            self.window.finish(now, number);
        }
        self.cursor = self.cursor.max(self.window.first());
        if wire.connection.is_none() {
            let dropped = self.instant_ready();
            for record in self.instant.drain(..dropped) {
                self.bytes -= record_bytes(&record);
            }
            if dropped > 0 {
                wire.event(
                    AlarmKind::Qos0Dropped,
                    format!(
                        "dropped {dropped} QoS 0 records while the broker was unreachable; use QoS 1 or 2"
                    ),
                );
            }
        }
    }

    /// Marks all records that await PUBCOMP as possibly lost, because the broker may have lost the session
    /// unnoticed.
    pub(super) fn doubt(&mut self) {
        let released =
            self.window.iter().filter(|(_, entry)| matches!(entry.state, HandshakeState::Released { .. }));
        self.doubted = released.map(|(number, _)| number).collect();
    }

    /// Requeues the unfinished records in order under new numbers, after the broker has lost the session.
    /// Returns how many of them the broker may have got.
    pub(super) fn start_over(&mut self, incarnation: u64) -> usize {
        // RabbitMQ reports a lost session at every connect of a client without subscriptions, so the search
        // for a record that causes disconnects must outlast this.
        let unfinished = self.window.iter().filter(|(_, entry)| entry.of.record.is_some());
        self.suspects.renumber(unfinished.map(|(number, _)| number));

        let refused = self.refused.drain(..).filter(|(_, cut)| cut.is_none());
        self.window.delete(refused.map(|(number, _)| (incarnation, number)));
        let again = self.window.start_over(incarnation);
        self.cursor = 0;
        self.doubted.clear();

        let mut count = 0;
        for SentRecord { record, was_sent, qos, mut history, .. } in again.into_iter().map(|entry| entry.of) {
            let Some(record) = record else { continue };
            let has_left = was_sent || qos.is_some();
            if has_left && history == RecordHistory::New {
                history = RecordHistory::SentInLostSession;
            }
            self.bytes -= record_bytes(&record);
            self.push_again(record, history);
            count += usize::from(has_left);
        }
        count
    }

    pub(super) fn entries(&self) -> usize {
        self.window.count() + self.instant.len()
    }

    pub(super) fn stored_records(&self) -> impl Iterator<Item = &OutboxRecord> {
        self.window.iter().filter_map(|(_, entry)| entry.of.record.as_ref())
    }

    pub(super) fn in_flight(&self) -> u64 {
        self.cursor.saturating_sub(self.window.first())
    }

    pub(super) fn load(&self, peer: &BrokerLimits) -> OutboxLoad {
        let in_flight = self.in_flight();
        OutboxLoad {
            queued: (self.entries() as u64).saturating_sub(in_flight),
            in_flight,
            window: self.learned.limit(peer).window,
            spacing: self.pace.spacing(),
            paused_until: self.pace.paused_until(),
        }
    }

    /// Returns the size of the window if it is all that holds back further records.
    pub(super) fn full_window(&self, peer: &BrokerLimits) -> Option<u64> {
        let OutboxLoad { queued, in_flight, window, .. } = self.load(peer);
        (queued > 0 && in_flight >= window && self.pace.poll_timeout().is_none()).then_some(window)
    }

    /// Returns the packet of the oldest record in flight that the broker has yet to answer. Returns `None` if
    /// that record waits for the disk or for the end of a pause.
    pub(super) fn unanswered(&self, wire: &OutputBuffer) -> Option<UnansweredPacket> {
        let number = self.window.first();
        let oldest = if self.in_flight() > 0 { self.window.entry(number)? } else { return None };
        match oldest.state {
            HandshakeState::Open if oldest.of.qos.is_some() => Some(UnansweredPacket::Publish(number)),
            HandshakeState::Released { record } if record <= wire.synced => {
                Some(UnansweredPacket::PubRel(number))
            }
            _ => None,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.window.memory_bytes() + self.instant.len() * size_of::<OutboxRecord>()
    }

    /// Panics if the parts of the outbox contradict each other.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        self.window.check_progress();
        let records = self.stored_records().chain(&self.instant);
        assert_eq!(self.bytes, records.map(record_bytes).sum::<usize>(), "the outbox miscounts its bytes");
        assert!(self.cursor <= self.window.committed(), "an entry was sent before its commit");

        for (number, entry) in self.window.iter() {
            let is_unfinished = matches!(entry.state, HandshakeState::Open | HandshakeState::Released { .. });
            assert_eq!(entry.of.record.is_some(), is_unfinished, "entry {number} and its record disagree");

            if entry.state == HandshakeState::Open {
                let is_queued = number >= self.cursor || self.pace.is_postponed(number);
                let is_in_flight = entry.of.qos.is_some();
                assert_ne!(is_queued, is_in_flight, "entry {number} must be either queued or in flight");
            }
        }
    }
}

pub(super) fn packet_id(number: u64) -> u16 {
    u16::try_from(1 + number % PACKET_IDS).unwrap_or(1)
}

/// The log text for a broker that supports only a lower QoS.
fn lowered(qos: Qos) -> String {
    let outcome = if qos == Qos::AtMostOnce { "may be lost" } else { "may arrive twice" };
    let qos = qos as u8;
    format!(
        "the broker supports QoS {qos} at most, so messages {outcome}: write `qos: {qos}` for this egress"
    )
}

/// The log text for an acknowledgement that matches no record in flight.
fn unexpected(id: u16) -> String {
    format!("the broker acknowledged packet {id}, which is not in flight; no record is affected")
}

fn report_refused(mut record: OutboxRecord, reason: String, scope: RefusalScope, wire: &mut OutputBuffer) {
    record.hide_url();
    if scope != RefusalScope::Expired {
        wire.error(AlarmKind::PublishRefused, format!("{}: {reason}", record.topic));
    }
    wire.outputs.push_back(SessionOutput::Refused { record, reason, scope });
}

const QOS_2_UNANSWERED: &str = "the broker answers pings, but does not acknowledge QoS 2 records. If it does \
    not support QoS 2, write `qos: 1` in each egress. If it has a rate limit, set `rate`";
/// This many windows of readings end the wait for a late commit. A command queues behind them, and with QoS 2
/// each window costs it a sync. Chosen: three windows of Mosquitto hold two seconds of a busy house.
const LATE_WINDOWS_MAX: u64 = 3;
/// EMQX's answer to a PUBLISH whose packet id is in use.
const PACKET_ID_IN_USE: u8 = 0x91;
/// The number of packet ids for records. The remaining id is reserved for SUBSCRIBE and UNSUBSCRIBE.
pub(super) const PACKET_IDS: u64 = 65_534;
