//! A worker's statistics on the methods that a program serves, since the start or the last reload.

use serde::{Deserialize, Serialize};

/// One method of a Python class. A function that is not a class counts as one method without a name.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct MethodStatus {
    pub function_type: String,
    pub name: String,
    /// Whether the method has run for a record.
    pub has_taken_record: bool,
    /// When the method last ran for a record, in milliseconds of runtime time.
    pub taken_at_ms: Option<u64>,
    pub skipped: u64,
    /// The times of the records that the method has skipped since it last ran. Only the last
    /// [`RECENT_RECORDS`](Self::RECENT_RECORDS) times are kept.
    pub recent_skips_ms: Vec<u64>,
    /// Why the latest skipped record was skipped.
    pub skip_reason: Option<String>,
    /// The ids for which the method skipped at least [`SkippedId::RECORDS_MIN`] records in a row, the newest
    /// first.
    pub skipped_ids: Vec<SkippedId>,
    /// The duration of the longest answered call. Calls of less than a second are not noted.
    pub longest_ms: Option<u64>,
    /// The number of ids whose next message is for this method, and waits for the program's answer.
    pub waiting: u64,
    /// Since when up to two of the ids that `waiting` counts have waited, in milliseconds of runtime time.
    pub waiting_since_ms: Vec<u64>,
}

impl MethodStatus {
    /// How many skipped records are remembered per method. Chosen: more than the status messages that a push
    /// button sends between two presses.
    pub const RECENT_RECORDS: usize = 100;

    pub fn skipped_id(&self, id: &str) -> Option<&SkippedId> {
        self.skipped_ids.iter().find(|skipped| skipped.id == id)
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct SkippedId {
    pub id: String,
    /// Why the id's latest record was skipped.
    pub reason: String,
    /// How many of the id's records were skipped in a row.
    pub records: usize,
    /// Whether the id's latest record came from a site (a remote node) and every method skipped it, so that
    /// this node kept it as a dead letter.
    pub is_kept: bool,
}

impl SkippedId {
    /// A hub warns about a site (a remote node) once this many of its records in a row were skipped. Chosen:
    /// a site that sends hourly values is noticed on the same day.
    pub const RECORDS_MIN: usize = 10;
}

/// An attribute that a function found in a stored dataclass, although the dataclass no longer declares it.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
#[serde(default)]
pub struct UnusedAttribute {
    pub function_type: String,
    pub state: String,
    pub attribute: String,
}
