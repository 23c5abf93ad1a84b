//! A time limit for a future, and a reusable timer for a state machine's next timeout.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use embassy_time::Instant;
use smol::Timer;

/// Runs `future` for at most `time_max`. Returns `None` if it has not finished by then.
pub async fn timeout<T>(time_max: Duration, future: impl Future<Output = T>) -> Option<T> {
    // Without the pin, every async block that the future is moved into would reserve memory for another copy
    // of it.
    let future = pin!(future);
    let late = async {
        Timer::after(time_max).await;
        None
    };
    smol::future::or(async { Some(future.await) }, late).await
}

/// A timer in smol's reactor, with its deadline. If a later deadline is wanted, the timer is not reset and
/// fires early, because resetting it costs more than a spurious wake-up.
#[derive(Default)]
pub(crate) struct ReusedTimer(Option<(Instant, Timer)>);

impl ReusedTimer {
    pub(crate) fn poll(&mut self, context: &mut Context<'_>, now: Instant, due: Instant) -> Poll<()> {
        self.0.take_if(|(at, _)| *at <= now || due < *at);
        let (_, timer) = self.0.get_or_insert_with(|| (due, Timer::after(between(now, due))));
        let polled = Pin::new(timer).poll(context).map(drop);
        if polled.is_ready() {
            self.0 = None;
        }
        polled
    }
}

pub(crate) fn between(now: Instant, later: Instant) -> Duration {
    Duration::from_micros((later - now).as_micros())
}
