//! A node with one ingress and an unreachable endpoint, and helpers that send it single records.

use std::time::Duration;

use bytes::Bytes;

use super::connection::Connection;
use super::node::{Node, WAIT_MAX};
use super::wait_until;
use super::wire::{self, Acknowledge, Publish, Qos, Received, Version};

pub fn module(port: u16, version: Version, name: &str, topics: &[&str]) -> String {
    let protocol = if version == Version::Mqtt5 { "5" } else { "3.1.1" };
    let topic = |topic: &&str| format!("    - {{topic: '{topic}', format: text, targets: [a/f]}}\n");
    let topics: String = topics.iter().map(topic).collect();
    format!(
        "kind: fogfun.mqtt.v1/ingress\nspec:\n  id: {name}\n  address: mqtt://127.0.0.1:{port}\n  protocol: {protocol}\n  topics:\n{topics}\
         ---\nkind: io.statefun.endpoints.v2/http\nspec:\n  functions: a/*\n  urlPathTemplate: http://127.0.0.1:9/f\n"
    )
}

/// What `status` says of the ingress.
pub fn session(node: &Node) -> serde_json::Value {
    let (status, _) = node.status();
    let workers = status["workers"].as_array().cloned().unwrap_or_default();
    let mut sessions = workers.iter().filter_map(|worker| worker["sessions"].as_array()).flatten().cloned();
    sessions.next().unwrap_or_default()
}

/// Waits until the ingress has received `count` records since the start, and checks that no more follow.
pub fn wait_received(node: &Node, count: u64) {
    let received = || session(node)["received"].as_u64();
    wait_until("the records come", WAIT_MAX, || received() == Some(count));
    // Duplicates would arrive right away.
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(received(), Some(count), "{}", node.log_tail());
}

/// Publishes with QoS 2, and returns when the broker has it.
pub fn send(port: u16, topic: &str, payload: &str, retain: bool) {
    let (mut connection, ..) = Connection::session(port, Version::Mqtt5, "sender", true, 10).unwrap();
    let publish = Publish {
        dup: false,
        qos: Qos::ExactlyOnce,
        retain,
        topic: Bytes::copy_from_slice(topic.as_bytes()),
        pkid: 1,
        payload: Bytes::copy_from_slice(payload.as_bytes()),
        properties: None,
    };
    wire::publish(Version::Mqtt5, &publish, &mut connection.out);
    assert!(matches!(connection.wait_packet().unwrap(), Received::PubRec { failed: None, .. }));
    wire::acknowledge(Acknowledge::Rel, 1, &mut connection.out);
    assert_eq!(connection.wait_packet().unwrap(), Received::PubComp { id: 1 });
}
