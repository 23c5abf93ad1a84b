//! The connection on which a process receives its calls in [frames](fogfun_core::remote::frames).
//!
//! The calls that were pushed since the last write share a frame. A process that stops reading leaves at most
//! one frame buffered here, and the supervisor abandons its calls when they time out.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, CallOutcome};
use fogfun_core::remote::frames::{FrameWriter, ReplyReader};
use fogfun_supervisor::{AttemptNumber, SupervisorInput};
use smol::Async;
use smol::io::AsyncWrite;

/// The most bytes of one read. Chosen: more than the replies to a frame of small calls.
const READ_BYTES: usize = 32 * 1024;

pub(super) struct FrameConnection {
    pub(super) socket: Rc<Async<UnixStream>>,
    /// The rest of the frame that is being written.
    unwritten: Bytes,
    buffer: Vec<u8>,
    reader: ReplyReader,
    /// The calls that have no reply yet, in the order of their numbers. So those that are not yet sent in a
    /// frame come last.
    calls: VecDeque<UnansweredCall>,
    /// The numbers of the calls that were sent and then abandoned. The next frame tells the process about
    /// them.
    abandoned: Vec<u64>,
}

struct UnansweredCall {
    number: u64,
    request: Bytes,
    reply_bytes_max: usize,
    is_extra: bool,
    /// The wall time that was sent with the call, in Unix microseconds. `None` until the call is put into a
    /// frame.
    unix_us: Option<u64>,
}

impl FrameConnection {
    pub(super) fn new(socket: Async<UnixStream>) -> Self {
        Self {
            socket: Rc::new(socket),
            unwritten: Bytes::new(),
            buffer: vec![0; READ_BYTES],
            reader: ReplyReader::default(),
            calls: VecDeque::new(),
            abandoned: Vec::new(),
        }
    }

    pub(super) fn push(
        &mut self,
        AttemptNumber(number): AttemptNumber,
        call: CallAttempt,
        reply_bytes_max: usize,
    ) {
        let CallAttempt { body: request, is_extra, .. } = call;
        self.calls.push_back(UnansweredCall { number, request, reply_bytes_max, is_extra, unix_us: None });
    }

    pub(super) fn abandon(&mut self, AttemptNumber(number): AttemptNumber) {
        if self.take(number).is_some_and(|call| call.unix_us.is_some()) {
            self.abandoned.push(number);
        }
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Writes the queued calls in frames, stamped with the time of `clock`. If the socket is full, `context`
    /// is woken when it has room.
    pub(super) fn write(&mut self, context: &mut Context<'_>, clock: &dyn Fn() -> u64) {
        loop {
            if self.unwritten.is_empty() {
                let Some(frame) = self.next_frame(clock) else { return };
                self.unwritten = frame;
            }
            match Pin::new(&mut &*self.socket).poll_write(context, &self.unwritten) {
                Poll::Ready(Ok(count)) => self.unwritten.advance(count),
                // Ignore the error: the read also detects the program's exit, but first delivers the earlier
                // replies.
                Poll::Ready(Err(_)) | Poll::Pending => return,
            }
        }
    }

    /// Reads once, and reports the outcome of each call whose reply is complete. After an error the
    /// connection is of no further use.
    pub(super) fn read(&mut self, report: &mut dyn FnMut(SupervisorInput)) -> io::Result<()> {
        let count = match self.socket.get_ref().read(&mut self.buffer) {
            Ok(0) => return Err(io::Error::other("the program has closed it")),
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            read => read?,
        };
        let mut input = &self.buffer[..count];
        loop {
            let bytes_max = |number| Some(self.calls[position(&self.calls, number)?].reply_bytes_max);
            let answer = self.reader.read(&mut input, &bytes_max).map_err(io::Error::other)?;
            let Some((number, mut outcome)) = answer else { return Ok(()) };
            if let Some(call) = position(&self.calls, number).and_then(|at| self.calls.remove(at)) {
                if let CallOutcome::Answered { unix_us, .. } = &mut outcome {
                    *unix_us = call.unix_us;
                }
                report(SupervisorInput::Attempted(AttemptNumber(number), outcome));
            }
        }
    }

    /// Fails each call that has no reply: as broken if it was already sent, and otherwise as unreachable.
    pub(super) fn close(self, why: &io::Error, report: &mut dyn FnMut(SupervisorInput)) {
        for call in self.calls {
            let number = AttemptNumber(call.number);
            let text = why.to_string();
            report(match call.unix_us {
                Some(_) => SupervisorInput::Broke(number, text),
                None => SupervisorInput::Attempted(
                    number,
                    CallOutcome::Failed { failure: AttemptFailureKind::Unreachable, text },
                ),
            });
        }
    }

    fn next_frame(&mut self, clock: &dyn Fn() -> u64) -> Option<Bytes> {
        let sent = self.calls.partition_point(|call| call.unix_us.is_some());
        if sent == self.calls.len() && self.abandoned.is_empty() {
            return None;
        }
        let unix_us = clock();
        let unix_seconds = unix_us as f64 / 1e6;
        let mut unsent = self.calls.range_mut(sent..);
        let mut frame = FrameWriter::default();
        while !frame.is_full()
            && let Some(call) = unsent.next()
        {
            frame.call(call.number, unix_seconds, &call.request);
            if call.is_extra {
                frame.mark_extra(call.number);
            }
            call.unix_us = Some(unix_us);
        }
        Some(frame.finish(&std::mem::take(&mut self.abandoned)).into())
    }

    fn take(&mut self, number: u64) -> Option<UnansweredCall> {
        let at = self.calls.binary_search_by_key(&number, |call| call.number).ok()?;
        self.calls.remove(at)
    }
}

/// Returns the index of the call, or `None` if the call is not waiting for a reply.
fn position(calls: &VecDeque<UnansweredCall>, number: u64) -> Option<usize> {
    let at = calls.binary_search_by_key(&number, |call| call.number).ok()?;
    calls[at].unix_us.is_some().then_some(at)
}
