//! Deletes the keys of sessions that have ended, a slice at a time.
//!
//! A session ends with the delete of its Client key. A start finds the other keys again if they are left.

use std::ops::ControlFlow;

use fogfun_core::limits::Limit;
use fogfun_core::state::key::Kind;

use crate::listener::context::{LAZILY, ListenerContext};
use crate::listener::storage_format::session_prefix;

#[derive(Default)]
pub(crate) struct Cleanup {
    /// Each prefix whose keys must go, with the last key that is deleted.
    prefixes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Cleanup {
    pub(crate) fn add(&mut self, kind: Kind, session_number: u64) {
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
                // A fold frees the memory of deletes only after their commit.
                context.worker.commit();
                return context.resume_soon();
            }
            self.prefixes.pop();
        }
    }
}

/// The keys that one call deletes (chosen: about a millisecond).
const SLICE_KEYS: Limit<usize> = Limit { real: 512, tiny: 4 };
