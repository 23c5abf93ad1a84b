//! Decides which ticks are so late that they count as missed. The time for which they were held back while
//! the node caught up after a downtime does not count.

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::TimerHold;

use super::clock::WallClockState;
use super::ticks::TickCutoffs;

#[derive(Default)]
pub(super) struct MissedTickDetector {
    hold: TimerHold,
    grace: Option<GracePeriod>,
}

/// A period that does not count towards a tick's lateness.
#[derive(Clone, Copy)]
struct GracePeriod {
    from: Instant,
    /// When this period ends: `Instant::MAX` while the worker holds ticks back, and `MISSED_AFTER` after it
    /// releases them, so that they get as long to be sent as any other tick.
    until: Instant,
}

impl MissedTickDetector {
    pub(super) fn set_hold(&mut self, now: Instant, hold: TimerHold) {
        let until = if hold == TimerHold::Nothing { now + MISSED_AFTER } else { Instant::MAX };
        self.grace = Some(GracePeriod { from: self.judged_at(now), until });
        self.hold = hold;
    }

    pub(super) fn moment(&self, now: Instant, clock: WallClockState) -> TickCutoffs {
        let now_ms = clock.unix_ms(now);
        let allowed = now.saturating_duration_since(self.judged_at(now)) + MISSED_AFTER;
        let missed_before_ms = clock.since_ms.max(now_ms.saturating_sub(allowed.as_millis()));
        TickCutoffs { clock, now_ms, missed_before_ms, hold: self.hold }
    }

    fn judged_at(&self, now: Instant) -> Instant {
        self.grace.filter(|grace| now < grace.until).map_or(now, |grace| grace.from)
    }
}

/// A tick that a running node could not send for this long counts as missed. Chosen: longer than a busy
/// board pauses, and short enough that a schedule with slow functions does not fall behind.
const MISSED_AFTER: Duration = Duration::from_secs(10);
