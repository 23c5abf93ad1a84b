//! Decides whether the backlog of a resumed session may have used up the broker's window.
//!
//! With `queue_qos0_messages`, Mosquitto takes a place of the client's Receive Maximum for each queued record
//! with QoS 0, and never frees it. Without a free place, no record with QoS 1 or 2 arrives on that
//! connection. Version 2.0 also counts further records as sent although they are not. Only a new connection
//! cures both.
//!
//! A client cannot see that setting, nor which records were queued. So every record counts until the
//! [end of the queue](super::catch_up) is found, except what each new connection would bring again:
//!
//! | after CONNACK, the broker sends | new connections |
//! |---|---|
//! | a backlog with QoS 0 records | one for each window of it |
//! | a backlog without them, or a short one | none |
//! | retained records, as for each SUBSCRIBE of MQTT 3.1.1 | none, because they do not count |
//! | a backlog that devices have published as retained | as any other, since it arrives without the flag |
//! | fast live traffic | one. After that, only the records beyond the live rate count |
//! | the live records with QoS 1 or 2 that it has queued during the reconnection | none for those |

use embassy_time::{Duration, Instant};

use crate::codec::Publish;
use crate::config::Qos;

#[derive(Debug)]
pub(super) struct ResumedBacklog {
    /// Whether the session has opened this connection because of the last one's backlog.
    is_repeat: bool,
    /// The most records that the broker sends ahead.
    window: u16,
    /// The end of the period in which the broker may have had a queue.
    busy_until: Instant,
    with_qos_0: RecordTally,
    with_higher_qos: RecordTally,
}

#[derive(Debug)]
struct RecordTally {
    /// Live records that were published from this time on arrive on this connection.
    since: Instant,
    records: u64,
    /// The records until the end of the broker's queue.
    busy_records: u64,
}

impl ResumedBacklog {
    /// `deferred_since` is when the session began to leave records to this connection, if it did.
    pub(super) fn new(now: Instant, window: u16, deferred_since: Option<Instant>) -> Self {
        Self {
            is_repeat: deferred_since.is_some(),
            window,
            busy_until: now,
            with_qos_0: RecordTally::new(now),
            with_higher_qos: RecordTally::new(deferred_since.unwrap_or(now)),
        }
    }

    pub(super) fn on_publish(&mut self, publish: &Publish) {
        match publish.qos {
            _ if publish.retain => {}
            Qos::AtMostOnce => self.with_qos_0.records += 1,
            Qos::AtLeastOnce | Qos::ExactlyOnce => self.with_higher_qos.records += 1,
        }
    }

    pub(super) fn has_qos_0(&self) -> bool {
        self.with_qos_0.records > 0
    }

    /// Notes that all records so far may have been queued.
    pub(super) fn note_busy(&mut self, now: Instant) {
        self.busy_until = now;
        for tally in [&mut self.with_qos_0, &mut self.with_higher_qos] {
            tally.busy_records = tally.records;
        }
    }

    /// Whether the backlog, which has ended, needs a new connection. Half of the window is enough for that,
    /// because a few remaining places would make the session slow.
    pub(super) fn needs_reconnection(&self, now: Instant) -> bool {
        let count = |tally: &RecordTally| {
            if self.is_repeat { tally.beyond_live_rate(self.busy_until, now) } else { tally.records }
        };
        let records = count(&self.with_qos_0) + count(&self.with_higher_qos);
        self.has_qos_0() && 2 * records >= u64::from(self.window)
    }
}

impl RecordTally {
    fn new(since: Instant) -> Self {
        Self { since, records: 0, busy_records: 0 }
    }

    fn beyond_live_rate(&self, busy_until: Instant, now: Instant) -> u64 {
        let busy_time = busy_until - self.since;
        let live_time = (now - busy_until).max(Duration::from_millis(1));
        let live_records = self.records - self.busy_records;
        let expected = live_records * busy_time.as_millis() / live_time.as_millis();
        self.busy_records.saturating_sub(LIVE_RATE_MARGIN * expected)
    }
}

/// Live traffic varies, and the broker may have queued some of its QoS 0 while the session reconnected.
const LIVE_RATE_MARGIN: u64 = 2;
