//! Promise: when an ingress is removed from module.yaml, its session ends and its queued records never count.
//!
//! The tests use a real node and real Mosquittos. They also show that a corrected password needs no restart.

use std::path::Path;
use std::process::Command;

use crate::support;
use crate::support::ingress::{module, send, session, wait_received};
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;
use crate::support::wire::Version;

fn node(broker: &Mosquitto, module_yaml: &str) -> Node {
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), module_yaml, &["--page", "off"]);
    start_subscribed(&mut node, broker);
    node
}

fn start(node: &mut Node, broker: &Mosquitto, module_yaml: &str) {
    node.stop();
    node.set_module(module_yaml);
    start_subscribed(node, broker);
}

/// Starts the node, and waits for the subscription that its ingress makes on each connection.
fn start_subscribed(node: &mut Node, broker: &Mosquitto) {
    let subscriptions = || broker.log().lines().filter(|line| line.ends_with(" in/+")).count();
    let before = subscriptions();
    node.start();
    wait_until("the ingress is subscribed", WAIT_MAX, || before < subscriptions());
}

/// How many connections to the broker had Clean Start set.
fn clean_starts(broker: &Mosquitto) -> usize {
    broker
        .log()
        .lines()
        .filter(|line| line.contains("New client connected") && line.contains(", c1,"))
        .count()
}

#[test]
fn an_ingress_that_gets_its_old_name_back_counts_nothing_twice() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
        let port = broker.port;
        let named = |name: &str| module(port, version, name, &["in/{id}"]);
        let mut node = node(&broker, &named("a/old"));
        send(port, "in/x", "1", false);
        wait_received(&node, 1);
        let before = clean_starts(&broker);
        start(&mut node, &broker, &named("a/new"));
        wait_until("the old session is ended", WAIT_MAX, || {
            node.log().contains("deleted its MQTT session there")
        });
        assert!(before < clean_starts(&broker), "{}", broker.log());
        send(port, "in/x", "2", false);
        wait_received(&node, 1);
        start(&mut node, &broker, &named("a/old"));
        wait_received(&node, 0);
        send(port, "in/x", "3", false);
        wait_received(&node, 1);
    }
}

#[test]
fn an_ingress_that_comes_back_to_a_broker_that_was_away_counts_nothing_twice() {
    for version in [Version::Mqtt5, Version::Mqtt311] {
        let Some(mut one) = Mosquitto::start(Tuning::Tuned) else { return };
        let Some(two) = Mosquitto::start(Tuning::Tuned) else { return };
        let at = |broker: &Mosquitto| module(broker.port, version, "a/in", &["in/{id}"]);
        let mut node = node(&one, &at(&one));
        send(one.port, "in/x", "1", false);
        wait_received(&node, 1);
        one.stop();
        start(&mut node, &two, &at(&two));
        node.stop();
        one.start_again();
        send(one.port, "in/x", "2", false);
        node.set_module(&at(&one));
        start_subscribed(&mut node, &one);
        wait_received(&node, 0);
        send(one.port, "in/x", "3", false);
        wait_received(&node, 1);
    }
}

/// The client id is the same at both brokers, so the node first checks that it is unused at the old one.
#[test]
fn a_session_is_ended_at_the_broker_that_the_ingress_has_left() {
    let Some(one) = Mosquitto::start(Tuning::Tuned) else { return };
    let Some(two) = Mosquitto::start(Tuning::Tuned) else { return };
    let at = |broker: &Mosquitto| module(broker.port, Version::Mqtt311, "a/in", &["in/{id}"]);
    let mut node = node(&one, &at(&one));
    let before = clean_starts(&one);
    start(&mut node, &two, &at(&two));
    wait_until("the old session is ended", 2 * WAIT_MAX, || before < clean_starts(&one));
    assert_eq!(session(&node)["connection"], "connected");
}

#[test]
fn a_corrected_password_file_is_read_without_a_restart() {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    broker.stop();
    let files = support::scratch("passwords");
    let users = files.path().join("users");
    let password = files.path().join("password");
    let made = Command::new("mosquitto_passwd").args(["-b", "-c"]).arg(&users).args(["me", "right"]).status();
    assert!(made.unwrap().success());
    broker.configure(&format!("password_file {}\n", users.display()));
    broker.start_again();
    std::fs::write(&password, "wrong\n").unwrap();
    let login = format!("  user: me\n  passwordFile: {}\n  topics:", password.display());
    let module = module(broker.port, Version::Mqtt5, "a/in", &["in/{id}"]).replace("  topics:", &login);
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module, &["--page", "off"]);
    node.start();
    let said = || session(&node)["last_error"].as_str().unwrap_or_default().to_owned();
    wait_until("the broker refuses the password", WAIT_MAX, || said().contains("the broker says"));
    std::fs::write(&password, "right\n").unwrap();
    wait_until("the node logs in", 2 * WAIT_MAX, || session(&node)["connection"] == "connected");
}
