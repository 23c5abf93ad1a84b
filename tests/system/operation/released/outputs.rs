//! The data of classes with several outputs, whose broker was away when the node was ended by SIGKILL.

use std::collections::BTreeMap;
use std::path::Path;

use super::python::{MODULE, path_with_sdk};
use super::{has_sent_all, unpack};
use crate::support::connection::Connection;
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{self, Publish, Qos, Version};

/// The topic of a record that marks the end of what a subscriber has to get.
const END: &str = "pump/end";

/// The values 1 to 7 wait for the valve of the pump `north`, and again for its motor. The pump `south` was
/// removed during the outage, so the node still has to clear its retained topics.
#[test]
fn each_output_sends_its_queue_and_a_removed_object_is_cleared() {
    let Some(path) = path_with_sdk() else { return };
    assert_pumps_are_whole("0d7a165/outputs", &path);
    assert_pumps_are_whole("da97ada/outputs", &path);
    assert_pumps_are_whole("8a4b1a8/outputs", &path);
    assert_pumps_are_whole("54eec73/outputs", &path);
    assert_pumps_are_whole("fab3bac/outputs", &path);
    assert_pumps_are_whole("5141983/outputs", &path);
    assert_pumps_are_whole("9552750/outputs", &path);
}

fn assert_pumps_are_whole(archive: &str, path: &str) {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let mut stale = Publish::new("pump/south/limit", Qos::AtLeastOnce, "5", None);
    stale.retain = true;
    send(&broker, stale);
    let live = subscribe(&broker, "live");

    let mut node = start(archive, path, &broker);
    // This broker has never had the limit of `north`, so the node publishes that field again.
    wait_until("the node has published its queues and the limit", 4 * WAIT_MAX, || {
        live.records().iter().any(|record| record.topic == "pump/north/limit") && has_sent_all(&node)
    });
    assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());
    node.stop();
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());

    let newcomer = subscribe(&broker, "new");
    send(&broker, Publish::new(END, Qos::AtLeastOnce, "end", None));
    let published = texts_by_topic(&live);
    for topic in ["pump/north/valve", "pump/north/motor"] {
        assert_eq!(published[topic], ["1", "2", "3", "4", "5", "6", "7"], "{topic}\n{}", node.log_tail());
    }
    assert_eq!(published["pump/south/limit"], ["5", ""], "{}", node.log_tail());
    let retained = texts_by_topic(&newcomer);
    assert_eq!(Vec::from_iter(retained.keys()), ["pump/north/limit", "pump/north/runs"]);
    assert!(retained.values().all(|texts| texts == &["7"]), "{retained:?}");
}

/// The pump `north` has counted to 40 on two outputs and two fields. The broker had a window of 20, and its
/// PUBRECs were lost. So the values 1 to 30 are in the two shared outboxes, and the others in the backlogs.
///
/// The topic of the field `power` crosses that of the output `alarm`, so da97ada has put its values into
/// `fogfun/outputs`. Only those of `total` are in `fogfun/fields`.
#[test]
fn both_shared_outboxes_send_their_results_before_the_backlogs() {
    let Some(path) = path_with_sdk() else { return };
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let outputs = ["pump/alarm/north", "pump/valve/north"];
    let fields = ["pump/north/power", "pump/north/total/litres"];
    let live = subscribe(&broker, "live");

    let mut node = start("da97ada/outboxes", &path, &broker);
    wait_until("the node has published its queues", 4 * WAIT_MAX, || {
        live.records().len() >= 4 * 40 && has_sent_all(&node)
    });
    assert!(node.status().0["node"]["degraded"].is_null(), "{}", node.log_tail());
    node.stop();
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());

    send(&broker, Publish::new(END, Qos::AtLeastOnce, "end", None));
    let published = texts_by_topic(&live);
    let expected = Vec::from_iter((1..=40).map(|number| number.to_string()));
    for topic in outputs.into_iter().chain(fields) {
        assert_eq!(published[topic], expected, "{topic}\n{}", node.log_tail());
    }

    let mut topics = Vec::from_iter(live.records().iter().map(|record| record.topic.clone()));
    topics.retain(|topic| outputs.contains(&topic.as_str()));
    assert_eq!(topics, outputs.repeat(40), "the outputs keep the order of their calls");
}

fn start(archive: &str, path: &str, broker: &Mosquitto) -> Node {
    let module = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n";
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), module, &["--page", "off"]);
    unpack(archive, &node);

    let address = format!("127.0.0.1:{}", broker.port);
    node.start_with(&[("PATH", path), ("PYTHONPATH", MODULE), ("BROKER", &address)]);
    node.wait_ready();
    node
}

/// Subscribes with QoS 1, so that all records arrive with one QoS and keep their order.
fn subscribe(broker: &Mosquitto, client_id: &str) -> Subscriber {
    Subscriber::start(broker.port, Version::Mqtt5, client_id, "pump/#", Qos::AtLeastOnce)
}

/// Publishes a record with QoS 1, and waits until the broker has it.
fn send(broker: &Mosquitto, mut record: Publish) {
    let (mut connection, ..) = Connection::session(broker.port, Version::Mqtt5, "sender", true, 1).unwrap();
    record.pkid = 1;
    wire::publish(Version::Mqtt5, &record, &mut connection.out);
    connection.wait_packet().unwrap();
}

/// Waits for the record on `END`, and returns the payloads that precede it.
fn texts_by_topic(subscriber: &Subscriber) -> BTreeMap<String, Vec<String>> {
    wait_until("the last record has arrived", WAIT_MAX, || {
        subscriber.records().iter().any(|record| record.topic == END)
    });
    let mut texts = BTreeMap::<String, Vec<String>>::new();
    for record in subscriber.records().iter().take_while(|record| record.topic != END) {
        texts.entry(record.topic.clone()).or_default().push(record.text().to_owned());
    }
    texts
}
