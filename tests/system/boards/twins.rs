//! Promise: of two boards with copies of one disk, one is shut out, however late they find each other.

use std::process::Command;

use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node};
use crate::support::{module_yaml, wait_until};

#[test]
fn a_clone_that_starts_while_the_original_stalls_is_shut_out_and_named_on_every_board() {
    let places = [(); 4].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module_yaml::quiet(9), &places);
    let mut clone = boards.pop().unwrap();
    boards.iter_mut().for_each(Node::start);
    let original = (serving(&boards, None) + 1) % 3;
    wait_for_equal_copies(&boards);
    boards[original].stop();
    let copied = Command::new("cp").arg("-a").args([boards[original].data(), clone.data()]).status();
    assert!(copied.unwrap().success());
    boards[original].start();

    // A board has finished the check for twins when its admin socket answers.
    boards[original].freeze();
    clone.start();
    boards[original].thaw();

    let says = |board: &Node, words: &str| {
        let status = String::from_utf8_lossy(&board.command(&["status"]).stdout).into_owned();
        status.split_whitespace().collect::<Vec<_>>().join(" ").contains(words)
    };
    wait_until("the clone to stay out", node::WAIT_MAX, || says(&clone, "a copy of this data directory"));
    let named = format!("{} has the same identity as", places[3]);
    wait_until("all to name it", node::WAIT_MAX, || boards.iter().all(|board| says(board, &named)));
    wait_for_equal_copies(&boards);

    clone.stop();
    wait_until("the alarm to end", node::WAIT_MAX, || !boards.iter().any(|board| says(board, &named)));
    boards::stop_together(&mut boards);
}
