//! The HTTP/1.1 client that calls remote functions, over TCP, TLS or a UNIX socket, on thread 0. The HTTP
//! egresses use its connections through `HttpClient::send`.
//!
//! ```text
//! Call ─→ task ─→ pool ──────→ connection ─→ POST ─→ response ─→ body, bounded ─→ `Called`
//!                   └─ none idle: opened      └─ redirected: again    └─ connection back into the pool
//! ```
//! Invariants:
//! - Every call is answered by exactly one [`WorkerInput::Called`] within the transport's `call` time.
//! - Whatever a server does, a call holds at most its request, the longest reply that it allows, one read
//!   buffer and one response head.
//! - A connection belongs either to one call or to the pool. Dropping it closes its socket at once.
//! - A request is resent only if it used an idle connection and no byte came back, which most likely means
//!   that the server had closed the connection. If the server did run the request, running it again is safe:
//!   only the effects of one response are applied.
//!
//! The client does not queue calls (the worker has at most `pool_size` in flight), retry failures (the worker
//! decides), or support HTTP/2. It follows redirects 301, 302, 307 and 308 with the same method and body,
//! because a GET would invoke no function, and its empty response would count as success. A 303 demands a
//! GET, so it is returned as the response.

mod connection;
mod exchange;
mod failure;
mod once;
mod pool;
mod replicas;
mod socket;

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_core::admin::status::HttpStatus;
use fogfun_core::remote::call::{AttemptFailure, CallAttempt, CallOutcome, EndpointIndex};
use fogfun_core::remote::config::{EndpointConfig, TransportSettings};
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::TlsFiles;
use fogfun_engine::RoutedInput;
use fogfun_http::FullBody;
use fogfun_http::client::{Headers, InvalidHeader};
use fogfun_module::{DeclaredSettings, EndpointSecrets as _, Specification};
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use fogfun_worker::io::{WorkerIndex, WorkerInput};
use hyper::{Request, Response};
use rustls::ClientConfig;
use smol::{LocalExecutor, Timer};

pub(crate) use self::once::{RequestError, ask_once};
use self::pool::ConnectionPool;
use self::replicas::ReplicaClientSettings;
pub(crate) use self::replicas::by_address;
pub(crate) use self::socket::{READ_BYTES, ScratchBuffer, Socket};
use crate::event::ShellEvent;

/// TLS files are reread after this time, to pick up a renewed certificate. Reading them takes a board
/// milliseconds.
pub const TLS_FILES_AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct HttpClient {
    shared: Rc<ClientState>,
}

impl HttpClient {
    pub fn new(
        endpoints: Vec<Arc<EndpointConfig>>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: Arc<Inbox<ShellEvent>>,
    ) -> Self {
        let shared = ClientState {
            endpoints: endpoints.into_iter().enumerate().map(Endpoint::new).collect(),
            executor: Rc::downgrade(executor),
            inbox,
            pool: Rc::new(ConnectionPool::new(fogfun_process::open_files::limit())),
            scratch: Rc::new(RefCell::new(vec![0; socket::READ_BYTES])),
            counters: Rc::default(),
            calls: RefCell::default(),
            is_sweeping: Cell::new(false),
            replicas: None,
        };
        Self { shared: Rc::new(shared) }
    }

    /// Lets the client also call the module's replicas, and reread its secret files after
    /// [`TLS_FILES_AGE_MAX`], to pick up corrections.
    #[must_use]
    pub(crate) fn with_module(mut self, module: &Specification) -> Self {
        if let Some(shared) = Rc::get_mut(&mut self.shared) {
            for (endpoint, declared) in shared.endpoints.iter_mut().zip(&module.endpoints) {
                endpoint.secrets = declared.has_secrets().then(|| declared.clone());
            }
            shared.replicas = ReplicaClientSettings::from_module(module);
        }
        self
    }

    pub fn call(&self, worker: WorkerIndex, call: CallAttempt) {
        let client = self.clone();
        self.count_call();
        self.shared.spawn(async move {
            let outcome = client.perform(&call).await;
            let input = WorkerInput::Called { call: call.number, outcome };
            client.shared.inbox.push(ShellEvent::Deliver(RoutedInput::Worker(worker, input)));
        });
    }

    /// Performs a call, and returns its outcome to the caller instead of a worker.
    pub(crate) async fn perform(&self, call: &CallAttempt) -> CallOutcome {
        let attempted = self.attempt(call).await;
        attempted
            .unwrap_or_else(|AttemptFailure { kind, text, .. }| CallOutcome::Failed { failure: kind, text })
    }

    pub(crate) async fn attempt(&self, call: &CallAttempt) -> Result<CallOutcome, AttemptFailure> {
        exchange::perform(&self.shared, call).await
    }

    pub(crate) fn count_call(&self) {
        self.shared.calls.borrow_mut().calls += 1;
    }

    pub(crate) fn reply_bytes_max(&self, call: &CallAttempt) -> usize {
        call.reply_bytes_max
            .unwrap_or(self.shared.endpoints[call.endpoint.0].route.transport.payload_bytes_max)
    }

    /// Sends a request for which the response's status matters more than its body, and follows no redirect.
    /// The response has as much of the body as arrives within `body_time_max` and fits the route's
    /// `payload_bytes_max`.
    pub(crate) async fn send(
        &self,
        route: &ConnectionSettings,
        url: &Url,
        request: MakeRequest<'_>,
        deadline: Instant,
        body_time_max: Duration,
    ) -> Result<Response<Bytes>, AttemptFailure> {
        exchange::send(&self.shared, route, url, request, deadline, body_time_max).await
    }

    /// Closes the idle connections, so that the next request looks its host's name up again.
    pub(crate) fn close_idle(&self) {
        self.shared.pool.close_idle();
    }

    pub fn status(&self) -> HttpStatus {
        let counters = &self.shared.counters;
        HttpStatus {
            connections_opened: counters.opened.get(),
            connections_open: counters.opened.get() - counters.closed.get(),
            bytes_sent: counters.bytes_sent.get(),
            bytes_received: counters.bytes_received.get(),
            ..self.shared.calls.borrow().clone()
        }
    }
}

/// The state shared by the client and its tasks, which all run on thread 0.
struct ClientState {
    endpoints: Vec<Endpoint>,
    /// Weak, because the executor owns the tasks that hold this struct.
    executor: Weak<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    pool: Rc<ConnectionPool>,
    scratch: socket::ScratchBuffer,
    counters: Rc<SocketCounters>,
    /// The counters of calls since the start of the node.
    calls: RefCell<HttpStatus>,
    /// Whether the task that closes expired idle connections is running.
    is_sweeping: Cell<bool>,
    replicas: Option<ReplicaClientSettings>,
}

impl ClientState {
    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        if let Some(executor) = self.executor.upgrade() {
            executor.spawn(task).detach();
        }
    }

    /// Starts the task that closes expired idle connections, unless it is running.
    fn sweep(self: &Rc<Self>) {
        if self.is_sweeping.replace(true) {
            return;
        }
        let shared = Rc::clone(self);
        self.spawn(async move {
            while let Some(next) = shared.pool.close_expired(Instant::now()) {
                Timer::at(next).await;
            }
            shared.is_sweeping.set(false);
        });
    }
}

/// Marks a response of [`HttpClient::send`] whose body is complete. It is stored in the response's
/// extensions.
#[derive(Clone)]
pub(crate) struct CompleteBodyMarker;

/// Builds a request. It is called again if an idle connection turns out to be closed.
type MakeRequest<'a> = &'a dyn Fn() -> Result<Request<FullBody>, AttemptFailure>;

/// The settings with which the connections of an endpoint or an egress are opened and kept.
pub(crate) struct ConnectionSettings {
    /// Identifies the route in the connection pool. Routes share no connections, because they may have
    /// different certificates.
    index: EndpointIndex,
    transport: TransportSettings,
    /// The TLS files and the key's password.
    files: RefCell<TlsFiles>,
    /// The cached TLS configuration, and when its files were read.
    tls: RefCell<Option<(Instant, Arc<ClientConfig>)>>,
    /// An egress's header names, with their original capitalisation. Only such a route, that of an egress,
    /// tolerates malformed responses.
    header_names: Option<Arc<[String]>>,
    /// Whether `pool_ttl` is a connection's lifetime instead of its idle time, and an error closes it. A
    /// function's URL may have several replicas, and only a new connection can reach another one.
    renews_connections: bool,
}

impl ConnectionSettings {
    pub(crate) fn for_egress(transport: TransportSettings, header_names: Arc<[String]>) -> Self {
        Self { header_names: Some(header_names), ..Self::new(EndpointIndex(0), transport) }
    }

    fn new(index: EndpointIndex, transport: TransportSettings) -> Self {
        Self {
            index,
            files: RefCell::new(transport.tls.clone()),
            transport,
            tls: RefCell::new(None),
            header_names: None,
            renews_connections: false,
        }
    }
}

struct Endpoint {
    route: ConnectionSettings,
    /// The headers of every request except `host` and `content-length`, or the reason why they are invalid.
    headers: RefCell<Rc<Result<Headers, InvalidHeader>>>,
    secrets: Option<DeclaredSettings<EndpointConfig>>,
    config: Arc<EndpointConfig>,
    /// When the secrets were read.
    read_at: Cell<Instant>,
}

impl Endpoint {
    fn new((index, config): (usize, Arc<EndpointConfig>)) -> Self {
        let route = ConnectionSettings::new(EndpointIndex(index), config.transport.clone());
        Self {
            route: ConnectionSettings { renews_connections: !config.is_program(), ..route },
            headers: RefCell::new(Rc::new(Headers::new(&config.transport))),
            secrets: None,
            config,
            read_at: Cell::new(Instant::now()),
        }
    }

    /// Returns the request headers, after rereading the secrets if that is due.
    async fn headers(&self) -> Rc<Result<Headers, InvalidHeader>> {
        if let Some(declared) = &self.secrets
            && self.read_at.get().elapsed() >= TLS_FILES_AGE_MAX
        {
            self.read_at.set(Instant::now());
            let declared = declared.clone();
            if let Some(config) = unblock(move || declared.read_again(&|path| std::fs::read(path))).await {
                *self.headers.borrow_mut() = Rc::new(Headers::new(&config.transport));
                *self.route.files.borrow_mut() = config.transport.tls.clone();
            }
        }
        Rc::clone(&self.headers.borrow())
    }
}

/// The counters of a client's or server's sockets, since the start of the node.
#[derive(Default)]
pub(crate) struct SocketCounters {
    pub(crate) opened: Cell<u64>,
    pub(crate) closed: Cell<u64>,
    /// HTTP bytes, without TLS overhead.
    pub(crate) bytes_sent: Cell<u64>,
    pub(crate) bytes_received: Cell<u64>,
}

impl SocketCounters {
    pub(crate) fn add(counter: &Cell<u64>, count: usize) {
        counter.set(counter.get() + count as u64);
    }
}

#[cfg(test)]
mod tests;
