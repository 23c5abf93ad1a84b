//! Matches the results of the new code with the recorded ones.
//!
//! An edit may move a result to another call, as when a class is split. So a result without a counterpart
//! waits for one. Two results match if they have the same [`Destination`], the same value, and the same
//! *cause time*. That is the time of the record, or the due time of the timer, that began their chain of
//! calls. Unlike the time of a call, it does not depend on how long a message has waited in a mailbox.
//!
//! Invariants:
//! - The matches of a destination never cross, so another order is a difference.
//! - The report gets the differences in the order of their calls.

use std::collections::{BTreeMap, HashMap, VecDeque};

use fogfun_core::admin::objects::OBJECT_ANSWER_TYPENAME;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::journal::{RecordedCall, RecordedEffect, RecordedOutcome, RecordedOutput};
use fogfun_core::limits::Limit;
use foldhash::fast::FixedState;

use super::report::{ComparisonSide, DifferentResult, ReplayReport, is_same_output};

/// The cause times of two function types match if they are closer than this. A timer that has moved to
/// another type is set by another call, and so is due a little earlier or later.
const MOVED_TOLERANCE_MS: u64 = 1_000;
/// Beyond this, the oldest unmatched result counts as different. It has room for the results of a backlog of
/// more than 10,000 small records, whose messages wait behind all of them.
const UNMATCHED_BYTES_MAX: Limit<usize> = Limit { real: 8 << 20, tiny: 8 << 10 };

#[derive(Default)]
pub(super) struct ResultMatcher {
    /// By their numbers, which rise in the order of the calls.
    unmatched: BTreeMap<u64, Unmatched>,
    unmatched_bytes: usize,
    /// The unmatched results that follow the last match of each destination, the oldest first.
    candidates: HashMap<Destination, VecDeque<Candidate>, FixedState>,
    next_number: u64,
}

/// A recorded call, and the new calls that ran in its place. Either may be missing.
pub(super) struct ComparedCalls<'a> {
    pub recorded: Option<&'a RecordedCall>,
    pub new: &'a [RecordedCall],
    /// The cause time, on the runtime clock.
    pub cause_ms: u64,
    pub is_race: bool,
}

/// The results whose order is compared.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Destination {
    Topic(String),
    /// Any other egress, or an operation. The sender's id counts, because it may be part of the URL, of
    /// Kafka's key, or of the delivery to a function.
    Egress {
        name: String,
        id: String,
    },
    /// Replies match only within the calls whose first result has this number.
    Client(u64),
    /// Dead letters match only within the calls whose first result has this number.
    DeadLetters(u64),
}

struct Unmatched {
    destination: Destination,
    result: DifferentResult,
}

#[derive(Clone, Copy)]
struct Candidate {
    number: u64,
    side: ComparisonSide,
    cause_ms: u64,
}

impl ResultMatcher {
    pub(super) fn compare(&mut self, calls: &ComparedCalls<'_>, report: &mut ReplayReport) {
        // Make room first, so that the results of these calls can meet, however large they are.
        self.report_oldest(UNMATCHED_BYTES_MAX.get(), report);

        let first_number = self.next_number;
        let recorded = calls.recorded.map(|call| (ComparisonSide::Recorded, call));
        let new = calls.new.iter().map(|call| (ComparisonSide::New, call));
        for (side, call) in recorded.into_iter().chain(new) {
            for result in results_of(side, call, calls.is_race) {
                let destination = Destination::new(&result, first_number);
                if self.take_counterpart(&destination, &result, calls.cause_ms) {
                    report.same_results += 1;
                } else {
                    self.keep(destination, result, calls.cause_ms);
                }
            }
        }
    }

    /// Reports all unmatched results as different.
    pub(super) fn finish(&mut self, report: &mut ReplayReport) {
        self.report_oldest(0, report);
    }

    fn report_oldest(&mut self, bytes_max: usize, report: &mut ReplayReport) {
        while self.unmatched_bytes > bytes_max
            && let Some((number, Unmatched { destination, result })) = self.unmatched.pop_first()
        {
            self.unmatched_bytes -= bytes_of(&result);
            self.shorten_candidates(&destination, |candidates| {
                candidates.pop_front_if(|candidate| candidate.number == number);
            });
            report.results.push(result);
        }
    }

    /// Removes the oldest result that matches this one, and returns whether there was any.
    fn take_counterpart(
        &mut self,
        destination: &Destination,
        result: &DifferentResult,
        cause_ms: u64,
    ) -> bool {
        let is_counterpart = |candidate: &&Candidate| {
            candidate.side != result.side
                && candidate.cause_ms.abs_diff(cause_ms) < MOVED_TOLERANCE_MS
                && self.unmatched.get(&candidate.number).is_some_and(|Unmatched { result: other, .. }| {
                    let has_moved = other.address.function_type() != result.address.function_type();
                    (has_moved || candidate.cause_ms == cause_ms) && has_same_value(result, other)
                })
        };
        let mut candidates = self.candidates.get(destination).into_iter().flatten();
        let Some(&counterpart) = candidates.find(is_counterpart) else { return false };

        if let Some(matched) = self.unmatched.remove(&counterpart.number) {
            self.unmatched_bytes -= bytes_of(&matched.result);
        }
        // A later match with a result that precedes one of these two would change the order.
        self.shorten_candidates(destination, |candidates| {
            candidates.retain(|it| it.side == counterpart.side && it.number > counterpart.number);
        });
        true
    }

    fn keep(&mut self, destination: Destination, result: DifferentResult, cause_ms: u64) {
        let candidate = Candidate { number: self.next_number, side: result.side, cause_ms };
        self.next_number += 1;
        self.candidates.entry(destination.clone()).or_default().push_back(candidate);
        self.unmatched_bytes += bytes_of(&result);
        self.unmatched.insert(candidate.number, Unmatched { destination, result });
    }

    /// Lets `remove` shorten the candidates of a destination, and forgets a destination that has none left.
    fn shorten_candidates(
        &mut self,
        destination: &Destination,
        remove: impl FnOnce(&mut VecDeque<Candidate>),
    ) {
        let Some(candidates) = self.candidates.get_mut(destination) else { return };
        remove(candidates);
        if candidates.is_empty() {
            self.candidates.remove(destination);
        }
    }
}

impl Destination {
    fn new(result: &DifferentResult, first_number: u64) -> Self {
        match &result.result {
            Err(_) => Self::DeadLetters(first_number),
            Ok(RecordedOutput { published: Some((topic, _)), .. }) => Self::Topic(topic.clone()),
            Ok(output) if is_reply(output) => Self::Client(first_number),
            Ok(output) => Self::Egress { name: output.to.clone(), id: result.address.id().to_owned() },
        }
    }
}

fn results_of(side: ComparisonSide, call: &RecordedCall, is_race: bool) -> Vec<DifferentResult> {
    let Some((message, unix_us)) = call.messages.last().zip(call.unix_us.last()) else { return Vec::new() };
    let described = |result| DifferentResult {
        side,
        unix_ms: unix_us / 1000,
        address: call.address.clone(),
        message: message.clone(),
        is_timer: call.is_timer,
        result,
        is_race,
    };

    let mut results = Vec::new();
    if let RecordedOutcome::GivenUp(reason) = &call.outcome {
        results.push(described(Err(reason.clone())));
    }
    for effect in call.effects() {
        if let RecordedEffect::Output(output) = effect
            && output.value.typename != OBJECT_ANSWER_TYPENAME
        {
            results.push(described(Ok(output.clone())));
        }
    }
    results
}

fn is_reply(output: &RecordedOutput) -> bool {
    output.to.strip_prefix(REPLY_TYPE.as_str()).is_some_and(|id| id.starts_with('/'))
}

fn has_same_value(one: &DifferentResult, other: &DifferentResult) -> bool {
    match (&one.result, &other.result) {
        (Ok(one), Ok(other)) => is_same_output(one, other),
        // Any two dead letters match, because their reasons contain line numbers and the number of attempts.
        (Err(_), Err(_)) => true,
        _ => false,
    }
}

/// Estimates the memory that an unmatched result takes.
fn bytes_of(result: &DifferentResult) -> usize {
    let content_bytes = match &result.result {
        Ok(RecordedOutput { value, published, .. }) => {
            value.heap_bytes() + published.as_ref().map_or(0, |(topic, payload)| topic.len() + payload.len())
        }
        Err(reason) => reason.len(),
    };
    size_of::<Unmatched>() + result.message.value.heap_bytes() + content_bytes
}

#[cfg(test)]
mod tests {
    use fogfun_core::journal::RecordRefusal;
    use fogfun_core::state::value::Envelope;
    use fogfun_core::value::{Address, TypeName, TypedValue};

    use super::ComparisonSide::{New, Recorded};
    use super::*;

    const CHARGER: &str = "park/charger/c1";
    const LEDGER: &str = "park/ledger/c1";
    const SHARED_LEDGER: &str = "park/ledger/all";

    /// Each result is `TO=VALUE`, or `dead`. `TO` is a topic, unless it begins with `park/` or is `reply`.
    fn call(address: &'static str, results: &str) -> RecordedCall {
        let output = |result: &str| {
            let (to, value) = result.split_once('=')?;
            let is_topic = !to.starts_with("park/") && to != "reply";
            Some(RecordedEffect::Output(RecordedOutput {
                to: to.replace("reply", &format!("{REPLY_TYPE}/1")),
                value: TypedValue::new("test/text", value.as_bytes().to_vec()),
                published: is_topic.then(|| (to.to_owned(), value.as_bytes().to_vec().into())),
            }))
        };
        let outcome = match results {
            "dead" => RecordedOutcome::GivenUp("dead".to_owned()),
            _ => RecordedOutcome::Applied(results.split(' ').filter_map(output).collect()),
        };

        let (function_type, id) = address.rsplit_once('/').unwrap();
        let address = Address::new(TypeName::from_static(function_type), id).unwrap();
        let record = Envelope::new(None, TypedValue::default(), None);
        RecordedCall { outcome, ..RecordedCall::refused(address, record, 0, RecordRefusal::Ignored, "") }
    }

    /// Compares calls that each have only one side, and returns the differences, as in `-45 +46`.
    fn differences(calls: &[(ComparisonSide, &'static str, u64, &str)]) -> String {
        let mut report = ReplayReport::default();
        let mut matcher = ResultMatcher::default();
        for &(side, address, cause_ms, results) in calls {
            let call = call(address, results);
            let (recorded, new) = match side {
                Recorded => (Some(&call), [].as_slice()),
                New => (None, std::slice::from_ref(&call)),
            };
            matcher.compare(&ComparedCalls { recorded, new, cause_ms, is_race: false }, &mut report);
        }
        matcher.finish(&mut report);
        assert!(matcher.candidates.is_empty() && matcher.unmatched.is_empty());

        let text = |it: &DifferentResult| {
            let sign = if it.side == Recorded { '-' } else { '+' };
            let value = it.result.as_ref().map_or_else(|reason| reason.as_bytes(), |it| it.value.bytes());
            format!("{sign}{}", value.escape_ascii())
        };
        report.results.first.iter().map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_result_matches_by_its_destination_and_value_whichever_call_has_sent_it() {
        for (recorded, sender, new, expected) in [
            ("bill=45 bill=90", LEDGER, "bill=45 bill=90", ""),
            ("bill=45", SHARED_LEDGER, "bill=45", ""),
            ("bill=45 state=free", LEDGER, "state=free bill=45", ""),
            ("park/write=45", LEDGER, "park/write=45", ""),
            ("bill=45 bill=90", LEDGER, "bill=46 bill=90", "-45 +46"),
            ("bill=45 bill=90", LEDGER, "bill=90 bill=45", "-45 +45"),
            ("bill=45", LEDGER, "bill=45 bill=45", "+45"),
            ("bill=45", LEDGER, "invoice=45", "-45 +45"),
            ("park/write=45", SHARED_LEDGER, "park/write=45", "-45 +45"),
            ("reply=45", LEDGER, "reply=45", "-45 +45"),
            ("dead", LEDGER, "dead", "-dead +dead"),
        ] {
            let found = differences(&[(Recorded, CHARGER, 0, recorded), (New, sender, 0, new)]);
            assert_eq!(found, expected, "{recorded} against {new} of {sender}");
        }
    }

    #[test]
    fn only_a_result_of_another_function_type_may_have_a_slightly_different_cause_time() {
        for (sender, cause_ms, expected) in
            [(LEDGER, 999, ""), (LEDGER, 1_000, "-1 +1"), (CHARGER, 1, "-1 +1")]
        {
            assert_eq!(
                differences(&[(Recorded, CHARGER, 0, "on=1"), (New, sender, cause_ms, "on=1")]),
                expected
            );
        }
    }

    #[test]
    fn a_result_that_a_later_one_of_its_topic_has_overtaken_differs() {
        let calls = [
            (New, CHARGER, 0, "bill=45"),
            (Recorded, CHARGER, 0, "bill=90"),
            (New, CHARGER, 0, "bill=90"),
            (Recorded, LEDGER, 0, "bill=45"),
        ];
        assert_eq!(differences(&calls), "+45 -45");
    }

    #[test]
    fn a_result_waits_only_while_the_unmatched_ones_fit_their_bound() {
        let large = format!("photo={}", "x".repeat(UNMATCHED_BYTES_MAX.get()));
        let calls =
            [(Recorded, CHARGER, 0, "bill=45"), (New, LEDGER, 0, &large), (New, LEDGER, 0, "bill=45")];
        assert!(differences(&calls).starts_with("-45 +xxx"));
    }

    #[test]
    fn the_reply_of_a_batch_may_come_before_the_results_of_earlier_messages() {
        let recorded = call(CHARGER, "reply=1 park/out=2");
        let new = [call(CHARGER, "park/out=2"), call(CHARGER, "reply=1")];
        let calls = ComparedCalls { recorded: Some(&recorded), new: &new, cause_ms: 0, is_race: false };
        let mut report = ReplayReport::default();
        let mut matcher = ResultMatcher::default();
        matcher.compare(&calls, &mut report);
        matcher.finish(&mut report);
        assert_eq!((report.same_results, report.results.count), (2, 0));
    }
}
