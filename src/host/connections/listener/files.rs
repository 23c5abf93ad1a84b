//! Reads the listener's users, access list and certificate, and again whenever their files change.
//!
//! If a file is unusable at startup, the start fails. If it becomes unusable later, its previous content
//! stays in force, and `status` reports the error until the file is corrected.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::AlarmKind;
use fogfun_disk::files::read_provided;
use fogfun_module::users::PasswordFile;
use fogfun_mqtt::listener::io::ListenerInput;
use fogfun_mqtt::listener::{AccessList, ListenerConfig};
use smol::Timer;

use crate::users;

/// The inode, size and time of a file, by which a change is detected, even if the path is a symbolic link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion([u64; 4]);

pub(super) fn version_of(path: &Path) -> Result<FileVersion, String> {
    let found = std::fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let changed_s = found.ctime().cast_unsigned();
    let changed_ns = found.ctime_nsec().cast_unsigned();
    Ok(FileVersion([found.ino(), found.size(), changed_s, changed_ns]))
}

/// Returns the input that tells the listener about an error in one of its files, or, for `None`, that the
/// error is gone.
pub(super) fn trouble(kind: AlarmKind, error: Option<String>) -> ListenerInput {
    match error {
        Some(text) => ListenerInput::Trouble { kind, text },
        None => ListenerInput::TroubleEnded { kind },
    }
}

pub(super) fn read_users(path: &Path) -> Result<PasswordFile, String> {
    // Fail if the file is missing, because `users::read` would treat it as a file without users.
    version_of(path)?;
    users::read(path).map_err(|error| error.to_string())
}

pub(super) fn read_access_list(path: &Path, config: &ListenerConfig) -> Result<Arc<AccessList>, String> {
    let with_path = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let bytes = read_provided(path).map_err(|error| with_path(&error))?;
    let list = AccessList::read(&bytes).map_err(|error| with_path(&error))?;
    if list.lacks_users_file(config) {
        return Err(with_path(&"it has rules for users, but the listener has no `usersFile`"));
    }
    Ok(Arc::new(list))
}

/// Some files that belong together, and the versions in which they were last read.
pub(super) struct WatchedFiles {
    paths: Vec<PathBuf>,
    versions: Vec<Option<FileVersion>>,
}

impl WatchedFiles {
    /// Records the files' current versions. Call this before the files are first read, so that no change is
    /// missed.
    pub(super) fn new(paths: Vec<PathBuf>) -> Self {
        Self { versions: versions_of(&paths), paths }
    }

    /// Calls `read` after each change, and passes `report` its error or `None`. An error is reported again
    /// from time to time, because `status` shows only recent ones.
    pub(super) async fn watch(
        mut self,
        read: impl Fn() -> Result<(), String>,
        report: impl Fn(Option<String>),
    ) {
        let mut polls_since_error = None;
        let mut seen = self.versions.clone();
        loop {
            Timer::after(POLL_INTERVAL).await;
            let before = std::mem::replace(&mut seen, versions_of(&self.paths));
            polls_since_error = polls_since_error.map(|polls| polls + 1);
            // Files that have just changed may be half written.
            let has_changed = seen == before && seen != self.versions;
            if has_changed || polls_since_error == Some(POLLS_PER_REMINDER) {
                self.versions.clone_from(&seen);
                let error = read().err();
                polls_since_error = error.as_ref().map(|_| 0);
                report(error);
            }
        }
    }
}

fn versions_of(paths: &[PathBuf]) -> Vec<Option<FileVersion>> {
    paths.iter().map(|path| version_of(path).ok()).collect()
}

/// How often the files are checked for changes. A change applies after one to two intervals.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLLS_PER_REMINDER: u32 = 300;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_with_rules_for_users_needs_a_users_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "user lamp\ntopic read lamp/#\n").unwrap();
        let mut config = ListenerConfig::default();
        assert!(read_access_list(file.path(), &config).unwrap_err().contains("no `usersFile`"));
        config.users_file = Some("users".into());
        assert!(read_access_list(file.path(), &config).is_ok());
    }
}
