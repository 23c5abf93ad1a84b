//! The hook through which a kind of connector looks after stored keys that no running connector uses.
//!
//! At a start the worker collects such keys by name, and each kind gets its own as a [`Leftover`]. The worker
//! then does what the kind's [`Retired`] says, and reads none of the values.

use std::sync::Arc;

use super::io::Parcel;
use super::{ConnectorConfig, StoredEntries};
use crate::admin::WorkerStatus;
use crate::state::key::Key;

/// The keys that one [kind](crate::state::key::Writer) has stored under a name, and no connector uses.
pub struct Leftover<'a> {
    pub name: &'a str,
    pub stored: StoredEntries,
    /// A number that is unique to the data directory.
    pub identity: u64,
    /// The settings of all connectors of the module.
    pub module: &'a [Arc<dyn ConnectorConfig>],
}

/// What becomes of a stored session that `module.yaml` no longer names.
#[derive(Default)]
pub struct Retired {
    /// The number of records in its outbox. While there are any, the session stays as it is.
    pub unsent: u64,
    /// The value for its `Session` key, if that must change now.
    pub marked: Option<Vec<u8>>,
    /// What the shell must end at the peers, and the value for the `Session` key afterwards.
    pub farewell: Option<(Parcel, Vec<u8>)>,
    pub kept: Option<Box<dyn KeptKeys>>,
    /// The feature without which this program cannot read some of the keys.
    pub missing_feature: Option<&'static str>,
}

impl Retired {
    /// Retires a connector that has nothing at its peer: only its outbox matters.
    pub fn of_outbox(leftover: Leftover<'_>) -> Self {
        let keys = leftover.stored.iter().filter_map(|(key, _)| Key::decode(key));
        Self {
            unsent: keys.filter(|key| matches!(key, Key::Outbox { .. })).count() as u64,
            ..Self::default()
        }
    }

    /// Adds what another kind has left under the same name.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            unsent: self.unsent + other.unsent,
            marked: self.marked.or(other.marked),
            farewell: self.farewell.or(other.farewell),
            kept: self.kept.or(other.kept),
            missing_feature: self.missing_feature.or(other.missing_feature),
        }
    }
}

/// Keys that stay on storage although no connector uses them, because a later module may need them again.
pub trait KeptKeys {
    /// Why the node must not start with this module while the keys are unused. Empty if it may.
    fn refusals(&self) -> &[String];

    fn add_status(&self, status: &mut WorkerStatus);

    /// The operator has run `doctor --accept`. Returns the entries to write.
    fn accept_loss(&mut self) -> StoredEntries;
}
