//! Deletes the stored keys of sessions that have ended, in small batches.
//!
//! Deleting a session's Client key ends the session. If a crash leaves its other keys behind, the next start
//! finds them and deletes them.

use std::ops::ControlFlow;

use fogfun_core::limits::Limit;
use fogfun_core::state::key::KeyKind;

use crate::listener::context::{LAZILY, ListenerContext};
use crate::listener::storage_format::session_prefix;

#[derive(Default)]
pub(crate) struct PendingDeletions {
    /// Each key prefix that is still to be deleted, with the last key under it that was deleted so far.
    prefixes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl PendingDeletions {
    pub(crate) fn add(&mut self, kind: KeyKind, session_number: u64) {
        let prefix = session_prefix(kind, session_number);
        if self.prefixes.last().is_none_or(|(last, _)| *last != prefix) {
            self.prefixes.push((prefix, Vec::new()));
        }
    }

    pub(crate) fn delete_slice(&mut self, context: &mut ListenerContext<'_>) {
        let mut left = SLICE_KEYS.get();
        while let Some((prefix, after)) = self.prefixes.last_mut()
            && context.has_room()
        {
            let mut keys = Vec::new();
            let read = context.scan(prefix, after, &mut |key, _| {
                keys.push(key.to_vec());
                if keys.len() < left { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            left = left.saturating_sub(keys.len().max(1));
            after.clone_from(keys.last().unwrap_or(&Vec::new()));
            keys.into_iter().for_each(|key| context.write_lazily(key, None, LAZILY));
            if read.is_none() {
                return;
            } else if left == 0 {
                // Commit now: deletions occupy memory until they are written to the database, which requires
                // their commit.
                context.worker.commit();
                return context.resume_soon();
            }
            self.prefixes.pop();
        }
    }
}

/// The keys that one call deletes (chosen: about a millisecond).
const SLICE_KEYS: Limit<usize> = Limit { real: 512, tiny: 4 };
