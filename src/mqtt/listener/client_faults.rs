//! Recent errors of a client whose session module.yaml declares. They are kept only in memory, for `status`.
//!
//! A new connection clears a client's recorded errors, because the client may have been updated.

#[derive(Default)]
pub(super) struct ClientFaults {
    /// The log text of the last refused login since the client was last connected.
    pub(super) refusal: Option<String>,
    /// The last topic to which the access list did not let the client publish, since it connected.
    pub(super) forbidden_topic: Option<String>,
    /// The last topic on which the client published and no ingress or subscriber received it, since it
    /// connected.
    pub(super) unrouted_topic: Option<String>,
}
