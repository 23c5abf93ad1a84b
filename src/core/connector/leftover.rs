//! Lets each kind of connector decide what happens to stored keys that no running connector uses.
//!
//! At a start the worker groups such keys by connector name, and passes each kind of connector its keys as a
//! [`LeftoverKeys`]. The worker then follows the [`SessionCleanupPlan`] that the kind returns. It decodes
//! none of the values itself.

use super::io::DriverMessage;
use super::{AllConfigs, DeadLetterReason, StoredEntries};
use crate::admin::WorkerStatus;
use crate::state::key::Key;
use crate::state::value::Envelope;

/// The keys that one [kind](crate::state::key::ConnectorKind) of connector has stored under a name, and that
/// no connector uses any more.
pub struct LeftoverKeys<'a> {
    pub name: &'a str,
    pub stored: StoredEntries,
    /// A number that is unique to the data directory.
    pub identity: u64,
    pub module: &'a AllConfigs,
}

/// What to do with a stored session that was removed from `module.yaml`.
#[derive(Default)]
pub struct SessionCleanupPlan {
    /// The number of records in the removed session's outbox. While there are any, the session is not
    /// deleted.
    pub unsent: u64,
    /// The records of that outbox as dead letters, if no module could send any of them. Otherwise empty.
    pub dead_letters: Vec<(Envelope, DeadLetterReason)>,
    /// The new value of its `Session` key, which marks the session as removed. `None` if the key needs no
    /// change.
    pub marked: Option<Vec<u8>>,
    /// The sessions to delete at their brokers, and the value to store under the `Session` key once they are
    /// deleted.
    pub to_delete: Option<(DriverMessage, Vec<u8>)>,
    pub kept: Option<Box<dyn KeptKeys>>,
    /// A Cargo feature that this binary was built without, but needs to read some of the keys.
    pub missing_feature: Option<&'static str>,
}

impl SessionCleanupPlan {
    /// Describes a removed connector that has no session to delete at its peer. Only the records in its
    /// outbox are counted.
    pub fn from_outbox(leftover: LeftoverKeys<'_>) -> Self {
        let keys = leftover.stored.iter().filter_map(|(key, _)| Key::decode(key));
        Self {
            unsent: keys.filter(|key| matches!(key, Key::Outbox { .. })).count() as u64,
            ..Self::default()
        }
    }

    /// Merges in what another kind of connector left under the same name.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.dead_letters.extend(other.dead_letters);
        Self {
            dead_letters: self.dead_letters,
            unsent: self.unsent + other.unsent,
            marked: self.marked.or(other.marked),
            to_delete: self.to_delete.or(other.to_delete),
            kept: self.kept.or(other.kept),
            missing_feature: self.missing_feature.or(other.missing_feature),
        }
    }
}

/// Keys that stay on storage although no connector uses them, because a later module may need them again.
pub trait KeptKeys {
    /// The reasons why the node must refuse to start with a module that does not use these keys. Empty if it
    /// may start.
    fn refusals(&self) -> &[String];

    fn add_status(&self, status: &mut WorkerStatus);

    /// Handles `doctor --accept`, and returns the entries to write.
    fn accept_loss(&mut self) -> StoredEntries;
}
