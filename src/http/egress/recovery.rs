//! Reads the records that an egress's outbox has stored.

use fogfun_core::state::key::{HTTP_OUTBOX, Key};

use super::record::{NumberedRecord, QueuedRecord};

/// What a starting egress finds in its outbox.
#[derive(Default)]
pub(super) struct RecoveredOutbox {
    pub(super) records: Vec<NumberedRecord>,
    /// The number of the next new record.
    pub(super) next: u64,
    /// How many stored results the egress cannot send. They stay in storage.
    pub(super) of_other_kind: u64,
}

impl RecoveredOutbox {
    /// `stored` has the egress's keys with their values, in key order.
    pub(super) fn new(stored: &[(Vec<u8>, Vec<u8>)], can_send: fn(&QueuedRecord) -> bool) -> Self {
        let mut outbox = Self::default();
        for (key, value) in stored {
            match Key::decode(key) {
                Some(Key::Outbox { incarnation: HTTP_OUTBOX, number, .. }) => {
                    // An unreadable record stays in storage, so it keeps its number too.
                    outbox.next = number + 1;
                    match QueuedRecord::decode(value).filter(can_send) {
                        Some(record) => outbox.records.push((number, Box::new(record))),
                        None => outbox.of_other_kind += 1,
                    }
                }
                Some(Key::Outbox { .. }) => outbox.of_other_kind += 1,
                _ => {}
            }
        }
        outbox
    }
}
