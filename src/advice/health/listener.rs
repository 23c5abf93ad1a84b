//! Problems of the listener (the built-in MQTT broker): limits that have recently cost records or kept
//! clients out, and boards that admit no client.

use fogfun_core::admin::status::ClusterStatus;

use super::{AlarmKind, Problem, Status, THIS_BOARD, because, declared_sessions};

pub(super) fn check_listener(status: &Status) -> Vec<Problem> {
    let Some(listener) = status.listener() else { return Vec::new() };
    let mut problems = Vec::new();

    for trouble in listener.recent(status.node.runtime_ms) {
        if let Some(kind) = trouble.kind.known()
            && let Some(advice) = advice_for(kind)
        {
            problems.push(Problem::new(kind, format!("At the listener, {}", trouble.text), advice));
        }
    }
    problems.extend(declared_sessions::check_access_list(listener));
    problems.extend(declared_sessions::check_lost_results(listener, status.node.runtime_ms));
    problems.extend(declared_sessions::check_listed(listener, status.node.runtime_ms));
    problems.extend(declared_sessions::check_undeclared(listener));

    let above =
        |micros| status.node.control.as_ref().map_or(0, |control| control.commit_latency.count_from(micros));
    if above(1_000_001) >= SLOW_COMMITS_MIN && above(0) < 100 * above(1_000_001) {
        let text =
            "More than one commit in a hundred takes over a second, and clients wait that long".to_owned();
        let advice = "Some devices then repeat their messages. Use a faster SD card or an SSD.";
        problems.push(Problem::new(AlarmKind::ListenerSlow, text, advice).with_command("fogfun doctor"));
    }
    problems
}

/// Appends a note to each problem that stops all input: QoS 0 still passes between the listener's clients.
pub(super) fn mention_qos_0(status: &Status, problems: &mut [Problem]) {
    if !status.listener().is_some_and(|listener| listener.is_serving) {
        return;
    }
    for problem in problems
        .iter_mut()
        .filter(|problem| matches!(problem.kind, AlarmKind::Latched | AlarmKind::NothingComesIn))
    {
        problem.text += ". QoS 0 still passes between the listener's clients, but functions may miss it";
    }
}

/// Returns one problem per standby that cannot forward MQTT clients to the active board. The problem counts
/// as a stall only in that standby's own status.
pub(super) fn check_relays(cluster: &ClusterStatus) -> Vec<Problem> {
    let problem = |name: &str, why: &str| {
        let text = format!(
            "Clients cannot connect through {name}, because it cannot reach a listener port of the \
                active board"
        );
        let advice = "Open that port between the boards. If they are linked over IPv6, listen at `address: \"::\"`. Until then, devices must use the active board.";
        Problem::new(AlarmKind::RelayFailed, because(text, why), advice)
    };
    let own = cluster.relay_failure.as_deref().map(|why| problem(THIS_BOARD, why).halting());
    let others = cluster.boards.iter().filter(|board| board.name != THIS_BOARD);
    let others = others.filter_map(|board| Some(problem(&board.name, board.relay_failure.as_deref()?)));
    own.into_iter().chain(others).collect()
}

pub(super) fn check_other_users(cluster: &ClusterStatus) -> Option<Problem> {
    let other = cluster.boards.iter().find(|board| board.has_other_users)?;
    let advice =
        "After a failover other passwords or rights would apply. Copy one board's files to all others.";
    Some(Problem::new(
        AlarmKind::TwoUsersFiles,
        format!("{} has a different `usersFile` or `accessFile`", other.name),
        advice,
    ))
}

/// Returns the advice for an alarm of the listener; `None` if the operator need not act on it.
fn advice_for(kind: AlarmKind) -> Option<&'static str> {
    let advice = match kind {
        AlarmKind::UsersUnread => {
            "Correct the users file; the node reads it again at the next login. The previous users still \
             apply, but the node's next start would fail."
        }
        AlarmKind::AccessUnread => {
            "Correct the file. The previous access list still applies, but the node's next start would fail."
        }
        AlarmKind::CertificateUnread => {
            "Correct the files. The previous certificate still applies, but the node's next start would fail."
        }
        AlarmKind::PacketTooLarge => {
            "If a legitimate record was too large, raise the listener's `packetBytesMax`. Otherwise correct \
             the client."
        }
        AlarmKind::ListenerSessionsFull => {
            "Look for a device that uses a new client id each time, and give it a fixed id or a clean \
             session. Or lower `sessionExpiry`, or raise `connectionsMax`."
        }
        AlarmKind::ResultsUnheard => {
            "Later subscribers will not get these results. Point the subscribers at the node, with QoS 1 or \
             2."
        }
        AlarmKind::ListenerFull => "Raise `connectionsMax`, and the limit of open files.",
        AlarmKind::ListenerMemory => "Raise `memory_bytes` in the board profile, or lower `sessionExpiry`.",
        AlarmKind::ListenerUnread => {
            "Check the storage with `fogfun doctor`. The node retries automatically."
        }
        AlarmKind::ClientQueueFull => {
            "Check why the client is absent or slow. For a persistent session, `queueBytesMax` can be raised. \
             If the client speaks MQTT 3.1.1 and acknowledges in batches, raise `inFlightMax`."
        }
        AlarmKind::ResultsExpired => {
            "If the client must get such results, retain them, or raise `giveUpAfter` (`give_up_after` in \
             Python and Rust)."
        }
        AlarmKind::SiteRemoved => {
            "The records that were queued for the site are lost. If the site still exists, add its user with \
             `fogfun passwd`."
        }
        AlarmKind::ClientIdShared => "Give each device a unique client id.",
        AlarmKind::RetainedFull => {
            "Clear retained topics that are not needed. Or make room on the disk, or raise `base_bytes` in the board profile."
        }
        _ => return None,
    };
    Some(advice)
}

/// The fewest slow commits that are reported. Fewer may all come from a single stall of the disk.
const SLOW_COMMITS_MIN: u64 = 5;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::health::judge;

    fn headline(listener: &serde_json::Value) -> String {
        let workers = json!([{ "sessions": [{ "connection": "connected", "listener": listener }] }]);
        judge(&json!({ "node": { "serving": true }, "workers": workers }).into(), 0).headline
    }

    #[test]
    fn a_record_that_was_dropped_for_its_size_needs_the_operator() {
        let listener = json!({ "troubles": [{ "kind": "packet-too-large" }] });
        assert_eq!(headline(&listener), "Running, but 1 problem needs attention");
    }

    #[test]
    fn a_declared_session_needs_the_operator_before_it_loses_records() {
        let listener = |bytes, unreadable: &[&str]| json!({ "declared": [{ "queued_bytes": bytes, "queued_bytes_max": 1_000, "unreadable": unreadable }] });
        assert_eq!(headline(&listener(499, &[])), headline(&json!({})));
        assert_eq!(headline(&listener(500, &[])), "Running, but 1 problem needs attention");
        assert_eq!(headline(&listener(0, &["to/north/#"])), "Running, but 1 problem needs attention");
    }

    #[test]
    fn a_declared_client_whose_login_is_refused_needs_the_operator() {
        let listener = json!({ "declared": [{ "refusal": "the client `north` has a wrong password" }] });
        assert_eq!(headline(&listener), "Running, but 1 problem needs attention");
    }

    #[test]
    fn a_declared_client_whose_records_are_refused_needs_the_operator() {
        let listener = json!({ "declared": [{ "id": "north-shop-hub", "unwritable": "from/north/milk" }] });
        assert_eq!(headline(&listener), "Running, but 1 problem needs attention");
    }

    #[test]
    fn a_declared_client_whose_records_reach_nothing_needs_the_operator() {
        let listener = json!({ "declared": [{ "id": "north-shop-hub", "unrouted": "from/north/door" }] });
        assert_eq!(headline(&listener), "Running, but 1 problem needs attention");
    }

    #[test]
    fn undeclared_sites_are_named_together() {
        let undeclared = json!([{ "id": "west-shop-hub", "queued": 5 }, { "id": "west-shop-log" }]);
        let listener = json!({ "undeclared": undeclared });
        assert_eq!(headline(&listener), "Running, but 1 problem needs attention");
        let problem =
            declared_sessions::check_undeclared(&serde_json::from_value(listener).unwrap()).unwrap();
        assert!(problem.text.ends_with("for `west-shop-hub` (5 queued), `west-shop-log`"), "{problem:?}");
    }

    #[test]
    fn a_closed_intake_says_that_qos_0_goes_on() {
        let connectors = json!([{ "connection": "connected", "listener": { "is_serving": true } }]);
        let worker = json!({ "intake_closed": { "why": "backlog", "since_ms": 0 }, "sessions": connectors });
        let status = json!({ "node": { "serving": true, "runtime_ms": 100_000 }, "workers": [worker] });
        let problems = judge(&status.into(), 1_000_000).problems;
        assert!(problems[0].text.contains("QoS 0 still passes"), "{problems:?}");
    }

    #[test]
    fn a_standby_that_passes_no_client_on_is_stalled_and_the_others_name_it() {
        let why = "10.0.0.1:1883: timed out";
        let judged = |cluster| judge(&json!({ "node": { "cluster": cluster } }).into(), 0);
        let boards = |name: &str| json!([{ "name": name, "relay_failure": why }]);
        let own = judged(json!({ "serves": "attic", "relay_failure": why, "boards": boards(THIS_BOARD) }));
        assert_eq!(own.headline, "Stalled: 1 problem needs attention");
        let other = judged(json!({ "serves": "attic", "boards": boards("cellar") }));
        assert_eq!(other.headline, "This board is a standby for attic, but 1 problem needs attention");
        assert!(other.problems[0].text.starts_with("Clients cannot connect through cellar"));
        assert!(other.problems[0].is_of_board());
    }

    #[test]
    fn only_recent_losses_need_the_operator() {
        let trouble = |kind, last_ms| json!({ "kind": kind, "last_ms": last_ms });
        let troubles = [
            trouble("retained-full", 0),
            trouble("login-refused", 700_000),
            trouble("listener-full", 700_000),
        ];
        let listener = json!({ "troubles": troubles });
        let workers = json!([{ "sessions": [{ "listener": listener }] }]);
        let problems =
            check_listener(&json!({ "node": { "runtime_ms": 700_000 }, "workers": workers }).into());
        assert_eq!(problems.into_iter().map(|problem| problem.kind).collect::<Vec<_>>(), ["listener-full"]);
    }
}
