//! The shim: a process between the node and a program, which ensures that the program never outlives the
//! node.
//!
//! ```text
//! node ──socket──▶ shim ──▶ program and its children, a process group
//! ```
//! - The socket closes when the node ends for any reason. The shim then sends SIGTERM to the group, and
//!   SIGKILL after `STOP_TIMEOUT`.
//! - If the program exits, the shim kills its descendants and writes the exit status to the socket.
//!   The shim is a subreaper, so it also finds the processes that have left the group.
//! - The program inherits no descriptor except its standard streams.
//! - If the shim itself is killed, the kernel kills the program (parent-death signal).

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use fogfun_process::children::{close_on_exec, end_with_parent, kill_descendants};
use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, set_child_subreaper, wait,
};

use super::script::ShebangScript;
use crate::cluster::reexec::take_signals;

/// The hidden command that runs this binary as a shim: `program-shim PROGRAM ARGUMENT …`, with the node's
/// socket as standard input.
pub const SHIM_COMMAND: &str = "program-shim";
/// How long a program may take to exit after SIGTERM.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Makes the OOM killer prefer programs to the node. Their messages wait until the node has restarted them.
const OOM_SCORE: &str = "300";

/// How a program has ended, as its shim reports it.
pub struct ProgramExit {
    /// The exit status, or why the program could not start. It is empty if the shim was killed.
    pub text: String,
    /// `None` unless the program exited by itself.
    pub code: Option<i32>,
}

impl ProgramExit {
    /// Reads what the shim has written to its socket.
    pub fn parse(text: String) -> Self {
        let code = text.strip_prefix("exit status: ").and_then(|code| code.parse().ok());
        Self { text, code }
    }

    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }
}

/// Starts the program and returns when it has ended.
pub fn shim(words: &[&str]) -> io::Result<()> {
    let mut node = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let Some((program, arguments)) = words.split_first() else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    // A cluster node blocks signals in all its threads, and child processes inherit that mask.
    take_signals();
    close_on_exec(|_| true);
    let _unsupported = set_child_subreaper(Some(getpid()));
    let child = match start(program, arguments) {
        Ok(child) => child,
        Err(text) => return node.write_all(text.as_bytes()),
    };
    let _not_permitted = fs::write(format!("/proc/{}/oom_score_adj", child.id()), OOM_SCORE);
    let group = Pid::from_child(&child);
    let mut from_node = node.try_clone()?;
    let stop = move || {
        // The node sends no data: the read returns when the socket closes.
        let _end = from_node.read(&mut [0]);
        let _ended = kill_process_group(group, Signal::TERM);
        std::thread::sleep(STOP_TIMEOUT);
        // Kill the program by its process id, because it may have left its process group. Once it has exited,
        // the main thread kills the remaining processes.
        let _ended = kill_process(group, Signal::KILL);
    };
    std::thread::Builder::new().spawn(stop)?;
    let status = reap_until(group)?;
    let _all_ended = kill_process_group(group, Signal::KILL);
    kill_descendants(STOP_TIMEOUT);
    node.write_all(status.to_string().as_bytes())
}

/// Reaps the orphans among the program's descendants, until the program itself has ended.
fn reap_until(program: Pid) -> io::Result<ExitStatus> {
    loop {
        if let Some((pid, status)) = retry_on_intr(|| wait(WaitOptions::empty()))?
            && pid == program
        {
            return Ok(ExitStatus::from_raw(status.as_raw()));
        }
    }
}

fn start(program: &str, arguments: &[&str]) -> Result<Child, String> {
    let script = ShebangScript::find(program);
    let mut command = match &script {
        Some(script) => script.command(program)?,
        None => Command::new(program),
    };
    command.args(arguments).stdin(Stdio::null()).process_group(0);
    end_with_parent(&mut command, Signal::KILL);
    command.spawn().map_err(|error| cannot_start(program, script.as_ref(), &error))
}

fn cannot_start(program: &str, script: Option<&ShebangScript>, error: &io::Error) -> String {
    match (error.kind(), script) {
        (io::ErrorKind::NotFound, Some(ShebangScript { interpreter, .. })) => {
            format!(
                "the first line of `{program}` specifies the interpreter `{interpreter}`, which \
                does not exist"
            )
        }
        (io::ErrorKind::NotFound, None) if program.contains('/') => format!("there is no file `{program}`"),
        (io::ErrorKind::NotFound, None) => format!("there is no program `{program}` in PATH"),
        _ => format!("`{program}` cannot be started: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_survives_the_shims_report() {
        // The exit codes 0, 1 and 10, SIGHUP, and SIGSEGV with a core dump.
        for status in [0, 1 << 8, 10 << 8, 1, 0x80 | 11].map(ExitStatus::from_raw) {
            assert_eq!(ProgramExit::parse(status.to_string()).code, status.code(), "{status}");
        }
        assert_eq!(ProgramExit::parse(String::new()).code, None);
    }
}
