//! Cuts an application off from its brokers, for a dry run.

use std::sync::Arc;

use fogfun_core::connector::ConnectorConfig;
use fogfun_mqtt::config::SessionConfig;

use super::Application;
use crate::settings::DeclaredSettings;

impl Application {
    /// Prepares a dry run: replaces each ingress and egress by the stand-in that the callbacks return, and
    /// removes the listener, the metrics and the gateway to Flink.
    pub fn make_dry<E>(
        &mut self,
        replace_mqtt: impl Fn(&DeclaredSettings<SessionConfig>) -> Arc<dyn ConnectorConfig>,
        replace_other: impl Fn(&Arc<dyn ConnectorConfig>) -> Result<Arc<dyn ConnectorConfig>, E>,
    ) -> Result<(), E> {
        let module = &mut self.specification;
        for other in &mut module.others {
            other.config = replace_other(&other.config)?;
        }
        let sessions = module.at_brokers.drain(..).chain(module.at_listener.drain(..));
        for session in sessions.filter(|session| !session.is_shared_outbox()) {
            let config = replace_mqtt(&session);
            module.others.push(DeclaredSettings { config, spec: session.spec, files: session.files });
        }
        module.listener = None;
        module.metrics = None;
        module.gateway = None;
        self.flink_incompatibilities.clear();
        self.index_egresses();
        self.is_dry = true;
        Ok(())
    }
}
