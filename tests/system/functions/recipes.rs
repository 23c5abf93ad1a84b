//! Promise: the recipes of the guide run on a real node as their pages have them, and through SIGKILL.
//!
//! Only their times are changed. Python's `test_recipes.py` checks their logic with the real times.

use std::path::Path;

use super::objects::{expect, run};
use super::stage::python;
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

const PAGE: &str = include_str!("../../../docs/guide/recipes.md");
const WINDOWS_PAGE: &str = include_str!("../../../docs/guide/windows.md");
const QUESTIONS_PAGE: &str = include_str!("../../../docs/guide/questions.md");

const PYTHON_MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/python");
/// The tests' `Node` always has a module.yaml.
const MODULE: &str = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n";

fn code(title: &str) -> &'static str {
    let heading = format!("# {title}\n");
    let (_, recipe) =
        [PAGE, WINDOWS_PAGE, QUESTIONS_PAGE].iter().find_map(|page| page.split_once(&heading)).unwrap();
    recipe.split_once("```python\n").unwrap().1.split_once("```").unwrap().0
}

fn node(title: &str) -> Node {
    let node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), MODULE, &["--page", "off"]);
    node.write_file("app.py", code(title));
    node
}

/// Returns a `PATH` whose `python3` has the SDK.
fn search_path() -> Option<String> {
    Some(format!("{}:{}", python()?.parent()?.display(), std::env::var("PATH").unwrap()))
}

struct Recipe {
    node: Node,
    subscriber: Subscriber,
    broker: Mosquitto,
    path: String,
}

impl Recipe {
    fn new(title: &str) -> Option<Self> {
        let path = search_path()?;
        let broker = Mosquitto::start(Tuning::Tuned)?;
        let node = node(title);
        let subscriber = Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "#", Qos::ExactlyOnce);
        Some(Self { node, subscriber, broker, path })
    }

    fn edit(&self, old: &str, new: &str) {
        let text = std::fs::read_to_string(self.node.module_path().with_file_name("app.py")).unwrap();
        assert!(text.contains(old), "app.py lacks `{old}`");
        self.node.write_file("app.py", &text.replace(old, new));
    }

    /// Starts the node, and waits until the broker has its subscription, if only from an earlier start.
    fn start(&mut self, filter: &str) {
        let broker = format!("127.0.0.1:{}", self.broker.port);
        self.node.start_with(&[("PATH", &self.path), ("PYTHONPATH", PYTHON_MODULE), ("BROKER", &broker)]);
        self.node.wait_ready();
        wait_until("the node has subscribed", WAIT_MAX, || self.broker.log().contains(filter));
    }

    fn send(&self, topic: &str, payload: &str) {
        let record =
            ToPublish { topic: topic.to_owned(), payload: payload.to_owned().into(), properties: Vec::new() };
        publish(Pace::new(self.broker.port, 100), vec![record]).join().unwrap();
    }

    /// Waits for the first payloads on a topic, and compares them.
    fn expect(&self, topic: &str, expected: &[&str]) {
        let payloads = || -> Vec<String> {
            let records = self.subscriber.records().into_iter().filter(|record| record.topic == topic);
            records.take(expected.len()).map(|record| record.text().to_owned()).collect()
        };
        wait_until(&format!("{topic} has {expected:?}"), WAIT_MAX, || payloads().len() == expected.len());
        assert_eq!(payloads(), expected, "{}", self.node.log_tail());
    }
}

#[test]
fn check_finds_nothing_in_any_recipe() {
    let Some(path) = search_path() else { return };
    let titles: Vec<&str> = PAGE.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    assert!(titles.len() >= 6, "{titles:?}");
    for title in titles {
        let node = node(title);
        let mut check = std::process::Command::new(env!("CARGO_BIN_EXE_fogfun"));
        check.env("PATH", &path).env("PYTHONPATH", PYTHON_MODULE).arg("check").arg(node.module_path());
        let needs_token = code(title).contains("HA_TOKEN");
        assert_eq!(check.env_remove("HA_TOKEN").output().unwrap().status.success(), !needs_token, "{title}");

        let output = check.env("HA_TOKEN", "token").output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success() && !said.contains("help:"), "{title}: {said}");
    }
}

#[test]
fn energy_adds_up_until_midnight_although_the_node_was_killed() {
    const FILTER: &str = "zigbee2mqtt/+/plug";
    /// Keeps the test from meeting a real midnight.
    const NEVER: &str = r#"cron="0 0 0 1 1 * 2099""#;
    let Some(mut recipe) = Recipe::new("Energy per day") else { return };
    recipe.edit(r#"cron="0 0 * * *""#, NEVER);
    recipe.start(FILTER);
    recipe.send("zigbee2mqtt/desk/plug", r#"{"energy": 10}"#);
    recipe.send("zigbee2mqtt/desk/plug", r#"{"energy": 10.5}"#);
    recipe.send("zigbee2mqtt/hall/plug", r#"{"energy": 3}"#);
    recipe.node.kill();
    recipe.send("zigbee2mqtt/desk/plug", r#"{"energy": 11.25}"#);
    recipe.send("zigbee2mqtt/hall/plug", r#"{"energy": 5}"#);
    recipe.start(FILTER);
    recipe.expect("home/desk/today", &["0", "0.5", "1.25"]);
    recipe.expect("home/hall/today", &["0", "2"]);
    recipe.node.kill();
    recipe.edit(NEVER, "every=1");
    recipe.start(FILTER);
    recipe.expect("home/desk/today", &["0", "0.5", "1.25", "0"]);
    recipe.expect("home/hall/today", &["0", "2", "0"]);
}

#[test]
fn the_light_goes_off_although_the_node_was_killed() {
    const FILTER: &str = "zigbee2mqtt/+/motion";
    let Some(mut recipe) = Recipe::new("A motion light") else { return };
    recipe.edit("(120)", "(3)");
    // On a busy machine, the first motion may wait longer than 10 s for Python. So only `queued` counts here.
    recipe.edit("is_older_than(10)", "is_older_than(600)");
    recipe.start(FILTER);
    recipe.send("zigbee2mqtt/hall/motion", r#"{"occupancy": true}"#);
    recipe.expect("home/hall/lit", &["true"]);
    recipe.node.kill();
    // A queued motion switches nothing on.
    recipe.send("zigbee2mqtt/attic/motion", r#"{"occupancy": true}"#);
    recipe.start(FILTER);
    recipe.expect("home/attic/lit", &["false"]);
    recipe.expect("home/hall/lit", &["true", "false"]);
    recipe.expect("zigbee2mqtt/hall/light/set", &[r#"{"state": "ON"}"#, r#"{"state": "OFF"}"#]);
}

#[test]
fn silence_is_noticed_and_ends_although_the_node_was_killed() {
    const FILTER: &str = "sensors/+";
    let Some(mut recipe) = Recipe::new("An alarm for silent sensors") else { return };
    recipe.edit("(3600)", "(3)");
    recipe.start(FILTER);
    recipe.send("sensors/attic", "21");
    recipe.expect("alarms/attic/silent", &["false"]);
    recipe.node.kill();
    recipe.start(FILTER);
    recipe.expect("alarms/attic/silent", &["false", "true"]);
    recipe.node.kill();
    recipe.send("sensors/attic", "22");
    recipe.start(FILTER);
    recipe.expect("alarms/attic/silent", &["false", "true", "false"]);
}

#[test]
fn the_target_that_the_user_has_set_outlives_the_node() {
    const FILTER: &str = "home/+/target/set";
    let Some(mut recipe) = Recipe::new("An entity of Home Assistant as input") else { return };
    recipe.start(FILTER);
    recipe.send("home/bath/target/set", "23");
    recipe.expect("home/bath/target", &["23"]);
    recipe.node.kill();
    recipe.send("zigbee2mqtt/bath/sensor", r#"{"temperature": 22}"#);
    recipe.start(FILTER);
    recipe.expect("zigbee2mqtt/bath/heater/set", &[r#"{"state": "ON"}"#]);
}

#[test]
fn the_total_goes_on_after_a_plug_is_replaced_although_the_node_was_killed() {
    const FILTER: &str = "zigbee2mqtt/+/plug";
    let Some(mut recipe) = Recipe::new("A new device with the old history") else { return };
    let calls: Vec<&str> = PAGE.lines().filter(|line| line.starts_with("fogfun call home/plug")).collect();
    let assign = |recipe: &Recipe, id: &str, line: &str| {
        let has_reported = || run(&recipe.node, &format!("state get home/plug {id}")).0 == Some(0);
        wait_until("the plug has reported", WAIT_MAX, has_reported);
        expect(&recipe.node, line.trim_start_matches("fogfun "), 0, "done");
    };
    recipe.start(FILTER);
    recipe.send("zigbee2mqtt/0xa1/plug", r#"{"energy": 10}"#);
    assign(&recipe, "0xa1", calls[0]);
    recipe.send("zigbee2mqtt/0xa1/plug", r#"{"energy": 12}"#);
    recipe.expect("home/fridge/total", &["0", "2"]);
    recipe.send("zigbee2mqtt/0xb2/plug", r#"{"energy": 0.25}"#);
    assign(&recipe, "0xb2", calls[1]);
    recipe.node.kill();
    recipe.start(FILTER);
    recipe.send("zigbee2mqtt/0xb2/plug", r#"{"energy": 0.75}"#);
    recipe.expect("home/fridge/total", &["0", "2", "2.5"]);
}

#[test]
fn a_late_row_costs_an_upload_no_other_row_although_the_node_was_killed() {
    const FILTER: &str = "log/+";
    let Some(mut recipe) = Recipe::new("Devices that upload in batches") else { return };
    recipe.edit("timedelta(hours=13)", "1");
    recipe.start(FILTER);
    recipe.send("log/a", r#"[["2025-06-01T10:59:58", 1]]"#);
    recipe.expect("use/a", &["1"]);
    recipe.node.kill();
    recipe.send("log/a", r#"[["2025-06-01T10:59:59", 2], ["2025-06-01T11:30", 4], ["2025-06-01T12:00", 8]]"#);
    recipe.start(FILTER);
    recipe.expect("use/a", &["1", "4"]);
}

#[test]
fn the_total_of_all_machines_is_exact_although_the_node_was_killed() {
    const FILTER: &str = "machine/+";
    let Some(mut recipe) = Recipe::new("A total over several devices") else { return };
    let upload = |recipe: &Recipe, id: &str, times: &[&str]| {
        for time in times {
            recipe
                .send(&format!("machine/{id}"), &format!(r#"{{"parts": 5, "time": "2025-06-01T{time}Z"}}"#));
        }
    };
    recipe.start(FILTER);
    upload(&recipe, "a", &["10:00", "10:30", "11:00"]);
    recipe.expect("total/2025-06-01T10:00Z", &["10"]);
    recipe.node.kill();
    upload(&recipe, "a", &["11:30", "12:00"]);
    upload(&recipe, "b", &["10:00", "10:30", "11:00", "11:30", "12:00"]);
    recipe.start(FILTER);
    recipe.expect("total/2025-06-01T10:00Z", &["10", "20"]);
    recipe.expect("total/2025-06-01T11:00Z", &["10", "20"]);
}

#[test]
fn each_shift_has_its_running_time_although_the_node_was_killed() {
    const FILTER: &str = "machine/+";
    /// Keeps the test from meeting the real end of a shift.
    const NEVER: &str = r#"cron="0 0 0 1 1 * 2099""#;
    let Some(mut recipe) = Recipe::new("Running time for each shift") else { return };
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
    let day = jiff::Timestamp::from_second(now - 72 * 3600).unwrap().strftime("%F").to_string();
    let change = |running: bool, time: &str| format!(r#"{{"running": {running}, "time": "{day}T{time}"}}"#);
    recipe.edit(r#"cron="0 6,14,22 * * *""#, NEVER);
    recipe.edit(r#""end": end, "#, "");
    let shifts = [60, 420, 30, 0].map(|minutes| format!(r#"{{"minutes": {minutes}}}"#));
    let shifts = shifts.each_ref().map(String::as_str);

    recipe.start(FILTER);
    recipe.send("machine/a", &change(true, "05:00"));
    recipe.send("machine/a", &change(false, "07:00"));
    recipe.expect("shift/a", &shifts[..1]);
    recipe.node.kill();
    recipe.send("machine/a", &change(true, "08:00"));
    recipe.send("machine/a", &change(false, "14:30"));
    recipe.edit(NEVER, r#"at="start""#);
    recipe.start(FILTER);
    recipe.expect("shift/a", &shifts);
}

#[test]
fn an_order_that_fails_returns_its_stock_although_the_node_was_killed() {
    const FILTER: &str = "order/+/place";
    let Some(mut recipe) = Recipe::new("Asking, and going on with the answer") else { return };
    let reports = |recipe: &Recipe| {
        recipe.subscriber.records().iter().filter(|it| it.topic.ends_with("/report")).count()
    };
    // Most reservations time out, and the bank never answers.
    let bank = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    recipe.edit("127.0.0.1:8001", &bank.local_addr().unwrap().to_string());
    recipe.edit("self.left -= count", "self.left -= count; __import__('time').sleep(0.3)");
    recipe.edit("timeout=5", "timeout=0.1");
    recipe.edit("timeout=60", "timeout=1");
    recipe.start(FILTER);
    recipe.send("order/a/place", r#"{"article": "tea", "count": 1}"#);
    wait_until("the first order has ended", WAIT_MAX, || reports(&recipe) == 1);
    recipe.node.kill();
    recipe.send("order/b/place", r#"{"article": "tea", "count": 1}"#);
    recipe.send("order/c/place", r#"{"article": "tea", "count": 1}"#);
    recipe.start(FILTER);
    wait_until("all orders have ended", WAIT_MAX, || reports(&recipe) == 3);

    recipe.node.kill();
    recipe.edit("timeout=0.1", "timeout=600");
    recipe.start(FILTER);
    recipe.send("order/d/place", r#"{"article": "tea", "count": 4}"#);
    recipe.expect("order/d/report", &["no tea: only 3 are left"]);
}
