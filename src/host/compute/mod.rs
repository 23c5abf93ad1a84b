//! The compute thread: the shell around a board's [`Scheduler`] and its helper processes.
//!
//! ```text
//!  thread 0 ── requests ──▶ ┌───────────┐ ◀── messages ──▶ the member thread, and so the other boards
//!           ◀── answers ─── │ Scheduler │
//!                           └───────────┘ ◀── one socket each ──▶ helpers
//! ```
//! The thread never waits for a helper, so it answers probes while every function hangs. It exists only with
//! `--compute all` or `auto`, and lives as long as the process.

pub mod helper;
mod process;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;
use std::time::Duration;

use embassy_time::Instant;
use fogfun_cluster::BoardId;
use fogfun_cluster::peer_info::ComputeInfo;
use fogfun_cluster::scheduler::Scheduler;
use fogfun_cluster::scheduler::io::{ComputeInput, ComputeOutput, SchedulerSettings};
use fogfun_core::admin::status::{ComputeStatus, FunctionRate};
use fogfun_core::compute::ComputeMode;
use fogfun_core::compute::message::{HelperOutcome, SchedulerMessage};
use fogfun_core::value::key_group::WorkerIndex;
use fogfun_disk::files;
use fogfun_process::bell::PollWaker;
use fogfun_process::clock::now;
use fogfun_process::inbox::Inbox;
use fogfun_process::{AbortOnPanic, spawn_thread};
use process::HelperProcess;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The option `--compute`, and what a helper process needs to load the application.
#[derive(Default)]
pub struct ComputeOptions {
    pub mode: ComputeMode,
    /// The text of module.yaml. A helper process must not read the file, which may have changed since the
    /// node started.
    pub module_text: String,
}

/// The handle through which other threads reach the compute thread.
#[derive(Clone, Default)]
pub struct ComputeHandle {
    inbox: Arc<Inbox<ComputeInput>>,
    load: Arc<Mutex<ComputeInfo>>,
}

/// The outcomes of the function calls that finished in one loop iteration, each with the worker that asked
/// and the number of its request.
pub type FinishedCalls = Vec<(WorkerIndex, u64, HelperOutcome)>;

/// An output for the member thread.
pub enum ComputeReport {
    /// Messages for the member thread to send, each to one board, or to all if the board is `None`.
    Send(Vec<(Option<BoardId>, SchedulerMessage)>),
    Load(ComputeInfo),
}

impl ComputeHandle {
    /// Starts the compute thread. Returns `None` with `--compute leader`, where the leader's workers invoke
    /// all functions themselves. `board` is `None` without peers.
    pub fn spawn(
        options: &ComputeOptions,
        board: Option<BoardId>,
        invocation_max: Duration,
        answer: impl Fn(FinishedCalls) + Send + 'static,
        report: impl Fn(ComputeReport) + Send + 'static,
    ) -> io::Result<Option<Self>> {
        if options.mode == ComputeMode::Leader {
            return Ok(None);
        }

        // The count respects a container's CPU limit.
        let cores = fogfun_process::cores::count();
        let cores = u16::try_from(cores).unwrap_or(u16::MAX).min(CORES_MAX);
        let settings = SchedulerSettings {
            board: board.unwrap_or(BoardId(0)),
            module: if board.is_some() { fingerprint(&options.module_text)? } else { 0 },
            cores,
            helpers: 2 * cores,
            invocation_max: invocation_max.try_into().unwrap_or(embassy_time::Duration::MAX),
            has_peers: board.is_some(),
        };

        let handle = Self::default();
        let poll_waker = PollWaker::new()?;
        let module_text = options.module_text.clone();
        let thread = SchedulerThread {
            scheduler: Scheduler::new(now(), settings),
            handle: handle.clone(),
            poll_waker,
            helpers: (0..settings.helpers).map(|_| None).collect(),
            module_text,
            answers: Vec::new(),
            messages: Vec::new(),
            answer: Box::new(answer),
            report: Box::new(report),
        };
        spawn_thread("compute", move || thread.run())?;
        Ok(Some(handle))
    }

    pub fn push(&self, input: ComputeInput) {
        self.inbox.push(input);
    }

    /// Returns the load of this board's helper processes, which invoke functions, during the last second.
    pub fn status(&self) -> ComputeStatus {
        status_of(&self.load.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

pub(crate) fn status_of(info: &ComputeInfo) -> ComputeStatus {
    let rate = |(function_type, per_second): (String, u64)| FunctionRate { function_type, per_second };
    ComputeStatus {
        program: format!("{:016x}", info.module),
        cores: info.cores.into(),
        busy_percent: info.busy_percent.into(),
        functions: info.functions.iter().cloned().map(rate).collect(),
        queued: info.queued,
        failure: info.failure.clone(),
    }
}

/// Hashes module.yaml and this program. During an upgrade, old and new code must not both be invoked on the
/// same state.
fn fingerprint(module_text: &str) -> io::Result<u64> {
    files::hash(Path::new("/proc/self/exe"), xxhash_rust::xxh3::xxh3_64(module_text.as_bytes()))
}

struct SchedulerThread {
    scheduler: Scheduler,
    handle: ComputeHandle,
    poll_waker: Arc<PollWaker>,
    /// The helper processes, by index. An entry is `None` until a request for that helper starts its process.
    helpers: Vec<Option<HelperProcess>>,
    module_text: String,
    answers: FinishedCalls,
    messages: Vec<(Option<BoardId>, SchedulerMessage)>,
    answer: Box<dyn Fn(FinishedCalls) + Send>,
    report: Box<dyn Fn(ComputeReport) + Send>,
}

impl SchedulerThread {
    fn run(mut self) {
        let _guard = AbortOnPanic;
        let waker = Waker::from(Arc::clone(&self.poll_waker));
        let mut inputs = VecDeque::new();
        loop {
            self.drain();
            if !self.answers.is_empty() {
                (self.answer)(std::mem::take(&mut self.answers));
            }
            if !self.messages.is_empty() {
                (self.report)(ComputeReport::Send(std::mem::take(&mut self.messages)));
            }
            // Read responses before handling timeouts. Otherwise, if only this thread was suspended, a
            // message would be blamed for a timeout although its response has arrived.
            for helper in self.wait(&waker) {
                self.exchange(helper);
                self.drain();
            }
            self.handle.inbox.take(&mut inputs);
            inputs.drain(..).for_each(|input| self.scheduler.handle_input(now(), input));
            self.drain();
            if self.scheduler.poll_timeout().is_some_and(|due| due <= now()) {
                self.scheduler.handle_timeout(now());
            }
        }
    }

    /// Sleeps until an input arrives or a timeout is due. Returns the helper processes whose sockets are
    /// ready.
    fn wait(&self, waker: &Waker) -> Vec<usize> {
        let due = if self.handle.inbox.is_ready(waker) {
            Some(Instant::MIN)
        } else {
            self.scheduler.poll_timeout()
        };
        let timeout =
            due.and_then(|due| Timespec::try_from(Duration::from(due.saturating_duration_since(now()))).ok());
        let running =
            || self.helpers.iter().enumerate().filter_map(|(at, process)| Some((at, process.as_ref()?)));
        let sockets = running().map(|(_, process)| process.poll_fd());
        let mut files: Vec<_> = sockets.chain([PollFd::new(&*self.poll_waker, PollFlags::IN)]).collect();
        // Ignore an interruption by a signal: no descriptor is then marked as ready, and the caller polls
        // again.
        let _interrupted = poll(&mut files, timeout.as_ref());
        if files.last().is_some_and(|poll_waker| !poll_waker.revents().is_empty()) {
            self.poll_waker.reset();
        }
        running().zip(&files).filter(|(_, file)| !file.revents().is_empty()).map(|((at, _), _)| at).collect()
    }

    fn exchange(&mut self, helper: usize) {
        let Some(process) = &mut self.helpers[helper] else { return };
        match process.exchange() {
            Ok(None) => {}
            Ok(Some(response)) => {
                let outcome = HelperOutcome::Returned(response);
                self.scheduler.handle_input(now(), ComputeInput::Finished { helper, outcome });
            }
            Err(_) => self.end(helper, None),
        }
    }

    /// Kills a helper process. If it was handling a request, fails that request with `why`, or else with the
    /// exit status.
    fn end(&mut self, helper: usize, why: Option<String>) {
        let Some(mut process) = self.helpers[helper].take() else { return };
        let status = process.end();
        let why = why.unwrap_or(status);
        let input = match (process.is_busy, process.has_started) {
            (false, _) => return,
            (true, false) => ComputeInput::NotStarted { helper, why },
            (true, true) => ComputeInput::Finished { helper, outcome: HelperOutcome::Ended(why) },
        };
        self.scheduler.handle_input(now(), input);
    }

    fn drain(&mut self) {
        while let Some(output) = self.scheduler.poll_output() {
            match output {
                ComputeOutput::Send { to, message } => self.messages.push((Some(to), message)),
                ComputeOutput::Broadcast(message) => self.messages.push((None, message)),
                ComputeOutput::Answer { worker, number, outcome } => {
                    self.answers.push((worker, number, outcome))
                }
                ComputeOutput::Start { helper, request } => self.start(helper, &request),
                ComputeOutput::Kill { helper, why } => self.end(helper, Some(why)),
                ComputeOutput::Load(info) => {
                    self.handle.load.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&info);
                    (self.report)(ComputeReport::Load(info));
                }
            }
        }
    }

    fn start(&mut self, helper: usize, request: &[u8]) {
        match self.helpers[helper].take().map_or_else(|| HelperProcess::spawn(&self.module_text), Ok) {
            Ok(process) => self.helpers[helper].insert(process).send(request),
            Err(error) => {
                self.scheduler
                    .handle_input(now(), ComputeInput::NotStarted { helper, why: error.to_string() });
            }
        }
    }
}

/// The most CPU cores that a board uses for helper processes. More could not be kept busy, because a worker
/// has at most 256 calls in flight.
const CORES_MAX: u16 = 64;
