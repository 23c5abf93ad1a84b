//! The connection of a client that the listener has accepted: the packets that wait in it, and whether it is
//! alive.
//!
//! A PUBLISH waits here while the workers accept no records, and the packets after it are still handled. The
//! listener stops reading the socket only when too many PUBLISHes wait. That time does not count against the
//! keep-alive.
//!
//! A record with QoS 0 is sent to its subscribers first, and waits only for the ingresses. If no waiting
//! PUBLISH has been accepted for a second, the connection is *stuck*, and waiting QoS 0 records are dropped
//! to make room. A stuck connection whose client also publishes with QoS 0 may buffer more QoS 1 and 2
//! records, so that the QoS 0 records behind them are still read.
//!
//! A client whose socket is not read gets no PINGRESP, and may close its connection although it is alive. So
//! after such a *stall* it has one and a half times its keep-alive to reconnect, before its will is
//! published. A client also gets time to reconnect if its CONNECT waited long for an answer, or if a standby
//! closed its connection.

use std::net::SocketAddr;

use embassy_time::{Duration, Instant};
use fogfun_core::state::epoch::Epoch;

use super::lateness::DeliveryDelay;
use super::waiting_publishes::{WaitingByteLimits, WaitingPublishes};
use crate::codec::cursor::{DisconnectReason, code};
use crate::codec::fields::kind;
use crate::config::Qos;
use crate::listener::config::{ListenerConfig, STALL_MIN, TLS_BYTES, silence_max};
use crate::listener::context::ListenerContext;
use crate::listener::io::SocketCommand;
use crate::listener::records::topic_hash::TopicHash;
use crate::listener::wire::handshakes::CompletedConnect;
use crate::listener::wire::reader::{ClientPacket, PacketReader, Publish};
use crate::listener::wire::writer::PacketWriter;

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) peer: SocketAddr,
    pub(crate) writer: PacketWriter,
    pub(crate) lateness: DeliveryDelay,
    pub(crate) is_bridge: bool,
    pub(super) is_resumed: bool,
    /// Whether reading from this client is paused until storage has caught up with the retained values.
    pub(crate) is_throttled: bool,
    /// Whether the client has published with QoS 0.
    pub(super) uses_qos_0: bool,
    is_encrypted: bool,
    /// The CONNACK, until its epoch is committed. All packets wait for it.
    connack: Option<(Epoch, Vec<u8>)>,
    pub(crate) reader: PacketReader,
    waiting: WaitingPublishes,
    progress: PublishProgress,
    reading: ReadState,
    /// Whether the socket is closed. The bytes received from it are still handled.
    is_ended: bool,
    pub(crate) silence_max: Option<Duration>,
    pub(crate) heard_at: Instant,
    /// Set once the client has missed its keep-alive: the end of a short extra wait, in case its packet is
    /// still unread in the socket.
    keep_alive_grace_until: Option<Instant>,
    /// Since when the socket is not read because PUBLISHes wait.
    held_since: Option<Instant>,
    /// Until this time, a closed connection does not trigger the client's will, so that the client can
    /// reconnect.
    grace_until: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadState {
    On,
    /// The socket is not read, because the listener cannot process more packets of this client now.
    Paused,
    /// The socket is not read, because the client does not read the acknowledgements that are sent to it.
    Choked,
}

/// Whether the waiting PUBLISHes are making progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PublishProgress {
    /// A PUBLISH was last passed on at this time, or the first one began to wait.
    At(Instant),
    Stuck,
}

impl Connection {
    /// Creates the connection of an admitted client. `origin` is the hash of the client id, and `connack` is
    /// sent once its epoch is committed.
    pub(crate) fn new(
        now: Instant,
        arrival: CompletedConnect,
        origin: u64,
        connack: (Epoch, Vec<u8>),
        config: &ListenerConfig,
    ) -> Self {
        let CompletedConnect { connection, peer, connect, bytes, is_encrypted, is_paused, is_ended, .. } =
            arrival;
        Self {
            peer,
            writer: PacketWriter::new(connection, &connect, config),
            lateness: DeliveryDelay::default(),
            is_bridge: connect.is_bridge,
            is_resumed: false,
            is_throttled: false,
            uses_qos_0: false,
            is_encrypted,
            connack: Some(connack),
            reader: PacketReader::new(connect.version, origin, config.packet_bytes_max, bytes),
            waiting: WaitingPublishes::default(),
            progress: PublishProgress::At(now),
            reading: if is_paused { ReadState::Paused } else { ReadState::On },
            is_ended,
            silence_max: silence_max(connect.keep_alive_s),
            heard_at: now,
            keep_alive_grace_until: None,
            held_since: None,
            grace_until: Instant::MIN,
        }
    }

    pub(crate) fn on_received(&mut self, now: Instant, bytes: &[u8]) {
        self.reader.push(bytes);
        self.restart_timeout(now);
    }

    pub(crate) fn on_closed(&mut self) {
        self.is_ended = true;
        self.keep_alive_grace_until = None;
        self.writer.on_drained();
    }

    /// Gives the client time to reconnect before its will is published, in case this connection closes.
    pub(super) fn await_return(&mut self, now: Instant) {
        self.grace_until = self.grace_until.max(now + RETURN_TIME_MAX);
    }

    /// Restarts the client's keep-alive timeout from now.
    pub(crate) fn restart_timeout(&mut self, now: Instant) {
        self.heard_at = now;
        self.keep_alive_grace_until = None;
    }

    /// Sends the CONNACK and the acknowledgements whose epochs are committed.
    pub(crate) fn release(&mut self, context: &mut ListenerContext<'_>) {
        if let Some((_, connack)) = self.connack.take_if(|(awaited, _)| context.is_committed(*awaited)) {
            if !self.is_ended {
                context.state.wire.to(self.writer.connection).extend_from_slice(&connack);
            }
            self.restart_timeout(context.now);
        }
        self.writer.release(context);
    }

    /// Returns the next packet that may be handled.
    pub(crate) fn next(
        &mut self,
        now: Instant,
        bounds: WaitingByteLimits,
    ) -> Result<Option<ClientPacket>, DisconnectReason> {
        if self.wanted_reading(bounds) == ReadState::On { self.reader.next(now) } else { Ok(None) }
    }

    pub(crate) fn push_waiting(&mut self, now: Instant, publish: Publish) {
        if self.waiting.is_empty() && self.progress != PublishProgress::Stuck {
            self.progress = PublishProgress::At(now);
        }
        self.waiting.push_back(publish);
    }

    /// Removes and returns the first waiting PUBLISH, unless an earlier record of its topic waits in another
    /// connection.
    pub(super) fn pop_waiting(&mut self, context: &mut ListenerContext<'_>) -> Option<Publish> {
        if self.waiting.iter().next()?.is_delayed_by(&context.state.held) {
            context.resume_soon();
            return None;
        }
        self.progress = PublishProgress::At(context.now);
        self.waiting.pop_front()
    }

    /// Removes the first QoS 0 record that waited for earlier records of its topic and no longer has to.
    /// Returns it with its index.
    pub(crate) fn take_freed(&mut self, is_free: impl Fn(&Publish) -> bool) -> Option<(usize, Publish)> {
        let is_freed = |it: &Publish| it.qos == Qos::AtMostOnce && it.place.is_some() && is_free(it);
        let (index, mut publish) = self.waiting.take_first(is_freed)?;
        publish.place = None;
        Some((index, publish))
    }

    /// Puts back what [`take_freed`](Self::take_freed) has removed.
    pub(crate) fn put_back(&mut self, index: usize, publish: Publish) {
        self.waiting.insert(index, publish);
    }

    /// Whether this QoS 1 record repeats one that still waits to be accepted, or whose PUBACK is not sent
    /// yet.
    pub(super) fn has_copy_of(&self, publish: &Publish) -> bool {
        let is_copy = |it: &Publish| (it.qos, it.id, it.hash) == (Qos::AtLeastOnce, publish.id, publish.hash);
        self.waiting.iter().any(is_copy) || self.writer.owes_puback(publish.id, publish.hash)
    }

    /// Whether a record of this topic waits in this connection and has not been sent to its subscribers.
    pub(crate) fn holds(&self, topic: TopicHash) -> bool {
        self.waiting.iter().any(|publish| publish.topic == topic && !publish.is_relayed)
    }

    /// When the connection will count as stuck, unless one of its waiting PUBLISHes is accepted before then.
    pub(super) fn stuck_at(&self) -> Option<Instant> {
        match self.progress {
            PublishProgress::At(time) if self.has_waiting() => Some(time + STALL_MIN),
            _ => None,
        }
    }

    /// If no waiting PUBLISH was accepted for a second, drops the oldest QoS 0 records until the socket can
    /// be read again. Those that the subscribers already have are dropped first. Returns how many were
    /// dropped.
    pub(super) fn unblock(&mut self, bounds: WaitingByteLimits, context: &mut ListenerContext<'_>) -> u64 {
        if self.stuck_at().is_some_and(|at| at <= context.now) {
            self.progress = PublishProgress::Stuck;
        }
        if self.progress != PublishProgress::Stuck || !self.has_waiting() {
            return 0;
        }
        // The client has sent DISCONNECT, so close the socket. Its records can wait without it.
        if !self.is_ended && self.reader.peek() == Some(kind::DISCONNECT) {
            self.close_socket(context);
        }
        // If memory is short and the client has disconnected, drop all its waiting records. None was
        // acknowledged.
        if self.is_ended && bounds.usual < SMALL_BYTES_MAX {
            let dropped = self.waiting_at_most_once();
            self.waiting = WaitingPublishes::default();
            return dropped;
        }
        let mut dropped = 0;
        while self.waiting.bytes() > bounds.usual && self.waiting.take_first(|it| it.is_relayed).is_some() {
            dropped += 1;
        }
        // Drop unrelayed records last: no subscriber has them yet, and they may be their topic's last value.
        while self.waiting.bytes() > self.waiting_bytes_max(bounds)
            && self.waiting.take_first(|it| it.qos == Qos::AtMostOnce).is_some()
        {
            dropped += 1;
        }
        dropped
    }

    /// Counts the waiting QoS 0 records. Only these are lost with the connection, as the client resends the
    /// others.
    pub(super) fn waiting_at_most_once(&self) -> u64 {
        self.waiting.iter().filter(|publish| publish.qos == Qos::AtMostOnce).count() as u64
    }

    /// The records with QoS 1 and 2 that the client has sent, and that have had no answer.
    pub(crate) fn unacknowledged(&self) -> u64 {
        let waiting = self.waiting.iter().filter(|publish| publish.qos != Qos::AtMostOnce).count();
        (waiting + self.writer.unanswered()) as u64
    }

    /// Closes the socket. The bytes received from it are still handled.
    pub(super) fn close_socket(&mut self, context: &mut ListenerContext<'_>) {
        context.state.wire.push(SocketCommand::Close { connection: self.writer.connection });
        self.on_closed();
    }

    /// Drops the waiting PUBLISHes with this packet id after its PUBREL. They are repeats, but would now look
    /// new.
    pub(super) fn forget_waiting(&mut self, id: u16) {
        self.waiting.retain(|publish| publish.id != id);
    }

    /// Called after the client was served: frees spare buffers, and pauses or resumes reading its socket.
    pub(crate) fn finish(&mut self, bounds: WaitingByteLimits, context: &mut ListenerContext<'_>) {
        self.reader.compact();
        if !self.is_ended {
            self.writer.finish(context);
        }
        self.waiting.finish(&context.state.held);
        let wanted = self.wanted_reading(bounds);
        let before = std::mem::replace(&mut self.reading, wanted);
        if (before == ReadState::On) != (wanted == ReadState::On) {
            let connection = self.writer.connection;
            let is_wanted = wanted == ReadState::On;
            context.state.wire.push(SocketCommand::Read { connection, is_wanted });
        }
        if before == ReadState::Paused {
            self.restart_timeout(context.now);
            self.grace_until = self.grace_end(context.now);
        }
        let is_held = wanted == ReadState::Paused && self.has_waiting();
        self.held_since = is_held.then(|| self.held_since.unwrap_or(context.now));
    }

    /// When the client's keep-alive expires or, if the socket is closed, when its time to reconnect ends.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        if self.reading == ReadState::Paused {
            return None;
        }
        if self.is_ended && self.heard_at < self.grace_until {
            return Some(self.keep_alive_grace_until.unwrap_or(self.grace_until));
        }
        Some(self.keep_alive_grace_until.unwrap_or(self.heard_at + self.silence_max?))
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Result<(), DisconnectReason> {
        if self.poll_timeout().is_none_or(|due| now < due)
            || self.keep_alive_grace_until.replace(now + KEEP_ALIVE_GRACE).is_none()
        {
            return Ok(());
        }
        Err(DisconnectReason {
            code: code::KEEP_ALIVE_TIMEOUT,
            text: "nothing within its keep-alive interval",
        })
    }

    /// Whether the client has stalled within a large packet for so long that it may be disconnected to free
    /// memory.
    pub(crate) fn has_paused(&self, now: Instant) -> bool {
        self.large_bytes() > 0 && now >= self.heard_at + PACKET_PAUSE_MIN
    }

    /// Whether the CONNACK has been sent.
    pub(super) fn is_welcomed(&self) -> bool {
        self.connack.is_none()
    }

    /// Whether records can be sent to the client.
    pub(crate) fn is_open(&self) -> bool {
        self.is_welcomed() && !self.is_ended
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether the socket is closed, all received bytes are handled, and the client's time to reconnect is
    /// over.
    pub(crate) fn is_over(&self, now: Instant, bounds: WaitingByteLimits) -> bool {
        self.is_ended
            && self.waiting.is_empty()
            && self.wanted_reading(bounds) == ReadState::On
            && !self.may_return(now)
    }

    /// Whether the client still has time to reconnect before its will is published. It gets that time if a
    /// stall of the node or the stop of a standby may have caused its disconnect.
    pub(super) fn may_return(&self, now: Instant) -> bool {
        now < self.grace_end(now)
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn awaits_commit(&self) -> bool {
        self.connack.is_some() || self.writer.has_answers()
    }

    /// The bytes of a large packet that is incomplete.
    pub(crate) fn large_bytes(&self) -> usize {
        let bytes = self.reader.unread_bytes();
        if bytes > SMALL_BYTES_MAX && self.reading == ReadState::On { bytes } else { 0 }
    }

    /// The memory of large packets, whether they are incomplete or wait.
    pub(super) fn large_memory_bytes(&self) -> usize {
        self.large_bytes() + self.waiting.bytes().saturating_sub(2 * SMALL_BYTES_MAX)
    }

    /// The memory that the connection takes, apart from large packets.
    pub(crate) fn memory_bytes(&self) -> usize {
        let packets = self.reader.unread_bytes() + self.waiting.bytes() - self.large_memory_bytes();
        let of_tls = if self.is_encrypted { TLS_BYTES } else { 0 };
        size_of::<Self>() + of_tls + packets + self.reader.alias_bytes() + self.writer.answer_bytes()
    }

    fn grace_end(&self, now: Instant) -> Instant {
        let is_stalled = self.held_since.is_some_and(|since| now >= since + STALL_MIN);
        match self.silence_max {
            Some(silence_max) if is_stalled => now + silence_max,
            _ => self.grace_until,
        }
    }

    fn waiting_bytes_max(&self, bounds: WaitingByteLimits) -> usize {
        let holds_up_qos_0 = self.uses_qos_0 && self.progress == PublishProgress::Stuck;
        if holds_up_qos_0 { bounds.with_qos_0 } else { bounds.usual }
    }

    fn wanted_reading(&self, bounds: WaitingByteLimits) -> ReadState {
        let bytes_max = self.waiting_bytes_max(bounds);
        // A DISCONNECT must not overtake the records before it.
        let is_full = self.waiting.bytes() > bytes_max
            || self.has_waiting() && self.reader.peek() == Some(kind::DISCONNECT);
        if self.connack.is_some() || is_full || self.is_throttled {
            ReadState::Paused
        } else if self.writer.answer_bytes() <= ANSWERS_PER_WAITING * bounds.usual {
            ReadState::On
        } else if self.writer.has_answers() {
            ReadState::Paused
        } else {
            ReadState::Choked
        }
    }
}

/// The bytes of PUBLISHes that may normally wait in one connection. A packet above this size counts as large,
/// and is charged to a memory budget that all clients share.
pub(crate) const SMALL_BYTES_MAX: usize = 16 * 1024;
/// The bytes of PUBLISHes that may wait in a stuck connection whose client also publishes with QoS 0, so that
/// its QoS 0 records are still read (chosen: a common client's window of records of several KiB each).
pub(crate) const STUCK_BYTES_MAX: usize = 256 * 1024;
/// The listener stops reading a client when its unsent acknowledgements take this many times the memory
/// allowed for its waiting PUBLISHes. That is about 6,000 acknowledgements.
const ANSWERS_PER_WAITING: usize = 16;
/// After this pause within a packet, a client counts as stalled (chosen: a working link delivers some bytes
/// sooner).
const PACKET_PAUSE_MIN: Duration = Duration::from_secs(10);
/// How long a will is delayed if the cluster may have caused its client's disconnect (chosen: a standby
/// restarts in less, and devices retry within ten seconds).
const RETURN_TIME_MAX: Duration = Duration::from_secs(30);
/// The extra wait after a client's keep-alive expires, in case its packet is still unread in the socket
/// (chosen: reading a thousand sockets takes less).
const KEEP_ALIVE_GRACE: Duration = Duration::from_millis(200);
