//! What a worker has seen of the methods that a program serves, since the start or the last reload.

use serde::{Deserialize, Serialize};

/// One method of a Python class. A function that is no class counts as one method without a name.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct MethodStatus {
    pub function_type: String,
    pub name: String,
    /// Whether the method has run for a record.
    pub has_taken_record: bool,
    /// When the method has last run for a record, in milliseconds of runtime time.
    pub taken_at_ms: Option<u64>,
    pub skipped: u64,
    /// When it has skipped the records since then, up to the last [`RECENT_RECORDS`](Self::RECENT_RECORDS).
    pub recent_skips_ms: Vec<u64>,
    /// Why the latest skipped record was skipped.
    pub skip_reason: Option<String>,
    /// The ids of which it has skipped at least [`SkippedId::RECORDS_MIN`] in a row, the newest first.
    pub skipped_ids: Vec<SkippedId>,
    /// The duration of the longest answered call. Calls of less than a second are not noted.
    pub longest_ms: Option<u64>,
    /// The ids whose next message is for this method, and waits for the program's answer.
    pub waiting: u64,
    /// Since when the first two of those ids have waited, in milliseconds of runtime time.
    pub waiting_since_ms: Vec<u64>,
}

impl MethodStatus {
    /// Chosen: more reports than a button sends between two presses.
    pub const RECENT_RECORDS: usize = 100;

    pub fn skipped_id(&self, id: &str) -> Option<&SkippedId> {
        self.skipped_ids.iter().find(|skipped| skipped.id == id)
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct SkippedId {
    pub id: String,
    /// Why its latest record was skipped.
    pub reason: String,
    /// How many of its records were skipped in a row.
    pub records: usize,
    /// Whether its latest record was a site's that no other method has taken, so that the node has kept it.
    pub is_kept: bool,
}

impl SkippedId {
    /// A hub names a site after this many (chosen: a site with hourly values shows on the same day).
    pub const RECORDS_MIN: usize = 10;
}

/// An attribute that a function has found in a stored dataclass, which no longer declares it.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
#[serde(default)]
pub struct UnusedAttribute {
    pub function_type: String,
    pub state: String,
    pub attribute: String,
}
