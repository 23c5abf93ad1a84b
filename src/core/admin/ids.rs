//! Replies about ids: their state, recent calls, waiting messages and timers.
//!
//! Times are milliseconds of runtime time, the node's own clock, like `runtime_ms` of the status. Replies
//! with calls or timers also carry the current time. Runtime time may leave out a downtime, so the call
//! journal's times come as Unix time too.

use serde::{Deserialize, Serialize};

use super::AdminValue;
use super::failure::Failure;

/// Selects the states or ids that match every field that is set.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(deny_unknown_fields)]
pub struct StateFilter {
    pub function_type: Option<String>,
    pub id: Option<String>,
    pub id_prefix: Option<String>,
    /// Text to find in the id or in a value as it is displayed, ignoring case and the blanks at its ends.
    pub text: Option<String>,
}

impl StateFilter {
    /// Selects the states of one address.
    pub fn new(function_type: String, id: String) -> Self {
        Self { function_type: Some(function_type), id: Some(id), ..Self::default() }
    }

    /// Whether `wanted`, which is in lower case, is a part of an id. It may begin with the function type, as
    /// a list writes it: `meter/flat 12`. The type alone does not match, or a short text would find all its
    /// ids.
    #[must_use]
    pub fn is_in_address(wanted: &str, function_type: &str, id: &str) -> bool {
        let id = id.to_lowercase();
        let begins_with_type = || {
            let function_type = function_type.to_lowercase();
            let name = function_type.split_once('/').map_or("", |(_, name)| name);
            let mut rests = [function_type.as_str(), name]
                .into_iter()
                .filter_map(|it| wanted.strip_prefix(it)?.strip_prefix('/'));
            rests.any(|rest| id.starts_with(rest))
        };
        id.contains(wanted) || wanted.contains('/') && begins_with_type()
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct IdEntry {
    /// The cursor of this id in the list. Pass it as `after` to get the following ids.
    pub key: String,
    pub function_type: String,
    pub id: String,
    /// Time of the last call, if the worker still remembers it.
    pub last_at_ms: Option<u64>,
    /// In a few words, why the id's messages wait or became dead letters.
    pub trouble: Option<String>,
    pub states: Vec<IdState>,
    /// Set if the id has only an object that has ended, and says what that waits for. `states` are then the
    /// fields that it keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<String>,
}

/// A persisted value, or the summary of a table or list.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct IdState {
    pub name: String,
    /// The value, or the first entry of a table or list.
    pub value: AdminValue,
    /// The number of entries of a table or list. It is a lower bound if the worker stopped counting early.
    pub entries: Option<u64>,
}

/// Selects the newest recorded function calls that match every field that is set.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct CallQuery {
    pub since_unix_ms: Option<u64>,
    pub until_unix_ms: Option<u64>,
    /// Selects the calls up to this runtime time. Unlike the wall clock, runtime time follows the order of
    /// the recorded calls, so it serves as a cursor for paging.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_runtime_ms: Option<u64>,
    /// Text to find in a topic, a value or an error, ignoring case.
    pub text: Option<String>,
    pub calls_max: Option<u32>,
    /// Whether long values are returned in full instead of truncated.
    pub is_whole: bool,
    /// Whether the reply should include the [`Series`] of the id's numeric states, and the [`Steps`] of its
    /// bools and enums.
    pub has_series: bool,
    /// Selects the newest call that changed the value of this state. The search ends at that call, so the
    /// reply has only the gaps and expiries after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_change_of: Option<String>,
}

impl CallQuery {
    pub const CALLS_BY_DEFAULT: u32 = 100;

    /// Whether the query asks for recorded calls, so that the journal must be read.
    pub fn wants_calls(&self) -> bool {
        self.calls_max != Some(0)
    }

    /// Whether the query filters by time or text.
    pub fn is_search(&self) -> bool {
        self.since_unix_ms.is_some() || self.until_unix_ms.is_some() || self.text.is_some()
    }
}

/// The reply to `fogfun why`: an id's past calls from the call journal, and the messages that wait in its
/// mailbox.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct IdCalls {
    /// The current time.
    pub now_ms: u64,
    /// Calls before this time are not remembered; `None` if there is no call journal.
    pub since_ms: Option<u64>,
    pub since_unix_ms: Option<u64>,
    pub last_at_ms: Option<u64>,
    pub trouble: Option<String>,
    /// The newest first.
    pub calls: Vec<CallEntry>,
    /// Whether the journal has more matching calls, older than those in `calls`.
    pub has_more: bool,
    /// The periods between the listed calls in which the journal may be missing calls, the newest first.
    pub gaps: Vec<GapEntry>,
    /// The id's states that expired between the listed calls or after them, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expired: Vec<ExpiryEntry>,
    /// If no call matches: the latest periods in which this board ran the functions, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub active: Vec<Period>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub series: Vec<Series>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Steps>,
    /// The states that are missing from `series` and `steps` because there are too many.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncharted: Vec<String>,
    /// The gaps in the period of `series` and `steps`, which may begin before the listed calls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chart_gaps: Vec<GapEntry>,
    /// The next messages in the id's mailbox, in order.
    pub waiting: Vec<WaitingEntry>,
    /// The number of messages in the mailbox.
    pub waiting_count: u64,
    /// Whether the first waiting message was sent in a call that has no answer yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_calling: bool,
}

/// A period whose calls may be missing from the journal, or over which the wall clock jumped.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct GapEntry {
    pub from_unix_ms: u64,
    pub until_unix_ms: u64,
    pub cause: String,
    /// How many of the reply's calls are newer than the gap.
    pub newer_calls: u64,
    /// Whether the gap is only a step of the wall clock, forwards or backwards. No call is missing then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_clock_step: bool,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ExpiryEntry {
    pub at_ms: u64,
    pub unix_ms: u64,
    pub name: String,
    /// The table key or element number in base64, as in [`StateEntry`](super::StateEntry).
    pub subkey: String,
    pub value: AdminValue,
}

#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    pub from_unix_ms: u64,
    pub until_unix_ms: u64,
}

/// A numeric state over time.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Series {
    pub name: String,
    /// The newest first.
    pub points: Vec<Point>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Point {
    pub unix_ms: u64,
    /// The finite number from this time on, in decimal. `None` if the state has no such value.
    pub number: Option<String>,
}

/// A bool or an enum over time.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Steps {
    pub name: String,
    /// The newest first.
    pub points: Vec<Step>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub unix_ms: u64,
    /// The value from this time on. `None` if the state has no value.
    pub value: Option<AdminValue>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct CallEntry {
    pub function_type: String,
    pub id: String,
    pub at_ms: u64,
    /// How many later calls of this id have the same `at_ms`. With both, a link can name the call.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rank: u64,
    /// The wall-clock time of the call. `None` from a node without a journal.
    pub unix_ms: Option<u64>,
    /// The time of the first call in this entry. It equals `at_ms`, unless a node without a call journal has
    /// merged several calls into one entry.
    pub first_at_ms: u64,
    /// The number of merged calls.
    pub times: u64,
    /// The sender's address; `None` if the message came from an ingress.
    pub caller: Option<String>,
    /// The topic on which the record arrived.
    pub topic: Option<String>,
    /// The method to which the ingress routed the record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The name of the schedule, if the message is a tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// Whether the message was delayed.
    pub is_timer: bool,
    pub value: AdminValue,
    /// The number of messages, if the effects are those of a whole batch. `value` is then its last message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub batch_size: Option<u32>,
    /// The first messages of the batch, if `batch_size` is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub batch: Vec<AdminValue>,
    pub changes: Vec<ChangeEntry>,
    pub sent: Vec<SentEntry>,
    /// Tokens of delayed messages that were cancelled.
    pub cancelled: Vec<String>,
    /// How many of the call's state changes and sent messages are omitted from this entry.
    pub left_out: u64,
    pub took_us: Option<u64>,
    /// Counts from 1.
    pub attempt: u32,
    /// Why the call failed, if it did. A failed call changes nothing and sends nothing.
    pub failed: Option<String>,
    /// The line of code of the failure, in parentheses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceback: Option<String>,
    /// Why the ingress did not pass the record to the function. `None` if it passed it on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// Why a Python class called no method for the record. `None` if it called one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
    /// Why the function could not read the answer to its earlier request, which this call delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unread: Option<String>,
    /// The call that sent the message, then the call that caused that call, and so on. Their effects are
    /// omitted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<CallEntry>,
    /// Whether the chain of causes goes on, but the journal does not say how.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unknown_cause: bool,
    /// Whether the chain of causes goes on, but is too long to list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more_causes: bool,
}

impl CallEntry {
    /// Why the call failed, with its line of code.
    pub fn failure(&self) -> Option<Failure> {
        Some(Failure { detail: self.detail.clone(), ..Failure::new(self.failed.as_ref()?) })
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangeEntry {
    pub name: String,
    /// The table key or element number in base64, as in [`StateEntry`](super::StateEntry).
    pub subkey: String,
    pub before: Option<AdminValue>,
    pub after: Option<AdminValue>,
    /// The first fields that differ, if both values are JSON structures.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldChange>,
    /// Whether the call wrote the value that the state already had. It is judged by the whole values, also if
    /// those of this entry are truncated.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unchanged: bool,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct FieldChange {
    /// The path of the field within the state, such as `.rooms[2].name`.
    pub path: String,
    /// The beginning of the field's JSON.
    pub before: Option<String>,
    pub after: Option<String>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct SentEntry {
    /// The receiver: a function's address, an egress, or an operation of the node.
    pub to: String,
    pub value: AdminValue,
    pub delay_ms: Option<u64>,
    /// The topic on which an MQTT egress publishes `payload`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<AdminValue>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct WaitingEntry {
    pub caller: Option<String>,
    pub topic: Option<String>,
    pub value: AdminValue,
}

/// A delayed message.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct TimerEntry {
    /// The cursor of this timer in the list. Pass it as `after` to get the following timers.
    pub key: String,
    pub due_ms: u64,
    /// The target's function type.
    pub function_type: String,
    pub id: String,
    pub caller: String,
    pub token: Option<String>,
    pub value: AdminValue,
}

impl TimerEntry {
    /// Whether the target has set this timer for itself.
    pub fn is_own(&self) -> bool {
        self.caller == format!("{}/{}", self.function_type, self.id)
    }

    /// Sorts by due time, earliest first.
    pub fn sort(timers: &mut [Self]) {
        timers.sort_by(|one, other| one.key.cmp(&other.key));
    }
}

/// Dead letters for the same reason, of one function type, ingress or egress, and on one topic.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterGroup {
    /// Identifies the group. Pass it as `group` of a [`DeadLetterFilter`](super::DeadLetterFilter) to select
    /// the group's dead letters.
    pub key: String,
    pub function_type: String,
    /// The id that all dead letters of the group were for. `None` if they were for several ids.
    pub id: Option<String>,
    /// The topic, or the pattern from module.yaml if the records came on several topics.
    pub topic: Option<String>,
    /// The topic pattern from module.yaml.
    #[serde(skip)]
    pub pattern: Option<String>,
    /// That of the newest dead letter.
    pub failure: Failure,
    pub newest_id: String,
    pub kind: String,
    pub count: u64,
    pub first_at_ms: u64,
    pub last_at_ms: u64,
    /// The value of the newest dead letter.
    pub value: AdminValue,
}
