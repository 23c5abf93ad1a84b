//! Promise: a mistaken recovery or restore never destroys state.
//!
//! Three boards with their own network namespaces run beside a real Mosquitto. The operator recovers an
//! isolated board although the others are active: they continue, and the isolated board's data is set aside.
//! A board with a restored state becomes active once the others have given up their old data.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use crate::support;
use crate::support::boards::{self, Rack, serving, stop_together, wait_for_equal_copies};
use crate::support::network::HERE;
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{books, trouble, wait_until};

const MESSAGES_PER_SECOND: u32 = 200;

#[test]
fn boards_that_served_all_the_while_go_on_and_a_recovered_one_joins_them() {
    let Some((mut rack, subscriber)) = begin() else { return };
    let (mut script, expected) = trouble::script(900, 1);
    let mut last = script.split_off(300);
    publish(Pace::new(rack.broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    wait_for_equal_copies(&rack.boards);
    let alone = (serving(&rack.boards, None) + 1) % 3;

    // The board still reaches the broker, where it can detect the others.
    let others = [1, 2, 3].into_iter().filter(|board| *board != alone + 1);
    let cables: Vec<_> = others.flat_map(|other| [(alone + 1, other), (other, alone + 1)]).collect();
    cables.iter().for_each(|(from, to)| rack.network.cut(*from, *to));
    wait_until("it to miss the others", node::WAIT_MAX, || cluster(&rack.boards[alone])["waits"].is_string());
    assert!(says(&recover(&rack.boards[alone], &[]), "without power, or permanently broken"));
    wait_until("the broker to tell of the others", node::WAIT_MAX, || {
        says(&recover(&rack.boards[alone], &["--yes"]), "it uses the client id")
    });

    // Now the board cannot reach the broker either.
    let to_broker = [(alone + 1, HERE), (HERE, alone + 1)];
    to_broker.iter().for_each(|(from, to)| rack.network.cut(*from, *to));
    wait_until("it to go on alone", node::WAIT_MAX, || {
        recover(&rack.boards[alone], &["--yes"]).status.success()
    });
    let rest = last.split_off(300);
    publish(Pace::new(rack.broker.port, MESSAGES_PER_SECOND), last).join().unwrap();
    assert_eq!(subscriber.wait_for(600, Duration::from_secs(20), Duration::ZERO).len(), 600);
    // Operators tend to restart a board that misbehaves.
    rack.boards[alone].stop();
    rack.boards[alone].start();
    let publishing = publish(Pace::new(rack.broker.port, MESSAGES_PER_SECOND), rest);
    to_broker.iter().chain(&cables).for_each(|(from, to)| rack.network.heal(*from, *to));
    publishing.join().unwrap();
    let records = subscriber.wait_for(900, Duration::from_secs(20), Duration::from_millis(500));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), boards::logs(&rack.boards));

    // The board gets a new copy, and keeps the data that it wrote alone.
    wait_until("it to set that aside", node::WAIT_MAX, || set_aside(&rack.boards[alone]).is_some());
    wait_for_equal_copies(&rack.boards);
    let aside = set_aside(&rack.boards[alone]).unwrap();
    let directory = support::scratch("snapshots");
    let binary = node::example("counting");
    let mut snapshot = Command::new(binary);
    let created = snapshot.args(["snapshot", "create"]).arg(directory.path()).arg("--data").arg(&aside);
    let created = created.output().unwrap();
    assert!(created.status.success(), "{created:?}");
    std::fs::remove_dir_all(aside).unwrap();
    assert_eq!(set_aside(&rack.boards[alone]), None);
    stop_together(&mut rack.boards);
}

#[test]
fn a_snapshot_saves_what_a_board_has_that_was_left_behind() {
    let Some((mut rack, subscriber)) = begin() else { return };
    let (mut script, _) = trouble::script(400, 1);
    let last = script.split_off(200);
    publish(Pace::new(rack.broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    subscriber.wait_for(200, Duration::from_secs(20), Duration::ZERO);
    wait_for_equal_copies(&rack.boards);
    let first = serving(&rack.boards, None);
    rack.boards.swap(0, first);
    rack.boards[2].kill();
    publish(Pace::new(rack.broker.port, MESSAGES_PER_SECOND), last).join().unwrap();
    subscriber.wait_for(400, Duration::from_secs(20), Duration::ZERO);
    stop_together(&mut rack.boards[..2]);
    let state = rack.boards[0].ask(&["state", "list"]);
    rack.boards[2].start();
    wait_until("the third to go on", node::WAIT_MAX, || {
        recover(&rack.boards[2], &["--yes"]).status.success()
    });
    rack.boards[..2].iter_mut().for_each(Node::start);
    let is_outside = |board: &Node| cluster(board)["outside"].is_string();
    wait_until("the others to know", node::WAIT_MAX, || rack.boards[..2].iter().all(is_outside));

    // Takes one snapshot while the board runs, and one after it has stopped.
    let directory = support::scratch("snapshots");
    let create = |board: &Node| {
        let created = board.command(&["snapshot", "create", directory.path().to_str().unwrap()]);
        assert!(created.status.success(), "{created:?}");
        String::from_utf8(created.stdout).unwrap().trim().to_owned()
    };
    let running = create(&rack.boards[0]);
    stop_together(&mut rack.boards);
    for file in [running, create(&rack.boards[0])] {
        let alone = Node::new(&node::example("counting"), &support::module_yaml::quiet(9), &[]);
        assert!(alone.command(&["snapshot", "restore", &file]).status.success());
        assert_eq!(alone.ask(&["state", "list"]), state);
    }
}

#[test]
fn a_restored_state_is_served_once_the_others_have_given_it_up() {
    let Some((mut rack, subscriber)) = begin() else { return };
    let (script, _) = trouble::script(200, 1);
    publish(Pace::new(rack.broker.port, MESSAGES_PER_SECOND), script).join().unwrap();
    subscriber.wait_for(200, Duration::from_secs(20), Duration::ZERO);
    wait_for_equal_copies(&rack.boards);
    let directory = support::scratch("snapshots");
    // A follower may not have heard of the last commit yet.
    let leader = serving(&rack.boards, None);
    let created = rack.boards[leader].command(&["snapshot", "create", directory.path().to_str().unwrap()]);
    let file = String::from_utf8(created.stdout).unwrap().trim().to_owned();
    stop_together(&mut rack.boards);
    let state = rack.boards[0].ask(&["state", "list"]);

    // The other boards start first, with their old data.
    empty(&rack.boards[0].data());
    assert!(rack.boards[0].command(&["snapshot", "restore", &file]).status.success());
    rack.boards[1..].iter_mut().for_each(Node::start);
    serving(&rack.boards, None);
    rack.boards[0].start();
    let waits = |board: &Node| cluster(board)["brings"] == true;
    wait_until("it to wait", node::WAIT_MAX, || waits(&rack.boards[0]));
    assert!(!recover(&rack.boards[0], &["--yes"]).status.success(), "the others serve");
    // The others have not met the missing member since their start, and its place answers under another id.
    let names_it = |board: &Node| {
        let cluster = cluster(board);
        cluster["links"]["not_reached"] == serde_json::json!({}) && cluster["away"][0].is_string()
    };
    wait_until("the others to name it", node::WAIT_MAX, || rack.boards[1..].iter().all(names_it));
    // Peers that do not answer may still have the old data.
    stop_together(&mut rack.boards[1..]);
    rack.boards[0].stop();
    rack.boards[0].start();
    std::thread::sleep(Duration::from_secs(3));
    assert!(waits(&rack.boards[0]));

    for board in &mut rack.boards[1..] {
        empty(&board.data());
        board.start();
    }
    assert_eq!(serving(&rack.boards, None), 0);
    wait_for_equal_copies(&rack.boards);
    stop_together(&mut rack.boards);
    assert_eq!(rack.boards[1].ask(&["state", "list"]), state);
}

/// Starts a cluster of three boards, and a subscriber to its results.
fn begin() -> Option<(Rack, Subscriber)> {
    let mut rack = Rack::build()?;
    rack.start();
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    let subscriber = Subscriber::start(rack.broker.port, version, "subscriber", "out/#", qos);
    Some((rack, subscriber))
}

fn recover(board: &Node, arguments: &[&str]) -> Output {
    board.command(&[&["cluster", "recover"], arguments].concat())
}

fn says(output: &Output, words: &str) -> bool {
    !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(words)
}

/// The cluster part of a board's status; null while the board restarts.
fn cluster(board: &Node) -> serde_json::Value {
    let status = serde_json::from_slice::<serde_json::Value>(&board.command(&["status", "--json"]).stdout);
    status.map(|status| status["node"]["cluster"].clone()).unwrap_or_default()
}

fn set_aside(board: &Node) -> Option<PathBuf> {
    cluster(board)["set_aside"][0].as_str().map(PathBuf::from)
}

/// Empties a directory without removing it, because it may be a mount point.
fn empty(directory: &Path) {
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap().is_dir() {
            true => std::fs::remove_dir_all(entry.path()).unwrap(),
            false => std::fs::remove_file(entry.path()).unwrap(),
        }
    }
}
