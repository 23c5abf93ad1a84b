//! The status of the `fogfun replica` servers, among which a node spreads its function calls.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ReplicaStatus {
    pub url: String,
    /// The calls that the replica has received since the node discovered it.
    pub calls: u64,
    pub in_flight: u64,
    /// How long the oldest call in flight has been at the replica.
    pub oldest_call_ms: Option<u64>,
    /// Whether the replica fails its probes.
    pub is_down: bool,
    /// Why this `fogfun replica` is down, or the error with which it fails calls that other replicas handle.
    /// `None` if it is healthy.
    pub trouble: Option<String>,
    /// How long the trouble has lasted.
    pub trouble_ms: u64,
}
