//! Promise: functions written with a StateFun 3.3 SDK run unmodified and exactly once, despite kills.
//!
//! The published SDKs, fetched from their registries, serve the same two functions (`sdks/<language>`).
//! These use two expiring states, messages to another type and id, delayed and cancelled messages, and Kafka
//! and generic egresses. Node and function process are killed at random while records flow. Afterwards every
//! count and the order of all results must be correct.
//!
//! Python and JavaScript always run. Java and Go take minutes to build, so `.ci/nightly sdks` runs them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::support::effort::quick_or_thorough;
use crate::support::environment::tool;
use crate::support::fetched::{Server, is_there, javascript_sdk, kept, python_sdk, ran};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::{Record, Subscriber};
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, books, nightly, program, wait_until};

#[test]
fn python_functions_count_once() {
    run("python", python);
}

#[test]
fn javascript_functions_count_once() {
    run("javascript", javascript);
}

#[test]
#[ignore = "takes minutes to build: .ci/nightly sdks"]
fn java_functions_count_once() {
    run("java", java);
}

#[test]
#[ignore = "takes minutes to build: .ci/nightly sdks"]
fn go_functions_count_once() {
    run("go", go);
}

/// Ids, and records for each.
const IDS: u64 = 30;
const RECORDS: u64 = 60;

fn run(language: &str, prepare: fn() -> Result<Server, String>) {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else {
        return;
    };
    let Some(mut functions) = is_there(&format!("the {language} SDK"), prepare()) else { return };
    let mut seeded = Seeded::from_environment(0x5DC5);
    let module = module(broker.port, functions.port);
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module, &["--workers", "2"]);
    // The functions start later, and the node must wait for them.
    node.start();
    wait_until("the ingress is subscribed", node::WAIT_MAX, || broker.has_subscription("sdk-in", "in/+"));
    let out = Subscriber::start(broker.port, Version::Mqtt5, "out", "out/#", Qos::ExactlyOnce);
    let generic = Subscriber::start(broker.port, Version::Mqtt5, "generic", "generic/#", Qos::ExactlyOnce);
    functions.start();
    let publishing = publish(pace(broker.port), script());
    let deaths = die_under_way(&mut node, &mut functions, &mut seeded);
    publishing.join().unwrap();

    let expected = expected();
    let total = usize::try_from(expected.values().sum::<u64>()).unwrap();
    let wait_max = Duration::from_secs(90);
    let records = out.wait_for(total, wait_max, Duration::from_secs(1));
    let verdict = books::check(&records, &expected);
    let seen = node.status().0;
    assert!(verdict.is_ok(), "{}\n{seen:#}\n{}", verdict.unwrap_err(), node.log_tail());
    let fifths = usize::try_from(IDS * (RECORDS / 5)).unwrap();
    check_generic(&generic.wait_for(fifths, wait_max, Duration::from_secs(1)));
    // Each id has one delayed message that was never cancelled; nothing else waits.
    let delayed: u64 = workers(&seen).map(|worker| worker["messages_delayed"].as_u64().unwrap()).sum();
    assert_eq!(delayed, IDS, "{seen:#}");
    assert!(node.dead_letters().is_empty(), "{:?}", node.dead_letters());
    node.stop();
    for id in 0..IDS {
        let count = node.ask(&["state", "get", "sdk/counter", &id.to_string(), "count"]);
        assert_eq!(int_in(&count), Some(RECORDS), "{count}");
        let last = node.ask(&["state", "get", "sdk/counter", &id.to_string(), "last"]);
        assert!(last["entries"][0]["expires_in_ms"].as_u64().is_some_and(|left| left > 0), "{last}");
    }
    eprintln!("{language}: {deaths:?} deaths of node and functions, {total} records out");
}

/// Kills the node and the functions in turn while records flow.
fn die_under_way(node: &mut Node, functions: &mut Server, seeded: &mut Seeded) -> (u32, u32) {
    let deaths = if nightly() { 12 } else { quick_or_thorough(2, 4) };
    for _ in 0..deaths {
        std::thread::sleep(Duration::from_millis(seeded.within(200, 700)));
        functions.kill();
        // The records that come meanwhile wait.
        std::thread::sleep(Duration::from_millis(seeded.within(50, 400)));
        functions.start();
        std::thread::sleep(Duration::from_millis(seeded.within(200, 700)));
        node.kill();
        node.start();
    }
    (deaths, deaths)
}

fn module(broker: u16, functions: u16) -> String {
    format!(
        "kind: io.statefun.endpoints.v2/http
spec:
  functions: sdk/*
  urlPathTemplate: http://127.0.0.1:{functions}/statefun
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: sdk/in
  address: mqtt://127.0.0.1:{broker}
  clientId: sdk-in
  topics:
    - topic: in/{{id}}
      qos: 2
      format: text
      id: {{capture: id}}
      targets: [sdk/counter]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: sdk/out
  address: mqtt://127.0.0.1:{broker}
  clientId: sdk-out
---
kind: fogfun.mqtt.v1/egress
spec:
  id: sdk/generic
  address: mqtt://127.0.0.1:{broker}
  clientId: sdk-generic
  topic: generic/{{caller.id}}
  format: raw
"
    )
}

fn pace(port: u16) -> Pace {
    Pace::new(port, 300)
}

/// The n-th record of an id says n.
fn script() -> Vec<ToPublish> {
    let records = (1..=RECORDS).flat_map(|number| (0..IDS).map(move |id| (id, number)));
    let to_publish = |(id, number): (u64, u64)| ToPublish {
        topic: format!("in/{id}"),
        payload: number.to_string().into(),
        properties: Vec::new(),
    };
    records.map(to_publish).collect()
}

/// Records per topic: one per input from a counter, and from its mirror a delayed one more for every third.
fn expected() -> BTreeMap<String, u64> {
    let of_id = |id| [(format!("out/{id}"), RECORDS), (format!("out/m{id}"), RECORDS + RECORDS / 3)];
    (0..IDS).flat_map(of_id).collect()
}

/// Every fifth count of every id, as digits.
fn check_generic(records: &[Record]) {
    for id in 0..IDS {
        let topic = format!("generic/{id}");
        let counts: Vec<&str> =
            records.iter().filter(|record| record.topic == topic).map(Record::text).collect();
        let fifths: Vec<String> = (1..=RECORDS / 5).map(|fifth| (5 * fifth).to_string()).collect();
        assert_eq!(counts, fifths, "{topic}");
    }
}

fn workers(status: &serde_json::Value) -> impl Iterator<Item = &serde_json::Value> {
    status["workers"].as_array().unwrap().iter()
}

/// The number in an answer of `state get --json`: a StateFun int is a tag and four bytes little-endian.
fn int_in(answer: &serde_json::Value) -> Option<u64> {
    let bytes = answer["entries"][0]["value"]["bytes"].as_str()?;
    let bytes = BASE64_STANDARD.decode(bytes).ok()?;
    Some(u64::from(u32::from_le_bytes(bytes.strip_prefix(&[0x0d])?.try_into().ok()?)))
}

fn python() -> Result<Server, String> {
    let mut command = Command::new(python_sdk()?);
    command.arg(sources("python").join("functions.py"));
    Ok(Server::new(command))
}

fn javascript() -> Result<Server, String> {
    let node = program("node").or_else(|| program("nodejs")).ok_or("nodejs is not installed")?;
    let mut command = Command::new(node);
    command.env("NODE_PATH", javascript_sdk()?);
    command.arg(sources("javascript").join("functions.js"));
    Ok(Server::new(command))
}

fn java() -> Result<Server, String> {
    let java = program("java").ok_or("java is not installed")?;
    let maven = program("mvn").ok_or("maven is not installed")?;
    let directory = kept("sdk-java");
    let target = format!("-DbuildDirectory={}", directory.display());
    ran(tool(maven).args(["--quiet", "package", &target, "-f"]).arg(sources("java").join("pom.xml")))?;
    let mut command = Command::new(java);
    command.arg("-cp").arg(format!("{0}/classes:{0}/libraries/*", directory.display())).arg("Functions");
    Ok(Server::new(command))
}

fn go() -> Result<Server, String> {
    let go = program("go").ok_or("go is not installed")?;
    let binary = kept("sdk-go").join("functions");
    ran(tool(go).args(["build", "-o"]).arg(&binary).arg(".").current_dir(sources("go")))?;
    Ok(Server::new(Command::new(binary)))
}

/// The directory with a language's functions.
fn sources(language: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/system/functions/sdks").join(language)
}
