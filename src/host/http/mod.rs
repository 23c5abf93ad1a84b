//! HTTP on sockets. [`fogfun_http`] has the rules of the protocol, which need no socket.
//!
//! - `client` calls remote functions and the buckets of snapshots.
//! - `server` accepts the connections of the ingresses, the live page, the metrics and `fogfun serve`.
//! - `ingress` answers the requests that bring records to the module's ports.
//! - `egress` sends the requests of the HTTP egresses, through `client`.

#[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only the HTTP egress uses some of this code"))]
pub mod client;
#[cfg(feature = "http")]
pub mod egress;
pub mod ingress;
pub mod server;
