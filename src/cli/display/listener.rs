//! What `status` and `doctor` say about the listener, the node's built-in MQTT broker.

use std::cmp::Reverse;

use fogfun_core::admin::{DeclaredStatus, ListenerStatus, Status};

use super::check_result::CheckResult;
use super::words::{bytes, count, duration, grouped};

/// Returns the listener's rows of `status`: its clients, and each kind of problem in the last minutes.
pub(crate) fn rows(status: &Status) -> Vec<(&'static str, String)> {
    let Some(listener) = status.listener() else { return Vec::new() };
    let mut rows = summary_rows(listener);

    rows.extend(declared_rows(&listener.declared, status.node.runtime_ms).into_iter().map(|text| ("", text)));
    if listener.expected > 0 && listener.kept_results > 0 {
        let results = count(listener.kept_results, "result");
        let clients = count(listener.expected, "client");
        rows.push(("", format!("{results} kept for {clients} that may return within a minute")));
    }
    if listener.discarded > 0 {
        let why = "expired, too large for a client, unsent at its disconnect, or a bridge's status notice";
        rows.push(("", format!("{} discarded: {why}", grouped(listener.discarded))));
    }
    if listener.forbidden > 0 {
        rows.push(("", format!("{} forbidden by the access list", grouped(listener.forbidden))));
    }

    if let Some(id) = &listener.clean_with_qos_2 {
        let id = id.escape_debug();
        rows.push((
            "",
            format!("`{id}` uses QoS 2 without a persistent session, so its records may count twice"),
        ));
    }

    if listener.unrouted > 0 {
        let records = count(listener.unrouted, "record");
        let topic = &listener.unrouted_topic;
        rows.push(("", format!("{records} reached no ingress and no subscriber, the last on {topic}")));
    }
    if listener.unheard > 0 {
        let results = count(listener.unheard, "result");
        let topic = &listener.unheard_topic;
        rows.push(("", format!("{results} reached no subscriber with QoS 1 or 2, the last on {topic}")));
    }

    let recent = listener.recent(status.node.runtime_ms);
    rows.extend(
        recent
            .map(|trouble| ("", format!("{} × {}: {}", grouped(trouble.count), trouble.kind, trouble.text))),
    );
    rows
}

/// Returns the two rows that are always shown, which count the clients and the records.
fn summary_rows(listener: &ListenerStatus) -> Vec<(&'static str, String)> {
    let ListenerStatus { connected, absent, queued, dropped, retained, .. } = *listener;
    vec![
        (
            "Listener",
            format!(
                "{} connected, {} absent, {} of memory",
                count(connected, "client"),
                grouped(absent),
                bytes(listener.memory_bytes)
            ),
        ),
        (
            "",
            format!(
                "{} queued, {} dropped, {} retained",
                count(queued, "record"),
                grouped(dropped),
                grouped(retained)
            ),
        ),
    ]
}

/// One row for each listed MQTT session: first those with the fullest queues, then those that are away.
fn declared_rows(sessions: &[DeclaredStatus], runtime_ms: u64) -> Vec<String> {
    let row = |session: &&DeclaredStatus| {
        let away = session.away_since_ms.map(|since_ms| duration(runtime_ms.saturating_sub(since_ms)));
        let presence = match away {
            None => "is connected".to_owned(),
            Some(away) if session.has_connected => format!("has been away for {away}"),
            Some(away) => format!("was declared {away} ago, and has never connected"),
        };
        let queue = match session.queued {
            0 => "nothing queued".to_owned(),
            queued => format!("{} queued, {} % full", count(queued, "record"), session.percent()),
        };
        format!("`{}` {presence}: {queue}", session.id.escape_debug())
    };
    let mut ranked: Vec<_> = sessions.iter().filter(|session| !session.is_site).collect();
    ranked.sort_by_key(|session| (Reverse(session.percent()), session.away_since_ms.is_none()));
    let mut rows: Vec<_> = ranked.iter().take(DECLARED_ROWS_MAX).map(row).collect();
    if ranked.len() > rows.len() {
        rows.push(format!("`status --json` lists all {} declared sessions", sessions.len()));
    }
    rows
}

/// The `status` row of a standby, which forwards its MQTT clients to the active board.
pub(crate) fn standby_row(status: &Status) -> Option<(&'static str, String)> {
    let cluster = status.node.cluster.as_ref()?;
    let passed = count(cluster.passed?, "client");
    let failed = count(cluster.not_passed?, "connection");
    Some(("Forwards", format!("{passed} to the active board; {failed} could not be forwarded")))
}

/// The checks of `doctor` on a running node's built-in MQTT broker.
pub(crate) fn check(status: &Status) -> Vec<CheckResult> {
    let Some(listener) = status.listener() else { return Vec::new() };
    let mut report = Vec::new();

    if listener.unrouted > 0 {
        let records = count(listener.unrouted, "record");
        let topic = &listener.unrouted_topic;
        let advice = match &listener.nearest_topic {
            Some(nearest) => {
                format!("if that is a mistake: the most similar topic of an ingress is `{nearest}`")
            }
            None => "no ingress has `address: listener`".to_owned(),
        };
        report.push(CheckResult::warn(
            CHECK,
            format!("{records} reached no ingress and no subscriber, the last on {topic}"),
            advice,
        ));
    }

    for function in status.functions().filter(|function| !function.in_helpers) {
        if let Some(cost_us) = function.cost_us.filter(|cost_us| *cost_us > SLOW_US) {
            let text = format!(
                "{} takes {} ms per invocation, and MQTT clients wait during that time",
                function.function_type,
                cost_us / 1000
            );
            report.push(CheckResult::warn(
                CHECK,
                text,
                "use `--compute auto`, or move the slow work into an async operation",
            ));
        }
    }
    report
}

/// The most declared MQTT sessions (those of sites and of module.yaml) that `status` lists. Chosen: they fit
/// on a screen beside the other rows.
const DECLARED_ROWS_MAX: usize = 20;
const CHECK: &str = "listener";
/// `doctor` warns of a function whose invocations take longer, because MQTT clients wait during that time.
/// Such a delay is noticeable when a lamp is switched.
const SLOW_US: u64 = 100_000;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn records_that_are_lost_in_other_ways_than_by_a_full_queue_are_shown() {
        let workers = json!([{ "sessions": [{ "listener": { "discarded": 3 } }] }]);
        let status = json!({ "workers": workers }).into();
        assert!(rows(&status)[2].1.starts_with("3 discarded"));
    }

    #[test]
    fn each_declared_session_shows_its_absence_and_its_queue() {
        let declared = json!([
            { "id": "east", "has_connected": true },
            { "id": "west", "away_since_ms": 7_200_000 },
            { "id": "north", "has_connected": true, "away_since_ms": 0, "queued": 3, "queued_bytes": 60, "queued_bytes_max": 200 },
        ]);
        let workers = json!([{ "sessions": [{ "listener": { "declared": declared } }] }]);
        let rows = rows(&json!({ "node": { "runtime_ms": 7_260_000 }, "workers": workers }).into());
        assert_eq!(rows[2].1, "`north` has been away for 2 hours: 3 records queued, 30 % full");
        assert_eq!(rows[3].1, "`west` was declared 1 minute ago, and has never connected: nothing queued");
        assert_eq!(rows[4].1, "`east` is connected: nothing queued");
    }

    #[test]
    fn results_without_a_subscriber_are_shown() {
        let listener = json!({ "unheard": 20, "unheard_topic": "`out/a`" });
        let rows = rows(&json!({ "workers": [{ "sessions": [{ "listener": listener }] }] }).into());
        assert_eq!(rows[2].1, "20 results reached no subscriber with QoS 1 or 2, the last on `out/a`");
    }

    #[test]
    fn doctor_names_a_function_that_delays_the_clients() {
        let function = |name, cost_us| json!({ "function_type": name, "cost_us": cost_us });
        let functions = [function("a/slow", 250_000), function("a/quick", 100_000)];
        let worker = json!({ "functions": functions, "sessions": [{ "listener": {} }] });
        let found = check(&json!({ "workers": [worker] }).into());
        assert!(matches!(&found[..], [only] if only.text.starts_with("a/slow takes 250 ms")));
        assert!(check(&json!({ "workers": [{ "functions": functions }] }).into()).is_empty());
    }
}
