//! Promise: a node announces all its entities again when Home Assistant comes online, and when the broker has
//! lost them. It needs no new record for that.

use std::collections::BTreeMap;

use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

/// More than two pages.
const ENTITIES: usize = 150;

fn send(broker: &Mosquitto, topics: impl Iterator<Item = String>, payload: &'static str) {
    let script = topics.map(|topic| ToPublish { topic, payload: payload.into(), properties: Vec::new() });
    publish(Pace::new(broker.port, 1000), script.collect()).join().unwrap();
}

/// Waits until each entity has been announced this often. Returns the last announcement of each.
fn announced(watcher: &Subscriber, times: usize) -> BTreeMap<String, String> {
    wait_until("every entity is announced", WAIT_MAX, || {
        let mut counts = BTreeMap::new();
        watcher.records().into_iter().for_each(|record| *counts.entry(record.topic).or_insert(0) += 1);
        counts.values().filter(|count| times <= **count).count() == ENTITIES
    });
    watcher.records().iter().map(|record| (record.topic.clone(), record.text().to_owned())).collect()
}

fn entities_return(version: Version, prefix: &str) {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let port = broker.port;
    let module =
        ModuleYaml { port, version, qos: Qos::ExactlyOnce, target: "counting/count", message_ids: false };
    let entity = format!("  homeAssistant: {{component: sensor, discoveryPrefix: {prefix}}}\n");
    let mut node = Node::new(&example("counting"), &(module.text() + &entity), &[]);
    let filter = format!("{prefix}/+/fogfun/+/config");
    let watch = || Subscriber::start(port, Version::Mqtt5, "watcher", &filter, Qos::AtMostOnce);
    let birth = |broker: &Mosquitto| send(broker, ["homeassistant/status".to_owned()].into_iter(), "online");

    let watcher = watch();
    node.start();
    wait_until("the node has subscribed", WAIT_MAX, || {
        broker.has_subscription("counting-in", "in/+")
            && broker.has_subscription("counting-out", "homeassistant/status")
    });
    send(&broker, (0..ENTITIES).map(|id| format!("in/{id}")), "1");
    let first = announced(&watcher, 1);
    birth(&broker);
    assert_eq!(announced(&watcher, 2), first);

    node.kill();
    birth(&broker);
    node.start();
    assert_eq!(announced(&watcher, 3), first);
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());

    drop(watcher);
    broker.stop();
    broker.forget();
    broker.start_again();
    assert_eq!(announced(&watch(), 1), first);
}

#[test]
fn entities_return_without_a_record() {
    entities_return(Version::Mqtt5, "homeassistant");
}

#[test]
fn entities_return_under_another_prefix_and_mqtt_3_1_1() {
    entities_return(Version::Mqtt311, "site/ha");
}
