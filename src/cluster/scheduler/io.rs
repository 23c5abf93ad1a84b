//! The settings, inputs and outputs of a [`Scheduler`](super::Scheduler).

use embassy_time::Duration;
use fogfun_core::compute::message::{HelperOutcome, SchedulerMessage};
use fogfun_core::value::key_group::WorkerIndex;

use crate::BoardId;
use crate::peer_info::ComputeInfo;

#[derive(Clone, Copy, Debug)]
pub struct SchedulerSettings {
    pub board: BoardId,
    /// A fingerprint of module and program. Boards compute for each other only if theirs are equal.
    pub module: u64,
    /// How many calls run at a time, apart from slow ones.
    pub cores: u16,
    /// The most helper processes on this board. Those beyond `cores` get calls only while other calls are
    /// slow.
    pub helpers: u16,
    /// The time limit of one invocation.
    pub invocation_max: Duration,
    /// Whether there may be other boards. A board without them needs no timer while it is idle.
    pub has_peers: bool,
}

/// A worker's request to run function invocations in a helper process on any board.
#[derive(Debug)]
pub struct HelperJob {
    pub worker: WorkerIndex,
    /// Identifies the request among those of its worker.
    pub number: u64,
    pub request: Vec<u8>,
}

#[derive(Debug)]
pub enum ComputeInput {
    /// This board leads in `term`. A board without peers leads in term 0.
    Lead { term: u64 },
    /// A request from a worker. Answered once by [`ComputeOutput::Answer`].
    Submit(HelperJob),
    /// A message from another member of the cluster.
    Message { from: BoardId, message: SchedulerMessage },
    /// The link to a board has closed.
    Closed { board: BoardId },
    /// Answers [`ComputeOutput::Start`]: the helper process has responded, or exited during the invocation.
    Finished { helper: usize, outcome: HelperOutcome },
    /// Answers [`ComputeOutput::Start`]: the helper's process could not start, so no message is to blame.
    NotStarted { helper: usize, why: String },
}

#[derive(Debug, PartialEq, Eq)]
pub enum ComputeOutput {
    /// Send a message to another board. It may be lost, but must not overtake an earlier one.
    Send { to: BoardId, message: SchedulerMessage },
    /// Send a message to all connected boards, in order with the others.
    Broadcast(SchedulerMessage),
    /// Pass the outcome of a [`HelperJob`] to its worker.
    Answer { worker: WorkerIndex, number: u64, outcome: HelperOutcome },
    /// Give a request to an idle helper, and start its process if it has none.
    Start { helper: usize, request: Vec<u8> },
    /// Kill a helper's process at once, and report its pending [`Start`](Self::Start) as failed for the
    /// reason `why`.
    Kill { helper: usize, why: String },
    /// The current load of this board's helper processes. Show it to the operator until the next `Load`
    /// replaces it.
    Load(ComputeInfo),
}
