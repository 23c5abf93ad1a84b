//! Promise: examples/water counts each litre once, although its node is killed while the uplinks come.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use super::classes::{Home, replace_by_app, wait_subscribed};
use super::stage::python;
use crate::support::environment::tool;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::wait_until;

const TOWN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/water/town.py");

#[test]
fn the_litres_balance_through_kills() {
    let Some(home) = Home::new("water/+/use") else { return };
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, include_str!("../../../examples/water/app.py"));
    node.start();
    wait_subscribed(&node);

    let town = tool(python().unwrap()).args([TOWN, "8", "12"]).output().unwrap();
    let used: u64 = String::from_utf8(town.stderr).unwrap().trim().parse().unwrap();
    let lines = String::from_utf8(town.stdout).unwrap();
    let uplinks: Vec<_> = lines.lines().filter_map(|line| line.split_once(' ')).collect();
    let mut script: Vec<_> = uplinks.iter().map(|(topic, payload)| record(topic, payload)).collect();
    let mut closed = BTreeSet::new();
    for (topic, payload) in uplinks.iter().rev().filter(|(topic, _)| closed.insert(*topic)) {
        script.push(record(topic, &half_an_hour_later(payload)));
    }
    for (round, part) in script.chunks(script.len().div_ceil(3)).enumerate() {
        let before = home.out.count();
        let publisher = publish(Pace::new(home.broker.port, 100), part.to_vec());
        if round < 2 {
            wait_until("an hour is reported", WAIT_MAX, || home.out.count() > before);
            node.kill();
            node.start();
        }
        publisher.join().unwrap();
    }
    let litres =
        |payload: &[u8]| serde_json::from_slice::<Value>(payload).unwrap()["litres"].as_f64().unwrap();
    let reported =
        || home.out.records().iter().map(|record| litres(&record.payload)).sum::<f64>().to_string();
    wait_until("the hours add up to the litres that were used", WAIT_MAX, || reported() == used.to_string());
    assert!(node.dead_letters().is_empty());
}

fn record(topic: &str, payload: &str) -> ToPublish {
    ToPublish { topic: topic.into(), payload: payload.to_owned().into(), properties: Vec::new() }
}

/// Returns an uplink without further use, which closes the last hour. That hour has ended with the last
/// reading.
fn half_an_hour_later(payload: &str) -> String {
    let mut uplink: Value = serde_json::from_str(payload).unwrap();
    let history = &mut uplink["object"]["history"];
    let last = history.as_array().unwrap().last().unwrap();
    let time = last["time"].as_str().unwrap().replace(":00:00+", ":30:00+");
    *history = json!([{ "time": time, "litres": last["litres"] }]);
    uplink.to_string()
}
