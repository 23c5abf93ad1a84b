//! Lets the timers of other functions overtake a burst of due timers that [waits](super::admission) for a
//! slow function.
//!
//! ```text
//! timers in firing order   m m m m m m p m m p p m v m m │ v   not due
//!                          ▲           ▲                   ▲
//!                          lane of m   lane of p           common lane
//! ```
//! A *lane* is a position in the firing order. The common lane runs ahead, and fires each due timer whose
//! target function has few waiting ids. A function that has too many gets a lane of its own, which continues
//! when the function has room again. All lanes are forgotten when no timer is overdue.
//!
//! Invariants:
//! - No timer lies before the lane of its target function, so the timers for one function keep their order.
//! - Nothing here is stored. A timer that overtakes leaves storage as a cancelled one does.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::value::{Address, TypeName};

use super::delayed::{DelayedMessage, TimerKey, Timers, entry_bytes};
use super::memory::{MemoryAccount, MemoryShare};
use super::storage::Storage;
use super::{InvocationMonitor, Worker};

#[derive(Default)]
pub(super) struct TimerOvertaking {
    lanes: BTreeMap<LaneName, TimerLane>,
    paused_until: Option<Instant>,
    next_search: Option<Instant>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum LaneName {
    Common,
    Of(TypeName),
}

#[derive(Clone)]
struct TimerLane {
    /// The first timer that the lane has not passed. `None` if it has passed all.
    next: Option<TimerKey>,
    /// The target that had no room for the next timer.
    waits_for: Option<Address>,
}

/// Some due timers of a lane, and the timer at which the search for them has stopped.
#[derive(Default)]
struct TimerPage {
    timers: Vec<(TimerKey, DelayedMessage)>,
    next: Option<TimerKey>,
}

impl TimerOvertaking {
    /// Moves the lanes back to a new timer, if they have passed its place.
    pub(super) fn on_timer(&mut self, timer: &TimerKey) {
        for lane in self.lanes.values_mut() {
            if lane.next.as_ref().is_none_or(|next| timer < next) {
                lane.next = Some(timer.clone());
            }
        }
    }

    /// Whether due timers have had to wait for this function in the current burst.
    pub(super) fn has_lane(&self, function_type: &TypeName) -> bool {
        self.lanes.contains_key(&LaneName::Of(function_type.clone()))
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.next_search
    }

    pub(super) fn cancel_timeout(&mut self) {
        self.next_search = None;
    }

    /// Forgets the lanes, because the burst is over, or because timers have moved to other places.
    pub(super) fn reset(&mut self) {
        self.lanes.clear();
    }

    fn is_in_lane(&self, name: &LaneName, target: &Address) -> bool {
        match name {
            LaneName::Common => !self.has_lane(target.function_type()),
            LaneName::Of(function_type) => function_type == target.function_type(),
        }
    }

    fn read_lane(
        &self,
        name: &LaneName,
        from: &TimerKey,
        until_ms: u64,
        timers: &Timers,
        storage: &Storage<impl BaseRead>,
        account: &MemoryAccount,
    ) -> Result<TimerPage, BaseError> {
        let mut page = TimerPage::default();
        let mut visits = 0;
        let mut bytes = 0;
        timers.visit_from(storage.base(), from, &mut |timer, delayed| {
            if timer.due_ms() > until_ms || visits == VISITS_MAX || bytes > account.page_bytes() {
                page.next = Some(timer.clone());
                return ControlFlow::Break(());
            }
            visits += 1;
            if self.is_in_lane(name, &delayed.target) {
                bytes += entry_bytes(timer, delayed);
                page.timers.push((timer.clone(), delayed.clone()));
            }
            ControlFlow::Continue(())
        })?;
        Ok(page)
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Fires timers that are due by `until_ms` although earlier ones wait, and schedules the next search.
    pub(super) fn overtake_timers(&mut self, now: Instant, until_ms: u64) {
        // During a rename, two function types feed the same mailboxes.
        if self.instances.migrates_or_redirects() || self.connectors.phase().has_left() {
            return;
        }

        let at_start = || TimerLane { next: Some(TimerKey::default()), waits_for: None };
        self.overtaking.lanes.entry(LaneName::Common).or_insert_with(at_start);
        if self.overtaking.paused_until.is_some_and(|until| now < until) {
            self.overtaking.next_search = self.overtaking.paused_until;
            return;
        }

        let mut timeouts = Vec::new();
        for (name, lane) in self.overtaking.lanes.clone() {
            let Some(next) = lane.next else { continue };
            if lane.waits_for.is_some_and(|target| !self.may_overtake(&target)) {
                continue;
            }

            if next.due_ms() <= until_ms {
                let Self { overtaking, timers, storage, account, .. } = self;
                let pause = match overtaking.read_lane(&name, &next, until_ms, timers, storage, account) {
                    Ok(page) => {
                        self.fire_page(now, name, page);
                        SEARCH_PAUSE
                    }
                    // `fire_timers` reports a lasting error when it reaches these timers.
                    Err(_) => ERROR_PAUSE,
                };
                self.overtaking.paused_until = Some(now + pause);
                timeouts.push(now + pause);
            } else if next.due_ms() > now.as_millis() {
                timeouts.push(Instant::from_millis(next.due_ms()));
            }
        }

        self.overtaking.next_search = timeouts.into_iter().min();
    }

    /// Fires a timer that is not the first in firing order.
    pub(super) fn fire_out_of_turn(&mut self, now: Instant, timer: &TimerKey, delayed: DelayedMessage) {
        // This deletes the stored copy.
        self.timers.take_shown(timer, &delayed, &mut self.epochs);
        self.fire(now, timer, DelayedMessage { persisted: Epoch(0), ..delayed });
    }

    fn fire_page(&mut self, now: Instant, name: LaneName, page: TimerPage) {
        let mut stopped = BTreeMap::new();
        for (timer, delayed) in page.timers {
            let own = LaneName::Of(delayed.target.function_type().clone());
            if stopped.contains_key(&own) {
                continue;
            }
            if self.may_overtake(&delayed.target) {
                self.fire_out_of_turn(now, &timer, delayed);
            } else {
                stopped.insert(own, TimerLane { next: Some(timer), waits_for: Some(delayed.target) });
            }
        }
        self.overtaking.lanes.insert(name, TimerLane { next: page.next, waits_for: None });
        self.overtaking.lanes.extend(stopped);
    }

    fn may_overtake(&mut self, target: &Address) -> bool {
        let is_here = self.config.placement.owner(target.key_group()) == self.config.index;
        let has_room = !self.epochs.is_full() && self.has_room_to_fire();
        has_room
            && (is_here || self.channels.unsent_count() == 0)
            && self
                .instances
                .check_within_part(target.function_type(), self.account.share(MemoryShare::OvertakingIds))
    }
}

/// The most timers that a lane passes in one search, which blocks the worker, and the pause between two
/// searches. Chosen: a lane passes 100,000 timers in about a second.
const VISITS_MAX: u32 = 1_000;
const SEARCH_PAUSE: Duration = Duration::from_millis(10);
const ERROR_PAUSE: Duration = Duration::from_secs(1);
