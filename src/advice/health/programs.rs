//! Problems of the programs that serve functions, on this board or in a `fogfun replica`.

use std::collections::BTreeMap;

use fogfun_core::admin::sentences::{cause_and_remedy, serves_classes};
use fogfun_core::admin::status::{HostStatus, ProgramStatus};
use fogfun_core::admin::{EndpointStatus, ProgramState};

use super::stalls::StalledProgram;
use super::{
    AlarmKind, GRACE_MS, HANGS_AFTER_MS, Problem, Status, UnixTimeConverter, because, followed_by,
    short_with_remedy,
};

/// Returns one problem per program that keeps exiting or hanging, or that runs without serving.
pub(super) fn check_programs(node: &HostStatus, stalls: &[StalledProgram<'_>]) -> Vec<Problem> {
    let problem = |program: &ProgramStatus| {
        let halts = stalls.iter().any(|stall| stall.program == program.program);
        Some(Problem { halts, ..ProgramFault::from_status(program)?.problem(program) })
    };
    node.programs.iter().filter_map(problem).collect()
}

/// Returns a problem while `fogfun dev` runs other code than the developer has saved.
pub(super) fn check_reload(node: &HostStatus) -> Option<Problem> {
    let lines = node.reload_error.clone()?;
    let headline = "Your last edit was not loaded, so the previous code still runs";
    let error = lines.split_whitespace().collect::<Vec<_>>().join(" ");
    let text = followed_by(headline.to_owned(), &short_with_remedy(&error));

    let advice = "Fix the error and save again. The terminal of `fogfun dev` shows all of it.";
    let printed = lines.contains('\n').then_some(super::PrintedError { headline, lines });
    Some(Problem { printed, ..Problem::new(AlarmKind::NotReloaded, text, advice) })
}

/// Returns one problem per distinct error of the `fogfun replica` processes, however many of them have it.
pub(super) fn check_replicas(node: &HostStatus) -> Vec<Problem> {
    let mut urls = BTreeMap::<&str, Vec<&str>>::new();
    for replica in node.replicas.iter().filter(|replica| replica.trouble_ms >= GRACE_MS) {
        if let Some(trouble) = &replica.trouble {
            urls.entry(trouble).or_default().push(&replica.url);
        }
    }
    let problem = |(trouble, urls): (&str, Vec<&str>)| {
        let text = because(format!("The node does not use the replica at {}", urls.join(", ")), trouble);
        let advice = "Nothing is lost. Start that replica with the node's code, time zone and secret, or read its log. During an update this is normal.";
        Problem::new(AlarmKind::ReplicaDown, text, advice)
    };
    urls.into_iter().map(problem).collect()
}

/// Returns a problem if a proxy in front of the `fogfun replica` processes refuses a call.
pub(super) fn check_refused_call(status: &Status) -> Option<Problem> {
    let mut endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    let refused = endpoints.find_map(|endpoint| endpoint.refused.as_ref())?;
    let text = because("A proxy in front of the replicas refuses a call".to_owned(), refused);
    let advice = "That id's messages wait, and nothing is lost. Correct the proxy. If the status is 413, \
        raise its request size limit.";
    Some(Problem::new(AlarmKind::ReplicaDown, text, advice))
}

/// Returns a clause to append to a problem's text, naming each `fogfun replica` with a long-unanswered call.
/// Empty if there is none.
pub(super) fn slow_replicas(node: &HostStatus) -> String {
    let slow = node.replicas.iter().filter(|it| it.oldest_call_ms.is_some_and(|ms| ms >= HANGS_AFTER_MS));
    let urls: Vec<&str> = slow.map(|replica| replica.url.as_str()).collect();
    if urls.is_empty() { String::new() } else { format!("; calls wait at the replica {}", urls.join(", ")) }
}

/// Returns one problem per program that answers no calls, unless a known fault of the program explains that.
pub(super) fn check_stalls(
    node: &HostStatus,
    clock: &UnixTimeConverter,
    stalls: &[StalledProgram<'_>],
) -> Vec<Problem> {
    let has_fault =
        |name| node.programs.iter().any(|it| it.program == name && ProgramFault::from_status(it).is_some());
    stalls
        .iter()
        .filter(|stall| !has_fault(stall.program))
        .map(|stall| stall.problem(clock, &slow_replicas(node)))
        .collect()
}

/// Whether the endpoint is down because of a fault of its program, which is reported as a separate problem.
pub(super) fn explains_outage(node: &HostStatus, endpoint: &EndpointStatus) -> bool {
    let program = node.programs.iter().find(|program| endpoint.program.as_ref() == Some(&program.program));
    program.and_then(ProgramFault::from_status).is_some_and(|fault| fault != ProgramFault::KeepsEnding)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProgramFault {
    EndsAtEveryMessage,
    DoesNotRun,
    Hangs,
    Silent,
    /// The program keeps exiting, but answers calls in between.
    KeepsEnding,
}

impl ProgramFault {
    fn from_status(program: &ProgramStatus) -> Option<Self> {
        let is_serving = program.state == ProgramState::Serving;
        let ends_again =
            program.ended.is_some() && program.pause_ms.is_some_and(|ms| ms >= ENDS_AGAIN_PAUSE_MS);
        if program.ends_at_every_message() {
            Some(Self::EndsAtEveryMessage)
        } else if ends_again && !is_serving {
            Some(Self::DoesNotRun)
        } else if program.keeps_hanging() {
            Some(Self::Hangs)
        } else if !is_serving && program.for_ms.is_some_and(|ms| ms > GRACE_MS) {
            Some(Self::Silent)
        } else {
            program.keeps_ending.is_some().then_some(Self::KeepsEnding)
        }
    }

    fn problem(self, program: &ProgramStatus) -> Problem {
        let name = &program.program;
        match self {
            Self::EndsAtEveryMessage => {
                let text = with_cause(format!("`{name}` keeps exiting, and answers no message"), program);
                let advice = "Fix the program, or the libraries that it uses on this board. The node keeps restarting it.";
                Problem::new(AlarmKind::ProgramFailing, text, advice)
            }
            Self::DoesNotRun => {
                let text = with_cause(format!("The functions in `{name}` do not run"), program);
                let advice = "Fix the program. The node restarts it, its messages wait, and nothing is lost.";
                Problem::new(AlarmKind::ProgramEnded, text, advice)
            }
            Self::Hangs => {
                let text = format!("`{name}` answers no call, although the node has restarted it");
                let advice = "Fix the program, or raise the endpoint's `call` timeout in module.yaml. Its \
                    messages wait, and nothing is lost.";
                Problem::new(AlarmKind::ProgramHung, text, advice)
            }
            Self::Silent if serves_classes(name) => {
                let text = format!("`{name}` is still importing the application");
                let advice = "Its messages wait, and nothing is lost. Large libraries take a while. If this persists, look for a loop or a blocking call outside your classes.";
                Problem::new(AlarmKind::ProgramSilent, text, advice)
            }
            Self::Silent => {
                let text = format!("`{name}` runs, but serves no functions");
                let advice = "It must listen on the socket whose path is in the variable FOGFUN_SOCKET, as `fogfun.serve` does in Python.";
                Problem::new(AlarmKind::ProgramSilent, text, advice)
            }
            Self::KeepsEnding => {
                let text = with_cause(format!("`{name}` keeps exiting"), program);
                let advice = "Fix the program: a message that crashes it at every attempt becomes a dead \
                    letter, but a result that crashes the function of an output waits. This alarm clears \
                    once the program has run for 30 s.";
                Problem::new(AlarmKind::ProgramKeepsEnding, text, advice)
            }
        }
    }
}

/// Appends why the program last exited. The program's own words may be shortened, but never the remedy.
fn with_cause(what: String, program: &ProgramStatus) -> String {
    let why = program.ended.as_deref().or(program.keeps_ending.as_deref()).unwrap_or_default();
    let (cause, remedy) = cause_and_remedy(why, &program.remedy);
    because(what, cause) + remedy
}

/// A restart delay this long means that the program has exited several times in a row.
const ENDS_AGAIN_PAUSE_MS: u64 = 1_000;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::health::judge;

    #[test]
    fn no_dead_letter_is_promised_for_a_result_that_crashes_the_program() {
        let advice = ProgramFault::KeepsEnding.problem(&ProgramStatus::default()).advice;
        assert!(advice.contains("a result that crashes the function of an output waits"), "{advice}");
    }

    /// The problems of a node with the program `f.py`, while `endpoint` has been down for long.
    fn problems(mut program: Value, mut endpoint: Value) -> Vec<Problem> {
        program["program"] = "f.py".into();
        endpoint["down_since_ms"] = 0.into();
        let node = json!({ "serving": true, "runtime_ms": 60_000, "programs": [program] });
        judge(&json!({ "node": node, "workers": [{ "endpoints": [endpoint] }] }).into(), 0).problems
    }

    fn away() -> Value {
        json!({ "state": "away", "ended": "SyntaxError", "pause_ms": 1_600 })
    }

    #[test]
    fn a_program_that_keeps_ending_is_told_once_and_one_that_comes_back_is_not() {
        let kinds = |program: Value| -> Vec<AlarmKind> {
            problems(program, json!({ "program": "f.py" })).into_iter().map(|problem| problem.kind).collect()
        };
        let ended = |state: &str, pause_ms: u64| json!({ "state": state, "ended": "SyntaxError", "pause_ms": pause_ms });
        assert_eq!(kinds(away()), ["program-ended"]);
        assert_eq!(kinds(ended("away", 100)), ["endpoint-down"]);
        assert_eq!(kinds(ended("serving", 1_600)), ["endpoint-down"]);
        let keeps_ending = json!({ "state": "away", "keeps_ending": "signal: 11" });
        assert_eq!(kinds(keeps_ending), ["endpoint-down", "program-keeps-ending"]);
        assert_eq!(kinds(json!({ "state": "starting", "for_ms": 6_000 })), ["program-silent"]);
        let hung = |count: u32| json!({ "state": "serving", "hangs_in_a_row": count });
        assert_eq!([kinds(hung(2)), kinds(hung(3))], [["endpoint-down"], ["program-hung"]]);
    }

    #[test]
    fn classes_that_start_slowly_are_not_told_to_listen_on_a_socket() {
        let program = json!({ "program": "python3 -m fogfun app.py", "state": "starting", "for_ms": 6_000 });
        let problems =
            judge(&json!({ "node": { "serving": true, "programs": [program] } }).into(), 0).problems;
        assert_eq!(problems[0].text, "`python3 -m fogfun app.py` is still importing the application");
        assert!(!problems[0].advice.contains("socket"), "{problems:?}");
    }

    #[test]
    fn only_the_server_behind_a_url_is_for_the_user_to_start() {
        let is_told_to_start = |endpoint: Value| {
            problems(json!({ "state": "serving" }), endpoint)[0].advice.starts_with("Start the program")
        };
        assert!(is_told_to_start(json!({ "url": "http://b/f" })));
        assert!(!is_told_to_start(json!({ "program": "f.py" })));
    }

    #[test]
    fn a_broken_program_does_not_hide_that_another_endpoint_is_down() {
        let error = "a/f/1 at http://b/f, attempt 3: `b` is unknown";
        let server = json!({ "url": "http://b/f", "last_error": error });
        let other_program = json!({ "url": "`g.py`", "program": "g.py" });
        for endpoint in [server, other_program] {
            let kinds: Vec<_> = problems(away(), endpoint).into_iter().map(|problem| problem.kind).collect();
            assert_eq!(kinds, ["endpoint-down", "program-ended"]);
        }
    }

    #[test]
    fn a_long_cause_is_shortened_and_its_remedy_is_not() {
        let remedy = "; add it to requirements.txt";
        let mut program = away();
        program["ended"] = format!("{}{remedy}", "x".repeat(500)).into();
        program["remedy"] = remedy.into();
        let text = problems(program, json!({ "program": "f.py" })).remove(0).text;
        assert!(text.ends_with("x…; add it to requirements.txt"), "{text}");
    }
}
