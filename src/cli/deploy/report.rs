//! What `deploy` tells the user before its steps, and what it finds after them.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::application::Application;
use super::facts::{Facts, Role, active};
use super::on::{probe, show_status};
use super::rollout::{POLL_INTERVAL, Rollout};
use super::settings::Settings;
use super::ssh::{SshError, pasteable};
use super::values::{DEVICES_PASSWORD, Values};
use super::watch::{self, NewFailure};
use super::{back, plan};
use crate::cli::{Exit, Failure, print, print_error};

/// Chosen: more than the 5 s after which `status` says why a session has no connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(15);
pub(super) const UP_TO_DATE: &str = "\nThe boards run this version already.";

/// Returns what the user should know before the boards change: the settings, and what will be disturbed.
pub(super) fn announcements(
    settings: &Settings,
    before: &Values,
    after: &Values,
    kept: &Values,
) -> Vec<String> {
    let mut texts = Vec::new();
    let changes = before.changes(after, kept);
    if !changes.is_empty() {
        texts.push(format!("Settings:\n    {}", changes.join("\n    ")));
    }
    if changes.iter().any(|line| line.starts_with("keep")) {
        texts.push("`--unset NAME` removes a setting from the boards.".to_owned());
    }
    for name in settings.unset.iter().filter(|name| !before.has(name)) {
        let names: Vec<&str> =
            before.variables.keys().chain(before.files.keys()).map(String::as_str).collect();
        let known =
            if names.is_empty() { String::new() } else { format!(" They have {}.", names.join(", ")) };
        texts.push(format!("--unset: `deploy` has not set {name} on these boards.{known}"));
    }
    if let Some((old, new)) = before.broker.as_ref().zip(after.broker.as_ref())
        && old != new
    {
        texts.push(format!(
            "The broker moves from {old} to {new}, because no board has its address. Your devices must follow."
        ));
    }
    if !settings.absent.is_empty() {
        texts.push(of_absent_boards(settings));
    }
    texts
}

/// Says so if boards that this folder was deployed to before have no state any more.
pub(super) fn empty_start(written: &Settings, settings: &Settings, boards: &[Facts]) -> Option<String> {
    let is_empty = settings.restore.is_none() && !boards.iter().any(|board| board.has_state(&settings.name));
    (is_empty && !written.name.is_empty()).then(|| {
        "No board has state, so the application begins empty. --restore FILE continues from a snapshot."
            .to_owned()
    })
}

fn of_absent_boards(settings: &Settings) -> String {
    let absent = settings.absent.join(" and ");
    let has_spare = settings.present().count() > settings.boards.len() / 2 + 1;
    let effect = match has_spare {
        true => "the others keep their majority",
        false => "the service will pause whenever one of the others restarts",
    };
    format!(
        "Without {absent}, {effect}. A rename waits for the missing board.\n\
         When that board returns with the old version, run `fogfun deploy` again."
    )
}

/// Warns if snapshots would go to a board's system disk. That is no obstacle, since a job may copy them away.
pub(super) fn warning(place: Option<&str>, board: &Facts) -> Option<String> {
    let place = place.filter(|place| place.starts_with('/'))?;
    let is_mounted = board.mounts.iter().any(|mount| Path::new(place).starts_with(mount));
    (!is_mounted).then(|| {
        format!(
            "warning: {} has nothing mounted at or above {place}, so its snapshots would be lost with its disk.",
            board.login
        )
    })
}

pub(super) fn warn(goal: &plan::Goal, boards: &[Facts]) {
    for warning in boards.iter().filter_map(|board| warning(goal.snapshots_of(board), board)) {
        print_error(&warning);
    }
}

/// Watches the boards after the `steps`, says how the deployment has ended, and shows `status`.
pub(super) fn conclude(
    rollout: &Rollout<'_>,
    application: &Application,
    steps: &[plan::Step],
) -> Result<Exit, Failure> {
    let mut board = await_connection(rollout)?;
    let has_restarted =
        steps.iter().any(|step| matches!(step.action, plan::Action::Switch | plan::Action::Stack));
    let failures = if has_restarted { watch(rollout, &mut board)? } else { Vec::new() };
    print(match (steps.is_empty(), application.is_previous) {
        (true, _) => UP_TO_DATE,
        _ if !failures.is_empty() => "\nThe boards run the new version, but its calls fail.",
        (false, true) => "\nThe boards run the previous version again. This folder is unchanged.",
        (false, false) => "\nDeployed.",
    });
    warn(rollout.goal, rollout.boards);
    advise(application, rollout.boards);
    let exit = show_status(rollout.ssh, &board)?;
    if application.is_previous
        && let Some(status) = &board.node.status
    {
        for advice in back::dead_letters(status, &board.login) {
            print(&format!("\n{advice}"));
        }
    }
    if !failures.is_empty() {
        let has_way_back = !application.is_previous && rollout.boards.iter().any(Facts::has_application);
        return Err(Failure(
            Exit::Degraded,
            describe(&failures, &board, has_way_back && application.package.is_none()),
        ));
    }
    Ok(if board.node.is_connected { exit } else { Exit::Degraded })
}

/// Returns the active board, once it has had time to connect.
fn await_connection(rollout: &Rollout<'_>) -> Result<Facts, SshError> {
    let begin = Instant::now();
    loop {
        let board = rollout.probe_all()?.into_iter().max_by_key(|board| board.node.role).unwrap_or_default();
        if board.node.role == Role::Active && board.node.is_connected || begin.elapsed() > CONNECT_TIME_MAX {
            return Ok(board);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Keeps the facts of the active `board` up to date, until its calls fail or the time is over.
fn watch(rollout: &Rollout<'_>, board: &mut Facts) -> Result<Vec<NewFailure>, SshError> {
    let before = active(rollout.boards).and_then(|board| board.node.status.as_deref());
    let begin = Instant::now();
    loop {
        thread::sleep(POLL_INTERVAL);
        *board = probe(rollout.ssh, &board.login)?;
        let Some(now) = board.node.status.as_deref() else { return Ok(Vec::new()) };
        let failures = watch::new_failures(before, now);
        let is_sure =
            failures.iter().any(|failure| failure.cause.is_some() && watch::has_raised(now, failure));
        if is_sure || begin.elapsed() >= watch::time(before, now) {
            return Ok(failures);
        }
    }
}

fn describe(failures: &[NewFailure], board: &Facts, has_way_back: bool) -> String {
    let mut lines = vec![String::new()];
    let tracebacks = board.node.status.as_deref().map(watch::tracebacks).unwrap_or_default();
    lines.extend(tracebacks.iter().map(|line| format!("    {line}")));
    for NewFailure { function_type, cause } in failures {
        let cause =
            cause.clone().unwrap_or_else(|| format!("see `fogfun why {function_type} --on {}`", board.login));
        lines.push(format!("Calls of `{function_type}` fail that did not fail before: {cause}"));
    }
    lines.push("Mend that, and run `fogfun deploy` again.".to_owned());
    if has_way_back {
        lines.push("To return to the previous version:\n    fogfun deploy --back".to_owned());
    }
    lines.join("\n")
}

fn advise(application: &Application, boards: &[Facts]) {
    if let Some(address) = &application.mosquitto {
        print(&format!(
            "Devices connect to {address}:1883 as the user `devices`, with the password in the file {DEVICES_PASSWORD}."
        ));
    }
    if let [board] = boards
        && board.has_lossy_broker
        && application.local_broker.is_some()
    {
        let remedy = "sudo cp /usr/share/doc/fogfun/examples/mosquitto/fogfun.conf /etc/mosquitto/conf.d/ && \
                      sudo systemctl restart mosquitto";
        print(&format!(
            "Mosquitto drops messages during a long downtime, unless it has FogFun's settings:\n    {}",
            pasteable(&board.login, remedy)
        ));
    }
}
