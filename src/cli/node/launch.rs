//! Finds out from `/proc` how the node on a data directory was started.
//!
//! The node does not report its command line and environment itself, because they may hold passwords.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use fogfun_disk::files::become_owner;
use fogfun_host::operator::admin;
use rustix::net::sockopt::socket_peercred;

/// The arguments, variables and working directory of a running node.
pub(crate) struct LaunchSettings {
    arguments: String,
    variables: String,
    directory: PathBuf,
}

impl LaunchSettings {
    /// Reads how the node on `data` was started. Returns `None` if no node runs, or its process is hidden or
    /// has another root directory, as in a container.
    pub(crate) fn from_running_node(data: &Path) -> Option<Self> {
        let socket = UnixStream::connect(admin::socket_path(data)).ok()?;
        let process = PathBuf::from(format!("/proc/{}", socket_peercred(&socket).ok()?.pid.as_raw_nonzero()));
        let read = |name| Some(String::from_utf8_lossy(&fs::read(process.join(name)).ok()?).into_owned());
        let identity = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
        if identity(&process.join("root"))? != identity(Path::new("/"))? {
            return None;
        }
        let directory = fs::read_link(process.join("cwd")).ok()?;
        Some(Self { arguments: read("cmdline")?, variables: read("environ")?, directory })
    }

    /// Returns the arguments without the program's name.
    pub(crate) fn arguments(&self) -> Vec<&str> {
        self.arguments.split_terminator('\0').skip(1).collect()
    }

    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        let mut variables = self.variables.split('\0');
        variables.find_map(|variable| Some(variable.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    }

    /// Resolves a path from the node's command line against the node's working directory.
    pub(crate) fn path(&self, argument: &Path) -> PathBuf {
        self.directory.join(argument)
    }
}

/// Runs `work` with the rights of the node's user, so that a node's arguments cannot make root read a file
/// that the node may not read.
pub(crate) fn as_node<T: Send>(data: &Path, work: impl FnOnce() -> T + Send) -> Option<T> {
    std::thread::scope(|scope| scope.spawn(|| become_owner(data).ok().map(|()| work())).join().ok()?)
}
