//! Connects the terminal of `dev` to a Python program that has stopped at `breakpoint()`.
//!
//! The program makes one connection for each prompt of its debugger. It sends what the debugger has printed,
//! and gets one typed line. While no prompt is waiting, typed lines are published as records as usual.

use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use fogfun_process::logger::printable;

use super::keyboard::TICK;
use crate::cli::display::terminal::put;
use crate::cli::{LAYOUT, print};

/// The timeout for reading a prompt's text. Chosen: ample, since the program has the text ready before it
/// connects.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Debugger {
    path: PathBuf,
    listener: UnixListener,
    prompt: Option<UnixStream>,
}

impl Debugger {
    pub(super) fn open(data: &Path) -> io::Result<Self> {
        let path = std::path::absolute(data.join("debugger.sock"))?;
        let _absent = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path)?;
        listener.set_nonblocking(true)?;
        Ok(Self { path, listener, prompt: None })
    }

    /// Makes the programs of `node` use this terminal, unless the developer has chosen another debugger.
    pub(super) fn offer_to(&self, node: &mut Command) {
        if std::env::var_os("PYTHONBREAKPOINT").is_none() {
            node.env("PYTHONBREAKPOINT", "fogfun._debugger.set_trace").env("FOGFUN_DEBUGGER", &self.path);
        }
    }

    /// Waits one polling interval for a typed line, and passes it to the waiting prompt. Returns `false` if
    /// no prompt waits.
    pub(super) fn serve_prompt(&mut self, lines: &Receiver<String>) -> bool {
        let Some(mut prompt) = self.prompt.take().or_else(|| self.accept().ok()) else { return false };
        // An empty write detects that a reload has stopped the program, whose prompt is then dropped.
        if prompt.write(&[]).is_err() {
            return false;
        }
        match lines.recv_timeout(TICK) {
            Ok(line) => drop(writeln!(prompt, "{line}")),
            Err(RecvTimeoutError::Timeout) => self.prompt = Some(prompt),
            Err(RecvTimeoutError::Disconnected) => {
                print("The paused function continues, because the standard input of `dev` is closed.")
            }
        }
        true
    }

    fn accept(&self) -> io::Result<UnixStream> {
        let (mut prompt, _) = self.listener.accept()?;
        prompt.set_read_timeout(Some(PROMPT_TIMEOUT))?;
        let mut text = String::new();
        prompt.read_to_string(&mut text)?;
        put(&printable(&text, LAYOUT));
        Ok(prompt)
    }
}

impl Drop for Debugger {
    fn drop(&mut self) {
        let _left_behind = std::fs::remove_file(&self.path);
    }
}
