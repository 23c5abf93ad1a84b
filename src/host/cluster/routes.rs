//! The addresses that a follower uses to forward clients to the leader's listener and HTTP ports.

use std::net::{IpAddr, SocketAddr};

/// What the member thread knows about the other boards' addresses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BoardAddresses {
    pub listener: ListenerRoutes,
    /// One route for each of the module's HTTP ports, in their order.
    pub http: Vec<HttpRoute>,
}

/// The addresses that the listener's relay needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListenerRoutes {
    /// The route to the leader's MQTT listener. `None` unless another board leads, and has the listener.
    pub leader: Option<RouteToLeader>,
    /// The addresses of the boards that have a link to this one.
    pub linked: Vec<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RouteToLeader {
    pub term: u64,
    /// The local address of this board's link to the leader. The leader trusts forwarded connections only
    /// from that address.
    pub from: IpAddr,
    pub to: SocketAddr,
}

/// What a follower does with one of the module's HTTP ports.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HttpRoute {
    To(RouteToLeader),
    /// No leader is known, or this board has no link to the leader.
    NoLeader,
    /// The follower must leave the port closed, for this reason.
    Closed(&'static str),
}

/// A board that has a link to this one.
#[derive(Clone, Copy)]
pub(super) struct LinkedBoard<'a> {
    /// The local IP address of the link: the address from which the linked board sees this board connect.
    pub(super) from: IpAddr,
    pub(super) host: IpAddr,
    /// The names and addresses of the board's HTTP ports. `None` if it has none, or its version of FogFun
    /// does not report them.
    pub(super) http_ports: Option<&'a [(String, SocketAddr)]>,
}

impl HttpRoute {
    /// Chooses the route of the port `name`, whose address on this board is `own`. `leader` is the term and
    /// the leader's link.
    pub(super) fn choose(
        name: &str,
        own: SocketAddr,
        leader: Option<(u64, LinkedBoard<'_>)>,
        linked: &[LinkedBoard<'_>],
    ) -> Self {
        if linked.iter().any(|board| board.may_need(own)) {
            return Self::Closed("another board on this machine needs the port when it is active");
        }
        let Some((term, leader)) = leader else { return Self::NoLeader };
        let Some(&(_, listen)) = leader.http_ports.into_iter().flatten().find(|(other, _)| other == name)
        else {
            return Self::Closed("the active board runs a different module");
        };
        if listen.ip().is_loopback() && !leader.is_on_this_machine() {
            return Self::Closed("the active board listens only on loopback; set `address: 0.0.0.0`");
        }
        let host = if listen.ip().is_unspecified() { leader.host } else { listen.ip() };
        Self::To(RouteToLeader { term, from: leader.from, to: SocketAddr::new(host, listen.port()) })
    }
}

impl LinkedBoard<'_> {
    /// Whether the linked board runs on the same machine and may need the address `own` for one of its HTTP
    /// ports, so that this board must not bind it.
    fn may_need(&self, own: SocketAddr) -> bool {
        let overlaps = |(_, other): &(String, SocketAddr)| {
            let is_everywhere = own.ip().is_unspecified() || other.ip().is_unspecified();
            own.port() == other.port() && (is_everywhere || own.ip() == other.ip())
        };
        self.is_on_this_machine() && self.http_ports.is_none_or(|ports| ports.iter().any(overlaps))
    }

    fn is_on_this_machine(&self) -> bool {
        self.host.is_loopback() || self.host == self.from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "192.0.2.1";
    const OTHER: &str = "192.0.2.2";

    /// The route of a board that listens at `own`, and whose leader at `host` has announced `listen`.
    fn route(own: &str, host: &str, listen: Option<&str>) -> String {
        let ports = listen.map(|listen| [("a/in".to_owned(), listen.parse().unwrap())]);
        let http_ports = ports.as_ref().map(|ports| &ports[..]);
        let leader = LinkedBoard { from: OWN.parse().unwrap(), host: host.parse().unwrap(), http_ports };
        match HttpRoute::choose("a/in", own.parse().unwrap(), Some((1, leader)), &[leader]) {
            HttpRoute::To(route) => route.to.to_string(),
            HttpRoute::NoLeader => unreachable!("there is a leader"),
            HttpRoute::Closed(why) => why.to_owned(),
        }
    }

    #[test]
    fn a_route_leads_to_the_address_that_the_leader_has_announced() {
        assert_eq!(route("0.0.0.0:1", OTHER, Some("0.0.0.0:1")), "192.0.2.2:1");
        assert_eq!(route("0.0.0.0:1", OTHER, Some("192.0.2.9:2")), "192.0.2.9:2");
        assert_eq!(route("127.0.0.1:1", OWN, Some("127.0.0.1:2")), "127.0.0.1:2");
    }

    #[test]
    fn a_port_stays_closed_if_the_leader_is_older_or_listens_only_on_loopback() {
        assert!(route("0.0.0.0:1", OTHER, None).contains("different module"));
        assert!(route("127.0.0.1:1", OTHER, Some("127.0.0.1:1")).contains("only on loopback"));
    }

    #[test]
    fn a_follower_leaves_a_port_to_the_boards_that_share_it() {
        for listen in [Some("127.0.0.1:1"), Some("0.0.0.0:1"), None] {
            assert!(route("127.0.0.1:1", OWN, listen).contains("on this machine"), "{listen:?}");
        }
        assert_eq!(route("127.0.0.1:1", OWN, Some("127.0.0.2:1")), "127.0.0.2:1");
    }
}
