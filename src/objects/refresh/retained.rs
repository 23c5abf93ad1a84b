//! The retained values of a broker or the listener, as hashes.

use std::collections::HashMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::table::Cell;
use fogfun_mqtt::listener::StoredRetained;
use foldhash::fast::FixedState;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

/// The hash of each retained value, by the hash of its topic.
#[derive(Default)]
pub struct RetainedValues(HashMap<u64, u64, FixedState>);

impl RetainedValues {
    /// Notes the newest record of a topic. An empty payload clears the topic.
    pub fn insert(&mut self, topic: &[u8], payload: &[u8]) {
        if payload.is_empty() {
            self.0.remove(&xxh3_64(topic));
        } else if !self.is_full() {
            self.0.insert(xxh3_64(topic), hash_of(payload));
        }
    }

    /// Whether further topics are left out, so that they count as missing.
    pub fn is_full(&self) -> bool {
        self.0.len() >= TOPICS_MAX
    }

    /// Notes records in the listener's stored form, each in base64.
    pub(super) fn insert_stored(&mut self, records: &[String]) {
        for stored in records.iter().filter_map(|record| BASE64_STANDARD.decode(record).ok()) {
            if let Some(StoredRetained { topic, payload, .. }) = StoredRetained::decode(&stored) {
                self.insert(topic.as_bytes(), payload);
            }
        }
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.0.contains_key(&xxh3_64(topic.as_bytes()))
    }

    /// Whether the topic has this value. An empty text and `None` are published as an empty payload.
    pub fn shows(&self, topic: &str, value: &Cell) -> bool {
        match self.0.get(&xxh3_64(topic.as_bytes())) {
            Some(hash) => *hash == hash_of(value.text.as_bytes()),
            None => value.text.is_empty() || value.is_json && value.text == "null",
        }
    }
}

/// Hashes a value after normalising its JSON, because a stored value and its published payload may spell the
/// same number or JSON differently.
fn hash_of(text: &[u8]) -> u64 {
    match serde_json::from_slice::<Value>(text) {
        Ok(Value::Number(number)) => number.as_f64().unwrap_or_default().to_bits(),
        Ok(Value::String(text)) => xxh3_64(text.as_bytes()),
        Ok(json) => xxh3_64(json.to_string().as_bytes()),
        Err(_) => xxh3_64(text),
    }
}

/// The most retained topics whose hashes are kept, in about 9 MB.
const TOPICS_MAX: usize = 400_000;
