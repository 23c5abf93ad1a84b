//! Tracks whether a worker is at rest (serving only an offline command), catching up after a downtime,
//! running or stopping, and reports that to the node.
//!
//! Invariant: the worker reports each change of activity once, and `Stopped` once each time its work is
//! finished.

use embassy_time::{Duration, Instant};
use fogfun_core::state::epoch::Epoch;

use super::WorkerConfig;
use super::catch_up::{CatchUp, LiveTimers};
use super::io::{WorkerActivity, WorkerOutput};
use super::outputs::OutputQueue;

#[derive(Default, Debug)]
pub(super) struct Lifecycle {
    /// Whether the worker only answers admin requests, for a command on a stopped node's data directory.
    is_offline: bool,
    /// Holds timers back after a downtime. `None` unless the worker is running and the module enables
    /// catch-ups.
    catch_up: Option<CatchUp>,
    stop_deadline: Option<Instant>,
    is_stopped: bool,
    reported: WorkerActivity,
    /// When the worker last got an input or a timeout.
    woken_at: Option<Instant>,
}

impl Lifecycle {
    pub(super) fn rest(&mut self) {
        self.is_offline = true;
    }

    pub(super) fn is_offline(&self) -> bool {
        self.is_offline
    }

    pub(super) fn catch_up(&self) -> Option<&CatchUp> {
        self.catch_up.as_ref()
    }

    #[inline]
    pub(super) fn catch_up_mut(&mut self) -> Option<&mut CatchUp> {
        self.catch_up.as_mut()
    }

    pub(super) fn live_timers(&mut self) -> Option<&mut LiveTimers> {
        self.catch_up.as_mut()?.live_timers()
    }

    /// Notes an input or a timeout. Returns whether the worker was idle for so long that the process may have
    /// been frozen.
    #[inline]
    pub(super) fn wake(&mut self, now: Instant) -> bool {
        let before = self.woken_at.replace(now);
        before.is_some_and(|before| now >= before + FREEZE_MIN) && !self.reported.runnable
    }

    /// Begins the shutdown. It abandons the catch-up after a downtime without releasing the held timers,
    /// because the records that they wait for are no longer accepted.
    pub(super) fn stop(&mut self, deadline: Instant) {
        self.catch_up = None;
        self.stop_deadline = Some(deadline);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_deadline.is_some()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let stop = if self.is_stopped { None } else { self.stop_deadline };
        stop.or_else(|| self.catch_up.as_ref()?.poll_timeout())
    }

    /// Reports a changed activity to the coordinator, and `Stopped` once a stopping worker has nothing left
    /// to finish (`is_quiet`) or its deadline has passed.
    pub(super) fn report(
        &mut self,
        now: Instant,
        activity: WorkerActivity,
        is_quiet: bool,
        outputs: &mut OutputQueue,
    ) {
        if activity != self.reported {
            self.reported = activity;
            outputs.push(WorkerOutput::Activity(activity));
            // The node counts a worker with uncommitted effects as running until it reports `Stopped` again.
            self.is_stopped &= activity.first_effect.is_none();
        }
        let is_stopped = self.stop_deadline.is_some_and(|deadline| is_quiet || now >= deadline);
        if is_stopped && !self.is_stopped {
            outputs.push(WorkerOutput::Stopped);
        }
        self.is_stopped = is_stopped;
    }

    /// Starts a catch-up, which holds timers back until the records from the downtime are handled. The very
    /// first start of an application needs none.
    pub(super) fn prepare_catch_up(&mut self, last_committed: Epoch, config: &WorkerConfig) {
        let mut catch_up = CatchUp::new(config);
        if let Some(catch_up) = catch_up.as_mut()
            && last_committed != Epoch(0)
        {
            catch_up.begin();
        }
        self.catch_up = catch_up;
    }
}

/// A shorter pause of the process does not count as a freeze.
const FREEZE_MIN: Duration = Duration::from_secs(1);
