//! Inboxes, through which threads pass work to each other in batches, with one lock per batch.
//!
//! [`push`](Inbox::push) never blocks. Its items are bounded by the state machines (channel credit, one store
//! command at a time) or by the I/O code (bytes in flight per connection, admin clients).
//! [`push_waiting`](Inbox::push_waiting) blocks while the inbox is full, so it is only for threads that
//! thread 0, which runs the sockets, never waits for.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

/// Batches that may wait for thread 0, which runs the sockets, before another worker's thread blocks. A batch
/// is the output of one turn of a worker (at most 256 invocations). Fewer stall workers sooner; more let a
/// slow socket hold more memory.
pub const BATCHES_WAITING_MAX: usize = 256;

/// A queue with any number of producers and one consumer, which is a thread or a task.
#[derive(Debug)]
pub struct Inbox<T> {
    inner: Mutex<InboxState<T>>,
    /// Signals the consumer's thread that an item arrived.
    filled: Condvar,
    /// Signals blocked producers that there is room.
    room: Condvar,
}

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self {
            inner: Mutex::new(InboxState {
                items: VecDeque::new(),
                consumer: None,
                consumer_sleeps: false,
                is_woken: false,
                producers_waiting: 0,
                closed: false,
            }),
            filled: Condvar::new(),
            room: Condvar::new(),
        }
    }
}

impl<T> Inbox<T> {
    /// Adds an item without blocking.
    pub fn push(&self, item: T) {
        let mut inner = self.lock();
        inner.items.push_back(item);
        self.wake_consumer(inner);
    }

    /// Adds an item as soon as fewer than [`BATCHES_WAITING_MAX`] wait. Drops it if the inbox is closed.
    pub fn push_waiting(&self, item: T) {
        let mut inner = self.lock();
        while inner.items.len() >= BATCHES_WAITING_MAX && !inner.closed {
            inner.producers_waiting += 1;
            inner = self.room.wait(inner).unwrap_or_else(PoisonError::into_inner);
            inner.producers_waiting -= 1;
        }
        if !inner.closed {
            inner.items.push_back(item);
            self.wake_consumer(inner);
        }
    }

    /// Wakes the consumer without adding an item.
    pub fn wake_up(&self) {
        let mut inner = self.lock();
        inner.is_woken = true;
        self.wake_consumer(inner);
    }

    /// Moves all items to `items`, without blocking.
    pub fn take(&self, items: &mut VecDeque<T>) {
        let mut inner = self.lock();
        self.take_all(&mut inner, items);
    }

    /// Moves all items to `items`. If there are none, first waits up to `wait_max` (`None`: without limit).
    pub fn take_waiting(&self, items: &mut VecDeque<T>, wait_max: Option<Duration>) {
        let mut inner = self.lock();
        if inner.items.is_empty() && !inner.closed && !inner.is_woken {
            inner.consumer_sleeps = true;
            inner = match wait_max {
                None => self.filled.wait(inner).unwrap_or_else(PoisonError::into_inner),
                Some(wait_max) => {
                    self.filled.wait_timeout(inner, wait_max).unwrap_or_else(PoisonError::into_inner).0
                }
            };
            inner.consumer_sleeps = false;
        }
        self.take_all(&mut inner, items);
    }

    /// Returns whether the consumer has work. If not, the next item wakes `waker`.
    pub fn is_ready(&self, waker: &Waker) -> bool {
        let mut inner = self.lock();
        let is_ready = inner.is_woken || !inner.items.is_empty();
        if !is_ready {
            inner.consumer = Some(waker.clone());
        }
        is_ready
    }

    /// Closes the inbox, and wakes blocked producers and the consumer's thread.
    pub fn close(&self) {
        self.lock().closed = true;
        self.room.notify_all();
        self.filled.notify_all();
    }

    pub fn is_closed(&self) -> bool {
        self.lock().closed
    }

    fn take_all(&self, inner: &mut InboxState<T>, items: &mut VecDeque<T>) {
        inner.is_woken = false;
        if items.is_empty() {
            std::mem::swap(items, &mut inner.items);
        } else {
            items.append(&mut inner.items);
        }
        if inner.producers_waiting > 0 {
            self.room.notify_all();
        }
    }

    /// Wakes the consumer once per sleep, and after unlocking: otherwise it would block on the lock at once.
    fn wake_consumer(&self, mut inner: MutexGuard<'_, InboxState<T>>) {
        let sleeps = std::mem::take(&mut inner.consumer_sleeps);
        let waker = inner.consumer.take();
        drop(inner);
        if sleeps {
            self.filled.notify_one();
        }
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, InboxState<T>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
struct InboxState<T> {
    items: VecDeque<T>,
    /// The consumer's task, while it waits.
    consumer: Option<Waker>,
    is_woken: bool,
    consumer_sleeps: bool,
    producers_waiting: usize,
    closed: bool,
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_full_inbox_loses_nothing_and_keeps_the_order() {
        let inbox = Arc::new(Inbox::default());
        let producer = Arc::clone(&inbox);
        let count = 4 * BATCHES_WAITING_MAX;
        let thread = std::thread::spawn(move || (0..count).for_each(|number| producer.push_waiting(number)));
        let mut got = Vec::new();
        let mut items = VecDeque::new();
        while got.len() < count {
            inbox.take_waiting(&mut items, None);
            assert!(items.len() <= BATCHES_WAITING_MAX);
            got.extend(items.drain(..));
        }
        thread.join().unwrap();
        assert_eq!(got, (0..count).collect::<Vec<_>>());
    }

    #[test]
    fn a_closed_inbox_lets_its_producers_go() {
        let inbox = Arc::new(Inbox::default());
        let producer = Arc::clone(&inbox);
        let thread = std::thread::spawn(move || {
            (0..2 * BATCHES_WAITING_MAX).for_each(|number| producer.push_waiting(number))
        });
        inbox.close();
        thread.join().unwrap();
    }
}
