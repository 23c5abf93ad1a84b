//! Remembers that a broker throttles the connector, so that its waits are not mistaken for an outage.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ConnectorProblem};

/// A period in which a broker throttles the connector repeatedly.
pub(super) struct ThrottledPeriod {
    since: Instant,
    /// When the connector stops counting as throttled: `LINGER` after the end of the last throttle.
    pub(super) until: Instant,
    longest: Duration,
    /// The times of the first and the last refused fetch since a fetch last returned records.
    refused: Option<(Instant, Instant)>,
}

impl ThrottledPeriod {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, until: now, longest: Duration::MIN, refused: None }
    }

    /// Notes a throttle that lasts from `now` to `end`.
    pub(super) fn extend(&mut self, now: Instant, end: Instant) {
        self.until = self.until.max(end + LINGER);
        self.longest = self.longest.max(end.saturating_duration_since(now));
    }

    pub(super) fn on_fetch_refused(&mut self, now: Instant) {
        let first = self.refused.map_or(now, |(first, _)| first);
        self.refused = Some((first, now));
    }

    pub(super) fn on_records(&mut self) {
        self.refused = None;
    }

    /// Whether the throttling is so severe that the connector would look stuck to an operator.
    pub(super) fn is_tight(&self) -> bool {
        self.longest >= TIGHT || self.is_starved()
    }

    /// Whether the quota blocks all fetches. Kafka does not count a refused fetch, so a batch that exceeds
    /// the allowance of one quota window never arrives.
    fn is_starved(&self) -> bool {
        self.refused.is_some_and(|(first, last)| last >= first + STARVED_TIME)
    }

    pub(super) fn problem(&self) -> ConnectorProblem {
        let ms = self.longest.as_millis();
        let text = if self.is_starved() {
            "Kafka delivers no records, because the next batch is larger than the node's quota allows at once"
                .to_owned()
        } else {
            format!("the node is over its quota, so Kafka delays each request by up to {ms} ms")
        };
        ConnectorProblem { kind: AlarmKind::KafkaQuota.into(), text, since_ms: self.since.as_millis() }
    }
}

/// The connector counts as throttled for this long after each throttle, to bridge the few requests before the
/// next one.
const LINGER: Duration = Duration::from_secs(10);
const TIGHT: Duration = Duration::from_secs(5);
/// After fetches are refused for this long, the next batch is assumed to be too large for the quota. Earlier
/// fetches cannot be the cause, because Kafka measures a quota over 11 seconds by default.
pub(super) const STARVED_TIME: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetches_that_stay_refused_beyond_the_brokers_window_are_not_called_a_pace() {
        let mut quota = ThrottledPeriod::new(Instant::MIN);
        for second in 0..30 {
            quota.on_fetch_refused(Instant::from_secs(second));
            assert!(!quota.is_tight());
        }
        quota.on_fetch_refused(Instant::from_secs(30));
        assert!(quota.is_tight() && quota.problem().text.contains("delivers no records"));
        quota.on_records();
        quota.on_fetch_refused(Instant::from_secs(99));
        assert!(!quota.is_tight());
    }
}
