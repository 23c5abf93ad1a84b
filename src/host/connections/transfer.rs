//! Distinguishes a slow link from a dead one, by the bytes that the other side's kernel acknowledges.
//!
//! A successful write does not show that the link works, because the socket's buffer holds minutes of a slow
//! link's traffic. So the owner of a socket samples it, from a large write until all is acknowledged.
//!
//! Only bytes that have waited for a whole sampling interval count. The kernel of a frozen peer acknowledges
//! new bytes at once, and that must not count as progress.

use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use super::age::{acknowledged_bytes, has_nothing_in_flight};

/// A sample of how many bytes a connection has queued since its beginning, and how many the peer has
/// acknowledged.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct TransferSample {
    acknowledged: u64,
    /// All bytes ever queued: those acknowledged, and those that still wait in the process or in the kernel.
    queued: u64,
}

impl TransferSample {
    /// Samples the socket's byte counts. `unwritten` is the number of bytes that the process has not written
    /// to it yet.
    pub(super) fn measure(socket: &impl AsFd, unwritten: usize) -> Self {
        let acknowledged = acknowledged_bytes(socket);
        Self { acknowledged, queued: acknowledged + unacknowledged_bytes(socket) + unwritten as u64 }
    }

    /// Whether some, but not all, of the bytes that waited at the `earlier` sample have arrived.
    pub(super) fn is_moving_slowly(self, earlier: Self) -> bool {
        self.acknowledged > earlier.acknowledged && self.acknowledged < earlier.queued
    }

    pub(super) fn is_complete(self) -> bool {
        self.acknowledged == self.queued
    }
}

/// Whether bytes wait only because the other side has no room for them.
pub(crate) fn is_window_closed(socket: &impl AsFd) -> bool {
    has_nothing_in_flight(socket) && unacknowledged_bytes(socket) > 0
}

/// The bytes in the socket's send buffer. Returns zero if the kernel does not report them.
#[expect(unsafe_code, reason = "rustix has no SIOCOUTQ")]
fn unacknowledged_bytes(socket: &impl AsFd) -> u64 {
    let mut bytes: libc::c_int = 0;
    // SAFETY: this request, which sockets call SIOCOUTQ, writes one `int`.
    unsafe { libc::ioctl(socket.as_fd().as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    u64::try_from(bytes).unwrap_or(0)
}

/// The time between two samples (chosen: the shortest keep-alive).
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_bytes_that_have_waited_and_then_arrive_are_progress() {
        let earlier = TransferSample { acknowledged: 100, queued: 500 };
        let moves = |acknowledged| TransferSample { acknowledged, queued: 900 }.is_moving_slowly(earlier);
        assert_eq!([100, 101, 499, 500, 800].map(moves), [false, true, true, false, false]);
    }

    #[test]
    fn a_transfer_is_complete_once_its_reader_has_made_room_for_all_of_it() {
        let port = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sender = TcpStream::connect(port.local_addr().unwrap()).unwrap();
        let (mut reader, _) = port.accept().unwrap();
        let start = TransferSample::measure(&sender, 0);
        sender.set_nonblocking(true).unwrap();
        let written: usize = std::iter::from_fn(|| sender.write(&[0; 4_096]).ok()).sum();
        assert!(start.is_complete() && !TransferSample::measure(&sender, 0).is_complete());
        while !is_window_closed(&sender) {
            std::thread::yield_now();
        }
        reader.read_exact(&mut vec![0; written]).unwrap();
        while !TransferSample::measure(&sender, 0).is_complete() {
            std::thread::yield_now();
        }
        assert_eq!(TransferSample::measure(&sender, 0).acknowledged - start.acknowledged, written as u64);
        assert!(!is_window_closed(&sender));
    }
}
