//! Promise: the data of every released version opens completely, without manual steps.
//!
//! The fridge example of the first three commits wrote `tests/released/COMMIT/fridges.tar.gz` (see
//! `tests/released/make`), and was ended by SIGKILL. Each of three fridges has the number of readings in the
//! file `readings`. The attic has one more, which was too warm and whose alarm was never published. The
//! kitchen also has one more, whose alarm is a pending timer. One reading of the cellar is a dead letter.

mod books;
mod carried;
mod classes;
mod cluster;
mod connectors;
mod objects;
mod outputs;
mod python;
mod questions;
mod rentals;
mod sites;
mod tills;
mod time;
mod web_service;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use crate::support;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};

/// One released commit per storage format.
const RELEASED: [&str; 3] = ["6b05614", "251d80b", "35cf874"];

/// The commit whose programs and names must keep working.
const LAST_RELEASE: &str = "9552750";

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

fn read_of_last_release(name: &str) -> String {
    std::fs::read_to_string(released(LAST_RELEASE).join(name)).unwrap()
}

/// Unpacks a released data directory. Returns a stopped node on it, and the readings per fridge.
fn node(commit: &str, binary: &Path) -> (Node, u64) {
    let module = std::fs::read_to_string(released("251d80b/fridge/module.yaml")).unwrap();
    let node = Node::new(binary, &module, &[]);
    unpack(&format!("{commit}/fridges"), &node);
    let readings = std::fs::read_to_string(node.data().with_file_name("readings")).unwrap();
    (node, readings.trim().parse().unwrap())
}

/// Unpacks `tests/released/NAME.tar.gz` into the node's directory.
fn unpack(name: &str, node: &Node) {
    assert!(tar(name, node).status().unwrap().success());
}

/// Unpacks the contents of one folder of `tests/released/NAME.tar.gz` into the node's directory.
fn unpack_folder(name: &str, folder: &str, node: &Node) {
    assert!(tar(name, node).args(["--strip-components=1", folder]).status().unwrap().success());
}

fn tar(name: &str, node: &Node) -> Command {
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(released(&format!("{name}.tar.gz"))).arg("-C").arg(node.data().parent().unwrap());
    tar
}

/// Finds a state in the answer of `state list`.
fn json_state(states: &Value, id: &str, name: &str) -> Value {
    let entries = states["entries"].as_array().unwrap();
    let entry = entries.iter().find(|entry| entry["id"] == id && entry["name"] == name);
    let bytes = entry.unwrap_or_else(|| panic!("{id} {name}: {states}"))["value"]["bytes"].as_str();
    serde_json::from_slice(&BASE64_STANDARD.decode(bytes.unwrap().as_bytes()).unwrap()).unwrap()
}

fn stock(commit: &str) -> (Node, u64) {
    node(commit, Path::new(env!("CARGO_BIN_EXE_fogfun")))
}

/// Asserts that a stopped node's directory has all the released data.
fn assert_whole(node: &Node, readings: u64) {
    let states = node.ask(&["state", "list"]);
    let state = |id: &str, name: &str| json_state(&states, id, name);
    let counts = ["attic", "cellar", "kitchen"].map(|id| state(id, "statistics")["count"].as_u64().unwrap());
    assert_eq!(counts, [readings + 1, readings, readings + 1]);
    assert_eq!([state("attic", "warmth"), state("kitchen", "warmth")], ["Alarmed", "Warm"]);
    let timers = node.ask(&["timers"]);
    assert_eq!((&timers["timers"][0]["id"], &timers["timers"][1]), (&"kitchen".into(), &Value::Null));
    let letters = node.dead_letters();
    assert!(letters.len() == 1 && letters[0].reason.contains("no number"), "{letters:?}");
    let (status, exit) = node.status();
    assert_eq!((exit, &status["node"]["degraded"]), (Some(0), &Value::Null), "{status}");
}

/// The answer of `doctor`. Its exit code also judges this machine, whose `/tmp` may be in RAM.
fn findings_of(node: &Node) -> Value {
    let output = node.command(&["doctor", "--json"]);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

fn has_sent_all(node: &Node) -> bool {
    let (status, _) = node.status();
    let workers = status["workers"].as_array().unwrap();
    let mut sessions = workers.iter().flat_map(|worker| worker["sessions"].as_array().unwrap());
    sessions.all(|session| session["outbox_entries"] == 0)
}

/// Every file's bytes, by name.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(self::files(&path));
        } else {
            files.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    files
}

#[test]
fn the_sample_of_35cf874_has_a_compressed_frame() {
    assert!(support::segments::has_compressed_frame(&stock("35cf874").0.data().join("log")));
}

#[test]
fn a_released_directory_is_read_as_it_is() {
    for commit in RELEASED {
        let (node, readings) = stock(commit);
        let before = files(&node.data());
        assert_whole(&node, readings);
        let findings = findings_of(&node);
        let is_base = |finding: &&Value| finding["check"] == "base";
        let base = findings["findings"].as_array().unwrap().iter().find(is_base).unwrap();
        assert_eq!(base["verdict"], "ok", "{base}");
        assert!(files(&node.data()) == before, "{commit}: a question changes nothing");
    }
}

#[test]
fn a_snapshot_of_a_released_directory_is_whole() {
    for commit in RELEASED {
        let (node, readings) = stock(commit);
        let place = node.data().parent().unwrap().join("snapshots");
        std::fs::create_dir(&place).unwrap();
        let made = node.command(&["snapshot", "create", place.to_str().unwrap()]);
        assert!(made.status.success(), "{made:?}");
        assert_whole(&node, readings);
        let file = String::from_utf8(made.stdout).unwrap();
        std::fs::remove_dir_all(node.data()).unwrap();
        assert_eq!(node.command(&["snapshot", "restore", file.trim()]).status.code(), Some(0));
        assert_whole(&node, readings);
    }
}

/// Snapshots of released versions are in their archives. They were made before the last two readings.
#[test]
fn a_released_snapshot_restores() {
    for commit in RELEASED {
        let (node, readings) = stock(commit);
        let Ok(mut made) = std::fs::read_dir(node.data().parent().unwrap().join("snap")) else { continue };
        let file = made.next().unwrap().unwrap().path();
        std::fs::remove_dir_all(node.data()).unwrap();
        let restored = node.command(&["snapshot", "restore", file.to_str().unwrap()]);
        assert!(restored.status.success(), "{restored:?}");
        let states = node.ask(&["state", "list"]);
        let entries = states["entries"].as_array().unwrap();
        assert_eq!(entries.len(), 3, "{states}");
        for entry in entries {
            let bytes = entry["value"]["bytes"].as_str().unwrap().as_bytes();
            let text = String::from_utf8(BASE64_STANDARD.decode(bytes).unwrap()).unwrap();
            assert!(text.contains(&format!(r#""count":{readings},"#)), "{text}");
        }
        assert_eq!(node.dead_letters().len(), 1);
    }
}

/// Sessions survive too: the unpublished alarm and the timer's alarm each arrive once.
#[test]
fn a_node_goes_on_from_a_released_directory() {
    for commit in RELEASED {
        let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let listen =
            |id, filter| Subscriber::start(broker.port, Version::Mqtt5, id, filter, Qos::ExactlyOnce);
        let alarms = listen("alarms", "fridge/+/alarm");
        let statistics = listen("statistics", "fridge/cellar/statistics");
        let (mut node, readings) = node(commit, &example("fridge"));
        // A command, not a node, may be the first to open the directory with this version.
        node.command(&["state", "delete", "a/f", "x", "none"]);
        node.start_with(&[("BROKER", &format!("127.0.0.1:{}", broker.port))]);
        node.wait_ready();
        let told = alarms.wait_for(2, WAIT_MAX, Duration::from_millis(300));
        let mut told: Vec<_> = told.iter().map(|alarm| (alarm.topic.as_str(), alarm.text())).collect();
        told.sort_unstable();
        let expected = [
            ("fridge/attic/alarm", "alarm 1: 9.5 °C, warm for 5 s"),
            ("fridge/kitchen/alarm", "alarm 1: 8.5 °C, warm for 5 s"),
        ];
        assert_eq!(told, expected, "{}", node.log_tail());

        // A changed client id would lose the session's queue. The first version's client id has no identity.
        let identity = node.status().0["node"]["identity"].as_str().unwrap().to_owned();
        let end = if commit == "6b05614" { String::new() } else { format!("-{identity}") };
        support::wait_until("the ingress has subscribed", WAIT_MAX, || {
            broker.has_subscription(&format!("fogfun-example-fridges{end}"), "fridge/+/temperature")
        });
        let topic = "fridge/cellar/temperature".to_owned();
        let reading = ToPublish { topic, payload: "2.5".into(), properties: Vec::new() };
        publish(Pace::new(broker.port, 10), vec![reading]).join().unwrap();
        let counted = statistics.wait_for(1, WAIT_MAX, Duration::from_millis(300));
        let last: Value = serde_json::from_slice(&counted.last().unwrap().payload).unwrap();
        assert_eq!(last["count"], readings + 1, "{}", node.log_tail());
        node.stop();
    }
}

/// `names.txt` lists command-line options, JSON fields, metrics, and the event kinds of log and counters.
#[test]
fn names_of_the_last_release_keep_working() {
    let binary = env!("CARGO_BIN_EXE_fogfun");
    let names = read_of_last_release("names.txt");
    let mut missing = parse_names(&names);

    let mut helps = BTreeMap::new();
    missing.retain(|(kind, name)| {
        let (command, option) = name.split_once(" --").unwrap_or((name, "help"));
        let help = || String::from_utf8(run(binary, &[command, "--help"].join(" ")).stdout).unwrap();
        let help = helps.entry(command).or_insert_with(help);
        let option_lines = help.lines().filter(|line| line.trim_start().starts_with('-'));
        let mut options = option_lines.filter_map(|line| Some(line.split_once("--")?.1));
        *kind != "option" || !options.any(|line| line.split([' ', ',']).next() == Some(option))
    });
    let sources = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    let sources: Vec<_> =
        sources.into_values().map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).collect();
    missing.retain(|(kind, name)| {
        *kind != "event" || !sources.iter().any(|source| source.contains(&format!("\"{name}\"")))
    });
    let (at_rest, _) = stock("251d80b");
    for command in ["state list", "dlq list", "timers"] {
        let words: Vec<&str> = command.split(' ').collect();
        take_fields(&mut missing, command, "", &at_rest.ask(&words));
    }
    take_fields(&mut missing, "doctor", "", &findings_of(&at_rest));

    let port = free_port();
    let metrics = free_port();
    let module = read_of_last_release("names.yaml");
    let arguments = ["--page", "off", "--metrics", &format!("127.0.0.1:{metrics}")];
    let mut node = Node::new(Path::new(binary), &module, &arguments);
    node.write_file("authority.pem", include_str!("../../support/authority.pem"));
    node.start_with(&[("PORT", &port.to_string()), ("LISTENER", &free_port().to_string())]);
    node.wait_ready();
    let mut posted = begin_request(port, "POST /example/function/k HTTP/1.1");
    posted.write_all(b"content-type: text/plain\r\ncontent-length: 1\r\n\r\nx").unwrap();
    let begin = Instant::now();
    while !missing.is_empty() {
        assert!(begin.elapsed() < WAIT_MAX, "{missing:#?}\n{}", node.log_tail());
        take_fields(&mut missing, "status", "", &node.status().0);
        let boards = serde_json::from_slice(&node.command(&["cluster", "status", "--json"]).stdout);
        take_fields(&mut missing, "cluster status", "", &boards.unwrap_or_default());
        take_metrics(&mut missing, metrics);
        std::thread::sleep(Duration::from_millis(100));
    }
    let mut answer = String::new();
    posted.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 202"), "{answer}");
}

/// Returns the kind and the name of each line of a list such as `names.txt`.
fn parse_names(list: &str) -> BTreeSet<(&str, &str)> {
    list.lines().map(|line| line.split_once(' ').unwrap()).collect()
}

/// Sends the first lines of an HTTP request. The caller ends the head.
fn begin_request(port: u16, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(format!("{request}\r\nhost: x\r\nconnection: close\r\n").as_bytes()).unwrap();
    stream
}

fn run(binary: &str, arguments: &str) -> std::process::Output {
    Command::new(binary).args(arguments.split(' ')).output().unwrap()
}

/// Removes the metrics that a node serves at this port from `missing`.
fn take_metrics(missing: &mut BTreeSet<(&str, &str)>, port: u16) {
    let mut page = String::new();
    let mut stream = begin_request(port, "GET /metrics HTTP/1.1");
    stream.write_all(b"\r\n").unwrap();
    stream.read_to_string(&mut page).unwrap();
    missing.retain(|(kind, name)| *kind != "metric" || !page.contains(&format!("\n# TYPE {name} ")));
}

/// Removes the fields of `value` from `missing`.
fn take_fields(missing: &mut BTreeSet<(&str, &str)>, command: &str, path: &str, value: &Value) {
    let below: Vec<(String, &Value)> = match value {
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| (format!("{path}/{name}"), value)).collect()
        }
        Value::Array(items) => items.iter().map(|item| (format!("{path}/*"), item)).collect(),
        _ => return,
    };
    for (path, value) in below {
        let found = format!("{command} {path}");
        missing.retain(|(kind, name)| *kind != "field" || *name != found);
        take_fields(missing, command, &path, value);
    }
}
