//! During `--back`, makes a board active as soon as it runs the earlier version.
//!
//! Otherwise the broken version would handle all messages until the last board is switched. An ordinary
//! update keeps that order, so that a version which does not start everywhere has never touched the state.
//!
//! A takeover only saves time. If it fails, as with a FogFun that has no `cluster hand-over`, the rollout
//! continues, and still switches the active board last.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;

use fogfun_advice::health::THIS_BOARD;

use super::plan::may_stop;
use super::{POLL_INTERVAL, Rollout};
use crate::cli::commands::deploy::application::VersionSource;
use crate::cli::commands::deploy::board::facts::{BoardFacts, ClusterRole};
use crate::cli::commands::deploy::on::{at, with_data_of_service};
use crate::cli::commands::deploy::settings::DeploySettings;

/// Hands over now, if that is due and safe.
pub(super) fn attempt(rollout: &Rollout<'_>) {
    if rollout.application.origin != VersionSource::Previous {
        return;
    }
    let Ok(boards) = rollout.probe_all() else { return };
    let Some((active, successor)) = choose(rollout.settings, &boards) else { return };
    let Some(name) = name_at(active, successor) else { return };
    let words = with_data_of_service(&["cluster", "hand-over", "--", name]);
    let Ok(call) = at(active, &words) else { return };
    if rollout.ssh.ask(&active.login, &call).is_ok() {
        rollout.ssh.console.say(&format!("{}: is active now, with the previous version", successor.login));
    }
}

/// Keeps attempting the takeover during a `step` that restarts several boards.
pub(crate) fn during<T>(rollout: &Rollout<'_>, step: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (_until_end_of_step, receiver) = mpsc::channel::<()>();
        let _late_without_thread = thread::Builder::new().spawn_scoped(scope, move || {
            while receiver.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                attempt(rollout);
            }
        });
        step()
    })
}

/// Returns the active board and its successor. A node restarts when it has handed over, so the other boards
/// must be a majority.
pub(crate) fn choose<'b>(
    settings: &DeploySettings,
    boards: &'b [BoardFacts],
) -> Option<(&'b BoardFacts, &'b BoardFacts)> {
    let active = boards.iter().position(|board| board.node.role == ClusterRole::Active)?;
    if boards[active].runs_staged || !may_stop(active, settings, boards) {
        return None;
    }
    let successor = boards.iter().find(|board| board.runs_staged && board.node.is_ready())?;
    Some((&boards[active], successor))
}

/// Returns what the `active` board calls the `other`. Host names may be equal, but all boards list the
/// members in the same order.
fn name_at<'b>(active: &'b BoardFacts, other: &'b BoardFacts) -> Option<&'b str> {
    let members = |board: &'b BoardFacts| Some(&board.node.status.as_ref()?.node.cluster.as_ref()?.boards);
    let position = members(other)?.iter().position(|member| member.name == THIS_BOARD)?;
    Some(&members(active)?.get(position)?.name)
}
