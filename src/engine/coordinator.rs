//! The control plane of one board: it cuts (ends) epochs, the batches of work that commit together, and
//! reports their commit.
//!
//! The coordinator is a pure state machine. It tracks the workers' activity, decides when to end an epoch,
//! gathers the workers' changes into one log entry (a frame), passes frames and session entries to the store,
//! and tells the workers what is durable.
//!
//! **The cut rule.** The coordinator cuts (ends) an epoch when there is something to commit, no epoch is in
//! flight, the pause (`pace.rs`) since the last cut has passed, and either the workers are at rest (nothing
//! runnable, no message between workers) or the epoch has reached its maximum age. So a chain of local
//! messages is one epoch, a single event costs one sync, and batches grow with load. A premature cut costs an
//! extra epoch but never correctness.
//!
//! Three kinds of epochs are cut later. An epoch that holds back no function's output waits for the replies
//! of quick remote calls, so that it need not store their messages. An epoch in which a remote function works
//! through a backlog waits to collect more replies. An epoch that is deferrable on all workers waits for a
//! token from the budget of late cuts.
//!
//! Invariants:
//!
//! - At most one epoch is in flight; its frame is the log's next one.
//! - The coordinator emits `Committed` and `Synced` only after the store reports durability. An empty epoch
//!   commits without the store.
//! - Pending session entries precede the frame in the same write.
//! - A failed fold blocks no commit. The coordinator retries it; if the log fills up meanwhile, the intake
//!   closes.

pub mod io;
mod pace;
mod timeline;

use std::collections::{BTreeMap, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ClockState, NodeStatus};
use fogfun_core::backoff::Backoff;
use fogfun_core::state::epoch::{Epoch, EpochTimestamp};
use fogfun_core::token_bucket::TokenBucket;
use fogfun_store::{LogEntry, LogFill, StoreCommand, StoreEvent};
use fogfun_worker::io::{Broadcast, ConnectorIndex, QUICK_CALL, WorkerActivity, WorkerIndex};
pub use io::{CoordinatorInput, CoordinatorOutput};
use pace::CutPacer;
pub use pace::Pacing;
use timeline::TimelineRecorder;
pub use timeline::{CommitTimeline, CutWait};

use super::time::downtime_ms;

#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    pub workers: usize,
    /// The minimum time between the ends of two epochs; zero where storage wear is no concern.
    pub pause: Duration,
    pub pacing: Pacing,
    /// How long after the last written epoch the commit of a deferrable epoch (one that nothing waits for)
    /// may be delayed, to spare the storage. Zero disables the delay.
    pub late: Duration,
    /// The maximum duration of an epoch under load.
    pub epoch_age: Duration,
    /// The index of the last log entry that the store recovered.
    pub entry: u64,
    pub epoch: Epoch,
    pub view: u64,
    /// The time stamp of the last epoch in the log. It keeps its pair of runtime time and synchronised Unix
    /// time only while the downtime [is unknown](super::time).
    pub time: EpochTimestamp,
    pub log: LogFill,
    /// The store cannot fold (compact) the log into the database. No fold may be reported, because the
    /// workers would then drop data that is only in the log.
    pub is_read_only: bool,
}

/// The epoch coordinator. Drain [`poll_output`](Self::poll_output) after each input and timeout.
#[derive(Debug)]
pub struct EpochCoordinator {
    config: CoordinatorConfig,
    outputs: VecDeque<CoordinatorOutput>,
    activities: Vec<WorkerActivity>,
    phase: CommitPhase,
    store: StorePhase,
    /// The index of the last entry passed to the store.
    entry: u64,
    /// The log appends that were passed to the store and are not committed yet, oldest first.
    proposed: VecDeque<PendingAppend>,
    /// The changes of connectors' sessions that are not in the log yet: the newest one for each key.
    records: BTreeMap<Vec<u8>, PendingSessionEntry>,
    pace: CutPacer,
    /// Every epoch that is written takes a token, but only deferrable epochs wait for one.
    late_cuts: TokenBucket,
    timeline: TimelineRecorder,
    last_cut: Option<Instant>,
    last_sync: Option<Instant>,
    last_stamp: Instant,
    working: Epoch,
    committed: Epoch,
    is_fold_wanted: bool,
    /// After a failed log compaction: the time of the retry, and the current backoff.
    fold_retry: Option<(Instant, Duration)>,
    /// The latest pair of runtime time and synchronised Unix time since the start.
    proven: Option<(u64, u64)>,
    /// Whether to write an epoch to the log even without changes, in order to store the clock reading in
    /// `proven`. After a power cut, the next start needs that reading to compute the downtime.
    is_stamp_wanted: bool,
    /// The last [`CoordinatorInput::BoardStops`].
    is_board_stopping: bool,
    /// After [`CoordinatorInput::Stop`]: which workers have finished.
    stopped: Option<Vec<bool>>,
    status: NodeStatus,
}

/// How far the epoch that ended last is on its way to being committed.
#[derive(Debug)]
enum CommitPhase {
    /// No epoch is in flight: the last one is committed.
    None,
    /// The epoch has ended, and the coordinator is collecting each worker's section of its log entry.
    Gathering { must_stamp: bool, sections: Vec<Option<Vec<u8>>> },
    /// The epoch's log entry is complete, and waits until the store is free to append it.
    Gathered(LogEntry),
    /// The epoch's log entry was passed to the store, and is not committed yet.
    Storing,
}

/// The operation that the store's thread is currently running for the coordinator.
#[derive(Debug)]
enum StorePhase {
    Idle,
    Appending { since: Instant },
    Folding,
    WriteBlocked { retry_at: Instant, wait: Duration },
    Rewriting { wait: Duration },
}

/// A log append that awaits its commit, with what the coordinator must then report as durable.
#[derive(Debug)]
struct PendingAppend {
    /// The index of the append's last entry.
    entry: u64,
    has_frame: bool,
    records: Vec<(WorkerIndex, ConnectorIndex, u64)>,
}

#[derive(Debug)]
struct PendingSessionEntry {
    worker: WorkerIndex,
    connector: ConnectorIndex,
    number: u64,
    deadline: Instant,
    value: Vec<u8>,
}

impl EpochCoordinator {
    /// A coordinator whose workers have recovered `config.epoch` and work in the next one.
    pub fn new(config: CoordinatorConfig, now: Instant) -> Self {
        let log = config.log;
        let mut coordinator = Self {
            outputs: VecDeque::new(),
            activities: vec![WorkerActivity::default(); config.workers],
            phase: CommitPhase::None,
            store: StorePhase::Idle,
            entry: config.entry,
            proposed: VecDeque::new(),
            records: BTreeMap::new(),
            pace: CutPacer::new(config.pacing, config.pause),
            late_cuts: TokenBucket::for_late_writes(config.late),
            timeline: TimelineRecorder::default(),
            last_cut: None,
            last_sync: None,
            last_stamp: now,
            working: config.epoch.next(),
            committed: config.epoch,
            is_fold_wanted: false,
            fold_retry: None,
            proven: None,
            is_stamp_wanted: false,
            is_board_stopping: false,
            stopped: None,
            status: NodeStatus::default(),
            config,
        };
        coordinator.note_log(log);
        coordinator
    }

    pub fn handle_input(&mut self, now: Instant, input: CoordinatorInput) {
        match input {
            CoordinatorInput::Activity { worker, activity } => {
                // Messages from another worker may wake a worker that had stopped.
                if activity.first_effect.is_some() {
                    self.set_stopped(worker, false);
                }
                self.activities[worker.0] = activity;
            }
            CoordinatorInput::Section { worker, epoch, sections } => {
                self.take_section(now, worker, epoch, sections)
            }
            CoordinatorInput::SessionEntry { worker, connector, number, deadline, key, value } => {
                let wears = self.config.pause > Duration::MIN;
                let deadline = if wears { deadline } else { deadline.min(now + ENTRY_WAIT_WITHOUT_WEAR) };
                self.take_record(key, PendingSessionEntry { worker, connector, number, deadline, value });
            }
            CoordinatorInput::Store(event) => self.handle_store(now, event),
            CoordinatorInput::ClockProven { wall_ms } => self.prove_clock(now, wall_ms),
            CoordinatorInput::FoldWanted { .. } => self.is_fold_wanted = true,
            CoordinatorInput::BoardStops(is_stopping) => self.is_board_stopping = is_stopping,
            CoordinatorInput::Stopped { worker } => self.set_stopped(worker, true),
            CoordinatorInput::Stop { deadline } => {
                self.stopped.get_or_insert_with(|| vec![false; self.config.workers]);
                self.outputs.push_back(CoordinatorOutput::Broadcast(Broadcast::Stop(deadline)));
            }
        }
        self.advance(now);
    }

    pub fn poll_output(&mut self) -> Option<CoordinatorOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let store = match self.store {
            StorePhase::Idle => [self.record_due(), self.fold_due()].into_iter().flatten().min(),
            StorePhase::WriteBlocked { retry_at, .. } => Some(retry_at),
            StorePhase::Appending { .. } | StorePhase::Folding | StorePhase::Rewriting { .. } => None,
        };
        let cut = match self.phase {
            CommitPhase::None => self.cut_due().map(|(due, _)| due),
            CommitPhase::Gathering { .. } | CommitPhase::Gathered(_) | CommitPhase::Storing => None,
        };
        [store, cut].into_iter().flatten().min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
    }

    /// When the coordinator passed the append in flight to the store. No other append begins before its
    /// reply.
    pub fn appending_since(&self) -> Option<Instant> {
        if let StorePhase::Appending { since } = self.store { Some(since) } else { None }
    }

    /// How long the epoch that was committed last has waited at each step, if it had effects.
    pub fn last_timeline(&self) -> Option<&CommitTimeline> {
        self.timeline.committed()
    }

    /// Whether shutdown is complete: after [`CoordinatorInput::Stop`], all workers have stopped and the store
    /// is idle.
    pub fn is_stopped(&self) -> bool {
        let is_store_busy = match self.store {
            StorePhase::Idle | StorePhase::WriteBlocked { .. } => false,
            StorePhase::Appending { .. } | StorePhase::Folding | StorePhase::Rewriting { .. } => true,
        };
        !is_store_busy && self.have_workers_stopped()
    }

    fn have_workers_stopped(&self) -> bool {
        self.stopped.as_ref().is_some_and(|stopped| stopped.iter().all(|stopped| *stopped))
    }

    fn set_stopped(&mut self, worker: WorkerIndex, is_stopped: bool) {
        if let Some(stopped) = &mut self.stopped {
            stopped[worker.0] = is_stopped;
        }
    }

    /// Why the store cannot write, if it cannot.
    pub fn write_blocked(&self) -> Option<&str> {
        self.status.write_blocked.as_deref()
    }

    pub fn status(&self) -> NodeStatus {
        let committing_since = if matches!(self.phase, CommitPhase::None) { None } else { self.last_cut };
        NodeStatus {
            epoch_working: self.working.0,
            epoch_committed: self.committed.0,
            committing_since_ms: committing_since.map(|since| since.as_millis()),
            clock: if self.proven.is_some() { ClockState::Proven } else { ClockState::Unproven },
            ..self.status.clone()
        }
    }

    fn advance(&mut self, now: Instant) {
        if matches!(self.phase, CommitPhase::None)
            && let Some((due, cut_wait)) = self.cut_due()
        {
            if due <= now {
                self.begin_cut(now);
            } else {
                self.timeline.on_wait(cut_wait);
            }
        }
        self.feed_store(now);
    }

    /// When to end the current epoch, and what it waits for until then; `None` if there is nothing to commit.
    fn cut_due(&self) -> Option<(Instant, CutWait)> {
        let Some(first_effect) = self.first_effect() else {
            return self.stamp_due().map(|due| (due, CutWait::default()));
        };
        if self.stopped.is_some() || self.activities.iter().any(|activity| activity.urgent) {
            return Some((first_effect, CutWait::default()));
        }

        let rested = self.last_cut.map_or(first_effect, |last_cut| self.pace.next_cut(last_cut));
        let due = match self.first_awaited_effect() {
            Some(first_awaited) => self.ripe_at(first_awaited),
            None if self.is_stamp_wanted || self.is_board_stopping => self.ripe_at(first_effect),
            None => later(self.ripe_at(first_effect), (self.late_cuts.next_token(), CutWait::Deferred)),
        };
        Some(later(due, (rested, CutWait::Pause)))
    }

    /// When to write an epoch without effects, in order to store the time.
    fn stamp_due(&self) -> Option<Instant> {
        if self.is_stamp_wanted {
            return Some(self.last_stamp);
        }
        let waits = self.activities.iter().any(|activity| activity.delayed);
        waits.then_some(self.last_stamp + STAMP_EVERY)
    }

    fn first_effect(&self) -> Option<Instant> {
        self.activities.iter().filter_map(|activity| activity.first_effect).min()
    }

    fn first_awaited_effect(&self) -> Option<Instant> {
        let awaited = self.activities.iter().filter(|activity| !activity.is_deferrable);
        awaited.filter_map(|activity| activity.first_effect).min()
    }

    /// The earliest time to end an epoch whose first change happened at `first_effect`. It stays open for
    /// busy workers and for quick remote calls, so that the work caused by a change joins the same epoch.
    fn ripe_at(&self, first_effect: Instant) -> (Instant, CutWait) {
        let ripe = if self.are_workers_idle() { first_effect } else { first_effect + self.config.epoch_age };
        let ripe = (ripe, CutWait::BusyWorkers);
        let waits_for_reply = self.activities.iter().any(|activity| activity.expects_reply)
            && !self.activities.iter().any(|activity| activity.has_result);
        // While a remote function works through queued messages, the workers are idle between its replies.
        // Keep the epoch open, or every few replies would cost a commit.
        let has_backlog = self.activities.iter().any(|activity| activity.has_backlog);
        if waits_for_reply || has_backlog {
            later(ripe, (first_effect + QUICK_CALL, CutWait::RemoteCalls))
        } else {
            ripe
        }
    }

    /// Whether the workers' last reports show nothing runnable and no message in transit.
    fn are_workers_idle(&self) -> bool {
        let total = |count: fn(&WorkerActivity) -> u64| self.activities.iter().map(count).sum::<u64>();
        !self.activities.iter().any(|activity| activity.runnable)
            && total(|activity| activity.sent) == total(|activity| activity.handled)
    }

    fn begin_cut(&mut self, now: Instant) {
        let must_stamp = std::mem::take(&mut self.is_stamp_wanted) || now >= self.last_stamp + STAMP_EVERY;
        self.phase = CommitPhase::Gathering { must_stamp, sections: vec![None; self.config.workers] };
        self.last_cut = Some(now);
        self.timeline.on_cut(self.working, self.first_awaited_effect().or_else(|| self.first_effect()));
        // The workers have not reported on the new epoch yet.
        for activity in &mut self.activities {
            activity.first_effect = None;
            activity.urgent = false;
        }
        self.outputs.push_back(CoordinatorOutput::Cut { epoch: self.working });
    }

    fn take_section(&mut self, now: Instant, worker: WorkerIndex, epoch: Epoch, section: Vec<u8>) {
        assert_eq!(epoch, self.working, "a section of an epoch that was not cut");
        let CommitPhase::Gathering { must_stamp, sections } = &mut self.phase else {
            unreachable!("a section while no epoch gathers")
        };
        assert!(sections[worker.0].is_none(), "two sections of one worker");
        sections[worker.0] = Some(section);
        if sections.iter().any(Option::is_none) {
            return;
        }
        let must_stamp = *must_stamp;
        // Workers own ascending ranges of key groups, so their sections are already in frame order.
        let sections: Vec<Vec<u8>> =
            sections.iter_mut().filter_map(Option::take).filter(|section| !section.is_empty()).collect();
        self.working = epoch.next();
        self.timeline.on_gathered(now);
        if sections.is_empty() && !must_stamp {
            // An empty epoch commits without a write.
            self.phase = CommitPhase::None;
            self.commit(now, epoch);
            return;
        }
        self.status.frames += 1;
        self.late_cuts.take(now);
        // Stamp the log entry with the current time, not the time at which the epoch ended. A function may
        // have seen a later time meanwhile, and the stored time must not be earlier than that.
        let time = EpochTimestamp { runtime_ms: now.as_millis(), proven: self.proven };
        self.phase = CommitPhase::Gathered(LogEntry::Frame { view: self.config.view, epoch, time, sections });
    }

    fn take_record(&mut self, key: Vec<u8>, record: PendingSessionEntry) {
        match self.records.get_mut(&key) {
            Some(old) => {
                let deadline = old.deadline.min(record.deadline);
                *old = PendingSessionEntry { deadline, ..record };
            }
            None => {
                self.records.insert(key, record);
            }
        }
    }

    /// When the pending changes of connectors' sessions must be written, unless an epoch's write includes
    /// them earlier.
    fn record_due(&self) -> Option<Instant> {
        let deadline = self.records.values().map(|record| record.deadline).min()?;
        // A stopping node writes session changes at once, because it may exit before the deadline.
        if self.stopped.is_some() {
            return Some(Instant::MIN);
        }
        let pause = (self.config.pause / 4).max(RECORD_PAUSE_MIN);
        let spared = self.last_sync.map_or(deadline, |last_sync| last_sync + pause);
        Some(deadline.max(spared))
    }

    /// When to start or continue a fold (a compaction of the log into the base), if no write is pending.
    fn fold_due(&self) -> Option<Instant> {
        // Do not compact once the workers have stopped. The next start finishes an interrupted compaction.
        let is_due = self.is_fold_wanted && !self.config.is_read_only && !self.have_workers_stopped();
        is_due.then(|| self.fold_retry.map_or(Instant::MIN, |(at, _)| at))
    }

    fn feed_store(&mut self, now: Instant) {
        match &mut self.store {
            StorePhase::Idle => {}
            StorePhase::WriteBlocked { retry_at, wait } if *retry_at <= now => {
                self.store = StorePhase::Rewriting { wait: *wait };
                self.outputs.push_back(CoordinatorOutput::Store(StoreCommand::Rewrite));
                return;
            }
            _ => return,
        }
        let frame = match std::mem::replace(&mut self.phase, CommitPhase::Storing) {
            CommitPhase::Gathered(frame) => Some(frame),
            phase => {
                self.phase = phase;
                None
            }
        };
        if frame.is_some() || self.record_due().is_some_and(|due| due <= now) {
            self.append(now, frame);
        } else if self.fold_due().is_some_and(|due| due <= now) {
            self.store = StorePhase::Folding;
            self.outputs.push_back(CoordinatorOutput::Store(StoreCommand::Fold));
        }
    }

    fn append(&mut self, now: Instant, frame: Option<LogEntry>) {
        let has_frame = frame.is_some();
        let mut pending = Vec::with_capacity(self.records.len());
        let mut entries = Vec::with_capacity(2);
        if !self.records.is_empty() {
            let mut records = Vec::with_capacity(self.records.len());
            for (key, record) in std::mem::take(&mut self.records) {
                pending.push((record.worker, record.connector, record.number));
                records.push((key, record.value));
            }
            entries.push(LogEntry::SessionEntries { records });
        }
        if let Some(LogEntry::Frame { time, .. }) = &frame {
            self.last_stamp = Instant::from_millis(time.runtime_ms);
            self.timeline.on_append(now);
        }
        entries.extend(frame);
        self.entry += entries.len() as u64;
        self.proposed.push_back(PendingAppend { entry: self.entry, has_frame, records: pending });
        self.store = StorePhase::Appending { since: now };
        self.outputs.push_back(CoordinatorOutput::Store(StoreCommand::Append(entries)));
    }

    fn handle_store(&mut self, now: Instant, event: StoreEvent) {
        match event {
            StoreEvent::Appended { synced, log } => {
                self.note_log(log);
                self.last_sync = Some(now);
                self.pace.on_sync(now);
                self.status.write_blocked = None;
                self.status.syncs += 1;
                self.store = StorePhase::Idle;
                // On a single board, a synced entry is committed.
                self.commit_entries(now, synced);
            }
            StoreEvent::Folded { epoch, complete, log, damage, .. } => {
                self.store = StorePhase::Idle;
                self.is_fold_wanted = !complete;
                if let Some(text) = damage {
                    self.event(
                        AlarmKind::LogDamaged,
                        format!("{text}; nothing is lost: the database gets this data from memory"),
                    );
                }
                self.note_log(log);
                if complete {
                    self.fold_retry = None;
                    self.status.not_folded = None;
                    self.status.folds += 1;
                    self.outputs.push_back(CoordinatorOutput::Broadcast(Broadcast::Folded(epoch)));
                }
            }
            StoreEvent::NotFolded { text } => {
                self.store = StorePhase::Idle;
                self.status.store_failures += 1;
                let wait = self.fold_retry.map_or(RETRY.first, |(_, wait)| RETRY.after(wait));
                self.fold_retry = Some((now + wait, wait));
                self.event(AlarmKind::FoldFailed, text.clone());
                self.status.not_folded = Some(text);
                if self.status.log_full {
                    self.outputs.push_back(CoordinatorOutput::Broadcast(Broadcast::NotFolded));
                }
            }
            StoreEvent::Failed { failure, text } => {
                self.status.store_failures += 1;
                self.status.write_blocked = Some(format!("{failure:?}: {text}"));
                let wait = match self.store {
                    StorePhase::Rewriting { wait } => RETRY.after(wait),
                    _ => RETRY.first,
                };
                self.store = StorePhase::WriteBlocked { retry_at: now + wait, wait };
            }
        }
    }

    fn note_log(&mut self, log: LogFill) {
        self.is_fold_wanted |= log != LogFill::Room;
        let is_full = log == LogFill::Full;
        if std::mem::replace(&mut self.status.log_full, is_full) != is_full {
            self.outputs.push_back(CoordinatorOutput::Broadcast(Broadcast::LogFull(is_full)));
            if is_full {
                self.event(
                    AlarmKind::LogFilled,
                    "the node is not accepting messages until it has compacted its full log".to_owned(),
                );
            }
        }
    }

    fn event(&mut self, kind: AlarmKind, text: String) {
        self.outputs.push_back(CoordinatorOutput::Event { kind, text });
    }

    /// Handles the commit of all entries up to `up_to`.
    fn commit_entries(&mut self, now: Instant, up_to: u64) {
        while let Some(proposed) = self.proposed.pop_front_if(|proposed| proposed.entry <= up_to) {
            for (worker, connector, record) in proposed.records {
                self.outputs.push_back(CoordinatorOutput::Synced { worker, connector, record });
            }
            if proposed.has_frame {
                self.phase = CommitPhase::None;
                if let Some(cut) = self.last_cut {
                    self.status.commit_latency.observe((now - cut).as_micros());
                }
                self.commit(now, Epoch(self.working.0 - 1));
            }
        }
    }

    fn commit(&mut self, now: Instant, epoch: Epoch) {
        self.timeline.on_commit(now);
        if let Some(timeline) = self.timeline.committed() {
            self.status.effect_to_commit_latency.observe(timeline.total().as_micros());
        }

        self.committed = epoch;
        self.outputs.push_back(CoordinatorOutput::Broadcast(Broadcast::Committed(epoch)));
    }

    /// Remembers a reading of the synchronised wall clock, which later frames store. If the node started
    /// without knowing its downtime, this also computes the downtime and broadcasts it to the workers.
    fn prove_clock(&mut self, now: Instant, wall_ms: u64) {
        let proven = (now.as_millis(), wall_ms);
        self.is_stamp_wanted |= self.proven.replace(proven).is_none() && self.status.frames > 0;
        if let Some(before_start) = self.config.time.proven.take() {
            self.status.late_downtime_ms = downtime_ms(before_start, proven);
            let downtime = Duration::from_millis(self.status.late_downtime_ms);
            self.outputs.push_back(CoordinatorOutput::Broadcast(Broadcast::Downtime(downtime)));
        }
    }
}

/// Returns the wait that ends later.
fn later(one: (Instant, CutWait), other: (Instant, CutWait)) -> (Instant, CutWait) {
    if other.0 > one.0 { other } else { one }
}

/// How often the node's clock is persisted while a delayed message waits, so that a crash loses little of the
/// time already waited.
const STAMP_EVERY: Duration = Duration::from_secs(600);
/// On storage that does not wear, the longest time that a change of a connector's session waits to share a
/// write with other log entries before it is written alone.
const ENTRY_WAIT_WITHOUT_WEAR: Duration = Duration::from_millis(500);
/// The least time between a sync and one that only stores changes of sessions. A broker's answers to the
/// records that the first sync has released arrive within it, and then share the second.
const RECORD_PAUSE_MIN: Duration = Duration::from_millis(1);
/// The waits before a failed write or log compaction is retried.
const RETRY: Backoff = Backoff::millis(100, 5_000);

#[cfg(test)]
mod tests;
