//! The data of three boards with waiting results, which were all ended by SIGKILL.
//!
//! The meter `attic` has counted to 50 on two outputs and two fields. The broker has the values 1 to 10, and
//! was away for the others. Another board took over after 30, so two leaders have written the results.

use std::path::Path;
use std::time::Duration;

use super::python::{MODULE, path_with_sdk};
use super::{has_sent_all, tar, unpack_folder};
use crate::support::boards::{self, logs, serving, stop_together, wait_for_equal_copies};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

/// Those of 0.1.2 note that all members have its features, and have a crossing field in the outputs' outbox.
const ARCHIVES: [&str; 4] = ["da97ada/cluster", "fab3bac/cluster", "5141983/cluster", "9552750/cluster"];
const OUTPUTS: [&str; 2] = ["home/alarm/attic", "valve/attic"];
const FIELDS: [&str; 2] = ["total/attic", "home/attic/power"];

#[test]
fn three_boards_send_each_waiting_result_once_and_in_order() {
    for archive in ARCHIVES {
        assert_cluster_is_whole(archive, &[0, 1, 2]);
    }
}

/// Each board is absent once, so that another one must have a whole copy.
#[test]
fn any_two_boards_have_all_waiting_results() {
    for archive in ARCHIVES {
        for present in [[0, 1], [0, 2], [1, 2]] {
            assert_cluster_is_whole(archive, &present);
        }
    }
}

/// Starts the boards with these numbers, and lets the meter count on to 60.
fn assert_cluster_is_whole(archive: &str, present: &[usize]) {
    let Some(path) = path_with_sdk() else { return };
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "s", "#", Qos::ExactlyOnce);

    let mut boards = boards_of(archive, present);
    let address = format!("127.0.0.1:{}", broker.port);
    for board in &mut boards {
        board.start_with(&[("PATH", &path), ("PYTHONPATH", MODULE), ("BROKER", &address)]);
    }
    boards.iter_mut().for_each(Node::wait_ready);
    let leader = &boards[serving(&boards, None)];
    subscriber.wait_for(4 * 40, 4 * WAIT_MAX, Duration::ZERO);

    let called = leader.command(&["call", "home/meter", "attic", "count_to", "60", "--yes"]);
    assert!(called.status.success(), "{called:?}");
    wait_until("each topic has its last value", 4 * WAIT_MAX, || {
        subscriber.records().iter().filter(|record| record.text() == "60").count() >= 4
            && has_sent_all(leader)
    });

    let records = subscriber.records();
    let expected = Vec::from_iter((11..=60).map(|number| number.to_string()));
    for topic in OUTPUTS.into_iter().chain(FIELDS) {
        let texts = records.iter().filter(|record| record.topic == topic).map(|record| record.text());
        assert_eq!(Vec::from_iter(texts), expected, "{topic}\n{}", logs(&boards));
    }
    let topics = records.iter().map(|record| record.topic.as_str()).filter(|topic| OUTPUTS.contains(topic));
    assert_eq!(Vec::from_iter(topics), OUTPUTS.repeat(50), "the outputs keep the order of their calls");

    assert!(leader.dead_letters().is_empty(), "{}", logs(&boards));
    wait_for_equal_copies(&boards);
    for board in &boards {
        assert!(board.status().0["node"]["degraded"].is_null(), "{}", board.log_tail());
    }
    stop_together(&mut boards);
}

/// Returns the stopped boards with these numbers. They have other ports than in the sample, and another key.
fn boards_of(archive: &str, present: &[usize]) -> Vec<Node> {
    let module = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n";
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let all = boards::with_binary(Path::new(env!("CARGO_BIN_EXE_fogfun")), module, &places);

    let mut boards = Vec::new();
    for (number, mut board) in all.into_iter().enumerate().filter(|(number, _)| present.contains(number)) {
        unpack_folder(archive, &format!("board{number}"), &board);
        assert!(tar(archive, &board).arg("app.py").status().unwrap().success());
        board.add_arguments(&["--page", "off"]);
        boards.push(board);
    }
    boards
}
