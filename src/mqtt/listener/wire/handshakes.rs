//! The connections that have no session yet: their CONNECT is incomplete, or waits to be admitted. A
//! connection that has lost its session may wait here too, until its socket is closed.
//!
//! The listener refuses only a wrong login, a web page from an unlisted origin, and what it cannot
//! understand. Otherwise a CONNECT waits, since some clients give up for good when they are refused.
//!
//! Any web page can make the visitor's browser open a WebSocket into the local network, even to the loopback
//! address. But the browser sends the page's origin, and the page knows no password. So a client with an
//! origin that is not listed must log in.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::ConnectionNumber;
use smol_str::SmolStr;

use super::address_check::is_address_check;
use super::connect::{CONNECT_BYTES_MAX, Connect};
use super::writer::turn_away;
use crate::codec::cursor::{DisconnectReason, ProtocolVersion, code};
use crate::listener::config::{ListenerConfig, STALL_MIN, TlsConfig};
use crate::listener::context::{ListenerContext, quoted_excerpt};
use crate::listener::io::{ClientRoute, SocketCommand};
use crate::listener::records::will::DeviceKey;

#[derive(Default)]
pub(crate) struct PendingConnects(BTreeMap<ConnectionNumber, ConnectStage>);

enum ConnectStage {
    Incomplete {
        peer: SocketAddr,
        reached: Instant,
        route: ClientRoute,
        is_encrypted: bool,
        foreign_origin: Option<String>,
        bytes: Vec<u8>,
        since: Instant,
    },
    /// The CONNECT is complete, and the I/O layer is checking the login and that this board is the leader. If
    /// `held_until` is set, that check is done and the connection is being delayed.
    Complete {
        arrival: Box<CompletedConnect>,
        held_until: Option<Instant>,
    },
    Replaced(ReplacedConnection),
}

/// A connection whose CONNECT is complete, with everything needed to attach it to a session.
pub(crate) struct CompletedConnect {
    pub(crate) connection: ConnectionNumber,
    pub(crate) peer: SocketAddr,
    pub(crate) reached: Instant,
    pub(crate) route: ClientRoute,
    pub(crate) connect: Connect,
    /// The bytes that the client has sent after its CONNECT.
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_encrypted: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_ended: bool,
}

impl CompletedConnect {
    /// Returns the key of the client's device, or `None` if the client has no will.
    pub(crate) fn device(&self) -> Option<DeviceKey> {
        let user = self.connect.login.as_ref().map_or("", |login| &login.user);
        Some(self.connect.will.as_ref()?.device(self.peer.ip(), user))
    }

    /// Whether the client may have abandoned this connection: it is closed, or has waited a second for its
    /// CONNACK.
    pub(crate) fn may_be_given_up(&self, now: Instant) -> bool {
        self.is_ended || now >= self.reached + STALL_MIN
    }
}

/// The old connection of a site (a remote node) after a new one took over its session. The socket stays open
/// for a while, because an answer on it would reveal a clone of the site.
pub(crate) struct ReplacedConnection {
    pub(crate) client_id: SmolStr,
    pub(crate) address: IpAddr,
    /// The address of the client that has taken over the session.
    pub(crate) successor: IpAddr,
    pub(crate) closes_at: Instant,
}

impl PendingConnects {
    pub(crate) fn on_opened(
        &mut self,
        now: Instant,
        connection: ConnectionNumber,
        peer: SocketAddr,
        reached: Instant,
        route: ClientRoute,
    ) {
        let stage = ConnectStage::Incomplete {
            peer,
            reached,
            route,
            is_encrypted: false,
            foreign_origin: None,
            bytes: Vec::new(),
            since: now,
        };
        self.0.insert(connection, stage);
    }

    pub(crate) fn on_encrypted(&mut self, connection: ConnectionNumber) {
        if let Some(ConnectStage::Incomplete { is_encrypted, .. }) = self.0.get_mut(&connection) {
            *is_encrypted = true;
        }
    }

    pub(crate) fn on_foreign_origin(&mut self, connection: ConnectionNumber, origin: &str) {
        if let Some(ConnectStage::Incomplete { foreign_origin, .. }) = self.0.get_mut(&connection) {
            *foreign_origin = Some(quoted_excerpt(origin));
        }
    }

    pub(crate) fn on_received(
        &mut self,
        connection: ConnectionNumber,
        received: &[u8],
        context: &mut ListenerContext<'_>,
    ) {
        let (peer, reached, route, is_encrypted, foreign_origin, bytes) = match self.0.get_mut(&connection) {
            None | Some(ConnectStage::Replaced(_)) => return,
            Some(ConnectStage::Incomplete {
                peer,
                reached,
                route,
                is_encrypted,
                foreign_origin,
                bytes,
                ..
            }) => (*peer, *reached, *route, *is_encrypted, foreign_origin, bytes),
            Some(ConnectStage::Complete { arrival, .. }) => {
                arrival.bytes.extend_from_slice(received);
                if arrival.bytes.len() > CONNECT_BYTES_MAX && !std::mem::replace(&mut arrival.is_paused, true)
                {
                    context.state.wire.push(SocketCommand::Read { connection, is_wanted: false });
                }
                return;
            }
        };

        bytes.extend_from_slice(received);
        let mut version = ProtocolVersion::V311;
        let (mut connect, length) = match Connect::read(bytes, &mut version) {
            Ok(None) => return,
            Ok(Some(read)) => read,
            Err(DisconnectReason { code, text }) => {
                if !is_address_check(bytes) {
                    context
                        .event(AlarmKind::ClientRefused, &format!("a client at {} sent {text}", peer.ip()));
                }
                self.0.remove(&connection);
                return turn_away(connection, version, code, &mut context.state.wire);
            }
        };

        let config = &context.state.config;
        // Without `usersFile`, ignore any login: some devices always send a default one, and must not be
        // refused.
        if config.users_file.is_none() {
            connect.login = None;
        }
        if connect.login.is_none()
            && let Some(lack) = lack_without_login(config, foreign_origin.as_deref())
        {
            self.0.remove(&connection);
            let text = format!("{} at {} {lack}", client_name(&connect.client_id), peer.ip());
            context.note_refused_login(&connect.client_id, text);
            return turn_away(connection, version, code::NOT_AUTHORIZED, &mut context.state.wire);
        }

        context.state.wire.push(SocketCommand::Admit { connection, login: connect.login.clone() });
        let bytes = bytes[length..].to_vec();
        let arrival = CompletedConnect {
            connection,
            peer,
            reached,
            route,
            connect,
            bytes,
            is_encrypted,
            is_paused: false,
            is_ended: false,
        };
        self.0.insert(connection, ConnectStage::Complete { arrival: Box::new(arrival), held_until: None });
    }

    /// Handles a closed connection. A client may send records right after CONNECT and close at once
    /// [3.1.4-6]. Those records are accepted, unless that would need a password check.
    pub(crate) fn on_closed(&mut self, connection: ConnectionNumber, context: &mut ListenerContext<'_>) {
        if let Some(ConnectStage::Complete { arrival, held_until }) = self.0.get_mut(&connection)
            && !arrival.bytes.is_empty()
        {
            if arrival.connect.login.is_none() || held_until.is_some() {
                arrival.is_ended = true;
                return;
            }
            let id = client_name(&arrival.connect.client_id);
            let address = arrival.peer.ip();
            let text = format!("{id} at {address} disconnected before CONNACK: its packets are dropped");
            context.event(AlarmKind::LoginRefused, &text);
        }
        self.0.remove(&connection);
    }

    /// Handles the result of the login check. Returns the connection if the login is valid, and otherwise
    /// refuses it.
    pub(crate) fn on_admitted(
        &mut self,
        connection: ConnectionNumber,
        is_login_right: bool,
        context: &mut ListenerContext<'_>,
    ) -> Option<CompletedConnect> {
        let ConnectStage::Complete { arrival, .. } = self.0.remove(&connection)? else { return None };
        if is_login_right {
            return Some(*arrival);
        }
        let Connect { client_id, login, version, .. } = &arrival.connect;
        let id = client_name(client_id);
        let user = quoted_excerpt(login.as_ref().map_or("", |login| &login.user));
        let address = arrival.peer.ip();
        let text = format!("{id} at {address} sent a wrong password for {user}, or that user is unknown");
        context.note_refused_login(client_id, text);
        turn_away(connection, *version, code::WRONG_LOGIN, &mut context.state.wire);
        None
    }

    /// Delays an authenticated connection by 2 s, so that two devices with one client id displace each other
    /// slowly.
    pub(crate) fn delay_takeover(&mut self, now: Instant, arrival: CompletedConnect) {
        self.hold(now + TAKEOVER_DELAY, arrival);
    }

    /// Delays an authenticated connection until `until`. [`handle_timeout`](Self::handle_timeout) then
    /// returns it.
    pub(crate) fn hold(&mut self, until: Instant, arrival: CompletedConnect) {
        let connection = arrival.connection;
        self.0.insert(
            connection,
            ConnectStage::Complete { arrival: Box::new(arrival), held_until: Some(until) },
        );
    }

    pub(crate) fn keep_replaced(&mut self, connection: ConnectionNumber, replaced: ReplacedConnection) {
        self.0.insert(connection, ConnectStage::Replaced(replaced));
    }

    pub(crate) fn replaced(&self, connection: ConnectionNumber) -> Option<&ReplacedConnection> {
        match self.0.get(&connection)? {
            ConnectStage::Replaced(replaced) => Some(replaced),
            ConnectStage::Incomplete { .. } | ConnectStage::Complete { .. } => None,
        }
    }

    /// Removes a connection with this client id that is [held](Self::hold).
    pub(crate) fn take_held(&mut self, client_id: &str) -> Option<CompletedConnect> {
        let connection = self.0.values().find_map(|stage| match stage {
            ConnectStage::Complete { arrival, held_until: Some(_) }
                if arrival.connect.client_id == client_id =>
            {
                Some(arrival.connection)
            }
            _ => None,
        })?;
        let ConnectStage::Complete { arrival, .. } = self.0.remove(&connection)? else { return None };
        Some(*arrival)
    }

    /// Closes the oldest incomplete connections if they use too much memory, or the last free connection
    /// slots.
    pub(crate) fn enforce_bound(&mut self, other_connections: usize, context: &mut ListenerContext<'_>) {
        while self.0.len() > INCOMPLETE_MAX {
            let is_full = other_connections + self.0.len() >= context.state.config.connections_max;
            let counts = |stage: &ConnectStage| matches!(stage, ConnectStage::Incomplete { bytes, .. } if is_full || !bytes.is_empty());
            let mut counted = self.0.iter().filter(|(_, stage)| counts(stage));
            let Some((&oldest, _)) = counted.next() else { return };
            if counted.count() < INCOMPLETE_MAX {
                return;
            }
            self.give_up(oldest, context);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(ConnectStage::due).min()
    }

    /// Closes the connections whose CONNECT timed out, and returns the next connection whose delay has ended.
    pub(crate) fn handle_timeout(&mut self, context: &mut ListenerContext<'_>) -> Option<CompletedConnect> {
        loop {
            let is_due = |stage: &ConnectStage| stage.due().is_some_and(|due| due <= context.now);
            match self.0.iter().find(|(_, stage)| is_due(stage))? {
                (&connection, ConnectStage::Incomplete { .. } | ConnectStage::Replaced(_)) => {
                    self.give_up(connection, context)
                }
                (&connection, ConnectStage::Complete { .. }) => {
                    return self.on_admitted(connection, true, context);
                }
            }
        }
    }

    /// Restarts each client's timeout, because the node was suspended.
    pub(crate) fn restart_timeout(&mut self, now: Instant) {
        for stage in self.0.values_mut() {
            if let ConnectStage::Incomplete { since, .. } = stage {
                *since = now;
            }
        }
    }

    pub(crate) fn close_all(&mut self, context: &mut ListenerContext<'_>) {
        for connection in std::mem::take(&mut self.0).into_keys() {
            context.state.wire.push(SocketCommand::Close { connection });
        }
    }

    pub(crate) fn give_up(&mut self, connection: ConnectionNumber, context: &mut ListenerContext<'_>) {
        if let Some(ConnectStage::Incomplete { peer, is_encrypted, .. }) = self.0.remove(&connection) {
            let what = if is_encrypted { "TLS handshake and CONNECT" } else { "CONNECT" };
            context.event(
                AlarmKind::ConnectLate,
                &format!("a client at {} did not send a complete {what}", peer.ip()),
            );
        }
        context.state.wire.push(SocketCommand::Close { connection });
    }
}

/// Returns why a client that has not logged in is refused, or `None` if it is allowed to connect.
fn lack_without_login(config: &ListenerConfig, foreign_origin: Option<&str>) -> Option<String> {
    if config.users_file.is_some() && !config.is_login_optional {
        return Some("sent no user name".to_owned());
    }
    let origin = foreign_origin?;
    // Do not advise listing the origin `null`. A page opened from a file has it, but any other page can have
    // it too.
    let remedy = if origin.contains("://") {
        "if that is your own page or client, list it under `origins` in the listener's `webSocket`"
    } else {
        "if that is your own page, make it log in as a user from `usersFile`, or load it from a web server"
    };
    Some(format!("has the origin {origin} and is not authenticated; {remedy}"))
}

/// Names a client by its id for a log line.
pub(crate) fn client_name(id: &str) -> String {
    if id.is_empty() {
        "a client without an id".to_owned()
    } else {
        format!("the client {}", quoted_excerpt(id))
    }
}

impl ConnectStage {
    fn due(&self) -> Option<Instant> {
        match self {
            Self::Incomplete { since, is_encrypted: true, .. } => Some(*since + TlsConfig::CONNECT_TIME_MAX),
            Self::Incomplete { since, .. } => Some(*since + CONNECT_TIME_MAX),
            Self::Complete { held_until, .. } => *held_until,
            Self::Replaced(replaced) => Some(replaced.closes_at),
        }
    }
}

/// The most connections that may have an incomplete CONNECT at a time. Each may take 16 KiB.
const INCOMPLETE_MAX: usize = 64;
pub(crate) const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// The delay of a connection whose client id is taken over repeatedly. It is below the 4 s that Tasmota waits
/// for its CONNACK.
pub(crate) const TAKEOVER_DELAY: Duration = Duration::from_secs(2);
