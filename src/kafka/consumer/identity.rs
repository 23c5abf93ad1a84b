//! Notices that a topic was created again, at a broker that gives topics no id.
//!
//! The last record that was read is the *witness*. After a start and after an error it is fetched again
//! before reading goes on. A different record at its offset proves that the topic was created again or has
//! lost records. A witness that is gone proves nothing, because retention and compaction remove records.

use crate::batch::Fetched;
use crate::values::Witness;

/// Distinguishes a partition from the same partition of a later topic with the same name.
#[derive(Default)]
pub(super) struct Identity {
    witness: Option<Witness>,
    /// Whether the witness was looked up since the start and since the last error.
    is_checked: bool,
}

impl Identity {
    pub(super) fn stored(witness: Option<Witness>) -> Self {
        Self { witness, is_checked: false }
    }

    pub(super) fn just_read(witness: Option<Witness>) -> Self {
        Self { witness, is_checked: true }
    }

    pub(super) fn witness(&self) -> Option<Witness> {
        self.witness
    }

    /// The offset to fetch before reading goes on.
    pub(super) fn unchecked_offset(&self) -> Option<i64> {
        if self.is_checked { None } else { self.witness.map(|witness| witness.offset) }
    }

    /// Makes the consumer check the witness again before it reads on.
    pub(super) fn doubt(&mut self) {
        self.is_checked = false;
    }

    /// Compares the record fetched at the witness's offset with the witness. Returns that offset if the
    /// records differ.
    pub(super) fn check(&mut self, mut fetched: Fetched, bytes_max: usize) -> Option<i64> {
        self.is_checked = true;
        let witness = self.witness?;
        let mut from = witness.offset;
        let found = fetched.read(&mut from, bytes_max).ok()??;
        if found.offset != witness.offset || Witness::of(&found) == witness {
            return None;
        }
        self.witness = None;
        Some(witness.offset)
    }
}
