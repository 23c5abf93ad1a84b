//! Questions that have ended in a failure. They leave no dead letter and no waiting result.

use std::collections::BTreeMap;

use fogfun_core::admin::questions::{FailedQuestions, QuestionFailure};

use super::{AlarmKind, Clock, Problem, Status, because, short_with_remedy};

/// Returns one problem for each egress or function type, and each cause.
pub(super) fn of_questions(status: &Status, clock: &Clock) -> Vec<Problem> {
    let mut by_asked = BTreeMap::new();
    for failed in recent_failures(status, clock) {
        by_asked.entry((&failed.asked, failed.cause)).or_insert((0, failed)).0 += failed.count;
    }
    let mut problems = Vec::new();
    for ((asked, cause), (count, failed)) in by_asked {
        let what = match (cause, count) {
            (QuestionFailure::Unread, 1) => format!("An answer of {asked} was not read"),
            (QuestionFailure::Unread, _) => format!("{count} answers of {asked} were not read"),
            (_, 1) => format!("A question to {asked} has failed"),
            _ => format!("{count} questions to {asked} have failed"),
        };
        let advice = match cause {
            QuestionFailure::Unanswered if failed.is_crowded => OF_CROWDED,
            QuestionFailure::Unanswered => OF_FAILED,
            QuestionFailure::Overload => OF_OVERLOAD,
            QuestionFailure::Unread => OF_UNREAD,
        };
        problems.push(Problem::new(
            AlarmKind::QuestionsFailing,
            because(what, &short_with_remedy(&failed.reason)),
            advice,
        ));
    }
    problems
}

pub(super) fn recent_failures<'a>(
    status: &'a Status,
    clock: &Clock,
) -> impl Iterator<Item = &'a FailedQuestions> {
    let all = status.workers.iter().flat_map(|worker| &worker.failed_questions);
    all.filter(|failed| clock.age_ms(failed.last_ms) < SHOWN_MS)
}

const OF_FAILED: &str = "The askers have gone on without an answer, and `fogfun why` shows each. Fix the service or \
    the function. This notice ends after an hour, or with a service's next answer.";
const OF_CROWDED: &str = "The server has answered others, so it may serve one request after the other. Lower the egress's \
    `requestsMax` (`requests_max` in Python), for example to 1. Then only the excess fails, and is not sent. \
    If more fail with that, remove it again: some of the targets are dead.";
const OF_OVERLOAD: &str = "They have not left, and their askers know that. Ask less often, or with a longer timeout. \
    If the service can take more from different ids, raise the egress's `requestsMax` or `rate`. This notice ends \
    after an hour.";
const OF_UNREAD: &str = "The askers have got a failure instead, and `fogfun why` shows each answer. Correct the type of \
    the answer, or ask for less. This notice ends after an hour, or with a restart.";
/// Chosen: a monitor that polls `status` sees it, and one failure does not stay for days.
const SHOWN_MS: u64 = 3_600_000;
