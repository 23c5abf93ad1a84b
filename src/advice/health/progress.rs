//! Judges by the outcome, whatever its cause: can clients connect, and are results sent?
//!
//! Each other rule of `status` looks for one cause. This rule looks only at progress, so an unforeseen fault
//! still changes the headline. It reads three observations, each taken outside the part that may be at fault:
//!
//! | observation | taken by | stalled after |
//! |---|---|---|
//! | an epoch waits for its commit | the node | 10 s |
//! | the listener accepts no connection, or answers no CONNECT | the listener's sockets | 5 s, 10 s |
//! | results wait at an egress, and none leaves or moves along a slow link | the worker | 30 s |
//!
//! Invariants:
//! - A stall needs waiting work, or a listener that is closed. An idle node is not stalled.
//! - A refused login is an answer, and a record in a subscriber's queue has left its egress. So a wrong
//!   password and an absent subscriber do not count as stalls.
//! - A stall that another problem explains is not reported twice.

use fogfun_core::admin::{ConnectorStatus, QueueKind};

use super::{
    AlarmKind, GRACE_MS, HANGS_AFTER_MS, LATE_AFTER_MS, Problem, Status, UnixTimeConverter, because,
    kernel_log,
};

/// Reports a stall that none of the `reported` problems explains.
pub(super) fn check_progress(
    status: &Status,
    clock: &UnixTimeConverter,
    reported: &[Problem],
) -> Vec<Problem> {
    // A hung function program explains no stall of commits, clients or egresses, since it blocks none.
    if reported.iter().any(|problem| problem.halts && !problem.kind.is_of_remote_functions()) {
        return Vec::new();
    }
    // A hanging commit also blocks clients and results, so report only the commit.
    if let Some(problem) = check_commit(status, clock) {
        return vec![problem];
    }
    let results = status.connectors().filter_map(|connector| check_results(connector, clock));
    check_clients(status, clock).into_iter().chain(results).collect()
}

/// Describes what has made no progress for a while, but not yet long enough to count as a problem.
pub(super) fn awaited(status: &Status, clock: &UnixTimeConverter) -> Option<String> {
    let has_lasted = |since: Option<u64>| since.is_some_and(|since| clock.age_ms(since) >= GRACE_MS);
    if has_lasted(committing_since_ms(status)) {
        return Some("storage".to_owned());
    }
    if status.node.shut_out.as_ref().is_some_and(|shut_out| shut_out.for_ms >= LATE_AFTER_MS) {
        return Some("the listener to admit clients".to_owned());
    }
    if let Some(owner) = status.connectors().find_map(|connector| connector.waits_for.as_ref()) {
        return Some(format!("{owner} to send its results"));
    }

    // A backlog from before a start or an outage may only shrink, and so never count as outrun.
    let mut late = status.queues();
    late.retain(|it| it.kind == QueueKind::Results && it.length > FEW_RESULTS && it.age_ms >= GRACE_MS);
    let is_late = |egress: &ConnectorStatus| late.iter().any(|queue| queue.name == egress.name);

    let is_slow = |it: &ConnectorStatus| {
        has_lasted(it.unmoved_since_ms) || has_lasted(it.outrun_since_ms) || is_late(it)
    };
    let mut connectors = status.connectors().filter(|connector| connector.flink.is_none());
    let connector = connectors.find(|it| is_slow(it) || is_held_up(it))?;
    Some(format!("{} to send its results", connector.name))
}

/// Whether an egress's results wait for a failing peer, or have waited since before the node's start. Ages
/// begin at the start, so they do not reveal such a backlog.
fn is_held_up(egress: &ConnectorStatus) -> bool {
    let is_failing = egress.outbox_entries > 0 && !egress.problems.is_empty();
    is_failing || egress.is_unmoved_since_start
}

/// Counts the results that are not sent yet, also those of egresses that are not running.
pub fn results_waiting(status: &Status) -> u64 {
    status.connectors().map(|connector| connector.outbox_entries).sum::<u64>()
        + status.sum(|worker| worker.records_without_session)
        + status.sum(|worker| worker.stopped.as_ref().map_or(0, |stopped| stopped.results))
}

fn check_commit(status: &Status, clock: &UnixTimeConverter) -> Option<Problem> {
    let since = committing_since_ms(status).filter(|since| clock.age_ms(*since) >= HANGS_AFTER_MS)?;
    let text = "Nothing is acknowledged or sent, because a write to storage does not finish".to_owned();
    let advice = "Nothing acknowledged is lost, and the node resumes when the write completes. Check the \
        disk, and in a cluster also the network.";
    let problem = Problem::new(AlarmKind::CommitHangs, text, advice).halting();
    Some(Problem { command: kernel_log(&status.node.platform), since_ms: clock.wall(since), ..problem })
}

fn committing_since_ms(status: &Status) -> Option<u64> {
    status.node.control.as_ref()?.committing_since_ms
}

fn check_clients(status: &Status, clock: &UnixTimeConverter) -> Option<Problem> {
    let shut_out = status.node.shut_out.as_ref()?;
    let grace_ms = if shut_out.is_closed { GRACE_MS } else { HANGS_AFTER_MS };
    if shut_out.for_ms < grace_ms {
        return None;
    }
    let since_ms = Some(clock.wall_ms.saturating_sub(shut_out.for_ms));
    if let Some(refusal) = &shut_out.refusal {
        let text = because("The listener refuses every new client".to_owned(), refusal);
        let advice = "Raise `connectionsMax`, and the limit of open files.";
        // Refusing new clients does not count as a stall while others are connected, because their records
        // still flow.
        let halts = status.listener().is_none_or(|listener| listener.connected == 0);
        return Some(Problem { halts, since_ms, ..Problem::new(AlarmKind::ClientsShutOut, text, advice) });
    }
    let text = if shut_out.is_closed {
        "No client can connect, because the listener has not started"
    } else {
        "No client can connect, because the listener does not answer CONNECT packets"
    };
    let advice = "Devices must keep their messages until they can connect. Look for the cause in the node's \
        log. If it shows none, restart the node.";
    let problem = Problem::new(AlarmKind::ClientsShutOut, text.to_owned(), advice)
        .halting()
        .with_command("fogfun doctor");
    Some(Problem { since_ms, ..problem })
}

fn check_results(connector: &ConnectorStatus, clock: &UnixTimeConverter) -> Option<Problem> {
    let since = connector.unmoved_since_ms.filter(|since| clock.age_ms(*since) >= RESULTS_STUCK_AFTER_MS)?;
    if has_need_of_its_own(connector, clock) {
        return None;
    }
    let verb = if connector.outbox_entries == 1 { "waits" } else { "wait" };
    let text = format!("{} sends no results, although {} {verb}", connector.name, connector.outbox_entries);
    let text = match &connector.last_error {
        Some(error) => because(format!("{text}; its last error"), error),
        None => text,
    };
    let advice = "Nothing is lost. Look for the cause in the logs of the node and of the receiver. If they \
        show none, restart the node.";
    let problem = Problem::new(AlarmKind::ResultsStuck, text, advice).halting().with_command("fogfun doctor");
    Some(Problem { since_ms: clock.wall(since), ..problem })
}

/// Whether another rule already explains why this connector's results wait: its peer is down or silent, it
/// reports a problem itself, or it connects to Flink.
pub(super) fn has_need_of_its_own(connector: &ConnectorStatus, clock: &UnixTimeConverter) -> bool {
    let is_away = !connector.is_connected()
        && connector.away_since_ms.is_none_or(|since| clock.age_ms(since) >= GRACE_MS);
    let is_silent = connector.silent_since_ms.is_some_and(|since| clock.age_ms(since) >= HANGS_AFTER_MS);
    is_away || is_silent || !connector.problems.is_empty() || connector.flink.is_some()
}

/// How long an egress may send none of its waiting results before it counts as stuck. Chosen: longer than a
/// connection takes to time out and reconnect.
const RESULTS_STUCK_AFTER_MS: u64 = 30_000;

/// The headline does not mention so few results for their age alone, because they may wait for a slow `rate`.
const FEW_RESULTS: u64 = 2;

#[cfg(test)]
mod tests {
    use fogfun_core::admin::AlarmKind;
    use serde_json::{Value, json};

    use crate::health::{HealthReport, judge};

    const STALLED: &str = "Stalled: 1 problem needs attention";

    /// Judges a node with one session at the runtime time 100 s.
    fn judged(mut node: Value, mut connector: Value) -> HealthReport {
        node["serving"] = true.into();
        node["runtime_ms"] = 100_000.into();
        node["control"]["epoch_committed"] = 1.into();
        connector["name"] = "a/out".into();
        if connector["connection"].is_null() {
            connector["connection"] = "connected".into();
        }
        judge(&json!({ "node": node, "workers": [{ "sessions": [connector] }] }).into(), 0)
    }

    fn kinds(report: &HealthReport) -> Vec<AlarmKind> {
        report.problems.iter().map(|problem| problem.kind).collect()
    }

    #[test]
    fn a_listener_that_stays_closed_for_an_unknown_reason_is_a_stall() {
        let closed =
            |for_ms: u64| judged(json!({ "shut_out": { "for_ms": for_ms, "is_closed": true } }), json!({}));
        assert_eq!(closed(100).headline, "All is well");
        assert_eq!(closed(2_000).headline, "Running, and waiting for the listener to admit clients");
        assert_eq!(closed(5_000).headline, STALLED);
    }

    #[test]
    fn clients_that_get_no_answer_are_a_stall() {
        let unanswered = |for_ms: u64| judged(json!({ "shut_out": { "for_ms": for_ms } }), json!({}));
        assert_eq!(unanswered(9_000).problems, []);
        assert_eq!(unanswered(10_000).headline, STALLED);
    }

    #[test]
    fn refused_connections_are_a_stall_only_while_no_client_is_served() {
        let with = |connected: u64| {
            let node = json!({ "shut_out": { "for_ms": 10_000, "refusal": "Too many open files" } });
            judged(node, json!({ "listener": { "connected": connected } })).headline
        };
        assert_eq!(with(0), STALLED);
        assert_eq!(with(9), "Running, but 1 problem needs attention");
    }

    #[test]
    fn a_wrong_password_and_an_absent_subscriber_are_no_stall() {
        let troubles = json!([{ "kind": "login-refused", "count": 500, "last_ms": 99_000 }]);
        let listener = json!({ "is_serving": true, "absent": 1, "queued": 9_000, "troubles": troubles });
        assert_eq!(judged(json!({}), json!({ "listener": listener })).headline, "All is well");
    }

    #[test]
    fn results_that_do_not_leave_a_connected_egress_are_a_stall() {
        let since = |ms: u64| {
            judged(json!({}), json!({ "outbox_entries": 3, "published": 1, "unmoved_since_ms": ms }))
        };
        assert_eq!(since(99_000).headline, "All is well");
        assert_eq!(since(90_000).headline, "Running, and waiting for a/out to send its results");
        assert_eq!(since(70_000).headline, STALLED);
        assert_eq!(since(70_000).problems[0].text, "a/out sends no results, although 3 wait");
    }

    #[test]
    fn a_backlog_from_before_the_start_and_a_failing_peer_are_mentioned_at_once() {
        let restarted = json!({ "outbox_entries": 1, "is_unmoved_since_start": true });
        let problems = json!([{ "kind": "http-failing", "since_ms": 100_000 }]);
        let failing = json!({ "outbox_entries": 1, "published": 9, "problems": problems });
        for egress in [restarted, failing] {
            let headline = judged(json!({}), egress).headline;
            assert_eq!(headline, "Running, and waiting for a/out to send its results");
        }
    }

    #[test]
    fn a_connection_that_keeps_breaking_does_not_hide_that_results_are_stuck() {
        let away_since = |ms: u64| {
            let connector = json!({ "connection": "waiting", "away_since_ms": ms, "unmoved_since_ms": 0 });
            kinds(&judged(json!({}), connector))
        };
        assert_eq!(away_since(99_000), ["results-stuck"]);
        assert_eq!(away_since(90_000), ["disconnected"]);
    }

    #[test]
    fn a_stall_is_reported_once_and_by_its_deepest_known_cause() {
        let with = |control: Value| {
            let node = json!({ "control": control, "shut_out": { "for_ms": 60_000 } });
            kinds(&judged(node, json!({ "unmoved_since_ms": 0 })))
        };
        assert_eq!(with(json!({ "committing_since_ms": 99_000 })), ["clients-shut-out", "results-stuck"]);
        assert_eq!(with(json!({ "committing_since_ms": 0 })), ["commit-hangs"]);
        assert_eq!(with(json!({ "committing_since_ms": 0, "latched": "no space" })), ["latched"]);
    }
}
