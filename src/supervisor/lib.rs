//! The supervisor: starts a module's programs, and carries each call to a process or a replica.
//!
//! | schedule | rule |
//! |---|---|
//! | a call comes while its process starts | it waits, for `connect` at most; its timeout begins later |
//! | a process does not listen in time | it is replaced, and the next one gets twice the time |
//! | a process exits during its start | the pause doubles; during a long one, calls fail with the cause |
//! | a process exits with one call unanswered | that call is broken |
//! | a process exits with several calls | none fails: each is repeated alone, as a *suspect* |
//! | a process refuses a connection, and its exit is reported later | the call waits for the next start |
//! | a connection breaks, and the process lives on | only that call is broken |
//! | new calls come while suspects wait | the two kinds take turns, even across restarts |
//! | a suspect crashes a process | other calls get the next one for as long as its start took, up to 5 s |
//! | a suspect is slow | other calls wait for a head start, which doubles if they interrupt it |
//! | an ordinary call times out | it may only be slow, so the process stays |
//! | a probe or a suspect times out | the process is replaced, and its other calls are repeated |
//! | a suspect times out, and another call may have blocked it | its message is not blamed |
//! | a process accepts no connection for a whole timeout | it is replaced |
//! | `dev` reloads the programs | the calls are repeated, and none is a suspect |
//! | an extra call meets a process that has not asked for any | it is declined, unless it is a suspect |
//! | a caller gives up | its call is abandoned, and may still be what crashes the process |
//! | a call times out inside a replica | the process is replaced at once, since the retry may go elsewhere |
//! | a replica fails a call | a second one gets it, and the caller learns only of a second failure |
//! | a replica fails three calls in a row that another handles | it is *sick*: paused, its failures ignored |
//! | a replica starts, or has other code | it is down until it passes a probe, and the call goes on |
//! | a replica leaves a probe unanswered | its calls move, unless it has answered a call since then |
//! | a replica exits with several calls | none fails: each is repeated, and runs alone after a second exit |
//! | a proxy refuses one call | the replica stays up, and only that call waits |
//! | a name loses an address | that replica finishes its calls, and gets no more |
//! | a program may have run an operator's call | it fails where another call would be repeated |
//!
//! Invariants:
//! - Each call that is not cancelled gets exactly one outcome, of the same kinds whichever way it has taken.
//! - `Broken` and `Hung` mean that no other call can be the cause, except for an operator's call. The caller
//!   decides whether such a failure uses up a retry of its messages, according to
//!   [`blame`](fogfun_core::remote::blame).
//! - After `Unreachable`, or the timeout of a probe or a single suspect, [`SupervisorOutput::Serving`]
//!   follows as soon as the program serves.
//!
//! The supervisor knows no transport, and does not read a request. Its callers limit the number of concurrent
//! calls.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

mod calls;
mod io;
mod life;
mod process;
mod replicas;
mod restarts;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::ReplicaStatus;
use fogfun_core::admin::status::ProgramStatus;
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, EndpointIndex};
use fogfun_core::remote::config::EndpointConfig;
use fogfun_core::remote::program::{ProcessIndex, ProgramProcess};
use fogfun_core::remote::url::ServerAddress;

use self::calls::PendingCall;
use self::io::OutputQueue;
pub use self::io::{
    AttemptNumber, CallTarget, Caller, ProbeResult, ProcessNumber, ReplicaUrls, SupervisorInput,
    SupervisorOutput, SupervisorRole,
};
use self::life::ProcessLifecycle;
use self::process::SupervisedProcess;
use self::replicas::Replicas;

/// The state machine that starts programs, and routes each call to a process or a `fogfun replica` server.
/// After each call of a method with `&mut self`, drain [`poll_output`](Self::poll_output).
pub struct Supervisor {
    role: SupervisorRole,
    endpoints: Vec<Arc<EndpointConfig>>,
    /// The processes of all programs. Those of one program are adjacent.
    processes: Vec<SupervisedProcess>,
    replicas: Option<Replicas>,
    outputs: OutputQueue,
}

impl Supervisor {
    /// Starts the processes of the endpoints' distinct programs, unless replicas run them.
    pub fn new(now: Instant, role: SupervisorRole, endpoints: Vec<Arc<EndpointConfig>>) -> Self {
        let mut outputs = OutputQueue::default();
        let mut processes: Vec<SupervisedProcess> = Vec::new();
        let local = if role == SupervisorRole::NodeWithReplicas { &[] } else { endpoints.as_slice() };
        for config in local {
            let Some(program) = config.program() else { continue };
            if processes.iter().any(|known| known.life.process.program == *program) {
                continue;
            }
            for index in (0..program.processes).map(ProcessIndex) {
                let process = ProgramProcess { program: Arc::clone(program), index };
                let number = ProcessNumber(processes.len());
                let life =
                    ProcessLifecycle::start(now, role, number, process, &config.transport, &mut outputs);
                let served = indices(&endpoints, |other| other.program() == Some(program));
                processes.push(SupervisedProcess::new(life, served));
            }
        }
        let replicas = (role == SupervisorRole::NodeWithReplicas)
            .then(|| Replicas::new(indices(&endpoints, EndpointConfig::is_program)));
        Self { role, endpoints, processes, replicas, outputs }
    }

    pub fn handle_input(&mut self, now: Instant, input: SupervisorInput) {
        let Self { processes, outputs, .. } = self;
        match (input, &mut self.replicas) {
            (SupervisorInput::Call(caller, call), _) => self.on_call(now, caller, call),
            (SupervisorInput::Cancel(number), Some(replicas)) => _ = replicas.calls.cancel(number, outputs),
            (SupervisorInput::Attempted(number, outcome), Some(replicas)) => {
                replicas.on_outcome(now, number, outcome, outputs);
            }
            (SupervisorInput::Broke(number, why), Some(replicas)) => {
                replicas.on_break(now, number, why, outputs)
            }
            (SupervisorInput::Found { named, urls }, Some(replicas)) => replicas.on_found(now, &named, urls),
            (SupervisorInput::Probed(peer, result), Some(replicas)) => {
                replicas.on_probed(now, &peer, result, outputs)
            }
            (SupervisorInput::Found { .. } | SupervisorInput::Probed(..), None) => {
                unreachable!("the role has no replicas")
            }
            (SupervisorInput::Cancel(number), None) => {
                processes.iter_mut().for_each(|process| process.cancel(number, outputs));
            }
            (SupervisorInput::Attempted(number, outcome), None) => {
                if let Some(process) = processes.iter_mut().find(|process| process.calls.has(number)) {
                    process.on_outcome(now, number, outcome, outputs);
                }
            }
            (SupervisorInput::Broke(number, why), None) => {
                if let Some(process) = processes.iter_mut().find(|process| process.calls.has(number)) {
                    process.on_break(now, number, why);
                }
            }
            (SupervisorInput::Listens(number), _) => processes[number.0].on_listening(now, outputs),
            (SupervisorInput::Ended(number, why), _) => processes[number.0].on_end(now, why, outputs),
            (SupervisorInput::Reload, _) => {
                processes.iter_mut().for_each(|process| process.reload(now, outputs))
            }
            (SupervisorInput::Stop, _) => processes.iter_mut().for_each(|process| process.stop(now, outputs)),
        }

        self.advance(now);
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.processes.iter_mut().for_each(|process| process.handle_timeout(now, &mut self.outputs));
        if let Some(replicas) = &mut self.replicas {
            replicas.handle_timeout(now, &mut self.outputs);
        }
        self.advance(now);
    }

    pub fn poll_output(&mut self) -> Option<SupervisorOutput> {
        self.outputs.pop()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let of_replicas = self.replicas.as_ref().and_then(Replicas::poll_timeout);
        self.processes.iter().filter_map(SupervisedProcess::poll_timeout).chain(of_replicas).min()
    }

    /// The processes, in the order of their [`ProcessNumber`].
    pub fn processes(&self) -> impl Iterator<Item = &ProgramProcess> {
        self.processes.iter().map(|process| &process.life.process)
    }

    /// Returns the status of one process, or `None` after [`SupervisorInput::Stop`]. The host adds the
    /// process's output and CPU load.
    pub fn process_status(&self, now: Instant, number: ProcessNumber) -> Option<ProgramStatus> {
        self.processes[number.0].status(now)
    }

    pub fn replica_status(&self, now: Instant) -> Vec<ReplicaStatus> {
        self.replicas.as_ref().map(|replicas| replicas.status(now)).unwrap_or_default()
    }

    /// In `fogfun replica`: returns why the node's health probe must fail, which is that one of the programs
    /// has no serving process.
    pub fn obstacle(&self) -> Option<String> {
        let mut programs = indices(&self.endpoints, EndpointConfig::is_program).into_iter();
        programs.find_map(|endpoint| self.least_busy(endpoint).err())
    }

    fn on_call(&mut self, now: Instant, caller: Caller, call: CallAttempt) {
        let pending = PendingCall::new(now, caller, Arc::clone(&self.endpoints[call.endpoint.0]), call);
        if let Some(replicas) = &mut self.replicas {
            return replicas.calls.push(pending);
        }
        match self.process_for(&pending.call) {
            Ok(number) => self.processes[number].calls.push(pending),
            Err(text) => pending.fail(AttemptFailureKind::Unreachable, text, &mut self.outputs),
        }
    }

    fn process_for(&self, call: &CallAttempt) -> Result<usize, String> {
        if self.role == SupervisorRole::Replica {
            return self.least_busy(call.endpoint);
        }
        let (ServerAddress::Program(process), Some((first, _))) =
            (&call.url.server, self.processes_for(call.endpoint).next())
        else {
            unreachable!("the call is for a program")
        };
        Ok(first + process.index.0)
    }

    /// Returns the endpoint's process that serves and has the fewest calls, or else why none serves.
    fn least_busy(&self, endpoint: EndpointIndex) -> Result<usize, String> {
        let serving = self.processes_for(endpoint).filter(|(_, process)| process.life.is_serving());
        let chosen = serving.min_by_key(|(_, process)| process.calls.len()).map(|(number, _)| number);
        chosen.ok_or_else(|| {
            self.processes_for(endpoint).take(1).map(|(_, process)| process.life.absence()).collect()
        })
    }

    fn processes_for(&self, endpoint: EndpointIndex) -> impl Iterator<Item = (usize, &SupervisedProcess)> {
        self.processes.iter().enumerate().filter(move |(_, process)| process.endpoints.contains(&endpoint))
    }

    /// Sends the calls whose turn has come, and fails those that cannot be sent.
    fn advance(&mut self, now: Instant) {
        self.processes.iter_mut().for_each(|process| process.advance(now, &mut self.outputs));
        if let Some(replicas) = &mut self.replicas {
            replicas.advance(now, &mut self.outputs);
        }
    }
}

fn indices(
    endpoints: &[Arc<EndpointConfig>],
    wanted: impl Fn(&EndpointConfig) -> bool,
) -> Vec<EndpointIndex> {
    (0..endpoints.len()).filter(|index| wanted(&endpoints[*index])).map(EndpointIndex).collect()
}
