//! Drives the [`Supervisor`]: runs the processes that it starts, and sends the function calls that it
//! dispatches.
//!
//! ```text
//! call ─┬─ for a program ─▶ supervisor ─┬─▶ process ─┬─▶ in a frame, on its `link`
//!       │                               │            └─▶ HTTP, on the UNIX socket in `FOGFUN_SOCKET`
//!       │                               └─▶ replica ───▶ HTTP
//!       └─ for a URL ──────────────────────────────────▶ HTTP
//! ```
//! - The supervisor's outputs wait for the next `flush`, so the calls of one turn of the node's event loop
//!   share a frame. The loop flushes at the end of each turn. A background task flushes after all other
//!   inputs, and at the supervisor's timeouts.
//! - A bounded part of a program's output goes to the log and to `status`.
//! - A [`shim`] stops the program and its children when the node ends, even by SIGKILL.
//! - Under `fogfun dev`, SIGUSR1 reloads all programs.

mod child;
pub mod declaration;
pub(crate) mod edits;
pub mod fingerprint;
pub mod interpreter;
mod link;
mod load;
mod output;
mod proven_programs;
mod script;
pub mod shim;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use async_signal::{Signal, Signals};
use fogfun_core::admin::status::ProgramStatus;
use fogfun_core::admin::{ProgramState, ReplicaStatus};
use fogfun_core::remote::call::{
    AttemptFailure, AttemptFailureKind, CallAttempt, CallKind, CallNumber, CallOutcome,
};
use fogfun_core::remote::url::{ServerAddress, Url};
use fogfun_engine::RoutedInput;
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::{clock, runtime};
pub use fogfun_supervisor::SupervisorRole;
use fogfun_supervisor::{
    AttemptNumber, CallTarget, Caller, ProcessNumber, Supervisor, SupervisorInput, SupervisorOutput,
};
use fogfun_worker::io::{Broadcast, WorkerIndex, WorkerInput};
use smol::channel::Sender;
use smol::stream::StreamExt;
use smol::{LocalExecutor, Task, Timer};

use self::child::{ChildProcess, POLL_INTERVAL};
use self::edits::EditWatch;
use self::link::FrameConnection;
use self::shim::STOP_TIMEOUT;
use crate::connections::reactor::Reactor;
use crate::connections::timeout::{ReusedTimer, timeout};
use crate::dev::is_under_dev;
use crate::event::ShellEvent;
use crate::http::client::{HttpClient, by_address};

/// How often the host names in `--replicas` are resolved again. Chosen: less than a `fogfun replica` needs to
/// start.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the supervisor's role in a node or command: with `--replicas`, under `fogfun dev`, or ordinary.
pub fn role_of(application: &Application) -> SupervisorRole {
    match &application.replicas {
        Some(_) => SupervisorRole::NodeWithReplicas,
        None if is_under_dev() => SupervisorRole::Dev,
        None => SupervisorRole::Node,
    }
}

/// Calls a module's functions in other processes.
pub struct ProgramRunner {
    pub(crate) client: HttpClient,
    /// `None` unless this is a node that holds the classes whose state seems renamed.
    pub(crate) edits: Option<Rc<EditWatch>>,
    supervisor: RefCell<Supervisor>,
    children: Vec<ChildProcess>,
    /// The attempts that travel over HTTP. Dropping a task closes its connection.
    requests: RefCell<BTreeMap<AttemptNumber, Task<()>>>,
    /// For each call made through [`perform`](Self::perform), the channel on which its caller awaits the
    /// outcome.
    askers: RefCell<BTreeMap<CallNumber, Sender<CallOutcome>>>,
    asked: Cell<u64>,
    is_stopped: Cell<bool>,
    /// Wakes the task that carries out the supervisor's outputs (`flush`).
    waker: RefCell<Waker>,
    timer: RefCell<ReusedTimer>,
    /// While the thread waits in this reactor, the node's event loop reads the programs' replies, and the
    /// background task does not.
    reactor: RefCell<Option<Rc<Reactor>>>,
    /// The wall clock of a replay, in Unix microseconds.
    replayed_unix_us: Cell<Option<u64>>,
    /// Weak, because the executor owns the tasks that hold this struct.
    executor: Weak<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
}

/// Cancels a call whose future is dropped.
struct CancelOnDrop<'a> {
    programs: &'a ProgramRunner,
    number: CallNumber,
}

impl ProgramRunner {
    /// Starts all programs of `application`, with sockets in the service's runtime directory or else in
    /// `data`. Without `data`, as in an offline command, no function can be called.
    pub fn start(
        application: &Application,
        role: SupervisorRole,
        data: Option<&Path>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Rc<Self> {
        let endpoints = if data.is_some() { &application.endpoints[..] } else { &[] };
        let endpoints: Vec<_> = endpoints.iter().map(|endpoint| Arc::clone(&endpoint.config)).collect();
        let supervisor = Supervisor::new(clock::now(), role, endpoints.clone());

        let directory = data.map(runtime::directory).unwrap_or_default();
        let directory = std::path::absolute(&directory).unwrap_or(directory);
        let socket = |number: usize| directory.join(format!("functions-{number}.sock"));
        let children =
            supervisor.processes().zip(1..).map(|(it, number)| ChildProcess::new(it.clone(), socket(number)));

        let edits = application.edits.clone().zip(data);
        let programs = Rc::new(Self {
            edits: edits.map(|(edits, data)| Rc::new(EditWatch::new(edits, data, Arc::clone(inbox)))),
            client: HttpClient::new(endpoints, executor, Arc::clone(inbox)).with_module(application),
            children: children.collect(),
            supervisor: RefCell::new(supervisor),
            requests: RefCell::default(),
            askers: RefCell::default(),
            asked: Cell::new(0),
            is_stopped: Cell::new(false),
            waker: RefCell::new(Waker::noop().clone()),
            timer: RefCell::default(),
            reactor: RefCell::default(),
            replayed_unix_us: Cell::new(None),
            executor: Rc::downgrade(executor),
            inbox: Arc::clone(inbox),
        });

        executor.spawn(Rc::clone(&programs).keep_flushing()).detach();
        if let (Some(replicas), Some(_)) = (&application.replicas, data) {
            for named in &replicas.urls {
                executor.spawn(Rc::clone(&programs).follow_name(named.clone())).detach();
            }
        }
        if is_under_dev()
            && data.is_some()
            && let Ok(signals) = Signals::new([Signal::Usr1])
        {
            executor.spawn(Rc::clone(&programs).reload_on(signals)).detach();
        }
        programs
    }

    /// Starts a worker's call. A call to a program is only queued, and is sent at the next
    /// [`flush`](Self::flush).
    pub(crate) fn call(&self, worker: WorkerIndex, call: CallAttempt) {
        if !matches!(call.url.server, ServerAddress::Program(_)) {
            return self.client.call(worker, call);
        }
        self.client.count_call();
        self.handle(SupervisorInput::Call(Caller::Worker(worker), call));
    }

    /// Performs a call, and returns its outcome to the caller instead of a worker.
    pub async fn perform(&self, call: &CallAttempt) -> CallOutcome {
        if !matches!(call.url.server, ServerAddress::Program(_)) {
            return self.client.perform(call).await;
        }
        let number = CallNumber(self.asked.replace(self.asked.get() + 1));
        let (sender, outcome) = smol::channel::bounded(1);
        self.askers.borrow_mut().insert(number, sender);
        let _asker = CancelOnDrop { programs: self, number };
        self.report(SupervisorInput::Call(Caller::Shell, CallAttempt { number, ..call.clone() }));
        let Ok(outcome) = outcome.recv().await else { unreachable!("each call gets an outcome") };
        outcome
    }

    /// Carries out the supervisor's outputs, and writes the frames.
    pub(crate) fn flush(self: &Rc<Self>) {
        let waker = self.waker.borrow();
        let mut context = Context::from_waker(&waker);
        let poll_output = || self.supervisor.borrow_mut().poll_output();
        loop {
            while let Some(output) = poll_output() {
                self.carry_out(output);
            }
            let Some(due) = self.supervisor.borrow().poll_timeout() else { break };
            let now = clock::now();
            if now < due && self.timer.borrow_mut().poll(&mut context, now, due).is_pending() {
                break;
            }
            self.supervisor.borrow_mut().handle_timeout(now);
        }
        for child in &self.children {
            if let Some(link) = &mut *child.link.borrow_mut() {
                link.write(&mut context, &|| self.replayed_unix_us.get().unwrap_or_else(clock::wall_us));
            }
        }
    }

    /// Sets the I/O reactor in which this thread waits; `None` means smol's. With a reactor, the caller must
    /// call [`read_replies`](Self::read_replies) each time that its future is polled.
    pub(crate) fn wait_in(&self, reactor: Option<&Rc<Reactor>>) {
        self.reactor.replace(reactor.cloned());
        self.waker.borrow().wake_by_ref();
    }

    /// If the thread waits in its own reactor, reads the programs' replies that have arrived, and registers
    /// their sockets with that reactor again.
    pub(crate) fn read_replies(self: &Rc<Self>, context: &mut Context<'_>) {
        if let Some(reactor) = &*self.reactor.borrow()
            && self.read_links(context, Some(reactor))
        {
            self.flush();
        }
    }

    pub(crate) fn all_take_frames(&self) -> bool {
        self.is_stopped.get() || self.children.iter().all(|child| child.link.borrow().is_some())
    }

    /// Whether any program has yet to reply to a call on its socket for framed calls.
    pub(crate) fn owe_replies(&self) -> bool {
        self.children.iter().any(|child| child.link.borrow().as_ref().is_some_and(FrameConnection::has_calls))
    }

    /// For a replay: sets the time that later calls pass to the programs, in place of the wall clock.
    pub fn set_clock(&self, unix_us: u64) {
        self.replayed_unix_us.set(Some(unix_us));
    }

    /// In `fogfun replica`: returns why the node's health probe must fail, which is that one of the programs
    /// has no serving process.
    pub fn obstacle(&self) -> Option<String> {
        self.supervisor.borrow().obstacle()
    }

    /// The total number of times that a process has begun to listen. Each time, it has loaded the program's
    /// files again.
    pub fn listens(&self) -> u64 {
        self.children.iter().map(|child| child.listens.get()).sum()
    }

    /// Waits until all programs serve. Fails if one has ended.
    pub async fn all_serve(&self) -> Result<(), ProgramStartError> {
        loop {
            if let Some((program, why)) = self.statuses().find_map(|(_, it)| Some((it.program, it.ended?))) {
                return Err(ProgramStartError { program, why });
            }
            if self.first_not_serving().is_none() {
                return Ok(());
            }
            Timer::after(POLL_INTERVAL).await;
        }
    }

    pub fn first_not_serving(&self) -> Option<String> {
        self.statuses().find(|(_, it)| it.state != ProgramState::Serving).map(|(_, it)| it.program)
    }

    /// Stops all programs permanently. `status` no longer lists them.
    pub fn stop(&self) {
        self.is_stopped.set(true);
        self.report(SupervisorInput::Stop);
    }

    /// Stops all programs, and waits until they have ended.
    pub fn end(self: &Rc<Self>, executor: &LocalExecutor<'static>) {
        self.stop();
        self.flush();
        let ended = async {
            while self.children.iter().any(ChildProcess::is_running) {
                Timer::after(POLL_INTERVAL).await;
            }
        };
        smol::block_on(executor.run(timeout(STOP_TIMEOUT + Duration::from_secs(1), ended)));
    }

    /// Returns the processes' part of `status`.
    pub fn status(&self) -> Vec<ProgramStatus> {
        self.statuses().map(|(child, status)| child.status(status)).collect()
    }

    pub fn replica_status(&self) -> Vec<ReplicaStatus> {
        self.supervisor.borrow().replica_status(clock::now())
    }

    /// What the supervisor knows of each process that it has not stopped.
    fn statuses(&self) -> impl Iterator<Item = (&ChildProcess, ProgramStatus)> {
        let status = |number| self.supervisor.borrow().process_status(clock::now(), ProcessNumber(number));
        self.children.iter().enumerate().filter_map(move |(number, child)| Some((child, status(number)?)))
    }

    fn handle(&self, input: SupervisorInput) {
        self.supervisor.borrow_mut().handle_input(clock::now(), input);
    }

    /// Passes an input from a background task to the supervisor, and wakes the task that carries out its
    /// outputs.
    fn report(&self, input: SupervisorInput) {
        self.handle(input);
        self.waker.borrow().wake_by_ref();
    }

    async fn keep_flushing(self: Rc<Self>) {
        poll_fn(|context| {
            self.waker.borrow_mut().clone_from(context.waker());
            if self.reactor.borrow().is_none() {
                self.read_links(context, None);
            }
            self.flush();
            Poll::Pending
        })
        .await
    }

    /// Reads the replies of all processes, and passes them to the supervisor. Returns whether any call has
    /// finished or failed.
    fn read_links(&self, context: &mut Context<'_>, reactor: Option<&Reactor>) -> bool {
        let mut now = None;
        let mut handle = |input| {
            self.supervisor.borrow_mut().handle_input(*now.get_or_insert_with(clock::now), input);
        };
        self.children.iter().for_each(|child| child.read_replies(context, reactor, &mut handle));
        now.is_some()
    }

    fn carry_out(self: &Rc<Self>, output: SupervisorOutput) {
        match output {
            SupervisorOutput::Start(number) => self.start_child(number),
            SupervisorOutput::End(number) => {
                // Close the idle HTTP connections first, because a program may wait for its open connections
                // before it exits.
                self.client.close_idle();
                log::debug!("program: stopping `{}`", self.children[number.0].process);
                self.children[number.0].end();
            }
            SupervisorOutput::Send(number, place, call) => self.send(number, place, call),
            SupervisorOutput::Abandon(number) => {
                self.requests.borrow_mut().remove(&number);
                for child in &self.children {
                    if let Some(link) = &mut *child.link.borrow_mut() {
                        link.abandon(number);
                    }
                }
            }
            SupervisorOutput::Probe(peer) => {
                let programs = Rc::clone(self);
                self.detach(async move {
                    let result = programs.client.probe_replica(&peer).await;
                    programs.report(SupervisorInput::Probed(peer, result));
                });
            }
            SupervisorOutput::Called(Caller::Worker(worker), call, outcome) => {
                self.deliver(RoutedInput::Worker(worker, WorkerInput::Called { call, outcome }));
            }
            SupervisorOutput::Called(Caller::Shell, number, outcome) => {
                if let Some(asker) = self.askers.borrow_mut().remove(&number) {
                    let _gone = asker.try_send(outcome);
                }
            }
            SupervisorOutput::Serving(endpoint, process) => {
                self.deliver(RoutedInput::EveryWorker(Broadcast::Serving(endpoint, process)));
            }
            SupervisorOutput::Alarm(kind, text) => self.inbox.push(ShellEvent::Alarm { kind, text }),
        }
    }

    fn start_child(self: &Rc<Self>, number: ProcessNumber) {
        let programs = Rc::clone(self);
        log::debug!("program: starting `{}`", self.children[number.0].process);
        let pair = self.children[number.0].prepare();
        self.detach(async move {
            let on_listening = || programs.report(SupervisorInput::Listens(number));
            let why = programs.children[number.0].run(pair, programs.edits.as_deref(), &on_listening).await;
            log::debug!("program: `{}` has exited", programs.children[number.0].process);
            programs.report(SupervisorInput::Ended(number, why));
        });
    }

    fn send(self: &Rc<Self>, number: AttemptNumber, place: CallTarget, call: CallAttempt) {
        // Send the call in a frame if the process supports that. A probe (a request without messages) goes
        // over HTTP, because it may ask for a declaration, which frames do not carry.
        if let CallTarget::Process(process) = place
            && call.kind != CallKind::Probe
            && let Some(link) = &mut *self.children[process.0].link.borrow_mut()
        {
            let reply_bytes_max = self.client.reply_bytes_max(&call);
            return link.push(number, call, reply_bytes_max);
        }
        let Some(executor) = self.executor.upgrade() else { return };
        let request = executor.spawn(Rc::clone(self).request(number, place, call));
        self.requests.borrow_mut().insert(number, request);
    }

    async fn request(self: Rc<Self>, number: AttemptNumber, place: CallTarget, call: CallAttempt) {
        let result = match place {
            CallTarget::Replica(peer) => self.client.call_replica(&peer, &call).await,
            CallTarget::Process(process) => {
                let child = &self.children[process.0];
                let result = self.client.attempt(&CallAttempt { url: Arc::new(child.url()), ..call }).await;
                if result.is_ok() {
                    child.on_answer();
                }
                result
            }
        };
        if let Some(this_task) = self.requests.borrow_mut().remove(&number) {
            this_task.detach();
        }
        self.report(match result {
            Ok(outcome) => SupervisorInput::Attempted(number, outcome),
            Err(AttemptFailure { kind: AttemptFailureKind::Broken, text, .. }) => {
                SupervisorInput::Broke(number, text)
            }
            Err(AttemptFailure { kind, text, .. }) => {
                SupervisorInput::Attempted(number, CallOutcome::Failed { failure: kind, text })
            }
        });
    }

    async fn follow_name(self: Rc<Self>, named: Url) {
        loop {
            let urls = by_address(&named).await;
            self.report(SupervisorInput::Found { named: named.clone(), urls });
            Timer::after(LOOKUP_INTERVAL).await;
        }
    }

    async fn reload_on(self: Rc<Self>, mut signals: Signals) {
        while signals.next().await.is_some() {
            self.report(SupervisorInput::Reload);
            self.deliver(RoutedInput::EveryWorker(Broadcast::Reloaded));
        }
    }

    fn deliver(&self, delivery: RoutedInput) {
        self.inbox.push(ShellEvent::Deliver(delivery));
    }

    fn detach(&self, task: impl Future<Output = ()> + 'static) {
        if let Some(executor) = self.executor.upgrade() {
            executor.spawn(task).detach();
        }
    }
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if self.programs.askers.borrow_mut().remove(&self.number).is_some() {
            self.programs.report(SupervisorInput::Cancel(self.number));
        }
    }
}

/// The error when a program exits before all programs have begun to serve.
#[derive(Debug, thiserror::Error)]
#[error("`{program}` does not start: {why}")]
pub struct ProgramStartError {
    program: String,
    why: String,
}
