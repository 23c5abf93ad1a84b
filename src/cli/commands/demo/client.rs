//! The demo's MQTT clients: a persistent session that reconnects, to the next board if there are several.
//!
//! A client behaves like any device. It repeats what was not acknowledged, and treats a QoS 2 PUBLISH that is
//! repeated before its PUBREL as the same delivery. It does not deduplicate otherwise, so the demo's checks
//! see every mistake.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use fogfun_mqtt::codec::{self, Connect, Filter, Packet, Publish, RetainHandling};
use fogfun_mqtt::config::{Protocol, Qos};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

pub(super) struct DemoClient {
    id: &'static str,
    /// The listener port of each board. The client connects to the first, and rotates the list on a failure.
    ports: VecDeque<u16>,
    connection: Option<Connection>,
    connect_at: Instant,
    /// The number of CONNACKs so far.
    connections: u64,
    /// The packets that await an answer, by packet id and oldest first. A PUBREL replaces its PUBLISH.
    unfinished: VecDeque<(u16, Packet)>,
    /// The records that are not sent yet, because too many packets await an acknowledgement.
    waiting: VecDeque<Publish>,
    last_id: u16,
    /// The ids of received QoS 2 records that await their PUBREL.
    taken: Vec<u16>,
    received: Vec<Publish>,
}

struct Connection {
    stream: TcpStream,
    incoming: BytesMut,
    outgoing: BytesMut,
    is_accepted: bool,
}

impl DemoClient {
    pub(super) fn new(id: &'static str, ports: VecDeque<u16>) -> Self {
        Self {
            id,
            ports,
            connection: None,
            connect_at: Instant::now(),
            connections: 0,
            unfinished: VecDeque::new(),
            waiting: VecDeque::new(),
            last_id: 0,
            taken: Vec::new(),
            received: Vec::new(),
        }
    }

    /// Queues a subscription to `filter`, which is sent when the client next connects.
    pub(super) fn subscribe(&mut self, filter: &str) {
        let id = self.next_id();
        let filter = filter.to_owned();
        let filters = vec![Filter { filter, qos: Qos::ExactlyOnce, retain_handling: RetainHandling::Never }];
        self.unfinished.push_back((id, Packet::Subscribe { id, filters }));
    }

    pub(super) fn publish(&mut self, record: Publish) {
        self.waiting.push_back(record);
    }

    /// Whether the node has acknowledged all subscriptions and records.
    pub(super) fn is_finished(&self) -> bool {
        self.unfinished.is_empty() && self.waiting.is_empty()
    }

    pub(super) fn connections(&self) -> u64 {
        self.connections
    }

    /// Returns the records received since the last call, including duplicates.
    pub(super) fn take_received(&mut self) -> Vec<Publish> {
        std::mem::take(&mut self.received)
    }

    /// Connects, reads and writes as far as that is possible without waiting.
    pub(super) fn turn(&mut self) {
        if self.connection.is_none() && Instant::now() < self.connect_at {
            return;
        }
        if self.exchange().is_err() {
            self.connection = None;
            self.connect_at = Instant::now() + RECONNECT_PAUSE;
            self.ports.rotate_left(1);
        }
    }

    /// Waits until one of `clients` has work for its [`turn`](Self::turn), or until `deadline`.
    pub(super) fn wait(clients: [&Self; 2], mut deadline: Instant) {
        let mut sockets = Vec::new();
        for client in clients {
            let Some(Connection { stream, outgoing, .. }) = &client.connection else {
                deadline = deadline.min(client.connect_at);
                continue;
            };
            let flags = if outgoing.is_empty() { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
            sockets.push(PollFd::new(stream, flags));
        }
        let left = Timespec::try_from(deadline.saturating_duration_since(Instant::now())).unwrap_or_default();
        let _interrupted = poll(&mut sockets, Some(&left));
    }

    fn exchange(&mut self) -> io::Result<()> {
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        connection.read()?;
        while let Some(packet) = codec::read(&mut connection.incoming, Protocol::V5, u32::MAX)
            .map_err(|_| ErrorKind::InvalidData)?
        {
            self.on_packet(packet, &mut connection);
        }
        while connection.is_accepted
            && self.unfinished.len() < WINDOW
            && let Some(record) = self.waiting.pop_front()
        {
            let id = self.next_id();
            connection.send(&Packet::Publish(Publish { id, ..record.clone() }));
            self.unfinished.push_back((id, Packet::Publish(Publish { id, dup: true, ..record })));
        }
        connection.write()?;
        self.connection = Some(connection);
        Ok(())
    }

    fn connect(&self) -> io::Result<Connection> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.ports[0]))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut connection =
            Connection { stream, incoming: BytesMut::new(), outgoing: BytesMut::new(), is_accepted: false };
        let connect = Connect::new(Protocol::V5, self.id.to_owned()).resuming(Duration::MAX);
        connection.send(&Packet::Connect(connect.with_keep_alive(Duration::ZERO)));
        Ok(connection)
    }

    fn on_packet(&mut self, packet: Packet, connection: &mut Connection) {
        match packet {
            Packet::ConnAck(ack) if ack.reason == 0 => {
                connection.is_accepted = true;
                self.connections += 1;
                self.unfinished.iter().for_each(|(_, packet)| connection.send(packet));
            }
            Packet::Publish(record) if record.qos == Qos::ExactlyOnce => {
                connection.send(&Packet::PubRec { id: record.id, reason: 0 });
                if !self.taken.contains(&record.id) {
                    self.taken.push(record.id);
                    self.received.push(record);
                }
            }
            Packet::Publish(record) => {
                connection.send(&Packet::PubAck { id: record.id, reason: 0 });
                self.received.push(record);
            }
            Packet::PubRel { id, .. } => {
                self.taken.retain(|taken| *taken != id);
                connection.send(&Packet::PubComp { id, reason: 0 });
            }
            Packet::PubRec { id, .. } => {
                if let Some((_, packet)) = self.unfinished.iter_mut().find(|(other, _)| *other == id) {
                    *packet = Packet::PubRel { id, reason: 0 };
                    connection.send(packet);
                }
            }
            Packet::PubAck { id, .. } | Packet::PubComp { id, .. } | Packet::SubAck { id, .. } => {
                if let Some(at) = self.unfinished.iter().position(|(other, _)| *other == id) {
                    self.unfinished.remove(at);
                }
            }
            // The node closes the connection after a DISCONNECT or a refusal.
            _ => {}
        }
    }

    /// Returns the next packet id. Acknowledgements arrive in order, so an id is free long before its reuse.
    fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }
}

impl Connection {
    fn send(&mut self, packet: &Packet) {
        codec::write(packet, Protocol::V5, &mut self.outgoing);
    }

    fn read(&mut self) -> io::Result<()> {
        let mut chunk = [0; READ_BYTES];
        match self.stream.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => self.incoming.extend_from_slice(&chunk[..count]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        while !self.outgoing.is_empty() {
            match self.stream.write(&self.outgoing) {
                Ok(count) => self.outgoing.advance(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// The most records that a client has in flight. It is below the node's Receive Maximum.
pub(super) const WINDOW: usize = 500;
/// The pause before a client reconnects. It is short, because it adds to the restart time that the demo
/// reports.
const RECONNECT_PAUSE: Duration = Duration::from_millis(2);
const READ_BYTES: usize = 16 * 1024;
