//! Tells the rare calls, such as an alarm among readings, which the journal keeps when it leaves others out.
//!
//! A call's *sort* is its function, its set of egresses, whether it sends a message, and whether it fails.
//! Each sort has a leaky bucket. Every call fills it, so that of a busy sort stays full. A call that finds
//! room is rare.

use std::collections::HashMap;
use std::hash::BuildHasher;

use embassy_time::{Duration, Instant};
use fogfun_core::function::effects::Effects;
use fogfun_core::value::TypeName;
use foldhash::fast::FixedState;

/// A bucket drains one call in this time.
const DRAIN: Duration = Duration::from_secs(10);
/// A bucket holds 200 calls. Chosen: all doors of a building can open at once.
const CAPACITY: Duration = Duration::from_secs(200 * DRAIN.as_secs());
/// The most sorts that have a bucket (30 KB). A further sort is not rare until a bucket is empty.
const SORTS_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct CallSort(u64);

impl CallSort {
    #[inline]
    pub(crate) fn of_call(function_type: &TypeName, effects: &Effects) -> Self {
        // Each egress sets two bits of one word, so neither their order nor their repeats matter.
        let bits = |hash: u64| 1_u64 << (hash % 64) | 1 << (hash / 64 % 64);
        let egresses = effects.egress.iter().fold(0, |set, record| set | bits(hash(&record.egress)));
        Self(hash((function_type, egresses, effects.messages.is_empty())))
    }

    pub(crate) fn of_failure(function_type: &TypeName) -> Self {
        Self(hash(function_type))
    }
}

#[derive(Default)]
pub(crate) struct RareCalls {
    /// When the bucket of each sort will be empty.
    empty_at: HashMap<CallSort, Instant, FixedState>,
    /// When the empty buckets were last removed.
    swept_at: Option<Instant>,
}

impl RareCalls {
    /// Whether a call of this sort would be rare.
    #[inline]
    pub(crate) fn has_room(&self, now: Instant, sort: CallSort) -> bool {
        self.empty_at.get(&sort).is_none_or(|empty_at| *empty_at + DRAIN <= now + CAPACITY)
    }

    /// Counts a call, and returns whether it is rare.
    #[inline]
    pub(crate) fn count(&mut self, now: Instant, sort: CallSort) -> bool {
        let Some(empty_at) = self.empty_at.get_mut(&sort) else { return self.add_sort(now, sort) };
        let filled = now.max(*empty_at) + DRAIN;
        *empty_at = filled.min(now + CAPACITY);
        filled == *empty_at
    }

    #[cold]
    fn add_sort(&mut self, now: Instant, sort: CallSort) -> bool {
        if self.empty_at.len() == SORTS_MAX && self.swept_at.is_none_or(|swept_at| swept_at + DRAIN <= now) {
            self.swept_at = Some(now);
            self.empty_at.retain(|_, empty_at| *empty_at > now);
        }
        let has_room = self.empty_at.len() < SORTS_MAX;
        if has_room {
            self.empty_at.insert(sort, now + DRAIN);
        }
        has_room
    }
}

fn hash(value: impl std::hash::Hash) -> u64 {
    FixedState::default().hash_one(value)
}
