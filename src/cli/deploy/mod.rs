//! The command `deploy`: brings the application of this folder to one board, a cluster or a Swarm.
//!
//! ```text
//! settings ─► survey ─► build ─► source ─► checks ─► bundle ─► plan ─► rollout ─► observation ─► report
//!               ▲                                                         │
//!           survey.sh ◄───────────────────── ssh, calls ──► service.sh, swarm.sh
//! ```
//! `update` leads through these parts, of which `checks` and `plan` are pure. The command remembers no
//! progress: each run surveys the boards, and plans what is left. So the same command finishes a run that was
//! interrupted. `fleet` makes one such run for each site.

mod address;
mod application;
mod back;
mod build;
mod bundle;
mod calls;
mod checks;
mod console;
mod difference;
mod env_file;
mod facts;
mod fleet;
mod frame;
pub(super) mod logs;
mod membership;
mod mounts;
mod observation;
pub(super) mod on;
mod outline;
mod passwd;
mod password;
mod placement;
mod plan;
mod release;
mod report;
mod restore;
mod rollout;
mod sdk;
mod settings;
mod side_by_side;
mod site;
mod source;
mod ssh;
mod stack;
mod survey;
#[cfg(test)]
mod tests;
mod tree;
mod update;
mod users;
mod values;
mod watch;

use std::os::unix::process::CommandExt;
use std::process::Command;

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
        return passwd::passwd(board, file, arguments);
    }
    on::run(board, command, words)
}

/// Starts this command anew with those variables of the boards that it lacks, so that the programs which it
/// starts have them too. Returns if it lacks none.
pub(super) fn adopt_variables(board: Option<&str>) -> Result<(), Failure> {
    let site = match board {
        Some(board) => address::resolve(board)?.settings.site,
        None => site::Site::default(),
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
