//! What an id stores of its windows, and when they close. All times are Unix milliseconds.
//!
//! Invariants:
//! - `closed_until_ms` never goes back. Each window that ends by then was closed or empty, and never opens.
//! - While a window is open, `timer` stands for the earliest one. Any other timer is outdated.
//! - While a removal is under way, only the removal closes windows.

use std::ops::Range;

use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::function::windows::calendar::DAY_MS;
use crate::function::windows::open_window::Open;
use crate::function::windows::weights::Recent;
use crate::value::payload::Payload;
use crate::value::{Value, ValueError, json};

/// The most slide steps that a window's size and lateness may span together, and that a reading's time may be
/// in the future. So an id has at most about 600 open windows, whose summaries take 160 KB of the 256 KiB
/// that a state may have.
pub(super) const STEPS_MAX: i64 = 300;

/// How far a reading may be ahead of the node's time. A device that sends local time as UTC stays within
/// this.
pub(super) const AHEAD_MS_MAX: i64 = DAY_MS;

/// A timer that fires more than this late is assumed to have waited through a downtime.
const OVERDUE_MS: i64 = 10_000;

/// A record or a timer that is older at its call has waited in the node. A live call comes far sooner.
pub(super) const WAITED_MS: i64 = 1_000;

/// How long a window's timer waits for delayed readings before it closes the window. It covers a broker's
/// restart and the 30 s until the node reconnects.
pub(super) const GRACE_MS: i64 = 120_000;

/// How long a timer waits in an outage, unless the node fires it earlier because the outage has ended. A
/// waiting window so costs no more calls than a reading an hour.
const OUTAGE_WAIT_MS: i64 = 3_600_000;

/// A window's pending timer is not replaced if it would fire at most this much too late. That avoids setting
/// a new timer for most readings.
const TIMER_SLACK_MS: i64 = 1_000;

/// If the node's clock is set back by at most this much, readings without a timestamp do not become late.
const SET_BACK_MS_MAX: i64 = 60_000;

/// The windows of one id.
#[derive(Serialize, Deserialize)]
pub(super) struct State<A> {
    #[serde(rename = "clock")]
    clock_ms: i64,
    #[serde(rename = "closed_until")]
    closed_until_ms: i64,
    /// How far the previous reading's timestamp was behind the node's clock.
    #[serde(rename = "lag")]
    lag_ms: i64,
    /// The open windows, sorted by their end.
    pub(super) open: Vec<Open<A>>,
    timer: Option<Timer>,
    /// The latest readings, for the time-weighted mean. Empty unless the windows are weighted.
    #[serde(default, skip_serializing_if = "Recent::is_empty")]
    recent: Recent,
}

/// The timer of an id with open windows.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Timer {
    /// The event time to which the id's clock advances when the timer fires.
    #[serde(rename = "clock")]
    clock_ms: i64,
    /// When the timer fires, by the node's clock.
    #[serde(rename = "due")]
    pub(super) due_ms: i64,
    /// The event time that the id's clock would have reached by the end of a downtime. It is set only while
    /// the timer stands for a window that would have closed by then, or that waits through an outage.
    #[serde(rename = "overdue_until", default, skip_serializing_if = "Option::is_none")]
    overdue_until_ms: Option<i64>,
    /// Whether the timer fires at the end of an outage, which may be long before it is due.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) awaits_link: bool,
}

/// Whether readings could reach the function when the timer fired.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkState {
    Reached,
    /// The brokers are unreachable, or are still delivering what they have queued.
    Away,
}

impl<A> State<A> {
    pub(super) fn clock_ms(&self) -> i64 {
        self.clock_ms
    }

    pub(super) fn closed_until_ms(&self) -> i64 {
        self.closed_until_ms
    }

    pub(super) fn timer(&self) -> Option<Timer> {
        self.timer
    }

    /// Returns a state with these clocks and this timer, and other windows.
    pub(super) fn with_windows<B>(&self, open: Vec<Open<B>>) -> State<B> {
        let Self { clock_ms, closed_until_ms, lag_ms, timer, .. } = *self;
        State { clock_ms, closed_until_ms, lag_ms, open, timer, recent: Recent::default() }
    }

    /// Whether a downtime or an outage has delayed a window.
    pub(super) fn is_overdue(&self) -> bool {
        self.timer.is_some_and(|timer| timer.overdue_until_ms.is_some())
    }

    /// Whether a reading at `time_ms` might close a window.
    pub(super) fn may_close(&self, time_ms: i64, lateness_ms: i64) -> bool {
        self.open.first().is_some_and(|first| first.end_ms <= self.clock_ms.max(time_ms) - lateness_ms)
    }

    /// Whether the id's event-time clock was last advanced by the timer, not by a reading. A reading would
    /// have opened a window within the last slide step.
    pub(super) fn has_run_on(&self, step_ms: i64) -> bool {
        self.open.iter().all(|window| window.start_ms <= self.clock_ms - step_ms)
    }

    /// The time to use for a live reading without a timestamp.
    pub(super) fn call_time_ms(&self, now_ms: i64) -> i64 {
        if self.clock_ms - now_ms <= SET_BACK_MS_MAX { self.clock_ms.max(now_ms) } else { now_ms }
    }

    /// Resolves a local time that occurs twice, at the end of summer time: returns whichever of `first` and
    /// `last` is nearer to the id's event-time clock.
    pub(super) fn nearer_occurrence(&self, first: Timestamp, last: Timestamp, now_ms: i64) -> Timestamp {
        let half_ms = (last.as_millisecond() - first.as_millisecond()) / 2;
        // Without an open window, no timer advances the id's event-time clock, so it may be far behind.
        // `last` is then also chosen if it matches the node's time minus the device's usual lag.
        let is_live = self.open.is_empty() && (now_ms - self.lag_ms - last.as_millisecond()).abs() < half_ms;
        if is_live || self.clock_ms >= first.as_millisecond() + half_ms { last } else { first }
    }

    /// Updates each open window that contains `time_ms`, and opens those of `spans` that are missing.
    ///
    /// Open windows that were created with a different size setting are updated too, so that they miss no
    /// reading.
    pub(super) fn with_reading<E>(
        self,
        mut spans: Vec<Range<i64>>,
        time_ms: i64,
        update: impl Fn(Option<A>) -> Result<A, E>,
    ) -> Result<Self, E> {
        let mut open = Vec::with_capacity(self.open.len() + 1);
        for mut window in self.open {
            let own = window.start_ms..window.end_ms;
            if own.contains(&time_ms) {
                window.value = update(Some(window.value))?;
                spans.retain(|span| *span != own);
            }
            open.push(window);
        }
        for span in spans {
            open.push(Open { start_ms: span.start, end_ms: span.end, value: update(None)?, weight: None });
        }
        open.sort_by_key(|window| (window.end_ms, window.start_ms));
        Ok(Self { open, ..self })
    }

    /// Records that the reading `held` applies from `time_ms` on, for the time-weighted mean. `None` means
    /// that the windows are not weighted, and discards the recent readings.
    pub(super) fn hold(&mut self, held: Option<f64>, time_ms: i64) {
        match held {
            Some(number) => self.recent.insert(time_ms, number, &mut self.open),
            None => self.recent = Recent::default(),
        }
    }

    /// Returns the time to which a reading advances the id's event-time clock. That is its timestamp, unless
    /// it is more than a slide step later than the node's time minus the previous reading's lag; then it is
    /// that expected time. Stores the new lag.
    pub(super) fn believed_time_ms(&mut self, time_ms: i64, step_ms: i64, now_ms: i64) -> i64 {
        let expected_ms = now_ms - self.lag_ms;
        self.lag_ms = now_ms - time_ms;
        // A reading whose timestamp jumps ahead is ignored as an outlier, but still opens a window. To bound
        // the open windows, jumps are accepted once there are too many.
        let has_room = i64::try_from(self.open.len()).is_ok_and(|open| open <= STEPS_MAX);
        if time_ms - expected_ms > step_ms && has_room { expected_ms } else { time_ms }
    }

    /// Handles the timer, and returns the windows that it closes. If the readings have timestamps, a timer
    /// after a downtime or in an outage closes none, and is set again so that delayed readings arrive first.
    pub(super) fn on_timer(
        &mut self,
        timer: Timer,
        link: LinkState,
        lateness_ms: i64,
        silence_ms: i64,
        now_ms: i64,
    ) -> Vec<Open<A>> {
        let delay_ms = now_ms - timer.due_ms;
        let is_overdue = delay_ms > OVERDUE_MS;
        let is_untimed = self.is_untimed(timer, silence_ms);
        if !is_untimed && (is_overdue || link == LinkState::Away) {
            let wait_ms = if is_overdue { lateness_ms.max(silence_ms).max(GRACE_MS) } else { OUTAGE_WAIT_MS };
            let awaits_link = !is_overdue;
            let overdue_until_ms = Some(timer.overdue_until_ms.unwrap_or(timer.clock_ms) + delay_ms.max(0));
            self.timer = Some(Timer { due_ms: now_ms + wait_ms, overdue_until_ms, awaits_link, ..timer });
            return Vec::new();
        }

        let closed = self.advance(timer.clock_ms, lateness_ms, now_ms);
        if is_untimed && delay_ms > WAITED_MS && !self.open.is_empty() {
            // Records for the other windows may wait behind this timer, so the clock catches up after them.
            self.timer =
                Some(Timer { clock_ms: now_ms, due_ms: now_ms, overdue_until_ms: None, awaits_link: false });
        }
        closed
    }

    /// If a downtime or an outage has delayed a window, returns when to look again whether it has closed.
    pub(super) fn overdue_timer_ms(&self, now_ms: i64) -> Option<i64> {
        let timer = self.timer.filter(|timer| timer.overdue_until_ms.is_some())?;
        Some(if timer.awaits_link { timer.due_ms.min(now_ms + GRACE_MS) } else { timer.due_ms })
    }

    /// Returns the windows that an ending reports. The sliding windows behind the first one with the last
    /// reading have only a part of its readings.
    pub(super) fn close_last(mut self) -> Vec<Open<A>> {
        let Some(last) = self.open.last() else { return Vec::new() };
        let earlier = self.open.partition_point(|window| window.end_ms <= last.start_ms);
        self.close_first(earlier + 1)
    }

    fn close_first(&mut self, count: usize) -> Vec<Open<A>> {
        let mut closed: Vec<_> = self.open.drain(..count).collect();
        for window in &mut closed {
            self.recent.complete(window);
        }
        closed
    }

    /// Whether the latest reading had no timestamp. A timestamp would have added the silence to the timer.
    fn is_untimed(&self, timer: Timer, silence_ms: i64) -> bool {
        self.lag_ms == 0 && timer.due_ms - timer.clock_ms < silence_ms.min(OVERDUE_MS)
    }

    /// Advances the id's event-time clock, returns the windows that this closes, and plans the timer for the
    /// next open window.
    ///
    /// If no further reading arrives, the id's clock advances in real time, starting at the node's time
    /// `runs_from_ms`.
    pub(super) fn advance(&mut self, clock_ms: i64, lateness_ms: i64, runs_from_ms: i64) -> Vec<Open<A>> {
        let has_moved = clock_ms > self.clock_ms;
        self.clock_ms = self.clock_ms.max(clock_ms);
        self.closed_until_ms = self.closed_until_ms.max(self.clock_ms - lateness_ms);
        let passed = self.open.partition_point(|window| window.end_ms <= self.closed_until_ms);
        let closed = self.close_first(passed);
        self.timer = self.open.first().map(|earliest| {
            let clock_ms = earliest.end_ms + lateness_ms;
            // After a timestamp that jumped ahead was ignored, the id's clock may be years before the window.
            // `max` keeps the timer from waiting that long.
            let due_ms = runs_from_ms + clock_ms - self.clock_ms.max(earliest.start_ms - AHEAD_MS_MAX);
            let is_on_time = |waiting: &Timer| {
                !waiting.awaits_link && (0..=TIMER_SLACK_MS).contains(&(waiting.due_ms - due_ms))
            };
            let fits = |waiting: &Timer| waiting.clock_ms == clock_ms && (!has_moved || is_on_time(waiting));
            let overdue_until_ms = self.timer.and_then(|it| it.overdue_until_ms).filter(|ms| clock_ms <= *ms);
            self.timer.filter(fits).unwrap_or(Timer {
                clock_ms,
                due_ms,
                overdue_until_ms,
                awaits_link: false,
            })
        });
        closed
    }
}

// Implemented by hand, because deriving this trait would require `A` to implement it.
impl<A> Default for State<A> {
    fn default() -> Self {
        Self {
            clock_ms: 0,
            closed_until_ms: 0,
            lag_ms: 0,
            open: Vec::new(),
            timer: None,
            recent: Recent::default(),
        }
    }
}

impl<A: Serialize + DeserializeOwned> Value for State<A> {
    const TYPENAME: &'static str = "fogfun.types/windows";
    const IS_JSON: bool = true;

    fn encode(&self) -> Payload {
        json::encode(Self::TYPENAME, self)
    }

    fn decode(bytes: &[u8]) -> Result<Self, ValueError> {
        json::decode_named(Self::TYPENAME, bytes)
    }
}
