//! Finds the snapshot of `deploy --restore` before any board changes, and keeps a plain `deploy` from
//! starting empty beside a backup.

use std::fs::File;
use std::path::{Path, PathBuf};

use fogfun_host::snapshots::place::Destination;

use super::application::Application;
use super::board::calls::Call;
use super::board::facts::Facts;
use super::board::ssh::Ssh;
use super::settings::Settings;
use crate::cli::Failure;
use crate::cli::snapshot::{describe, names_in};

pub(crate) enum Snapshot {
    Here(PathBuf),
    /// A file on the first board, or in a bucket. That board verifies it.
    There(String),
}

/// Returns the snapshot that this run restores.
pub(super) fn find(
    ssh: &Ssh,
    settings: &Settings,
    application: &Application,
    boards: &[Facts],
) -> Result<Option<Snapshot>, Failure> {
    match (&settings.restore, boards.first()) {
        _ if boards.iter().any(|board| board.has_state(&settings.name)) => Ok(None),
        (Some(path), Some(first)) => locate(ssh, path, application, first).map(Some),
        _ => require_no_backup(ssh, application, boards).map(|()| None),
    }
}

/// A directory stands for its newest snapshot, or for that of the application's directory below it.
fn locate(ssh: &Ssh, path: &str, application: &Application, first: &Facts) -> Result<Snapshot, Failure> {
    let name = &application.name;
    if path.starts_with("s3://") {
        return Ok(Snapshot::There(path.to_owned()));
    }
    let paths = [format!("{}/{name}", path.trim_end_matches('/')), path.to_owned()];
    if let Some(file) = paths.iter().find_map(|path| newest_here(Path::new(path))) {
        let shown = file.display().to_string();
        let mut input = File::open(&file).map_err(|error| format!("{shown}: {error}"))?;
        let mut description = String::new();
        describe(&mut input, &shown, &mut |line| description += &format!("{line}\n"))?;
        ssh.console.say(&format!("\nThe snapshot is {shown}:\n{description}"));
        require_own(&description, application)?;
        return Ok(Snapshot::Here(file));
    }
    if !path.starts_with('/') {
        return Err(format!("--restore: there is no snapshot at {path}.").into());
    }
    let login = &first.login;
    let file = newest_there(ssh, first, &paths)?.ok_or_else(|| {
        format!("--restore: neither this computer nor {login} has a snapshot at {path}. Is its disk mounted?")
    })?;
    ssh.console.say(&format!("\nThe snapshot is {file} on {login}."));
    Ok(Snapshot::There(file))
}

/// A node with another application's snapshot would take over that one's client ids, and end its sessions.
pub(super) fn require_own(description: &str, application: &Application) -> Result<(), String> {
    let mut names = names_in(description);
    names.retain(|name| !name.starts_with("fogfun/"));
    if names.is_empty() || names.iter().any(|name| application.has(name)) {
        return Ok(());
    }
    Err(format!(
        "--restore: this is the snapshot of another application. It has {}, and `{}` has none of them.\n\
         Name a snapshot of `{1}`. If you have renamed its functions, declare that in module.yaml.",
        names.join(", "),
        application.name
    ))
}

/// An empty application would publish wrong results, and its first snapshot would be the newest there.
fn require_no_backup(ssh: &Ssh, application: &Application, boards: &[Facts]) -> Result<(), Failure> {
    let Some(place) = application.snapshots.as_ref().filter(|place| place.starts_with('/')) else {
        return Ok(());
    };
    for board in boards {
        if let Some(file) = newest_there(ssh, board, std::slice::from_ref(place))? {
            return Err(format!(
                "No board has state, but {} has the snapshot {file}.\n\
                 To continue from there, add --restore {place}. To begin empty, move that directory away.",
                board.login
            )
            .into());
        }
    }
    Ok(())
}

fn newest_here(path: &Path) -> Option<PathBuf> {
    if path.is_file() {
        return Some(path.to_owned());
    }
    let (name, _) = Destination::Directory(path.to_owned()).list().ok()?.pop()?;
    Some(path.join(name))
}

fn newest_there(ssh: &Ssh, board: &Facts, paths: &[String]) -> Result<Option<String>, Failure> {
    Ok(ssh.ask(&board.login, &Call::NewestSnapshot { paths })?.lines().next().map(str::to_owned))
}
