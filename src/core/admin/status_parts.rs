//! The parts of a [`Status`](super::Status) that the coordinator, the workers and their connectors fill.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::failure::Failure;
use super::{
    AlarmKeyword, AlarmKind, ClockState, ConnectionStatus, FailedQuestions, FlinkStatus, FullGroup,
    Histogram, IntakeLimit, LateAnswers, ListenerStatus, MethodStatus, MigrationStatus, QueueStatus,
    RefusalStatus, RenameStatus, ScheduleStatus, TimerEntry, UnusedAttribute,
};

/// The node's control plane and store. Counts are since the start.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct NodeStatus {
    pub epoch_working: u64,
    pub epoch_committed: u64,
    pub frames: u64,
    pub syncs: u64,
    pub folds: u64,
    /// Failed writes, syncs and log compactions (folds) since the start.
    pub store_failures: u64,
    /// Why the store cannot write at present. `None` if it can.
    #[serde(rename = "latched")]
    pub write_blocked: Option<String>,
    /// Why the log cannot be compacted into the LMDB base at present. `None` if it can.
    pub not_folded: Option<String>,
    /// The log has reached twice its size limit, so the node accepts no input until a compaction (fold) has
    /// made room.
    pub log_full: bool,
    pub clock: ClockState,
    /// Downtime that the node discovered only after it had started. Runtime time does not include it.
    pub late_downtime_ms: u64,
    /// The time from the end of an epoch to its commit, for epochs that wrote data.
    pub commit_latency: Histogram,
    /// The time from an epoch's first effect to its commit, which includes the wait for the epoch's end.
    pub effect_to_commit_latency: Histogram,
    /// When the epoch that is waiting for its commit ended, in milliseconds of runtime time.
    pub committing_since_ms: Option<u64>,
}

/// A state that has passed three quarters of its size limit.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LargeState {
    pub function_type: String,
    pub id: String,
    pub name: String,
    pub bytes: usize,
    pub bytes_max: usize,
    /// Whether the sizes concern all states of the id together. `name` is then the largest of them.
    pub is_total: bool,
}

impl LargeState {
    pub const ADVICE: &str = "Keep less, for example only the newest entries, or spread the data over \
        more ids. At the limit, each call that adds to it fails";

    pub fn text(&self) -> String {
        let Self { function_type, id, name, bytes, bytes_max, is_total } = self;
        let verb = if *is_total { "and its other states total" } else { "has" };
        format!("the state `{name}` of {function_type} {id:?} {verb} {bytes} of at most {bytes_max} bytes")
    }
}

/// The ids of one function type that are blocked, because a state, a message or a reply exceeds a size limit.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct IdsTooLarge {
    pub function_type: String,
    pub ids: u64,
    /// One of the blocked ids. `reason` describes this id.
    pub id: String,
    pub reason: String,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct WorkerStatus {
    pub worker: usize,
    /// Set if the worker could not read its status from storage. The other fields are then empty.
    #[serde(rename = "text", skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    pub working_epoch: u64,
    pub committed_epoch: u64,
    pub memory_bytes: u64,
    pub memory_bytes_max: u64,
    pub instances: u64,
    pub messages_waiting: u64,
    pub messages_spilled: u64,
    pub messages_unsent: u64,
    pub messages_delayed: u64,
    /// What timers and ticks wait for on this worker, while the node catches up after a downtime.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timers_wait_for: Option<String>,
    /// Whether the catch-up after a downtime is holding back a timer or tick that is due.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub timers_held: bool,
    /// Messages for function types that the module no longer binds, by type.
    pub messages_unbound: Vec<(String, u64)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub too_large: Vec<IdsTooLarge>,
    /// The largest of the nearly full states that were written since the start.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub large_states: Vec<LargeState>,
    /// Records for a broker whose egress has no session: the node is stopped, or the module omits the egress.
    #[serde(skip_serializing_if = "is_zero")]
    pub records_without_session: u64,
    /// The egresses of the records that `records_without_session` counts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub egresses_without_session: Vec<String>,
    /// Each ingress id under which Kafka offsets are stored, with a hash of their topic. `doctor` uses them
    /// to find out whether another module could start on this data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offsets: Vec<(String, u64)>,
    /// Describes records that were lost at ingresses which do not run now, because the node is stopped or the
    /// module omits them. A loss is listed until the operator accepts it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_questions: Vec<FailedQuestions>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub late_answers: Vec<LateAnswers>,
    pub queues: Vec<QueueStatus>,
    pub refusals: Vec<RefusalStatus>,
    pub dead_letters: u64,
    pub dead_letter_piles: Vec<DeadLetterSummary>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_endings: Vec<WaitingEnding>,
    pub addresses_retrying: u64,
    pub calls_out: u64,
    /// Addresses that wait until a call for another address reveals which states their function declares.
    pub addresses_held: u64,
    pub endpoints: Vec<EndpointStatus>,
    pub operations_running: u64,
    pub operations_waiting: u64,
    /// Whether every address that has messages to handle is waiting for free memory.
    pub saturated: bool,
    /// Set while the worker accepts no input.
    pub intake_closed: Option<IntakeClosed>,
    /// Set if the worker has damaged key groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<Stopped>,
    /// The progress of a running migration. Only the worker that coordinates the migration sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub renames: Vec<RenameStatus>,
    #[serde(rename = "sessions")]
    pub connectors: Vec<ConnectorStatus>,
    pub functions: Vec<FunctionStatus>,
    /// Message counts by source and destination.
    pub flows: Vec<FlowStatus>,
    /// The committed delayed messages that are due first.
    pub next_timers: Vec<TimerEntry>,
    /// Counters by name: invocations, events, drops by reason.
    pub counters: Vec<(String, u64)>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The work that is blocked until a worker's damaged key groups are repaired.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Stopped {
    pub groups: Vec<u16>,
    pub messages: u64,
    /// The ingresses and egresses that were not started, because their key group is damaged.
    #[serde(rename = "sessions")]
    pub connectors: Vec<String>,
    /// A lower bound of the number of records that are stored for the egresses that damage has kept from
    /// starting.
    pub results: u64,
}

impl Stopped {
    pub fn includes_listener(&self) -> bool {
        self.connectors.iter().any(|connector| connector == LISTENER_NAME)
    }
}

/// Why a worker's sessions and HTTP ports accept no input.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct IntakeClosed {
    pub why: IntakeLimit,
    /// When the intake closed, in milliseconds of runtime time.
    pub since_ms: u64,
}

/// The summary of a group of dead letters that share one storage quota.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct DeadLetterSummary {
    /// What the group's dead letters belong to: their target's function type, or an ingress or egress.
    pub of: String,
    /// The category of failure that the group's dead letters share; empty in a function's group.
    pub kind: String,
    pub letters: u64,
    /// Dead letters dropped to make room since the data directory was created.
    pub dropped: u64,
    /// What happens to further dead letters. Set only if this group of dead letters is full.
    pub full: Option<FullGroup>,
    /// When the oldest dead letter in the group failed, in milliseconds of runtime time.
    pub first_at_ms: Option<u64>,
    pub newest: Option<NewestDeadLetter>,
}

impl DeadLetterSummary {
    pub fn is_quiet(&self) -> bool {
        super::DeadLetterKind::is_quiet(&self.kind)
    }
}

/// The newest dead letter of a group, which shows why the group grows.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct NewestDeadLetter {
    pub id: String,
    pub topic: Option<String>,
    pub reason: String,
    /// The reason as a value. A board of an earlier version has none.
    pub failure: Option<Failure>,
    pub at_ms: u64,
}

/// Counters of one function type on one worker, with StateFun's names. The metrics' help explains each.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FunctionStatus {
    pub function_type: String,
    pub r#in: u64,
    pub out_local: u64,
    pub out_remote: u64,
    pub out_egress: u64,
    pub invocation_failures: u64,
    pub remote_invocation_failures: u64,
    pub inflight_async_ops: u64,
    pub num_blocked_address: u64,
    pub num_backlog: u64,
    /// How long the oldest waiting message has waited.
    pub lag_seconds: u64,
    /// Ids in memory, which are those called recently.
    pub ids: u64,
    /// Ids whose next message has failed and is being retried.
    pub ids_failing: u64,
    pub remote_invocation_latency: Histogram,
    /// The average time of an embedded function's recent invocations. `None` until enough of them were
    /// measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost_us: Option<u64>,
    /// Whether the function runs in helper processes on the cluster's boards, instead of on the worker.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub in_helpers: bool,
}

/// Counts the messages from one source to one destination since the start. Each is named `in:<ingress>`,
/// `fn:<function type>` or `out:<egress>`. All HTTP ports count as `in:http` or `out:http`.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FlowStatus {
    pub from: String,
    pub to: String,
    pub count: u64,
    /// For an egress, the number of epochs in which these results have ruled out a late commit.
    pub prompt_commits: u64,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct EndpointStatus {
    pub url: String,
    /// The program that serves the endpoint, if the node starts one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    pub in_flight: u64,
    /// The limit of requests in flight. One function may use three quarters of this limit.
    pub places: u64,
    pub waiting: u64,
    /// Consecutive attempts that found the endpoint down; 0 if it is up.
    pub failures: u64,
    /// Since when the endpoint is down, in milliseconds of runtime time.
    pub down_since_ms: Option<u64>,
    /// Since when a function at the endpoint answers every message with an error.
    pub failing_since_ms: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing: Vec<FailingFunction>,
    /// When the oldest unanswered call began, including earlier attempts that timed out.
    pub unanswered_since_ms: Option<u64>,
    /// The function address of the oldest unanswered call.
    pub unanswered: Option<String>,
    /// A call that waits because a proxy in front of the `fogfun replica` servers refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// When one of the endpoint's programs last answered a call that contained messages, in milliseconds of
    /// runtime time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answered_ms: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub methods: Vec<MethodStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unused_attributes: Vec<UnusedAttribute>,
    pub last_error: Option<String>,
    /// The last error as a value, without its call. A board of an earlier version has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<Failure>,
    /// The last failure of each of the endpoint's function types since the node's start.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures_by_type: BTreeMap<String, Failure>,
}

/// A remote function that answers every message with an error.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FailingFunction {
    pub function_type: String,
    /// Since when the function fails, in milliseconds of runtime time.
    pub since_ms: u64,
    pub error: String,
    /// Whether the function succeeds on a call without messages. If so, the messages may be at fault.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_bad_messages: bool,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ConnectorStatus {
    pub name: String,
    /// The MQTT broker's `host:port`.
    pub broker: String,
    /// The peer of an ingress or egress that does not use MQTT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// Why the results of an output to a function or a URL wait, and why it gave up its last one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<Failure>,
    /// The ingress whose session this ingress or egress shares.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shares: Option<String>,
    /// The owner of this egress's former session, which must first send the egress's earlier results.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    pub connection: ConnectionStatus,
    /// Since when the session is not connected, in milliseconds of runtime time.
    pub away_since_ms: Option<u64>,
    /// Since when a connected broker has left a packet unanswered, with no bytes transferred.
    pub silent_since_ms: Option<u64>,
    pub incarnation: u64,
    /// Set if the broker has lost a session in which it queued records for this ingress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_session: Option<LostSession>,
    /// Set if the session's last connections have followed each other within seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reconnections: Option<Reconnections>,
    pub intake_open: bool,
    pub accepted_unfinished: u64,
    pub outbox_entries: u64,
    pub outbox_in_flight: u64,
    /// The session's limit of results in flight, while further results wait only because of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_window: Option<u64>,
    /// Since when results have waited at an egress without any being sent, in milliseconds of runtime time.
    pub unmoved_since_ms: Option<u64>,
    /// Whether results from before the node's start wait at an egress, and none has left since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unmoved_since_start: bool,
    /// When the outbox of a shared MQTT session last made progress, or until when its `rate` limit pauses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_ms: Option<u64>,
    /// Since when an egress's results have piled up although its peer is connected, in milliseconds of
    /// runtime time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outrun_since_ms: Option<u64>,
    /// The egress whose slow peer has made a Kafka ingress leave records in Kafka.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_by: Option<String>,
    /// The percentage of an egress's backlog storage that is filled with results which wait for its peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_percent: Option<u64>,
    /// The time until the backlog's storage is full, if it keeps filling at the same rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_full_in_ms: Option<u64>,
    /// Whether the backlog's storage is bounded by the disk's free space, rather than by `base_bytes`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_backlog_bound_by_disk: bool,
    pub received: u64,
    pub published: u64,
    /// Records received with QoS 0, 1, 2.
    pub received_by_qos: [u64; 3],
    /// The broker has not yet answered a subscription of this ingress on the current connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub subscribing: bool,
    /// Topic filters whose subscription the broker refused.
    pub subscriptions_refused: Vec<String>,
    pub last_error: Option<String>,
    /// Whether `last_error` is the broker's reason for refusing or closing the connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_refused: bool,
    /// Whether the broker refused the client id, as a hub does if another board holds the site's session.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_id_refused: bool,
    /// Whether `last_error` is a failed TLS handshake.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_tls_failed: bool,
    /// Whether the egress connects only when it has something to send. It reports its peer's errors in
    /// `problems`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_on_demand: bool,
    /// Whether the egress passes its results to a function of the application.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub calls_function: bool,
    /// Whether functions may ask the egress.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub answers_questions: bool,
    /// Whether the egress has `giveUpAfter`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_expiry: bool,
    /// For a schedule ingress: why it trusts the wall clock, or a note that it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduleStatus>,
    /// The number of offsets that a Kafka ingress has not read yet. `None` until it has begun to read all
    /// partitions, and while Kafka is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// The records without a value that a Kafka ingress has skipped since the start, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tombstones_ignored: Option<u64>,
    /// The status of the move to Flink. Only the connector to Flink sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flink: Option<FlinkStatus>,
    /// Problems that concern individual topics. They can occur while the peer is connected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ConnectorProblem>,
    /// The status of the built-in MQTT listener. `None` for every other connector.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listener: Option<Box<ListenerStatus>>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ConnectorProblem {
    pub kind: AlarmKeyword,
    pub text: String,
    /// When the problem began, in milliseconds of runtime time.
    pub since_ms: u64,
}

/// The period whose records may be missing because a broker lost a session, in milliseconds of runtime time.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LostSession {
    /// When the node last heard from the broker in the old session. `None` if that was before its start.
    pub from_ms: Option<u64>,
    pub until_ms: u64,
}

impl LostSession {
    /// Whether `status` still reports the loss, which it does for an hour.
    pub fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.until_ms) < 3_600_000
    }
}

/// A series of short connections to a broker. Its times are milliseconds of runtime time.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Reconnections {
    pub count: u64,
    pub first_ms: u64,
    pub last_ms: u64,
    /// Whether the node has opened the last one because of a backlog with QoS 0 records.
    pub is_for_backlog: bool,
}

impl Reconnections {
    /// Whether the last connection is still too young to end the series.
    pub fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_ms) < 10_000
    }

    /// Returns the series with a connection that begins at `now_ms`.
    pub fn continued(series: Option<Self>, now_ms: u64, is_for_backlog: bool) -> Self {
        let earlier = series.filter(|series| series.is_recent(now_ms));
        Self {
            count: earlier.map_or(0, |series| series.count) + 1,
            first_ms: earlier.map_or(now_ms, |series| series.first_ms),
            last_ms: now_ms,
            is_for_backlog,
        }
    }
}

/// The listener's name in `status` and in the log.
pub const LISTENER_NAME: &str = "fogfun/listener";
/// The name of the shared outbox for the outputs of objects. Its session and results are stored under it.
pub const OUTPUTS_OUTBOX: &str = "fogfun/outputs";
/// The name of the shared outbox for the fields of objects. Its session and results are stored under it.
pub const FIELDS_OUTBOX: &str = "fogfun/fields";

impl ConnectorProblem {
    /// Reports that an egress of another kind stored `count` unsent records under this egress's id. `None` if
    /// `count` is 0.
    pub fn from_other_kind(count: u64, since_ms: u64) -> Option<Self> {
        let text = format!("cannot send {count} results that another kind of egress stored under its id");
        (count > 0).then(|| Self { kind: AlarmKind::OtherKind.into(), text, since_ms })
    }
}

impl ConnectorStatus {
    /// Whether the egress passes questions to a function of the application.
    pub fn asks_function(&self) -> bool {
        self.calls_function && self.answers_questions
    }

    pub fn is_connected(&self) -> bool {
        self.connection == ConnectionStatus::Connected
    }
}

/// An ended object whose windows and `on_forget` wait for a continuation that is a dead letter.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct WaitingEnding {
    pub address: String,
    /// The key of the dead letter.
    pub letter: String,
}
