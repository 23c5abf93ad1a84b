//! The requests that a board understands, and the script that carries out each.
//!
//! The board's own FogFun is used wherever it has a command: to report its status, install a folder, restore
//! a snapshot and replace a member. The scripts do the rest, because a board may have no FogFun or an old
//! one.

use std::net::Ipv4Addr;
use std::time::Duration;

use fogfun_core::admin::wording::shell_quoted;

use super::facts::RuntimeEnvironment;
use crate::cli::commands::deploy::BackendChoice;
use crate::cli::commands::deploy::versions::{BackSlotAction, StagingPlan, VersionSlot};
use crate::cli::commands::deploy::watch::Baseline;

const SURVEY: &str = include_str!("survey.sh");
const STEPS: &str = include_str!("steps.sh");
const NETWORK: &str = include_str!("network.sh");
const ON: &str = include_str!("on.sh");

pub(crate) enum ScriptCall<'c> {
    /// Prints only the facts about the board's node, such as its status.
    Probe,
    /// Prints all facts. `hosts` are the names of all boards.
    Survey {
        hosts: &'c [String],
    },
    /// Prints the facts about the versions that the board keeps.
    Versions,
    /// Prints the content of these files of the systemd service's deployed folder, in the format of
    /// `survey.sh`.
    Files {
        names: &'c [String],
    },
    /// Prints the hardware address of the machine that answers at this address, if there is one.
    Neighbour(Ipv4Addr),
    /// Prints the token with which a manager joins the Swarm.
    Token,
    PrintStack,
    /// Prints an archive of a version that the board keeps.
    Pack(VersionSlot),
    /// Prints the facts of `place.rs` about a path. It answers even if the path's file system hangs.
    Place {
        path: &'c str,
    },
    /// Prints the snapshots at the first of these files and directories that has any, with the newest last.
    Snapshots {
        paths: &'c [String],
    },
    /// Prints the content of a snapshot on the board.
    ReadSnapshot {
        path: &'c str,
    },
    /// Prints what `snapshot inspect` says about a snapshot on the board. It needs a staged bundle.
    Inspect {
        path: &'c str,
    },
    /// Prints the end of the log, after a failure.
    LastWords,
    /// Runs a `fogfun` command on the board. The command appends `--on LOGIN` to the commands that it
    /// suggests.
    Fogfun {
        runner: &'c RuntimeEnvironment,
        login: &'c str,
        words: &'c [&'c str],
    },
    Logs {
        lines: u32,
        follows: bool,
    },
    /// Changes the board. The script runs to completion, even if the SSH connection breaks.
    Change(BoardChange<'c>),
}

pub(crate) enum BoardChange<'c> {
    /// Removes these machines from the Swarm.
    RemoveMachines(&'c [String]),
    InitSwarm {
        address: &'c str,
    },
    /// Joins the Swarm of `manager`. The script reads the join token from standard input.
    Join {
        address: &'c str,
        manager: &'c str,
    },
    /// Replaces the snapshot of the previous upgrade, unless the new one would leave less disk space free.
    UpgradeSnapshot {
        free_mib_min: u64,
    },
    DropUpgradeSnapshot,
    /// Installs FogFun's Debian package or Docker image, which the script reads from standard input.
    Upgrade,
    /// Overwrites the systemd service's password file of this name with the script's standard input.
    Users(&'c str),
    /// Stores the script's standard input as the devices' password of a systemd service.
    DevicesPassword,
    /// Creates this snapshot directory, and makes it writable for the node.
    CreatePlace(&'c str),
    /// Restarts the node's container if this snapshot directory is dead inside it.
    DropMount(&'c str),
    /// Unpacks the bundle from standard input, and prepares the snapshot directory. That must be writable
    /// only if it is new, so that an unreachable network share does not block the deployment of a fix.
    Stage {
        snapshots: Option<&'c str>,
        is_new_place: bool,
        /// The failures and load of the last working version, against which the new one is judged. The board
        /// stores it until [`BoardChange::Accept`].
        baseline: &'c Baseline,
        staging: &'c StagingPlan,
    },
    /// Restores the snapshot at `path`, or else the one on standard input. The board stores `label`, so that
    /// a repeated `deploy` recognises that the state came from this snapshot.
    Restore {
        label: &'c str,
        path: Option<&'c str>,
    },
    Broker(VersionSlot),
    /// Keeps all machines but these `boards` from the stack's Mosquitto, at most for `timeout`.
    HoldDevices {
        timeout: Duration,
        boards: &'c [String],
    },
    AdmitDevices,
    /// Writes these three files of the shared address, and starts its service.
    ShareAddress {
        settings: &'c str,
        control: &'c str,
        unit: &'c str,
    },
    UnshareAddress,
    /// Deploys the stack. The script reads the key for a new cluster from standard input.
    Stack {
        slot: VersionSlot,
        /// Whether the Swarm may undo an update that fails.
        may_return: bool,
    },
    /// Starts the staged version. Only a systemd service uses `snapshots` and `peers`, and without `peers` it
    /// keeps its current ones.
    Switch {
        serial: u64,
        snapshots: Option<&'c str>,
        peers: Option<&'c str>,
    },
    /// Rolls back to the version from before this run of `deploy`.
    Revert,
    Finish(&'c BackSlotAction),
    /// Records that the running version works, so that a later `--back` may return to it.
    Accept(&'c Baseline),
}

impl ScriptCall<'_> {
    /// Returns the Bash script for this call. Without a `mode`, it omits the functions for systemd or Swarm.
    /// `login` is how the user names the board.
    pub(crate) fn script(&self, mode: Option<BackendChoice>, login: &str) -> String {
        let line = match self {
            Self::Probe => line_of(&["probe"]),
            Self::Survey { hosts } => line_with(&["survey"], hosts),
            Self::Versions => line_of(&["survey_versions"]),
            Self::Files { names } => line_with(&["files"], names),
            Self::Neighbour(address) => line_of(&["neighbour", &address.to_string()]),
            Self::Token => line_of(&["token"]),
            Self::PrintStack => line_of(&["print_stack"]),
            Self::Pack(slot) => line_of(&["pack", slot.name()]),
            Self::Place { path } => line_of(&["survey_place", path]),
            Self::Snapshots { paths } => line_with(&["snapshots"], paths),
            Self::ReadSnapshot { path } => line_of(&["read_snapshot", path]),
            Self::Inspect { path } => line_of(&["inspect", path]),
            Self::LastWords => line_of(&["last_words"]),
            Self::Change(change) => format!("step {}", change.line()),
            Self::Fogfun { runner, login, words } => {
                let (function, place) = match runner {
                    RuntimeEnvironment::Service { program } => ("in_service", program),
                    RuntimeEnvironment::Container { id } => ("in_container", id),
                };
                return format!("{ON}{}", line_with(&[function, place, login], words));
            }
            Self::Logs { lines, follows } => {
                let follow = if *follows { "--follow" } else { "" };
                return format!("{ON}{}", line_of(&["logs", &lines.to_string(), follow]));
            }
        };
        let of_backend = mode.map_or("", |mode| mode.properties().script);
        format!("login={}\n{ON}{SURVEY}{STEPS}{NETWORK}{of_backend}{line}", line_of(&[login]))
    }
}

impl BoardChange<'_> {
    fn line(&self) -> String {
        match *self {
            Self::RemoveMachines(ids) => line_with(&["remove_machines"], ids),
            Self::InitSwarm { address } => line_of(&["init_swarm", address]),
            Self::Join { address, manager } => line_of(&["join", address, manager]),
            Self::UpgradeSnapshot { free_mib_min } => {
                line_of(&["write_upgrade_snapshot", &free_mib_min.to_string()])
            }
            Self::DropUpgradeSnapshot => line_of(&["drop_upgrade_snapshot"]),
            Self::Upgrade => line_of(&["upgrade"]),
            Self::Users(name) => line_of(&["set_users", name]),
            Self::DevicesPassword => line_of(&["set_devices_password"]),
            Self::CreatePlace(path) => line_of(&["create_place", path]),
            Self::DropMount(path) => line_of(&["drop_mount", path]),
            Self::Stage { snapshots, is_new_place, baseline, staging } => {
                let age = if is_new_place { "new" } else { "known" };
                let program = staging.program.map_or("", VersionSlot::name);
                let current = if staging.saves_current { "save" } else { "leave" };
                let words =
                    ["stage", snapshots.unwrap_or_default(), age, program, current, &baseline.encode()];
                line_with(&words, &staging.unproven)
            }
            Self::Restore { label, path } => line_of(&["restore", label, path.unwrap_or_default()]),
            Self::Broker(slot) => line_of(&["broker", slot.name()]),
            Self::HoldDevices { timeout, boards } => {
                line_with(&["hold_devices", &timeout.as_secs().to_string()], boards)
            }
            Self::AdmitDevices => line_of(&["admit_devices"]),
            Self::ShareAddress { settings, control, unit } => {
                line_of(&["share_address", settings, control, unit])
            }
            Self::UnshareAddress => line_of(&["unshare_address"]),
            Self::Stack { slot, may_return } => {
                line_of(&["stack", slot.name(), if may_return { "rollback" } else { "pause" }])
            }
            Self::Switch { serial, snapshots, peers } => line_of(&[
                "switch",
                &serial.to_string(),
                snapshots.unwrap_or_default(),
                peers.unwrap_or_default(),
            ]),
            Self::Revert => line_of(&["revert"]),
            Self::Finish(retirement) => match retirement {
                BackSlotAction::Unchanged => line_of(&["finish", "leave"]),
                BackSlotAction::Replaced { successor } => line_of(&["finish", "replace", successor]),
                BackSlotAction::Relinked { successor } => line_of(&["finish", "relink", successor]),
                BackSlotAction::Emptied => line_of(&["finish", "empty"]),
            },
            Self::Accept(baseline) => line_of(&["accept", &baseline.encode()]),
        }
    }
}

fn line_with(words: &[&str], more: &[impl AsRef<str>]) -> String {
    line_of(&words.iter().copied().chain(more.iter().map(AsRef::as_ref)).collect::<Vec<_>>())
}

/// Joins words so that Bash reads the same words again.
pub(crate) fn line_of(words: &[&str]) -> String {
    words.iter().copied().map(shell_quoted).collect::<Vec<_>>().join(" ")
}
