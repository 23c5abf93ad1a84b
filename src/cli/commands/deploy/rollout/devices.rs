//! Tells the user where devices connect, and checks that the shared address has exactly one holder.

use std::thread;
use std::time::{Duration, Instant};

use super::plan::{RolloutAction, RolloutGoal, RolloutStep};
use super::{POLL_INTERVAL, Rollout};
use crate::cli::commands::deploy::address::find_holder;
use crate::cli::commands::deploy::application::Application;
use crate::cli::commands::deploy::application::values::{DEVICES_PASSWORD, StoredSettings};
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::board::ssh::SshError;
use crate::cli::commands::deploy::settings::DeploySettings;

/// Chosen: ample for a takeover, and for keepalived's election after it.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(60);
/// A keepalived that hears no holder takes the address about 4 s after its first check has passed.
const ELECTION_TIME: Duration = Duration::from_secs(6);

/// Returns the notes about a broker that changes or is missing, to print before the boards change.
pub(crate) fn announce(
    settings: &DeploySettings,
    before: &StoredSettings,
    application: &Application,
    goal: &RolloutGoal,
    boards: &[BoardFacts],
) -> Vec<String> {
    let mut texts = Vec::new();
    let endpoint = endpoint(application, boards).unwrap_or_default();
    if !goal.left_brokers.is_empty() {
        texts.push(format!(
            "The boards replace the broker {}. Its retained values and sessions do not move, and what it \
             receives after the switch is not read. Devices must connect to {endpoint}, and subscribe again.",
            goal.left_brokers.join(" and ")
        ));
        for stopped in goal.left_brokers.iter().filter(|broker| !goal.brokers_to_read.contains(broker)) {
            texts.push(format!(
                "The broker {stopped} is stopped. The node has read its queue if `fogfun status` said that \
                 all is well when you stopped it."
            ));
        }
        if before.broker.is_some() {
            texts.push("The devices have no broker until all boards have restarted.".to_owned());
        }
    } else if before.has_listener && !application.has_listener {
        let broker = application.mosquitto.clone().or_else(|| application.variable("BROKER", boards));
        texts.push(format!(
            "This version runs without --listener, so devices must connect to {}. The listener's retained \
             values and sessions do not move there, and that broker may still retain older values.",
            broker.map_or("the broker of its module".to_owned(), |host| format!("the broker at {host}"))
        ));
        if settings.has_listener {
            texts.push(
                "deploy.conf still asks for the listener. To keep this broker, add --unset listener next time.".to_owned(),
            );
        }
    } else if let Some(old) = before.shared_address
        && application.shared_address != Some(old)
    {
        texts.push(format!("The boards give up {old}. Devices must connect to {endpoint}."));
    }

    if application.has_listener && !before.has_listener {
        for broker in &application.outline.brokers {
            texts.push(format!("The application still uses {broker} too, whose address has no ${{BROKER}}."));
        }
    }
    if changes_password(before, application) {
        texts.push(
            "The password of `devices` changes. Each device is disconnected until it has the new one, and \
             --back does not restore the old one."
                .to_owned(),
        );
    }
    texts.extend(warn_of_missing_broker(settings, application, goal));
    if let Some(shared) = &goal.shared_address {
        texts.extend(boards.iter().filter_map(|board| shared.wireless_warning(board)));
        if before.shared_address != Some(shared.address) {
            texts.push(format!(
                "Make sure that {} is outside your router's DHCP range, which `deploy` cannot see.",
                shared.address
            ));
        }
    }
    texts
}

/// Whether the listener's devices have a password, and get another one.
fn changes_password(before: &StoredSettings, application: &Application) -> bool {
    let old = before.files.get(DEVICES_PASSWORD).and_then(|line| line.strip_suffix(b"\n"));
    let new = application.devices_password.as_ref().map(String::as_bytes);
    before.has_listener && old.zip(new).is_some_and(|(old, new)| old != new)
}

/// Returns what to give the devices, if `deploy` has set up their broker.
pub(super) fn advise(rollout: &Rollout<'_>) -> Option<String> {
    let Rollout { settings, application, goal, boards, .. } = *rollout;
    if let Some(warning) = warn_of_missing_broker(settings, application, goal) {
        return Some(warning);
    }

    let endpoint = endpoint(application, boards)?;
    let mut text = if application.mosquitto.is_some() || application.devices_password.is_some() {
        format!(
            "Devices connect to {endpoint} as the user `devices`, with the password in the file {}.",
            settings.site.find(DEVICES_PASSWORD).display()
        )
    } else {
        format!("Devices connect to {endpoint}, and log in as the module's listener requires.")
    };
    if application.shared_address.is_some() {
        text += "\nGive them a keep-alive of 15 s: an idle device notices the loss of a board only by that.";
    }
    Some(text)
}

fn endpoint(application: &Application, boards: &[BoardFacts]) -> Option<String> {
    if let Some(address) = &application.mosquitto {
        return Some(format!("{address}:1883"));
    }
    let port = application.listener.as_ref()?.port;
    if let Some(address) = application.shared_address {
        return Some(format!("{address}:{port}"));
    }
    let each: Vec<String> = boards.iter().map(|board| format!("{}:{port}", board.address())).collect();
    application.has_listener.then(|| each.join(" or "))
}

fn warn_of_missing_broker(
    settings: &DeploySettings,
    application: &Application,
    goal: &RolloutGoal,
) -> Option<String> {
    let address = application.mosquitto.as_ref()?;
    if goal.broker.is_some() {
        return None;
    }
    Some(format!(
        "warning: the broker is on the missing board {} ({address}), so no reading arrives while that board \
         is down.\n\
         Either give a new board its name and address, and run `{}`.\n\
         Or make the other boards the broker at an unused address, and point the devices to it:\n    \
         {} --address ADDRESS",
        settings.absent.join(" or "),
        settings.site.command(),
        settings.command()
    ))
}

/// Waits until exactly one board holds the shared address, if there is one. Returns the problem otherwise.
pub(super) fn await_one_holder(
    rollout: &Rollout<'_>,
    steps: &[RolloutStep],
) -> Result<Option<String>, SshError> {
    let Some(address) = rollout.application.shared_address else { return Ok(None) };
    if steps.iter().any(|step| matches!(step.action, RolloutAction::ShareAddress)) {
        thread::sleep(ELECTION_TIME);
    }

    let begin = Instant::now();
    loop {
        let boards = rollout.probe_all()?;
        match find_holder(address, &Vec::from_iter(&boards)) {
            Ok(holder) => {
                rollout.ssh.console.say(&format!("{holder}: holds the address {address}"));
                return Ok(None);
            }
            Err(problem) if begin.elapsed() > HOLDER_TIMEOUT => return Ok(Some(problem)),
            Err(_) => thread::sleep(POLL_INTERVAL),
        }
    }
}
