//! The connection of a client that the listener has accepted: what waits in it, and whether it is alive.
//!
//! A PUBLISH waits here while the intake is closed, and the packets after it are still handled. The listener
//! stops reading the socket only when too many PUBLISHes wait. That time does not count against the
//! keep-alive.
//!
//! A record with QoS 0 is relayed to its subscribers first, and waits only for the ingresses. If no waiting
//! PUBLISH has been passed on for a second, the connection is *stuck*, and such records are dropped to make
//! room. If its client publishes with QoS 0, more of its other records may wait then, so that QoS 0 is still
//! read.
//!
//! A client that is not read gets no PINGRESP, and may give up its connection although it is alive. So after
//! such a *stall* it has one and a half times its keep-alive to return, before its will is published.
//! A client also gets time to return if its connection has waited long for its admission, or if a standby
//! has ended it.

use std::net::SocketAddr;

use embassy_time::{Duration, Instant};
use fogfun_core::state::epoch::Epoch;

use super::lateness::Lateness;
use super::waiting_publishes::{WaitingBounds, WaitingPublishes};
use crate::codec::cursor::{Refusal, code};
use crate::codec::fields::kind;
use crate::config::Qos;
use crate::listener::config::{ListenerConfig, STALL_MIN, TLS_BYTES, silence_max};
use crate::listener::context::ListenerContext;
use crate::listener::io::Output;
use crate::listener::records::topic_hash::TopicHash;
use crate::listener::wire::handshakes::Arrival;
use crate::listener::wire::reader::{Packet, Publish, Reader};
use crate::listener::wire::writer::Writer;

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) peer: SocketAddr,
    pub(crate) writer: Writer,
    pub(crate) lateness: Lateness,
    pub(crate) is_bridge: bool,
    pub(super) is_resumed: bool,
    /// Whether the client's next packets wait until storage has taken the retained values.
    pub(crate) is_throttled: bool,
    /// Whether the client has published with QoS 0.
    pub(super) uses_qos_0: bool,
    is_encrypted: bool,
    /// The CONNACK, until its epoch is committed. All packets wait for it.
    connack: Option<(Epoch, Vec<u8>)>,
    pub(crate) reader: Reader,
    waiting: WaitingPublishes,
    progress: Progress,
    reading: Reading,
    /// Whether the socket is closed. The bytes received from it are still handled.
    is_ended: bool,
    pub(crate) silence_max: Option<Duration>,
    pub(crate) heard_at: Instant,
    /// The end of a short extra wait for a client that has missed its keep-alive, in which the shell reads
    /// its socket.
    doubted_until: Option<Instant>,
    /// Since when the socket is not read because PUBLISHes wait.
    held_since: Option<Instant>,
    /// The end of the client's time to return.
    grace_until: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reading {
    On,
    /// The listener cannot take more packets.
    Paused,
    /// The client does not read its answers.
    Choked,
}

/// Whether the waiting PUBLISHes are making progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// A PUBLISH was last passed on at this time, or the first one began to wait.
    At(Instant),
    Stuck,
}

impl Connection {
    /// `origin` is the hash of the client id.
    pub(crate) fn new(
        now: Instant,
        arrival: Arrival,
        origin: u64,
        connack: (Epoch, Vec<u8>),
        config: &ListenerConfig,
    ) -> Self {
        let Arrival { connection, peer, connect, bytes, is_encrypted, is_paused, is_ended, .. } = arrival;
        Self {
            peer,
            writer: Writer::new(connection, &connect),
            lateness: Lateness::default(),
            is_bridge: connect.is_bridge,
            is_resumed: false,
            is_throttled: false,
            uses_qos_0: false,
            is_encrypted,
            connack: Some(connack),
            reader: Reader::new(connect.version, origin, config.packet_bytes_max, bytes),
            waiting: WaitingPublishes::default(),
            progress: Progress::At(now),
            reading: if is_paused { Reading::Paused } else { Reading::On },
            is_ended,
            silence_max: silence_max(connect.keep_alive_s),
            heard_at: now,
            doubted_until: None,
            held_since: None,
            grace_until: Instant::MIN,
        }
    }

    pub(crate) fn on_received(&mut self, now: Instant, bytes: &[u8]) {
        self.reader.push(bytes);
        self.excuse(now);
    }

    pub(crate) fn on_closed(&mut self) {
        self.is_ended = true;
        self.doubted_until = None;
        self.writer.on_drained();
    }

    /// Gives the client time to reconnect before its will is published, in case this connection closes.
    pub(super) fn await_return(&mut self, now: Instant) {
        self.grace_until = self.grace_until.max(now + RETURN_TIME_MAX);
    }

    /// Counts the client's silence from now.
    pub(crate) fn excuse(&mut self, now: Instant) {
        self.heard_at = now;
        self.doubted_until = None;
    }

    /// Sends the CONNACK and the answers that are committed.
    pub(crate) fn release(&mut self, context: &mut ListenerContext<'_>) {
        if let Some((_, connack)) = self.connack.take_if(|(awaited, _)| context.is_committed(*awaited)) {
            if !self.is_ended {
                context.state.wire.to(self.writer.connection).extend_from_slice(&connack);
            }
            self.excuse(context.now);
        }
        self.writer.release(context);
    }

    /// Returns the next packet that may be handled.
    pub(crate) fn next(&mut self, now: Instant, bounds: WaitingBounds) -> Result<Option<Packet>, Refusal> {
        if self.wanted_reading(bounds) == Reading::On { self.reader.next(now) } else { Ok(None) }
    }

    pub(crate) fn push_waiting(&mut self, now: Instant, publish: Publish) {
        if self.waiting.is_empty() && self.progress != Progress::Stuck {
            self.progress = Progress::At(now);
        }
        self.waiting.push_back(publish);
    }

    /// Returns the first PUBLISH that waits, unless one in another connection must go on before it.
    pub(super) fn pop_waiting(&mut self, context: &mut ListenerContext<'_>) -> Option<Publish> {
        if self.waiting.iter().next()?.is_delayed_by(&context.state.held) {
            context.resume_soon();
            return None;
        }
        self.progress = Progress::At(context.now);
        self.waiting.pop_front()
    }

    /// Removes the first record with QoS 0 that has waited for others of its topic, and is free now. Returns
    /// it with its index.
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

    /// Whether an earlier copy of this record waits, for its turn or for its PUBACK.
    pub(super) fn has_copy_of(&self, publish: &Publish) -> bool {
        let is_copy = |it: &Publish| (it.qos, it.id, it.hash) == (Qos::AtLeastOnce, publish.id, publish.hash);
        self.waiting.iter().any(is_copy) || self.writer.owes_puback(publish.id, publish.hash)
    }

    /// Whether a record of this topic waits that its subscribers have not got.
    pub(crate) fn holds(&self, topic: TopicHash) -> bool {
        self.waiting.iter().any(|publish| publish.topic == topic && !publish.is_relayed)
    }

    /// When the connection counts as stuck, unless a PUBLISH goes on before.
    pub(super) fn stuck_at(&self) -> Option<Instant> {
        match self.progress {
            Progress::At(time) if self.has_waiting() => Some(time + STALL_MIN),
            _ => None,
        }
    }

    /// Drops the oldest records with QoS 0 of a stuck connection, until the socket can be read again. Those
    /// that wait only for an ingress go first. Returns how many.
    pub(super) fn unblock(&mut self, bounds: WaitingBounds, context: &mut ListenerContext<'_>) -> u64 {
        if self.stuck_at().is_some_and(|at| at <= context.now) {
            self.progress = Progress::Stuck;
        }
        if self.progress != Progress::Stuck || !self.has_waiting() {
            return 0;
        }
        // The client has sent DISCONNECT, so close the socket. Its records can wait without it.
        if !self.is_ended && self.reader.peek() == Some(kind::DISCONNECT) {
            self.close_socket(context);
        }
        // While memory is short, nothing is kept for a client that has left. None of it was acknowledged.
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

    /// The records with QoS 0 that wait. The client sends all others again.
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
        context.state.wire.push(Output::Close { connection: self.writer.connection });
        self.on_closed();
    }

    /// Drops the repeats of a record that is released. They would count as new ones.
    pub(super) fn forget_waiting(&mut self, id: u16) {
        self.waiting.retain(|publish| publish.id != id);
    }

    /// Ends the turn, and pauses or resumes the reading of the socket.
    pub(crate) fn finish(&mut self, bounds: WaitingBounds, context: &mut ListenerContext<'_>) {
        self.reader.compact();
        if !self.is_ended {
            self.writer.finish(context);
        }
        self.waiting.finish(&context.state.held);
        let wanted = self.wanted_reading(bounds);
        let before = std::mem::replace(&mut self.reading, wanted);
        if (before == Reading::On) != (wanted == Reading::On) {
            let connection = self.writer.connection;
            let is_wanted = wanted == Reading::On;
            context.state.wire.push(Output::Read { connection, is_wanted });
        }
        if before == Reading::Paused {
            self.excuse(context.now);
            self.grace_until = self.grace_end(context.now);
        }
        let is_held = wanted == Reading::Paused && self.has_waiting();
        self.held_since = is_held.then(|| self.held_since.unwrap_or(context.now));
    }

    /// When the client will have been silent for too long, or its time to return ends.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        if self.reading == Reading::Paused {
            return None;
        }
        if self.is_ended && self.heard_at < self.grace_until {
            return Some(self.doubted_until.unwrap_or(self.grace_until));
        }
        Some(self.doubted_until.unwrap_or(self.heard_at + self.silence_max?))
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Result<(), Refusal> {
        if self.poll_timeout().is_none_or(|due| now < due)
            || self.doubted_until.replace(now + DOUBT).is_none()
        {
            return Ok(());
        }
        Err(Refusal { code: code::KEEP_ALIVE_TIMEOUT, text: "nothing within its keep-alive interval" })
    }

    /// Whether the client has paused within a large packet for so long that others may have its memory.
    pub(crate) fn has_paused(&self, now: Instant) -> bool {
        self.large_bytes() > 0 && now >= self.heard_at + PACKET_PAUSE_MIN
    }

    /// Whether the CONNACK has left.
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
    pub(crate) fn is_over(&self, now: Instant, bounds: WaitingBounds) -> bool {
        self.is_ended
            && self.waiting.is_empty()
            && self.wanted_reading(bounds) == Reading::On
            && !self.may_return(now)
    }

    /// Whether the client may still be alive if this connection closes now, because the boards may be the
    /// cause.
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
        if bytes > SMALL_BYTES_MAX && self.reading == Reading::On { bytes } else { 0 }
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

    fn waiting_bytes_max(&self, bounds: WaitingBounds) -> usize {
        let holds_up_qos_0 = self.uses_qos_0 && self.progress == Progress::Stuck;
        if holds_up_qos_0 { bounds.with_qos_0 } else { bounds.usual }
    }

    fn wanted_reading(&self, bounds: WaitingBounds) -> Reading {
        let bytes_max = self.waiting_bytes_max(bounds);
        // A DISCONNECT must not overtake the records before it.
        let is_full = self.waiting.bytes() > bytes_max
            || self.has_waiting() && self.reader.peek() == Some(kind::DISCONNECT);
        if self.connack.is_some() || is_full || self.is_throttled {
            Reading::Paused
        } else if self.writer.answer_bytes() <= ANSWERS_PER_WAITING * bounds.usual {
            Reading::On
        } else if self.writer.has_answers() {
            Reading::Paused
        } else {
            Reading::Choked
        }
    }
}

/// The bytes of PUBLISHes that may wait in one connection, and of a packet that needs no special care.
pub(crate) const SMALL_BYTES_MAX: usize = 16 * 1024;
/// The bytes that may wait in a stuck connection whose client also publishes with QoS 0 (chosen: the window
/// of common clients with records of several KiB).
pub(crate) const STUCK_BYTES_MAX: usize = 256 * 1024;
/// Answers may take this many times the memory of the PUBLISHes that wait: some 6,000 of them.
const ANSWERS_PER_WAITING: usize = 16;
/// After this pause within a packet, a client counts as stalled (chosen: a working link delivers some bytes
/// sooner).
const PACKET_PAUSE_MIN: Duration = Duration::from_secs(10);
/// How long a will waits for a client that has lost its connection through the boards (chosen: a standby
/// restarts in less, and devices try again within ten seconds).
const RETURN_TIME_MAX: Duration = Duration::from_secs(30);
/// The extra wait for a client that has missed its keep-alive (chosen: the shell reads a thousand sockets in
/// less).
const DOUBT: Duration = Duration::from_millis(200);
