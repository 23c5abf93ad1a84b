//! Sockets and TLS: the connections to brokers, the listener's clients, and what all drivers share.

pub(super) mod accept;
pub(super) mod age;
pub mod broker_probe;
pub(super) mod broker_watch;
pub(super) mod dial;
pub mod driver;
pub mod listener;
pub mod mqtt_client;
pub mod network;
pub mod probe;
pub(crate) mod pubrec;
pub mod reactor;
pub(super) mod relay_probe;
pub(super) mod relaying;
pub(super) mod session_cleanup;
pub(super) mod stream;
pub mod timeout;
pub mod tls;
pub(super) mod transfer;
mod web_socket;
