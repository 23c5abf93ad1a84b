//! The threads besides thread 0: one for each further worker, and one for the store.
//!
//! A worker thread has no reactor: it sleeps on its inbox until a batch arrives or its timeout expires. A
//! panic outside user code aborts the process on any thread, because a partial node cannot keep the
//! guarantees.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use embassy_time::{Duration as Ticks, Instant};
use fogfun_core::admin::status::WriteCount;
use fogfun_core::admin::{AdminAnswer, AdminReply, AlarmKind, EventText};
use fogfun_core::state::base::BaseError;
use fogfun_core::value::key_group::Placement;
use fogfun_disk::base::LmdbReader;
use fogfun_engine::RoutedInput;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_engine::start::LogReplay;
use fogfun_mqtt::client::session::{ConnectionNumber, ConnectorInput};
use fogfun_process::clock::ClockAnchor;
use fogfun_process::inbox::Inbox;
use fogfun_process::{AbortOnPanic, allocator, spawn_thread};
use fogfun_store::{BaseWriter, LogDirectory, RecoveredState, Store, StoreCommand, StoreEvent, StoreStatus};
use fogfun_worker::Worker;
use fogfun_worker::io::{ConnectorIndex, WorkerIndex, WorkerInput};

use super::pause::{PauseForRepairFlag, RepairRequestReply};
use super::recent_writes::{CounterReading, RecentWrites};
use super::view::SnapshotView;
use super::watchdog::WatchdogWaker;
use crate::crash_markers::CrashMarkerWriter;
use crate::debug_log::{self, StoreTimer};
use crate::event::{Inboxes, ShellEvent};

/// The maximum number of invocations between two polls of the inbox. More starves the sockets; fewer wastes
/// polls.
pub const INVOCATIONS_PER_TURN: usize = 256;
/// An iteration of a worker's loop starts no new batch of invocations after this time. The last batch makes
/// the iteration at most four times as long, unless a single invocation is slower.
const TURN_MIN: Ticks = Ticks::from_micros(500);

pub type NodeWorker = Worker<LmdbReader, CrashMarkerWriter>;

/// Spawns a worker thread. The thread builds the worker itself, because functions never change threads.
pub fn spawn_worker(
    index: WorkerIndex,
    inboxes: Inboxes,
    clock: Arc<ClockAnchor>,
    watchdog: Arc<WatchdogWaker>,
    build: impl FnOnce(Instant) -> Result<NodeWorker, String> + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let body = move || {
        let _guard = AbortOnPanic;
        pin(index.0);
        match build(clock.now()) {
            Ok(worker) => WorkerThread {
                index,
                worker,
                inboxes,
                clock,
                watchdog,
                taken: Vec::new(),
                deliveries: Vec::new(),
            }
            .run(),
            Err(text) => inboxes.main.push(ShellEvent::WorkerFailed { worker: index, text }),
        }
    };
    spawn_thread(&format!("worker-{}", index.0), body)
}

struct WorkerThread {
    index: WorkerIndex,
    worker: NodeWorker,
    inboxes: Inboxes,
    clock: Arc<ClockAnchor>,
    watchdog: Arc<WatchdogWaker>,
    /// The worker's outputs in the current iteration of its loop.
    deliveries: Vec<RoutedInput>,
    /// The bytes that the connectors have consumed in this turn, per connection.
    taken: Vec<(ConnectorIndex, ConnectionNumber, usize)>,
}

impl WorkerThread {
    fn run(mut self) {
        let inbox = Arc::clone(self.inboxes.inbox_of(self.index));
        let mut inputs = VecDeque::new();
        let mut more = true;
        self.drain();

        // A stopped worker still takes part in the last epochs of the other workers.
        while !inbox.is_closed() {
            if more {
                inbox.take(&mut inputs);
            } else {
                inbox.take_waiting(&mut inputs, self.wait_max());
            }

            let now = self.clock.now();
            for input in inputs.drain(..) {
                if let WorkerInput::Connector {
                    connector,
                    input: ConnectorInput::Received { connection, bytes },
                } = &input
                {
                    self.taken.push((*connector, *connection, bytes.len()));
                }
                self.worker.handle_input(now, input);
                self.drain();
            }

            if self.worker.poll_timeout().is_some_and(|at| at <= now) {
                self.worker.handle_timeout(now);
                self.drain();
            }

            more = self.invoke(now);
            self.drain();
            self.pass_on();
        }
    }

    fn invoke(&mut self, now: Instant) -> bool {
        let _busy = self.watchdog.busy(self.index.0);
        invoke_for_a_turn(
            self.index,
            |invocations| self.worker.run(now, invocations),
            now,
            || self.clock.now(),
        )
    }

    fn wait_max(&self) -> Option<Duration> {
        let now = self.clock.now();
        let micros = self.worker.poll_timeout()?.as_micros().saturating_sub(now.as_micros());
        Some(Duration::from_micros(micros))
    }

    fn drain(&mut self) {
        while let Some(output) = self.worker.poll_output() {
            self.deliveries.push(RoutedInput::from_worker(self.index, output));
        }
    }

    /// Sends this loop iteration's outputs. Messages for other workers go first, so that thread 0 never
    /// learns of this worker's activity before they are delivered.
    fn pass_on(&mut self) {
        let mut deliveries = Vec::with_capacity(self.deliveries.len());
        for delivery in self.deliveries.drain(..) {
            match delivery {
                RoutedInput::Worker(to, input) if to != WorkerIndex(0) => {
                    self.inboxes.inbox_of(to).push(input)
                }
                other => deliveries.push(other),
            }
        }
        let taken = std::mem::take(&mut self.taken);
        if !deliveries.is_empty() || !taken.is_empty() {
            self.inboxes.main.push_waiting(ShellEvent::Worker { deliveries, taken });
        }
    }
}

/// Invokes until nothing is runnable or the inbox must be polled. Returns whether more is runnable.
pub(crate) fn invoke_for_a_turn(
    worker: WorkerIndex,
    mut run: impl FnMut(usize) -> bool,
    begin: Instant,
    clock: impl Fn() -> Instant,
) -> bool {
    let mut invoked = 0;
    let mut slice = 1;
    loop {
        let more = run(slice);
        invoked += slice;
        if !more || invoked >= INVOCATIONS_PER_TURN || clock() >= begin + TURN_MIN {
            if debug_log::is_on() {
                debug_log::on_turn(worker, clock() - begin);
            }
            return more;
        }
        // Make the next batch three times as large as all earlier ones together. If invocations take similar
        // times, that at most quadruples the time until the inbox is polled.
        slice = (3 * invoked).min(INVOCATIONS_PER_TURN - invoked);
    }
}

/// The handle through which thread 0 reaches the store thread.
#[derive(Debug, Clone)]
pub struct StoreHandle {
    /// The store's inbox. It holds at most one command of the coordinator at a time.
    pub jobs: Arc<Inbox<StoreJob>>,
    /// The store's status after its last command.
    pub summary: Arc<Mutex<Option<StoreStatus>>>,
    /// Lets the node stop and restart itself, so that `doctor --accept` can rebuild a damaged base. Set only
    /// on a single board whose node owns the process.
    pub pause: Option<PauseForRepairFlag>,
    /// Whether the node runs inside another program, and so cannot restart itself for the rebuild of a
    /// damaged base.
    pub is_embedded: bool,
    pub opened: std::time::Instant,
    pub(super) recent_writes: Arc<Mutex<RecentWrites>>,
}

impl Default for StoreHandle {
    fn default() -> Self {
        let opened = std::time::Instant::now();
        Self {
            jobs: Arc::default(),
            summary: Arc::default(),
            pause: None,
            is_embedded: false,
            opened,
            recent_writes: Arc::new(Mutex::new(RecentWrites::new(opened))),
        }
    }
}

impl StoreHandle {
    /// Passes the store's current counters to [`RecentWrites`], and returns its count.
    pub(super) fn count_writes(&self, status: &StoreStatus) -> WriteCount {
        let at = std::time::Instant::now();
        let now = CounterReading { at, bytes_written: status.bytes_written, syncs: status.syncs };
        self.recent_writes.lock().unwrap_or_else(PoisonError::into_inner).count(now)
    }
}

#[derive(Debug)]
pub enum StoreJob {
    /// A command whose result goes to the `answer` callback of [`spawn_store`].
    Command(StoreCommand),
    /// Reads the state of a cluster member from base and log, up to entry `last`.
    Read {
        last: u64,
        placement: Placement,
        answer: std::sync::mpsc::SyncSender<(RecoveredState, LogReplay)>,
    },
    /// Returns a consistent view of the state. First folds the log into the LMDB base, unless that needs a
    /// repair.
    Hold {
        reader: LmdbReader,
        answer: std::sync::mpsc::SyncSender<Result<SnapshotView, BaseError>>,
    },
    /// The operator accepts the loss of data.
    AcceptDegraded {
        answer: smol::channel::Sender<AdminAnswer>,
    },
    /// A read or the background checksum audit has found damage in the LMDB base.
    Damaged,
    /// The entries of the shared log up to `last` are committed.
    Committed {
        last: u64,
    },
    /// The leader has sent the entries that were lost from this board's replicated log, so the store can
    /// forget that loss.
    LogRepaired,
    /// Records that the cluster has lost data, as this text describes. The store could not detect that loss
    /// itself.
    Lacks(&'static str),
    End,
}

/// Spawns the store thread. `answer` receives the result of each [`StoreJob::Command`]. If `audited` is
/// given, a second thread verifies the LMDB base's checksums for as long as the store thread runs.
pub fn spawn_store<D: LogDirectory<File: Send> + Send + 'static, B: BaseWriter + Send + 'static>(
    store: Store<D, B>,
    audited: Option<&LmdbReader>,
    path: StoreHandle,
    main: Arc<Inbox<ShellEvent>>,
    answer: impl Fn(StoreEvent) + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let damaged = store.status().damaged;
    let mut thread = StoreThread {
        store,
        path,
        main,
        holds: VecDeque::new(),
        timer: StoreTimer::default(),
        damaged,
        was_blocked: false,
    };
    thread.publish_status();
    let scrubber_jobs = Arc::clone(&thread.path.jobs);
    let scrubber = audited
        .map(|reader| reader.start_scrubber(move || scrubber_jobs.push(StoreJob::Damaged)))
        .transpose()?;
    let body = move || {
        let _guard = AbortOnPanic;
        let _scrubber = scrubber;
        thread.run(&answer);
    };
    spawn_thread("store", body)
}

/// The store and the jobs that wait for it. The status is published before each reply, so that a requester
/// never reads a stale one.
struct StoreThread<D: LogDirectory, B: BaseWriter> {
    store: Store<D, B>,
    path: StoreHandle,
    main: Arc<Inbox<ShellEvent>>,
    holds: Holds,
    timer: StoreTimer,
    /// The description of the base's damage in the last published status. An alarm is raised when it changes.
    damaged: Option<String>,
    /// Whether the last published status said that the store cannot write to its disk.
    was_blocked: bool,
}

impl<D: LogDirectory, B: BaseWriter> StoreThread<D, B> {
    fn run(&mut self, report: &impl Fn(StoreEvent)) {
        let mut jobs = VecDeque::new();
        loop {
            self.path.jobs.take_waiting(&mut jobs, None);
            for job in jobs.drain(..) {
                match job {
                    StoreJob::Command(command) => self.run_command(command, report),
                    StoreJob::Read { last, placement, answer } => {
                        let mut replay = LogReplay::new(placement);
                        let recovered = self.store.read(last, &mut |key, value| replay.take(key, value));
                        // The requester may have ended.
                        let _gone = answer.send((recovered, replay));
                    }
                    StoreJob::Hold { reader, answer } => self.hold_base(reader, answer),
                    StoreJob::AcceptDegraded { answer } => self.accept_loss(&answer),
                    StoreJob::Damaged => {
                        self.store.audit(0);
                        self.publish_status();
                    }
                    StoreJob::Committed { last } => self.store.note_committed(last),
                    // If this fails, the next start still finds the marker for lost log entries, and the
                    // repair is repeated.
                    StoreJob::LogRepaired => drop(self.store.forget_lost_end()),
                    StoreJob::Lacks(text) => {
                        self.store.note_loss(text);
                        self.publish_status();
                    }
                    StoreJob::End => return close(&mut self.store),
                }
            }
        }
    }

    fn run_command(&mut self, command: StoreCommand, report: &impl Fn(StoreEvent)) {
        let event = self.timer.time(command, |command| self.store.handle(command));
        self.publish_status();
        let is_fold_over = matches!(event, StoreEvent::Folded { complete: true, .. });
        report(event);
        if is_fold_over {
            hold(&self.store, &mut self.holds, &self.main);
            allocator::return_free_pages();
        }
    }

    /// Answers with a consistent view of the LMDB base, for a snapshot, once the current log has been folded
    /// into it. If the base is damaged, answers at once, with the log's changes beside it.
    fn hold_base(
        &mut self,
        reader: LmdbReader,
        answer: std::sync::mpsc::SyncSender<Result<SnapshotView, BaseError>>,
    ) {
        self.store.audit(0);
        self.publish_status();
        if let Some(pending) = self.store.status().damaged.and_then(|_| self.store.pending_fold()) {
            // The requester may have ended.
            let _gone = answer.send(reader.hold().map(|base| SnapshotView { base, pending: Some(pending) }));
        } else {
            self.holds.push_back((self.store.synced(), reader, answer));
            hold(&self.store, &mut self.holds, &self.main);
        }
    }

    /// Handles `doctor --accept`. The node cannot rebuild a damaged LMDB base while it runs.
    fn accept_loss(&mut self, answer: &smol::channel::Sender<AdminAnswer>) {
        if self.store.status().damaged.is_none() {
            let reply = accept_degraded(&mut self.store);
            self.publish_status();
            // The client may have disconnected.
            let _gone = answer.try_send(AdminAnswer::Reply(reply));
            return;
        }
        let pause = self.path.pause.as_ref();
        if let Some(pause) = pause {
            pause.begin();
        }
        let reply = match pause {
            Some(_) => RepairRequestReply::Pauses,
            None if self.path.is_embedded => RepairRequestReply::CannotPause,
            None => RepairRequestReply::GetsCopy,
        };
        let _gone = answer.try_send(AdminAnswer::Reply(reply.encode()));
        if pause.is_some() {
            self.main.push(ShellEvent::Stop);
        }
    }

    /// Shares the store's status with the other threads, and raises an alarm for each new fault.
    fn publish_status(&mut self) {
        let now = self.store.status();
        match (std::mem::replace(&mut self.was_blocked, now.write_blocked.is_some()), &now.write_blocked) {
            (false, Some((_, why))) => {
                let text = format!(
                    "cannot write to storage: {why}; this board keeps retrying, and acknowledges no \
                        messages until a write succeeds"
                );
                self.main.push(ShellEvent::Alarm {
                    kind: AlarmKind::Latched,
                    text: EventText::new("storage", &text),
                });
            }
            (true, None) => log::info!("storage accepts writes again"),
            _ => {}
        }
        if let Some(text) = &now.damaged
            && now.damaged != self.damaged
        {
            self.main.push(ShellEvent::Alarm {
                kind: AlarmKind::BaseDamaged,
                text: EventText::new("storage", text),
            });
        }
        self.damaged.clone_from(&now.damaged);

        // The period must also move on while no status is requested.
        self.path.count_writes(&now);
        *self.path.summary.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
    }
}

/// Closes the store. A failure loses nothing: the next start is like one after a power cut.
pub fn close<D: LogDirectory, B: BaseWriter>(store: &mut Store<D, B>) {
    if let Err(error) = store.close() {
        log::warn!(
            "cannot record the end of the log: {error}; the next start will recover as after \
            a power cut"
        );
    }
}

type Holds = VecDeque<(u64, LmdbReader, std::sync::mpsc::SyncSender<Result<SnapshotView, BaseError>>)>;

/// Answers each waiting snapshot request with a view of the LMDB base, if the base now includes the log entry
/// that the request waits for. Requests another fold if any requests remain.
fn hold<D: LogDirectory, B: BaseWriter>(store: &Store<D, B>, holds: &mut Holds, main: &Inbox<ShellEvent>) {
    while let Some((_, reader, answer)) = holds.pop_front_if(|(entry, ..)| store.is_folded(*entry)) {
        // The requester may have ended.
        let _gone = answer.send(reader.hold().map(SnapshotView::from));
    }
    if !holds.is_empty() {
        main.push(ShellEvent::Deliver(RoutedInput::Coordinator(CoordinatorInput::FoldWanted {
            worker: WorkerIndex(0),
        })));
    }
}

/// Accepts the loss. Replies with the number of lost epochs, plus one for any other loss.
fn accept_degraded<D: LogDirectory, B: BaseWriter>(store: &mut Store<D, B>) -> AdminReply {
    let StoreStatus { degraded, lacks, .. } = store.status();
    let epochs = degraded.map_or(0, |lost| lost.last().0 - lost.first().0 + 1);
    match store.accept_degraded() {
        Ok(()) => AdminReply::Done { count: epochs + u64::from(lacks.is_some()) },
        Err(error) => AdminReply::Error { text: error.to_string() },
    }
}

/// The cleanup steps that end the threads of an embedded node, whose process keeps running after the node
/// stops.
#[derive(Clone, Default)]
pub struct Teardown(Arc<Mutex<Vec<Step>>>);

type Step = Box<dyn FnOnce() + Send>;

impl Teardown {
    pub(super) fn defer(&self, step: impl FnOnce() + Send + 'static) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Box::new(step));
    }

    /// Runs the cleanup steps in reverse order, so that the watchdog outlives the workers.
    pub(super) fn run(self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).drain(..).rev().for_each(|step| step());
    }
}

/// Pins this thread to the `place`th processor that the process may use, if the kernel permits it.
fn pin(place: usize) {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
    let Ok(allowed) = sched_getaffinity(None) else {
        return;
    };
    let processors: Vec<usize> =
        (0..CpuSet::MAX_CPU).filter(|&processor| allowed.is_set(processor)).collect();
    if let Some(&processor) = place.checked_rem(processors.len()).and_then(|place| processors.get(place)) {
        let mut only = CpuSet::new();
        only.set(processor);
        let _not_permitted = sched_setaffinity(None, &only);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Runs one turn with unlimited work. Returns its invocations, batches and duration in microseconds.
    fn turn(invocation_us: u64) -> (usize, usize, u64) {
        let time_us = Cell::new(0);
        let mut runs = 0;
        let mut invocations = 0;
        let now = || Instant::from_micros(time_us.get());
        let run = |invocations_max: usize| {
            runs += 1;
            invocations += invocations_max;
            time_us.set(time_us.get() + invocation_us * invocations_max as u64);
            true
        };
        assert!(invoke_for_a_turn(WorkerIndex(0), run, now(), now));
        (invocations, runs, time_us.get())
    }

    #[test]
    fn a_turn_of_slow_functions_is_short_and_one_of_fast_ones_is_long() {
        for invocation_us in [10, 50, 100, 300, 1_000] {
            let (_, _, lasted_us) = turn(invocation_us);
            assert!((500..=2_000).contains(&lasted_us), "{invocation_us} us: {lasted_us} us");
        }
        assert_eq!(turn(50_000).0, 1);
        let (invocations, runs, _) = turn(1);
        assert_eq!(invocations, INVOCATIONS_PER_TURN);
        assert!(runs <= 5, "each costs a look at the clock and a balance");
    }
}
