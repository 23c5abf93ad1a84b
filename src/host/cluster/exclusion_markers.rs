//! Marker files for a data directory that no longer belongs to the cluster. They live in the log's directory,
//! so they move with that directory.
//!
//! A board on which `cluster recover` ran while the other boards were still active [gives way](GIVES_WAY):
//! its next start sets its data aside and continues with an empty directory. The data that was set aside is
//! an ordinary data directory.

use std::io;
use std::path::{Path, PathBuf};

use fogfun_disk::files::{create_directory, sync_directory};
use fogfun_process::clock::{utc, wall_ms};

/// Marks data that must never be served again. The file contains the reason.
pub const LEFT_BEHIND: &str = "log/left-behind";
/// Accompanies [`LEFT_BEHIND`] if another board continues with this directory's identity. The file is empty.
pub const TWIN: &str = "log/twin";
/// Marks data that the next start must set aside. The file contains the reason.
pub const GIVES_WAY: &str = "log/gives-way";

/// Whether the data directory is marked as no longer belonging to the cluster.
pub fn is_outside(data: &Path) -> bool {
    [LEFT_BEHIND, GIVES_WAY].iter().any(|file| data.join(file).exists())
}

pub fn note(file: &Path, text: &str) {
    if let Err(error) = std::fs::write(file, text) {
        log::error!("{}: {error}", file.display());
    }
}

/// Marks this data directory as never to be served again, because another board continues with its identity.
pub fn note_twin(data: &Path, why: &str) {
    note(&data.join(LEFT_BEHIND), why);
    note(&data.join(TWIN), "");
}

/// If the data directory has the marker file `GIVES_WAY`, moves its base and log into a subdirectory, so that
/// the board joins as a new one. If interrupted, the next start completes the move. The caller must hold the
/// directory's lock.
pub fn settle(data: &Path) -> io::Result<()> {
    let Ok(why) = std::fs::read_to_string(data.join(GIVES_WAY)) else { return Ok(()) };
    let begun = set_aside(data).into_iter().find(|aside| !aside.join("log").exists());
    let aside = begun.unwrap_or_else(|| data.join(format!("{ASIDE}{}", utc(wall_ms()))));
    create_directory(&aside)?;
    if data.join("base").exists() {
        std::fs::rename(data.join("base"), aside.join("base"))?;
        sync_directory(&aside)?;
    }
    // Move the log last, because it contains the marker file that makes the next start complete an
    // interrupted move.
    std::fs::rename(data.join("log"), aside.join("log"))?;
    sync_directory(&aside)?;
    sync_directory(data)?;
    std::fs::rename(aside.join(GIVES_WAY), aside.join(LEFT_BEHIND))?;
    log::warn!("{why}; this board moved its data to {}, and joins as a new board", aside.display());
    Ok(())
}

/// The directories that were set aside, oldest first.
pub fn set_aside(data: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
    let is_aside = |entry: &std::fs::DirEntry| entry.file_name().to_string_lossy().starts_with(ASIDE);
    let mut directories: Vec<PathBuf> = entries.filter(is_aside).map(|entry| entry.path()).collect();
    directories.sort();
    directories
}

/// The name of a directory that was set aside is this prefix and a timestamp.
const ASIDE: &str = "alone-";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_board_did_alone_is_set_aside_whole_though_that_is_cut_short() {
        let data = tempfile::tempdir().unwrap();
        let data = data.path();
        settle(data).unwrap();
        let fill = |text: &str| {
            for name in ["base", "log"] {
                std::fs::create_dir(data.join(name)).unwrap();
                std::fs::write(data.join(name).join("it"), text).unwrap();
            }
            std::fs::write(data.join(GIVES_WAY), "the others served").unwrap();
        };
        fill("first");
        // Simulate a crash after the base was moved.
        let first = data.join("alone-20260101T000000Z");
        std::fs::create_dir(&first).unwrap();
        std::fs::rename(data.join("base"), first.join("base")).unwrap();
        assert!(is_outside(data));
        settle(data).unwrap();
        fill("second");
        settle(data).unwrap();
        assert!(!is_outside(data) && !data.join("log").exists() && !data.join("base").exists());
        let aside = set_aside(data);
        let held = |aside: &PathBuf| {
            ["base/it", "log/it"].map(|name| std::fs::read_to_string(aside.join(name)).unwrap())
        };
        assert_eq!(aside.iter().map(held).collect::<Vec<_>>(), [["first"; 2], ["second"; 2]]);
        assert!(aside.iter().all(|aside| is_outside(aside)));
    }
}
