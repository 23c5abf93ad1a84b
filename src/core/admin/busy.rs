//! How many admin commands a node serves at a time.

/// The most clients that the node serves at a time. Further clients get the error [`BUSY`].
pub const CLIENTS_MAX: usize = 16;
/// The error for a request that the node has not carried out, and that may be repeated.
pub const BUSY: &str = "the node is busy with other commands or searches: try again later";
