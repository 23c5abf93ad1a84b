//! Finds the function programs that answer no call although several function ids wait, whatever the cause.
//!
//! A single waiting id does not count, because its call may just be slow. Neither do ids whose methods have
//! taken that long before.

use std::collections::BTreeMap;

use fogfun_core::admin::{EndpointStatus, MethodStatus};

use super::{AlarmKind, Problem, Status, UnixTimeConverter};
use crate::methods::joined;

/// A program that serves functions but answers no calls, so that all their ids wait.
pub(super) struct StalledProgram<'a> {
    pub(super) program: &'a str,
    /// The runtime time since which ids have waited without the program answering any call.
    since_ms: u64,
    waiting: u64,
    /// The function type and id of the oldest unanswered call.
    oldest: Option<&'a str>,
    has_replicas: bool,
}

pub(super) fn find<'a>(status: &'a Status, clock: &UnixTimeConverter) -> Vec<StalledProgram<'a>> {
    let mut by_program = BTreeMap::<&str, Vec<&EndpointStatus>>::new();
    for endpoint in status.workers.iter().flat_map(|worker| &worker.endpoints) {
        if let Some(program) = &endpoint.program {
            by_program.entry(program).or_default().push(endpoint);
        }
    }
    let has_replicas = !status.node.replicas.is_empty();
    by_program
        .iter()
        .filter_map(|(program, endpoints)| StalledProgram::new(program, endpoints, has_replicas, clock))
        .collect()
}

impl<'a> StalledProgram<'a> {
    fn new(
        program: &'a str,
        endpoints: &[&'a EndpointStatus],
        has_replicas: bool,
        clock: &UnixTimeConverter,
    ) -> Option<Self> {
        let answered_ms = endpoints.iter().filter_map(|endpoint| endpoint.answered_ms).max().unwrap_or(0);
        let methods = joined(endpoints.iter().copied());
        let mut overdue = Vec::new();
        for method in &methods {
            let silences = method.waiting_since_ms.iter().map(|since| answered_ms.max(*since));
            overdue.extend(silences.filter(|since| clock.age_ms(*since) >= grace_ms(method)));
        }
        if overdue.len() < 2 {
            return None;
        }
        let calls = endpoints.iter().filter_map(|it| it.unanswered_since_ms.zip(it.unanswered.as_deref()));
        Some(Self {
            program,
            since_ms: overdue.into_iter().min()?,
            waiting: methods.iter().map(|method| method.waiting).sum(),
            oldest: calls.min().map(|(_, address)| address),
            has_replicas,
        })
    }

    /// Describes the stall for `status`. The clause `slow_replicas` is appended to the text.
    pub(super) fn problem(&self, clock: &UnixTimeConverter, slow_replicas: &str) -> Problem {
        let Self { program, waiting, .. } = self;
        let mut text = format!("`{program}` answers no call, although {waiting} ids wait");
        if let Some(address) = self.oldest {
            text = format!("{text}; the oldest call is for {address}");
        }
        let advice = if self.has_replicas {
            "Nothing is lost. Read the logs of the replicas: the program may keep exiting there, or hang."
        } else {
            "Nothing is lost. Look for a call without a timeout that holds a lock, or that blocks in an \
             `async` function. The node restarts a hung program automatically, which takes minutes unless \
             you lower the `call` timeout in module.yaml."
        };
        let problem = Problem::new(AlarmKind::EndpointSlow, text + slow_replicas, advice).halting();
        Problem { since_ms: clock.wall(self.since_ms), ..problem }
    }
}

/// How long a method's calls may stay unanswered before they count as stalled: twice its longest call so far,
/// and at least `STALLED_AFTER_MS`.
fn grace_ms(method: &MethodStatus) -> u64 {
    method.longest_ms.unwrap_or(0).saturating_mul(2).max(STALLED_AFTER_MS)
}

/// The least time without an answer before a program counts as stalled. Chosen: equal to the time after which
/// waiting results count as stuck.
const STALLED_AFTER_MS: u64 = 30_000;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::health::{HealthReport, judge};
    use crate::health_check::{FailedCheck, check};

    /// A node at the runtime time 100 s, with one worker for each endpoint.
    fn status(mut node: Value, endpoints: &[Value]) -> Status {
        node["serving"] = true.into();
        node["runtime_ms"] = 100_000.into();
        node["control"]["epoch_committed"] = 1.into();
        let workers: Vec<_> = endpoints.iter().map(|endpoint| json!({ "endpoints": [endpoint] })).collect();
        json!({ "node": node, "workers": workers }).into()
    }

    fn judged(endpoints: &[Value]) -> HealthReport {
        judge(&status(json!({}), endpoints), 0)
    }

    fn with(method: Value) -> Value {
        json!({ "url": "`f.py`", "program": "f.py", "methods": [method] })
    }

    /// A worker on which one id has waited since that second.
    fn waits(second: u64) -> Value {
        let mut endpoint = with(json!({ "name": "m", "waiting": 1, "waiting_since_ms": [second * 1_000] }));
        endpoint["unanswered_since_ms"] = (second * 1_000).into();
        endpoint["unanswered"] = format!("a/f/{second}").into();
        endpoint
    }

    #[test]
    fn two_ids_without_an_answer_for_30_s_are_a_stall_that_names_the_oldest_call() {
        let report = judged(&[waits(70), waits(60)]);
        assert_eq!(report.headline, "Stalled: 1 problem needs attention");
        let text = "`f.py` answers no call, although 2 ids wait; the oldest call is for a/f/60";
        assert_eq!(report.problems[0].text, text);
    }

    #[test]
    fn the_advice_for_a_stall_of_replicas_names_their_logs() {
        let status = status(json!({ "replicas": [{ "url": "http://attic/" }] }), &[waits(70), waits(60)]);
        assert!(judge(&status, 0).problems[0].advice.contains("the logs of the replicas"));
    }

    #[test]
    fn a_replica_that_leaves_a_call_unanswered_is_named_with_and_without_a_stall() {
        let replicas = json!([
            { "url": "http://attic/", "oldest_call_ms": 30_000 },
            { "url": "http://cellar/", "oldest_call_ms": 20 },
        ]);
        for endpoints in [&[waits(70)][..], &[waits(70), waits(60)]] {
            let problems = judge(&status(json!({ "replicas": replicas }), endpoints), 0).problems;
            assert!(problems[0].text.ends_with("; calls wait at the replica http://attic/"), "{problems:?}");
        }
    }

    #[test]
    fn one_id_that_hangs_is_no_stall_even_while_another_call_is_under_way() {
        assert!(!judged(&[waits(0)]).is_stalled());
        assert!(!judged(&[waits(0), waits(71)]).is_stalled());
    }

    #[test]
    fn an_answer_to_any_worker_ends_the_stall() {
        let answered = |ms: u64| json!({ "program": "f.py", "answered_ms": ms });
        assert!(judged(&[waits(0), waits(0), answered(70_000)]).is_stalled());
        assert!(!judged(&[waits(0), waits(0), answered(71_000)]).is_stalled());
    }

    #[test]
    fn only_the_waiting_methods_own_past_excuses_it_and_not_forever() {
        let took = |name: &str| with(json!({ "name": name, "longest_ms": 40_000 }));
        assert!(!judged(&[waits(50), waits(50), took("m")]).is_stalled());
        assert!(judged(&[waits(50), waits(50), took("other")]).is_stalled());
        assert!(judged(&[waits(20), waits(20), took("m")]).is_stalled());
    }

    #[test]
    fn a_known_fault_of_the_program_explains_its_stall() {
        let program =
            json!({ "program": "f.py", "state": "away", "ended": "SyntaxError", "pause_ms": 1_600 });
        let problems = judge(&status(json!({ "programs": [program] }), &[waits(0), waits(0)]), 0).problems;
        let kinds: Vec<_> = problems.iter().map(|problem| (problem.kind, problem.halts)).collect();
        assert_eq!(kinds, [(AlarmKind::ProgramEnded, true)]);
    }

    #[test]
    fn a_stalled_program_neither_fails_the_health_check_nor_hides_what_does() {
        let checked = |node: Value| {
            let status = status(node, &[waits(0), waits(0)]);
            check(&status, &judge(&status, 0))
        };
        assert!(checked(json!({})).is_ok());
        let hung_commit = checked(json!({ "control": { "committing_since_ms": 0 } }));
        assert!(matches!(hung_commit, Err(FailedCheck::Stalled(_))));
    }
}
