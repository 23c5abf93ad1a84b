//! The command `cluster status`: shows the state of each board, as a table or as JSON.

use std::path::Path;

use fogfun_advice::copies::{ReplicaSummary, copies};
use fogfun_advice::health::{HealthReport, Problem, judge};
use fogfun_core::admin::Status;
use fogfun_core::admin::backups::{self, BackupStatus};
use fogfun_core::admin::status::HostStatus;
use fogfun_process::clock::wall_ms;
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::commands::status;
use crate::cli::display::terminal::{ColourMode, put, size};
use crate::cli::display::words::{count, duration};
use crate::cli::node::ask;
use crate::cli::{Exit, Failure, arguments, print};

/// The state of a board. Its keyword in the JSON must not change, because scripts wait for it.
#[derive(Serialize, Clone, Copy)]
#[serde(rename_all = "kebab-case")]
enum BoardState {
    Unreachable,
    Active,
    CannotWrite,
    CannotServe,
    Faulty,
    Behind,
    /// No board is active, so the board may lack commits that it has never heard of.
    Unknown,
    UpToDate,
}

impl BoardState {
    fn new(copy: &ReplicaSummary, all: &[ReplicaSummary]) -> Self {
        if copy.away_ms.is_some() {
            Self::Unreachable
        } else if copy.serves {
            Self::Active
        } else if copy.keeps_no_copy {
            Self::CannotWrite
        } else if copy.cannot_serve {
            Self::CannotServe
        } else if copy.flaw.is_some() {
            Self::Faulty
        } else if copy.lacks > 0 {
            Self::Behind
        } else if all.iter().any(|other| other.serves) {
            Self::UpToDate
        } else {
            Self::Unknown
        }
    }
}

pub(super) fn show(arguments: &arguments::ClusterStatus) -> Result<Exit, Failure> {
    let status = status::ask_running_node(&arguments.data)?;
    let copies = copies(&status.node);
    let report = judge(&status, wall_ms());
    if arguments.json {
        print(&json_of(&status.node, &copies, &report).to_string());
    } else {
        print_text(&status, &copies, &report, &arguments.data);
    }
    Ok(exit_of(&status.node, &copies, &report))
}

fn exit_of(node: &HostStatus, copies: &[ReplicaSummary], report: &HealthReport) -> Exit {
    let Some(cluster) = &node.cluster else {
        return if node.serving { Exit::Done } else { Exit::Failed };
    };
    let is_missing =
        copies.iter().any(|copy| copy.away_ms.is_some()) || report.problems.iter().any(Problem::is_of_board);
    match copies.iter().any(|copy| copy.serves) {
        false => Exit::Failed,
        true if is_missing || cluster.has_obstacles() || report.is_stalled() => Exit::Degraded,
        true => Exit::Done,
    }
}

fn json_of(node: &HostStatus, copies: &[ReplicaSummary], report: &HealthReport) -> Value {
    let board = |copy: &ReplicaSummary| {
        let mut board = json!(copy);
        board["state"] = json!(BoardState::new(copy, copies));
        board
    };
    let cluster = node.cluster.clone().unwrap_or_default();
    json!({
        "is_cluster": node.cluster.is_some(),
        "headline": report.headline,
        "needs": report.problems,
        "boards": copies.iter().map(board).collect::<Vec<_>>(),
        "joining": cluster.joining,
        "backups": cluster.backups,
    })
}

fn print_text(status: &Status, copies: &[ReplicaSummary], report: &HealthReport, data: &Path) {
    let Some(cluster) = &status.node.cluster else {
        return print("This board is not part of a cluster.");
    };
    let version = copies.iter().find(|copy| copy.is_here).and_then(|copy| copy.version.as_deref());
    let row = |copy: &ReplicaSummary| {
        [copy.name.clone(), describe(copy, copies, version)].into_iter().chain(copy.computes.clone())
    };
    let mut rows: Vec<Vec<_>> = copies.iter().map(|copy| row(copy).collect()).collect();
    rows.extend(
        cluster.joining.iter().map(|name| vec![name.clone(), "joining, receiving a copy".to_owned()]),
    );
    let lines = status::answer(report, data, usize::MAX, size().0, ColourMode::choose());
    put(&format!("{}\n", lines.join("\n")));
    // The table is empty, and not printed, while the boards have not formed a cluster yet.
    if !rows.is_empty() {
        let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
        rows.iter_mut().for_each(|row| row.resize(columns, String::new()));
        print(&ask::table(&["BOARD", "STATE", "COMPUTES"][..columns], &rows));
    }
    if let Some(words) = status::compared(status) {
        print(&format!("\nCompared: {words}"));
    }
    if !cluster.backups.is_empty() {
        print_backups(&cluster.backups);
    }
}

/// Describes a board's state for the table. Adds the board's FogFun version if it differs from `version`,
/// which is the version of the queried board.
fn describe(copy: &ReplicaSummary, copies: &[ReplicaSummary], version: Option<&str>) -> String {
    let away = duration(copy.away_ms.unwrap_or(0));
    let state = match BoardState::new(copy, copies) {
        BoardState::Unreachable if copy.heard_by.is_empty() => format!("unreachable for {away}"),
        BoardState::Unreachable => {
            format!("unreachable from here for {away}, but reached by {}", copy.heard_by.join(", "))
        }
        BoardState::Active => "active".to_owned(),
        BoardState::CannotWrite => "standby, cannot write".to_owned(),
        BoardState::CannotServe => "standby, cannot serve".to_owned(),
        BoardState::Faulty => copy.flaw.unwrap_or_default().to_owned(),
        BoardState::Behind => format!("standby, {} behind", count(copy.lacks, "epoch")),
        BoardState::Unknown => "standby, up to date, unless an unreachable board has more".to_owned(),
        BoardState::UpToDate => "standby, up to date".to_owned(),
    };
    match &copy.version {
        Some(other) if Some(&other[..]) != version => format!("{state}, has version {other}"),
        _ => state,
    }
}

/// Prints the newest snapshot that any board knows, and the boards that fail to store one.
fn print_backups(reports: &[BackupStatus]) {
    let newest = backups::newest(reports).map(|report| {
        let name = report.newest.as_deref().unwrap_or_default();
        let age = duration(wall_ms().saturating_sub(report.made_ms));
        let verb = if report.is_writer { "stored" } else { "found" };
        format!("{age} old, {verb} by {}: {name}", report.board)
    });
    print(&format!("\nBackup: {}", newest.as_deref().unwrap_or("none yet")));
    for report in reports {
        if let Some(why) = &report.failure {
            print(&format!("  {} cannot store snapshots: {why}", report.board));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_says_what_is_special_about_a_board() {
        let away = ReplicaSummary {
            away_ms: Some(60_000),
            version: Some("1".to_owned()),
            ..ReplicaSummary::default()
        };
        let heard = ReplicaSummary { heard_by: vec!["attic".to_owned()], ..away.clone() };
        let newer =
            ReplicaSummary { serves: true, version: Some("2".to_owned()), ..ReplicaSummary::default() };
        let copies = [away, heard, newer, ReplicaSummary::default()];
        let describe = copies.each_ref().map(|copy| describe(copy, &copies, Some("1")));
        assert_eq!(
            describe,
            [
                "unreachable for 1 minute",
                "unreachable from here for 1 minute, but reached by attic",
                "active, has version 2",
                "standby, up to date"
            ]
        );
    }

    #[test]
    fn each_state_keeps_its_keyword() {
        let standby = ReplicaSummary::default;
        let cases = [
            (ReplicaSummary { away_ms: Some(1), serves: true, ..standby() }, "unreachable"),
            (ReplicaSummary { serves: true, ..standby() }, "active"),
            (ReplicaSummary { keeps_no_copy: true, lacks: 500, ..standby() }, "cannot-write"),
            (ReplicaSummary { cannot_serve: true, ..standby() }, "cannot-serve"),
            (ReplicaSummary { flaw: Some("has a different state"), ..standby() }, "faulty"),
            (ReplicaSummary { lacks: 500, ..standby() }, "behind"),
            (standby(), "up-to-date"),
        ];
        let all = cases.clone().map(|(copy, _)| copy);
        for (copy, keyword) in cases {
            assert_eq!(json!(BoardState::new(&copy, &all)), keyword);
        }
    }

    #[test]
    fn without_an_active_board_a_standby_may_lack_commits() {
        let copies =
            [ReplicaSummary::default(), ReplicaSummary { away_ms: Some(1), ..ReplicaSummary::default() }];
        assert_eq!(json!(BoardState::new(&copies[0], &copies)), "unknown");
        assert!(describe(&copies[0], &copies, None).ends_with("unless an unreachable board has more"));
    }
}
