//! Which connectors take part in a worker's turns and epochs, so that an idle egress costs nothing.
//!
//! ```text
//! Called ── the cut ──▶ Cut ── the commit, if it has no work ──▶ Asleep
//!    ▲                   │                                         │
//!    └───────────────────┴─── an input, a value or its timeout ────┘
//! ```
//! Invariants:
//! - All that a sleeping connector has done is committed, and its backlog is empty.
//! - A connector changes only while it is awake, so its timeout stays the same while it sleeps.

use std::collections::BTreeSet;

use embassy_time::Instant;

pub(super) struct Awake {
    /// By slot.
    states: Vec<State>,
    /// The slots that are awake, in ascending order.
    slots: Vec<usize>,
    /// The timeouts of the sleeping connectors, each with its slot.
    timeouts: BTreeSet<(Instant, usize)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Called,
    Cut,
    Asleep { until: Option<Instant> },
}

impl Awake {
    pub(super) fn new(count: usize) -> Self {
        Self { states: vec![State::Called; count], slots: (0..count).collect(), timeouts: BTreeSet::new() }
    }

    pub(super) fn slots(&self) -> &[usize] {
        &self.slots
    }

    /// The first slot that is awake, from `index` on. A loop with it may wake and put to sleep.
    pub(super) fn next(&self, index: usize) -> Option<usize> {
        self.slots.get(self.position_of(index)).copied()
    }

    #[inline]
    pub(super) fn wake(&mut self, index: usize) {
        if let State::Asleep { until } = std::mem::replace(&mut self.states[index], State::Called) {
            self.end_sleep(index, until);
        }
    }

    /// The first timeout of a sleeping connector.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.timeouts.first().map(|(due, _)| *due)
    }

    pub(super) fn wake_due(&mut self, now: Instant) {
        while let Some(&(due, index)) = self.timeouts.first()
            && due <= now
        {
            self.wake(index);
        }
    }

    pub(super) fn on_cut(&mut self) {
        for &index in &self.slots {
            self.states[index] = State::Cut;
        }
    }

    pub(super) fn was_called_since_cut(&self, index: usize) -> bool {
        self.states[index] == State::Called
    }

    pub(super) fn put_to_sleep(&mut self, index: usize, until: Option<Instant>) {
        self.states[index] = State::Asleep { until };
        self.slots.remove(self.position_of(index));
        if let Some(due) = until {
            self.timeouts.insert((due, index));
        }
    }

    fn end_sleep(&mut self, index: usize, until: Option<Instant>) {
        self.slots.insert(self.position_of(index), index);
        if let Some(due) = until {
            self.timeouts.remove(&(due, index));
        }
    }

    fn position_of(&self, index: usize) -> usize {
        self.slots.partition_point(|other| *other < index)
    }
}
