//! A non-blocking TLS connection between two boards that carries length-prefixed frames.
//!
//! | bytes | of a frame |
//! |---|---|
//! | 4 | how many follow, little-endian |
//! | … | the frame |

use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fogfun_core::admin::reasons::{LinkFailure, OTHER_KEY};
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with, sockopt};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

pub(super) struct Connection {
    socket: TcpStream,
    tls: rustls::Connection,
    /// The received part of an incomplete frame.
    incoming: Vec<u8>,
    outgoing: VecDeque<Bytes>,
    outgoing_bytes: usize,
    /// Whether the first outgoing frame is partly handed to TLS: its length prefix is encrypted already, and
    /// the queue holds only its remaining bytes.
    is_amid_frame: bool,
}

impl Connection {
    /// Starts to connect, without blocking.
    pub(super) fn dial(address: SocketAddr, config: &Arc<ClientConfig>) -> io::Result<Self> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = socket_with(family, SocketType::STREAM, flags, None)?;
        match connect(&socket, &address) {
            Err(rustix::io::Errno::INPROGRESS) => {}
            other => other?,
        }
        let name = ServerName::IpAddress(address.ip().into());
        let tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        Self::new(socket.into(), tls.into())
    }

    pub(super) fn accepted(socket: TcpStream, config: &Arc<ServerConfig>) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let tls = ServerConnection::new(Arc::clone(config)).map_err(io::Error::other)?;
        Self::new(socket, tls.into())
    }

    fn new(socket: TcpStream, mut tls: rustls::Connection) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        // Let the kernel detect a peer that has vanished without closing the connection.
        sockopt::set_socket_keepalive(&socket, true)?;
        sockopt::set_tcp_keepidle(&socket, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_user_timeout(&socket, SILENCE_MS_MAX)?;
        // Turn off the limit on rustls's send buffer. `encrypt_some` bounds that buffer instead.
        tls.set_buffer_limit(None);
        Ok(Self {
            socket,
            tls,
            incoming: Vec::new(),
            outgoing: VecDeque::new(),
            outgoing_bytes: 0,
            is_amid_frame: false,
        })
    }

    /// Whether the peer has proven that it has the cluster key. It may not have accepted ours yet.
    pub(super) fn is_proven(&self) -> bool {
        !self.tls.is_handshaking()
    }

    /// Whether the peer's kernel has accepted the connection, and has not ended it.
    pub(super) fn is_connected(&self) -> bool {
        self.socket.peer_addr().is_ok()
    }

    pub(super) fn push(&mut self, frame: Bytes) {
        self.outgoing_bytes += frame.len();
        self.outgoing.push_back(frame);
    }

    /// The size of the queued frames that are not encrypted yet.
    pub(super) fn outgoing_bytes(&self) -> usize {
        self.outgoing_bytes
    }

    pub(super) fn wants_write(&self) -> bool {
        self.tls.wants_write() || (self.is_proven() && !self.outgoing.is_empty())
    }

    /// Writes until the queue is empty or the socket would block.
    pub(super) fn write(&mut self) -> io::Result<()> {
        loop {
            while self.tls.wants_write() {
                match self.tls.write_tls(&mut self.socket) {
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            if !self.wants_write() {
                return Ok(());
            }
            self.encrypt_some()?;
        }
    }

    fn encrypt_some(&mut self) -> io::Result<()> {
        let mut taken = 0;
        while taken < ENCRYPTED_BYTES
            && let Some(frame) = self.outgoing.front_mut()
        {
            let length = u32::try_from(frame.len()).map_err(io::Error::other)?.to_le_bytes();
            let length = if self.is_amid_frame { &[][..] } else { &length };
            let piece = frame.split_to(frame.len().min(ENCRYPTED_BYTES));
            let written = self.tls.writer().write_vectored(&[IoSlice::new(length), IoSlice::new(&piece)])?;
            assert_eq!(written, length.len() + piece.len(), "TLS takes all without a limit");
            self.is_amid_frame = !frame.is_empty();
            if !self.is_amid_frame {
                self.outgoing.pop_front();
            }
            self.outgoing_bytes -= piece.len();
            taken += piece.len();
        }
        Ok(())
    }

    /// Sends raw bytes, without framing.
    #[cfg(test)]
    pub(super) fn push_bytes(&mut self, bytes: &[u8]) {
        self.tls.writer().write_all(bytes).unwrap();
        self.write().unwrap();
    }

    /// Reads once into `buffer`, appends all complete frames, and returns the number of bytes read. Fails if
    /// the peer has closed the connection or a frame exceeds `frame_bytes_max`.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        frame_bytes_max: usize,
        frames: &mut Vec<Bytes>,
    ) -> io::Result<usize> {
        let count = match self.socket.read(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                return Ok(0);
            }
            other => other?,
        };
        let mut encrypted = buffer.get(..count).unwrap_or_default();
        while !encrypted.is_empty() {
            self.tls.read_tls(&mut encrypted)?;
            if let Err(error) = self.tls.process_new_packets() {
                // Send the TLS alert, so that the peer learns the reason.
                let _best_effort = self.tls.write_tls(&mut self.socket);
                return Err(refusal(error));
            }
            self.take_decrypted()?;
            self.take_frames(frame_bytes_max, frames)?;
        }
        Ok(count)
    }

    fn take_decrypted(&mut self) -> io::Result<()> {
        let mut reader = self.tls.reader();
        loop {
            let bytes = match reader.fill_buf() {
                Ok([]) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                other => other?,
            };
            self.incoming.extend_from_slice(bytes);
            let count = bytes.len();
            reader.consume(count);
        }
    }

    fn take_frames(&mut self, frame_bytes_max: usize, frames: &mut Vec<Bytes>) -> io::Result<()> {
        let mut taken = 0;
        while let Some((length, rest)) = self.incoming.get(taken..).and_then(<[u8]>::split_first_chunk::<4>) {
            let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
            if length > frame_bytes_max {
                let text = format!("a frame of {length} bytes exceeds the limit of {frame_bytes_max}");
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
            let Some(frame) = rest.get(..length) else { break };
            frames.push(Bytes::copy_from_slice(frame));
            taken += 4 + length;
        }
        self.incoming.drain(..taken);
        if self.incoming.is_empty() && self.incoming.capacity() > INCOMING_BYTES_KEPT {
            self.incoming = Vec::new();
        }
        Ok(())
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Converts the `error` of a connection to `address` into the reason why no link was established.
pub(super) fn link_failure(address: SocketAddr, error: &io::Error) -> LinkFailure {
    if error.get_ref().is_some_and(|inner| inner.is::<WrongClusterKey>()) {
        LinkFailure::OtherKey { address: address.to_string() }
    } else {
        LinkFailure::Other(format!("{address}: {error}"))
    }
}

/// The peer's certificate does not belong to this board's cluster key.
#[derive(Debug, thiserror::Error)]
#[error("{}", OTHER_KEY)]
struct WrongClusterKey;

fn refusal(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidCertificate(_) => io::Error::new(ErrorKind::PermissionDenied, WrongClusterKey),
        error => io::Error::new(ErrorKind::InvalidData, error),
    }
}

/// Interval between TCP keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A peer whose kernel acknowledges nothing for this long is gone. A longer timeout delays reconnecting after
/// a partition; a shorter one closes connections over unsteady Wi-Fi.
const SILENCE_MS_MAX: u32 = 3_000;
/// Frames are encrypted in batches of about this size. Smaller batches cost system calls, larger ones memory.
const ENCRYPTED_BYTES: usize = 64 * 1024;
/// A receive buffer that has grown beyond this size is freed when it is empty.
const INCOMING_BYTES_KEPT: usize = 64 * 1024;
