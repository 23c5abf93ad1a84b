//! Detects that the leader keeps changing.
//!
//! On a network that delivers votes but drops large packets, one leader after another is elected, and each is
//! deposed at its first large entry. All other health checks restart with each new leader, so none of them
//! runs long enough to report a problem. This check counts the leaders, whatever deposes them.

use embassy_time::{Duration, Instant};

/// A run of leaders, each of which came less than `SETTLED_AFTER` after the previous one.
pub(super) struct Takeovers {
    count: u64,
    last_at: Instant,
    /// The term of the last leader that this process has counted.
    term: Option<u64>,
}

impl Takeovers {
    /// `count` continues the run of the previous process, since a deposed leader restarts.
    pub(super) fn new(now: Instant, count: u64) -> Self {
        Self { count, last_at: now, term: None }
    }

    /// Notes that `term` has a leader.
    pub(super) fn handle_leader(&mut self, now: Instant, term: u64) {
        if self.term != Some(term) {
            self.count = self.in_a_row(now).saturating_add(1);
            self.last_at = now;
            self.term = Some(term);
        }
    }

    /// The length of the run, or 0 if it has ended.
    pub(super) fn in_a_row(&self, now: Instant) -> u64 {
        if now < self.last_at + SETTLED_AFTER { self.count } else { 0 }
    }

    pub(super) fn are_too_many(&self, now: Instant) -> bool {
        self.in_a_row(now) > IN_A_ROW_MAX
    }
}

/// On a network that drops large packets, a leader follows the previous one after about 2 s (measured).
const SETTLED_AFTER: Duration = Duration::from_secs(10);
/// A board sees at most this many leaders during a quick rolling restart, so more indicate a fault (chosen).
const IN_A_ROW_MAX: u64 = 5;
