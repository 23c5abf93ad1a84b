//! Storage faults in a cluster. Each board gossips its own, so every board reports them all.

use fogfun_core::admin::status::{BoardStatus, ClusterStatus, FaultStatus, HostStatus};
use fogfun_core::admin::{FaultKind, sentences};

use super::{AlarmKind, Platform, Problem, THIS_BOARD, because, kernel_log};

pub(super) fn check_faults(cluster: &ClusterStatus, platform: &Platform) -> Vec<Problem> {
    let ClusterStatus { boards, majority, .. } = cluster;
    let copies = boards.iter().filter(|board| board.away_ms.is_none() && !keeps_no_copy(board)).count();
    let faults = boards.iter().flat_map(|board| board.faults.iter().map(move |fault| (board, fault)));
    let problem = |(board, fault): (&BoardStatus, &FaultStatus)| {
        if let Some(entries) = board.given_up
            && fault.kind == FaultKind::Degraded
            && !is_damaged(board)
        {
            return describe_given_up(&board.name, entries);
        }
        if fault.kind != FaultKind::Degraded || !is_damaged(board) {
            return describe_fault(&board.name, fault, copies.checked_sub(*majority), platform);
        }
        let is_repaired = gets_copy(cluster, board);
        let (what, advice) = match is_repaired {
            true => ("is damaged", GETS_COPY),
            false => ("has lost data", NO_SOUND_BOARD),
        };
        let why = sentences::damage(&fault.text);
        let text = because(format!("The storage of {} {what}", board.name), why);
        let saves = !is_repaired && board.name == THIS_BOARD;
        Problem {
            command: saves.then(|| "fogfun snapshot create .".to_owned()),
            ..Problem::new(AlarmKind::Degraded, text, advice)
        }
    };
    faults.map(problem).collect()
}

/// Reports committed entries that only the board `name` still had when the others continued without them.
fn describe_given_up(name: &str, entries: u64) -> Problem {
    let text = format!(
        "The cluster has lost acknowledged records: at least {} that only {name} still had",
        if entries == 1 {
            "1 committed log entry".to_owned()
        } else {
            format!("{entries} committed log entries")
        }
    );
    let advice = "Another board's disk lost data that it had reported as written. The state with these \
        entries is kept in the directory `given-up-…`, within the data directory of the board that had them; \
        `fogfun state` and `fogfun snapshot create` read it. Check your data, then accept the loss on that \
        board.";
    Problem::new(AlarmKind::Degraded, text, advice).with_command("fogfun doctor --accept")
}

/// Reports damaged storage on this cluster board, if the node is stopped or has not told the other boards
/// yet.
pub(super) fn check_own_damage(node: &HostStatus) -> Option<Problem> {
    let text = because(format!("The storage of {THIS_BOARD} is damaged"), node.needs_copy()?);
    Some(Problem::new(AlarmKind::Degraded, text, if node.cluster.is_some() { GETS_COPY } else { START_IT }))
}

/// Whether `board` is damaged, and can copy the state of a reachable, undamaged board.
pub fn gets_copy(cluster: &ClusterStatus, board: &BoardStatus) -> bool {
    is_damaged(board) && cluster.boards.iter().any(|other| other.away_ms.is_none() && !is_damaged(other))
}

pub(crate) fn is_damaged(board: &BoardStatus) -> bool {
    board.obstacles.iter().any(|obstacle| obstacle.kind == FaultKind::Damaged)
}

const GETS_COPY: &str = "It gets a copy from another board automatically. If it was active recently, \
    functions may have read wrong state for the ids in these key groups, and the copy does not undo that. If \
    this happens again, replace its disk.";
const START_IT: &str = "This board belongs to a cluster: start it while the other boards run, and it gets a \
    copy automatically. If this happens again, replace its disk.";
const NO_SOUND_BOARD: &str = "Start an undamaged board, so that the damaged board can copy its state. If \
    there is none, make a snapshot on the board with the least damage: its damaged key groups are lost. Stop \
    all boards, restore the snapshot into an empty data directory (`fogfun snapshot restore FILE`), and \
    accept the loss there.";

/// Whether the board reports that it cannot write to its storage.
pub(crate) fn keeps_no_copy(board: &BoardStatus) -> bool {
    board.faults.iter().any(|fault| fault.kind != FaultKind::Degraded)
}

/// Reports boards that were started with different values of `--boards`.
pub(super) fn check_other_number(cluster: &ClusterStatus) -> Option<Problem> {
    let text = format!("No board is active: {}", cluster.other_number.as_ref()?);
    let advice = "Start all boards with the same --boards.";
    Some(Problem::new(AlarmKind::BoardsDisagree, text, advice).halting())
}

/// Whether the cluster status lists a storage fault of this board itself.
pub(super) fn has_own(cluster: &ClusterStatus) -> bool {
    cluster.boards.iter().any(|board| board.name == THIS_BOARD && !board.faults.is_empty())
}

/// Describes a storage fault of the board `name`. `spare` is how many more boards may fail before the cluster
/// stops; `None` if the majority is already lost.
fn describe_fault(name: &str, fault: &FaultStatus, spare: Option<usize>, platform: &Platform) -> Problem {
    let (kind, what, advice, command) = match fault.kind {
        FaultKind::DiskFull => (
            AlarmKind::DiskFull,
            format!("The disk of {name} is full"),
            "Free some space on it, and the board catches up. If only its own data fills the disk, stop it and \
             empty its data directory, so that it copies the state from the others.",
            None,
        ),
        FaultKind::ReadOnly => (
            AlarmKind::ReadOnly,
            format!("The disk of {name} is read-only"),
            "The disk may be broken: check that board's kernel log. With a new disk and an empty data \
             directory, the board copies the state from the others.",
            kernel_log(platform),
        ),
        FaultKind::BaseFull => (
            AlarmKind::BaseFull,
            format!("The state has reached its size limit on {name}"),
            "Raise `base_bytes` in its board profile and restart it. It then catches up automatically.",
            None,
        ),
        FaultKind::DiskHangs => (
            AlarmKind::DiskHangs,
            format!("A write to the disk of {name} hangs"),
            "If this happens again, replace the disk. With an empty data directory the board copies the \
             state from the others.",
            kernel_log(platform),
        ),
        FaultKind::Degraded => {
            let text = because(format!("The storage of {name} has lost data"), &fault.text);
            let advice = "Look for missing or outdated states, and replace the disk. Then accept the loss on \
                          that board.";
            return Problem::new(AlarmKind::Degraded, text, advice).with_command("fogfun doctor --accept");
        }
        // Any other fault, including a kind from a later version, is reported as a failed write.
        _ => (
            AlarmKind::WriteFailed,
            because(format!("Writes to the storage of {name} fail"), &fault.text),
            "Check that board's kernel log. The board retries, and catches up automatically.",
            kernel_log(platform),
        ),
    };

    let follows = match spare {
        None => "so the cluster has stopped",
        Some(0) => "so it keeps no copy: if one more board fails, the cluster stops",
        Some(_) => "so it keeps no copy",
    };
    let problem = Problem::new(kind, format!("{what}, {follows}"), advice);
    Problem { halts: spare.is_none(), command, ..problem }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::judge;
    use super::*;

    fn judged(serving: bool, boards: &[(&str, Option<&str>, Option<u64>)]) -> super::super::HealthReport {
        let board = |(name, fault, away_ms): &(&str, Option<&str>, Option<u64>)| {
            let faults: Vec<Value> =
                fault.iter().map(|kind| json!({ "kind": kind, "text": "log-1: no space" })).collect();
            json!({ "name": name, "faults": faults, "away_ms": away_ms })
        };
        let boards: Vec<Value> = boards.iter().map(board).collect();
        let latched = boards[0]["faults"][0]["text"].clone();
        let serves = if serving { THIS_BOARD } else { "attic" };
        let cluster = json!({ "serves": serves, "majority": boards.len() / 2 + 1, "boards": boards, "latched": latched });
        let control = json!({ "epoch_committed": 7 });
        judge(&json!({ "node": { "serving": serving, "control": control, "cluster": cluster } }).into(), 0)
    }

    #[test]
    fn each_board_tells_what_is_wrong_with_another() {
        let boards = [(THIS_BOARD, None, None), ("attic", None, None), ("cellar", Some("disk-full"), None)];
        let report = judged(true, &boards);
        assert_eq!(report.headline, "Running, but 1 problem needs attention");
        assert_eq!(
            report.problems[0].text,
            "The disk of cellar is full, so it keeps no copy: if one more board fails, the cluster stops"
        );
        assert!(judged(false, &boards).headline.ends_with("but 1 problem needs attention"));
    }

    #[test]
    fn a_fault_of_this_board_is_told_once_and_halts_nothing_alone() {
        let boards = [(THIS_BOARD, Some("read-only"), None), ("attic", None, None), ("cellar", None, None)];
        let report = judged(false, &boards);
        assert_eq!(report.problems.len(), 1, "{report:?}");
        assert!(!report.problems[0].halts && report.problems[0].text.starts_with("The disk of this board"));
    }

    #[test]
    fn without_a_majority_that_writes_nothing_comes_in() {
        let boards = [
            (THIS_BOARD, Some("base-full"), None),
            ("attic", Some("of a later version"), None),
            ("cellar", None, None),
        ];
        let report = judged(true, &boards);
        assert_eq!(report.headline, "Stalled: 2 problems need attention");
        assert!(
            report.problems.iter().all(|problem| problem.text.ends_with("so the cluster has stopped")),
            "{report:?}"
        );
    }

    #[test]
    fn boards_that_disagree_about_their_number_are_not_told_to_wait() {
        let why = "this board was started with --boards 3, and attic with --boards 5";
        let cluster = json!({ "other_number": why, "waits": "3 of 3 boards are there" });
        let report = judge(&json!({ "node": { "cluster": cluster } }).into(), 0);
        assert_eq!(report.problems.len(), 1);
        assert_eq!(report.problems[0].text, format!("No board is active: {why}"));
    }

    #[test]
    fn a_board_that_has_lost_something_still_keeps_a_copy() {
        let boards = [(THIS_BOARD, None, None), ("attic", Some("degraded"), None), ("cellar", None, None)];
        let report = judged(true, &boards);
        assert_eq!(report.problems[0].text, "The storage of attic has lost data: log-1: no space");
    }

    #[test]
    fn entries_that_a_board_has_given_up_are_a_loss_of_the_cluster() {
        let attic = json!({ "name": "attic", "faults": [{ "kind": "degraded" }], "given_up": 30 });
        let cluster =
            json!({ "serves": THIS_BOARD, "majority": 2, "boards": [{ "name": THIS_BOARD }, attic] });
        let problems = judge(&json!({ "node": { "cluster": cluster } }).into(), 0).problems;
        assert_eq!(problems[0].kind, "degraded");
        assert!(problems[0].text.ends_with("at least 30 committed log entries that only attic still had"));
    }

    #[test]
    fn a_damaged_member_is_not_told_to_accept_a_loss() {
        for (cluster, advice) in [(json!(null), START_IT), (json!({ "serves": "attic" }), GETS_COPY)] {
            let node = json!({ "degraded": "lost", "store": { "needs_copy": "a bit" }, "cluster": cluster });
            let text = "The storage of this board is damaged: a bit".to_owned();
            assert_eq!(
                judge(&json!({ "node": node }).into(), 0).problems,
                [Problem::new(AlarmKind::Degraded, text, advice)]
            );
        }
    }
}
