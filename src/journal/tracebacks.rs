//! Finds the traceback of a failed call, while the journal is read backwards.
//!
//! In each segment, only the first failure at a site has a traceback. The later ones show that one.

use std::collections::BTreeMap;

use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedCall, SEGMENT_MS};

use super::block::{Block, COMMIT_MS_MAX};

#[derive(Default)]
pub(super) struct TracebackSearch {
    /// By segment and site.
    wanted: BTreeMap<(u64, u64), FailedCalls>,
}

struct FailedCalls {
    function_type: String,
    /// Their positions in the search's list.
    positions: Vec<usize>,
}

impl TracebackSearch {
    pub(super) fn is_open(&self) -> bool {
        !self.wanted.is_empty()
    }

    pub(super) fn needs(&self, block: &Block) -> bool {
        self.wanted.values().any(|calls| block.may_have(&calls.function_type))
    }

    /// Takes the next older entry. `listed` is the position of its call in the search's list, if it is there.
    /// Returns the entry's traceback, with the positions of the calls that show it.
    pub(super) fn take<'e>(
        &mut self,
        entry: &'e JournalEntry,
        listed: Option<usize>,
    ) -> Option<(&'e str, Vec<usize>)> {
        let JournalEvent::Call(call @ RecordedCall { site: Some(site), .. }) = &entry.event else {
            return None;
        };
        let key = (entry.runtime_ms() / SEGMENT_MS, *site);
        if let Some(position) = listed {
            let function_type = call.address.function_type().to_string();
            let calls =
                self.wanted.entry(key).or_insert(FailedCalls { function_type, positions: Vec::new() });
            calls.positions.push(position);
        }
        Some((call.traceback.as_deref()?, self.wanted.remove(&key)?.positions))
    }

    /// Gives up the segments that begin after this runtime time.
    pub(super) fn pass(&mut self, runtime_ms: u64) {
        self.wanted.retain(|(segment, _), _| segment * SEGMENT_MS <= runtime_ms + COMMIT_MS_MAX);
    }
}
