//! Problems of a cluster: boards that are unreachable, differ, or cannot join.
//!
//! A member that cannot reach an active board may itself have an outdated state, so its advice never says to
//! empty another board's data directory.

use fogfun_core::admin::reasons::{Exclusion, LinkFailure};
use fogfun_core::admin::status::{BoardStatus, ClusterStatus, Replacement, TwinStatus};
use fogfun_core::support::LAST_RELEASE;

use super::{AlarmKind, GRACE_MS, Platform, Problem, THIS_BOARD, is_damaged, keeps_no_copy, pod};

/// Reports only the gravest problem, because the lesser ones usually follow from it.
pub(super) fn check_boards(cluster: &ClusterStatus, platform: &Platform) -> Option<Problem> {
    let gravest = check_exclusion(cluster, platform)
        .or_else(|| check_too_old(cluster))
        .or_else(|| check_admission(cluster));
    if gravest.is_some() {
        return gravest;
    }
    if cluster.waits.is_some() {
        return check_missing_majority(cluster);
    }
    check_differences(cluster, platform)
        .or_else(|| check_too_few_copies(cluster))
        .or_else(|| check_unreachable(cluster))
}

/// Reports that this board is outside the cluster.
fn check_exclusion(cluster: &ClusterStatus, platform: &Platform) -> Option<Problem> {
    if let Some(why) = &cluster.outside
        && !cluster.brings
    {
        let text = format!("This board was removed from the cluster: {why}");
        let problem = |advice| Problem::new(AlarmKind::LeftOut, text, advice).halting();
        let has_nothing_to_save = matches!(why, Exclusion::NothingToSave(_));
        // A board that still considers itself a member cannot make a snapshot without an active board.
        let should_save = !has_nothing_to_save && !cluster.is_removed();
        return Some(match platform {
            Platform::Pod if should_save => problem(pod::SAVE_AND_REJOIN),
            Platform::Pod => problem(pod::REJOIN),
            _ if should_save => problem(
                "To rejoin, restart it with an empty data directory. Save its state in a snapshot first.",
            )
            .with_command("fogfun snapshot create ."),
            _ if has_nothing_to_save => problem("To rejoin, restart it with an empty data directory."),
            _ => problem(
                "If another board is active, it has every message that this board acknowledged. In that \
                 case, restart this board with an empty data directory to rejoin.",
            ),
        });
    }

    if let Some(why) = &cluster.outside {
        let text = format!("This board cannot use its state: {why}");
        let advice = "Only one board can continue with this state. To choose this board, restart the others \
            with empty data directories. If the others are lost for good, recover the cluster from this \
            board alone.";
        return Some(
            Problem::new(AlarmKind::StateElsewhere, text, advice)
                .halting()
                .with_command("fogfun cluster recover"),
        );
    }
    None
}

/// Reports the boards that count as unreachable because of their version.
fn check_too_old(cluster: &ClusterStatus) -> Option<Problem> {
    if cluster.too_old.is_empty() {
        return None;
    }

    let names = cluster.too_old.join(", ");
    let text = format!("Boards with a FogFun older than {LAST_RELEASE} count as unreachable: {names}");
    if cluster.waits.is_none() {
        let advice = "Stop each of them, upgrade it, and start it again. It catches up automatically.";
        return Some(Problem::new(AlarmKind::BoardTooOld, text, advice));
    }
    let advice = "Stop all boards, upgrade each of them, and then start them again. Or give this board its \
        earlier version back. Nothing acknowledged is lost either way.";
    Some(Problem::new(AlarmKind::BoardTooOld, text, advice).halting())
}

/// Reports what keeps a board from joining.
fn check_admission(cluster: &ClusterStatus) -> Option<Problem> {
    if let Some(names) = describe_other_key(cluster) {
        let text = format!("Boards with a different cluster key: {names}");
        let advice = "Copy the same key file to every board, and restart those whose key changed.";
        return Some(Problem {
            halts: cluster.serves.is_none() && !cluster.joins,
            ..Problem::new(AlarmKind::OtherKey, text, advice)
        });
    }
    if let Some(replacement) = cluster.replacement.as_ref().filter(|it| cluster.joins && it.new == THIS_BOARD)
    {
        let text = format!("This board is a spare: {}", describe_replacement(replacement));
        return Some(Problem::new(AlarmKind::SpareBoard, text, advise_on_replacement(replacement)));
    }
    if cluster.spare {
        let text =
            "This board is a spare: it replaces a board that has been unreachable for `--replace-after` (default: 10 minutes)"
                .to_owned();
        let advice = "If a board is lost, just wait. To replace it now, run `fogfun cluster remove NAME` on the active board. To enlarge the cluster instead, start two new boards and run `fogfun cluster add` on the active board.";
        return Some(Problem::new(AlarmKind::SpareBoard, text, advice));
    }
    if cluster.joins {
        let text = cluster.waits.as_deref().unwrap_or_default().replacen("the", "The", 1);
        let advice = "Start a second new board with an empty data directory.";
        return Some(Problem::new(AlarmKind::Joins, text, advice));
    }
    None
}

/// Reports that no board is active, unless this board has only just started.
fn check_missing_majority(cluster: &ClusterStatus) -> Option<Problem> {
    let why = cluster.waits.as_ref()?;
    let names = cluster.away.join(", ");
    if cluster.starting {
        return None;
    }

    let missing = if names.is_empty() { "" } else { ". Missing: " };
    let problem = |advice| {
        Problem::new(AlarmKind::NoMajority, format!("No board is active: {why}{missing}{names}"), advice)
            .halting()
    };
    if cluster.boards.is_empty() {
        return Some(problem("Start the missing boards, or repair the network between them."));
    }

    if !cluster.damaged_logs.is_empty() {
        let damaged = match &cluster.damaged_logs[..] {
            [only] => format!("the log of {only} is"),
            several => format!("the logs of {} are", several.join(" and ")),
        };
        let text = format!(
            "No board is active: {damaged} damaged, and no board with all the lost entries has a majority{missing}{names}"
        );
        let advice = "Start the missing boards to repair the damaged log. If none is missing, or they are \
            lost for good, stop all boards but the most up-to-date one, and run `fogfun cluster recover` \
            there.";
        return Some(
            Problem::new(AlarmKind::NoMajority, text, advice).halting().with_command("fogfun cluster status"),
        );
    }

    let advice = "Start the missing boards, or repair the network between them. Nothing acknowledged is lost; brokers or devices must keep newer messages. Recover from this board only if the others are lost for good.";
    Some(problem(advice).with_command("fogfun cluster recover"))
}

/// Reports boards with differing states or modules, and state changes that this board made outside the
/// cluster and then moved to a separate directory.
fn check_differences(cluster: &ClusterStatus, platform: &Platform) -> Option<Problem> {
    if !cluster.disputed.is_empty() && cluster.serves.is_some() {
        let text = format!(
            "{} have different copies of the state, and no majority agrees",
            cluster.disputed.join(", ")
        );
        let advice = if cluster.away.is_empty() {
            "If the active board's state is right, restart one standby with an empty data directory. It \
             copies that state, and the third board then adopts the majority's state."
        } else {
            "Start the missing boards, so that a majority can decide."
        };
        return Some(Problem::new(AlarmKind::CopiesDiffer, text, advice));
    }

    if let Some(other @ [_, ..]) = cluster.compared.as_ref().map(|compared| &compared.other[..]) {
        let text = format!("The state on {} differed from that of the other boards", other.join(", "));
        let advice = "That board fetches a new copy automatically. If this happens again, replace its disk.";
        return Some(Problem::new(AlarmKind::CopiesDiffer, text, advice));
    }

    if !cluster.other_module.is_empty() {
        let text = format!("Boards with a different module: {}", cluster.other_module.join(", "));
        let advice = match platform {
            Platform::Pod => pod::ROLLOUT,
            _ => {
                "Your functions would behave differently after a failover. Run the same module and program on every board."
            }
        };
        return Some(Problem::new(AlarmKind::TwoModules, text, advice));
    }

    if !cluster.set_aside.is_empty() {
        let text = format!(
            "This board ran alone while the cluster was still active. Its changes were set aside in {}",
            cluster.set_aside.join(", ")
        );
        let advice = "Inspect that directory with `fogfun state list --data DIRECTORY`, and delete it when you no \
             longer need it.";
        return Some(Problem::new(AlarmKind::SetAside, text, advice));
    }
    None
}

/// Reports a cluster that has at most half of the boards that it should have.
fn check_too_few_copies(cluster: &ClusterStatus) -> Option<Problem> {
    let there = cluster.boards.len();
    let wanted = cluster.wanted;
    if there > 0 && there * 2 <= wanted && cluster.joining.is_empty() && cluster.serves.is_some() {
        let text = format!("The state is on only {there} of {wanted} boards: one failure can lose all of it");
        let advice = "Start the other boards with empty data directories. They copy the state once all of them are \
             running.";
        return Some(Problem::new(AlarmKind::BoardsMissing, text, advice));
    }
    None
}

/// Reports unreachable boards, broken links between two boards, and names in `--peers` that do not resolve.
fn check_unreachable(cluster: &ClusterStatus) -> Option<Problem> {
    let names = cluster.away.join(", ");
    let is_away = |board: &&BoardStatus| board.away_ms.is_some_and(|away| away >= GRACE_MS);
    let is_heard = |board: &BoardStatus| board.heard_by.as_ref().is_some_and(|others| !others.is_empty());
    let (heard, lost): (Vec<_>, Vec<_>) =
        cluster.boards.iter().filter(is_away).partition(|board| is_heard(board));

    if lost.is_empty()
        && let Some(board) = heard.first()
    {
        let text = format!("This board cannot reach {}, although another board can", board.name);
        let advice = "Repair the network between the two. Until then, a third board relays their status.";
        return Some(Problem::new(AlarmKind::LinkCut, text, advice));
    }

    if lost.is_empty() && !cluster.links.not_found.is_empty() {
        let text = format!("Cannot resolve a name in --peers: {}", cluster.links.not_found.join(", "));
        let advice = "Check the spelling, and restart this board. Until then it relies on the others to connect to it.";
        return Some(Problem::new(AlarmKind::UnknownName, text, advice));
    }

    let away = lost.len();
    let spare = cluster.boards.len().saturating_sub(away + cluster.majority);
    let text = match spare {
        0 => format!("Other boards cannot reach {names}: if one more board fails, the cluster stops"),
        spare => format!("Other boards cannot reach {names}: the cluster can survive losing {spare} more"),
    };
    let problem = match &cluster.replacement {
        Some(replacement) => {
            let text = format!("{text}. {}", describe_replacement(replacement));
            Problem::new(AlarmKind::BoardAway, text, advise_on_replacement(replacement))
        }
        None => {
            let advice = "Check its power and network, and start it. It catches up automatically.";
            Problem::new(AlarmKind::BoardAway, text, advice)
        }
    };
    (away > 0).then_some(problem)
}

fn describe_replacement(replacement: &Replacement) -> String {
    let Replacement { lost, new, has_returned, in_seconds } = replacement;
    let when = match in_seconds {
        0 => "as soon as it has a copy".to_owned(),
        1 => "in 1 second".to_owned(),
        seconds => format!("in {seconds} seconds"),
    };
    if *has_returned {
        format!("{lost} came back with an empty data directory, and will rejoin {when}")
    } else {
        format!("{lost} will be replaced by {new} {when}")
    }
}

fn advise_on_replacement(replacement: &Replacement) -> &'static str {
    if replacement.has_returned {
        "If its data is lost, just wait, and do not stop another board until the replacement is done. If its \
         disk or volume is just not mounted, stop that node now, and start it with its old data. \
         `--replace-after` sets the wait."
    } else {
        "If that board is lost, just wait, and do not stop another board until the replacement is done. To \
         keep it, start it now, or stop the spare. `--replace-after` sets the wait."
    }
}

/// Reports the boards whose state differs from the active board's, so that they cannot join.
pub(super) fn check_refused(cluster: &ClusterStatus) -> Option<Problem> {
    let text =
        format!("{} cannot join, because it already has a different state", cluster.refused.join(", "));
    let advice = "A cluster has only one state. Restart that board with an empty data directory, so that it copies \
         the cluster's state.";
    (cluster.serves.is_some() && !cluster.refused.is_empty())
        .then(|| Problem::new(AlarmKind::SecondCluster, text, advice))
}

/// Reports each board that the cluster refuses because it has another board's identity.
pub(super) fn check_twins(cluster: &ClusterStatus) -> impl Iterator<Item = Problem> {
    cluster.twins.iter().map(|TwinStatus { name, of }| {
        let text = format!("{name} has the same identity as {of}, so the cluster refuses it");
        let advice = "One of the two disks is a copy of the other. Switch off the refused board, or run \
            `fogfun status` on it and follow the advice.";
        Problem::new(AlarmKind::BoardTwice, text, advice)
    })
}

/// Reports that no board stays active, whatever the cause.
pub(super) fn check_takeovers(cluster: &ClusterStatus) -> Option<Problem> {
    let count = cluster.takeovers?;
    let text = format!("No board stays active: {count} takeovers happened in a row, only seconds apart");
    let advice = "Nothing acknowledged is lost. Look for the cause in the logs of the boards. Check that none is overloaded, and that the network between them carries large packets (`ping -s 1472`).";
    Some(Problem::new(AlarmKind::TakeoversRepeat, text, advice).halting())
}

/// Reports the boards whose copy of the state has stopped advancing for an unknown reason.
pub(super) fn check_stuck(cluster: &ClusterStatus) -> impl Iterator<Item = Problem> {
    cluster.boards.iter().filter(|board| is_stuck(board)).map(|board| {
        let text = format!("The copy of the state on {} has stopped following the active board", board.name);
        let advice = "If that board was offline for a long time, wait: it may be fetching a full copy. \
            Otherwise check that its node is not frozen, and that the network to it carries large packets \
            (`ping -s 1472`).";
        Problem::new(AlarmKind::BoardStuck, text, advice)
    })
}

/// Whether the board's copy has stopped advancing, although the board is reachable and reports no storage
/// fault.
pub(crate) fn is_stuck(board: &BoardStatus) -> bool {
    let is_away = board.away_ms.is_some_and(|away| away >= GRACE_MS);
    board.is_stuck && !is_away && !keeps_no_copy(board) && !is_damaged(board)
}

/// Names the boards that are reachable but have a different cluster key.
pub(crate) fn describe_other_key(cluster: &ClusterStatus) -> Option<String> {
    let others =
        cluster.links.not_reached.iter().filter(|(_, why)| matches!(why, LinkFailure::OtherKey { .. }));
    let names: Vec<&str> = others.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::reasons::OTHER_KEY;
    use serde_json::{Value, json};

    use super::super::{HealthReport, judge};
    use super::*;

    fn report_on(cluster: Value) -> HealthReport {
        judge(&json!({ "node": { "cluster": cluster } }).into(), 0)
    }

    fn with(boards: Value) -> HealthReport {
        report_on(json!({ "serves": "attic", "majority": 2, "boards": boards, "away": ["cellar"] }))
    }

    fn only(report: &HealthReport) -> &str {
        let [problem] = &report.problems[..] else { panic!("{report:?}") };
        &problem.text
    }

    #[test]
    fn a_board_that_is_away_is_told_and_a_majority_halts() {
        let boards = |away_ms: u64| json!([{ "away_ms": null }, { "away_ms": away_ms }, { "away_ms": null }]);
        assert_eq!(with(boards(4_000)).headline, "This board is a standby for attic");
        let report = with(boards(6_000));
        assert_eq!(report.headline, "This board is a standby for attic, but 1 problem needs attention");
        assert!(only(&report).ends_with("if one more board fails, the cluster stops"), "{report:?}");
        let report = report_on(json!({ "waits": "1 of 3 are there", "away": ["attic", "cellar"] }));
        assert_eq!(report.headline, "Stalled: 1 problem needs attention");
        assert_eq!(only(&report), "No board is active: 1 of 3 are there. Missing: attic, cellar");
    }

    #[test]
    fn repeated_takeovers_are_a_stall_whichever_board_is_active_just_now() {
        for serves in [json!(null), json!("attic"), json!("this board")] {
            let report = report_on(json!({ "serves": serves, "majority": 2, "takeovers": 6 }));
            assert_eq!(report.headline, "Stalled: 1 problem needs attention");
            assert!(only(&report).starts_with("No board stays active: 6 takeovers"));
        }
    }

    #[test]
    fn a_copy_that_stands_still_is_reported_unless_its_cause_is_known() {
        let report = with(json!([{ "name": "cellar", "is_stuck": true }]));
        assert_eq!(only(&report), "The copy of the state on cellar has stopped following the active board");
        assert!(report.problems[0].is_of_board() && !report.is_stalled());
        let away = json!({ "name": "cellar", "is_stuck": true, "away_ms": 6_000 });
        let full = json!({ "name": "cellar", "is_stuck": true, "faults": [{ "kind": "disk-full" }] });
        for board in [away, full] {
            assert!(
                with(json!([board])).problems.iter().all(|problem| problem.kind != AlarmKind::BoardStuck)
            );
        }
    }

    #[test]
    fn a_board_that_a_third_one_reaches_is_not_away() {
        let report = with(json!([{ "name": "cellar", "away_ms": 6_000, "heard_by": ["attic"] }]));
        assert_eq!(only(&report), "This board cannot reach cellar, although another board can");
    }

    #[test]
    fn boards_that_hold_different_things_are_told() {
        let report = report_on(json!({ "compared": { "other": ["attic"] } }));
        assert_eq!(only(&report), "The state on attic differed from that of the other boards");
        let report = report_on(json!({ "serves": "attic", "disputed": ["attic", "cellar"] }));
        assert_eq!(only(&report), "attic, cellar have different copies of the state, and no majority agrees");
    }

    #[test]
    fn a_name_that_leads_nowhere_is_told_though_all_boards_are_there() {
        let links = json!({ "not_found": ["kitchn"] });
        let report = report_on(json!({ "majority": 2, "boards": [{}, {}, {}], "links": links }));
        assert_eq!(only(&report), "Cannot resolve a name in --peers: kitchn");
    }

    #[test]
    fn a_board_that_cannot_join_says_why() {
        let report = report_on(json!({ "waits": "the others let in two", "joins": true }));
        assert_eq!(
            report.headline,
            "This board is waiting to join the cluster, and 1 problem needs attention"
        );
        assert_eq!(only(&report), "The others let in two");
        let report = report_on(json!({ "waits": "the others are complete", "spare": true, "joins": true }));
        assert_eq!(
            report.headline,
            "This board is waiting to join the cluster, and 1 problem needs attention"
        );
        let refused = format!("10.0.0.3:7077: {OTHER_KEY}");
        let not_reached = json!({ "attic": "10.0.0.2:7077: refused", "cellar": refused });
        let report =
            report_on(json!({ "waits": "1 of 3 are there", "links": { "not_reached": not_reached } }));
        assert_eq!(only(&report), "Boards with a different cluster key: cellar");
    }

    #[test]
    fn a_damaged_log_that_prevents_an_election_is_told_with_a_way_out() {
        let report = report_on(
            json!({ "waits": "silent", "boards": [{}], "damaged_logs": ["attic"], "away": ["cellar"] }),
        );
        assert!(only(&report).starts_with("No board is active: the log of attic is damaged"));
        assert!(only(&report).ends_with("Missing: cellar") && report.is_stalled());
        assert!(report.problems[0].advice.contains("stop all boards but the most up-to-date one"));
    }

    #[test]
    fn a_board_that_has_just_started_is_not_stalled_and_advises_no_recovery() {
        let report =
            report_on(json!({ "waits": "1 of 3 are there", "boards": [{}, {}, {}], "starting": true }));
        assert_eq!(
            report.headline,
            "This board has not found an active board, and is looking for the others"
        );
        assert_eq!(report.problems, []);
    }

    #[test]
    fn a_standby_that_has_lost_its_leader_is_not_starting() {
        let report = report_on(json!({ "majority": 2, "boards": [{}, {}, {}] }));
        assert!(report.headline.starts_with("This board has not found an active board"), "{report:?}");
    }

    #[test]
    fn a_member_without_an_active_board_never_advises_to_empty_another() {
        for starting in [true, false] {
            let cluster = json!({
                "starting": starting, "boards": [{}], "wanted": 3, "refused": ["attic"], "disputed": ["shed"],
            });
            assert_eq!(report_on(cluster).problems, []);
        }
    }

    #[test]
    fn a_refused_board_does_not_hide_that_copies_are_missing() {
        let report =
            report_on(json!({ "serves": "shed", "boards": [{}], "wanted": 3, "refused": ["attic"] }));
        let kinds: Vec<_> = report.problems.iter().map(|problem| problem.kind.as_str()).collect();
        assert_eq!(kinds, ["second-cluster", "boards-missing"]);
    }

    #[test]
    fn a_twin_is_named_although_the_cluster_is_complete() {
        let report = report_on(json!({ "serves": "attic", "twins": [{ "name": "loft", "of": "cellar" }] }));
        assert_eq!(only(&report), "loft has the same identity as cellar, so the cluster refuses it");
    }

    #[test]
    fn a_spare_says_when_it_replaces_a_board() {
        let report = report_on(json!({ "spare": true, "joins": true }));
        assert!(only(&report).contains("`--replace-after`"));
        assert!(report.problems[0].advice.contains("To replace it now"));
    }

    #[test]
    fn a_board_that_has_come_back_empty_is_awaited_and_not_to_be_started() {
        let replacement =
            |new: &str| json!({ "lost": "cellar", "new": new, "has_returned": true, "in_seconds": 20 });
        let boards = json!([{}, { "name": "cellar", "away_ms": 10_000 }, {}]);
        let member = report_on(json!({
            "serves": "attic", "majority": 2, "boards": boards, "away": ["cellar"],
            "replacement": replacement("cellar"),
        }));
        let spare =
            report_on(json!({ "spare": true, "joins": true, "replacement": replacement(THIS_BOARD) }));
        for report in [member, spare] {
            let words = "cellar came back with an empty data directory, and will rejoin in 20 seconds";
            assert!(only(&report).ends_with(words), "{report:?}");
            assert!(report.problems[0].advice.starts_with("If its data is lost, just wait"));
        }
        let second_spare =
            report_on(json!({ "spare": true, "joins": true, "replacement": replacement("cellar") }));
        assert!(!only(&second_spare).contains("cellar"));
    }

    #[test]
    fn a_removed_board_saves_its_state_only_if_the_others_lack_some() {
        let command = |why: &str| report_on(json!({ "outside": why })).problems.remove(0).command;
        assert_eq!(command("they went on without this one, which has no data that they lack"), None);
        assert_eq!(report_on(json!({ "outside": "replaced", "majority": 3 })).problems[0].command, None);
        assert_eq!(command("which has 2 epochs that they lack").as_deref(), Some("fogfun snapshot create ."));
    }

    #[test]
    fn several_damaged_logs_are_named_in_the_plural() {
        let report =
            report_on(json!({ "waits": "silent", "boards": [{}], "damaged_logs": ["attic", "shed"] }));
        assert!(only(&report).starts_with("No board is active: the logs of attic and shed are damaged"));
    }

    #[test]
    fn not_all_is_well_while_a_board_is_briefly_away() {
        let status = json!({ "node": { "serving": true, "cluster": { "away": ["cellar"] } } });
        let headline = judge(&status.into(), 0).headline;
        assert_eq!(headline, "Running, and waiting for a connection to the board cellar");
    }
}
