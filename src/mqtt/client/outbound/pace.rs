//! Spaces the PUBLISHes of a session: by its `rate`, and while the broker says that they come too fast.
//!
//! ```text
//!        0x97              the pause is over             the record is answered
//! Open ───────▶ Paused ─────────────────────▶ Trying ─────────────────────────▶ Open
//!                 ▲                             │
//!                 └──── 0x97: a longer pause ───┘
//! ```
//! A quota may last for a day, so after a pause only one record is sent, as a test. Records with QoS 0 get no
//! answer, so only the `rate` limits them.

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};
use fogfun_core::backoff::Backoff;

#[derive(Debug)]
pub(super) struct PublishPacer {
    /// The minimum time between two PUBLISHes. `spaced_until` is the earliest time for the next one.
    spacing: Duration,
    spaced_until: Instant,
    /// Until this time, `status` attributes a waiting outbox to the `rate` and not to a stall. It is the
    /// value that `spaced_until` had when a record was last acknowledged, or sent with QoS 0.
    rests_until: Instant,
    quota: QuotaState,
    /// The entries that the broker answered with "quota exceeded" on this connection. They are resent first.
    postponed: BTreeSet<u64>,
    /// When a record that is held back may be published.
    due: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
enum QuotaState {
    Open,
    Paused { until: Instant, pause: Duration },
    Trying { number: u64, pause: Duration },
}

impl PublishPacer {
    pub(super) fn new(spacing: Duration) -> Self {
        Self {
            spacing,
            spaced_until: Instant::MIN,
            rests_until: Instant::MIN,
            quota: QuotaState::Open,
            postponed: BTreeSet::new(),
            due: None,
        }
    }

    /// Clears the timeout before the outbox tries to send again. Each record that must still wait sets a new
    /// one.
    pub(super) fn begin_round(&mut self) {
        self.due = None;
    }

    /// Returns whether an entry may be published now.
    pub(super) fn admit(&mut self, now: Instant) -> bool {
        match self.quota {
            QuotaState::Open | QuotaState::Paused { .. } => self.has_come(now, self.paused_until()),
            QuotaState::Trying { .. } => false,
        }
    }

    /// Returns whether a record with QoS 0 may be published now, and counts it if so.
    pub(super) fn admit_instant(&mut self, now: Instant) -> bool {
        let is_admitted = self.has_come(now, self.spaced_until);
        if is_admitted {
            self.spaced_until = now + self.spacing;
            self.rests_until = self.spaced_until;
        }
        is_admitted
    }

    #[cfg(test)]
    pub(super) fn is_postponed(&self, number: u64) -> bool {
        self.postponed.contains(&number)
    }

    /// Removes and returns the first postponed entry, if it may be published now.
    pub(super) fn pop_postponed(&mut self, now: Instant) -> Option<u64> {
        if !self.postponed.is_empty() && self.admit(now) { self.postponed.pop_first() } else { None }
    }

    pub(super) fn on_published(&mut self, now: Instant, number: u64) {
        self.spaced_until = now + self.spacing;
        if let QuotaState::Paused { pause, .. } = self.quota {
            self.quota = QuotaState::Trying { number, pause };
        }
    }

    /// Notes that the broker accepted this entry, or refused it permanently.
    pub(super) fn on_answered(&mut self, number: u64) {
        self.rests_until = self.spaced_until;
        if matches!(self.quota, QuotaState::Trying { number: tried, .. } if tried == number) {
            self.quota = QuotaState::Open;
        }
    }

    /// Queues an entry for a resend and pauses publishing, because the broker answered it with "quota
    /// exceeded".
    pub(super) fn postpone(&mut self, now: Instant, number: u64) {
        self.postponed.insert(number);
        self.pause(now);
    }

    /// Pauses publishing because the broker's quota is exceeded. A running pause is not extended, so several
    /// rejected records that were in flight together cause only one pause.
    pub(super) fn pause(&mut self, now: Instant) {
        let pause = match self.quota {
            QuotaState::Open => OVER_QUOTA.first,
            QuotaState::Trying { pause, .. } => OVER_QUOTA.after(pause),
            QuotaState::Paused { .. } => return,
        };
        self.quota = QuotaState::Paused { until: now + pause, pause };
    }

    /// Resets the state of one connection. Called whenever a connection begins or ends.
    pub(super) fn connected(&mut self) {
        self.postponed.clear();
        self.due = None;
        if let QuotaState::Trying { pause, .. } = self.quota {
            self.quota = QuotaState::Paused { until: Instant::MIN, pause };
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// The time until which the `rate` delays the next record; `None` without a `rate`.
    pub(super) fn rests_until(&self) -> Option<Instant> {
        (self.spacing > Duration::MIN).then_some(self.rests_until)
    }

    pub(super) fn spacing(&self) -> Duration {
        self.spacing
    }

    /// The earliest time at which the `rate` and the broker's quota allow the next PUBLISH.
    pub(super) fn paused_until(&self) -> Instant {
        match self.quota {
            QuotaState::Paused { until, .. } => until.max(self.spaced_until),
            QuotaState::Open | QuotaState::Trying { .. } => self.spaced_until,
        }
    }

    /// Returns whether `time` has been reached. If not, it schedules a timeout for `time`.
    fn has_come(&mut self, now: Instant, time: Instant) -> bool {
        if now < time {
            self.due = Some(self.due.map_or(time, |due| due.min(time)));
        }
        now >= time
    }
}

/// The pauses while the broker's quota is exceeded (chosen: most quotas count by the second).
const OVER_QUOTA: Backoff = Backoff::millis(1_000, 30_000);
