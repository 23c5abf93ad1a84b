//! The module's HTTP ports, which receive records: handlers of one HTTP server, on thread 0.
//!
//! ```text
//! socket ─→ head ─→ body, bounded ─→ parcel `Take` ─→ worker ─┬─ `Taken`, once committed ─→ 202, or 503
//!                                                             └─ `Replied`, once committed ─→ 200
//! GET /<topic> ←─ queue of the playground's egress ←─ `Fetchable`, once committed
//! ```
//! Invariants:
//! - A record gets 202 only after the worker has reported it as durable. After any other response, or none,
//!   the client may resend the record; with the same idempotency key it still counts once.
//! - Connections, requests in flight and their body bytes are bounded. Any excess gets 503 and is counted.
//!
//! Authentication is left to a proxy, and compression is not supported. `http::server` parses requests and
//! builds responses, without sockets.

mod exchange;
mod parcels;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use smol::{Async, LocalExecutor, Task};

use super::http::Counters;
use super::http_server::{HttpServer, RequestsPerConnection, ResponseBody};
use crate::admin::status::HttpServerStatus;
use crate::connector::{REPLY_TYPE, Taken};
use crate::host::event::Event;
use crate::host::process::inbox::Inbox;
use crate::http::config::{HttpConfig, HttpRole};
use crate::http::server::CONNECTIONS_MAX;
use crate::http::server::queues::Queues;
use crate::module::Application;
use crate::value::{Address, TypedValue};

pub use parcels::start;

pub struct HttpPorts {
    shared: Rc<Shared>,
    listeners: Vec<Task<()>>,
}

impl HttpPorts {
    /// Creates a server that is not listening yet. `boot` distinguishes this start's requests from earlier
    /// ones.
    pub fn new(
        application: Arc<Application>,
        boot: u64,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: Arc<Inbox<Event>>,
    ) -> Self {
        let topics = application.http.iter().find_map(|config| match &config.role {
            HttpRole::PlaygroundEgress { topics } => Some(topics.as_slice()),
            HttpRole::Ingress(_) => None,
        });
        let queues = Queues::new(topics.unwrap_or_default());
        let shared = Shared {
            ports: application.of_kind(),
            application,
            boot,
            server: HttpServer::new(CONNECTIONS_MAX, RequestsPerConnection::Many, &inbox),
            executor: Rc::downgrade(executor),
            inbox,
            counters: ServedCounters::default(),
            records: Cell::new(0),
            under_way: RefCell::new(BTreeMap::new()),
            queues: RefCell::new(queues),
        };
        Self { shared: Rc::new(shared), listeners: Vec::new() }
    }

    fn open_ports(&mut self) -> Result<(), String> {
        let configs = self.shared.application.http.clone();
        for config in configs {
            let (name, listen) = (config.name.clone(), config.listen);
            let listener = bind(listen).map_err(|error| refusal_to_listen(name.as_str(), listen, &error))?;
            self.serve(config.config, listener);
        }
        Ok(())
    }

    fn serve(&mut self, config: Arc<HttpConfig>, listener: Async<TcpListener>) {
        log::info!("{}: listening on {}", config.name, config.listen);
        let Some(executor) = self.shared.executor.upgrade() else { return };
        let (name, shared) = (config.name.clone(), Rc::clone(&self.shared));
        let handler =
            async move |request| exchange::answer(&shared, &config, request).await.map(ResponseBody::Whole);
        let listener = self.shared.server.serve(name.as_str(), listener, &executor, handler);
        self.listeners.push(listener);
    }

    /// Handles a worker's report that a record was accepted, repeated or refused.
    pub fn taken(&mut self, request: u64, taken: Taken) {
        exchange::taken(&self.shared, request, taken);
    }

    /// Handles a function's reply to a client, which may have stopped waiting.
    pub fn replied(&mut self, waiter: &str, value: TypedValue) {
        let request = self.shared.request_of(waiter);
        if !request.is_some_and(|request| exchange::replied(&self.shared, request, value)) {
            Counters::add(&self.shared.counters.replies_unclaimed, 1);
        }
    }

    /// Queues a record for the playground's egress. On an error the record is dropped and counted.
    pub fn fetchable(&mut self, value: &TypedValue) -> Result<(), String> {
        self.shared.queues.borrow_mut().push(value)
    }

    /// Stops accepting connections and requests. Requests in flight are still answered.
    pub fn stop(&mut self) {
        self.listeners.clear();
        self.shared.server.stop();
    }

    /// After [`stop`](Self::stop), returns whether a response is still pending. [`Event::Served`] signals a
    /// change.
    pub fn is_busy(&self) -> bool {
        0 < self.shared.server.status().connections_open
    }

    pub fn status(&self) -> HttpServerStatus {
        let Shared { server, counters, under_way, queues, .. } = &*self.shared;
        let (fetchable, fetchable_bytes, fetchable_dropped) = queues.borrow().status();
        HttpServerStatus {
            requests: counters.requests.get(),
            requests_under_way: under_way.borrow().len(),
            accepted: counters.accepted.get(),
            repeated: counters.repeated.get(),
            replied: counters.replied.get(),
            fetched: counters.fetched.get(),
            refused: counters.refused.get(),
            unavailable: counters.unavailable.get(),
            answers_unheard: counters.answers_unheard.get(),
            replies_unclaimed: counters.replies_unclaimed.get(),
            fetchable,
            fetchable_bytes,
            fetchable_dropped,
            ..server.status()
        }
    }
}

/// The state shared by the server and its tasks, which all run on thread 0.
struct Shared {
    /// Each port with the index of its connector.
    ports: Vec<(usize, Arc<HttpConfig>)>,
    application: Arc<Application>,
    boot: u64,
    server: Rc<HttpServer>,
    /// Weak, because the executor owns the tasks that hold this struct.
    executor: Weak<LocalExecutor<'static>>,
    inbox: Arc<Inbox<Event>>,
    counters: ServedCounters,
    /// The number of records passed to workers since the start, which is also the next record's number.
    records: Cell<u64>,
    /// The requests in flight, by record number.
    under_way: RefCell<BTreeMap<u64, exchange::UnderWay>>,
    queues: RefCell<Queues>,
}

impl Shared {
    /// Returns the address to which functions reply for a request. `None` only if the id were too long.
    fn waiter_of(&self, request: u64) -> Option<Address> {
        Address::new(REPLY_TYPE, &format!("{:016x}-{request}", self.boot)).ok()
    }

    /// Returns the request that a reply address stands for, unless it is from an earlier start.
    fn request_of(&self, waiter: &str) -> Option<u64> {
        let (boot, request) = waiter.split_once('-')?;
        (boot == format!("{:016x}", self.boot)).then(|| request.parse().ok()).flatten()
    }
}

/// Counters since the start of the node.
#[derive(Default)]
struct ServedCounters {
    requests: Cell<u64>,
    accepted: Cell<u64>,
    repeated: Cell<u64>,
    replied: Cell<u64>,
    fetched: Cell<u64>,
    /// Requests rejected because of a client error.
    refused: Cell<u64>,
    /// Requests answered with 503.
    unavailable: Cell<u64>,
    /// Records whose client had disconnected before the commit.
    answers_unheard: Cell<u64>,
    /// Replies for which no client was waiting.
    replies_unclaimed: Cell<u64>,
}

fn bind(listen: SocketAddr) -> io::Result<Async<TcpListener>> {
    Async::new(TcpListener::bind(listen)?)
}

fn refusal_to_listen(name: &str, listen: SocketAddr, error: &io::Error) -> String {
    let help = match error.kind() {
        ErrorKind::AddrInUse => "choose another `port`, or stop the process that uses it (see `ss -ltnp`)",
        ErrorKind::AddrNotAvailable => "set `address` to one of this board's IP addresses",
        ErrorKind::PermissionDenied => "ports below 1024 need privileges: choose another `port`",
        _ => "choose another `address` or `port`",
    };
    format!("`{name}` cannot listen at {listen}: {error}; {help}")
}

#[cfg(test)]
mod tests;
