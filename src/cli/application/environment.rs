//! Gives this process further environment variables. Functions in Rust read them, and programs inherit them.
//!
//! The process restarts itself for that. Setting a variable in place would be unsound, because an
//! application's `main` may have started threads.

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::process;

use crate::cli::arguments::Command;

/// Is `1` in a replay and in a dry run, so that functions can leave real devices alone.
pub(crate) const DRY_RUN_VARIABLE: &str = "FOGFUN_DRY_RUN";

/// Restarts this process with [`DRY_RUN_VARIABLE`], if `command` needs it and it is not set yet.
pub(crate) fn mark_dry_run(command: &Command) -> io::Result<()> {
    let is_dry = match command {
        Command::Replay(replay) => replay.save.is_none(),
        Command::Dev(dev) => dev.dry_run,
        _ => false,
    };
    if !is_dry || std::env::var_os(DRY_RUN_VARIABLE).is_some_and(|value| value == "1") {
        return Ok(());
    }

    restart_with([(DRY_RUN_VARIABLE, "1")])
}

/// Replaces this process by the same command with further variables. Returns only if that fails.
pub(crate) fn restart_with<T: AsRef<OsStr>>(variables: impl IntoIterator<Item = (T, T)>) -> io::Result<()> {
    let mut arguments = std::env::args_os();
    let mut command = process::Command::new(std::env::current_exe()?);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).envs(variables);
    Err(command.exec())
}
