//! Fires the timers of windows early, once the outage that they wait for has ended.
//!
//! A window's timer that fires in an outage sets itself for an hour later, and says in its message that it
//! *awaits the link*. So a waiting window costs one call an hour. The worker notes the function types of such
//! timers, and checks at an interval whether they are still [cut off](crate::connectors). If one is not, it
//! searches all timers, a page at a time, and fires those that need not wait any longer.
//!
//! Invariant: the function type of each timer that awaits the link is noted, unless the running search has
//! yet to reach that timer. Nothing here is stored, because a start finds those timers again.

use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use fogfun_core::state::base::{BaseError, BaseRead};

use crate::delayed::{DelayedMessage, TimerKey, entry_bytes};
use crate::{InvocationMonitor, Worker};

/// How often the worker checks whether an outage has ended. The first check after a start comes as late, so
/// that devices have the time to reconnect that they have after any downtime.
const CHECK_INTERVAL: Duration = Duration::from_secs(120);
/// How long a search pauses if no timer may fire, or a read has failed.
const SEARCH_PAUSE: Duration = Duration::from_millis(250);

#[derive(Default, Debug)]
pub(crate) enum LinkWaits {
    #[default]
    Idle,
    /// A replay has no links, so it fires a timer where the journal says that the node has fired it.
    Replaying,
    Checking {
        due: Instant,
    },
    /// The search has handled the timers up to `after`.
    Searching {
        due: Instant,
        after: TimerKey,
    },
}

/// A part of a search.
#[derive(Default)]
struct SearchPage {
    awaiting: Vec<(TimerKey, DelayedMessage)>,
    /// The last timer that was read, unless no other follows it.
    last: Option<TimerKey>,
}

impl LinkWaits {
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match self {
            Self::Idle | Self::Replaying => None,
            Self::Checking { due } | Self::Searching { due, .. } => Some(*due),
        }
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Plans the next check if timers await the link, and takes the step that is due.
    #[inline]
    pub(crate) fn advance_link_waits(&mut self, now: Instant) {
        self.link_waits = match &self.link_waits {
            LinkWaits::Idle if !self.timers.awaiting_link().is_empty() => {
                LinkWaits::Checking { due: now + CHECK_INTERVAL }
            }
            LinkWaits::Checking { due } if *due <= now => self.check_links(now),
            LinkWaits::Searching { due, after } if *due <= now => self.search_awaiting(now, after.clone()),
            _ => return,
        };
    }

    fn check_links(&mut self, now: Instant) -> LinkWaits {
        if self.timers.awaiting_link().iter().all(|function| self.connectors.is_cut_off(now, function)) {
            return LinkWaits::Checking { due: now + CHECK_INTERVAL };
        }
        self.timers.awaiting_link_mut().clear();
        LinkWaits::Searching { due: now, after: TimerKey::default() }
    }

    fn search_awaiting(&mut self, now: Instant, mut after: TimerKey) -> LinkWaits {
        let paused = |after| LinkWaits::Searching { due: now + SEARCH_PAUSE, after };
        // A catch-up holds timers while the readings of their windows may still be arriving.
        if self.holds_timers() || self.timers.released_until_ms(now) != Some(now.as_millis()) {
            return paused(after);
        }
        // `fire_timers` reports a lasting error when it reaches these timers.
        let Ok(page) = self.read_awaiting(&after) else { return paused(after) };

        for (timer, delayed) in page.awaiting {
            let function = delayed.target.function_type();
            if self.connectors.is_cut_off(now, function) {
                self.timers.awaiting_link_mut().insert(function.clone());
            } else if !self.epochs.is_full() && self.has_room_to_fire() && self.admit_stored_message() {
                self.fire_out_of_turn(now, &timer, delayed);
            } else {
                return paused(after);
            }
            after = timer;
        }

        match page.last {
            Some(after) => LinkWaits::Searching { due: now, after },
            None if self.timers.awaiting_link().is_empty() => LinkWaits::Idle,
            None => LinkWaits::Checking { due: now + CHECK_INTERVAL },
        }
    }

    fn read_awaiting(&self, after: &TimerKey) -> Result<SearchPage, BaseError> {
        let mut page = SearchPage::default();
        let mut bytes = 0;
        self.timers.visit(self.storage.base(), after, &mut |timer, delayed| {
            if delayed.awaits_link() {
                page.awaiting.push((timer.clone(), delayed.clone()));
            }
            bytes += entry_bytes(timer, delayed);
            if bytes < self.account.page_bytes() {
                return ControlFlow::Continue(());
            }
            page.last = Some(timer.clone());
            ControlFlow::Break(())
        })?;
        Ok(page)
    }
}
