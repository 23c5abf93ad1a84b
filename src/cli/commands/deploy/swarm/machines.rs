//! Finds the manager and the lost machines of a Swarm. It is pure.

use crate::cli::commands::deploy::board::facts::{BoardFacts, SwarmMachine};
use crate::cli::commands::deploy::settings::DeploySettings;

/// Returns the position of the Swarm's first manager, or of the board that will become the manager.
pub(crate) fn manager(boards: &[BoardFacts]) -> usize {
    boards.iter().position(|board| board.swarm.is_manager()).unwrap_or(0)
}

/// Returns the machines of the Swarm that are down, and that one of the boards has replaced.
pub(crate) fn lost_machines(settings: &DeploySettings, boards: &[BoardFacts]) -> Vec<String> {
    let has_new_board = settings.absent.is_empty() && boards.iter().any(|board| board.swarm.id.is_none());
    let is_lost = |machine: &&SwarmMachine| {
        !machine.is_up
            && !boards.iter().any(|board| machine.is(board))
            && (has_new_board || boards.iter().any(|board| board.is_called(&machine.hostname)))
    };
    boards[manager(boards)].swarm.machines.iter().filter(is_lost).map(|machine| machine.id.clone()).collect()
}
