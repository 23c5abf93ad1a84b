//! The check of `doctor` on the board profile, which may recommend `--board auto`.

use std::path::Path;

use argh::FromArgs;
use fogfun_host::hardware;
use fogfun_module::{AUTO_BOARD, Hardware};
use fogfun_process::platform::platform;

use crate::cli::arguments::{Command, CommandLine, Doctor};
use crate::cli::display::check_result::CheckResult;
use crate::cli::node::launch::LaunchSettings;
use crate::loading::board::describe_auto;

/// Checks the running node's hardware profile (`--board`), or else the one that `doctor` was given.
pub(crate) fn check(arguments: &Doctor) -> CheckResult {
    let of_node = board_of_node(&arguments.data);
    judge(of_node.as_deref().unwrap_or(&arguments.board), &hardware::read(&arguments.data))
}

fn board_of_node(data: &Path) -> Option<String> {
    let launch = LaunchSettings::from_running_node(data)?;
    match CommandLine::from_args(&["fogfun"], &launch.arguments()).ok()?.command {
        Command::Run(run) => Some(run.board),
        _ => None,
    }
}

fn judge(name: &str, hardware: &Hardware) -> CheckResult {
    let place = hardware.describe();
    match name {
        AUTO_BOARD => CheckResult::ok("board", describe_auto(hardware)),
        "generic" if hardware.epoch_pause_ms() > 0 => CheckResult::warn(
            "board",
            format!("generic: this profile is meant for an SSD and would wear out an SD card, but {place}"),
            format!("use `--board auto`{}", platform().unless_contained(FOR_SERVICE)),
        ),
        _ => CheckResult::ok("board", format!("{name}: {place}")),
    }
}

const FOR_SERVICE: &str = "; for the service, set `FOGFUN_BOARD=auto` in /etc/default/fogfun and restart it";

#[cfg(test)]
mod tests {
    use fogfun_module::{BoardProfile, Disk};
    use fogfun_store::CompressionMode;

    use super::*;
    use crate::cli::display::check_result::Severity;
    use crate::loading::board::{self, with_pause_of};

    fn pi_3_on(disk: &str) -> Hardware {
        Hardware {
            model: Some("Raspberry Pi 3 Model B Plus Rev 1.3".to_owned()),
            disks: vec![Disk { name: disk.to_owned(), is_removable: false }],
        }
    }

    #[test]
    fn auto_is_the_default_and_differs_from_generic_only_in_pause_and_compression() {
        let Command::Run(run) = CommandLine::from_args(&["fogfun"], &["run"]).unwrap().command else {
            panic!("another command")
        };
        assert_eq!(run.board, AUTO_BOARD);
        let generic = BoardProfile::named("generic").unwrap();
        let auto = |disk| with_pause_of(&pi_3_on(disk), board::load(&run.board).unwrap());
        assert_eq!(auto("sda"), generic);
        assert_eq!(auto("mmcblk0"), BoardProfile { epoch_pause_ms: 40, ..generic });
        assert!(matches!(auto("mmcblk0").log_compression(), CompressionMode::Lz4));
    }

    #[test]
    fn doctor_advises_auto_only_where_generic_runs_on_a_card() {
        let worn = judge("generic", &pi_3_on("mmcblk0"));
        assert_eq!(worn.severity, Severity::Warn);
        assert!(worn.text.contains("mmcblk0") && worn.advice.unwrap().contains("--board auto"));
        for (name, disk) in [("generic", "sda"), ("auto", "mmcblk0"), ("rpi3bplus", "mmcblk0")] {
            assert_eq!(judge(name, &pi_3_on(disk)).severity, Severity::Ok, "{name} on {disk}");
        }
    }
}
