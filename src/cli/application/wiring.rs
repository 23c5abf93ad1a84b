//! Asks a Python application for its wiring (its ingresses and egresses), and stores the last answer.
//!
//! With the variable `FOGFUN_REVIEW`, the application also checks its own code, and prints the findings as a
//! last line of JSON.
//!
//! The application runs under a supervising shim process, as the node's programs do, so nothing that its
//! import starts is left behind.

use std::io::{self, PipeWriter, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use fogfun_core::limits::MODULE_TEXT_BYTES_MAX;
use fogfun_disk::files::PathError;
use fogfun_disk::files::read_generated;
use fogfun_host::programs::interpreter;
use fogfun_host::programs::shim::{ProgramExit, SHIM_COMMAND};
use fogfun_process::spawn_thread;

use crate::loading::module_file::OBJECTS_MARK;
use crate::loading::review::{Review, keep_file};

const KEPT_NAME: &str = "wiring";
const REVIEW_VARIABLE: &str = "FOGFUN_REVIEW";
/// Names the file in which a program reports the files that it opens, so that `dev` reloads when they change.
pub(crate) const OPENED_FILES_VARIABLE: &str = "FOGFUN_OPENED_FILES";
/// How long the Python application may take to import. Chosen: ample for large imports on a small board, and
/// half of the service's `TimeoutStartSec`.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for the import's output to close after the supervising shim process has exited. A child
/// that the shim could not kill may keep the pipe open.
const PIPE_TIMEOUT: Duration = Duration::from_secs(10);

/// Imports the application `file` in `directory`. It gets `variables` besides those of this process.
pub(crate) fn ask(
    directory: &Path,
    file: &str,
    variables: &[(String, String)],
) -> Result<Review, WiringDiscoveryError> {
    Review::parse(&import(directory, file, variables)?).map_err(WiringDiscoveryError::Review)
}

/// Returns what the application prints.
fn import(
    directory: &Path,
    file: &str,
    variables: &[(String, String)],
) -> Result<String, WiringDiscoveryError> {
    if rustix::process::geteuid().is_root() && std::env::var_os("SUDO_UID").is_some() {
        return Err(WiringDiscoveryError::UnderSudo);
    }

    let (mut socket, of_shim) = UnixStream::pair()?;
    socket.set_read_timeout(Some(IMPORT_TIMEOUT))?;
    let (output, stdout) = ChildOutput::new()?;
    let (errors, stderr) = ChildOutput::new()?;
    let mut shim = Command::new("/proc/self/exe")
        .args([SHIM_COMMAND, "python3", "-B", "-m", "fogfun", "--wiring", file])
        .current_dir(Path::new(".").join(directory))
        .envs(variables.iter().cloned())
        .envs(interpreter::search_path().map(|path| ("PATH", path)))
        .env("PYTHONBREAKPOINT", "0")
        .env(REVIEW_VARIABLE, "1")
        .env_remove("NOTIFY_SOCKET")
        // This import must not report the files that it opens to `dev`; only the serving program does.
        .env_remove(OPENED_FILES_VARIABLE)
        .stdin(OwnedFd::from(of_shim))
        .stdout(stdout)
        .stderr(stderr)
        .process_group(0)
        .spawn()?;

    let mut end = String::new();
    let has_ended = socket.read_to_string(&mut end).is_ok();
    drop(socket);
    let _reaped_as_orphan = shim.wait();
    if !has_ended {
        return Err(WiringDiscoveryError::Hangs);
    }

    let exit = ProgramExit::parse(end);
    let wiring = output.text();
    if exit.is_success() && !wiring.is_empty() {
        return Ok(wiring);
    }

    let errors = errors.text();
    let advice = errors.lines().find_map(interpreter::advice).unwrap_or_default();
    let cause = if errors.is_empty() { exit.text } else { errors.trim_end().to_owned() };
    Err(WiringDiscoveryError::Failed { cause, advice })
}

/// Returns the Python application's ingresses and egresses that were stored in `data` at the node's last
/// start.
pub(crate) fn kept(data: &Path) -> Result<String, PathError> {
    let path = data.join(KEPT_NAME);
    let whole = read_generated(&path).map_err(PathError::at(&path))?;
    Ok(whole.split(OBJECTS_MARK).next().unwrap_or_default().to_owned())
}

/// Stores `wiring` durably, so that a later start never falls back to ingresses and egresses that are older
/// than the node's subscriptions.
pub(crate) fn keep(data: &Path, wiring: &str) -> Result<(), PathError> {
    keep_file(data, KEPT_NAME, wiring)
}

/// The output of a child process, which a thread reads from a pipe. It is truncated at a length that no valid
/// output reaches.
struct ChildOutput(mpsc::Receiver<String>);

impl ChildOutput {
    fn new() -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let (sender, receiver) = mpsc::sync_channel(1);
        spawn_thread("wiring", move || {
            let mut bytes = Vec::new();
            let _cut_short = reader.take(2 * MODULE_TEXT_BYTES_MAX as u64).read_to_end(&mut bytes);
            let _not_needed = sender.send(String::from_utf8_lossy(&bytes).into_owned());
        })?;
        Ok((Self(receiver), writer))
    }

    fn text(self) -> String {
        self.0.recv_timeout(PIPE_TIMEOUT).unwrap_or_default()
    }
}

/// Why an application did not report its ingresses and egresses. Each message is printed after the name of
/// the file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WiringDiscoveryError {
    #[error("would run as root: repeat this command without sudo")]
    UnderSudo,
    #[error("cannot be started: {0}")]
    Io(#[from] io::Error),
    #[error(
        "did not finish importing within {IMPORT_TIMEOUT:?}: look for a loop or a call to the network \
         outside its methods"
    )]
    Hangs,
    #[error("printed a description of itself that is too long or corrupt: {0}")]
    Review(serde_json::Error),
    #[error("does not start:\n{cause}{advice}")]
    Failed { cause: String, advice: &'static str },
}
