//! What a board reports about a path for snapshots. `survey_place` in `survey.sh` prints the lines.

use std::path::Path;

use fogfun_core::admin::wording::shell_quoted;

use super::calls::ScriptCall;
use super::facts::BoardFacts;
use super::ssh::{Ssh, SshError, pasteable};

/// The directories that FogFun's systemd unit hides from the service, unless a board's own settings differ.
const HIDDEN_DIRECTORIES: [HiddenDirectory; 5] = [
    HiddenDirectory { path: "/home", setting: "ProtectHome" },
    HiddenDirectory { path: "/root", setting: "ProtectHome" },
    HiddenDirectory { path: "/run/user", setting: "ProtectHome" },
    HiddenDirectory { path: "/tmp", setting: "PrivateTmp" },
    HiddenDirectory { path: "/var/tmp", setting: "PrivateTmp" },
];

pub(crate) struct SnapshotPathFacts {
    pub(crate) path: String,
    pub(crate) condition: PathState,
    /// The mount point at or above the path. `None` on the root file system.
    pub(crate) mount: Option<String>,
    /// The mount point that makes the path fail. A working disk that only links to it does not count.
    failed_mount: Option<String>,
    /// Whether the path has failed by giving no answer.
    pub(crate) hangs: bool,
    /// The directory that a service cannot see, if it contains the path or the target of the path's links.
    pub(crate) hidden_in: Option<HiddenDirectory>,
    /// Whether `/etc/fstab` has a mount point at or above the path, other than the root.
    pub(crate) is_in_fstab: bool,
    /// Whether Docker or systemd would start no node, because the path has failed.
    pub(crate) blocks_start: bool,
    /// Whether the node's container still has a dead share that the board has unmounted.
    pub(crate) has_dead_mount: bool,
}

#[derive(PartialEq, Eq)]
pub(crate) enum PathState {
    Exists,
    Missing,
    /// Its file system returns this error, or does not answer.
    Failed(String),
}

pub(crate) struct HiddenDirectory {
    pub(crate) path: &'static str,
    /// The setting of the systemd unit that hides the directory.
    pub(crate) setting: &'static str,
}

impl SnapshotPathFacts {
    pub(crate) fn survey(ssh: &Ssh, board: &BoardFacts, path: &str) -> Result<Self, SshError> {
        Ok(Self::parse(board, path, &ssh.ask(&board.login, &ScriptCall::Place { path })?))
    }

    pub(crate) fn parse(board: &BoardFacts, path: &str, answer: &str) -> Self {
        let fact = |key: &str| answer.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
        let condition = match (fact("failure"), fact("exists")) {
            (Some(why), _) => PathState::Failed(why.to_owned()),
            (None, Some(_)) => PathState::Exists,
            (None, None) => PathState::Missing,
        };
        let real = Path::new(fact("real-path").unwrap_or(path));
        let above = board.mounts.iter().filter(|mount| real.starts_with(mount));
        let mount = above.max_by_key(|mount| mount.len()).cloned();
        Self {
            path: path.to_owned(),
            condition,
            mount,
            failed_mount: fact("failed-mount").map(str::to_owned),
            hangs: fact("hangs").is_some(),
            hidden_in: hidden_directory(Path::new(path), board).or_else(|| hidden_directory(real, board)),
            is_in_fstab: fact("in-fstab").is_some(),
            blocks_start: fact("blocks-start").is_some(),
            has_dead_mount: fact("dead-mount").is_some(),
        }
    }

    /// Whether the directory is missing, and would be created on the board's own disk.
    pub(crate) fn lacks_share(&self) -> bool {
        self.condition == PathState::Missing && self.mount.is_none()
    }

    /// Returns the sentence that reports a failure.
    pub(crate) fn failure(&self, board: &BoardFacts) -> Option<String> {
        let PathState::Failed(why) = &self.condition else { return None };
        Some(format!("{} cannot reach {}: {why}.", board.login, self.path))
    }

    /// Returns the command that unmounts the share, even if it hangs. `None` if no mount has failed.
    pub(crate) fn unmount_command(&self, board: &BoardFacts) -> Option<String> {
        let mount = self.failed_mount.as_deref()?;
        Some(pasteable(&board.login, &format!("sudo umount -cfl {}", shell_quoted(mount))))
    }
}

fn hidden_directory(path: &Path, board: &BoardFacts) -> Option<HiddenDirectory> {
    let hidden = HIDDEN_DIRECTORIES.into_iter().find(|directory| path.starts_with(directory.path))?;
    let is_lifted = board.lifted_settings.iter().any(|setting| setting == hidden.setting);
    let is_exempt = board.unprotected.iter().any(|directory| path.starts_with(directory));
    if is_lifted || is_exempt { None } else { Some(hidden) }
}

/// Returns the directory that `--snapshots` has named, without the application's subdirectory.
pub(crate) fn named_directory(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(parent, _)| parent)
}
