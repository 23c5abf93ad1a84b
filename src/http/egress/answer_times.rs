//! Estimates how long the server needs to answer a question, from recent attempts.
//!
//! Under overload, the oldest question has the least time left. If the egress sent it anyway, the server
//! would process every question and answer none in time. So the egress estimates the answer time from the
//! attempts that ended while the question waited. A question that did not wait is always sent, so the egress
//! notices when the server is fast again.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};

/// When each of the last attempts ended, and how long it took. The oldest is first.
#[derive(Default)]
pub(super) struct AnswerTimes(VecDeque<(Instant, Duration)>);

impl AnswerTimes {
    pub(super) fn on_answer(&mut self, now: Instant, took: Duration) {
        if self.0.len() == ATTEMPTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now, took));
    }

    /// Records an attempt that got no answer. The real answer time is unknown, so twice the elapsed time is
    /// recorded, which lets the estimate catch up quickly with a slower server.
    pub(super) fn on_no_answer(&mut self, now: Instant, took: Duration) {
        self.on_answer(now, took * 2);
    }

    /// The expected answer time, from the attempts that ended after `since`. Zero if there are none.
    pub(super) fn needed(&self, since: Instant) -> Duration {
        let mut times: Vec<_> =
            self.0.iter().filter(|(ended, _)| *ended > since).map(|(_, took)| *took).collect();
        times.sort_unstable();
        // One slow answer among many does not count.
        let usual = times.get(times.len() * 7 / 8).copied().unwrap_or(Duration::MIN);
        usual + usual / MARGIN_DIVISOR
    }
}

/// The number of attempts that are remembered. Chosen: enough to recognise an outlier, and few enough to
/// follow a change in the server's speed.
const ATTEMPTS_MAX: usize = 16;
/// Adds a margin of a tenth to the estimated answer time, because under overload every question is sent with
/// only the estimated time left.
const MARGIN_DIVISOR: u32 = 10;
