//! A member's copy of the leader's runtime clock, which functions and timers use, and from which the next
//! leader continues.
//!
//! A follower sets its runtime clock to the time in each heartbeat, even an earlier one. So it is never ahead
//! of the leader, whatever the speed of its own clock, and no timer fires early after a failover.
//!
//! A leader that starts without a copy of the runtime clock continues from the last time in the log, and so
//! behind all earlier leaders. Times are therefore comparable only within a term, and the time of a later
//! term replaces that of an earlier one.

use embassy_time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RuntimeClock {
    /// The reading of this board's monotonic clock at which the runtime clock showed `runtime_ms`.
    at: Instant,
    /// The runtime time at the instant `at`. `None` if no node has reported its time since this board, or its
    /// leader, started.
    runtime_ms: Option<u64>,
    /// The term of the leader whose time this is.
    term: u64,
}

impl RuntimeClock {
    pub(super) fn unknown(now: Instant) -> Self {
        Self { at: now, runtime_ms: None, term: 0 }
    }

    /// Adopts the [encoded](Self::encode) time of a leader's heartbeat.
    pub(super) fn follow(&mut self, now: Instant, term: u64, runtime_ms: u64) {
        self.runtime_ms = None;
        self.term = term;
        if runtime_ms != 0 {
            self.advance(now, term, runtime_ms);
        }
    }

    /// Sets the clock to `runtime_ms`, the time of the leader of `term`, unless the clock already has a later
    /// term, or a later time in the same term.
    pub(super) fn advance(&mut self, now: Instant, term: u64, runtime_ms: u64) {
        if (self.term, self.read(now).map(|own| own.as_millis())) < (term, Some(runtime_ms)) {
            *self = Self { at: now, runtime_ms: Some(runtime_ms), term };
        }
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// The runtime time at the board's own time `now`, if it is known.
    pub fn read(&self, now: Instant) -> Option<Instant> {
        self.runtime_ms.map(|runtime_ms| Instant::from_millis(runtime_ms) + self.age(now))
    }

    /// The runtime time as sent in Raft messages: in milliseconds, or 0 if it is unknown.
    pub(super) fn encode(&self, now: Instant) -> u64 {
        self.read(now).map_or(0, |runtime| runtime.as_millis())
    }

    /// The runtime time in milliseconds. While the leader's time is unknown, this clock counts from zero.
    pub(super) fn approximate_ms(&self, now: Instant) -> u64 {
        self.runtime_ms.unwrap_or(0) + self.age(now).as_millis()
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.at)
    }
}
