//! When a TCP connection was established, and when its last bytes arrived. The kernel accepts connections and
//! receives bytes even while the process is frozen, so the times of `accept` and `read` can be much later.
//!
//! Linux reports how long ago a socket last sent data. For a socket that has sent nothing yet, that time
//! counts from the handshake.

use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd};

use embassy_time::{Duration, Instant};

/// The time of the TCP handshake, by the clock `now`. The stream must not have been written to.
pub(super) fn established_at(stream: &TcpStream, now: &dyn Fn() -> Instant) -> Instant {
    let mut attempts = 0;
    loop {
        let before = now();
        let age = Duration::from_millis(tcp_info(stream)[LAST_DATA_SENT].into());
        attempts += 1;
        // If the process was suspended between reading the clock and reading the socket's age, the result
        // would be wrong, so try again.
        if now() <= before + READING_TIME_MAX || attempts == ATTEMPTS_MAX {
            return before.checked_sub(age).unwrap_or(Instant::MIN);
        }
    }
}

/// How long ago the kernel last received data on this connection.
pub(crate) fn time_since_last_receive(stream: &TcpStream) -> std::time::Duration {
    std::time::Duration::from_millis(tcp_info(stream)[LAST_DATA_RECEIVED].into())
}

/// The bytes that the other side has acknowledged since the handshake.
pub(super) fn acknowledged_bytes(socket: &impl AsFd) -> u64 {
    let [.., first, second] = tcp_info(socket).map(u64::from);
    if cfg!(target_endian = "little") { second << 32 | first } else { first << 32 | second }
}

/// Whether the other side has acknowledged all packets that were sent.
pub(super) fn has_nothing_in_flight(socket: &impl AsFd) -> bool {
    tcp_info(socket)[UNACKED] == 0
}

/// The beginning of `struct tcp_info`. Returns zeros if the kernel does not provide it.
#[expect(unsafe_code, reason = "rustix has no TCP_INFO")]
fn tcp_info(socket: &impl AsFd) -> [u32; INFO_WORDS] {
    let mut info = [0_u32; INFO_WORDS];
    let mut length = libc::socklen_t::try_from(size_of_val(&info)).unwrap_or(0);
    let to = info.as_mut_ptr().cast();
    let socket = socket.as_fd().as_raw_fd();
    // SAFETY: the kernel writes at most `length` bytes to `info`, and any bytes are valid integers.
    unsafe { libc::getsockopt(socket, libc::IPPROTO_TCP, libc::TCP_INFO, to, &raw mut length) };
    info
}

/// The index of `tcpi_unacked` among the 32-bit words of `struct tcp_info`.
const UNACKED: usize = 6;
/// The indices of `tcpi_last_data_sent` and `tcpi_last_data_recv` (both in milliseconds) among the 32-bit
/// words of `struct tcp_info`.
const LAST_DATA_SENT: usize = 11;
const LAST_DATA_RECEIVED: usize = 13;
/// How many 32-bit words of `struct tcp_info` are read. The last two are `tcpi_bytes_acked`.
const INFO_WORDS: usize = 32;
/// A reading of the socket's age is repeated if it took longer than this. It takes microseconds, unless the
/// process is suspended.
const READING_TIME_MAX: Duration = Duration::from_millis(2);
const ATTEMPTS_MAX: u32 = 4;
