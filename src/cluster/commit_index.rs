//! Finds out from a log alone which of its entries are committed. Raft does not store its commit index.
//!
//! A node starts only once its leader's first entry is committed. It has one append in flight at a time, and
//! a frame (one epoch's changes) is the last entry of its append. So when a node appends an entry, the
//! preceding frame (or the leader's first entry) is already committed, and so are all entries before that.

use fogfun_store::ReplicatedEntry;

/// The last index that is proven to be committed, in a log with these `entries` after the index `folded`.
pub(super) fn proven_committed(folded: u64, entries: &[ReplicatedEntry]) -> u64 {
    let is_of_node = |entry: &ReplicatedEntry| {
        matches!(entry.kind, ReplicatedEntry::FRAME | ReplicatedEntry::SESSION_ENTRIES)
    };
    let is_awaited =
        |entry: &ReplicatedEntry| matches!(entry.kind, ReplicatedEntry::FRAME | ReplicatedEntry::LEADS);
    let last_of_node = entries.iter().rposition(is_of_node).unwrap_or(0);
    let awaited = entries.iter().take(last_of_node).rposition(is_awaited);
    folded + awaited.map_or(0, |place| place as u64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proven(kinds: &[u8]) -> u64 {
        let entry = |kind: &u8| ReplicatedEntry { term: 1, kind: *kind, payload: bytes::Bytes::new() };
        proven_committed(10, &kinds.iter().map(entry).collect::<Vec<_>>())
    }

    #[test]
    fn an_append_of_a_node_proves_the_commit_of_the_one_before() {
        assert_eq!(proven(&[ReplicatedEntry::LEADS, ReplicatedEntry::FRAME]), 11);
        assert_eq!(
            proven(&[ReplicatedEntry::FRAME, ReplicatedEntry::FRAME, ReplicatedEntry::SESSION_ENTRIES]),
            12
        );
        assert_eq!(
            proven(&[ReplicatedEntry::FRAME, ReplicatedEntry::SESSION_ENTRIES, ReplicatedEntry::FRAME]),
            11
        );
    }

    #[test]
    fn entries_that_wait_for_no_commit_prove_nothing() {
        assert_eq!(proven(&[]), 10);
        assert_eq!(
            proven(&[
                ReplicatedEntry::FRAME,
                ReplicatedEntry::CHECKPOINT,
                ReplicatedEntry::MEMBERS,
                ReplicatedEntry::LEADS
            ]),
            10
        );
    }
}
