//! Chooses the addresses that others rely on: that of the stack's Mosquitto, and those of a cluster's boards.
//! It is pure.

use super::board::facts::Facts;
use super::settings::{Mode, Settings};
use crate::cli::load::is_this_machine;

/// Returns the address of the stack's Mosquitto. Devices know the one that it had `before`, so that stays if
/// a board has it, even one with a new card. Otherwise the broker stays with its data, or gets a new board.
pub(super) fn broker(
    settings: &Settings,
    name: &str,
    before: Option<&str>,
    boards: &[Facts],
) -> Option<String> {
    let with_data = boards.iter().find(|board| board.has_broker(name));
    if let Some(address) = before {
        let may_be_absent = with_data.is_none() && !settings.absent.is_empty();
        if may_be_absent || boards.iter().any(|board| board.has_address(address)) {
            return Some(address.to_owned());
        }
    }
    let new = boards.iter().find(|board| before.is_some() && !board.has_application());
    Some(with_data.or(new).or(boards.first())?.address().to_owned())
}

/// Returns the `--peers` of a cluster of services. The ones from `before` stay while they name these boards,
/// although this computer may know the boards by other names.
pub(super) fn peers(settings: &Settings, before: Option<&str>, boards: &[Facts]) -> Option<String> {
    if settings.mode == Mode::Swarm || settings.boards.len() == 1 {
        return None;
    }
    let is_resolved = |host: &str| boards.iter().all(|board| board.unresolved.iter().all(|it| it != host));
    if let Some(before) = before {
        let known: Vec<&str> = before.split(',').collect();
        let is_known = |board: &Facts| known.iter().any(|peer| board.is_called(peer) && is_resolved(peer));
        if !settings.absent.is_empty() || known.len() == boards.len() && boards.iter().all(is_known) {
            return Some(before.to_owned());
        }
    }
    let peer = |board: &Facts| match is_this_machine(&board.host) || !is_resolved(&board.host) {
        true => board.address().to_owned(),
        false => board.host.clone(),
    };
    Some(boards.iter().map(peer).collect::<Vec<_>>().join(","))
}
