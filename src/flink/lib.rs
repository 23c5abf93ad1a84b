//! Runs an application on Flink StateFun: the node relays its records, and Flink calls its functions.
//!
//! ```text
//! ingresses ─▶ workers ─▶ gateway ─▶ Kafka NAME.in ──▶ Flink ◀─ HTTP ─▶ serve ─▶ Rust, programs, URLs
//! egresses ◀── workers ◀─ gateway ◀─ Kafka NAME.out ◀──┘
//! ```
//! The node keeps the ingresses and egresses, and Flink keeps state and timers. The two ends talk in
//! [parcels](parcel). Each hop is exactly once: the gateway's by the rules of [`kafka`](fogfun_kafka), and
//! Flink's by its checkpoints.
//!
//! | part | is |
//! |---|---|
//! | `gateway` | the connector on the node, and the steps of the move |
//! | [`serve`] | the functions behind StateFun's request–reply protocol, without any stored state |
//! | [`files`] | Flink's module and settings, and the script that starts it |
//! | [`topics`] | how the two topics must be set up |
//!
//! An application whose ingresses and egresses are all Kafka's needs no node: Flink reads and writes those.
//! docs/internals/protocols/flink.md has the rules M1 to M9, which comments here cite.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod files;
mod gateway;
pub mod parcel;
pub mod reader;
pub mod serve;
pub mod topics;

use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::connector::flink_move::GATEWAY;
use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::connector::probe::{PeerProbe, ProbePurpose};
use fogfun_core::connector::{
    BrokerAddress, Connector, ConnectorConfig, ConnectorRole, ConnectorStart, OutboxPolicy,
};
use fogfun_core::limits::Limit;
use fogfun_core::remote::config::{EndpointConfig, RetryPolicy};
use fogfun_core::remote::extension::NamedZone;
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::TlsFiles;
use fogfun_kafka::config::{ClusterConfig, EgressConfig, KafkaConfig, Role};
pub use gateway::outdated;

/// The settings of `fogfun.flink.v1/cluster`.
#[derive(Clone, Debug)]
pub struct FlinkConfig {
    /// The name of Flink's job. The two topics are called `NAME.in` and `NAME.out`.
    pub name: String,
    pub cluster: ClusterConfig,
    /// The URL at which Flink reaches `serve`.
    pub functions: String,
    pub outline: ApplicationSummary,
}

/// What Flink and the gateway must know of the application. It is empty until the module's functions are
/// bound.
#[derive(Clone, Debug, Default)]
pub struct ApplicationSummary {
    /// A hash of the names of all functions, egresses and operations.
    pub fingerprint: u64,
    /// The function types that the module or the program names.
    pub functions: Vec<TypeName>,
    /// The namespaces of all functions.
    pub namespaces: Vec<String>,
    /// Why the application cannot run on Flink.
    pub incompatibilities: Vec<String>,
}

/// An application as it runs on Flink.
pub struct FlinkApplication {
    /// The name of the job, with which the names of its own topics begin.
    pub name: String,
    pub outline: ApplicationSummary,
    pub edge: IngressEgressMode,
    pub endpoints: Vec<Arc<EndpointConfig>>,
    /// How Rust functions are retried.
    pub retry: RetryPolicy,
    /// The time zone that the module names.
    pub zone: Option<NamedZone>,
}

/// All that keeps an application from running on Flink.
#[derive(Debug, thiserror::Error)]
#[error("The application cannot run on Flink:\n- {}", incompatibilities.join("\n- "))]
pub struct UnfitForFlink {
    pub incompatibilities: Vec<String>,
}

/// Whether records enter and leave through a FogFun node, or directly through Flink's Kafka connectors.
pub enum IngressEgressMode {
    Node(Arc<FlinkConfig>),
    /// Flink runs these ingresses and egresses itself.
    Kafka(Vec<Arc<KafkaConfig>>),
}

impl FlinkApplication {
    /// The timeout of Flink's requests to `serve`. It is eight times the longest call timeout, and at least
    /// 300 s, because finding a message that hangs its program takes several timeouts.
    fn call_seconds(&self) -> u64 {
        self.endpoints.iter().map(|endpoint| 8 * endpoint.transport.call.as_secs()).fold(300, u64::max)
    }

    /// Returns the deployment under another name.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        let edge = match self.edge {
            IngressEgressMode::Node(config) => IngressEgressMode::Node(Arc::new(config.named(name))),
            edge @ IngressEgressMode::Kafka(_) => edge,
        };
        Self { name: name.to_owned(), edge, ..self }
    }

    /// The topic to which Flink writes its results for the node or, without a node, its dead letters. Its
    /// egress is `fogfun/TOPIC`: Flink names transactions after the egress, so two applications must not
    /// share that name.
    pub fn own_topic(&self) -> String {
        match &self.edge {
            IngressEgressMode::Node(config) => config.topic_out(),
            IngressEgressMode::Kafka(_) => format!("{}.dead-letters", self.name),
        }
    }
}

impl FlinkConfig {
    fn named(&self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self.clone() }
    }

    /// The topic from the node to Flink.
    pub fn topic_in(&self) -> String {
        format!("{}.in", self.name)
    }

    pub fn topic_out(&self) -> String {
        topic_out(&self.name)
    }
}

fn topic_out(name: &str) -> String {
    format!("{name}.out")
}

fn probe(cluster: &ClusterConfig, topic: String) -> Arc<KafkaConfig> {
    let role = Role::Egress(EgressConfig {
        topic: Some(topic.into()),
        format: PayloadFormat::Raw,
        batch_bytes_max: 0,
    });
    Arc::new(KafkaConfig { name: GATEWAY, cluster: cluster.clone(), role })
}

/// Whether `name` is valid as a job's name, which also goes into the names of topics, an egress and a Compose
/// project.
pub fn is_name(name: &str) -> bool {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    name.len() <= NAME_BYTES_MAX && !name.starts_with('-') && name.bytes().all(is_plain)
}

/// The name for the attempt after the one under `name`: `home`, `home-2`, `home-3` and so on.
pub fn next_name(name: &str) -> String {
    let numbered = name.rsplit_once('-').and_then(|(stem, end)| Some((stem, end.parse::<u32>().ok()?)));
    let (stem, number) = numbered.unwrap_or((name, 1));
    let end = format!("-{}", u64::from(number) + 1);
    format!("{}{end}", &stem[..stem.floor_char_boundary(NAME_BYTES_MAX - end.len())])
}

const NAME_BYTES_MAX: usize = 64;

impl ConnectorConfig for FlinkConfig {
    fn name(&self) -> &TypeName {
        static NAME: TypeName = GATEWAY;
        &NAME
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Gateway
    }

    fn place(&self) -> String {
        self.cluster.place()
    }

    fn detail(&self) -> Option<String> {
        Some(format!("Flink: {}", self.name))
    }

    fn follows_clock(&self) -> bool {
        true
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        Some(OutboxPolicy {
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

    fn open(self: Arc<Self>, now: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        Box::new(gateway::Gateway::new(now, self, start))
    }

    fn tls_files(&self) -> Option<&TlsFiles> {
        self.cluster.tls.as_ref()
    }

    fn brokers(&self) -> Vec<BrokerAddress> {
        self.cluster.bootstrap.clone()
    }

    /// The probes with which `fogfun doctor` checks the two Kafka topics, each as if it were an egress's.
    /// Once a move to Flink has begun, the topics keep the job name that the module had then.
    fn probes(self: Arc<Self>, purpose: ProbePurpose<'_>, seed: u64) -> Vec<Box<dyn PeerProbe>> {
        let ProbePurpose::Doctor(status) = purpose else { return Vec::new() };
        let kept = status.flink().filter(|flink| !flink.is_here()).map(|flink| flink.name.as_str());
        let named = self.named(kept.unwrap_or(&self.name));
        let topics = [named.topic_in(), named.topic_out()];
        topics.into_iter().flat_map(|topic| probe(&self.cluster, topic).probes(purpose, seed)).collect()
    }
}

/// The commands that `fogfun flink move` sends to the node's gateway, each as the `name` of an
/// `AdminRequest::Trigger`.
pub mod order {
    pub const MOVE: &str = "move";
    /// Moves the application to Flink, and leaves on the node the states that no function there accepts.
    pub const MOVE_ANYWAY: &str = "move-anyway";
    pub const CANCEL: &str = "cancel";
    /// Drops Flink's results that the node holds back because they may be repeats.
    pub const DISCARD: &str = "discard";
    /// A command without effect. When it is answered, all of the gateway's earlier changes are committed.
    pub const COMMIT: &str = "commit";
    /// An order to discard Flink's held results expires if it is not carried out within this time, because a
    /// job with correct results may have started since.
    pub const DISCARD_SECONDS_MAX: u64 = 30;
}

/// FogFun's own function on Flink that receives every record from the node and forwards it to its real
/// target. It is needed because Flink fixes the targets of a topic.
pub const DOOR: TypeName = TypeName::from_static("fogfun/door");
/// The prefix of the value type of a record that Flink reads directly from Kafka, without a node. The topic's
/// name follows it.
const RECORD_OF: &str = "fogfun.topics/";

/// The size limit of one address's states on Flink, which sends all of them with each call (chosen: equal to
/// the limit of a call's effects).
const ADDRESS_BYTES_MAX: Limit<usize> = Limit { real: 4 * 1024 * 1024, tiny: 16 * 1024 };

/// What an entry counts towards [`ADDRESS_BYTES_MAX`].
fn entry_bytes(name: &str, subkey: &[u8], value: &fogfun_core::state::value::StateValue) -> usize {
    name.len() + subkey.len() + value.typename.len() + value.value.len() + 16
}
