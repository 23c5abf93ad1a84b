//! The entry points for the command line: `deploy`, the option `--on`, and the variables for `replay`.

use super::fleet;
use super::on;
use super::passwd;
use super::settings::site::Site;
use crate::cli::application::env_file;
use crate::cli::application::environment;
use crate::cli::arguments::{self, Deploy};
use crate::cli::{Exit, Failure, help};

pub(in crate::cli) fn deploy(arguments: &Deploy) -> Result<Exit, Failure> {
    fleet::deploy(arguments)
}

/// Runs the command that had the option `--on BOARD`.
pub(in crate::cli) fn run_on(board: &str, words: &[&str]) -> Result<Exit, Failure> {
    let command = help::parse("fogfun", words).map_err(|exit| Failure::usage(exit.output))?.command;
    if let arguments::Command::Passwd(arguments) = &command
        && let Some(file) = &arguments.file
    {
        return passwd::passwd(board, file, arguments);
    }
    on::run(board, command, words)
}

/// Restarts this process with the variables of `deploy.env` that are not set here, so that the programs which
/// it starts see them too. Returns if all are set.
pub(in crate::cli) fn adopt_variables(board: Option<&str>) -> Result<(), Failure> {
    let site = match board {
        Some(board) => on::address::resolve(board)?.settings.site,
        None => Site::default(),
    };
    let mut missing = site.variables()?;
    missing.retain(|name, _| env_file::is_portable(name) && std::env::var_os(name).is_none());
    if missing.is_empty() {
        return Ok(());
    }
    Ok(environment::restart_with(missing)?)
}
