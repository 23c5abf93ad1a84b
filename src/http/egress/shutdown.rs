//! The time limits of an egress while its node stops.

use embassy_time::Instant;

/// The node starts no attempt whose outcome would probably come too late, because it would have to repeat
/// that attempt after the restart.
#[derive(Clone, Copy)]
pub(super) struct ShutdownDeadlines {
    pub(super) last_start: Instant,
    pub(super) deadline: Instant,
}

impl ShutdownDeadlines {
    pub(super) fn new(now: Instant, deadline: Instant) -> Self {
        Self { last_start: now + deadline.saturating_duration_since(now) / 4, deadline }
    }
}
