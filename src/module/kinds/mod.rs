//! The kinds of documents in a `module.yaml`, and the [`Specification`] that they form.
//!
//! Each kind here has a reader in its own file and an entry in [`KINDS`], which stores the reader's result in
//! the specification. The other kinds of ingress and egress belong to a protocol of `protocols.rs`.

use std::any::Any;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use fogfun_core::admin::Rename;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::connector::{BrokerAddress, ConnectorConfig, ConnectorRole};
use fogfun_core::remote::config::{EndpointConfig, ServedTypes};
use fogfun_core::state::key::Direction;
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::CertificateUse;
use fogfun_core::wiring::DeadLetterOverflowPolicy;
use fogfun_http::replicas::ReplicaSettings;
use fogfun_mqtt::config::{MetricsConfig, Role, SessionConfig};
use fogfun_mqtt::listener::ListenerConfig;

use super::error::{ErrorCollector, LoadError, SourceFile, Span};
use super::protocols::PROTOCOLS;
use super::settings::{DeclaredSettings, FileUse, ReferencedFile};
use super::yaml::Yaml;

mod app;
mod dead_letters;
mod endpoint;
mod home_assistant;
mod id_template;
mod metrics;
mod mqtt;
mod mqtt_broker;
mod mqtt_egress;
mod mqtt_ingress;
mod mqtt_listener;
mod mqtt_one_session;
mod mqtt_sessions;
mod mqtt_shared_outboxes;
mod mqtt_sites;
mod mqtt_web_socket;
mod program;
mod rename;
mod result_sources;
mod schedule;
mod schedule_place;
mod time;
mod transport;

pub(super) use app::merge_wiring;
pub use app::{PythonApp, REVIEW_MARK, UserDocumentFacts};
use endpoint::EndpointVersion;
pub use mqtt_broker::has_same_broker;
pub(super) use mqtt_broker::share_broker;
pub(super) use program::EACH_CORE;
pub(super) use schedule::read_zone_file;
pub(super) use time::{KIND as TIME_KIND, TimeSettings};

pub(super) struct DocumentKind {
    /// The value of `kind:`.
    pub(super) name: &'static str,
    /// Reads the document's `spec:` node.
    pub(super) read: fn(spec: &Yaml, module: &mut Specification, errors: &mut ErrorCollector),
}

pub(super) const KINDS: &[DocumentKind] = &[
    DocumentKind {
        name: "fogfun.mqtt.v1/ingress",
        read: |spec, module, errors| module.at_brokers.extend(mqtt_ingress::read(spec, errors)),
    },
    DocumentKind {
        name: "fogfun.mqtt.v1/egress",
        read: |spec, module, errors| module.at_brokers.extend(mqtt_egress::read(spec, errors)),
    },
    DocumentKind { name: mqtt_broker::KIND, read: |spec, _, errors| mqtt_broker::check(spec, errors) },
    DocumentKind { name: "fogfun.mqtt.v1/listener", read: mqtt_listener::read },
    DocumentKind {
        name: "fogfun.schedule.v1/ingress",
        read: |spec, module, errors| {
            module.others.extend(schedule::read(spec, &module.time, errors).map(DeclaredSettings::erase))
        },
    },
    DocumentKind { name: app::KIND, read: app::read },
    DocumentKind { name: time::KIND, read: time::read },
    DocumentKind { name: "fogfun.metrics.v1/mqtt", read: Specification::read_metrics },
    DocumentKind { name: "fogfun.dead-letters.v1/policy", read: Specification::read_dead_letters },
    DocumentKind { name: "fogfun.state.v1/rename", read: rename::read },
    DocumentKind {
        name: ENDPOINT_V2,
        read: |spec, module, errors| {
            module.endpoints.extend(endpoint::read(spec, EndpointVersion::V2, errors))
        },
    },
    DocumentKind {
        name: ENDPOINT_V1,
        read: |spec, module, errors| {
            module.endpoints.extend(endpoint::read(spec, EndpointVersion::V1, errors))
        },
    },
];

/// Remote functions, since StateFun 3.1.
pub(super) const ENDPOINT_V2: &str = "io.statefun.endpoints.v2/http";
/// Remote functions, of StateFun 3.0.
pub(super) const ENDPOINT_V1: &str = "io.statefun.endpoints.v1/http";

/// The declarations of a `module.yaml`, in file order. [`parse`](Self::parse) reads and checks the file
/// alone; [`Application::link`](super::Application::link) checks it against the program.
#[derive(Debug, Clone, Default)]
pub struct Specification {
    /// The MQTT ingresses and egresses at brokers.
    pub at_brokers: Vec<DeclaredSettings<SessionConfig>>,
    /// The MQTT ingresses and egresses at the listener.
    pub at_listener: Vec<DeclaredSettings<SessionConfig>>,
    /// The ingresses or egresses whose sessions carry this site's reports, one for each hub.
    pub reporters: Vec<TypeName>,
    /// The settings of the node's own MQTT server; `None` if no document declares or uses it.
    pub listener: Option<DeclaredSettings<ListenerConfig>>,
    /// The ingresses and egresses of all other kinds.
    pub(super) others: Vec<DeclaredSettings<dyn ConnectorConfig>>,
    pub endpoints: Vec<DeclaredSettings<EndpointConfig>>,
    /// The `fogfun replica` processes that run the programs, if this node does not start them itself.
    pub replicas: Option<Arc<ReplicaSettings>>,
    /// The gateway to Flink. In the list of connectors it comes after `others`.
    pub gateway: Option<DeclaredSettings<dyn ConnectorConfig>>,
    pub metrics: Option<DeclaredSettings<MetricsConfig>>,
    pub when_full: DeadLetterOverflowPolicy,
    pub renames: Vec<DeclaredSettings<Rename>>,
    pub time: TimeSettings,
    pub warnings: Vec<LoadError>,
    pub(super) when_full_place: Option<Span>,
    pub(super) app_place: Option<Span>,
    pub(super) source: Arc<SourceFile>,
}

impl Specification {
    /// The settings of all ingresses and egresses. Their order gives each its `ConnectorIndex`.
    pub fn connectors(&self) -> Vec<Arc<dyn ConnectorConfig>> {
        let sessions = self.at_brokers.iter().map(|session| Arc::clone(&session.config) as _);
        let others = self.others.iter().map(|other| Arc::clone(&other.config));
        let at_listener = self.at_listener.iter().map(|session| Arc::clone(&session.config) as _);
        let listener = self.listener.iter().map(|listener| Arc::clone(&listener.config) as _);
        let gateway = self.gateway.iter().map(|gateway| Arc::clone(&gateway.config));
        sessions.chain(others).chain(gateway).chain(at_listener).chain(listener).collect()
    }

    /// The ingresses or the egresses that the module's documents name, each with its index.
    pub fn named(&self, direction: Direction) -> Vec<(usize, Arc<dyn ConnectorConfig>)> {
        let all = self.connectors().into_iter().enumerate();
        let role = match direction {
            Direction::In => ConnectorRole::Ingress,
            Direction::Out => ConnectorRole::Egress,
        };
        all.filter(|(_, config)| config.role() == role).collect()
    }

    /// The MQTT ingresses and egresses, at brokers and at the listener.
    pub fn mqtt(&self) -> impl Iterator<Item = &DeclaredSettings<SessionConfig>> {
        self.at_brokers.iter().chain(&self.at_listener).filter(|session| !session.is_shared_outbox())
    }

    /// The connector with this index, if it is an MQTT ingress or egress.
    pub(super) fn mqtt_at(&self, index: usize) -> Option<&DeclaredSettings<SessionConfig>> {
        let before_listener = self.at_brokers.len() + self.others.len() + self.gateway.iter().len();
        self.at_brokers.get(index).or_else(|| self.at_listener.get(index.checked_sub(before_listener)?))
    }

    /// The MQTT ingresses and egresses that have a session of their own, and the shared outboxes in use.
    pub fn sessions(&self) -> impl Iterator<Item = &DeclaredSettings<SessionConfig>> {
        let has_members = |owner: &TypeName| self.at_brokers.iter().any(|it| it.owner() == Some(owner));
        let owners = self.at_brokers.iter().filter(|session| session.owner().is_none());
        owners.filter(move |session| !session.is_shared_outbox() || has_members(&session.name))
    }

    /// Whether all records travel over MQTT, and no function is behind a URL.
    pub fn is_mqtt_only(&self) -> bool {
        self.endpoints.iter().all(|endpoint| endpoint.is_program())
            && self.replicas.is_none()
            && self.others.is_empty()
            && self.gateway.is_none()
    }

    /// The brokers of all connectors.
    pub fn brokers(&self) -> Vec<BrokerAddress> {
        self.connectors().iter().flat_map(|config| config.brokers()).collect()
    }

    /// The name and the address of each HTTP port.
    pub fn http_ports(&self) -> Vec<(&TypeName, SocketAddr)> {
        self.declared_ports().map(|(port, address)| (port.name(), address)).collect()
    }

    pub(super) fn declared_ports(
        &self,
    ) -> impl Iterator<Item = (&DeclaredSettings<dyn ConnectorConfig>, SocketAddr)> {
        self.others.iter().filter_map(|other| Some((other, other.http_port()?)))
    }

    /// The number of ingresses and egresses that have brokers. The boards of a cluster compare this number.
    pub fn brokered_count(&self) -> usize {
        self.brokered().count()
    }

    /// The position of a connector among those that have brokers.
    pub fn brokered_position(&self, ConnectorIndex(index): ConnectorIndex) -> Option<usize> {
        self.brokered().position(|brokered| brokered == index)
    }

    fn brokered(&self) -> impl Iterator<Item = usize> {
        let all = self.connectors().into_iter().enumerate();
        // The last release leaves out the shared outboxes, and all boards must arrive at the same number.
        let all = all.filter(|(_, config)| config.role() != ConnectorRole::SharedOutbox);
        all.filter(|(_, config)| config.has_session() || config.login().is_some()).map(|(index, _)| index)
    }

    /// Returns the reasons why the module must not start with the `stored` Kafka offsets, each of which is
    /// identified by an ingress id and a topic number.
    pub fn offset_refusals(&self, stored: &[(String, u64)]) -> Vec<String> {
        let module = self.connectors();
        PROTOCOLS.iter().flat_map(|protocol| protocol.refusals(&module, stored)).collect()
    }

    /// All ingresses and egresses with their documents, in the order of [`connectors`](Self::connectors).
    pub(super) fn declared(&self) -> Vec<DeclaredSettings<dyn ConnectorConfig>> {
        let mut all: Vec<_> = self.at_brokers.iter().cloned().map(DeclaredSettings::erase).collect();
        all.extend(self.others.iter().chain(&self.gateway).cloned());
        all.extend(self.at_listener.iter().cloned().map(DeclaredSettings::erase));
        all.extend(self.listener.clone().map(DeclaredSettings::erase));
        all
    }

    /// The files of certificates that the module names, each with whether the node trusts or presents them.
    pub fn certificate_files(&self) -> BTreeMap<PathBuf, CertificateUse> {
        let connectors = self.declared();
        let of_connectors = connectors.iter().flat_map(|connector| &connector.files);
        let of_endpoints = self.endpoints.iter().flat_map(|endpoint| &endpoint.files);
        let of_metrics = self.metrics.iter().flat_map(|metrics| &metrics.files);
        let with_use = |file: &ReferencedFile| match file.used_as {
            FileUse::Ca => Some((file.path.clone(), CertificateUse::Trusted)),
            FileUse::ClientCertificate | FileUse::ServerCertificate => {
                Some((file.path.clone(), CertificateUse::Presented))
            }
            _ => None,
        };
        of_connectors.chain(of_endpoints).chain(of_metrics).filter_map(with_use).collect()
    }

    /// The ingresses and egresses whose settings have this type, each with its index.
    pub fn connectors_of_kind<T: ConnectorConfig>(&self) -> Vec<(ConnectorIndex, Arc<T>)> {
        let all = self.connectors().into_iter().map(|config| config as Arc<dyn Any + Send + Sync>);
        all.enumerate()
            .filter_map(|(index, config)| Some((ConnectorIndex(index), config.downcast().ok()?)))
            .collect()
    }

    pub fn renames(&self) -> Vec<Rename> {
        self.renames.iter().map(|rename| Rename::clone(rename)).collect()
    }

    /// Whether any connector needs readings of the wall clock.
    pub fn follows_clock(&self) -> bool {
        self.connectors().iter().any(|config| config.follows_clock())
    }

    /// Adds what a protocol has read from a document of this kind.
    pub(super) fn add(
        &mut self,
        kind: &str,
        read: DeclaredSettings<dyn ConnectorConfig>,
        errors: &mut ErrorCollector,
    ) {
        if read.role() != ConnectorRole::Gateway {
            self.others.push(read);
        } else if let Some(first) = &self.gateway {
            twice(read.place(&[]), "the kind", kind, first.place(&[]), errors);
        } else {
            self.gateway = Some(read);
        }
    }

    pub fn add_built(&mut self, config: impl ConnectorConfig) {
        let spec = self.at_brokers[0].spec.clone();
        self.others.push(DeclaredSettings::new(config, &spec, Vec::new()).erase());
    }

    /// Returns the ids of all ingresses and egresses, which must be unique.
    pub(super) fn ids(&self) -> Vec<(&TypeName, Span)> {
        let sessions = self.at_brokers.iter().map(|session| (&session.name, session.place(&["id"])));
        // The StateFun playground's kinds have no `id` key, so an error points to their `port`.
        let others = self.others.iter().map(|other| (other.name(), other.place(&["id", "port"])));
        sessions
            .chain(others)
            .chain(self.gateway.iter().map(|gateway| (gateway.name(), gateway.place(&[]))))
            .collect()
    }

    /// Returns the function types that the `targets` of all ingresses name, each once.
    pub fn target_functions(&self) -> Vec<TypeName> {
        let mut functions = Vec::new();
        for (target, _) in self.targets() {
            if let ServedTypes::Function(function) = target
                && !functions.contains(&function)
            {
                functions.push(function);
            }
        }
        functions
    }

    /// Returns the `targets` of all ingresses.
    pub(super) fn targets(&self) -> Vec<(ServedTypes, Span)> {
        let mut targets = Vec::new();
        for session in self.mqtt() {
            let Role::Ingress { subscriptions } = &session.role else { continue };
            for (subscription, topic) in subscriptions.iter().zip(session.spec.items_of("topics")) {
                let named = subscription.targets.iter().cloned().map(ServedTypes::Function);
                targets.extend(named.zip(topic.items_of("targets").iter().map(|node| node.place)));
            }
        }
        for other in &self.others {
            let lists = other.spec.entries().iter().flat_map(|entry| other.spec.items_of(&entry.key));
            let parts = [&other.spec].into_iter().chain(lists);
            let places = parts.flat_map(|part| part.items_of("targets")).map(|node| node.place);
            targets.extend(other.targets().into_iter().zip(places));
        }
        targets
    }

    fn read_metrics(spec: &Yaml, module: &mut Self, errors: &mut ErrorCollector) {
        let Some(metrics) = metrics::read(spec, errors) else { return };
        if let Some(first) = &module.metrics {
            let line = first.place(&[]).line;
            let help = format!("the first is in line {line}; use an MQTT bridge to reach other brokers");
            errors.add(spec.begin(), "metrics can be published to only one broker", help);
        } else {
            module.metrics = Some(metrics);
        }
    }

    fn read_dead_letters(spec: &Yaml, module: &mut Self, errors: &mut ErrorCollector) {
        let Some((when_full, place)) = dead_letters::read(spec, errors) else { return };
        if let Some(first) = module.when_full_place {
            twice(place, "the key", "whenFull", first, errors);
        } else {
            module.when_full = when_full;
            module.when_full_place = Some(place);
        }
    }
}

/// Reports a duplicate declaration.
pub(super) fn twice(place: Span, what: &str, name: &str, first: Span, errors: &mut ErrorCollector) {
    let message = format!("{what} `{name}` is declared twice");
    errors.add(place, message, format!("the first is in {}", errors.line(first)));
}

/// The values that `kind:` may have.
pub(super) fn kind_names() -> Vec<&'static str> {
    let of_protocols = PROTOCOLS.iter().flat_map(|protocol| protocol.kinds()).copied();
    KINDS.iter().map(|kind| kind.name).chain(of_protocols).collect()
}
