//! Spaces the requests of a whole egress, by its `rate` and while they fail.
//!
//! Each sender waits after its own failures, but ten thousand senders would still flood a server that is
//! down. So after a failure the requests start one at a time, with a pause between them, until the server
//! accepts one or refuses it for good. The pause grows long only for failures that concern every sender: one
//! sender whose record keeps failing delays the others by a second at most.
//!
//! A busy server that sends no `Retry-After` still accepts a request now and then. In that case a success
//! only shortens the pause, so the pause settles near the server's rate limit.
//!
//! An egress that accepts questions pauses only briefly, unless the server sends `Retry-After`. Otherwise
//! questions would time out unsent after the server has recovered, or behind the questions of failing
//! senders.

use embassy_time::{Duration, Instant};
use fogfun_core::backoff::Backoff;

use super::outcome::{FailureCause, RequestFailure};

#[derive(Debug)]
pub(super) struct RequestPacer {
    /// The time between two requests; zero while requests succeed.
    pause: Duration,
    pause_max: Duration,
    paused_until: Instant,
    /// The end of the server's `Retry-After`, which no success shortens.
    asked_until: Instant,
    /// A description of the response that contained the `Retry-After`.
    asked_by: String,
    /// Until this time the server counts as overloaded, so a success shortens the pause instead of ending it.
    busy_until: Instant,
    /// The minimum interval between two requests, from `rate`, and the time at which the current interval
    /// ends.
    spacing: Duration,
    spaced_until: Instant,
}

impl RequestPacer {
    pub(super) fn new(spacing: Duration, is_asked: bool) -> Self {
        Self {
            pause: Duration::MIN,
            pause_max: if is_asked { PAUSE_OF_ASKED_MAX } else { OF_SERVER.max },
            paused_until: Instant::MIN,
            asked_until: Instant::MIN,
            asked_by: String::new(),
            busy_until: Instant::MIN,
            spacing,
            spaced_until: Instant::MIN,
        }
    }

    /// Whether requests are spaced out, by `rate` or by the pause after failures.
    pub(super) fn is_slowed(&self) -> bool {
        self.pause.max(self.spacing) > Duration::MIN
    }

    /// The earliest time for the next request.
    pub(super) fn next_start(&self) -> Instant {
        self.paused_until.max(self.asked_until).max(self.spaced_until)
    }

    /// Describes the response whose `Retry-After` currently holds back all requests, if there is one.
    pub(super) fn asked_pause(&self, now: Instant) -> Option<&String> {
        (now < self.asked_until).then_some(&self.asked_by)
    }

    /// Notes the start of a request. Returns the pause in force, for [`on_failure`](Self::on_failure).
    pub(super) fn on_start(&mut self, now: Instant) -> Duration {
        self.paused_until = now + self.pause;
        self.spaced_until = now + self.spacing;
        self.pause
    }

    pub(super) fn on_progress(&mut self, now: Instant) {
        let is_kept = now < self.busy_until && self.pause > OF_SENDER.first;
        self.pause = if is_kept { self.pause * 2 / 3 } else { Duration::MIN };
        self.paused_until = self.paused_until.min(now + self.pause);
    }

    /// Lengthens the pause between requests after a failure. Requests that started under the same pause
    /// (`pause_at_start`) lengthen it only once, because they tend to fail together.
    pub(super) fn on_failure(&mut self, now: Instant, pause_at_start: Duration, failure: &RequestFailure) {
        let backoff = match failure.cause {
            FailureCause::Unreachable => UNREACHABLE,
            cause if cause == FailureCause::Busy || cause.is_of_settings() => OF_SERVER,
            _ => OF_SENDER,
        };
        let pause = if pause_at_start == self.pause { backoff.after(self.pause) } else { self.pause };
        self.pause = pause.clamp(backoff.first, backoff.max).min(self.pause_max);
        self.paused_until = now + self.pause;
        if let Some(wait) = failure.retry_after {
            if now + wait > self.asked_until {
                self.asked_until = now + wait;
                self.asked_by = format!("{}, and asks for a pause of {} s", failure.text, wait.as_secs());
            }
        } else if failure.cause == FailureCause::Busy {
            self.busy_until = now + BUSY_TIME;
        }
    }
}

/// The backoff after a failed connection. Such attempts are cheap, so the pause stays short and the egress
/// soon notices that the server is back.
const UNREACHABLE: Backoff = Backoff::millis(250, 10_000);
const OF_SERVER: Backoff = Backoff::millis(250, 30_000);
const OF_SENDER: Backoff = Backoff::millis(10, 1_000);
const PAUSE_OF_ASKED_MAX: Duration = Duration::from_millis(250);
/// How long a server counts as busy after it has said so. Chosen: successes shrink the longest pause to zero
/// in this time.
const BUSY_TIME: Duration = Duration::from_secs(90);
