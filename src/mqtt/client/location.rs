//! The location of a session: its broker and client id.

use minicbor::{Decode, Encode};

use crate::config::{BrokerConfig, Protocol, SessionConfig};

/// The broker and client id that identify a session, and how to connect to it.
#[derive(Encode, Decode, Clone, PartialEq, Debug)]
#[cbor(map)]
pub struct SessionLocation {
    #[n(0)]
    pub client_id: String,
    #[n(1)]
    pub host: String,
    #[n(2)]
    pub port: u16,
    #[cbor(n(3), skip_if = "std::ops::Not::not")]
    pub is_3_1_1: bool,
    #[cbor(n(4), skip_if = "std::ops::Not::not")]
    pub has_tls: bool,
    #[n(5)]
    pub web_socket_path: Option<String>,
}

impl SessionLocation {
    /// Returns the location of `config`, whose client id must have its placeholder filled in.
    pub(super) fn new(config: &SessionConfig) -> Self {
        let BrokerConfig { host, port, protocol, tls, web_socket_path, .. } = &config.broker;
        Self {
            client_id: config.client_id.clone(),
            host: host.clone(),
            port: *port,
            is_3_1_1: *protocol == Protocol::V311,
            has_tls: tls.is_some(),
            web_socket_path: web_socket_path.clone(),
        }
    }

    pub fn is_at(&self, broker: &BrokerConfig) -> bool {
        (&self.host, self.port) == (&broker.host, broker.port)
    }

    /// Returns whether both identify the same session, ignoring protocol version, TLS and WebSocket.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        (&self.client_id, &self.host, self.port) == (&other.client_id, &other.host, other.port)
    }
}
