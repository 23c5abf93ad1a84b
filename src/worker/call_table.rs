//! The calls under way to one kind of callee: remote functions, or helper processes.
//!
//! Invariants:
//! - An address has at most one batch, and a batch at most one call in flight.
//! - Each call has a number of its own, and is answered once.
//! - The table's memory is the sum of what its batches hold: requests with room for an answer, and answers.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use super::instances::InstanceIndex;

/// `T` is what the callee's protocol knows about an address's current batch.
pub(super) struct CallTable<T> {
    /// Each batch with the bytes that it holds.
    batches: HashMap<InstanceIndex, (T, usize), FixedState>,
    in_flight: HashMap<u64, InstanceIndex, FixedState>,
    calls_made: u64,
    memory_bytes: usize,
}

impl<T> Default for CallTable<T> {
    fn default() -> Self {
        Self { batches: HashMap::default(), in_flight: HashMap::default(), calls_made: 0, memory_bytes: 0 }
    }
}

impl<T> CallTable<T> {
    /// Returns an address's batch, which begins as `new` if there is none.
    pub(super) fn open(&mut self, index: InstanceIndex, new: impl FnOnce() -> T) -> &mut T {
        &mut self.batches.entry(index).or_insert_with(|| (new(), 0)).0
    }

    pub(super) fn get(&self, index: InstanceIndex) -> Option<&T> {
        self.batches.get(&index).map(|(batch, _)| batch)
    }

    pub(super) fn get_mut(&mut self, index: InstanceIndex) -> Option<&mut T> {
        self.batches.get_mut(&index).map(|(batch, _)| batch)
    }

    /// Returns an address's open batch. Panics if it has none.
    pub(super) fn batch(&mut self, index: InstanceIndex) -> &mut T {
        &mut self.entry(index).0
    }

    /// Sets the bytes that a batch holds.
    pub(super) fn hold(&mut self, index: InstanceIndex, bytes: usize) {
        let before = std::mem::replace(&mut self.entry(index).1, bytes);
        self.memory_bytes = self.memory_bytes + bytes - before;
    }

    /// Begins a call that holds `bytes` until it ends, and returns its number.
    pub(super) fn begin(&mut self, index: InstanceIndex, bytes: usize) -> u64 {
        self.hold(index, bytes);
        self.calls_made += 1;
        self.in_flight.insert(self.calls_made, index);
        self.calls_made
    }

    /// Ends a call, and returns its address.
    pub(super) fn end(&mut self, number: u64) -> InstanceIndex {
        let Some(index) = self.in_flight.remove(&number) else { unreachable!("a call is answered once") };
        self.hold(index, 0);
        index
    }

    pub(super) fn close(&mut self, index: InstanceIndex) {
        self.memory_bytes -= self.batches.remove(&index).map_or(0, |(_, bytes)| bytes);
    }

    /// Iterates in arbitrary order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (InstanceIndex, &T)> {
        self.batches.iter().map(|(index, (batch, _))| (*index, batch))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(super) fn assert_sum(&self) {
        debug_assert_eq!(self.memory_bytes, self.batches.values().map(|(_, bytes)| bytes).sum::<usize>());
    }

    fn entry(&mut self, index: InstanceIndex) -> &mut (T, usize) {
        let Some(entry) = self.batches.get_mut(&index) else {
            unreachable!("a batch lives until its messages are consumed or given up")
        };
        entry
    }
}
