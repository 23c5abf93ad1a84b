//! Detects that the leader keeps changing.
//!
//! On a network that delivers votes but drops large packets, one leader after another is elected, and each is
//! deposed at its first large entry. All other health checks restart with each new leader, so none of them
//! runs long enough to report a problem. This check counts the leaders, whatever deposes them.

use embassy_time::{Duration, Instant};

/// Counts consecutive leaders, each of which was elected less than `SETTLED_AFTER` after the previous one.
pub(super) struct TakeoverStreak {
    count: u64,
    last_at: Instant,
    /// The term of the last leader that this process has counted.
    term: Option<u64>,
}

impl TakeoverStreak {
    /// `count` is the previous process's number of leaders in quick succession. It carries over because a
    /// deposed leader restarts.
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

    /// How many leaders have followed each other quickly; 0 once no new leader has appeared for
    /// `SETTLED_AFTER`.
    pub(super) fn in_a_row(&self, now: Instant) -> u64 {
        if now < self.last_at + SETTLED_AFTER { self.count } else { 0 }
    }

    pub(super) fn are_too_many(&self, now: Instant) -> bool {
        self.in_a_row(now) > IN_A_ROW_MAX
    }
}

/// The count of quickly changing leaders restarts after this time without a new leader. On a network that
/// drops large packets, the leader changes about every 2 s (measured).
const SETTLED_AFTER: Duration = Duration::from_secs(10);
/// More leaders than this in quick succession indicate a fault. A quick rolling restart causes at most this
/// many.
const IN_A_ROW_MAX: u64 = 5;
