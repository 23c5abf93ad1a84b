//! A private directory for the files of a dry run, a temporary broker or a deployment.

use std::fs::{self, DirBuilder};
use std::io::{self, PipeWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Dropping this value removes the directory.
pub(crate) struct TemporaryDirectory {
    pub(crate) path: PathBuf,
    /// A shell process that removes the directory when it reads a line, or when its standard input closes.
    guard: Child,
    to_guard: PipeWriter,
}

impl TemporaryDirectory {
    /// Creates a directory that is also removed if a signal ends this process.
    pub(crate) fn guarded() -> Result<Self, String> {
        let name = format!("fogfun-dev-{}-{:08x}", std::process::id(), fastrand::u32(..));
        let path = std::env::temp_dir().join(name);
        let (input, to_guard) = io::pipe().map_err(|error| format!("cannot make a pipe: {error}"))?;
        DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .map_err(|error| format!("{}: {error}", path.display()))?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", GUARD]).arg(&path);
        // In its own process group, the clean-up shell survives Ctrl-C and a hang-up of the terminal.
        shell.process_group(0);
        // The clean-up shell inherits standard output, so a pipe from this process closes only after the
        // removal.
        shell.stdin(input).stderr(Stdio::null());
        let guard = shell.spawn().map_err(|error| {
            let _left_behind = fs::remove_dir(&path);
            format!("cannot run /bin/sh: {error}")
        })?;
        Ok(Self { path, guard, to_guard })
    }

    /// Makes the directory outlive the child process `user`, even if a signal kills this process, because the
    /// child could otherwise create it again. It does so by setting the standard input of `user`.
    pub(crate) fn outlive(&self, user: &mut Command) -> io::Result<()> {
        user.stdin(self.to_guard.try_clone()?);
        Ok(())
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        let _left_behind = fs::remove_dir_all(&self.path);
        let _guard_has_ended = writeln!(self.to_guard);
        let _already_reaped = self.guard.wait();
    }
}

/// The script that removes the directory `$0` once it reads a line or the end of its input. It tries ten
/// times, because a process that is still stopping may add a file during the removal.
const GUARD: &str = r#"read -r _; for _ in 1 2 3 4 5 6 7 8 9 10; do rm -rf -- "$0" && break; sleep 1; done"#;
