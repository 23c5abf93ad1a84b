//! The settings of a Kafka ingress or egress.

use std::path::PathBuf;

pub use fogfun_core::connector::BrokerAddress;
use fogfun_core::connector::format::{PayloadFormat, PayloadReader};
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::{Secret, TlsFiles};
use smol_str::SmolStr;

#[derive(Clone, Debug)]
pub struct KafkaConfig {
    pub name: TypeName,
    pub cluster: ClusterConfig,
    pub role: Role,
}

impl ClusterConfig {
    /// The settings for a single broker at `host:port`, without TLS and login.
    pub fn plain(host: &str, port: u16) -> Self {
        let bootstrap = vec![BrokerAddress { host: host.to_owned(), port }];
        Self { bootstrap, client_id: "fogfun".to_owned(), tls: None, login: None }
    }

    /// The bootstrap addresses, in the format that Kafka's clients accept.
    pub fn place(&self) -> String {
        self.bootstrap.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }
}

impl KafkaConfig {
    /// The topics that this ingress or egress lists in module.yaml. Functions may make an egress write to
    /// others too.
    pub fn topics(&self) -> Vec<&str> {
        match &self.role {
            Role::Ingress(ingress) => ingress.topics.iter().map(|topic| topic.name.as_str()).collect(),
            Role::Egress(egress) => egress.topic.as_deref().into_iter().collect(),
        }
    }

    /// The topics of an ingress; none for an egress.
    pub fn topics_read(&self) -> &[TopicConfig] {
        if let Role::Ingress(ingress) = &self.role { &ingress.topics } else { &[] }
    }

    /// The id under which the connector's keys are stored.
    pub fn stored_id(&self) -> &TypeName {
        if let Role::Ingress(IngressConfig { stored_as: Some(id), .. }) = &self.role {
            id
        } else {
            &self.name
        }
    }
}

/// How to reach the brokers.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The brokers that the connector contacts first, to discover the others.
    pub bootstrap: Vec<BrokerAddress>,
    pub client_id: String,
    pub tls: Option<TlsFiles>,
    pub login: Option<SaslCredentials>,
}

#[derive(Clone, Debug)]
pub struct SaslCredentials {
    pub mechanism: SaslMechanism,
    pub user: String,
    /// The password from `sasl.jaas.config`.
    pub password: Option<Secret>,
    /// A file with the password, which overrides `password`. It is read again for each connection.
    pub password_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

impl SaslMechanism {
    pub const ALL: [Self; 3] = [Self::Plain, Self::ScramSha256, Self::ScramSha512];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

#[derive(Clone, Debug)]
pub enum Role {
    Ingress(IngressConfig),
    Egress(EgressConfig),
}

#[derive(Clone, Debug)]
pub struct IngressConfig {
    /// The topics that the ingress reads. If a topic is listed several times, its last entry counts.
    pub topics: Vec<TopicConfig>,
    /// The consumer group to which the ingress commits its offsets. It never joins the group.
    pub group: Option<String>,
    /// Where reading begins in a topic that has no stored offsets.
    pub start: StartPosition,
    /// The id under which the ingress stores its offsets and dead letters, if that is not its own.
    pub stored_as: Option<TypeName>,
    /// Where reading begins if the group has no offset: [`EARLIEST`] or [`LATEST`].
    pub reset: i64,
    /// Whether reading continues at the end, not at the beginning, after Kafka has deleted unread records.
    pub skips_after_gap: bool,
    /// Whether records of open and aborted transactions are left out.
    pub is_read_committed: bool,
    /// The most bytes that one fetch requests from each partition.
    pub partition_bytes_max: usize,
}

#[derive(Clone, Debug)]
pub struct TopicConfig {
    pub name: SmolStr,
    pub format: PayloadFormat,
    pub reader: PayloadReader,
    pub value_type: Option<SmolStr>,
    pub targets: Vec<TypeName>,
    /// `ignoreOffsetsOf`: ids whose stored offsets for this topic are ignored. Otherwise offsets that are
    /// left unused under another id make the node refuse to start.
    pub ignored: Vec<TypeName>,
    /// `skipTo`: pairs of partition and offset. If a batch below that offset cannot be read, the ingress
    /// skips it instead of stopping.
    pub skip_to: Vec<(i32, i64)>,
    /// Whether a record without a value is skipped, instead of becoming a dead letter.
    pub ignores_tombstones: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// The first record at or after this Unix time in milliseconds; or [`EARLIEST`], or [`LATEST`].
    Time(i64),
    /// These offsets, each with its topic and partition. Other partitions begin at the group's offset.
    Offsets(Vec<(SmolStr, i32, i64)>),
}

/// `EARLIEST` and `LATEST` are the special timestamps by which Kafka's protocol asks for a partition's first
/// offset and its end offset.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

#[derive(Clone, Debug)]
pub struct EgressConfig {
    /// The default topic, for values that do not specify one.
    pub topic: Option<SmolStr>,
    pub format: PayloadFormat,
    /// The size limit of a batch that the egress writes. A single larger record forms a batch by itself.
    pub batch_bytes_max: usize,
}

/// Checks a topic's name as a broker does.
pub fn check_topic(name: &str) -> Result<(), InvalidTopic> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=249).contains(&name.len()) && name.bytes().all(is_allowed) && !matches!(name, "." | "..") {
        return Ok(());
    }
    let name: String = name.chars().take(60).flat_map(char::escape_debug).collect();
    Err(InvalidTopic { name })
}

/// The error for a topic name that a broker would refuse. Holds the name, shortened and escaped.
#[derive(Debug, thiserror::Error)]
#[error("`{name}` is not a Kafka topic: a name must have 1 to 249 letters, digits, `.`, `_` and `-`")]
pub struct InvalidTopic {
    name: String,
}

#[cfg(test)]
impl KafkaConfig {
    /// An ingress for tests, which reads the topic `t` as the consumer group `g`.
    pub(crate) fn sample_ingress() -> Self {
        let topic = TopicConfig {
            reader: PayloadReader::Function,
            name: "t".into(),
            format: PayloadFormat::Text,
            value_type: None,
            targets: Vec::new(),
            ignored: Vec::new(),
            skip_to: Vec::new(),
            ignores_tombstones: false,
        };
        let ingress = IngressConfig {
            topics: vec![topic],
            group: Some("g".to_owned()),
            start: StartPosition::Time(LATEST),
            stored_as: None,
            reset: LATEST,
            skips_after_gap: false,
            is_read_committed: true,
            partition_bytes_max: 1024,
        };
        Self {
            name: TypeName::from_static("a/in"),
            cluster: ClusterConfig::plain("k", 1),
            role: Role::Ingress(ingress),
        }
    }

    /// An egress for tests, which writes to the topic `t`.
    pub(crate) fn sample_egress() -> Self {
        let egress =
            EgressConfig { topic: Some("t".into()), format: PayloadFormat::Text, batch_bytes_max: 1024 };
        Self {
            name: TypeName::from_static("a/out"),
            cluster: ClusterConfig::plain("k", 1),
            role: Role::Egress(egress),
        }
    }
}
