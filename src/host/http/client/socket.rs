//! Adapts a socket to hyper's I/O traits, and tracks its traffic for counters and timeouts.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use fogfun_http::client::WireObserver;
use fogfun_http::server::{HEAD_TOO_LARGE, HEAD_TOO_LARGE_BARE};
use hyper::rt::ReadBufCursor;
use rustix::net::sockopt::set_socket_linger;
use smol::Timer;

use super::SocketCounters;
use crate::connections::dial::PROBE_INTERVAL_MIN;
use crate::connections::stream::Stream;
use crate::connections::transfer::is_window_closed;

/// The size of the read buffer that all connections share.
pub(crate) const READ_BYTES: usize = 16 * 1024;

/// An idle connection gets two keepalive probes in this time, so one lost packet does not break it. At an
/// interval of 1 s, a busy one gets three retransmissions in a LAN.
const SILENT_INTERVALS_MAX: f64 = 2.5;

/// The read buffer that all connections share. It holds no data across an await.
pub(crate) type ScratchBuffer = Rc<RefCell<Vec<u8>>>;

pub(crate) struct Socket {
    stream: Rc<Stream>,
    scratch: ScratchBuffer,
    counters: Rc<SocketCounters>,
    traffic: Rc<SocketActivity>,
    /// Whether a close discards the bytes that the kernel has not delivered.
    discards_unsent: bool,
}

/// The activity of one connection.
pub(crate) struct SocketActivity {
    received: Cell<u64>,
    /// When a byte was last transferred, or a request began.
    moved: Cell<Instant>,
    /// Whether the last write blocked because the peer is not reading.
    is_blocked: Cell<bool>,
    /// Whether a request has begun, and no byte has come since.
    is_unanswered: Cell<bool>,
    /// During an egress's request: the `WireObserver` that sees the raw bytes of the request and the
    /// response.
    pub(super) tap: RefCell<Option<WireObserver>>,
}

impl SocketActivity {
    pub(crate) fn received(&self) -> u64 {
        self.received.get()
    }

    /// Returns the time of the last activity.
    pub(crate) fn quiet_since(&self) -> Instant {
        self.moved.get()
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked.get()
    }

    /// Completes once a write has been blocked for `time_max`.
    pub(crate) async fn stalled(&self, time_max: Duration) {
        loop {
            Timer::after(time_max).await;
            if self.is_blocked() && self.quiet_since().elapsed() >= time_max {
                return;
            }
        }
    }

    pub(crate) fn begin(&self) {
        self.is_unanswered.set(true);
        self.moved.set(Instant::now());
    }
}

impl Socket {
    pub(crate) fn new(stream: Stream, scratch: ScratchBuffer, counters: Rc<SocketCounters>) -> Self {
        SocketCounters::add(&counters.opened, 1);
        let traffic = SocketActivity {
            received: Cell::new(0),
            moved: Cell::new(Instant::now()),
            is_blocked: Cell::new(false),
            is_unanswered: Cell::new(false),
            tap: RefCell::new(None),
        };
        Self { stream: Rc::new(stream), scratch, counters, traffic: Rc::new(traffic), discards_unsent: false }
    }

    /// Makes a close during a request reset the connection, also if the process is killed. The kernel would
    /// otherwise deliver the request minutes later. Bytes that stay unacknowledged for `time_max` break the
    /// connection.
    pub(super) fn discard_unsent(&mut self, time_max: Duration) {
        self.stream.set_user_timeout(time_max);
        self.discards_unsent = set_socket_linger(&self.stream, Some(Duration::ZERO)).is_ok();
    }

    /// Returns a future that makes the kernel break the connection if the peer's machine is silent for
    /// [`SILENT_INTERVALS_MAX`] intervals, as after a power cut. TCP keepalive notices that only while all
    /// sent bytes are acknowledged. The future keeps the socket open.
    pub(super) fn limit_silence(&self, interval: Duration) -> impl Future<Output = Infallible> + use<> {
        let stream = Rc::clone(&self.stream);
        let interval = interval.max(PROBE_INTERVAL_MIN);
        async move {
            loop {
                // The kernel would also apply the timeout to a busy server that has not read a large request
                // yet. Zero turns the timeout off.
                let intervals = if is_window_closed(&stream) { 0.0 } else { SILENT_INTERVALS_MAX };
                stream.set_user_timeout(interval.mul_f64(intervals));
                Timer::after(interval).await;
            }
        }
    }

    /// Returns a future that completes when the peer has closed its sending side, and has been quiet for at
    /// least `grace`. The future keeps the socket open.
    pub(crate) fn hung_up(&self, grace: Duration) -> impl Future<Output = ()> + use<> {
        let stream = Rc::clone(&self.stream);
        let traffic = self.traffic();
        async move {
            while traffic.quiet_since().elapsed() < grace || !stream.has_ended() {
                Timer::after(grace).await;
            }
        }
    }

    pub(crate) fn traffic(&self) -> Rc<SocketActivity> {
        Rc::clone(&self.traffic)
    }

    fn poll_write_tapped(
        &self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut tap = self.traffic.tap.borrow_mut();
        let (Some(tap), [first, others @ ..]) = (&mut *tap, slices) else {
            return self.stream.poll_write(context, slices);
        };
        let head = tap.respell(first);
        let slices = [&[IoSlice::new(head), IoSlice::new(&first[head.len()..])], others].concat();
        let count = ready!(self.stream.poll_write(context, &slices))?;
        tap.on_written(count);
        Poll::Ready(Ok(count))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        SocketCounters::add(&self.counters.closed, 1);
        // Servers log a reset as an error, so an idle connection closes in the usual way.
        if self.discards_unsent && !self.traffic.is_unanswered.get() {
            let _still_reset = set_socket_linger(&self.stream, None);
        }
    }
}

impl hyper::rt::Read for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let mut scratch = self.scratch.borrow_mut();
        let room = scratch.len().min(buffer.remaining());
        let Some(scratch) = scratch.get_mut(..room) else { unreachable!("`room` fits in the buffer") };
        let count = ready!(self.stream.poll_read(context, scratch))?;
        if count > 0 {
            self.traffic.is_unanswered.set(false);
            self.traffic.moved.set(Instant::now());
            self.traffic.received.set(self.traffic.received.get() + count as u64);
            SocketCounters::add(&self.counters.bytes_received, count);
        }
        let bytes = scratch.get(..count).unwrap_or_default();
        if let Some(tap) = &mut *self.traffic.tap.borrow_mut() {
            tap.on_read(bytes);
        }
        buffer.put_slice(bytes);
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = match slices {
            // Replace hyper's bare 431 response with one that explains the error; hyper has no hook for that.
            // The connection closes afterwards, so one write attempt is enough.
            [bare] if **bare == *HEAD_TOO_LARGE_BARE => {
                self.stream.poll_write(context, &[IoSlice::new(HEAD_TOO_LARGE)]).map_ok(|_| bare.len())
            }
            _ => self.poll_write_tapped(context, slices),
        };
        self.traffic.is_blocked.set(polled.is_pending());
        if let Poll::Ready(Ok(count)) = polled {
            self.traffic.moved.set(Instant::now());
            SocketCounters::add(&self.counters.bytes_sent, count);
        }
        polled
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.stream.poll_flush(context);
        self.traffic.is_blocked.set(polled.is_pending());
        polled
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.stream.poll_flush(context))?;
        self.stream.finish();
        Poll::Ready(Ok(()))
    }
}
