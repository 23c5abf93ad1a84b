//! Promise: a script can wait for the standbys, by the JSON of `cluster status` or by its text.

use crate::support::module_yaml::at_listener;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{boards, wait_until};

#[test]
fn cluster_status_tells_a_script_which_boards_are_up_to_date() {
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", "", &places);
    for board in &mut boards {
        board.set_module(&at_listener(free_port()));
        board.start();
    }
    wait_states(&boards[0], ["active", "up-to-date", "up-to-date"], 0);
    wait_until("the text has two standbys", WAIT_MAX, || {
        let text = String::from_utf8(boards[0].command(&["cluster", "status"]).stdout).unwrap();
        text.lines().filter(|line| line.contains("standby, up to date")).count() == 2
    });
    boards[2].kill();
    wait_states(&boards[0], ["active", "unreachable", "up-to-date"], 4);
    boards[1].kill();
    wait_states(&boards[0], ["unknown", "unreachable", "unreachable"], 1);
}

fn wait_states(board: &Node, expected: [&str; 3], exit: i32) {
    wait_until(&format!("the boards are {expected:?}"), WAIT_MAX, || {
        let output = board.command(&["cluster", "status", "--json"]);
        // A board that is restarting gives no answer.
        let json: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let boards = json["boards"].as_array().into_iter().flatten();
        let mut states: Vec<_> = boards.map(|board| board["state"].as_str().unwrap()).collect();
        states.sort_unstable();
        states == expected && output.status.code() == Some(exit)
    });
}
