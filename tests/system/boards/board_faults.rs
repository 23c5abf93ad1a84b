//! Promise: `status` on every board of a cluster reports a board's fault, with its name and the remedy.

use std::time::Duration;

use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, publish};
use crate::support::small_disk::{SmallDisk, fill};
use crate::support::wire::{Qos, Version};
use crate::support::{trouble, wait_until};

/// Returns a command's output and exit code.
fn asked(board: &Node, words: &[&str]) -> (String, Option<i32>) {
    let output = board.command(words);
    (String::from_utf8_lossy(&output.stdout).into_owned(), output.status.code())
}

fn module(port: u16) -> String {
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    ModuleYaml { port, version, qos, target: "counting/count", message_ids: false }.text()
}

#[test]
fn a_full_disk_is_told_on_each_board() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module(broker.port), &places);
    std::fs::create_dir_all(boards[2].data()).unwrap();
    let Some(_small) = SmallDisk::mount(&boards[2].data(), "64m") else { return };
    // The last board starts last, so that it becomes a standby.
    boards.iter_mut().for_each(Node::start);
    serving(&boards, None);
    wait_for_equal_copies(&boards);
    if serving(&boards, None) == 2 {
        boards[2].stop();
        boards[2].start();
        serving(&boards, Some(2));
        wait_for_equal_copies(&boards);
    }
    let is_told = |board: &Node| {
        let (status, exit) = asked(board, &["status"]);
        let (cluster, of_cluster) = asked(board, &["cluster", "status"]);
        let named = format!("The disk of {} is full", places[2]);
        let is_told = |text: &str| text.contains(&named) || text.contains("The disk of this board is full");
        is_told(&status)
            && is_told(&cluster)
            && status.contains("needs attention")
            && [exit, of_cluster] == [Some(4); 2]
    };
    assert!(!boards.iter().any(is_told));

    let filler = boards[2].data().join("filler");
    fill(&filler);
    let script = trouble::script(2_000, 1_000).0;
    let publishing = publish(Pace::new(broker.port, 500), script);
    wait_until("each board tells of the full disk", node::WAIT_MAX, || boards.iter().all(is_told));
    publishing.join().unwrap();

    std::fs::remove_file(filler).unwrap();
    wait_until("all is well again", Duration::from_secs(60), || {
        boards.iter().all(|board| asked(board, &["cluster", "status"]).1 == Some(0))
    });
    assert!(!boards.iter().any(is_told));
    boards::stop_together(&mut boards);
}

#[test]
fn boards_that_disagree_about_their_number_say_so() {
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module(free_port()), &places);
    let mut arguments = boards[2].set_arguments::<&str>(&[]);
    let number = arguments.iter().position(|argument| argument == "--boards").unwrap() + 1;
    arguments[number] = "5".to_owned();
    boards[2].set_arguments(&arguments);
    boards.iter_mut().for_each(|board| board.start_with(&[]));
    let is_told =
        |(board, words): (&Node, &str)| asked(board, &["status"]).0.replace('\n', " ").contains(words);
    wait_until("each board names the number", node::WAIT_MAX, || {
        boards.iter().zip(["with --boards 5", "with --boards 5", "with --boards 3"]).all(is_told)
    });
    boards.iter_mut().for_each(Node::kill);
}
