//! The command `cluster`: creates the key, shows the boards, changes membership, and recovers from a loss.

use std::io::ErrorKind;

use fogfun_advice::copies::{ReplicaSummary, copies};
use fogfun_cluster::MissingMemberWatch;
use fogfun_core::admin::AdminRequest;
use fogfun_core::admin::status::LinksStatus;
use fogfun_host::cluster::key::ClusterKey;

use super::status;
use crate::cli::arguments::{ClusterCommand, ClusterRecover, ClusterRemove};
use crate::cli::display::terminal;
use crate::cli::display::words::{duration, is_or_are};
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print};

mod boards;
mod hand_over;

pub(crate) fn cluster(command: &ClusterCommand) -> Result<Exit, Failure> {
    match command {
        ClusterCommand::Key(arguments) => {
            let key = ClusterKey::random().map_err(|error| format!("/dev/urandom: {error}"))?;
            match &arguments.file {
                Some(path) => key.write(path).map_err(|error| match error.kind() {
                    ErrorKind::AlreadyExists => {
                        format!(
                            "{} already exists, and boards may be using that key: choose another name",
                            path.display()
                        )
                    }
                    _ => format!("{}: {error}", path.display()),
                })?,
                None => print(&key.text()),
            }
        }
        ClusterCommand::Status(arguments) => return boards::show(arguments),
        ClusterCommand::Recover(arguments) => recover(arguments)?,
        ClusterCommand::HandOver(arguments) => hand_over::run(arguments)?,
        ClusterCommand::Add(arguments) => {
            return ask::done(&arguments.data, &AdminRequest::AddBoards, "boards joining");
        }
        ClusterCommand::Remove(arguments) if arguments.names.is_empty() => {
            return Err(Failure::usage("name the two boards to remove"));
        }
        ClusterCommand::Remove(arguments) => return remove(arguments),
    }
    Ok(Exit::Done)
}

fn recover(arguments: &ClusterRecover) -> Result<(), Failure> {
    let node = status::ask_running_node(&arguments.data)?.node;
    let boards = copies(&node);
    if boards.iter().all(|board| !board.serves) {
        if !arguments.yes {
            confirm(&recover_warning(&boards, &node.cluster.unwrap_or_default().links))?;
        }
        let seconds = MissingMemberWatch::TIME.as_secs();
        print(&format!("Checking for {seconds} s whether another board is still running. Ctrl-C cancels."));
    }

    let lost = ask::count(&arguments.data, &AdminRequest::Recover)?;
    let status = with_data("fogfun cluster status", &arguments.data);
    print(&format!(
        "This board continues from its own copy, without the other {lost}. Their last commits may be \
         missing, and messages may count or be sent twice.\n\
         Now start other boards with empty data directories: they will receive a copy. `{status}` \
         shows their progress."
    ));
    Ok(())
}

fn remove(arguments: &ClusterRemove) -> Result<Exit, Failure> {
    let left = copies(&status::ask_running_node(&arguments.data)?.node);
    if let Some(risk) = risk_without(&left, &arguments.names, arguments.yes) {
        return Err(risk.into());
    }

    let request = AdminRequest::RemoveBoards { names: arguments.names.clone() };
    if let [lost] = &arguments.names[..] {
        ask::count(&arguments.data, &request)?;
        print(&format!("The waiting board will replace {lost} once it has a copy of the data."));
        return Ok(Exit::Done);
    }
    ask::done(&arguments.data, &request, "boards leaving")
}

/// The warning before `recover`.
fn recover_warning(boards: &[ReplicaSummary], links: &LinksStatus) -> String {
    let away = boards.iter().filter(|board| board.away_ms.is_some()).map(|board| &board.name);
    let mut away: Vec<&str> = away.map(String::as_str).collect();
    // Before the cluster is formed there are no members, so the warning lists the unreachable peers.
    if boards.is_empty() {
        away.extend(links.not_reached.keys().map(String::as_str));
    }
    let away = away.join(", ");
    let starts = recently_lost(boards).map(|board| {
        let away = duration(board.away_ms.unwrap_or(0));
        format!("{} may still be starting: it has been unreachable for {away}.\n", board.name)
    });
    format!(
        "{}Are these boards without power, or permanently broken: {away}?\n\
         If so, this board continues alone, and they are removed from the cluster. But if only the network \
         is down, they are still active, and whatever this board does alone will be discarded, even records \
         that its listener has acknowledged.",
        starts.unwrap_or_default()
    )
}

/// Asks for confirmation. Fails without a terminal.
fn confirm(question: &str) -> Result<(), Failure> {
    match terminal::confirm(&format!("{question}\nAre they?")) {
        Some(true) => Ok(()),
        Some(false) => Err("nothing was changed".to_owned().into()),
        None => Err(format!("{question}\nIf they are, add --yes").into()),
    }
}

/// While no board is active, returns a missing board that may still be booting: after a power cut, boards
/// come back at different times.
fn recently_lost(boards: &[ReplicaSummary]) -> Option<&ReplicaSummary> {
    let is_served = boards.iter().any(|board| board.serves);
    boards.iter().find(|board| !is_served && board.away_ms.is_some_and(|away| away < STARTS_MS_MAX))
}

/// A board that has been unreachable for less than this may still be booting. The time allows for a slow
/// board with a file system check.
const STARTS_MS_MAX: u64 = 300_000;

/// Returns why `names` should not be removed. With `is_meant` (`--yes`), the remaining cluster need not
/// survive another failure, but it still needs a reachable majority.
fn risk_without(copies: &[ReplicaSummary], names: &[String], is_meant: bool) -> Option<String> {
    let left: Vec<_> = copies.iter().filter(|copy| !names.contains(&copy.name)).collect();
    // The node itself refuses an unknown board name, and a removal that leaves an even number of boards.
    let is_known = |name: &String| copies.iter().any(|copy| copy.name == *name);
    if left.len().is_multiple_of(2) || !names.iter().all(is_known) {
        return None;
    }
    let here = left.iter().filter(|copy| copy.away_ms.is_none()).count();
    match here.checked_sub(left.len() / 2 + 1) {
        None => Some(format!(
            "only {here} of the remaining {} boards {} reachable, which is not a majority. Remove the \
             unreachable boards instead",
            left.len(),
            is_or_are(here as u64)
        )),
        Some(0) if !is_meant => {
            let what =
                if left.len() == 1 { "all state would be lost with it" } else { "the cluster would stop" };
            Some(format!("if one of the remaining boards failed, {what}. To remove them anyway, add --yes"))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn board(name: &str, away_ms: Option<u64>) -> ReplicaSummary {
        ReplicaSummary { name: name.to_owned(), away_ms, ..ReplicaSummary::default() }
    }

    #[test]
    fn boards_are_not_taken_off_so_that_none_is_to_spare() {
        let risk = |away: &[&str], names: &[&str], is_meant| {
            let all = ["attic", "cellar", "loft", "shed", "this board"];
            let copies = all.map(|name| board(name, away.contains(&name).then_some(9)));
            let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
            risk_without(&copies, &names, is_meant)
        };
        assert_eq!(risk(&[], &["attic", "cellar"], false), None);
        assert_eq!(risk(&["attic", "cellar"], &["attic", "cellar"], false), None);
        assert_eq!(risk(&["attic", "cellar"], &["nosuch", "other"], false), None);
        assert!(risk(&["attic"], &["cellar", "loft"], false).unwrap().ends_with("add --yes"));
        assert!(risk(&[], &["attic", "cellar", "loft", "shed"], false).unwrap().contains("all state"));
        assert_eq!(risk(&[], &["attic", "cellar", "loft", "shed"], true), None);
        let none = risk(&["attic", "cellar"], &["loft", "shed"], true).unwrap();
        assert!(none.starts_with("only 1 of the remaining 3 boards is reachable"), "{none}");
    }

    #[test]
    fn a_board_that_may_only_be_starting_is_not_given_up() {
        let boards =
            |away_ms| [board("attic", Some(9_000_000)), board("cellar", away_ms), board("this board", None)];
        assert_eq!(recently_lost(&boards(Some(20_000))).unwrap().name, "cellar");
        assert_eq!(recently_lost(&boards(Some(400_000))), None);
        let served = ReplicaSummary { serves: true, ..board("shed", None) };
        assert_eq!(
            recently_lost(&[board("cellar", Some(1)), served]),
            None,
            "the node says that there is no need"
        );
    }

    #[test]
    fn recover_warns_that_missing_boards_may_be_alive() {
        let boards =
            [board("attic", Some(9_000_000)), board("cellar", Some(20_000)), board("this board", None)];
        let recover_warning = recover_warning(&boards, &LinksStatus::default());
        assert!(
            recover_warning
                .starts_with("cellar may still be starting: it has been unreachable for 20 seconds"),
            "{recover_warning}"
        );
        assert!(recover_warning.contains("permanently broken: attic, cellar?"), "{recover_warning}");
    }
}
