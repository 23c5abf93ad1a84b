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

use super::per_connector::PerConnector;
use crate::io::ConnectorIndex;

pub(super) struct AwakeConnectors {
    states: PerConnector<WakeState>,
    /// The slots that are awake, in ascending order.
    slots: Vec<ConnectorIndex>,
    /// The timeouts of the sleeping connectors, each with its slot.
    timeouts: BTreeSet<(Instant, ConnectorIndex)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WakeState {
    Called,
    Cut,
    Asleep { until: Option<Instant> },
}

impl AwakeConnectors {
    pub(super) fn new(count: usize) -> Self {
        let states = PerConnector::from(vec![WakeState::Called; count]);
        Self { slots: states.indices().collect(), states, timeouts: BTreeSet::new() }
    }

    pub(super) fn slots(&self) -> &[ConnectorIndex] {
        &self.slots
    }

    /// The first slot that is awake, from `index` on. A loop with it may wake and put to sleep.
    pub(super) fn next(&self, index: ConnectorIndex) -> Option<ConnectorIndex> {
        self.slots.get(self.position_of(index)).copied()
    }

    #[inline]
    pub(super) fn wake(&mut self, index: ConnectorIndex) {
        if let WakeState::Asleep { until } = std::mem::replace(&mut self.states[index], WakeState::Called) {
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
            self.states[index] = WakeState::Cut;
        }
    }

    pub(super) fn was_called_since_cut(&self, index: ConnectorIndex) -> bool {
        self.states[index] == WakeState::Called
    }

    pub(super) fn put_to_sleep(&mut self, index: ConnectorIndex, until: Option<Instant>) {
        self.states[index] = WakeState::Asleep { until };
        self.slots.remove(self.position_of(index));
        if let Some(due) = until {
            self.timeouts.insert((due, index));
        }
    }

    fn end_sleep(&mut self, index: ConnectorIndex, until: Option<Instant>) {
        self.slots.insert(self.position_of(index), index);
        if let Some(due) = until {
            self.timeouts.remove(&(due, index));
        }
    }

    fn position_of(&self, index: ConnectorIndex) -> usize {
        self.slots.partition_point(|other| *other < index)
    }
}
