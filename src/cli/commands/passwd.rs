//! The command `passwd`: users of the live page or of the listener.

use std::io::{self, BufRead, IsTerminal};
use std::path::Path;
use std::process::{Command, Stdio};

use fogfun_host::users;
use fogfun_module::users::PasswordStrength;

use crate::cli::arguments::Passwd;
use crate::cli::{Exit, Failure, print, print_error};

/// What the command has done to a file of users.
pub(crate) enum UserChange {
    Removed,
    Random { password: String },
    Chosen,
}

pub(crate) fn passwd(arguments: &Passwd) -> Result<Exit, Failure> {
    let file = arguments.file.clone().map_or_else(|| users::users_file(&arguments.data), Ok)?;
    let others =
        arguments.file.as_ref().map_or("", |_| "; on several boards, once you have copied it to all");
    change(&file, arguments)?.announce(&arguments.name, others);
    let whose = match arguments.file {
        Some(_) => "",
        None => {
            ", which contains the users of the live page. For the listener, name its `usersFile` with \
             `--file`"
        }
    };
    print_error(&format!("Wrote {}{whose}.", file.display()));
    Ok(Exit::Done)
}

pub(crate) fn change(file: &Path, arguments: &Passwd) -> Result<UserChange, Failure> {
    let name = &arguments.name;
    if arguments.delete {
        if !users::remove(file, name)? {
            return Err(Failure(Exit::NotFound, format!("there is no user `{name}`")));
        }
        Ok(UserChange::Removed)
    } else if arguments.random {
        let password = users::random_password()?;
        users::set(file, name, &password, PasswordStrength::Random)?;
        Ok(UserChange::Random { password })
    } else {
        users::set(file, name, &password()?, PasswordStrength::Chosen)?;
        Ok(UserChange::Chosen)
    }
}

impl UserChange {
    /// Prints what has changed. `others` ends the message for a typed password, and says when the other
    /// boards accept it.
    pub(crate) fn announce(&self, name: &str, others: &str) {
        match self {
            Self::Removed => print(&format!("Removed the user {name}.")),
            Self::Random { password } => {
                print(password);
                print_error(&format!("This is the password of {name}. It cannot be shown again."));
            }
            Self::Chosen => print(&format!(
                "The password of {name} is set. A node that reads this file accepts it at once{others}."
            )),
        }
    }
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
    // A redirected file may begin with a byte order mark.
    Ok(line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

fn echo(is_on: bool) {
    let argument = if is_on { "echo" } else { "-echo" };
    // If `stty` fails, the password is visible but still read correctly.
    let _shown = Command::new("stty").arg(argument).stdin(Stdio::inherit()).status();
}
