//! What a board reports about its Swarm.

use crate::cli::deploy::board::facts::Facts;
use crate::cli::deploy::settings::Settings;

#[derive(Default)]
pub(crate) struct SwarmFacts {
    /// The board's id in its Swarm.
    pub(crate) id: Option<String>,
    /// Only a manager knows the machines.
    pub(crate) machines: Vec<Machine>,
    /// The digest of the deployed stack.
    pub(crate) stack: Option<String>,
    pub(crate) volumes: Vec<String>,
    pub(crate) is_by_hand: bool,
}

pub(crate) struct Machine {
    pub(crate) id: String,
    pub(crate) hostname: String,
    pub(crate) is_up: bool,
}

impl SwarmFacts {
    pub(crate) fn note(&mut self, key: &str, value: &str) {
        match (key, &value.split(' ').collect::<Vec<_>>()[..]) {
            ("node", _) => self.id = Some(value.to_owned()),
            ("machine", &[state, id, hostname]) => self.machines.push(Machine {
                id: id.to_owned(),
                hostname: hostname.to_owned(),
                is_up: state == "Ready",
            }),
            ("stack", _) => self.stack = Some(value.to_owned()),
            ("volume", _) => self.volumes.push(value.to_owned()),
            ("by-hand", _) => self.is_by_hand = true,
            _ => {}
        }
    }

    pub(crate) fn is_manager(&self) -> bool {
        !self.machines.is_empty()
    }
}

impl Machine {
    pub(crate) fn is(&self, board: &Facts) -> bool {
        board.swarm.id.as_ref() == Some(&self.id)
    }
}

/// Returns the position of the Swarm's first manager, or of the board that becomes that.
pub(crate) fn manager(boards: &[Facts]) -> usize {
    boards.iter().position(|board| board.swarm.is_manager()).unwrap_or(0)
}

/// Returns the machines of the Swarm that are down, and that one of the boards has replaced.
pub(crate) fn lost_machines(settings: &Settings, boards: &[Facts]) -> Vec<String> {
    let has_new_board = settings.absent.is_empty() && boards.iter().any(|board| board.swarm.id.is_none());
    let is_lost = |machine: &&Machine| {
        !machine.is_up
            && !boards.iter().any(|board| machine.is(board))
            && (has_new_board || boards.iter().any(|board| board.is_called(&machine.hostname)))
    };
    boards[manager(boards)].swarm.machines.iter().filter(is_lost).map(|machine| machine.id.clone()).collect()
}
