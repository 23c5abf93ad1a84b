//! Copies a folder to where the service can read it.
//!
//! Symbolic links are replaced by their targets, because the service cannot follow one into `/home`. Only
//! root and the service's group can read the copy, so it may hold passwords.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use fogfun_host::node::snapshot::{IncomingSnapshot, ReadError};

use super::node_files::{is_data_directory, is_of_node};
use crate::cli::print;
use crate::loading::module_file::has_application;

/// Chosen: far more than code needs. It keeps a wrong folder from filling the disk of the running node.
const BYTES_MAX: u64 = 256 << 20;
const TOO_LARGE: &str = "the folder is larger than 256 MiB: move out what the functions do not need";
const LEFT_OUT: [&str; 3] = [".git", "__pycache__", "node_modules"];

/// Copies `from` to `app` in the directory `version`. Virtual environments become links to `venv` there.
pub(in crate::cli) fn application(from: &Path, version: &Path, group: Option<u32>) -> Result<(), String> {
    // The destination counts as already entered, or a folder that contains it would be copied endlessly.
    let open = vec![version.canonicalize().unwrap_or_default()];
    DirectoryCopy { group, open, bytes: 0 }.tree(from, &version.join("app"))
}

fn is_snapshot(file: &Path) -> bool {
    let Ok(mut file) = fs::File::open(file) else { return false };
    matches!(IncomingSnapshot::open(&mut file), Ok(_) | Err(ReadError::Format(_)))
}

struct DirectoryCopy {
    group: Option<u32>,
    /// The canonical paths of the destination and of the directories being copied, to detect cycles.
    open: Vec<PathBuf>,
    bytes: u64,
}

impl DirectoryCopy {
    fn tree(&mut self, from: &Path, to: &Path) -> Result<(), String> {
        let failed = |error: io::Error| format!("cannot copy {}: {error}", from.display());
        let Some(entries) = self.entry(from, to).map_err(failed)? else { return Ok(()) };
        let has_data = is_data_directory(from);
        if has_data {
            print(&format!("skip       the node's files in {}; the service has its own", from.display()));
        }

        for entry in entries {
            let name = entry.map_err(failed)?.file_name();
            let text = name.to_string_lossy();
            let is_left_out = LEFT_OUT.contains(&&*text) || has_data && is_of_node(&text);
            if !is_left_out {
                self.tree(&from.join(&name), &to.join(&name))?;
            }
        }
        self.open.pop();
        Ok(())
    }

    /// Copies a file, or opens a directory and returns its entries.
    fn entry(&mut self, from: &Path, to: &Path) -> io::Result<Option<fs::ReadDir>> {
        let skip = |why: &str| {
            print(&format!("skip       {}: {why}", from.display()));
            Ok(None)
        };

        let found = match fs::metadata(from) {
            Err(_) if from.is_symlink() => return skip("a broken symbolic link"),
            found => found?,
        };
        if found.is_file() && is_snapshot(from) {
            return skip("a snapshot");
        }
        if found.is_file() {
            return self.file(from, to, &found).map(|()| None);
        }

        let real = from.canonicalize()?;
        if !found.is_dir() {
            skip("neither a file nor a directory")
        } else if self.open.contains(&real) {
            skip("it would be copied into itself")
        } else if has_application(from) {
            self.directory(real, to)
        } else if from.join("pyvenv.cfg").exists() {
            symlink("../".repeat(self.open.len() - 1) + "venv", to)?;
            skip("a virtual environment; the service builds its own from requirements.txt")
        } else if from.join("CACHEDIR.TAG").exists() {
            skip("a cache")
        } else {
            self.directory(real, to)
        }
    }

    fn file(&mut self, from: &Path, to: &Path, found: &Metadata) -> io::Result<()> {
        self.bytes += found.len();
        if self.bytes > BYTES_MAX {
            return Err(io::Error::other(TOO_LARGE));
        }
        fs::copy(from, to)?;
        self.protect(to, if found.permissions().mode() & 0o100 == 0 { 0o640 } else { 0o750 })
    }

    fn directory(&mut self, real: PathBuf, to: &Path) -> io::Result<Option<fs::ReadDir>> {
        fs::create_dir(to)?;
        self.protect(to, 0o750)?;
        let entries = fs::read_dir(&real)?;
        self.open.push(real);
        Ok(Some(entries))
    }

    fn protect(&self, path: &Path, mode: u32) -> io::Result<()> {
        chown(path, None, self.group)?;
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
    }
}
