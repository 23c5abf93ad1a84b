//! Lets the old FogFun write a snapshot before `deploy` changes FogFun's version. A downgrade needs one.
//!
//! The boards keep one such snapshot, that of the latest upgrade. Once a board has the new FogFun, the data
//! may have its formats, so a repeated run keeps the snapshot of the first. A snapshot that fails does not
//! stop the upgrade, which may be what the node needs.

use super::{HaltReason, Rollout};
use crate::cli::commands::deploy::application::release::ReleaseFiles;
use crate::cli::commands::deploy::board::calls::BoardChange;
use crate::cli::commands::deploy::board::facts::{BoardFacts, active};

/// The disk space that the snapshot must leave free, for the upgrade itself and for the growth of the data.
const FREE_MIB_MIN: u64 = 512;

const FAILED: &str =
    "warning: the upgrade continues without a snapshot, so a downgrade needs one of your own.";

/// Returns the position of the board that writes the snapshot: the active one, or else one with state.
pub(super) fn writer(name: &str, boards: &[BoardFacts]) -> Option<usize> {
    let active = active(boards).map(|board| &board.login);
    let has_state = |board: &BoardFacts| board.has_state(name) && active.is_none_or(|it| *it == board.login);
    boards.iter().position(has_state)
}

/// Whether a board with state gets a newer package or image, which no board with state has yet.
pub(super) fn is_first_upgrade(name: &str, files: &ReleaseFiles, boards: &[BoardFacts]) -> bool {
    let members = || boards.iter().filter(|board| board.has_state(name));
    let target = members().filter_map(|board| Some(&files.upgrade_for(board)?.build)).max();
    target.is_some_and(|target| members().all(|board| board.build < *target))
}

/// Writes the snapshot if the staged program in Rust has another FogFun than the one that each board runs.
pub(super) fn write_for_program(rollout: &Rollout<'_>, writer: &BoardFacts) -> Result<(), HaltReason> {
    let may_start_staged = rollout.settings.mode.properties().may_start_staged;
    for board in rollout.boards.iter().filter(|board| board.has_state(&rollout.settings.name)) {
        if may_start_staged && board.runs_staged || !rollout.versions(board)?.changes_fogfun() {
            return Ok(());
        }
    }
    write(rollout, writer)
}

pub(super) fn write(rollout: &Rollout<'_>, writer: &BoardFacts) -> Result<(), HaltReason> {
    match rollout.change(writer, BoardChange::UpgradeSnapshot { free_mib_min: FREE_MIB_MIN }) {
        Ok(()) => {}
        Err(HaltReason::Failed(_)) => {
            rollout.ssh.console.warn(FAILED);
            return Ok(());
        }
        Err(paused) => return Err(paused),
    }

    // Another board may have been active at the previous upgrade.
    let mut others = rollout.boards.iter().filter(|board| board.login != writer.login);
    others.try_for_each(|board| rollout.change(board, BoardChange::DropUpgradeSnapshot))
}
