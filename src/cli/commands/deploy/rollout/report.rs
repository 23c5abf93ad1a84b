//! What `deploy` tells the user before its steps, and what it finds after them.

use fogfun_core::admin::wording::shell_quoted;

use super::Rollout;
use super::devices;
use super::observation;
use super::plan::{self, RolloutStep};
use crate::cli::commands::deploy::application::VersionSource;
use crate::cli::commands::deploy::application::difference::{ChangeEffect, ChangeSubject, Difference};
use crate::cli::commands::deploy::application::values::StoredSettings;
use crate::cli::commands::deploy::back;
use crate::cli::commands::deploy::board::facts::{BoardFacts, newest};
use crate::cli::commands::deploy::on::show_status;
use crate::cli::commands::deploy::settings::DeploySettings;
use crate::cli::commands::deploy::versions::BinaryComparison;
use crate::cli::commands::deploy::watch::{self, NewFailure, SILENCE_TIME_MAX, UpdateVerdict};
use crate::cli::{Exit, Failure};

pub(crate) const UP_TO_DATE: &str = "\nThe boards run this version already.";

/// Returns the list of changed settings and users, and how to remove those that only the boards have.
pub(crate) fn describe_differences(differences: &[Difference]) -> Vec<String> {
    let mut texts = Vec::new();
    if !differences.is_empty() {
        texts.push("Changes:".to_owned());
        texts.extend(differences.iter().map(|difference| format!("    {difference}")));
    }
    for kept in differences.iter().filter(|difference| difference.effect == ChangeEffect::Keep) {
        let remedy = match &kept.subject {
            ChangeSubject::Users { list, .. } => {
                format!(
                    "`fogfun passwd --file {} --delete NAME --on BOARD` removes a user.",
                    shell_quoted(list)
                )
            }
            _ => "`--unset NAME` removes a setting from the boards.".to_owned(),
        };
        if !texts.contains(&remedy) {
            texts.push(remedy);
        }
    }
    texts
}

/// Returns notes to print before the boards change: an `--unset` without effect, a moved broker, another
/// time zone, and the consequences of `--without`.
pub(crate) fn announcements(
    settings: &DeploySettings,
    before: &StoredSettings,
    after: &StoredSettings,
) -> Vec<String> {
    let mut texts = Vec::new();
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
            "The broker moves from {old} to {new}, because no board has the old address. Point your devices \
             to the new one."
        ));
    }
    if let Some((old, new)) = before.time_zone.as_ref().zip(after.time_zone.as_ref())
        && old != new
    {
        texts.push(format!(
            "The time zone changes from {old} to {new}, as on the boards. Schedules without a zone of their \
             own move with it."
        ));
    }
    if !settings.absent.is_empty() {
        texts.push(describe_absent_boards(settings));
    }
    texts
}

/// Returns a note if the run replaces a version that did not work, which `--back` will therefore skip.
pub(crate) fn unproven(goal: &plan::RolloutGoal, boards: &[BoardFacts]) -> Option<String> {
    let board = newest(boards)?;
    let is_replaced = board.version.as_ref() != Some(&goal.version);
    (is_replaced && board.deployed.unproven.is_some())
        .then(|| "The running version did not work, so the boards do not keep it for --back.".to_owned())
}

/// Returns a note if boards that this folder was deployed to before have no state any more.
pub(crate) fn empty_start(
    written: &DeploySettings,
    settings: &DeploySettings,
    boards: &[BoardFacts],
) -> Option<String> {
    let is_empty = settings.restore.is_none() && !boards.iter().any(|board| board.has_state(&settings.name));
    (is_empty && !written.name.is_empty()).then(|| {
        "No board has state, so the application begins empty. To start from a snapshot, add --restore FILE."
            .to_owned()
    })
}

pub(crate) fn users_after_restore(list: &str) -> String {
    format!(
        "warning: a snapshot contains no users, so they come from the file `{list}` in this folder. If you \
         have changed users from another computer, make those changes again."
    )
}

fn describe_absent_boards(settings: &DeploySettings) -> String {
    let absent = settings.absent.join(" and ");
    let has_spare = settings.present().count() > settings.boards.len() / 2 + 1;
    let effect = match has_spare {
        true => "the others keep their majority",
        false => "the service will pause whenever one of the others restarts",
    };
    format!(
        "Without {absent}, {effect}. A rename of states waits until the missing board is updated.\n\
         When that board returns with the old version, run `fogfun deploy` again."
    )
}

/// Watches the boards after the `steps`, says how the deployment has ended, and shows `status`.
pub(crate) fn conclude(rollout: &Rollout<'_>, steps: &[RolloutStep]) -> Result<Exit, Failure> {
    let application = rollout.application;
    let console = &rollout.ssh.console;

    let address_problem = devices::await_one_holder(rollout, steps)?;
    let mut board = observation::await_connection(rollout)?;
    let has_restarted = steps.iter().any(RolloutStep::starts_version);
    let is_in_doubt = has_restarted || rollout.boards.iter().any(|board| board.deployed.unproven.is_some());
    let needs_watch = is_in_doubt && !rollout.settings.accepts;
    let verdict = if needs_watch { observation::verdict(rollout, &mut board)? } else { UpdateVerdict::Works };
    if is_in_doubt && verdict == UpdateVerdict::Works {
        rollout.accept(&board)?;
    }

    console.say(match verdict {
        UpdateVerdict::Works if address_problem.is_some() => {
            "\nThe boards run this version, but their address does not work."
        }
        UpdateVerdict::Works if application.origin == VersionSource::Previous && !has_restarted => {
            "\nThe last working version runs already. Another --back returns to the version before it, if \
             the boards still have it."
        }
        UpdateVerdict::Works if steps.is_empty() => UP_TO_DATE,
        UpdateVerdict::Works if application.origin == VersionSource::Previous => {
            "\nThe boards run the previous version again. This folder is unchanged."
        }
        UpdateVerdict::Works => "\nDeployed.",
        UpdateVerdict::Fails(_) => "\nThe boards run the new version, but its calls fail.",
        UpdateVerdict::Hangs(_) => "\nThe boards run the new version, but a call hangs.",
        UpdateVerdict::Disconnected => {
            "\nThe boards run the new version, but an ingress or egress is offline."
        }
        UpdateVerdict::Silent => "\nThe boards run the new version, but it gets no calls.",
        UpdateVerdict::Stopped => "\nThe boards have the new version, but its node has stopped.",
    });

    if has_restarted && verdict == UpdateVerdict::Works {
        for function_type in board.node.status.as_deref().map(watch::failing).unwrap_or_default() {
            console.warn(&format!(
                "warning: calls of `{function_type}` still fail. See `fogfun why {function_type} --on {}`.",
                board.login
            ));
        }
        for output in board.node.status.as_deref().map(watch::failing_outputs).unwrap_or_default() {
            console.warn(&format!("warning: the output `{output}` still fails."));
        }
    }
    for warning in rollout.shares.warnings(rollout.settings) {
        console.warn(&warning);
    }
    if let Some(advice) = devices::advise(rollout) {
        console.say(&advice);
    }

    let exit = show_status(rollout.ssh, &board)?;
    if application.origin == VersionSource::Previous
        && let Some(status) = &board.node.status
    {
        for advice in back::dead_letters(status, &board.login) {
            console.say(&format!("\n{advice}"));
        }
    }

    if verdict != UpdateVerdict::Works {
        return Err(Failure(
            Exit::Degraded,
            format!("\n{}\n{}", describe(&verdict, &board), remedies(rollout)),
        ));
    }
    if let Some(problem) = address_problem {
        return Err(Failure(Exit::Degraded, format!("\n{problem}")));
    }
    Ok(if board.node.is_connected { exit } else { Exit::Degraded })
}

fn describe(verdict: &UpdateVerdict, board: &BoardFacts) -> String {
    let login = &board.login;
    match verdict {
        UpdateVerdict::Works => String::new(),
        UpdateVerdict::Fails(failures) => describe_failures(failures, board),
        UpdateVerdict::Hangs(address) => format!(
            "The call of `{address}` has no answer, and that function has completed no call in {} s.",
            SILENCE_TIME_MAX.as_secs()
        ),
        UpdateVerdict::Disconnected => {
            "An ingress or egress is disconnected, although all were connected before the update.".to_owned()
        }
        UpdateVerdict::Silent => format!(
            "The application was busy before, and has had no call for {} s. Check its topics and its broker.",
            SILENCE_TIME_MAX.as_secs()
        ),
        UpdateVerdict::Stopped => format!("The node does not answer. See `fogfun logs --on {login}`."),
    }
}

fn describe_failures(failures: &[NewFailure], board: &BoardFacts) -> String {
    let tracebacks = board.node.status.as_deref().map(watch::tracebacks).unwrap_or_default();
    let mut lines: Vec<String> = tracebacks.iter().map(|line| format!("    {line}")).collect();
    for failure in failures {
        lines.push(match failure {
            NewFailure::Function { function_type, cause } => {
                let advice = format!("see `fogfun why {function_type} --on {}`", board.login);
                format!("Calls of `{function_type}` fail in a new way: {}", cause.as_ref().unwrap_or(&advice))
            }
            NewFailure::Output { name, cause } => {
                format!("The output `{name}` is failing with a new error: {cause}")
            }
        });
    }
    lines.join("\n")
}

fn remedies(rollout: &Rollout<'_>) -> String {
    let deploy = rollout.settings.command();
    let mut text =
        format!("Fix that, and run `{deploy}` again. If the new version is not the cause, add --accept.");
    let has_working_version = |board: &BoardFacts| {
        let candidates = rollout.versions(board).unwrap_or_default().candidates();
        candidates.iter().any(|candidate| candidate.binary != BinaryComparison::Other)
    };
    if rollout.application.origin == VersionSource::Folder && rollout.boards.iter().any(has_working_version) {
        text += &format!("\nTo return to the last working version:\n    {deploy} --back");
    }
    text
}
