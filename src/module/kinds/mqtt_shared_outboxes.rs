//! The default sessions of objects: their outputs share one, and their fields another.
//!
//! The wiring marks each of their egresses with the key `source`. Both sessions belong to *shared outboxes*,
//! connectors with fixed names that no document declares. They exist even if no egress uses them, so that
//! they can send the results that they still have after a change of the module.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::{FIELDS_OUTBOX, OUTPUTS_OUTBOX};
use fogfun_core::connector::shared_session::EgressSourceKind;
use fogfun_core::value::TypeName;
use fogfun_mqtt::config::{IDENTITY, Protocol, SessionConfig, SessionSharingMode, SharedSessionMembership};

use super::mqtt_one_session::{self, SESSION_KEYS, has_qos_2, is_at, text_entry};
use super::result_sources::{source_of, sources_of};
use super::{Specification, mqtt_broker, mqtt_egress};
use crate::error::ErrorCollector;
use crate::settings::DeclaredSettings;
use crate::yaml::{Value, Yaml};

impl Specification {
    /// Adds the shared outboxes at the broker without a name, and makes the egresses of objects use them.
    pub(crate) fn share_outboxes(&mut self, documents: &[Yaml]) {
        let Some(document) = mqtt_broker::find(documents, None) else { return };
        let Some(broker) = document.find("spec") else { return };
        let is_here = |session: &DeclaredSettings<SessionConfig>| is_at(&session.spec, broker);
        let Some(first) = self.at_brokers.iter().find(|it| is_here(it) && source_of(it).is_some()) else {
            return;
        };

        let application = first.name.namespace().to_owned();
        let sources = sources_of(&self.at_brokers, |it| is_here(it) && !has_own_settings(it, broker));
        let is_allowed = self.allows_shared_outboxes(broker);

        for (source, name) in OUTBOXES {
            if self.ids().iter().any(|(id, _)| **id == name) {
                continue;
            }
            // The broker's own document has already reported the mistakes in its keys.
            let unheard = ErrorCollector::new(Arc::clone(&self.source));
            let Some(mut owner) = outbox_at(document, &name, unheard) else { return };

            // With MQTT 3.1.1 a session has 20 results in flight, which is too few for all fields.
            let is_too_slow = source == EgressSourceKind::Field && owner.broker.protocol == Protocol::V311;
            let mut members = Vec::new();
            if is_allowed && !is_too_slow && !owner.broker.is_listener() {
                members.extend(sources.iter().filter(|egress| egress.source == source));
            }

            let shared = SharedSessionMembership {
                owner: name.clone(),
                sharing: SessionSharingMode::Outbox,
                source,
                spacing: Duration::ZERO,
                has_qos_2: members.iter().any(|member| has_qos_2(&self.at_brokers[member.index])),
            };
            for member in members {
                Arc::make_mut(&mut self.at_brokers[member.index].config).shared = Some(shared.clone());
            }

            let config = Arc::make_mut(&mut owner.config);
            config.client_id = format!("fogfun-{application}-mqtt-{}-{IDENTITY}", name.name());
            config.shared = Some(shared);
            self.at_brokers.push(owner);
        }
    }

    /// Either value of `oneSession` replaces the default. So does an ingress with a `clientId`, which
    /// suggests that the broker admits only the client ids that it knows.
    fn allows_shared_outboxes(&self, broker: &Yaml) -> bool {
        let mut ingresses = self.at_brokers.iter().filter(|it| !it.is_egress() && is_at(&it.spec, broker));
        let is_default = broker.find(mqtt_one_session::KEY).is_none_or(|node| node.value == Value::Null);
        is_default && !ingresses.any(DeclaredSettings::names_client_id)
    }
}

/// Returns the settings of an egress without a topic at this broker.
fn outbox_at(
    broker: &Yaml,
    name: &TypeName,
    mut errors: ErrorCollector,
) -> Option<DeclaredSettings<SessionConfig>> {
    let mut entries = mqtt_broker::keys_of(broker);
    entries.push(text_entry("id", name.to_string(), broker.begin()));
    mqtt_egress::read(&Yaml { place: broker.place, value: Value::Mapping(entries) }, &mut errors)
}

/// Whether an egress has a `rate`, a login or a session key, which only a session of its own can honour.
fn has_own_settings(egress: &DeclaredSettings<SessionConfig>, broker: &Yaml) -> bool {
    egress.is_paced()
        || SESSION_KEYS.iter().any(|key| egress.explicit(key).is_some())
        || mqtt_broker::KEYS.iter().any(|key| egress.spec.find(key) != broker.find(key))
}

const OUTBOXES: [(EgressSourceKind, TypeName); 2] = [
    (EgressSourceKind::Output, TypeName::from_static(OUTPUTS_OUTBOX)),
    (EgressSourceKind::Field, TypeName::from_static(FIELDS_OUTBOX)),
];
