//! Finds out what the name after `--on` stands for: a site, a board of a `deploy.conf`, or any other board.

use crate::cli::deploy::board::ssh::is_named;
use crate::cli::deploy::settings::Settings;
use crate::cli::deploy::settings::site::Site;

pub(crate) struct Address {
    /// The SSH logins that the name after `--on` may refer to. The first one that answers is used.
    pub(crate) logins: Vec<String>,
    /// The `deploy.conf` settings that list the boards of `logins`. For a board that no `deploy.conf` lists,
    /// they contain only that board.
    pub(crate) settings: Settings,
    pub(crate) is_known: bool,
}

pub(crate) fn resolve(name: &str) -> Result<Address, String> {
    if let Some(site) = Site::named(name) {
        let settings = Settings::read(&site)?;
        if !settings.boards.is_empty() {
            return Ok(Address { logins: settings.boards.clone(), settings, is_known: true });
        }
    }
    for site in Site::all().into_iter().chain([Site::default()]) {
        let settings = Settings::read(&site)?;
        if let Some(login) = settings.boards.iter().find(|login| is_named(login, name)) {
            return Ok(Address { logins: vec![login.clone()], settings, is_known: true });
        }
    }
    let logins = vec![name.to_owned()];
    Ok(Address {
        settings: Settings { boards: logins.clone(), ..Settings::default() },
        logins,
        is_known: false,
    })
}
