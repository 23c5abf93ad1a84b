//! The listener's sockets, on thread 0. They have their own epoll and no task, so a loop turn costs the same
//! with a thousand idle clients as with none.
//!
//! ```text
//! accept, read, decrypt, unframe ─▶ one driver message a turn ─▶ listener ─▶ one write for each socket
//! `Admit` ─▶ the thread that checks passwords ─▶ the leadership check ─▶ `Admitted`
//! ```
//! This module parses no MQTT and decides nothing about it. It bounds the number of connections, and the
//! bytes that a turn reads. On a follower, the [`relay`] owns the ports instead.

mod admissions;
mod files;
mod logins;
mod ports;
pub mod relay;
mod socket;
mod tls;
mod transfers;
mod web_socket;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context;
use std::time::Instant;

use admissions::ConnectMonitor;
use bytes::Bytes;
use files::{WatchedFiles, read_access_list, read_users, trouble};
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::status::HostStatus;
use fogfun_core::connector::io::{ConnectionNumber, DriverMessage};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_module::users::PasswordFile;
use fogfun_mqtt::listener::ListenerConfig;
use fogfun_mqtt::listener::io::{ClientRoute, ListenerInput, SocketCommand};
use fogfun_process::clock::ClockAnchor;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::ConnectorIndex;
use logins::LoginThread;
use ports::{AcceptedConnection, Transport};
pub use ports::{Ports, files_needed, lack_of_files, remedy, remedy_for_tls, remedy_for_web_socket};
use relay::{ProxyLine, RelayState};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustls::ServerConfig;
use smol::{Async, LocalExecutor, Task};
use socket::{BackpressureChange, ClientSocket, Framing, PeerKind};
pub use tls::{CertificateError, server_config};
use tls::{HUNG_UP, TlsCloseReason, TlsConnection};
use transfers::WriteProgressMonitor;

use super::age;
use super::driver::{ConnectorDriver, DriverContext};
use super::reactor::Reactor;
use crate::event::ShellEvent;

/// Returns the driver, if the module has the listener. `ports` are the ports that were already bound during
/// startup. Only a member of a cluster has a `relay`.
pub fn start(
    node: &DriverContext<'_>,
    ports: Option<Ports>,
    relay: Option<Arc<RelayState>>,
    clock: Arc<ClockAnchor>,
) -> Option<Box<dyn ConnectorDriver>> {
    let (connector, config) = node.application.connectors_of_kind::<ListenerConfig>().pop()?;
    Some(Box::new(ListenerSockets {
        connector,
        clock,
        inbox: Arc::clone(node.inbox),
        executor: Rc::clone(node.executor),
        watches: Vec::new(),
        tls: None,
        encrypted: 0,
        ports,
        epoll: None,
        logins: None,
        admissions: ConnectMonitor::new(Instant::now()),
        connections_max: config.connections_max,
        config,
        slots: Vec::new(),
        free: Vec::new(),
        opened: 0,
        lingering: VecDeque::new(),
        touched: Vec::new(),
        transfers: WriteProgressMonitor::default(),
        inputs: Vec::new(),
        relay,
        events: Vec::with_capacity(SOCKETS_PER_TURN),
        buffer: vec![0; READ_BYTES_MAX],
        is_readable: false,
        may_accept: false,
    }))
}

struct ListenerSockets {
    connector: ConnectorIndex,
    config: Arc<ListenerConfig>,
    clock: Arc<ClockAnchor>,
    inbox: Arc<Inbox<ShellEvent>>,
    executor: Rc<LocalExecutor<'static>>,
    /// The tasks that read the users, the access list and the certificate again.
    watches: Vec<Task<()>>,
    /// The TLS configuration for new connections to the TLS port.
    tls: Option<Rc<RefCell<Arc<ServerConfig>>>>,
    /// The number of sockets with TLS.
    encrypted: usize,
    /// The listening sockets. `None` once the node is stopping.
    ports: Option<Ports>,
    /// In a cluster: knows which boards may forward their clients' connections to this board.
    relay: Option<Arc<RelayState>>,
    epoll: Option<Rc<Async<OwnedFd>>>,
    logins: Option<LoginThread>,
    admissions: ConnectMonitor,
    connections_max: usize,
    /// The client sockets. The lowest `SLOT_BITS` bits of a connection's number are its index here.
    slots: Vec<Option<ClientSocket>>,
    free: Vec<usize>,
    opened: u64,
    /// The connections that the listener has closed, but whose clients have not closed their end yet. The
    /// oldest come first.
    lingering: VecDeque<ConnectionNumber>,
    /// The sockets that [`flush`](ConnectorDriver::flush) must visit.
    touched: Vec<ConnectionNumber>,
    transfers: WriteProgressMonitor,
    inputs: Vec<ListenerInput>,
    events: Vec<epoll::Event>,
    /// The one read buffer. It holds no data between calls.
    buffer: Vec<u8>,
    is_readable: bool,
    /// Whether connections may be waiting to be accepted. The ports are edge-triggered in the epoll, so an
    /// `accept` that keeps failing causes no busy loop.
    may_accept: bool,
}

impl ConnectorDriver for ListenerSockets {
    fn start(&mut self) -> Result<(), String> {
        let ports = self.ports.take().map_or_else(|| Ports::bind(&self.config), Ok)?;
        let epoll = epoll::create(CreateFlags::CLOEXEC).map_err(io::Error::from).and_then(Async::new);
        self.epoll = Some(Rc::new(epoll.map_err(|error| {
            format!(
                "the listener cannot create an epoll \
            instance: {error}"
            )
        })?));

        self.watch_users()?;
        self.watch_access_list()?;
        self.watch_certificate()?;

        self.connections_max = ports::room_for(self.config.connections_max);
        if let Some(text) = lack_of_files(&self.config) {
            log::warn!("{}: {text}", AlarmKind::ListenerFull);
        }

        let with_tls = match &self.config.tls {
            None => String::new(),
            Some(tls) if self.config.has_plain_port() => format!(", and with TLS on port {}", tls.port),
            Some(_) => ", only with TLS".to_owned(),
        };
        let with_web_socket = match self.config.web_socket.as_ref().map(|it| it.port) {
            None => String::new(),
            Some(None) => ", and over WebSocket".to_owned(),
            Some(Some(port)) => {
                format!(", and over WebSocket on the MQTT port and on port {port}")
            }
        };
        log::info!("listening for MQTT clients on {}{with_tls}{with_web_socket}", self.config.addresses()[0]);

        self.ports = Some(ports);
        Ok(())
    }

    fn poll_readable(&mut self, context: &mut Context<'_>, reactor: Option<&Reactor>) -> bool {
        if let Some(epoll) = &self.epoll
            && !self.is_readable
        {
            self.is_readable = match reactor {
                Some(reactor) => reactor.poll_readable(epoll),
                None => epoll.poll_readable(context).is_ready(),
            };
        }
        self.transfers.poll_due(context) || self.is_readable || self.may_accept || !self.inputs.is_empty()
    }

    fn receive(&mut self) -> Option<(ConnectorIndex, DriverMessage)> {
        if std::mem::take(&mut self.is_readable) {
            self.read_all();
        }
        if std::mem::take(&mut self.may_accept) {
            self.accept();
        }
        let sample = |connection| socket_of(&mut self.slots, connection).map(|socket| socket.transfer());
        for connection in self.transfers.take_moved(sample) {
            self.inputs.push(ListenerInput::Moved { connection });
        }
        if !self.inputs.is_empty() {
            let now = Instant::now();
            self.inputs.iter().for_each(|input| self.admissions.on_input(now, input));
        }
        (!self.inputs.is_empty())
            .then(|| (self.connector, DriverMessage::new(std::mem::take(&mut self.inputs))))
    }

    fn handle_driver_message(&mut self, _: ConnectorIndex, message: &DriverMessage) {
        let now = Instant::now();
        for output in message.get::<Vec<SocketCommand>>().into_iter().flatten() {
            self.admissions.on_output(now, output);
            match *output {
                SocketCommand::Ready => self.watch_ports(),
                SocketCommand::Admit { connection, login: None } => {
                    self.inbox.push(admitted(self.connector, connection, true))
                }
                SocketCommand::Admit { connection, login: Some(ref login) } => {
                    if let (Some(socket), Some(logins)) =
                        (socket_of(&mut self.slots, connection), &self.logins)
                    {
                        logins.check(connection, socket.peer.ip(), socket.watch(), login.clone());
                    }
                }
                SocketCommand::Transmit { connection, ref bytes } => {
                    self.change(connection, &|it| it.queue(bytes.clone()))
                }
                SocketCommand::Drain { connection } => {
                    self.transfers.watch(connection);
                    self.change(connection, &|it| it.reports_drain = true)
                }
                SocketCommand::Read { connection, is_wanted } => {
                    self.change(connection, &|it| it.is_read = is_wanted)
                }
                SocketCommand::Close { connection } => self.close(connection),
            }
        }
    }

    fn flush(&mut self) {
        let Some(epoll) = self.epoll.clone() else { return };
        while let Some(connection) = self.touched.pop() {
            let Some(socket) = socket_of(&mut self.slots, connection) else { continue };
            match socket.flush(epoll.get_ref()) {
                Ok(_) if socket.is_closing() && socket.unwritten_bytes() > LINGERING_BYTES_MAX => {
                    self.remove(connection)
                }
                Ok(Some(BackpressureChange::Congested)) => {
                    self.transfers.watch(connection);
                    self.inputs.push(ListenerInput::Congested { connection })
                }
                Ok(Some(BackpressureChange::Drained)) => {
                    self.inputs.push(ListenerInput::Drained { connection })
                }
                Ok(None) => {}
                Err(_) => self.remove(connection),
            }
        }
        while let Some(&oldest) = self.lingering.front()
            && (self.lingering.len() > LINGERING_MAX
                || socket_of(&mut self.slots, oldest).is_some_and(|it| it.has_lingered()))
        {
            self.remove(oldest);
        }
    }

    fn handle_stop(&mut self) {
        self.ports = None;
    }

    fn add_status(&self, status: &mut HostStatus) {
        status.shut_out = self.admissions.status(Instant::now());
    }
}

impl ListenerSockets {
    /// Starts the [`LoginThread`], which admits a new user at once and reports the errors of the users file.
    /// Logins and sites (nodes that connect as clients) are revoked only after the file has stopped changing,
    /// because valid users may be missing from a half-written file.
    fn watch_users(&mut self) -> Result<(), String> {
        let Some(path) = self.config.users_file.clone() else { return Ok(()) };
        let files = WatchedFiles::new(vec![path.clone()]);
        let has_sites = self.config.sites.is_some();
        let tell = self.teller();
        let on_read = move |users: &PasswordFile| {
            if has_sites {
                tell(ListenerInput::SomeUsers(users.names().into()));
            }
        };
        let logins = LoginThread::start(path.clone(), on_read, self.connector, Arc::clone(&self.inbox))?;
        if has_sites {
            self.inputs.push(ListenerInput::Users(read_users(&path)?.names().into()));
        }
        let revoked_by = logins.revoker();
        self.logins = Some(logins);
        let tell = self.teller();
        let read = move || {
            let users = read_users(&path)?;
            tell(ListenerInput::Revoked(revoked_by(&users)));
            if has_sites {
                tell(ListenerInput::Users(users.names().into()));
            }
            Ok(())
        };
        self.watches.push(self.executor.spawn(files.watch(read, |_| ())));
        Ok(())
    }

    fn watch_access_list(&mut self) -> Result<(), String> {
        let Some(path) = self.config.access_file.clone() else { return Ok(()) };
        let files = WatchedFiles::new(vec![path.clone()]);
        self.inputs.push(ListenerInput::Access(read_access_list(&path, &self.config)?));
        let tell = self.teller();
        let config = Arc::clone(&self.config);
        let task = async move {
            let read = || read_access_list(&path, &config).map(|list| tell(ListenerInput::Access(list)));
            files.watch(read, |error| tell(trouble(AlarmKind::AccessUnread, error))).await;
        };
        self.watches.push(self.executor.spawn(task));
        Ok(())
    }

    fn watch_certificate(&mut self) -> Result<(), String> {
        let Some(tls) = self.config.tls.clone() else { return Ok(()) };
        let files = WatchedFiles::new(vec![tls.certificate_file.clone(), tls.key_file.clone()]);
        let current = Rc::new(RefCell::new(server_config(&tls).map_err(|error| error.to_string())?));
        self.tls = Some(Rc::clone(&current));
        let tell = self.teller();
        let read = move || {
            current.replace(server_config(&tls).map_err(|error| error.to_string())?);
            log::info!("new clients get the renewed certificate {}", tls.certificate_file.display());
            Ok(())
        };
        let task = files.watch(read, move |error| tell(trouble(AlarmKind::CertificateUnread, error)));
        self.watches.push(self.executor.spawn(task));
        Ok(())
    }

    /// Returns a function by which a task passes an input to the listener.
    fn teller(&self) -> impl Fn(ListenerInput) + use<> {
        let connector = self.connector;
        let inbox = Arc::clone(&self.inbox);
        move |input| inbox.push(input_event(connector, input))
    }

    fn watch_ports(&mut self) {
        let (Some(epoll), Some(ports)) = (&self.epoll, &self.ports) else { return };
        for (port, _) in ports.iter() {
            if let Err(error) =
                epoll::add(epoll.get_ref(), port, EventData::new_u64(PORTS), EventFlags::IN | EventFlags::ET)
            {
                self.inbox.push(ShellEvent::Alarm {
                    kind: AlarmKind::AcceptFailed,
                    text: error.to_string().into(),
                });
            }
        }
    }

    fn read_all(&mut self) {
        let Some(epoll) = &self.epoll else { return };
        let mut events = std::mem::take(&mut self.events);
        // Ignore an interruption by a signal: the epoll stays readable, so the next call gets the events.
        let _interrupted =
            epoll::wait(epoll.get_ref(), spare_capacity(&mut events), Some(&Timespec::default()));
        let bytes_max = READ_BYTES_MAX.min(TURN_BYTES_MAX / events.len().max(1));
        for epoll::Event { flags, data, .. } in events.drain(..) {
            let connection = ConnectionNumber(data.u64());
            self.may_accept |= connection.0 == PORTS;
            if flags.contains(EventFlags::OUT) {
                self.change(connection, &|_| ());
            }
            if flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR) {
                self.read(connection, bytes_max);
            }
        }
        self.events = events;
    }

    fn read(&mut self, connection: ConnectionNumber, bytes_max: usize) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        let count = match socket.read(&mut self.buffer[..bytes_max]) {
            Ok(0) => return,
            Ok(count) => count,
            Err(_) if socket.is_handshaking() => return self.end_tls(connection, &TlsCloseReason::Closed),
            Err(_) => return self.remove(connection),
        };
        self.is_readable |= count == bytes_max;
        let mut start = 0;
        if std::mem::take(&mut socket.is_new) {
            // A follower sends its PROXY line in one write, and the line is shorter than any TCP segment or
            // read. So the first read contains the complete line.
            if let Some(relay) = &self.relay
                && let Some(passed) = relay.client_of(socket.peer.ip(), &self.buffer[..count])
            {
                start = passed.length;
                self.on_passed(connection, &passed);
            }
            if socket_of(&mut self.slots, connection).is_some_and(|it| it.transport == Transport::Tls) {
                self.begin_tls(connection);
            }
        }
        self.on_received(connection, start..count);
    }

    /// Opens a connection that a follower has forwarded. The follower's PROXY line gives the client's real
    /// address, and how long the client has waited.
    fn on_passed(&mut self, connection: ConnectionNumber, passed: &ProxyLine) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        socket.peer = passed.peer;
        socket.source = PeerKind::Follower;
        let reached = socket.established_at.checked_sub(passed.waited).unwrap_or(embassy_time::Instant::MIN);
        self.inputs.push(ListenerInput::Opened {
            connection,
            peer: passed.peer,
            reached,
            route: passed.route,
        });
        // The TLS port accepts no unencrypted client, even from a follower that still has a plain port.
        if passed.transport == Transport::Tls || socket.transport == Transport::Tls {
            socket.transport = Transport::Tls;
            self.inputs.push(ListenerInput::Encrypted { connection });
        }
    }

    /// Passes these bytes of the read buffer to the listener.
    fn on_received(&mut self, connection: ConnectionNumber, range: std::ops::Range<usize>) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        let bytes = &self.buffer[range];
        let is_plain = matches!(socket.framing, Framing::Plain);
        let Some(tls) = &mut socket.tls else {
            return if is_plain {
                self.inputs.push(ListenerInput::Received { connection, bytes: Bytes::copy_from_slice(bytes) })
            } else {
                self.on_framed(connection, bytes.to_vec())
            };
        };
        let decrypted = tls.decrypt(bytes);
        let wants_write = tls.wants_write();
        if decrypted.bytes.is_empty() && !tls.is_handshaking() {
            self.inputs.push(ListenerInput::Moved { connection });
        }
        if !is_plain {
            self.on_framed(connection, decrypted.bytes);
        } else if !decrypted.bytes.is_empty() {
            self.inputs.push(ListenerInput::Received { connection, bytes: decrypted.bytes.into() });
        }
        match decrypted.end {
            None if wants_write => self.change(connection, &|_| ()),
            None => {}
            Some(end) => self.end_tls(connection, &end),
        }
    }

    /// Starts TLS on a connection. Closes the connection instead if TLS is not configured or its memory limit
    /// is reached.
    fn begin_tls(&mut self, connection: ConnectionNumber) {
        let connections_max = self.config.tls_connections_max();
        let has_room = self.encrypted < connections_max || self.make_room(|socket| socket.tls.is_some());
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        let (kind, why) = match &self.tls {
            Some(config) if has_room => {
                socket.tls = Some(TlsConnection::new(Arc::clone(&config.borrow())));
                self.encrypted += 1;
                return;
            }
            Some(_) => (
                AlarmKind::ListenerMemory,
                format!("{connections_max} clients already use TLS; raise `memory_bytes` to allow more"),
            ),
            None => (AlarmKind::TlsFailed, "this board's module has no `tls`".to_owned()),
        };
        let text = format!("refused a client at {}: {why}", socket.peer.ip());
        self.inputs.push(ListenerInput::Trouble { kind, text });
        self.remove(connection);
    }

    fn end_tls(&mut self, connection: ConnectionNumber, end: &TlsCloseReason) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        let failure = match end {
            TlsCloseReason::Failed(why) => Some(why.as_str()),
            TlsCloseReason::Closed => socket.is_handshaking().then_some(HUNG_UP),
        };
        if let Some(why) = failure {
            let text = format!("TLS with a client at {} failed: {why}", socket.peer.ip());
            self.inputs.push(ListenerInput::Trouble { kind: AlarmKind::TlsFailed, text });
        }
        self.hang_up(connection);
    }

    /// Closes a connection at once. First sends the queued bytes, such as the reason, if they fit in the
    /// socket's buffer.
    fn hang_up(&mut self, connection: ConnectionNumber) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        socket.write();
        if let Some(tls) = &mut socket.tls {
            tls.say_close();
            socket.write();
        }
        self.remove(connection);
    }

    /// Closes the oldest connection without a complete CONNECT whose slot a new connection can use. Returns
    /// whether there was one.
    fn make_room(&mut self, frees_place: fn(&ClientSocket) -> bool) -> bool {
        let oldest = self.admissions.incomplete().find_map(|connection| {
            let socket = socket_of(&mut self.slots, connection)?;
            frees_place(socket).then_some((connection, socket.peer.ip()))
        });
        let Some((connection, address)) = oldest else { return false };
        let text = format!(
            "disconnected a client at {address} that had not completed its CONNECT, to make room for \
                a new client"
        );
        self.inputs.push(ListenerInput::Trouble { kind: AlarmKind::ConnectLate, text });
        self.remove(connection);
        true
    }

    fn accept(&mut self) {
        for _ in 0..ACCEPTS_PER_TURN {
            match self.ports.as_ref().and_then(Ports::accept) {
                None => return,
                Some(Ok(accepted)) => match fogfun_process::open_files::check_room() {
                    Ok(()) => self.open(accepted),
                    Err(error) => self.on_accept_failed(&error),
                },
                Some(Err(error)) if error.kind() == ErrorKind::ConnectionAborted => {}
                Some(Err(error)) => return self.on_accept_failed(&error),
            }
        }
        self.may_accept = true;
    }

    fn on_accept_failed(&mut self, error: &std::io::Error) {
        self.admissions.on_refused(Instant::now(), error.to_string());
        self.inbox.push(ShellEvent::Alarm { kind: AlarmKind::AcceptFailed, text: error.to_string().into() });
    }

    fn open(&mut self, AcceptedConnection { stream, peer, transport }: AcceptedConnection) {
        let connections_max = self.connections_max;
        let connections = self.slots.len() - self.free.len() - self.lingering.len();
        if connections >= connections_max && !self.make_room(|_| true) {
            return self.inputs.push(ListenerInput::TurnedAway { peer, connections_max });
        }
        let Some(epoll) = &self.epoll else { return };
        self.opened += 1;
        let slot = self.free.last().copied().unwrap_or(self.slots.len());
        let connection = ConnectionNumber(self.opened << SLOT_BITS | slot as u64);
        let established_at = age::established_at(&stream, &|| self.clock.now());
        let framing = if self.config.web_socket.is_some() { Framing::Unknown } else { Framing::Plain };
        let socket =
            ClientSocket::new(stream, connection, peer, transport, framing, established_at, epoll.get_ref());
        let socket = match socket {
            Ok(socket) => Some(socket),
            Err(error) => {
                self.admissions.on_refused(Instant::now(), error.to_string());
                return self.inbox.push(ShellEvent::Alarm {
                    kind: AlarmKind::AcceptFailed,
                    text: error.to_string().into(),
                });
            }
        };
        match self.free.pop() {
            Some(slot) => self.slots[slot] = socket,
            None => self.slots.push(socket),
        }
        self.inputs.push(ListenerInput::Opened {
            connection,
            peer,
            reached: established_at,
            route: ClientRoute::Direct,
        });
        if transport == Transport::Tls {
            self.inputs.push(ListenerInput::Encrypted { connection });
        }
        // Read at once, because the client's CONNECT has often arrived already.
        self.read(connection, TURN_BYTES_MAX / SOCKETS_PER_TURN);
    }

    fn change(&mut self, connection: ConnectionNumber, change: &dyn Fn(&mut ClientSocket)) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        change(socket);
        if !std::mem::replace(&mut socket.is_touched, true) {
            self.touched.push(connection);
        }
    }

    fn close(&mut self, connection: ConnectionNumber) {
        if socket_of(&mut self.slots, connection).is_some_and(|socket| !socket.is_closing()) {
            self.change(connection, &ClientSocket::close);
            self.lingering.push_back(connection);
        }
    }

    fn remove(&mut self, connection: ConnectionNumber) {
        let Some(socket) = self.slots[slot_of(connection)].take() else { return };
        self.encrypted -= usize::from(socket.tls.is_some());
        if socket.is_closing() {
            self.lingering.retain(|other| *other != connection);
        } else if socket.may_be_ended_by_follower() {
            self.inputs.push(ListenerInput::Interrupted { connection });
        } else {
            self.inputs.push(ListenerInput::Closed { connection });
        }
        // Remove the socket from the epoll explicitly. Closing it is not enough while a child process that is
        // being started still has a copy of the descriptor.
        if let Some(epoll) = &self.epoll {
            socket.leave(epoll.get_ref());
        }
        self.free.push(slot_of(connection));
    }
}

fn socket_of(slots: &mut [Option<ClientSocket>], connection: ConnectionNumber) -> Option<&mut ClientSocket> {
    slots.get_mut(slot_of(connection))?.as_mut().filter(|socket| socket.connection == connection)
}

fn slot_of(connection: ConnectionNumber) -> usize {
    usize::try_from(connection.0 % (1 << SLOT_BITS)).unwrap_or(0)
}

/// An input for the listener that does not come from its sockets.
pub fn input_event(connector: ConnectorIndex, input: ListenerInput) -> ShellEvent {
    ShellEvent::DriverMessage { connector, group: KeyGroup::FIRST, message: DriverMessage::new(vec![input]) }
}

/// Builds the event with the result of a password check. The listener gets it only after this board's
/// leadership is confirmed, because a deposed leader must not tell a client whether its session is present.
fn admitted(connector: ConnectorIndex, connection: ConnectionNumber, is_login_right: bool) -> ShellEvent {
    ShellEvent::Confirm {
        connector,
        message: DriverMessage::new(vec![ListenerInput::Admitted { connection, is_login_right }]),
    }
}

/// The number of low bits of a connection's number that index `slots`. It suffices for the highest
/// `connectionsMax`.
const SLOT_BITS: u32 = 20;
/// The epoll token of the listening sockets. No connection has this number.
const PORTS: u64 = 0;
/// The most sockets, and the most bytes in total, that one iteration of the event loop reads. Other readable
/// sockets follow in the next iterations, in rotation.
const SOCKETS_PER_TURN: usize = 64;
const TURN_BYTES_MAX: usize = 256 * 1024;
/// The most bytes in one read. If the node stops accepting records, up to this many bytes may wait in each
/// connection.
const READ_BYTES_MAX: usize = 16 * 1024;
const ACCEPTS_PER_TURN: usize = 32;
/// The most sockets that the listener has closed and that still wait for their clients to close. They use
/// reserved file descriptors.
const LINGERING_MAX: usize = 64;
/// The most unwritten bytes that a socket may keep after the listener has closed it. The listener's memory
/// limits no longer count them.
const LINGERING_BYTES_MAX: usize = 32 * 1024;
