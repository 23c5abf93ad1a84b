//! The numbered handshakes of one direction of a session, and the commits and syncs that they wait for.
//!
//! ```text
//! handshake   Open ──▶ Released ──▶ Done
//!               └────▶ Refused ──────┘ (out only)
//! ```
//! A window is a [`DurableQueue`] of handshakes, and dereferences to it.
//!
//! [`inbound`](super::inbound) and [`outbound`](super::outbound) interpret the packets. These invariants hold
//! for both:
//! - PUBREL or PUBCOMP is sent only after the log entry that records the PUBREC or PUBREL is durable.
//! - Finished entries leave from the front. A stored entry is deleted only after the log entry that marks it
//!   as done.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};

use embassy_time::{Duration, Instant};
use fogfun_core::connector::durable_queue::DurableQueue;
use fogfun_core::state::key::{Direction, Key};

use super::progress::{HandshakeProgress, HandshakeStage};
use super::wire::OutputBuffer;

/// The unfinished handshakes of either the incoming or the outgoing records of one broker session.
#[derive(Debug)]
pub(super) struct HandshakeWindow<T> {
    pub(super) recorder: ProgressRecorder,
    queue: DurableQueue<HandshakeEntry<T>>,
    /// The PUBRELs or PUBCOMPs that wait for a disk sync, as (log entry number, handshake number). The log
    /// entry number is [`UNRECORDED`] until that entry is emitted.
    owed: VecDeque<(u64, u64)>,
    /// The handshakes that have just received PUBREC or PUBREL, and whose log entry has not been emitted yet.
    releasing: Vec<u64>,
}

/// One handshake: its state, and the data that its direction keeps for it.
#[derive(Debug)]
pub(super) struct HandshakeEntry<T> {
    pub(super) state: HandshakeState,
    pub(super) of: T,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum HandshakeState {
    Open,
    // PUBREC (outgoing) or PUBREL (incoming) has arrived. `record` is the number of the log entry that notes
    // this.
    Released { record: u64 },
    // Permanently refused by the broker. Done once the frame that deletes the entry is durable.
    Refused,
    Done,
}

impl<T: Default> HandshakeWindow<T> {
    /// Recovers a window. `stored` has all stored entries that `progress` does not mark as done.
    pub(super) fn recover(
        direction: Direction,
        mut progress: HandshakeProgress,
        mut stored: BTreeMap<u64, T>,
    ) -> Self {
        progress.finish_below(stored.first_key_value().map_or(0, |(number, _)| *number));
        let end = stored.last_key_value().map_or(0, |(number, _)| number + 1).max(progress.end());
        let queue = DurableQueue::new(direction, progress.first());
        let recorder = ProgressRecorder::new(direction, progress);
        let mut window = Self { recorder, queue, owed: VecDeque::new(), releasing: Vec::new() };
        for number in window.first()..end {
            let state = match (stored.contains_key(&number), window.recorder.progress.mark(number)) {
                (true, HandshakeStage::Released) => {
                    HandshakeState::Released { record: RELEASED_BEFORE_START }
                }
                (true, HandshakeStage::Open) => HandshakeState::Open,
                // The entry was finished, or was refused and deleted by the frame that holds its dead letter.
                (_, HandshakeStage::Done) | (false, _) => HandshakeState::Done,
            };
            if state == HandshakeState::Done {
                window.recorder.progress.advance(number, HandshakeStage::Done);
            }
            let of = stored.remove(&number).unwrap_or_default();
            window.queue.push_recovered(HandshakeEntry { state, of });
            window.close_up();
        }
        window
    }

    /// Starts the handshake of a record in the current epoch, and returns the handshake's number.
    pub(super) fn push(&mut self, of: T) -> u64 {
        self.queue.push(HandshakeEntry { state: HandshakeState::Open, of })
    }

    /// Notes that PUBREC or PUBREL has arrived for handshake `number`. The answer to the broker waits until
    /// this is synced to disk, which is due by `sync_by`.
    pub(super) fn release(&mut self, now: Instant, number: u64, sync_by: Instant) {
        if let Some(entry) = self.entry_mut(number) {
            entry.state = HandshakeState::Released { record: UNRECORDED };
        }
        self.releasing.push(number);
        self.owe(UNRECORDED, number);
        self.recorder.release(now, number, sync_by);
    }

    /// Defers the PUBREL or PUBCOMP of handshake `number` until the log entry `record` is durable.
    pub(super) fn owe(&mut self, record: u64, number: u64) {
        self.owed.push_back((record, number));
    }

    pub(super) fn owed(&self) -> usize {
        self.owed.len()
    }

    /// Returns the next handshake whose PUBREL or PUBCOMP may be sent, now that log entries up to `synced`
    /// are durable.
    pub(super) fn pop_owed(&mut self, synced: u64) -> Option<u64> {
        self.owed.pop_front_if(|(record, _)| *record <= synced).map(|(_, number)| number)
    }

    /// Drops the deferred PUBRELs or PUBCOMPs, which belonged to the closed connection.
    pub(super) fn disconnected(&mut self) {
        self.owed.clear();
    }

    /// Asks for the handshakes' progress to be written to the log, if that is due.
    pub(super) fn emit(&mut self, now: Instant, id: &str, incarnation: u64, wire: &mut OutputBuffer) {
        let Some(record) = self.recorder.emit(now, id, incarnation, wire) else {
            return;
        };
        for owed in self.owed.iter_mut().rev().take_while(|owed| owed.0 == UNRECORDED) {
            owed.0 = record;
        }
        for number in std::mem::take(&mut self.releasing) {
            if let Some(entry) = self.entry_mut(number)
                && entry.state == (HandshakeState::Released { record: UNRECORDED })
            {
                entry.state = HandshakeState::Released { record };
            }
        }
    }

    /// Marks `number` as done. Returns its data, unless it was already done.
    pub(super) fn finish(&mut self, now: Instant, number: u64) -> Option<T> {
        let is_cut = self.is_cut(number);
        let entry = self.entry_mut(number).filter(|entry| entry.state != HandshakeState::Done)?;
        let is_stored = is_cut && entry.state != HandshakeState::Refused;
        let is_released = matches!(entry.state, HandshakeState::Released { .. });
        entry.state = HandshakeState::Done;
        let of = std::mem::take(&mut entry.of);
        let wait =
            if is_released && self.recorder.direction == Direction::Out { RIDE_SYNC } else { LAZY_SYNC };
        self.recorder.finish(now, number, is_stored, now + wait);
        self.close_up();
        Some(of)
    }

    fn close_up(&mut self) {
        self.queue.remove_while(|entry| entry.state == HandshakeState::Done);
    }

    /// Restarts the numbering after the broker has lost the session, and schedules the stored entries for
    /// deletion. Returns the entries of the old window, in order.
    pub(super) fn start_over(&mut self, incarnation: u64) -> VecDeque<HandshakeEntry<T>> {
        let is_stored = |entry: &HandshakeEntry<T>| {
            matches!(entry.state, HandshakeState::Open | HandshakeState::Released { .. })
        };
        let entries = self.queue.start_over(incarnation, is_stored);
        self.queue.delete(self.recorder.start_over().into_iter().map(|number| (incarnation, number)));
        self.owed.clear();
        self.releasing.clear();
        entries
    }

    /// Panics if the progress for the log would give a handshake another state after a restart.
    #[cfg(test)]
    pub(super) fn check_progress(&self) {
        for (number, entry) in self.iter() {
            let stage = match entry.state {
                HandshakeState::Open => HandshakeStage::Open,
                HandshakeState::Released { .. } => HandshakeStage::Released,
                HandshakeState::Done => HandshakeStage::Done,
                // A frame deletes this entry, whatever its progress is.
                HandshakeState::Refused => continue,
            };
            assert_eq!(self.recorder.progress.mark(number), stage, "the progress of entry {number} is wrong");
        }
    }
}

impl<T> Deref for HandshakeWindow<T> {
    type Target = DurableQueue<HandshakeEntry<T>>;

    fn deref(&self) -> &Self::Target {
        &self.queue
    }
}

impl<T> DerefMut for HandshakeWindow<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.queue
    }
}

/// The progress of the handshakes in one direction, and the schedule for writing it to the log.
#[derive(Debug)]
pub(super) struct ProgressRecorder {
    direction: Direction,
    pub(super) progress: HandshakeProgress,
    due: Option<ProgressDeadlines>,
    /// The number and sync deadline of the last log entry with this progress. An entry that replaces an
    /// unsynced one inherits that deadline if it is earlier.
    last: Option<(u64, Instant)>,
    /// The stored records whose handshakes are complete, but which no log entry marks as done yet.
    finished: Vec<u64>,
    /// The stored records that a log entry marks as done. The next commit may delete them.
    pub(super) deletable: Vec<u64>,
}

/// When changed progress must be emitted, and when it must be durable.
#[derive(Debug, Clone, Copy)]
struct ProgressDeadlines {
    emit_at: Instant,
    sync_by: Instant,
}

impl ProgressRecorder {
    pub(super) fn new(direction: Direction, progress: HandshakeProgress) -> Self {
        Self { direction, progress, due: None, last: None, finished: Vec::new(), deletable: Vec::new() }
    }

    /// Records that PUBREC or PUBREL has arrived. The broker waits for an answer, so the log entry is due now
    /// and must be synced by `sync_by`.
    pub(super) fn release(&mut self, now: Instant, number: u64, sync_by: Instant) {
        self.progress.advance(number, HandshakeStage::Released);
        self.want(now, sync_by);
    }

    /// Records a finished handshake. Logging it is not urgent: it is written [with a
    /// commit](Self::join_commit) or after half a second, and synced by `sync_by`. `stored` means that the
    /// record is in the store.
    pub(super) fn finish(&mut self, now: Instant, number: u64, stored: bool, sync_by: Instant) {
        self.progress.advance(number, HandshakeStage::Done);
        if stored {
            self.finished.push(number);
        }
        self.want(now + LAZY_EMIT, sync_by);
    }

    /// Makes the pending progress due now if enough handshakes have finished, so that writing it shares the
    /// disk sync of the next commit.
    pub(super) fn join_commit(&mut self, now: Instant) {
        if let Some(due) = &mut self.due
            && self.finished.len() >= RIDE_FINISHED_MIN
        {
            due.emit_at = now;
        }
    }

    /// Makes writing the pending handshake progress to the log due now, for example at a shutdown.
    pub(super) fn make_due(&mut self, now: Instant) {
        if self.due.is_some() {
            self.want(now, now);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due.map(|due| due.emit_at)
    }

    /// Asks for the progress to be written to the log if that is due, and returns the number of that log
    /// entry.
    pub(super) fn emit(
        &mut self,
        now: Instant,
        id: &str,
        incarnation: u64,
        wire: &mut OutputBuffer,
    ) -> Option<u64> {
        let due = self.due.filter(|due| due.emit_at <= now)?;
        self.due = None;
        let deadline = match self.last {
            Some((number, deadline)) if wire.synced < number => deadline.min(due.sync_by),
            _ => due.sync_by,
        };
        let key = Key::Progress { id, incarnation, direction: self.direction };
        let number = wire.record(deadline, &key, self.progress.encode());
        self.last = Some((number, deadline));
        self.deletable.append(&mut self.finished);
        Some(number)
    }

    /// Resets the progress for a new broker session. Returns the finished records that must still be deleted
    /// from storage.
    pub(super) fn start_over(&mut self) -> Vec<u64> {
        let mut stored = std::mem::take(&mut self.deletable);
        stored.append(&mut self.finished);
        self.progress = HandshakeProgress::default();
        self.due = None;
        stored
    }

    fn want(&mut self, emit_at: Instant, sync_by: Instant) {
        let due = self.due.get_or_insert(ProgressDeadlines { emit_at, sync_by });
        due.emit_at = due.emit_at.min(emit_at);
        due.sync_by = due.sync_by.min(sync_by);
    }
}

/// Placeholder for the number of a log entry that was written before this process started, and so is durable.
pub(super) const RELEASED_BEFORE_START: u64 = 0;
/// Placeholder for the number of a log entry that has not been emitted yet.
const UNRECORDED: u64 = u64::MAX;
/// Once this many handshakes have finished, they are logged early, with the next commit. Logging each one
/// would write 80 bytes per record where storage is fast enough to commit each record alone. The cost: a
/// crash repeats up to this many more QoS 1 records.
const RIDE_FINISHED_MIN: usize = 16;
/// The longest delay before a finished handshake is written to the log.
const LAZY_EMIT: Duration = Duration::from_millis(500);
/// The longest delay before a finished handshake is durable. A crash before then repeats an acknowledged
/// QoS 1 record.
const LAZY_SYNC: Duration = Duration::from_secs(1);
/// How long the completion of an outgoing QoS 2 handshake may stay unsynced, in the hope of sharing another
/// write's sync. A crash in that time repeats the PUBREL, or the record if the broker loses the
/// session too.
const RIDE_SYNC: Duration = Duration::from_secs(10);
