//! Asks a Python application for its wiring, and keeps the last answer in a node's data directory.
//!
//! With the variable `FOGFUN_REVIEW`, the application also reviews itself, and prints the findings as a last
//! line of JSON. An older Python module ignores the variable, and an older node does not set it.
//!
//! The application runs under a shim, as a program does, so nothing that its import starts is left behind.

use std::collections::BTreeMap;
use std::io::{self, PipeWriter, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::mpsc;
use std::time::Duration;

use fogfun_core::limits::MODULE_BYTES_MAX;
use fogfun_disk::files::{PathError, create_directory, read_small_text, replace_file, sync_directory};
use fogfun_host::operator::declarations::FILE_NAME as DECLARATIONS_NAME;
use fogfun_host::programs::interpreter;
use fogfun_host::programs::shim::SHIM_COMMAND;
use fogfun_process::spawn_thread;
use serde::Deserialize;
use serde_json::json;

const KEPT_NAME: &str = "wiring";
const REVIEW_VARIABLE: &str = "FOGFUN_REVIEW";
/// Names the file in which a program reports the files that it opens, so that `dev` reloads when they change.
pub(super) const OPENED_FILES_VARIABLE: &str = "FOGFUN_OPENED_FILES";
/// Begins the line with the findings.
const REVIEW_MARK: &str = "\n# review: ";
/// Chosen: ample for large imports on a small board, and half of the service's `TimeoutStartSec`.
const PATIENCE: Duration = Duration::from_secs(60);
/// How long a pipe may stay open after the shim has ended, through a process that it could not kill.
const PIPE_PATIENCE: Duration = Duration::from_secs(10);

/// What an application says about itself. Each finding is a finished message, with its line and its remedy.
#[derive(Deserialize, Default, Debug)]
#[serde(default)]
pub(crate) struct Review {
    /// The documents that the application adds to its module.
    #[serde(skip)]
    pub(crate) wiring: String,
    /// Its classes, fields, methods and their types, as JSON that Python compares with the next edit.
    pub(crate) declarations: Option<String>,
    /// The methods that are marked for an input, but will never run.
    pub(crate) unserved: Vec<String>,
    /// What the edits since the kept declarations will do to the stored data.
    pub(crate) changes: Vec<String>,
    /// Unused values and durations without a unit. An earlier version has accepted them, so they only warn.
    pub(crate) unused_values: Vec<String>,
    /// The topics that keywords fill, each after the id of its egress. The wiring lacks them.
    pub(crate) topics: Vec<(String, String)>,
}

impl Review {
    /// The findings for which no command fails.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &String> {
        self.changes.iter().chain(&self.unused_values)
    }
}

/// Imports the application `file` in `directory`. With `data`, the application compares itself with the
/// declarations that are kept there, and allows for the module's `renames`. It gets `variables` besides those
/// of this process.
pub(crate) fn ask(
    directory: &Path,
    file: &str,
    data: Option<&Path>,
    renames: &[BTreeMap<String, String>],
    variables: &[(String, String)],
) -> Result<Review, WiringError> {
    let before = data.map(|data| std::path::absolute(data.join(DECLARATIONS_NAME))).transpose()?;
    let question = json!({ "before": before.as_deref().map(Path::to_string_lossy), "renames": renames });
    let output = import(directory, file, &question.to_string(), variables)?;
    let Some((wiring, findings)) = output.rsplit_once(REVIEW_MARK) else {
        return Ok(Review { wiring: output, ..Review::default() });
    };
    let review = serde_json::from_str(findings).map_err(WiringError::Review)?;
    Ok(Review { wiring: format!("{wiring}\n"), ..review })
}

/// Returns what the application prints.
fn import(
    directory: &Path,
    file: &str,
    question: &str,
    variables: &[(String, String)],
) -> Result<String, WiringError> {
    if rustix::process::geteuid().is_root() && std::env::var_os("SUDO_UID").is_some() {
        return Err(WiringError::UnderSudo);
    }
    let (mut socket, of_shim) = UnixStream::pair()?;
    socket.set_read_timeout(Some(PATIENCE))?;
    let (output, stdout) = Output::new()?;
    let (errors, stderr) = Output::new()?;
    let mut shim = Command::new("/proc/self/exe")
        .args([SHIM_COMMAND, "python3", "-B", "-m", "fogfun", "--wiring", file])
        .current_dir(Path::new(".").join(directory))
        .envs(variables.iter().cloned())
        .envs(interpreter::search_path().map(|path| ("PATH", path)))
        .env("PYTHONBREAKPOINT", "0")
        .env(REVIEW_VARIABLE, question)
        .env_remove("NOTIFY_SOCKET")
        // The review reads the kept declarations, which are no file of the application.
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
        return Err(WiringError::Hangs);
    }
    let wiring = output.text();
    if end == ExitStatus::default().to_string() && !wiring.is_empty() {
        return Ok(wiring);
    }
    let errors = errors.text();
    let advice = errors.lines().find_map(interpreter::advice).unwrap_or_default();
    let cause = if errors.is_empty() { end } else { errors.trim_end().to_owned() };
    Err(WiringError::Failed { cause, advice })
}

/// Returns the wiring with which a node last started on `data`.
pub(crate) fn kept(data: &Path) -> Result<String, PathError> {
    let path = data.join(KEPT_NAME);
    read_small_text(&path).map_err(PathError::at(&path))
}

/// Returns the declarations of the code that last ran on `data`.
pub(crate) fn kept_declarations(data: &Path) -> io::Result<String> {
    read_small_text(&data.join(DECLARATIONS_NAME))
}

/// Stores `wiring` durably, so that a later start cannot fall back behind the node's subscriptions.
pub(crate) fn keep(data: &Path, wiring: &str) -> Result<(), PathError> {
    keep_file(data, KEPT_NAME, wiring)
}

/// Stores the declarations of the code that runs on `data`, for a comparison with the next edit.
pub(crate) fn keep_declarations(data: &Path, declarations: &str) -> Result<(), PathError> {
    keep_file(data, DECLARATIONS_NAME, declarations)
}

fn keep_file(data: &Path, name: &str, text: &str) -> Result<(), PathError> {
    let path = data.join(name);
    if read_small_text(&path).is_ok_and(|before| before == text) {
        return Ok(());
    }
    create_directory(data)
        .and_then(|()| replace_file(&path, text))
        .and_then(|()| sync_directory(data))
        .map_err(PathError::at(data))
}

/// A pipe that a thread reads. Its text is cut at a length that no module and its review may have.
struct Output(mpsc::Receiver<String>);

impl Output {
    fn new() -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let (sender, receiver) = mpsc::sync_channel(1);
        spawn_thread("wiring", move || {
            let mut bytes = Vec::new();
            let _cut_short = reader.take(2 * MODULE_BYTES_MAX as u64).read_to_end(&mut bytes);
            let _not_needed = sender.send(String::from_utf8_lossy(&bytes).into_owned());
        })?;
        Ok((Self(receiver), writer))
    }

    fn text(self) -> String {
        self.0.recv_timeout(PIPE_PATIENCE).unwrap_or_default()
    }
}

/// Why an application has not given its wiring. Each text follows the name of the file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WiringError {
    #[error("would run as root: repeat this command without sudo")]
    UnderSudo,
    #[error("cannot be started: {0}")]
    Io(#[from] io::Error),
    #[error(
        "is not imported after {PATIENCE:?}: look for a loop or a call to the network outside its methods"
    )]
    Hangs,
    #[error("has printed a review that is too long or damaged: {0}")]
    Review(serde_json::Error),
    #[error("does not start:\n{cause}{advice}")]
    Failed { cause: String, advice: &'static str },
}
