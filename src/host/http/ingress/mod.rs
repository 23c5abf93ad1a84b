//! The module's HTTP ports, which receive records: handlers of one HTTP server, on thread 0.
//!
//! ```text
//! socket ─→ head ─→ body, bounded → `AcceptRequest` → worker ─┬─ `Taken`, once committed ─→ 202, or 503
//!                                                             └─ `Replied`, once committed ─→ 200
//! GET /<topic> ←─ queue of the playground's egress ←─ `Fetchable`, once committed
//! ```
//! Invariants:
//! - A record gets 202 only after the worker has reported it as durable. After any other response, or none,
//!   the client may resend the record; with the same idempotency key it still counts once.
//! - Connections, requests in flight and their body bytes are bounded. Any excess gets 503 and is counted.
//! - Every refusal is reported to the operator, with its reason.
//!
//! Authentication is left to a proxy, and compression is not supported. `http::server` parses requests and
//! builds responses, without sockets. On a follower, the Rust module `relay` listens on the ports instead.

mod exchange;
mod refusals;
pub(crate) mod relay;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use fogfun_core::admin::status::{HostStatus, HttpServerStatus};
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::limits::{SizeLimits, VALUE_BYTES_DEFAULT};
use fogfun_core::value::{Address, TypedValue};
use fogfun_http::config::{HttpConfig, HttpRole};
use fogfun_http::connector::CommitNotice;
use fogfun_http::server::queues::PlaygroundEgressQueues;
use fogfun_http::server::{BODY_BYTES_MAX, CONNECTIONS_MAX};
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::platform::platform;
use fogfun_worker::io::ConnectorIndex;
use smol::{Async, LocalExecutor, Task};

use self::refusals::RefusalReporter;
use super::server::{HttpServer, RequestsPerConnection, ResponseBody};
use crate::connections::driver::{ConnectorDriver, DriverContext};
use crate::event::ShellEvent;

pub fn start(node: &DriverContext<'_>) -> Box<dyn ConnectorDriver> {
    let ports = HttpPorts::new(
        Arc::clone(node.application),
        node.sizes,
        node.boot,
        node.executor,
        Arc::clone(node.inbox),
    );
    let bound =
        node.http_ports.iter().filter_map(|(listen, socket)| Some((*listen, socket.try_clone().ok()?)));
    Box::new(HttpPorts { bound: bound.collect(), ..ports })
}

pub struct HttpPorts {
    shared: Rc<ServerState>,
    /// The listening sockets that this board opened while it was a follower. The server takes them over when
    /// it starts.
    bound: Vec<(SocketAddr, TcpListener)>,
    listeners: Vec<Task<()>>,
}

impl HttpPorts {
    /// Creates a server that is not listening yet. `boot` distinguishes requests from those before the node's
    /// last restart.
    pub fn new(
        application: Arc<Application>,
        sizes: SizeLimits,
        boot: u64,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: Arc<Inbox<ShellEvent>>,
    ) -> Self {
        let ports = application.connectors_of_kind::<HttpConfig>();
        let topics = ports.iter().find_map(|(_, config)| match &config.role {
            HttpRole::PlaygroundEgress { topics } => Some(topics.as_slice()),
            HttpRole::Ingress(_) => None,
        });
        let queues = PlaygroundEgressQueues::new(topics.unwrap_or_default(), &sizes);
        // If the limit on a value's size is above its default, raise the memory for request bodies so that
        // four of the largest still fit.
        let bodies_bytes_max = BODY_BYTES_MAX.get() + 4 * (sizes.value_bytes - VALUE_BYTES_DEFAULT);
        let requests = RequestsPerConnection::ManyUncancelled;
        let server = HttpServer::with_bodies(CONNECTIONS_MAX.get(), requests, bodies_bytes_max, &inbox);
        let refusals = Rc::new(RefusalReporter::new(Arc::clone(&inbox)));
        let reporter = Rc::clone(&refusals);
        server.report_refusals_to(Box::new(move |port, why| reporter.report(port, why)));
        let shared = ServerState {
            ports,
            application,
            sizes,
            boot,
            server,
            refusals,
            executor: Rc::downgrade(executor),
            inbox,
            counters: RefCell::default(),
            records: Cell::new(0),
            under_way: RefCell::new(HashMap::new()),
            queues: RefCell::new(queues),
        };
        Self { shared: Rc::new(shared), bound: Vec::new(), listeners: Vec::new() }
    }

    fn serve(&mut self, config: Arc<HttpConfig>, listener: Async<TcpListener>) {
        log::info!("{}: listening on {}", config.name, config.listen);
        let Some(executor) = self.shared.executor.upgrade() else { return };
        let name = config.name.clone();
        let shared = Rc::clone(&self.shared);
        let handler =
            async move |request| exchange::answer(&shared, &config, request).await.map(ResponseBody::Whole);
        let listener = self.shared.server.serve(name.as_str(), listener, &executor, handler);
        self.listeners.push(listener);
    }

    pub fn status(&self) -> HttpServerStatus {
        let ServerState { server, counters, under_way, queues, .. } = &*self.shared;
        let (fetchable, fetchable_bytes, fetchable_dropped) = queues.borrow().status();
        let requests_under_way = under_way.borrow().len();
        let mut requests = counters.borrow().clone();
        self.shared.refusals.add_status(&mut requests);
        HttpServerStatus {
            requests_under_way,
            fetchable,
            fetchable_bytes,
            fetchable_dropped,
            ..server.status(requests)
        }
    }
}

impl ConnectorDriver for HttpPorts {
    fn start(&mut self) -> Result<(), String> {
        for (_, port) in self.shared.ports.clone() {
            let refusal = |error| refusal_to_listen(port.name.as_str(), port.listen, &error);
            let listener = match self.bound.iter().position(|(listen, _)| *listen == port.listen) {
                Some(at) => Async::new(self.bound.swap_remove(at).1),
                None => Async::<TcpListener>::bind(port.listen),
            };
            let listener = listener.map_err(refusal)?;
            self.serve(port, listener);
        }
        Ok(())
    }

    fn handle_driver_message(&mut self, _: ConnectorIndex, message: &DriverMessage) {
        match message.get() {
            Some(CommitNotice::Taken { request, taken }) => {
                exchange::taken(&self.shared, *request, taken.clone())
            }
            Some(CommitNotice::Fetchable(value)) => {
                if let Err(why) = self.shared.queues.borrow_mut().push(value) {
                    let text = EventText::new("fetchable", &why.to_string());
                    self.shared.inbox.push(ShellEvent::Alarm { kind: AlarmKind::FetchableDropped, text });
                }
            }
            None => {}
        }
    }

    /// Handles a function's reply to a client, which may have stopped waiting.
    fn handle_reply(&mut self, waiter: &str, value: &TypedValue) {
        if !exchange::replied(&self.shared, waiter, value) {
            self.shared.counters.borrow_mut().replies_unclaimed += 1;
        }
    }

    /// Stops accepting connections and requests. Requests in flight are still answered.
    fn handle_stop(&mut self) {
        self.listeners.clear();
        self.shared.server.stop();
    }

    /// Returns whether a response is still pending. [`ShellEvent::Served`] signals a change.
    fn delays_stop(&self) -> bool {
        self.status().connections_open > 0
    }

    fn add_status(&self, status: &mut HostStatus) {
        status.http.served = self.status();
    }
}

/// The state shared by the server and its tasks, which all run on thread 0.
struct ServerState {
    /// Each port with the index of its connector.
    ports: Vec<(ConnectorIndex, Arc<HttpConfig>)>,
    application: Arc<Application>,
    sizes: SizeLimits,
    boot: u64,
    server: Rc<HttpServer>,
    refusals: Rc<RefusalReporter>,
    /// Weak, because the executor owns the tasks that hold this struct.
    executor: Weak<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    /// The counters of requests since the start of the node.
    counters: RefCell<HttpServerStatus>,
    /// The number of records passed to workers since the start, which is also the next record's number.
    records: Cell<u64>,
    /// The requests in flight, by record number.
    under_way: RefCell<HashMap<u64, exchange::RequestInFlight>>,
    queues: RefCell<PlaygroundEgressQueues>,
}

impl ServerState {
    /// Returns the address to which functions send their reply to an HTTP request. The result is `None` only
    /// if the address's id is too long.
    fn waiter_of(&self, request: u64) -> Option<Address> {
        Address::new(REPLY_TYPE, &format!("{:016x}-{request}", self.boot)).ok()
    }
}

fn refusal_to_listen(name: &str, listen: SocketAddr, error: &io::Error) -> String {
    let help = match error.kind() {
        ErrorKind::AddrInUse if platform().is_contained() => {
            "choose another `port`, or stop the program that is using it"
        }
        ErrorKind::AddrInUse => {
            "choose another `port`, or stop the program that is using it (see `ss -ltnp`)"
        }
        ErrorKind::AddrNotAvailable => "set `address` to one of this board's IP addresses",
        ErrorKind::PermissionDenied => "ports below 1024 need privileges: choose another `port`",
        _ => "choose another `address` or `port`",
    };
    format!("`{name}` cannot listen at {listen}: {error}; {help}")
}

#[cfg(test)]
mod tests;
