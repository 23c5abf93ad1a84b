//! Notices that a topic was created again, at a broker that gives topics no id.
//!
//! The last record that was read is the *witness*. After a start and after an error it is fetched again
//! before reading goes on. A different record at its offset proves that the topic was created again or has
//! lost records. A witness that is gone proves nothing, because retention and compaction remove records.

use crate::batch::FetchedRecords;
use crate::values::RecordFingerprint;

/// Detects that a topic without an id was created again, by remembering the last record read from a partition
/// (the *witness*).
#[derive(Default)]
pub(super) struct TopicRecreationDetector {
    witness: Option<RecordFingerprint>,
    /// Whether the last record that was read has been fetched again and compared, since the node started and
    /// since the last error.
    is_checked: bool,
}

impl TopicRecreationDetector {
    pub(super) fn stored(witness: Option<RecordFingerprint>) -> Self {
        Self { witness, is_checked: false }
    }

    pub(super) fn just_read(witness: Option<RecordFingerprint>) -> Self {
        Self { witness, is_checked: true }
    }

    pub(super) fn witness(&self) -> Option<RecordFingerprint> {
        self.witness
    }

    /// The offset of the last record that was read, if that record must be fetched again and compared before
    /// reading continues.
    pub(super) fn unchecked_offset(&self) -> Option<i64> {
        if self.is_checked { None } else { self.witness.map(|witness| witness.offset) }
    }

    /// Makes the consumer fetch the last record that it read again before it continues, to detect a topic
    /// that was created again.
    pub(super) fn doubt(&mut self) {
        self.is_checked = false;
    }

    /// Compares the last record that was read with the one that Kafka now has at the same offset. Returns
    /// that offset if they differ, which means that the topic was created again or has lost records.
    pub(super) fn check(&mut self, mut fetched: FetchedRecords, bytes_max: usize) -> Option<i64> {
        self.is_checked = true;
        let witness = self.witness?;
        let mut from = witness.offset;
        let found = fetched.read(&mut from, bytes_max).ok()??;
        if found.offset != witness.offset || RecordFingerprint::new(&found) == witness {
            return None;
        }
        self.witness = None;
        Some(witness.offset)
    }
}
