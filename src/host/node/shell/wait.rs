//! The end of a turn: thread 0 sleeps until an event, input from a broker, or a timeout.
//!
//! In the thread's own reactor, input from brokers does not end the sleep during the first millisecond of an
//! append to the log. The next epoch cannot be written before the append returns, so one turn can then handle
//! both the commit and the input (docs/internals/decisions/0017-one-turn-per-commit.md).

use std::future::poll_fn;
use std::task::Poll;

use embassy_time::{Duration as Ticks, Instant};
use fogfun_process::clock;

use super::Shell;
use crate::connections::reactor::Reactor;
use crate::connections::timeout::{ReusedTimer, between};

/// How long socket input may stay unread after an append to the log has begun. Chosen: longer than a sync on
/// an SSD. A sync on an SD card takes much longer, and the thread invokes functions meanwhile.
const INPUT_DEFERRED_MAX: Ticks = Ticks::from_millis(1);

impl Shell {
    /// Waits for the event loop's next iteration. With `WorkState::Runnable` it only lets the executor's
    /// tasks run.
    pub(super) async fn wait(&mut self, work: WorkState, reactor: Option<&Reactor>, timer: &mut ReusedTimer) {
        let timeout = self.next_timeout();
        let mut has_yielded = false;
        poll_fn(|context| {
            self.programs.read_replies(context);
            let mut is_readable = self.network.poll_readable(context, reactor);
            for driver in &mut self.drivers {
                is_readable |= driver.poll_readable(context, reactor);
            }

            let has_work = is_readable || work == WorkState::Runnable;
            if !std::mem::replace(&mut has_yielded, true) && has_work {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }

            let due = [timeout, clock::turn_timers(context.waker())].into_iter().flatten().min();
            let now = self.clock.now();
            if has_work || self.inboxes.main.is_ready(context.waker()) || due.is_some_and(|due| due <= now) {
                return Poll::Ready(());
            }

            let Some(reactor) = reactor else {
                return due.map_or(Poll::Pending, |due| timer.poll(context, now, due));
            };
            if let Some(due) = due {
                reactor.poll_again_within(between(now, due));
            }

            let deferred_until =
                self.engine.coordinator.appending_since().map(|since| since + INPUT_DEFERRED_MAX);
            // While the log is being written, leave socket input unread for a moment, so that one wake-up
            // handles both the commit and the input. Do not if a program owes replies: it would sit idle
            // until they are read.
            if let Some(until) = deferred_until.filter(|until| now < *until)
                && !self.programs.owe_replies()
            {
                reactor.defer_input(between(now, until));
            }
            Poll::Pending
        })
        .await;
    }

    fn next_timeout(&self) -> Option<Instant> {
        // Wake up to read the wall clock only until it is synchronised. After that, only new log entries need
        // a fresh reading, so an idle node can sleep.
        let proof = (!self.config.is_clock_synchronised).then_some(self.clock_proof_due);
        let reading = self.wall_clock.as_ref().map(|reader| reader.due);
        let timeouts =
            [self.engine.poll_timeout(), self.alarms.poll_timeout(), proof, reading, self.stop_deadline];
        timeouts.into_iter().chain([self.start.poll_timeout()]).flatten().min()
    }
}

/// Whether an iteration of the event loop has left runnable invocations for the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkState {
    Runnable,
    Done,
}
