//! Finds out whether a follower reaches the leader's listener, so that `status` can name a board that admits
//! no client.
//!
//! A probe opens a connection and sends nothing, which the listener neither logs nor counts. It runs without
//! any client too: the operator learns of a closed port before a device depends on this board.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use smol::Timer;

use super::{Relay, SETUP_TIME_MAX};
use crate::host::cluster::routes::Route;
use crate::host::connections::relaying::dial;

impl Relay {
    /// Probes until the future is dropped. After each probe, `report` gets the reason why clients cannot be
    /// passed on, or `None`.
    pub async fn probe(&self, report: impl Fn(Option<String>)) -> std::convert::Infallible {
        let mut outage = Outage::default();
        loop {
            let route = self.leader();
            let not_passed = self.not_passed.load(Ordering::Relaxed);
            let began = Instant::now();
            let failure = match route {
                Some(route) => try_route(route).await.err(),
                None => None,
            };
            let pause = if failure.is_some() { PROBE_AGAIN_AFTER } else { PROBE_EVERY };
            let has_lasted = outage.note(failure.as_ref().and(route), began, Instant::now());
            report(failure.filter(|_| has_lasted && self.leader() == route));
            // A new leader, or a client that was not passed on, ends the pause.
            let due = Instant::now() + pause;
            while Instant::now() < due
                && self.leader() == route
                && self.not_passed.load(Ordering::Relaxed) == not_passed
            {
                Timer::after(PROBE_AGAIN_AFTER).await;
            }
        }
    }
}

async fn try_route(route: Route) -> Result<(), String> {
    match dial(route, SETUP_TIME_MAX).await {
        Ok(_connection) => Ok(()),
        Err(error) => Err(format!("{}: {}", route.to, error.kind())),
    }
}

/// The route on which the latest probes have all failed, and when the first of them began.
#[derive(Default)]
struct Outage(Option<(Route, Instant)>);

impl Outage {
    /// Notes a probe. `failed` is its route, unless it succeeded. Returns whether the outage counts.
    fn note(&mut self, failed: Option<Route>, began: Instant, now: Instant) -> bool {
        let Some(failed) = failed else {
            self.0 = None;
            return false;
        };
        match self.0 {
            Some((route, since)) if route == failed => since + OUTAGE_MIN <= now,
            // A single probe proves nothing: this board may have been suspended during it.
            _ => {
                self.0 = Some((failed, began));
                false
            }
        }
    }
}

/// The interval between probes that succeed, as for brokers.
const PROBE_EVERY: Duration = Duration::from_secs(20);
/// The interval between probes that fail, and between looks at the route.
const PROBE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Probes must fail for this long to count. Chosen: a leader that dies or stops is replaced sooner.
const OUTAGE_MIN: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, TcpListener};
    use std::sync::Arc;

    use smol::future::or;

    use super::*;
    use crate::host::cluster::routes::Routes;
    use crate::host::connections::timeout::timeout;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn only_failures_that_last_on_one_route_count() {
        let start = Instant::now();
        let mut outage = Outage::default();
        let mut note = |term: Option<u64>, second: u64| {
            let now = start + Duration::from_secs(second);
            outage.note(term.map(|term| Route { term, from: HERE, to: (HERE, 1).into() }), now, now)
        };
        assert!(!note(Some(1), 0));
        assert!(!note(Some(1), 4));
        assert!(note(Some(1), 5));
        assert!(!note(Some(2), 6), "another leader gets its own time");
        assert!(!note(None, 7));
        assert!(!note(Some(2), 20));
    }

    #[test]
    fn a_closed_port_is_reported_without_a_client_until_it_opens() {
        // A socket that is bound and does not listen refuses connections, and keeps other tests off its port.
        let port =
            rustix::net::socket(rustix::net::AddressFamily::INET, rustix::net::SocketType::STREAM, None);
        let port = port.unwrap();
        rustix::net::bind(&port, &std::net::SocketAddr::new(HERE, 0)).unwrap();
        let port = TcpListener::from(port);
        let to = port.local_addr().unwrap();
        let relay = Relay::new(Arc::default());
        relay.set_routes(Routes { leader: Some(Route { term: 1, from: HERE, to }), ..Routes::default() });
        let (sender, reports) = smol::channel::unbounded();
        let probing = async { match relay.probe(|report| sender.try_send(report).unwrap()).await {} };
        let checking = async {
            let failure = loop {
                if let Some(failure) = reports.recv().await.unwrap() {
                    break failure;
                }
            };
            assert_eq!(failure, format!("{to}: connection refused"));
            rustix::net::listen(&port, 8).unwrap();
            while reports.recv().await.unwrap().is_some() {}
        };
        assert!(smol::block_on(timeout(Duration::from_secs(60), or(probing, checking))).is_some());
    }
}
