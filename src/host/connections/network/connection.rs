//! One connection to a broker: its task, and the state that the task shares with the event loop.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use fogfun_core::connector::io::ConnectTarget;
use fogfun_core::remote::url::ServerAddress;
use fogfun_core::value::credentials::Secret;
use fogfun_disk::files::read_provided;
use fogfun_mqtt::client::session::{ConnectionNumber, ConnectorInput};
use fogfun_mqtt::config::{BrokerConfig, SessionConfig};
use fogfun_process::failpoint::{self, FailPoint};
use fogfun_process::unblock;
use smol::Timer;

use crate::connections::reactor::Reactor;
use crate::connections::stream::Stream;
use crate::connections::timeout::timeout;
use crate::connections::transfer::{SAMPLE_INTERVAL, TransferSample, is_window_closed};
use crate::connections::{dial, tls};

/// The timeout for name resolution, TCP and TLS together. A shorter one fails on slow links; a longer one
/// delays the next attempt.
pub(super) const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
/// The timeout for the WebSocket handshake, in addition to the connect timeout. A proxy must reach the broker
/// within it.
const UPGRADE_TIME_MAX: Duration = Duration::from_secs(8);
/// If sent data stays unacknowledged for this long, the network counts as down, and another board may still
/// reach the broker. A shorter time ends connections that only stall; a longer one delays records.
const SILENCE_TIME_MAX: Duration = Duration::from_secs(15);
/// How long the peer may acknowledge all data but keep its TCP receive window closed. A proxy in front of a
/// slow link reopens the window only in large steps (chosen: the largest record takes less at 24 kbit/s).
const CLOSED_WINDOW_TIME_MAX: Duration = Duration::from_secs(120);
/// After this many bytes were queued, the connection's task starts to check whether the link is slow. Fewer
/// bytes take under 3 s at 24 kbit/s, and light traffic should not need a timer.
const UNSAMPLED_BYTES_MAX: usize = 8 * 1024;
/// The size of the read buffer that all connections share.
pub(super) const READ_BYTES: usize = 64 * 1024;
/// Reading pauses while the connector's worker has this many unprocessed bytes from the connection.
pub(super) const RECEIVED_BYTES_UNDER_WAY_MAX: usize = 4 * READ_BYTES;

/// The state shared by the event loop and the connection's task, which both run on thread 0.
#[derive(Default)]
pub(super) struct Connection {
    stream: RefCell<Option<Rc<Stream>>>,
    outgoing: RefCell<VecDeque<Bytes>>,
    outgoing_bytes: Cell<usize>,
    touched: Cell<bool>,
    under_way: Cell<usize>,
    /// Whether the connector has paused reading.
    held: Cell<bool>,
    /// Whether the last read may have left data unread.
    has_more: Cell<bool>,
    /// The error or end of stream that ended reading.
    end: Cell<Option<io::Error>>,
    ending: Cell<CloseMode>,
    /// Wakes the task to write, or to end the connection.
    task_wanted: WakeFlag,
    /// The bytes that were queued since the last check of whether the link is slow.
    unsampled_bytes: Cell<usize>,
    /// Whether a part of a TLS record has arrived since the last check of whether the link is slow. That
    /// counts as progress.
    has_fragment: Cell<bool>,
    sample_wanted: WakeFlag,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum CloseMode {
    #[default]
    Open,
    WhenWritten,
    /// Close without writing the rest, because the broker is not reading.
    Now,
}

impl Connection {
    /// Marks the connection as needing a flush. Returns whether it was not marked before.
    pub(super) fn touch(&self) -> bool {
        !self.touched.replace(true)
    }

    /// Queues bytes to write, and marks the connection as needing a flush. Returns whether it was not marked
    /// before.
    pub(super) fn queue(&self, bytes: Bytes) -> bool {
        self.outgoing_bytes.set(self.outgoing_bytes.get() + bytes.len());
        self.unsampled_bytes.set(self.unsampled_bytes.get().saturating_add(bytes.len()));
        if self.unsampled_bytes.get() > UNSAMPLED_BYTES_MAX {
            self.sample_wanted.set();
        }
        self.outgoing.borrow_mut().push_back(bytes);
        self.touch()
    }

    pub(super) fn outgoing_bytes(&self) -> usize {
        self.outgoing_bytes.get()
    }

    /// Writes without blocking, and leaves the rest to the task.
    pub(super) fn flush(&self) {
        self.touched.set(false);
        // With nothing to write, send the TCP ACK for the received bytes at once. Otherwise the write carries
        // that ACK.
        if self.outgoing_bytes() == 0
            && let Some(stream) = &*self.stream.borrow()
        {
            stream.acknowledge_quickly();
        }
        if !matches!(self.try_write(), Ok(true)) {
            // On an error, the write of the connection's task fails too and reports it.
            self.task_wanted.set();
        }
    }

    pub(super) fn close(&self) {
        if self.ending.get() == CloseMode::Open {
            self.ending.set(CloseMode::WhenWritten);
        }
        self.task_wanted.set();
    }

    /// Aborts the connection to a broker that is not reading. Returns false if it was already aborted.
    pub(super) fn give_up(&self) -> bool {
        let news = self.ending.replace(CloseMode::Now) != CloseMode::Now;
        self.task_wanted.set();
        news
    }

    /// Returns whether [`receive`](Self::receive) has work. If not, input wakes the caller, unless reading is
    /// paused.
    pub(super) fn poll_readable(&self, context: &mut Context<'_>, reactor: Option<&Reactor>) -> bool {
        let is_paused = self.held.get() || self.under_way.get() >= RECEIVED_BYTES_UNDER_WAY_MAX;
        let stream = self.stream.borrow();
        if is_paused {
            return false;
        }
        let Some(stream) = stream.as_ref() else { return false };
        if self.has_more.get() {
            return true;
        }
        if let Some(reactor) = reactor {
            return reactor.poll_readable(stream);
        }
        stream.poll_readable(context).map_err(|error| self.end_with(error)) == Poll::Ready(Ok(()))
    }

    /// Reads up to one buffer. Returns `None` if there is no data, or if the stream has ended, which the task
    /// reports.
    pub(super) fn receive(&self, buffer: &mut [u8]) -> Option<Bytes> {
        let stream = self.stream.borrow().clone()?;
        let read = stream.try_read(buffer);
        let was_readable = !self.has_more.replace(false);
        let error = match read {
            Ok(0) => io::Error::new(ErrorKind::UnexpectedEof, "closed by the broker"),
            Ok(count) => {
                self.has_more.set(count == buffer.len() || stream.buffers_input());
                self.under_way.set(self.under_way.get() + count);
                return buffer.get(..count).map(Bytes::copy_from_slice);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if was_readable && stream.buffers_input() {
                    self.has_fragment.set(true);
                    self.sample_wanted.set();
                }
                return None;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {
                self.has_more.set(true);
                return None;
            }
            Err(error) => error,
        };
        self.end_with(error);
        None
    }

    fn end_with(&self, error: io::Error) {
        self.end.set(Some(error));
        self.task_wanted.set();
    }

    pub(super) fn taken(&self, bytes: usize) {
        self.under_way.set(self.under_way.get().saturating_sub(bytes));
    }

    pub(super) fn hold(&self, is_held: bool) {
        self.held.set(is_held);
    }

    fn try_write(&self) -> io::Result<bool> {
        let stream = self.stream.borrow();
        let Some(stream) = stream.as_ref() else {
            return Ok(true);
        };
        let mut outgoing = self.outgoing.borrow_mut();
        let pubrec = (failpoint::is_armed(FailPoint::BeforePubrec)
            || failpoint::is_armed(FailPoint::AfterPubrec))
            && outgoing.iter().any(|bytes| crate::connections::pubrec::has_pubrec(bytes));
        if pubrec {
            failpoint::pass(FailPoint::BeforePubrec);
        }
        let result = stream.try_write(&mut outgoing);
        if pubrec {
            failpoint::pass(FailPoint::AfterPubrec);
        }
        self.outgoing_bytes.set(outgoing.iter().map(Bytes::len).sum());
        result
    }
}

/// Opens the socket and keeps it until either side ends the connection.
pub(super) async fn drive(
    connection: Rc<Connection>,
    peer: ConnectTarget,
    number: ConnectionNumber,
    post: impl Fn(ConnectorInput),
) {
    let cause = match open_peer(&peer).await {
        Ok(stream) => {
            if let Some(password) = read_password(peer.password_file).await {
                post(ConnectorInput::Password(password));
            }
            let stream = Rc::new(stream);
            *connection.stream.borrow_mut() = Some(Rc::clone(&stream));
            post(ConnectorInput::Connected { connection: number });
            let on_moved = || post(ConnectorInput::Moved { connection: number });
            smol::future::or(write(&connection, &stream), sample(&connection, &stream, on_moved)).await
        }
        Err(error) => error,
    };
    connection.stream.borrow_mut().take();
    if cause.kind() == ErrorKind::TimedOut {
        post(ConnectorInput::TimedOut { connection: number });
    }
    let cause = tls::with_late_refusal(cause);
    if matches!(cause.get_ref().and_then(|inner| inner.downcast_ref()), Some(tls::TlsError::Handshake(_))) {
        post(ConnectorInput::TlsFailed { connection: number, cause: cause.to_string() });
    }
    post(ConnectorInput::Disconnected { connection: number, cause: cause.to_string() });
}

/// Returns the settings for connecting to an MQTT session's broker. They contain the password file's path,
/// because the file is read again for every connection.
pub(crate) fn peer_of_session(session: &SessionConfig, password_file: Option<&Path>) -> ConnectTarget {
    ConnectTarget {
        keep_alive: Some(session.keep_alive),
        password_file: password_file.map(Path::to_owned),
        ..peer_of(&session.broker)
    }
}

fn peer_of(broker: &BrokerConfig) -> ConnectTarget {
    let BrokerConfig { host, port, tls, web_socket_path, alpn, .. } = broker.clone();
    ConnectTarget { host, port, tls, web_socket_path, alpn, keep_alive: None, password_file: None }
}

pub(crate) async fn open(broker: &BrokerConfig) -> io::Result<Stream> {
    open_peer(&peer_of(broker)).await
}

/// Connects within the timeouts above. Rereads the TLS files, to pick up a renewed certificate.
pub(crate) async fn open_peer(peer: &ConnectTarget) -> io::Result<Stream> {
    let server = ServerAddress::Tcp { host: peer.host.clone(), port: peer.port };
    let tls = async {
        let Some(files) = &peer.tls else { return Ok(None) };
        let mut config = tls::read(files).await?;
        config.alpn_protocols.extend(peer.alpn.clone().map(String::into_bytes));
        Ok(Some(Arc::new(config)))
    };
    let stream = dial::open(&server, tls, CONNECT_TIME_MAX).await?;
    stream.set_user_timeout(SILENCE_TIME_MAX);
    if let Some(keep_alive) = peer.keep_alive {
        stream.follow_keep_alive(keep_alive);
    }
    let Some(path) = &peer.web_socket_path else { return Ok(stream) };
    let late = || Err(io::Error::new(ErrorKind::TimedOut, "no answer to the WebSocket upgrade request"));
    timeout(UPGRADE_TIME_MAX, stream.upgraded(&peer.host, peer.port, path)).await.unwrap_or_else(late)
}

/// Reads the password for the next login. Without a usable file, returns `None`: the previous password stays.
pub(crate) async fn read_password(file: Option<PathBuf>) -> Option<Secret> {
    let file = file?;
    match unblock(move || read_provided(&file).map_err(|error| (file, error))).await {
        Ok(bytes) => Secret::from_file_content(bytes),
        Err((file, error)) => {
            log::warn!("{}: {error}; logging in with the previous password", file.display());
            None
        }
    }
}

/// Writes the bytes that [`Connection::flush`] left. Returns the reason when the connection must end.
async fn write(connection: &Connection, stream: &Stream) -> io::Error {
    loop {
        if let Some(error) = connection.end.take() {
            return error;
        }
        match (connection.ending.get(), connection.try_write()) {
            (_, Err(error)) => return error,
            (CloseMode::Now, _) => {
                return io::Error::new(ErrorKind::TimedOut, "the broker stopped reading from the connection");
            }
            (CloseMode::WhenWritten, Ok(true)) => {
                stream.finish();
                return io::Error::new(ErrorKind::ConnectionAborted, "closed by this node");
            }
            (CloseMode::Open, Ok(true)) => connection.task_wanted.wait().await,
            (_, Ok(false)) => {
                let writable = async { stream.writable().await.err() };
                // A request to close or abort also ends the wait.
                let wanted = async {
                    connection.task_wanted.wait().await;
                    None
                };
                if let Some(error) = smol::future::or(writable, wanted).await {
                    return error;
                }
            }
        }
    }
}

/// Calls `on_moved` for each interval in which bytes have crossed a slow link. Never returns.
async fn sample(connection: &Connection, stream: &Stream, on_moved: impl Fn()) -> io::Error {
    let mut earlier = TransferSample::default();
    loop {
        if earlier.is_complete() {
            connection.sample_wanted.wait().await;
        }
        Timer::after(SAMPLE_INTERVAL).await;
        connection.unsampled_bytes.set(0);
        let transfer = TransferSample::measure(stream, connection.outgoing_bytes());
        if connection.has_fragment.take() || transfer.is_moving_slowly(earlier) {
            on_moved();
        }
        stream.set_user_timeout(if is_window_closed(stream) {
            CLOSED_WINDOW_TIME_MAX
        } else {
            SILENCE_TIME_MAX
        });
        earlier = transfer;
    }
}

/// A flag that one task waits for.
#[derive(Default)]
struct WakeFlag {
    set: Cell<bool>,
    waiting: RefCell<Option<Waker>>,
}

impl WakeFlag {
    fn set(&self) {
        self.set.set(true);
        if let Some(waker) = self.waiting.take() {
            waker.wake();
        }
    }

    async fn wait(&self) {
        poll_fn(|context| {
            if self.set.replace(false) {
                return Poll::Ready(());
            }
            self.waiting.replace(Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
    }
}
