//! The state of an address on Flink: one value with its entries, their expiry times, and its timers' tokens.
//!
//! StateFun's protocol has no map-valued states (tables), and Flink fails its job for good if a state's type
//! or expiry changes. So Flink is never told which states a function declares. An expired entry reads as
//! absent, and the next write deletes it. A delayed message triggers that write if the address gets no other
//! message.
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use fogfun_core::compute::helper::PrefetchedState;
use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::{Change, DelayedEffect, Effects, Mutation};
use fogfun_core::limits::DELAY_MS_MAX;
use fogfun_core::remote::server::ResponseBuilder;
use fogfun_core::state::value::{StateValue, to_cbor};
use fogfun_core::value::payload::Payload;
use fogfun_core::value::{Address, TypedValue, UnknownFields};
use minicbor::{Decode, Encode};

use super::batch::{Batch, NextRequestStep, SWEEP};
use super::timers::{OwnTimers, StoredTimers};
use crate::parcel::{MovedStates, StateEntry};
use crate::{ADDRESS_BYTES_MAX, entry_bytes};

/// An address's state during a request.
pub(super) struct AddressState {
    pub(super) copy: PrefetchedState,
    /// An upper bound of the state's size.
    bytes: usize,
    sweep_ms: Option<u64>,
    timers: OwnTimers,
    is_changed: bool,
}

/// All state entries of an address, as Flink stores them in the single state [`NAME`].
#[derive(Default, Encode, Decode)]
struct StoredValue {
    /// The time of the last write. The clock that functions see never goes below it, whichever machine
    /// invokes them.
    #[n(0)]
    written_ms: u64,
    /// When the delayed message that deletes expired entries is due; `None` if none is pending.
    #[n(1)]
    sweep_ms: Option<u64>,
    #[n(2)]
    entries: Vec<StateEntry>,
    /// `None` if there are no own timers, or if version 0.1.2 wrote the value.
    #[n(3)]
    timers: Option<StoredTimers>,
}

impl AddressState {
    /// Decodes the address's state from Flink's request. If Flink did not send it, or it cannot be decoded,
    /// the error is the reply to send to Flink.
    pub(super) fn open(batch: &mut Batch<'_>) -> Result<Self, NextRequestStep> {
        let Some(stored) = batch.request.state(NAME) else {
            return Err(NextRequestStep::Reply(ResponseBuilder::missing(NAME, TYPENAME)));
        };
        let state = Self::decode(stored, batch.now_ms);
        state.ok_or_else(|| {
            batch.refuse_all("its state was written by a later version of FogFun, or is damaged")
        })
    }

    /// Consumes the delayed message that deletes expired entries. It marks the state as changed, so that it
    /// is written back without them.
    pub(super) fn sweep(&mut self, batch: &mut Batch<'_>) {
        self.sweep_ms = None;
        self.is_changed = true;
        batch.consume(1);
    }

    /// Consumes the message that names an own timer which has moved from the node.
    pub(super) fn note_moved_timer(&mut self, batch: &mut Batch<'_>, token: &str, due_ms: u64) {
        self.timers.note_moved(token, due_ms);
        batch.consume(1);
    }

    /// Adds the state to the reply if it has changed, and returns the finished reply to Flink.
    pub(super) fn finish(&mut self, batch: &mut Batch<'_>) -> NextRequestStep {
        self.timers.prune(batch.now_ms);
        let lacks_sweep = self.sweep_ms.is_none() && self.token_expiry_ms().is_some();
        if self.is_changed || self.timers.is_changed() || lacks_sweep {
            self.store(batch);
        }
        batch.finish()
    }

    fn decode(value: Option<&StateValue>, now_ms: u64) -> Option<Self> {
        let stored =
            value.map_or(Some(StoredValue::default()), |value| minicbor::decode(&value.value).ok())?;
        let copy = PrefetchedState::whole(now_ms.max(stored.written_ms));
        let timers = OwnTimers::new(stored.timers.unwrap_or_default());
        let mut address = Self { copy, bytes: 0, sweep_ms: stored.sweep_ms, timers, is_changed: false };
        address.add(&stored.entries)?;
        Some(address)
    }

    pub(super) fn import(&mut self, states: &MovedStates) -> Option<()> {
        if states.trial.is_none() {
            self.copy.now_ms = self.copy.now_ms.max(states.now_ms);
            self.is_changed = true;
            self.add(&states.entries)?;
        }
        Some(())
    }

    /// M6: adds the `entries` that the state does not have yet. An existing entry is kept, because it is
    /// newer than one that the node sends. `None` if an entry is malformed.
    fn add(&mut self, entries: &[StateEntry]) -> Option<()> {
        for entry in entries {
            let subkey = Payload::copy_from(&entry.subkey);
            let value = entry.value()?;
            if self.copy.get(&entry.name, &subkey).is_none() {
                self.bytes += entry_bytes(&entry.name, &subkey, &value);
                self.copy.apply(Mutation {
                    name: entry.name.as_str().into(),
                    change: Change::Put { subkey, value },
                });
            }
        }
        Some(())
    }

    /// Applies an invocation's state changes, notes its timers, and completes a removal. Fails and changes
    /// nothing if the state would grow beyond `ADDRESS_BYTES_MAX`.
    pub(super) fn apply(&mut self, effects: &mut Effects) -> Result<(), FunctionError> {
        if effects.delayed.iter().any(DelayedEffect::is_removal) {
            self.clear_unwritten(effects);
        }
        self.apply_mutations(effects)?;
        self.timers.apply(&mut effects.delayed);
        Ok(())
    }

    /// Deletes the states that a removal has not named, because only earlier code has declared them.
    fn clear_unwritten(&self, effects: &mut Effects) {
        for (name, ..) in self.copy.live() {
            let is_cleared = effects.delayed.iter().any(|effect| effect.clears(name));
            if is_cleared && effects.mutations.iter().all(|mutation| mutation.name != name) {
                effects.mutations.push(Mutation { name: name.into(), change: Change::Clear });
            }
        }
    }

    fn apply_mutations(&mut self, effects: &mut Effects) -> Result<(), FunctionError> {
        let size = |state: &PrefetchedState| {
            state.live().map(|(name, key, value)| entry_bytes(name, key, value)).sum()
        };
        for Mutation { name, change } in &effects.mutations {
            if let Change::Put { subkey, value } = change {
                self.bytes += entry_bytes(name, subkey, value);
            }
            self.is_changed = true;
        }
        let before = (self.bytes > ADDRESS_BYTES_MAX.get()).then(|| self.copy.clone());
        effects.mutations.drain(..).for_each(|mutation| self.copy.apply(mutation));
        let Some(before) = before else { return Ok(()) };
        self.bytes = size(&self.copy);
        if self.bytes > ADDRESS_BYTES_MAX.get().max(size(&before)) {
            self.copy = before;
            return Err(format!(
                "on Flink the state of an address must not exceed {ADDRESS_BYTES_MAX} bytes"
            )
            .into());
        }
        Ok(())
    }

    fn store(&mut self, batch: &mut Batch<'_>) {
        let timers = self.timers.to_stored(batch.now_ms + batch.elapsed_ms);
        let entries: Vec<_> =
            self.copy.live().map(|(name, subkey, value)| StateEntry::new(name, subkey, value)).collect();
        if entries.is_empty() && timers.is_empty() {
            if self.sweep_ms.is_some() {
                batch.answer.response.cancel(&sweep_token(&batch.address));
            }
            return batch.answer.response.set(NAME, None);
        }

        let first_expiry_ms = self.copy.live().filter_map(|(.., value)| value.expires_at_ms).min();
        if let Some(expiry_ms) = first_expiry_ms.or(self.token_expiry_ms()) {
            self.schedule_sweep(batch, expiry_ms);
        }

        let timers = (!timers.is_empty()).then_some(timers);
        let stored = StoredValue { written_ms: self.copy.now_ms, sweep_ms: self.sweep_ms, entries, timers };
        let typename = TYPENAME.into();
        let value = to_cbor(&stored).into();
        let value = StateValue { typename, value, expires_at_ms: None, unknown_fields: UnknownFields::NONE };
        batch.answer.response.set(NAME, Some(&value));
    }

    /// When to sweep a value that has only tokens. Its last timer may have fired early by this machine's
    /// clock, so that no further request would prune it.
    fn token_expiry_ms(&self) -> Option<u64> {
        if self.copy.live().next().is_some() { None } else { self.timers.expiry_ms() }
    }

    fn schedule_sweep(&mut self, batch: &mut Batch<'_>, expiry_ms: u64) {
        let now_ms = self.copy.now_ms;
        let due_ms = expiry_ms.max(now_ms + SWEEP_PAUSE_MS);
        if self.sweep_ms.is_some_and(|pending_ms| pending_ms <= due_ms) {
            return;
        }

        let delay_ms = (due_ms - now_ms).min(DELAY_MS_MAX);
        let sweep = TypedValue::new(SWEEP, Payload::EMPTY);
        let token = sweep_token(&batch.address);
        batch.answer.response.send_after(delay_ms, &batch.address, &sweep, Some(&token));
        self.sweep_ms = Some(due_ms);
    }
}

/// The token contains the function type, because on Flink all functions with the same id share their tokens.
fn sweep_token(address: &Address) -> String {
    format!("{SWEEP} {}", address.function_type())
}

const NAME: &str = "fogfun_state";
const TYPENAME: &str = "fogfun.types/states";
/// Expired entries are deleted no sooner than this after a write, so that entries which expire one by one are
/// deleted in a single call.
const SWEEP_PAUSE_MS: u64 = 60_000;
