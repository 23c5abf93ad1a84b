//! Routes each output to its receiver: a state machine of this node, the store, or the I/O shell.

use fogfun_core::value::key_group::WorkerIndex;
use fogfun_store::StoreCommand;
use fogfun_worker::io::{Broadcast, ShellRequest, WorkerInput, WorkerOutput};

use crate::coordinator::{CoordinatorInput, CoordinatorOutput};

#[derive(Debug)]
pub enum RoutedInput {
    Worker(WorkerIndex, WorkerInput),
    EveryWorker(Broadcast),
    Coordinator(CoordinatorInput),
    /// To the store, which handles one command at a time and answers with [`CoordinatorInput::Store`].
    Store(StoreCommand),
    /// From a worker to the shell, the code that does the I/O for the state machines.
    ShellRequest(WorkerIndex, ShellRequest),
}

impl RoutedInput {
    pub fn from_worker(from: WorkerIndex, output: WorkerOutput) -> Self {
        match output {
            WorkerOutput::Channel { to, items } => Self::Worker(to, WorkerInput::Channel { from, items }),
            WorkerOutput::Activity(activity) => {
                Self::Coordinator(CoordinatorInput::Activity { worker: from, activity })
            }
            WorkerOutput::Section { epoch, sections } => {
                Self::Coordinator(CoordinatorInput::Section { worker: from, epoch, sections })
            }
            WorkerOutput::SessionEntry { connector, number, deadline, key, value } => {
                Self::Coordinator(CoordinatorInput::SessionEntry {
                    worker: from,
                    connector,
                    number,
                    deadline,
                    key,
                    value,
                })
            }
            WorkerOutput::Broadcast(broadcast) => Self::EveryWorker(broadcast),
            WorkerOutput::FoldWanted => Self::Coordinator(CoordinatorInput::FoldWanted { worker: from }),
            WorkerOutput::Stopped => Self::Coordinator(CoordinatorInput::Stopped { worker: from }),
            WorkerOutput::ShellRequest(shell_request) => Self::ShellRequest(from, shell_request),
        }
    }

    pub fn from_coordinator(output: CoordinatorOutput) -> Self {
        match output {
            CoordinatorOutput::Cut { epoch } => Self::Worker(WorkerIndex(0), WorkerInput::Cut { epoch }),
            CoordinatorOutput::Broadcast(broadcast) => Self::EveryWorker(broadcast),
            CoordinatorOutput::Synced { worker, connector, record } => {
                Self::Worker(worker, WorkerInput::Synced { connector, record })
            }
            CoordinatorOutput::Store(command) => Self::Store(command),
            // The coordinator shares a thread with worker 0, and the I/O shell ignores an event's source.
            CoordinatorOutput::Event { kind, text } => {
                Self::ShellRequest(WorkerIndex(0), ShellRequest::Event { kind, text: text.into() })
            }
        }
    }
}
