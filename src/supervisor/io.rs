//! The inputs and outputs of the supervisor.

use std::collections::VecDeque;
use std::sync::Arc;

use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::remote::call::{CallAttempt, CallNumber, CallOutcome, EndpointIndex};
use fogfun_core::remote::program::ProcessIndex;
use fogfun_core::remote::url::Url;
use fogfun_core::value::key_group::WorkerIndex;

/// The kind of process in which the supervisor runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SupervisorRole {
    /// A node, or a command that starts the programs as a node does. Each call specifies which process must
    /// handle it.
    Node,
    /// The node of `fogfun dev`.
    Dev,
    /// A node or a command with `--replicas`. It starts no process, and sends its calls to `fogfun replica`
    /// servers.
    NodeWithReplicas,
    /// `fogfun replica`. A call goes to the least busy process, and fails at once if none serves.
    Replica,
}

#[derive(Debug)]
pub enum SupervisorInput {
    Call(Caller, CallAttempt),
    /// The host has cancelled a call that one of its own tasks made, and no longer waits for the outcome.
    Cancel(CallNumber),
    /// An attempt to deliver a call has ended with this outcome. `Unreachable` means that no program received
    /// the request.
    Attempted(AttemptNumber, CallOutcome),
    /// The connection of an attempt has broken, for this reason.
    Broke(AttemptNumber, String),
    Listens(ProcessNumber),
    /// A process exited or could not be started, for this reason.
    Ended(ProcessNumber, String),
    /// The host in a URL of `--replicas` now has these addresses.
    Found {
        named: Url,
        urls: Vec<Url>,
    },
    Probed(Arc<ReplicaUrls>, ProbeResult),
    /// Replace all processes, because their code has changed.
    Reload,
    /// End all processes for good.
    Stop,
}

#[derive(Debug)]
pub enum SupervisorOutput {
    /// Start the process. The host reports [`SupervisorInput::Listens`] if the process begins to listen, and
    /// [`SupervisorInput::Ended`] when it exits or fails to start.
    Start(ProcessNumber),
    End(ProcessNumber),
    /// Send the call to this process or replica, as the attempt with this number. The supervisor enforces the
    /// timeout.
    Send(AttemptNumber, CallTarget, CallAttempt),
    /// The supervisor no longer waits for this attempt, and ignores its outcome.
    Abandon(AttemptNumber),
    /// Send a health probe to this `fogfun replica` server. The host reports [`SupervisorInput::Probed`]
    /// within a second.
    Probe(Arc<ReplicaUrls>),
    Called(Caller, CallNumber, CallOutcome),
    /// The endpoint's process, or one of its replicas, serves again.
    Serving(EndpointIndex, ProcessIndex),
    Alarm(AlarmKind, EventText),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caller {
    Worker(WorkerIndex),
    /// A task of the host, such as the one that serves an HTTP request in `fogfun replica`.
    Shell,
}

/// The position of a process among those of all programs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessNumber(pub usize);

/// Identifies one attempt to deliver a call. Attempts are numbered in the order of their
/// [`SupervisorOutput::Send`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AttemptNumber(pub u64);

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CallTarget {
    Process(ProcessNumber),
    Replica(Arc<ReplicaUrls>),
}

/// The URLs of one `fogfun replica` server, which runs functions for the node.
#[derive(PartialEq, Eq, Debug)]
pub struct ReplicaUrls {
    /// The URL to connect to, with the host name replaced by one of its IP addresses.
    pub url: Url,
    /// The URL as given in `--replicas`, whose host name a proxy may need.
    pub named: Url,
}

#[derive(Debug)]
pub enum ProbeResult {
    Passed,
    /// The `fogfun replica` server, or a proxy in front of it, answered that it cannot handle calls, for this
    /// reason.
    Refused(String),
    Unanswered(String),
}

#[derive(Default)]
pub(crate) struct OutputQueue {
    queue: VecDeque<SupervisorOutput>,
    attempts: u64,
}

impl OutputQueue {
    pub(crate) fn push(&mut self, output: SupervisorOutput) {
        self.queue.push_back(output);
    }

    pub(crate) fn pop(&mut self) -> Option<SupervisorOutput> {
        self.queue.pop_front()
    }

    pub(crate) fn send(&mut self, place: CallTarget, call: CallAttempt) -> AttemptNumber {
        self.attempts += 1;
        let number = AttemptNumber(self.attempts);
        self.push(SupervisorOutput::Send(number, place, call));
        number
    }
}
