//! The ticks of an `ids: all` schedule that wait for ids which have not handled an earlier tick.
//!
//! These ticks wait in the schedule's progress instead of in mailboxes, so they can count as missed for one
//! id while all others get them. The connector sends an id's next tick once that id has handled the previous
//! one, as it does for a schedule with an id, or when a later tick of another schedule goes to that id.
//!
//! Invariant: each tick that was offered for an id is returned once and in order, or is counted in the
//! `missed` of the id's next tick. Only the count of an id that has lost its state is dropped.

use std::collections::{BTreeMap, VecDeque};

use minicbor::{Decode, Encode};

use super::MissedTickPolicy;
use super::tick::Tick;

#[derive(Encode, Decode, Clone, Default, PartialEq, Eq, Debug)]
#[cbor(transparent)]
pub(super) struct BusyIds(#[n(0)] BTreeMap<String, WaitingTicks>);

/// The ticks that wait for one id.
#[derive(Encode, Decode, Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct WaitingTicks {
    #[n(0)]
    runs: VecDeque<TickRun>,
    /// The missed ticks that the id's next tick reports.
    #[n(1)]
    skipped: u64,
    /// The time of the last tick that was offered for the id.
    #[n(2)]
    last_ms: u64,
    #[cbor(skip)]
    pub(super) readiness: TickReadiness,
}

/// What the connector knows about whether an id has handled its previous tick.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum TickReadiness {
    #[default]
    Unknown,
    Asked,
    Ready,
}

/// Evenly spaced ticks. Each commit of a schedule stores all its waiting ticks, and a short interval has a
/// thousand for one id.
#[derive(Encode, Decode, Clone, Copy, PartialEq, Eq, Debug)]
struct TickRun {
    #[n(0)]
    first: Tick,
    #[n(1)]
    count: u64,
    #[n(2)]
    step_ms: u64,
}

impl BusyIds {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Offers a tick for an id whose mailbox has none. Returns the tick to send, unless earlier ones wait.
    pub(super) fn offer_to_idle(&mut self, id: &str, tick: Tick) -> Option<Tick> {
        if let Some(waiting) = self.0.get_mut(id)
            && !waiting.runs.is_empty()
        {
            waiting.push(tick);
            return None;
        }

        let skipped = self.0.remove(id).map_or(0, |waiting| waiting.skipped);
        Some(Tick { missed: tick.missed + skipped, ..tick })
    }

    /// Offers a tick for an id whose mailbox has an earlier one. Returns it only if too many ids are busy.
    pub(super) fn offer_to_busy(&mut self, id: &str, tick: Tick) -> Option<Tick> {
        if self.0.len() >= BUSY_IDS_MAX && !self.0.contains_key(id) {
            return Some(tick);
        }

        self.0.entry(id.to_owned()).or_default().push(tick);
        None
    }

    pub(super) fn first_of(&self, id: &str) -> Option<Tick> {
        self.0.get(id)?.first()
    }

    /// Takes an id's first waiting tick, in order to send it.
    pub(super) fn take_first(&mut self, id: &str) -> Option<Tick> {
        let waiting = self.0.get_mut(id)?;
        if waiting.readiness == TickReadiness::Ready {
            waiting.readiness = TickReadiness::Unknown;
        }
        waiting.pop()
    }

    pub(super) fn note_ready(&mut self, id: &str) {
        if let Some(waiting) = self.0.get_mut(id) {
            waiting.readiness = TickReadiness::Ready;
        }
    }

    /// Forgets the ids for which no tick waits, and which the finished `tick` has not found.
    pub(super) fn forget_removed(&mut self, tick: Tick) {
        self.0.retain(|_, waiting| !waiting.runs.is_empty() || waiting.last_ms == tick.time_ms);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &WaitingTicks)> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&String, &mut WaitingTicks)> {
        self.0.iter_mut()
    }
}

impl WaitingTicks {
    pub(super) fn first(&self) -> Option<Tick> {
        self.runs.front().map(|run| run.first)
    }

    /// When the first waiting tick was due. That is at most `now_ms`, even if the clock was set back.
    pub(super) fn overdue_ms(&self, now_ms: u64) -> Option<u64> {
        Some(self.first()?.time_ms.min(now_ms))
    }

    /// Counts the ticks before `missed_before_ms` that get no message.
    pub(super) fn skip_missed(&mut self, missed: MissedTickPolicy, missed_before_ms: u64) {
        let kept = match missed {
            MissedTickPolicy::All => return,
            MissedTickPolicy::One => 1,
            MissedTickPolicy::None => 0,
        };

        while self.time_ms(kept).is_some_and(|time_ms| time_ms < missed_before_ms)
            && let Some(tick) = self.pop()
        {
            self.skipped = tick.missed + 1;
        }
    }

    /// Takes the first tick, whose `missed` includes the ticks that were skipped for this id.
    fn pop(&mut self) -> Option<Tick> {
        let TickRun { first, count, step_ms } = self.runs.pop_front()?;
        if count > 1 {
            let second = Tick { time_ms: first.time_ms + step_ms, missed: 0 };
            self.runs.push_front(TickRun { first: second, count: count - 1, step_ms });
        }

        Some(Tick { missed: first.missed + std::mem::take(&mut self.skipped), ..first })
    }

    fn push(&mut self, tick: Tick) {
        if let Some(run) = self.runs.back_mut()
            && let Some(step_ms) = tick.time_ms.checked_sub(self.last_ms)
            && (run.count == 1 || run.step_ms == step_ms)
            && tick.missed == 0
        {
            run.count += 1;
            run.step_ms = step_ms;
        } else {
            self.runs.push_back(TickRun { first: tick, count: 1, step_ms: 0 });
        }
        self.last_ms = tick.time_ms;
    }

    /// The time of the waiting tick at this position.
    fn time_ms(&self, position: usize) -> Option<u64> {
        let times = |run: TickRun| (0..run.count).map(move |index| run.first.time_ms + index * run.step_ms);
        self.runs.iter().copied().flat_map(times).nth(position)
    }
}

/// The most ids for which the ticks of one schedule and target wait here: about 25 KB with ids of usual
/// length. Further ids get each tick in their mailboxes. Chosen: with more busy ids, the listing of four
/// workers waits for all of them.
const BUSY_IDS_MAX: usize = 512;
