//! The faults of the client of a declared session. They are only in memory, for `status`.
//!
//! A new connection clears them, because the client may have been updated.

#[derive(Default)]
pub(super) struct ClientFaults {
    /// The last refused login since the session last had a connection.
    pub(super) refusal: Option<String>,
    /// The last topic that the access list has forbidden, since the client has connected.
    pub(super) forbidden_topic: Option<String>,
    /// The last topic for which no ingress and no subscriber was there, since the client has connected.
    pub(super) unrouted_topic: Option<String>,
}
