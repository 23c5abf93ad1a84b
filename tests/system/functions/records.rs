//! Promise: a function in Python can read its record's topic, captures and time, however late it runs.

use std::time::{Duration, SystemTime};

use super::stage::Stage;
use crate::support::ingress::send;
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::WAIT_MAX;
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

const FUNCTIONS: &str = r#"
import os, fogfun, statefun
functions = statefun.StatefulFunctions()
@functions.bind("home/f")
def f(context, message):
    record = fogfun.record(message)
    assert record.payload != "fails" or os.environ.get("FIXED")
    time_ms = round(record.time.timestamp() * 1000)
    fogfun.send_egress(context, "home/out", f"{record.payload} {record.topic} {record.captures} @{time_ms}")
fogfun.serve(functions)
"#;

#[test]
fn a_record_keeps_its_origin_through_a_restart_and_the_dead_letters() {
    let (Some(broker), Some(mut stage)) =
        (Mosquitto::start(Tuning::Tuned), Stage::with_python("retry: {attempts: 1}"))
    else {
        return;
    };
    let module = stage.read("module.yaml") + &MQTT.replace("PORT", &broker.port.to_string());
    let out = Subscriber::start(broker.port, Version::Mqtt5, "out", "out", Qos::ExactlyOnce);
    stage.node.set_module(&module);
    stage.node.write_file("functions.py", FUNCTIONS);
    stage.start(&[]);
    wait_until("the ingress is subscribed", WAIT_MAX, || broker.has_subscription("records-in", "in/+/+"));
    let first_ms = now_ms();
    stage.send("f/x", "fails");
    send(broker.port, "in/hall/door", "open", false);
    wait_until("function and ingress refuse", WAIT_MAX, || stage.node.dead_letters().len() == 2);
    stage.node.stop();

    stage.node.write_file("functions.py", "raise SystemExit");
    stage.start(&[]);
    send(broker.port, "in/attic/t", "4.5", false);
    wait_until("the record waits", WAIT_MAX, || {
        stage.says(&["messages", "drop", "home/f"]).contains("waiting messages: 1")
    });
    stage.node.stop();
    let last_ms = now_ms();

    stage.node.set_module(&module.replace("format: number", "format: text"));
    stage.node.write_file("functions.py", FUNCTIONS);
    stage.start(&[("FIXED", "1")]);
    for filter in ["home/f", "fogfun/session"] {
        assert_eq!(stage.says(&["dlq", "retry", "--type", filter, "--yes"]), "sent again: 1");
    }
    let records = out.wait_for(3, WAIT_MAX, Duration::ZERO);
    let mut said: Vec<String> = Vec::new();
    for text in records.iter().map(|record| record.text().to_string()) {
        let (origin, time_ms) = text.split_once(" @").unwrap();
        assert!((first_ms..=last_ms).contains(&time_ms.parse().unwrap()), "{text}");
        said.push(origin.to_owned());
    }
    said.sort();
    let attic = "4.5 in/attic/t {'room': 'attic', 'what': 't'}";
    assert_eq!(said, [attic, "fails  {}", "open in/hall/door {'room': 'hall', 'what': 'door'}"]);
}

fn now_ms() -> u128 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()
}

const MQTT: &str = "---
kind: fogfun.mqtt.v1/broker
spec: {address: 'mqtt://127.0.0.1:PORT'}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: home/sensors
  clientId: records-in
  topics: [{topic: 'in/{room}/{what}', format: number, id: house, targets: [home/f]}]
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/out, topic: out, format: text}
";
