//! After a move to Flink, holds the job's results back if it has lost state or gone back to a checkpoint.
//!
//! ```text
//! Open ── the job has gone back ──▶ Held ── `--yes` ──▶ Released ── the job has caught up ──▶ Open
//!                                     └──── the results are discarded ─────────────────────▶ Open
//! ```
//! Invariants:
//! - M7: once a test record (a hello or a mark) is answered again, or by a job that has lost its state, no
//!   result passes until the operator has decided.
//! - M8: a mark that follows a missing one is reported until the operator accepts the loss.
//! - M9: results are also held once a job continues after a mark whose answer was discarded.
//!
//! The guard does not know the steps of the move. Its owner calls [`StateLossGuard::hold`] when a check asks
//! for that and the application has moved to Flink.
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use embassy_time::Instant;
use minicbor::{Decode, Encode};

use super::answers::{AnsweredHellos, HelloVerdict};
use super::marks::{PartitionMarkTracker, PartitionMarkVerdict};
use crate::parcel::Hello;

#[derive(Default, Encode, Decode)]
pub(super) struct StateLossGuard {
    /// Whether Flink's results may pass. It is not encoded here, because the move's `Progress` stores it in
    /// two fields.
    #[cbor(skip)]
    hold: ResultHoldState,
    #[n(0)]
    answers: AnsweredHellos,
    #[n(1)]
    marks: PartitionMarkTracker,
    /// Whether Flink's job runs without the application's state. Cleared when the job has caught up after the
    /// operator released its held-back results, or when they are discarded.
    #[n(2)]
    has_lost_state: bool,
    /// Whether Flink's results are held back because the job continued without recomputing results that the
    /// operator had discarded.
    #[n(3)]
    lacks_discarded: bool,
    /// When Flink was found to have skipped records of its input topic. Cleared when the operator accepts the
    /// loss.
    #[n(4)]
    gap_ms: Option<u64>,
    /// When it was first reported that Flink's results are being held back; `None` if they are not.
    #[n(5)]
    held_ms: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ResultHoldState {
    #[default]
    Open,
    /// Flink's results are held back in Kafka until the operator releases or discards them.
    Held,
    /// At `at_ms` the operator allowed repeated results to pass. That lasts until Flink has caught up with
    /// that time.
    Released { at_ms: u64 },
}

/// What an answer from Flink shows about its job.
#[derive(Clone, Copy)]
pub(super) enum JobStateVerdict {
    Pass,
    /// The job has gone back to an older checkpoint.
    WentBack,
    /// The job has started without state, or from a checkpoint that skips results which were discarded.
    WrongJob,
    /// The job has skipped records of its input topic, and no earlier gap is still being reported.
    FirstGap,
}

impl StateLossGuard {
    pub(super) fn restore(&mut self, hold: ResultHoldState) {
        self.hold = hold;
    }

    /// Holds back the results of a job that reads its topic again, because they would repeat old commands to
    /// devices. Does nothing while the operator has released them.
    pub(super) fn hold(&mut self) {
        if self.released_ms().is_none() {
            self.hold = ResultHoldState::Held;
            // M9: send numbered marks to Flink now. If this job reads them and its results are then
            // discarded, the missing answers reveal any job that continues from there.
            self.marks.hasten();
        }
    }

    /// Returns true once each time that Flink's results begin to be held back, so that the caller reports it.
    pub(super) fn take_new_hold(&mut self, now: Instant) -> bool {
        let is_new = self.is_held() && self.held_ms.is_none();
        if is_new {
            self.held_ms = Some(now.as_millis());
        }
        is_new
    }

    pub(super) fn release(&mut self, now: Instant) {
        self.held_ms = None;
        self.hold = ResultHoldState::Released { at_ms: now.as_millis() };
        self.lacks_discarded = false;
        self.marks.begin_anew(now);
    }

    /// Lets results pass again after the operator has discarded the held ones. The next job must continue
    /// from the last test records (hellos and marks) that were answered before the hold.
    pub(super) fn on_discarded(&mut self) {
        self.hold = ResultHoldState::Open;
        self.held_ms = None;
        self.has_lost_state = false;
        self.lacks_discarded = false;
        self.answers.on_discarded();
        self.marks.on_discarded();
    }

    /// Returns a timestamp for a new hello (test record) that is later than those of all earlier hellos.
    pub(super) fn stamp_hello(&mut self, now: Instant) -> u64 {
        self.answers.stamp(now)
    }

    /// Whether the next hello (test record) must claim Flink's job for this move again, after the operator
    /// has released its results. That is needed if the job lost its state, so that a further loss is noticed
    /// too, and if no claim is on record, because earlier versions did not store it.
    pub(super) fn wants_claim(&self) -> bool {
        self.released_ms().is_some() && (self.has_lost_state || !self.answers.has_seen_claim())
    }

    /// Checks what Flink's answer to `hello` (a test record) shows about its job, and stops allowing repeated
    /// results once the job has caught up. `owner` is the number of the move that has claimed the job.
    pub(super) fn judge_hello(&mut self, hello: &Hello, owner: Option<u64>) -> JobStateVerdict {
        let is_after_release = self.released_ms().is_some_and(|at_ms| at_ms <= hello.sent_ms);
        let has_caught_up = is_after_release && self.answers.is_last(hello);
        match self.answers.judge(hello, owner) {
            HelloVerdict::InOrder | HelloVerdict::Repeated if has_caught_up => {
                self.answers.continue_from(hello);
                self.end_release();
                self.has_lost_state = false;
                JobStateVerdict::Pass
            }
            HelloVerdict::InOrder => JobStateVerdict::Pass,
            HelloVerdict::Repeated => JobStateVerdict::WentBack,
            HelloVerdict::Unclaimed => JobStateVerdict::WrongJob,
            HelloVerdict::StateLost => self.on_lost_state(),
        }
    }

    pub(super) fn on_message(&mut self) {
        self.marks.on_message();
    }

    pub(super) fn marks_due(&self, has_room: bool) -> Option<Instant> {
        self.marks.due(has_room)
    }

    /// Starts a round of marks, one numbered test record per partition. Returns each mark's Kafka key and
    /// number.
    pub(super) fn send_marks(&mut self, now: Instant, partitions: usize) -> Vec<(String, u64)> {
        self.marks.send(now, partitions)
    }

    /// Checks what Flink's answer to the mark (test record) numbered `trial` shows about its job.
    /// `first_mark` is the first mark that the job remembers in that partition; an older `serve` omits it.
    pub(super) fn judge_mark(
        &mut self,
        now: Instant,
        trial: u64,
        first_mark: Option<u64>,
    ) -> JobStateVerdict {
        // If Flink's job has forgotten its first mark (test record), it has lost its state. Do not record its
        // answer, because the right job will send it again.
        if first_mark.is_some_and(|first_mark| self.marks.has_forgotten(first_mark)) {
            return self.on_lost_state();
        }
        match self.marks.judge(trial) {
            PartitionMarkVerdict::Repeated => {
                self.end_release();
                JobStateVerdict::WentBack
            }
            PartitionMarkVerdict::AfterDiscarded => {
                self.lacks_discarded = true;
                self.answers.forget_since_discard();
                JobStateVerdict::WrongJob
            }
            PartitionMarkVerdict::AfterGap if self.gap_ms.is_none() => {
                self.gap_ms = Some(now.as_millis());
                JobStateVerdict::FirstGap
            }
            PartitionMarkVerdict::AfterGap | PartitionMarkVerdict::InOrder => JobStateVerdict::Pass,
        }
    }

    /// Clears the report that Flink has skipped records, at the operator's request. Returns whether there was
    /// one.
    pub(super) fn accept_gap(&mut self) -> bool {
        self.gap_ms.take().is_some()
    }

    pub(super) fn is_held(&self) -> bool {
        self.hold == ResultHoldState::Held
    }

    pub(super) fn held_ms(&self) -> Option<u64> {
        self.held_ms
    }

    pub(super) fn released_ms(&self) -> Option<u64> {
        match self.hold {
            ResultHoldState::Released { at_ms } => Some(at_ms),
            ResultHoldState::Open | ResultHoldState::Held => None,
        }
    }

    pub(super) fn has_lost_state(&self) -> bool {
        self.has_lost_state
    }

    pub(super) fn lacks_discarded(&self) -> bool {
        self.lacks_discarded
    }

    /// Whether results were discarded, and Flink's job has not yet caught up with that moment in every
    /// partition.
    pub(super) fn is_returning(&self) -> bool {
        self.marks.is_returning()
    }

    pub(super) fn gap_ms(&self) -> Option<u64> {
        self.gap_ms
    }

    fn on_lost_state(&mut self) -> JobStateVerdict {
        // Hold Flink's results again at a new loss of state, even if the operator has released them: that was
        // consent to repeats, but not to this loss.
        if !self.has_lost_state {
            self.has_lost_state = true;
            self.end_release();
        }
        JobStateVerdict::WrongJob
    }

    fn end_release(&mut self) {
        if self.released_ms().is_some() {
            self.hold = ResultHoldState::Open;
        }
    }
}
