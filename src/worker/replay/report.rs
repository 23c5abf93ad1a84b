//! What a replay has found, and the comparison of results.

use fogfun_core::admin::objects::OBJECT_ANSWER_TYPENAME;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::function::effects::StateValue;
use fogfun_core::jiff::Timestamp;
use fogfun_core::journal::{JournalGap, RecordedCall, RecordedEffect, RecordedOutcome, RecordedOutput};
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

    /// Compares a recorded call's results, in order, with the results of the new calls that ran in its place.
    pub(super) fn compare(&mut self, recorded: Option<&RecordedCall>, new: &[RecordedCall], is_race: bool) {
        if recorded.is_some_and(|call| call.skipped.is_none()) {
            new.iter().filter_map(|call| call.skipped.clone()).for_each(|reason| self.skipped.push(reason));
        }
        let mut unmatched: Vec<_> = new.iter().flat_map(results_of).collect();
        let mut expected = recorded.map(results_of).unwrap_or_default();
        // Sort replies before other results on both sides, because a batch that was recorded as one call
        // lists all its replies first.
        unmatched.sort_by_key(|(_, result)| !is_reply(*result));
        expected.sort_by_key(|(_, result)| !is_reply(*result));
        let mut next = 0;
        for (call, result) in expected {
            match unmatched[next..].iter().position(|(_, other)| is_same(result, *other)) {
                Some(skipped) => {
                    next += skipped;
                    let _matched = unmatched.remove(next);
                    self.same_results += 1;
                }
                None => self.add(ComparisonSide::Recorded, call, result, is_race),
            }
        }
        for (call, result) in unmatched {
            self.add(ComparisonSide::New, call, result, is_race);
        }
    }

    fn add(&mut self, side: ComparisonSide, call: &RecordedCall, result: CallResult<'_>, is_race: bool) {
        let Some((message, unix_us)) = call.messages.last().zip(call.unix_us.last()) else { return };
        self.results.push(DifferentResult {
            side,
            unix_ms: unix_us / 1000,
            address: call.address.clone(),
            message: message.clone(),
            is_timer: call.is_timer,
            result: result.cloned().map_err(str::to_owned),
            is_race,
        });
    }
}

type CallResult<'a> = Result<&'a RecordedOutput, &'a str>;

fn results_of(call: &RecordedCall) -> Vec<(&RecordedCall, CallResult<'_>)> {
    let mut results = Vec::new();
    if let RecordedOutcome::GivenUp(reason) = &call.outcome {
        results.push((call, Err(reason.as_str())));
    }
    for effect in call.effects() {
        if let RecordedEffect::Output(output) = effect
            && output.value.typename != OBJECT_ANSWER_TYPENAME
        {
            results.push((call, Ok(output)));
        }
    }
    results
}

fn is_reply(result: CallResult<'_>) -> bool {
    let id = result.ok().and_then(|output| output.to.strip_prefix(REPLY_TYPE.as_str()));
    id.is_some_and(|id| id.starts_with('/'))
}

fn is_same(one: CallResult<'_>, other: CallResult<'_>) -> bool {
    match (one, other) {
        // An egress may have been renamed.
        (
            Ok(RecordedOutput { published: Some(one), .. }),
            Ok(RecordedOutput { published: Some(other), .. }),
        ) => one.0 == other.0 && is_same_content("", [&one.1, &other.1], |_| ()),
        (Ok(one), Ok(other)) => {
            // Ignore tickets: they are internal to the asker, and change if the new code asks more questions.
            if let Some((first, second)) =
                Question::from_value(&one.value).zip(Question::from_value(&other.value))
            {
                return one.to == other.to && first.text() == second.text();
            }
            one.to == other.to
                && one.published == other.published
                && one.value.typename == other.value.typename
                && one.value.value.is_some() == other.value.value.is_some()
                && is_same_content(&one.value.typename, [one.value.bytes(), other.value.bytes()], |_| ())
        }
        // Any two dead letters match, because their reasons contain line numbers and the number of attempts.
        (Err(_), Err(_)) => true,
        _ => false,
    }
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

#[cfg(test)]
mod tests {
    use fogfun_core::journal::RecordRefusal;
    use fogfun_core::value::TypedValue;

    use super::*;

    fn call(receivers: &[&str]) -> RecordedCall {
        let output = |to: &&str| RecordedOutput {
            to: (*to).to_owned(),
            value: TypedValue::default(),
            published: None,
        };
        let outcome =
            RecordedOutcome::Applied(receivers.iter().map(output).map(RecordedEffect::Output).collect());
        let record = Envelope { caller: None, value: TypedValue::default(), headers: None };
        let address = Address::new(REPLY_TYPE, "a").unwrap();
        RecordedCall { outcome, ..RecordedCall::refused(address, record, 0, RecordRefusal::Ignored, "") }
    }

    #[test]
    fn the_reply_of_a_batch_may_come_before_the_results_of_earlier_messages() {
        let reply = format!("{REPLY_TYPE}/1");
        let mut report = ReplayReport::default();
        report.compare(Some(&call(&[&reply, "test/out"])), &[call(&["test/out"]), call(&[&reply])], false);
        assert_eq!((report.same_results, report.results.count), (2, 0));
    }
}
