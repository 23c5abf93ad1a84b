//! The listener: an MQTT server inside the node. It acknowledges a record once that is committed to disk.
//!
//! ```text
//! PUBLISH ─▶ client ─▶ dispatcher ─▶ each ingress that takes the topic ─▶ functions ─▶ egress ─▶ dispatcher
//!                         └─▶ queue of each subscriber ─▶ commit ─▶ PUBLISH
//! ```
//! It is one [`Connector`] for all clients, on worker 0, whose thread has the sockets. So one commit and one
//! fsync serve all clients, and records have one order. The ingresses and egresses at the listener stay on
//! the workers that own their names, and exchange records with it as messages.
//!
//! | module | has |
//! |---|---|
//! | `server` | the wiring of all parts below |
//! | `hub` | the sites, and the other clients with declared sessions |
//! | `routing` | the way of a record to all that receive it |
//! | `sessions` | each client's connection, filters and queue |
//! | `wire` | the packets, and a connection until it has a session |
//! | `records` | the records in memory |
//!
//! Each of these uses only those below it. The files beside them have the settings (`config`, `declarations`,
//! `access`), what is stored (`storage_format`, `retained`, `lost_queues`), and what all parts use during a
//! call (`context`).
//!
//! Invariant: an acknowledgement or a record is sent only after the changes that it confirms are committed. A
//! client's record with QoS 0 confirms nothing, so it is sent at once.
//!
//! The listener knows nothing of sockets, passwords or the cluster.
//! docs/internals/decisions/0022-the-listener.md gives the reasons.

mod access;
mod client_faults;
mod client_list;
mod config;
mod context;
mod declarations;
mod disk_bound;
mod filter_tree;
mod hub;
pub mod io;
mod lost_queues;
mod records;
mod retained;
mod routing;
mod server;
mod sessions;
mod status;
mod storage_format;
mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use access::{AccessError, AccessList};
pub use config::{
    DECLARED_SESSIONS_MAX, HOME_ID, ListenerConfig, NAME, PACKET_BYTES_DEFAULT, TlsConfig, WebSocketConfig,
};
use context::{ListenerContext, ListenerState};
pub use declarations::{DeclaredSession, SiteUsersDeclaration};
use embassy_time::{Duration, Instant};
pub use filter_tree::is_filter;
use fogfun_core::admin::{
    ClientEntry, ClientQuery, ConnectionStatus, ConnectorStatus, LISTENER_NAME, ListenerStatus, WorkerStatus,
};
use fogfun_core::connector::io::ClockSyncStatus;
use fogfun_core::connector::io::{ConnectorInput, ConnectorNotice, DriverMessage, SessionStart};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorConfig, ConnectorRole, ConnectorStart, MemoryUse, OutboxPolicy,
    OutgoingValue, SendError, WorkerApi,
};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::TypeName;
use io::{ListenerInput, SocketCommand};
pub use lost_queues::LostQueue;
pub(super) use records::record;
use records::record::{POSTED_TYPES, Record};
pub use retained::StoredRetained;
use routing::connectors::SubscribedConnectors;
use server::Server;
use sessions::session::Session;
pub use storage_format::CLIENT_ID_BYTES_MAX;
pub use wire::address_check::is_address_check;

impl ConnectorConfig for ListenerConfig {
    fn name(&self) -> &TypeName {
        &NAME
    }

    fn home_id(&self) -> &str {
        HOME_ID
    }

    fn role(&self) -> ConnectorRole {
        ConnectorRole::Listener
    }

    fn posted_types(&self) -> &'static [&'static str] {
        &POSTED_TYPES
    }

    fn place(&self) -> String {
        self.addresses()[0].to_string()
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        Some(OutboxPolicy {
            orders_by_sender: false,
            has_expiring_backlog: false,
            outbox_owner: None,
            order_key: None,
            skips_message_ids: false,
            answers_questions: false,
            takes_requests: false,
            rate_interval: std::time::Duration::ZERO,
        })
    }

    fn open(self: Arc<Self>, _: Instant, start: ConnectorStart<'_>) -> Box<dyn Connector> {
        let is_outdated = matches!(start.start, SessionStart::Clean | SessionStart::Alone { is_clean: true });
        Box::new(ListenerConnector::new(self, &start, ListenerPhase::Unread { is_outdated, users: None }))
    }

    /// Opens the listener although its stored data is damaged. It then only forwards QoS 0 between its
    /// clients.
    fn open_without_storage(self: Arc<Self>, start: ConnectorStart<'_>) -> Option<Box<dyn Connector>> {
        let mut listener =
            ListenerConnector::new(self, &start, ListenerPhase::Unread { is_outdated: false, users: None });
        listener.state.is_damaged = true;
        Some(Box::new(listener))
    }
}

struct ListenerConnector {
    server: Server,
    state: ListenerState,
    phase: ListenerPhase,
    /// The inputs since the last call of `flush`.
    inputs: Vec<ListenerInput>,
}

enum ListenerPhase {
    /// The listener has not read its stored sessions yet. `users` is `None` until the I/O layer sends them.
    Unread {
        is_outdated: bool,
        users: Option<Arc<BTreeSet<String>>>,
    },
    /// Before it accepts clients, the listener delivers the retained values to the ingresses' new topic
    /// filters.
    Retained,
    Serving,
    /// The node is stopping. Pending acknowledgements are sent until `deadline`, and queued records until
    /// `drain_until`.
    Stopping {
        drain_until: Option<Instant>,
        deadline: Instant,
    },
    /// The listener has closed all connections. If `has_served`, it still queues records for persistent
    /// sessions.
    Stopped {
        has_served: bool,
    },
}

impl Connector for ListenerConnector {
    fn handle_input(&mut self, now: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Committed { epoch } => {
                self.state.committed = epoch;
                self.state.retained.on_committed(epoch);
                self.server.dispatcher.on_committed();
                self.server.sessions.touch_awaiting();
            }
            ConnectorInput::Notice(ConnectorNotice::Intake { of, is_closed }) => {
                self.server.dispatcher.connectors.on_intake(of, is_closed)
            }
            ConnectorInput::Notice(ConnectorNotice::Clock(clock))
                if clock.source != ClockSyncStatus::Guess =>
            {
                self.state.clock = Some(clock);
                self.server.sessions.touch_blocked();
            }
            ConnectorInput::Notice(ConnectorNotice::DiskFree { bytes }) => {
                self.state.queues_on_disk.update(self.server.sessions.usage().stored, bytes);
                self.state.retained_on_disk.update(self.state.status.retained_bytes, bytes);
            }
            ConnectorInput::Notice(ConnectorNotice::Hold(hold)) => self.server.catch_up.on_hold(hold),
            ConnectorInput::Notice(ConnectorNotice::LossAccepted) => {
                self.inputs.push(ListenerInput::LossAccepted)
            }
            ConnectorInput::Notice(ConnectorNotice::Frozen) => {
                self.server.catch_up.on_freeze(now, &self.server.sessions)
            }
            ConnectorInput::Stop { deadline } => {
                self.server.begin_stop();
                self.phase = match self.has_served() {
                    true => ListenerPhase::Stopping {
                        drain_until: Some(deadline.min(now + DRAIN_TIMEOUT)),
                        deadline,
                    },
                    false => ListenerPhase::Stopped { has_served: false },
                };
            }
            _ => {}
        }
    }

    fn handle_driver_message(&mut self, message: &DriverMessage, _: &mut dyn WorkerApi) {
        let Some(inputs) = message.get::<Vec<ListenerInput>>() else {
            unreachable!("the driver sends only inputs")
        };
        for input in inputs {
            match (input, &mut self.phase) {
                (ListenerInput::Users(names), ListenerPhase::Unread { users, .. }) => {
                    *users = Some(Arc::clone(names))
                }
                (ListenerInput::Access(access), _) => self.state.access = Some(Arc::clone(access)),
                _ => self.inputs.push(input.clone()),
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let due = match self.phase {
            ListenerPhase::Unread { .. } | ListenerPhase::Retained => {
                [self.state.retry_at, self.state.lazy_due, None]
            }
            ListenerPhase::Serving => [self.state.retry_at, self.state.lazy_due, self.server.poll_timeout()],
            ListenerPhase::Stopping { drain_until, deadline } => [drain_until, Some(deadline), None],
            ListenerPhase::Stopped { .. } => return None,
        };
        due.into_iter().flatten().min()
    }

    fn flush(&mut self, now: Instant, worker: &mut dyn WorkerApi) {
        let Self { server, state, phase, inputs } = self;
        let mut context = ListenerContext { now, worker: worker.posts(), state };
        if matches!(phase, ListenerPhase::Unread { .. } | ListenerPhase::Retained) {
            phase.begin(server, &mut context);
        }
        if !matches!(phase, ListenerPhase::Unread { .. } | ListenerPhase::Retained) {
            server.resume(&mut context);
            inputs.drain(..).for_each(|input| server.handle_input(input, &mut context));
            if matches!(phase, ListenerPhase::Stopped { .. }) {
                server.close_all(&mut context);
            }
            server.serve(&mut context);
            phase.end(server, &mut context);
        }
        let is_stopped = matches!(phase, ListenerPhase::Stopped { .. });
        if context.state.lazy_due.take_if(|due| *due <= now || is_stopped).is_some() {
            context.worker.commit();
        }
        // Readings that wait for a late commit must not keep the publishers paused.
        if server.dispatcher.is_congested() {
            context.awaited();
        }
        context.finish();
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        _: OutgoingValue<'_>,
        _: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        Err(SendError::Unfit("the listener accepts records only from its egresses".to_owned()))
    }

    fn handle_posted(&mut self, now: Instant, posted: &Envelope, worker: &mut dyn WorkerApi) {
        let Some((record, purpose)) = Record::from_message(posted) else {
            unreachable!("the caller checked that the message holds a posted record")
        };
        let mut context = ListenerContext { now, worker: worker.posts(), state: &mut self.state };
        self.server.take_result(record, purpose, &mut context);
    }

    fn cut(&mut self, _: Epoch, _: &mut FrameBuilder) {
        self.state.lazy_due = None;
    }

    fn condition(&self) -> ConnectorCondition {
        let waiting = self.server.dispatcher.waiting_bytes();
        ConnectorCondition {
            bytes: MemoryUse { all: waiting, held: 0, outbox: waiting },
            is_dirty: false,
            is_away: !self.is_open(),
            is_closed: !self.is_open(),
            delays_stop: !matches!(self.phase, ListenerPhase::Stopped { .. }),
        }
    }

    fn awaited(&self) -> Option<&'static str> {
        let is_awaited = !self.has_served() || self.server.catch_up.awaits_client();
        is_awaited.then_some("the clients that were connected")
    }

    fn unsent(&self) -> u64 {
        self.server.dispatcher.waiting() as u64
    }

    fn queued_for(&self, name: &str) -> u64 {
        hub::operator::named(name, &self.server.sessions).map(|session| session.queue.records()).sum()
    }

    fn clients(&self, query: &ClientQuery) -> Vec<ClientEntry> {
        client_list::list(&self.server.sessions, query)
    }

    fn end_queues(&mut self, now: Instant, name: &str, worker: &mut dyn WorkerApi) -> Result<(), String> {
        let mut context = ListenerContext { now, worker: worker.posts(), state: &mut self.state };
        self.server.end_named(name, &mut context)
    }

    fn add_progress(&self, now: Instant, worker: &mut WorkerStatus) {
        worker.queues.extend(status::collect_subscribers(now, &self.server, &self.state));
        worker.refusals.push(self.state.outcomes.status(now, LISTENER_NAME));
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let listener = Some(Box::new(self.listener_status()));
        Some(ConnectorStatus {
            connection: ConnectionStatus::Connected,
            away_since_ms: None,
            published: 0,
            listener,
            ..general
        })
    }
}

impl ListenerConnector {
    fn new(config: Arc<ListenerConfig>, start: &ConnectorStart<'_>, phase: ListenerPhase) -> Self {
        let server = Server::new(SubscribedConnectors::new(start.module), start.seed);
        Self { server, state: ListenerState::new(config), phase, inputs: Vec::new() }
    }

    /// Whether the listener can accept results from egresses: it has read all subscriptions, and storage is
    /// intact.
    fn is_open(&self) -> bool {
        self.has_served() && !self.state.is_damaged
    }

    fn has_served(&self) -> bool {
        matches!(
            self.phase,
            ListenerPhase::Serving
                | ListenerPhase::Stopping { .. }
                | ListenerPhase::Stopped { has_served: true }
        )
    }

    fn listener_status(&self) -> ListenerStatus {
        let mut status = status::collect(&self.server, &self.state);
        status.is_serving = matches!(self.phase, ListenerPhase::Serving);
        if self.is_open() {
            let Server { hub, sessions, dispatcher, .. } = &self.server;
            status.sites = hub.sites_status(sessions, dispatcher, &self.state);
        }
        status
    }
}

impl ListenerPhase {
    /// Performs the startup steps that are possible now: reads the stored sessions, delivers retained values
    /// to new filters of ingresses, and then begins to accept clients.
    fn begin(&mut self, server: &mut Server, context: &mut ListenerContext<'_>) {
        context.state.retry_at = None;
        if context.state.config.access_file.is_some() && context.state.access.is_none() {
            return;
        }
        if context.state.is_damaged {
            *self = Self::Serving;
            return context.state.wire.push(SocketCommand::Ready);
        }

        if let Self::Unread { is_outdated, users } = self {
            if context.state.config.sites.is_some() && users.is_none() {
                return;
            }
            if server.recover(*is_outdated, context).is_some() {
                if let Some(users) = users {
                    hub::users::follow(users, server, context);
                }
                *self = Self::Retained;
            }
        }

        if matches!(self, Self::Retained) && server.dispatcher.connectors.read_retained(context) {
            *self = Self::Serving;
            context.state.wire.push(SocketCommand::Ready);
            if !server.dispatcher.roster.is_empty() {
                server.dispatcher.roster.begin_wait(context.now);
                server.dispatcher.missed.begin();
            }
            context.worker.notify(ConnectorNotice::ExchangeServes);
        }
    }

    /// Closes all connections of a stopping listener, once their acknowledgements and queued records are sent
    /// or their time is up.
    fn end(&mut self, server: &mut Server, context: &mut ListenerContext<'_>) {
        let Self::Stopping { drain_until, deadline } = self else { return };
        drain_until.take_if(|due| *due <= context.now);
        let is_draining = drain_until.is_some();
        let waits = |session: &Session| {
            session.connection.as_ref().is_some_and(|connection| {
                connection.awaits_commit() || is_draining && !session.queue.is_empty()
            })
        };
        if context.now >= *deadline || !server.sessions.iter().any(waits) {
            server.close_all(context);
            *self = Self::Stopped { has_served: true };
        }
    }
}

/// How long a stop waits for subscribers to receive their queued records.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
