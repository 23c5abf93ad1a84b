//! A follower's side of the listener's port: it forwards each connection to the leader.
//!
//! ```text
//! client ─▶ follower ── "PROXY TCP4 client follower port port waited run=N\r\n", its bytes ─▶ leader
//!        ◀─          ◀────────────────────────── the leader's bytes ────────────────────────
//! ```
//! The relay parses no MQTT, so every acknowledgement still comes from the leader. `waited` is the time from
//! the client's handshake to the relay's own with the leader, in milliseconds. The leader uses it to
//! recognise a connection that its client has since replaced.
//!
//! A *run* of the relay lasts until it drops all its connections, and has a random number. The leader
//! compares these numbers to see that a device returns through another board, or through one that has lost
//! the device unnoticed.
//!
//! A TLS client is forwarded to the same port of the leader as all other clients, with the word `tls` right
//! after `waited`. Its bytes stay encrypted, so the follower needs no key and sees no password. A leader
//! without a plain port accepts these connections at its TLS port.
//!
//! Invariants:
//! - A connection is forwarded only once: the relay closes one that begins like a PROXY line.
//! - A forwarded connection is closed when its Raft term ends. Without a leader, new connections wait in the
//!   backlog.
//!
//! The module `connections::relaying` carries the bytes.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use fogfun_core::admin::AlarmKind;
use fogfun_mqtt::listener::io::ClientRoute;
use fogfun_mqtt::listener::{TlsConfig, is_address_check};
use fogfun_process::clock;
use fogfun_process::inbox::Inbox;
use smol::channel::{Receiver, Sender};
use smol::future::{or, poll_fn, yield_now};
use smol::{Async, LocalExecutor};

use super::ports::{self, AcceptedConnection, Ports, Transport};
use crate::cluster::routes::{ListenerRoutes, RouteToLeader};
use crate::connections::age::established_at;
use crate::connections::relaying::{DIAL_TIME_MAX, LEADERLESS_TIME_MAX, RelayTimeouts, carry, dial, read};
use crate::connections::timeout::timeout;
use crate::event::ShellEvent;

/// The routes and counts that the member thread, the relay and a leader's sockets share.
pub struct RelayState {
    routes: Mutex<ListenerRoutes>,
    /// Wakes the relay when the routes change. The channel's capacity is one, so notifications coalesce.
    changes: (Sender<()>, Receiver<()>),
    main: Arc<Inbox<ShellEvent>>,
    passed: AtomicU64,
    not_passed: AtomicU64,
}

/// What a PROXY line says.
#[derive(Debug, PartialEq)]
pub(super) struct ProxyLine {
    /// The client's address.
    pub(super) peer: SocketAddr,
    /// How long the connection has waited at the follower.
    pub(super) waited: embassy_time::Duration,
    pub(super) transport: Transport,
    pub(super) route: ClientRoute,
    /// The length of the PROXY line in bytes, including its line ending.
    pub(super) length: usize,
}

/// The leader of one run of the relay, and the random number of that run.
#[derive(Clone, Copy)]
struct RelayRun {
    route: RouteToLeader,
    number: u64,
}

impl RelayState {
    pub fn new(main: Arc<Inbox<ShellEvent>>) -> Arc<Self> {
        Arc::new(Self {
            routes: Mutex::default(),
            changes: smol::channel::bounded(1),
            main,
            passed: AtomicU64::new(0),
            not_passed: AtomicU64::new(0),
        })
    }

    pub fn set_routes(&self, routes: ListenerRoutes) {
        *self.routes() = routes;
        let _pending = self.changes.0.try_send(());
    }

    /// Returns the number of connections that are being forwarded to the leader now, and the number that
    /// could not be forwarded since this process started.
    pub fn counts(&self) -> [u64; 2] {
        [&self.passed, &self.not_passed].map(|count| count.load(Ordering::Relaxed))
    }

    /// Forwards connections until the future is dropped, which closes them. Connections that wait in the
    /// backlog of `ports` stay open.
    pub async fn run(self: &Arc<Self>, ports: &Ports, connections_max: usize) -> String {
        let ports = ports.iter().map(|(port, transport)| Ok((Async::new(port.try_clone()?)?, *transport)));
        let ports = match ports.collect::<io::Result<Vec<_>>>() {
            Ok(ports) => ports,
            Err(error) => return format!("the listener cannot watch its port: {error}"),
        };
        let connections_max = ports::room_for(2 * connections_max) / 2;
        loop {
            let Some(route) = self.leader() else {
                self.changed().await;
                continue;
            };
            let run = RelayRun { route, number: RandomState::new().hash_one(route.term) };
            // Dropping the executor closes the connections of this run.
            let passing = LocalExecutor::new();
            passing.run(self.serve(run, &ports, connections_max, &passing)).await;
        }
    }

    /// Whether a board with this address has a link to this one.
    pub fn is_linked(&self, board: IpAddr) -> bool {
        self.routes().linked.contains(&board)
    }

    /// Reads the PROXY line at the beginning of `bytes`, if a linked board has sent one.
    pub(super) fn client_of(&self, board: IpAddr, bytes: &[u8]) -> Option<ProxyLine> {
        let rest = bytes.strip_prefix(PROXY.as_bytes())?;
        if !self.is_linked(board) {
            return None;
        }
        let length = rest.iter().position(|byte| *byte == b'\n')?;
        let mut words = str::from_utf8(&rest[..length]).ok()?.trim_end().split(' ').peekable();
        let address = words.nth(1)?.parse().ok()?;
        let port = words.nth(1)?.parse().ok()?;
        let waited_ms: u32 = words.nth(1)?.parse().ok()?;
        let transport = if words.next_if_eq(&TLS).is_some() { Transport::Tls } else { Transport::Plain };
        let run = words.next()?.strip_prefix(RUN)?.parse().ok()?;
        Some(ProxyLine {
            peer: SocketAddr::new(address, port),
            waited: embassy_time::Duration::from_millis(waited_ms.into()),
            transport,
            route: ClientRoute::Standby(run),
            length: PROXY.len() + length + 1,
        })
    }

    /// Forwards new connections to the leader of `run`. Returns when the leader changes, or has been
    /// missing for too long.
    async fn serve(
        self: &Arc<Self>,
        run: RelayRun,
        ports: &[(Async<TcpListener>, Transport)],
        connections_max: usize,
        passing: &LocalExecutor<'static>,
    ) {
        // The clients that have sent nothing yet, oldest first. Dropping a sender closes its client.
        let mut silent = VecDeque::<(SocketAddr, Sender<()>)>::new();
        loop {
            match self.leader() {
                Some(leader) if leader == run.route => {}
                Some(_) => return,
                // Wait before closing: if the leader's heartbeat was only late, its clients stay connected
                // and their wills are not published.
                None => match timeout(LEADERLESS_TIME_MAX, self.changed()).await {
                    Some(()) => continue,
                    None => return,
                },
            }

            let changed = async {
                self.changed().await;
                None
            };
            match or(changed, accept(ports)).await {
                None => {}
                Some(Ok(accepted)) => {
                    let peer = accepted.peer;
                    let (place, displaced) = smol::channel::bounded(1);
                    silent.retain(|(_, place)| !place.is_closed());
                    silent.push_back((peer, place));

                    // At the connection limit, close the oldest client that has sent nothing yet. If there is
                    // no other such client, that is the new one.
                    if self.passed.load(Ordering::Relaxed) >= connections_max as u64
                        && let Some((closed, _)) = silent.pop_front()
                    {
                        let text = format!(
                            "this standby is at its limit of {connections_max} clients, and \
                            disconnected {closed}"
                        );
                        self.report(AlarmKind::ListenerFull, text);
                    }

                    if !displaced.is_closed() {
                        passing.spawn(ForwardingGuard::take(self).serve(accepted, run, displaced)).detach();
                    }
                }
                Some(Err(error)) if error.kind() == ErrorKind::ConnectionAborted => {}
                Some(Err(error)) => {
                    self.report(AlarmKind::AcceptFailed, error.to_string());
                    timeout(ACCEPT_PAUSE, self.changed()).await;
                }
            }
            yield_now().await;
        }
    }

    fn report(&self, kind: AlarmKind, text: String) {
        self.not_passed.fetch_add(1, Ordering::Relaxed);
        self.main.push(ShellEvent::Alarm { kind, text: text.into() });
    }

    async fn changed(&self) {
        let _never_closed = self.changes.1.recv().await;
    }

    pub fn leader(&self) -> Option<RouteToLeader> {
        self.routes().leader
    }

    fn routes(&self) -> MutexGuard<'_, ListenerRoutes> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts one connection as being forwarded, until its task ends or is dropped.
struct ForwardingGuard(Arc<RelayState>);

impl ForwardingGuard {
    fn take(relay: &Arc<RelayState>) -> Self {
        relay.passed.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(relay))
    }

    async fn serve(self, accepted: AcceptedConnection, run: RelayRun, displaced: Receiver<()>) {
        let address = accepted.peer.ip();
        if let Err(error) = pass(accepted, run, displaced).await {
            self.0.report(
                AlarmKind::RelayFailed,
                format!(
                    "cannot forward a client at {address} to the active \
                    board: {error}"
                ),
            );
        }
    }
}

impl Drop for ForwardingGuard {
    fn drop(&mut self) {
        self.0.passed.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Waits for a connection on any of the ports. Never returns `None`.
async fn accept(ports: &[(Async<TcpListener>, Transport)]) -> Option<io::Result<AcceptedConnection>> {
    poll_fn(|context| {
        for (port, transport) in ports {
            loop {
                if let Some(accepted) = ports::accept(port.get_ref(), *transport) {
                    return Poll::Ready(Some(accepted));
                }
                if port.poll_readable(context).is_pending() {
                    break;
                }
            }
        }
        Poll::Pending
    })
    .await
}

/// Forwards one connection. Fails only if the client's bytes cannot reach the leader; a later close or reset
/// is not an error.
async fn pass(
    AcceptedConnection { stream, peer, transport }: AcceptedConnection,
    run: RelayRun,
    displaced: Receiver<()>,
) -> io::Result<()> {
    let client = Async::new(stream)?;
    let time_max = match transport {
        Transport::Plain => SETUP_TIME_MAX,
        Transport::Tls => TlsConfig::CONNECT_TIME_MAX.into(),
    };
    let displaced = async move {
        let _closed = displaced.recv().await;
        None
    };
    let Some(Some(first)) = timeout(time_max, or(displaced, read(&client))).await else { return Ok(()) };
    // No client's valid first packet begins with `P`, so this is another follower's PROXY line.
    if first.first() == PROXY.as_bytes().first() {
        return Err(io::Error::other("another board mistakes this standby for the active board"));
    }

    match forward(&client, peer, transport, run, &first).await {
        // keepalived's check meets every takeover, and does not count as a client.
        Err(_) if is_address_check(&first) => Ok(()),
        outcome => outcome,
    }
}

/// Connects a client to the leader. `first` has the bytes that were already read from the client.
async fn forward(
    client: &Async<TcpStream>,
    peer: SocketAddr,
    transport: Transport,
    RelayRun { route, number }: RelayRun,
    first: &[u8],
) -> io::Result<()> {
    let leader = dial(route, DIAL_TIME_MAX).await;
    let leader = leader.map_err(|error| io::Error::other(format!("{}: {error}", route.to)))?;
    let reached_at = established_at(client.get_ref(), &clock::now);
    let waited = established_at(leader.get_ref(), &clock::now).saturating_duration_since(reached_at);
    let mut line = proxy_line(peer, client.get_ref().local_addr()?, waited, transport, number).into_bytes();
    line.extend(first);
    // Set no time limits here: the leader itself recognises a connection that its client has since replaced,
    // and disconnects clients that do not read.
    carry(line, client, &leader, RelayTimeouts::default()).await
}

/// Builds the PROXY line that precedes a forwarded connection: version 1 of HAProxy's protocol, followed by
/// the milliseconds that the client has waited, by `tls` for a TLS client, and by the run's number.
fn proxy_line(
    client: SocketAddr,
    own: SocketAddr,
    waited: embassy_time::Duration,
    transport: Transport,
    run: u64,
) -> String {
    let from = client.ip().to_canonical();
    let to = own.ip().to_canonical();
    let version = if from.is_ipv4() { 4 } else { 6 };
    let line =
        format!("{PROXY}TCP{version} {from} {to} {} {} {}", client.port(), own.port(), waited.as_millis());
    match transport {
        Transport::Plain => format!("{line} {RUN}{run}\r\n"),
        Transport::Tls => format!("{line} {TLS} {RUN}{run}\r\n"),
    }
}

const PROXY: &str = "PROXY ";
const TLS: &str = "tls";
const RUN: &str = "run=";
/// How long a client without TLS may take to send its first byte. The listener has the same limit.
const SETUP_TIME_MAX: Duration = Duration::from_secs(5);
/// The pause after `accept` fails, for example because the process is out of files.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
