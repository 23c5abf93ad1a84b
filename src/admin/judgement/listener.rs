//! Problems of the listener: limits that have recently cost records, or kept clients out.

use super::{Need, Status};
use crate::admin::status::ClusterStatus;

pub(super) fn of_listener(status: &Status) -> Vec<Need> {
    let Some(listener) = status.listener() else { return Vec::new() };
    let mut needs = Vec::new();
    if !listener.older_boards.is_empty() {
        let boards = listener.older_boards.join(", ");
        let text = format!("The listener waits for boards that may not read what it stores: {boards}");
        needs.push(Need::new(
            "listener-waits",
            text,
            "Upgrade or start these boards. It then starts by itself.",
        ));
    }
    for trouble in listener.recent(status.node.runtime_ms) {
        if let Some((kind, advice)) = ADVICE.iter().find(|(kind, _)| *kind == trouble.kind) {
            needs.push(Need::new(kind, format!("At the listener, {}", trouble.text), advice));
        }
    }
    let above =
        |micros| status.node.control.as_ref().map_or(0, |control| control.commit_latency.count_from(micros));
    if SLOW_COMMITS_MIN <= above(1_000_001) && above(0) < 100 * above(1_000_001) {
        let text =
            "More than one commit in a hundred takes over a second, and clients wait that long".to_owned();
        let advice = "Some devices then repeat their messages. Use a faster SD card or an SSD.";
        needs.push(Need::new("listener-slow", text, advice).with_command("fogfun doctor"));
    }
    needs
}

pub(super) fn of_other_users(cluster: &ClusterStatus) -> Option<Need> {
    let other = cluster.boards.iter().find(|board| board.has_other_users)?;
    let advice = "After a failover other passwords would apply. Copy one board's file to all others.";
    Some(Need::new("two-users-files", format!("{} has another `usersFile`", other.name), advice))
}

const ADVICE: [(&str, &str); 8] = [
    (
        "users-unread",
        "Correct the file. The earlier users still apply, but the next start would fail. The next login reads it again.",
    ),
    (
        "results-unheard",
        "These results are lost to later subscribers. Point them at the node, with QoS 1 or 2.",
    ),
    ("listener-full", "Raise `connectionsMax`, and the limit of open files."),
    ("listener-memory", "Raise `memory_bytes` in the board file, or lower `sessionExpiry`."),
    ("listener-unread", "Check the storage with `fogfun doctor`. The node tries again by itself."),
    (
        "client-queue-full",
        "Check why the client is absent or slow. For a kept session, `queueBytesMax` can be raised.",
    ),
    ("client-id-shared", "Give each device a client id of its own."),
    ("retained-full", "Clear retained topics that are not needed, or raise `base_bytes` in the board file."),
];

/// Fewer slow commits may be one stall of the disk.
const SLOW_COMMITS_MIN: u64 = 5;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_recent_losses_and_older_boards_need_the_operator() {
        let trouble = |kind, last_ms| json!({ "kind": kind, "last_ms": last_ms });
        let troubles = [
            trouble("retained-full", 0),
            trouble("login-refused", 700_000),
            trouble("listener-full", 700_000),
        ];
        let listener = json!({ "older_boards": ["attic"], "troubles": troubles });
        let workers = json!([{ "sessions": [{ "listener": listener }] }]);
        let needs = of_listener(&json!({ "node": { "runtime_ms": 700_000 }, "workers": workers }).into());
        assert_eq!(
            needs.iter().map(|need| need.kind).collect::<Vec<_>>(),
            ["listener-waits", "listener-full"]
        );
    }
}
