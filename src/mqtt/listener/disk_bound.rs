//! Keeps the listener's queues, and its retained values, from filling the disk.

/// The most bytes that the disk allows for one kind of the listener's data.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct DiskBound(Option<u64>);

impl DiskBound {
    /// Lets the data grow until it takes as much as the disk has free.
    ///
    /// The bound does not fall below what is stored already, because the base's file never shrinks. So
    /// dropping that data would free no space. The margin keeps the bound steady while full queues drop
    /// their oldest records in steps.
    pub(super) fn update(&mut self, stored_bytes: u64, free_bytes: u64) {
        let kept_bytes = self.0.map_or(stored_bytes, |bound| bound.min(stored_bytes + stored_bytes / 8));
        self.0 = Some(stored_bytes.midpoint(free_bytes).max(kept_bytes).max(BYTES_MIN));
    }

    /// Returns the lesser of this bound and the configured one.
    pub(super) fn within(self, configured_bytes: u64) -> u64 {
        self.0.map_or(configured_bytes, |bound| bound.min(configured_bytes))
    }
}

/// Short queues and a home's retained values work on even if other files have filled the disk.
const BYTES_MIN: u64 = 4 * 1024 * 1024;
