//! The HTTP/1.1 server behind the module's ports, the live page and the metrics.
//!
//! ```text
//! accept ─→ head ─→ handler, which may `read_body` ─→ response ─→ the next head, or the end
//!    └─ too many connections: 503
//! ```
//! Invariants:
//! - Connections, heads and the bytes of bodies are bounded. Each server counts them separately.
//! - A slow client cannot hold a connection: sending the head, sending the body and reading the response each
//!   have a timeout.
//! - Idle clients cannot take all connections: a nearly full server closes each connection after its
//!   response.
//!
//! Routing and authentication are left to the handler. TLS is left to a proxy, and HTTP/2 is not supported.

use std::cell::{Cell, OnceCell, RefCell};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io::Write;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_core::admin::status::HttpServerStatus;
use fogfun_http::FullBody;
use fogfun_http::server::body::PartialBody;
use fogfun_http::server::request::ErrorResponse;
use fogfun_http::server::{
    BODY_BYTES_MAX, CONNECTION_BUFFER_BYTES, HEAD_BYTES_MAX, TOO_MANY_CONNECTIONS, Timeouts,
};
use fogfun_process::inbox::Inbox;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::rt::Sleep;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use smol::channel::{Receiver, Sender};
use smol::future::{FutureExt, or};
use smol::stream::StreamExt;
use smol::{Async, LocalExecutor, Task, Timer};

use super::client::{READ_BYTES, ScratchBuffer, Socket, SocketCounters};
use crate::connections::accept::serve_clients;
use crate::connections::stream::Stream;
use crate::connections::timeout::timeout;
use crate::event::ShellEvent;

/// A server for any number of ports, which share its bounds.
pub struct HttpServer {
    connections_max: usize,
    requests: RequestsPerConnection,
    pub(super) times: Timeouts,
    inbox: Arc<Inbox<ShellEvent>>,
    scratch: ScratchBuffer,
    /// The weak count is the number of connected clients.
    clients: Rc<()>,
    body_bytes: Rc<Cell<usize>>,
    bodies_bytes_max: usize,
    sockets: Rc<SocketCounters>,
    refused: Cell<u64>,
    malformed: Cell<u64>,
    report_refusal: OnceCell<Box<ReportRefusal>>,
    stalled: Cell<u64>,
    /// Closed when the server stops; nothing is ever sent.
    stop: (Sender<Infallible>, Receiver<Infallible>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RequestsPerConnection {
    /// One request per connection. It is answered even if the client closes its sending side after the
    /// request.
    One,
    /// Several requests per connection. If the client closes its sending side, its request is cancelled.
    Many,
    /// Several requests per connection. A complete request is handled even if its client closes, as a sensor
    /// does before it sleeps.
    ManyUncancelled,
}

/// How long a client that has closed its sending side may still wait for a reply. The server cannot tell it
/// from one that has gone. Chosen: most replies come sooner, and a client that keeps hanging up and repeating
/// its request holds only a few connections.
const HANG_UP_GRACE: Duration = Duration::from_secs(1);

/// The extension of a request that tells its handler when the client has hung up. Only a server with
/// [`RequestsPerConnection::ManyUncancelled`] watches for that.
#[derive(Clone)]
pub(super) struct HangUp(Receiver<Infallible>);

impl HangUp {
    pub(super) async fn wait(&self) {
        let _closed = self.0.recv().await;
    }
}

/// A request handler. Its future is boxed, so that hyper's generic server is compiled into the binary only
/// once.
type Handler = dyn Fn(Request<Incoming>) -> smol::future::BoxedLocal<Response<ResponseBody>>;

/// Receives the name of a port, and why a client was refused there.
type ReportRefusal = dyn Fn(&str, &str);

impl HttpServer {
    pub fn new(
        connections_max: usize,
        requests: RequestsPerConnection,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Rc<Self> {
        Self::with_bodies(connections_max, requests, BODY_BYTES_MAX.get(), inbox)
    }

    /// A server that holds at most `bodies_bytes_max` of all requests' bodies together.
    pub fn with_bodies(
        connections_max: usize,
        requests: RequestsPerConnection,
        bodies_bytes_max: usize,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Rc<Self> {
        Rc::new(Self {
            connections_max,
            requests,
            times: Timeouts::default(),
            inbox: Arc::clone(inbox),
            scratch: Rc::new(RefCell::new(vec![0; READ_BYTES])),
            clients: Rc::default(),
            body_bytes: Rc::default(),
            bodies_bytes_max,
            sockets: Rc::default(),
            refused: Cell::new(0),
            malformed: Cell::new(0),
            report_refusal: OnceCell::new(),
            stalled: Cell::new(0),
            stop: smol::channel::bounded(1),
        })
    }

    /// Sets the callback for clients that the server refuses before a handler sees their request.
    pub(super) fn report_refusals_to(&self, report: Box<ReportRefusal>) {
        assert!(self.report_refusal.set(report).is_ok(), "a server has one owner");
    }

    /// Answers the requests at `listener` with `handler`, until the returned task is dropped.
    pub fn serve(
        self: &Rc<Self>,
        name: &str,
        listener: Async<TcpListener>,
        executor: &Rc<LocalExecutor<'static>>,
        handler: impl AsyncFn(Request<Incoming>) -> Response<ResponseBody> + Clone + 'static,
    ) -> Task<()> {
        let handler: Rc<Handler> = Rc::new(move |request| {
            let handler = handler.clone();
            async move { handler(request).await }.boxed_local()
        });
        self.serve_boxed(name, listener, executor, handler)
    }

    fn serve_boxed(
        self: &Rc<Self>,
        name: &str,
        listener: Async<TcpListener>,
        executor: &Rc<LocalExecutor<'static>>,
        handler: Rc<Handler>,
    ) -> Task<()> {
        let server = Rc::clone(self);
        let full = Rc::clone(self);
        let accept = async move || {
            let (stream, _) = listener.accept().await?;
            fogfun_process::open_files::check_room()?;
            Ok(stream)
        };
        let port: Rc<str> = name.into();
        let full_port = Rc::clone(&port);
        let serve =
            move |stream| Rc::clone(&server).serve_connection(Rc::clone(&port), stream, Rc::clone(&handler));
        let refuse = move |stream: Async<TcpStream>| full.refuse(&full_port, stream.get_ref());
        serve_clients(name.to_owned(), &self.clients, self.connections_max, executor, accept, serve, refuse)
    }

    /// Reads a request's body of at most `bytes_max` bytes.
    pub async fn read_body(
        &self,
        body: &mut Incoming,
        bytes_max: usize,
    ) -> Result<PartialBody, ErrorResponse> {
        let read = async {
            let mut partial = PartialBody::new(&self.body_bytes, body.size_hint().lower(), bytes_max)?;
            partial.budget = self.bodies_bytes_max;
            while let Some(frame) = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
                let frame = frame.map_err(|error| {
                    ErrorResponse::new(
                        StatusCode::BAD_REQUEST,
                        format!("the request body is incomplete: {error}"),
                    )
                })?;
                // Ignore trailers.
                frame.data_ref().map_or(Ok(()), |data| partial.take(data))?;
            }
            Ok(partial)
        };
        let stop = async {
            self.until_stop().await;
            Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, "the node is stopping"))
        };
        timeout(self.times.body, or(read, stop)).await.unwrap_or_else(|| {
            let text = format!("the request body did not arrive within {:?}", self.times.body);
            Err(ErrorResponse::new(StatusCode::REQUEST_TIMEOUT, text))
        })
    }

    /// Closes idle connections, and the others after their response. Each posts [`ShellEvent::Served`].
    pub(super) fn stop(&self) {
        self.stop.0.close();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop.0.is_closed()
    }

    pub(super) async fn until_stop(&self) {
        let _closed = self.stop.1.recv().await;
    }

    /// Adds the counters of connections and bytes to those of `requests`.
    pub(super) fn status(&self, requests: HttpServerStatus) -> HttpServerStatus {
        HttpServerStatus {
            connections_open: self.sockets.opened.get() - self.sockets.closed.get(),
            connections_opened: self.sockets.opened.get(),
            connections_refused: self.refused.get(),
            refused: requests.refused + self.malformed.get(),
            connections_closed_for_not_reading: self.stalled.get(),
            body_bytes_under_way: self.body_bytes.get(),
            bytes_sent: self.sockets.bytes_sent.get(),
            bytes_received: self.sockets.bytes_received.get(),
            ..requests
        }
    }

    /// Answers a client that exceeds the connection limit with 503, without waiting, and closes its
    /// connection.
    fn refuse(&self, port: &str, mut stream: &TcpStream) {
        SocketCounters::add(&self.refused, 1);
        self.report(port, &format!("a client got 503: all {} connections are in use", self.connections_max));
        let _best_effort = stream.write(TOO_MANY_CONNECTIONS).and_then(|_| stream.shutdown(Shutdown::Write));
    }

    fn is_nearly_full(&self) -> bool {
        Rc::weak_count(&self.clients) > self.connections_max - self.connections_max / 4
    }

    fn report(&self, port: &str, why: &str) {
        if let Some(report) = self.report_refusal.get() {
            report(port, why);
        }
    }

    fn on_malformed(&self, port: &str, error: &hyper::Error) {
        SocketCounters::add(&self.malformed, 1);
        let help = if error.is_parse_too_large() {
            "send fewer headers or fields"
        } else {
            "the client must use `http://` instead of `https://`, and write a space in a URL as `%20`"
        };
        self.report(port, &format!("a request cannot be read ({error}); {help}"));
    }

    async fn serve_connection(self: Rc<Self>, port: Rc<str>, stream: Async<TcpStream>, handler: Rc<Handler>) {
        // If this fails, at worst the connection's last response is delayed.
        let _late_at_worst = stream.get_ref().set_nodelay(true);
        let socket = Socket::new(Stream::plain(stream), Rc::clone(&self.scratch), Rc::clone(&self.sockets));
        let traffic = socket.traffic();
        let stalled = async {
            traffic.stalled(self.times.write).await;
            SocketCounters::add(&self.stalled, 1);
        };
        or(self.serve_requests(&port, socket, &*handler), stalled).await;
        if self.is_stopping() {
            self.inbox.push(ShellEvent::Served);
        }
    }

    async fn serve_requests(&self, port: &str, socket: Socket, handler: &Handler) {
        let traffic = socket.traffic();
        let is_answering = Cell::new(false);
        let (is_present, hang_up) = smol::channel::bounded(1);
        let hung_up = socket.hung_up(HANG_UP_GRACE);
        let watch_client = async {
            if self.requests == RequestsPerConnection::ManyUncancelled {
                hung_up.await;
                is_present.close();
            }
            std::future::pending().await
        };

        let service = service_fn(|mut request: Request<Incoming>| async {
            request.extensions_mut().insert(HangUp(hang_up.clone()));
            is_answering.set(true);
            traffic.begin();
            let mut response = handler(request).await;
            if self.is_nearly_full() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            is_answering.set(false);
            Ok::<_, Infallible>(response)
        });

        let connection = Builder::new()
            .timer(HyperTimer)
            .header_read_timeout(self.times.head)
            .max_buf_size(CONNECTION_BUFFER_BYTES)
            .max_header_size(HEAD_BYTES_MAX)
            .keep_alive(self.requests != RequestsPerConnection::One)
            .half_close(self.requests != RequestsPerConnection::Many)
            // The board's clock may not be synchronised, and clients do not need the date.
            .auto_date_header(false)
            .serve_connection(socket, service);
        let mut connection = pin!(connection);

        let must_finish = async {
            self.until_stop().await;
            is_answering.get()
        };
        // hyper has already sent the client an error response, as far as HTTP allows. Only report a malformed
        // request to the operator.
        let ended = async {
            if let Err(error) = connection.as_mut().await
                && error.is_parse()
            {
                self.on_malformed(port, &error);
            }
            false
        };
        if or(ended, or(must_finish, watch_client)).await {
            connection.as_mut().graceful_shutdown();
            let _ended = connection.await;
        }
    }
}

pub enum ResponseBody {
    Whole(FullBody),
    /// A streamed body. The next chunk is requested only after the socket has accepted the previous one.
    Chunks(smol::stream::BoxedLocal<Bytes>),
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            Self::Whole(whole) => Pin::new(whole).poll_frame(context),
            Self::Chunks(chunks) => chunks.poll_next(context).map(|chunk| chunk.map(Frame::data).map(Ok)),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(whole) if whole.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(whole) => whole.size_hint(),
            Self::Chunks(_) => SizeHint::default(),
        }
    }
}

/// smol's timers, for hyper.
struct HyperTimer;

impl hyper::rt::Timer for HyperTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(TimerSleep(Timer::after(duration)))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(TimerSleep(Timer::at(deadline)))
    }
}

struct TimerSleep(Timer);

impl Future for TimerSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(context).map(drop)
    }
}

impl Sleep for TimerSleep {}
