//! Promise: `doctor`, `install`, the log and `status` say when the data is in RAM, also under an overlay.

use std::process::Command;

use crate::support::mosquitto::free_port;
use crate::support::scratch;
use crate::support::skipped::skipped;

/// Covers `root` as the overlay mode of Raspberry Pi OS does, and writes each command's output to a file.
const SCRIPT: &str = r#"
    mkdir card ram root && mount -t tmpfs none ram && mkdir ram/upper ram/work || exit
    mount -t overlay none -o "lowerdir=$PWD/card,upperdir=$PWD/ram/upper,workdir=$PWD/ram/work" root || exit
    printf 'kind: fogfun.mqtt.v1/listener\nspec: {port: %s}\n' "$1" >module.yaml
    "$0" install --root root --dry-run >install 2>&1
    timeout 60 "$0" run --data root/data --page off >log 2>&1 &
    while kill -0 $! && ! grep -q ^ready log; do sleep 0.05; done
    "$0" status --data root/data >status
    "$0" doctor --data root/data >doctor
    kill $! && wait"#;

#[test]
fn an_overlay_in_ram_does_not_pass_for_a_disk() {
    let home = scratch("ram");
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", SCRIPT, env!("CARGO_BIN_EXE_fogfun"), &free_port().to_string()]);
    let output = command.current_dir(home.path()).output();
    if !home.path().join("module.yaml").exists() {
        skipped("an overlay needs the permission to mount one");
        return;
    }
    for name in ["install", "log", "status", "doctor"] {
        let said = std::fs::read_to_string(home.path().join(name)).unwrap();
        assert!(said.contains("in RAM"), "{name}: {said}\n{output:?}");
    }
}
