//! The MQTT listener's listening sockets. A starting node binds them before it replays the log, so that
//! clients wait in the backlog instead of being refused.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use fogfun_mqtt::listener::ListenerConfig;
use fogfun_process::open_files;
use fogfun_process::platform::platform;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};

use crate::connections::relaying::SEND_BUFFER_BYTES;

pub struct Ports(Vec<(TcpListener, Transport)>);

/// What the clients of a port speak.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    Plain,
    Tls,
}

/// A client's connection that was just accepted from one of the listener's ports.
pub struct AcceptedConnection {
    pub stream: TcpStream,
    pub peer: SocketAddr,
    pub transport: Transport,
}

impl Ports {
    /// Binds the ports. The error includes advice on how to fix the problem.
    pub fn bind(config: &ListenerConfig) -> Result<Self, String> {
        let mut ports = Self(Vec::new());
        if config.has_plain_port() {
            ports.add(config, config.port, Transport::Plain, remedy)?;
        }
        if let Some(tls) = &config.tls {
            ports.add(config, tls.port, Transport::Tls, remedy_for_tls)?;
        }
        if let Some(port) = config.web_socket_port() {
            let transport = if config.has_plain_port() { Transport::Plain } else { Transport::Tls };
            ports.add(config, port, transport, remedy_for_web_socket)?;
        }
        Ok(ports)
    }

    pub fn iter(&self) -> impl Iterator<Item = &(TcpListener, Transport)> {
        self.0.iter()
    }

    /// Accepts one connection from any of the ports without blocking. Returns `None` if no connection waits.
    pub fn accept(&self) -> Option<io::Result<AcceptedConnection>> {
        self.0.iter().find_map(|(port, transport)| accept(port, *transport))
    }

    fn add(
        &mut self,
        config: &ListenerConfig,
        port: u16,
        transport: Transport,
        remedy: fn(u16, &io::Error) -> String,
    ) -> Result<(), String> {
        for (at, mut address) in config.addresses().into_iter().enumerate() {
            address.set_port(port);
            match bind(address) {
                Ok(port) => self.0.push((port, transport)),
                // Ignore a failure at an additional address, unless the port is in use: the board may have no
                // IPv6.
                Err(error) if at > 0 && error.kind() != ErrorKind::AddrInUse => {}
                Err(error) => {
                    let help = remedy(port, &error);
                    return Err(format!("the listener cannot listen at {address}: {error}; {help}"));
                }
            }
        }
        Ok(())
    }
}

/// Accepts one connection from `port` without blocking. Returns `None` if no connection waits.
pub(super) fn accept(port: &TcpListener, transport: Transport) -> Option<io::Result<AcceptedConnection>> {
    match port.accept() {
        Err(error) if error.kind() == ErrorKind::WouldBlock => None,
        Err(error) => Some(Err(error)),
        Ok((stream, peer)) => {
            let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            Some(Ok(AcceptedConnection { stream, peer, transport }))
        }
    }
}

/// Binds a non-blocking listening socket, and sets the TCP options that accepted connections inherit from it.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let is_everywhere = address.ip() == Ipv6Addr::UNSPECIFIED;
    let port = if is_everywhere { bind_both_families(address)? } else { TcpListener::bind(address)? };
    port.set_nonblocking(true)?;
    sockopt::set_tcp_nodelay(&port, true)?;
    sockopt::set_socket_send_buffer_size(&port, SEND_BUFFER_BYTES)?;
    sockopt::set_socket_keepalive(&port, true)?;
    sockopt::set_tcp_keepidle(&port, KEEP_ALIVE)?;
    rustix::net::listen(&port, BACKLOG)?;
    Ok(port)
}

/// Accepts both IPv6 and IPv4, regardless of the system's default. On a board without IPv6, accepts only
/// IPv4.
fn bind_both_families(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match socket_with(AddressFamily::INET6, SocketType::STREAM, SocketFlags::CLOEXEC, None) {
        Err(Errno::AFNOSUPPORT) => return TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())),
        socket => socket?,
    };
    sockopt::set_ipv6_v6only(&socket, false)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    Ok(socket.into())
}

/// Returns advice for a failure to listen on this port.
pub fn remedy(port: u16, error: &io::Error) -> String {
    let how = platform().unless_contained(STOP_MOSQUITTO);
    match error.kind() {
        ErrorKind::AddrInUse => format!(
            "if a broker such as Mosquitto is using the port, stop and disable that broker{how}; or use that \
             broker: write `address: mqtt://localhost:{port}` in a document of kind `fogfun.mqtt.v1/broker` \
             and in place of each `address: listener`, and remove the document of kind \
             `fogfun.mqtt.v1/listener` if there is one; or choose another `port` in a listener's document"
        ),
        ErrorKind::AddrNotAvailable => "set `address` to one of this board's IP addresses".to_owned(),
        _ => "choose another `address` or `port`".to_owned(),
    }
}

/// Returns advice for a failure to listen on the TLS port.
pub fn remedy_for_tls(port: u16, error: &io::Error) -> String {
    remedy_in("tls", port, error)
}

/// Returns advice for a failure to listen on the extra WebSocket port.
pub fn remedy_for_web_socket(port: u16, error: &io::Error) -> String {
    remedy_in("webSocket", port, error)
}

fn remedy_in(key: &str, port: u16, error: &io::Error) -> String {
    if error.kind() == ErrorKind::AddrInUse {
        let how = platform().unless_contained(STOP_MOSQUITTO);
        format!("stop the program that is using the port{how}, or choose another `port` in `{key}`")
    } else {
        remedy(port, error)
    }
}

const STOP_MOSQUITTO: &str = " (for Mosquitto: `sudo systemctl disable --now mosquitto`)";

/// Returns how many of these connections fit into the process's limit of open files.
pub(super) fn room_for(connections: usize) -> usize {
    let files = open_files::limit().saturating_sub(FILES_RESERVED);
    connections.min(usize::try_from(files).unwrap_or(usize::MAX))
}

/// Returns a warning if the open-file limit allows fewer clients than `connectionsMax`.
pub fn lack_of_files(config: &ListenerConfig) -> Option<String> {
    let wanted = config.connections_max;
    let room = room_for(config.connections_max);
    let needed = files_needed(config);
    (wanted > room).then(|| {
        format!("the open-file limit allows only {room} of {wanted} clients; it must be at least {needed}")
    })
}

/// The open-file limit that `connectionsMax` clients need.
pub fn files_needed(config: &ListenerConfig) -> u64 {
    config.connections_max as u64 + FILES_RESERVED
}

/// File descriptors that clients cannot use, because they are reserved for the log and the rest of the node.
const FILES_RESERVED: u64 = 256;
/// The length of the kernel's accept queue. It is large, because all devices in a house reconnect at once
/// after a power cut.
const BACKLOG: i32 = 1_024;
/// The idle time before TCP keepalive probes start. They detect a dead client that uses no MQTT keep-alive. A
/// follower cannot read its clients' MQTT keep-alive, so this is longer than the keep-alive of another node
/// that connects over a metered link.
const KEEP_ALIVE: Duration = Duration::from_secs(30 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_port_in_use_names_the_broker_document() {
        let advice = remedy(1884, &ErrorKind::AddrInUse.into());
        let expected = "`address: mqtt://localhost:1884` in a document of kind `fogfun.mqtt.v1/broker`";
        assert!(advice.contains(expected), "{advice}");
    }
}
