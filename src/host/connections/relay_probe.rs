//! Finds out whether a follower reaches the leader's listener and HTTP ports, so that a follower that cannot
//! forward clients appears in `status` and is reported as not ready.
//!
//! A probe opens a connection and sends nothing, which the leader does not log. Probes also run when there
//! are no clients, so the operator learns of a closed port before a device depends on this board.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use smol::Timer;

use super::relaying::{DIAL_TIME_MAX, dial};
use crate::cluster::routes::RouteToLeader;

/// The current state of a follower's relays, which forward MQTT and HTTP clients to the leader.
#[derive(PartialEq)]
pub(crate) struct RelayActivity {
    /// The route to the leader for each port whose clients this follower forwards.
    pub(crate) routes: Vec<RouteToLeader>,
    /// The number of clients that this follower could not forward to the leader.
    pub(crate) not_passed: u64,
}

/// Repeatedly tests whether this follower can connect to the leader's ports, until the future is dropped.
/// After each round, `report` gets the reason why clients cannot be forwarded, or `None`.
pub(crate) async fn probe(look: impl Fn() -> RelayActivity, report: impl Fn(Option<String>)) -> Infallible {
    let mut outage = RouteOutage::default();
    loop {
        let relayed = look();
        let began = Instant::now();
        let (failed, why) = first_failure(&relayed.routes).await.unzip();
        let has_lasted = outage.note(failed, began, Instant::now());
        let is_reported = has_lasted && look().routes == relayed.routes;
        report(if is_reported { why } else { None });
        // Wait for the next round of probes. Probe early if the leader changes or a client could not be
        // forwarded.
        let due = Instant::now() + if failed.is_some() { PROBE_AGAIN_AFTER } else { PROBE_EVERY };
        loop {
            Timer::after(PROBE_AGAIN_AFTER).await;
            if due <= Instant::now() || look() != relayed {
                break;
            }
        }
    }
}

async fn first_failure(routes: &[RouteToLeader]) -> Option<(RouteToLeader, String)> {
    for route in routes {
        if let Err(error) = dial(*route, DIAL_TIME_MAX).await {
            return Some((*route, format!("{}: {}", route.to, error.kind())));
        }
    }
    None
}

/// The route to the leader on which the latest test connections have all failed, and when the first of them
/// began.
#[derive(Default)]
struct RouteOutage(Option<(RouteToLeader, Instant)>);

impl RouteOutage {
    /// Records a probe. `failed` is the route of a failed probe, or `None` after a success. Returns whether
    /// the outage has lasted long enough to report.
    fn note(&mut self, failed: Option<RouteToLeader>, began: Instant, now: Instant) -> bool {
        let Some(failed) = failed else {
            self.0 = None;
            return false;
        };
        match self.0 {
            Some((route, since)) if route == failed => now >= since + OUTAGE_MIN,
            // A single probe proves nothing: this board may have been suspended during it.
            _ => {
                self.0 = Some((failed, began));
                false
            }
        }
    }
}

/// The interval between test connections to the leader while they succeed. Brokers are probed as often.
const PROBE_EVERY: Duration = Duration::from_secs(20);
/// The interval between test connections to the leader while they fail, and between checks whether the route
/// has changed.
const PROBE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Probes must fail for this long before an outage is reported. Chosen: a leader that dies or stops is
/// replaced sooner.
const OUTAGE_MIN: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, TcpListener};

    use smol::future::or;

    use super::*;
    use crate::connections::timeout::timeout;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn only_failures_that_last_on_one_route_count() {
        let start = Instant::now();
        let mut outage = RouteOutage::default();
        let mut note = |term: Option<u64>, second: u64| {
            let now = start + Duration::from_secs(second);
            outage.note(term.map(|term| RouteToLeader { term, from: HERE, to: (HERE, 1).into() }), now, now)
        };
        assert!(!note(Some(1), 0));
        assert!(!note(Some(1), 4));
        assert!(note(Some(1), 5));
        assert!(!note(Some(2), 6), "another leader gets its own time");
        assert!(!note(None, 7));
        assert!(!note(Some(2), 20));
    }

    #[test]
    fn one_closed_port_of_several_is_reported_without_a_client_until_it_opens() {
        // A socket that is bound and does not listen refuses connections, and keeps other tests off its port.
        let port =
            rustix::net::socket(rustix::net::AddressFamily::INET, rustix::net::SocketType::STREAM, None);
        let port = port.unwrap();
        rustix::net::bind(&port, &std::net::SocketAddr::new(HERE, 0)).unwrap();
        let port = TcpListener::from(port);
        let to = port.local_addr().unwrap();
        let open = TcpListener::bind((HERE, 0)).unwrap();
        let routes = [open.local_addr().unwrap(), to].map(|to| RouteToLeader { term: 1, from: HERE, to });
        let look = || RelayActivity { routes: routes.to_vec(), not_passed: 0 };
        let (sender, reports) = smol::channel::unbounded();
        let probing = async { match probe(look, |report| sender.try_send(report).unwrap()).await {} };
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
