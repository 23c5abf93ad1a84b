//! The interface between a worker and its ingresses and egresses, and the code that all kinds of them share.
//!
//! A *connector* is the state machine of one ingress or egress. It knows its protocol, but nothing about
//! functions. The worker knows the functions, but no protocol:
//!
//! ```text
//!  shell ── bytes, messages ─▶ ┌───────────┐ ── WorkerApi: records, dead letters ▶ ┌────────┐
//!                              │ connector │                                       │ worker │
//!  shell ◀ sockets, messages ─ └───────────┘ ◀─ values out, cut, commit, intake ── └────────┘
//! ```
//! | part | is | written by |
//! |---|---|---|
//! | [`ConnectorConfig`] | the settings of one document of `module.yaml` | each kind |
//! | [`Connector`] | the state machine that they open | each kind |
//! | [`WorkerApi`] | targets, routers, repeats, dead letters, the backlog, and other roles | the worker |
//! | [`format`](mod@format), [`id`], [`durable_queue`] | formats, record ids, the outbox | this module |
//!
//! Invariant: a connector sends and acknowledges nothing of an epoch before the epoch is committed.
//!
//! docs/internals/connectors.md has the steps for a new kind, and
//! docs/internals/decisions/0018-one-seam-for-connectors.md the reasons.

mod descriptions;
pub mod durable_queue;
pub mod expiry;
pub mod flink_move;
pub mod format;
pub mod id;
pub mod io;
mod leftover;
mod message_id;
mod outbox_policy;
pub mod probe;
pub mod queue;
pub mod replies;
pub mod shared_session;
mod worker_api;

use std::any::Any;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;

pub use descriptions::{BrokerAddress, DryRunSubstitute, IngressTopic};
use embassy_time::{Duration, Instant};
use io::{ConnectorIndex, ConnectorInput, DriverMessage, SessionStart};
pub use leftover::{KeptKeys, LeftoverKeys, SessionCleanupPlan};
pub use message_id::MessageId;
pub use outbox_policy::{OutboxPolicy, outlasts_late_commit};
use probe::{PeerProbe, ProbePurpose};
pub use replies::{FAILURE_TYPENAME, REFUSAL_TYPENAME, REPLY_TYPE};
use shared_session::{OutboxLoad, SessionUpdate};
use smol_str::SmolStr;
pub use worker_api::*;

use crate::admin::{ClientEntry, ClientQuery, ConnectorStatus, WorkerStatus};
use crate::remote::config::ServedTypes;
use crate::state::epoch::Epoch;
use crate::state::frame::FrameBuilder;
use crate::state::value::Envelope;
use crate::value::credentials::TlsFiles;
use crate::value::{Address, TypeName};

/// The settings of one ingress or egress. The worker, the shell and the commands get everything that depends
/// on the kind of connector from this trait. Only the first five methods have no default.
pub trait ConnectorConfig: Any + Debug + Send + Sync {
    /// The `id` in `module.yaml`.
    fn name(&self) -> &TypeName;

    fn role(&self) -> ConnectorRole;

    /// Where records come from or go to, such as `10.0.0.7:9000`. Alarms show it.
    fn place(&self) -> String;

    /// `None` if the connector has no outbox, as most ingresses.
    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>>;

    /// Creates the connector, on the thread of its worker.
    fn open(self: Arc<Self>, now: Instant, connector_start: ConnectorStart<'_>) -> Box<dyn Connector>;

    /// Creates the connector although its key group is damaged, if it can do some of its work without
    /// storage. The connector must then neither read nor write keys, and must accept no values
    /// ([closed](ConnectorCondition::is_closed)).
    fn open_without_storage(
        self: Arc<Self>,
        _connector_start: ConnectorStart<'_>,
    ) -> Option<Box<dyn Connector>> {
        None
    }

    fn placement(&self) -> ConnectorPlacement {
        ConnectorPlacement::Owner
    }

    /// The id under which the connector stores its keys and receives messages. It decides the key group.
    fn home_id(&self) -> &str {
        self.name().as_str()
    }

    /// The type names of the values that other connectors [post](RecordExchangeApi::post) to this one.
    fn posted_types(&self) -> &'static [&'static str] {
        &[]
    }

    /// A line of text that the live page shows under the connector's name.
    fn detail(&self) -> Option<String> {
        Some(self.place())
    }

    /// Whether the egress gives up results after a time, so that it must know when each was sent.
    fn has_expiry(&self) -> bool {
        false
    }

    /// Whether the connector needs [readings of the wall clock](io::ConnectorNotice::Clock).
    fn follows_clock(&self) -> bool {
        self.has_expiry()
    }

    /// Whether the egress's values are *readings*: measurements that nothing waits for, and that therefore
    /// share a late commit. A question is never a reading.
    fn takes_readings(&self, _module: &[Arc<dyn ConnectorConfig>]) -> bool {
        false
    }

    /// The egresses that do not use this connector's session, but may have shared it before the start. Each
    /// stays closed while [the outbox has its results](Connector::egresses_in_outbox).
    fn possible_former_members(&self, _module: &AllConfigs) -> Vec<ConnectorIndex> {
        Vec::new()
    }

    /// The function types under each `targets` key, in the document's order. The node checks at its start
    /// that they are bound.
    fn targets(&self) -> Vec<ServedTypes> {
        Vec::new()
    }

    /// For an ingress that subscribes to topics, the function types to which it passes their records. Their
    /// windows wait while it has not [reached](io::SocketRequest::Reached) its [brokers](Self::brokers).
    fn subscribers(&self) -> Option<Vec<TypeName>> {
        None
    }

    /// The name under which `status` counts the records. Connectors with the same name share the counts.
    fn flow_name(&self) -> &str {
        self.name().as_str()
    }

    /// The configured pattern that matches a record's topic. Dead letters are grouped by it.
    fn pattern_of(&self, _topic: &str) -> Option<&str> {
        None
    }

    /// The function addresses for which an undecoded record was meant, as far as they can be read from it.
    fn addressees(&self, _undecoded: &Envelope) -> Vec<Address> {
        Vec::new()
    }

    /// Whether this stored entry belongs to the connector. Connectors with the same `home_id` store their
    /// keys under the same id, so an entry may belong to another of them.
    fn uses(&self, _key: &[u8], _value: &[u8]) -> bool {
        true
    }

    /// Adds facts about the connector's stored data to its worker's status. `doctor` uses them to check
    /// whether another module could start on this data.
    fn add_status(&self, _status: &mut WorkerStatus) {}

    /// The files for TLS, which `check` loads.
    fn tls_files(&self) -> Option<&TlsFiles> {
        None
    }

    /// Validates the content of a secret file in the connector's settings. The error is printed after the
    /// file's name.
    fn check_secret(&self, _secret: &str) -> Result<(), String> {
        Ok(())
    }

    /// The brokers that must be the same for all boards of a cluster, and so cannot be on `localhost`.
    fn brokers(&self) -> Vec<BrokerAddress> {
        Vec::new()
    }

    /// Whether logging in takes the session at the peer away from any other board. In a cluster, the
    /// connector then gets the first bytes of a connection only after a check that this board is still the
    /// leader.
    fn has_session(&self) -> bool {
        false
    }

    /// The address at which the connector serves HTTP. A follower passes its clients on to the leader.
    fn http_port(&self) -> Option<SocketAddr> {
        None
    }

    /// The sockets for which `doctor` reserves file descriptors.
    fn sockets_max(&self) -> usize {
        0
    }

    /// The ingress's topics and their decoding settings, if it gives its records the header `offset`, as
    /// Kafka's ingress does. `replay` uses them to decode recorded payloads again.
    fn sources(&self) -> Vec<IngressTopic<'_>> {
        Vec::new()
    }

    /// The entries for `check --describe`, each with the name of its list. They must contain no secret.
    fn describe(&self) -> Vec<(&'static str, serde_json::Value)> {
        Vec::new()
    }

    /// Identifies the peer and the user name, so that the boards of a cluster can compare whose
    /// [probes](Self::probes) succeed at that login. A connector that returns one must report
    /// [`Reached`](io::SocketRequest::Reached).
    fn login(&self) -> Option<String> {
        None
    }

    fn probes(self: Arc<Self>, _purpose: ProbePurpose<'_>, _seed: u64) -> Vec<Box<dyn PeerProbe>> {
        Vec::new()
    }

    /// Returns what replaces the connector in a dry run. A connector with an [HTTP port](Self::http_port)
    /// gets a `free_port`, because a running node may be using the configured port.
    fn stand_in(&self, _free_port: Option<SocketAddr>) -> DryRunSubstitute {
        if self.role() == ConnectorRole::Egress { DryRunSubstitute::Printer } else { DryRunSubstitute::Same }
    }

    /// The topic and the payload that a dry run prints for a value, or why the egress cannot send it.
    fn show(&self, value: &OutgoingValue<'_>) -> Result<(String, Vec<u8>), String> {
        let value = &value.envelope.value;
        let text = format::PayloadFormat::Text.encode(value);
        Ok((self.name().to_string(), text.map_or_else(|_| value.bytes().to_vec(), |text| text.to_vec())))
    }
}

/// The role of a connector in the module. Every role but `Ingress` has an outbox, whose size the worker
/// limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectorRole {
    /// Passes records to functions.
    Ingress,
    /// Accepts the values that functions and routers send to its name.
    Egress,
    /// The built-in MQTT server. It exchanges records between its clients and other connectors by
    /// [posting](RecordExchangeApi::post) them. Functions cannot send to it directly. It stores its clients'
    /// queues under separate keys.
    Listener,
    /// Carries all messages to and from Flink once the application has [moved](flink_move) there. Functions
    /// cannot send to it directly.
    Gateway,
    /// Owns a [shared session](shared_session) that only egresses use. No document declares it, and functions
    /// cannot send to it directly.
    SharedOutbox,
}

/// The workers on which a connector runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectorPlacement {
    /// The connector runs only on the worker that owns the key group of its name. That group stores the
    /// connector's keys, message ids, backlog and dead letters.
    Owner,
    /// The connector runs on every worker, so that a record need not be passed between workers. The connector
    /// stores nothing: an ingress can only [`offer`](WorkerApi::offer) records, and an egress can only
    /// [`send_after_commit`](WorkerApi::send_after_commit).
    EveryWorker,
}

/// What a connector starts with.
pub struct ConnectorStart<'a> {
    pub stored: StoredEntries,
    /// The oldest value in the connector's backlog.
    pub first_waiting: Option<Envelope>,
    pub start: SessionStart,
    /// A number that is unique to the data directory.
    pub identity: u64,
    /// The worker's memory budget, in bytes.
    pub memory_bytes: usize,
    /// How late the board may commit a reading; zero without late commits.
    pub late: Duration,
    /// Seeds the connector's jitter.
    pub seed: u64,
    pub module: &'a AllConfigs,
}

/// The settings of all connectors of a module. A connector that needs them later keeps this shared list,
/// because lists of their own would grow with the square of the connectors.
pub type AllConfigs = Arc<[Arc<dyn ConnectorConfig>]>;

/// A connector's keys of kind `Session`, `Progress`, `Outbox` and `Accepted` with their values, in key order.
pub type StoredEntries = Vec<(Vec<u8>, Vec<u8>)>;

/// The state machine of one ingress or egress. It has no socket or clock.
///
/// After opening it and after each input, the worker calls [`flush`](Self::flush) and then reads
/// [`condition`](Self::condition). After [`handle_outgoing`](Self::handle_outgoing) it does so at the end of
/// its turn. Every method has a default, so a kind implements only those that it needs.
///
/// An egress that has no unsent results and is not dirty may miss cuts and commits, as on an idle node. It
/// gets them again once it has had another input, a value or a timeout.
#[expect(unused_variables, reason = "the names document the parameters")]
pub trait Connector {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {}

    /// Handles a message from the connector's driver, the code that owns its sockets.
    fn handle_driver_message(&mut self, message: &DriverMessage, worker: &mut dyn WorkerApi) {}

    fn handle_session_update(&mut self, now: Instant, update: SessionUpdate, worker: &mut dyn WorkerApi) {}

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn handle_timeout(&mut self, now: Instant) {}

    /// Passes all pending outputs to the worker.
    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {}

    /// Adds headers to a new value, such as its send time, that must not change while it waits in the
    /// backlog.
    fn stamp(&self, now: Instant, envelope: &mut Envelope) {}

    /// Whether the first value of an [expiring backlog](OutboxPolicy::has_expiring_backlog) has waited for
    /// too long. The worker then makes a dead letter of it.
    fn check_expired(&mut self, now: Instant, waiting: &Envelope) -> bool {
        false
    }

    /// When a value expires. The worker keeps it in the backlog while [the outbox's load](Self::outbox_load)
    /// would delay it beyond that time.
    fn deadline_of(&self, waiting: &Envelope) -> Option<Instant> {
        None
    }

    /// The load of the connector's own outbox, if results cannot expire there.
    fn outbox_load(&self) -> Option<OutboxLoad> {
        None
    }

    /// The names of the egresses whose results wait in the outbox of a session that is or was shared.
    fn egresses_in_outbox(&self) -> BTreeSet<&str> {
        BTreeSet::new()
    }

    /// Makes the next flush log which results the peer has acknowledged. Returns whether there is anything
    /// to log.
    fn log_progress(&mut self, now: Instant) -> bool {
        false
    }

    /// Returns the topic of an outgoing value, so that the worker can keep each topic's values in order if
    /// the egress [refuses topics](PeerApi::refuse_topic). `None` if the value's order does not matter.
    fn topic_of(&self, value: &Envelope) -> Option<SmolStr> {
        None
    }

    /// Returns the topic on which an outgoing value replaces the earlier ones, with any QoS. `None` if the
    /// value itself is not published.
    fn published_topic_of(&self, value: &Envelope) -> Option<SmolStr> {
        None
    }

    /// Formats a function's value, and adds it to the outbox in the working epoch.
    fn handle_outgoing(
        &mut self,
        now: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        Err(SendError::Unfit(NOT_AN_EGRESS.to_owned()))
    }

    /// Handles a value of one of the [posted types](ConnectorConfig::posted_types) from another connector.
    /// The value waits in the backlog while the connector is closed or its outbox is full.
    fn handle_posted(&mut self, now: Instant, posted: &Envelope, worker: &mut dyn WorkerApi) {}

    /// Decodes and routes a record that this ingress earlier passed to [`WorkerApi::accept`] in raw form: a
    /// dead letter that is retried, or a record that has waited on storage.
    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {}

    /// Ends `epoch`: writes the connector's changes during that epoch into its frame, the log entry that
    /// stores it.
    fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {}

    fn condition(&self) -> ConnectorCondition {
        ConnectorCondition::default()
    }

    /// Whether the changes of a [dirty](ConnectorCondition::is_dirty) connector may wait for a late commit.
    /// The worker itself asks for the commit of each value that is not [a reading](WorkerApi::is_reading).
    fn may_commit_late(&self) -> bool {
        false
    }

    /// Whether the peer may still resend old records. While it may, the worker keeps their message ids.
    fn expects_repeats(&self, now: Instant) -> bool {
        false
    }

    /// Describes for `status` which records, queued during the downtime, the connector still expects. Until
    /// they arrive, timers and schedule ticks are [held](io::TimerHold) back, unless the peer stays
    /// unreachable.
    fn awaited(&self) -> Option<&'static str> {
        None
    }

    /// When the earliest schedule tick that is not yet sent to all its ids was due, in milliseconds of
    /// runtime time. A tick that waits for a `failing` address is ignored.
    fn overdue_ms(&self, now: Instant, failing: &[Address]) -> Option<i64> {
        None
    }

    /// The number of records in the outbox.
    fn unsent(&self) -> u64 {
        0
    }

    /// How many of the unsent records are questions that a server is working on, as in a long poll.
    fn questions_at_peer(&self) -> u64 {
        0
    }

    /// When a slow transfer to or from the peer last made progress. It can keep any record from finishing
    /// for minutes.
    fn last_slow_transfer(&self) -> Option<Instant> {
        None
    }

    /// The number of records added to the outbox since the oldest waiting record, including that record. Only
    /// an outbox whose records can overtake each other needs to implement this.
    fn records_since_oldest(&self) -> u64 {
        0
    }

    /// Adds the connector's queues other than its outbox, and its counts of refused records, to the status.
    fn add_progress(&self, now: Instant, status: &mut WorkerStatus) {}

    /// How many more records the outbox accepts now, if it has a limit besides its share of memory.
    fn room(&self) -> Option<usize> {
        None
    }

    /// One sender's records in the outbox, if it [orders by sender](OutboxPolicy::orders_by_sender).
    fn queue_of(&self, sender: Option<&Address>) -> SenderOutboxUsage {
        SenderOutboxUsage::default()
    }

    /// Makes a dead letter of the record that has been failing longest. Returns whether there is one.
    fn set_aside(&mut self, worker: &mut dyn WorkerApi) -> bool {
        false
    }

    /// Deletes the records of the outbox in the working epoch, for `messages drop`. Returns their number.
    fn drop_unsent(&mut self, now: Instant) -> u64 {
        0
    }

    /// The number of records that a listener has queued for the site or client id `name`.
    fn queued_for(&self, name: &str) -> u64 {
        0
    }

    /// A listener's clients with their subscriptions.
    fn clients(&self, query: &ClientQuery) -> Vec<ClientEntry> {
        Vec::new()
    }

    /// Deletes the listener's sessions for the site or client id `name`, for `messages drop`.
    fn end_queues(&mut self, now: Instant, name: &str, worker: &mut dyn WorkerApi) -> Result<(), String> {
        Ok(())
    }

    /// The entry under `sessions` in `status`. `general` contains the fields that the worker fills for every
    /// connector. An egress that pauses on purpose sets `unmoved_since_ms` to the end of the pause. An egress
    /// on a slow link sets it to the time of its last progress.
    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        Some(general)
    }
}

/// A value for an egress.
pub struct OutgoingValue<'a> {
    /// The value, and the function that sent it.
    pub envelope: &'a Envelope,
    /// The id by which a consumer detects repeats. It stays the same when the value is resent.
    pub message_id: MessageId,
    /// Whether the outbox has room. If not, the egress returns [`SendError::NoRoom`] for a record that must
    /// not be lost.
    pub has_room: bool,
}

/// The records of one sender in an outbox.
#[derive(Clone, Copy, Default, Debug)]
pub struct SenderOutboxUsage {
    pub bytes: usize,
    /// Whether the last delivery attempt for this sender removed a record from the outbox. False until the
    /// first attempt is over.
    pub is_moving: bool,
}

#[derive(Debug)]
pub enum SendError {
    /// The value waits in the egress's backlog, and is sent again when the outbox has room.
    NoRoom {
        /// The send time in Unix milliseconds, if the egress has set one. The value keeps it in the backlog,
        /// and has it as `Envelope::time_ms` when it is sent again.
        time_ms: Option<u64>,
    },
    /// The egress cannot send the value, for this reason. It becomes a dead letter.
    Unfit(String),
}

/// The error for a value that a function sends to an ingress.
pub const NOT_AN_EGRESS: &str = "a function cannot send records to an ingress";

/// What the worker needs to know about a connector. The default describes a stateless connector.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct ConnectorCondition {
    pub bytes: MemoryUse,
    /// Whether the working epoch has changes of the connector, and so needs a commit.
    pub is_dirty: bool,
    /// Whether the peer is unreachable. `status` then raises an alarm, and no work
    /// [waits](FunctionApi::take_outrun_egress) for the egress.
    pub is_away: bool,
    /// Whether the connector accepts no values yet. Values wait in the backlog until it does.
    pub is_closed: bool,
    /// Whether a stopping node must still wait for the connector.
    pub delays_stop: bool,
}

/// What a connector holds in memory, in bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct MemoryUse {
    pub all: usize,
    /// The bytes of received records that wait until the worker accepts input again. They are part of `all`.
    pub held: usize,
    /// The bytes of the records that wait for the peer. They are part of `all`, unless another connector
    /// holds them.
    pub outbox: usize,
}
