//! Windows and schedules of 8a4b1a8, which `tests/released/make_time.py` ended by SIGKILL. Their program is
//! `tests/released/8a4b1a8/time/app.py`.
//!
//! The node ran in Tokyo at noon on 1 January 2026. The schedules end on the next day, so the tests find the
//! same ticks on any later date.

use std::path::Path;

use super::python::{MODULE, path_with_sdk};
use super::{json_state, released, unpack};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

/// The meter's first hour has overtaken a bill and a reading, so its tombstone waits behind them. The first
/// poll follows in the mailbox, and the second one waits in the progress of its schedule.
#[test]
fn a_mailbox_with_a_tombstone_and_a_waiting_tick_continue() {
    let Some(events) = events_until("poll 12:00:05", "attic", "Asia/Tokyo") else { return };
    assert_eq!(events, ["hour 3", "bill", "hour 4", "poll 12:00:00", "poll 12:00:05"]);
}

/// Without the stored offset, noon of 1 January in Berlin would count as missed.
#[test]
fn a_daily_tick_is_not_repeated_in_a_zone_further_west() {
    let last = "2026-01-02T12:00:00+01:00";
    let Some(events) = events_until(last, "tower", "Europe/Berlin") else { return };
    assert_eq!(events, ["2026-01-01T12:00:00+09:00", last]);
}

/// Runs the sample in this zone until the object `id` has noted `last`. Returns all that it has noted.
fn events_until(last: &str, id: &str, zone: &str) -> Option<Vec<String>> {
    let path = path_with_sdk()?;
    let read = |name| std::fs::read_to_string(released("8a4b1a8/time").join(name)).unwrap();
    let mut node =
        Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &read("module.yaml"), &["--page", "off"]);
    node.write_file("app.py", &read("app.py"));
    unpack("8a4b1a8/time", &node);

    node.start_with(&[("PATH", &path), ("PYTHONPATH", MODULE), ("ZONE", zone)]);
    node.wait_ready();
    wait_until(last, 4 * WAIT_MAX, || events_of(&node, id).iter().any(|event| event == last));
    assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());

    node.stop();
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
    Some(events_of(&node, id))
}

fn events_of(node: &Node, id: &str) -> Vec<String> {
    serde_json::from_value(json_state(&node.ask(&["state", "list"]), id, "events")).unwrap()
}
