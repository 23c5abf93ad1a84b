//! What the boards of a cluster gossip about their periodic snapshots.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct BackupStatus {
    pub board: String,
    /// Whether the board can store periodic snapshots. False without `--snapshots`, and after a failure.
    pub can_store: bool,
    pub failure: Option<String>,
    /// The name of the newest snapshot that the board has stored, or has found at its destination.
    pub newest: Option<String>,
    /// When the `newest` snapshot was made, in Unix milliseconds.
    pub made_ms: u64,
    /// Whether this board wrote the `newest` snapshot, instead of finding it at the destination.
    pub is_writer: bool,
}

/// Returns the report that has the newest snapshot. If several boards report that snapshot, the board that
/// wrote it is preferred.
#[must_use]
pub fn newest(reports: &[BackupStatus]) -> Option<&BackupStatus> {
    reports.iter().filter(|it| it.newest.is_some()).max_by_key(|it| (it.made_ms, it.is_writer))
}
