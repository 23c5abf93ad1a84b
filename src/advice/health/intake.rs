//! Explains why a node accepts no input, and what to do.

use fogfun_core::admin::IntakeLimit;
use fogfun_core::admin::intake::{CLOSED_GRACE_MS, words};

use super::{AlarmKind, Problem, Status, UnixTimeConverter};

/// Returns a single problem if any worker has stopped accepting records for a while. A full log and too many
/// dead letters are left to more specific rules.
pub(super) fn check_intake(status: &Status, clock: &UnixTimeConverter) -> Option<Problem> {
    let closed = status.workers.iter().filter_map(|worker| worker.intake_closed.as_ref());
    let closed = closed.filter(|closed| !matches!(closed.why, IntakeLimit::Log | IntakeLimit::DeadLetters));
    let first = closed.min_by_key(|closed| closed.since_ms)?;
    let (text, advice) = words(&first.why);
    let problem =
        Problem::new(AlarmKind::NothingComesIn, text.to_owned(), advice).halting().with_command("fogfun top");
    let since_ms = clock.wall(first.since_ms);
    (clock.age_ms(first.since_ms) >= CLOSED_GRACE_MS).then_some(Problem { since_ms, ..problem })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::health::judge;

    #[test]
    fn a_closed_intake_says_why_and_what_to_do() {
        let judged = |why: &str, since_ms: u64| {
            let node = json!({ "serving": true, "runtime_ms": 100_000, "control": { "epoch_committed": 1 } });
            let worker = json!({ "intake_closed": { "why": why, "since_ms": since_ms } });
            judge(&json!({ "node": node, "workers": [{ "intake_closed": null }, worker] }).into(), 1_000_000)
        };
        let report = judged("records", 50_000);
        assert_eq!(report.headline, "Stalled: 1 problem needs attention");
        assert!(report.problems[0].text.contains("wait for a broker"));
        assert_eq!(judged("records", 99_000).headline, "All is well", "not for a moment");
        assert_eq!(judged("log", 50_000).problems, [], "the log says so itself");
    }
}
