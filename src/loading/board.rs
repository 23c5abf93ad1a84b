//! Loads a board's profile, and fits the board `auto` to the hardware.

use std::path::Path;

use fogfun_disk::files::read_small_text;
use fogfun_host::hardware;
use fogfun_module::{AUTO_BOARD, BoardProfile, Hardware};

/// Loads a board profile by name or from a file. For `auto`, [`fit_to_hardware`] sets the pause between
/// commits later, at startup.
pub(crate) fn load(name: &str) -> Result<BoardProfile, String> {
    if name == AUTO_BOARD {
        return Ok(BoardProfile::default());
    }
    let board = if fogfun_module::BOARD_NAMES.contains(&name) || !Path::new(name).exists() {
        BoardProfile::named(name)
    } else {
        let text = read_small_text(Path::new(name)).map_err(|error| format!("{name}: {error}"))?;
        BoardProfile::parse(name, &text)
    };
    board.map_err(|errors| errors.to_string())
}

/// If `name` is `auto`, sets the profile's pause between commits to suit the storage that holds `data`, and
/// logs the choice. For any profile, logs if it delays commits so that a crash can lose QoS 0 records.
pub(crate) fn fit_to_hardware(name: &str, mut board: BoardProfile, data: &Path) -> BoardProfile {
    if name == AUTO_BOARD {
        let hardware = hardware::read(data);
        log::info!("board {}", describe_auto(&hardware));
        board = with_pause_of(&hardware, board);
    }
    let late_ms = board.late_cut_ms();
    if late_ms > 0 {
        log::info!(
            "late commits are on: a crash can lose the last {late_ms} ms of QoS 0 records that caused \
             nothing but readings"
        );
    }
    board
}

pub(crate) fn with_pause_of(hardware: &Hardware, board: BoardProfile) -> BoardProfile {
    BoardProfile { epoch_pause_ms: hardware.epoch_pause_ms(), ..board }
}

pub(crate) fn describe_auto(hardware: &Hardware) -> String {
    let choice = match hardware.epoch_pause_ms() {
        0 => "commits at once".to_owned(),
        pause_ms => format!("commits to storage at most every {pause_ms} ms and compresses its log"),
    };
    format!("{AUTO_BOARD}: {}, so the node {choice}", hardware.describe())
}
