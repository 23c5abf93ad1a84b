//! Promise: a series of records has the same outcome on a node and in both test harnesses.
//!
//! `classes/scenarios.py` has the application in Python, which the node runs too.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use fogfun::objects::Harness;
use fogfun::objects::prelude::*;
use serde::Deserialize;

use super::classes::{Home, wait_subscribed};
use super::stage::python;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{ingress, wait_until};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const TILLS: &str = "
kind: fogfun.mqtt.v1/ingress
spec:
  id: home/tills
  address: 'mqtt://${BROKER:-localhost}'
  topics:
    - {topic: 'till/{id}', format: json, targets: [home/till], messageId: {jsonPointer: /uuid}}
    - {topic: 'kiosk/{id}', qos: 0, format: json, targets: [home/till], messageId: {jsonPointer: /uuid}}
";

struct Scenario {
    name: &'static str,
    records: Vec<(&'static str, String)>,
    /// Whether the broker has retained the records from before the node's start.
    is_retained: bool,
    /// Rust has no expiry and no skipped records, and its harness retains nothing.
    is_for_rust: bool,
    outcome: Outcome,
}

/// What is said, and whether a dead letter is made.
type Outcome = (Vec<String>, bool);

fn scenarios() -> Vec<Scenario> {
    let says = |name, records: &[(&'static str, &str)], said: &[&str]| Scenario {
        name,
        records: records.iter().map(|(topic, payload)| (*topic, (*payload).to_owned())).collect(),
        is_retained: false,
        is_for_rust: true,
        outcome: (said.iter().map(|text| (*text).to_owned()).collect(), false),
    };
    let fails = |name, topic, payload| Scenario {
        outcome: (Vec::new(), true),
        ..says(name, &[(topic, payload)], &[])
    };
    let in_python = |scenario| Scenario { is_for_rust: false, ..scenario };

    let retained = says("retained records", &[("fresh/a", "stale"), ("any/a", "kept")], &["kept"]);
    let [one, two] = [r#"{"uuid": "one"}"#, r#"{"uuid": "two"}"#].map(|sale| ("till/a", sale));
    let at_kiosk = ("kiosk/b", one.1);
    let too_large = "x".repeat(300_000);
    vec![
        in_python(Scenario { is_retained: true, ..retained }),
        says("a result matches an own filter", &[("loop/a/start", "go")], &["round 3"]),
        fails("a result does not fit an own filter", "meter/a/l1", "150"),
        says("a repeated message id", &[one, one, two], &["one is sale 1", "two is sale 2"]),
        says("a repeat with QoS 0", &[at_kiosk, at_kiosk], &["one is sale 1", "one is sale 2"]),
        says("a repeated result with QoS 0", &[("resell/c", one.1)], &["one is sale 1", "one is sale 2"]),
        fails("no message id", "till/a", "{}"),
        in_python(says("a field expires", &[("expire/a", "7")], &["None"])),
        in_python(says("a skipped record", &[("skip/a", "{}"), ("skip/a", r#"{"name": "ada"}"#)], &["ada"])),
        says("a rejected question", &[("ask/a", "go")], &["failed"]),
        fails("an empty id", "size/", "go"),
        says("timers follow a message", &[("order/a", "go")], &["message", "first timer", "second timer"]),
        fails("a payload above the limit", "size/a", &too_large),
        says("a large payload", &[("size/a", &"x".repeat(200_000))], &["200000"]),
    ]
}

fn with_python_app() -> Node {
    let module = format!("kind: fogfun.python.v1/app\nspec: {{file: app.py}}\n---{TILLS}");
    let node = Node::new(Path::new(FOGFUN), &module, &[]);
    node.write_file("app.py", include_str!("classes/scenarios.py"));
    node
}

#[test]
fn a_node_has_the_outcome_of_each_scenario() {
    let Some(home) = Home::new("said/#") else { return };
    let mut node = with_python_app();
    home.prepare(&mut node);
    let send = |scenario: &Scenario| {
        for (topic, payload) in &scenario.records {
            ingress::send(home.broker.port, topic, payload, scenario.is_retained);
        }
    };
    scenarios().iter().filter(|scenario| scenario.is_retained).for_each(send);
    node.start();
    wait_subscribed(&node);

    // A result or a dead letter too many shows in the next scenario at the latest.
    let mut said = Vec::new();
    let mut letters = 0;
    for scenario in scenarios() {
        if !scenario.is_retained {
            send(&scenario);
        }
        said.extend(scenario.outcome.0);
        letters += usize::from(scenario.outcome.1);

        let count_letters = || node.dead_letters().iter().filter(|letter| letter.topic != "skip/a").count();
        wait_until(scenario.name, WAIT_MAX, || home.out.count() >= said.len() && count_letters() >= letters);
        let published: Vec<_> = home.out.records().iter().map(|record| record.text().to_owned()).collect();
        assert_eq!((&published, count_letters()), (&said, letters), "{}", scenario.name);
    }
}

#[test]
fn the_harness_of_python_has_the_outcome_of_each_scenario() {
    let Some(python) = python() else { return };
    let node = with_python_app();
    let inputs: Vec<_> = scenarios().into_iter().map(|it| (it.records, it.is_retained)).collect();
    let inputs = node.write_file("inputs.json", &serde_json::to_string(&inputs).unwrap());

    let mut command = Command::new(python);
    command.arg("app.py").current_dir(inputs.parent().unwrap()).stdin(File::open(&inputs).unwrap());
    command.env("FOGFUN", FOGFUN).env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"));
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let outcomes: Vec<Outcome> = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(outcomes.len(), scenarios().len());
    for (scenario, outcome) in scenarios().iter().zip(outcomes) {
        assert_eq!(outcome, scenario.outcome, "{}", scenario.name);
    }
}

#[test]
fn the_harness_of_rust_has_the_outcome_of_each_scenario() {
    for scenario in scenarios().iter().filter(|scenario| scenario.is_for_rust) {
        let outcome = play_in_rust(scenario).map_or((Vec::new(), true), |said| (said, false));
        assert_eq!(outcome, scenario.outcome, "{}", scenario.name);
    }
}

#[test]
fn at_the_listener_a_record_keeps_its_qos_whatever_its_entry_says() -> Result {
    let module = TILLS.replace("'mqtt://${BROKER:-localhost}'", "listener");
    let mut harness = Harness::with_module(App::new("home").with::<Till>(), &module)?;

    assert_eq!(harness.publish("kiosk/b", r#"{"uuid": "one"}"#)?.published.len(), 1);
    assert_eq!(harness.publish("kiosk/b", r#"{"uuid": "one"}"#)?.published.len(), 0);
    Ok(())
}

fn play_in_rust(scenario: &Scenario) -> Result<Vec<String>> {
    let mut harness = Harness::with_module(App::new("home").with::<Room>().with::<Till>(), TILLS).unwrap();
    let mut published = Vec::new();
    for (topic, payload) in &scenario.records {
        published.extend(harness.publish(topic, payload)?.published);
    }
    published.extend(harness.advance(Duration::from_secs(60))?.published);
    Ok(published.into_iter().filter(|sent| sent.to.starts_with("said/")).map(|sent| sent.payload).collect())
}

#[derive(Default, State)]
struct Room {
    rounds: u32,
}

#[function("home/room")]
impl Room {
    const SAID: Output<String> = Output::new("said/{id}");
    const AGAIN: Output<String> = Output::new("loop/{id}/again");
    const ALERT: Output<String> = Output::new("meter/{id}/alert");
    #[egress(qos = 0)]
    const SALE: Output<String> = Output::new("till/{id}");

    #[on("resell/{id}")]
    fn resell(&self, cx: &mut Cx<Self>, sale: String) {
        cx.publish(Self::SALE, sale.clone());
        cx.publish(Self::SALE, sale);
    }

    #[on("loop/{id}/+")]
    fn looped(&mut self, cx: &mut Cx<Self>, text: String) {
        self.rounds += 1;
        if self.rounds < 3 {
            cx.publish(Self::AGAIN, text);
        } else {
            cx.publish(Self::SAID, format!("round {}", self.rounds));
        }
    }

    #[on("meter/{id}/+")]
    fn measured(&self, cx: &mut Cx<Self>, _watts: f64) {
        cx.publish(Self::ALERT, "too high".to_owned());
    }

    #[on("order/{id}")]
    fn ordered(&self, cx: &mut Cx<Self>) {
        cx.after(Duration::from_millis(200), cx.me().say("second timer".to_owned()).key(2));
        cx.after(Duration::from_millis(100), cx.me().say("first timer".to_owned()).key(1));
        cx.send(cx.me().say("message".to_owned()));
    }

    #[on("ask/{id}")]
    fn asked(&self, cx: &mut Cx<Self>) {
        cx.ask(Room::of("other").decline(), Duration::from_secs(600), cx.me().answered());
    }

    fn decline(&self) -> Result<u32> {
        reject("no")
    }

    #[then]
    fn answered(&self, cx: &mut Cx<Self>, answer: Answer<u32>) {
        cx.publish(Self::SAID, if answer.is_ok() { "answered" } else { "failed" }.to_owned());
    }

    #[on("size/{id}")]
    fn sized(&self, cx: &mut Cx<Self>, text: String) {
        cx.publish(Self::SAID, text.len().to_string());
    }

    fn say(&self, cx: &mut Cx<Self>, text: String) {
        cx.publish(Self::SAID, text);
    }
}

#[derive(Deserialize)]
struct Sale {
    uuid: String,
}

#[derive(Default, State)]
struct Till {
    sales: u32,
}

#[function("home/till")]
impl Till {
    const SAID: Output<String> = Output::new("said/{id}");

    #[on_message]
    fn sold(&mut self, cx: &mut Cx<Self>, sale: Sale) {
        self.sales += 1;
        cx.publish(Self::SAID, format!("{} is sale {}", sale.uuid, self.sales));
    }
}
