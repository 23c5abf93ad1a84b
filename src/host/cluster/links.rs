//! This board's links: one to each board with the cluster key, if either lists the other in `--peers`.
//!
//! ```text
//!  dials                                        accepts
//!    ├──── TLS: each proves that it has the key ────┤
//!    │ ◀──────────────────────────────── handshake ─┤
//!    ├── handshake ─────────────────────────────────▶  if the lower id has dialled, this is the link;
//!    │                                                 otherwise the lower id closes it and dials back
//! ```
//! So two boards have one link, and agree at once on which connection it is. A board that has dialled itself
//! closes the connection silently.
//!
//! - A client without the key costs a socket and TLS buffers for at most [`HANDSHAKE_TIME_MAX`], and there
//!   are at most [`HANDSHAKES_MAX`] such clients.
//! - Only [`PeerLinks::turn`] blocks. Frames, queues and handshakes are bounded.
//! - A frame may be lost when its link closes or its queue is full. Frames on one link stay in order.
//! - A board that is older than the last release could misread what this one stores. Its link stays open, so
//!   that `status` can name it while it runs, but carries nothing in either direction and causes no event.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use bytes::Bytes;
pub use clone_check::DataDirectoryConflict;
use fogfun_advice::health::THIS_BOARD;
use fogfun_cluster::BoardId;
use fogfun_cluster::twins::TwinDetector;
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::reasons::LinkFailure;
use fogfun_core::admin::status::{LinkStatus, LinksStatus};
use fogfun_core::limits::Limit;
use fogfun_core::support::{DataFeatures, LAST_RELEASE};
use fogfun_process::bell::PollWaker;
use fogfun_process::clock;
use fogfun_process::inbox::Inbox;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ClientConfig, ServerConfig};

use super::connection::{Connection, link_failure};
use super::handshake::HandshakeMessage;
use super::key::ClusterKey;
use super::peers::{NameResolution, PeerAddress};
use crate::sensors;

/// The largest frame, which must hold a whole epoch with the largest effects of each worker. Memory is
/// allocated only as the bytes arrive.
pub const FRAME_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// The limit of a link's send queue. It rises to twice the largest queued frame if that is more. A full queue
/// drops new frames and counts them.
pub const QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The most incoming connections that may be in their handshake at once. One more evicts the oldest.
pub const HANDSHAKES_MAX: Limit<usize> = Limit { real: 16, tiny: 4 };
/// A connection is closed if the other board's handshake has not arrived this long after it was opened.
pub const HANDSHAKE_TIME_MAX: Limit<Duration> =
    Limit { real: Duration::from_secs(5), tiny: Duration::from_secs(1) };

/// All links of this board. One thread calls [`turn`](Self::turn), drains [`poll_event`](Self::poll_event),
/// and then calls [`send`](Self::send).
pub struct PeerLinks {
    own: OwnIdentity,
    /// This board's own address, learned when a connection that it dialled turned out to lead to itself.
    own_address: Option<SocketAddr>,
    twins: TwinDetector,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    listener: TcpListener,
    poll_waker: Arc<PollWaker>,
    waker: Waker,
    peers: Vec<PeerAddress>,
    resolved: Arc<Inbox<NameResolution>>,
    connections: BTreeMap<u64, PeerConnection>,
    connections_made: u64,
    /// The established links, by board id.
    links: BTreeMap<u64, PeerLink>,
    /// The board last seen at each address, and when that knowledge expires.
    known: HashMap<SocketAddr, (u64, Instant)>,
    /// The address and host name of each board's last link.
    met: BTreeMap<u64, (SocketAddr, String)>,
    events: VecDeque<LinkEvent>,
    /// Counts incoming connections that did not have the cluster key.
    foreign_peers: u64,
    /// `Some` while this board checks, at startup, whether another board runs with a copy of its data
    /// directory.
    clone_check: Option<clone_check::CloneCheck>,
    buffer: Vec<u8>,
}

/// What this board says about itself in its handshakes.
struct OwnIdentity {
    board: u64,
    port: u16,
    host: String,
    cluster: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// A link to `board` has opened. If it replaces another link, frames may have been lost.
    Opened {
        board: u64,
    },
    /// The link to `board` has closed.
    Closed {
        board: u64,
    },
    /// Bytes arrived from `board`, possibly less than a complete frame.
    Heard {
        board: u64,
    },
    Frame {
        board: u64,
        frame: Bytes,
    },
    /// Another board runs with this board's identity, and this board must leave the cluster. It gets no more
    /// links.
    ShutOut {
        why: String,
    },
    /// A problem to log for the operator.
    Alarm {
        kind: AlarmKind,
        text: String,
    },
}

/// A connection and the stage of its handshake.
struct PeerConnection {
    connection: Connection,
    /// The remote address.
    address: SocketAddr,
    origin: LinkOrigin,
    stage: HandshakeStage,
    /// When the connection was opened, which is before this board sent its first byte.
    opened: embassy_time::Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkOrigin {
    /// This board opened the connection. Holds the index of the entry in `--peers`, or `None` if this board
    /// dialled back a caller or dialled a board's last known address.
    Dialled(Option<usize>),
    Accepted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HandshakeStage {
    /// Waiting for the peer's handshake, until this deadline.
    Handshake(Instant),
    /// Waiting for the peer to close the connection: either the peer has the lower id and dials back, or it
    /// is barred as a duplicate of another board.
    AwaitsClose(Instant),
    Linked(u64),
}

struct PeerLink {
    connection: u64,
    /// The random number that the peer's process chose at its start. It changes when the peer restarts.
    start: u64,
    address: SocketAddr,
    is_supported: bool,
    /// When bytes last arrived.
    heard: Instant,
    frames_dropped: u64,
    /// The largest frame since the send queue was last empty.
    largest_bytes: usize,
}

impl PeerLinks {
    /// Listens on `port`, or on a free port if it is 0. `start` is a random number that identifies this
    /// process.
    pub fn open(
        key: &ClusterKey,
        board: u64,
        start: u64,
        port: u16,
        peers: &[String],
    ) -> Result<Self, String> {
        let (client, server) = key.tls().map_err(|error| format!("the cluster's key: {error}"))?;
        let listener = listen(port)
            .map_err(|error| format!("cannot listen on port {port} for other boards: {error}"))?;
        let port = listener.local_addr().map_err(|error| format!("port for other boards: {error}"))?.port();
        let poll_waker = PollWaker::new().map_err(|error| format!("links: {error}"))?;
        let now = Instant::now();
        Ok(Self {
            own: OwnIdentity { board, port, host: sensors::host_name(), cluster: 0 },
            own_address: None,
            twins: TwinDetector::new(clock::now(), BoardId(board), start),
            client,
            server,
            listener,
            waker: Arc::clone(&poll_waker).into(),
            poll_waker,
            peers: peers.iter().map(|peer| PeerAddress::parse(peer, now)).collect::<Result<_, _>>()?,
            resolved: Arc::default(),
            connections: BTreeMap::new(),
            connections_made: 0,
            links: BTreeMap::new(),
            known: HashMap::new(),
            met: BTreeMap::new(),
            events: VecDeque::new(),
            foreign_peers: 0,
            clone_check: None,
            buffer: vec![0; READ_BYTES],
        })
    }

    pub fn board(&self) -> u64 {
        self.own.board
    }

    /// Sets the cluster id that this board announces in its handshakes.
    pub fn join(&mut self, cluster: u64) {
        self.own.cluster = cluster;
    }

    /// The connected boards.
    pub fn boards(&self) -> Vec<u64> {
        let supported = self.links.iter().filter(|(_, link)| link.is_supported);
        supported.map(|(board, _)| *board).collect()
    }

    /// The names of the running boards that are too old for a link.
    pub fn too_old(&self) -> Vec<String> {
        let too_old = self.links.iter().filter(|(_, link)| !link.is_supported);
        too_old.filter_map(|(board, _)| self.name_of(*board)).collect()
    }

    /// The addresses of this board's and the other board's end of their link.
    pub fn ends(&self, board: u64) -> Option<(IpAddr, IpAddr)> {
        let link = self.links.get(&board)?;
        let own = rustix::net::getsockname(&self.connections.get(&link.connection)?.connection).ok()?;
        Some((SocketAddr::try_from(own).ok()?.ip().to_canonical(), link.address.ip()))
    }

    /// The display name of a board that has been connected: its name in `--peers`, or else its host name if
    /// that is unique, or else its address.
    pub fn name_of(&self, board: u64) -> Option<String> {
        if board == self.own.board {
            return Some(THIS_BOARD.to_owned());
        }
        let (address, host) = self.met.get(&board)?;
        if let Some(name) = self.peer_name(*address) {
            return Some(name);
        }
        // Compare host names only among connected boards, because a board that was replaced may have had the
        // same host name.
        let is_there = |other: &u64| *other == board || self.links.contains_key(other);
        let hosts = self.met.iter().filter(|(other, _)| is_there(other)).map(|(_, (_, host))| host);
        let hosts = hosts.chain([&self.own.host]);
        let is_unique = hosts.filter(|other| *other == host).count() == 1;
        Some(if is_unique { host.clone() } else { address.to_string() })
    }

    /// This board's name in `--peers`, or else its host name.
    pub fn own_name(&self) -> String {
        let name = self.own_address.and_then(|address| self.peer_name(address));
        name.unwrap_or_else(|| self.own.host.clone())
    }

    fn peer_name(&self, address: SocketAddr) -> Option<String> {
        // If `--peers` has only one entry, that name resolves to all boards, so it cannot name one of them.
        let is_there = |peer: &&PeerAddress| self.peers.len() > 1 && peer.addresses.contains(&address);
        self.peers.iter().find(is_there).map(PeerAddress::short_name)
    }

    /// Describes the entries of `--peers` whose last connection attempt failed.
    pub fn not_reached(&self) -> Vec<String> {
        self.peers.iter().filter(|peer| peer.failure.is_some()).map(PeerAddress::describe).collect()
    }

    /// The peers whose names have never resolved in this process.
    pub fn not_found(&self) -> Vec<String> {
        self.peers.iter().filter(|peer| peer.is_not_found()).map(PeerAddress::short_name).collect()
    }

    /// Returns the name of a peer that seems hung: its kernel accepted the last connection, but its process
    /// did not answer.
    pub fn stalled_peer(&self) -> Option<String> {
        self.peers.iter().find(|peer| peer.is_stalled && peer.failure.is_some()).map(PeerAddress::short_name)
    }

    pub fn port(&self) -> u16 {
        self.own.port
    }

    /// Wakes [`turn`](Self::turn) from any thread.
    pub fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Queues a frame; it leaves with the next [`turn`](Self::turn). Without a link it is dropped.
    pub fn send(&mut self, board: u64, frame: Bytes) {
        let Some(link) = self.links.get_mut(&board).filter(|link| link.is_supported) else {
            return;
        };
        let Some(contact) = self.connections.get_mut(&link.connection) else { return };
        let waiting = contact.connection.outgoing_bytes();
        let largest_bytes = link.largest_bytes.min(waiting).max(frame.len());
        if waiting + frame.len() > QUEUE_BYTES_MAX.max(2 * largest_bytes) {
            link.frames_dropped += 1;
            if link.frames_dropped == 1 {
                let text =
                    format!("{}: that board is not reading, so messages to it are dropped", link.address);
                self.events.push_back(LinkEvent::Alarm { kind: AlarmKind::LinkFull, text });
            }
            return;
        }
        link.largest_bytes = largest_bytes;
        contact.connection.push(frame);
    }

    pub fn poll_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    /// Sends queued frames and receives new ones. Blocks for at most `wait_max`, or until woken.
    pub fn turn(&mut self, wait_max: Option<Duration>) {
        self.write();
        let (readable, has_callers) = self.wait(wait_max);
        let now = Instant::now();
        if has_callers {
            self.accept(now);
        }
        for number in readable {
            self.read(now, number);
        }
        // Check timeouts after reading, so that a suspension of this thread does not count against peers.
        self.give_up_late(now);
        // A board that stays out would abandon the new connection, and its peer would report a stranger.
        if !self.has_found_conflict() {
            self.dial_peers(now);
        }
        self.write();
    }

    /// Shuts down all sockets, so that peers notice immediately that this board is gone.
    pub fn shut_down(&mut self) {
        let _closed_already = rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both);
        for contact in self.connections.values() {
            let _closed_already = rustix::net::shutdown(&contact.connection, rustix::net::Shutdown::Both);
        }
    }

    pub fn status(&self) -> LinksStatus {
        let link = |(board, link): (&u64, &PeerLink)| {
            let contact = self.connections.get(&link.connection);
            LinkStatus {
                board: format!("{board:016x}"),
                address: link.address.to_string(),
                waiting_bytes: contact.map_or(0, |contact| contact.connection.outgoing_bytes()),
                frames_dropped: link.frames_dropped,
            }
        };
        let failure = |peer: &PeerAddress| Some((peer.short_name(), peer.failure.clone()?));
        LinksStatus {
            port: self.own.port,
            links: self.links.iter().map(link).collect(),
            not_reached: self.peers.iter().filter_map(failure).collect(),
            not_found: self.not_found(),
            foreign_peers: self.foreign_peers,
        }
    }

    /// Returns the readable connections, and whether a connection is waiting to be accepted.
    fn wait(&mut self, wait_max: Option<Duration>) -> (Vec<u64>, bool) {
        let is_called = self.resolved.is_ready(&self.waker) || !self.events.is_empty();
        let own = self.poll_timeout().map(|due| due.saturating_duration_since(Instant::now()));
        let wait = [wait_max, own, is_called.then_some(Duration::ZERO)].into_iter().flatten().min();
        let wait = wait.and_then(|wait| Timespec::try_from(wait).ok());
        let flags = |contact: &PeerConnection| match contact.connection.wants_write() {
            true => PollFlags::IN | PollFlags::OUT,
            false => PollFlags::IN,
        };
        let mut awaited =
            vec![PollFd::new(&*self.poll_waker, PollFlags::IN), PollFd::new(&self.listener, PollFlags::IN)];
        let contacts = self.connections.values();
        awaited.extend(
            contacts.map(|contact| PollFd::from_borrowed_fd(contact.connection.as_fd(), flags(contact))),
        );
        if poll(&mut awaited, wait.as_ref()).is_err() {
            // Interrupted by a signal.
            return (Vec::new(), false);
        }
        let has_come = |polled: &PollFd<'_>| polled.revents().intersects(!PollFlags::OUT);
        let mut came = awaited.iter().map(has_come);
        let is_rung = came.next() == Some(true);
        let has_callers = came.next() == Some(true);
        let readable = self.connections.keys().zip(came).filter(|(_, came)| *came).map(|(number, _)| *number);
        let readable = readable.collect();
        if is_rung {
            self.poll_waker.reset();
        }
        (readable, has_callers)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let handshakes = self.connections.values().filter_map(PeerConnection::due);
        self.peers.iter().filter_map(PeerAddress::poll_timeout).chain(handshakes).min()
    }

    fn accept(&mut self, now: Instant) {
        while let Ok((socket, address)) = self.listener.accept() {
            let is_new = |(_, contact): &(&u64, &PeerConnection)| {
                contact.origin == LinkOrigin::Accepted && !matches!(contact.stage, HandshakeStage::Linked(_))
            };
            let handshakes: Vec<u64> =
                self.connections.iter().filter(is_new).map(|(number, _)| *number).collect();
            if let Some(oldest) = handshakes.first()
                && handshakes.len() >= HANDSHAKES_MAX.get()
            {
                self.close(now, *oldest, &io::Error::from(ErrorKind::ConnectionAborted));
            }
            if let Ok(mut connection) = Connection::accepted(socket, &self.server) {
                connection.push(self.handshake());
                self.add(
                    now,
                    connection,
                    SocketAddr::new(address.ip().to_canonical(), address.port()),
                    LinkOrigin::Accepted,
                );
            }
        }
    }

    fn add(&mut self, now: Instant, connection: Connection, address: SocketAddr, origin: LinkOrigin) {
        self.connections_made += 1;
        let stage = HandshakeStage::Handshake(now + HANDSHAKE_TIME_MAX.get());
        let opened = clock::now();
        self.connections
            .insert(self.connections_made, PeerConnection { connection, address, origin, stage, opened });
    }

    fn dial(&mut self, now: Instant, address: SocketAddr, peer: Option<usize>) {
        let is_dialled = |contact: &PeerConnection| {
            contact.address == address
                && matches!(contact.origin, LinkOrigin::Dialled(_))
                && contact.due().is_some()
        };
        if self.connections.values().any(is_dialled) {
            return;
        }
        match Connection::dial(address, &self.client) {
            Ok(connection) => self.add(now, connection, address, LinkOrigin::Dialled(peer)),
            Err(error) => self.note(peer, Some(link_failure(address, &error))),
        }
    }

    /// Resolves the peers that are due, and dials every address without a link.
    fn dial_peers(&mut self, now: Instant) {
        for (index, peer) in self.peers.iter_mut().enumerate() {
            if peer.poll_timeout().is_some_and(|due| due <= now) {
                peer.resolve(index, &self.resolved);
            }
        }
        let mut resolved = VecDeque::new();
        self.resolved.take(&mut resolved);
        for NameResolution { peer: index, addresses } in resolved {
            let is_new = |address: &SocketAddr| !self.is_reached(now, *address);
            let new: Vec<SocketAddr> = addresses.iter().flatten().copied().filter(is_new).collect();
            // Also dial the last known address of each board whose link was lost, because DNS may omit a live
            // board. Docker Swarm's DNS does for half a minute after a network outage.
            let is_lost = |(board, _): &(&u64, &(SocketAddr, String))| !self.links.contains_key(board);
            let lost = self.met.iter().filter(is_lost).map(|(_, (address, _))| *address);
            let lost: Vec<SocketAddr> =
                lost.filter(|address| !new.contains(address) && is_new(address)).collect();
            if let Some(peer) = self.peers.get_mut(index) {
                peer.schedule_next(now, addresses.is_ok() && new.is_empty() && lost.is_empty());
                peer.addresses = addresses.iter().flatten().copied().collect();
                peer.is_found |= addresses.is_ok();
                let unresolved = addresses.err().map(LinkFailure::Other);
                if unresolved.is_some() || new.is_empty() {
                    peer.failure = unresolved;
                }
            }
            new.into_iter().for_each(|address| self.dial(now, address, Some(index)));
            lost.into_iter().for_each(|address| self.dial(now, address, None));
        }
    }

    /// Whether the address belongs to this board or to a connected one.
    fn is_reached(&self, now: Instant, address: SocketAddr) -> bool {
        self.known.get(&address).is_some_and(|(board, until)| {
            now < *until && (*board == self.own.board || self.links.contains_key(board))
        })
    }

    fn note(&mut self, peer: Option<usize>, failure: Option<LinkFailure>) {
        if let Some(peer) = peer.and_then(|peer| self.peers.get_mut(peer)) {
            peer.failure = failure;
            peer.is_stalled = false;
        }
    }

    fn write(&mut self) {
        let mut failed = Vec::new();
        for (number, contact) in &mut self.connections {
            if contact.connection.wants_write()
                && let Err(error) = contact.connection.write()
            {
                failed.push((*number, error));
            }
        }
        for (number, error) in failed {
            self.close(Instant::now(), number, &error);
        }
    }

    fn read(&mut self, now: Instant, number: u64) {
        let Some(contact) = self.connections.get_mut(&number) else { return };
        let mut frames = Vec::new();
        let read = contact.connection.read(&mut self.buffer, FRAME_BYTES_MAX, &mut frames);
        if let HandshakeStage::Linked(board) = contact.stage
            && let Some(link) = self.links.get_mut(&board)
        {
            link.heard = now;
            if link.is_supported {
                self.events.push_back(LinkEvent::Heard { board });
            }
        }
        // Deliver the frames that arrived before an error.
        for frame in frames {
            match self.connections.get(&number).map(|contact| contact.stage) {
                Some(HandshakeStage::Linked(board)) => self.on_frame(board, frame),
                Some(HandshakeStage::Handshake(_)) => self.on_handshake(now, number, &frame),
                Some(HandshakeStage::AwaitsClose(_)) | None => return,
            }
        }
        if let Err(error) = read {
            self.close(now, number, &error);
        }
    }

    fn on_handshake(&mut self, now: Instant, number: u64, frame: &[u8]) {
        let Some(PeerConnection { origin, address, .. }) = self.connections.get(&number) else { return };
        let origin = *origin;
        let address = *address;
        let other = match HandshakeMessage::decode(frame) {
            Ok(other) => other,
            Err(text) => return self.close(now, number, &io::Error::new(ErrorKind::InvalidData, text)),
        };
        let reached_at = match origin {
            LinkOrigin::Dialled(_) => address,
            LinkOrigin::Accepted => SocketAddr::new(address.ip(), other.port),
        };

        // A peer's address may lead back to this very process.
        let own = self.twins.introduce(clock::now());
        if other.board == own.board.0 && other.start == own.process {
            if origin != LinkOrigin::Accepted || self.own_address.is_none() {
                self.own_address = Some(reached_at);
            }
            self.remember(now, reached_at, other.board);
            return self.forget(number);
        }

        if !self.admit(now, number, reached_at, &other) {
            return;
        }
        self.remember(now, reached_at, other.board);

        // Both boards may dial. Only the connection from the one with the lower id becomes their link.
        let handshake = self.handshake();
        let Some(contact) = self.connections.get_mut(&number) else { return };
        let is_linked = self.links.get(&other.board).is_some_and(|link| link.start == other.start);
        let has_lower_dialled = (origin == LinkOrigin::Accepted) == (other.board < self.own.board);
        match (origin, has_lower_dialled) {
            // The board is already linked through another of its addresses.
            (LinkOrigin::Dialled(_), _) if is_linked => self.forget(number),
            (LinkOrigin::Dialled(_), true) => {
                contact.connection.push(handshake);
                self.link(number, other, reached_at);
            }
            (LinkOrigin::Dialled(_), false) => {
                contact.connection.push(handshake);
                contact.stage = HandshakeStage::AwaitsClose(now + HANDSHAKE_TIME_MAX.get());
            }
            (LinkOrigin::Accepted, true) => self.link(number, other, reached_at),
            (LinkOrigin::Accepted, false) => {
                self.forget(number);
                if !is_linked {
                    self.dial(now, reached_at, None);
                }
            }
        }
    }

    fn handshake(&self) -> Bytes {
        let OwnIdentity { port, host, cluster, .. } = &self.own;
        HandshakeMessage::new(self.twins.introduce(clock::now()), *port, host.clone(), *cluster).encode()
    }

    /// Notes which board has this address, so that the address is not dialled while that board is linked.
    fn remember(&mut self, now: Instant, address: SocketAddr, board: u64) {
        self.known.retain(|_, (_, until)| now < *until);
        if self.known.len() < KNOWN_MAX {
            self.known.insert(address, (board, now + KNOWN_TIME));
        }
    }

    /// Makes this connection the link to the board that sent the handshake.
    fn link(&mut self, number: u64, other: HandshakeMessage, address: SocketAddr) {
        let board = other.board;
        if let Some(contact) = self.connections.get_mut(&number) {
            contact.stage = HandshakeStage::Linked(board);
            if let LinkOrigin::Dialled(peer) = contact.origin {
                self.note(peer, None);
            }
        }
        if self.met.len() >= KNOWN_MAX {
            self.met.clear();
        }
        self.met.insert(board, (address, other.host));

        let is_supported = other.features >= DataFeatures::LAST_RELEASE;
        let link = PeerLink {
            connection: number,
            start: other.start,
            address,
            is_supported,
            heard: Instant::now(),
            frames_dropped: 0,
            largest_bytes: 0,
        };
        if let Some(before) = self.links.insert(board, link) {
            self.connections.remove(&before.connection);
            // The same process replaces its link without a gap.
            if before.is_supported && before.start != other.start {
                self.events.push_back(LinkEvent::Closed { board });
            }
        }

        if is_supported {
            self.events.push_back(LinkEvent::Opened { board });
        } else {
            let name = self.name_of(board).unwrap_or_default();
            let text = format!(
                "{name} runs a FogFun older than {LAST_RELEASE}, so it counts as unreachable: \
                 `fogfun status` has the steps"
            );
            self.events.push_back(LinkEvent::Alarm { kind: AlarmKind::BoardTooOld, text });
        }
    }

    /// Passes a frame on, unless its sender is too old.
    fn on_frame(&mut self, board: u64, frame: Bytes) {
        if self.links.get(&board).is_some_and(|link| link.is_supported) {
            self.events.push_back(LinkEvent::Frame { board, frame });
        }
    }

    /// Drops a connection that is not needed, without reporting it.
    fn forget(&mut self, number: u64) {
        self.connections.remove(&number);
    }

    fn close(&mut self, now: Instant, number: u64, error: &io::Error) {
        let Some(contact) = self.connections.remove(&number) else { return };
        match (contact.stage, contact.origin) {
            (HandshakeStage::Linked(board), _) => {
                if self.links.remove(&board).is_some_and(|link| link.is_supported) {
                    self.events.push_back(LinkEvent::Closed { board });
                }
                self.peers.iter_mut().for_each(|peer| peer.reset_backoff(now));
            }
            (HandshakeStage::AwaitsClose(_), _) => {}
            (HandshakeStage::Handshake(_), LinkOrigin::Dialled(peer)) => {
                self.note(peer, Some(link_failure(contact.address, error)));
                if let Some(peer) = peer.and_then(|peer| self.peers.get_mut(peer)) {
                    peer.is_stalled =
                        error.kind() == ErrorKind::TimedOut && contact.connection.is_connected();
                }
            }
            (HandshakeStage::Handshake(_), LinkOrigin::Accepted) if contact.connection.is_proven() => {}
            (HandshakeStage::Handshake(_), LinkOrigin::Accepted) => {
                self.foreign_peers += 1;
                let text = format!("{}: {error}", contact.address.ip());
                self.events.push_back(LinkEvent::Alarm { kind: AlarmKind::Stranger, text });
            }
        }
    }

    fn give_up_late(&mut self, now: Instant) {
        let silent = self.links.values().filter(|link| now >= link.heard + SILENCE_MAX);
        let silent: Vec<u64> = silent.map(|link| link.connection).collect();
        let error = io::Error::new(ErrorKind::TimedOut, format!("nothing received for {SILENCE_MAX:?}"));
        silent.into_iter().for_each(|number| self.close(now, number, &error));
        let is_late = |(_, contact): &(&u64, &PeerConnection)| contact.due().is_some_and(|due| due <= now);
        let late: Vec<u64> = self.connections.iter().filter(is_late).map(|(number, _)| *number).collect();
        let error = io::Error::new(
            ErrorKind::TimedOut,
            format!("no handshake within {:?}", HANDSHAKE_TIME_MAX.get()),
        );
        late.into_iter().for_each(|number| self.close(now, number, &error));
    }
}

impl PeerConnection {
    fn due(&self) -> Option<Instant> {
        match self.stage {
            HandshakeStage::Handshake(until) | HandshakeStage::AwaitsClose(until) => Some(until),
            HandshakeStage::Linked(_) => None,
        }
    }
}

fn listen(port: u16) -> io::Result<TcpListener> {
    // Binding fails on a kernel without IPv6.
    let both = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port));
    let listener = match both {
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
        }
        both => both,
    }?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Bytes read per connection and turn, so that one busy link does not delay a vote on another.
const READ_BYTES: usize = 64 * 1024;
/// A silent link is closed after this long, since the kernel keeps a hung process's connection alive. In an
/// idle cluster of seven, each link carries gossip once a minute.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// How long an address is assumed to belong to the same board.
const KNOWN_TIME: Duration = Duration::from_secs(300);
/// The most addresses for which this board remembers the board behind them. Any further address is dialled
/// again and again, even if its board is linked.
const KNOWN_MAX: usize = 64;

mod clone_check;
#[cfg(test)]
mod tests;
