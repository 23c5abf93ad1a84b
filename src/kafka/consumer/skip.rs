//! Moves a consumer whose intake is closed to the ends of its partitions, without reading the records.

use super::Consumer;
use super::identity::Identity;

impl Consumer {
    /// Has the ends measured again, so that a skip passes all records that exist now.
    pub(in crate::kafka) fn forget_ends(&mut self) {
        self.partitions.values_mut().for_each(|partition| partition.end = None);
        self.measure_at = None;
    }

    /// Skips to the ends, which include open transactions. Returns false while one of them is unknown.
    pub(in crate::kafka) fn skip_to_ends(&mut self) -> bool {
        let are_known = self.partitions.values().all(|it| it.end.is_some() && it.is_readable());
        if self.partitions.is_empty() || !are_known {
            return false;
        }
        self.clear_queue();
        for partition in self.partitions.values_mut() {
            if let Some(end) = partition.end.filter(|end| partition.next < *end) {
                partition.next = end;
                partition.last_epoch = None;
                partition.identity = Identity::default();
                partition.is_dirty = true;
            }
        }
        true
    }
}
