//! Carries a client's bytes between a follower and the leader, for the relays of the listener and of HTTP.
//!
//! This module knows no protocol. Each relay decides which connections it passes, and when they end.
//!
//! Invariants:
//! - The leader's side is closed only if the client's side has ended. Otherwise it is reset, even if this
//!   process is killed. So the leader can tell a follower that stops from a client that is gone.
//! - An idle connection has no buffer, and a busy one at most one chunk in each direction.

use std::cell::Cell;
use std::io::{self, ErrorKind, Read};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use smol::future::{or, yield_now};
use smol::io::AsyncWriteExt;
use smol::{Async, Timer};

use super::age::time_since_last_receive;
use super::timeout::timeout;
use crate::cluster::routes::RouteToLeader;

/// How long bytes may wait at the follower. `None` sets no limit.
#[derive(Clone, Copy, Default)]
pub(crate) struct RelayTimeouts {
    /// The connection is aborted if the client's bytes lay unread at the follower for longer than this
    /// although the leader could accept them, as when the follower's process was frozen.
    pub(crate) read_max: Option<Duration>,
    /// How long the relay waits for the client to accept a chunk from the leader.
    pub(crate) write_max: Option<Duration>,
}

/// How long the leader may take to accept a connection of the listener's relay, or of a probe.
pub(crate) const DIAL_TIME_MAX: Duration = Duration::from_secs(5);

/// Connects to the leader.
pub(crate) async fn dial(route: RouteToLeader, time_max: Duration) -> io::Result<Async<TcpStream>> {
    timeout(time_max, connect(route)).await.unwrap_or(Err(ErrorKind::TimedOut.into()))
}

/// Sends `first` to the leader, and then copies both ways until the connection ends in any way. Fails only if
/// one of the `waits` is exceeded.
pub(crate) async fn carry(
    first: Vec<u8>,
    client: &Async<TcpStream>,
    leader: &Async<TcpStream>,
    waits: RelayTimeouts,
) -> io::Result<()> {
    let has_ended = Cell::new(false);
    let up = copy(first, client, leader, RelayTimeouts { write_max: None, ..waits }, &has_ended);
    let down = copy(Vec::new(), leader, client, RelayTimeouts { read_max: None, ..waits }, &has_ended);
    or(up, down).await
}

/// Waits for data, and reads one chunk. Returns `None` once the stream has ended or broken.
pub(crate) async fn read(from: &Async<TcpStream>) -> Option<Vec<u8>> {
    let read_chunk = |mut stream: &TcpStream| {
        let mut chunk = [0; CHUNK_BYTES];
        stream.read(&mut chunk).map(|count| chunk[..count].to_vec())
    };
    from.read_with(read_chunk).await.ok().filter(|chunk| !chunk.is_empty())
}

async fn connect(RouteToLeader { from, to, .. }: RouteToLeader) -> io::Result<Async<TcpStream>> {
    let family = if to.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_socket_send_buffer_size(&socket, SEND_BUFFER_BYTES)?;
    // With a linger time of zero, closing the socket resets the connection. `copy` clears the option once the
    // client has closed its side.
    sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
    // Connect from the local address that the leader trusts. If binding fails, the kernel chooses the
    // address, which is usually the same.
    let _unbound = rustix::net::bind(&socket, &SocketAddr::new(from, 0));
    match rustix::net::connect(&socket, &to) {
        Err(rustix::io::Errno::INPROGRESS) => {}
        other => other?,
    }
    let stream = Async::new(TcpStream::from(socket))?;
    stream.writable().await?;
    stream.get_ref().take_error()?.map_or(Ok(stream), Err)
}

/// Writes `chunk`, then everything that `from` sends. When one direction ends, the other stays open for a
/// while: a client may close right after its last record, and the leader right after sending its reason to
/// disconnect.
async fn copy(
    mut chunk: Vec<u8>,
    from: &Async<TcpStream>,
    to: &Async<TcpStream>,
    waits: RelayTimeouts,
    has_ended: &Cell<bool>,
) -> io::Result<()> {
    while write(to, chunk, waits.write_max).await? {
        // Time spent waiting for the receiver to accept bytes does not count towards `read_max`.
        let ready_since = Instant::now();
        yield_now().await;
        let Some(next) = read(from).await else { break };
        if let Some(time_max) = waits.read_max
            && ready_since.elapsed() > time_max
            && time_since_last_receive(from.get_ref()) > time_max
        {
            return Err(io::Error::other(format!(
                "the client's data waited at this standby for more than \
                {time_max:?}"
            )));
        }
        chunk = next;
    }
    let _resets_otherwise = sockopt::set_socket_linger(to.get_ref(), None);
    let _closed_already = to.get_ref().shutdown(Shutdown::Write);
    if !has_ended.replace(true) {
        Timer::after(LINGER).await;
    }
    Ok(())
}

/// Returns whether the stream accepted the chunk. Fails only if that takes longer than `time_max`.
async fn write(mut to: &Async<TcpStream>, chunk: Vec<u8>, time_max: Option<Duration>) -> io::Result<bool> {
    let written = async { Ok(to.write_all(&chunk).await.is_ok()) };
    let late = async {
        time_max.map_or_else(Timer::never, Timer::after).await;
        Err(io::Error::other("the client does not read the responses"))
    };
    or(written, late).await
}

/// How long forwarded connections stay open while this board knows no leader: the time of several elections.
pub(crate) const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(3);
/// The size of the kernel's send buffer for each socket of the listener and of a relay. It counts towards a
/// container's memory limit.
pub(crate) const SEND_BUFFER_BYTES: usize = 64 * 1024;
/// The most bytes in one read. A thousand clients that stall in both directions hold 8 MiB.
pub(crate) const CHUNK_BYTES: usize = 4 * 1024;
/// After one direction of a forwarded connection has ended, the other stays open for this long.
const LINGER: Duration = Duration::from_secs(5);
