//! Recognises the repeats of a record for the methods with `message_id`, as a node does.

use std::collections::{BTreeMap, VecDeque};

use fogfun_core::connector::id::DeduplicationKey;

/// The most recent message ids of each scope, the oldest first.
#[derive(Default)]
pub(super) struct SeenMessageIds(BTreeMap<Vec<u8>, VecDeque<Vec<u8>>>);

impl SeenMessageIds {
    /// Remembers a message id, and returns whether it is new.
    pub(super) fn insert(&mut self, key: DeduplicationKey) -> bool {
        let recent = self.0.entry(key.scope).or_default();
        if recent.contains(&key.id) {
            return false;
        }
        recent.push_back(key.id);
        if recent.len() > usize::from(key.remembered) {
            recent.pop_front();
        }
        true
    }
}
