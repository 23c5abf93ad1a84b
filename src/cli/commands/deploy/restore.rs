//! Finds the snapshot of `deploy --restore` before any board changes, and keeps a plain `deploy` from
//! starting without state while a board has a snapshot.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use fogfun_host::snapshots::place::Destination;

use super::application::Application;
use super::board::calls::ScriptCall;
use super::board::facts::BoardFacts;
use super::board::place::{PathState, SnapshotPathFacts};
use super::board::ssh::{ScriptStdin, Ssh, StderrTarget};
use super::checks::pending_restore;
use super::settings::DeploySettings;
use super::settings::site::Site;
use super::shares::SnapshotDirectories;
use super::survey::BoardSurvey;
use crate::cli::Failure;
use crate::cli::commands::snapshot::{describe, names_in};

pub(crate) enum SnapshotLocation {
    Here(PathBuf),
    /// A snapshot on the first board, or in a bucket. The first board verifies it.
    There(String),
}

/// Returns the snapshot that this run restores. Returns `None` too if a board has not answered.
pub(super) fn find(
    ssh: &Ssh,
    settings: &DeploySettings,
    application: &Application,
    survey: &BoardSurvey,
) -> Result<Option<SnapshotLocation>, Failure> {
    let boards = &survey.boards;
    let Some(path) = pending_restore(settings, boards) else { return Ok(None) };
    if !survey.problems.is_empty() {
        return Ok(None);
    }
    let snapshot = locate(ssh, path, &settings.site, application, &boards[0])?;
    // The board verifies a snapshot only after the user has removed its state. If it has any, this computer
    // reads the snapshot first.
    let is_in_use = |board: &BoardFacts| {
        board.has_state(&settings.name) || board.node.status.is_some() || board.has_other_mode
    };
    if let SnapshotLocation::There(path) = &snapshot
        && boards.iter().any(is_in_use)
    {
        let description = if path.starts_with("s3://") {
            describe_in_bucket(path, application, boards)?
        } else {
            describe_on_board(ssh, path, &boards[0])?
        };
        ssh.console.say(&description);
        require_own(&description, application)?;
    }
    Ok(Some(snapshot))
}

fn describe_on_board(ssh: &Ssh, path: &str, board: &BoardFacts) -> Result<String, Failure> {
    let mut description = Ok(String::new());
    let mut read = |input: &mut dyn Read| {
        description = description_of(input, path);
        Ok(())
    };
    ssh.call(
        &board.login,
        &ScriptCall::ReadSnapshot { path },
        ScriptStdin::None,
        StderrTarget::Shown,
        &mut read,
    )?;
    description
}

fn describe_in_bucket(
    url: &str,
    application: &Application,
    boards: &[BoardFacts],
) -> Result<String, Failure> {
    let read = || {
        let (place, name) = url.rsplit_once('/').unwrap_or_default();
        let bucket = Destination::parse_with(place, &|name| application.variable(name, boards))?;
        description_of(&mut bucket.open(name)?, url)
    };
    let remedy =
        "If only the boards can read that bucket, copy the snapshot to this computer, and name that file.";
    read().map_err(|Failure(_, why)| format!("--restore: {why}\n{remedy}").into())
}

/// Verifies the whole snapshot, and returns what `snapshot inspect` says about it.
fn description_of(input: &mut dyn Read, file: &str) -> Result<String, Failure> {
    let mut description = String::new();
    describe(input, file, &mut |line| description += &format!("{line}\n"))?;
    Ok(description)
}

/// Finds the snapshot at `path`, on this computer or else on the `first` board. For a directory it picks the
/// newest snapshot, and prefers a subdirectory with the application's name.
fn locate(
    ssh: &Ssh,
    path: &str,
    site: &Site,
    application: &Application,
    first: &BoardFacts,
) -> Result<SnapshotLocation, Failure> {
    let name = &application.name;
    if path.starts_with("s3://") {
        return Ok(SnapshotLocation::There(path.to_owned()));
    }
    let paths = [format!("{}/{name}", path.trim_end_matches('/')), path.to_owned()];
    let here = paths.iter().map(|path| snapshots_here(path)).find(|files| !files.is_empty());
    if let Some(file) = choose(&here.unwrap_or_default(), site)? {
        let mut input = File::open(file).map_err(|error| format!("{file}: {error}"))?;
        let description = description_of(&mut input, file)?;
        ssh.console.say(&format!("\nThe snapshot is {file}:\n{description}"));
        require_own(&description, application)?;
        return Ok(SnapshotLocation::Here(file.into()));
    }
    if !path.starts_with('/') {
        return Err(format!("--restore: there is no snapshot at {path}.").into());
    }
    let login = &first.login;
    if let Some(failure) = SnapshotPathFacts::survey(ssh, first, path)?.failure(first) {
        return Err(
            format!("--restore: {failure} Repair that share, or name a snapshot on this computer.").into()
        );
    }
    let there = snapshots_there(ssh, first, &paths)?;
    let file = choose(&there, site)?.ok_or_else(|| {
        format!("--restore: neither this computer nor {login} has a snapshot at {path}. Is its disk mounted?")
    })?;
    ssh.console.say(&format!("\nThe snapshot is {file} on {login}."));
    Ok(SnapshotLocation::There(file.clone()))
}

/// Returns the newest snapshot, which is the last of `files`. Fails for a site if they come from several
/// nodes, as the node id at the end of each name shows, because sites may share a directory.
pub(super) fn choose<'f>(files: &'f [String], site: &Site) -> Result<Option<&'f String>, String> {
    let mut newest_of_node = BTreeMap::new();
    for file in files {
        newest_of_node.insert(file.rsplit('-').next(), file.as_str());
    }
    if site.name.is_none() || newest_of_node.len() <= 1 {
        return Ok(files.last());
    }
    let newest: Vec<&str> = newest_of_node.into_values().collect();
    Err(format!(
        "--restore: this directory has snapshots of several nodes, which may belong to other sites. Name \
         this site's file: its snapshots stopped when its board failed. The newest snapshot of each node \
         is:\n    {}",
        newest.join("\n    ")
    ))
}

/// Refuses another application's snapshot, because the node would take over that application's MQTT client
/// ids and delete its sessions.
pub(super) fn require_own(description: &str, application: &Application) -> Result<(), String> {
    let mut names = names_in(description);
    names.retain(|name| !name.starts_with("fogfun/"));
    if names.is_empty() || names.iter().any(|name| application.has(name)) {
        return Ok(());
    }
    Err(format!(
        "--restore: this is the snapshot of another application. It contains {}, and `{}` has none of \
         these function types, ingresses or egresses.\n\
         Name a snapshot of `{1}`. If you have renamed its functions, declare that in module.yaml.",
        names.join(", "),
        application.name
    ))
}

/// Refuses to start without state if a board has a snapshot. The application would publish wrong results, and
/// its first, empty snapshot would become the newest.
pub(super) fn require_no_backup(ssh: &Ssh, shares: &SnapshotDirectories<'_>) -> Result<(), Failure> {
    for (board, SnapshotPathFacts { path: place, condition, .. }) in &shares.0 {
        if matches!(condition, PathState::Failed(_)) {
            continue;
        }
        if let Some(file) = snapshots_there(ssh, board, std::slice::from_ref(place))?.last() {
            return Err(format!(
                "No board has state, but {} has the snapshot {file}.\n\
                 To restore it, add --restore {place}. To start without state, move that directory away.",
                board.login
            )
            .into());
        }
    }
    Ok(())
}

/// Returns the file at `path`, or the snapshots in that directory with the newest last.
fn snapshots_here(path: &str) -> Vec<String> {
    if Path::new(path).is_file() {
        return vec![path.to_owned()];
    }
    let listed = Destination::Directory(path.into()).list().unwrap_or_default();
    listed.iter().map(|(name, _)| Path::new(path).join(name).display().to_string()).collect()
}

fn snapshots_there(ssh: &Ssh, board: &BoardFacts, paths: &[String]) -> Result<Vec<String>, Failure> {
    Ok(ssh.ask(&board.login, &ScriptCall::Snapshots { paths })?.lines().map(str::to_owned).collect())
}
