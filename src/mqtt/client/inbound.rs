//! The inbound half of a session: each received record and the state of its handshake.
//!
//! ```text
//! QoS 2   PUBLISH → accepted (a) → committed → PUBREC … PUBREL → released → entry synced → PUBCOMP
//!                 → duplicate filter → done
//! QoS 1   PUBLISH → accepted     → committed → PUBACK
//! ```
//! Invariants:
//! - PUBREC and PUBACK are sent after the commit, and only on a connection on which that PUBLISH arrived.
//! - A packet id in the accepted set is not processed again.
//! - PUBCOMP is sent only after the log entry that records the PUBREL is durable.
//! - The duplicate filter drops only a DUP PUBLISH with the content of a record whose PUBREL has arrived, and
//!   only until the broker is known to have received the PUBCOMP.
//! - [`FinishedRecords`] are consulted only while the broker is *catching up*: from the start
//!   of a connection until it sends a new record, or answers a PINGREQ with nothing in flight. By then it has
//!   sent everything that it had kept for the session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Direction, Key};
use fogfun_core::state::value::encode;

use super::content::ContentFingerprint;
use super::finished_records::FinishedRecords;
use super::io::ConnectionNumber;
use super::progress::HandshakeStage;
use super::stored_values::{AcceptedValue, RecoveredSession};
use super::window::{HandshakeState, HandshakeWindow};
use super::wire::OutputBuffer;
use crate::codec::{Packet, Publish};
use crate::config::Qos;

/// The handshakes of the records that the broker sends to the session.
#[derive(Debug)]
pub(super) struct InboundHandshakes {
    pub(super) window: HandshakeWindow<AcceptedPublish>,
    by_packet: BTreeMap<u16, u64>,
    /// The QoS 1 records that are accepted and not yet acknowledged, by packet id.
    once: BTreeMap<u16, Qos1Publish>,
    once_order: VecDeque<(u64, u16)>,
    /// PUBCOMPs sent on this connection that the broker is not yet known to have received.
    unproven: VecDeque<(u64, Instant)>,
    /// How many entries of `unproven` were sent before the unanswered PINGREQ. Its PINGRESP confirms those.
    probed: Option<usize>,
    /// Packet ids in flight on this connection. The broker may have up to `receive_maximum`.
    outstanding: BTreeSet<u16>,
    finished: FinishedRecords,
    /// Set while the broker may still be resending old records after a connect. Holds the time of the next
    /// PINGREQ, which checks whether it has finished.
    catching_up: Option<Instant>,
    /// Whether no record has been in flight since the last PINGREQ.
    is_quiet: bool,
    /// Whether the first new QoS 2 record of this connection has yet to arrive.
    is_first: bool,
    receive_maximum: u16,
    pub(super) duplicates_filtered: u64,
}

/// A received QoS 2 PUBLISH that the node has accepted, and whose handshake is not complete.
#[derive(Debug, Default)]
pub(super) struct AcceptedPublish {
    packet_id: u16,
    content: ContentFingerprint,
    /// The last connection on which the PUBLISH arrived.
    came_on: Option<ConnectionNumber>,
    /// Whether PUBREL arrived before the commit. A correct broker never does this.
    released_early: bool,
}

#[derive(Debug)]
struct Qos1Publish {
    serial: u64,
    content: ContentFingerprint,
    came_on: Option<ConnectionNumber>,
    committed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DuplicateCheck {
    /// The PUBLISH is new. The caller accepts it with [`InboundHandshakes::accept`].
    New,
    /// The PUBLISH is a repeat and needs no further handling.
    Repeat,
}

/// How a QoS 2 PUBLISH relates to earlier records with its packet id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PacketIdMatch {
    /// The packet id is not in use.
    Nothing,
    /// The PUBLISH repeats the record with this entry number, whose PUBREL has not arrived.
    Accepted(u64),
    /// The PUBLISH repeats the record with this entry number, whose PUBREL has already arrived.
    Released(u64),
    /// The PUBLISH repeats a record whose handshake is complete.
    FinishedRecords,
    /// The PUBLISH is a new record. It reuses the packet id of the entry with this number, so the broker has
    /// finished that entry's handshake.
    Other(u64),
}

impl InboundHandshakes {
    pub(super) fn new(
        recovered: &mut RecoveredSession,
        incarnation: u64,
        forget: bool,
        receive_maximum: u16,
    ) -> Self {
        let mut progress = recovered.progress.remove(&(incarnation, Direction::In)).unwrap_or_default();
        let mut forgotten = Vec::new();
        let mut deletable = Vec::new();
        let mut stored = BTreeMap::new();
        let mut by_packet = BTreeMap::new();
        let newest = recovered.accepted.iter().rev().find(|((of, _), _)| *of == incarnation);
        let mut finished = FinishedRecords::new(newest.map_or(0, |(_, value)| value.packet_id));

        for ((of, number), value) in std::mem::take(&mut recovered.accepted) {
            if of != incarnation || forget {
                forgotten.push((of, number));
                if of == incarnation {
                    // Mark the entry as done, so that its number is not reused. Otherwise one log frame could
                    // both delete this entry and store a new one under the same key.
                    progress.finish_below(number + 1);
                }
            } else if progress.mark(number) == HandshakeStage::Done {
                if !finished.recover(number, &value) {
                    deletable.push(number);
                }
            } else {
                let packet_id = value.packet_id;
                let content = ContentFingerprint { hash: value.hash, message_id: value.message_id(0) };
                stored.insert(number, AcceptedPublish { packet_id, content, ..AcceptedPublish::default() });

                // The broker has reused the packet id before PUBREL, and the node crashed before it logged
                // the end of the older handshake. No packet would ever finish that one.
                if let Some(older) = by_packet.insert(packet_id, number)
                    && progress.mark(older) == HandshakeStage::Open
                {
                    stored.remove(&older);
                    forgotten.push((of, older));
                }
            }
        }
        if recovered.session.reuses_ids {
            finished.give_up();
        }

        let mut window = HandshakeWindow::recover(Direction::In, progress, stored);
        window.recorder.deletable = deletable;
        window.delete(forgotten);
        Self {
            window,
            by_packet,
            once: BTreeMap::new(),
            once_order: VecDeque::new(),
            unproven: VecDeque::new(),
            probed: None,
            outstanding: BTreeSet::new(),
            finished,
            catching_up: None,
            is_quiet: false,
            is_first: true,
            receive_maximum,
            duplicates_filtered: 0,
        }
    }

    /// Handles CONNACK. Schedules a PINGREQ, whose answer shows that the broker will not resend the records
    /// whose PUBREL has already arrived. They can then leave the duplicate filter.
    pub(super) fn connected(&mut self, now: Instant) {
        self.disconnected();
        if self.finished.is_counting() && !(self.finished.is_empty() && self.by_packet.is_empty()) {
            self.catching_up = Some(now + PROBE_DELAY);
        }
        let released =
            self.window.iter().filter(|(_, entry)| matches!(entry.state, HandshakeState::Released { .. }));
        self.unproven.extend(released.map(|(number, _)| (number, now)));
    }

    pub(super) fn disconnected(&mut self) {
        self.unproven.clear();
        self.probed = None;
        self.outstanding.clear();
        self.window.disconnected();
        self.catching_up = None;
        self.is_first = true;
    }

    /// Checks whether a QoS 1 or 2 PUBLISH is a repeat, and answers it if so.
    pub(super) fn judge(
        &mut self,
        now: Instant,
        publish: &Publish,
        wire: &mut OutputBuffer,
    ) -> DuplicateCheck {
        let content = ContentFingerprint::new(publish);
        self.outstanding.insert(publish.id);
        self.is_quiet = false;
        if publish.qos != Qos::ExactlyOnce {
            return self.judge_once(publish, content, wire);
        }

        match self.known(publish, content, wire.connection) {
            PacketIdMatch::Nothing => return DuplicateCheck::New,
            PacketIdMatch::Other(number) => {
                if self.window.entry(number).is_some_and(|entry| entry.state == HandshakeState::Open) {
                    wire.event(
                        AlarmKind::PacketIdReused,
                        format!(
                            "the broker reused packet id {} before PUBREL; the record counts as new",
                            publish.id
                        ),
                    );
                }
                self.finish(now, number);
                return DuplicateCheck::New;
            }
            PacketIdMatch::FinishedRecords => {
                log_redelivery(publish, wire);
                wire.send(&Packet::PubRec { id: publish.id, reason: 0 });
            }
            PacketIdMatch::Accepted(number) => self.on_duplicate(number, publish, wire),
            PacketIdMatch::Released(number) => {
                self.on_duplicate(number, publish, wire);
                self.duplicates_filtered += 1;
                self.unproven.retain(|(unproven, _)| *unproven != number);
                self.probed = None;
                wire.event(
                    AlarmKind::GuardHit,
                    format!(
                        "the broker resent packet {} after PUBREL; the duplicate was ignored",
                        publish.id
                    ),
                );
            }
        }
        DuplicateCheck::Repeat
    }

    fn on_duplicate(&mut self, number: u64, publish: &Publish, wire: &mut OutputBuffer) {
        let is_committed = number < self.window.committed();
        let Some(entry) = self.window.entry_mut(number) else { return };
        if !publish.dup && entry.of.came_on != wire.connection {
            log_redelivery(publish, wire);
        }
        entry.of.came_on = wire.connection;
        if is_committed {
            wire.send(&Packet::PubRec { id: publish.id, reason: 0 });
        }
    }

    /// Classifies a QoS 2 PUBLISH by the earlier use of its packet id.
    ///
    /// A broker normally marks a resend with DUP. After restoring a save, however, it resends the queued
    /// records without DUP, and soon reuses their ids for new records. So while the broker is catching up, a
    /// record with the same id and content counts as a repeat.
    fn known(
        &self,
        publish: &Publish,
        content: ContentFingerprint,
        connection: Option<ConnectionNumber>,
    ) -> PacketIdMatch {
        let is_again = publish.dup || self.catching_up.is_some();
        let found =
            self.by_packet.get(&publish.id).and_then(|number| Some((*number, self.window.entry(*number)?)));
        match found {
            None if self.catching_up.is_some() && self.finished.holds(publish.id, content) => {
                PacketIdMatch::FinishedRecords
            }
            None => PacketIdMatch::Nothing,
            Some((number, entry)) if !content.may_repeat(entry.of.content) => PacketIdMatch::Other(number),
            Some((number, entry)) => match entry.state {
                HandshakeState::Open if is_again || entry.of.came_on == connection => {
                    PacketIdMatch::Accepted(number)
                }
                HandshakeState::Released { .. }
                    if publish.dup || is_again && entry.of.came_on != connection =>
                {
                    PacketIdMatch::Released(number)
                }
                _ => PacketIdMatch::Other(number),
            },
        }
    }

    /// Returns whether a QoS 1 PUBLISH repeats an unacknowledged record. Equal id and content are not enough:
    /// it must also have DUP or arrive twice on one connection, since a duplicate does less harm than a loss.
    fn is_known_once(
        &self,
        publish: &Publish,
        content: ContentFingerprint,
        connection: Option<ConnectionNumber>,
    ) -> bool {
        let once = self.once.get(&publish.id);
        once.is_some_and(|once| {
            content.may_repeat(once.content) && (publish.dup || once.came_on == connection)
        })
    }

    fn judge_once(
        &mut self,
        publish: &Publish,
        content: ContentFingerprint,
        wire: &mut OutputBuffer,
    ) -> DuplicateCheck {
        if !self.is_known_once(publish, content, wire.connection) {
            return DuplicateCheck::New;
        }
        let Some(once) = self.once.get_mut(&publish.id) else {
            return DuplicateCheck::New;
        };
        once.came_on = wire.connection;
        if once.committed {
            self.once.remove(&publish.id);
            self.outstanding.remove(&publish.id);
            wire.send(&Packet::PubAck { id: publish.id, reason: 0 });
        }
        DuplicateCheck::Repeat
    }

    /// Returns whether the PUBLISH is certainly a repeat. A repeat is answered even while new records must
    /// wait.
    pub(super) fn is_repeat(&self, publish: &Publish, wire: &OutputBuffer) -> bool {
        let content = ContentFingerprint::new(publish);
        match publish.qos {
            Qos::AtMostOnce => false,
            Qos::AtLeastOnce => self.is_known_once(publish, content, wire.connection),
            Qos::ExactlyOnce => !matches!(
                self.known(publish, content, wire.connection),
                PacketIdMatch::Nothing | PacketIdMatch::Other(_)
            ),
        }
    }

    /// Starts the handshake of a new PUBLISH in the current epoch. It is acknowledged after that epoch's
    /// commit.
    pub(super) fn accept(&mut self, publish: &Publish, wire: &OutputBuffer) {
        let content = ContentFingerprint::new(publish);
        match publish.qos {
            Qos::AtMostOnce => {}
            Qos::AtLeastOnce => {
                let serial = self.window.pass();
                self.once_order.push_back((serial, publish.id));
                let once = Qos1Publish { serial, content, came_on: wire.connection, committed: false };
                self.once.insert(publish.id, once);
                self.finished.pass(publish.id);
            }
            Qos::ExactlyOnce => {
                self.finished.give(publish.id, std::mem::take(&mut self.is_first));
                if !publish.dup {
                    self.catching_up = None;
                }
                let number = self.window.push(AcceptedPublish {
                    packet_id: publish.id,
                    content,
                    came_on: wire.connection,
                    released_early: false,
                });
                self.by_packet.insert(publish.id, number);
            }
        }
    }

    /// Returns whether this record was accepted before under any packet id, or `None` if that is unknown.
    pub(super) fn remembers(&self, publish: &Publish) -> Option<bool> {
        if publish.qos != Qos::ExactlyOnce {
            return None;
        }
        if self.has_accepted_since(0, publish) {
            return Some(true);
        }
        // Answer "no" only if all records of this session are still remembered. Otherwise this record may be
        // one of the forgotten ones.
        let remembered = self.finished.count() + self.open_since(0).count();
        (remembered as u64 == self.window.next()).then_some(false)
    }

    /// Returns whether this record is known to equal the QoS 2 record number `first`, or a later one.
    pub(super) fn has_accepted_since(&self, first: u64, publish: &Publish) -> bool {
        if publish.qos != Qos::ExactlyOnce {
            return false;
        }
        let hash = ContentFingerprint::new(publish).hash;
        // A broker finishes its handshakes in order, so the newest finished records are the right ones.
        let accepted = usize::try_from(self.window.next().saturating_sub(first)).unwrap_or(usize::MAX);
        let finished = accepted.saturating_sub(self.open_since(first).count());
        self.finished.holds_among(finished, hash) || self.open_since(first).any(|it| it.content.hash == hash)
    }

    fn open_since(&self, first: u64) -> impl Iterator<Item = &AcceptedPublish> {
        let since = self.window.iter().filter(move |(number, _)| *number >= first);
        since.filter(|(_, entry)| entry.state != HandshakeState::Done).map(|(_, entry)| &entry.of)
    }

    /// The number that the next QoS 2 record gets.
    pub(super) fn next_number(&self) -> u64 {
        self.window.next()
    }

    /// Acknowledges a PUBLISH without passing it to any function. Nothing has to become durable, so the
    /// acknowledgement is sent at once.
    pub(super) fn decline(&mut self, publish: &Publish, wire: &mut OutputBuffer) {
        let id = publish.id;
        let reason = 0;
        match publish.qos {
            Qos::AtMostOnce => return,
            Qos::AtLeastOnce => {
                self.outstanding.remove(&id);
                wire.send(&Packet::PubAck { id, reason });
            }
            Qos::ExactlyOnce => wire.send(&Packet::PubRec { id, reason }),
        }
        self.finished.pass(id);
    }

    /// Returns whether all records of this connection have been acknowledged.
    pub(super) fn is_answered(&self) -> bool {
        self.outstanding.is_empty()
    }

    /// A lower bound on the number of records that the broker has sent and that are not yet acknowledged.
    pub(super) fn in_flight(&self) -> usize {
        self.outstanding.len().max(self.window.owed())
    }

    pub(super) fn on_pubrel(&mut self, now: Instant, id: u16, wire: &mut OutputBuffer) {
        let committed = self.window.committed();
        let number = self.by_packet.get(&id).copied();
        let Some((number, entry)) = number.and_then(|number| Some((number, self.window.entry_mut(number)?)))
        else {
            self.complete_unknown(id, wire);
            return;
        };
        match entry.state {
            HandshakeState::Open if number < committed => self.release(now, number),
            HandshakeState::Open => entry.of.released_early = true,
            HandshakeState::Released { record } => {
                self.forget_proof(number);
                if record <= wire.synced {
                    self.complete(now, number, wire);
                } else {
                    self.window.owe(record, number);
                }
            }
            HandshakeState::Refused | HandshakeState::Done => self.complete_unknown(id, wire),
        }
    }

    /// Handles a repeated PUBREL, which shows that the broker did not get the PUBCOMP. Removes that PUBCOMP
    /// from the list of those that the next PINGRESP confirms.
    fn forget_proof(&mut self, number: u64) {
        let Some(at) = self.unproven.iter().position(|(unproven, _)| *unproven == number) else { return };
        self.unproven.remove(at);
        if let Some(probed) = &mut self.probed
            && at < *probed
        {
            *probed -= 1;
        }
    }

    fn complete_unknown(&mut self, id: u16, wire: &mut OutputBuffer) {
        self.outstanding.remove(&id);
        wire.send(&Packet::PubComp { id, reason: PACKET_ID_NOT_FOUND });
    }

    fn release(&mut self, now: Instant, number: u64) {
        let is_urgent = (self.window.owed() + 1) * 2 >= usize::from(self.receive_maximum);
        let sync_by = if is_urgent { now } else { now + PUBCOMP_WAIT };
        self.window.release(now, number, sync_by);
    }

    fn complete(&mut self, now: Instant, number: u64, wire: &mut OutputBuffer) {
        let Some(entry) = self.window.entry(number) else { return };
        let id = entry.of.packet_id;
        self.outstanding.remove(&id);
        wire.send(&Packet::PubComp { id, reason: 0 });
        self.unproven.push_back((number, now));
    }

    pub(super) fn on_synced(&mut self, now: Instant, wire: &mut OutputBuffer) {
        while let Some(number) = self.window.pop_owed(wire.synced) {
            self.complete(now, number, wire);
        }
    }

    /// Returns when to send a PINGREQ, whose answer proves that the broker has received earlier PUBCOMPs.
    pub(super) fn probe_at(&self) -> Option<Instant> {
        if self.probed.is_some() {
            return None;
        }
        let caught_up = if self.outstanding.is_empty() { self.catching_up } else { None };
        let proven = self.unproven.front().map(|(_, at)| *at + PROBE_DELAY);
        [caught_up, proven].into_iter().flatten().min()
    }

    pub(super) fn on_ping_sent(&mut self) {
        self.probed = Some(self.unproven.len());
        self.is_quiet = self.outstanding.is_empty();
    }

    /// Handles PINGRESP, which proves that the broker has read everything sent before the PINGREQ.
    /// `holds_none` means that no received PUBLISH waits to be accepted. Returns whether no record was in
    /// flight or waiting.
    pub(super) fn on_pong(&mut self, now: Instant, holds_none: bool) -> bool {
        let is_caught_up = self.is_quiet && holds_none;
        self.catching_up = if is_caught_up { None } else { self.catching_up.map(|_| now + PROBE_DELAY) };
        for _ in 0..self.probed.take().unwrap_or(0) {
            if let Some((number, _)) = self.unproven.pop_front() {
                self.finish(now, number);
            }
        }
        is_caught_up
    }

    fn finish(&mut self, now: Instant, number: u64) {
        let is_stored = self.window.is_cut(number);
        let Some(AcceptedPublish { packet_id, content, .. }) = self.window.finish(now, number) else {
            return;
        };
        if is_stored {
            self.finished.push(packet_id, content);
        }
        if self.by_packet.get(&packet_id) == Some(&number) {
            self.by_packet.remove(&packet_id);
        }
    }

    /// Returns whether all accepted records have been committed and acknowledged.
    pub(super) fn is_settled(&self) -> bool {
        !self.window.is_committing() && self.window.owed() == 0
    }

    pub(super) fn cut(&mut self, epoch: Epoch, id: &str, incarnation: u64, frame: &mut FrameBuilder) {
        let delete = |number| frame.delete(&Key::Accepted { id, incarnation, number });
        if let Some((number, page)) = self.finished.cut(&mut self.window.recorder.deletable, delete) {
            frame.put(&Key::Accepted { id, incarnation, number }, |out| encode(&page, out));
        }
        self.window.cut(epoch, (id, incarnation), frame, |entry| {
            let AcceptedPublish { packet_id, content, .. } = entry.of;
            let value = AcceptedValue::new(packet_id, content.hash, Vec::new(), &[content.message_id]);
            (entry.state != HandshakeState::Done).then_some(move |out: &mut Vec<u8>| encode(&value, out))
        });
    }

    pub(super) fn on_committed(&mut self, now: Instant, epoch: Epoch, wire: &mut OutputBuffer) {
        while let Some(committed) = self.window.pop_committed(epoch) {
            for number in committed.entries {
                self.entry_committed(now, number, wire);
            }
            let is_committed = |(serial, _): &mut (u64, u16)| *serial < committed.passed;
            while let Some((serial, id)) = self.once_order.pop_front_if(is_committed) {
                self.once_committed(serial, id, wire);
            }
        }
    }

    fn entry_committed(&mut self, now: Instant, number: u64, wire: &mut OutputBuffer) {
        let Some(entry) = self.window.entry(number).filter(|entry| entry.state == HandshakeState::Open)
        else {
            return;
        };
        if wire.connection.is_none() || entry.of.came_on != wire.connection {
            return;
        }
        wire.send(&Packet::PubRec { id: entry.of.packet_id, reason: 0 });
        if entry.of.released_early {
            self.release(now, number);
        }
    }

    fn once_committed(&mut self, serial: u64, id: u16, wire: &mut OutputBuffer) {
        let Some(once) = self.once.get_mut(&id).filter(|once| once.serial == serial) else {
            return;
        };
        once.committed = true;
        if wire.connection.is_some() && once.came_on == wire.connection {
            self.once.remove(&id);
            self.outstanding.remove(&id);
            wire.send(&Packet::PubAck { id, reason: 0 });
        }
    }

    /// Forgets the unfinished handshakes after the broker has lost the session.
    pub(super) fn start_over(&mut self, incarnation: u64) {
        self.window.start_over(incarnation);
        let pages = self.finished.start_over();
        self.window.delete(pages.map(|number| (incarnation, number)));
        self.by_packet.clear();
        self.once.clear();
        self.once_order.clear();
        self.disconnected();
    }

    /// Returns whether the broker reuses packet ids immediately. The session stores this flag.
    pub(super) fn reuses_ids(&self) -> bool {
        !self.finished.is_counting()
    }

    pub(super) fn unfinished(&self) -> usize {
        self.by_packet.len() + self.once.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.window.memory_bytes()
            + self.window.count() * MAP_ENTRY_BYTES
            + self.once.len() * (size_of::<Qos1Publish>() + MAP_ENTRY_BYTES)
            + self.finished.memory_bytes()
    }

    /// Panics if the handshakes and their indexes contradict each other.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        self.window.check_progress();
        assert!(self.probed.unwrap_or(0) <= self.unproven.len(), "a PINGRESP would prove too many PUBCOMPs");

        for (id, number) in &self.by_packet {
            let entry = self.window.entry(*number).filter(|entry| entry.state != HandshakeState::Done);
            assert_eq!(
                entry.map(|entry| entry.of.packet_id),
                Some(*id),
                "a packet id has outlived its entry"
            );
        }

        for (number, entry) in self.window.iter() {
            if entry.state == HandshakeState::Open {
                let is_known = self.by_packet.get(&entry.of.packet_id) == Some(&number);
                assert!(is_known, "a repeat of entry {number} would count as new");

                let is_unproven = self.unproven.iter().any(|(unproven, _)| *unproven == number);
                assert!(!is_unproven, "a PINGRESP would finish entry {number} before its PUBREL");
            }
        }

        for (id, once) in &self.once {
            let awaits_commit = self.once_order.contains(&(once.serial, *id));
            assert_ne!(once.committed, awaits_commit, "packet {id} must be committed or await its commit");
        }
    }
}

/// Logs that the broker resent a finished record, or resent one without DUP. Both mean that it has lost
/// state.
fn log_redelivery(publish: &Publish, wire: &mut OutputBuffer) {
    let topic = String::from_utf8_lossy(&publish.topic);
    if publish.dup {
        let text = "the broker resent a completed record, probably after a crash; the duplicate was ignored";
        wire.event(AlarmKind::GivenAgain, format!("{topic}: {text}"));
    } else {
        let text = "ignored a record with the same packet id and content as an earlier one. The broker \
                    probably resent it after a crash; if it was new, it is lost";
        wire.event(AlarmKind::RepeatSuspected, format!("{topic}: {text}"));
    }
}

/// The longest delay of the disk sync that a PUBCOMP waits for. Once half of Receive Maximum awaits PUBCOMP,
/// the sync is due at once.
const PUBCOMP_WAIT: Duration = Duration::from_millis(50);
/// The delay from a PUBCOMP to the PINGREQ whose answer proves that the broker has received the PUBCOMP.
const PROBE_DELAY: Duration = Duration::from_millis(500);
/// MQTT 5: packet identifier not found.
pub(super) const PACKET_ID_NOT_FOUND: u8 = 0x92;
/// The approximate size of an entry in a small `BTreeMap`, in bytes.
const MAP_ENTRY_BYTES: usize = 24;
