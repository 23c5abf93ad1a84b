//! Counts the results that have reached the subscriber on one topic.

use std::collections::BTreeSet;

use fogfun_mqtt::codec::Publish;

/// The arrivals on one topic, after deduplication.
pub(super) struct TopicArrivals {
    pub(super) came: i64,
    /// Records that arrived after a later one.
    pub(super) late: i64,
}

impl TopicArrivals {
    pub(super) fn from_received(received: &[Publish], topic: &str, most: i64) -> Result<Self, String> {
        let mut last = 0;
        let mut seen = BTreeSet::new();
        let mut arrivals = Self { came: 0, late: 0 };
        for publish in received.iter().filter(|publish| publish.topic == topic.as_bytes()) {
            let count = String::from_utf8_lossy(&publish.payload).parse::<i64>().unwrap_or(-1);
            if !(1..=most).contains(&count) || !seen.insert(count) {
                return Err(format!("{topic}: {count} came after {last}, of {most}"));
            }
            arrivals.came += 1;
            arrivals.late += i64::from(count < last);
            last = last.max(count);
        }
        Ok(arrivals)
    }
}
