//! The command `logs`: the log of the service or of the stack's container, on this machine or on a board.

use std::io::{self, IsTerminal};
use std::process::Command;

use super::deploy::board::calls::ScriptCall;
use super::deploy::board::ssh::ScriptStdin;
use super::deploy::on::{BoardConnections, exit_of};
use crate::cli::arguments::Logs;
use crate::cli::{Exit, Failure};

pub(crate) fn logs(arguments: &Logs) -> Result<Exit, Failure> {
    let call =
        ScriptCall::Logs { lines: arguments.lines, follows: arguments.follow || io::stdout().is_terminal() };
    let Some(board) = &arguments.on else {
        let status = Command::new("bash").args(["-c", &call.script(None, "")]).status();
        return Ok(exit_of(status.map_err(|error| format!("cannot run bash: {error}"))?.code()));
    };
    let (session, board) = BoardConnections::open(board)?;
    session.show(&board.login, &call, ScriptStdin::None)
}
