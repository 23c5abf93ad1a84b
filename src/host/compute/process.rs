//! The node's end of a helper process: it writes requests and reads responses without ever blocking.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command};

use rustix::event::{PollFd, PollFlags};

use super::helper::{FRAME_BYTES_MAX, HELPER_COMMAND, put_frame};

pub(super) struct HelperProcess {
    child: Child,
    socket: UnixStream,
    outgoing: Vec<u8>,
    incoming: Vec<u8>,
    /// Whether the helper process has loaded the application. If it exits before that, no message is blamed
    /// for the exit.
    pub(super) has_started: bool,
    /// Whether the helper has a request that it has not answered yet.
    pub(super) is_busy: bool,
}

impl HelperProcess {
    pub(super) fn spawn(module_text: &str) -> io::Result<Self> {
        let (socket, of_helper) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let mut command = Command::new("/proc/self/exe");
        // A separate process group keeps Ctrl-C from reaching the helper. The helper exits when the node
        // does.
        command.arg0("fogfun").arg(HELPER_COMMAND).stdin(OwnedFd::from(of_helper)).process_group(0);
        let child = command.env_remove("NOTIFY_SOCKET").spawn()?;
        let mut outgoing = Vec::new();
        put_frame(module_text.as_bytes(), &mut outgoing);
        Ok(Self { child, socket, outgoing, incoming: Vec::new(), has_started: false, is_busy: false })
    }

    pub(super) fn send(&mut self, request: &[u8]) {
        put_frame(request, &mut self.outgoing);
        self.is_busy = true;
        // The next `poll` reports a broken socket.
        let _broken = self.write();
    }

    pub(super) fn poll_fd(&self) -> PollFd<'_> {
        let flags = if self.outgoing.is_empty() { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
        PollFd::new(&self.socket, flags)
    }

    /// Writes and reads what the socket allows. Returns the response once it is complete, and an error once
    /// the helper process has exited.
    pub(super) fn exchange(&mut self) -> io::Result<Option<Vec<u8>>> {
        // Ignore a write error: a helper may have sent its handshake before it exited, and the read must see
        // it.
        let _broken = self.write();
        let mut buffer = [0; READ_BYTES];
        match self.socket.read(&mut buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => self.incoming.extend_from_slice(buffer.get(..count).unwrap_or_default()),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
        while let Some((length, rest)) = self.incoming.split_first_chunk() {
            let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
            if length > FRAME_BYTES_MAX || !self.is_busy {
                return Err(ErrorKind::InvalidData.into());
            }
            let Some((frame, rest)) = rest.split_at_checked(length) else { break };
            let frame = frame.to_vec();
            self.incoming = rest.to_vec();
            if std::mem::replace(&mut self.has_started, true) {
                self.is_busy = false;
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    /// Kills the process if it still runs, and returns its exit status as text.
    pub(super) fn end(&mut self) -> String {
        let _ended = self.child.kill();
        self.child.wait().map_or_else(|error| error.to_string(), |status| status.to_string())
    }

    fn write(&mut self) -> io::Result<()> {
        while !self.outgoing.is_empty() {
            let count = self.socket.write(&self.outgoing)?;
            self.outgoing = self.outgoing.split_off(count);
        }
        Ok(())
    }
}

/// The most bytes that one iteration of the compute thread's loop reads from a helper process.
const READ_BYTES: usize = 16 * 1024;
