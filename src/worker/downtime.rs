//! Subtracts a downtime that is learned after the start from the timers and expiry times set before it.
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
//! **Invariant.** No entry is shortened twice, or by a downtime that happened before it was written. If the
//! subtraction is interrupted, the remaining entries are unchanged, so they last longer. Message ids and
//! idempotency keys are never shortened, because remembering them longer does no harm.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use fogfun_core::function::effects::{Change, Mutation, StateValue};
use fogfun_core::limits::Limit;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::key::{Key, address_of};
use fogfun_core::value::Address;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::admin::StateSearch;
use super::delayed::{DelayedMessage, TimerKey, Timers, entry_bytes};
use super::epochs::EpochTracker;
use super::instances::Instances;
use super::memory::MemoryAccount;
use super::storage::Storage;
use super::task_error::TaskError;

/// The progress of subtracting a downtime from older timers and expiry times. It exists from a start with an
/// unknown downtime until the subtraction is done.
#[derive(Debug)]
pub(super) struct DowntimeAdjustment {
    /// The last arrival number of each key group at the start.
    arrivals: Vec<u64>,
    /// Hashes of the expiring states written since the start; `None` once there are too many.
    written: Option<BTreeSet<u64>>,
    time: Duration,
    /// When to subtract from the next page; `None` until the clock is synchronised and `time` is known.
    due: Option<Instant>,
    cursor: ScanPosition,
}

/// The last timer or state that the subtraction of the downtime has examined.
#[derive(Debug)]
enum ScanPosition {
    Timers(TimerKey),
    States(Vec<u8>),
}

/// The parts of the worker that are needed to subtract a downtime from a page of timers or states.
pub(super) struct DowntimeContext<'a, B> {
    pub(super) now: Instant,
    pub(super) storage: &'a mut Storage<B>,
    pub(super) timers: &'a mut Timers,
    pub(super) instances: &'a mut Instances,
    pub(super) epochs: &'a mut EpochTracker,
    pub(super) account: &'a MemoryAccount,
}

impl DowntimeAdjustment {
    pub(super) fn new(arrivals: &[u64]) -> Self {
        let written = Some(BTreeSet::new());
        let cursor = ScanPosition::Timers(TimerKey::default());
        Self { arrivals: arrivals.to_vec(), written, time: Duration::MIN, due: None, cursor }
    }

    /// Starts the subtraction, now that the synchronised clock shows that the board was off for `time`.
    pub(super) fn learn(&mut self, now: Instant, time: Duration) {
        self.time = time;
        self.due = Some(now);
    }

    /// Whether the subtraction of the downtime has begun, and has not yet made all older timers due earlier.
    pub(super) fn is_moving_timers(&self) -> bool {
        self.due.is_some() && matches!(self.cursor, ScanPosition::Timers(_))
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Delays the next page of the subtraction, because memory, the epoch or the log is full.
    pub(super) fn postpone(&mut self, now: Instant) {
        self.due = Some(now + NO_ROOM_PAUSE);
    }

    pub(super) fn note_written(&mut self, address: &Address, mutation: &Mutation) {
        if let (Some(written), Change::Put { subkey, value }) = (&mut self.written, &mutation.change)
            && value.expires_at_ms.is_some()
        {
            written.insert(hash(address.function_type().as_str(), address.id(), &mutation.name, subkey));
            self.written.take_if(|written| written.len() > WRITTEN_MAX.get());
        }
    }

    /// Subtracts the downtime from the next page of timers or states. Returns whether another page follows.
    pub(super) fn step(&mut self, pass: DowntimeContext<'_, impl BaseRead>) -> Result<bool, TaskError> {
        self.due = Some(pass.now + STEP_PAUSE);
        self.cursor = match &self.cursor {
            ScanPosition::Timers(after) => {
                let last = self.shorten_timers(pass, after)?;
                last.map_or(ScanPosition::States(Vec::new()), ScanPosition::Timers)
            }
            ScanPosition::States(after) => match self.shorten_states(pass, after)? {
                Some(last) => ScanPosition::States(last),
                None => return Ok(false),
            },
        };
        Ok(true)
    }

    /// The alarm's text for a step that failed.
    pub(super) fn explain(&self, error: &TaskError) -> String {
        let seconds = self.time.as_secs();
        format!("{error}; some timers or states from before this start expire {seconds} s late")
    }

    /// Makes a page of the timers from before the start due earlier, by the downtime. Returns the last timer
    /// examined, or `None` if no timers remain.
    fn shorten_timers(
        &self,
        pass: DowntimeContext<'_, impl BaseRead>,
        after: &TimerKey,
    ) -> Result<Option<TimerKey>, BaseError> {
        let DowntimeContext { now, storage, timers, epochs, account, .. } = pass;
        let mut page = Vec::new();
        let mut room = account.page_bytes();
        let mut last = None;
        timers.visit(storage.base(), after, &mut |timer, delayed| {
            if timer.number() <= self.arrivals[timer.group().index()] {
                page.push((timer.clone(), delayed.clone()));
            }
            room = room.saturating_sub(entry_bytes(timer, delayed));
            last = (room == 0).then(|| timer.clone());
            if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        for (timer, delayed) in page {
            let Some(sender) = timer.sender() else { continue };
            timers.take_shown(&timer, &delayed, epochs);
            epochs.add_dirty(entry_bytes(&timer, &delayed));
            let number = storage.next_arrival(timer.group());
            let earlier =
                TimerKey::new(timer.due_ms().saturating_sub(self.time.as_millis()), &sender, number);
            timers.insert(earlier, DelayedMessage { persisted: Epoch(0), ..delayed });
            epochs.mark_dirty(now);
        }
        Ok(last)
    }

    /// Makes a page of the states from before the start expire earlier, by the downtime. Returns the key of
    /// the last state examined, or `None` if no states remain.
    fn shorten_states(
        &self,
        pass: DowntimeContext<'_, impl BaseRead>,
        after: &[u8],
    ) -> Result<Option<Vec<u8>>, TaskError> {
        let DowntimeContext { now, storage, instances, epochs, account, .. } = pass;
        let Some(written) = &self.written else {
            return Err(TaskError::Refused(format!(
                "functions wrote more than {WRITTEN_MAX} expiring states before the node could subtract \
                 its downtime from the older ones"
            )));
        };

        let mut page = Vec::new();
        let mut room = account.page_bytes();
        let last = StateSearch::new(now, storage, instances).visit_some(after, &mut |key, value| {
            if let Some(at_ms) = value.expires_at_ms
                && let Some(Key::State { id, function_type, name, subkey }) = Key::decode(key)
                && !written.contains(&hash(function_type, id, name, subkey))
                && let Some(address) = address_of(function_type, id)
            {
                let bytes = ENTRY_BYTES + key.len() + value.value.len();
                let value =
                    StateValue { expires_at_ms: Some(at_ms.saturating_sub(self.time.as_millis())), ..value };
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
            let index = instances.find_or_insert(&address);
            instances.at(index).states.apply(&address, mutation, account.limit());
            epochs.add_dirty(bytes);
            instances.touch(index);
            epochs.mark_dirty(now);
        }
        Ok(last)
    }
}

/// Identifies an entry of a state. If two hashes collide, the downtime is not subtracted from the older
/// entry, which then expires later.
fn hash(function_type: &str, id: &str, name: &str, subkey: &[u8]) -> u64 {
    let parts = [function_type.as_bytes(), id.as_bytes(), name.as_bytes(), subkey];
    parts.into_iter().fold(0, |hash, part| xxh3_64_with_seed(part, hash))
}

/// The most expiring states that a worker remembers as written since the start: about 300 KB outside the
/// memory account. Chosen: more than a small board writes in the minute before its clock is synchronised.
const WRITTEN_MAX: Limit<usize> = Limit { real: 20_000, tiny: 200 };
/// Approximate memory of an instance with one state, without key and value.
const ENTRY_BYTES: usize = 512;
/// The pause between two pages of the subtraction, which lets connectors and commits run.
const STEP_PAUSE: Duration = Duration::from_millis(5);
/// The pause while memory, the epoch or the log is full.
const NO_ROOM_PAUSE: Duration = Duration::from_millis(100);
