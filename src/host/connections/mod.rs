//! Sockets and TLS: connections to brokers and remote functions, and the HTTP server.

pub(super) mod accept;
pub(super) mod dial;
pub(super) mod farewells;
pub mod http;
pub(super) mod http_server;
pub mod listener;
pub mod mqtt_client;
pub mod network;
pub mod programs;
pub mod reactor;
pub(super) mod rivals;
pub mod serve;
pub mod server;
pub(super) mod stream;
pub(super) mod timeout;
pub mod tls;
pub mod trial;

use server::{Server, ServerStart};

/// The server of each kind of ingress or egress. Connections to brokers are in [`network`].
pub(super) const SERVERS: &[fn(&ServerStart<'_>) -> Box<dyn Server>] = &[serve::start];
