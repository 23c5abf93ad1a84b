//! A non-blocking TCP or UNIX socket, with or without TLS. A stream to a broker may also be a WebSocket.
//!
//! The `try_…` methods return their progress or `WouldBlock`, so thread 0 can write to brokers directly. The
//! `poll_…` methods do the same for hyper, and wake the calling task. At most one task may wait to read, and
//! one to write.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use fogfun_mqtt::web_socket::ClientHandshake;
use rustls::ClientConnection;
use smol::Async;

use super::tls::TlsError;
use super::web_socket::{WebSocket, random};

/// The most buffers passed to one `writev`.
const SLICES_MAX: usize = 64;
/// The size of one read of the server's response to the WebSocket upgrade request. The usual response fits.
const ANSWER_READ_BYTES: usize = 1_024;
/// TCP keepalive stays enabled only if the MQTT keep-alive is at most this long, which is the default of
/// `keepAlive`.
const PROBED_KEEP_ALIVE_MAX: Duration = Duration::from_secs(30);
/// An unanswered TCP keepalive probe is repeated this soon, so that one lost packet does not end the
/// connection.
const PROBE_REPEAT: Duration = Duration::from_secs(2);

/// A connected socket; dropping it closes it.
pub(crate) struct Stream {
    /// May also be a UNIX socket, which uses the same system calls.
    socket: Async<TcpStream>,
    /// Boxed, because it is large, and every future that holds or returns a stream has room for one.
    tls: Option<RefCell<Box<ClientConnection>>>,
    web_socket: Option<Box<RefCell<WebSocket>>>,
}

impl Stream {
    pub(crate) fn plain(socket: Async<TcpStream>) -> Self {
        Self { socket, tls: None, web_socket: None }
    }

    /// Performs the TLS handshake.
    pub(crate) async fn secured(socket: Async<TcpStream>, tls: Box<ClientConnection>) -> io::Result<Self> {
        let stream = Self { socket, tls: Some(RefCell::new(tls)), web_socket: None };
        while stream.tls.as_ref().is_some_and(|tls| tls.borrow().is_handshaking()) {
            if !stream.try_flush()? {
                stream.socket.writable().await?;
                continue;
            }
            match stream.read_records() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => stream.socket.readable().await?,
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                other => drop(other?),
            }
        }
        stream.try_flush()?;
        Ok(stream)
    }

    /// Performs the handshake of WebSocket. All later bytes travel in frames, except those of `poll_write`.
    pub(crate) async fn upgraded(self, host: &str, port: u16, path: &str) -> io::Result<Self> {
        let offer = ClientHandshake::new(random()?);
        let request = offer.request(host, port, self.tls.is_some(), path);
        self.write_all(&mut VecDeque::from([request.into()])).await?;
        let mut answer = Vec::new();
        let mut buffer = vec![0; ANSWER_READ_BYTES];
        loop {
            match self.read(&mut buffer).await? {
                0 => {
                    return Err(io::Error::other(
                        "the server closed the connection; it may not support WebSocket",
                    ));
                }
                count => answer.extend_from_slice(&buffer[..count]),
            }
            if let Some(length) = offer.read_answer(&answer).map_err(io::Error::other)? {
                let web_socket = WebSocket::new(&mut answer[length..])?;
                return Ok(Self { web_socket: Some(Box::new(RefCell::new(web_socket))), ..self });
            }
        }
    }

    /// Reads the available bytes. Returns `WouldBlock` if there are none, and zero at the end of the stream.
    pub(crate) fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(web_socket) = &self.web_socket else { return self.read_bytes(buffer) };
        web_socket.borrow_mut().read(buffer, &|into| self.read_bytes(into), &|queue| self.write_bytes(queue))
    }

    /// Whether the peer of a plain stream has closed its sending side, and all that it sent has been read.
    pub(crate) fn has_ended(&self) -> bool {
        match self.socket.get_ref().peek(&mut [0]) {
            Ok(count) => count == 0,
            Err(error) => error.kind() == ErrorKind::ConnectionReset,
        }
    }

    /// Writes as much of `queue` as the socket accepts. Returns whether everything was written.
    pub(crate) fn try_write(&self, queue: &mut VecDeque<Bytes>) -> io::Result<bool> {
        let Some(web_socket) = &self.web_socket else { return self.write_bytes(queue) };
        web_socket.borrow_mut().write(queue, &|frames| self.write_bytes(frames))
    }

    fn read_bytes(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return self.socket.get_ref().read(buffer);
        };
        loop {
            match tls.borrow_mut().reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                done => return done,
            }
            self.read_records()?;
            self.try_flush()?;
        }
    }

    fn write_bytes(&self, queue: &mut VecDeque<Bytes>) -> io::Result<bool> {
        while !queue.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = slices
                .iter_mut()
                .zip(queue.iter())
                .map(|(slice, bytes)| *slice = IoSlice::new(bytes))
                .count();
            match self.try_write_slices(slices.get(..count).unwrap_or_default()) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => consume(queue, count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.try_flush()
    }

    /// Writes some of the slices. With TLS, accepts more only after all earlier data is flushed.
    fn try_write_slices(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return self.socket.get_ref().write_vectored(slices);
        };
        if !self.try_flush()? {
            return Err(ErrorKind::WouldBlock.into());
        }
        let count = tls.borrow_mut().writer().write_vectored(slices)?;
        self.try_flush()?;
        Ok(count)
    }

    /// Writes pending TLS records. Returns whether all were written.
    fn try_flush(&self) -> io::Result<bool> {
        let Some(tls) = &self.tls else { return Ok(true) };
        let mut tls = tls.borrow_mut();
        while tls.wants_write() {
            match tls.write_tls(&mut self.socket.get_ref()) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn read_records(&self) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return Ok(0) };
        let mut tls = tls.borrow_mut();
        let count = tls.read_tls(&mut self.socket.get_ref())?;
        if let Err(error) = tls.process_new_packets() {
            // Send the TLS alert that tells the peer the reason.
            let _best_effort = tls.write_tls(&mut self.socket.get_ref());
            return Err(io::Error::new(ErrorKind::InvalidData, TlsError::Rustls(error)));
        }
        Ok(count)
    }

    /// Like [`try_read`](Self::try_read), but wakes the task when data arrives.
    pub(crate) fn poll_read(&self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        loop {
            match self.try_read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready!(self.socket.poll_readable(context))?;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                done => return Poll::Ready(done),
            }
        }
    }

    pub(crate) fn poll_write(
        &self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            match self.try_write_slices(slices) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready!(self.socket.poll_writable(context))?;
                }
                done => return Poll::Ready(done),
            }
        }
    }

    /// Waits until all written data has reached the operating system.
    pub(crate) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.try_flush()? {
            ready!(self.socket.poll_writable(context))?;
        }
        Poll::Ready(Ok(()))
    }

    /// Waits for data and reads it. Returns zero at the end of the stream.
    pub(crate) async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.poll_read(context, buffer)).await
    }

    /// Writes all of `queue`. If the future is dropped, the unwritten bytes remain in `queue`.
    pub(crate) async fn write_all(&self, queue: &mut VecDeque<Bytes>) -> io::Result<()> {
        while !self.try_write(queue)? {
            self.writable().await?;
        }
        Ok(())
    }

    /// Is ready when a read would return bytes, the end, or an error.
    pub(crate) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_readable(context)
    }

    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    /// Whether TLS or WebSocket buffers input in user space. If so, a short read may have left data, or the
    /// end of the stream, that polling the socket does not show.
    pub(crate) fn buffers_input(&self) -> bool {
        self.tls.is_some() || self.web_socket.is_some()
    }

    /// Disables delayed ACKs. A reply that waits for its commit would otherwise delay the ACK by 40 ms, which
    /// stalls a broker that uses Nagle's algorithm. The kernel resets the option, so call this after every
    /// read that no write follows.
    pub(crate) fn acknowledge_quickly(&self) {
        // A failure only costs latency.
        let _unsupported = rustix::net::sockopt::set_tcp_quickack(self.socket.get_ref(), true);
    }

    /// Makes the kernel close the connection if sent data stays unacknowledged for `time_max`. The default is
    /// about 15 minutes.
    pub(crate) fn set_user_timeout(&self, time_max: Duration) {
        let millis = u32::try_from(time_max.as_millis()).unwrap_or(u32::MAX);
        // A failure only delays the detection. UNIX sockets lack this option.
        let _unsupported = rustix::net::sockopt::set_tcp_user_timeout(self.socket.get_ref(), millis);
    }

    /// Disables TCP keepalive if the connection has a long MQTT keep-alive, which means that the user wants
    /// little traffic. With a short MQTT keep-alive, TCP keepalive stays on, because it detects a dead broker
    /// in less than half the time.
    pub(crate) fn follow_keep_alive(&self, keep_alive: Duration) {
        let socket = self.socket.get_ref();
        // If setting the option fails, the TCP keepalive settings simply stay as they are.
        let _unchanged = if keep_alive > PROBED_KEEP_ALIVE_MAX {
            rustix::net::sockopt::set_socket_keepalive(socket, false)
        } else {
            rustix::net::sockopt::set_tcp_keepintvl(socket, PROBE_REPEAT)
        };
    }

    /// Closes the sending side with a Close frame, TLS close_notify and FIN.
    pub(crate) fn finish(&self) {
        if let Some(web_socket) = &self.web_socket {
            let _best_effort = web_socket.borrow_mut().close(&|frames| self.write_bytes(frames));
        }
        if let Some(tls) = &self.tls {
            tls.borrow_mut().send_close_notify();
            let _best_effort = self.try_flush();
        }
        let _already_gone = self.socket.get_ref().shutdown(Shutdown::Write);
    }
}

impl AsFd for Stream {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

pub(super) fn consume(queue: &mut VecDeque<Bytes>, mut count: usize) {
    while let Some(front) = queue.front_mut() {
        let taken = count.min(front.len());
        front.advance(taken);
        count -= taken;
        if !front.is_empty() {
            break;
        }
        queue.pop_front();
    }
}
