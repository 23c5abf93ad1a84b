//! Recognises the repeats of a record for the test harnesses, which keep in memory what a worker stores.

use std::collections::BTreeMap;

use super::{ArchiveChange, DeduplicationKey, IdEntry, IdMatch, RecentIds, RecordHashes};

/// The message ids by ingress and scope.
#[derive(Default)]
pub struct SeenMessageIds(BTreeMap<(String, Vec<u8>), ScopeIds>);

#[derive(Default)]
struct ScopeIds {
    list: RecentIds,
    /// The ids of bursts by [`IdEntry::first_byte`], so that a long test searches only a part of them.
    archive: BTreeMap<u8, Vec<IdEntry>>,
}

impl SeenMessageIds {
    /// Remembers a record, and returns how it compares with the earlier ones.
    ///
    /// # Errors
    /// If a node would raise an alarm, because many records in a row have reused an id.
    pub fn insert(&mut self, now_ms: u64, ingress: &str, key: &DeduplicationKey) -> Result<IdMatch, String> {
        let ScopeIds { list, archive } = self.0.entry((ingress.to_owned(), key.scope.clone())).or_default();
        let record = RecordHashes::new(key);
        let archived = archive.get(&record.entry().first_byte()).into_iter().flatten().copied();
        let found = list.search(record).max(record.search(archived));

        match list.insert(now_ms, record, found, key.remembered) {
            ArchiveChange::None => {}
            ArchiveChange::Add(batch) => {
                for entry in batch {
                    archive.entry(entry.first_byte()).or_default().push(entry);
                }
            }
            ArchiveChange::Delete => archive.clear(),
        }

        if found == IdMatch::Reused {
            if list.is_next_reuse_alarming() {
                return Err(format!("{}: give each record an id of its own", key.reuse_reason()));
            }
            // The harness keeps no dead letters, so any number serves.
            list.count_reuse(0);
        }
        Ok(found)
    }
}
