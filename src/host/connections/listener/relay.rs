//! A follower's side of the listener's port: it passes each connection on to the leader.
//!
//! ```text
//! client ─▶ follower ── "PROXY TCP4 client follower port port waited\r\n", the client's bytes ─▶ leader
//!        ◀─          ◀──────────────────────────── the leader's bytes ──────────────────────────
//! ```
//! The relay parses no MQTT, so every acknowledgement still comes from the leader. `waited` is the time from
//! the client's handshake to the relay's own with the leader, in milliseconds. By it the leader recognises
//! an outdated connection. Older leaders ignore the word, and older followers omit it.
//!
//! A client of the TLS port is passed to the same port of the leader as all others, with the word `tls` at
//! the end of the line. Its bytes stay encrypted, so the follower needs no key and sees no password.
//!
//! Invariants:
//! - A connection is passed once: the relay closes one that begins like a PROXY line.
//! - A connection ends with the term in which it was passed. Without a leader, new ones wait unaccepted.
//! - The leader's side is closed only if the client's side has ended. Otherwise it is reset, even if this
//!   process is killed. So the leader can tell a follower that stops from a client that is gone.
//! - An idle connection has no buffer, and a busy one at most one chunk in each direction.

mod probe;

use std::cell::Cell;
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use smol::channel::{Receiver, Sender};
use smol::future::{or, poll_fn, yield_now};
use smol::io::AsyncWriteExt;
use smol::{Async, LocalExecutor, Timer};

use super::age::established_at;
use super::ports::{self, Accepted, Ports, Transport};
use crate::host::cluster::routes::{Route, Routes};
use crate::host::connections::timeout::timeout;
use crate::host::event::Event;
use crate::host::process::clock;
use crate::host::process::inbox::Inbox;

/// The routes and counts that the member thread, the relay and a leader's sockets share.
pub struct Relay {
    routes: Mutex<Routes>,
    /// The capacity is one, so notifications coalesce.
    changes: (Sender<()>, Receiver<()>),
    main: Arc<Inbox<Event>>,
    passed: AtomicU64,
    not_passed: AtomicU64,
}

/// What a PROXY line says.
#[derive(Debug, PartialEq)]
pub(super) struct Passed {
    /// The client's address.
    pub(super) peer: SocketAddr,
    /// How long the connection has waited at the follower; `None` if that is of an older version.
    pub(super) waited: Option<embassy_time::Duration>,
    pub(super) transport: Transport,
    /// The bytes of the line.
    pub(super) length: usize,
}

impl Relay {
    pub fn new(main: Arc<Inbox<Event>>) -> Arc<Self> {
        Arc::new(Self {
            routes: Mutex::default(),
            changes: smol::channel::bounded(1),
            main,
            passed: AtomicU64::new(0),
            not_passed: AtomicU64::new(0),
        })
    }

    pub fn set_routes(&self, routes: Routes) {
        *self.routes() = routes;
        let _pending = self.changes.0.try_send(());
    }

    /// The connections that are being passed now, and those that could not be passed since the start.
    pub fn counts(&self) -> [u64; 2] {
        [&self.passed, &self.not_passed].map(|count| count.load(Ordering::Relaxed))
    }

    /// Passes connections until the future is dropped, which closes them. Those that wait at `ports` stay.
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
            // Dropping the executor closes the connections of this term.
            let passing = LocalExecutor::new();
            passing.run(self.serve(route, &ports, connections_max, &passing)).await;
        }
    }

    /// Whether a board with this address has a link to this one.
    pub fn is_linked(&self, board: IpAddr) -> bool {
        self.routes().linked.contains(&board)
    }

    /// Reads the PROXY line at the beginning of `bytes`, if a linked board has sent one.
    pub(super) fn client_of(&self, board: IpAddr, bytes: &[u8]) -> Option<Passed> {
        let rest = bytes.strip_prefix(PROXY.as_bytes()).filter(|_| self.is_linked(board))?;
        let length = rest.iter().position(|byte| *byte == b'\n')?;
        let mut words = str::from_utf8(&rest[..length]).ok()?.trim_end().split(' ');
        let address = words.nth(1)?.parse().ok()?;
        let port = words.nth(1)?.parse().ok()?;
        let waited_ms = words.nth(1).and_then(|word| word.parse::<u32>().ok());
        let waited = waited_ms.map(|ms| embassy_time::Duration::from_millis(ms.into()));
        let transport = if words.next() == Some(TLS) { Transport::Tls } else { Transport::Plain };
        Some(Passed {
            peer: SocketAddr::new(address, port),
            waited,
            transport,
            length: PROXY.len() + length + 1,
        })
    }

    /// Returns when `route` leads nowhere any more.
    async fn serve(
        self: &Arc<Self>,
        route: Route,
        ports: &[(Async<TcpListener>, Transport)],
        connections_max: usize,
        passing: &LocalExecutor<'static>,
    ) {
        loop {
            match self.leader() {
                Some(leader) if leader == route => {}
                Some(_) => return,
                // A leader that was only late keeps its clients, and their wills stay unpublished.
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
                Some(Ok(Accepted { peer, .. }))
                    if connections_max as u64 <= self.passed.load(Ordering::Relaxed) =>
                {
                    let text = format!("this standby has {connections_max} clients, and closed {peer}");
                    self.report("listener-full", text);
                }
                Some(Ok(accepted)) => {
                    let peer = accepted.peer;
                    let slot = Slot::take(self);
                    let task = async move {
                        if let Err(error) = pass(accepted, route).await {
                            let text = format!("a client at {} was not passed on: {error}", peer.ip());
                            slot.0.report("relay-failed", text);
                        }
                        drop(slot);
                    };
                    passing.spawn(task).detach();
                }
                Some(Err(error)) if error.kind() == ErrorKind::ConnectionAborted => {}
                Some(Err(error)) => {
                    self.report("accept-failed", error.to_string());
                    timeout(ACCEPT_PAUSE, self.changed()).await;
                }
            }
            yield_now().await;
        }
    }

    fn report(&self, kind: &'static str, text: String) {
        self.not_passed.fetch_add(1, Ordering::Relaxed);
        self.main.push(Event::Alarm { kind, text: text.into() });
    }

    async fn changed(&self) {
        let _never_closed = self.changes.1.recv().await;
    }

    fn leader(&self) -> Option<Route> {
        self.routes().leader
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts one connection as passed, until its task ends or is dropped.
struct Slot(Arc<Relay>);

impl Slot {
    fn take(relay: &Arc<Relay>) -> Self {
        relay.passed.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(relay))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.passed.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Never returns `None`.
async fn accept(ports: &[(Async<TcpListener>, Transport)]) -> Option<io::Result<Accepted>> {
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

/// Fails only if the client's bytes cannot reach the leader. A connection may end in any way.
async fn pass(Accepted { stream, peer, transport }: Accepted, route: Route) -> io::Result<()> {
    let client = Async::new(stream)?;
    let Some(Some(first)) = timeout(SETUP_TIME_MAX, read(&client)).await else { return Ok(()) };
    // No packet that a client may send first begins with this letter.
    if first.first() == PROXY.as_bytes().first() {
        return Err(io::Error::other("another board takes this standby for the active one"));
    }
    let leader = timeout(SETUP_TIME_MAX, dial(route)).await.unwrap_or(Err(ErrorKind::TimedOut.into()));
    let leader = leader.map_err(|error| io::Error::other(format!("{}: {error}", route.to)))?;
    let reached_at = established_at(client.get_ref(), &clock::now);
    let waited = established_at(leader.get_ref(), &clock::now).saturating_duration_since(reached_at);
    let mut line = proxy_line(peer, client.get_ref().local_addr()?, waited, transport).into_bytes();
    line.extend(first);
    let has_ended = Cell::new(false);
    or(copy(line, &client, &leader, &has_ended), copy(Vec::new(), &leader, &client, &has_ended)).await;
    Ok(())
}

/// Version 1 of HAProxy's protocol, with one or two more words.
fn proxy_line(
    client: SocketAddr,
    own: SocketAddr,
    waited: embassy_time::Duration,
    transport: Transport,
) -> String {
    let from = client.ip().to_canonical();
    let to = own.ip().to_canonical();
    let version = if from.is_ipv4() { 4 } else { 6 };
    let line =
        format!("{PROXY}TCP{version} {from} {to} {} {} {}", client.port(), own.port(), waited.as_millis());
    match transport {
        Transport::Plain => format!("{line}\r\n"),
        Transport::Tls => format!("{line} {TLS}\r\n"),
    }
}

async fn dial(Route { from, to, .. }: Route) -> io::Result<Async<TcpStream>> {
    let family = if to.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_socket_send_buffer_size(&socket, ports::SEND_BUFFER_BYTES)?;
    // Closing the socket resets the connection, until `copy` has passed on the client's end.
    sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
    // If this fails, the kernel chooses the address, which is mostly the same.
    let _unbound = rustix::net::bind(&socket, &SocketAddr::new(from, 0));
    match rustix::net::connect(&socket, &to) {
        Err(rustix::io::Errno::INPROGRESS) => {}
        other => other?,
    }
    let stream = Async::new(TcpStream::from(socket))?;
    stream.writable().await?;
    stream.get_ref().take_error()?.map_or(Ok(stream), Err)
}

/// Writes `chunk`, then all that `from` sends. The direction that ends first leaves the other some time: a
/// client may close behind its last record, and the leader behind its reason.
async fn copy(
    mut chunk: Vec<u8>,
    from: &Async<TcpStream>,
    mut to: &Async<TcpStream>,
    has_ended: &Cell<bool>,
) {
    while to.write_all(&chunk).await.is_ok() {
        drop(chunk);
        yield_now().await;
        let Some(next) = read(from).await else { break };
        chunk = next;
    }
    let _resets_otherwise = sockopt::set_socket_linger(to.get_ref(), None);
    let _closed_already = to.get_ref().shutdown(Shutdown::Write);
    if !has_ended.replace(true) {
        Timer::after(LINGER).await;
    }
}

/// Returns `None` once the stream has ended or broken.
async fn read(from: &Async<TcpStream>) -> Option<Vec<u8>> {
    let read_chunk = |mut stream: &TcpStream| {
        let mut chunk = [0; CHUNK_BYTES];
        stream.read(&mut chunk).map(|count| chunk[..count].to_vec())
    };
    from.read_with(read_chunk).await.ok().filter(|chunk| !chunk.is_empty())
}

const PROXY: &str = "PROXY ";
const TLS: &str = "tls";
/// The bytes of one read. A thousand clients that stall in both directions hold 8 MiB.
const CHUNK_BYTES: usize = 4 * 1024;
/// How long a client may take for its first byte, as at the listener, and the leader to accept.
const SETUP_TIME_MAX: Duration = Duration::from_secs(5);
/// How long connections stay while this board hears no leader: the time of several elections (chosen).
const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(3);
/// How long one direction of a connection outlasts the other (chosen).
const LINGER: Duration = Duration::from_secs(5);
/// The pause after `accept` fails, for example because the process is out of files.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
