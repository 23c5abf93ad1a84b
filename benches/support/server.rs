//! What the clients of the listener's benchmark connect to: a broker, or a node with its own listener.

use std::time::Duration;

use super::flashmq::FlashMq;
use super::relay::{cpu_of, read_process_figure};
use super::storage::slow_syncs;
use crate::rig::connection::Connection;
use crate::rig::mosquitto::{Mosquitto, Tuning, free_port};
use crate::rig::node::{self, Node, WAIT_MAX};
use crate::rig::wait_until;
use crate::rig::wire::Version;

/// A server that runs; ended when dropped.
pub enum Server {
    Mosquitto(Mosquitto),
    FlashMq(FlashMq),
    Listener { node: Node, port: u16 },
}

impl Server {
    pub fn mosquitto(tuning: Tuning) -> Self {
        Self::Mosquitto(Mosquitto::start(tuning).expect("Mosquitto is installed"))
    }

    /// Starts a node whose syncs each take `delay` longer than the disk needs.
    pub fn listener(delay: Duration) -> Self {
        Self::listener_on("generic", delay)
    }

    /// Starts such a node with the settings of a board.
    pub fn listener_on(board: &str, delay: Duration) -> Self {
        let (mut node, port) = counting("");
        node.set_arguments(&["--board", board]);
        if !delay.is_zero() {
            node.start_through(&slow_syncs(delay).each_ref().map(String::as_str));
        }
        node.start();
        let serves = || Connection::session(port, Version::Mqtt5, "first", true, 1).is_ok();
        wait_until("the listener serves", WAIT_MAX, serves);
        Self::Listener { node, port }
    }

    pub fn port(&self) -> u16 {
        match self {
            Self::Mosquitto(broker) => broker.port,
            Self::FlashMq(broker) => broker.port,
            Self::Listener { port, .. } => *port,
        }
    }

    /// Syncs of the log so far. The brokers have no log.
    pub fn syncs(&self) -> u64 {
        match self {
            Self::Mosquitto(_) | Self::FlashMq(_) => 0,
            Self::Listener { node, .. } => node.status().0["node"]["store"]["syncs"].as_u64().unwrap(),
        }
    }

    pub fn cpu(&self) -> Duration {
        cpu_of(self.pid())
    }

    pub fn anonymous_kb(&self) -> f64 {
        read_process_figure(self.pid(), "smaps_rollup", "Anonymous") as f64
    }

    fn pid(&self) -> u32 {
        match self {
            Self::Mosquitto(broker) => broker.pid(),
            Self::FlashMq(broker) => broker.pid(),
            Self::Listener { node, .. } => node.pid().expect("the node runs"),
        }
    }
}

/// The example `counting` on its listener, not yet started, and its port. `settings` are further keys.
pub fn counting(settings: &str) -> (Node, u16) {
    let port = free_port();
    let module = format!(
        "kind: fogfun.mqtt.v1/listener
spec: {{address: 127.0.0.1, port: {port}, {settings}}}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: counting/in
  address: listener
  topics: [{{topic: 'in/{{id}}', qos: 1, format: text, targets: [counting/count]}}]
---
kind: fogfun.mqtt.v1/egress
spec: {{id: counting/out, address: listener, topic: 'out/{{caller.id}}', qos: 1, format: text}}
"
    );
    (Node::new(&node::example("counting"), &module, &[]), port)
}
