//! The rules of `status --healthy`. A Swarm replaces a container that fails them, and stops a rollout there.
//!
//! Invariants:
//! - A changed program fails the check until it has served once.
//! - After that, no failure of a function fails a node that is also the broker of its devices.
//! - The check does not depend on the other boards, because in a Swarm they find a board only while it is
//!   healthy. So a standby passes without an active board.
//!   The exception is a board that has no majority because others are too old: its upgrade must roll back.

use fogfun_core::admin::{AlarmKind, Status};

use super::health::{HealthReport, Problem};

/// Decides `status --healthy` for a node that is running or belongs to a cluster. Lost data alone does not
/// fail the check.
pub fn check(status: &Status, report: &HealthReport) -> Result<(), FailedCheck> {
    if let Some(problem) = report.problems.iter().find(|it| it.kind == AlarmKind::BoardTooOld && it.halts) {
        return Err(FailedCheck::Stalled(format!("{}. {}", problem.text, problem.advice)));
    }

    let is_broker = status.listener().is_some();
    for program in &status.node.programs {
        if program.is_unproven {
            let why = program.ended.as_deref().unwrap_or("it is starting").to_owned();
            return Err(FailedCheck::Unproven { program: program.program.clone(), why });
        }
        if program.keeps_hanging() && !is_broker {
            return Err(FailedCheck::Hangs(program.program.clone()));
        }
    }
    let counts = |problem: &&Problem| match problem.kind {
        // This stall does not fail the health check, because restarting the container does not fix it.
        AlarmKind::FlinkRestarted => false,
        // A failing function's messages eventually fill the node's queues. A restart would keep them and only
        // disconnect the listener's clients, so the health check passes.
        AlarmKind::NothingComesIn | AlarmKind::DeadLetter if is_broker => false,
        // The node restarts an unresponsive program itself, so that does not fail the health check.
        kind if kind.is_of_remote_functions() => false,
        _ => problem.halts,
    };
    match report.problems.iter().find(counts) {
        Some(stall) if status.node.serving => Err(FailedCheck::Stalled(stall.text.clone())),
        _ => Ok(()),
    }
}

/// Why a node is not healthy.
#[derive(Debug, thiserror::Error)]
pub enum FailedCheck {
    #[error("this version of `{program}` has never started successfully here: {why}")]
    Unproven { program: String, why: String },
    #[error("`{0}` hangs after every restart")]
    Hangs(String),
    #[error("Stalled: {0}")]
    Stalled(String),
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::health::judge;

    fn passes(program: &Value, worker: &Value) -> bool {
        let node = json!({ "serving": true, "runtime_ms": 100_000, "programs": [program] });
        let status = json!({ "node": node, "workers": [worker] }).into();
        check(&status, &judge(&status, 0)).is_ok()
    }

    #[test]
    fn a_board_without_a_majority_fails_only_if_others_are_too_old() {
        let check_board = |cluster: Value| {
            let status = json!({ "node": { "cluster": cluster } }).into();
            check(&status, &judge(&status, 0)).map_err(|failed| failed.to_string())
        };
        let waits = "1 of 3 boards is reachable, and 2 are needed";
        assert_eq!(check_board(json!({ "waits": waits })), Ok(()));
        assert_eq!(check_board(json!({ "serves": "cellar", "too_old": ["attic"] })), Ok(()));

        let why = check_board(json!({ "waits": waits, "starting": true, "too_old": ["attic", "shed"] }));
        assert!(
            why.unwrap_err().contains("older than 0.1.7 count as unreachable: attic, shed. Stop all boards")
        );
    }

    #[test]
    fn a_program_that_has_served_does_not_get_the_broker_killed() {
        let full = json!({ "intake_closed": { "why": "messages", "since_ms": 0 } });
        for (mut program, mut worker) in [(json!({ "hangs_in_a_row": 3 }), json!({})), (json!({}), full)] {
            assert!(!passes(&program, &worker));
            worker["sessions"] = json!([{ "connection": "connected", "listener": {} }]);
            assert!(passes(&program, &worker), "{program} {worker}");
            program["is_unproven"] = true.into();
            assert!(!passes(&program, &worker));
        }
    }
}
