//! Promise: every field of `status --json` keeps its path and its type.
//!
//! `tests/golden/status` has one line per path, with the types of its values. `*` stands for any list index.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::trouble::{self, Rig};
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

/// Objects whose keys are kinds of events and names of boards.
const KEYED_BY_DATA: [&str; 2] = ["/node/events", "/node/cluster/links/not_reached"];

/// The kinds of values that were seen at each path. `null` counts only where nothing else was seen.
#[derive(Default)]
struct Shape(BTreeMap<String, BTreeSet<&'static str>>);

impl Shape {
    fn add(&mut self, path: &str, value: &Value) {
        let kind = match value {
            // This is set only until the broker answers, which a test may miss.
            Value::Null if path.ends_with("/silent_since_ms") => "number",
            // These are set only while a commit or a result is under way.
            Value::Null if path.ends_with("/committing_since_ms") => "number",
            Value::Null if path.ends_with("/unmoved_since_ms") => "number",
            // This is present only until the broker answers, too.
            Value::Bool(true) if path.ends_with("/subscribing") => return,
            Value::Null => "null",
            Value::Bool(_) => "flag",
            Value::Number(_) => "number",
            Value::String(_) => "text",
            // This list is filled only until gossip has spread a board's loss, which a test may miss.
            Value::Array(items) if path.ends_with("/heard_by") => {
                assert!(items.iter().all(Value::is_string), "{path}: {value}");
                "list"
            }
            Value::Array(items) => {
                items.iter().for_each(|item| self.add(&format!("{path}/*"), item));
                "list"
            }
            Value::Object(_) if KEYED_BY_DATA.contains(&path) => "object",
            Value::Object(fields) => {
                // These are present only for a moment after a start, which a test may miss.
                let fields =
                    fields.iter().filter(|(name, _)| *name != "timers_wait_for" && *name != "timers_held");
                fields.for_each(|(name, value)| self.add(&format!("{path}/{name}"), value));
                "object"
            }
        };
        self.0.entry(path.to_owned()).or_default().insert(kind);
    }

    fn lines(&self) -> Vec<String> {
        let line = |(path, kinds): (&String, &BTreeSet<&'static str>)| {
            let kinds: Vec<_> =
                kinds.iter().copied().filter(|kind| kinds.len() == 1 || *kind != "null").collect();
            format!("{path}: {}", kinds.join(", "))
        };
        self.0.iter().map(line).collect()
    }

    /// Polls the status until its shape equals the golden file, because some fields appear only later.
    fn becomes(mut self, name: &str, node: &Node) {
        let path = format!("{}/tests/golden/status/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let expected = std::fs::read_to_string(&path).unwrap_or_default();
        let expected: Vec<&str> = expected.lines().collect();
        let begin = Instant::now();
        loop {
            self.add("", &node.status().0);
            let found = self.lines();
            if found == expected {
                return;
            }
            if begin.elapsed() > WAIT_MAX {
                let missing = expected.iter().filter(|line| !found.iter().any(|other| other == **line));
                let new = found.iter().filter(|line| !expected.contains(&&***line));
                let missing = missing.map(|line| format!("- {line}\n"));
                let differences: String = missing.chain(new.map(|line| format!("+ {line}\n"))).collect();
                panic!("{path} differs:\n{differences}{}", node.log_tail());
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

#[test]
fn a_node_alone() {
    // The endpoint hangs at first, and is down later.
    let endpoint = std::net::TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    let more = format!(
        "---\n\
         kind: io.statefun.endpoints.v2/http\n\
         spec:\n  \
           functions: away/*\n  \
           urlPathTemplate: http://127.0.0.1:{}/f\n",
        endpoint.local_addr().unwrap().port()
    );
    let to_both = "- trouble/count\n        - away/f\n";
    let module = |text: String| text.replace("- trouble/count\n", to_both) + &more;
    let Some(mut rig) = Rig::start_with("", "", module) else { return };
    rig.node.stop();
    let snapshots = rig.node.data().with_file_name("snapshots");
    std::fs::create_dir_all(&snapshots).unwrap();
    rig.node.set_arguments(&["--snapshots", snapshots.to_str().unwrap()]);
    let start_with_later = |node: &mut Node| {
        node.start_with(&[("TROUBLE_LATER", "1")]);
        node.wait_ready();
    };
    start_with_later(&mut rig.node);
    rig.send(&[("a", "1"), ("b", "fail")]);
    rig.wait_status("a call", |status| status["workers"][0]["endpoints"][0]["unanswered_since_ms"].is_u64());
    let mut shape = Shape::default();
    shape.add("", &status_with_timer(&rig));
    drop(endpoint);
    rig.node.stop();
    wait_until("the node stops before a timer is due", WAIT_MAX, || {
        let has_timer = rig.node.ask(&["timers"])["timers"][0].is_object();
        if !has_timer {
            start_with_later(&mut rig.node);
            status_with_timer(&rig);
            rig.node.stop();
        }
        has_timer
    });
    // The next version has no such function, and the broker goes away.
    rig.node.start();
    rig.wait_status("it is connected", is_connected);
    rig.broker.stop();
    shape.becomes("alone", &rig.node);
}

#[test]
fn boards_of_a_cluster() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let version = Version::Mqtt5;
    let qos = Qos::ExactlyOnce;
    let module = ModuleYaml { port: broker.port, version, qos, target: "counting/count", message_ids: false };
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::new("counting", &module.text(), &places);
    for board in &mut boards {
        let arguments = board.set_arguments::<&str>(&[]);
        board.set_arguments(&[arguments, ["--compare-every", "9"].map(str::to_owned).into()].concat());
    }
    boards[0].start();
    Shape::default().becomes("founding", &boards[0]);
    boards[1..].iter_mut().for_each(Node::start);
    serving(&boards, None);
    wait_for_equal_copies(&boards);
    let is_compared = |board: &Node| board.status().0["node"]["cluster"]["compared"].is_object();
    wait_until("the copies are compared", WAIT_MAX, || boards.iter().all(is_compared));
    // The leader may change while the boards wait for the comparison.
    let leader = serving(&boards, None);
    wait_until("it is connected", WAIT_MAX, || is_connected(&boards[leader].status().0));
    boards[(leader + 1) % 3].kill();
    Shape::default().becomes("leader", &boards[leader]);
    Shape::default().becomes("follower", &boards[(leader + 2) % 3]);
}

/// Sets timers until the status shows one. It shows a timer only between its commit and its due time.
fn status_with_timer(rig: &Rig) -> Value {
    let mut status = Value::Null;
    wait_until("a timer", WAIT_MAX, || {
        rig.send(&[("c", "later")]);
        std::thread::sleep(Duration::from_millis(200));
        status = rig.node.status().0;
        status["workers"][0]["next_timers"][0].is_object()
    });
    status
}

fn is_connected(status: &Value) -> bool {
    trouble::sessions(status).all(|session| session["connection"] == "connected")
}
