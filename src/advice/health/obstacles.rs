//! What would keep a board of a cluster from serving as the active one, and boards whose code differs.
//!
//! Each board sends its obstacles to a takeover to the others, so the status of any board reports them all.

use std::collections::BTreeMap;

use fogfun_core::admin::status::{BoardStatus, ClusterStatus, FaultStatus};
use fogfun_core::admin::{FaultKind, ProgramState, Status};

use super::{AlarmKind, GRACE_MS, Platform, Problem, THIS_BOARD, because, check_programs, judge, pod};

/// Returns the faults of this board's programs and calls that would keep it from serving.
pub fn seen(status: &Status) -> Vec<FaultStatus> {
    let Some(replica) = status.node.replicas.first() else { return find_own_faults(status) };
    // All boards call the same `fogfun replica` processes, so their failures count against this board only if
    // it can use none of them.
    let mut own = status.clone();
    own.workers.iter_mut().for_each(|worker| worker.endpoints.retain(|endpoint| endpoint.program.is_none()));
    let mut obstacles = find_own_faults(&own);
    if status.node.replicas.iter().all(|replica| replica.is_down && replica.trouble_ms >= GRACE_MS) {
        let text = because("No replica serves".to_owned(), replica.trouble.as_deref().unwrap_or_default());
        obstacles.push(FaultStatus { kind: FaultKind::NoFunctions, text });
    }
    obstacles
}

fn find_own_faults(status: &Status) -> Vec<FaultStatus> {
    let node = &status.node;
    let problems = if node.serving { judge(status, 0).problems } else { check_programs(node, &[]) };
    // If a message crashed the program, a takeover does not help: the next board would get the same message,
    // and count its attempts from zero.
    let mut absent = node.programs.iter().filter(|program| program.state != ProgramState::Serving);
    let is_slow_start_expected = absent.all(|program| program.restarts_after_message);
    let obstacle = |problem: Problem| {
        let kind = match problem.kind {
            AlarmKind::ProgramSilent if is_slow_start_expected => return None,
            AlarmKind::ProgramEnded | AlarmKind::ProgramSilent => FaultKind::NoFunctions,
            AlarmKind::EndpointDown
            | AlarmKind::EndpointFailing
            | AlarmKind::ProgramHung
            | AlarmKind::ProgramFailing => FaultKind::FunctionsFail,
            _ => return None,
        };
        Some(FaultStatus { kind, text: problem.text })
    };
    problems.into_iter().filter_map(obstacle).collect()
}

/// Returns one problem per reason why boards could not take over, however many boards share it. Omits damage,
/// which `check_faults` reports, and this board's reasons that are already in `reported`.
pub(super) fn check_obstacles(cluster: &ClusterStatus, reported: &[Problem]) -> Vec<Problem> {
    let is_reported = |board: &BoardStatus, kind: &FaultKind| {
        let describes = |problem: &Problem| match kind {
            FaultKind::NoBroker => matches!(problem.kind, AlarmKind::Disconnected | AlarmKind::PeerAway),
            _ => problem.kind.is_of_remote_functions(),
        };
        *kind == FaultKind::Damaged || board.name == THIS_BOARD && reported.iter().any(describes)
    };
    let mut boards = BTreeMap::<(&str, &str), Vec<&str>>::new();
    for board in &cluster.boards {
        for obstacle in board.obstacles.iter().filter(|obstacle| !is_reported(board, &obstacle.kind)) {
            boards.entry((obstacle.kind.as_str(), &obstacle.text)).or_default().push(&board.name);
        }
    }
    boards
        .into_iter()
        .map(|((kind, text), names)| describe_obstacle(&kind.into(), text, &names.join(", ")))
        .collect()
}

fn describe_obstacle(kind: &FaultKind, text: &str, names: &str) -> Problem {
    let (when, advice) = match kind {
        FaultKind::NoBroker => ("", "Check the broker, and the network, password and certificates there."),
        FaultKind::FunctionsFail => {
            (" when last active", "Fix the functions there, then restart the node there.")
        }
        _ => (
            "",
            "Fix the program there, or start it. The node notices that automatically, and its log shows the \
             program's errors.",
        ),
    };
    let verb = if when.is_empty() { "cannot" } else { "could not" };
    let names = names.replacen(THIS_BOARD, "This board", usize::from(names.starts_with(THIS_BOARD)));
    Problem::new(AlarmKind::CannotServe, format!("{names} {verb} serve{when}. {text}"), advice)
}

/// Reports the boards that run another binary or program than this one.
pub(super) fn check_other_code(cluster: &ClusterStatus, platform: &Platform) -> Option<Problem> {
    let others = cluster.boards.iter().filter(|board| !board.other_code.is_empty());
    let reported =
        |board: &BoardStatus| format!("{} runs a different {}", board.name, board.other_code.join(", "));
    let reported: Vec<String> = others.map(reported).collect();
    let advice = match platform {
        Platform::Pod => pod::ROLLOUT,
        _ => {
            "During an upgrade this is expected: continue with the next board. Otherwise run `fogfun deploy` \
             again, or put the same files on every board and restart each. Until then your functions may \
             behave differently after a failover."
        }
    };
    (!reported.is_empty()).then(|| Problem::new(AlarmKind::TwoPrograms, reported.join("; "), advice))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn texts(boards: &Value) -> Vec<String> {
        let cluster = json!({ "serves": "attic", "majority": 2, "boards": boards });
        let problems = judge(&json!({ "node": { "cluster": cluster } }).into(), 0).problems;
        problems.into_iter().map(|problem| problem.text).collect()
    }

    #[test]
    fn an_obstacle_of_several_boards_is_told_once() {
        let obstacles = json!([{ "kind": "no-broker", "text": "No broker" }]);
        let with = |name: &str| json!({ "name": name, "obstacles": obstacles });
        let boards = json!([with(THIS_BOARD), { "name": "attic", "other_code": ["f.py"] }, with("cellar")]);
        assert_eq!(
            texts(&boards),
            ["This board, cellar cannot serve. No broker", "attic runs a different f.py"]
        );
    }

    #[test]
    fn the_advice_for_other_code_is_to_finish_the_upgrade() {
        let boards = json!([{ "name": "attic", "other_code": ["version of FogFun"] }]);
        let cluster = json!({ "serves": "attic", "majority": 2, "boards": boards });
        let problems = judge(&json!({ "node": { "cluster": cluster } }).into(), 0).problems;
        assert_eq!(problems[0].text, "attic runs a different version of FogFun");
        assert!(problems[0].advice.contains("continue with the next board"), "{problems:?}");
    }

    #[test]
    fn the_headline_calls_for_the_operator_only_if_an_update_does_not_explain_everything() {
        let headline = |obstacles: Value| {
            let boards = json!([{ "name": "attic", "other_code": ["f.py"], "obstacles": obstacles }]);
            let cluster = json!({ "serves": "attic", "majority": 2, "boards": boards });
            judge(&json!({ "node": { "cluster": cluster } }).into(), 0).headline
        };
        assert_eq!(
            headline(json!([])),
            "This board is a standby for attic, but the boards run different code, as they do during an update"
        );
        let no_broker = json!([{ "kind": "no-broker", "text": "No broker" }]);
        assert_eq!(headline(no_broker), "This board is a standby for attic, but 2 problems need attention");
    }

    #[test]
    fn damage_is_a_loss_only_without_a_sound_board() {
        let damaged = json!({
            "name": "cellar",
            "faults": [{ "kind": "degraded", "text": "a bit" }],
            "obstacles": [{ "kind": "damaged" }],
        });
        assert_eq!(
            texts(&json!([damaged, { "name": "attic" }])),
            ["The storage of cellar is damaged: a bit"]
        );
        assert_eq!(
            texts(&json!([damaged, { "away_ms": 1 }])),
            ["The storage of cellar has lost data: a bit"]
        );
    }

    #[test]
    fn a_copy_is_not_said_to_undo_what_functions_have_read() {
        let damaged = json!({ "faults": [{ "kind": "degraded" }], "obstacles": [{ "kind": "damaged" }] });
        let status = json!({ "node": { "cluster": { "boards": [damaged, {}] } } });
        let advice = judge(&status.into(), 0).problems[0].advice;
        assert!(advice.contains("wrong state") && !advice.contains("is lost"), "{advice}");
    }

    #[test]
    fn a_program_that_ends_at_every_message_is_an_obstacle_in_each_of_its_states() {
        let kinds = |state: &str, ends: u32| -> Vec<FaultKind> {
            let program =
                json!({ "state": state, "keeps_ending": "signal: 11", "ends_without_answer": ends });
            let status = json!({ "node": { "serving": true, "programs": [program] } });
            seen(&status.into()).into_iter().map(|obstacle| obstacle.kind).collect()
        };
        for state in ["starting", "serving", "away"] {
            assert_eq!(kinds(state, 12), ["functions-fail"]);
            assert!(kinds(state, 6).is_empty(), "one bad message moves no leadership");
        }
    }

    #[test]
    fn a_slow_start_is_no_obstacle_if_a_message_has_ended_the_program() {
        let obstacles = |restarts_after_message: bool| {
            let mut program = json!({ "program": "f.py", "state": "starting", "for_ms": 17_000 });
            program["restarts_after_message"] = restarts_after_message.into();
            let node = json!({ "serving": true, "runtime_ms": 17_000, "programs": [program] });
            let workers = json!([{ "endpoints": [{ "program": "f.py", "down_since_ms": 0 }] }]);
            seen(&json!({ "node": node, "workers": workers }).into()).len()
        };
        assert_eq!([obstacles(true), obstacles(false)], [0, 1]);
    }

    #[test]
    fn an_outage_of_all_replicas_is_the_same_obstacle_on_the_active_board_and_on_a_standby() {
        let down = json!({ "is_down": true, "trouble": "refused", "trouble_ms": 60_000 });
        let sick = json!({ "trouble": "it fails calls", "trouble_ms": 60_000 });
        let obstacles = |serving: bool, replicas: Value| {
            let node = json!({ "serving": serving, "runtime_ms": 60_000, "replicas": replicas });
            let workers = json!([{ "endpoints": [{ "program": "f.py", "down_since_ms": 0 }] }]);
            seen(&json!({ "node": node, "workers": workers }).into())
        };
        for serving in [true, false] {
            let text = "No replica serves: refused".to_owned();
            assert_eq!(
                obstacles(serving, json!([down, down])),
                [FaultStatus { kind: FaultKind::NoFunctions, text }]
            );
            assert_eq!(obstacles(serving, json!([down, sick])), []);
        }
    }

    #[test]
    fn a_standbys_program_that_keeps_ending_is_an_obstacle() {
        let program =
            json!({ "program": "f.py", "state": "away", "ended": "SyntaxError", "pause_ms": 1_600 });
        let obstacles = seen(&json!({ "node": { "programs": [program] } }).into());
        let text = "The functions in `f.py` do not run: SyntaxError".to_owned();
        assert_eq!(obstacles, [FaultStatus { kind: FaultKind::NoFunctions, text }]);
    }
}
