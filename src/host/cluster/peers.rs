//! The entries of `--peers`: name resolution and the schedule of connection attempts.
//!
//! Each attempt resolves the name again, on its own thread, because DNS may take half a minute to fail.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::reasons::LinkFailure;
use fogfun_core::backoff::Backoff;
use fogfun_process::inbox::Inbox;
use fogfun_process::last_addresses;
use fogfun_process::spawn_thread;

use super::CLUSTER_PORT;

/// A name or address with a port. A name may resolve to several boards, including this one.
#[derive(Debug)]
pub(super) struct PeerAddress {
    host: String,
    port: u16,
    due: Instant,
    /// The number of consecutive connection attempts that found an address of this peer without a link. It
    /// determines the backoff.
    failures: u32,
    is_resolving: bool,
    /// The result of the last resolution.
    pub(super) addresses: Vec<SocketAddr>,
    /// The name has resolved at least once in this process.
    pub(super) is_found: bool,
    /// Why the last attempt failed.
    pub(super) failure: Option<LinkFailure>,
    /// The last attempt failed because the peer accepted the connection, and then sent no handshake.
    pub(super) is_stalled: bool,
}

/// The result of resolving a peer's name.
#[derive(Debug)]
pub(super) struct NameResolution {
    pub(super) peer: usize,
    pub(super) addresses: Result<Vec<SocketAddr>, String>,
}

impl PeerAddress {
    pub(super) fn parse(text: &str, now: Instant) -> Result<Self, String> {
        let (host, port) =
            split(text).ok_or_else(|| format!("`{text}` is not a NAME, ADDRESS or NAME:PORT"))?;
        Ok(Self {
            host,
            port,
            due: now,
            failures: 0,
            is_resolving: false,
            addresses: Vec::new(),
            is_found: false,
            failure: None,
            is_stalled: false,
        })
    }

    pub(super) fn name(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// The name, without the port if that is the default.
    pub(super) fn short_name(&self) -> String {
        if self.port == CLUSTER_PORT { self.host.clone() } else { self.name() }
    }

    /// Whether the name has never resolved, and so may be misspelled.
    pub(super) fn is_not_found(&self) -> bool {
        !self.is_found && self.failure.is_some()
    }

    /// The name as shown in a list of missing boards.
    pub(super) fn describe(&self) -> String {
        let name = self.short_name();
        if self.is_not_found() { format!("{name} (host name not found)") } else { name }
    }

    /// Whether at least one attempt to resolve and dial this peer has ended, successfully or not.
    pub(super) fn was_tried(&self) -> bool {
        !self.addresses.is_empty() || self.failures > 0
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        (!self.is_resolving).then_some(self.due)
    }

    /// Starts a connection attempt by resolving the peer's name on another thread. The addresses arrive in
    /// `resolved`.
    pub(super) fn resolve(&mut self, peer: usize, resolved: &Arc<Inbox<NameResolution>>) {
        self.is_resolving = true;
        if let Ok(address) = self.host.parse::<IpAddr>() {
            resolved.push(NameResolution { peer, addresses: Ok(vec![SocketAddr::new(address, self.port)]) });
            return;
        }
        let host = self.host.clone();
        let port = self.port;
        let inbox = Arc::clone(resolved);
        let body = move || {
            let addresses = last_addresses::resolve(&host, port);
            inbox.push(NameResolution { peer, addresses: addresses.map_err(|error| error.to_string()) });
        };
        if let Err(error) = spawn_thread("resolver", body) {
            resolved.push(NameResolution { peer, addresses: Err(format!("cannot start a thread: {error}")) });
        }
    }

    /// Ends an attempt and schedules the next: with backoff, or rarely if all addresses were already linked.
    pub(super) fn schedule_next(&mut self, now: Instant, is_everybody_reached: bool) {
        self.is_resolving = false;
        self.failures = if is_everybody_reached { 0 } else { self.failures.saturating_add(1) };
        let wait = if is_everybody_reached { POLL_INTERVAL } else { REDIAL.nth(self.failures).into() };
        // Jitter keeps boards that lost each other from reconnecting at the same instant.
        self.due = now + wait.mul_f64(0.5 + fastrand::f64() / 2.0);
    }

    /// Resets the backoff, for example after a link has closed.
    pub(super) fn reset_backoff(&mut self, now: Instant) {
        self.failures = 0;
        self.due = self.due.min(now + RESET_DELAY_MAX.mul_f64(fastrand::f64()));
    }
}

/// Splits an entry of `--peers` into host and port. Accepts `name`, `name:port`, `10.0.0.1`, `10.0.0.1:7077`,
/// `fe80::1` and `[fe80::1]:7077`.
fn split(text: &str) -> Option<(String, u16)> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some((address.to_string(), CLUSTER_PORT));
    }
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some((address.ip().to_string(), address.port()));
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (text, CLUSTER_PORT),
    };
    let is_name = !host.is_empty()
        && host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
    is_name.then(|| (host.to_owned(), port))
}

/// The waits between attempts to reach a board. Longer ones would delay a returning board; shorter ones would
/// waste packets on one that is off.
const REDIAL: Backoff = Backoff::millis(50, 1_000);
/// The longest wait for the first attempt after a link has closed.
const RESET_DELAY_MAX: Duration = Duration::from_millis(25);
/// Interval between DNS queries while all boards are linked. One name may stand for all healthy boards, so
/// this bounds the time to find a new one.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_a_name_or_an_address_with_or_without_a_port() {
        let right = [
            ("kitchen", "kitchen:7077"),
            ("tasks.fogfun:80", "tasks.fogfun:80"),
            ("10.0.0.1", "10.0.0.1:7077"),
            ("10.0.0.1:9", "10.0.0.1:9"),
            ("fe80::1", "[fe80::1]:7077"),
            ("[fe80::1]:9", "[fe80::1]:9"),
        ];
        for (text, name) in right {
            assert_eq!(PeerAddress::parse(text, Instant::now()).unwrap().name(), name);
        }
        for text in ["", ":7077", "kitchen:", "kitchen:x", "kitchen:99999", "a b", "mqtt://kitchen"] {
            PeerAddress::parse(text, Instant::now()).unwrap_err();
        }
    }

    #[test]
    fn a_name_that_never_resolved_is_reported() {
        let mut peer = PeerAddress::parse("kitchn", Instant::now()).unwrap();
        assert_eq!(peer.describe(), "kitchn", "it was not looked for yet");
        peer.failure = Some(LinkFailure::Other("the server of names does not know it".to_owned()));
        assert_eq!(peer.describe(), "kitchn (host name not found)");
        peer.is_found = true;
        assert_eq!(peer.describe(), "kitchn", "a server of names may forget who is off");
    }

    #[test]
    fn a_lost_peer_is_dialled_with_backoff() {
        let now = Instant::now();
        let mut peer = PeerAddress::parse("kitchen", now).unwrap();
        for _ in 0..10 {
            peer.schedule_next(now, false);
        }
        let longest = Duration::from(REDIAL.max);
        assert!(now + longest / 2 <= peer.due && peer.due <= now + longest);
        peer.schedule_next(now, true);
        assert!(now + POLL_INTERVAL / 2 <= peer.due);
        peer.reset_backoff(now);
        assert!(peer.due <= now + RESET_DELAY_MAX);
    }
}
