//! The inputs and outputs of the coordinator, which are its whole interface.

use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;
use fogfun_store::{StoreCommand, StoreEvent};
use fogfun_worker::io::{Activity, Broadcast, ConnectorIndex, WorkerIndex};

#[derive(Debug)]
pub enum CoordinatorInput {
    /// How busy a worker is, whenever that changes.
    Activity { worker: WorkerIndex, activity: Activity },
    /// A worker's part of the epoch that was cut; it may be empty.
    Section { worker: WorkerIndex, epoch: Epoch, sections: Vec<u8> },
    /// A session entry, to be synced by `deadline`; an empty value deletes.
    SessionEntry {
        worker: WorkerIndex,
        connector: ConnectorIndex,
        number: u64,
        deadline: Instant,
        key: Vec<u8>,
        value: Vec<u8>,
    },
    /// The answer to [`CoordinatorOutput::Store`].
    Store(StoreEvent),
    /// The kernel reports its clock as synchronised. `wall_ms` is the Unix time at `now`.
    ClockProven { wall_ms: u64 },
    /// A worker is short of memory.
    FoldWanted { worker: WorkerIndex },
    /// A worker has finished its shutdown. A new message wakes it again.
    Stopped { worker: WorkerIndex },
    /// Begins shutdown: the coordinator commits without pauses until
    /// [`is_stopped`](super::EpochCoordinator::is_stopped). Workers wait for brokers until `deadline`.
    Stop { deadline: Instant },
}

#[derive(Debug)]
pub enum CoordinatorOutput {
    /// Asks worker 0 to cut this epoch.
    Cut { epoch: Epoch },
    /// To every worker.
    Broadcast(Broadcast),
    /// Entries of this worker's session are durable up to and including `record`.
    Synced { worker: WorkerIndex, connector: ConnectorIndex, record: u64 },
    /// To the store's thread.
    Store(StoreCommand),
    /// An event to count under `kind` and to log.
    Event { kind: AlarmKind, text: String },
}
