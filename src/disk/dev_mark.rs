//! The file `dev-only`, which marks a data directory that only `fogfun dev` has used.
//!
//! When `fogfun dev` exits, it deletes the broker sessions of a marked directory. Any other node relies on
//! its sessions, so it removes the mark before it connects. If a crash loses a new mark, the sessions are
//! merely kept.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::files::create_directory;

const NAME: &str = "dev-only";

/// Creates the file `dev-only` in `data`, which lets `fogfun dev` delete its broker sessions when it exits.
/// Does nothing if a node has run there or a snapshot was restored there.
pub fn set_if_new(data: &Path) -> io::Result<()> {
    if data.join("log").exists() {
        return Ok(());
    }
    create_directory(data)?;
    fs::write(data.join(NAME), "")
}

pub fn is_set(data: &Path) -> bool {
    data.join(NAME).exists()
}

/// Durably removes the file `dev-only`, so that `fogfun dev` no longer deletes this directory's broker
/// sessions. The caller holds the directory's lock.
pub fn remove(data: &Path) -> io::Result<()> {
    if !is_set(data) {
        return Ok(());
    }
    fs::remove_file(data.join(NAME))?;
    File::open(data)?.sync_all()
}
