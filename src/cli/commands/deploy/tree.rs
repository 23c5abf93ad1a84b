//! Lists directories in a fixed order. One that cannot be read has no entries.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut entries: Vec<_> =
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    entries.sort();
    entries
}

/// Returns the file at `path`, or the files below it.
pub(crate) fn files_in(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        vec![path.to_owned()]
    } else {
        entries(path).iter().flat_map(|entry| files_in(entry)).collect()
    }
}
