//! What `module` asks of a protocol. The crate of each protocol implements [`Protocol`] once.

use std::sync::Arc;

use fogfun_core::connector::{ConnectorConfig, Leftover, Retired};
use fogfun_core::state::key::Key;

use crate::error::Report;
use crate::settings::Declared;
use crate::yaml::Yaml;

/// The kinds of ingress and egress of one protocol. Most protocols need only the first two methods.
#[expect(unused_variables, reason = "the names document the parameters")]
pub trait Protocol {
    /// The values of `kind:`.
    fn kinds(&self) -> &[&'static str];

    /// Reads the `spec:` of a document of one of those kinds. Returns `None` after it has reported an error.
    fn read(&self, kind: &str, spec: &Yaml, report: &mut Report) -> Option<Declared<dyn ConnectorConfig>>;

    /// Changes the documents before any of them is read.
    fn adjust(&self, documents: &mut [Yaml], report: &mut Report) {}

    /// Checks the protocol's documents against all ingresses and egresses.
    fn check(&self, module: &[Declared<dyn ConnectorConfig>], report: &mut Report) {}

    /// Returns the reasons why `module` must not start with the stored `offsets`, each given as an id and a
    /// topic number.
    fn refusals(&self, module: &[Arc<dyn ConnectorConfig>], offsets: &[(String, u64)]) -> Vec<String> {
        Vec::new()
    }

    /// Whether this stored key belongs to the protocol, and so is passed to `retire` or `outdated`. The keys
    /// of an outbox need no owner.
    fn owns(&self, key: &Key<'_>) -> bool {
        false
    }

    /// Decides what becomes of the protocol's keys under a name that no connector has.
    fn retire(&self, leftover: Leftover<'_>) -> Retired {
        Retired::of_outbox(leftover)
    }

    /// The value that replaces a gateway's stored phase when the data goes back in time, as in a restore.
    fn outdated(&self, phase: &[u8]) -> Result<Option<Vec<u8>>, String> {
        Ok(None)
    }
}
