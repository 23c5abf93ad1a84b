//! The trait [`ConnectorProtocol`], through which the crate `module` uses a protocol such as Kafka or HTTP.

use std::sync::Arc;

use fogfun_core::connector::{ConnectorConfig, LeftoverKeys, SessionCleanupPlan};
use fogfun_core::state::key::Key;

use crate::error::ErrorCollector;
use crate::settings::DeclaredSettings;
use crate::yaml::Yaml;

/// The kinds of ingress and egress of one protocol. Most protocols need only the first two methods.
#[expect(unused_variables, reason = "the names document the parameters")]
pub trait ConnectorProtocol {
    /// The values of `kind:`.
    fn kinds(&self) -> &[&'static str];

    /// Reads the `spec:` of a document of one of this protocol's kinds. Returns `None` after reporting an
    /// error.
    fn read(
        &self,
        kind: &str,
        spec: &Yaml,
        errors: &mut ErrorCollector,
    ) -> Option<DeclaredSettings<dyn ConnectorConfig>>;

    /// Changes the documents before any of them is read.
    fn adjust(&self, documents: &mut [Yaml], errors: &mut ErrorCollector) {}

    /// Checks the protocol's documents against all ingresses and egresses.
    fn check(&self, module: &[DeclaredSettings<dyn ConnectorConfig>], errors: &mut ErrorCollector) {}

    /// Returns the reasons why `module` must not start with the stored Kafka `offsets`, each given as the id
    /// under which it is stored and the hash of its topic's name.
    fn refusals(&self, module: &[Arc<dyn ConnectorConfig>], offsets: &[(String, u64)]) -> Vec<String> {
        Vec::new()
    }

    /// Whether this stored key belongs to the protocol, and so is passed to `retire` or `outdated`. No
    /// protocol needs to claim the keys of an outbox (an egress's unsent records).
    fn owns(&self, key: &Key<'_>) -> bool {
        false
    }

    /// Decides what happens to the protocol's stored keys of an ingress or egress that is no longer in the
    /// module.
    fn retire(&self, leftover: LeftoverKeys<'_>) -> SessionCleanupPlan {
        SessionCleanupPlan::from_outbox(leftover)
    }

    /// Returns the value that marks the stored `phase` of a transfer of the state to Flink as outdated after
    /// the node's data was rolled back, as in a restore. `None` leaves the stored value unchanged.
    fn outdated(&self, phase: &[u8]) -> Result<Option<Vec<u8>>, String> {
        Ok(None)
    }
}
