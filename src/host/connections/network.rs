//! The connections to brokers: one socket for each connection that a connector asks for.
//!
//! A task per connection opens the socket (TCP, then TLS). The shell itself waits for input
//! ([`BrokerConnections::poll_readable`]), reads it ([`BrokerConnections::receive`]) and passes it to the
//! connector. Writes are collected during the shell's turn, and [`BrokerConnections::flush`] writes them
//! together; the task writes whatever would block. Each `Connect` is answered by at most one `Connected` and
//! exactly one `Disconnected`.
//!
//! Bounds: reading pauses while the connector's worker has `RECEIVED_BYTES_UNDER_WAY_MAX` unprocessed bytes.
//! If more than [`OUTGOING_BYTES_MAX`] wait for the broker, the connection is closed and the connector
//! reconnects.

mod connection;

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context;

use bytes::Bytes;
use fogfun_core::connector::io::ConnectTarget;
use fogfun_core::limits::SizeLimits;
use fogfun_mqtt::client::session::ConnectionNumber;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::ConnectorIndex;
use smol::{LocalExecutor, Task};

use self::connection::{Connection, READ_BYTES};
pub(crate) use self::connection::{open, open_peer, peer_of_session, read_password};
use super::reactor::Reactor;
use crate::event::ShellEvent;

/// The most bytes that may wait for a broker to read them. Beyond that, the connection is closed and counted.
/// It holds the largest record of any board.
pub const OUTGOING_BYTES_MAX: usize = SizeLimits::HIGHEST.value_bytes + 1024 * 1024;

pub struct BrokerConnections {
    /// Each MQTT session's broker.
    brokers: Vec<ConnectTarget>,
    executor: Rc<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    /// The shared read buffer. It holds no data between calls.
    buffer: Vec<u8>,
    entries: BTreeMap<(ConnectorIndex, ConnectionNumber), ConnectionEntry>,
    /// The connections that have input, which [`receive`](Self::receive) reads next.
    readable: VecDeque<(ConnectorIndex, ConnectionNumber)>,
    /// The connections for which [`flush`](Self::flush) must write queued bytes, or send a TCP ACK for
    /// received ones.
    touched: Vec<(ConnectorIndex, ConnectionNumber)>,
    /// Connections closed because they exceeded [`OUTGOING_BYTES_MAX`].
    pub closed_for_not_reading: u64,
}

struct ConnectionEntry {
    connection: Rc<Connection>,
    /// Dropping it ends the task.
    _task: Task<()>,
}

impl BrokerConnections {
    pub fn new(
        brokers: Vec<ConnectTarget>,
        executor: Rc<LocalExecutor<'static>>,
        inbox: Arc<Inbox<ShellEvent>>,
    ) -> Self {
        Self {
            brokers,
            executor,
            inbox,
            buffer: vec![0; READ_BYTES],
            entries: BTreeMap::new(),
            readable: VecDeque::new(),
            touched: Vec::new(),
            closed_for_not_reading: 0,
        }
    }

    pub fn connect(&mut self, connector: ConnectorIndex, number: ConnectionNumber) {
        let Some(broker) = self.brokers.get(connector.0) else {
            unreachable!("workers connect only sessions that the module declares")
        };
        self.open(connector, number, broker.clone());
    }

    pub fn open(&mut self, connector: ConnectorIndex, number: ConnectionNumber, peer: ConnectTarget) {
        let connection = Rc::new(Connection::default());
        let inbox = Arc::clone(&self.inbox);
        let post = move |input| inbox.push(ShellEvent::Network { connector, input });
        let drive = connection::drive(Rc::clone(&connection), peer, number, post);
        let task = self.executor.spawn(drive);
        self.entries.insert((connector, number), ConnectionEntry { connection, _task: task });
    }

    /// Returns whether a connection has input. If not, input wakes the caller: through `reactor`, or else
    /// through smol's reactor.
    pub fn poll_readable(&mut self, context: &mut Context<'_>, reactor: Option<&Reactor>) -> bool {
        for (name, entry) in &self.entries {
            if !self.readable.contains(name) && entry.connection.poll_readable(context, reactor) {
                self.readable.push_back(*name);
            }
        }
        !self.readable.is_empty()
    }

    /// Returns the next input that [`poll_readable`](Self::poll_readable) has found: one read per connection.
    pub fn receive(&mut self) -> Option<(ConnectorIndex, ConnectionNumber, Bytes)> {
        loop {
            let name = self.readable.pop_front()?;
            let Some(ConnectionEntry { connection, .. }) = self.entries.get(&name) else { continue };
            let Some(bytes) = connection.receive(&mut self.buffer) else { continue };
            if connection.touch() {
                self.touched.push(name);
            }
            return Some((name.0, name.1, bytes));
        }
    }

    /// Queues bytes for [`flush`](Self::flush). Does nothing if the connection is closed.
    pub fn transmit(&mut self, connector: ConnectorIndex, number: ConnectionNumber, bytes: Bytes) {
        if let Some(entry) = self.entries.get(&(connector, number)) {
            if entry.connection.queue(bytes) {
                self.touched.push((connector, number));
            }
            if entry.connection.outgoing_bytes() > OUTGOING_BYTES_MAX && entry.connection.give_up() {
                self.closed_for_not_reading += 1;
            }
        }
    }

    /// Closes the connection once all queued bytes are written.
    pub fn close(&mut self, connector: ConnectorIndex, number: ConnectionNumber) {
        if let Some(entry) = self.entries.get(&(connector, number)) {
            entry.connection.close();
        }
    }

    /// Notes that the worker has processed this many received bytes. Reading pauses while too many are
    /// unprocessed.
    pub fn taken(&mut self, connector: ConnectorIndex, number: ConnectionNumber, bytes: usize) {
        if let Some(entry) = self.entries.get(&(connector, number)) {
            entry.connection.taken(bytes);
        }
    }

    /// Pauses or resumes reading from a connector's sockets.
    pub fn read(&mut self, connector: ConnectorIndex, is_wanted: bool) {
        for ((_, _), entry) in self.entries.iter().filter(|((of, _), _)| *of == connector) {
            entry.connection.hold(!is_wanted);
        }
    }

    /// Removes a connection after its `Disconnected` was posted.
    pub fn forget(&mut self, connector: ConnectorIndex, number: ConnectionNumber) {
        self.entries.remove(&(connector, number));
    }

    /// Writes as many queued bytes as the sockets accept without blocking.
    pub fn flush(&mut self) {
        for name in self.touched.drain(..) {
            if let Some(entry) = self.entries.get(&name) {
                entry.connection.flush();
            }
        }
    }

    /// Bytes that wait for brokers to read.
    pub fn outgoing_bytes(&self) -> usize {
        self.entries.values().map(|entry| entry.connection.outgoing_bytes()).sum()
    }
}

#[cfg(test)]
mod tests;
