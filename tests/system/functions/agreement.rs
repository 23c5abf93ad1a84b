//! Promise: Python's test harness accepts and refuses what a node does.
//!
//! `programs/agreement.py` has the cases.

use std::process::Command;

use fogfun::admin::AdminRequest;
use fogfun::host::operator::admin;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::stage::{Stage, python};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::WAIT_MAX;
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

/// What became of a case in the harness.
#[derive(Deserialize)]
struct Case {
    name: String,
    /// Words of the error, if the case is refused.
    error: Option<String>,
    /// What it publishes.
    said: Vec<String>,
    /// A state afterwards.
    kept: String,
}

#[test]
fn the_harness_and_a_node_agree_in_every_case() {
    let (Some(broker), Some(mut stage)) =
        (Mosquitto::start(Tuning::Tuned), Stage::with_python("retry: {attempts: 1}"))
    else {
        return;
    };
    stage.node.set_module(&(stage.read("module.yaml") + &egresses(broker.port)));
    let cases: Vec<Case> = in_harness(&stage, "harness");
    assert!(cases.len() > 50);
    let out = Subscriber::start(broker.port, Version::Mqtt5, "out", "said/#", Qos::ExactlyOnce);
    stage.start(&[]);
    let mut letters = Vec::new();
    let mut said = Vec::new();
    for Case { name, error, said: own, kept } in cases {
        stage.send(&format!("case/{name}"), "start");
        assert_eq!(stage.ask(&format!("case/{name}"), "kept"), kept, "{name}");
        // A letter that comes late shows in the next case. The last cases are all refused.
        let mut new = Vec::new();
        wait_until(&name, WAIT_MAX, || {
            new = stage.node.dead_letters();
            new.retain(|letter| !letters.contains(&letter.key));
            error.is_none() || !new.is_empty()
        });
        let is_expected = |reason: &str| error.as_ref().is_some_and(|words| reason.contains(words));
        assert!(new.len() <= 1 && new.iter().all(|letter| is_expected(&letter.reason)), "{name}: {new:?}");
        letters.extend(new.into_iter().map(|letter| letter.key));
        said.extend(own.into_iter().map(|text| (format!("said/{name}"), text)));
        out.wait_for(said.len(), WAIT_MAX, std::time::Duration::ZERO);
    }
    let records = out.wait_for(said.len(), WAIT_MAX, std::time::Duration::ZERO);
    let published = records.iter().map(|record| (record.topic.to_string(), record.text().to_string()));
    assert_eq!(published.collect::<Vec<_>>(), said);
}

#[test]
fn the_harness_and_a_node_send_the_same_ticks() {
    let (Some(broker), Some(mut stage)) = (Mosquitto::start(Tuning::Tuned), Stage::with_python("")) else {
        return;
    };
    let far = "cron: '0 0 0 1 1 * 2090', targets: [home/case]";
    let clock = format!(
        "---\nkind: fogfun.schedule.v1/ingress\nspec: {{id: home/clock, timeZone: Asia/Kolkata, schedules: \
         [{{name: one, {far}, id: fixed}}, {{name: all, {far}, ids: all}}]}}\n"
    );
    stage.node.set_module(&(stage.read("module.yaml") + &egresses(broker.port) + &clock));
    let said: Vec<(String, String)> = in_harness(&stage, "ticks");
    assert_eq!(said.len(), 2);
    let out = Subscriber::start(broker.port, Version::Mqtt5, "out", "said/#", Qos::ExactlyOnce);
    stage.start(&[]);
    for case in ["case/state", "case/number"] {
        stage.send(case, "start");
        stage.ask(case, "kept");
    }
    let mut records = Vec::new();
    for (count, name) in [(1, "one"), (2, "all")] {
        let trigger = AdminRequest::Trigger { ingress: "home/clock".into(), name: name.into() };
        assert!(admin::ask(&stage.node.data(), &trigger).unwrap().unwrap().contains("done"));
        records = out.wait_for(count, WAIT_MAX, std::time::Duration::ZERO);
    }
    let published = records.iter().map(|record| (record.topic.to_string(), record.text().to_string()));
    assert_eq!(published.collect::<Vec<_>>(), said);
}

#[test]
fn the_harness_passes_a_kafka_record_to_the_targets_of_its_topic() {
    let Some(stage) = Stage::with_python("") else { return };
    let ingress = "---\nkind: io.statefun.kafka.v1/ingress\nspec: {id: home/words, address: '127.0.0.1:1', \
                   topics: [{topic: words, format: text, targets: [home/echo]}]}\n";
    stage.node.set_module(&(stage.read("module.yaml") + &egresses(1) + ingress));
    let refusal: String = in_harness(&stage, "kafka");
    assert!(refusal.starts_with("no ingress sends the topic `words` to `home/sink`"), "{refusal}");
}

fn in_harness<T: DeserializeOwned>(stage: &Stage, what: &str) -> T {
    let functions = stage.node.write_file("functions.py", include_str!("programs/agreement.py"));
    let mut command = Command::new(python().unwrap());
    command.arg(functions).arg(what).env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"));
    let output =
        command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn egresses(port: u16) -> String {
    let with_format = ["raw", "text", "json", "number"]
        .map(|format| format!("id: home/{format}, topic: 'out/{{caller.id}}', format: {format}"));
    let others =
        ["id: home/said, topic: 'said/{caller.id}', format: text", "id: home/bare"].map(String::from);
    let documents = with_format.into_iter().chain(others).map(|keys| {
        format!("---\nkind: fogfun.mqtt.v1/egress\nspec: {{{keys}, address: 'mqtt://127.0.0.1:{port}'}}\n")
    });
    // The node judges a result before it has a connection, so the port need not be Kafka's.
    let kafka = ["id: home/kafka-number, topic: out, format: number", "id: home/kafka-bare"].map(|keys| {
        format!("---\nkind: io.statefun.kafka.v1/egress\nspec: {{{keys}, address: '127.0.0.1:{port}'}}\n")
    });
    documents.chain(kafka).collect()
}
