//! Asks for a password on the controlling terminal, so standard input and output may be redirected, and keeps
//! it in memory for the other boards.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

const CTRL_C: u8 = 3;
/// Linux limits a line of terminal input to this length.
const LINE_BYTES_MAX: usize = 4096;

/// The passwords that sudo has accepted in this command. The runs of all sites share them.
#[derive(Default)]
pub(crate) struct SudoPasswords {
    accepted: Mutex<Vec<(String, Vec<u8>)>>,
    search: Mutex<()>,
}

impl SudoPasswords {
    pub(crate) fn get(&self, login: &str) -> Option<Vec<u8>> {
        lock(&self.accepted).iter().find(|(known, _)| known == login).map(|(_, password)| password.clone())
    }

    pub(crate) fn latest(&self) -> Option<Vec<u8>> {
        lock(&self.accepted).last().map(|(_, password)| password.clone())
    }

    pub(crate) fn add(&self, login: &str, password: Vec<u8>) {
        lock(&self.accepted).push((login.to_owned(), password));
    }

    /// Returns a lock that a site's thread holds while it tries sudo passwords, so that only one thread at a
    /// time prompts the user.
    pub(crate) fn begin_search(&self) -> MutexGuard<'_, ()> {
        lock(&self.search)
    }
}

/// The response of sudo to one password.
pub(crate) struct SudoResponse {
    /// The id of sudo's process, if that waits for another password.
    pub(crate) asks_again: Option<u32>,
    pub(crate) last_line: String,
}

impl SudoResponse {
    /// Reads sudo's standard error until it closes, or until `prompt` appears a second time, which means a
    /// wrong password. The first line has `prompt` and sudo's process id.
    pub(crate) fn read(errors: &mut impl Read, prompt: &str) -> io::Result<Self> {
        let mut bytes = Vec::new();
        let mut buffer = [0; 1024];
        loop {
            let count = errors.read(&mut buffer)?;
            bytes.extend_from_slice(&buffer[..count]);
            let text = String::from_utf8_lossy(&bytes);
            let parts: Vec<&str> = text.split(prompt).collect();
            let (process, said) = match parts[..] {
                [_, first, between, _, ..] => (first.lines().next(), between),
                [.., last] if count == 0 => (None, last),
                _ => continue,
            };
            // The last line is only the beginning of the second prompt, so it is dropped.
            let said = if process.is_some() { said.rsplit_once('\n').map_or("", |it| it.0) } else { said };
            let last_line = said.trim().lines().last().unwrap_or_default().to_owned();
            return Ok(Self { asks_again: process.and_then(|id| id.trim().parse().ok()), last_line });
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the typed line without its end. Ctrl-C and Ctrl-D are the error [`ErrorKind::Interrupted`].
pub(crate) fn ask(prompt: &str) -> io::Result<Vec<u8>> {
    let mut terminal = File::options().read(true).write(true).open("/dev/tty")?;
    let before = tcgetattr(&terminal)?;
    let mut silent = before.clone();
    // As a signal, Ctrl-C would leave the terminal without its echo. So Ctrl-C is made an end-of-line
    // character instead.
    silent.local_modes -= LocalModes::ECHO | LocalModes::ISIG;
    silent.local_modes |= LocalModes::ICANON;
    silent.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    let mut line = vec![0; LINE_BYTES_MAX];
    let count = terminal.write_all(prompt.as_bytes()).and_then(|()| terminal.read(&mut line));
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    terminal.write_all(b"\n")?;
    line.truncate(count?);
    if line.pop() == Some(b'\n') { Ok(line) } else { Err(ErrorKind::Interrupted.into()) }
}
