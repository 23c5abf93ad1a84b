//! An eventfd by which other threads wake a thread that is blocked in `poll`. It is a
//! [`Waker`](std::task::Waker), so an [`Inbox`](crate::inbox::Inbox) can signal it.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::task::Wake;

use rustix::event::{EventfdFlags, eventfd};

#[derive(Debug)]
pub struct PollWaker(OwnedFd);

impl PollWaker {
    pub fn new() -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self(eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?)))
    }

    /// Consumes pending wake-ups.
    pub fn reset(&self) {
        let _not_rung = rustix::io::read(&self.0, &mut [0; 8]);
    }
}

impl Wake for PollWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let _rings_already = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }
}

impl AsFd for PollWaker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
