//! Searches the listener's retained values, which the node lists page by page in the order of their topics.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::value::shown;
use fogfun_core::admin::AdminValue;
use fogfun_mqtt::config::TopicPattern;
use fogfun_mqtt::listener::StoredRetained;
use serde_json::{Value, json};

pub struct RetainedQuery {
    pub text: Option<String>,
    /// Asks only for the value of this topic, which is then not shortened.
    pub topic: Option<String>,
    pub after: Option<String>,
    pub entries_max: u32,
}

pub struct RetainedSearch {
    /// The wanted text, in lower case.
    text: String,
    /// The wanted text as a topic filter, such as `relay/#`, if it is a valid one.
    filter: Option<TopicPattern>,
    topic: Option<String>,
    entries_max: usize,
    /// The node's runtime time, by which values expire.
    now_ms: u64,
    found: Vec<Value>,
    /// The cursor after which the search continues. It is `None` before the first page and after the last.
    after: Option<String>,
}

impl RetainedSearch {
    pub fn new(query: RetainedQuery, now_ms: u64) -> Self {
        let text = query.text.unwrap_or_default().trim().to_lowercase();
        let has_wildcard = text.contains(['+', '#']);
        let filter = if has_wildcard { TopicPattern::parse(&text).ok() } else { None };
        let entries_max = if query.topic.is_some() { 1 } else { query.entries_max as usize };
        Self { text, filter, topic: query.topic, entries_max, now_ms, found: Vec::new(), after: query.after }
    }

    pub fn after(&self) -> Option<String> {
        self.after.clone()
    }

    /// Searches one page of stored records, each in base64. `next` is the cursor of the following page.
    pub fn add(&mut self, records: &[String], next: Option<String>) {
        self.after = next;
        for stored in records.iter().filter_map(|record| BASE64_STANDARD.decode(record).ok()) {
            let Some(retained) = StoredRetained::decode(&stored) else { continue };
            if retained.expires_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms) || !self.matches(&retained) {
                continue;
            }

            let value = match self.topic {
                Some(_) => shown(&AdminValue::new("", retained.payload)),
                None => shown(&AdminValue::short("", retained.payload)),
            };
            self.found.push(json!({ "topic": AdminValue::beginning(retained.topic), "value": value }));
            if self.found.len() == self.entries_max {
                self.after = Some(retained.cursor());
                return;
            }
        }
    }

    /// Whether the list is full, or the last page has been searched.
    pub fn is_done(&self) -> bool {
        self.after.is_none() || self.found.len() == self.entries_max
    }

    pub fn into_answer(self) -> Value {
        json!({ "retained": self.found, "next": self.after })
    }

    fn matches(&self, retained: &StoredRetained<'_>) -> bool {
        if let Some(topic) = &self.topic {
            return *topic == AdminValue::beginning(retained.topic);
        }

        let has_text = |text: &str| text.to_lowercase().contains(&self.text);
        let is_in_value = || str::from_utf8(retained.payload).is_ok_and(has_text);
        has_text(retained.topic)
            || self.filter.as_ref().is_some_and(|filter| filter.matches(&retained.topic.to_lowercase()))
            || is_in_value()
    }
}
