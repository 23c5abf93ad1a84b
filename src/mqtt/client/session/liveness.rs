//! Decides whether the broker and the link to it are alive: when a session sends PINGREQ, and when a missing
//! answer ends the connection. That answer is a PINGRESP, or the [overdue](super::overdue) one to a record.
//!
//! On a slow link, the PINGREQ or its answer waits behind other bytes. So the timeout restarts whenever bytes
//! are transferred. The session then also repeats its PINGREQ, because the broker's keep-alive timer keeps
//! running.
//!
//! This module neither sends a packet nor closes the connection. The session does both.

use embassy_time::{Duration, Instant};

use super::overdue::OverdueWatch;
use crate::client::outbound::UnansweredPacket;

#[derive(Debug)]
pub(super) struct Liveness {
    /// Zero if the broker wants no pings.
    interval: Duration,
    last_sent: Instant,
    /// When the unanswered PINGREQ was sent, or when bytes were last transferred after that.
    ping_sent: Option<Instant>,
    /// Whether bytes were transferred since the unanswered PINGREQ, so that its answer may only be delayed.
    is_delayed: bool,
    /// How many extra PINGREQs are unanswered. Only the PINGRESP to the last one ends the wait.
    repeats: u32,
    /// Since when the broker has owed an answer without any bytes being transferred.
    silent_since: Option<Instant>,
    overdue: OverdueWatch,
    /// The connections in a row that ended for lack of a PINGRESP, with no record acknowledged in between.
    ping_losses: u32,
    /// When the records in flight last made progress without finishing, which can go on for long on a slow
    /// link.
    moved_at: Option<Instant>,
    /// When a slow transfer last made progress. Unlike `moved_at`, it changes at most once a second.
    last_slow_transfer: Option<Instant>,
    /// Since when the session has had no connection on which it can publish.
    away_since: Option<Instant>,
}

/// Which answer the broker failed to send in time, so that the session closes the connection.
pub(super) enum MissingAnswer {
    PingResponse,
    Acknowledgement,
}

/// Whether the session reads its socket. If it does not, an answer may be waiting there.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ReadState {
    Read,
    Unread,
}

impl Liveness {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            last_sent: Instant::MIN,
            ping_sent: None,
            is_delayed: false,
            repeats: 0,
            silent_since: None,
            overdue: OverdueWatch::default(),
            ping_losses: 0,
            moved_at: None,
            last_slow_transfer: None,
            away_since: None,
        }
    }

    /// Begins the timing of a connection with this keep-alive.
    pub(super) fn on_connack(&mut self, now: Instant, interval: Duration) {
        self.interval = interval;
        self.last_sent = now;
        self.silent_since = None;
        self.end_wait();
    }

    pub(super) fn on_sent(&mut self, now: Instant) {
        self.last_sent = now;
    }

    /// Notes that bytes have arrived from the broker, or have reached it over a slow link.
    pub(super) fn on_bytes_moved(&mut self, now: Instant) {
        self.silent_since = None;
        self.is_delayed = self.is_waiting();
        self.restart_wait(now);
    }

    /// Notes that the records in flight have made progress, although none has finished.
    pub(super) fn on_records_moved(&mut self, now: Instant) {
        self.moved_at = Some(now);
    }

    /// Notes that a transfer over a slow link has made progress, and is not complete.
    pub(super) fn on_slow_transfer(&mut self, now: Instant) {
        self.on_bytes_moved(now);
        self.on_records_moved(now);
        self.last_slow_transfer = Some(now);
    }

    pub(super) fn on_acknowledged(&mut self) {
        self.ping_losses = 0;
    }

    pub(super) fn on_ping_sent(&mut self, now: Instant) {
        self.ping_sent = Some(now);
        self.overdue.on_ping_sent(now);
    }

    /// Notes a PINGREQ that looks for the end of the broker's queue.
    pub(super) fn on_probe_sent(&mut self, now: Instant) {
        self.ping_sent = Some(now);
    }

    /// Counts a PINGRESP. Returns false if the answer to a repeated PINGREQ is still due.
    pub(super) fn on_pong(&mut self, now: Instant) -> bool {
        if self.repeats > 0 {
            self.repeats -= 1;
            return false;
        }
        self.ping_losses = 0;
        self.overdue.on_pong(now);
        true
    }

    /// Stops waiting for a PINGRESP, because it has arrived or the connection has closed.
    pub(super) fn end_wait(&mut self) {
        self.ping_sent = None;
        self.is_delayed = false;
        self.repeats = 0;
    }

    /// Restarts the timeout of a PINGRESP, which may be waiting unread in the socket.
    pub(super) fn restart_wait(&mut self, now: Instant) {
        if self.is_waiting() {
            self.ping_sent = Some(now);
        }
    }

    pub(super) fn on_ready(&mut self) {
        self.away_since = None;
    }

    /// Records the start of an outage. If the broker fell silent before the connection closed, the outage
    /// counts from the start of that silence.
    pub(super) fn on_away(&mut self, now: Instant) {
        self.away_since = self.away_since.or(self.silent_since).or(Some(now));
    }

    /// Watches the oldest packet to which the broker owes an answer.
    pub(super) fn watch(&mut self, now: Instant, oldest: Option<UnansweredPacket>, socket: ReadState) {
        match socket {
            ReadState::Read => self.overdue.observe(now, oldest),
            ReadState::Unread => self.overdue.observe(now, None),
        }
    }

    /// Tracks since when the broker has been silent while it owes a PINGRESP or an answer to the `oldest`
    /// packet.
    pub(super) fn count_silence(&mut self, now: Instant, oldest: Option<UnansweredPacket>) {
        let is_owed = oldest.is_some() || self.is_waiting();
        self.silent_since = is_owed.then(|| self.silent_since.unwrap_or(now));
    }

    /// Returns whether to repeat a PINGREQ now, because its answer waits behind other bytes.
    pub(super) fn poll_repeat(&mut self, now: Instant) -> bool {
        let is_due = self.repeat_at().is_some_and(|at| at <= now);
        if is_due {
            self.repeats += 1;
            self.is_delayed = false;
        }
        is_due
    }

    /// When a PINGREQ is due, provided that none is unanswered.
    pub(super) fn ping_at(&self) -> Option<Instant> {
        [self.idle_ping_at(), self.overdue.ping_at()].into_iter().flatten().min()
    }

    /// When to repeat a PINGREQ, or to end the connection.
    pub(super) fn poll_timeout(&self, socket: ReadState) -> Option<Instant> {
        let due = [self.repeat_at(), self.ping_lost_at(socket), self.overdue.lost_at()];
        due.into_iter().flatten().min()
    }

    /// Returns which answer of the broker has timed out, if any. The caller then closes the connection.
    pub(super) fn handle_timeout(&mut self, now: Instant, socket: ReadState) -> Option<MissingAnswer> {
        if self.ping_lost_at(socket).is_some_and(|at| at <= now) {
            self.ping_losses = self.ping_losses.saturating_add(1);
            Some(MissingAnswer::PingResponse)
        } else if self.overdue.lost_at().is_some_and(|at| at <= now) {
            Some(MissingAnswer::Acknowledgement)
        } else {
            None
        }
    }

    /// Whether a PINGREQ is unanswered.
    pub(super) fn is_waiting(&self) -> bool {
        self.ping_sent.is_some()
    }

    pub(super) fn away_since(&self) -> Option<Instant> {
        self.away_since
    }

    /// Since when the broker of a ready session has owed an answer, and no bytes have moved.
    pub(super) fn silent_since(&self, socket: ReadState) -> Option<Instant> {
        if self.away_since.is_none() && socket == ReadState::Read { self.silent_since } else { None }
    }

    pub(super) fn moved_at(&self) -> Option<Instant> {
        self.moved_at
    }

    pub(super) fn last_slow_transfer(&self) -> Option<Instant> {
        self.last_slow_transfer
    }

    /// When an idle connection needs a PINGREQ.
    fn idle_ping_at(&self) -> Option<Instant> {
        (self.interval.as_ticks() > 0).then(|| self.last_sent + self.interval)
    }

    fn repeat_at(&self) -> Option<Instant> {
        if self.is_delayed { self.idle_ping_at() } else { None }
    }

    /// When the unanswered PINGREQ, if there is one, times out. The timeout doubles with each connection in a
    /// row that was lost this way, because a proxy may buffer a large record and forward it slowly.
    fn ping_lost_at(&self, socket: ReadState) -> Option<Instant> {
        if socket == ReadState::Unread {
            return None;
        }
        let wait = self.interval.max(PING_ANSWER_MIN) * (1 << self.ping_losses.min(DOUBLINGS_MAX));
        self.ping_sent.map(|sent| sent + wait)
    }
}

/// The timeout for PINGRESP is the keep-alive interval, but at least this long.
const PING_ANSWER_MIN: Duration = Duration::from_secs(5);
/// How often the PINGRESP timeout may double. With the default keep-alive, the longest timeout is enough to
/// transfer the largest record at 24 kbit/s.
const DOUBLINGS_MAX: u32 = 2;
