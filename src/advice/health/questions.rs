//! Reports failed questions (requests that await an answer), which other rules miss because they leave no
//! dead letter or waiting result.

use std::collections::BTreeMap;

use fogfun_core::admin::questions::{FailedQuestions, QuestionFailure};
use fogfun_core::admin::sentences::is_ended_by_operator;

use super::{AlarmKind, Problem, Status, UnixTimeConverter, followed_by, short_with_remedy};

/// Returns one problem per cause of failed requests, and per egress or function type that they were sent to.
pub(super) fn check_questions(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut by_asked = BTreeMap::new();
    for failed in recent_failures(status, clock) {
        by_asked.entry((&failed.asked, failed.cause)).or_insert((0, failed)).0 += failed.count;
    }
    let mut problems = Vec::new();
    for ((asked, cause), (count, failed)) in by_asked {
        let what = match (cause, count) {
            (QuestionFailure::Unread, 1) => format!("An answer from {asked} could not be read"),
            (QuestionFailure::Unread, _) => format!("{count} answers from {asked} could not be read"),
            (_, 1) => format!("A question to {asked} failed"),
            _ => format!("{count} questions to {asked} failed"),
        };
        let is_function = status.connectors().any(|it| it.name == *asked && it.asks_function());
        let advice = match cause {
            QuestionFailure::Unanswered if is_function => advice_for_function(failed),
            QuestionFailure::Overload if is_function => OF_OVERLOADED_FUNCTION,
            QuestionFailure::Unanswered if is_at_limit(failed) => OF_LIMIT,
            QuestionFailure::Unanswered if failed.is_crowded => OF_CROWDED,
            QuestionFailure::Unanswered if status.is_on_flink() => OF_FAILED_ON_FLINK,
            QuestionFailure::Unanswered => OF_FAILED,
            QuestionFailure::Overload => OF_OVERLOAD,
            QuestionFailure::Unread if status.is_on_flink() => OF_UNREAD_ON_FLINK,
            QuestionFailure::Unread => OF_UNREAD,
        };
        problems.push(Problem::new(
            AlarmKind::QuestionsFailing,
            followed_by(what, &short_with_remedy(&failed.reason)),
            advice,
        ));
    }
    problems.extend(check_late_answers(status));
    problems
}

fn advice_for_function(failed: &FailedQuestions) -> &'static str {
    if is_ended_by_operator(&failed.reason) {
        OF_GIVEN_UP
    } else if failed.has_raised {
        OF_FAILED_FUNCTION
    } else {
        OF_UNANSWERED_FUNCTION
    }
}

/// Whether the asked object has reached a limit on its own open questions. The worker counts that like any
/// other unanswered question, so only the reason tells it. The objects of Rust and Python use these words.
fn is_at_limit(failed: &FailedQuestions) -> bool {
    ["this id would wait for ", "the open questions of this id would exceed "]
        .iter()
        .any(|words| failed.reason.contains(words))
}

fn check_late_answers(status: &Status) -> impl Iterator<Item = Problem> {
    let mut counts = BTreeMap::new();
    for late in status.workers.iter().flat_map(|worker| &worker.late_answers) {
        *counts.entry(&late.asked).or_insert(0) += late.count;
    }
    counts.into_iter().map(|(asked, count)| {
        let text = format!("{count} answers from {asked} came too late, and were dropped");
        Problem::new(AlarmKind::QuestionsFailing, text, OF_LATE)
    })
}

pub(super) fn recent_failures<'a>(
    status: &'a Status,
    clock: &UnixTimeConverter,
) -> impl Iterator<Item = &'a FailedQuestions> {
    let all = status.workers.iter().flat_map(|worker| &worker.failed_questions);
    all.filter(|failed| clock.age_ms(failed.last_ms) < SHOWN_MS)
}

const OF_FAILED: &str = "The callers continued without an answer, and `fogfun why` shows each failure. Fix \
    the service or the function. This notice clears after an hour, or when the service answers again.";
const OF_FAILED_ON_FLINK: &str = "The callers continued without an answer. Fix the service or the function. \
    This notice clears after an hour, or when the service answers again.";
const OF_GIVEN_UP: &str = "The callers continued without an answer. This notice clears after an hour, or when \
    the function answers again.";
const OF_FAILED_FUNCTION: &str = "The callers continued without an answer. Fix the cause of this error. This \
    notice clears after an hour, or when the function answers again.";
const OF_UNANSWERED_FUNCTION: &str = "The callers continued without an answer. If calls hang, set timeouts in \
    the function. If callers wait behind a slow call, raise `requests_max`; the calls must then share no \
    connection. If the output has a `rate`, raise it, or ask less often. This notice clears after an hour, or \
    when the function answers again.";
const OF_OVERLOADED_FUNCTION: &str = "The function was not called, and the callers were told so. Make it faster, \
    or ask with a longer timeout. Or raise `requests_max`; the calls must then share no connection. If the \
    output has a `rate`, raise that too. This notice clears after an hour.";
pub(super) const OF_SLOW_ASKED_FUNCTION: &str = "Each question waits until its timeout. Make the function faster, \
    and set timeouts in it. If other callers wait, raise `requests_max`, so that calls for different ids run \
    together. The calls must then share no connection. If the output has a `rate`, raise that too.";
const OF_LIMIT: &str = "The callers continued without an answer. The asked object had reached FogFun's limit \
    on its own open questions, so it did not pass these on. Let it keep an answer in a field instead of asking \
    each time, or spread the questions over more ids. This notice clears after an hour.";
const OF_CROWDED: &str = "The server answered other requests, so it may handle only one at a time. Lower the \
    egress's `requestsMax` (`requests_max` in Python and Rust), for example to 1. Then only the excess \
    questions fail, without being sent. If that causes more failures, undo it: some of the target devices \
    are down.";
const OF_OVERLOAD: &str = "The questions were not sent, and their callers were told so. Ask less often, or \
    with a longer timeout. If the service can handle more requests from different ids, raise the egress's \
    `rate` or `requestsMax` (`requests_max` in Python and Rust). This notice clears after an hour.";
const OF_LATE: &str = "The questions ran, but their callers had timed out or were removed. After timeouts, \
    raise the timeout, or let the caller undo its question. If a caller uses `forget()`, let it wait for its \
    last continuation. This notice clears ten minutes after the last late answer.";
const OF_UNREAD: &str = "The callers got a failure instead, and `fogfun why` shows each answer. Correct the \
    type of the answer, or ask for less data. This notice clears after an hour, or with a restart.";
const OF_UNREAD_ON_FLINK: &str = "The callers got a failure instead. Correct the type of the answer, or ask \
    for less data. This notice clears after an hour, or with a restart.";
/// How long a failed question (a request that awaits an answer) is reported. Chosen: a monitor that polls
/// `status` sees it, and one failure does not stay for days.
const SHOWN_MS: u64 = 3_600_000;
