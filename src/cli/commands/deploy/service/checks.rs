//! What a board needs to run FogFun as a service. It is pure.

use crate::cli::commands::deploy::checks::{PreflightChecks, ReleaseBuildHint, SET_ASIDE};

/// The free disk space that a board needs. Chosen: two versions with their packages, and the node's log.
const FREE_MIB_MIN: u64 = 200;

pub(super) fn check(checks: &mut PreflightChecks<'_>) {
    let application = checks.application;
    checks.system(|board| board.has("systemd"));
    checks.free_space(FREE_MIB_MIN);
    checks.other_application(|_| {
        format!("{SET_ASIDE}; sudo fogfun uninstall; sudo mv /etc/fogfun/module.yaml{{,.old}}")
    });
    checks.packages(&[&["adduser", "procps"], &application.system_packages[..]].concat());
    // A Rust application's binary contains FogFun, so its boards need no Debian package of FogFun.
    if application.package.is_none() {
        checks.release(advice_for_packages);
    }
    options(checks);
    for board in checks.boards_that_prevent_upgrade() {
        checks.add_too_old(board, "sudo systemctl stop fogfun");
    }
    for board in checks.boards_that_prevent_restore() {
        checks.add_removal(
            board,
            "has state, and a restore never overwrites state. To move it aside:",
            SET_ASIDE,
        );
    }
}

/// Refuses a `FOGFUN_OPTIONS` in `deploy.env` that would override the options which `deploy` writes to
/// `/etc/default/fogfun`.
fn options(checks: &mut PreflightChecks<'_>) {
    let application = checks.application;
    let Some(options) = application.variables.get("FOGFUN_OPTIONS") else { return };
    for (option, value) in [("--snapshots", &application.snapshots), ("--peers", &application.peers)] {
        if value.is_some() && !options.contains(option) {
            checks.add_text(format!(
                "deploy.env: FOGFUN_OPTIONS would replace the node's option {option}. Add your options to that line \
                 of /etc/default/fogfun on the boards instead. If the boards have the variable already, add \
                 --unset FOGFUN_OPTIONS."
            ));
        }
    }
}

fn advice_for_packages(clone: &str, architectures: &[&str]) -> ReleaseBuildHint {
    let build = |architecture| format!("{clone}/cross/package --install {architecture}");
    let commands: Vec<String> = architectures.iter().map(build).collect();
    ReleaseBuildHint { kind: "package", folder: "debian", command: commands.join(" && ") }
}
