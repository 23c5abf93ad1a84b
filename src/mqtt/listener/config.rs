//! The settings of the listener, and what it must know of the ingresses and egresses at it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::value::TypeName;

use super::declarations::{DeclaredSession, SiteUsersDeclaration};

#[derive(Clone, Debug, PartialEq)]
pub struct ListenerConfig {
    /// The IP address to listen on. `None` stands for 127.0.0.1 and ::1.
    pub address: Option<IpAddr>,
    /// The unencrypted port, or the TLS port if there is none. Standby boards forward their clients to this
    /// port.
    pub port: u16,
    pub tls: Option<TlsConfig>,
    /// `None` unless the ports also take MQTT over WebSocket.
    pub web_socket: Option<WebSocketConfig>,
    /// The file of users and passwords. Without it, the listener accepts every client and ignores its login.
    pub users_file: Option<PathBuf>,
    /// The file with the access list. Without it, every client may read and write all topics.
    pub access_file: Option<PathBuf>,
    /// Whether a client needs no login although there is a users file.
    pub is_login_optional: bool,
    /// The longest time for which a persistent session is kept after its client disconnects.
    pub session_expiry: Duration,
    /// The declared sessions that module.yaml lists. Their client ids are distinct.
    pub sessions: Vec<Arc<DeclaredSession>>,
    /// Which users are sites (other nodes for which this one is the hub). It requires `users_file`.
    pub sites: Option<SiteUsersDeclaration>,
    pub connections_max: usize,
    /// The largest packet that a client may send, in bytes.
    pub packet_bytes_max: usize,
    /// Bytes of storage for the queue of one persistent session.
    pub queue_bytes_max: u64,
    /// How many records may be in flight to a persistent session before MQTT 5, whose client cannot state a
    /// Receive Maximum. The default is small, as at Mosquitto, because a reconnect repeats them all.
    pub in_flight_max: u16,
    /// How many unacknowledged QoS 1 and 2 records one client may have sent (MQTT 5 Receive Maximum).
    pub receive_maximum: u16,
    /// Bytes of memory for connections, sessions and queues. This budget is separate from those of the
    /// workers.
    pub memory_bytes: usize,
    /// Bytes of storage for all queues together. Retained values have a separate limit of the same size.
    pub stored_bytes_max: u64,
}

/// The port at which clients speak TLS.
#[derive(Clone, Debug, PartialEq)]
pub struct TlsConfig {
    pub port: u16,
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct WebSocketConfig {
    /// An additional port for WebSocket clients. It uses TLS only if the listener has no unencrypted port.
    pub port: Option<u16>,
    /// The origins of the web pages that need no login, such as `http://pi:8080`.
    pub origins: Vec<String>,
}

impl WebSocketConfig {
    pub fn lists(&self, origin: &str) -> bool {
        let origin = without_default_port(origin);
        self.origins.iter().any(|listed| without_default_port(listed).eq_ignore_ascii_case(origin))
    }
}

/// Removes `:80` or `:443` from an origin, because browsers omit the default port while paho includes it.
fn without_default_port(origin: &str) -> &str {
    let port = match origin.split_once("://") {
        Some((scheme, _)) if scheme.eq_ignore_ascii_case("http") => ":80",
        Some((scheme, _)) if scheme.eq_ignore_ascii_case("https") => ":443",
        _ => return origin,
    };
    origin.strip_suffix(port).unwrap_or(origin)
}

impl TlsConfig {
    /// How long a client may take for its handshake and its CONNECT (chosen: twice Tasmota's timeout).
    pub const CONNECT_TIME_MAX: embassy_time::Duration = embassy_time::Duration::from_secs(20);
}

impl ListenerConfig {
    /// The most records in flight to one client, whatever its Receive Maximum is. Each takes 16 bytes.
    pub const WINDOW_MAX: u16 = 1_024;

    pub fn has_plain_port(&self) -> bool {
        self.tls.as_ref().is_none_or(|tls| tls.port != self.port)
    }

    /// All ports, each once.
    pub fn ports(&self) -> Vec<u16> {
        let mut ports = vec![self.port];
        ports.extend(self.tls.as_ref().map(|tls| tls.port).filter(|port| *port != self.port));
        ports.extend(self.web_socket_port());
        ports
    }

    pub fn web_socket_port(&self) -> Option<u16> {
        self.web_socket.as_ref()?.port
    }

    /// Returns the session that module.yaml lists with this client id, whatever its user is. If none is
    /// listed and `user` is a site, returns that site's session with this client id.
    pub(super) fn declared(&self, client_id: &str, user: Option<&str>) -> Option<Arc<DeclaredSession>> {
        let listed = self.sessions.iter().find(|session| session.client_id == client_id).cloned();
        listed.or_else(|| self.sites.as_ref()?.session(client_id, user?).map(Arc::new))
    }

    /// The addresses to listen on. Failing to bind the first is an error; the second (::1) is optional.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        let loopback = || vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let all = self.address.map_or_else(loopback, |address| vec![address]);
        all.into_iter().map(|address| SocketAddr::new(address, self.port)).collect()
    }

    /// Whether a connection from this board to that host and port is known to reach the listener.
    pub fn is_at(&self, host: &str, port: u16) -> bool {
        let host = if host == "localhost" { Ok(Ipv4Addr::LOCALHOST.into()) } else { host.parse::<IpAddr>() };
        let takes = |own: IpAddr, host: IpAddr| own == host || own.is_unspecified() && host.is_loopback();
        port == self.port && host.is_ok_and(|host| self.addresses().iter().any(|own| takes(own.ip(), host)))
    }

    pub fn is_loopback(&self) -> bool {
        self.address.is_none_or(|address| address.is_loopback())
    }

    /// The most memory that one client's queue may use, in bytes: twice the largest packet, and at least 2
    /// MiB.
    pub(super) fn queue_memory_bytes_max(&self) -> usize {
        2 * self.packet_bytes_max.max(PACKET_BYTES_DEFAULT)
    }

    /// The limit on persistent sessions. It is needed because each record is stored once for each
    /// persistent session that subscribes to it.
    pub(super) fn persistent_sessions_max(&self) -> usize {
        self.connections_max.max(CONNECTIONS_DEFAULT)
    }

    /// The default of `connectionsMax` at a listener with sites.
    pub fn connections_of_hub(&self) -> usize {
        (self.memory_bytes / SITE_BYTES).clamp(CONNECTIONS_DEFAULT, HUB_CONNECTIONS_MAX)
    }

    /// The most TLS connections at a time: as many as fit into half of the listener's memory.
    pub fn tls_connections_max(&self) -> usize {
        self.memory_bytes / 2 / TLS_BYTES
    }
}

/// The defaults of `module.yaml`, with the `generic` board profile.
impl Default for ListenerConfig {
    fn default() -> Self {
        Self {
            address: None,
            port: 1883,
            tls: None,
            web_socket: None,
            users_file: None,
            access_file: None,
            is_login_optional: false,
            session_expiry: Duration::from_secs(7 * 86_400),
            sessions: Vec::new(),
            sites: None,
            connections_max: CONNECTIONS_DEFAULT,
            packet_bytes_max: PACKET_BYTES_DEFAULT,
            queue_bytes_max: 16 * 1024 * 1024,
            in_flight_max: 20,
            receive_maximum: 1_000,
            memory_bytes: 13 * 1024 * 1024,
            stored_bytes_max: 4 << 30,
        }
    }
}

pub static NAME: TypeName = TypeName::from_static(fogfun_core::admin::LISTENER_NAME);
/// The id in the listener's internal address. It is chosen to hash to key group 0, so that the listener runs
/// on the worker that shares a thread with the sockets.
pub const HOME_ID: &str = "exchange-53";
/// The default of `packetBytesMax` (chosen: eight times Zigbee2MQTT's list of devices in a small home).
pub const PACKET_BYTES_DEFAULT: usize = 1024 * 1024;
/// The most sessions that module.yaml may declare. Each takes about 1 KiB of memory, and as much in `status`.
pub const DECLARED_SESSIONS_MAX: usize = 1_000;
const _: () = assert!(DECLARED_SESSIONS_MAX < CONNECTIONS_DEFAULT);
const CONNECTIONS_DEFAULT: usize = 1_024;
/// The highest default of `connectionsMax` at a hub (chosen: 2,000 sites with two sessions each, plus
/// others).
const HUB_CONNECTIONS_MAX: usize = 5_000;
/// The memory budgeted for one site's session, connection and status report (chosen: twice their maximum,
/// which leaves as much again for queues and for recognising repeated records).
const SITE_BYTES: usize = 8 * 1024;
/// The memory of a connection's TLS, in bytes (measured: 8 KB when idle; the rest buffers a TLS record).
pub(super) const TLS_BYTES: usize = 12 * 1024;
/// If the listener cannot serve a client for longer than this, that counts as a stall rather than as load.
/// One second is the shortest keep-alive, so no client closes its connection after a shorter delay.
pub(super) const STALL_MIN: embassy_time::Duration = embassy_time::Duration::from_secs(1);

/// How long a client with this keep-alive may be silent; `None` if there is no limit [3.1.2-22].
pub(super) fn silence_max(keep_alive_s: u16) -> Option<embassy_time::Duration> {
    (keep_alive_s > 0).then(|| embassy_time::Duration::from_millis(1_500 * u64::from(keep_alive_s)))
}
