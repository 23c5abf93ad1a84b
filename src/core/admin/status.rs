//! The status of a node: one value that the page, the metrics, the health assessment and the commands share.
//!
//! It becomes JSON only at the admin socket, and `tests/system/operation/status_shape.rs` pins that shape. A
//! command may talk to a node of another version, so decoding ignores unknown fields and gives missing ones
//! their default.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::alarm_kind::AlarmKind;
use super::backups::BackupStatus;
use super::reasons::{Exclusion, LinkFailure};
use super::{
    ClockState, ConnectorStatus, DeadLetterSummary, FaultKind, FlinkStatus, FunctionStatus, ListenerStatus,
    MigrationStatus, NodeStatus, Platform, ProgramState, QueueStatus, RefusalStatus, ScheduleStatus,
    SuspectedRename, UnusedStates, WorkerStatus, lenient,
};

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Status {
    pub node: HostStatus,
    /// Empty on a standby.
    pub workers: Vec<WorkerStatus>,
}

impl Status {
    pub fn decode(line: &str) -> Result<Self, StatusParseError> {
        let json = serde_json::from_slice(line.as_bytes())?;
        Ok(lenient::read(&json)?)
    }

    /// Omits the fields that do not apply to the board's current role.
    pub fn encode(&self) -> String {
        let mut json = serde_json::to_value(self).unwrap_or_default();
        for worker in json["workers"].as_array_mut().into_iter().flatten() {
            worker["answer"] = if worker["text"].is_null() { "status" } else { "error" }.into();
        }
        if self.node.control.is_none() {
            retain(&mut json["node"], &|name| !ACTIVE_ONLY.contains(&name));
        }
        if let Some(cluster) = &self.node.cluster {
            retain(&mut json["node"]["cluster"], &|name| cluster.has_field(name));
        }
        json.to_string()
    }

    /// Sums a value over all workers.
    pub fn sum(&self, value: fn(&WorkerStatus) -> u64) -> u64 {
        self.workers.iter().map(value).sum()
    }

    pub fn connectors(&self) -> impl Iterator<Item = &ConnectorStatus> {
        self.workers.iter().flat_map(|worker| &worker.connectors)
    }

    /// Copies the connection state of each shared MQTT session from its owner to the ingresses and egresses
    /// that share it. Only the owner's worker knows that state.
    pub fn share_connections(&mut self) {
        let names: BTreeSet<_> = self.connectors().filter_map(|it| it.shares.as_ref()).collect();
        let mut owners: Vec<_> = self.connectors().filter(|it| names.contains(&it.name)).cloned().collect();
        for owner in &mut owners {
            // While one egress pauses on purpose, the later results of the others wait behind it.
            let members = self.connectors().filter(|it| it.shares.as_ref() == Some(&owner.name));
            let now_ms = self.node.runtime_ms;
            let pauses = members.filter_map(|member| match member.waits_for {
                Some(_) => Some(now_ms),
                None => member.unmoved_since_ms.filter(|ms| *ms > now_ms),
            });
            owner.moved_ms = owner.moved_ms.max(pauses.max());
        }

        for member in self.workers.iter_mut().flat_map(|worker| &mut worker.connectors) {
            let Some(owner) = owners.iter().find(|owner| member.shares.as_ref() == Some(&owner.name)) else {
                continue;
            };
            member.connection = owner.connection.clone();
            member.away_since_ms = owner.away_since_ms;
            member.silent_since_ms = owner.silent_since_ms;
            member.last_error.clone_from(&owner.last_error);
            member.full_window = owner.full_window;
            member.is_refused = owner.is_refused;
            member.is_id_refused = owner.is_id_refused;
            member.has_tls_failed = owner.has_tls_failed;
            member.unmoved_since_ms = member.unmoved_since_ms.map(|ms| ms.max(owner.moved_ms.unwrap_or(0)));
        }
    }

    /// Whether the status is of a running board that is not the active one.
    pub fn is_standby(&self) -> bool {
        self.node.cluster.is_some() && self.workers.is_empty()
    }

    /// Describes records that an ingress has missed. It is reported until the operator accepts the loss.
    pub fn gap(&self) -> Option<&String> {
        let running = self.first_problem(AlarmKind::KafkaGap);
        running.or_else(|| self.workers.iter().find_map(|worker| worker.gaps.first()))
    }

    /// Returns the first report of a Kafka partition that has lost records which the node had already read.
    pub fn shrinkage(&self) -> Option<&String> {
        self.first_problem(AlarmKind::KafkaShrunk)
    }

    fn first_problem(&self, kind: AlarmKind) -> Option<&String> {
        let mut problems = self.connectors().flat_map(|connector| &connector.problems);
        problems.find(|problem| problem.kind == kind).map(|problem| &problem.text)
    }

    pub fn listener(&self) -> Option<&ListenerStatus> {
        self.connectors().find_map(|connector| connector.listener.as_deref())
    }

    /// The status of the move to Flink. `None` unless the node runs a module that configures a Flink cluster.
    pub fn flink(&self) -> Option<&FlinkStatus> {
        self.connectors().find_map(|connector| connector.flink.as_ref())
    }

    /// Whether Flink has the application's state and timers, so that the node cannot show them.
    pub fn is_on_flink(&self) -> bool {
        self.flink().is_some_and(FlinkStatus::has_left)
    }

    /// The schedules of a running node, the next to fire first.
    pub fn schedules(&self) -> impl Iterator<Item = &ScheduleStatus> {
        let mut all: Vec<_> = self.connectors().flat_map(|connector| &connector.schedules).collect();
        all.sort_by_key(|schedule| (schedule.sending.is_none(), schedule.next_ms.unwrap_or(u64::MAX)));
        all.into_iter()
    }

    /// The migration that has begun and not ended.
    pub fn migration(&self) -> Option<&MigrationStatus> {
        self.workers.iter().find_map(|worker| worker.migration.as_ref())
    }

    pub fn functions(&self) -> impl Iterator<Item = &FunctionStatus> {
        self.workers.iter().flat_map(|worker| &worker.functions)
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = &DeadLetterSummary> {
        self.workers.iter().flat_map(|worker| &worker.dead_letter_piles)
    }

    /// Merges the workers' queues by kind and name. Lengths are added, and age and lag are those of the worst
    /// worker.
    pub fn queues(&self) -> Vec<QueueStatus> {
        let mut merged = BTreeMap::<_, QueueStatus>::new();
        for queue in self.workers.iter().flat_map(|worker| &worker.queues) {
            let empty = || QueueStatus { length: 0, ..queue.clone() };
            let sum = merged.entry((queue.kind, &queue.name)).or_insert_with(empty);
            sum.length += queue.length;
            sum.age_ms = sum.age_ms.max(queue.age_ms);
            sum.is_behind |= queue.is_behind;
        }
        merged.into_values().collect()
    }

    pub fn refusals(&self) -> impl Iterator<Item = &RefusalStatus> {
        let of_workers = self.workers.iter().flat_map(|worker| &worker.refusals);
        of_workers.chain(&self.node.http.served.refusals)
    }

    /// Records that the ingresses and the MQTT listener have accepted since the start.
    pub fn records_in(&self) -> u64 {
        let served = &self.node.http.served;
        let without_ingress = self.listener().map_or(0, |listener| listener.without_ingress);
        self.received() + served.accepted + served.replied + without_ingress
    }

    /// Records sent since the start: through egresses, as HTTP replies, and between the listener's clients.
    pub fn records_out(&self) -> u64 {
        let served = &self.node.http.served;
        // An MQTT session counts a record as published before the broker has confirmed it, so its records in
        // flight are subtracted. Other connectors count only confirmed records.
        let at_brokers = self.connectors().filter(|connector| connector.peer.is_none());
        let unconfirmed: u64 = at_brokers.map(|session| session.outbox_in_flight).sum();
        let relayed = self.listener().map_or(0, |listener| listener.relayed);
        self.published().saturating_sub(unconfirmed) + served.replied + served.fetched + relayed
    }

    /// Records received since the start, without those over HTTP.
    pub fn received(&self) -> u64 {
        self.connectors().map(|connector| connector.received).sum()
    }

    /// Records published since the start, without those over HTTP.
    pub fn published(&self) -> u64 {
        self.connectors().map(|connector| connector.published).sum()
    }
}

fn retain(object: &mut Value, keep: &dyn Fn(&str) -> bool) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| keep(name));
    }
}

/// The fields of [`HostStatus`] that are omitted from the JSON of a standby.
const ACTIVE_ONLY: &[&str] = &[
    "control",
    "runtime_ms",
    "uptime_ms",
    "outgoing_bytes",
    "connections_closed_for_not_reading",
    "former_sessions",
    "is_surveying_states",
    "http",
    "events",
];

/// Everything in the status that does not belong to a worker.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct HostStatus {
    pub version: String,
    pub pid: u64,
    pub platform: Platform,
    pub board_workers: u64,
    pub identity: String,
    pub damaged_entries: u64,
    pub failpoints: bool,
    /// False on a standby, and while the node starts or stops.
    pub serving: bool,
    /// Describes the data that storage has lost. It is reported until the operator accepts the loss.
    pub degraded: Option<String>,
    pub store: Option<StoreSummary>,
    pub snapshots: Option<SnapshotsStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterStatus>,
    /// `None` with `--compute leader`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compute: Option<ComputeStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<super::CertificateStatus>,
    /// `None` on a standby, where all following fields are empty too.
    pub control: Option<NodeStatus>,
    pub runtime_ms: u64,
    pub uptime_ms: u64,
    pub outgoing_bytes: u64,
    pub connections_closed_for_not_reading: u64,
    pub former_sessions: Vec<FormerSessionStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unused_states: Vec<UnusedStates>,
    /// The edits of the code for which classes wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspected_renames: Vec<SuspectedRename>,
    /// The error for which `fogfun dev` has not loaded the last edit, so that the previous code still runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reload_error: Option<String>,
    /// Each function type that was gone before it ever ran, with the type that should get its messages.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub withdrawn_types: BTreeMap<String, String>,
    /// Whether the node is still searching for stored states that no function uses.
    pub is_surveying_states: bool,
    pub http: HttpStatus,
    /// The address of the live page, if the node serves it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<SocketAddr>,
    /// The Unix time back to which a running search has read the journal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search_reached_ms: Option<u64>,
    /// Set while MQTT clients cannot connect to the built-in listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shut_out: Option<ShutOut>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<ProgramStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<super::ReplicaStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub journal: Option<JournalStatus>,
    /// Counts of alarms by kind.
    pub events: BTreeMap<String, u64>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct JournalStatus {
    pub stored_bytes: u64,
    /// The bytes of the call journal's entries that are not written to disk yet.
    pub waiting_bytes: u64,
    /// Why new entries of the call journal are not written to disk. `None` if they are.
    pub not_stored: Option<String>,
}

impl HostStatus {
    /// Why this board cannot write, whichever component noticed it.
    pub fn write_blocked(&self) -> Option<&str> {
        let control = self.control.as_ref().and_then(|control| control.write_blocked.as_deref());
        control
            .or_else(|| self.store.as_ref()?.write_blocked.as_deref())
            .or_else(|| self.cluster.as_ref()?.write_blocked.as_deref())
    }

    /// The bytes that the store writes in a day at its recent rate; `None` in its first minute.
    pub fn bytes_a_day(&self) -> Option<u64> {
        let writes = self.store.as_ref()?.recent;
        let seconds = writes.counted_ms / 1_000;
        (seconds >= 60).then(|| (writes.bytes_written / seconds).saturating_mul(24 * 3_600))
    }

    /// Describes damage to this board's data that a copy from the other boards can repair. It is reported
    /// even if this board is stopped.
    pub fn needs_copy(&self) -> Option<&str> {
        self.store.as_ref()?.needs_copy.as_deref()
    }

    pub fn is_clock_proven(&self) -> bool {
        self.control.as_ref().is_some_and(|control| control.clock == ClockState::Proven)
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct StoreSummary {
    pub bytes_written: u64,
    /// The time in which `bytes_written` and `syncs` were counted. It includes the time as a standby.
    pub counted_ms: u64,
    pub syncs: u64,
    /// The writes of the last one to two hours, or of a longer time if the store was idle.
    pub recent: WriteCount,
    pub segments: usize,
    pub spares: usize,
    pub log_bytes: u64,
    pub epoch: u64,
    pub folded: u64,
    #[serde(rename = "latched")]
    pub write_blocked: Option<String>,
    pub degraded: Option<String>,
    /// On a member of a cluster: describes damage to its data that a copy from the other boards repairs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needs_copy: Option<String>,
}

/// What the store has written in the last `counted_ms`.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(default)]
pub struct WriteCount {
    pub bytes_written: u64,
    pub syncs: u64,
    pub counted_ms: u64,
}

/// Describes a period in which MQTT clients cannot connect to the listener, as observed at its sockets.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ShutOut {
    /// The time between the first and the last sign that clients cannot connect. No CONNECT was answered
    /// during that time.
    pub for_ms: u64,
    /// The listener has not started to accept connections.
    pub is_closed: bool,
    /// Why the node refuses connections, if it does.
    pub refusal: Option<String>,
}

/// Scheduled snapshots.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct SnapshotsStatus {
    pub every_ms: u64,
    /// Time since the last successful snapshot.
    pub age_ms: u64,
    pub error: Option<String>,
}

/// A session that was removed from module.yaml, and that the node has not yet been able to delete at its
/// broker.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FormerSessionStatus {
    pub name: String,
    pub broker: String,
    pub last_error: String,
}

/// A process that the node starts to serve functions.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ProgramStatus {
    /// The command, followed by a number such as `#2` if the program has several processes.
    pub program: String,
    pub state: ProgramState,
    /// The share of one core that the process has used in the last seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_percent: Option<u64>,
    /// Time in this state.
    pub for_ms: Option<u64>,
    pub starts: u64,
    /// Whether the program has not served yet since the node's start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_never_served: bool,
    /// Whether this version of the program has never served on this data directory.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unproven: bool,
    /// How often the node has replaced the program as hung since it last answered a call.
    pub hangs_in_a_row: u32,
    /// Why the program last exited.
    pub ended: Option<String>,
    /// The delay between the program's last exit and its restart.
    pub pause_ms: Option<u64>,
    /// Why the program last exited, if it keeps exiting soon after it has begun to serve.
    pub keeps_ending: Option<String>,
    /// How often, since the program last answered a message, a process of it has exited after being sent
    /// messages.
    pub ends_without_answer: u32,
    /// Set during the first restart after an exit or a hang that a message may have caused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restarts_after_message: bool,
    /// FogFun's advice on the program's exit. The texts `ended` and `keeps_ending` end with it. It may be
    /// empty.
    pub remedy: String,
    pub output: Vec<String>,
}

impl ProgramStatus {
    /// Whether the program has hung three times in a row, although its process was replaced each time. A
    /// single bad message does not cause this, because the program then answers probes between its hangs.
    pub fn keeps_hanging(&self) -> bool {
        self.hangs_in_a_row >= 3
    }

    /// Whether the program crashes on every message. One bad message crashes it about six times before it
    /// becomes a dead letter, so the threshold is twice that number.
    pub fn ends_at_every_message(&self) -> bool {
        self.ends_without_answer >= 12 && self.keeps_ending.is_some()
    }
}

/// Counters of the HTTP client that calls remote functions.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct HttpStatus {
    pub calls: u64,
    /// Requests resent because the server had closed an idle connection.
    pub calls_repeated_on_a_fresh_connection: u64,
    /// Requests started while `pool_size` others were in flight to the same origin.
    pub calls_beyond_the_pool: u64,
    pub redirects: u64,
    pub connections_opened: u64,
    pub connections_reused: u64,
    pub connections_open: u64,
    pub bytes_sent: u64,
    pub bytes_received: u64,
    pub served: HttpServerStatus,
}

/// Counters of the HTTP ingresses and egresses.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct HttpServerStatus {
    pub connections_open: u64,
    pub connections_opened: u64,
    pub connections_refused: u64,
    pub connections_closed_for_not_reading: u64,
    pub requests: u64,
    pub requests_under_way: usize,
    pub body_bytes_under_way: usize,
    pub accepted: u64,
    pub repeated: u64,
    pub replied: u64,
    pub fetched: u64,
    /// Requests rejected because of a client error.
    pub refused: u64,
    /// Requests answered with 503.
    pub unavailable: u64,
    /// Where and why the last request or connection was refused; empty if none was.
    pub last_refusal: String,
    pub last_refusal_age_ms: u64,
    /// One entry for each port that has received a request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusals: Vec<RefusalStatus>,
    /// Records whose HTTP client had disconnected before the commit, and so got no response.
    pub answers_unheard: u64,
    /// Replies from functions for which no HTTP client was waiting.
    pub replies_unclaimed: u64,
    pub fetchable: usize,
    pub fetchable_bytes: usize,
    pub fetchable_dropped: u64,
    pub bytes_sent: u64,
    pub bytes_received: u64,
}

/// The HTTP connections that a standby passes on to the active board.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct HttpRelayStatus {
    pub connections_open: u64,
    pub connections_max: u64,
    /// The connections that were passed on since the start.
    pub passed: u64,
    /// The connections that the standby could not pass on: it answered them with 503, or closed them because
    /// their data waited too long.
    pub not_passed: u64,
    /// Where and why relaying a connection to the active board last failed; empty if it never did.
    pub last_refusal: String,
    pub last_refusal_age_ms: u64,
    /// Each port that the standby keeps closed, with the reason.
    pub closed: Vec<String>,
}

/// The cluster as this board sees it. Boards are given by name.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ClusterStatus {
    /// The name under which the other boards know this member. All other fields call it "this board".
    pub own_name: String,
    /// The active board.
    pub serves: Option<String>,
    /// What this board waits for, if no board is active or this board has not joined yet.
    pub waits: Option<String>,
    /// This board has only just started, and may not have heard from the others yet.
    pub starting: bool,
    /// This board was asked to stop. It may still wait until the others can continue without it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// This board is fetching a full copy of the state, because the active board's log no longer contains the
    /// entries that this board needs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub copying: bool,
    /// The voters, in the same order on every board.
    pub boards: Vec<BoardStatus>,
    /// The number of voters that form a majority. Zero unless this board is a member.
    pub majority: usize,
    /// The intended number of boards.
    pub wanted: usize,
    /// Identifies the cluster.
    pub number: Option<u64>,
    pub term: u64,
    pub committed: u64,
    #[serde(rename = "latched")]
    pub write_blocked: Option<String>,
    pub away: Vec<String>,
    pub joining: Vec<String>,
    /// Boards whose state belongs to another cluster.
    pub refused: Vec<String>,
    /// Running boards that count as unreachable, because they are older than the last release.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub too_old: Vec<String>,
    /// Boards that run a different module.
    pub other_module: Vec<String>,
    /// Members whose size limits are lower than this board's, because they have less memory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lower_limits: Vec<String>,
    /// The other member whose free space bounds the waiting results, if this board has more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub smaller_disk: Option<String>,
    /// Members whose release does not understand all kinds of data that this board can store.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fewer_features: Vec<String>,
    /// Connected boards whose vote in elections is restricted, because their log has lost entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub damaged_logs: Vec<String>,
    /// Boards whose copies of the data differ, when no majority agrees on which copy is right.
    pub disputed: Vec<String>,
    pub compared: Option<Comparison>,
    /// One entry per board whose version reports its snapshots. Empty if none has `--snapshots`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<BackupStatus>,
    /// This board waits to join an existing cluster.
    pub joins: bool,
    /// Whether this board waits as a spare, because the cluster already has all its boards.
    pub spare: bool,
    /// Set while a member is unreachable, and a new board waits to replace it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
    /// Why this board is excluded from the cluster.
    pub outside: Option<Exclusion>,
    /// This board is excluded because it has state from outside the cluster.
    pub brings: bool,
    /// Describes the disagreement, if the boards were started with different values of `--boards`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_number: Option<String>,
    /// Boards that are shut out, because they run with a copy of a member's data directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub twins: Vec<TwinStatus>,
    /// How often in a row the active board has changed, only seconds apart. Set only if there were too many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub takeovers: Option<u64>,
    /// Directories that hold the changes that this board made on its own after a `cluster recover`, and that
    /// were set aside because the rest of the cluster was still active.
    pub set_aside: Vec<String>,
    /// On a standby: the number of MQTT client connections that it is relaying to the active board's
    /// listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passed: Option<u64>,
    /// The number of MQTT client connections that this standby could not relay to the active board.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_passed: Option<u64>,
    /// The HTTP connections that this standby relays to the active board. Set only if its module has HTTP
    /// ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_relay: Option<HttpRelayStatus>,
    /// Why this standby or spare does not reach the active board's listener, or one of its HTTP ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay_failure: Option<String>,
    pub links: LinksStatus,
}

impl ClusterStatus {
    /// Whether the other members have removed or replaced this board, although its own data still lists it as
    /// a member.
    pub fn is_removed(&self) -> bool {
        self.outside.is_some() && self.majority > 0
    }

    /// Whether any board reports a problem that would keep it from serving.
    pub fn has_obstacles(&self) -> bool {
        self.boards.iter().any(|board| !board.obstacles.is_empty())
    }

    fn has_field(&self, name: &str) -> bool {
        let is_member = self.majority > 0;
        let is_founding = !is_member && self.outside.is_none();
        match name {
            "links" | "set_aside" | "twins" | "other_number" | "starting" => true,
            "stopping" | "replacement" | "backups" | "too_old" => true,
            "spare" | "joins" => is_founding,
            "relay_failure" | "http_relay" => true,
            "waits" | "away" => is_founding || is_member,
            "outside" => !is_founding,
            "brings" => self.brings,
            "number" => self.number.is_some(),
            "passed" | "not_passed" => self.passed.is_some(),
            _ => is_member,
        }
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct BoardStatus {
    pub name: String,
    /// How long the reporting board has had no link to this member.
    pub away_ms: Option<u64>,
    /// The boards that still reach this member, if the reporting board does not.
    pub heard_by: Option<Vec<String>>,
    pub synced: Option<u64>,
    /// On a standby: the number of committed log entries that this standby is missing, as the active board
    /// sees it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacks: Option<u64>,
    /// Set if this member is missing committed entries, and has stored none for a long time although it is
    /// connected.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stuck: bool,
    pub folded: Option<u64>,
    pub version: Option<String>,
    pub faults: Vec<FaultStatus>,
    /// How many committed log entries this member discarded because the other boards had lost them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub given_up: Option<u64>,
    /// What would keep this board from serving.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<FaultStatus>,
    /// Names the code (the binary, or a function program) that differs between this member and the reporting
    /// board.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_code: Vec<String>,
    /// Set if this member's file of the MQTT listener's users differs from the reporting board's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_other_users: bool,
    /// Why this member cannot reach the active board's listener, or one of its HTTP ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay_failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compute: Option<ComputeStatus>,
    /// The URL of this member's live page, if a browser beside the reporting board can open it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<String>,
    /// Whether this member has been active, so that its journal has calls.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_calls: bool,
}

/// What a board's helper processes did in the last second.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ComputeStatus {
    /// A fingerprint of module and program. The active board sends calls only to boards with the same
    /// fingerprint.
    pub program: String,
    pub cores: u64,
    pub busy_percent: u64,
    pub functions: Vec<FunctionRate>,
    /// Calls that wait for a helper.
    pub queued: u64,
    /// Why helpers cannot start.
    pub failure: Option<String>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FunctionRate {
    pub function_type: String,
    pub per_second: u64,
}

/// A problem that a board reports about itself: a storage fault, or something else that would keep it from
/// serving.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct FaultStatus {
    pub kind: FaultKind,
    pub text: String,
}

/// The active board's plan to replace an unreachable member with a board that has an empty data directory.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Replacement {
    pub lost: String,
    pub new: String,
    /// Whether the new board has the same name as the member that it replaces, as after the loss of a disk.
    pub has_returned: bool,
    /// The seconds until `--replace-after` has passed and the member is replaced. It is zero while the new
    /// board receives its copy of the data.
    pub in_seconds: u64,
}

/// A board that the cluster refuses, because another board runs with the same identity.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct TwinStatus {
    pub name: String,
    /// The board with the same identity that stays in the cluster.
    pub of: String,
}

/// The last comparison of the boards' copies of the data.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct Comparison {
    pub age_ms: u64,
    /// Whether nothing was committed since this comparison of the boards' data.
    pub is_newest: bool,
    pub same: Vec<String>,
    pub other: Vec<String>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LinksStatus {
    pub port: u16,
    pub links: Vec<LinkStatus>,
    /// The last error for each unreachable peer.
    pub not_reached: BTreeMap<String, LinkFailure>,
    /// Peers whose names do not resolve.
    pub not_found: Vec<String>,
    #[serde(rename = "strangers")]
    pub foreign_peers: u64,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LinkStatus {
    pub board: String,
    pub address: String,
    pub waiting_bytes: usize,
    pub frames_dropped: u64,
}

/// Lets tests build a status from JSON. Fields that are missing or of another type get their defaults.
impl From<Value> for Status {
    fn from(json: Value) -> Self {
        let Ok(status) = Self::decode(&json.to_string()) else { unreachable!("a status is a JSON object") };
        status
    }
}

/// A line is not a valid status.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the node's status: {0}")]
pub struct StatusParseError(#[from] serde_json::Error);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::admin::FunctionStatus;

    #[test]
    fn fields_may_be_missing_unknown_or_of_another_type() {
        let status = Status::from(json!({
            "node": {
                "serving": true, "new": { "a": [-1.5] }, "pid": "7", "http": null,
                "cluster": { "boards": null, "serves": "attic" },
                "control": { "commit_latency": { "counts": vec![1; 40] } },
            },
            "workers": [{ "sessions": [{ "received": 3, "received_by_qos": [3] }], "next_timers": [{}] }],
        }));
        assert_eq!((status.node.serving, status.node.pid, status.received()), (true, 0, 3));
        assert_eq!(status.node.cluster.unwrap().serves.as_deref(), Some("attic"));
        assert!(Status::decode("{").is_err());
    }

    #[test]
    fn the_cause_of_failed_questions_survives_the_socket_and_may_be_missing_or_unknown() {
        use crate::admin::questions::QuestionFailure::{Overload, Unanswered};
        let failed = json!([{ "cause": "overload" }, {}, { "cause": "newer" }]);
        let status = Status::from(json!({ "workers": [{ "failed_questions": failed }] }));
        let status = Status::decode(&status.encode()).unwrap();
        let causes: Vec<_> = status.workers[0].failed_questions.iter().map(|it| it.cause).collect();
        assert_eq!(causes, [Overload, Unanswered, Unanswered]);
    }

    /// The status of a board in each role: as a node writes it, and what that means.
    fn roles() -> Vec<(serde_json::Value, ClusterStatus)> {
        let text = |text: &str| text.to_owned();
        let plain = ClusterStatus::default;
        let outside = |why| Some(Exclusion::MayHaveOwnData(text(why)));
        let relay = HttpRelayStatus { passed: 1, closed: vec![text("older")], ..HttpRelayStatus::default() };
        let board = BoardStatus { faults: vec![FaultStatus::default()], ..BoardStatus::default() };
        let replacement = Replacement { lost: text("attic"), in_seconds: 9, ..Replacement::default() };

        vec![
            (
                json!({ "waits": "two", "joins": true, "spare": true, "away": ["attic"], "other_number": "5" }),
                ClusterStatus {
                    waits: Some(text("two")),
                    joins: true,
                    spare: true,
                    away: vec![text("attic")],
                    other_number: Some(text("5")),
                    ..plain()
                },
            ),
            (
                json!({ "spare": true, "http_relay": { "passed": 1, "closed": ["older"] } }),
                ClusterStatus { spare: true, http_relay: Some(relay), ..plain() },
            ),
            (
                json!({ "spare": true, "passed": 2, "not_passed": 0 }),
                ClusterStatus { spare: true, passed: Some(2), not_passed: Some(0), ..plain() },
            ),
            (
                json!({ "majority": 2, "number": 7, "latched": "full", "boards": [{ "faults": [{}] }] }),
                ClusterStatus {
                    majority: 2,
                    number: Some(7),
                    write_blocked: Some(text("full")),
                    boards: vec![board],
                    ..plain()
                },
            ),
            (
                json!({ "outside": "elsewhere", "brings": true, "number": 7 }),
                ClusterStatus { outside: outside("elsewhere"), brings: true, number: Some(7), ..plain() },
            ),
            (
                json!({ "outside": "replaced", "stopping": true }),
                ClusterStatus { outside: outside("replaced"), stopping: true, ..plain() },
            ),
            (
                json!({ "spare": true, "replacement": { "lost": "attic", "in_seconds": 9 } }),
                ClusterStatus { spare: true, replacement: Some(replacement), ..plain() },
            ),
        ]
    }

    #[test]
    fn every_role_survives_the_socket() {
        let in_cluster = roles().into_iter().map(|(written, cluster)| (written, Some(cluster)));
        for (written, cluster) in in_cluster.chain([(json!(null), None)]) {
            let worker = WorkerStatus {
                counters: vec![("a".to_owned(), 1)],
                functions: vec![FunctionStatus { r#in: 2, ..FunctionStatus::default() }],
                ..WorkerStatus::default()
            };
            let mut expected = Status { workers: vec![worker], ..Status::default() };
            expected.node.cluster = cluster;

            let workers = json!([{ "counters": [["a", 1]], "functions": [{ "in": 2 }] }]);
            assert_eq!(Status::from(json!({ "node": { "cluster": written }, "workers": workers })), expected);
            assert_eq!(Status::decode(&expected.encode()).unwrap(), expected);
        }
    }

    #[test]
    fn a_record_over_http_that_got_a_reply_came_in_and_its_reply_went_out() {
        let served = json!({ "accepted": 1, "replied": 20, "fetched": 300, "repeated": 4000 });
        let status = Status::from(json!({ "node": { "http": { "served": served } } }));
        assert_eq!((status.records_in(), status.records_out()), (21, 320));
    }
}
