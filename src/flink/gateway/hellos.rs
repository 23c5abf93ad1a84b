//! Decides when the gateway sends a hello (a test record) to Flink, and tracks how quickly Flink answers.
//!
//! Each hello costs the node a disk write, so an idle node sends few.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::FlinkStatus;

#[derive(Default)]
pub(super) struct HelloTracker {
    /// When the last hello (test record) was sent to Flink. `None` makes the next hello due at once.
    sent: Option<Instant>,
    /// Whether a message was sent to Flink since the last hello (test record).
    pub(super) has_traffic: bool,
    /// Since when a hello (test record) has been waiting for Flink's answer. `None` once the last hello is
    /// answered.
    pub(super) silent_since: Option<Instant>,
    /// The number of messages that were sent to Flink while a hello (test record) was waiting for an answer.
    pub(super) unanswered: u64,
    pub(super) round_trip_ms: Option<u64>,
    /// When a record of any kind last arrived from Flink.
    pub(super) heard: Option<Instant>,
}

impl HelloTracker {
    pub(super) fn due(&self) -> Instant {
        let pause = if self.has_traffic && self.silent_since.is_none() { BUSY_PAUSE } else { IDLE_PAUSE };
        self.sent.map_or(Instant::MIN, |sent| sent + pause)
    }

    pub(super) fn hasten(&mut self) {
        self.sent = None;
    }

    pub(super) fn on_sent(&mut self, now: Instant) {
        self.sent = Some(now);
        self.has_traffic = false;
        self.silent_since.get_or_insert(now);
    }

    pub(super) fn on_message(&mut self) {
        self.has_traffic = true;
        self.unanswered += u64::from(self.silent_since.is_some());
    }

    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now >= since + Duration::from_millis(FlinkStatus::SILENT_MS))
    }

    /// Forgets the measured round trip while Flink is silent, because the value would be misleading.
    pub(super) fn forget_round_trip(&mut self, now: Instant) {
        if self.is_silent(now) {
            self.round_trip_ms = None;
        }
    }

    pub(super) fn on_answer(&mut self, now: Instant, sent_ms: u64) {
        self.round_trip_ms = Some(now.as_millis().saturating_sub(sent_ms));
        self.silent_since = self.sent.filter(|last| sent_ms < last.as_millis());
        self.unanswered = 0;
    }
}

const BUSY_PAUSE: Duration = Duration::from_secs(5);
const IDLE_PAUSE: Duration = Duration::from_secs(30);
