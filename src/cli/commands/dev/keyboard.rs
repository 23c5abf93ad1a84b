//! What the developer types into `dev`: lines, and Ctrl-C.

use std::io::{self, IsTerminal};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use async_signal::{Signal, Signals};
use fogfun_process::{SpawnError, spawn_thread};
use smol::stream::StreamExt;

use crate::cli::Failure;

/// The interval at which files, the node and signals are polled.
pub(super) const TICK: Duration = Duration::from_millis(100);

pub(super) struct Keyboard {
    pub(super) lines: mpsc::Receiver<String>,
    pub(super) is_terminal: bool,
    signals: Signals,
}

impl Keyboard {
    /// Starts to read standard input.
    pub(super) fn new() -> Result<Self, Failure> {
        let is_terminal = io::stdin().is_terminal();
        // Closing the terminal is a clean exit too. Under `nohup`, SIGHUP must stay ignored.
        let stops = [Signal::Int, Signal::Term].into_iter().chain(is_terminal.then_some(Signal::Hup));
        let signals = Signals::new(stops)?;
        let (sender, lines) = mpsc::sync_channel(1);
        let read = move || drop(io::stdin().lines().map_while(Result::ok).try_for_each(|it| sender.send(it)));
        spawn_thread("input", read).map_err(SpawnError)?;
        Ok(Self { lines, is_terminal, signals })
    }

    /// Returns whether a signal to stop has arrived since the last call.
    pub(super) fn poll_stop(&mut self) -> bool {
        smol::block_on(smol::future::poll_once(self.signals.next())).is_some()
    }

    /// Returns `None` after a signal to stop, or at the end of input.
    pub(super) fn wait_for_line(&mut self) -> Option<String> {
        while !self.poll_stop() {
            match self.lines.recv_timeout(TICK) {
                Err(RecvTimeoutError::Timeout) => {}
                received => return received.ok(),
            }
        }
        None
    }
}
