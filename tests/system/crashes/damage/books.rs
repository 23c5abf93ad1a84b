//! Traffic over MQTT for the example `counting`: the n-th record of an id carries n, and comes back as `n n`.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::{Traffic, fold};
use crate::support::module_yaml::ModuleYaml;
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::publisher::{Pace, publish};
use crate::support::subscriber::{Record, Subscriber};
use crate::support::wire::{Qos, Version};
use crate::support::worn::{Files, IDS, files_in, id};
use crate::support::{trouble, wait_until};

/// A broker, and a subscriber to all results.
pub(super) struct Books {
    pub(super) subscriber: Subscriber,
    broker: Mosquitto,
}

/// The publisher, with the number of records that it has sent to each id.
pub(super) struct Sent {
    port: u16,
    pub(super) counts: Vec<u64>,
}

impl Books {
    /// Reports a skip and returns `None` if Mosquitto is not installed.
    pub(super) fn open() -> Option<Self> {
        let broker = Mosquitto::start(Tuning::Tuned)?;
        let subscriber =
            Subscriber::start(broker.port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
        Some(Self { subscriber, broker })
    }

    pub(super) fn module(&self) -> String {
        let port = self.broker.port;
        let version = Version::Mqtt5;
        let qos = Qos::ExactlyOnce;
        ModuleYaml { port, version, qos, target: "counting/count", message_ids: false }.text()
    }

    /// Starts the nodes, and folds twice: after a record for each id, and after one for each third id. Also
    /// returns each node's files after the first fold.
    pub(super) fn wear(&self, nodes: &mut [Node]) -> (Sent, Vec<Files>) {
        for node in &mut *nodes {
            let board = node.write_file("board.toml", "workers = 2\nsegment_bytes = 1_048_576\n");
            node.add_arguments(&["--board", board.to_str().unwrap(), "--page", "off"]);
            node.start();
        }
        wait_until("the ingress is subscribed", WAIT_MAX, || {
            self.broker.has_subscription("counting-in", "in/+")
        });
        let mut sent = Sent { port: self.broker.port, counts: vec![0; IDS] };
        let [files, _] = [1, 3].map(|step| {
            sent.send((0..IDS).step_by(step), 10_000);
            wait_until("all results have come", WAIT_MAX, || sent.total() <= self.subscriber.count());
            nodes.iter().for_each(|node| assert!(fold(node), "{}", node.log_tail()));
            nodes.iter().map(|node| files_in(&node.data())).collect()
        });
        (sent, files)
    }
}

impl Sent {
    /// Returns when the broker has a further record for each of these ids.
    pub(super) fn send(&mut self, ids: impl IntoIterator<Item = usize>, per_second: u32) {
        let record = |number: usize| {
            self.counts[number] += 1;
            trouble::message(&id(number), &self.counts[number].to_string())
        };
        let script = ids.into_iter().map(record).collect();
        publish(Pace::new(self.port, per_second), script).join().unwrap();
    }

    /// Each round sends ten records to random ids, in a tenth of a second.
    pub(super) fn go_on(self, mut random: Rng) -> Traffic<Self> {
        Traffic::begin(self, move |sent| {
            sent.send([(); 10].map(|()| random.usize(..IDS)), 100);
            true
        })
    }

    pub(super) fn total(&self) -> usize {
        usize::try_from(self.counts.iter().sum::<u64>()).unwrap()
    }

    /// The number of results that each topic must get.
    pub(super) fn expected(&self) -> BTreeMap<String, u64> {
        self.counts
            .iter()
            .enumerate()
            .map(|(number, count)| (format!("out/{}", id(number)), *count))
            .collect()
    }
}

/// The results of each id, in their order: the function's count, and the number that the record carried.
pub(super) fn results(records: &[Record]) -> Vec<Vec<(u64, u64)>> {
    let mut results = vec![Vec::new(); IDS];
    for record in records {
        let (count, number) = record.text().split_once(' ').unwrap();
        let id: usize = record.topic["out/id-".len()..].parse().unwrap();
        results[id].push((count.parse().unwrap(), number.parse().unwrap()));
    }
    results
}
