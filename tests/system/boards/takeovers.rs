//! Promise: if no board stays active, `status` says "Stalled" on every board, whatever the cause.

use crate::support::boards::{self, logs, serving};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

const MODULE: &str = "kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: '${PORT}', anonymous: true}
";

/// Each deposed board restarts, so this also shows that the count survives a restart.
#[test]
fn boards_that_stall_as_soon_as_they_are_active_are_reported() {
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", MODULE, &places);
    for board in &mut boards {
        board.start_through(&["env", &format!("PORT={}", free_port())]);
        board.start();
    }
    let reports = |board: &Node| {
        let status = String::from_utf8_lossy(&board.command(&["status"]).stdout).into_owned();
        status.starts_with("Stalled") && status.contains("No board stays active")
    };
    let mut active = serving(&boards, None);
    wait_until("each board reports the takeovers", 4 * WAIT_MAX, || {
        let frozen = active;
        boards[frozen].freeze();
        active = serving(&boards, Some(frozen));
        boards[frozen].thaw();
        boards::wait_for_equal_copies(&boards);
        boards.iter().all(reports)
    });
    // A restart shuts down the listener's socket, which is no fault.
    assert!(boards.iter().all(|board| !board.log().contains("accept-failed")), "{}", logs(&boards));
}
