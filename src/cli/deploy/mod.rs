//! The command `deploy`: brings the application of this folder to one board, a cluster or a Swarm.
//!
//! ```text
//! settings ─► survey ─► build ─► source ─► checks ─► bundle ─► plan ─► rollout ─► observation ─► report
//!               ▲                                                         │
//!               └──────────────── board: ssh, calls and scripts ◄─────────┘
//! ```
//! `update` leads through these parts, of which `checks` and `plan` are pure. The command remembers no
//! progress: each run surveys the boards, and plans what is left. So the same command finishes a run that was
//! interrupted. `fleet` makes one such run for each site. `backend` has all that differs between services
//! and a Swarm, and `versions` decides which versions a board keeps.

mod application;
mod back;
mod backend;
mod board;
mod checks;
mod console;
mod fleet;
pub(super) mod on;
mod restore;
mod rollout;
mod service;
mod settings;
mod side_by_side;
mod swarm;
#[cfg(test)]
mod tests;
mod update;
mod versions;

use std::os::unix::process::CommandExt;
use std::process::Command;

use self::settings::env_file;
use self::settings::site::Site;
use super::arguments::{self, Deploy};
use super::{Exit, Failure, help};

pub(super) fn deploy(arguments: &Deploy) -> Result<Exit, Failure> {
    fleet::deploy(arguments)
}

/// Runs the command that had the option `--on BOARD`.
pub(super) fn run_on(board: &str, words: &[&str]) -> Result<Exit, Failure> {
    let command = help::parse("fogfun", words).map_err(|exit| Failure::usage(exit.output))?.command;
    if let arguments::Command::Passwd(arguments) = &command
        && let Some(file) = &arguments.file
    {
        return on::passwd::passwd(board, file, arguments);
    }
    on::run(board, command, words)
}

/// Starts this command anew with those variables of the boards that it lacks, so that the programs which it
/// starts have them too. Returns if it lacks none.
pub(super) fn adopt_variables(board: Option<&str>) -> Result<(), Failure> {
    let site = match board {
        Some(board) => on::address::resolve(board)?.settings.site,
        None => Site::default(),
    };
    let mut missing = site.variables()?;
    missing.retain(|name, _| env_file::is_portable(name) && std::env::var_os(name).is_none());
    if missing.is_empty() {
        return Ok(());
    }
    let mut arguments = std::env::args_os();
    let mut command = Command::new(std::env::current_exe()?);
    Err(command.arg0(arguments.next().unwrap_or_default()).args(arguments).envs(missing).exec().into())
}
