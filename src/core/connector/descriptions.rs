//! What the [settings](super::ConnectorConfig) of a connector tell the commands about it.

use std::fmt;
use std::sync::Arc;

use smol_str::SmolStr;

use super::ConnectorConfig;
use super::format::{PayloadFormat, PayloadReader};
use crate::value::TypeName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for BrokerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// A topic that an ingress reads, with the settings that convert its payloads to values.
#[derive(Clone, Copy)]
pub struct IngressTopic<'a> {
    pub topic: &'a str,
    pub format: PayloadFormat,
    pub reader: PayloadReader,
    pub value_type: Option<&'a SmolStr>,
    pub targets: &'a [TypeName],
}

/// What runs in place of a connector in a dry run, which must change nothing at any peer.
pub enum DryRunSubstitute {
    /// The connector runs unchanged, because it or its socket driver sends nothing in a dry run.
    Same,
    /// A substitute connector with these settings runs in the dry run.
    Other(Arc<dyn ConnectorConfig>),
    /// An egress that prints each record, as the settings [show](ConnectorConfig::show) it.
    Printer,
}
