//! The settings of MQTT sessions, built from `module.yaml`: brokers, subscriptions and published topics.

mod ingress_topics;

use std::sync::LazyLock;
use std::time::Duration;

pub use fogfun_core::connector::format::PayloadFormat;
pub use fogfun_core::connector::id::{IdPart, IdScope, IdSource, MessageIdSource};
use fogfun_core::connector::shared_session::EgressSourceKind;
use fogfun_core::value::credentials::{Secret, TlsFiles};
use fogfun_core::value::{TypeName, Value as _};
pub use ingress_topics::IngressTopics;
use serde_json::{Map, Value};
use smol_str::SmolStr;

/// The settings of the MQTT session of one ingress or egress.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionConfig {
    /// The id of the ingress or egress, `namespace/name`. The session's address has the function type
    /// `fogfun/session` and this id.
    pub name: TypeName,
    pub broker: BrokerConfig,
    /// The MQTT client id. [`IDENTITY`] in it is replaced by the data directory's identity.
    pub client_id: String,
    /// How long the broker keeps the session after a disconnect. MQTT 5 only: a 3.1.1 session never expires.
    pub session_expiry: Duration,
    pub user: Option<String>,
    pub password: Option<Secret>,
    /// The idle time after which the session sends PINGREQ. At least twice the time limit of a function call
    /// (`invocation_max_ms`).
    pub keep_alive: Duration,
    /// How many QoS 1 and 2 PUBLISHes the broker may have in flight to the session (MQTT 5 Receive Maximum).
    pub receive_maximum: u16,
    /// The largest accepted packet, in bytes. The session skips the payload of a larger PUBLISH.
    pub packet_bytes_max: u32,
    pub role: Role,
    /// Set if this connector owns or uses an MQTT session that several share.
    pub shared: Option<SharedSessionMembership>,
    /// Whether the broker has `report: true`, and so is known to be a hub: another FogFun node's listener.
    pub is_at_hub: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SharedSessionMembership {
    /// The connector that owns the session. The session settings of the others are ignored.
    pub owner: TypeName,
    pub sharing: SessionSharingMode,
    /// With which of the session's other egresses this one keeps its order.
    pub source: EgressSourceKind,
    /// The least time between two PUBLISHes. It comes from the egress with the lowest `rate`, because a
    /// broker's rate limit applies to the whole connection.
    pub spacing: Duration,
    /// Whether any egress of the session publishes with QoS 2. The broker then remembers unfinished packet
    /// ids.
    pub has_qos_2: bool,
}

/// Which connectors share a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionSharingMode {
    /// All ingresses and egresses of a broker with `oneSession: true`. The first ingress is the owner.
    OneSession,
    /// The outputs of objects, or their fields. The owner is a *shared outbox*, which has no other job.
    Outbox,
}

/// A placeholder in a client id for 16 hexadecimal digits that are unique to the data directory.
pub const IDENTITY: &str = "{identity}";

impl SessionConfig {
    pub fn is_egress(&self) -> bool {
        matches!(self.role, Role::Egress(_))
    }

    /// The topics of an ingress. An egress has none.
    pub fn subscriptions(&self) -> &IngressTopics {
        static NONE: LazyLock<IngressTopics> = LazyLock::new(IngressTopics::default);
        if let Role::Ingress { subscriptions } = &self.role { subscriptions } else { &NONE }
    }

    /// The QoS with which an entry of this ingress gets a record that was sent with `sent`. A broker lowers
    /// it to that of the subscription, and the listener does not.
    pub fn delivered_qos(&self, entry: &Subscription, sent: Qos) -> Qos {
        if self.broker.is_listener() { sent } else { sent.min(entry.qos) }
    }

    /// The egress's `giveUpAfter`: the age at which an unsent result becomes a dead letter. It is `None` for
    /// an egress at the node's own listener, where results never wait for a broker.
    pub fn give_up_after(&self) -> Option<Duration> {
        match &self.role {
            Role::Egress(egress) if !self.broker.is_listener() => egress.give_up_after,
            _ => None,
        }
    }

    /// The least time between two PUBLISHes of the session.
    pub fn spacing(&self) -> Duration {
        match (&self.shared, &self.role) {
            (Some(shared), _) => shared.spacing,
            (None, Role::Egress(egress)) => egress.spacing,
            (None, Role::Ingress { .. }) => Duration::ZERO,
        }
    }

    /// Whether this is an egress with a `rate` limit.
    pub fn is_paced(&self) -> bool {
        self.is_egress() && !self.spacing().is_zero()
    }

    /// The connector whose session this one uses. `None` if it has a session of its own.
    pub fn owner(&self) -> Option<&TypeName> {
        self.shared.as_ref().map(|shared| &shared.owner).filter(|owner| **owner != self.name)
    }

    /// Whether the broker has `oneSession: true`, and so may allow the node only one connection.
    pub fn has_one_session(&self) -> bool {
        self.sharing() == Some(SessionSharingMode::OneSession)
    }

    /// Whether this is the owner of the session that the outputs or the fields of objects share.
    pub fn is_shared_outbox(&self) -> bool {
        self.sharing() == Some(SessionSharingMode::Outbox) && self.owner().is_none()
    }

    pub fn sharing(&self) -> Option<SessionSharingMode> {
        self.shared.as_ref().map(|shared| shared.sharing)
    }

    pub fn client_id_of(&self, identity: u64) -> String {
        self.client_id.replace(IDENTITY, &format!("{identity:016x}"))
    }
}

/// The settings of the metrics publisher, which has its own connection.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricsConfig {
    pub broker: BrokerConfig,
    /// The node's name, used as one topic level. Defaults to the host name.
    pub node: Option<String>,
    /// The client id. Defaults to `fogfun-metrics-` followed by the node's name.
    pub client_id: Option<String>,
    pub user: Option<String>,
    pub password: Option<Secret>,
    /// The metrics publisher sends PINGREQ when the broker has been silent for half this time.
    pub keep_alive: Duration,
    /// The minimum time between two readings of the metrics.
    pub interval: Duration,
    /// Whether the topics begin with `$fogfun` or `fogfun`. This choice is stored in the data directory, not
    /// in module.yaml.
    pub root: MetricsRoot,
}

/// The first level of the topics of metrics.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub enum MetricsRoot {
    /// `$fogfun`
    #[default]
    Dollar,
    /// `fogfun`: the broker refuses topics that begin with `$`.
    Plain,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerConfig {
    pub host: String,
    /// The TCP port: that of the URL, or the default of its scheme.
    pub port: u16,
    pub protocol: Protocol,
    /// TLS; `None` for `mqtt://` and `ws://`.
    pub tls: Option<TlsFiles>,
    /// The path of a URL with `ws://` or `wss://`.
    pub web_socket_path: Option<String>,
    /// The protocol to name in the TLS handshake, for a port that also serves HTTPS.
    pub alpn: Option<String>,
}

impl BrokerConfig {
    /// Formats the address as `host:port`, for logs and `status`.
    pub fn place(&self) -> String {
        if self.is_listener() { LISTENER.to_owned() } else { format!("{}:{}", self.host, self.port) }
    }

    /// Whether this stands for the node's own listener. No broker has the port 0.
    pub fn is_listener(&self) -> bool {
        self.port == 0 && self.host == LISTENER
    }
}

/// The `address` of an ingress or egress at the listener.
pub const LISTENER: &str = "listener";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    V5,
    V311,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Role {
    Ingress {
        /// The ingress's topics. Under MQTT 3.1.1, no two of their [filters](crate::routes::filters) overlap,
        /// except shared ones.
        subscriptions: IngressTopics,
    },
    Egress(EgressConfig),
}

/// MQTT's quality of service: how often a record arrives if connections break. Ordered from weakest to
/// strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Qos {
    /// QoS 0: a record may be lost.
    AtMostOnce = 0,
    /// QoS 1: a record may arrive more than once.
    AtLeastOnce = 1,
    /// QoS 2: a record arrives exactly once.
    ExactlyOnce = 2,
}

impl Qos {
    #[doc(hidden)]
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::AtMostOnce, Self::AtLeastOnce, Self::ExactlyOnce].get(usize::from(number)).copied()
    }
}

/// One topic of an ingress.
#[derive(Clone, Debug, PartialEq)]
pub struct Subscription {
    /// The topic with its captures, such as `fridge/{id}/temperature`. The filter sent to the broker has `+`
    /// for each capture.
    pub pattern: TopicPattern,
    /// The maximum QoS to request in SUBSCRIBE.
    pub qos: Qos,
    pub retained: RetainedPolicy,
    pub format: PayloadFormat,
    /// The type name of the value. Defaults to the format's type.
    pub value_type: Option<SmolStr>,
    /// The function types that receive every record, in order (StateFun's auto-routing). May be empty if
    /// routers are bound.
    pub targets: Vec<TypeName>,
    /// The method to call on the target functions for each record. Its name is passed in a message header.
    pub method: Option<SmolStr>,
    /// Where the target's id comes from.
    pub id: IdSource,
    pub message_id: Option<MessageIdSource>,
}

impl Subscription {
    /// Whether this entry is that of a method with `message_id`.
    pub fn has_method_scope(&self) -> bool {
        self.message_id.as_ref().is_some_and(|source| source.scope == IdScope::Method)
    }

    /// Returns an example payload for `format: number`. It has a fraction only if the value's type is known
    /// to accept one. JSON is not, because a class's `int` has that type.
    pub fn example_number(&self) -> &'static str {
        match self.value_type.as_deref() {
            None | Some(f64::TYPENAME | f32::TYPENAME) => "21.5",
            Some(_) => "21",
        }
    }
}

/// A parsed topic filter with captures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPattern {
    /// The pattern as written in module.yaml.
    pub text: String,
    /// The filter sent to the broker, with `$share/group/` in front if the pattern has it.
    pub filter: String,
    /// The levels of the topic, without `$share/group/`.
    pub levels: Vec<PatternLevel>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PatternLevel {
    Literal(String),
    /// `{name}`: matches one level and captures it.
    Capture(String),
    /// `prefix{name}suffix`: matches one level, and captures at least one character between the two texts.
    Infix {
        prefix: String,
        name: String,
        suffix: String,
    },
    /// `+`: matches one level.
    Any,
    /// `#`: matches all remaining levels. `{name...}` also captures them.
    Rest(Option<String>),
}

/// A parsed topic to publish to, with placeholders such as `{caller.id}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicTemplate {
    /// The template as written in module.yaml.
    pub text: String,
    /// The literals and placeholders, in order.
    pub parts: Vec<TemplatePart>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplatePart {
    Literal(String),
    Caller(CallerAddressPart),
}

/// The part of the sending function's address that a placeholder stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerAddressPart {
    Id,
    Type,
    Namespace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetainedPolicy {
    /// Retained records are accepted when the subscription is new (retain handling 1).
    Taken,
    /// Retained records are acknowledged and counted, but not routed.
    Ignored,
}

#[derive(Clone, Debug, PartialEq)]
pub struct EgressConfig {
    /// The topic for values that do not name one. If `None`, every record must name its topic.
    pub topic: Option<TopicTemplate>,
    /// The topic of an output that fills its own placeholders, such as `lamp/{room}`. It is only shown.
    pub source_topic: Option<String>,
    pub qos: Qos,
    pub retain: bool,
    pub format: PayloadFormat,
    /// How Home Assistant displays the values published to [`topic`](Self::topic).
    pub home_assistant: Vec<DiscoveryEntity>,
    /// If a function sends a `KafkaProducerRecord` for one of these topics, it is published to
    /// `<topic>/<key>`.
    pub keyed_topics: Vec<String>,
    /// The age at which a result that waits for the broker becomes a dead letter.
    pub give_up_after: Option<Duration>,
    /// The least time between two records to a broker; zero without `rate`.
    pub spacing: Duration,
}

impl EgressConfig {
    /// An egress without a topic of its own, and without any option.
    pub fn new(qos: Qos, format: PayloadFormat) -> Self {
        Self {
            topic: None,
            source_topic: None,
            qos,
            retain: false,
            format,
            home_assistant: Vec::new(),
            keyed_topics: Vec::new(),
            give_up_after: None,
            spacing: Duration::ZERO,
        }
    }

    /// The topic with its placeholders, whether the egress or its output fills them.
    pub fn shown_topic(&self) -> Option<&str> {
        self.topic.as_ref().map(|topic| topic.text.as_str()).or(self.source_topic.as_deref())
    }
}

/// A Home Assistant entity that is announced for each topic of an egress.
#[derive(Clone, Default, Debug, PartialEq)]
pub struct DiscoveryEntity {
    /// The kind of entity, such as `sensor`.
    pub component: String,
    /// The discovery prefix of the announcement's topic, if it is not the default `homeassistant`.
    pub prefix: Option<String>,
    /// Distinguishes the entity from others on the same topic.
    pub suffix: Option<String>,
    /// The device's name, a template like the topic. Defaults to the namespace of the egress.
    pub device: Option<TopicTemplate>,
    /// The template that extracts the entity's state from a payload.
    pub value_template: Option<String>,
    /// Keys of the announcement, named as in Home Assistant. They replace the keys that FogFun derives.
    pub discovery: Map<String, Value>,
    /// The topic on which the node publishes `online` or `offline`, if any.
    pub availability_topic: Option<String>,
    /// Whether another egress may overwrite this entity's announcements.
    pub is_contested: bool,
}
