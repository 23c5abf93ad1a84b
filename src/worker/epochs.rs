//! The working epoch, the epoch in flight, and the last epochs that the log and the LMDB base hold.
//!
//! Invariants:
//! - `folded ≤ committed < working`, and at most one epoch is in flight.
//! - A section that stores an arrival number also stores its key group's counter.
//! - The working epoch is *awaited*, and so is cut without delay, unless all its changes are deferrable.

use embassy_time::Instant;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::encode_counter;
use fogfun_core::value::key_group::KeyGroup;

use super::KeyGroupSet;
use super::io::WorkerOutput;

#[derive(Default, Debug)]
pub(super) struct EpochTracker {
    working: Epoch,
    /// This worker's part of the working epoch's frame. Deletes are added as they happen, and puts at the
    /// cut.
    section: FrameSection,
    /// When the working epoch became awaited or, if it is not awaited, when it got its first effect. `None`
    /// if there is nothing to commit.
    first_effect: Option<Instant>,
    is_awaited: bool,
    has_result: bool,
    /// Whether a result has made the epoch awaited, and not an acknowledgement or another change before it.
    is_awaited_for_result: bool,
    /// Bytes that the working epoch's frame will carry and that are not in the builder yet.
    dirty_bytes: usize,
    /// How much this worker has added to the log since the last fold.
    unfolded_bytes: usize,
    bytes_max: usize,
    in_flight: Option<UncommittedEpoch>,
    committed: Epoch,
    /// The last epoch that the LMDB base is known to hold.
    folded: Epoch,
    /// The buffer of an earlier frame, reused at the next cut to save an allocation.
    spare: FrameBuilder,
}

/// How soon a change must be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Urgency {
    Prompt,
    /// The change may wait for a late commit.
    Deferrable,
}

/// This worker's part of an epoch's frame.
#[derive(Default, Debug)]
struct FrameSection {
    frame: FrameBuilder,
    /// The key groups whose last arrival number must be stored with this section.
    counters: KeyGroupSet,
}

/// An epoch that was cut and is not yet committed.
#[derive(Debug)]
struct UncommittedEpoch {
    epoch: Epoch,
    /// This worker's part of the frame. Messages that other workers sent before their cut are still added,
    /// until every barrier has arrived.
    section: FrameSection,
    is_complete: bool,
}

impl EpochTracker {
    pub(super) fn after(committed: Epoch, bytes_max: usize) -> Self {
        Self { working: committed.next(), committed, bytes_max, ..Self::default() }
    }

    pub(super) fn working(&self) -> Epoch {
        self.working
    }

    pub(super) fn in_flight(&self) -> Option<Epoch> {
        self.in_flight.as_ref().map(|in_flight| in_flight.epoch)
    }

    pub(super) fn committed(&self) -> Epoch {
        self.committed
    }

    pub(super) fn folded(&self) -> Epoch {
        self.folded
    }

    /// The epoch whose commit makes all that has happened so far durable; `None` if it is durable.
    pub(super) fn uncommitted(&self) -> Option<Epoch> {
        self.first_effect.map(|_| self.working).or(self.in_flight())
    }

    /// Returns the [uncommitted](Self::uncommitted) epoch for an output that will wait for its commit.
    pub(super) fn await_commit(&mut self, now: Instant) -> Option<Epoch> {
        if self.first_effect.is_some() {
            self.mark_dirty(now);
        }
        self.uncommitted()
    }

    /// Whether an epoch is in flight, or the working one is to be cut without delay.
    pub(super) fn is_commit_awaited(&self) -> bool {
        self.is_awaited || self.in_flight.is_some()
    }

    /// Whether the working epoch has changes, and all of them are deferrable.
    pub(super) fn is_deferrable(&self) -> bool {
        !self.is_awaited && self.first_effect.is_some()
    }

    pub(super) fn has_result(&self) -> bool {
        self.has_result
    }

    pub(super) fn is_awaited_for_result(&self) -> bool {
        self.is_awaited_for_result
    }

    /// Whether the log has commits that are not folded into the LMDB base yet.
    pub(super) fn can_fold(&self) -> bool {
        self.folded < self.committed
    }

    pub(super) fn unfolded_bytes(&self) -> usize {
        self.unfolded_bytes
    }

    pub(super) fn first_effect(&self) -> Option<Instant> {
        self.first_effect
    }

    /// Whether the working epoch's frame has reached its size bound.
    pub(super) fn is_full(&self) -> bool {
        self.dirty_bytes + self.section.frame.byte_count() >= self.bytes_max
    }

    pub(super) fn mark(&mut self, now: Instant, urgency: Urgency) {
        match urgency {
            Urgency::Prompt => self.mark_dirty(now),
            Urgency::Deferrable => self.mark_deferrable(now),
        }
    }

    /// Notes a change that must be committed without delay.
    pub(super) fn mark_dirty(&mut self, now: Instant) {
        if !self.is_awaited {
            self.is_awaited = true;
            self.first_effect = Some(now);
        }
    }

    /// Notes a function's result that is not a reading, and so must be committed without delay.
    pub(super) fn mark_result(&mut self, now: Instant) {
        self.is_awaited_for_result |= !self.is_awaited;
        self.mark_dirty(now);
        self.has_result = true;
    }

    /// Notes a change that nothing waits for, and whose loss in a crash breaks no guarantee.
    /// docs/internals/protocols/epochs.md lists these changes.
    pub(super) fn mark_deferrable(&mut self, now: Instant) {
        self.first_effect.get_or_insert(now);
    }

    /// Counts bytes that a part of the worker will write into the frame at the cut.
    pub(super) fn add_dirty(&mut self, bytes: usize) {
        self.dirty_bytes += bytes;
    }

    pub(super) fn delete(&mut self, key: &Key<'_>) {
        self.section.frame.delete(key);
    }

    pub(super) fn store_counter(&mut self, group: KeyGroup) {
        self.section.counters.insert(group);
    }

    /// Puts the working epoch in flight. Returns its frame and its set of counters, for the parts to fill.
    pub(super) fn cut(&mut self) -> (&mut FrameBuilder, &mut KeyGroupSet) {
        let next = FrameSection { frame: std::mem::take(&mut self.spare), counters: KeyGroupSet::default() };
        let epoch = self.working;
        let section = std::mem::replace(&mut self.section, next);
        self.working = epoch.next();
        self.first_effect = None;
        self.is_awaited = false;
        self.has_result = false;
        self.is_awaited_for_result = false;
        self.dirty_bytes = 0;
        let section =
            &mut self.in_flight.insert(UncommittedEpoch { epoch, section, is_complete: false }).section;
        (&mut section.frame, &mut section.counters)
    }

    /// Returns the epoch that was cut last and its frame, to store a message for this key group that another
    /// worker sent in that epoch. `None` if no epoch is in flight.
    pub(super) fn late_frame(&mut self, group: KeyGroup) -> Option<(Epoch, &mut FrameBuilder)> {
        let UncommittedEpoch { epoch, section, .. } = self.in_flight.as_mut()?;
        section.counters.insert(group);
        Some((*epoch, &mut section.frame))
    }

    /// Completes this worker's part of the frame in flight, by adding its key groups' last arrival numbers.
    pub(super) fn complete(&mut self, arrivals: &[u64]) -> Option<WorkerOutput> {
        let UncommittedEpoch { epoch, section: FrameSection { frame, counters }, is_complete } =
            self.in_flight.as_mut()?;
        for group in counters.iter() {
            frame.put(&Key::Counter { group }, |out| encode_counter(arrivals[group.index()], out));
        }
        self.unfolded_bytes += frame.byte_count();
        *is_complete = true;
        let mut sections = Vec::with_capacity(frame.finished_bytes_max());
        frame.finish(&mut sections);
        Some(WorkerOutput::Section { epoch: *epoch, sections })
    }

    /// Returns whether the commit was not known yet. A barrier of the next epoch may imply the commit before
    /// the node announces it.
    pub(super) fn commit(&mut self, epoch: Epoch) -> bool {
        let Some(in_flight) = self.in_flight.take_if(|it| it.epoch == epoch) else { return false };
        assert!(in_flight.is_complete, "a commit or the next cut while the section still gathers");
        self.committed = epoch;
        self.spare = in_flight.section.frame;
        true
    }

    pub(super) fn fold(&mut self, epoch: Epoch) {
        self.folded = epoch;
        self.unfolded_bytes = 0;
    }
}
