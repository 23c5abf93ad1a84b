//! The progress of one schedule: which tick is next, and which were missed.
//!
//! Invariant: each tick up to `last_ms` was either returned by [`poll`](TickGenerator::poll), or counted in
//! the `missed` of a later one, or is counted in `skipped`. After a change of zone, the tick of the same
//! local time in the former zone stands for it.

use fogfun_core::connector::io::TimerHold;
use minicbor::{Decode, Encode};

use super::busy_ids::BusyIds;
use super::clock::WallClockState;
use super::rule::ScheduleRule;
use super::tick::Tick;
use super::zone::Zone;
use super::{MissedTickPolicy, Schedule};

/// The progress of a schedule, as it is stored with each commit that changes it.
#[derive(Encode, Decode, Clone, Default, PartialEq, Eq, Debug)]
#[cbor(map)]
pub(super) struct ScheduleProgress {
    /// The Unix time of the last tick in milliseconds, or else the time at which the schedule began.
    #[n(0)]
    pub(super) last_ms: u64,
    /// The number of missed ticks that have not been reported yet. The next tick's message carries it.
    #[n(1)]
    skipped: u64,
    /// Whether the schedule started while the wall clock was not trusted. If so, setting the clock causes no
    /// missed ticks.
    #[n(2)]
    began_by_guess: bool,
    /// The tick of an `ids: all` schedule that has reached only some of the ids so far.
    #[n(3)]
    pub(super) sending: Option<TickInProgress>,
    #[cbor(n(4), default, skip_if = "BusyIds::is_empty")]
    pub(super) busy_ids: BusyIds,
    /// The UTC offset that the schedule's zone had at `last_ms`, if the rule is a fixed local time. Version
    /// 0.1.2 has stored none.
    #[n(5)]
    offset_seconds: Option<i32>,
}

impl ScheduleProgress {
    fn set_last(&mut self, last_ms: u64, rule: &ScheduleRule, zone: &Zone) {
        self.last_ms = last_ms;
        if rule.is_fixed_local_time() {
            self.offset_seconds = zone.offset_seconds(last_ms);
        }
    }
}

#[derive(Encode, Decode, Clone, PartialEq, Eq, Debug)]
pub(super) struct TickInProgress {
    #[n(0)]
    pub(super) tick: Tick,
    /// The cursor after the last id that has received the tick.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub(super) after: Vec<u8>,
}

pub(super) struct TickGenerator {
    pub(super) progress: ScheduleProgress,
    /// Whether `progress` has changed, and must be stored with the next commit.
    pub(super) is_dirty: bool,
    request: ExtraTick,
    has_begun: bool,
    /// Whether the zone has been compared with that of the stored progress, which needs a trusted clock.
    is_zone_compared: bool,
    next_ms: Option<u64>,
}

/// An extra tick outside the rule: at the node's start, or on the operator's command.
#[derive(Clone, Copy)]
enum ExtraTick {
    None,
    /// An extra tick was requested. It gets its time when the schedule next reads the clock.
    New,
    At(u64),
}

/// The current time, and which ticks count as missed or are held back at that time. All schedules share it
/// within one call of the connector.
#[derive(Clone, Copy)]
pub(super) struct TickCutoffs {
    pub(super) clock: WallClockState,
    pub(super) now_ms: u64,
    /// The ticks before this time count as missed.
    pub(super) missed_before_ms: u64,
    pub(super) hold: TimerHold,
}

impl TickCutoffs {
    /// Whether a tick scheduled for `time_ms` may be sent: it is due, and is not held back while the node
    /// catches up after a downtime.
    pub(super) fn releases(self, time_ms: u64) -> bool {
        time_ms <= self.now_ms && self.hold.releases(self.clock.runtime_ms(time_ms))
    }
}

impl TickGenerator {
    pub(super) fn new(schedule: &Schedule, zone: &Zone, stored: Option<ScheduleProgress>) -> Self {
        Self {
            next_ms: stored.as_ref().and_then(|progress| schedule.rule.next(progress.last_ms, zone)),
            has_begun: stored.is_some(),
            is_zone_compared: stored.is_none(),
            progress: stored.unwrap_or_default(),
            is_dirty: false,
            request: if matches!(schedule.rule, ScheduleRule::Start) {
                ExtraTick::New
            } else {
                ExtraTick::None
            },
        }
    }

    pub(super) fn request(&mut self) {
        self.request = ExtraTick::New;
    }

    /// The time of the first tick that is due and has not reached all its ids. It may yet turn out to be
    /// missed.
    pub(super) fn overdue_ms(&self, schedule: &Schedule, clock: WallClockState, now_ms: u64) -> Option<u64> {
        if let Some(sending) = &self.progress.sending {
            return Some(sending.tick.time_ms.min(now_ms));
        }
        let due_ms = self.next_ms(schedule, clock).filter(|due_ms| *due_ms <= now_ms);
        due_ms.into_iter().chain(self.requested_ms(now_ms)).min()
    }

    fn requested_ms(&self, now_ms: u64) -> Option<u64> {
        match self.request {
            ExtraTick::None => None,
            ExtraTick::New => Some(now_ms),
            ExtraTick::At(time_ms) => Some(time_ms.min(now_ms)),
        }
    }

    /// When the next tick is due; `None` while the schedule waits for the clock.
    pub(super) fn next_ms(&self, schedule: &Schedule, clock: WallClockState) -> Option<u64> {
        if !clock.is_trusted && schedule.rule.is_time_of_day() {
            return None;
        }
        self.next_ms
    }

    /// Whether the clock has been set back far behind the last tick.
    pub(super) fn is_ahead_of(&self, now_ms: u64) -> bool {
        self.progress.last_ms > now_ms + SET_BACK_MS
    }

    /// Begins the schedule. A time-of-day schedule waits for a trusted clock. An interval also restarts
    /// if the clock was set back so far that it would stall.
    pub(super) fn follow(&mut self, schedule: &Schedule, zone: &Zone, clock: WallClockState, now_ms: u64) {
        if matches!(self.request, ExtraTick::New) {
            self.request = ExtraTick::At(now_ms);
        }
        if clock.is_trusted && !self.is_zone_compared {
            self.follow_zone(&schedule.rule, zone, now_ms);
            self.is_zone_compared = true;
        }

        let begin_ms = match schedule.rule {
            ScheduleRule::Start => return,
            ScheduleRule::Cron(_) | ScheduleRule::Sun(_) if self.has_begun || !clock.is_trusted => return,
            ScheduleRule::Every(_) if self.has_begun && !self.is_ahead_of(now_ms) => {
                if !self.progress.began_by_guess || !clock.is_trusted {
                    return;
                }
                now_ms.max(self.progress.last_ms)
            }
            _ => now_ms,
        };

        self.progress.set_last(begin_ms, &schedule.rule, zone);
        self.progress.began_by_guess = !clock.is_trusted;
        self.has_begun = true;
        self.is_dirty = true;
        self.next_ms = schedule.rule.next(begin_ms, zone);
    }

    /// Chooses the next tick after a change of zone.
    ///
    /// After a move west, the local times up to that of the last tick occur again. Those that have already
    /// passed must not count as missed, or a daily tick would come a second time at once. The progress stays
    /// as it is, in case the zone is a mistake and changes back.
    fn follow_zone(&mut self, rule: &ScheduleRule, zone: &Zone, now_ms: u64) {
        let last_ms = self.progress.last_ms;
        match (self.progress.offset_seconds, zone.offset_seconds(last_ms)) {
            (Some(former), Some(current)) if former > current => {
                let repeated_ms = 1_000 * u64::from(former.abs_diff(current));
                self.next_ms = rule.next(now_ms.clamp(last_ms, last_ms + repeated_ms), zone);
            }
            // An earlier version has stored this progress.
            (None, Some(current)) if rule.is_fixed_local_time() => {
                self.progress.offset_seconds = Some(current);
                self.is_dirty = true;
            }
            _ => {}
        }
    }

    /// Takes the first tick that is due, unless it is held back while the node catches up after a downtime.
    pub(super) fn poll(&mut self, schedule: &Schedule, zone: &Zone, moment: TickCutoffs) -> Option<Tick> {
        if !self.skip_missed(schedule, zone, moment) {
            return None;
        }
        let time_ms = self.overdue_ms(schedule, moment.clock, moment.now_ms)?;
        if !moment.releases(time_ms) {
            return None;
        }
        if self.requested_ms(moment.now_ms) == Some(time_ms) {
            self.request = ExtraTick::None;
            return Some(Tick { time_ms, missed: 0 });
        }
        self.progress.set_last(time_ms, &schedule.rule, zone);
        self.next_ms = schedule.rule.next(time_ms, zone);
        self.is_dirty = true;
        Some(Tick { time_ms, missed: std::mem::take(&mut self.progress.skipped) })
    }

    /// Counts the missed ticks that get no message. Returns whether it has found the last of them, which may
    /// take several calls after a long downtime.
    pub(super) fn skip_missed(&mut self, schedule: &Schedule, zone: &Zone, moment: TickCutoffs) -> bool {
        let TickCutoffs { clock, missed_before_ms, .. } = moment;
        for _ in 0..EXAMINED_MAX {
            let missed_ms = self.next_ms(schedule, clock).filter(|due_ms| *due_ms < missed_before_ms);
            let Some(due_ms) = missed_ms else { return true };
            let next_ms = schedule.rule.next(due_ms, zone);
            let is_skipped = match schedule.missed {
                MissedTickPolicy::All => false,
                MissedTickPolicy::One => next_ms.is_some_and(|next_ms| next_ms < missed_before_ms),
                MissedTickPolicy::None => true,
            };
            if !is_skipped {
                return true;
            }

            self.progress.set_last(due_ms, &schedule.rule, zone);
            self.next_ms = next_ms;
            self.progress.skipped += 1;
            if let ScheduleRule::Every(period_ms) = schedule.rule {
                let further = ((missed_before_ms - due_ms) / period_ms).saturating_sub(2);
                self.progress.skipped += further;
                self.progress.last_ms += further * period_ms;
                self.next_ms = Some(self.progress.last_ms + period_ms);
            }
        }
        false
    }
}

/// If the clock is more than this behind the last tick, it counts as set back. Up to this, a schedule simply
/// waits. Chosen: more than the clocks of a cluster differ.
const SET_BACK_MS: u64 = 60_000;
/// Missed ticks that one call examines, so that records are not delayed.
const EXAMINED_MAX: usize = 200;
