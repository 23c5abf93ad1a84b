//! Promise: each record with QoS 1 or 2 of a backlog counts once, whatever readings with QoS 0 surround it.
//!
//! Mosquitto's `queue_qos0_messages` stalls a connection after some hundred such readings.

use std::time::Duration;

use bytes::Bytes;

use crate::support::connection::Connection;
use crate::support::ingress::{send, session};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::wire::{self, Acknowledge, Publish, Qos, Received, Version};
use crate::support::{Seeded, effort, wait_until};

const MODULE: &str = "\
kind: fogfun.mqtt.v1/ingress
spec:
  id: counting/in
  address: mqtt://127.0.0.1:PORT
  protocol: PROTOCOL
  receiveMaximum: 250
  topics: [{topic: 'in/{id}', format: text, targets: [counting/count]}]
---
kind: fogfun.mqtt.v1/egress
spec: {id: counting/out, address: 'mqtt://127.0.0.1:PORT', topic: 'out/{caller.id}', format: text, qos: 0}
";
const BY_QOS: [Qos; 3] = [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce];

#[test]
fn a_mixed_backlog_is_whole_with_our_settings() {
    assert_backlogs_are_whole(false, "5");
}

#[test]
fn a_mixed_backlog_is_whole_although_the_broker_queues_qos_0() {
    assert_backlogs_are_whole(true, "5");
}

#[test]
fn a_mixed_backlog_is_whole_with_mqtt_311_although_the_broker_queues_qos_0() {
    assert_backlogs_are_whole(true, "3.1.1");
}

fn assert_backlogs_are_whole(queues_qos_0: bool, protocol: &str) {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    broker.stop();
    broker.configure(&format!("queue_qos0_messages {queues_qos_0}\n"));
    broker.start_again();

    let module = MODULE.replace("PORT", &broker.port.to_string()).replace("PROTOCOL", protocol);
    let mut node = Node::new(&example("counting"), &module, &["--page", "off"]);
    node.start();
    node.wait_ready();
    wait_until("the node has subscribed", WAIT_MAX, || {
        let session = session(&node);
        session["connection"] == "connected" && session["subscribing"].is_null()
    });

    let mut random = Seeded::from_environment(157);
    let mut sent = [0; 3];
    for _ in 0..effort::quick_or_thorough(2, 20) {
        node.stop();
        let queued = queue_backlog(broker.port, &mut random);
        sent = [0, 1, 2].map(|qos| sent[qos] + queued[qos]);

        node.start();
        node.wait_ready();
        send(broker.port, "in/2", "live", false);
        sent[2] += 1;

        let counted = || ["0", "1", "2"].map(|id| node.counts_of("counting/count").remove(id).unwrap_or(0));
        let expected = [if queues_qos_0 { sent[0] } else { 0 }, sent[1], sent[2]];
        let has_all = || counted().iter().zip(expected).all(|(counted, expected)| *counted >= expected);
        wait_until("the backlog has arrived", 2 * WAIT_MAX, has_all);
        assert_eq!(counted(), expected, "{}", node.log_tail());
    }
    node.stop();
}

/// Publishes runs of records to `in/QOS`, first more readings than the node's window. Returns how many
/// records have each QoS.
fn queue_backlog(port: u16, random: &mut Seeded) -> [u64; 3] {
    let (mut device, ..) = Connection::session(port, Version::Mqtt5, "device", true, 10).unwrap();
    let mut runs = vec![(0, 1_100)];
    runs.extend((0..6).map(|_| (random.0.usize(0..3), random.within(1, 400))));
    // Its acknowledgement shows that the broker has the readings too.
    runs.push((2, 1));

    let mut sent = [0; 3];
    for (qos, count) in runs {
        for _ in 0..count {
            sent[qos] += 1;
            publish(&mut device, qos, sent[qos]);
        }
    }
    device.pump(Duration::ZERO).unwrap();
    sent
}

fn publish(device: &mut Connection, qos: usize, number: u64) {
    let publish = Publish {
        dup: false,
        qos: BY_QOS[qos],
        retain: false,
        topic: Bytes::from(format!("in/{qos}")),
        pkid: u16::from(qos > 0),
        payload: Bytes::from(number.to_string()),
        properties: None,
    };
    wire::publish(Version::Mqtt5, &publish, &mut device.out);
    if qos > 0 && matches!(device.wait_packet().unwrap(), Received::PubRec { .. }) {
        wire::acknowledge(Acknowledge::Rel, 1, &mut device.out);
        assert_eq!(device.wait_packet().unwrap(), Received::PubComp { id: 1 });
    }
}
