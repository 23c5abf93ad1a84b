//! What a connector may ask of its worker.

use std::ops::ControlFlow;
use std::sync::Arc;

use embassy_time::Instant;
use smol_str::SmolStr;

use super::MessageId;
use super::format::DecodeError;
use super::id::RepeatKey;
use super::io::{ConnectorIndex, IdQuery, Notice, Parcel, SocketRequest};
use super::moving::Query;
use super::shared_session::News;
use crate::admin::questions::QuestionEnd;
use crate::admin::{AlarmKind, Counter, DeadLetterKind};
use crate::state::base::BaseError;
use crate::state::epoch::Epoch;
use crate::state::key::Key;
use crate::state::value::Envelope;
use crate::value::message::{Headers, Message};
use crate::value::question::RawAnswer;
use crate::value::{Address, TypeName, TypedValue};

/// A worker, as one of its connectors sees it. All changes belong to the working epoch.
///
/// A simple connector needs only the first eight methods. Each of the others returns the interface for one
/// role.
pub trait WorkerApi {
    /// Routes a record that its sender will not send again. If that fails, `undecoded` becomes a dead letter.
    /// The connector must itself hold records back while the [intake](super::io::Intake) is not open.
    fn accept(&mut self, record: Result<Decoded<'_>, Undecodable>, undecoded: &dyn Fn() -> Envelope);

    /// Accepts a record that is never acknowledged. Its commit may come late, so a crash may lose it.
    fn accept_at_most_once(
        &mut self,
        record: Result<Decoded<'_>, Undecodable>,
        undecoded: &dyn Fn() -> Envelope,
    ) {
        self.accept(record, undecoded);
    }

    /// Routes a record whose sender waits for the outcome, and can try again.
    fn offer(&mut self, record: Decoded<'_>) -> Taken;

    /// Stores a dead letter for this ingress or egress. A [refused](DeadLetterKind::Refused) result never
    /// displaces another dead letter. If its group is full, the worker holds the result, and later passes it
    /// to the egress again as a new value.
    fn dead_letter(&mut self, letter: Envelope, reason: Reason);

    /// Counts an event under `kind`, a short kebab-case name, and logs it at a limited rate.
    fn event(&mut self, kind: AlarmKind, text: &str);

    /// Reports a record that is refused and leaves no dead letter.
    fn drop_record(&mut self, kind: AlarmKind, text: &str) {
        self.event(kind, text);
    }

    /// Counts something that needs no line in the log.
    fn count(&mut self, counter: Counter);

    /// Passes a parcel to the kind's driver in the shell, once all changes so far are committed: at once
    /// if there are none. A crash before then loses it.
    fn send_after_commit(&mut self, parcel: Parcel);

    /// Passes a parcel to the kind's driver in the shell at once.
    fn send_now(&mut self, parcel: Parcel);

    fn peer(&mut self) -> &mut dyn PeerApi;

    fn keys(&mut self) -> &mut dyn KeyApi;

    fn functions(&mut self) -> &mut dyn FunctionApi;

    fn posts(&mut self) -> &mut dyn PostApi;

    fn gateway(&mut self) -> &mut dyn GatewayApi;

    fn shared(&mut self) -> &mut dyn SharedApi;
}

/// For a connector that opens its own connections, and may have a session at its peer.
pub trait PeerApi {
    /// Passes a request to the shell at once.
    fn request(&mut self, request: SocketRequest);

    /// Appends a session entry to the log, apart from any frame; an empty value deletes the key. It is synced
    /// by `deadline`, and then answered by `Synced` with its `number`.
    fn append(&mut self, number: u64, deadline: Instant, key: Vec<u8>, value: Vec<u8>);

    /// Like [`WorkerApi::dead_letter`], for a refusal that concerns all results of a topic. If the worker
    /// holds the result, it keeps its message id, and later results
    /// [of its topic](super::Connector::topic_of) wait behind it.
    fn refuse_topic(&mut self, letter: Envelope, reason: Reason, topic: RefusedTopic<'_>);

    /// Passes `GiveWay` to all connectors of the node that have the same peer as this one.
    fn give_way(&mut self, until: Instant);

    /// Asks the shell to delete these former sessions at their peers. Answered by `Left` on success.
    fn leave(&mut self, formers: Parcel);
}

/// For a connector that stores more than it can hold in memory, and reads its keys when it needs them.
pub trait KeyApi {
    /// Stores `data` until it has been unused for a month. Returns what the key held before, if anything.
    fn remember(&mut self, key: &Key<'_>, data: &[u8]) -> Vec<u8>;

    /// Returns the first `count` remembered keys that have `prefix` and are greater than `after`, with their
    /// data. Reading them this way does not postpone their expiry.
    fn recall(&self, prefix: &[u8], after: &[u8], count: usize) -> Vec<(Vec<u8>, Vec<u8>)>;

    /// Writes or deletes a key that the worker does not pass to the connector at the start. The change goes
    /// into the next frame, but only [`commit`](PostApi::commit) causes a frame.
    fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>);

    /// Visits, in order, the newest values of the written keys that have `prefix` and are greater than
    /// `after`.
    fn scan(
        &self,
        prefix: &[u8],
        after: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), BaseError>;
}

/// For an ingress that sends to all ids of a function or adapts its pace to the functions, and for an egress
/// that answers their questions.
pub trait FunctionApi {
    /// Asks for a page of addresses. The input `Ids` answers once the functions have handled most of the
    /// messages that were sent to the previous page.
    fn list_ids(&mut self, query: IdQuery);

    /// The number of messages that wait for the worker's functions, in memory or on storage.
    fn messages_waiting(&self) -> u64;

    /// Sends a function the answer to its question. The connector deletes the question in the same epoch.
    fn answer(&mut self, asker: Address, answer: &RawAnswer, end: QuestionEnd);

    /// Whether functions can receive answers. It is false while the states are being moved to Flink. An
    /// `Intake` input follows each change.
    fn takes_answers(&self) -> bool;
}

/// For connectors that exchange records with each other. They have no ledger, so they must track the worker's
/// epoch and its free memory themselves.
pub trait PostApi: WorkerApi {
    /// Sends a value to another connector that has a home id, as a message without a caller. The receiver
    /// gets it in `handle_posted`. If it is on this worker, that may happen before this call returns.
    fn post(&mut self, to: ConnectorIndex, value: TypedValue);

    /// Passes news to all connectors of the node. A crash loses it.
    fn notify(&mut self, notice: Notice);

    /// Asks for a commit of the working epoch.
    fn commit(&mut self);

    /// The epoch whose commit makes all that has happened so far durable; `None` if it is durable.
    fn uncommitted(&self) -> Option<Epoch>;

    /// Returns the [uncommitted](Self::uncommitted) epoch for an output that will wait for its commit. The
    /// coordinator then does not defer the cut of that epoch.
    fn await_commit(&mut self) -> Option<Epoch>;

    /// Whether the worker has room for another record right now. If it has none, the connector later gets a
    /// commit or an `Intake` input.
    fn is_intake_open(&self) -> bool;

    /// Whether memory, epoch and log have room for writes that finish work which is already accepted.
    fn has_room(&self) -> bool;
}

/// For the connectors of a [shared session](super::shared_session).
pub trait SharedApi {
    /// Like [`PostApi::post`], but the value overtakes the messages that wait for room on the other worker.
    /// So the caller must bound what it posts.
    fn post_at_once(&mut self, to: ConnectorIndex, value: TypedValue);

    /// Passes news to another connector, in order after earlier calls of `post_at_once`. A crash loses the
    /// news.
    fn tell(&mut self, to: ConnectorIndex, news: News);

    /// Whether every board of the cluster supports shared sessions. When this changes, the worker flushes all
    /// connectors.
    fn is_supported(&self) -> bool;
}

/// For the gateway, through which an application [moves](super::moving).
pub trait GatewayApi {
    /// Sends a query to the workers. The answer is a parcel with a [`Report`](super::moving::Report). The
    /// gateway has one query at a time.
    fn ask(&mut self, query: Query);

    /// Delivers a message for an egress or a waiting client, or one of type
    /// [`OPERATION`](super::moving::OPERATION) or [`FAILED`](super::moving::FAILED).
    fn deliver(&mut self, message: Message);
}

/// A record that is ready to be routed.
#[derive(Debug, Clone, PartialEq)]
pub struct Decoded<'a> {
    /// The function types that receive the record under `id`. The ingress's routers may add others.
    pub targets: &'a [TypeName],
    pub id: Option<SmolStr>,
    pub value: TypedValue,
    pub headers: Option<Arc<Headers>>,
    /// If set, a record whose key was seen before is counted as a repeat and not routed.
    pub repeat_key: Option<RepeatKey>,
    /// The address to which targets reply, of type [`REPLY_TYPE`].
    pub reply_to: Option<Address>,
}

/// Why a record is not routed.
#[derive(Debug)]
pub enum Undecodable {
    /// The ingress's settings say to ignore the record. It is counted under this name.
    Ignored(Counter),
    /// The record becomes a dead letter.
    Invalid(Reason),
}

impl From<DecodeError> for Undecodable {
    fn from(error: DecodeError) -> Self {
        Self::Invalid(Reason::new(error.kind(), error))
    }
}

/// The outcome of [`WorkerApi::offer`]. It is final once the working epoch is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Taken {
    Accepted,
    /// The record is a repeat: its repeat key was seen before.
    Repeated,
    /// The record was refused for this reason. A retry may succeed.
    Refused(String),
}

/// Why a message or record became a dead letter.
#[derive(Debug)]
pub struct Reason {
    pub kind: DeadLetterKind,
    pub text: String,
}

impl Reason {
    pub fn new(kind: DeadLetterKind, text: impl ToString) -> Self {
        Self { kind, text: text.to_string() }
    }
}

/// A topic that the peer refuses, and the result at which the peer refused it.
#[derive(Clone, Copy, Debug)]
pub struct RefusedTopic<'a> {
    pub name: &'a str,
    pub message_id: MessageId,
}

/// The function type of clients that wait for a reply. The id names the client; only the shell knows whether
/// it still waits.
pub const REPLY_TYPE: TypeName = TypeName::from_static("fogfun/http");

/// The type name of the reply that tells a waiting client that its request has become a dead letter.
pub const FAILURE_TYPENAME: &str = "fogfun.types/request-failed";
/// The type name of the reply that tells a waiting client why its request was refused. The value is text.
pub const REFUSAL_TYPENAME: &str = "fogfun.types/request-refused";
/// The type name of an undecoded payload.
pub const UNDECODED_TYPENAME: &str = "fogfun.types/payload";
/// A remembered entry that is used but not changed is rewritten once in this period, to postpone its expiry.
pub const RENEWAL_MS: u64 = 24 * 60 * 60 * 1000;
