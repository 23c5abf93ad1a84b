//! Promise: a member whose disk has lost log entries, or is full, costs no acknowledged record unsaid.

use std::path::PathBuf;

use crate::support::boards::{self, logs, serving, wait_for_equal_copies};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::segments::{self, KIND_COMPRESSED_FRAME, KIND_FRAME};
use crate::support::small_disk::{SmallDisk, fill};
use crate::support::wait_until;

const MODULE: &str = "kind: fogfun.mqtt.v1/listener
spec: {address: 127.0.0.1, port: '${PORT}', anonymous: true}
";

/// Three stopped boards that need no broker.
fn new_boards() -> Vec<Node> {
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", MODULE, &places);
    for board in &mut boards {
        board.start_through(&["env", &format!("PORT={}", free_port())]);
    }
    boards
}

/// Starts all boards, and returns the active one and the two standbys.
fn start(boards: &mut [Node]) -> [usize; 3] {
    boards.iter_mut().for_each(Node::start);
    serving(boards, None);
    wait_for_equal_copies(boards);
    let active = serving(boards, None);
    [active, (active + 1) % 3, (active + 2) % 3]
}

/// Commits a state with this id through whichever of the boards is active.
fn commit(boards: &[Node], id: &str) {
    let words = ["state", "set", "counting/count", id, "n", "1", "--type", "io.statefun.types/long"];
    let is_done = |board: &Node| board.pid().is_some() && board.command(&words).status.success();
    wait_until("the state is committed", WAIT_MAX, || boards.iter().any(is_done));
}

fn says(board: &Node, words: &[&str], text: &str) -> bool {
    let output = String::from_utf8_lossy(&board.command(words).stdout).into_owned();
    output.split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
}

/// Zeroes the newest segment from its last frames on.
fn lose_frames(board: &Node, count: usize) {
    let newest = segments::paths(&board.data().join("log")).max().unwrap();
    let mut bytes = std::fs::read(&newest).unwrap();
    let mut frames = segments::payloads(&bytes, KIND_FRAME);
    frames.extend(segments::payloads(&bytes, KIND_COMPRESSED_FRAME));
    frames.sort_unstable();
    bytes[frames[frames.len() - count]..].fill(0);
    std::fs::write(newest, bytes).unwrap();
}

fn given_up(board: &Node) -> Option<PathBuf> {
    let mut paths = std::fs::read_dir(board.data()).unwrap().map(|entry| entry.unwrap().path());
    paths.find(|path| path.file_name().unwrap().to_string_lossy().starts_with("given-up-"))
}

#[test]
fn only_a_stopped_board_warns_that_its_export_may_be_old() {
    let mut boards = new_boards();
    let [active, stopped, _] = start(&mut boards);
    commit(&boards, "first");
    wait_for_equal_copies(&boards);
    boards[stopped].stop();
    for (board, warnings) in [(active, 0), (stopped, 1)] {
        let output = boards[board].command(&["state", "export", "counting/count"]);
        assert_eq!(String::from_utf8_lossy(&output.stdout), "id,n\nfirst,1\n");
        assert_eq!(String::from_utf8_lossy(&output.stderr).matches("may be old").count(), warnings);
    }
}

#[test]
fn entries_that_a_killed_board_has_lost_are_kept_aside_and_reported_on_every_board() {
    let mut boards = new_boards();
    let [intact, damaged, lagging] = start(&mut boards);
    boards[lagging].kill();
    ["first", "second", "third", "fourth"].iter().for_each(|id| commit(&boards, id));
    boards[damaged].kill();
    boards[intact].kill();
    lose_frames(&boards[damaged], 3);
    boards[damaged].start();
    boards[lagging].start();
    serving(&boards, Some(intact));

    boards[intact].start_with(&[]);
    let report = "The cluster has lost acknowledged records: at least";
    wait_until("each board reports the loss", WAIT_MAX, || {
        given_up(&boards[intact]).is_some()
            && boards[intact].log().contains("has copied another board's state")
            && boards.iter().all(|board| says(board, &["status"], report))
    });
    let kept = std::process::Command::new(crate::support::node::example("counting"))
        .args(["state", "list", "--data"])
        .arg(given_up(&boards[intact]).unwrap())
        .output();
    assert!(String::from_utf8_lossy(&kept.unwrap().stdout).contains("fourth"), "{}", logs(&boards));

    assert!(boards[intact].command(&["doctor", "--accept"]).status.success());
    wait_until("all is well", WAIT_MAX, || {
        boards.iter().all(|board| board.command(&["status"]).status.success())
            && boards.iter().any(|board| says(board, &["status"], "All is well"))
    });
}

#[test]
fn a_board_that_loses_entries_after_its_stop_waits_for_the_board_that_has_them() {
    let mut boards = new_boards();
    let [intact, damaged, lagging] = start(&mut boards);
    boards[lagging].kill();
    ["first", "second"].iter().for_each(|id| commit(&boards, id));
    boards[intact].kill();
    boards[damaged].stop();
    lose_frames(&boards[damaged], 2);
    boards[damaged].start();
    boards[lagging].start();
    let waits = "damaged, and no board with all the lost entries has a majority";
    wait_until("status names the damaged log", WAIT_MAX, || says(&boards[lagging], &["status"], waits));

    boards[intact].start();
    let has_all = |board: &Node| says(board, &["state", "list"], "second");
    wait_until("the active board has the last state", WAIT_MAX, || boards.iter().any(has_all));
}

#[test]
fn a_board_that_starts_on_a_full_disk_says_so_and_catches_up_later() {
    let mut boards = new_boards();
    std::fs::create_dir_all(boards[2].data()).unwrap();
    let Some(_small) = SmallDisk::mount(&boards[2].data(), "64m") else { return };
    start(&mut boards);
    boards[2].kill();
    let filler = boards[2].data().join("filler");
    fill(&filler);
    boards[2].start();
    wait_until("each board tells of the full disk", WAIT_MAX, || {
        boards.iter().all(|board| says(board, &["status"], "is full, so it keeps no copy"))
    });
    commit(&boards, "meanwhile");

    std::fs::remove_file(filler).unwrap();
    wait_for_equal_copies(&boards);
    boards.iter_mut().for_each(Node::kill);
}
