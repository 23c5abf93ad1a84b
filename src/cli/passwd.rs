//! The command `passwd`: users of the live page.

use std::io::{self, BufRead, IsTerminal};
use std::process::{Command, Stdio};

use super::arguments::Passwd;
use super::{Exit, Failure, print};
use crate::host::operator::page;

pub(super) fn passwd(arguments: &Passwd) -> Result<Exit, Failure> {
    let Passwd { name, delete, data } = arguments;
    if *delete {
        if !page::remove_user(data, name)? {
            return Err(Failure(Exit::NotFound, format!("there is no user `{name}`")));
        }
        print(&format!("Removed the user {name}."));
        return Ok(Exit::Done);
    }
    page::set_user(data, name, &password()?)?;
    print(&format!("Set the password of {name}. A running node accepts it at once."));
    Ok(Exit::Done)
}

/// Reads a line from standard input, without echo if that is a terminal.
fn password() -> Result<String, Failure> {
    let is_terminal = io::stdin().is_terminal();
    if is_terminal {
        print("password:");
        echo(false);
    }
    let mut line = String::new();
    let read = io::stdin().lock().read_line(&mut line);
    if is_terminal {
        echo(true);
    }
    read.map_err(|error| format!("cannot read the password: {error}"))?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

fn echo(is_on: bool) {
    let argument = if is_on { "echo" } else { "-echo" };
    // If `stty` fails, the password is visible but still read correctly.
    let _shown = Command::new("stty").arg(argument).stdin(Stdio::inherit()).status();
}
