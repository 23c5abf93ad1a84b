//! The inputs and outputs of the coordinator, which are its whole interface.

use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;
use fogfun_store::{StoreCommand, StoreEvent};
use fogfun_worker::io::{Broadcast, ConnectorIndex, WorkerActivity, WorkerIndex};

#[derive(Debug)]
pub enum CoordinatorInput {
    /// A worker's report of how busy it is, sent at each change. The coordinator uses it to decide when to
    /// end the epoch.
    Activity { worker: WorkerIndex, activity: WorkerActivity },
    /// A worker's encoded changes in the epoch that has just ended; they may be empty.
    Section { worker: WorkerIndex, epoch: Epoch, sections: Vec<u8> },
    /// A change of a connector's session, to be appended to the log and synced by `deadline`. An empty value
    /// deletes the key.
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
    /// A worker is short of memory and asks for a compaction of the log into the database, after which it can
    /// evict that data.
    FoldWanted { worker: WorkerIndex },
    /// Whether a board of the cluster is about to stop. No commit is deferred meanwhile.
    BoardStops(bool),
    /// A worker has finished its shutdown. A new message wakes it again.
    Stopped { worker: WorkerIndex },
    /// Begins shutdown: the coordinator commits each epoch without delay until
    /// [`is_stopped`](super::EpochCoordinator::is_stopped). Workers wait for brokers until `deadline`.
    Stop { deadline: Instant },
}

#[derive(Debug)]
pub enum CoordinatorOutput {
    /// Asks worker 0 to end this epoch, so that it can be committed.
    Cut { epoch: Epoch },
    /// A notification to deliver to every worker.
    Broadcast(Broadcast),
    /// Tells a worker that its connector's session entries are durable, up to and including number `record`.
    Synced { worker: WorkerIndex, connector: ConnectorIndex, record: u64 },
    /// A command to run on the store's thread.
    Store(StoreCommand),
    /// An event to count under `kind` and to log.
    Event { kind: AlarmKind, text: String },
}
