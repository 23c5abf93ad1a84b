//! What a worker needs of an application, without knowing any protocol or module.yaml.

use std::sync::Arc;
use std::time::Duration;

use crate::admin::Rename;
use crate::compute::helper::FunctionSource;
use crate::connector::{ConnectorConfig, SessionCleanupPlan, StoredEntries};
use crate::function::router::Router;
use crate::remote::call::EndpointIndex;
use crate::remote::config::EndpointConfig;
use crate::remote::extension::NamedZone;
use crate::value::{Address, TypeName, TypedValue};

/// The functions, connectors and policies of an application.
pub trait Wiring: FunctionSource + Send + Sync {
    /// Returns where a function type runs, if it is bound. A binding of the type overrides one of its
    /// namespace.
    fn binding(&self, function_type: &TypeName) -> Option<FunctionBinding>;

    /// Returns whether the function type or its namespace is bound, in this process or at an endpoint.
    fn binds(&self, function_type: &str) -> bool {
        TypeName::parse(function_type).is_ok_and(|name| self.binding(&name).is_some())
    }

    /// Returns whether this function type runs in a child process that the node starts (a `program`).
    fn is_in_program(&self, function_type: &TypeName) -> bool;

    /// Returns whether this function type may be a Python class, or is bound as an object type in Rust.
    fn is_class(&self, function_type: &TypeName) -> bool;

    /// Creates the routers of an ingress for the calling thread, in the order of binding.
    fn make_routers(&self, ingress: &TypeName) -> Vec<Box<dyn Router>>;

    fn endpoint(&self, index: EndpointIndex) -> Option<Arc<EndpointConfig>>;

    /// The settings of all ingresses and egresses. Their order gives each its `ConnectorIndex`.
    fn connectors(&self) -> Vec<Arc<dyn ConnectorConfig>>;

    /// The index of an egress; `None` if there is no such egress.
    fn egress(&self, egress: &TypeName) -> Option<usize>;

    /// The topic and the payload with which an MQTT egress publishes a value, for the journal of past calls
    /// that `fogfun why` shows.
    fn published(&self, egress: &TypeName, sender: &Address, value: &TypedValue)
    -> Option<(String, Vec<u8>)>;

    /// The indices of all connectors with a session at the same peer as `connector`, including itself.
    fn connectors_beside(&self, connector: usize) -> Vec<usize>;

    /// Whether the node runs its built-in MQTT broker (the listener).
    fn has_listener(&self) -> bool;

    /// Decides what happens to the stored keys under `name` that no connector uses any more. Each kind of
    /// connector decides for the keys that it wrote.
    fn retire(&self, name: &str, stored: StoredEntries, identity: u64) -> SessionCleanupPlan;

    /// If the module has no MQTT listener, returns the listener's name and the key prefix of its clients'
    /// queues, which may still be stored.
    fn abandoned_queues(&self) -> Option<(&'static str, Vec<u8>)>;

    /// The first reason why the application cannot run on Flink, if its module configures a Flink cluster.
    fn why_not_on_flink(&self) -> Option<&String>;

    /// The time zone that the module sets, if any. It is passed to functions in other processes.
    fn named_zone(&self) -> Option<NamedZone>;

    /// How long a node that has just started may hold back overdue timers and schedule ticks, so that the
    /// records which queued up during the downtime are handled first.
    fn catch_up_max(&self) -> Duration;

    /// The renames of states and function types that the module declares.
    fn renames(&self) -> Vec<Rename>;

    /// The function types that must wait from the start, because their state seems renamed.
    fn held_types(&self) -> Vec<TypeName>;

    fn when_full(&self) -> DeadLetterOverflowPolicy;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionBinding {
    /// The function runs in this process. [`FunctionSource::make_function`] creates it.
    Embedded,
    /// The function runs in another process, at this endpoint.
    Remote(EndpointIndex),
}

/// What happens to a new dead letter when its group (the dead letters of one function type, or of one ingress
/// or egress with one kind of reason) has reached its size limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DeadLetterOverflowPolicy {
    /// The oldest and the newest dead letters are kept; those between are dropped and counted. Processing
    /// continues.
    #[default]
    Drop,
    /// The ingresses close and failing invocations keep retrying, until the operator retries or drops dead
    /// letters.
    Wait,
}

/// The namespace of FogFun's internal addresses, such as `fogfun/session`.
pub const RESERVED_NAMESPACE: &str = "fogfun";
