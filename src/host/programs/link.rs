//! The connection on which a program takes its calls in [frames](fogfun_core::remote::frames).
//!
//! A call wakes the link's task, which runs after the other calls of that turn have begun. So they share a
//! frame, and a lone call waits for nothing.
//!
//! | what happens | result |
//! |---|---|
//! | a call times out, or is dropped | the next frame tells the program, and a late reply is skipped |
//! | a reply is too long | only its call fails |
//! | the program ends, or sends what is no reply | all calls break; until it starts again, calls use HTTP |
//! | the program stops reading | the link holds one frame, and its calls time out |
//!
//! The workers' permits bound the calls, which `status` shows as `in_flight`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use fogfun_core::remote::call::{Call, CallFailure, CallOutcome};
use fogfun_core::remote::config::Transport;
use fogfun_core::remote::frames::{FrameWriter, ReplyReader};
use fogfun_http::client::Failure;
use fogfun_process::clock::wall_us;
use smol::io::AsyncWrite;
use smol::{Async, Timer};

use crate::connections::reactor::Reactor;

/// The most bytes of one read. Chosen: more than the replies to a frame of small calls.
const READ_BYTES: usize = 32 * 1024;

#[derive(Default)]
pub(super) struct Link {
    connection: RefCell<Option<Connection>>,
    calls: RefCell<Calls>,
    /// While the thread waits in this reactor, the shell reads the replies instead of the task.
    reactor: RefCell<Option<Rc<Reactor>>>,
}

struct Connection {
    socket: Rc<Async<UnixStream>>,
    /// The rest of the frame that is being written.
    unwritten: Bytes,
    buffer: Vec<u8>,
    reader: ReplyReader,
}

#[derive(Default)]
struct Calls {
    by_number: BTreeMap<u64, Pending>,
    next_number: u64,
    /// The calls from this number on are in no frame yet.
    first_unsent: u64,
    /// The calls that were sent and then given up, until the next frame.
    abandoned: Vec<u64>,
    /// Fires no later than the first deadline. A timer for each call would cost system calls.
    timer: Option<(Instant, Timer)>,
    /// The link's task, while it sleeps.
    task: Option<Waker>,
    /// The wall clock of a replay, in Unix microseconds.
    replayed_unix_us: Option<u64>,
}

struct Pending {
    request: Bytes,
    reply_bytes_max: usize,
    deadline: Instant,
    time_max: Duration,
    /// The wall clock in the call's frame.
    unix_us: Option<u64>,
    outcome: Option<CallOutcome>,
    caller: Option<Waker>,
}

/// Removes a call when its future ends or is dropped.
struct Registration<'a> {
    calls: &'a RefCell<Calls>,
    number: u64,
}

impl Link {
    /// Changes over to a new process, which has a socket if it takes frames.
    pub(super) fn open(&self, socket: Option<Async<UnixStream>>) {
        let mut calls = self.calls.borrow_mut();
        calls.break_all("the program has started again");
        calls.wake_task();
        self.connection.replace(socket.map(|socket| Connection {
            socket: Rc::new(socket),
            unwritten: Bytes::new(),
            buffer: vec![0; READ_BYTES],
            reader: ReplyReader::default(),
        }));
    }

    pub(super) fn is_open(&self) -> bool {
        self.connection.borrow().is_some()
    }

    /// Makes one attempt at a request, within the transport's timeout. The link must be open.
    pub(super) async fn call(&self, call: &Call, transport: &Transport) -> Result<CallOutcome, Failure> {
        let number = self.calls.borrow_mut().begin(call, transport);
        let _registration = Registration { calls: &self.calls, number };
        match poll_fn(|context| self.calls.borrow_mut().poll_outcome(context, number)).await {
            CallOutcome::Failed { failure, text } => Err(Failure::new(failure, text)),
            answered => Ok(answered),
        }
    }

    pub(super) fn set_clock(&self, unix_us: u64) {
        self.calls.borrow_mut().replayed_unix_us = Some(unix_us);
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.calls.borrow().by_number.is_empty()
    }

    pub(super) fn wait_in(&self, reactor: Option<&Rc<Reactor>>) {
        self.reactor.replace(reactor.cloned());
        self.calls.borrow_mut().wake_task();
    }

    /// Reads what the thread's own reactor has found, and has it watch the socket again.
    pub(super) fn read_replies(&self) {
        let Some(reactor) = &*self.reactor.borrow() else { return };
        self.while_open(|connection, calls| {
            while reactor.poll_readable(&connection.socket) {
                connection.read(calls)?;
            }
            Ok(())
        });
    }

    /// Moves frames and replies. It never returns.
    pub(super) async fn run(&self) {
        poll_fn(|context| {
            self.while_open(|connection, calls| {
                // The read reports the program's end too, but only after the replies that came before it.
                let _ended = connection.write(context, calls);
                while self.reactor.borrow().is_none() && connection.socket.poll_readable(context)?.is_ready()
                {
                    connection.read(calls)?;
                }
                Ok(())
            });
            let mut calls = self.calls.borrow_mut();
            calls.task = Some(context.waker().clone());
            calls.time_out(context);
            Poll::Pending
        })
        .await
    }

    /// An error of `step` closes the connection, and breaks its calls.
    fn while_open(&self, step: impl FnOnce(&mut Connection, &mut Calls) -> io::Result<()>) {
        let mut calls = self.calls.borrow_mut();
        let mut connection = self.connection.borrow_mut();
        if let Some(open) = &mut *connection
            && let Err(error) = step(open, &mut calls)
        {
            calls.break_all(&error.to_string());
            *connection = None;
        }
    }
}

impl Connection {
    fn write(&mut self, context: &mut Context<'_>, calls: &mut Calls) -> io::Result<()> {
        loop {
            if self.unwritten.is_empty() {
                self.unwritten = calls.next_frame().unwrap_or_default();
            }
            if self.unwritten.is_empty() {
                return Ok(());
            }
            match Pin::new(&mut &*self.socket).poll_write(context, &self.unwritten)? {
                Poll::Ready(count) => self.unwritten.advance(count),
                Poll::Pending => return Ok(()),
            }
        }
    }

    fn read(&mut self, calls: &mut Calls) -> io::Result<()> {
        let count = match self.socket.get_ref().read(&mut self.buffer) {
            Ok(0) => return Err(io::Error::other("the program has closed it")),
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            read => read?,
        };
        let mut input = &self.buffer[..count];
        loop {
            let answer = self.reader.read(&mut input, &|number| calls.reply_bytes_max(number));
            let Some((number, outcome)) = answer.map_err(io::Error::other)? else { return Ok(()) };
            if let Some(call) = calls.by_number.get_mut(&number) {
                call.end(outcome);
            }
        }
    }
}

impl Calls {
    fn begin(&mut self, call: &Call, transport: &Transport) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        let time_max = transport.work_time_max();
        let deadline = Instant::now() + time_max;
        let reply_bytes_max = call.reply_bytes_max.unwrap_or(transport.payload_bytes_max);
        let call = Pending {
            request: call.body.clone(),
            reply_bytes_max,
            deadline,
            time_max,
            unix_us: None,
            outcome: None,
            caller: None,
        };
        self.by_number.insert(number, call);
        if self.timer.as_ref().is_none_or(|(due, _)| deadline < *due) {
            self.timer = Some((deadline, Timer::at(deadline)));
        }
        self.wake_task();
        number
    }

    fn poll_outcome(&mut self, context: &Context<'_>, number: u64) -> Poll<CallOutcome> {
        let Some(call) = self.by_number.get_mut(&number) else { unreachable!("the call is registered") };
        let Some(outcome) = call.outcome.take() else {
            call.caller = Some(context.waker().clone());
            return Poll::Pending;
        };
        // A call that has timed out may still run, so its registration abandons it.
        if !matches!(outcome, CallOutcome::Failed { failure: CallFailure::TimedOut, .. }) {
            self.by_number.remove(&number);
        }
        Poll::Ready(outcome)
    }

    fn next_frame(&mut self) -> Option<Bytes> {
        let mut unsent = self.by_number.range_mut(self.first_unsent..).peekable();
        if unsent.peek().is_none() && self.abandoned.is_empty() {
            return None;
        }
        let unix_us = self.replayed_unix_us.unwrap_or_else(wall_us);
        let unix_seconds = unix_us as f64 / 1e6;
        let mut frame = FrameWriter::default();
        while !frame.is_full()
            && let Some((&number, call)) = unsent.next()
        {
            frame.call(number, unix_seconds, &call.request);
            call.unix_us = Some(unix_us);
            self.first_unsent = number + 1;
        }
        Some(frame.finish(&std::mem::take(&mut self.abandoned)).into())
    }

    /// Returns `None` unless the program owes this call a reply.
    fn reply_bytes_max(&self, number: u64) -> Option<usize> {
        let call = self.by_number.get(&number)?;
        (number < self.first_unsent && call.outcome.is_none()).then_some(call.reply_bytes_max)
    }

    fn time_out(&mut self, context: &mut Context<'_>) {
        while self.timer.as_mut().is_some_and(|(_, timer)| Pin::new(timer).poll(context).is_ready()) {
            let now = Instant::now();
            for call in self.by_number.values_mut().filter(|call| call.deadline <= now) {
                let text = format!("no complete answer within {:?}", call.time_max);
                call.end(CallOutcome::Failed { failure: CallFailure::TimedOut, text });
            }
            let deadlines = self.by_number.values().map(|call| call.deadline);
            self.timer = deadlines.filter(|due| *due > now).min().map(|due| (due, Timer::at(due)));
        }
    }

    fn break_all(&mut self, why: &str) {
        for call in self.by_number.values_mut() {
            call.end(CallOutcome::Failed { failure: CallFailure::Broken, text: why.to_owned() });
        }
        self.first_unsent = self.next_number;
        self.abandoned.clear();
    }

    fn wake_task(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }
}

impl Pending {
    /// Only the first outcome counts.
    fn end(&mut self, mut outcome: CallOutcome) {
        if let CallOutcome::Answered { unix_us, .. } = &mut outcome {
            *unix_us = self.unix_us;
        }
        self.outcome.get_or_insert(outcome);
        if let Some(caller) = self.caller.take() {
            caller.wake();
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut calls = self.calls.borrow_mut();
        if calls.by_number.remove(&self.number).is_some() && self.number < calls.first_unsent {
            calls.abandoned.push(self.number);
            calls.wake_task();
        }
    }
}
