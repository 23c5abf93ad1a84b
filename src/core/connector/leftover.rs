//! The hook through which a kind of connector looks after stored keys that no running connector uses.
//!
//! At a start the worker groups such keys by connector name, and passes each kind of connector its keys as a
//! [`Leftover`]. The worker then follows the [`Retired`] that the kind returns. It decodes none of the values
//! itself.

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

/// What to do with a stored session that was removed from `module.yaml`.
#[derive(Default)]
pub struct Retired {
    /// The number of records in its outbox. While there are any, the session stays as it is.
    pub unsent: u64,
    /// The value for its `Session` key, if that must change now.
    pub marked: Option<Vec<u8>>,
    /// The sessions that the shell must delete at the peers, and the value for the `Session` key afterwards.
    pub farewell: Option<(Parcel, Vec<u8>)>,
    pub kept: Option<Box<dyn KeptKeys>>,
    /// The feature without which this program cannot read some of the keys.
    pub missing_feature: Option<&'static str>,
}

impl Retired {
    /// Retires a connector that has no session at its peer, so that only its outbox matters.
    pub fn of_outbox(leftover: Leftover<'_>) -> Self {
        let keys = leftover.stored.iter().filter_map(|(key, _)| Key::decode(key));
        Self {
            unsent: keys.filter(|key| matches!(key, Key::Outbox { .. })).count() as u64,
            ..Self::default()
        }
    }

    /// Merges in what another kind of connector left under the same name.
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

    /// Handles `doctor --accept`, and returns the entries to write.
    fn accept_loss(&mut self) -> StoredEntries;
}
