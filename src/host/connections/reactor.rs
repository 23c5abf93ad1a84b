//! Thread 0's own reactor: one `ppoll` for the broker sockets, the listener's epoll, the programs' sockets, a
//! wake-up by another thread, and the next timeout.
//!
//! smol's reactor needs about six system calls for the same wait: it re-arms each socket, its timerfd and its
//! eventfd. While thread 0 waits here, smol's background thread watches all other sockets and timers, and
//! wakes their tasks through an eventfd (the bell). That costs a thread switch per event, so the shell uses
//! this reactor only if no record or call travels over HTTP.
//!
//! After [`Reactor::defer_input`] the thread parks instead of calling `ppoll`, and polls the sockets when it
//! wakes.
//!
//! Invariants:
//! - No wake-up is lost: the thread sleeps only if no waker has fired since it began to poll its future.
//! - A waker makes a system call only if the thread sleeps.
//! - Neither a future that is always ready to run nor deferred input starves the sockets.

use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::AsFd;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use fogfun_process::bell::PollWaker;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// How long a busy thread may go without polling its sockets. Chosen: about one turn of the shell.
const BUSY_TIME_MAX: Duration = Duration::from_micros(500);

pub struct Reactor {
    sleeper: Arc<ThreadWaker>,
    /// At most one per connection. A closed socket is removed at the next wait.
    sockets: RefCell<Vec<WatchedStream>>,
    timeout: Cell<Option<Duration>>,
    deferral: Cell<Option<Duration>>,
}

struct WatchedStream {
    stream: Weak<dyn AsFd>,
    is_readable: Cell<bool>,
}

impl Reactor {
    /// Creates the reactor of the calling thread.
    pub fn new() -> io::Result<Self> {
        let state = AtomicU8::new(RUNNING);
        let thread = std::thread::current();
        let sleeper = Arc::new(ThreadWaker { state, poll_waker: PollWaker::new()?, thread });
        Ok(Self { sleeper, sockets: RefCell::default(), timeout: Cell::new(None), deferral: Cell::new(None) })
    }

    /// Runs `future` to completion.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let waker = Waker::from(Arc::clone(&self.sleeper));
        let mut future = pin!(future);
        let state = &self.sleeper.state;
        let mut waited = Instant::now();
        loop {
            state.store(RUNNING, Ordering::SeqCst);
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            let timeout = self.timeout.take();
            let deferral = self.deferral.take();
            let sleep = if deferral.is_some() { PARKED } else { POLLING };
            if state.compare_exchange(RUNNING, sleep, Ordering::SeqCst, Ordering::SeqCst).is_err() {
                if waited.elapsed() < BUSY_TIME_MAX {
                    continue;
                }
                self.wait(Some(Duration::ZERO));
            } else if let Some(deferral) = deferral {
                std::thread::park_timeout(timeout.map_or(deferral, |timeout| timeout.min(deferral)));
                self.wait(Some(Duration::ZERO));
            } else {
                self.wait(timeout);
            }
            waited = Instant::now();
        }
    }

    /// Makes the thread's next sleep end after at most `timeout`. The future of [`block_on`](Self::block_on)
    /// must call this at each poll.
    pub fn poll_again_within(&self, timeout: Duration) {
        self.timeout.set(Some(timeout));
    }

    /// Keeps input on sockets from ending the next sleep, which lasts `time_max` at most. A waker still ends
    /// it, and the future then sees the wake-up and the input in one poll.
    pub fn defer_input(&self, time_max: Duration) {
        self.deferral.set(Some(time_max));
    }

    /// Returns whether a read of `stream` would return bytes, its end, or an error. If not, input makes
    /// [`block_on`](Self::block_on) poll its future again.
    pub(crate) fn poll_readable(&self, stream: &Rc<impl AsFd + 'static>) -> bool {
        let mut sockets = self.sockets.borrow_mut();
        match sockets.iter().position(|socket| std::ptr::addr_eq(socket.stream.as_ptr(), Rc::as_ptr(stream)))
        {
            Some(at) if sockets[at].is_readable.get() => {
                sockets.swap_remove(at);
                return true;
            }
            Some(_) => {}
            None => sockets
                .push(WatchedStream { stream: Rc::downgrade(stream) as _, is_readable: Cell::new(false) }),
        }
        false
    }

    fn wait(&self, timeout: Option<Duration>) {
        let mut sockets = self.sockets.borrow_mut();
        sockets.retain(|socket| socket.stream.strong_count() > 0);
        let unread = sockets.iter().filter(|socket| !socket.is_readable.get());
        let watched: Vec<_> = unread.filter_map(|socket| Some((socket.stream.upgrade()?, socket))).collect();
        let streams = watched.iter().map(|(stream, _)| PollFd::new(stream, PollFlags::IN));
        let mut files: Vec<_> =
            streams.chain([PollFd::new(&*self.sleeper.poll_waker, PollFlags::IN)]).collect();
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        // After a signal no file is marked as ready, and the caller's loop waits again.
        let _interrupted = poll(&mut files, timeout.as_ref());
        self.sleeper.state.store(WOKEN, Ordering::SeqCst);
        if files.last().is_some_and(|poll_waker| !poll_waker.revents().is_empty()) {
            self.sleeper.poll_waker.reset();
        }
        for ((_, socket), file) in watched.iter().zip(&files) {
            socket.is_readable.set(!file.revents().is_empty());
        }
    }
}

/// The waker of the thread in [`Reactor::block_on`].
struct ThreadWaker {
    state: AtomicU8,
    poll_waker: Arc<PollWaker>,
    thread: Thread,
}

const RUNNING: u8 = 0;
/// The thread sleeps in `ppoll`.
const POLLING: u8 = 1;
/// The thread sleeps without watching its sockets.
const PARKED: u8 = 2;
/// The thread polls its future again before it sleeps.
const WOKEN: u8 = 3;

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        match self.state.swap(WOKEN, Ordering::SeqCst) {
            POLLING => self.poll_waker.wake_by_ref(),
            PARKED => self.thread.unpark(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::{Read, Write};
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    use smol::future::{or, poll_once, yield_now};

    use super::*;
    use crate::connections::stream::Stream;

    fn connected() -> (Rc<Stream>, UnixStream) {
        let (own, peer) = UnixStream::pair().unwrap();
        (Rc::new(Stream::plain(smol::Async::new(OwnedFd::from(own).into()).unwrap())), peer)
    }

    async fn readable(reactor: &Reactor, stream: &Rc<Stream>) {
        poll_fn(|_| if reactor.poll_readable(stream) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    #[test]
    fn no_wake_up_by_another_thread_is_lost() {
        let (sender, receiver) = smol::channel::bounded(1);
        std::thread::spawn(move || (0..5_000).for_each(|number| sender.send_blocking(number).unwrap()));
        let reactor = Reactor::new().unwrap();
        reactor.block_on(async {
            for number in 0..5_000 {
                if number % 3 == 0 {
                    reactor.defer_input(Duration::from_secs(3_600));
                }
                assert_eq!(receiver.recv().await, Ok(number));
            }
        });
    }

    #[test]
    fn a_busy_future_does_not_starve_a_socket() {
        let reactor = Reactor::new().unwrap();
        let (stream, mut peer) = connected();
        peer.write_all(b"x").unwrap();
        let start = Instant::now();
        reactor.block_on(or(readable(&reactor, &stream), async {
            loop {
                assert!(start.elapsed() < Duration::from_secs(60));
                yield_now().await;
            }
        }));
    }

    #[test]
    fn a_watched_socket_closes_when_it_is_dropped() {
        let reactor = Reactor::new().unwrap();
        let (stream, mut peer) = connected();
        assert_eq!(reactor.block_on(poll_once(readable(&reactor, &stream))), None);
        drop(stream);
        assert_eq!(peer.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn deferred_input_is_reported_when_the_sleep_ends() {
        let reactor = Reactor::new().unwrap();
        let (stream, mut peer) = connected();
        peer.write_all(b"x").unwrap();
        let start = Instant::now();
        let deferral = Duration::from_millis(20);
        reactor.defer_input(deferral);
        reactor.block_on(readable(&reactor, &stream));
        assert!(deferral <= start.elapsed());
    }

    #[test]
    fn a_timeout_ends_the_sleep_without_spinning() {
        let reactor = Reactor::new().unwrap();
        let due = Instant::now() + Duration::from_millis(20);
        let mut polls = 0;
        reactor.block_on(poll_fn(|_| {
            polls += 1;
            let Some(left) = due.checked_duration_since(Instant::now()) else { return Poll::Ready(()) };
            reactor.poll_again_within(left);
            Poll::Pending
        }));
        assert!(polls < 10, "{polls} polls");
    }
}
