//! Questions that the node has answered with a failure. They leave no dead letter and no waiting result.

use std::collections::BTreeMap;

use super::{AlarmKind, Clock, Need, Status, because, short_with_remedy};

/// Returns one need for each egress or function type.
pub(super) fn of_questions(status: &Status, clock: &Clock) -> Vec<Need> {
    let all = status.workers.iter().flat_map(|worker| &worker.failed_questions);
    let mut by_asked = BTreeMap::new();
    for failed in all.filter(|failed| clock.age_ms(failed.last_ms) < SHOWN_MS) {
        by_asked.entry(&failed.asked).or_insert((0, &failed.reason)).0 += failed.count;
    }
    let need = |(asked, (count, reason)): (&String, (u64, &String))| {
        let what = match count {
            1 => format!("A question to {asked} has failed"),
            _ => format!("{count} questions to {asked} have failed"),
        };
        Need::new(AlarmKind::QuestionsFailing, because(what, &short_with_remedy(reason)), ADVICE)
    };
    by_asked.into_iter().map(need).collect()
}

const ADVICE: &str = "The askers have gone on without an answer, and `fogfun why` shows each. Mend the service or \
    the function. This notice ends after an hour, or with a service's next answer.";
/// Chosen: a monitor that polls `status` sees it, and one failure does not stay for days.
const SHOWN_MS: u64 = 3_600_000;
