//! Remembers that a broker throttles the connector, so that its waits are not taken for an outage.

use embassy_time::{Duration, Instant};

use crate::admin::ConnectorProblem;

/// A time in which one throttle follows the other.
pub(super) struct Quota {
    since: Instant,
    /// Shortly after the end of the last throttle.
    pub(super) until: Instant,
    longest: Duration,
}

impl Quota {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, until: now, longest: Duration::MIN }
    }

    /// Notes a throttle that lasts from `now` to `end`.
    pub(super) fn extend(&mut self, now: Instant, end: Instant) {
        self.until = self.until.max(end + LINGER);
        self.longest = self.longest.max(end.saturating_duration_since(now));
    }

    /// Whether the waits are so long that an operator would take the connector for stuck.
    pub(super) fn is_tight(&self) -> bool {
        TIGHT <= self.longest
    }

    pub(super) fn problem(&self) -> ConnectorProblem {
        let ms = self.longest.as_millis();
        let text = format!("the node is over its quota at Kafka, which has it wait up to {ms} ms at a time");
        ConnectorProblem { kind: QUOTA.to_owned(), text, since_ms: self.since.as_millis() }
    }
}

pub(super) const QUOTA: &str = "kafka-quota";
/// Bridges the few requests between one throttle and the next (chosen).
const LINGER: Duration = Duration::from_secs(10);
const TIGHT: Duration = Duration::from_secs(5);
