//! Implements the traits through which a worker finds the application's functions, routers and connectors.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::{Rename, SuspectedRename};
use fogfun_core::compute::helper::FunctionSource;
use fogfun_core::connector::{ConnectorConfig, LeftoverKeys, MessageId, SessionCleanupPlan, StoredEntries};
use fogfun_core::function::StatefulFunction;
use fogfun_core::function::router::Router;
use fogfun_core::remote::call::EndpointIndex;
use fogfun_core::remote::config::EndpointConfig;
use fogfun_core::remote::extension::NamedZone;
use fogfun_core::state::key::{KeyKind, kind_prefix};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_core::wiring::{DeadLetterOverflowPolicy, FunctionBinding, Wiring};
use fogfun_mqtt::config::Role;
use fogfun_mqtt::format::outbox_of;
use jiff::tz::TimeZone;

use super::{Application, FunctionImplementation};
use crate::protocols;

impl FunctionSource for Application {
    fn make_function(&self, function_type: &TypeName) -> Option<Box<dyn StatefulFunction>> {
        match self.bound(function_type)? {
            FunctionImplementation::Embedded(provider) => Some(provider(function_type)),
            FunctionImplementation::Remote(_) => None,
        }
    }

    fn zone_rules(&self) -> &TimeZone {
        self.time.zone.rules()
    }
}

impl Wiring for Application {
    fn binding(&self, function_type: &TypeName) -> Option<FunctionBinding> {
        self.bound(function_type).map(|bound| match bound {
            FunctionImplementation::Embedded(_) => FunctionBinding::Embedded,
            FunctionImplementation::Remote(endpoint) => FunctionBinding::Remote(*endpoint),
        })
    }

    fn is_in_program(&self, function_type: &TypeName) -> bool {
        !self.endpoints.is_empty()
            && matches!(
                self.bound(function_type),
                Some(FunctionImplementation::Remote(at)) if self.endpoints[at.0].is_program()
            )
    }

    fn is_class(&self, function_type: &TypeName) -> bool {
        self.object_types.contains(function_type)
            || self.specification.app_place.is_some() && self.is_in_program(function_type)
    }

    fn make_routers(&self, ingress: &TypeName) -> Vec<Box<dyn Router>> {
        let providers = self.routers.get(ingress).map(Vec::as_slice).unwrap_or_default();
        providers.iter().map(|provider| provider()).collect()
    }

    fn egress(&self, egress: &TypeName) -> Option<usize> {
        let position = self.egresses.binary_search_by(|(name, _)| name.cmp(egress)).ok()?;
        Some(self.egresses[position].1)
    }

    fn published(
        &self,
        egress: &TypeName,
        sender: &Address,
        value: &TypedValue,
    ) -> Option<(String, Vec<u8>)> {
        let session = self.mqtt_at(self.egress(egress)?)?;
        let Role::Egress(config) = &session.role else { return None };
        let record = outbox_of(config, Some(sender), value, MessageId::NONE).ok()?;
        Some((record.topic.into(), record.payload.to_vec()))
    }

    fn retire(&self, name: &str, stored: StoredEntries, identity: u64) -> SessionCleanupPlan {
        protocols::retire(LeftoverKeys { name, stored, identity, module: &self.connectors().into() })
    }

    fn abandoned_queues(&self) -> Option<(&'static str, Vec<u8>)> {
        let prefix = kind_prefix(KeyGroup::FIRST, KeyKind::Queued);
        self.listener.is_none().then(|| (fogfun_mqtt::listener::NAME.as_str(), prefix.to_vec()))
    }

    fn why_not_on_flink(&self) -> Option<&String> {
        self.flink_incompatibilities.first()
    }

    fn endpoint(&self, index: EndpointIndex) -> Option<Arc<EndpointConfig>> {
        self.endpoints.get(index.0).map(|endpoint| Arc::clone(&endpoint.config))
    }

    fn connectors(&self) -> Vec<Arc<dyn ConnectorConfig>> {
        self.specification.connectors()
    }

    fn connectors_beside(&self, connector: usize) -> Vec<usize> {
        let place = |index: usize| {
            self.at_brokers.get(index).map(|config| (config.broker.host.as_str(), config.broker.port))
        };
        (0..self.at_brokers.len()).filter(|other| place(*other) == place(connector)).collect()
    }

    fn has_listener(&self) -> bool {
        self.listener.is_some()
    }

    fn named_zone(&self) -> Option<NamedZone> {
        self.specification.named_zone()
    }

    fn catch_up_max(&self) -> Duration {
        self.time.catch_up
    }

    fn renames(&self) -> Vec<Rename> {
        self.specification.renames()
    }

    fn held_types(&self) -> Vec<TypeName> {
        self.edits.iter().flat_map(|edits| SuspectedRename::held_types(&edits.suspects)).collect()
    }

    fn when_full(&self) -> DeadLetterOverflowPolicy {
        self.when_full
    }
}
