//! A worker's inputs and outputs. These two enums are its whole interface.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{
    AdminReply, AdminRequest, AlarmKind, EventText, IntakeLimit, Migration, MigrationCounts, NameCheck,
};
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::connector::flink_move::{MoveQuery, MoveReport};
pub use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::connector::io::{
    ConnectorInput, ConnectorNotice, DriverMessage, IdPage, IdQuery, SocketRequest, TimerHold,
};
use fogfun_core::connector::shared_session::SessionUpdate;
use fogfun_core::journal::causes::Cause;
use fogfun_core::list::ListScan;
use fogfun_core::remote::call::{CallAttempt, CallNumber, CallOutcome, EndpointIndex};
use fogfun_core::remote::program::ProcessIndex;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::migration::{MigrationStage, RenameProgress};
use fogfun_core::state::value::{CallId, Envelope};
use fogfun_core::support::ClusterCapabilities;
pub use fogfun_core::value::key_group::WorkerIndex;
use fogfun_core::value::message::Message;
use fogfun_core::value::{Address, TypeName, TypedValue};
use smol_str::SmolStr;

/// Identifies an async operation among those that its worker has begun since the start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationNumber(pub u64);

#[derive(Debug)]
pub enum WorkerInput {
    /// Items from another worker, in the order sent.
    Channel { from: WorkerIndex, items: Vec<ChannelItem> },
    /// End this epoch now. Only worker 0 receives this; the others cut at a barrier.
    Cut { epoch: Epoch },
    /// A broadcast from the node or from a worker.
    Broadcast(Broadcast),
    /// The connector's session entries are durable, up to and including number `record`.
    Synced { connector: ConnectorIndex, record: u64 },
    /// Something happened to a connector's socket: `Connected`, `Received` or `Disconnected`.
    Connector { connector: ConnectorIndex, input: ConnectorInput },
    /// Answers [`ShellRequest::Call`].
    Called { call: CallNumber, outcome: CallOutcome },
    /// Answers [`ShellRequest::Compute`].
    Computed { number: u64, outcome: HelperOutcome },
    /// Answers [`ShellRequest::Leave`], once the peers have ended the sessions.
    Left(Box<SessionCleanupRequest>),
    /// A value for a connector from its driver, which is the host code that owns that kind of connector's
    /// sockets.
    DriverMessage { connector: ConnectorIndex, message: DriverMessage },
    /// Answers [`ShellRequest::Operate`]: what the operation returned, or why it failed.
    Operated { number: OperationNumber, result: Result<TypedValue, String> },
    /// From now on, exactly these function types wait because their state seems renamed.
    Hold(Vec<TypeName>),
    /// An admin request. Answered once by [`ShellRequest::Admin`], when the answer's content is committed.
    Admin { request: u64, admin_request: AdminRequest },
    /// Commits fail, so the answer to this request must not wait for one.
    AnswerNow { request: u64 },
}

/// A notification for all workers, from the node or from one of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Broadcast {
    /// This epoch's frame is durable, so the output that waited for it may leave.
    Committed(Epoch),
    /// The base holds every epoch up to and including this one, so their data may be evicted from memory.
    Folded(Epoch),
    /// Whether the log is full. While it is, workers accept and invoke nothing.
    LogFull(bool),
    /// A new measurement of the free space on this board's disk.
    DiskFree { bytes: u64 },
    /// This worker has stopped or resumed accepting records. The timers of windows wait for those records.
    Intake { worker: WorkerIndex, is_closed: bool },
    /// Another client keeps taking over this connector's session, so the node yields. All sessions
    /// [at its peer](fogfun_core::wiring::Wiring::connectors_beside) that are as new as this one stay
    /// disconnected until the given time.
    GiveWay(ConnectorIndex, Instant),
    /// The board was off for this long before the start, and runtime time does not include that.
    Downtime(Duration),
    /// A notice that each worker passes on to all its connectors.
    Notice(ConnectorNotice),
    /// This process of an endpoint, or a `fogfun replica`, has begun to serve, so the addresses that wait for
    /// it may retry at once.
    Serving(EndpointIndex, ProcessIndex),
    /// `dev` replaces all programs by new versions, which may declare other states.
    Reloaded,
    /// All boards of the cluster now have the same module as this one, so the module's renames may begin.
    SameModule,
    /// The features that all members of the cluster support have changed.
    Support(ClusterCapabilities),
    /// A program has reported whether it uses the new name of the module's rename with this index.
    NameChecked(usize, NameCheck),
    /// Stop accepting records and finish the running work by this deadline. Answered by
    /// [`WorkerOutput::Stopped`] once the sessions are disconnected.
    Stop(Instant),
    /// A fold (a compaction of the log) has failed while the log is full, so only deletes can make room.
    NotFolded,
}

#[derive(Debug)]
pub enum WorkerOutput {
    /// Pass these items to another worker, after all earlier ones.
    Channel { to: WorkerIndex, items: Vec<ChannelItem> },
    /// Reports a change of the worker's activity to the node.
    Activity(WorkerActivity),
    /// The worker's part of an epoch that was cut, as [`frame`](fogfun_core::state::frame) sections. Empty if
    /// nothing outlives the epoch.
    Section { epoch: Epoch, sections: Vec<u8> },
    /// Notify every worker, including this one.
    Broadcast(Broadcast),
    /// A session entry for the node to append, and to sync by `deadline`; an empty value deletes.
    SessionEntry { connector: ConnectorIndex, number: u64, deadline: Instant, key: Vec<u8>, value: Vec<u8> },
    /// Memory is short: the worker needs the log folded into the LMDB base before it can evict.
    FoldWanted,
    /// Answers [`Broadcast::Stop`]. The deadline has passed, or the sessions have stopped, nothing can run
    /// and all effects are committed. Remote calls, timers and operations may remain. Sent again if work
    /// resumes and ends.
    Stopped,
    /// A request for I/O, which the host or the simulator performs.
    ShellRequest(ShellRequest),
}

/// I/O that the shell (the host, or the simulator in tests) performs for a worker.
#[derive(Debug)]
pub enum ShellRequest {
    Socket {
        connector: ConnectorIndex,
        request: SocketRequest,
    },
    /// A connector's message for its kind's driver. It has waited for the commit if it comes from
    /// [`send_after_commit`](fogfun_core::connector::WorkerApi::send_after_commit).
    DriverMessage {
        connector: ConnectorIndex,
        message: DriverMessage,
    },
    /// End sessions that the module no longer names. Answered by [`WorkerInput::Left`] on success.
    Leave(Box<SessionCleanupRequest>),
    /// Call a remote function. Answered once by [`WorkerInput::Called`].
    Call(CallAttempt),
    /// Invoke a function in a helper process on any board. Answered once by [`WorkerInput::Computed`].
    Compute {
        number: u64,
        request: Vec<u8>,
    },
    /// A function's committed reply for the client that waits under the id `waiter`.
    Replied {
        waiter: SmolStr,
        value: TypedValue,
    },
    /// Begin an operation; answered once by [`WorkerInput::Operated`].
    Operate {
        number: OperationNumber,
        operation: TypeName,
        request: TypedValue,
    },
    /// Answers [`WorkerInput::Admin`].
    Admin {
        request: u64,
        reply: AdminReply,
    },
    /// Committed [entries](fogfun_core::journal) to add to the journal.
    Journal(JournalEntries),
    /// A cause of delays, for the debug log.
    Note(WorkerNote),
    /// An event to count under `kind`, a short kebab-case name, and possibly to log.
    Event {
        kind: AlarmKind,
        text: EventText,
    },
}

/// A decision or an observation of a worker that explains a delay. The shell only logs it.
#[derive(Debug)]
pub enum WorkerNote {
    /// A call to a remote function has taken longer than [`QUICK_CALL`].
    SlowCall {
        function_type: TypeName,
        messages: u32,
        took: Duration,
        waiting_ids: usize,
    },
    FoldWanted(MemoryLevel),
    IntakeClosed {
        why: IntakeLimit,
        memory: MemoryLevel,
    },
    IntakeOpened {
        closed_for: Duration,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct MemoryLevel {
    pub used_bytes: usize,
    pub limit_bytes: usize,
}

#[derive(Default, Debug)]
pub struct JournalEntries {
    pub bytes: Vec<u8>,
    /// Whether one of the entries is a failed call.
    pub has_failure: bool,
}

/// A request to end obsolete sessions at their peers, such as MQTT brokers. The shell passes it back to the
/// worker when they have ended.
#[derive(Debug)]
pub struct SessionCleanupRequest {
    /// The sessions to end, in a form that only the driver of their connector kind reads.
    pub formers: DriverMessage,
    pub(super) of: ObsoleteSessionOwner,
}

#[derive(Debug)]
pub(super) enum ObsoleteSessionOwner {
    /// The former session of this connector, which the module now points at another peer.
    Session(ConnectorIndex),
    /// The session of a connector that the module no longer declares. The worker stores `value` under `key`
    /// to record that the session has ended.
    Unnamed { key: Vec<u8>, value: Vec<u8> },
}

/// A message on its way to a mailbox. Unlike the [`Message`] that a function builds, it can have a cause.
#[derive(Debug, Clone, PartialEq)]
pub struct AddressedEnvelope {
    pub target: Address,
    pub envelope: Envelope,
}

impl AddressedEnvelope {
    #[inline]
    pub(crate) fn caused_by(message: Message, cause: Option<CallId>) -> Self {
        let Message { target, caller, argument, headers } = message;
        Self { target, envelope: Envelope { caller, value: argument, headers, cause } }
    }
}

impl From<Message> for AddressedEnvelope {
    #[inline]
    fn from(message: Message) -> Self {
        Self::caused_by(message, None)
    }
}

/// An item on a channel between two workers.
#[derive(Debug, Clone, PartialEq)]
pub enum ChannelItem {
    /// A message. It costs about its size in credit.
    Message(AddressedEnvelope),
    /// A message between the connectors of a shared session; needs no credit.
    Post(AddressedEnvelope),
    /// An update about a shared session, for the given connector; needs no credit.
    SessionUpdate(Box<(ConnectorIndex, SessionUpdate)>),
    /// The sender has cut this epoch; needs no credit.
    Barrier(Epoch),
    /// Allows the receiver to send this many more bytes in the other direction; needs no credit.
    Credit(u32),
    /// A connector of the sender asks for addresses of the receiver; needs no credit.
    IdQuery(Box<(ConnectorIndex, IdQuery)>),
    /// Answers `IdQuery`; needs no credit.
    IdPage(Box<(ConnectorIndex, IdPage)>),
    /// The scan for a list of objects, which the receiver continues; needs no credit.
    Scan(Box<TravellingScan>),
    /// The cause of a rare call, which the receiver records if it has omitted it; needs no credit.
    Cause(Box<Cause>),
    /// A query or report about a move to Flink; needs no credit.
    Move(Box<FlinkMoveItem>),
    /// Coordinates the release of overdue timers after a downtime; needs no credit.
    CatchUp(Box<CatchUpItem>),
    /// Coordinates the renaming or deletion of states; needs no credit.
    Migration(Box<MigrationItem>),
    /// Tells which work must wait for a slow peer; needs no credit.
    Outrun(Box<OutrunNews>),
}

/// The scan for a list of objects, on its way through all workers.
#[derive(Debug, Clone, PartialEq)]
pub struct TravellingScan {
    /// The worker that has the question.
    pub origin: WorkerIndex,
    pub progress: ScanProgress,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ScanProgress {
    /// `after` is the cursor within the states of the worker that has the scan.
    Reading {
        scan: Box<ListScan>,
        after: Vec<u8>,
    },
    /// The class is being renamed, so the scan must begin again later.
    Renaming,
    Failed(String),
}

/// What a worker tells all others about an egress whose results outrun its peer.
#[derive(Debug, Clone, PartialEq)]
pub enum OutrunNews {
    Outrun { egress: ConnectorIndex },
    Feeds { feeder: Feeder, egress: ConnectorIndex },
    CaughtUp { egress: ConnectorIndex },
}

/// A function or a connector, whose messages may lead to an egress.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feeder {
    Function(TypeName),
    Connector(ConnectorIndex),
}

/// During a move to Flink, a query from the gateway to a worker, or the worker's answer.
#[derive(Debug, Clone, PartialEq)]
pub enum FlinkMoveItem {
    Query(MoveQuery),
    Report(MoveReport),
}

/// What passes between the worker that coordinates a migration and all workers.
#[derive(Debug, Clone, PartialEq)]
pub enum MigrationItem {
    Run(Migration, MigrationStage),
    Report(MigrationReport),
    /// Ends the migration. Carries the list of former names as it is after the migration.
    End(Vec<RenameProgress>),
}

/// How far a worker has come in a stage of a migration.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct MigrationReport {
    pub counts: MigrationCounts,
    /// The first state that exists under both names.
    pub conflict: Option<String>,
    /// Why the worker cannot continue.
    pub problem: Option<String>,
    pub is_done: bool,
}

/// What the workers tell each other while timers and ticks are held after a downtime.
#[derive(Debug, Clone, PartialEq)]
pub enum CatchUpItem {
    /// The sender holds back all its timers and ticks, and asks the coordinator to start rounds.
    Wanted,
    /// The coordinator starts a catch-up round, which each worker answers with a report. It replaces the
    /// previous round, if that is still open.
    Round(CatchUpRound),
    Report(RoundReport),
    /// The next messages from the address with this hash were caused by a new record, so the timers that they
    /// cause need not wait for the catch-up.
    Live(u64),
    /// The next messages from the address with this hash stem from the downtime, so the timers that they
    /// cause wait for the catch-up.
    NotLive(u64),
    /// This address keeps failing, so no round waits for it to handle its ticks.
    Failing(Address),
    /// The catch-up is over: timers and ticks fire at their due times again.
    Over,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CatchUpRound {
    pub number: u64,
    pub hold: TimerHold,
    /// Whether the worker waits for its ingresses and functions before it reports the catch-up round as done.
    pub waits_for_records: bool,
    /// For each worker, how many messages it had sent to this round's receiver by its last report. The
    /// receiver waits for them before it reports.
    pub sent_here: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RoundReport {
    pub number: u64,
    /// The number of messages sent to each worker since the start, including those that wait for credit.
    pub sent: Vec<u64>,
    /// Whether any mailbox has a message.
    pub has_messages: bool,
    /// The due time of the first held timer, in milliseconds of runtime time.
    pub first_timer_ms: Option<i64>,
    /// The due time of the first held tick, in milliseconds of runtime time.
    pub first_tick_ms: Option<i64>,
    /// What the worker was still waiting for when the catch-up's time ran out, as a text for the log.
    pub given_up: Option<String>,
}

/// How long a cut waits for the reply of a remote function (chosen: about one sync of an SD card).
pub const QUICK_CALL: Duration = Duration::from_millis(10);

/// How busy a worker is. The node uses this to decide when to cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WorkerActivity {
    /// When the working epoch got its first effect; `None` if there is nothing to commit. Deferrable effects
    /// count only while there is no other.
    pub first_effect: Option<Instant>,
    /// Whether the working epoch has effects, and nothing waits for their commit.
    pub is_deferrable: bool,
    /// Whether a function's result waits for the commit of the working epoch.
    pub has_result: bool,
    /// Whether the reply to a call of the working epoch is expected within [`QUICK_CALL`].
    pub expects_reply: bool,
    /// Whether addresses wait for their turn at a remote function that keeps replying.
    pub has_backlog: bool,
    pub runnable: bool,
    /// Whether the worker needs a cut now, regardless of the pause between epochs.
    pub urgent: bool,
    /// Whether any delayed message is pending.
    pub delayed: bool,
    /// Messages passed to channels since the start.
    pub sent: u64,
    /// Messages taken from channels since the start.
    pub handled: u64,
    pub working: Epoch,
}
