//! One session for [several ingresses and egresses](crate::config::SessionSharingMode).
//!
//! The *owner* is an ordinary connector with a session, which also subscribes and publishes for the others,
//! the *members*. [`owner`] contains what it does for them, [`member`] is a member's connector, and `post`
//! defines the messages between the two.
//! docs/internals/protocols/shared-session.md lists the possible orders of events.

use std::any::Any;
use std::sync::Arc;

use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::connector::{ConnectorConfig, ConnectorRole};

use crate::config::SessionConfig;

pub(super) mod member;
pub(super) mod owner;

/// The egresses at the broker of `owner` that use another session than it. Any of them may have left results
/// with a shared outbox, or with an ingress whose broker once had `oneSession`.
pub(super) fn possible_former_members(
    owner: &SessionConfig,
    module: &[Arc<dyn ConnectorConfig>],
) -> Vec<ConnectorIndex> {
    if owner.role() == ConnectorRole::Egress || owner.owner().is_some() || owner.broker.is_listener() {
        return Vec::new();
    }

    let place = owner.broker.place();
    let mut egresses = Vec::new();
    for (index, other) in sessions_of(module) {
        let is_member = other.owner() == Some(&owner.name);
        if other.role() == ConnectorRole::Egress && !is_member && other.broker.place() == place {
            egresses.push(index);
        }
    }
    egresses
}

/// The MQTT ingresses and egresses of a module, each with its index.
pub(super) fn sessions_of(
    module: &[Arc<dyn ConnectorConfig>],
) -> impl Iterator<Item = (ConnectorIndex, Arc<SessionConfig>)> {
    let all = module.iter().map(|config| Arc::clone(config) as Arc<dyn Any + Send + Sync>);
    all.enumerate().filter_map(|(index, config)| Some((ConnectorIndex(index), config.downcast().ok()?)))
}
