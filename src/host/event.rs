//! The events that thread 0 handles, and the inboxes that connect the threads of a node.

use std::os::unix::net::UnixStream;
use std::sync::Arc;

use fogfun_cluster::MemberOutput;
use fogfun_core::admin::status::ClusterStatus;
use fogfun_core::admin::{AdminAnswer, AdminRequest, AlarmKind, EventText};
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput, DriverMessage};
use fogfun_core::value::TypeName;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_engine::RoutedInput;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::{ConnectorIndex, WorkerIndex, WorkerInput};

#[derive(Debug)]
pub enum ShellEvent {
    /// A worker on another thread has processed a batch of inputs, and passes its outputs to thread 0.
    Worker {
        /// The worker's outputs in order, except those that it sent directly to other workers.
        deliveries: Vec<RoutedInput>,
        /// The number of bytes that the worker's connectors consumed, per connection.
        taken: Vec<(ConnectorIndex, ConnectionNumber, usize)>,
    },
    /// A worker could not start.
    WorkerFailed {
        worker: WorkerIndex,
        text: String,
    },
    /// An input for a state machine, from a task or from the store's thread.
    Deliver(RoutedInput),
    /// From now on, exactly these function types wait because their state seems renamed.
    Hold(Vec<TypeName>),
    /// An output of the cluster thread.
    Member(MemberOutput),
    /// A broker connection was opened or closed.
    Network {
        connector: ConnectorIndex,
        input: ConnectorInput,
    },
    /// Helper processes have finished these function calls. Each entry has the worker that asked, the number
    /// of its request, and the outcome.
    Computed(Vec<(WorkerIndex, u64, HelperOutcome)>),
    /// A value that a driver sends to `connector`, on the worker that owns `group`. That is the key group of
    /// the connector's name, or of the record's id if the connector runs on every worker.
    DriverMessage {
        connector: ConnectorIndex,
        group: KeyGroup,
        message: DriverMessage,
    },
    /// A value that a driver sends to a connector on worker 0. It is delivered only after a majority of the
    /// boards has confirmed that this board still leads.
    Confirm {
        connector: ConnectorIndex,
        message: DriverMessage,
    },
    /// A driver has finished with a client. Sent only while the node is stopping.
    Served,
    /// An event outside the state machines, which the shell counts and logs at a limited rate.
    Alarm {
        kind: AlarmKind,
        text: EventText,
    },
    Admin {
        request: AdminRequest,
        answer: smol::channel::Sender<AdminAnswer>,
    },
    /// A client requests a snapshot on this socket.
    Snapshot {
        to: UnixStream,
    },
    /// A status request that the member thread has passed on with the cluster's status. Thread 0 adds the
    /// rest, and answers.
    Status {
        cluster: Box<ClusterStatus>,
        answer: smol::channel::Sender<AdminAnswer>,
    },
    /// The node must stop: SIGTERM or SIGINT arrived, or an offline command has finished.
    Stop,
}

/// The inboxes of a node's threads.
#[derive(Debug, Clone)]
pub struct Inboxes {
    /// The inbox of thread 0.
    pub main: Arc<Inbox<ShellEvent>>,
    /// The inboxes of workers 1 and above.
    pub workers: Vec<Arc<Inbox<WorkerInput>>>,
}

impl Inboxes {
    pub fn new(workers: usize) -> Self {
        Self { main: Arc::default(), workers: (1..workers).map(|_| Arc::default()).collect() }
    }

    /// Wakes every worker thread for one iteration of its loop, even if its inbox is empty.
    pub(super) fn wake_up(&self) {
        self.main.wake_up();
        self.workers.iter().for_each(|inbox| inbox.wake_up());
    }

    /// Closes all inboxes, which ends the worker threads.
    pub(super) fn close(&self) {
        self.main.close();
        self.workers.iter().for_each(|inbox| inbox.close());
    }

    /// Returns the inbox of `worker`, which must not be worker 0.
    pub(super) fn inbox_of(&self, worker: WorkerIndex) -> &Arc<Inbox<WorkerInput>> {
        match worker.0.checked_sub(1).and_then(|place| self.workers.get(place)) {
            Some(inbox) => inbox,
            None => unreachable!("worker {} has no thread of its own", worker.0),
        }
    }
}
