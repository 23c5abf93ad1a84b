//! The engine: the workers and the coordinator of one board, joined into one state machine.
//!
//! Each state machine emits outputs, and [`RoutedInput`] names their receiver. The engine delivers outputs
//! for its own thread directly and returns the others to the shell (the I/O code around the engine):
//!
//! ```text
//!  bytes, replies, requests ─▶ worker 0 ◀──▶ coordinator ─▶ Store  (answers with CoordinatorInput::Store)
//!                                 │  ▲
//!                                 │  └─────────────── Worker        (workers on other threads)
//!                                 └─────────────────▶ ShellRequest  (sockets, calls, answers)
//! ```
//! - Only this module routes outputs. Host, simulator and benchmarks all use it.
//! - Nothing leaves before its epoch is committed. Workers hold output back until the coordinator reports the
//!   commit.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod coordinator;
mod delivery;
pub mod leadership_check;
pub mod start;
pub mod time;

pub use delivery::RoutedInput;
use embassy_time::Instant;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::key_group::WorkerIndex;
use fogfun_worker::io::WorkerInput;
use fogfun_worker::{InvocationMonitor, Worker};

use crate::coordinator::EpochCoordinator;

/// The coordinator and the workers on its thread: worker 0, or all workers.
///
/// Call [`deliver`](Self::deliver) or [`run`](Self::run), then drain [`poll_output`](Self::poll_output). Call
/// [`handle_timeout`](Self::handle_timeout) at the time that [`poll_timeout`](Self::poll_timeout) returns.
/// Each of these calls may change what the others return.
pub struct Engine<B, N> {
    pub coordinator: EpochCoordinator,
    /// The workers that run on this thread, by index from worker 0 on.
    pub workers: Vec<Worker<B, N>>,
}

impl<B: BaseRead, N: InvocationMonitor> Engine<B, N> {
    /// Passes a delivery to its receiver, or returns it if the receiver is on another thread.
    pub fn deliver(&mut self, now: Instant, delivery: RoutedInput) -> Option<RoutedInput> {
        match delivery {
            RoutedInput::Coordinator(input) => self.coordinator.handle_input(now, input),
            RoutedInput::Worker(WorkerIndex(index), input) => match self.workers.get_mut(index) {
                Some(worker) => worker.handle_input(now, input),
                None => return Some(RoutedInput::Worker(WorkerIndex(index), input)),
            },
            RoutedInput::EveryWorker(broadcast) => {
                for worker in &mut self.workers {
                    worker.handle_input(now, WorkerInput::Broadcast(broadcast));
                }
                return Some(RoutedInput::EveryWorker(broadcast));
            }
            outside => return Some(outside),
        }
        None
    }

    /// Returns the next output of any state machine, whatever its receiver.
    pub fn poll_delivery(&mut self) -> Option<RoutedInput> {
        if let Some(output) = self.coordinator.poll_output() {
            return Some(RoutedInput::from_coordinator(output));
        }
        self.workers.iter_mut().enumerate().find_map(|(index, worker)| {
            worker.poll_output().map(|output| RoutedInput::from_worker(WorkerIndex(index), output))
        })
    }

    /// Returns the next output that leaves this thread. A returned broadcast has already reached the local
    /// workers.
    pub fn poll_output(&mut self, now: Instant) -> Option<RoutedInput> {
        loop {
            let delivery = self.poll_delivery()?;
            let outside = self.deliver(now, delivery);
            if outside.is_some() {
                return outside;
            }
        }
    }

    /// Lets each worker run up to `invocations_max` invocations. Returns whether more are runnable.
    pub fn run(&mut self, now: Instant, invocations_max: usize) -> bool {
        let mut more = false;
        for worker in &mut self.workers {
            more |= worker.run(now, invocations_max);
        }
        more
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        self.workers.iter().filter_map(Worker::poll_timeout).chain(self.coordinator.poll_timeout()).min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if self.coordinator.poll_timeout().is_some_and(|due| due <= now) {
            self.coordinator.handle_timeout(now);
        }
        for worker in &mut self.workers {
            if worker.poll_timeout().is_some_and(|due| due <= now) {
                worker.handle_timeout(now);
            }
        }
    }
}
