//! Measures how long an epoch waits at each step from its first effect to its commit. No decision depends on
//! these times.

use embassy_time::{Duration, Instant};
use fogfun_core::state::epoch::Epoch;

/// Why an epoch with effects is not cut yet, although no other is in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CutWait {
    /// The pause since the last cut has not passed.
    Pause,
    /// Nothing waits for the epoch, and the budget of late cuts is used up.
    Deferred,
    #[default]
    BusyWorkers,
    /// The epoch waits for quick replies, or collects those of a backlog.
    RemoteCalls,
}

/// The waits of one epoch, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommitTimeline {
    pub epoch: Epoch,
    /// From the first effect until the previous epoch was committed.
    pub for_previous: Duration,
    /// From then until all workers had cut the epoch.
    pub for_cut: Duration,
    /// The last reason for which the cut has waited.
    pub cut_wait: CutWait,
    /// From then until the store was free.
    pub for_store: Duration,
    /// From then until the frame was durable, in a cluster on a majority of the boards.
    pub for_sync: Duration,
}

impl CommitTimeline {
    pub fn total(&self) -> Duration {
        self.for_previous + self.for_cut + self.for_store + self.for_sync
    }
}

/// Collects the times of the epoch in flight.
#[derive(Debug, Default)]
pub(super) struct TimelineRecorder {
    cut_wait: CutWait,
    /// `None` unless an epoch with effects is in flight.
    in_flight: Option<CommitTimeline>,
    /// When the last step has ended. Between two epochs, that is the commit.
    step_ended: Option<Instant>,
    committed: Option<CommitTimeline>,
}

impl TimelineRecorder {
    pub(super) fn on_wait(&mut self, cut_wait: CutWait) {
        self.cut_wait = cut_wait;
    }

    pub(super) fn on_cut(&mut self, epoch: Epoch, first_effect: Option<Instant>) {
        let cut_wait = std::mem::take(&mut self.cut_wait);
        let Some(first_effect) = first_effect else { return };

        let previous_commit = self.step_ended.map_or(first_effect, |ended| ended.max(first_effect));
        self.step_ended = Some(previous_commit);
        self.in_flight = Some(CommitTimeline {
            epoch,
            for_previous: previous_commit - first_effect,
            for_cut: Duration::MIN,
            cut_wait,
            for_store: Duration::MIN,
            for_sync: Duration::MIN,
        });
    }

    pub(super) fn on_gathered(&mut self, now: Instant) {
        self.end_step(now, |timeline| &mut timeline.for_cut);
    }

    pub(super) fn on_append(&mut self, now: Instant) {
        self.end_step(now, |timeline| &mut timeline.for_store);
    }

    pub(super) fn on_commit(&mut self, now: Instant) {
        self.end_step(now, |timeline| &mut timeline.for_sync);
        self.committed = self.in_flight.take();
    }

    /// The waits of the epoch that was committed last, if it had effects.
    pub(super) fn committed(&self) -> Option<&CommitTimeline> {
        self.committed.as_ref()
    }

    fn end_step(&mut self, now: Instant, step: impl FnOnce(&mut CommitTimeline) -> &mut Duration) {
        let began = self.step_ended.replace(now).unwrap_or(now);
        if let Some(timeline) = &mut self.in_flight {
            // Another worker's thread may have read the clock later than this one.
            *step(timeline) = now.saturating_duration_since(began);
        }
    }
}
