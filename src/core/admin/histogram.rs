//! Counts durations in buckets, for `status` and the metrics.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::lenient;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Histogram {
    /// Observations per bucket. The last count is for those above all bounds.
    pub counts: [u64; BUCKET_BOUNDS_US.len() + 1],
    pub sum_us: u64,
}

impl Histogram {
    /// Recognises a histogram in a status. Returns `None` for any other value, and for the histogram of a
    /// newer node that has other buckets or further fields.
    pub fn from_json(json: &Value) -> Option<Self> {
        let has_its_fields = json.as_object()?.len() == 2 && json["sum_us"].is_u64();
        let has_its_buckets = json["counts"].as_array()?.len() == BUCKET_BOUNDS_US.len() + 1;
        if has_its_fields && has_its_buckets { lenient::read(json).ok() } else { None }
    }

    /// Counts the observations in the bucket that contains `micros` and in all higher buckets.
    pub fn count_from(&self, micros: u64) -> u64 {
        self.counts[BUCKET_BOUNDS_US.partition_point(|&bound| micros > bound)..].iter().sum()
    }

    pub fn observe(&mut self, micros: u64) {
        let bucket = BUCKET_BOUNDS_US.partition_point(|&bound| micros > bound);
        if let Some(count) = self.counts.get_mut(bucket) {
            *count += 1;
        }
        self.sum_us = self.sum_us.saturating_add(micros);
    }
}

/// Upper bounds of a histogram's buckets, in microseconds: from an SSD's sync to a stalling SD card.
pub const BUCKET_BOUNDS_US: [u64; 14] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000,
    30_000_000,
];
