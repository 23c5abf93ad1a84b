//! Kafka ingresses and egresses, as [connectors](fogfun_core::connector).
//!
//! ```text
//! consumer ─┐                    ┌─ channel ── broker 1
//!           ├─ brokers (leaders) ┼─ channel ── broker 2    a channel has one request in flight
//! producer ─┘                    └─ channel ── bootstrap
//! ```
//! Neither uses transactions or joins a group. The consumer stores its offsets in the same frame (entry of
//! the node's log) as the effects of their records. The producer commits each batch to that log before
//! sending it, and resends only that exact batch. docs/internals/protocols/kafka.md has the rules E1 to E7
//! and I1 to I6, which comments here cite.
//!
//! Only `wire` knows Kafka's messages, and only [`batch`] its record batches.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod batch;
mod brokers;
mod channel;
pub mod config;
mod consumer;
#[cfg(any(test, feature = "testing"))]
pub mod fake_broker;
pub mod offsets;
pub mod pair;
mod probe;
mod producer;
mod quota;
pub mod reader;
mod sasl;
mod topics;
pub mod values;
pub mod wire;

use std::net::SocketAddr;
use std::sync::Arc;

use brokers::Brokers;
use config::{IngressConfig, KafkaConfig, LATEST, Role, StartPosition};
use embassy_time::Instant;
use fogfun_core::admin::WorkerStatus;
use fogfun_core::connector::probe::{PeerProbe, ProbePurpose};
use fogfun_core::connector::{
    BrokerAddress, Connector, ConnectorConfig, ConnectorRole, ConnectorStart, DryRunSubstitute, IngressTopic,
    NOT_AN_EGRESS, OutboxPolicy, OutgoingValue,
};
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::credentials::TlsFiles;
use fogfun_core::value::{Address, TypeName};
pub use probe::{ClusterProbe, ProbeError, ProbeFindings, TopicSetupError};
pub use producer::{RecordError, producer_record};
use serde_json::json;
pub use topics::{NewTopic, PreparedTopic, TopicRefusal};

impl ConnectorConfig for KafkaConfig {
    fn name(&self) -> &TypeName {
        &self.name
    }

    fn role(&self) -> ConnectorRole {
        match self.role {
            Role::Ingress(_) => ConnectorRole::Ingress,
            Role::Egress(_) => ConnectorRole::Egress,
        }
    }

    fn place(&self) -> String {
        self.cluster.place()
    }

    fn detail(&self) -> Option<String> {
        Some(match &self.topics()[..] {
            [] => "Kafka".to_owned(),
            [only] => format!("Kafka: {only}"),
            [first, more @ ..] => format!("Kafka: {first} and {} more", more.len()),
        })
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        (self.role() == ConnectorRole::Egress).then_some(OutboxPolicy {
            orders_by_sender: false,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: false,
            takes_requests: false,
            rate_interval: std::time::Duration::ZERO,
        })
    }

    fn open(self: Arc<Self>, now: Instant, connector_start: ConnectorStart<'_>) -> Box<dyn Connector> {
        let ConnectorStart { stored, seed, memory_bytes, .. } = connector_start;
        let batch_bytes_max = (memory_bytes / 8).clamp(BATCH_BYTES_LEAST, BATCH_BYTES_MOST);
        let brokers = Brokers::new(now, Arc::clone(&self), batch_bytes_max, seed);
        match &self.role {
            Role::Ingress(ingress) => Box::new(consumer::Consumer::new(
                now,
                self.stored_id().clone(),
                ingress.clone(),
                brokers,
                stored,
            )),
            Role::Egress(egress) => {
                Box::new(producer::Producer::new(now, self.name.clone(), egress.clone(), brokers, stored))
            }
        }
    }

    fn follows_clock(&self) -> bool {
        self.role() == ConnectorRole::Egress
    }

    fn targets(&self) -> Vec<ServedTypes> {
        self.topics_read()
            .iter()
            .flat_map(|topic| &topic.targets)
            .cloned()
            .map(ServedTypes::Function)
            .collect()
    }

    fn subscribers(&self) -> Option<Vec<TypeName>> {
        let targets = self.topics_read().iter().flat_map(|topic| &topic.targets);
        matches!(self.role, Role::Ingress(_)).then(|| targets.cloned().collect())
    }

    fn pattern_of(&self, topic: &str) -> Option<&str> {
        self.topics().into_iter().find(|name| *name == topic)
    }

    fn addressees(&self, undecoded: &Envelope) -> Vec<Address> {
        let topic = self.topics_read().iter().rfind(|topic| undecoded.topic() == Some(&topic.name));
        let Some(id) = undecoded.headers.as_ref().and_then(|headers| headers.text("key")) else {
            return Vec::new();
        };
        let targets = topic.into_iter().flat_map(|topic| &topic.targets);
        targets.filter_map(|target| Address::new(target.clone(), id).ok()).collect()
    }

    fn home_id(&self) -> &str {
        self.stored_id().as_str()
    }

    fn uses(&self, key: &[u8], value: &[u8]) -> bool {
        values::position_of(key, value).is_none_or(|(topic, ..)| self.read(topic).is_some())
    }

    fn add_status(&self, status: &mut WorkerStatus) {
        for topic in self.topics_read() {
            status.offsets.push((self.home_id().to_owned(), values::topic_number(&topic.name)));
        }
    }

    fn tls_files(&self) -> Option<&TlsFiles> {
        self.cluster.tls.as_ref()
    }

    fn brokers(&self) -> Vec<BrokerAddress> {
        self.cluster.bootstrap.clone()
    }

    fn sources(&self) -> Vec<IngressTopic<'_>> {
        let sources = self.topics_read().iter().map(|topic| IngressTopic {
            topic: &topic.name,
            format: topic.format,
            reader: topic.reader,
            value_type: topic.value_type.as_ref(),
            targets: &topic.targets,
        });
        sources.collect()
    }

    fn describe(&self) -> Vec<(&'static str, serde_json::Value)> {
        let mut entries = Vec::new();
        for IngressTopic { topic, format, value_type, targets, .. } in self.sources() {
            let targets: Vec<_> = targets.iter().map(TypeName::as_str).collect();
            let entry =
                json!({"topic": topic, "targets": targets, "format": format.name(), "valueType": value_type});
            entries.push(("kafkaTopics", entry));
        }
        if let Role::Egress(egress) = &self.role {
            let entry =
                json!({"id": self.name.as_str(), "topic": egress.topic, "format": egress.format.name()});
            entries.push(("kafkaEgresses", entry));
        }
        entries
    }

    fn login(&self) -> Option<String> {
        let user = self.cluster.login.as_ref().map_or("", |login| &login.user);
        Some(format!("{user}@{}", self.place()))
    }

    fn probes(self: Arc<Self>, purpose: ProbePurpose<'_>, seed: u64) -> Vec<Box<dyn PeerProbe>> {
        let probe = ClusterProbe::new(self, seed);
        vec![Box::new(match purpose {
            ProbePurpose::Login => probe,
            ProbePurpose::Doctor(_) => probe.with_rights(),
        })]
    }

    /// What replaces this connector in a dry run: an ingress reads from the end of its topics, without a
    /// consumer group, and an egress prints its records.
    fn stand_in(&self, _: Option<SocketAddr>) -> DryRunSubstitute {
        let Role::Ingress(ingress) = &self.role else { return DryRunSubstitute::Printer };
        let ingress = IngressConfig { group: None, start: StartPosition::Time(LATEST), ..ingress.clone() };
        DryRunSubstitute::Other(Arc::new(Self { role: Role::Ingress(ingress), ..self.clone() }))
    }

    fn show(&self, value: &OutgoingValue<'_>) -> Result<(String, Vec<u8>), String> {
        let Role::Egress(egress) = &self.role else { return Err(NOT_AN_EGRESS.to_owned()) };
        let (topic, record) = producer::shown_record(egress, value).map_err(|error| error.to_string())?;
        Ok((topic.into(), record))
    }
}

/// A broker's answer, and a decompressed batch, may each use an eighth of the worker's memory, clamped to
/// these two sizes in bytes. Kafka accepts batches of 1 MiB by default.
const BATCH_BYTES_LEAST: usize = 8 * 1024;
const BATCH_BYTES_MOST: usize = 32 * 1024 * 1024;
