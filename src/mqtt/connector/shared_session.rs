//! One session for [several ingresses and egresses](crate::config::Sharing).
//!
//! The *owner* is an ordinary connector with a session, which also subscribes and publishes for the others,
//! the *members*. [`owner`] contains what it does for them, [`member`] is a member's connector, and `post`
//! defines the messages between the two.
//! docs/internals/protocols/shared-session.md lists the possible orders of events.

use std::any::Any;
use std::sync::Arc;

use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::io::ConnectorIndex;

use crate::config::SessionConfig;

pub(super) mod member;
pub(super) mod owner;

/// The MQTT ingresses and egresses of a module, each with its index.
fn sessions_of(
    module: &[Arc<dyn ConnectorConfig>],
) -> impl Iterator<Item = (ConnectorIndex, Arc<SessionConfig>)> {
    let all = module.iter().map(|config| Arc::clone(config) as Arc<dyn Any + Send + Sync>);
    all.enumerate().filter_map(|(index, config)| Some((ConnectorIndex(index), config.downcast().ok()?)))
}
