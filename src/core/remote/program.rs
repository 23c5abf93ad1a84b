//! A function server that the node starts itself. An endpoint may have one instead of a URL.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::value::key_group::KeyGroup;

/// A command and its working directory. Endpoints with the same program share its processes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Program {
    /// The program's name or path, and its arguments. No shell interprets them.
    pub words: Vec<String>,
    /// The working directory, which is that of the `module.yaml`.
    pub directory: PathBuf,
    /// How many processes run the command; at least one.
    pub processes: usize,
}

/// The position of a process among those of its program.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ProcessIndex(pub usize);

impl ProcessIndex {
    /// Returns which of a program's `count` processes serves a key group. Adjacent groups go to different
    /// processes, so each worker uses all processes.
    pub fn from_key_group(group: KeyGroup, count: usize) -> Self {
        Self(group.index() % count)
    }
}

/// One of a program's processes. Its calls, restarts and failures are tracked as if it were a separate
/// program.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ProgramProcess {
    pub program: Arc<Program>,
    pub index: ProcessIndex,
}

/// Formats the program as a command line.
impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words.join(" "))
    }
}

/// Formats the command line, followed by a number such as `#2` if the program has several processes.
impl fmt::Display for ProgramProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.program.processes {
            1 => write!(f, "{}", self.program),
            _ => write!(f, "{} #{}", self.program, self.index.0 + 1),
        }
    }
}

/// The most processes of one program. Chosen: each still serves four key groups.
pub const PROCESSES_MAX: usize = 32;

/// The environment variable with the path of the UNIX socket on which the program must listen.
pub const SOCKET_VARIABLE: &str = "FOGFUN_SOCKET";
