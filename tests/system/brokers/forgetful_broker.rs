//! Promise: an ingress renews subscriptions that its broker has lost, and retained records still count once.
//!
//! The tests use a real node and a real Mosquitto. Mosquitto keeps a session across a restart but loses its
//! shared subscriptions, and loses new plain ones if it crashes before its next save.

use std::path::Path;

use crate::support::ingress::{module, send, session, wait_received};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;
use crate::support::wire::Version;

fn node(port: u16, version: Version, topics: &[&str]) -> Node {
    let mut node = Node::new(
        Path::new(env!("CARGO_BIN_EXE_fogfun")),
        &module(port, version, "a/in", topics),
        &["--page", "off"],
    );
    node.start();
    node
}

/// Waits until the broker has logged `times` subscriptions to `filter`.
fn wait_subscribed(broker: &Mosquitto, filter: &str, times: usize) {
    let heard = || broker.log().lines().filter(|line| line.ends_with(&format!(" {filter}"))).count();
    wait_until("the node subscribes", WAIT_MAX, || times <= heard());
}

#[test]
fn a_shared_subscription_that_a_restart_forgets_is_made_again() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let mut node = node(broker.port, version, &["$share/boards/meter/{id}"]);
        let filter = "$share/boards/meter/+";
        wait_subscribed(&broker, filter, 1);
        send(broker.port, "meter/a", "1", false);
        wait_received(&node, 1);
        broker.stop();
        broker.start_again();
        wait_subscribed(&broker, filter, 2);
        send(broker.port, "meter/a", "2", false);
        wait_received(&node, 2);
        node.stop();
        broker.stop();
        broker.start_again();
        node.start();
        wait_subscribed(&broker, filter, 3);
        send(broker.port, "meter/a", "3", false);
        wait_received(&node, 1);
    }
}

#[test]
fn a_new_subscription_that_a_power_cut_forgets_is_made_again() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let mut node = node(broker.port, version, &["old/{id}"]);
        wait_subscribed(&broker, "old/+", 1);
        broker.save();
        node.stop();
        node.set_module(&module(broker.port, version, "a/in", &["old/{id}", "new/{id}"]));
        node.start();
        wait_subscribed(&broker, "new/+", 1);
        send(broker.port, "new/a", "1", false);
        wait_received(&node, 1);
        broker.kill();
        broker.start_again();
        wait_subscribed(&broker, "new/+", 2);
        send(broker.port, "new/a", "2", false);
        wait_received(&node, 2);
    }
}

#[test]
fn retained_records_count_once_though_the_node_subscribes_again_and_again() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let port = broker.port;
        // More records than the node accepts at a time.
        (0..50).for_each(|number| send(port, &format!("in/{number}"), "a", true));
        let mut node = node(port, version, &["in/{id}"]);
        wait_received(&node, 50);
        broker.stop();
        broker.start_again();
        wait_subscribed(&broker, "in/+", 2);
        wait_received(&node, 50);
        node.stop();
        // One retained record changes while the node is down.
        send(port, "in/1", "b", true);
        node.start();
        wait_subscribed(&broker, "in/+", 3);
        wait_received(&node, 1);
        // A record counts as received before its commit, and comes again if the node dies in between.
        wait_until("the record is committed", WAIT_MAX, || session(&node)["accepted_unfinished"] == 0);
        node.kill();
        node.start();
        wait_subscribed(&broker, "in/+", 4);
        wait_received(&node, 0);
    }
}

/// However early the node dies, no retained record is counted twice, and none is missing.
#[test]
fn retained_records_count_once_though_the_node_dies_while_they_come() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let port = broker.port;
        (0..50).for_each(|number| send(port, &format!("in/{number}"), "a", true));
        let mut node = node(port, version, &["in/{id}"]);
        let mut deaths = 0;
        for wait_ms in [0, 1, 2, 5, 10, 20, 40, 80] {
            std::thread::sleep(std::time::Duration::from_millis(wait_ms));
            node.kill();
            node.start();
            deaths += 1;
        }
        assert_eq!(deaths, 8);
        // The endpoint is down, so every accepted record waits in a mailbox.
        let waiting = || {
            let (status, _) = node.status();
            let workers = status["workers"].as_array().cloned().unwrap_or_default();
            workers.iter().filter_map(|worker| worker["messages_waiting"].as_u64()).sum::<u64>()
        };
        wait_until("all have come", WAIT_MAX, || waiting() == 50);
        std::thread::sleep(std::time::Duration::from_secs(1));
        assert_eq!(waiting(), 50, "{}", node.log_tail());
    }
}
