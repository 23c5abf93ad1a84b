//! Admin requests and their replies. A running node answers them on its UNIX socket; if no node runs, the
//! command answers them from the data directory.
//!
//! The wire format is one JSON object per line in each direction. Bytes are base64 (RFC 4648, padded), next
//! to their type name.

pub use alarm_kind::{AlarmKeyword, AlarmKind};
pub use certificates::CertificateStatus;
pub use counter::Counter;
pub use dead_letter_kind::DeadLetterKind;
pub use event_text::{EventFingerprint, EventText};
pub use fault_kind::FaultKind;
pub use flink::FlinkStatus;
pub use histogram::{BUCKET_BOUNDS_US, Histogram};
pub use ids::{
    CallEntry, CallQuery, ChangeEntry, DeadLetterGroup, ExpiryEntry, FieldChange, GapEntry, IdCalls, IdEntry,
    IdState, Period, Point, SentEntry, Series, StateFilter, Step, Steps, TimerEntry, WaitingEntry,
};
pub use listener::{
    ClientEntry, ClientQuery, ClientStatus, DeclaredStatus, ListenerStatus, ListenerTrouble,
    SubscriptionEntry,
};
pub use methods::{MethodStatus, SkippedId, UnusedAttribute};
pub use migration::{
    Action, MIGRATION_ID, Migration, MigrationCounts, MigrationStatus, NameCheck, Rename, RenameStatus,
};
pub use platform::Platform;
pub use questions::{FailedQuestions, LateAnswers};
pub use queues::{QueueKind, QueueStatus, RefusalStatus};
pub use read::LineError;
pub use replicas::ReplicaStatus;
pub use schedules::ScheduleStatus;
use serde::{Deserialize, Serialize};
pub use sites::{LeftOutSite, LostResult, ReportedAlarm, RivalStatus, SiteReport, SitesStatus};
pub use states::{ClockState, ConnectionStatus, FlinkStep, FullGroup, IntakeLimit, ProgramState};
pub use status::Status;
pub use status_parts::{
    ConnectorProblem, ConnectorStatus, DeadLetterSummary, EndpointStatus, FIELDS_OUTBOX, FailingFunction,
    FlowStatus, FunctionStatus, IdsTooLarge, IntakeClosed, LISTENER_NAME, LargeState, LostSession,
    NewestDeadLetter, NodeStatus, OUTPUTS_OUTBOX, Reconnections, Stopped, WaitingEnding, WorkerStatus,
};
pub use suspected_rename::SuspectedRename;
pub use usage::{StoredStates, UnusedStates};
pub use value::{AdminValue, InvalidValue};
pub use workers::IncompleteReasons;

mod alarm_kind;
pub mod backups;
pub mod busy;
pub mod carried;
mod catalogue;
mod certificates;
mod counter;
mod dead_letter_kind;
pub mod ended;
mod event_text;
pub mod failure;
mod fault_kind;
mod flink;
pub mod flow_keys;
mod histogram;
mod ids;
pub mod intake;
mod keyword;
mod lenient;
mod listener;
mod methods;
mod migration;
pub mod objects;
mod platform;
pub mod questions;
mod queues;
mod read;
pub mod reasons;
mod replicas;
mod schedules;
pub mod sentences;
mod sites;
mod states;
pub mod status;
mod status_parts;
pub mod suspected_rename;
mod usage;
mod value;
pub mod windows;
pub mod wording;
mod workers;

/// A request to a node. Lists are paged: they start after the key `after`, if it is given.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
#[serde(tag = "ask", rename_all = "kebab-case")]
pub enum AdminRequest {
    /// Every worker answers with its [`WorkerStatus`].
    Status,
    /// Lists state entries in key order.
    StateList { states: StateFilter, after: Option<String>, entries_max: u32 },
    /// Lists, in key order, the ids that have state or were called recently.
    IdList { ids: StateFilter, after: Option<String>, entries_max: u32 },
    /// Returns past function calls from the call journal. If the request has an id, it also returns that id's
    /// waiting messages.
    Why {
        function_type: Option<String>,
        id: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        query: Option<CallQuery>,
    },
    /// Writes the newest entries of the call journal to its files.
    JournalFlush,
    /// Deletes this board's journal of past function calls.
    JournalErase,
    /// Lists delayed messages by due time, optionally for one function type and id.
    Timers { function_type: Option<String>, id: Option<String>, after: Option<String>, entries_max: u32 },
    /// Returns all entries of one state.
    StateGet { function_type: String, id: String, name: String },
    /// Sets one persisted value within an epoch, like any other change. If `expected` is given, the current
    /// value must equal it. The reply holds the previous entry, if any.
    StateSet {
        function_type: String,
        id: String,
        name: String,
        value: AdminValue,
        expected: Option<AdminValue>,
    },
    /// Deletes all entries of one state.
    StateDelete { function_type: String, id: String, name: String },
    /// Starts to rename, delete or count states for all ids, or continues if that migration has already
    /// started.
    Migrate { migration: Migration },
    /// Returns the migration that is running, or else the last one since the start.
    MigrationProgress,
    /// Counts one page of the ids that have state, by function type. For functions served by a program that
    /// the node starts, it also counts by state name. With `only`, it counts just that type, also by name.
    StoredStates {
        after: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only: Option<String>,
    },
    /// Sends an operator's requests, such as setting a field, to objects of a class. Waits some seconds for
    /// their answers.
    Objects { function_type: String, asks: Vec<objects::ObjectAsk> },
    /// Returns the settings with which the entities of fields were last announced.
    EntitySettingsGet,
    /// Replaces what [`Self::EntitySettingsGet`] returns.
    EntitySettingsSet { json: String },
    /// Returns the stored [`UnrelatedNames`](suspected_rename::UnrelatedNames).
    UnrelatedNamesGet,
    /// Replaces what [`Self::UnrelatedNamesGet`] returns.
    UnrelatedNamesSet { json: String },
    /// Lists one page of the listener's stored retained values.
    RetainedList { after: Option<String> },
    /// Lists the listener's clients with their subscriptions, in the order of their ids.
    ClientList { clients: ClientQuery },
    /// Deletes all states of an id and the timers that it has set, without calling its function.
    ObjectDelete { function_type: String, id: String },
    /// Cancels the timer with this key, which this function type and id have set. The timer's token may stand
    /// for `key`.
    TimerCancel { function_type: String, id: String, key: String },
    /// Withdraws the corrections that wait for an object. Counts them.
    CorrectionCancel { function_type: String, id: String },
    /// Returns the count 1 if the function type is bound, and 0 otherwise.
    Binds { function_type: String },
    /// Injects a record into each ingress that subscribes to its topic, and counts those ingresses. With a
    /// `receiver`, an address `namespace/name/id`, the record is sent only if it reaches that id.
    RecordSend { topic: String, payload: String, receiver: Option<String> },
    /// Lists dead letters in key order.
    DeadLetterList { letters: DeadLetterFilter, after: Option<String>, entries_max: u32 },
    /// Summarises the newest dead letters by cause.
    DeadLetterGroups,
    /// Lists the newest dead letters of one such summary, up to `entries_max` from each worker, in key order.
    DeadLetterNewest { group: String, entries_max: u32 },
    /// Counts dead letters.
    DeadLetterCount { letters: DeadLetterFilter },
    /// Resends as many dead letters as there is room for, per address in the order in which they failed.
    DeadLetterRetry { letters: DeadLetterFilter },
    /// Deletes dead letters.
    DeadLetterDrop { letters: DeadLetterFilter },
    /// Turns the result that has been failing longest at an egress into a dead letter.
    DeadLetterAdd { egress: String },
    /// Counts the messages that wait for a function type, or for one of its ids.
    MessageCount { function_type: String, id: Option<String> },
    /// Deletes waiting messages, as many as fit into one epoch. For each address, the oldest go first.
    MessageDrop { function_type: String, id: Option<String> },
    /// Counts the records that the listener has queued for the site or client id `name`.
    ClientQueueCount { name: String },
    /// Deletes the listener's sessions for the site or client id `name`, and counts their queued records.
    ClientQueueDrop { name: String },
    /// For each id of this function type, turns the first waiting message into a dead letter if the remote
    /// function has answered it with an error.
    MessageSetAside { function_type: String },
    /// Puts a message without a caller into an id's mailbox, to test its function.
    MessageSend { function_type: String, id: String, value: AdminValue },
    /// Fires the schedules of this name now.
    Trigger { ingress: String, name: String },
    /// The operator acknowledges a loss of data, which ends the degraded state. The store handles this
    /// request, not a worker.
    AcceptDegraded,
    /// The node replies with a snapshot instead of a line of JSON.
    Snapshot,
    /// `cluster recover`: a majority of the boards is lost, and the cluster continues from this board.
    #[serde(rename = "begin-anew")]
    Recover,
    /// Admits waiting boards, even if the cluster then has more boards than it was started with.
    AddBoards,
    /// Removes the named boards from the cluster.
    RemoveBoards { names: Vec<String> },
    /// Starts to make the named standby the active board.
    HandOver { name: String },
}

impl AdminRequest {
    /// Whether the request changes the cluster's members or its leader. The thread that runs Raft answers
    /// such requests.
    pub fn is_of_boards(&self) -> bool {
        matches!(self, Self::Recover | Self::AddBoards | Self::RemoveBoards { .. } | Self::HandOver { .. })
    }

    /// Whether the request reads, flushes or erases the call journal, so that the workers cannot answer it
    /// alone.
    pub fn is_of_journal(&self) -> bool {
        matches!(self, Self::Why { .. } | Self::JournalFlush | Self::JournalErase)
    }

    /// Whether the node may answer this request with uncommitted data while commits fail. Requests about a
    /// migration are excluded, because its end is reported only when it is committed.
    pub fn may_show_uncommitted(&self) -> bool {
        let is_of_migration =
            matches!(self, Self::Migrate { .. } | Self::MigrationProgress | Self::StoredStates { .. });
        self.is_of_journal() || self.only_reads() && !is_of_migration
    }

    pub fn only_reads(&self) -> bool {
        match self {
            Self::Status | Self::StateList { .. } | Self::StateGet { .. } => true,
            Self::IdList { .. } | Self::Why { .. } | Self::Timers { .. } => true,
            Self::DeadLetterList { .. } | Self::DeadLetterGroups | Self::DeadLetterCount { .. } => true,
            Self::DeadLetterNewest { .. } => true,
            Self::StateSet { .. } | Self::StateDelete { .. } => false,
            Self::Migrate { migration } => migration.action == Action::Count,
            Self::MigrationProgress | Self::StoredStates { .. } => true,
            Self::MessageCount { .. } | Self::ClientQueueCount { .. } => true,
            Self::ClientList { .. } => true,
            Self::ClientQueueDrop { .. } => false,
            Self::Binds { .. } | Self::EntitySettingsGet | Self::RetainedList { .. } => true,
            Self::UnrelatedNamesGet => true,
            Self::EntitySettingsSet { .. } | Self::UnrelatedNamesSet { .. } => false,
            Self::Objects { .. }
            | Self::ObjectDelete { .. }
            | Self::TimerCancel { .. }
            | Self::CorrectionCancel { .. } => false,
            Self::MessageSetAside { .. } | Self::RecordSend { .. } => false,
            Self::MessageSend { .. } | Self::JournalFlush | Self::JournalErase => false,
            Self::Snapshot | Self::MessageDrop { .. } | Self::Trigger { .. } => false,
            Self::AcceptDegraded | Self::Recover | Self::AddBoards | Self::RemoveBoards { .. } => false,
            Self::HandOver { .. } => false,
            Self::DeadLetterRetry { .. } | Self::DeadLetterDrop { .. } | Self::DeadLetterAdd { .. } => false,
        }
    }
}

/// Selects the dead letters that match every field that is set.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterFilter {
    /// The key of one dead letter, or an address `namespace/name/id`.
    pub key: Option<String>,
    /// The target's function type; `fogfun/session` for records of ingresses and egresses.
    pub function_type: Option<String>,
    /// The target's id; for a record, the name of its ingress or egress.
    pub id: Option<String>,
    /// A kind of reason, or a text that the reason contains.
    pub reason: Option<String>,
    /// The key of a [`DeadLetterGroup`].
    pub group: Option<String>,
    /// A random number that joins repeated requests to count, retry or drop into one command. Each gets an
    /// [`AdminReply::LetterBatch`]. The command selects only letters older than its first request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<u64>,
}

/// The pause between two requests of a command for dead letters. A worker without room takes one letter for
/// each request and commits it, so this bounds those commits.
pub const LETTER_BATCH_PAUSE: std::time::Duration = std::time::Duration::from_millis(20);

impl DeadLetterFilter {
    pub fn from_key(key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..Self::default() }
    }
}

/// What the node as a whole returns for an [`AdminRequest`].
#[derive(Debug)]
pub enum AdminAnswer {
    Status(Box<Status>),
    Reply(AdminReply),
    /// A reply that was sent before its commit, because commits fail. The string is the reason.
    Uncommitted(AdminReply, String),
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
#[serde(tag = "answer", rename_all = "kebab-case")]
pub enum AdminReply {
    /// One worker's part of the [`Status`].
    #[serde(skip_deserializing)]
    Status(Box<WorkerStatus>),
    /// Entries in key order. If there may be more, pass `next` as `after`. A search may return no entries and
    /// still have a `next`.
    State {
        #[serde(deserialize_with = "lenient::list")]
        entries: Vec<StateEntry>,
        next: Option<String>,
    },
    /// Ids in key order, paged like [`Self::State`].
    Ids {
        #[serde(deserialize_with = "lenient::list")]
        ids: Vec<IdEntry>,
        next: Option<String>,
    },
    Why(#[serde(deserialize_with = "lenient::field")] Box<IdCalls>),
    /// Timers by due time. `now_ms` is the current runtime time.
    Timers {
        now_ms: u64,
        #[serde(deserialize_with = "lenient::list")]
        timers: Vec<TimerEntry>,
        next: Option<String>,
        /// Whether the requested id has an own timer that has fired and is not handled yet. That timer is not
        /// listed, and its call may set it again.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_firing: bool,
    },
    DeadLetters {
        #[serde(deserialize_with = "lenient::list")]
        letters: Vec<DeadLetterEntry>,
        next: Option<String>,
    },
    DeadLetterGroups {
        #[serde(deserialize_with = "lenient::list")]
        groups: Vec<DeadLetterGroup>,
    },
    /// One request's part of a [command](DeadLetterFilter::command).
    LetterBatch {
        count: u64,
        /// Whether the request must be repeated.
        has_more: bool,
        /// Why a dead letter cannot be retried.
        refusal: Option<String>,
    },
    /// One answer for each object that was asked, in any order.
    Objects {
        #[serde(deserialize_with = "lenient::list")]
        answers: Vec<objects::ObjectAnswer>,
    },
    /// The settings of entities, or the unrelated names. The text is empty if none are stored.
    StoredJson {
        json: String,
    },
    /// Retained records as the listener stores them, in base64. They are paged like [`Self::State`].
    Retained {
        records: Vec<String>,
        next: Option<String>,
    },
    /// Clients of the listener. If the list is full, there may be more after its last id.
    Clients {
        #[serde(deserialize_with = "lenient::list")]
        clients: Vec<ClientEntry>,
    },
    /// The status of a migration. Its end is reported only when it is committed.
    Migration {
        #[serde(default, deserialize_with = "lenient::field")]
        status: Option<Box<MigrationStatus>>,
    },
    /// One page of counts of stored states. It is paged like [`Self::State`].
    StoredStates {
        #[serde(deserialize_with = "lenient::list")]
        states: Vec<StoredStates>,
        next: Option<String>,
    },
    /// The request is committed. `count` is the number of items it affected.
    Done {
        count: u64,
    },
    /// The key groups in `groups` are damaged. `rest` is the reply for the undamaged groups, if the request
    /// covers any.
    Damaged {
        #[serde(deserialize_with = "lenient::list")]
        groups: Vec<u16>,
        rest: Option<Box<AdminReply>>,
    },
    /// The request was invalid, or a read failed.
    Error {
        text: String,
    },
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct StateEntry {
    /// The cursor of this entry in the list. Pass it as `after` to get the following entries.
    pub key: String,
    pub function_type: String,
    pub id: String,
    pub name: String,
    /// Base64 of a table's encoded key or a buffer's element number; empty for a persisted value.
    pub subkey: String,
    pub value: AdminValue,
    /// Milliseconds of runtime time until it expires; absent if never.
    pub expires_in_ms: Option<u64>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterEntry {
    /// Identifies the dead letter for `dlq show`, `retry` and `drop`.
    pub key: String,
    /// The function it was for, or `fogfun/session` for a record of an ingress or egress.
    pub function_type: String,
    pub id: String,
    pub caller: Option<String>,
    /// The topic that the record came from or was meant for, if known.
    pub topic: Option<String>,
    pub reason: String,
    /// The category of `reason`, in one word.
    pub kind: String,
    pub attempts: u32,
    /// Runtime time of the last failed attempt, in milliseconds.
    pub at_ms: u64,
    pub value: AdminValue,
}

impl DeadLetterEntry {
    /// Is greater for a newer letter. Within one millisecond, the keys of an address are in that order.
    pub fn recency(&self) -> (u64, &str) {
        (self.at_ms, &self.key)
    }
}
