//! Calls a module's programs on other machines.
//!
//! A *replica* is a process of `fogfun replica`. It starts and supervises the programs as a node does, and
//! stores nothing. The node's worker still sees one program, and decides on batches, retries and which
//! message caused a failure.
//!
//! ```text
//! worker ─ call ─▶ supervisor ─ HTTP ─▶ replica ─ frame ─▶ the least busy process of the program
//!                      └────── probes ───▶ answered by the replica itself, so a busy program delays none
//! ```
//! The crate `supervisor` chooses the replica for a call, and `wire` has the requests and their responses.

#[cfg(test)]
mod tests;
pub mod wire;

use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::Secret;

/// The `fogfun replica` processes on other machines to which a node sends its function calls.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// The configured URLs. Each IP address that a URL's host resolves to counts as one `fogfun replica`.
    pub urls: Vec<Url>,
    pub credentials: Credentials,
}

/// What a node and each `fogfun replica` must have in common before the replica accepts the node's calls.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// A fingerprint of the programs' code.
    pub version: u64,
    /// The shared secret that authenticates the node to a `fogfun replica`. It consists of visible ASCII.
    pub secret: Option<Secret>,
}
