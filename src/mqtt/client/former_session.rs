//! A broker's session for a client id that module.yaml no longer names. The node discards it, because the
//! broker would otherwise keep queueing records for it, indefinitely under MQTT 3.1.1.

use std::time::Duration;

use fogfun_core::value::credentials::Secret;

use crate::codec::Connect;
use crate::config::BrokerConfig;

/// A broker session that the module no longer uses and the node must discard, and how to reach its broker.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionToDiscard {
    /// The ingress or egress that owned the session.
    pub name: String,
    pub broker: BrokerConfig,
    pub client_id: String,
    pub login: Option<(String, Secret)>,
    /// Whether a current session has the same client id at another address.
    pub is_shared: bool,
}

impl SessionToDiscard {
    /// Builds the CONNECT that resumes this session. It asks that the session never expire, because a current
    /// ingress or egress may be using the same session; that one's next CONNECT sets its own expiry again.
    pub fn connect(&self) -> Connect {
        let (user, password) = self.login.as_ref().map(|(user, password)| (user.as_str(), password)).unzip();
        let connect = Connect::new(self.broker.protocol, self.client_id.clone());
        Connect { receive_maximum: 1, ..connect }.with_login(user, password).resuming(Duration::MAX)
    }
}
