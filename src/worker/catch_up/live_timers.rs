//! Finds the timers that new records, as opposed to those from the downtime, have set during a catch-up. The
//! downtime did not delay these timers, so each waits only for the overdue timers of its own address.
//!
//! A call is *live* if its last message arrived during the catch-up, and is either a record that was not
//! queued, or a message from an address whose last call was live. Workers announce those addresses to each
//! other before sending their messages, so a chain of functions may cross workers.
//!
//! Invariant: a live timer that is not tracked, because of a limit or a crash, is held like any other timer.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hash};
use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::Address;
use fogfun_core::value::message::Headers;
use foldhash::quality::FixedState;

use crate::delayed::{DelayedMessage, TimerKey, Timers};
use crate::io::CatchUpItem;
use crate::mailbox::WaitingMessage;

#[derive(Debug)]
pub(crate) struct LiveTimers {
    /// The last arrival number of each key group when the catch-up began.
    old_arrivals: Vec<u64>,
    /// The hashes of the addresses, on all workers, whose last call was live: caused by a record that arrived
    /// during the catch-up and was not queued during the downtime.
    senders: BTreeSet<u64>,
    /// The timers set by calls that new records have caused, which need not wait for the catch-up, keyed by
    /// [`slot_of`]. A cancelled timer stays here until its due time.
    timers: BTreeMap<u64, LiveTimer>,
    first_due_ms: Option<u64>,
    paused_until: Instant,
}

#[derive(Debug)]
struct LiveTimer {
    number: u64,
    due_ms: u64,
}

impl LiveTimers {
    pub(super) fn new(arrivals: &[u64]) -> Self {
        Self {
            old_arrivals: arrivals.to_vec(),
            senders: BTreeSet::new(),
            timers: BTreeMap::new(),
            first_due_ms: None,
            paused_until: Instant::MIN,
        }
    }

    /// Notes whether a call is live, which means caused by a new record and not by one from the downtime. Its
    /// last message decides. Returns the update for the other workers, if any.
    pub(super) fn on_call(&mut self, address: &Address, last: &WaitingMessage) -> Option<CatchUpItem> {
        let is_new = last.arrival > self.old_arrivals[address.key_group().index()];
        let is_of_downtime = |headers: &Headers| headers.is_queued() || headers.bytes("schedule").is_some();
        let has_live_source = match &last.envelope.caller {
            Some(caller) if *caller.function_type() != REPLY_TYPE => self.senders.contains(&hash_of(caller)),
            _ => !last.envelope.headers.as_deref().is_some_and(is_of_downtime),
        };
        let hash = hash_of(address);
        if is_new && has_live_source {
            self.add_sender(hash).then_some(CatchUpItem::Live(hash))
        } else {
            self.remove_sender(hash).then_some(CatchUpItem::NotLive(hash))
        }
    }

    /// Marks the address with this hash as live, so that its new timers do not wait for the catch-up. Returns
    /// false if it was marked already, or if the set is full.
    pub(super) fn add_sender(&mut self, hash: u64) -> bool {
        self.senders.len() < LIVE_MAX && self.senders.insert(hash)
    }

    /// Removes the live mark of the address with this hash. Returns whether it had one.
    pub(super) fn remove_sender(&mut self, hash: u64) -> bool {
        self.senders.remove(&hash)
    }

    /// Notes a timer that `sender` has just set. If the call was live, the timer may fire during the
    /// catch-up.
    pub(crate) fn on_timer(&mut self, sender: &Address, timer: &TimerKey, token: Option<&str>) {
        let slot = slot_of(sender, timer, token);
        self.timers.remove(&slot);
        if self.senders.contains(&hash_of(sender)) && self.timers.len() < LIVE_MAX {
            let due_ms = timer.due_ms();
            self.timers.insert(slot, LiveTimer { number: timer.number(), due_ms });
            self.first_due_ms = Some(self.first_due_ms.map_or(due_ms, |first_ms| first_ms.min(due_ms)));
        }
    }

    pub(super) fn pause(&mut self, until: Instant) {
        self.paused_until = until;
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        Some(Instant::from_millis(self.first_due_ms?).max(self.paused_until))
    }

    /// Returns about `page_bytes` of the timers that may fire now, in firing order. A timer that does not
    /// fire is returned again by a later call.
    pub(crate) fn find_due(
        &mut self,
        now: Instant,
        all: &Timers,
        base: &impl BaseRead,
        page_bytes: usize,
    ) -> Vec<(TimerKey, DelayedMessage)> {
        let mut due = Vec::new();
        if self.poll_timeout().is_none_or(|at| at > now) {
            return due;
        }

        let mut with_overdue = BTreeSet::new();
        let mut pending = BTreeSet::new();
        let mut unseen_from_ms = now.as_millis() + 1;
        let mut visits = 0;
        let mut bytes = 0;
        let visited = all.visit(base, &TimerKey::default(), &mut |timer, delayed| {
            if timer.due_ms() > now.as_millis() || visits >= VISITS_MAX || bytes > page_bytes {
                unseen_from_ms = unseen_from_ms.min(timer.due_ms());
                return ControlFlow::Break(());
            }
            visits += 1;

            let Some(sender) = timer.sender() else { return ControlFlow::Continue(()) };
            let slot = slot_of(&sender, timer, delayed.token.as_deref());
            if self.timers.get(&slot).is_some_and(|live| live.number == timer.number()) {
                pending.insert(slot);
                if !with_overdue.contains(&hash_of(&sender)) {
                    bytes += size_of::<DelayedMessage>() + delayed.envelope.heap_bytes();
                    due.push((timer.clone(), delayed.clone()));
                }
            } else {
                with_overdue.extend([hash_of(&sender), hash_of(&delayed.target)]);
            }
            ControlFlow::Continue(())
        });

        // Forget the timers that are no longer pending, unless the read failed. A lasting read error is
        // reported later, when the held timers fire.
        if visited.is_ok() {
            self.timers.retain(|slot, live| live.due_ms >= unseen_from_ms || pending.contains(slot));
        }

        self.first_due_ms = self.timers.values().map(|live| live.due_ms).min();
        self.paused_until = now + PAUSE_MIN + PAUSE_PER_VISIT * visits;
        due
    }
}

/// Returns a timer's slot. A timer has the same slot as the timer that it replaces, so a sensor that keeps
/// renewing its timeout uses only one slot.
fn slot_of(sender: &Address, timer: &TimerKey, token: Option<&str>) -> u64 {
    match token {
        Some(token) => hash_of(&(sender, token)),
        None => hash_of(&(sender, timer.number())),
    }
}

fn hash_of(value: &impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

/// The most addresses, and the most timers, that a worker marks as exempt from a catch-up. Chosen: about 200
/// KB together.
const LIVE_MAX: usize = 4_096;
/// The most overdue timers that one search for live timers visits. The search blocks the worker.
const VISITS_MAX: u32 = 10_000;
/// The pause after a search for live timers, per timer visited, so that searches take only a small share of
/// the worker's time.
const PAUSE_PER_VISIT: Duration = Duration::from_micros(50);
const PAUSE_MIN: Duration = Duration::from_millis(10);
