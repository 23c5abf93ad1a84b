//! The command `passwd --file NAME --on BOARD`: changes a list of users on all boards of that application,
//! and in its folder.
//!
//! A systemd service rereads the file by itself. A Swarm's secrets are immutable, so its running version is
//! deployed again with the new list.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use fogfun_disk::files::replace_file;

use super::BackendChoice;
use super::application::listener::{self, DEVICES_USER, DEVICES_USERS};
use super::application::outline::name_of;
use super::application::users::UserList;
use super::back::FetchedVersion;
use super::board::calls::{BoardChange, ScriptCall};
use super::board::facts::{BoardFacts, newest};
use super::board::ssh::{ScriptStdin, Ssh};
use super::console::Console;
use super::on::address::{self, BoardSelection};
use super::settings::DeploySettings;
use super::settings::site::{SETTINGS_FILE, Site};
use super::source::ApplicationSource;
use super::survey::BoardSurvey;
use super::update::{CheckedUpdate, refusal};
use crate::cli::application::temporary::TemporaryDirectory;
use crate::cli::arguments::Passwd;
use crate::cli::commands::passwd;
use crate::cli::{Exit, Failure, print_error};

pub(crate) fn passwd(board: &str, file: &Path, arguments: &Passwd) -> Result<Exit, Failure> {
    let BoardSelection { settings, is_known, .. } = address::resolve(board)?;
    let ssh = Ssh::new(Some(settings.mode), Console::Errors, Arc::default())?;
    let survey = BoardSurvey::take(&ssh, &settings)?;
    require_boards(&settings, &survey)?;

    let deploy = settings.site.command();
    let name = name_of(file);
    let module = newest(&survey.boards).and_then(|board| board.deployed.module.as_deref());
    if name == DEVICES_USERS && arguments.name == DEVICES_USER && module.is_some_and(listener::is_added) {
        return Err(refusal(&[format!(
            "`deploy` sets the password of `devices`. Write the new one into the file devices-password, and \
             run `{deploy}`."
        )]));
    }

    let before = find_list(&name, settings.mode, &survey)?.with(&UserList::default());
    let directory = TemporaryDirectory::guarded()?;
    let copy = directory.path.join("users");
    fs::write(&copy, before.text())?;
    let changed = passwd::change(&copy, arguments)?;
    let mut list = UserList::parse(&fs::read(&copy)?);
    list.note_changes(&before);

    let site = settings.site.clone();
    if settings.mode.properties().reloads_users {
        for board in &survey.boards {
            ssh.step(
                &board.login,
                &ScriptCall::Change(BoardChange::Users(&name)),
                ScriptStdin::Text(&list.text()),
            )?;
        }
    } else {
        deploy_again(&ssh, settings, &survey, name.clone(), list.clone())?;
    }
    changed.announce(&arguments.name, "");

    let kept = if is_known {
        update_folder(&site, &name, &list, &arguments.name)
    } else {
        Err(format!("no {SETTINGS_FILE} here names {board}"))
    };
    if let Err(why) = kept {
        print_error(&format!("Only the boards have this change, so it would be lost in a restore: {why}."));
    }

    if survey.dead.is_empty() {
        return Ok(Exit::Done);
    }
    let dead = survey.dead.join(" and ");
    Err(Failure(
        Exit::Degraded,
        format!("The old list is still on {dead}. Run `{deploy}` once all boards are reachable."),
    ))
}

/// Updates the list of users in the application's folder too. Snapshots contain no users, so a reinstalled
/// board gets the folder's list.
fn update_folder(site: &Site, name: &str, of_boards: &UserList, changed_user: &str) -> Result<(), String> {
    let path = site.path(name);
    if path != site.find(name) && site.find(name).exists() {
        return Err(format!(
            "the sites share `{name}`. Copy it to {} to give this site its own list",
            path.display()
        ));
    }
    let write = || {
        let folder = if path.exists() { UserList::parse(&fs::read(&path)?) } else { UserList::default() };
        replace_file(&path, &folder.following(of_boards, changed_user).text())
    };
    write().map_err(|error: io::Error| format!("{}: {error}", path.display()))
}

/// Fails if too few boards answer. For systemd services a majority is enough, because any later majority then
/// includes a board with the newest list.
fn require_boards(settings: &DeploySettings, survey: &BoardSurvey) -> Result<(), Failure> {
    let count = settings.boards.len();
    let may_go_on = settings.mode.properties().reloads_users && survey.dead.len() <= count / 2;
    let missing_max = if may_go_on { survey.dead.len() } else { 0 };
    if survey.boards.len() + missing_max < count {
        return Err(refusal(&survey.problems));
    }
    let has_others =
        |board: &&BoardFacts| board.has_other_mode || board.boards.is_some_and(|all| all > count);
    match survey.boards.iter().find(has_others) {
        Some(board) => Err(refusal(&[format!(
            "{} is one of several boards. Run this command in the folder whose {SETTINGS_FILE} names them all.",
            board.login
        )])),
        None => Ok(()),
    }
}

fn find_list(name: &str, mode: BackendChoice, survey: &BoardSurvey) -> Result<UserList, Failure> {
    let names = survey.names_of_user_lists(mode);
    if names.iter().any(|known| known == name) {
        return Ok(UserList::from_boards(name, &survey.boards).unwrap_or_default());
    }
    let remedy = match names.is_empty() {
        true => "Set the listener's `usersFile` in module.yaml, and run `fogfun deploy`.".to_owned(),
        false => format!("Write --file {}.", names.join(" or --file ")),
    };
    Err(Failure(Exit::NotFound, format!("The boards have no users file named {name}. {remedy}")))
}

fn deploy_again(
    ssh: &Ssh,
    mut settings: DeploySettings,
    survey: &BoardSurvey,
    name: String,
    list: UserList,
) -> Result<(), Failure> {
    let mut source =
        ApplicationSource::from_boards(FetchedVersion::running(ssh, &survey.boards)?, &settings, survey)?;
    source.application.user_lists.insert(name, list);
    settings.name.clone_from(&source.application.name);
    Ok(CheckedUpdate::prepare(ssh, &settings, survey, &source, Vec::new())?.roll_out()?)
}
