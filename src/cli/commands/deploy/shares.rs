//! Decides what `deploy` does about the snapshot directories of the boards, which are often a network share.
//!
//! | the directory | no board has state | it is new to the boards | the boards use it |
//! |---|---|---|---|
//! | is missing on a mounted disk | is created | is created | is created by a new board or `--snapshots` |
//! | is missing on the root file system | stops the run (1) | is created | stays missing (2) |
//! | fails or hangs | stops the run | stops the run | stops the run if no node could start |
//! | is hidden from the service | stops a run with `--snapshots` | stops the run | gets a warning |
//!
//! 1. The share may have a backup. With `--snapshots` in this command, the directory is created.
//! 2. The node then raises its alarm. A directory below the mount point would take the snapshots unnoticed
//!    whenever the share is away. A new board creates it only with `--snapshots`, if no board has a share.
//!
//! For the same reason, no directory is ever created in place of a mount that `/etc/fstab` lists.
//!
//! `deploy` unmounts nothing, because other programs may be writing to the share. It prints the command.

use super::board::facts::{BoardFacts, RuntimeEnvironment};
use super::board::place::{PathState, SnapshotPathFacts, named_directory};
use super::board::ssh::{Ssh, SshError, pasteable};
use super::settings::DeploySettings;
use super::side_by_side::side_by_side;

/// Boards that have a snapshot directory, each with that directory.
pub(crate) struct SnapshotDirectories<'s>(pub(crate) Vec<(&'s BoardFacts, SnapshotPathFacts)>);

impl<'s> SnapshotDirectories<'s> {
    /// Asks all boards at once, because each may wait for a share that hangs.
    pub(crate) fn survey(ssh: &Ssh, mut places: Vec<(&'s BoardFacts, &str)>) -> Result<Self, SshError> {
        places.retain(|(_, path)| path.starts_with('/'));
        let answers =
            side_by_side(&places, |&(board, path)| Ok((board, SnapshotPathFacts::survey(ssh, board, path)?)));
        answers.into_iter().collect::<Result<_, _>>().map(Self)
    }

    /// Returns why the service cannot use a directory that is new in `--snapshots` or in `deploy.conf`.
    pub(crate) fn refusal_of_hidden(&self, settings: &DeploySettings) -> Option<String> {
        // New cards do not show whether the directory in `deploy.conf` was already in use.
        let has_application = self.0.iter().any(|(board, _)| board.has_application());
        if !has_application && !settings.names_snapshots {
            return None;
        }

        let mut new = self.0.iter().filter(|(_, place)| !self.is_in_use(place));
        new.find_map(|(board, place)| why_hidden(board, place, settings))
    }

    /// Returns why boards without state must not start.
    pub(crate) fn refusal_of_first_start(&self, settings: &DeploySettings) -> Option<String> {
        if let Some(refusal) = self.refusal_of_failed(settings, |_| true) {
            return Some(refusal);
        }
        if settings.names_snapshots {
            return None;
        }
        let lacking: Vec<_> = self.0.iter().filter(|(_, place)| place.lacks_share()).collect();
        let path = &lacking.first()?.1.path;
        let directory = named_directory(path);
        let logins: Vec<&str> = lacking.iter().map(|(board, _)| board.login.as_str()).collect();
        let mount = |login: &&str| pasteable(login, "sudo mount -a");
        let commands: Vec<String> = logins.iter().map(mount).collect();
        Some(format!(
            "The snapshot directory {path} is missing on {}, and no disk or share is mounted there. It may \
             have your backups.\n\
             Check that /etc/fstab there has its line, as in this example:\n    \
             nas:/backup {directory} nfs soft,bg,nofail,X-mount.mkdir 0 0\n\
             Then mount it:\n    {}\n\
             To go on without snapshots, add --unset snapshots. If you have no share, --snapshots \
             {directory} writes them to the board's own disk.",
            logins.join(", "),
            commands.join("\n    ")
        ))
    }

    /// Returns why the running nodes must not be stopped.
    pub(crate) fn refusal_of_restart(&self, settings: &DeploySettings) -> Option<String> {
        if let Some(refusal) = self.refusal_of_failed(settings, |place| !self.is_in_use(place)) {
            return Some(refusal);
        }

        let is_blocking = |place: &SnapshotPathFacts| place.blocks_start;
        let failures = self.lines(is_blocking, SnapshotPathFacts::failure);
        if failures.is_empty() {
            return None;
        }

        let mut text = format!(
            "{}\nNo node can start while that share is mounted and does not work. Repair it, or go on \
             without snapshots:\n    {}",
            failures.join("\n"),
            settings.command_without_snapshots()
        );
        let commands = self.lines(is_blocking, SnapshotPathFacts::unmount_command);
        if !commands.is_empty() {
            text += "\nOr unmount it, and run this command again. The nodes then write snapshots as soon as \
                     it is mounted again:\n    ";
            text += &commands.join("\n    ");
        }
        Some(text)
    }

    /// Returns why no new stack would start, for a survey of the directories of [`abandoned_place`].
    ///
    /// A container whose start waits for a share keeps its ports, and Docker cannot cancel that start.
    pub(crate) fn refusal_of_abandoned(&self) -> Option<String> {
        let hangs = |place: &SnapshotPathFacts| place.hangs;
        let failures = self.lines(hangs, SnapshotPathFacts::failure);
        if failures.is_empty() {
            return None;
        }

        let mut text = format!(
            "{}\nDocker is waiting for that share, and cannot start a node there. Repair or unmount the \
             share, and run this command again. An unmount fails the pending writes of other programs.",
            failures.join("\n")
        );
        for command in self.lines(hangs, SnapshotPathFacts::unmount_command) {
            text += &format!("\n    {command}");
        }
        Some(text)
    }

    /// Returns a line for each board whose directory `is_meant` selects.
    fn lines(
        &self,
        is_meant: fn(&SnapshotPathFacts) -> bool,
        line: fn(&SnapshotPathFacts, &BoardFacts) -> Option<String>,
    ) -> Vec<String> {
        let meant = self.0.iter().filter(|(_, place)| is_meant(place));
        meant.filter_map(|(board, place)| line(place, board)).collect()
    }

    fn refusal_of_failed(
        &self,
        settings: &DeploySettings,
        is_needed: impl Fn(&SnapshotPathFacts) -> bool,
    ) -> Option<String> {
        let mut needed = self.0.iter().filter(|(_, place)| is_needed(place));
        let failure = needed.find_map(|(board, place)| place.failure(board))?;
        let remedy = if settings.names_snapshots { "leave out --snapshots" } else { "add --unset snapshots" };
        Some(format!("{failure}\nRepair that share. To go on without it, {remedy}."))
    }

    /// Whether the board creates its directory if that is missing, and must be able to write there.
    pub(crate) fn is_set_up_by(&self, board: &BoardFacts, settings: &DeploySettings) -> bool {
        let Some(place) = self.find(board) else { return false };
        if board.deployed.snapshots.as_ref() == Some(&place.path)
            || matches!(place.condition, PathState::Failed(_))
        {
            return false;
        }
        if place.lacks_share() && place.is_in_fstab {
            return false;
        }
        if place.lacks_share() && self.is_in_use(place) {
            return settings.names_snapshots && self.0.iter().all(|(_, other)| other.mount.is_none());
        }
        true
    }

    /// Whether `--snapshots` names the board's present directory again, which its mounted share lacks.
    pub(crate) fn is_created_again_by(&self, board: &BoardFacts, settings: &DeploySettings) -> bool {
        let Some(place) = self.find(board) else { return false };
        let is_present = board.deployed.snapshots.as_ref() == Some(&place.path);
        settings.names_snapshots
            && is_present
            && place.condition == PathState::Missing
            && place.mount.is_some()
    }

    pub(crate) fn has_dead_mount(&self, board: &BoardFacts) -> bool {
        self.find(board).is_some_and(|place| place.has_dead_mount)
    }

    pub(crate) fn warnings(&self, settings: &DeploySettings) -> Vec<String> {
        self.0.iter().filter_map(|(board, place)| self.warning(board, place, settings)).collect()
    }

    fn warning(
        &self,
        board: &BoardFacts,
        place: &SnapshotPathFacts,
        settings: &DeploySettings,
    ) -> Option<String> {
        if let Some(failure) = place.failure(board) {
            let mut text = format!("warning: {failure} It writes no snapshots.");
            if place.blocks_start {
                text += &format!(
                    " Its node cannot restart until you repair or unmount the share, or run \
                     `{} --unset snapshots`.",
                    settings.site.command()
                );
            }
            return Some(text);
        }
        if let Some(why) = why_hidden(board, place, settings) {
            return Some(format!("warning: {why}"));
        }
        if place.mount.is_some() {
            return settings.mode.backend().warning_of_place(&place.path, board);
        }
        // Snapshots on the board's own disk are not an error, since a backup job may copy them away.
        let effect = if place.condition == PathState::Exists || self.is_set_up_by(board, settings) {
            "its snapshots would be lost with its disk"
        } else if self.is_in_use(place) {
            "it writes no snapshots until you mount the share"
        } else {
            "it writes no snapshots until you mount the share and repeat this command"
        };
        Some(format!("warning: {} has nothing mounted at or above {}, so {effect}.", board.login, place.path))
    }

    fn find(&self, board: &BoardFacts) -> Option<&SnapshotPathFacts> {
        self.0.iter().find(|(it, _)| it.login == board.login).map(|(_, place)| place)
    }

    fn is_in_use(&self, place: &SnapshotPathFacts) -> bool {
        self.0.iter().any(|(board, _)| board.deployed.snapshots.as_ref() == Some(&place.path))
    }
}

/// Returns the directory that a board of a Swarm gives up for `next`, if that board runs no container.
pub(crate) fn abandoned_place<'b>(
    board: &'b BoardFacts,
    next: Option<&str>,
    settings: &DeploySettings,
) -> Option<&'b str> {
    let has_container = matches!(board.runner, Some(RuntimeEnvironment::Container { .. }));
    if has_container || !settings.mode.properties().is_contained {
        return None;
    }
    board.deployed.snapshots.as_deref().filter(|&present| Some(present) != next)
}

fn why_hidden(board: &BoardFacts, place: &SnapshotPathFacts, settings: &DeploySettings) -> Option<String> {
    if settings.mode.properties().is_contained {
        return None;
    }

    let hidden = place.hidden_in.as_ref()?;
    Some(format!(
        "{} cannot write snapshots to {}, because the service's {} hides {}. Mount the disk or share below \
         /mnt, and name its mount point, as in --snapshots /mnt/backup.",
        board.login, place.path, hidden.setting, hidden.path
    ))
}
