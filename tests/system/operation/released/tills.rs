//! Message ids with fingerprints, indexed and quiet dead letters, a held class, and a question to a function.
//! The node was ended by SIGKILL. Its program is `tests/released/5141983/tills/app.py`, in which the gate's
//! field was renamed before the last start.

use std::collections::BTreeSet;
use std::path::Path;

use super::python::{MODULE, path_with_sdk};
use super::unpack;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::wait_until;

const ARCHIVES: [&str; 2] = ["5141983/tills", "9552750/tills"];

/// The till has counted a burst of 200 sales of one cent, of which all but the last few are archived. A last
/// sale of 7 cents has reused the id `s199`.
#[test]
fn the_ids_of_a_burst_tell_a_repeat_from_a_reuse() {
    for archive in ARCHIVES {
        let port = free_port();
        let Some(mut node) = start(archive, port) else { return };

        let repeats = (0..200).map(|number| (number, 1));
        let sales = repeats.chain([(199, 7), (3, 30), (200, 1_000)]).map(|(number, cents)| ToPublish {
            topic: "sale/a".to_owned(),
            payload: format!(r#"{{"uuid": "s{number}", "cents": {cents}}}"#).into(),
            properties: Vec::new(),
        });
        publish(Pace::new(port, 1_000), sales.collect()).join().unwrap();
        await_count(&node, "shop/till", "a", 1_200);

        let quiet = node.ask(&["dlq", "list", "--reason", "reused-quiet"]);
        for letter in quiet["letters"].as_array().unwrap() {
            let retried = node.command(&["dlq", "retry", letter["key"].as_str().unwrap()]);
            assert!(retried.status.success(), "{retried:?}");
        }
        await_count(&node, "shop/till", "a", 1_237);
        node.stop();
    }
}

/// The scale has rejected the weights 0 to 1099, which are more than the index in memory holds.
#[test]
fn each_indexed_dead_letter_is_listed_and_can_be_dropped() {
    for archive in ARCHIVES {
        let Some(mut node) = start(archive, free_port()) else { return };

        let first = node.ask(&["dlq", "list", "--type", "shop/scale", "--max", "600"]);
        let after = first["next"].as_str().unwrap();
        let second = node.ask(&["dlq", "list", "--type", "shop/scale", "--max", "600", "--after", after]);
        let letters = [first, second].map(|page| page["letters"].as_array().unwrap().clone()).concat();
        let reasons: BTreeSet<_> = letters.iter().map(|letter| letter["reason"].as_str().unwrap()).collect();
        assert_eq!((letters.len(), reasons.len()), (1_100, 1_100));

        let dropped = node.command(&["dlq", "drop", "--type", "shop/scale", "--yes"]);
        assert!(dropped.status.success(), "{dropped:?}");
        node.stop();
        assert!(node.dead_letters().is_empty());
    }
}

/// The gate had opened five times before the edit, and a message for two more waits.
#[test]
fn a_held_class_waits_until_its_state_is_renamed() {
    for archive in ARCHIVES {
        let Some(mut node) = start(archive, free_port()) else { return };
        await_count(&node, "shop/cart", "ada", 900);
        assert_eq!(node.counts_of("shop/gate")["north"], 5);

        let renamed = node.command(&["state", "rename", "shop/gate", "opened", "passes"]);
        assert!(renamed.status.success(), "{renamed:?}");
        await_count(&node, "shop/gate", "north", 7);
        node.stop();
    }
}

/// The cart has asked for the price of `tea`, which is 300, and its continuation takes that three times.
#[test]
fn a_waiting_question_to_a_function_is_continued() {
    for archive in ARCHIVES {
        let Some(mut node) = start(archive, free_port()) else { return };
        await_count(&node, "shop/cart", "ada", 900);
        node.stop();
        assert!(node.ask(&["timers"])["timers"].as_array().unwrap().is_empty());
    }
}

fn start(archive: &str, port: u16) -> Option<Node> {
    let path = path_with_sdk()?;
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &["--page", "off"]);
    unpack(archive, &node);

    node.start_with(&[("PATH", &path), ("PYTHONPATH", MODULE), ("PORT", &port.to_string())]);
    node.wait_ready();
    Some(node)
}

fn await_count(node: &Node, function_type: &str, id: &str, count: u64) {
    let what = format!("{function_type} has counted {count}");
    wait_until(&what, 4 * WAIT_MAX, || node.counts_of(function_type).get(id) == Some(&count));
}
