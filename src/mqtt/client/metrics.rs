//! The topics of a node's metrics, one retained value each: `$fogfun/<node>/<metric>`.
//!
//! Some brokers refuse topics that begin with `$`. [`TopicPrefixChoice`] decides when to try `fogfun/…`
//! instead, and [`PublishedMetrics`] decides which values must be sent. The host's I/O code owns the
//! connection.

use std::collections::BTreeMap;

use fogfun_core::limits::Limit;

use crate::codec::Connect;
use crate::config::{MetricsConfig, MetricsRoot};

/// The most metric values that a node publishes, in topic order; the rest are omitted and counted. Costs
/// about 150 KiB of memory, and one retained message per value at the broker.
pub const VALUES_MAX: Limit<usize> = Limit { real: 1_000, tiny: 3 };
/// Longest name of a node, in bytes.
pub const NODE_BYTES_MAX: usize = 64;
/// The largest packet accepted from the broker. It can be small, because the metrics client subscribes to
/// nothing.
const PACKET_BYTES_MAX: u32 = 4 * 1024;
/// If the broker closes this many connections in a row before PUBACK, it counts as refusing the topic, since
/// MQTT 3.1.1 has no other way to refuse. A lower number could mistake a broker restart for a refusal.
const CLOSES_MAX: u8 = 3;

/// Returns whether `name` is a valid node name, which is one topic level: not empty, at most
/// [`NODE_BYTES_MAX`] bytes, and without `/`, `+`, `#` or control characters.
pub fn is_node_name(name: &str) -> bool {
    let is_bad = |letter: char| matches!(letter, '/' | '+' | '#') || letter.is_control();
    !name.is_empty() && name.len() <= NODE_BYTES_MAX && !name.contains(is_bad)
}

/// Returns the topic on which the node publishes `online` or `offline`.
pub fn status_topic(root: MetricsRoot, node: &str) -> String {
    prefix(root, node) + "status"
}

/// Returns the prefix of a node's metric topics.
pub fn prefix(root: MetricsRoot, node: &str) -> String {
    match root {
        MetricsRoot::Dollar => format!("$fogfun/{node}/"),
        MetricsRoot::Plain => format!("fogfun/{node}/"),
    }
}

/// Builds the CONNECT of the client that publishes metrics: a clean start, with a separate client id.
pub fn connect(config: &MetricsConfig, node: &str) -> Connect {
    let client_id = config.client_id.clone().unwrap_or_else(|| format!("fogfun-metrics-{node}"));
    let connect = Connect::new(config.broker.protocol, client_id);
    Connect { receive_maximum: 1, packet_bytes_max: Some(PACKET_BYTES_MAX), ..connect }
        .with_login(config.user.as_deref(), config.password.as_ref())
        .with_keep_alive(config.keep_alive)
}

/// Chooses whether metrics are published under `$fogfun/` or `fogfun/`. Switches to the other prefix each
/// time the broker refuses the current one.
#[derive(Debug)]
pub struct TopicPrefixChoice {
    root: MetricsRoot,
    /// How many connections in a row the broker has closed at a PUBLISH under the current topic prefix. A
    /// reason code that blames the topic counts as several.
    closes: u8,
}

impl TopicPrefixChoice {
    pub fn new(root: MetricsRoot) -> Self {
        Self { root, closes: 0 }
    }

    pub fn root(&self) -> MetricsRoot {
        self.root
    }

    /// Notes a failed connect, and resets the count of closed connections: the broker may have closed them to
    /// restart, and not to refuse the topic.
    pub fn on_unreachable(&mut self) {
        self.closes = 0;
    }

    /// Notes that the broker rejected a PUBLISH, with `reason` or by closing the connection. Returns whether
    /// this switched the topic prefix between `$fogfun/` and `fogfun/`.
    pub fn on_rejected(&mut self, reason: Option<u8>) -> bool {
        self.closes += reason.map_or(1, evidence_of);
        let is_refused = self.closes >= CLOSES_MAX;
        if is_refused {
            *self = Self::new(match self.root {
                MetricsRoot::Dollar => MetricsRoot::Plain,
                MetricsRoot::Plain => MetricsRoot::Dollar,
            });
        }
        is_refused
    }
}

/// Returns how strongly a PUBACK or DISCONNECT reason code suggests that the broker refuses the topic. A
/// connection that is closed without a reason counts 1, and `CLOSES_MAX` is conclusive.
fn evidence_of(reason: u8) -> u8 {
    match reason {
        // Protocol error (HiveMQ), not authorized, invalid topic name.
        0x82 | 0x87 | 0x90 => CLOSES_MAX,
        // Unspecified or implementation-specific error.
        0x80 | 0x83 => 1,
        // Unrelated to the topic, such as a broker that is busy or shutting down.
        _ => 0,
    }
}

/// The payloads that were last published on one connection, by metric.
#[derive(Debug, Default)]
pub struct PublishedMetrics(BTreeMap<String, String>);

impl PublishedMetrics {
    /// Remembers the first [`VALUES_MAX`] of the current metric values. Returns the metrics to publish, with
    /// their payloads: the changed ones, and an empty payload that clears each metric that no longer exists.
    pub fn update(&mut self, values: BTreeMap<String, f64>) -> Vec<(String, String)> {
        let payloads =
            values.into_iter().take(VALUES_MAX.get()).map(|(name, value)| (name, value.to_string()));
        let mut before = std::mem::replace(&mut self.0, payloads.collect());
        let mut changes: Vec<_> = self.0.clone().into_iter().collect();
        changes.retain(|(name, payload)| before.remove(name).as_ref() != Some(payload));
        changes.extend(before.into_keys().map(|name| (name, String::new())));
        changes
    }
}

#[cfg(test)]
mod tests;
