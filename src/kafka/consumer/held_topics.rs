//! Leaves a topic's records in Kafka while their results outrun the peer of an egress.

use std::collections::BTreeMap;

use fogfun_core::connector::OutrunEgress;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::value::TypeName;

/// The topics that wait for an egress. They are known by their positions in the module.
#[derive(Default)]
pub(super) struct HeldTopics {
    awaited: BTreeMap<usize, ConnectorIndex>,
    /// The last egress for which a topic has waited since the ingress had read all records.
    cause_of_lag: Option<TypeName>,
}

impl HeldTopics {
    pub(super) fn hold(&mut self, topic: usize, egress: OutrunEgress) {
        self.awaited.insert(topic, egress.index);
        self.cause_of_lag = Some(egress.name);
    }

    pub(super) fn on_caught_up(&mut self, egress: ConnectorIndex) {
        self.awaited.retain(|_, awaited| *awaited != egress);
    }

    pub(super) fn on_all_read(&mut self) {
        if self.is_empty() {
            self.cause_of_lag = None;
        }
    }

    pub(super) fn contains(&self, topic: usize) -> bool {
        self.awaited.contains_key(&topic)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.awaited.is_empty()
    }

    pub(super) fn cause_of_lag(&self) -> Option<&TypeName> {
        self.cause_of_lag.as_ref()
    }
}
