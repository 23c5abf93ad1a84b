//! Idle connections, per endpoint and origin. The most recent is reused first, so that surplus ones expire.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use fogfun_core::remote::call::EndpointIndex;
use fogfun_core::remote::url::{ServerAddress, Url};

use super::connection::Connection;

/// A connection's server, and the endpoint whose credentials it uses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PoolKey {
    endpoint: EndpointIndex,
    tls: bool,
    server: ServerAddress,
}

impl PoolKey {
    pub(super) fn new(endpoint: EndpointIndex, url: &Url) -> Self {
        Self { endpoint, tls: url.tls, server: url.server.clone() }
    }
}

/// The idle connections, and the number of those in use.
pub(super) struct ConnectionPool {
    origins: RefCell<BTreeMap<PoolKey, OriginConnections>>,
    /// The most idle connections for all origins together.
    idle_max: u64,
}

/// The connections of one origin. Removed when it has none.
#[derive(Default)]
struct OriginConnections {
    under_way: usize,
    idle: Vec<(Instant, Connection)>,
}

/// A permit for one connection, held during a request.
pub(super) struct ConnectionPermit {
    pool: Rc<ConnectionPool>,
    origin: PoolKey,
    connections_max: usize,
    /// Whether this connection is in excess of the endpoint's `pool_size`.
    pub(super) is_beyond: bool,
}

impl ConnectionPool {
    /// Creates a pool whose idle connections may use at most a quarter of `open_files_max`, so that file
    /// descriptors remain for busy ones.
    pub(super) fn new(open_files_max: u64) -> Self {
        Self { origins: RefCell::default(), idle_max: open_files_max / 4 }
    }

    pub(super) fn enter(self: &Rc<Self>, origin: PoolKey, connections_max: usize) -> ConnectionPermit {
        let mut origins = self.origins.borrow_mut();
        let connections = origins.entry(origin.clone()).or_default();
        connections.under_way += 1;
        let is_beyond = connections.under_way > connections_max;
        ConnectionPermit { pool: Rc::clone(self), origin, connections_max, is_beyond }
    }

    pub(super) fn close_idle(&self) {
        for connections in self.origins.borrow_mut().values_mut() {
            connections.idle.clear();
        }
    }

    /// Closes expired idle connections. Returns when the next one expires.
    pub(super) fn close_expired(&self, now: Instant) -> Option<Instant> {
        let mut origins = self.origins.borrow_mut();
        for connections in origins.values_mut() {
            connections.idle.retain(|(until, connection)| now < *until && !connection.sender.is_closed());
        }
        origins.retain(|_, connections| !connections.is_empty());
        origins.values().flat_map(|connections| &connections.idle).map(|(until, _)| *until).min()
    }
}

impl OriginConnections {
    fn is_empty(&self) -> bool {
        self.under_way == 0 && self.idle.is_empty()
    }
}

impl ConnectionPermit {
    /// Takes an idle connection that is not known to be closed.
    pub(super) fn reuse(&self, now: Instant) -> Option<Connection> {
        let mut origins = self.pool.origins.borrow_mut();
        let idle = &mut origins.get_mut(&self.origin)?.idle;
        while let Some((until, connection)) = idle.pop() {
            if now < until && !connection.sender.is_closed() {
                return Some(connection);
            }
        }
        None
    }

    /// Returns the connection to the pool, where it may stay until `expiry`.
    pub(super) fn keep(self, connection: Connection, expiry: Instant) {
        let mut origins = self.pool.origins.borrow_mut();
        let idle: usize = origins.values().map(|connections| connections.idle.len()).sum();
        if (idle as u64) < self.pool.idle_max
            && let Some(connections) = origins.get_mut(&self.origin)
            && connections.under_way + connections.idle.len() <= self.connections_max
        {
            connections.idle.push((expiry, connection));
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut origins = self.pool.origins.borrow_mut();
        if let Some(connections) = origins.get_mut(&self.origin) {
            connections.under_way -= 1;
            if connections.is_empty() {
                origins.remove(&self.origin);
            }
        }
    }
}
