//! The data of an application of classes: fields, timers, a journal and a replay file.
//!
//! The meter `attic` has ten readings of 1 to 10 kWh in a list of dataclasses, an overdue timer with a key
//! and arguments, and a timer for the year 2099. The node was ended by SIGKILL, so its journal has only the
//! first five readings.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::python::{MODULE, path_with_sdk};
use super::unpack;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const ARCHIVES: [&str; 10] = [
    "ef6d19e/classes",
    "b7648e9/classes",
    "8ab88cc/classes",
    "0d7a165/classes",
    "da97ada/classes",
    "8a4b1a8/classes",
    "54eec73/classes",
    "fab3bac/classes",
    "5141983/classes",
    "9552750/classes",
];

fn meter(archive: &str) -> Node {
    let node = Node::new(Path::new(FOGFUN), "", &["--page", "off"]);
    unpack(archive, &node);
    node
}

#[test]
fn fields_and_timers_of_a_class_are_whole() {
    let Some(path) = path_with_sdk() else { return };
    let path = path.as_str();
    // Each node is idle for about 20 s before its overdue timer fires, so the nodes run side by side.
    std::thread::scope(|scope| {
        for archive in ARCHIVES {
            scope.spawn(move || assert_meter_is_whole(archive, path));
        }
    });
}

fn assert_meter_is_whole(archive: &str, path: &str) {
    let port = free_port();
    let mut node = meter(archive);
    node.start_with(&[("PATH", path), ("PYTHONPATH", MODULE), ("PORT", &port.to_string())]);
    node.wait_ready();

    // The report is retained, so the subscriber may come after the timer.
    let reports = Subscriber::start(port, Version::Mqtt5, "s", "report/#", Qos::ExactlyOnce);
    let reports = reports.wait_for(1, 2 * WAIT_MAX, Duration::from_millis(100));
    let reports: Vec<_> = reports.iter().map(|report| (report.topic.as_str(), report.text())).collect();
    assert_eq!(reports, [("report/attic", "10 55.0 10.0 1780308000 7")], "{}", node.log_tail());

    let timers = || node.ask(&["timers"])["timers"].as_array().unwrap().len();
    assert_eq!(timers(), 1);
    let end = ToPublish { topic: "end/attic".to_owned(), payload: "now".into(), properties: Vec::new() };
    publish(Pace::new(port, 10), vec![end]).join().unwrap();
    wait_until("the released timer is cancelled", WAIT_MAX, || timers() == 0);
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
    assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());
    node.stop();
}

#[test]
fn a_released_journal_is_read() {
    for archive in ARCHIVES {
        let output = meter(archive).command(&["why", "home/meter", "attic", "--full"]);
        assert!(output.status.success(), "{output:?}");
        let calls = String::from_utf8(output.stdout).unwrap();
        assert_eq!(calls.matches("meter/attic: reading(").count(), 5, "{calls}");
        for change in ["1 → 3", "3 → 6", "6 → 10", "10 → 15"] {
            assert!(calls.contains(&format!("total: {change}")), "{calls}");
        }
    }
}

#[test]
fn a_released_replay_file_and_journal_find_no_difference() {
    let Some(path) = path_with_sdk() else { return };
    for archive in ARCHIVES {
        let node = meter(archive);
        for arguments in [&["replay", "night.replay"][..], &["replay"]] {
            let output = Command::new(FOGFUN)
                .args(arguments)
                .current_dir(node.data().parent().unwrap())
                .env("PATH", &path)
                .env("PYTHONPATH", MODULE)
                .env("PORT", free_port().to_string())
                .output()
                .unwrap();
            let said = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && said.contains("5 records replayed"), "{output:?}");
        }
    }
}
