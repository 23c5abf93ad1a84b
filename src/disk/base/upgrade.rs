//! Support for opening a base that an earlier version wrote.
//!
//! - An upgrade reports its progress to the log output, to the service manager, and to a file that
//!   `fogfun status` reads while the starting node holds the directory.
//! - In the first released version, default MQTT client ids lacked the data directory's identity. That
//!   version's directories keep those ids, because records that wait at the broker would otherwise be lost.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fogfun_process::notify::ServiceManager;

use super::{LOCK, LOCK_BYTES};
use crate::files::private;

pub(super) struct UpgradeProgress {
    file: PathBuf,
    begin: Instant,
    /// The time after `begin` at which the next report is due.
    next: Duration,
}

impl UpgradeProgress {
    pub(super) fn read(base: &Path) -> Self {
        Self { file: base.join(FILE), begin: Instant::now(), next: SHORT }
    }

    /// Reports, if a report is due, that the format upgrade has processed `done` of `all` entries.
    pub(super) fn step(&mut self, done: u64, all: u64) {
        if !done.is_multiple_of(ENTRIES_PER_CHECK) || self.begin.elapsed() < self.next {
            return;
        }
        self.next = self.begin.elapsed() + INTERVAL;
        let text = format!(
            "an earlier version wrote this data; computing its checksums, {} % done",
            done * 100 / all.max(1)
        );
        log::info!("{text}");
        ServiceManager::from_environment().extend();
        // Ignore a failure to write the progress file, as on a full disk. The log output still shows the
        // progress.
        let _not_told = std::fs::write(&self.file, text);
    }
}

impl Drop for UpgradeProgress {
    fn drop(&mut self) {
        let _not_there = std::fs::remove_file(&self.file);
    }
}

/// The progress message of a running upgrade of this data directory's format; `None` if none is running.
pub fn under_way(data: &Path) -> Option<String> {
    std::fs::read_to_string(data.join("base").join(FILE)).ok()
}

/// Whether the first released version created this data directory. That version is recognised by the size of
/// LMDB's reader table. Once a later version has extended the table, a marker file records the fact.
pub fn is_of_first_version(data: &Path) -> bool {
    let base = data.join("base");
    base.join(FIRST).exists() || has_first_table(&base)
}

/// Creates the marker file of [`is_of_first_version`], if LMDB's reader table still has the first version's
/// size. The caller syncs the marker before it extends the table.
pub(super) fn remember_first_version(base: &Path) -> io::Result<()> {
    if has_first_table(base) {
        private().create(true).truncate(false).open(base.join(FIRST)).map(drop)
    } else {
        Ok(())
    }
}

fn has_first_table(base: &Path) -> bool {
    std::fs::metadata(base.join(LOCK)).is_ok_and(|table| table.len() == FIRST_TABLE_BYTES)
}

const FILE: &str = "upgrade";
const FIRST: &str = "first-version";
/// The size of LMDB's lock file (its reader table) in FogFun's first release. Later versions extend the file
/// when they start.
const FIRST_TABLE_BYTES: u64 = 8 * 1024;
const _: () = assert!(FIRST_TABLE_BYTES < LOCK_BYTES as u64);
/// An upgrade shorter than this reports no progress.
const SHORT: Duration = Duration::from_secs(1);
/// The interval between an upgrade's progress reports. Each extends the service manager's start timeout, so
/// it is well below that timeout.
const INTERVAL: Duration = Duration::from_secs(10);
const ENTRIES_PER_CHECK: u64 = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_upgrade_is_told_until_it_is_over() {
        let data = tempfile::tempdir().unwrap();
        std::fs::create_dir(data.path().join("base")).unwrap();
        let mut progress = UpgradeProgress::read(&data.path().join("base"));
        progress.step(ENTRIES_PER_CHECK, 4 * ENTRIES_PER_CHECK);
        assert_eq!(under_way(data.path()), None, "a short one is not worth a word");
        progress.next = Duration::ZERO;
        progress.step(ENTRIES_PER_CHECK, 4 * ENTRIES_PER_CHECK);
        assert!(under_way(data.path()).unwrap().contains("25 % done"));
        progress.step(2 * ENTRIES_PER_CHECK, 4 * ENTRIES_PER_CHECK);
        assert!(under_way(data.path()).unwrap().contains("25 % done"), "not each time");
        drop(progress);
        assert_eq!(under_way(data.path()), None);
    }
}
