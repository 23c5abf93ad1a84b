//! Chooses the data directory of a command that has no `--data`.
//!
//! The default is `./data`, unless that has no node's data and this machine has FogFun's systemd service. In
//! that case, commands that destroy nothing use the service's directory and print a note, and destructive
//! commands ask for `--data`. Commands that create a node's data always use `data`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use fogfun_core::admin::wording;
use fogfun_process::platform::platform;

use crate::cli::arguments::{
    ClusterCommand, Command, DlqCommand, FlinkCommand, MessagesCommand, SnapshotCommand, StateCommand,
};
use crate::cli::{Exit, Failure};
use crate::loading::is_of_node;

/// The data directory of the systemd service and of the Docker image.
pub(crate) const OF_SERVICE: &str = "/var/lib/fogfun";
/// The environment variable in which `--on` passes the board's SSH login to the remote command, so that this
/// can add `--on LOGIN` to the commands that it suggests.
const ADDRESSED_AS: &str = "FOGFUN_ON";
/// `deploy` sets this variable for the commands that it runs as steps.
const IN_DEPLOY: &str = "FOGFUN_IN_DEPLOY";

#[derive(Clone, Copy, PartialEq, Eq)]
enum DataUse {
    /// The command also works without any data.
    Optional,
    Keeps,
    Destroys,
}

/// Changes the data directory of `command` to the systemd service's directory `service`, if the user probably
/// means that one. Returns a note that tells the user which data is used.
pub(crate) fn choose(command: &mut Command, service: &Path) -> Result<Option<String>, Failure> {
    let Some((data, using)) = data_of(command) else { return Ok(None) };
    if !service.is_dir() {
        return Ok(None);
    }

    let shown = service.display();
    let local = data.display();
    if is_of_node(data) {
        return Ok(Some(format!("Using this folder's data. For the service's data, add `--data {shown}`.")));
    }

    let is_denied = service.read_dir().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    let refuse = |exit, remedy: &str| {
        let text =
            format!("this folder has no data, and {remedy}. For a node in this folder, add `--data {local}`");
        Err(Failure(exit, text))
    };
    let remedy = platform().remedy_to_ask();
    let sudo = platform().unless_contained("sudo and ");
    match (using, is_denied) {
        (DataUse::Optional, true) => Ok(Some(format!("To include the service's data in {shown}, {remedy}."))),
        (DataUse::Keeps, true) => {
            refuse(Exit::Failed, &format!("the service's data in {shown} is private: {remedy}"))
        }
        (DataUse::Destroys, _) => refuse(
            Exit::Usage,
            &format!("this command cannot be undone: for the service, run it with {sudo}`--data {shown}`"),
        ),
        (DataUse::Optional | DataUse::Keeps, false) => {
            service.clone_into(data);
            Ok(Some(format!("Using the service's data in {shown}")))
        }
    }
}

/// Adds `--data` or `--on` to a suggested `fogfun` command, so that it works in the user's own shell.
pub(crate) fn with_data(command: &str, data: &Path) -> String {
    match addressed_as() {
        Some(login) if command.starts_with("fogfun ") => {
            let command =
                if data == Path::new(OF_SERVICE) { command } else { &wording::with_data(command, data) };
            format!("{command} --on {}", wording::shell_quoted(&login))
        }
        _ => wording::with_data(command, data),
    }
}

/// Applies [`with_data`] to each command that a text advises.
pub(crate) fn with_data_in(text: &str, data: &Path) -> String {
    wording::complete_commands(text, |command| with_data(command, data))
}

/// Returns the data directory on which `command` works, if it works on one.
pub(crate) fn directory_of(command: &mut Command) -> Option<PathBuf> {
    data_of(command).map(|(data, _)| data.clone())
}

/// Returns the SSH login of this board, if the command runs through `--on`.
pub(crate) fn addressed_as() -> Option<String> {
    std::env::var(ADDRESSED_AS).ok()
}

/// Whether this command is a step of `deploy`, which tells the user what to do next.
pub(crate) fn is_step_of_deploy() -> bool {
    std::env::var_os(IN_DEPLOY).is_some()
}

/// Returns whether `command` works on the data of an existing node.
pub(crate) fn uses_data(command: &mut Command) -> bool {
    data_of(command).is_some()
}

fn data_of(command: &mut Command) -> Option<(&mut PathBuf, DataUse)> {
    Some(match command {
        Command::Status(status) => (&mut status.data, DataUse::Keeps),
        Command::Sites(sites) => (&mut sites.data, DataUse::Keeps),
        Command::Top(top) => (&mut top.data, DataUse::Keeps),
        Command::Why(why) => (&mut why.data, if why.erase { DataUse::Destroys } else { DataUse::Keeps }),
        Command::Replay(replay) if replay.file.is_some() || replay.on.is_some() => return None,
        Command::Replay(replay) => (&mut replay.data, DataUse::Keeps),
        Command::Timers(timers) => {
            let cancels = timers.address.first().is_some_and(|word| word == super::addresses::CANCEL);
            (&mut timers.data, if cancels { DataUse::Destroys } else { DataUse::Keeps })
        }
        Command::Passwd(passwd) if passwd.file.is_some() => return None,
        Command::Passwd(passwd) => (&mut passwd.data, DataUse::Keeps),
        Command::Doctor(doctor) => {
            (&mut doctor.data, if doctor.accept { DataUse::Destroys } else { DataUse::Optional })
        }
        Command::State(state) => data_of_state(&mut state.command),
        Command::Call(call) => {
            let only_counts = call.all_ids && !call.yes;
            (&mut call.data, if only_counts { DataUse::Keeps } else { DataUse::Destroys })
        }
        Command::Dlq(dlq) => match &mut dlq.command {
            DlqCommand::List(list) => (&mut list.data, DataUse::Keeps),
            DlqCommand::Show(show) => (&mut show.data, DataUse::Keeps),
            DlqCommand::Retry(retry) => (&mut retry.data, DataUse::Keeps),
            DlqCommand::Add(add) => (&mut add.data, DataUse::Keeps),
            DlqCommand::Drop(drop) => (&mut drop.data, DataUse::Destroys),
        },
        Command::Messages(messages) => match &mut messages.command {
            MessagesCommand::Drop(drop) => (&mut drop.data, DataUse::Destroys),
        },
        Command::Cluster(cluster) => match &mut cluster.command {
            ClusterCommand::Status(status) => (&mut status.data, DataUse::Keeps),
            ClusterCommand::Add(add) => (&mut add.data, DataUse::Keeps),
            ClusterCommand::HandOver(hand_over) => (&mut hand_over.data, DataUse::Keeps),
            ClusterCommand::Remove(remove) => (&mut remove.data, DataUse::Destroys),
            ClusterCommand::Recover(recover) => (&mut recover.data, DataUse::Destroys),
            ClusterCommand::Key(_) => return None,
        },
        Command::Flink(flink) => match &mut flink.command {
            FlinkCommand::Files(files) => (&mut files.data, DataUse::Optional),
            FlinkCommand::Move(order) => {
                (&mut order.data, if order.cancel { DataUse::Keeps } else { DataUse::Destroys })
            }
        },
        Command::Snapshot(snapshot) => match &mut snapshot.command {
            SnapshotCommand::Create(create) => (&mut create.data, DataUse::Keeps),
            SnapshotCommand::List(_) | SnapshotCommand::Inspect(_) | SnapshotCommand::Restore(_) => {
                return None;
            }
        },
        Command::New(_)
        | Command::Dev(_)
        | Command::Run(_)
        | Command::Replica(_)
        | Command::Check(_)
        | Command::Demo(_)
        | Command::Serve(_)
        | Command::Logs(_)
        | Command::Deploy(_)
        | Command::Install(_)
        | Command::Uninstall(_)
        | Command::Sim(_) => return None,
    })
}

fn data_of_state(command: &mut StateCommand) -> (&mut PathBuf, DataUse) {
    match command {
        StateCommand::List(list) => (&mut list.data, DataUse::Keeps),
        StateCommand::Get(get) => (&mut get.data, DataUse::Keeps),
        StateCommand::Set(set) => (&mut set.data, DataUse::Destroys),
        StateCommand::Delete(delete) => {
            let only_counts =
                (delete.all_ids || delete.all_objects || delete.names.len() == 1) && !delete.yes;
            (&mut delete.data, if only_counts { DataUse::Keeps } else { DataUse::Destroys })
        }
        StateCommand::Export(export) => (&mut export.data, DataUse::Keeps),
        StateCommand::Import(import) => (&mut import.data, DataUse::Destroys),
        StateCommand::Rename(rename) => (&mut rename.data, DataUse::Destroys),
        StateCommand::Release(release) => (&mut release.data, DataUse::Destroys),
    }
}

#[cfg(test)]
mod tests {
    use argh::FromArgs;

    use super::*;
    use crate::cli::arguments::CommandLine;

    /// Returns whether the command takes `service`, where `local` stands for the default.
    fn takes(line: &str, local: &Path, service: &Path) -> Result<bool, String> {
        let words: Vec<&str> = line.split(' ').chain(["--data", local.to_str().unwrap()]).collect();
        let mut command = CommandLine::from_args(&["fogfun"], &words).unwrap().command;
        let note = choose(&mut command, service).map_err(|failure| failure.1)?;
        let takes = data_of(&mut command).is_some_and(|(data, _)| data == service);
        let note = note.unwrap_or_default();
        assert_eq!(note.ends_with(service.to_str().unwrap()), takes, "{line}");
        assert_eq!(note.contains(&format!("--data {}", service.display())), is_of_node(local), "{line}");
        Ok(takes)
    }

    #[test]
    fn only_commands_that_neither_create_nor_destroy_take_the_data_of_the_service() {
        let local = tempfile::tempdir().unwrap();
        let service = tempfile::tempdir().unwrap();
        let takes = |line| takes(line, local.path(), service.path());
        for line in ["status", "doctor", "state get a/b c", "dlq retry a/b/c", "snapshot create"] {
            assert_eq!(takes(line), Ok(true), "{line}");
        }
        for line in ["run", "dev", "snapshot restore file"] {
            assert_eq!(takes(line), Ok(false), "{line}");
        }
        let of_data = ["state set a/b c d 1", "state delete a/b c d", "dlq drop a/b/c", "messages drop a/b"];
        for line in of_data.into_iter().chain([
            "call a/b c d",
            "doctor --accept",
            "cluster recover",
            "cluster remove a b",
        ]) {
            assert!(takes(line).unwrap_err().contains("cannot be undone"), "{line}");
        }
    }

    #[test]
    fn the_data_of_the_folder_comes_first() {
        let local = tempfile::tempdir().unwrap();
        let service = tempfile::tempdir().unwrap();
        assert_eq!(takes("status", local.path(), &service.path().join("none")), Ok(false));
        std::fs::create_dir(local.path().join("log")).unwrap();
        for line in ["status", "dlq drop a/b/c"] {
            assert_eq!(takes(line, local.path(), service.path()), Ok(false));
        }
    }
}
