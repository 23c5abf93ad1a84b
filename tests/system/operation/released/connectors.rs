//! The data of 638647f and later, which also has the keys of the listener, schedules, Kafka and Flink.
//!
//! The Fridge of each commit wrote its directories, and was ended by SIGKILL.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::{json_state, unpack};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

/// Unpacks an archive, which may bring its own module.yaml.
fn fridge_on(archive: &str) -> Node {
    let node = Node::new(&example("fridge"), "", &["--page", "off"]);
    unpack(archive, &node);
    node
}

/// Twelve fridges have 2,500 readings each, part in the base and part in the log. One more is warm.
#[test]
fn states_timer_dead_letter_and_snapshot_are_whole() {
    assert_fridges_are_whole("638647f/fridges");
    assert_fridges_are_whole("0b7a19d/fridges");
    assert_fridges_are_whole("ef6d19e/fridges");
    assert_fridges_are_whole("b7648e9/fridges");
    assert_fridges_are_whole("8ab88cc/fridges");
    assert_fridges_are_whole("0d7a165/fridges");
    assert_fridges_are_whole("da97ada/fridges");
    assert_fridges_are_whole("8a4b1a8/fridges");
    assert_fridges_are_whole("54eec73/fridges");
    assert_fridges_are_whole("fab3bac/fridges");
    assert_fridges_are_whole("5141983/fridges");
    assert_fridges_are_whole("9552750/fridges");
}

fn assert_fridges_are_whole(archive: &str) {
    let node = fridge_on(archive);
    let assert_counts = || {
        let states = node.ask(&["state", "list"]);
        for number in 1..=12 {
            assert_eq!(json_state(&states, &format!("f{number}"), "statistics")["count"], 2_500);
        }
    };
    assert_counts();
    assert_eq!(node.ask(&["timers"])["timers"][0]["id"], "warm");
    let letters = node.dead_letters();
    assert!(letters.len() == 1 && letters[0].reason.contains("`unavailable`"), "{letters:?}");
    assert_eq!(node.status().0["node"]["degraded"], Value::Null);

    let snapshot = std::fs::read_dir(node.data().with_file_name("snap")).unwrap().next().unwrap().unwrap();
    std::fs::remove_dir_all(node.data()).unwrap();
    let restored = node.command(&["snapshot", "restore", snapshot.path().to_str().unwrap()]);
    assert!(restored.status.success(), "{restored:?}");
    assert_counts();
}

/// The client `absent` has a persistent session with 30 queued results, and two values are retained.
#[test]
fn a_persistent_session_and_retained_values_are_whole() {
    assert_listener_is_whole("638647f/listener");
    assert_listener_is_whole("0b7a19d/listener");
    assert_listener_is_whole("ef6d19e/listener");
    assert_listener_is_whole("b7648e9/listener");
    assert_listener_is_whole("8ab88cc/listener");
    assert_listener_is_whole("0d7a165/listener");
    assert_listener_is_whole("da97ada/listener");
    assert_listener_is_whole("8a4b1a8/listener");
    assert_listener_is_whole("54eec73/listener");
    assert_listener_is_whole("fab3bac/listener");
    assert_listener_is_whole("5141983/listener");
    assert_listener_is_whole("9552750/listener");
}

fn assert_listener_is_whole(archive: &str) {
    let port = free_port();
    let mut node = fridge_on(archive);
    node.start_with(&[("PORT", &port.to_string())]);
    node.wait_ready();
    let quiet = Duration::from_millis(200);

    let absent = Subscriber::start(port, Version::Mqtt311, "absent", "unused", Qos::ExactlyOnce);
    let results = absent.wait_for(30, WAIT_MAX, quiet);
    let count = |payload: &[u8]| serde_json::from_slice::<Value>(payload).unwrap()["count"].as_u64().unwrap();
    let counts: Vec<u64> = results.iter().map(|result| count(&result.payload)).collect();
    assert_eq!(counts, Vec::from_iter(1..=30), "{}", node.log_tail());

    let newcomer = Subscriber::start(port, Version::Mqtt5, "new", "house/#", Qos::ExactlyOnce);
    let retained = newcomer.wait_for(2, WAIT_MAX, quiet);
    let mut retained: Vec<_> = retained.iter().map(|record| (record.topic.as_str(), record.text())).collect();
    retained.sort_unstable();
    assert_eq!(retained, [("house/door", "shut"), ("house/mode", "away")]);
    assert_eq!(node.status().0["node"]["degraded"], Value::Null);
}

/// `make_moved.py` wrote this directory. The application has moved to Flink with one state, and six ticks of
/// a schedule are dead letters. A test in `src/kafka/values.rs` reads its offset.
#[test]
fn a_moved_application_stays_on_flink_and_its_schedule_goes_on() {
    let mut node = fridge_on("638647f/moved");
    assert_eq!(node.dead_letters().len(), 6);
    let refusal = String::from_utf8(node.command(&["state", "list"]).stderr).unwrap();
    assert!(refusal.contains("has moved to Flink"), "{refusal}");

    let module = std::fs::read_to_string(node.module_path()).unwrap();
    node.set_module(&module.replace("every: 10 s", "every: 10 s, missed: all"));
    let absent = format!("127.0.0.1:{}", free_port());
    let started = Instant::now();
    node.start_with(&[("KAFKA", &absent), ("FUNCTIONS", &absent)]);
    node.wait_ready();
    let session = |name: &str| {
        let status = node.status().0;
        let workers = status["workers"].as_array().cloned().unwrap_or_default();
        let mut sessions = workers.iter().flat_map(|worker| worker["sessions"].as_array().unwrap());
        sessions.find(|session| session["name"] == name).cloned().unwrap_or_default()
    };
    // A schedule that had lost its last tick would send only those since this start.
    wait_until("the missed ticks are sent", 2 * WAIT_MAX, || {
        let sent = session("example/clock")["received"].as_u64().unwrap_or(0);
        started.elapsed().as_secs() / 10 + 2 < sent
    });
    let gateway = &session("fogfun/flink")["flink"];
    assert_eq!(gateway["step"], "moved", "{gateway}");
    assert_eq!(gateway["states"], 1, "{gateway}");
    assert_eq!(node.status().0["node"]["degraded"], Value::Null);
    assert!(!node.log().contains("unreadable"), "{}", node.log_tail());
}
