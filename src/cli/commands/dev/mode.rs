//! Whether `dev` may act on a real broker: `--live` and `--dry-run`, the prompt and the warning.

use super::keyboard::Keyboard;
use crate::cli::arguments::Dev;
use crate::cli::{Failure, print_error};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum DevMode {
    /// Neither `--live` nor `--dry-run` was given. The node runs live until the module names a real broker,
    /// and then `dev` asks.
    Undecided,
    Live,
    DryRun,
}

impl DevMode {
    pub(super) fn from_arguments(arguments: &Dev) -> Result<Self, Failure> {
        match (arguments.dry_run, arguments.live) {
            (true, true) => Err(Failure::usage("give --dry-run or --live, not both")),
            (true, false) => Ok(Self::DryRun),
            (false, true) => Ok(Self::Live),
            (false, false) => Ok(Self::Undecided),
        }
    }

    /// Chooses the mode for the real broker at `place`. Returns `None` if the developer stops instead.
    pub(super) fn choose(place: &str, keyboard: &mut Keyboard) -> Option<Self> {
        if !keyboard.is_terminal {
            print_error(&format!(
                "warning: `dev` is live at {place}: results and the records that you type reach your devices \
                 and a running service. Give --dry-run to send nothing, or --live to confirm."
            ));
            return Some(Self::Live);
        }
        print_error(&format!(
            "Your devices and a running service may use the broker at {place}.\n  \
             d  --dry-run  subscribe there, but only print the results\n  \
             l  --live     also publish the results and what you type; retained results stay after `dev` \
             exits"
        ));
        loop {
            print_error("Dry run or live? [D/l]");
            match keyboard.wait_for_line()?.trim().trim_start_matches('-').to_lowercase().as_str() {
                "" | "d" | "dry" | "dry run" | "dry-run" => return Some(Self::DryRun),
                "l" | "live" => return Some(Self::Live),
                _ => {}
            }
        }
    }
}
