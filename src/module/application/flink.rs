//! What Flink must know of an application, and what keeps the application from running there.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::connector::ConnectorRole;
use fogfun_core::remote::call::EndpointIndex;
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::value::TypeName;
use fogfun_core::wiring::{FunctionBinding, Wiring};
use fogfun_flink::serve::{EndpointState, ServedFunctions};
use fogfun_flink::{ApplicationSummary, FlinkApplication, FlinkConfig, IngressEgressMode, UnfitForFlink};
use fogfun_kafka::config::KafkaConfig;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Application;
use crate::BoardProfile;

impl Application {
    /// Describes the application as it runs on Flink. The error lists every part that cannot run there.
    pub fn deployment(&self) -> Result<FlinkApplication, UnfitForFlink> {
        let mut outline = self.outline();
        let (name, edge) = match self.connectors_of_kind::<FlinkConfig>().pop() {
            Some((_, flink)) => (flink.name.clone(), IngressEgressMode::Node(flink)),
            None => {
                outline.incompatibilities.extend(self.node_only_parts());
                let kafka: Vec<Arc<KafkaConfig>> =
                    self.connectors_of_kind().into_iter().map(|(_, it)| it).collect();
                let first = kafka.first().map_or("", |kafka| kafka.name.as_str()).to_ascii_lowercase();
                let name = first.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
                (name, IngressEgressMode::Kafka(kafka))
            }
        };
        if !outline.incompatibilities.is_empty() {
            return Err(UnfitForFlink { incompatibilities: outline.incompatibilities });
        }
        let board = BoardProfile::default();
        let retry = RetryPolicy {
            attempts_max: board.attempts_max,
            backoff_first: Duration::from_millis(board.retry_first_ms),
            backoff_max: Duration::from_millis(board.retry_max_ms),
            down_statuses: Vec::new(),
        };
        let endpoints = self.endpoints.iter().map(|endpoint| Arc::clone(&endpoint.config)).collect();
        Ok(FlinkApplication { name, outline, edge, endpoints, retry, zone: self.named_zone() })
    }

    /// Makes the endpoint that Flink calls.
    pub fn flink_endpoint(self: &Arc<Self>) -> Result<EndpointState, UnfitForFlink> {
        Ok(EndpointState::new(Arc::clone(self) as _, self.deployment()?))
    }

    /// Stores an outline of the application in the settings of the Flink gateway, once the functions are
    /// bound.
    pub(super) fn outline_for_gateway(&mut self) {
        let Some(mut gateway) = self.gateway.as_ref().and_then(|it| it.downcast::<FlinkConfig>()) else {
            return;
        };
        let outline = self.outline();
        self.flink_incompatibilities.clone_from(&outline.incompatibilities);
        Arc::make_mut(&mut gateway.config).outline = outline;
        self.specification.gateway = Some(gateway.erase());
    }

    fn outline(&self) -> ApplicationSummary {
        let mut functions = self.target_functions();
        let mut namespaces = Vec::new();
        functions.retain(|target| !self.functions.contains_key(target));
        functions.extend(self.functions.keys().cloned());
        for namespace in
            self.functions.keys().map(TypeName::namespace).chain(self.namespaces.keys().map(|it| &**it))
        {
            if !namespaces.iter().any(|known| known == namespace) {
                namespaces.push(namespace.to_owned());
            }
        }
        let names = [
            self.functions.keys().map(TypeName::as_str).collect::<Vec<_>>(),
            self.namespaces.keys().map(String::as_str).collect(),
            self.egresses.iter().map(|(name, _)| name.as_str()).collect(),
            self.operations.keys().map(TypeName::as_str).collect(),
        ];
        let hash = |(names, seed): (&Vec<&str>, u64)| {
            names.iter().fold(0, |hash, name| hash ^ xxh3_64_with_seed(name.as_bytes(), seed))
        };
        let fingerprint = names.iter().zip(0..).map(hash).fold(0, |all, hash| all ^ hash);
        ApplicationSummary { fingerprint, functions, namespaces, incompatibilities: self.incompatibilities() }
    }

    fn incompatibilities(&self) -> Vec<String> {
        let mut incompatibilities = self.incompatibilities_in_documents();
        // Flink names a state after its function, with a dot for the slash.
        let dotted: Vec<_> = self.functions.keys().map(|name| name.as_str().replace('/', ".")).collect();
        for (position, name) in dotted.iter().enumerate() {
            if dotted[..position].contains(name) {
                incompatibilities
                    .push(format!("two functions would share the state of `{name}`: rename one"));
            }
        }
        incompatibilities
    }

    /// Lists the parts that need a FogFun node, because Flink cannot run them.
    fn node_only_parts(&self) -> Vec<String> {
        let connectors = self.connectors();
        let declared = connectors.iter().filter(|config| config.role() != ConnectorRole::SharedOutbox);
        let others = declared.map(|config| config.name());
        let kafka = self.connectors_of_kind::<KafkaConfig>();
        let others = others.filter(|name| kafka.iter().all(|(_, kafka)| kafka.name != **name));
        let mut parts: Vec<_> = others.map(|name| format!("`{name}`, which does not use Kafka,")).collect();
        parts.extend(self.routers.keys().map(|ingress| format!("the router of `{ingress}`")));
        parts.extend(self.operations.keys().map(|name| format!("the operation `{name}`")));
        parts.iter_mut().for_each(|part| *part += " needs a node: add a document `fogfun.flink.v1/cluster`");
        parts
    }
}

impl ServedFunctions for Application {
    fn endpoint_of(&self, function_type: &TypeName) -> Option<EndpointIndex> {
        match self.binding(function_type)? {
            FunctionBinding::Remote(endpoint) => Some(endpoint),
            FunctionBinding::Embedded => None,
        }
    }
}
