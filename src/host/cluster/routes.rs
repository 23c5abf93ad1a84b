//! The addresses by which a follower passes MQTT clients on to the leader's listener.

use std::net::{IpAddr, SocketAddr};

/// What the member thread knows about the other boards' addresses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Routes {
    /// `None` unless another board leads, and has the listener.
    pub leader: Option<Route>,
    /// The addresses of the boards that have a link to this one.
    pub linked: Vec<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Route {
    pub term: u64,
    /// This board's end of its link to the leader, which trusts only that address.
    pub from: IpAddr,
    pub to: SocketAddr,
}
