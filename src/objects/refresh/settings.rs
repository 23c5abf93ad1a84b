//! Remembers the settings of each egress's entities, and the fields whose objects have all announced them.
//! For the egresses without entities, it keeps the [`RestoredSessions`].
//!
//! The worker stores this as one value, so it is replicated and backed up with the objects. Unlike an
//! egress's own record of an announcement, it does not expire. docs/internals/formats/keys.md has the format.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::admin::AdminRequest;
use fogfun_module::Application;
use fogfun_mqtt::config::{DiscoveryEntity, Role, SessionConfig};
use fogfun_mqtt::home_assistant::settings_hash;
use serde::{Deserialize, Serialize};

use super::plain_fields::RestoredSessions;

pub(super) struct EgressSettings {
    /// The egresses with entities, by their names.
    current: BTreeMap<String, OfEgress>,
    pub(super) restored: RestoredSessions,
    stored: StoredSettings,
}

#[derive(Serialize, Deserialize, Default, PartialEq)]
struct StoredSettings {
    #[serde(rename = "fogfun/plain-fields")]
    restored: Option<RestoredSessions>,
    #[serde(flatten)]
    egresses: BTreeMap<String, OfEgress>,
}

#[derive(Serialize, Deserialize, Default, Clone, PartialEq)]
#[serde(default)]
struct OfEgress {
    hash: u64,
    entities: BTreeSet<Identity>,
    /// The entities that the egress had with earlier settings.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    replaced: BTreeSet<Identity>,
    /// The fields whose objects have all announced the settings with this hash.
    announced: BTreeSet<String>,
}

/// The settings that determine an entity's discovery topic.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    component: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    suffix: Option<String>,
}

pub(super) fn entities_of(session: &SessionConfig) -> &[DiscoveryEntity] {
    match &session.role {
        Role::Egress(egress) => &egress.home_assistant,
        Role::Ingress { .. } => &[],
    }
}

impl EgressSettings {
    /// Compares the application with the stored `json`. If that is empty or unreadable, all entities are new.
    pub(super) fn new(application: &Application, json: &str) -> Self {
        let stored: StoredSettings = serde_json::from_str(json).unwrap_or_default();
        let mut current = BTreeMap::new();
        for session in application.mqtt().filter(|session| !entities_of(session).is_empty()) {
            let before = stored.egresses.get(session.name.as_str()).cloned().unwrap_or_default();
            current.insert(session.name.to_string(), before.updated(session));
        }
        let restored = RestoredSessions::new(application, stored.restored.as_ref());
        Self { current, restored, stored }
    }

    pub(super) fn is_announced(&self, egress: &str, field: &str) -> bool {
        self.current.get(egress).is_some_and(|it| it.announced.contains(field))
    }

    pub(super) fn replaced(&self, egress: &str) -> Vec<DiscoveryEntity> {
        let replaced = self.current.get(egress).into_iter().flat_map(|it| it.replaced.clone());
        let entity = |Identity { component, prefix, suffix }| DiscoveryEntity {
            component,
            prefix,
            suffix,
            ..DiscoveryEntity::default()
        };
        replaced.map(entity).collect()
    }

    pub(super) fn note_announced(&mut self, egress: &str, field: String) {
        if let Some(of_egress) = self.current.get_mut(egress) {
            of_egress.announced.insert(field);
        }
    }

    /// Returns `None` if nothing has changed, so a start with unchanged settings writes nothing.
    pub(super) fn request_to_store(&mut self) -> Option<AdminRequest> {
        let current =
            StoredSettings { restored: Some(self.restored.clone()), egresses: self.current.clone() };
        if current == self.stored {
            return None;
        }
        self.stored = current;
        Some(AdminRequest::EntitySettingsSet { json: serde_json::to_string(&self.stored).ok()? })
    }
}

impl OfEgress {
    fn updated(self, session: &SessionConfig) -> Self {
        let hash = settings_hash(session);
        if hash == self.hash {
            return self;
        }
        let identity =
            |DiscoveryEntity { component, prefix, suffix, .. }| Identity { component, prefix, suffix };
        let entities: BTreeSet<_> = entities_of(session).iter().cloned().map(identity).collect();
        let mut earlier = self.entities;
        // If the last change was never announced, the entities that it has replaced are still there.
        if self.announced.is_empty() {
            earlier.extend(self.replaced);
        }
        Self { hash, replaced: &earlier - &entities, entities, announced: BTreeSet::new() }
    }
}
