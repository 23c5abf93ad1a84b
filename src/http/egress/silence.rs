//! Tells a server that hangs from one that holds long polls. Neither answers, but only at the first does the
//! number of open questions keep growing.

use embassy_time::{Duration, Instant};

/// What has happened since the server's last response, or since no question was open.
pub(super) struct ServerSilence {
    since: Instant,
    /// The greatest number of questions that were open together.
    open_max: u64,
    hangs_until: Instant,
}

impl ServerSilence {
    pub(super) fn new(now: Instant, open: u64) -> Self {
        Self { since: now, open_max: open, hangs_until: Instant::MIN }
    }

    /// Notes the number of open questions, and when the oldest request in flight began.
    pub(super) fn observe(&mut self, now: Instant, open: u64, oldest_start: Option<Instant>) {
        if open == 0 || self.open_max == 0 {
            *self = Self::new(now, open);
        }
        if open <= self.open_max {
            return;
        }
        self.open_max = open;
        if oldest_start.is_some_and(|start| now >= start.max(self.since) + SILENCE_MAX) {
            // The report must last until the next question, even if questions are rare.
            let usual_gap = (now - self.since) / u32::try_from(open).unwrap_or(u32::MAX);
            self.hangs_until = now + SILENCE_MAX + usual_gap * 2;
        }
    }

    pub(super) fn since(&self) -> Instant {
        self.since
    }

    /// Until when the server counts as hanging, unless more questions arrive.
    pub(super) fn hangs_until(&self) -> Instant {
        self.hangs_until
    }
}

/// How long a server may answer nothing while questions pile up: the time after which any queue is late.
const SILENCE_MAX: Duration = Duration::from_secs(60);
