//! Reads the `#!` line of a program, for scripts that the kernel cannot start.
//!
//! An editor on Windows ends lines with CRLF, and may begin the file with a byte order mark. The kernel then
//! finds no interpreter, although Python and Node.js read such files.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{Access, access};

/// Linux reads this much of a `#!` line.
const LINE_BYTES_MAX: u64 = 256;
const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];

/// An executable file that begins with `#!`.
pub(super) struct ShebangScript {
    path: PathBuf,
    pub(super) interpreter: String,
    /// The rest of the line, which the kernel passes as one argument.
    argument: Option<String>,
    is_from_windows: bool,
}

impl ShebangScript {
    /// Finds `program` as `execvp` does. Returns `None` if it is not a script.
    pub(super) fn find(program: &str) -> Option<Self> {
        let is_executable = |path: &PathBuf| path.is_file() && access(path, Access::EXEC_OK).is_ok();
        let path = if program.contains('/') {
            Some(PathBuf::from(program)).filter(is_executable)?
        } else {
            let search_path = std::env::var_os("PATH")?;
            std::env::split_paths(&search_path)
                .map(|directory| directory.join(program))
                .find(is_executable)?
        };
        let mut head = Vec::new();
        File::open(&path).ok()?.take(LINE_BYTES_MAX).read_to_end(&mut head).ok()?;
        let line = str::from_utf8(head.split(|byte| *byte == b'\n').next()?).ok()?;
        let words = line.trim_start_matches('\u{feff}').strip_prefix("#!")?.trim();
        let (interpreter, argument) = words.split_once([' ', '\t']).unwrap_or((words, ""));
        Some(Self {
            path,
            interpreter: interpreter.to_owned(),
            argument: (!argument.is_empty()).then(|| argument.trim_start().to_owned()),
            is_from_windows: line.starts_with('\u{feff}') || line.ends_with('\r'),
        })
    }

    /// Returns the command that runs the script. A shell script from Windows is refused, because a shell
    /// treats each CR as part of a word.
    pub(super) fn command(&self, program: &str) -> Result<Command, String> {
        if !self.is_from_windows {
            return Ok(Command::new(program));
        }
        let is_shell = |word: &String| SHELLS.iter().any(|shell| Path::new(word).ends_with(shell));
        if is_shell(&self.interpreter) || self.argument.as_ref().is_some_and(is_shell) {
            return Err(format!(
                "`{program}` has Windows line endings (CRLF) or a byte order mark, which a shell cannot read: \
                 save it with LF, or run `dos2unix` on it"
            ));
        }
        let mut command = Command::new(&self.interpreter);
        command.args(&self.argument).arg(&self.path);
        Ok(command)
    }
}
