//! Finds out what the name after `--on` stands for: a site, a board of a `deploy.conf`, or any other board.

use crate::cli::commands::deploy::board::ssh::is_named;
use crate::cli::commands::deploy::settings::DeploySettings;
use crate::cli::commands::deploy::settings::site::Site;

pub(crate) struct BoardSelection {
    /// The SSH logins that the name after `--on` may refer to. The first one that answers is used.
    pub(crate) logins: Vec<String>,
    /// The `deploy.conf` settings that list the boards of `logins`. For a board that no `deploy.conf` lists,
    /// they contain only that board.
    pub(crate) settings: DeploySettings,
    pub(crate) is_known: bool,
}

pub(crate) fn resolve(name: &str) -> Result<BoardSelection, String> {
    if let Some(site) = Site::named(name) {
        let settings = DeploySettings::read(&site)?;
        if !settings.boards.is_empty() {
            return Ok(BoardSelection { logins: settings.boards.clone(), settings, is_known: true });
        }
    }
    for site in Site::all().into_iter().chain([Site::default()]) {
        let settings = DeploySettings::read(&site)?;
        if let Some(login) = settings.boards.iter().find(|login| is_named(login, name)) {
            return Ok(BoardSelection { logins: vec![login.clone()], settings, is_known: true });
        }
    }
    let logins = vec![name.to_owned()];
    Ok(BoardSelection {
        settings: DeploySettings { boards: logins.clone(), ..DeploySettings::default() },
        logins,
        is_known: false,
    })
}
