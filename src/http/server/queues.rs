//! The queues of the playground's egress: one per topic, bounded in records and bytes.

use std::collections::{BTreeMap, VecDeque};

use fogfun_core::limits::{Limit, SizeLimits, VALUE_BYTES_DEFAULT};
use fogfun_core::value::TypedValue;

/// Records in all queues together; further ones are dropped and counted. StateFun's playground holds 2^20 per
/// topic.
pub(crate) const FETCHABLE_RECORDS_MAX: Limit<usize> = Limit { real: 65_536, tiny: 4 };
/// The limit on the bytes of all queued records, including [`RECORD_BYTES`] each. It bounds the memory of an
/// egress that no client reads. If the size limit on values is raised, this grows by four times the increase.
pub(crate) const FETCHABLE_BYTES_MAX: Limit<usize> = Limit { real: 4 * 1024 * 1024, tiny: 400 };
/// The approximate overhead of a queued record, in bytes.
const RECORD_BYTES: usize = 32;

#[derive(Debug, Default)]
pub struct PlaygroundEgressQueues {
    topics: BTreeMap<String, VecDeque<String>>,
    records: usize,
    bytes: usize,
    bytes_max: usize,
    dropped: u64,
}

impl PlaygroundEgressQueues {
    pub fn new(topics: &[String], sizes: &SizeLimits) -> Self {
        let bytes_max = FETCHABLE_BYTES_MAX.get() + 4 * (sizes.value_bytes - VALUE_BYTES_DEFAULT);
        let mut queues = Self { bytes_max, ..Self::default() };
        queues.topics.extend(topics.iter().map(|topic| (topic.clone(), VecDeque::new())));
        queues
    }

    /// Queues a record. An error says why it was dropped.
    pub fn push(&mut self, value: &TypedValue) -> Result<(), DropReason> {
        let pushed = self.try_push(value);
        self.dropped += u64::from(pushed.is_err());
        pushed
    }

    fn try_push(&mut self, value: &TypedValue) -> Result<(), DropReason> {
        if value.typename != EGRESS_RECORD {
            return Err(DropReason::OtherType(value.typename.to_string()));
        }
        let record: EgressRecord = serde_json::from_slice(value.bytes()).map_err(DropReason::Invalid)?;
        let bytes = record.payload.len() + RECORD_BYTES;
        let Some(queue) = self.topics.get_mut(&record.topic) else {
            return Err(DropReason::UnknownTopic(record.topic));
        };
        if self.records >= FETCHABLE_RECORDS_MAX.get() || bytes > self.bytes_max - self.bytes {
            return Err(DropReason::Full(self.records));
        }
        queue.push_back(record.payload);
        self.records += 1;
        self.bytes += bytes;
        Ok(())
    }

    /// Takes the oldest record of a topic. For an unknown topic, the error lists the known ones.
    pub fn pop(&mut self, topic: &str) -> Result<Option<String>, Vec<&str>> {
        let Some(queue) = self.topics.get_mut(topic) else {
            return Err(self.topics.keys().map(String::as_str).collect());
        };
        let popped = queue.pop_front();
        if let Some(payload) = &popped {
            self.records -= 1;
            self.bytes -= payload.len() + RECORD_BYTES;
        }
        Ok(popped)
    }

    /// Records that wait, their bytes, and records dropped since the start.
    pub fn status(&self) -> (usize, usize, u64) {
        (self.records, self.bytes, self.dropped)
    }
}

/// The type of the values that functions send to the playground's egress.
const EGRESS_RECORD: &str = "io.statefun.playground/EgressRecord";

#[derive(serde::Deserialize)]
struct EgressRecord {
    topic: String,
    payload: String,
}

/// Why a record is not queued.
#[derive(Debug, thiserror::Error)]
pub enum DropReason {
    #[error("a value of type `{0}`; clients can fetch only `{EGRESS_RECORD}`")]
    OtherType(String),
    #[error("an invalid `{EGRESS_RECORD}`: {0}")]
    Invalid(#[source] serde_json::Error),
    #[error("the topic `{0}`, which is not in the egress's `topics`")]
    UnknownTopic(String),
    #[error("no client fetches the records: {0} are waiting")]
    Full(usize),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(topic: &str, payload: &str) -> TypedValue {
        let json = serde_json::json!({ "topic": topic, "payload": payload }).to_string();
        TypedValue::new(EGRESS_RECORD, json.into_bytes())
    }

    fn queues() -> PlaygroundEgressQueues {
        PlaygroundEgressQueues::new(&["a".to_owned(), "b".to_owned()], &SizeLimits::DEFAULT)
    }

    #[test]
    fn each_record_is_fetched_once_in_order_by_topic() {
        let mut queues = queues();
        for (topic, payload) in [("a", "1"), ("b", "2"), ("a", "3")] {
            queues.push(&record(topic, payload)).unwrap();
        }
        assert_eq!(queues.pop("a"), Ok(Some("1".to_owned())));
        assert_eq!(queues.pop("a"), Ok(Some("3".to_owned())));
        assert_eq!(queues.pop("a"), Ok(None));
        assert_eq!(queues.pop("c"), Err(vec!["a", "b"]));
        assert_eq!(queues.status(), (1, 33, 0));
    }

    #[test]
    fn unfetched_records_are_bounded_and_counted() {
        let mut queues = queues();
        for _ in 0..FETCHABLE_RECORDS_MAX.get() {
            queues.push(&record("a", "x")).unwrap();
        }
        assert!(queues.push(&record("b", "x")).unwrap_err().to_string().contains("no client fetches"));
        queues.pop("a").unwrap();
        assert!(queues.push(&record("b", &"x".repeat(FETCHABLE_BYTES_MAX.get()))).is_err());
        queues.push(&record("b", "y")).unwrap();
        assert_eq!(queues.status().2, 2);
        assert_eq!(queues.pop("b"), Ok(Some("y".to_owned())));
    }

    #[test]
    fn the_largest_results_that_the_board_allows_can_wait() {
        let mut queues = PlaygroundEgressQueues::new(&["a".to_owned()], &SizeLimits::HIGHEST);
        let largest = record("a", &"x".repeat(SizeLimits::HIGHEST.value_bytes));
        queues.push(&largest).unwrap();
        queues.push(&largest).unwrap();
    }

    #[test]
    fn invalid_records_are_counted() {
        let mut queues = queues();
        for wrong in ["hi".into(), record("c", "x"), TypedValue::new(EGRESS_RECORD, &b"{}"[..])] {
            assert!(queues.push(&wrong).is_err(), "{wrong:?}");
        }
        assert_eq!(queues.status(), (0, 0, 3));
    }
}
