//! What boards need to run FogFun in a Swarm. It is pure.

use std::path::Path;

use fogfun_core::admin::wording::shell_quoted;

use super::machines::manager;
use super::options::NodeOptions;
use super::stack;
use crate::cli::commands::deploy::application::VersionSource;
use crate::cli::commands::deploy::application::listener;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::board::ssh::pasteable;
use crate::cli::commands::deploy::checks::{PreflightChecks, ReleaseBuildHint, SET_ASIDE};
use crate::cli::commands::deploy::rollout::plan::newcomers;

/// The free disk space that a board needs. Chosen: the image with Python unpacks to about 130 MiB for each of
/// three architectures.
const FREE_MIB_MIN: u64 = 700;

pub(super) fn check(checks: &mut PreflightChecks<'_>) {
    checks.system(|_| true);
    checks.free_space(FREE_MIB_MIN);
    checks.other_application(|name| format!("sudo docker stack rm {name}; sudo rm -rf /opt/fogfun/deploy"));
    for board in checks.boards {
        installation(checks, board);
    }
    checks.packages(&["docker.io"]);
    image(checks);
    // One command on a manager stops all boards. The stack's Mosquitto runs on, and keeps the records.
    if let Some(too_old) = checks.boards_that_prevent_upgrade().first() {
        let manager = checks.boards.iter().find(|board| board.swarm.is_manager()).unwrap_or(too_old);
        checks.add_too_old(manager, &format!("sudo docker service rm {}_fogfun", checks.application.name));
    }
    if checks.have_all_answered() {
        machines(checks);
        replacement(checks);
    }
    metrics(checks);
    restore(checks);
}

/// Requires FogFun's image on all boards, unless no board has it and the application is all in Rust. A
/// version that comes from such boards has run without the image.
fn image(checks: &mut PreflightChecks<'_>) {
    let application = checks.application;
    let is_only_rust =
        application.package.is_some() && !application.has_programs && !application.has_dockerfile;
    let runs_without = is_only_rust || application.origin != VersionSource::Folder;
    if runs_without && !checks.files.is_release_used(checks.boards) {
        return;
    }
    // One image file serves all boards, so the suggested command builds all of their architectures.
    let options = checks.architectures(|_| true).join(" --only ");
    checks.release(|clone, _| ReleaseBuildHint {
        kind: "image",
        folder: "dist",
        command: format!("{clone}/cross/release --install --only {options} {}", env!("CARGO_PKG_VERSION")),
    });
}

fn installation(checks: &mut PreflightChecks<'_>, board: &BoardFacts) {
    let name = &checks.application.name;
    if board.swarm.is_by_hand && board.names.contains(name) {
        let text = "runs a stack that was deployed by hand. Remove it first; its state and its key are kept:";
        checks.add_removal(board, text, &format!("sudo docker stack rm {name}"));
    }
    if board.has_other_mode {
        let text = "has the state of a systemd service, which a Swarm would not use. Leave out --swarm, or \
             move the state aside:";
        checks.add_removal(board, text, SET_ASIDE);
    }
}

fn machines(checks: &mut PreflightChecks<'_>) {
    let boards = checks.boards;
    let manager = &boards[manager(boards)];
    let up = || manager.swarm.machines.iter().filter(|machine| machine.is_up);
    for board in boards.iter().filter(|board| board.swarm.id.is_some()) {
        if !up().any(|machine| machine.is(board)) {
            let text = format!(
                "is in a Swarm, but it is down, or {} does not manage that Swarm. To see its state:",
                manager.login
            );
            checks.add(board, &text, "sudo docker node ls");
        }
    }
    let unnamed = up().filter(|machine| !boards.iter().any(|board| machine.is(board)));
    for machine in unnamed.skip(checks.settings.absent.len()) {
        let host = &machine.hostname;
        let text =
            format!("is in a Swarm with {host}, and the stack runs on every machine. Name all of them.");
        checks.add(manager, &text, "");
    }
}

/// A new board first starts in the running stack, which lacks the secret of a listener that this run adds.
fn replacement(checks: &mut PreflightChecks<'_>) {
    let boards = checks.boards;
    if checks.application.devices_password.is_none() || listener::board_with_newest_users(boards).is_some() {
        return;
    }
    if let Some(&new) = newcomers(checks.settings, boards).first() {
        let text = "must replace the lost board before the boards can become the broker. Deploy without \
                    --listener and --address first, and then repeat this command.";
        checks.add(&boards[new], text, "");
    }
}

fn metrics(checks: &mut PreflightChecks<'_>) {
    let Some(port) = NodeOptions::from_variables(&checks.application.variables).metrics_port else { return };
    for board in checks.boards.iter().filter(|board| board.has_foreign_port(port)) {
        let text = format!("has a program on port {port}. Give --metrics another port in FOGFUN_OPTIONS.");
        checks.add(board, &text, "");
    }
}

fn restore(checks: &mut PreflightChecks<'_>) {
    let with_state = checks.boards_that_prevent_restore();
    let Some(first) = with_state.first() else { return };
    let name = &checks.application.name;
    let containers = format!("sudo docker ps -aq --filter volume={name}_data");
    let remove = format!("{containers} | xargs -r sudo docker rm -f; sudo docker volume rm {name}_data");
    let mut commands = vec![
        format!("fogfun snapshot create - --on {} > before-$(date +%s).snapshot", shell_quoted(&first.login)),
        pasteable(&first.login, &format!("sudo docker stack rm {name}")),
    ];
    commands.extend(with_state.iter().map(|board| pasteable(&board.login, &remove)));
    let text = "has state, and a restore never overwrites state. To back it up and delete it:";
    checks.add_removal(first, &format!("{text}\n    {}", commands.join("\n    ")), "");
}

/// Warns if a Swarm's containers need a directory that does not exist while its network share is unmounted.
pub(crate) fn warning_of_share(place: &str, board: &BoardFacts) -> Option<String> {
    let bound = stack::bound_directory(place)?;
    let above = board.mounts.iter().filter(|mount| Path::new(bound).starts_with(mount));
    let mount = above.max_by_key(|mount| mount.len()).filter(|mount| *mount != bound)?;
    Some(format!(
        "warning: {} cannot start its node while {mount} is not mounted. If that is a network share, write \
         --snapshots {mount}.",
        board.login
    ))
}
