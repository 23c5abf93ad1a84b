//! Checks that no address is invoked concurrently. The checker sees only the invocations.
//!
//! - No invocation of an address begins while another of it runs.
//! - Between two starts an address is invoked by one worker only.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use embassy_time::Instant;
use fogfun_core::compute::cost::OFFLOAD_THRESHOLD_US;
use fogfun_worker::InvocationMonitor;
use fogfun_worker::io::WorkerIndex;

use super::WALL_MS;

/// Tracks all invocations since the last start. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct InvocationTracker(Rc<RefCell<TrackerState>>);

#[derive(Debug, Default)]
struct TrackerState {
    owners: BTreeMap<u64, WorkerIndex>,
    running: BTreeSet<u64>,
    count: u64,
    /// The clock that measures invocations; `None` if the run does not measure them.
    clock_us: Option<u64>,
    /// By how much the wall clock that functions see has been set.
    clock_step_ms: i64,
    violation: Option<String>,
}

impl TrackerState {
    /// Counts an invocation. Phases of cheap and costly ones alternate, so that `auto` switches both ways.
    fn tick(&mut self) -> u64 {
        self.count += 1;
        let took_us = if self.count % 256 < 32 { 4 * OFFLOAD_THRESHOLD_US } else { 1 };
        self.clock_us = self.clock_us.map(|clock_us| clock_us + took_us);
        self.clock_us.unwrap_or(0)
    }
}

impl InvocationTracker {
    /// Resets the checker at a start, where addresses may move to other workers.
    pub(super) fn started(&self) {
        let mut known = self.0.borrow_mut();
        known.owners.clear();
        known.running.clear();
    }

    pub(super) fn monitor(&self, worker: WorkerIndex) -> SimMonitor {
        SimMonitor { worker, running: None, invocations: self.clone() }
    }

    /// Makes invocations take time.
    pub(super) fn start_clock(&self) {
        self.0.borrow_mut().clock_us.get_or_insert(0);
    }

    pub(super) fn set_clock_step(&self, step_ms: i64) {
        self.0.borrow_mut().clock_step_ms = step_ms;
    }

    /// Reads a helper's clock. Each reading counts as an invocation.
    pub(super) fn in_helper(&self) -> u64 {
        self.0.borrow_mut().tick()
    }

    pub(super) fn count(&self) -> u64 {
        self.0.borrow().count
    }

    pub(super) fn violation(&self) -> Option<String> {
        self.0.borrow().violation.clone()
    }
}

#[derive(Debug)]
pub(super) struct SimMonitor {
    worker: WorkerIndex,
    running: Option<u64>,
    invocations: InvocationTracker,
}

impl InvocationMonitor for SimMonitor {
    fn wall_ms_of_call(&self, now: Instant) -> u64 {
        (WALL_MS + now.as_millis()).saturating_add_signed(self.invocations.0.borrow().clock_step_ms)
    }

    fn begin(&mut self, address_hash: u64, _message_hash: u64) {
        let mut known = self.invocations.0.borrow_mut();
        known.tick();
        let owner = *known.owners.entry(address_hash).or_insert(self.worker);
        if owner != self.worker {
            let text = format!("an address is invoked by workers {} and {}", owner.0, self.worker.0);
            known.violation.get_or_insert(text);
        }
        if !known.running.insert(address_hash) {
            known.violation.get_or_insert("an address is invoked while it is being invoked".to_owned());
        }
        self.running = Some(address_hash);
    }

    fn end(&mut self) {
        if let Some(address_hash) = self.running.take() {
            self.invocations.0.borrow_mut().running.remove(&address_hash);
        }
    }

    fn consumed(&mut self, _address_hash: u64, _message_hash: u64) {}
    fn cut(&mut self) {}
    fn committed(&mut self) {}

    fn clock_us(&self) -> Option<u64> {
        self.invocations.0.borrow().clock_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_two_workers_is_a_violation() {
        let invocations = InvocationTracker::default();
        let mut one = invocations.monitor(WorkerIndex(0));
        let mut other = invocations.monitor(WorkerIndex(1));
        one.begin(7, 0);
        one.end();
        one.begin(7, 1);
        one.end();
        other.begin(8, 0);
        other.end();
        assert_eq!(invocations.violation(), None);
        other.begin(7, 2);
        assert!(invocations.violation().is_some());
    }

    #[test]
    fn two_invocations_at_a_time_are_a_violation() {
        let invocations = InvocationTracker::default();
        let mut one = invocations.monitor(WorkerIndex(0));
        let mut same = invocations.monitor(WorkerIndex(0));
        one.begin(7, 0);
        same.begin(7, 1);
        assert!(invocations.violation().is_some());
    }
}
