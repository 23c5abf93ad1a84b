//! The data of an output to a function, and the message ids of a method. The node was ended by SIGKILL.
//!
//! The till `a` has counted five sales of 1 to 5 cents, with the message ids `s1` to `s5`. Its output's
//! function was failing. So the first result is a dead letter that keeps its key, and the others wait.

use std::path::Path;

use super::python::{MODULE, path_with_sdk};
use super::unpack;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::wait_until;

const ARCHIVES: [&str; 3] = ["fab3bac/books", "5141983/books", "9552750/books"];

/// The file `expected` has the rows that the sample's commit writes when it continues. With another key, a
/// database that already has a row would store it again.
#[test]
fn waiting_results_and_a_retried_dead_letter_keep_their_keys() {
    ARCHIVES.into_iter().for_each(assert_keys_are_kept);
}

fn assert_keys_are_kept(archive: &str) {
    let Some(mut node) = start(archive, free_port()) else { return };
    await_rows(&node, 4);
    assert_eq!(node.dead_letters().len(), 1, "{}", node.log_tail());

    let retried = node.command(&["dlq", "retry", "--type", "fogfun/session", "--yes"]);
    assert!(retried.status.success(), "{retried:?}");
    let rows = await_rows(&node, 5);
    assert_eq!(values_of(&rows), ["2", "3", "4", "5", "1"]);
    assert_eq!(rows, read(&node, "expected"), "{}", node.log_tail());

    assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());
    node.stop();
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
}

#[test]
fn a_method_drops_the_repeats_of_stored_message_ids() {
    ARCHIVES.into_iter().for_each(assert_repeats_are_dropped);
}

fn assert_repeats_are_dropped(archive: &str) {
    let port = free_port();
    let Some(mut node) = start(archive, port) else { return };

    let sales = (1..=6).map(|cents| ToPublish {
        topic: "sale/a".to_owned(),
        payload: format!(r#"{{"uuid": "s{cents}", "cents": {cents}}}"#).into(),
        properties: Vec::new(),
    });
    publish(Pace::new(port, 10), sales.collect()).join().unwrap();

    assert_eq!(values_of(&await_rows(&node, 5)), ["2", "3", "4", "5", "6"], "{}", node.log_tail());
    node.stop();
    assert_eq!(node.counts_of("shop/till")["a"], 21);
}

fn start(archive: &str, port: u16) -> Option<Node> {
    let path = path_with_sdk()?;
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &["--page", "off"]);
    unpack(archive, &node);
    node.write_file("rows", "");

    node.start_with(&[("PATH", &path), ("PYTHONPATH", MODULE), ("PORT", &port.to_string())]);
    node.wait_ready();
    Some(node)
}

/// Waits until the function has written `count` lines, each with an id, a value and a key.
fn await_rows(node: &Node, count: usize) -> String {
    wait_until("the rows are written", 4 * WAIT_MAX, || read(node, "rows").matches('\n').count() >= count);
    read(node, "rows")
}

fn values_of(rows: &str) -> Vec<&str> {
    rows.lines().map(|row| row.split(' ').nth(1).unwrap()).collect()
}

fn read(node: &Node, name: &str) -> String {
    std::fs::read_to_string(node.module_path().with_file_name(name)).unwrap()
}
