//! Promise: if no client gets in, the first line of `status` says "Stalled", and its remedy works.

use crate::support::connection::Connection;
use crate::support::module_yaml::at_listener;
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::wire::{self, Publish, Qos, Received, Version};
use crate::support::{scratch, wait_until};

#[test]
fn a_flipped_bit_in_a_retained_value_is_a_stall_that_the_advised_command_ends() {
    const VALUE: &str = "a value to damage";
    let port = free_port();
    let connect = || Connection::session(port, Version::Mqtt5, "lamp", true, 10).map(|(client, ..)| client);
    let mut node = Node::new(&node::example("counting"), &at_listener(port), &[]);
    node.start();
    node.wait_ready();
    let mut client = connect().unwrap();
    let record = Publish { pkid: 1, retain: true, ..Publish::new("lamp", Qos::AtLeastOnce, VALUE, None) };
    wire::publish(Version::Mqtt5, &record, &mut client.out);
    client.wait_packet().unwrap();
    assert_eq!(says(&node, &["status", "--healthy"]).0, Some(0));
    // A snapshot folds the log into the base.
    let snapshots = scratch("snapshots");
    assert_eq!(says(&node, &["snapshot", "create", snapshots.path().to_str().unwrap()]).0, Some(0));
    node.stop();

    let path = node.data().join("base/data.mdb");
    let mut file = std::fs::read(&path).unwrap();
    let places: Vec<usize> = (0..file.len()).filter(|&at| file[at..].starts_with(VALUE.as_bytes())).collect();
    assert!(!places.is_empty(), "the base lacks the value");
    places.into_iter().for_each(|at| file[at] ^= 1);
    std::fs::write(path, file).unwrap();

    node.start();
    wait_until("the node serves", WAIT_MAX, || says(&node, &["status", "--serves"]).0 == Some(0));
    let (code, text) = says(&node, &["status"]);
    assert!(code == Some(4) && text.starts_with("Stalled"), "{text}");
    assert!(
        text.contains("The listener passes only QoS 0") && text.contains("fogfun doctor --accept"),
        "{text}"
    );
    assert!(!text.contains("broker") && !text.contains("keep running"), "{text}");
    assert_eq!(says(&node, &["status", "--healthy"]).0, Some(1));
    let mut client = connect().expect("clients still get in");
    wire::subscribe(Version::Mqtt5, "switch", Qos::AtMostOnce, &mut client.out);
    client.wait_packet().unwrap();
    wire::publish(Version::Mqtt5, &Publish::new("switch", Qos::AtMostOnce, "on", None), &mut client.out);
    assert!(matches!(client.wait_packet().unwrap(), Received::Publish(heard) if heard.payload[..] == *b"on"));

    let (code, text) = says(&node, &["doctor", "--accept"]);
    assert_eq!(code, Some(0), "{text}");
    let is_acknowledged = |mut client: Connection| {
        wire::publish(Version::Mqtt5, &record, &mut client.out);
        client.wait_packet().is_ok()
    };
    wait_until("a record is acknowledged", WAIT_MAX, || connect().is_ok_and(is_acknowledged));
    wait_until("the node is healthy", WAIT_MAX, || says(&node, &["status", "--healthy"]).0 == Some(0));
}

/// The exit code of a command, and its output on one line.
fn says(node: &Node, command: &[&str]) -> (Option<i32>, String) {
    let output = node.command(command);
    let text = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
    (output.status.code(), text)
}
