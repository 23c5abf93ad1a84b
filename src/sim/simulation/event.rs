//! The events that a board's process handles.

use fogfun_cluster::scheduler::io::ComputeInput;
use fogfun_cluster::{BoardId, MemberInput, NewLeaderContext};
use fogfun_core::compute::message::SchedulerMessage;
use fogfun_core::remote::call::CallAttempt;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_store::part::BaseChunk;
use fogfun_store::{LogPosition, StoreCommand};
use fogfun_supervisor::{AttemptNumber, ProcessNumber, SupervisorInput};
use fogfun_worker::io::{ConnectorIndex, WorkerIndex, WorkerInput};

/// The index of a board in the simulation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct BoardIndex(pub(super) usize);

/// An event for a board's process.
#[derive(Debug)]
pub(super) enum BoardEvent {
    Worker {
        worker: WorkerIndex,
        input: WorkerInput,
    },
    Run {
        worker: WorkerIndex,
    },
    Coordinator(CoordinatorInput),
    Store(StoreCommand),
    /// An input for the member, which sits between node and store in a cluster.
    Member(MemberInput),
    Compute(ComputeInput),
    Program(ProgramEvent),
    /// The board has become leader, and builds node and workers from the entries up to `up_to`.
    Lead {
        up_to: u64,
        leader_context: NewLeaderContext,
    },
    /// A message from another board's scheduler or copier.
    PeerMessage {
        from: BoardId,
        message: PeerMessage,
    },
    /// The copier reads a part of the base for another board.
    ReadPart {
        to: BoardId,
        from_key: Vec<u8>,
    },
    /// The timeout of the request for a part with this number.
    Unanswered {
        asked: u64,
    },
    /// The board has finished the probe of the broker that the leader requested at `asked_ms`.
    Tried {
        asked_ms: u64,
    },
    /// The board has finished its regular probe.
    Probed {
        with_brokers: bool,
    },
    /// The leadership check with this number has succeeded.
    Confirmed {
        question: u64,
    },
    /// The kernel reports its clock as synchronised.
    Synchronised,
    /// The suspended process resumes.
    Thaw,
    /// The deadline for stopping has passed. `is_undisturbed`: there was no fault since the stop request.
    End {
        is_undisturbed: bool,
    },
}

/// The messages between boards that the host sends as opaque frames.
#[derive(Clone, Debug)]
pub(super) enum PeerMessage {
    Compute(SchedulerMessage),
    /// Requests the part of the base that begins at this key.
    Ask {
        from_key: Vec<u8>,
    },
    Part {
        from_key: Vec<u8>,
        position: Option<LogPosition>,
        part: BaseChunk,
    },
}

/// Where a supervisor runs.
#[derive(Clone, Copy, Debug)]
pub(super) enum SupervisorHost {
    Board(BoardIndex),
    Replica(usize),
}

#[derive(Debug)]
pub(super) enum ProgramEvent {
    Input(SupervisorInput),
    Timeout,
    /// The process begins to listen, unless its start fails.
    Starts {
        process: ProcessNumber,
        life: u64,
    },
    Runs {
        process: ProcessNumber,
        life: u64,
        attempt: AttemptNumber,
        call: CallAttempt,
    },
}

impl BoardEvent {
    /// The connector that this event is for, if any.
    pub(super) fn connector(&self) -> Option<ConnectorIndex> {
        match self {
            Self::Worker { input: WorkerInput::Connector { connector, .. }, .. } => Some(*connector),
            _ => None,
        }
    }
}
