//! Whether a worker rests, runs or stops, and what the node knows of that.
//!
//! Invariant: the node hears each change of activity once, and `Stopped` once each time the work has ended.

use embassy_time::Instant;

use super::io::{Activity, WorkerOutput};
use super::outputs::Outputs;

#[derive(Default, Debug)]
pub(super) struct Lifecycle {
    /// A worker at rest only answers admin requests.
    is_at_rest: bool,
    stop_deadline: Option<Instant>,
    is_stopped: bool,
    reported: Activity,
}

impl Lifecycle {
    pub(super) fn rest(&mut self) {
        self.is_at_rest = true;
    }

    pub(super) fn is_at_rest(&self) -> bool {
        self.is_at_rest
    }

    pub(super) fn stop(&mut self, deadline: Instant) {
        self.stop_deadline = Some(deadline);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_deadline.is_some()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.stop_deadline.filter(|_| !self.is_stopped)
    }

    /// `is_quiet` says whether a stopping worker has nothing left to finish.
    pub(super) fn report(&mut self, now: Instant, activity: Activity, is_quiet: bool, outputs: &mut Outputs) {
        if activity != self.reported {
            self.reported = activity;
            outputs.push(WorkerOutput::Activity(activity));
            // The node counts a worker with uncommitted effects as running until it reports `Stopped` again.
            self.is_stopped &= activity.first_effect.is_none();
        }
        let is_stopped = self.stop_deadline.is_some_and(|deadline| is_quiet || deadline <= now);
        if is_stopped && !self.is_stopped {
            outputs.push(WorkerOutput::Stopped);
        }
        self.is_stopped = is_stopped;
    }
}
