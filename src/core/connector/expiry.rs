//! Tracks the age of an egress's unsent records (results), to enforce `giveUpAfter` and the timeouts of
//! requests that await an answer (questions).
//!
//! Runtime time never jumps, but it misses a downtime if the board starts without a clock. The wall clock
//! includes that downtime once it is trusted. So a result expires as soon as it is too old by either clock,
//! and results from before the start wait a little for a trusted wall clock.

use std::sync::Arc;

use embassy_time::{Duration, Instant};

use super::io::{ClockSyncStatus, WallClock};
use crate::state::value::Envelope;
use crate::value::message::Headers;

pub struct OutboxExpiry {
    /// The age at which a result expires. `None` without `giveUpAfter`.
    age_max_ms: Option<u64>,
    start: Instant,
    /// The last trusted reading of the wall clock.
    clock: Option<WallClock>,
    /// Whether the last reading of the wall clock was untrusted.
    is_guessed: bool,
    /// Whether a waiting result needs a trusted wall clock to determine its age, because runtime time may
    /// have missed a downtime since it was sent.
    needs_clock: bool,
    /// When the waiting results are next checked for expiry. No result expires earlier, apart from those in
    /// flight.
    due: Instant,
    /// Whether an expiry check has left an expired result in place, because a request of the same sending
    /// function was in flight.
    has_spared: bool,
}

/// When a function sent a result.
#[derive(Clone, Copy, Debug)]
pub struct SentAt {
    pub runtime_ms: u64,
    /// `None` if the clock was not trusted.
    pub unix_ms: Option<u64>,
}

impl SentAt {
    /// `clock` is the last trusted reading of the wall clock.
    pub fn new(now: Instant, clock: Option<WallClock>) -> Self {
        let unix_ms = clock.map(|it| it.unix_ms + now.saturating_duration_since(it.at).as_millis());
        Self { runtime_ms: now.as_millis(), unix_ms }
    }

    /// Reads a result's send time from its headers.
    pub fn read(envelope: &Envelope) -> Option<Self> {
        let number = |name| envelope.headers.as_ref()?.text(name)?.parse().ok();
        Some(Self { runtime_ms: number(RUNTIME)?, unix_ms: number(UNIX) })
    }

    /// Removes the send time from a result's headers.
    pub fn erase(envelope: &mut Envelope) {
        Headers::remove(&mut envelope.headers, &[RUNTIME, UNIX]);
    }

    /// Stores the send time in a result's headers, so that the result keeps its age while it waits for
    /// another worker or in the backlog.
    pub fn write(self, envelope: &mut Envelope) {
        let headers = Arc::make_mut(envelope.headers.get_or_insert_default());
        headers.push(RUNTIME, itoa::Buffer::new().format(self.runtime_ms).as_bytes());
        if let Some(unix_ms) = self.unix_ms {
            headers.push(UNIX, itoa::Buffer::new().format(unix_ms).as_bytes());
        }
    }
}

/// The send time and the timeout, which decide when a record expires.
#[derive(Clone, Copy)]
pub struct RecordLifetime {
    pub sent: Option<SentAt>,
    /// The timeout, if the record is a question, a request that awaits an answer. `None` for any other
    /// result.
    pub timeout_ms: Option<u64>,
}

impl OutboxExpiry {
    pub fn new(start: Instant, age_max: Option<Duration>) -> Self {
        let age_max_ms = age_max.map(|age| age.as_millis());
        Self {
            age_max_ms,
            start,
            clock: None,
            is_guessed: false,
            needs_clock: false,
            due: Instant::MAX,
            has_spared: false,
        }
    }

    pub fn handle_clock(&mut self, clock: WallClock) {
        self.is_guessed = clock.source == ClockSyncStatus::Guess;
        if self.is_guessed {
            return;
        }
        self.clock = Some(clock);
        self.needs_clock = false;
        // The clock is trusted now, so check for expired results before any request starts. `start` makes the
        // check due at once; the reading's own time may be later than the caller's next `now`.
        if self.due < Instant::MAX {
            self.due = self.start;
        }
    }

    pub fn sent_at(&self, now: Instant) -> SentAt {
        SentAt::new(now, self.clock)
    }

    /// Returns when a result was sent. That is now, unless it has waited already.
    pub fn sent_at_of(&self, now: Instant, result: &Envelope) -> SentAt {
        SentAt::read(result).unwrap_or_else(|| self.sent_at(now))
    }

    /// Returns the send time from which a question's timeout counts. It uses the question's own time if
    /// that is earlier than now, because the question may have waited on another worker or in Kafka.
    pub fn asked_at(&self, now: Instant, question: &Envelope) -> SentAt {
        let sent = self.sent_at(now);

        // A queued question got its time on another machine, so this node's guessed clock has not spoiled it.
        let is_queued = question.headers.as_ref().is_some_and(|headers| headers.is_queued());
        let asked_unix_ms = if self.is_guessed && !is_queued { None } else { question.time_ms() };
        SentAt { unix_ms: sent.unix_ms.into_iter().chain(asked_unix_ms).min(), ..sent }
    }

    /// Registers a waiting result, so that an expiry check (sweep) is due when it expires.
    pub fn watch(&mut self, age: RecordLifetime) {
        let Some(deadline) = self.deadline(age) else { return };
        self.due = self.due.min(deadline);
        self.needs_clock |= self.may_be_older(age);
    }

    /// Whether a record may be older than runtime time says: it has a Unix send time, but there is no trusted
    /// wall clock yet to compare it with.
    pub fn may_be_older(&self, age: RecordLifetime) -> bool {
        self.clock.is_none() && age.sent.is_some_and(|sent| sent.unix_ms.is_some())
    }

    /// Until this time, the egress waits for a trusted wall clock. It holds back all plain results, and those
    /// questions that may have expired.
    pub fn held_until(&self) -> Instant {
        if self.needs_clock { self.start + CLOCK_WAIT_MAX } else { Instant::MIN }
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        (self.due < Instant::MAX).then_some(self.due)
    }

    /// Returns whether an expiry check is due. The caller must then pass every result to
    /// [`sweep`](Self::sweep).
    pub fn begin_sweep(&mut self, now: Instant) -> bool {
        let is_due = now >= self.due;
        if is_due {
            self.due = Instant::MAX;
            self.has_spared = false;
        }
        is_due
    }

    /// Returns whether a result has expired. If it has not, schedules an expiry check for its deadline.
    pub fn sweep(&mut self, now: Instant, age: RecordLifetime) -> bool {
        let has_expired = self.deadline(age).is_some_and(|deadline| now >= deadline);
        if !has_expired {
            self.watch(age);
        }
        has_expired
    }

    /// Notes that an expiry check has left an expired result in place. The result stays until the request in
    /// flight for its sending function has finished, because the server may be accepting it.
    pub fn spare(&mut self) {
        self.has_spared = true;
    }

    pub fn on_request_ended(&mut self, now: Instant) {
        if self.has_spared {
            self.due = now;
        }
    }

    /// Returns when a result expires. One that was stored without `giveUpAfter` has no send time, so its age
    /// counts from the node's start.
    pub fn deadline(&self, RecordLifetime { sent, timeout_ms }: RecordLifetime) -> Option<Instant> {
        let age_max_ms = self.age_max_ms.into_iter().chain(timeout_ms).min()?;
        let mut deadline_ms = sent.map_or(self.start.as_millis(), |it| it.runtime_ms) + age_max_ms;
        if let Some((clock, unix_ms)) = self.clock.zip(sent.and_then(|sent| sent.unix_ms)) {
            let by_clock_ms = (clock.at.as_millis() + unix_ms + age_max_ms).saturating_sub(clock.unix_ms);
            deadline_ms = deadline_ms.min(by_clock_ms);
        }
        Some(Instant::from_millis(deadline_ms))
    }
}

const RUNTIME: &str = "sent";
const UNIX: &str = "sent-unix";
/// The range of `giveUpAfter`.
pub const AGE_MIN: std::time::Duration = std::time::Duration::from_secs(1);
pub const AGE_MAX: std::time::Duration = std::time::Duration::from_secs(365 * 86_400);
/// How long a node waits for a trusted clock after its start. Chosen: time for a board to reach a time
/// server.
pub const CLOCK_WAIT_MAX: Duration = Duration::from_secs(60);
