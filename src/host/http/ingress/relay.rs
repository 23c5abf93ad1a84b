//! A follower's side of the module's HTTP ports: it passes each connection on to the same port of the leader.
//!
//! ```text
//! client ─▶ follower ── the client's bytes ─▶ leader
//!        ◀─    │     ◀─ the leader's bytes ──
//!              └─ no leader, no way to it, or no room: 503
//! ```
//! The relay parses no HTTP, so every answer but its own 503 comes from the leader, after the commit. The
//! ingress has no use for a client's address, so the relay sends no PROXY line, unlike that of the listener.
//!
//! Invariants:
//! - The relay sends its own response only if it has forwarded no byte of the connection. Otherwise it can
//!   only close the connection.
//! - A forwarded connection is closed when its Raft term ends, and the relay never repeats a request.
//! - Bytes that have waited here for [`WAIT_MAX`] are not passed, because their client may have sent newer
//!   ones through another board.
//! - All forwarded ports together have at most [`CONNECTIONS_MAX`] connections. This also stops a forwarding
//!   loop between followers.
//! - A port is closed while its [route](HttpRoute) is `Closed`.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io::{self, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::status::HttpRelayStatus;
use fogfun_http::server::{CONNECTIONS_MAX, Timeouts, answer};
use fogfun_process::inbox::Inbox;
use rustix::net::sockopt;
use smol::channel::{Receiver, Sender};
use smol::future::{or, yield_now};
use smol::{Async, LocalExecutor, Task, Timer};

use super::refusals::RefusalReporter;
use crate::cluster::routes::{HttpRoute, RouteToLeader};
use crate::connections::accept::serve_clients;
use crate::connections::age::time_since_last_receive;
use crate::connections::relaying::{
    LEADERLESS_TIME_MAX, RelayTimeouts, SEND_BUFFER_BYTES, carry, dial, read,
};
use crate::connections::timeout::timeout;
use crate::event::ShellEvent;

/// The HTTP ports of a follower, on thread 0.
pub(crate) struct HttpRelay {
    ports: Vec<Rc<RelayedPort>>,
    /// The newest routes that the member thread has sent.
    routes: (Sender<Vec<HttpRoute>>, Receiver<Vec<HttpRoute>>),
    counters: Rc<RelayCounters>,
}

/// The counters that all ports share.
struct RelayCounters {
    /// The weak count is the number of connected clients.
    clients: Rc<()>,
    passed: Cell<u64>,
    not_passed: Cell<u64>,
    refusals: RefusalReporter,
}

struct RelayedPort {
    name: String,
    listen: SocketAddr,
    counters: Rc<RelayCounters>,
    route: Cell<HttpRoute>,
    leaderless_since: Cell<Option<Instant>>,
    term: RefCell<Option<LeaderRoute>>,
    socket: RefCell<PortState>,
}

/// The route to the current leader, along which connections are forwarded. Dropping this closes those
/// connections.
struct LeaderRoute {
    route: RouteToLeader,
    /// A channel that carries nothing. Forwarded connections end when it closes.
    end: (Sender<Infallible>, Receiver<Infallible>),
}

enum PortState {
    /// The port is not open. Holds the reason, for `status`.
    Closed(String),
    Open {
        listener: TcpListener,
        _accepting: Task<()>,
    },
}

impl HttpRelay {
    /// `ports` has the name and the address of each port.
    pub(crate) fn new(ports: Vec<(String, SocketAddr)>, main: Arc<Inbox<ShellEvent>>) -> Self {
        let counters = Rc::new(RelayCounters {
            clients: Rc::default(),
            passed: Cell::new(0),
            not_passed: Cell::new(0),
            refusals: RefusalReporter::new(main),
        });
        let port = |(name, listen)| {
            Rc::new(RelayedPort {
                name,
                listen,
                counters: Rc::clone(&counters),
                route: Cell::new(HttpRoute::NoLeader),
                leaderless_since: Cell::new(None),
                term: RefCell::new(None),
                socket: RefCell::new(PortState::Closed("this board is starting".to_owned())),
            })
        };
        let ports = ports.into_iter().map(port).collect();
        Self { ports, routes: smol::channel::bounded(1), counters }
    }

    /// Returns a function by which another thread sets the routes, one for each port.
    pub(crate) fn route_setter(&self) -> Box<dyn Fn(Vec<HttpRoute>) + Send> {
        let sender = self.routes.0.clone();
        Box::new(move |routes| drop(sender.force_send(routes)))
    }

    /// Forwards connections to the leader until the future is dropped, which closes them. The ports stay
    /// open.
    pub(crate) async fn run(&self) -> Infallible {
        let executor = Rc::new(LocalExecutor::new());
        executor.run(self.follow_routes(&executor)).await
    }

    /// Hands over the open ports, with the clients in their backlogs, once this board is the leader.
    pub(crate) fn take_ports(&self) -> Vec<(SocketAddr, TcpListener)> {
        let take = |port: &Rc<RelayedPort>| match port.socket.replace(PortState::Closed(String::new())) {
            PortState::Open { listener, .. } => Some((port.listen, listener)),
            PortState::Closed(_) => None,
        };
        self.ports.iter().filter_map(take).collect()
    }

    /// The routes to the leader for those ports whose clients are being forwarded.
    pub(crate) fn routes(&self) -> impl Iterator<Item = RouteToLeader> {
        self.ports.iter().filter_map(|port| port.current_term()).map(|(route, _)| route)
    }

    pub(crate) fn not_passed(&self) -> u64 {
        self.counters.not_passed.get()
    }

    /// Returns `None` if the module has no HTTP port.
    pub(crate) fn status(&self) -> Option<HttpRelayStatus> {
        let closed = self.ports.iter().filter_map(|port| match &*port.socket.borrow() {
            PortState::Closed(why) => Some(format!("port {} is closed here: {why}", port.listen.port())),
            PortState::Open { .. } => None,
        });
        let (last_refusal, last_refusal_age_ms) = self.counters.refusals.last().unwrap_or_default();
        (!self.ports.is_empty()).then(|| HttpRelayStatus {
            connections_open: Rc::weak_count(&self.counters.clients) as u64,
            connections_max: CONNECTIONS_MAX.get() as u64,
            passed: self.counters.passed.get(),
            not_passed: self.counters.not_passed.get(),
            last_refusal,
            last_refusal_age_ms,
            closed: closed.collect(),
        })
    }

    async fn follow_routes(&self, executor: &Rc<LocalExecutor<'static>>) -> Infallible {
        loop {
            let now = Instant::now();
            let due = self.ports.iter().filter_map(|port| port.follow_route(now, executor)).min();
            let is_due = async {
                due.map_or_else(Timer::never, Timer::at).await;
                None
            };
            let routes = or(async { self.routes.1.recv().await.ok() }, is_due).await;
            for (port, route) in self.ports.iter().zip(routes.unwrap_or_default()) {
                port.route.set(route);
            }
        }
    }
}

impl RelayedPort {
    /// Opens or closes the port, and ends forwarded connections, as the current route to the leader requires.
    /// Returns when to call this again.
    fn follow_route(self: &Rc<Self>, now: Instant, executor: &Rc<LocalExecutor<'static>>) -> Option<Instant> {
        let leaderless_since = self.leaderless_since.take();
        match self.route.get() {
            HttpRoute::To(route) => {
                if self.term.borrow().as_ref().is_none_or(|term| term.route != route) {
                    self.term.replace(Some(LeaderRoute { route, end: smol::channel::bounded(1) }));
                }
            }
            HttpRoute::NoLeader => {
                let since = leaderless_since.unwrap_or(now);
                self.leaderless_since.set(Some(since));
                // Wait before changing anything. If the leader's heartbeat was only late, its clients stay
                // connected. And a board that has just started does not know yet whether another board on
                // this machine needs the port.
                if now < since + LEADERLESS_TIME_MAX {
                    return Some(since + LEADERLESS_TIME_MAX);
                }
                self.term.replace(None);
            }
            HttpRoute::Closed(why) => {
                self.term.replace(None);
                self.socket.replace(PortState::Closed(why.to_owned()));
                return None;
            }
        }
        let error = self.open(executor).err()?;
        self.socket.replace(PortState::Closed(format!("cannot listen at {}: {error}", self.listen)));
        Some(now + LISTEN_AGAIN_AFTER)
    }

    fn open(self: &Rc<Self>, executor: &Rc<LocalExecutor<'static>>) -> io::Result<()> {
        if matches!(*self.socket.borrow(), PortState::Open { .. }) {
            return Ok(());
        }
        let listener = TcpListener::bind(self.listen)?;
        let watched = Async::new(listener.try_clone()?)?;
        let accept = async move || watched.accept().await.map(|(client, _)| client);
        let serving = Rc::clone(self);
        let serve = move |client| Rc::clone(&serving).serve(client);
        let full = Rc::clone(self);
        let on_full = move |client: Async<TcpStream>| {
            full.refuse(
                client.get_ref(),
                &format!("all {CONNECTIONS_MAX} connections of this standby are in use"),
            );
        };
        let clients = &self.counters.clients;
        let _accepting = serve_clients(
            self.name.clone(),
            clients,
            CONNECTIONS_MAX.get(),
            executor,
            accept,
            serve,
            on_full,
        );
        self.socket.replace(PortState::Open { listener, _accepting });
        Ok(())
    }

    async fn serve(self: Rc<Self>, client: Async<TcpStream>) {
        let _late_at_worst = client.get_ref().set_nodelay(true);
        let _larger_at_worst = sockopt::set_socket_send_buffer_size(client.get_ref(), SEND_BUFFER_BYTES);
        let Some(Some(first)) = timeout(Timeouts::default().head, read(&client)).await else { return };
        let Err(why) = self.pass(first, &client).await else { return };
        self.refuse(client.get_ref(), &why);
        // Closing a socket with unread bytes resets it, and the client might then miss the answer.
        let discard = async {
            while read(&client).await.is_some() {
                yield_now().await;
            }
        };
        timeout(WAIT_MAX, discard).await;
    }

    /// Forwards a connection to the leader until it ends. Fails only if the leader received none of its
    /// bytes.
    async fn pass(&self, first: Vec<u8>, client: &Async<TcpStream>) -> Result<(), String> {
        let (route, end) = self.current_term().ok_or("no board is active")?;
        let leader = dial(route, WAIT_MAX).await.map_err(|error| {
            format!("this standby cannot reach the active board at {}: {}", route.to, error.kind())
        })?;
        if end.is_closed() {
            return Err("the active board has changed".to_owned());
        }
        if time_since_last_receive(client.get_ref()) > WAIT_MAX {
            return Err(format!("the request waited at this standby for more than {WAIT_MAX:?}"));
        }
        self.counters.passed.set(self.counters.passed.get() + 1);
        let ended = async {
            let _closed = end.recv().await;
            Ok(())
        };
        let waits = RelayTimeouts { read_max: Some(WAIT_MAX), write_max: Some(Timeouts::default().write) };
        if let Err(error) = or(ended, carry(first, client, &leader, waits)).await {
            self.report(&format!("this standby closed a client's connection: {error}"));
        }
        Ok(())
    }

    /// The route for a new connection, and a channel that closes when the connection must end.
    fn current_term(&self) -> Option<(RouteToLeader, Receiver<Infallible>)> {
        let term = self.term.borrow();
        let term = term.as_ref().filter(|term| self.route.get() == HttpRoute::To(term.route))?;
        Some((term.route, term.end.1.clone()))
    }

    /// Answers with 503, without waiting.
    fn refuse(&self, mut client: &TcpStream, why: &str) {
        self.report(&format!("a client got 503: {why}"));
        let answer = answer::unavailable(why);
        let _best_effort = client.write(answer.as_bytes()).and_then(|_| client.shutdown(Shutdown::Write));
    }

    fn report(&self, text: &str) {
        self.counters.not_passed.set(self.counters.not_passed.get() + 1);
        self.counters.refusals.report(&self.name, text);
    }
}

/// How long a request may wait at a follower. Chosen: time to repeat a SYN, and less than clients wait.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The delay before the next attempt to open a port, after an attempt has failed.
const LISTEN_AGAIN_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
