//! Connects to a broker or endpoint: name resolution, socket and TLS. A host's addresses are tried in turn,
//! each with a share of the timeout.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::remote::url::ServerAddress;
use fogfun_process::{last_addresses, open_files, unblock};
use rustix::net::sockopt;
use rustls::ClientConfig;
use smol::Async;

use super::stream::Stream;
use super::timeout::timeout;
use super::tls;

/// The kernel counts the interval of TCP keepalive probes in whole seconds.
pub(crate) const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Connects to `server` within `time_max`, with TLS if `tls` yields a configuration.
pub(crate) async fn open(
    server: &ServerAddress,
    tls: impl Future<Output = io::Result<Option<Arc<ClientConfig>>>>,
    time_max: Duration,
) -> io::Result<Stream> {
    let opened = async {
        let config = tls.await?;
        let (socket, host) = match server {
            ServerAddress::Tcp { host, port } => (tcp(host, *port, time_max).await?, host.as_str()),
            ServerAddress::Unix { path } => (unix(path).await?, "localhost"),
            ServerAddress::Program(_) => unreachable!("the caller connects to programs itself"),
        };
        let Some(config) = config else { return Ok(Stream::plain(socket)) };
        let secured = Stream::secured(socket, tls::connection(config, host)?).await;
        secured.map_err(|error| io::Error::new(error.kind(), tls::TlsError::Handshake(tls::cause(&error))))
    };
    let late = || Err(io::Error::new(ErrorKind::TimedOut, format!("no connection within {time_max:?}")));
    timeout(time_max, opened).await.unwrap_or_else(late)
}

pub(crate) async fn unix(path: &Path) -> io::Result<Async<TcpStream>> {
    open_files::check_room()?;
    let opened = Async::<UnixStream>::connect(path).await;
    let socket =
        opened.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
    Async::new(TcpStream::from(OwnedFd::from(socket.into_inner()?)))
}

pub(crate) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let name = host.to_owned();
    let resolved = unblock(move || last_addresses::resolve(&name, port)).await;
    resolved.map_err(|error| io::Error::new(error.kind(), format!("host `{host}`: {error}")))
}

async fn tcp(host: &str, port: u16, time_max: Duration) -> io::Result<Async<TcpStream>> {
    let addresses = resolve(host, port).await?;
    if addresses.is_empty() {
        return Err(io::Error::new(ErrorKind::NotFound, format!("host `{host}` has no address")));
    }
    let socket = any_of(&addresses, Instant::now() + time_max).await?;
    // The kernel rejects very long keepalive intervals. The connection works without them.
    let _not_watched = watch(&socket, time_max);
    Ok(socket)
}

/// Enables TCP keepalive, because a peer that loses power does not close its connections.
fn watch(socket: &Async<TcpStream>, interval: Duration) -> rustix::io::Result<()> {
    let interval = interval.max(PROBE_INTERVAL_MIN);
    sockopt::set_tcp_keepidle(socket, interval)?;
    sockopt::set_tcp_keepintvl(socket, interval)?;
    sockopt::set_tcp_keepcnt(socket, 3)?;
    sockopt::set_socket_keepalive(socket, true)
}

async fn any_of(addresses: &[SocketAddr], until: Instant) -> io::Result<Async<TcpStream>> {
    let mut failure = io::Error::new(ErrorKind::NotFound, "no address");
    for (untried, address) in (1..=addresses.len()).rev().zip(addresses) {
        open_files::check_room()?;
        let left = until.saturating_duration_since(Instant::now());
        let share = left / u32::try_from(untried).unwrap_or(u32::MAX);
        let late = || Err(io::Error::new(ErrorKind::TimedOut, "connection timed out"));
        match timeout(share, Async::<TcpStream>::connect(*address)).await.unwrap_or_else(late) {
            Ok(socket) => {
                socket.get_ref().set_nodelay(true)?;
                return Ok(socket);
            }
            Err(cause) => failure = io::Error::new(cause.kind(), ConnectError { address: *address, cause }),
        }
    }
    Err(failure)
}

/// Why the last of a host's addresses accepted no connection.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {cause}")]
pub(super) struct ConnectError {
    pub(super) address: SocketAddr,
    cause: io::Error,
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_dead_first_address_leaves_time_for_the_second() {
        let (dead, _held) = black_hole();
        let living = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [dead.local_addr().unwrap(), living.local_addr().unwrap()];
        // The second address gets half of this, which must outlast a stall.
        let time_max = Duration::from_secs(12);
        let reached =
            smol::block_on(timeout(time_max, any_of(&addresses, Instant::now() + time_max))).unwrap();
        assert_eq!(reached.unwrap().get_ref().peer_addr().unwrap(), addresses[1]);
    }

    /// Returns a listener that never answers, because its minimal backlog is full.
    fn black_hole() -> (TcpListener, Vec<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        rustix::net::listen(&listener, 0).unwrap();
        let address = listener.local_addr().unwrap();
        let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
        let held = std::iter::from_fn(connect).take(64).collect();
        (listener, held)
    }
}
