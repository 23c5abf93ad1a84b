//! Subtracts a downtime that is learnt after the start from the durations that began before it.
//!
//! A board without a battery clock starts before its clock is synchronised. Runtime time must not jump then,
//! because that would shorten everything that began since the start. The worker instead rewrites the older
//! entries, a page at a time, as ordinary changes of the working epoch:
//!
//! | entry | is older than the start if | becomes |
//! |---|---|---|
//! | delayed message | its arrival number is | due earlier, in the same order |
//! | state that expires | no function has written it since | deleted, or it expires earlier |
//!
//! **Invariant.** No entry is shortened twice, or by a downtime that it has not lived through. Whatever
//! interrupts the pass leaves the remaining entries as they are, so they last longer. Message ids and
//! idempotency keys always do: remembering them longer does no harm.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::function::effects::{Change, Mutation, StateValue};
use crate::state::epoch::Epoch;
use crate::state::key::{Key, address_of};
use crate::store::BaseRead;
use crate::value::Address;

use super::delayed::{Delayed, Place, entry_bytes};
use super::{Notes, Worker};

/// Exists from a start with an unknown downtime until the worker has subtracted it.
#[derive(Debug)]
pub(super) struct Downtime {
    /// The last arrival number of each key group at the start.
    arrivals: Vec<u64>,
    /// Hashes of the expiring states written since the start; `None` once there are too many.
    written: Option<BTreeSet<u64>>,
    /// The downtime, and when the next step is due; `None` until the clock is synchronised.
    known: Option<(Duration, Instant)>,
    cursor: Cursor,
}

/// The last entry that the pass has examined.
#[derive(Debug)]
enum Cursor {
    Timers(Place),
    States(Vec<u8>),
}

impl Downtime {
    pub(super) fn note_written(&mut self, address: &Address, mutation: &Mutation) {
        if let (Some(written), Change::Put { subkey, value }) = (&mut self.written, &mutation.change)
            && value.expires_at_ms.is_some()
        {
            written.insert(hash(address.function_type().as_str(), address.id(), &mutation.name, subkey));
            self.written.take_if(|written| WRITTEN_MAX < written.len());
        }
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Prepares for [`Broadcast::Downtime`](super::io::Broadcast::Downtime). Call it right after the start.
    pub fn await_downtime(&mut self) {
        let (arrivals, cursor) = (self.arrivals.clone(), Cursor::Timers(Place::default()));
        self.downtime =
            Some(Box::new(Downtime { arrivals, written: Some(BTreeSet::new()), known: None, cursor }));
    }

    pub(super) fn handle_downtime(&mut self, now: Instant, time: Duration) {
        self.downtime.take_if(|_| time == Duration::MIN);
        if let Some(downtime) = &mut self.downtime {
            downtime.known = Some((time, now));
        }
    }

    pub(super) fn poll_downtime_timeout(&self) -> Option<Instant> {
        self.downtime.as_ref()?.known.map(|(_, due)| due).filter(|_| self.stop.is_none())
    }

    /// Rewrites the next page, if that is due and there is room.
    pub(super) fn subtract_downtime(&mut self, now: Instant) {
        let is_due = self.poll_downtime_timeout().is_some_and(|due| due <= now);
        let Some(mut downtime) = self.downtime.take_if(|_| is_due) else { return };
        let Some((time, due)) = &mut downtime.known else { return };
        let (time_ms, has_room) = (time.as_millis(), self.has_spare_room() && !self.must_pause());
        *due = now + if has_room { STEP_PAUSE } else { NO_ROOM_PAUSE };
        if has_room {
            match self.step(now, &downtime, time_ms) {
                Ok(Some(cursor)) => downtime.cursor = cursor,
                Ok(None) => return,
                Err(why) => {
                    let seconds = time_ms / 1000;
                    let text =
                        format!("{why}; some timers or states from before the start last {seconds} s longer");
                    return self.event("downtime-not-counted", text);
                }
            }
        }
        self.downtime = Some(downtime);
    }

    /// Returns `None` after the last page.
    fn step(&mut self, now: Instant, downtime: &Downtime, time_ms: u64) -> Result<Option<Cursor>, String> {
        match (&downtime.cursor, &downtime.written) {
            (Cursor::Timers(after), _) => {
                let last = self.shorten_timers(now, after, &downtime.arrivals, time_ms)?;
                Ok(Some(last.map_or(Cursor::States(Vec::new()), Cursor::Timers)))
            }
            (Cursor::States(after), Some(written)) => {
                Ok(self.shorten_states(now, after, written, time_ms)?.map(Cursor::States))
            }
            (Cursor::States(_), None) => Err(format!(
                "functions wrote over {WRITTEN_MAX} states that expire before the downtime was counted"
            )),
        }
    }

    /// Returns the last timer examined, unless no other follows.
    fn shorten_timers(
        &mut self,
        now: Instant,
        after: &Place,
        arrivals: &[u64],
        time_ms: u64,
    ) -> Result<Option<Place>, String> {
        let (mut page, mut room, mut last) = (Vec::new(), self.account.page_bytes(), None);
        let visited = self.delayed.visit(&self.base, after, &mut |place, delayed| {
            if place.number() <= arrivals[place.group().index()] {
                page.push((place.clone(), delayed.clone()));
            }
            room = room.saturating_sub(entry_bytes(place, delayed));
            last = (room == 0).then(|| place.clone());
            if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        visited.map_err(|error| error.to_string())?;
        for (place, delayed) in page {
            let Some(sender) = place.sender() else { continue };
            self.delayed.take_stored(&place, &delayed, self.epochs.working);
            self.forget_delayed(&place, &delayed);
            self.account.add_dirty(entry_bytes(&place, &delayed));
            let number = self.next_arrival(place.group());
            let earlier = Place::new(place.due_ms().saturating_sub(time_ms), &sender, number);
            self.delayed.insert(earlier, Delayed { persisted: Epoch(0), ..delayed });
            self.mark_dirty(now);
        }
        Ok(last)
    }

    /// Returns the key of the last state examined, unless no other follows.
    fn shorten_states(
        &mut self,
        now: Instant,
        after: &[u8],
        written: &BTreeSet<u64>,
        time_ms: u64,
    ) -> Result<Option<Vec<u8>>, String> {
        let (mut page, mut room) = (Vec::new(), self.account.page_bytes());
        let last = self.visit_some_states(now, after, &mut |key, value| {
            if let Some(at_ms) = value.expires_at_ms
                && let Some(Key::State { id, function_type, name, subkey }) = Key::decode(key)
                && !written.contains(&hash(function_type, id, name, subkey))
                && let Some(address) = address_of(function_type, id)
            {
                let bytes = ENTRY_BYTES + key.len() + value.value.len();
                let value = StateValue { expires_at_ms: Some(at_ms.saturating_sub(time_ms)), ..value };
                let change = match value.is_expired(now.as_millis()) {
                    true => Change::Delete { subkey: subkey.into() },
                    false => Change::Put { subkey: subkey.into(), value },
                };
                page.push((address, Mutation { name: name.into(), change }, bytes));
                room = room.saturating_sub(bytes);
            }
            if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        for (address, mutation, bytes) in page {
            let at = self.instances.find_or_insert(&address);
            self.instances.at(at).states.apply(&address, mutation, self.account.limit());
            self.account.add_dirty(bytes);
            self.touch(at);
            self.mark_dirty(now);
        }
        Ok(last)
    }
}

/// Identifies an entry of a state. After a collision the older entry lasts longer.
fn hash(function_type: &str, id: &str, name: &str, subkey: &[u8]) -> u64 {
    let parts = [function_type.as_bytes(), id.as_bytes(), name.as_bytes(), subkey];
    parts.into_iter().fold(0, |hash, part| xxh3_64_with_seed(part, hash))
}

/// Expiring states that a worker tracks: about 300 KB outside the memory account. Chosen: more than a small
/// board writes in the minute before its clock is synchronised.
const WRITTEN_MAX: usize = if cfg!(test) { 200 } else { 20_000 };
/// Approximate memory of an instance with one state, without key and value.
const ENTRY_BYTES: usize = 512;
/// The pause between two pages, for sessions and commits.
const STEP_PAUSE: Duration = Duration::from_millis(5);
/// The pause while memory, the epoch or the log is full.
const NO_ROOM_PAUSE: Duration = Duration::from_millis(100);
