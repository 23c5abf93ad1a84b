//! Chooses the addresses by which the services of a cluster know each other. It is pure.

use crate::cli::application::load::is_this_machine;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::settings::DeploySettings;

/// Returns the value of `--peers` for a cluster of systemd services. The previous value `before` is kept
/// while it still names these boards, even if this computer knows them by other names.
pub(crate) fn peers(
    settings: &DeploySettings,
    before: Option<&str>,
    boards: &[BoardFacts],
) -> Option<String> {
    if settings.boards.len() == 1 {
        return None;
    }
    let is_resolved = |host: &str| boards.iter().all(|board| board.unresolved.iter().all(|it| it != host));
    if let Some(before) = before {
        let known: Vec<&str> = before.split(',').collect();
        let is_known =
            |board: &BoardFacts| known.iter().any(|peer| board.is_called(peer) && is_resolved(peer));
        if !settings.absent.is_empty() || known.len() == boards.len() && boards.iter().all(is_known) {
            return Some(before.to_owned());
        }
    }
    let peer = |board: &BoardFacts| match is_this_machine(&board.host) || !is_resolved(&board.host) {
        true => board.address().to_owned(),
        false => board.host.clone(),
    };
    Some(boards.iter().map(peer).collect::<Vec<_>>().join(","))
}
