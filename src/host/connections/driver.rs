//! The driver trait: the code on thread 0 that owns the sockets of one kind of ingress or egress.
//!
//! A driver and its [connectors](fogfun_core::connector) exchange driver messages (in-memory values of any
//! type). The driver pushes [`ShellEvent::DriverMessage`] into the inbox, or returns a driver message from
//! [`ConnectorDriver::receive`]. It gets those that a connector passes to
//! [`send_after_commit`](fogfun_core::connector::WorkerApi::send_after_commit) or
//! [`send_now`](fogfun_core::connector::WorkerApi::send_now).

use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context;

use fogfun_core::admin::status::HostStatus;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::limits::SizeLimits;
use fogfun_core::value::TypedValue;
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::ConnectorIndex;
use smol::LocalExecutor;

use super::reactor::Reactor;
use crate::event::ShellEvent;

/// What a driver is created with.
pub struct DriverContext<'a> {
    pub application: &'a Arc<Application>,
    /// This board's size limits. If another board in the cluster has lower ones, the worker enforces those.
    pub sizes: SizeLimits,
    /// A random number that identifies this run of the node.
    pub boot: u64,
    /// Runs the driver's tasks.
    pub executor: &'a Rc<LocalExecutor<'static>>,
    pub inbox: &'a Arc<Inbox<ShellEvent>>,
    /// The HTTP ports that this board already opened while it was a follower, each with its address from the
    /// module.
    pub http_ports: &'a [(SocketAddr, TcpListener)],
}

/// The sockets of all connectors of one kind.
#[expect(unused_variables, reason = "the names document the parameters")]
pub trait ConnectorDriver {
    /// Opens the sockets and spawns the tasks, for outgoing connections too. An error aborts the node's
    /// start. An offline command does not call this.
    fn start(&mut self) -> Result<(), String>;

    /// Handles a message from `connector`. Each driver sees all
    /// such messages, and ignores those of other types than its own.
    fn handle_driver_message(&mut self, connector: ConnectorIndex, message: &DriverMessage);

    /// Handles a function's committed reply to the client that waits under the id `waiter`.
    fn handle_reply(&mut self, waiter: &str, value: &TypedValue) {}

    /// For a driver without tasks: returns whether [`receive`](Self::receive) has work. If not, arranges for
    /// the caller to be woken when input arrives: through `reactor`, or else through smol's reactor.
    fn poll_readable(&mut self, context: &mut Context<'_>, reactor: Option<&Reactor>) -> bool {
        false
    }

    /// Reads the sockets, once per iteration of the event loop. Returns what was read as a driver message for
    /// a connector on worker 0.
    fn receive(&mut self) -> Option<(ConnectorIndex, DriverMessage)> {
        None
    }

    /// Writes to the sockets, at the end of each iteration of the event loop.
    fn flush(&mut self) {}

    /// The node is stopping: the driver stops accepting records. Its connectors may still send it driver
    /// messages afterwards.
    fn handle_stop(&mut self) {}

    /// Whether a stopping node must still wait for the driver. [`ShellEvent::Served`] signals a change.
    fn delays_stop(&self) -> bool {
        false
    }

    fn add_status(&self, status: &mut HostStatus) {}
}
