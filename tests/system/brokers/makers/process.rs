//! A broker of any make as a process on a free loopback port, in a directory of its own.

use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::mosquitto::free_port;
use crate::support::{scratch, wait_until};

/// Builds the command that starts a broker in a persistent directory, on a port of 127.0.0.1.
pub type Begin = Box<dyn Fn(&Path, u16) -> Command>;

/// A running broker; ended when dropped.
pub struct Running {
    pub port: u16,
    directory: tempfile::TempDir,
    begin: Begin,
    child: Option<Child>,
}

/// The timeout for a start or stop. A Java or Erlang VM starts slowly on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(240);

impl Running {
    pub fn start(begin: Begin) -> Self {
        let mut broker = Self { port: free_port(), directory: scratch("broker"), begin, child: None };
        broker.start_again();
        broker
    }

    /// Restarts the broker on the same port and directory after [`end`](Self::end).
    pub fn start_again(&mut self) {
        let path = self.directory.path().join("output");
        let log = std::fs::File::options().create(true).append(true).open(path).unwrap();
        let mut command = (self.begin)(self.directory.path(), self.port);
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let mut child = command.spawn().unwrap();
        wait_until("the broker listens", WAIT_MAX, || {
            let ended = child.try_wait().unwrap();
            assert!(ended.is_none(), "the broker ended at once: {}", self.log_tail());
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).is_ok()
        });
        self.child = Some(child);
    }

    /// Ends the broker. SIGTERM lets it save its state; after SIGKILL it has only what it saved before.
    pub fn end(&mut self, signal: Signal) {
        let mut child = self.child.take().expect("the broker runs");
        kill_process(Pid::from_child(&child), signal).unwrap();
        wait_until("the broker ends", WAIT_MAX, || child.try_wait().unwrap().is_some());
    }

    /// The end of the broker's log, for failure messages.
    pub fn log_tail(&self) -> String {
        let log = std::fs::read(self.directory.path().join("output")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        format!("--- the broker said:\n{}\n---", lines[lines.len().saturating_sub(20)..].join("\n"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
