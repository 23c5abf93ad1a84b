//! Carried continuations and timed removals, which `tests/released/make_carried.py` ended by SIGKILL. Their
//! program is `tests/released/54eec73/carried/app.py`.

use std::path::Path;

use serde_json::Value;

use super::python::{MODULE, path_with_sdk};
use super::{json_state, released, unpack};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

/// In the first sample, the article `rum` has stored the till's tickets whole. In the others, they are short.
const ARCHIVES: [&str; 4] = ["54eec73/carried", "fab3bac/carried", "5141983/carried", "9552750/carried"];

/// The till has asked two articles 150 times each, and these have passed each question on to the supplier.
/// Each of the three has stored its first 100 continuations, and its other questions carry theirs.
#[test]
fn each_question_that_was_passed_on_is_continued_once() {
    for archive in ARCHIVES {
        let Some(states) = final_states(archive) else { return };

        let mut lines = texts(&states, "a", "lines");
        // The answers of different articles have no mutual order.
        lines.sort_by_key(|line| line.contains("rum"));
        let line_of =
            |count| format!("{count} {} {}", if count < 150 { "tea" } else { "rum" }, 2 * count + 1);
        assert_eq!(lines, Vec::from_iter((0..300).map(line_of)));

        assert_eq!(names_of(&states, "a"), ["lines"]);
        assert!(names_of(&states, "tea").is_empty() && names_of(&states, "rum").is_empty(), "{states}");
    }
}

/// The mailbox of the charger `east` has a closed window, the removal that follows it, and then the beginning
/// of the next session. The desk's timer for the charger `west` is still set, and its window is open.
#[test]
fn a_removal_follows_the_windows_and_leaves_the_next_session() {
    for archive in ARCHIVES {
        let Some(states) = final_states(archive) else { return };

        let mut notes = texts(&states, "main", "notes");
        notes.sort();
        assert_eq!(notes, ["east 3", "west 4"]);

        assert_eq!(names_of(&states, "east"), ["user"]);
        assert!(names_of(&states, "west").is_empty(), "{states}");
    }
}

/// Runs the sample until nothing is left to do. Returns the answer of `state list`.
fn final_states(archive: &str) -> Option<Value> {
    let path = path_with_sdk()?;
    let read = |name| std::fs::read_to_string(released("54eec73/carried").join(name)).unwrap();
    let mut node =
        Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &read("module.yaml"), &["--page", "off"]);
    node.write_file("app.py", &read("app.py"));
    unpack(archive, &node);

    node.start_with(&[("PATH", &path), ("PYTHONPATH", MODULE)]);
    node.wait_ready();
    wait_until("no timer or message is left", 4 * WAIT_MAX, || is_at_rest(&node.status().0));
    assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());

    node.stop();
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
    Some(node.ask(&["state", "list"]))
}

fn is_at_rest(status: &Value) -> bool {
    let Some(workers) = status["workers"].as_array() else { return false };
    let counts = ["messages_delayed", "messages_waiting", "messages_spilled", "calls_out"];
    let is_idle = |worker: &Value| counts.iter().all(|count| worker[count] == 0);
    !workers.is_empty() && workers.iter().all(is_idle)
}

fn texts(states: &Value, id: &str, name: &str) -> Vec<String> {
    serde_json::from_value(json_state(states, id, name)).unwrap()
}

/// Returns the names of the states of this id.
fn names_of<'a>(states: &'a Value, id: &str) -> Vec<&'a str> {
    let entries = states["entries"].as_array().unwrap().iter();
    entries.filter(|entry| entry["id"] == id).map(|entry| entry["name"].as_str().unwrap()).collect()
}
