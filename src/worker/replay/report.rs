//! What a replay has found, and the comparison of values.

use fogfun_core::function::effects::StateValue;
use fogfun_core::jiff::Timestamp;
use fogfun_core::journal::{JournalGap, RecordedCall, RecordedOutput};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::question::Question;
use fogfun_core::value::{Address, Builtin};
use serde_json::Value;

/// The most entries in each list of a report. Further entries are only counted.
const LISTED_MAX: usize = 1_000;

#[derive(Default)]
pub struct ReplayReport {
    /// The messages that no replayed call has sent: usually ingress records and schedule ticks.
    pub inputs: u64,
    /// The recorded calls that were replayed.
    pub calls: u64,
    /// The recorded calls that were not replayed, because the journal has no snapshot of their address's
    /// states.
    pub calls_left_out: u64,
    pub same_results: u64,
    pub results: TruncatedList<DifferentResult>,
    pub states: TruncatedList<DifferentState>,
    /// The gaps in the journal, each with the Unix milliseconds of its beginning.
    pub gaps: TruncatedList<(u64, JournalGap)>,
    /// The addresses that the journal left out for some time, because their calls were too many or too large.
    pub busy: TruncatedList<Address>,
    /// The reasons for which only the new code has skipped records.
    pub skipped: TruncatedList<String>,
    /// The addresses that the new code called although the journal has no snapshot of their states. They
    /// began with no state.
    pub unknown: TruncatedList<Address>,
}

/// The first items of a list, and the total number of items.
pub struct TruncatedList<T> {
    pub first: Vec<T>,
    pub count: u64,
}

/// A result that appears only in the recording, or only in the replay.
pub struct DifferentResult {
    pub side: ComparisonSide,
    pub unix_ms: u64,
    pub address: Address,
    pub message: Envelope,
    pub is_timer: bool,
    /// An error is the reason of a dead letter.
    pub result: Result<RecordedOutput, String>,
    /// Whether the result may depend on a race between two messages or timers.
    pub is_race: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonSide {
    Recorded,
    New,
}

/// A state entry whose recorded and replayed values differ, at the end of the replay or at a gap in the
/// journal.
pub struct DifferentState {
    pub unix_ms: u64,
    pub address: Address,
    pub name: String,
    pub subkey: Vec<u8>,
    pub recorded: Option<StateValue>,
    pub new: Option<StateValue>,
}

impl ReplayReport {
    pub fn has_differences(&self) -> bool {
        self.results.count > 0 || self.states.count > 0
    }

    /// Notes the records that the new calls have skipped, although the recorded call had handled them.
    pub(super) fn note_skipped(&mut self, recorded: &RecordedCall, new: &[RecordedCall]) {
        if recorded.skipped.is_none() {
            new.iter().filter_map(|call| call.skipped.clone()).for_each(|reason| self.skipped.push(reason));
        }
    }
}

pub(super) fn is_same_output(one: &RecordedOutput, other: &RecordedOutput) -> bool {
    // An egress may have been renamed.
    if let (Some(one), Some(other)) = (&one.published, &other.published) {
        return one.0 == other.0 && is_same_content("", [&one.1, &other.1], |_| ());
    }
    // Ignore tickets: they are internal to the asker, and change if the new code asks more questions.
    if let Some((first, second)) = Question::from_value(&one.value).zip(Question::from_value(&other.value)) {
        return one.to == other.to && first.text() == second.text();
    }
    one.to == other.to
        && one.published == other.published
        && one.value.typename == other.value.typename
        && one.value.value.is_some() == other.value.value.is_some()
        && is_same_content(&one.value.typename, [one.value.bytes(), other.value.bytes()], |_| ())
}

pub(super) fn is_same_state(one: Option<&StateValue>, other: Option<&StateValue>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => {
            one.typename == other.typename
                && is_same_content(&one.typename, [&one.value, &other.value], with_times_in_utc)
        }
        _ => one.is_none() && other.is_none(),
    }
}

/// JSON structures are compared as values, because a hash map orders its keys differently in each process.
/// `normalise` removes other irrelevant differences.
fn is_same_content(typename: &str, [one, other]: [&[u8]; 2], normalise: fn(&mut Value)) -> bool {
    let read = |bytes| {
        let text = match Builtin::decode(typename, bytes) {
            Some(Ok(Builtin::Text(text))) => Some(text),
            _ => None,
        };
        let json = serde_json::from_slice::<Value>(text.map_or(bytes, str::as_bytes)).ok();
        let is_compared =
            |json: &Value| json.is_object() || json.is_array() || json.is_string() && text.is_none();
        let mut value = json.filter(is_compared).or_else(|| text.map(Value::from))?;
        normalise(&mut value);
        Some(value)
    };
    one == other
        || read(one).is_some_and(|one| read(other) == Some(one))
            && long_numbers(one).all(|digits| long_numbers(other).any(|others| others == digits))
}

/// In a state, two texts that name the same moment are the same value.
fn with_times_in_utc(value: &mut Value) {
    match value {
        Value::String(text) => {
            if let Ok(time) = text.parse::<Timestamp>() {
                *text = time.to_string();
            }
        }
        Value::Array(items) => items.iter_mut().for_each(with_times_in_utc),
        Value::Object(fields) => fields.values_mut().for_each(with_times_in_utc),
        _ => {}
    }
}

/// The runs of digits that a parser of JSON may round.
fn long_numbers(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    json.split(|byte| !byte.is_ascii_digit()).filter(|digits| digits.len() >= i64::MAX.ilog10() as usize)
}

impl TruncatedList<Address> {
    pub(super) fn push_once(&mut self, address: &Address) {
        if !self.first.contains(address) {
            self.push(address.clone());
        }
    }
}

impl TruncatedList<(u64, JournalGap)> {
    /// Extends the last gap if this one continues it, as after a rare call.
    pub(super) fn push_gap(&mut self, from_unix_ms: u64, gap: &JournalGap) {
        match self.first.last_mut() {
            Some((_, last)) if last.cause == gap.cause && from_unix_ms < last.until_unix_ms => {
                last.until_unix_ms = last.until_unix_ms.max(gap.until_unix_ms);
            }
            _ => self.push((from_unix_ms, gap.clone())),
        }
    }
}

impl<T> TruncatedList<T> {
    pub(super) fn push(&mut self, item: T) {
        self.count += 1;
        if self.first.len() < LISTED_MAX {
            self.first.push(item);
        }
    }
}

impl<T> Default for TruncatedList<T> {
    fn default() -> Self {
        Self { first: Vec::new(), count: 0 }
    }
}
