//! Sums up the waiting messages of each function type, and watches their trend.
//!
//! A message costs no lookup here: each instance has the index of its type's sums, and
//! [`Instances`](super::Instances) reports what has changed while an instance was borrowed.

use std::collections::HashMap;

use embassy_time::Instant;
use fogfun_core::value::TypeName;
use fogfun_core::watch::QueueTrend;
use foldhash::fast::FixedState;

#[derive(Debug, Default)]
pub(super) struct FunctionLoads {
    loads: Vec<FunctionLoad>,
    indices: HashMap<TypeName, FunctionLoadIndex, FixedState>,
    /// The loads that have changed since the last observation.
    changed: Vec<FunctionLoadIndex>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FunctionLoadIndex(u32);

/// The work that waits for one function type.
#[derive(Debug, Default)]
pub(super) struct FunctionLoad {
    messages: u64,
    /// The number of ids that have a message.
    pub(super) ids: usize,
    pub(super) trend: QueueTrend,
    is_changed: bool,
}

impl FunctionLoads {
    pub(super) fn index_of(&mut self, function_type: &TypeName) -> FunctionLoadIndex {
        if let Some(&index) = self.indices.get(function_type) {
            return index;
        }
        let Ok(index) = u32::try_from(self.loads.len()) else { unreachable!("the types fit into memory") };
        self.loads.push(FunctionLoad::default());
        self.indices.insert(function_type.clone(), FunctionLoadIndex(index));
        FunctionLoadIndex(index)
    }

    /// Notes that the number of messages in a mailbox has changed.
    #[inline]
    pub(super) fn on_change(&mut self, index: FunctionLoadIndex, before: u64, after: u64) {
        let load = &mut self.loads[index.0 as usize];
        load.messages = load.messages + after - before;
        load.ids = load.ids + usize::from(after > 0) - usize::from(before > 0);
        if !std::mem::replace(&mut load.is_changed, true) {
            self.changed.push(index);
        }
    }

    #[inline]
    pub(super) fn observe(&mut self, now: Instant) {
        for index in self.changed.drain(..) {
            let load = &mut self.loads[index.0 as usize];
            load.is_changed = false;
            load.trend.observe(now, load.messages);
        }
    }

    pub(super) fn get(&self, function_type: &TypeName) -> Option<&FunctionLoad> {
        Some(&self.loads[self.indices.get(function_type)?.0 as usize])
    }

    pub(super) fn type_count(&self) -> usize {
        self.loads.len()
    }
}
