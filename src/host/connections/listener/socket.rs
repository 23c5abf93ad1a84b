//! One client's socket, with the bytes that still wait to be written to it.
//!
//! A socket that the listener closes *lingers*: it sends its last bytes and discards what arrives. Closing it
//! with unread bytes would reset the connection, and the client might never read the reason for the close.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_core::connector::io::ConnectionNumber;
use fogfun_mqtt::web_socket::{self, ReadResult};
use rustix::event::epoll::{self, EventData, EventFlags};

use super::ports::Transport;
use super::tls::TlsConnection;
use crate::connections::stream::consume;
use crate::connections::transfer::TransferSample;

pub(super) struct ClientSocket {
    pub(super) connection: ConnectionNumber,
    pub(super) peer: SocketAddr,
    pub(super) source: PeerKind,
    /// When the TCP handshake completed, on the node's monotonic clock.
    pub(super) established_at: embassy_time::Instant,
    pub(super) is_read: bool,
    /// Whether the listener wants a report when all bytes are written.
    pub(super) reports_drain: bool,
    pub(super) is_touched: bool,
    /// Whether no byte has arrived yet.
    pub(super) is_new: bool,
    pub(super) transport: Transport,
    /// TLS begins with the first bytes, so a silent connection uses no memory for TLS.
    pub(super) tls: Option<TlsConnection>,
    pub(super) framing: Framing,
    stream: TcpStream,
    unwritten: VecDeque<Bytes>,
    /// What the epoll watches.
    interest: EventFlags,
    closed_at: Option<Instant>,
    /// Whether the connection has failed before the other side closed it.
    is_broken: bool,
    /// Lets another thread see whether the socket is still open.
    token: Option<Arc<()>>,
}

/// What is at the other end of a socket.
#[derive(Clone, Copy)]
pub(super) enum PeerKind {
    Client,
    /// A follower that forwards a client. It closes the connection normally if its client closed, and
    /// otherwise resets it.
    Follower,
}

/// The framing around the client's MQTT packets, inside TLS if the connection uses TLS.
pub(super) enum Framing {
    Plain,
    /// Not known yet: the port accepts both plain MQTT and WebSocket, and the first byte, which decides, has
    /// not arrived.
    Unknown,
    WebSocket(Box<web_socket::ServerConnection>),
}

/// What must be reported to the listener after a write.
pub(super) enum BackpressureChange {
    Congested,
    Drained,
}

impl ClientSocket {
    pub(super) fn new(
        stream: TcpStream,
        connection: ConnectionNumber,
        peer: SocketAddr,
        transport: Transport,
        framing: Framing,
        established_at: embassy_time::Instant,
        epoll: &OwnedFd,
    ) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        epoll::add(epoll, &stream, EventData::new_u64(connection.0), EventFlags::IN)?;
        Ok(Self {
            connection,
            peer,
            source: PeerKind::Client,
            established_at,
            is_read: true,
            reports_drain: false,
            is_touched: false,
            is_new: true,
            transport,
            tls: None,
            framing,
            stream,
            unwritten: VecDeque::new(),
            interest: EventFlags::IN,
            closed_at: None,
            is_broken: false,
            token: None,
        })
    }

    /// Reads into `buffer`, and returns the number of bytes. Returns 0 if nothing has arrived, or if the
    /// socket is closing and discards its input. The end of the stream is an error.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.stream.read(buffer) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) if self.is_closing() => Ok(0),
            Err(error) if is_passing(&error) => Ok(0),
            read => read.inspect_err(|error| self.note_failure(error)),
        }
    }

    /// Extracts the MQTT bytes from unencrypted input. The first byte shows whether the client uses WebSocket
    /// frames.
    pub(super) fn unframe(&mut self, bytes: Vec<u8>) -> ReadResult {
        if let (Framing::Unknown, Some(first)) = (&self.framing, bytes.first()) {
            let is_request = web_socket::is_request(*first);
            self.framing = if is_request { Framing::WebSocket(Box::default()) } else { Framing::Plain };
        }
        match &mut self.framing {
            Framing::WebSocket(server) => server.receive(bytes, &mut self.unwritten),
            Framing::Plain | Framing::Unknown => ReadResult { mqtt: bytes, ..ReadResult::default() },
        }
    }

    pub(super) fn queue(&mut self, bytes: Bytes) {
        match &self.framing {
            Framing::WebSocket(server) => server.send(bytes, &mut self.unwritten),
            Framing::Plain | Framing::Unknown => self.unwritten.push_back(bytes),
        }
    }

    /// Writes as much as the socket accepts, and updates the epoll.
    pub(super) fn flush(&mut self, epoll: &OwnedFd) -> io::Result<Option<BackpressureChange>> {
        self.is_touched = false;
        let mut is_written = self.write();
        if let Framing::WebSocket(server) = &mut self.framing
            && server.answer_ping(&mut self.unwritten)
        {
            is_written = self.write();
        }
        if is_written
            && self.is_closing()
            && let Some(tls) = &mut self.tls
        {
            tls.say_close();
            is_written = self.write();
        }

        let mut interest = EventFlags::empty();
        interest.set(EventFlags::IN, self.is_read);
        interest.set(EventFlags::OUT, !is_written);
        if std::mem::replace(&mut self.interest, interest) != interest {
            epoll::modify(epoll, &self.stream, EventData::new_u64(self.connection.0), interest)?;
        }

        if is_written {
            self.unwritten.shrink_to(4);
            if self.is_closing() {
                self.stream.shutdown(Shutdown::Write)?;
            }
        }

        Ok(match (is_written, std::mem::replace(&mut self.reports_drain, !is_written)) {
            (true, true) => Some(BackpressureChange::Drained),
            (false, false) => Some(BackpressureChange::Congested),
            _ => None,
        })
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        self.unwritten.iter().map(Bytes::len).sum()
    }

    pub(super) fn transfer(&self) -> TransferSample {
        TransferSample::measure(&self.stream, self.unwritten_bytes())
    }

    /// Whether a flush has something to write.
    pub(super) fn owes_bytes(&self) -> bool {
        !self.unwritten.is_empty() || matches!(&self.framing, Framing::WebSocket(server) if server.has_ping())
    }

    /// Whether the client's request for WebSocket is incomplete.
    pub(super) fn is_upgrading(&self) -> bool {
        matches!(&self.framing, Framing::WebSocket(server) if server.is_upgrading())
    }

    pub(super) fn close(&mut self) {
        if let Framing::WebSocket(server) = &mut self.framing {
            server.close(&mut self.unwritten);
        }
        self.closed_at = Some(Instant::now());
        self.is_read = true;
        self.token = None;
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closed_at.is_some()
    }

    /// Whether the listener waits for the client to finish a TLS handshake that it has begun.
    pub(super) fn is_handshaking(&self) -> bool {
        !self.is_closing() && self.tls.as_ref().is_some_and(TlsConnection::is_handshaking)
    }

    /// Whether a follower may have closed this connection, in which case the client itself may still be
    /// alive.
    pub(super) fn may_be_ended_by_follower(&self) -> bool {
        match self.source {
            PeerKind::Client => false,
            PeerKind::Follower => self.is_broken,
        }
    }

    pub(super) fn has_lingered(&self) -> bool {
        self.closed_at.is_some_and(|at| at.elapsed() >= LINGER)
    }

    /// Returns a reference that is alive while the socket is open.
    pub(super) fn watch(&mut self) -> Weak<()> {
        Arc::downgrade(self.token.get_or_insert_default())
    }

    pub(super) fn leave(&self, epoll: &OwnedFd) {
        let _closed_anyway = epoll::delete(epoll, &self.stream);
    }

    /// Writes as many queued bytes as the socket accepts. Returns whether nothing is left to write.
    pub(super) fn write(&mut self) -> bool {
        let written = match &mut self.tls {
            Some(tls) => tls.write(&mut self.unwritten, &self.stream),
            None => write_plain(&mut self.unwritten, &self.stream),
        };
        match written {
            Ok(()) => self.unwritten.is_empty(),
            Err(error) if is_passing(&error) => false,
            // The client is gone, but its last records may be unread. The read path delivers them, and then
            // finds the end of the stream.
            Err(error) => {
                self.note_failure(&error);
                self.unwritten.clear();
                true
            }
        }
    }

    /// Marks the connection as broken, unless the error is a broken pipe, which means a reset after a normal
    /// close. Both reads and writes call this, because the kernel reports a reset only once.
    fn note_failure(&mut self, error: &io::Error) {
        self.is_broken |= error.kind() != ErrorKind::BrokenPipe;
    }
}

fn write_plain(unwritten: &mut VecDeque<Bytes>, mut stream: &TcpStream) -> io::Result<()> {
    if !unwritten.is_empty() {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let count = slices.iter_mut().zip(&*unwritten).map(|(to, bytes)| *to = IoSlice::new(bytes)).count();
        let written = stream.write_vectored(&slices[..count])?;
        consume(unwritten, written);
    }
    Ok(())
}

fn is_passing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

/// The most buffers in one `writev`. If more are queued, the epoll reports the socket as writable again at
/// once.
const SLICES_MAX: usize = 16;
/// How long a socket that the listener has closed may wait for the client to close its end. Then it is
/// dropped.
const LINGER: Duration = Duration::from_secs(2);
