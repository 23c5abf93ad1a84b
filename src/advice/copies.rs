//! How up to date each board's copy of the log is, and which function calls the board runs.

use fogfun_core::admin::status::{BoardStatus, ClusterStatus, ComputeStatus, HostStatus};
use fogfun_core::limits::ENTRIES_UNDER_WAY;
use serde::Serialize;

use super::health::{THIS_BOARD, is_damaged, is_stuck, keeps_no_copy};

#[derive(Serialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicaSummary {
    pub name: String,
    /// Whether this entry describes the board that reported this status.
    pub is_here: bool,
    pub serves: bool,
    /// Committed log entries that the board has not stored; 0 if it is only slightly behind.
    pub lacks: u64,
    /// Whether the board cannot write to its storage, so that its copy falls behind.
    pub keeps_no_copy: bool,
    /// Whether the board cannot reach its brokers, cannot run its functions, or is damaged.
    pub cannot_serve: bool,
    /// Why the board's copy of the log is not up to date even if `lacks` is 0, such as "has a damaged log".
    pub flaw: Option<&'static str>,
    /// How long the board that reported the status has been unable to reach the described one.
    pub away_ms: Option<u64>,
    /// The boards that still reach the described board, if the board that reported the status cannot.
    pub heard_by: Vec<String>,
    /// The board's version of FogFun, if known.
    pub version: Option<String>,
    /// What the board's helper processes (`--compute`) are doing, in words. `None` if the board is
    /// unreachable, or no helper processes are used.
    pub computes: Option<String>,
    /// The URL of the board's live page, unless it serves that only on its own machine.
    pub page: Option<String>,
    /// Whether the board's journal has calls.
    pub has_calls: bool,
}

/// Returns one entry per voter, and none outside a cluster.
pub fn copies(node: &HostStatus) -> Vec<ReplicaSummary> {
    // A board that was excluded from the cluster has no current data on the other boards, so list none.
    let Some(cluster) = node.cluster.as_ref().filter(|cluster| cluster.outside.is_none()) else {
        return Vec::new();
    };
    let active = cluster.boards.iter().find(|board| cluster.serves.as_ref() == Some(&board.name));
    let copy = |board: &BoardStatus| {
        let behind = board.synced.map(|synced| cluster.committed.saturating_sub(synced));
        let lacks = board.lacks.or(behind).unwrap_or(0);
        ReplicaSummary {
            name: board.name.clone(),
            is_here: board.name == THIS_BOARD,
            serves: cluster.serves.as_ref() == Some(&board.name),
            lacks: if lacks <= ENTRIES_UNDER_WAY { 0 } else { lacks },
            keeps_no_copy: keeps_no_copy(board),
            cannot_serve: !board.obstacles.is_empty(),
            flaw: flaw(cluster, board),
            away_ms: board.away_ms,
            heard_by: board.heard_by.clone().unwrap_or_default(),
            version: board.version.clone(),
            page: board.page.clone(),
            has_calls: board.has_calls,
            computes: board.away_ms.is_none().then(|| share(board, active)).flatten(),
        }
    };
    cluster.boards.iter().map(copy).collect()
}

fn flaw(cluster: &ClusterStatus, board: &BoardStatus) -> Option<&'static str> {
    let flaws = [
        (cluster.refused.contains(&board.name), "has a different state"),
        (is_damaged(board), "is damaged"),
        (is_stuck(board), "has stopped following"),
        // An active board resends the lost entries at once, so report a damaged log only if none is active.
        // The board may stay in `damaged_logs` for longer, because its vote in elections is still restricted.
        (cluster.serves.is_none() && cluster.damaged_logs.contains(&board.name), "has a damaged log"),
    ];
    flaws.into_iter().find_map(|(applies, words)| applies.then_some(words))
}

/// Describes the function calls that a board runs in helper processes, or why the active board sends it none.
fn share(board: &BoardStatus, active: Option<&BoardStatus>) -> Option<String> {
    let why_not = match (&board.compute, active.map(|active| &active.compute)) {
        (Some(_), Some(None)) => "the active board has `--compute leader`",
        (Some(own), Some(Some(active))) if active.program != own.program => {
            "its program or module differs from the active board's"
        }
        (None, Some(Some(_))) if board.version.is_some() => "it runs without `--compute`",
        (own, _) => return own.as_ref().map(computes),
    };
    Some(format!("nothing: {why_not}"))
}

/// Describes the load of a board's helper processes in the last second: cores, busy share and calls per
/// function.
pub fn computes(compute: &ComputeStatus) -> String {
    let rates = compute.functions.iter().map(|it| format!("{} {}/s", it.function_type, it.per_second));
    let rates = rates.collect::<Vec<_>>().join(", ");
    let cores = if compute.cores == 1 { "core" } else { "cores" };
    let busy = format!("{} {cores}, {} % busy", compute.cores, compute.busy_percent);
    match &compute.failure {
        Some(why) => format!("nothing: helper processes do not start ({why})"),
        None if rates.is_empty() => busy,
        None => format!("{busy}: {rates}"),
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::Status;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_board_says_what_it_computes_or_why_it_is_not_asked() {
        let functions = [json!({ "function_type": "a/b", "per_second": 412 })];
        let busy = json!({ "program": "1", "cores": 4, "busy_percent": 85, "functions": functions });
        let board = |name: &str, compute| json!({ "name": name, "compute": compute });
        let other = board("cellar", json!({ "program": "2" }));
        let unknown = board("shed", json!(null));
        let boards = [board("attic", busy), other, unknown, json!({ "name": "barn", "version": "0.1.0" })];
        let status = Status::from(json!({ "node": { "cluster": { "serves": "attic", "boards": boards } } }));
        let described: Vec<_> = copies(&status.node).into_iter().map(|copy| copy.computes).collect();
        assert_eq!(described[0].as_deref(), Some("4 cores, 85 % busy: a/b 412/s"));
        assert!(
            described[1].as_ref().unwrap().contains("differs") && described[2].is_none(),
            "{described:?}"
        );
        assert_eq!(described[3].as_deref(), Some("nothing: it runs without `--compute`"));
    }

    #[test]
    fn a_copy_that_is_nearly_there_lacks_nothing() {
        let board = |name: &str, synced: u64, away_ms: Option<u64>| json!({ "name": name, "synced": synced, "away_ms": away_ms });
        let boards =
            [board("this board", 990, None), board("attic", 1000, None), board("cellar", 200, Some(7))];
        let cluster = json!({ "serves": "attic", "committed": 1000, "boards": boards });
        let copies = |node: &serde_json::Value| copies(&Status::from(json!({ "node": node })).node);
        let found = copies(&json!({ "cluster": cluster }));
        let described: Vec<_> =
            found.iter().map(|copy| (copy.is_here, copy.serves, copy.lacks, copy.away_ms)).collect();
        assert_eq!(described, [(true, false, 0, None), (false, true, 0, None), (false, false, 800, Some(7))]);
        assert_eq!(copies(&json!({})), []);
        assert_eq!(copies(&json!({ "cluster": { "outside": "replaced", "boards": [{}] } })), []);
    }

    #[test]
    fn a_damaged_or_foreign_copy_is_not_up_to_date() {
        let damaged = json!({ "name": "attic", "obstacles": [{ "kind": "damaged" }] });
        let boards = json!([damaged, { "name": "barn" }, { "name": "cellar" }, { "name": "shed" }]);
        let cluster = json!({ "boards": boards, "damaged_logs": ["barn"], "refused": ["cellar"] });
        let status = Status::from(json!({ "node": { "cluster": cluster } }));
        let flaws: Vec<_> = copies(&status.node).into_iter().map(|copy| copy.flaw).collect();
        assert_eq!(
            flaws,
            [Some("is damaged"), Some("has a damaged log"), Some("has a different state"), None]
        );
    }
}
