//! The liveness and readiness probes: would a restart help, and is this board ready?
//!
//! `/healthz`, `/readyz` and `fogfun status --ready` share the probes' answers. Each is one line of text, and
//! an error means that the probe fails.
//!
//! Invariants:
//! - A node is unhealthy only if it has stopped answering. A node that reports a problem, such as a missing
//!   majority, a full disk or a wrong key, would report it again after a restart.
//! - A ready board counts for the majority. So a rollout or a drain may stop the next board at once.
//!
//! Both probes describe one moment. The orchestrator decides how many failures in a row it tolerates.

use std::time::Duration;

use fogfun_core::admin::reasons::Exclusion;
use fogfun_core::admin::status::{BoardStatus, ClusterStatus};
use fogfun_core::admin::{FaultKind, Status};

use super::copies::copies;
use super::health::describe_other_key;

/// The outcome of asking a node for its status.
#[derive(Debug)]
pub enum StatusOutcome {
    /// The node is still reading its data, or copying the data of another board.
    Starting,
    Answered(Box<Status>),
    /// The node has not answered for this long.
    Silent(Duration),
    Stopping,
}

/// How long a node may not answer, in addition to the time allowed for invocations. A takeover on a slow SD
/// card takes seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const STARTING: &str = "the node is starting";
const STOPPING: &str = "the node is stopping";

/// Fails if a restart would help. `invocation_max` is how long a function may block its thread.
pub fn health(observation: &StatusOutcome, invocation_max: Duration) -> Result<String, Unhealthy> {
    // Allow for three blocking invocations: in a cluster, a status request waits for two iterations of thread
    // 0's loop, and then for the other workers.
    let silence_max = SILENCE_MAX + 3 * invocation_max;
    match observation {
        StatusOutcome::Starting => Ok(STARTING.to_owned()),
        StatusOutcome::Answered(_) => Ok("the node answers".to_owned()),
        StatusOutcome::Silent(time) if *time < silence_max => Ok("the node is busy".to_owned()),
        StatusOutcome::Silent(time) => Err(Unhealthy { silence: *time }),
        StatusOutcome::Stopping => Ok(STOPPING.to_owned()),
    }
}

/// Fails unless the node runs alone, or is a member that has caught up and reaches the active board. A
/// member's programs must have served once since its start, unless they fail on the active board too.
pub fn readiness(observation: &StatusOutcome) -> Result<String, NotReady> {
    let status = match observation {
        StatusOutcome::Starting => return Err(NotReady::Starting),
        StatusOutcome::Answered(status) => status,
        StatusOutcome::Silent(time) => {
            return Err(NotReady::Silent(*time));
        }
        StatusOutcome::Stopping => return Err(NotReady::Stopping),
    };
    let role = match &status.node.cluster {
        Some(cluster) => check_board(status, cluster)?,
        None if status.node.serving => "the node runs".to_owned(),
        None => return Err(NotReady::NotServing),
    };
    match status.node.programs.iter().find(|program| program.is_unproven) {
        Some(program) => Err(NotReady::ProgramNeverServed(program.program.clone())),
        None => Ok(role),
    }
}

fn check_board(status: &Status, cluster: &ClusterStatus) -> Result<String, NotReady> {
    if cluster.stopping {
        return Err(NotReady::Stopping);
    }
    let (Some(active), None) = (&cluster.serves, &cluster.outside) else {
        return Err(why_no_active_board(cluster));
    };
    let Some(own) = copies(&status.node).into_iter().find(|copy| copy.is_here) else {
        return Err(NotReady::Joining);
    };
    if own.keeps_no_copy || status.node.write_blocked().is_some() {
        return Err(NotReady::WriteBlocked);
    }

    // A board whose program has never served is not ready, which stops a rollout that breaks the program, for
    // example by another image. The exception is a program that fails on the active board too: otherwise no
    // board would be ready, and no client could connect.
    let lacks_functions =
        |board: &BoardStatus| board.obstacles.iter().any(|it| it.kind == FaultKind::NoFunctions);
    if let Some(program) = status.node.programs.iter().find(|program| program.has_never_served)
        && !cluster.boards.iter().any(|board| board.name == *active && lacks_functions(board))
    {
        return Err(NotReady::ProgramNeverServed(program.program.clone()));
    }

    if own.serves {
        return Ok("this board is active".to_owned());
    }
    if cluster.copying {
        return Err(NotReady::Copying);
    }
    if own.lacks > 0 {
        return Err(NotReady::Behind { epochs: own.lacks, active: active.clone() });
    }
    if cluster.damaged_logs.contains(&own.name) {
        return Err(NotReady::LogDamaged);
    }
    match &cluster.relay_failure {
        Some(why) => Err(NotReady::NoRelay { active: active.clone(), why: why.clone() }),
        None => Ok(format!("this board is a standby for {active}, and has caught up")),
    }
}

fn why_no_active_board(cluster: &ClusterStatus) -> NotReady {
    if let Some(why) = &cluster.outside {
        return NotReady::Excluded(why.clone());
    }
    if let Some(names) = describe_other_key(cluster)
        && !cluster.joins
    {
        return NotReady::OtherKey { names };
    }
    match &cluster.waits {
        Some(why) if cluster.joins => NotReady::NotMember(why.clone()),
        Some(why) => NotReady::ActiveUnreached(why.clone()),
        None => NotReady::ActiveUnknown,
    }
}

/// The liveness probe's error: the node has not answered for so long that a restart would help.
#[derive(Debug, thiserror::Error)]
#[error("a thread hangs: the node has not answered for {} s", silence.as_secs())]
pub struct Unhealthy {
    silence: Duration,
}

/// Why clients should not be sent to a node.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error("{STARTING}")]
    Starting,
    #[error("{STOPPING}")]
    Stopping,
    #[error("the node has not answered for {} s", .0.as_secs())]
    Silent(Duration),
    #[error("the node is starting or stopping")]
    NotServing,
    #[error("this board is joining, and does not count for the majority yet")]
    Joining,
    #[error("this board cannot write to its storage")]
    WriteBlocked,
    #[error("`{0}` has not started successfully on this board yet")]
    ProgramNeverServed(String),
    #[error("this board is fetching a copy of the state")]
    Copying,
    #[error("this board is {epochs} epochs behind {active}")]
    Behind { epochs: u64, active: String },
    #[error("this board's log has lost entries, and is being repaired")]
    LogDamaged,
    #[error("this board cannot forward clients to {active}: {why}")]
    NoRelay { active: String, why: String },
    #[error("this board is not in the cluster: {0}")]
    Excluded(Exclusion),
    #[error("this board cannot reach an active board, and the cluster key differs on {names}")]
    OtherKey { names: String },
    #[error("this board is not a member: {0}")]
    NotMember(String),
    #[error("this board cannot reach an active board: {0}")]
    ActiveUnreached(String),
    #[error("this board has not found an active board yet")]
    ActiveUnknown,
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::reasons::OTHER_KEY;
    use serde_json::{Value, json};

    use super::*;
    use crate::health::THIS_BOARD;

    const INVOCATION_MAX: Duration = Duration::from_secs(5);

    fn answered(node: Value) -> StatusOutcome {
        StatusOutcome::Answered(Box::new(json!({ "node": node }).into()))
    }

    /// A standby that has caught up, except for `changes`.
    fn standby(changes: &Value) -> StatusOutcome {
        let boards = json!([{ "name": THIS_BOARD, "lacks": 3 }, { "name": "attic" }, { "name": "cellar" }]);
        let mut cluster = json!({ "serves": "attic", "majority": 2, "boards": boards });
        for (name, value) in changes.as_object().unwrap() {
            cluster[name] = value.clone();
        }
        answered(json!({ "cluster": cluster }))
    }

    #[test]
    fn a_single_board_is_ready_while_it_runs() {
        assert!(readiness(&answered(json!({ "serving": true, "store": { "latched": "full" } }))).is_ok());
        let silent = StatusOutcome::Silent(Duration::from_secs(5));
        for observation in [StatusOutcome::Starting, answered(json!({})), silent, StatusOutcome::Stopping] {
            assert!(readiness(&observation).is_err(), "{observation:?}");
            assert!(health(&observation, INVOCATION_MAX).is_ok(), "{observation:?}");
        }
    }

    #[test]
    fn a_member_stays_ready_while_it_takes_over_or_another_board_has_trouble() {
        let other_key = json!({ "not_reached": { "cellar": format!("10.0.0.3:7077: {OTHER_KEY}") } });
        for changes in [
            json!({}),
            json!({ "serves": THIS_BOARD }),
            json!({ "away": ["cellar"], "links": other_key }),
            json!({ "damaged_logs": ["cellar"], "other_module": ["attic"] }),
        ] {
            assert!(readiness(&standby(&changes)).is_ok(), "{changes}");
        }
    }

    #[test]
    fn a_board_that_is_of_no_use_is_not_ready_and_needs_no_restart() {
        let other_key = json!({ "not_reached": { "attic": format!("10.0.0.3:7077: {OTHER_KEY}") } });
        let full = json!([{ "name": THIS_BOARD, "faults": [{ "kind": "disk-full" }] }]);
        for (changes, why) in [
            (json!({ "stopping": true }), "is stopping"),
            (json!({ "stopping": true, "serves": THIS_BOARD }), "is stopping"),
            (json!({ "serves": null, "joins": true, "waits": "it is complete" }), "not a member: it is"),
            (json!({ "serves": null, "outside": "replaced" }), "not in the cluster: replaced"),
            (json!({ "serves": null, "links": other_key }), "the cluster key differs on attic"),
            (json!({ "serves": null, "waits": "1 of 3" }), "cannot reach an active board: 1 of 3"),
            (json!({ "serves": null }), "has not found an active board yet"),
            (json!({ "boards": [{ "name": "attic" }] }), "is joining"),
            (json!({ "boards": [{ "name": THIS_BOARD, "lacks": 900 }] }), "900 epochs behind attic"),
            (json!({ "copying": true }), "fetching a copy"),
            (json!({ "boards": full }), "cannot write"),
            (json!({ "latched": "full" }), "cannot write"),
            (json!({ "damaged_logs": [THIS_BOARD] }), "has lost entries"),
            (json!({ "relay_failure": "refused" }), "cannot forward clients to attic"),
        ] {
            let observation = standby(&changes);
            let text = readiness(&observation).unwrap_err().to_string();
            assert!(text.contains(why), "{changes}: {text}");
            assert!(health(&observation, INVOCATION_MAX).is_ok(), "{changes}");
        }
    }

    #[test]
    fn a_board_is_not_ready_before_its_program_has_served_once() {
        let with = |program: Value| {
            let cluster = json!({ "serves": "attic", "boards": [{ "name": THIS_BOARD }] });
            readiness(&answered(json!({ "cluster": cluster, "programs": [program] })))
        };
        let broken = with(json!({ "program": "f.py", "state": "away", "has_never_served": true }));
        assert_eq!(broken.unwrap_err().to_string(), "`f.py` has not started successfully on this board yet");
        assert!(with(json!({ "program": "f.py", "state": "away" })).is_ok());
    }

    #[test]
    fn a_program_that_starts_on_no_board_keeps_clients_out_only_if_it_has_changed() {
        let attic = json!({ "name": "attic", "obstacles": [{ "kind": FaultKind::NoFunctions }] });
        for cluster in [json!(null), json!({ "serves": "attic", "boards": [{ "name": THIS_BOARD }, attic] })]
        {
            for is_unproven in [false, true] {
                let program = json!({ "has_never_served": true, "is_unproven": is_unproven });
                let node = answered(json!({ "serving": true, "cluster": cluster, "programs": [program] }));
                assert_eq!(readiness(&node).is_err(), is_unproven, "{cluster}");
                assert!(health(&node, INVOCATION_MAX).is_ok());
            }
        }
    }

    #[test]
    fn only_a_silence_that_no_invocation_explains_asks_for_a_restart() {
        let silent = StatusOutcome::Silent(Duration::from_secs(75));
        assert!(health(&silent, INVOCATION_MAX).unwrap_err().to_string().starts_with("a thread hangs"));
        assert!(health(&silent, Duration::from_secs(60)).is_ok());
    }
}
