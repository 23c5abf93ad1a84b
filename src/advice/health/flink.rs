//! Problems of an application that has moved to Flink, or is moving.

use fogfun_core::admin::{FlinkStatus, FlinkStep};

use super::{AlarmKind, Problem, Status, UnixTimeConverter};

pub(super) fn check_flink(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let Some(flink) = status.flink() else { return Vec::new() };
    let mut problems = Vec::from_iter(check_silence(status, flink, clock));

    problems.extend(flink.trouble.iter().map(|trouble| {
        let what = if flink.has_left() { "The application on Flink" } else { "The move to Flink" };
        let text = format!("{what} has a problem: {}", trouble.trim_end_matches('.'));
        Problem::new(AlarmKind::FlinkTrouble, text, "See the log of `serve`, and docs/reference/flink.md.")
    }));

    if flink.has_restarted {
        let (text, advice) = flink.restart_words();
        let since_ms = flink.held_since_ms.and_then(|since| clock.wall(since));
        problems.push(Problem {
            since_ms,
            ..Problem::new(AlarmKind::FlinkRestarted, text.to_owned(), advice).halting()
        });
    }

    if flink.is_renamed {
        let text = format!("The Flink `name` in module.yaml changed, but the node keeps `{}`", flink.name);
        problems.push(Problem::new(
            AlarmKind::FlinkRenamed,
            text,
            "Put the old name back, and restart the node.",
        ));
    }

    if flink.is_outdated {
        let text = "This node's data was rolled back and Flink's was not, so the node forwards no messages"
            .to_owned();
        let advice = "Results since the time of that data will be sent again, and records may count twice. \
            Switch off devices that must not get old commands, then continue with";
        let problem =
            Problem::new(AlarmKind::FlinkOutdated, text, advice).with_command("fogfun flink move --yes");
        problems.push(Problem { halts: true, ..problem });
    }

    if flink.has_missed_move {
        let text = "The application has moved to Flink, but this node runs it on data from before the move"
            .to_owned();
        let advice = "Results may repeat. Restore a snapshot from after the move. To stay on this data \
            instead, stop Flink's job, and remove the document for Flink from module.yaml or change its \
            `name`.";
        problems.push(Problem::new(AlarmKind::FlinkMovedOn, text, advice));
    }
    problems
}

/// Reports that Flink answers late, or not at all.
fn check_silence(status: &Status, flink: &FlinkStatus, clock: &UnixTimeConverter) -> Option<Problem> {
    if flink.awaits_start {
        let text = "The held results were discarded with `flink move --discard`, and Flink's job has not \
            answered since"
            .to_owned();
        return Some(Problem::new(AlarmKind::FlinkSilent, text, AFTER_DISCARD));
    }

    // Flink's silence is reported only while Kafka is reachable, because a Kafka outage has a separate alarm.
    let has_kafka =
        status.connectors().any(|connector| connector.flink.is_some() && connector.is_connected());
    let is_starting = flink.step == FlinkStep::Check && flink.heard_ms.is_none();
    let grace_ms = if is_starting { START_MS } else { FlinkStatus::SILENT_MS };
    let since = flink
        .silent_since_ms
        .filter(|since| has_kafka && !flink.has_restarted && clock.age_ms(*since) >= grace_ms)?;

    let advice = match flink.step {
        FlinkStep::Check => {
            "Check that Flink's job runs and reaches `fogfun serve`, as start.sh sets it up. If `serve` \
             started late, Flink may take minutes to retry; restarting the job is quicker."
        }
        FlinkStep::Rest | FlinkStep::States | FlinkStep::Timers => {
            "Check Flink's job and `fogfun serve`. The node is not accepting messages until the move is \
             finished."
        }
        _ => {
            "Check that Flink's job runs, completes checkpoints and reaches `fogfun serve`. Messages \
             wait in Kafka. After an outage of `serve`, Flink may take minutes to retry."
        }
    };

    // Flink also answers the node's test record late while it works through a backlog. So if anything has
    // arrived from Flink recently, report it as behind, not as silent.
    let is_working = flink.heard_ms.is_some_and(|heard| clock.age_ms(heard) < FlinkStatus::SILENT_MS);
    let problem = match is_working {
        true => Problem::new(AlarmKind::FlinkBehind, "Flink is more than 20 s behind".to_owned(), BEHIND),
        false => Problem::new(AlarmKind::FlinkSilent, "Flink does not answer".to_owned(), advice),
    };
    (!is_working || flink.has_moved()).then(|| Problem { since_ms: clock.wall(since), ..problem })
}

/// How long a migration to Flink waits for its first answer without an alarm (chosen: twice Flink's startup
/// time on two cores).
const START_MS: u64 = 90_000;
const AFTER_DISCARD: &str = "Unless the job is starting already, run `start.sh --from CHECKPOINT` with its last \
    checkpoint before the wrong start. `start.sh --from` alone lists the checkpoints.";
const BEHIND: &str =
    "Messages wait in Kafka. If this persists, look for a slow function, or add TaskManagers.";

#[cfg(test)]
mod tests {
    use fogfun_core::admin::AlarmKind;
    use fogfun_core::admin::questions::QuestionFailure;
    use serde_json::{Value, json};

    use crate::health::{HealthReport, judge};

    fn judged(connection: &str, flink: Value) -> HealthReport {
        judged_at(60_000, connection, flink)
    }

    fn judged_at(runtime_ms: u64, connection: &str, flink: Value) -> HealthReport {
        let connector = json!({ "name": "fogfun/flink", "connection": connection, "flink": flink });
        let node = json!({ "serving": true, "runtime_ms": runtime_ms });
        judge(&json!({ "node": node, "workers": [{ "sessions": [connector] }] }).into(), 0)
    }

    fn kinds(connection: &str, flink: Value) -> Vec<AlarmKind> {
        let kinds = judged(connection, flink).problems.into_iter().map(|problem| problem.kind);
        kinds.filter(AlarmKind::is_of_flink).collect()
    }

    #[test]
    fn flink_is_blamed_for_a_long_silence_unless_kafka_is_away() {
        let silent_since = |ms: u64| json!({ "step": "moved", "silent_since_ms": ms });
        assert_eq!(kinds("connected", silent_since(30_000)), ["flink-silent"]);
        assert!(kinds("connected", silent_since(55_000)).is_empty());
        assert!(kinds("waiting", silent_since(30_000)).is_empty());
    }

    #[test]
    fn a_flink_that_works_off_a_backlog_is_not_called_silent() {
        let heard = |step: &str, ms: u64| json!({ "step": step, "silent_since_ms": 0, "heard_ms": ms });
        assert_eq!(kinds("connected", heard("moved", 55_000)), ["flink-behind"]);
        assert!(kinds("connected", heard("states", 55_000)).is_empty());
        assert_eq!(kinds("connected", heard("states", 30_000)), ["flink-silent"]);
    }

    #[test]
    fn trouble_and_a_lost_checkpoint_need_the_operator() {
        let flink =
            json!({ "step": "moved", "trouble": "a/b: down", "has_restarted": true, "is_renamed": true });
        assert_eq!(kinds("connected", flink), ["flink-restarted", "flink-trouble", "flink-renamed"]);
    }

    #[test]
    fn a_node_that_holds_the_results_is_stalled() {
        assert!(judged("connected", json!({ "step": "moved", "has_restarted": true })).is_stalled());
    }

    #[test]
    fn a_loss_of_state_is_called_one() {
        let flink = json!({ "step": "moved", "has_restarted": true, "has_lost_state": true });
        let problem = judged("connected", flink).problems.remove(0);
        assert!(problem.text.contains("has lost its state") && problem.advice.contains("--discard"));
    }

    #[test]
    fn a_move_gives_flink_time_to_start() {
        let flink = json!({ "step": "check", "silent_since_ms": 0 });
        assert!(kinds("connected", flink.clone()).is_empty());
        assert_eq!(judged_at(90_000, "connected", flink).problems[0].kind, AlarmKind::FlinkSilent);
    }

    #[test]
    fn after_a_discard_the_remaining_step_is_named() {
        let flink = json!({ "step": "moved", "awaits_start": true, "silent_since_ms": 0 });
        assert_eq!(kinds("connected", flink.clone()), ["flink-silent"]);
        assert!(judged("connected", flink).problems[0].advice.contains("start.sh --from CHECKPOINT"));
    }

    #[test]
    fn missing_results_are_reported_with_both_ways_on() {
        let flink = json!({ "step": "moved", "has_restarted": true, "lacks_discarded": true });
        let problem = judged("connected", flink).problems.remove(0);
        assert!(problem.text.contains("discarded results"));
        assert!(problem.advice.contains("--discard") && problem.advice.contains("--yes"));
    }

    #[test]
    fn data_that_is_older_than_flinks_needs_the_operator() {
        assert!(judged("", json!({ "step": "moved", "is_outdated": true })).is_stalled());
        assert_eq!(kinds("", json!({ "step": "here", "has_missed_move": true })), ["flink-moved-on"]);
    }

    #[test]
    fn a_moved_node_advises_nothing_that_it_refuses() {
        let advice_at = |step: &str| {
            let failed = |cause| json!({ "asked": "a/bank", "count": 1, "cause": cause });
            let worker = json!({
                "sessions": [{ "name": "fogfun/flink", "flink": { "step": step } }],
                "failed_questions": [failed(QuestionFailure::Unanswered), failed(QuestionFailure::Unread)],
                "dead_letter_piles": [{ "of": "a/f", "kind": "", "letters": 1 }],
            });
            let node = json!({
                "serving": true,
                "events": { "downtime-not-counted": 1 },
                "unused_states": [{ "function_type": "a/old", "ids": 1 }],
            });
            format!("{:?}", judge(&json!({ "node": node, "workers": [worker] }).into(), 0).problems)
        };

        for refused in ["fogfun why", "why/a/f", "fogfun timers", "fogfun state"] {
            assert!(advice_at("here").contains(refused), "{refused}");
            assert!(!advice_at("moved").contains(refused), "{refused}");
        }
        assert!(advice_at("moved").contains("A question to a/bank failed"));
    }

    #[test]
    fn the_headline_names_a_move() {
        assert!(judged("connected", json!({ "step": "states" })).headline.ends_with("the move to Flink"));
        assert!(judged("connected", json!({ "step": "moved" })).headline.ends_with("an answer from Flink"));
        let answers = json!({ "step": "moved", "round_trip_ms": 900 });
        assert_eq!(judged("connected", answers).headline, "All is well");
    }
}
