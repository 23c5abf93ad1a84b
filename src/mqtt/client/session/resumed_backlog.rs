//! Decides whether the backlog of a resumed session may have used up the broker's window.
//!
//! With `queue_qos0_messages`, Mosquitto takes a place of the client's Receive Maximum for each queued record
//! with QoS 0, and never frees it. Without a free place, no record with QoS 1 or 2 arrives on that
//! connection. Version 2.0 also counts further records as sent although they are not. Only a new connection
//! cures both.
//!
//! A client cannot see that setting, nor which records were queued. So every record counts until the
//! [end of the queue](super::catch_up) is found. Fast live traffic looks the same, so on the connection that
//! follows, only the records beyond the live rate count.

use embassy_time::{Duration, Instant};

use crate::config::Qos;

#[derive(Debug)]
pub(super) struct ResumedBacklog {
    /// Whether the session has opened this connection because of the last one's backlog.
    is_repeat: bool,
    /// The most records that the broker sends ahead.
    window: u16,
    since: Instant,
    records: u64,
    has_qos_0: bool,
    /// The end of the period in which the broker may have had a queue, and the records until then.
    busy_until: Instant,
    busy_records: u64,
}

impl ResumedBacklog {
    pub(super) fn new(now: Instant, window: u16, is_repeat: bool) -> Self {
        Self { is_repeat, window, since: now, records: 0, has_qos_0: false, busy_until: now, busy_records: 0 }
    }

    pub(super) fn on_publish(&mut self, qos: Qos) {
        self.records += 1;
        self.has_qos_0 |= qos == Qos::AtMostOnce;
    }

    pub(super) fn has_qos_0(&self) -> bool {
        self.has_qos_0
    }

    /// Notes that all records so far may have been queued.
    pub(super) fn note_busy(&mut self, now: Instant) {
        self.busy_until = now;
        self.busy_records = self.records;
    }

    /// Whether the backlog, which has ended, needs a new connection. Half of the window is enough for that,
    /// because a few remaining places would make the session slow.
    pub(super) fn needs_reconnection(&self, now: Instant) -> bool {
        let records = if self.is_repeat { self.records_beyond_live_rate(now) } else { self.records };
        self.has_qos_0 && 2 * records >= u64::from(self.window)
    }

    fn records_beyond_live_rate(&self, now: Instant) -> u64 {
        let busy_time = self.busy_until - self.since;
        let live_time = (now - self.busy_until).max(Duration::from_millis(1));
        let live_records = self.records - self.busy_records;
        let expected = live_records * busy_time.as_millis() / live_time.as_millis();
        self.busy_records.saturating_sub(LIVE_RATE_MARGIN * expected)
    }
}

/// Live traffic varies, and the broker has queued some of it while the session reconnected.
const LIVE_RATE_MARGIN: u64 = 2;
