//! The states and timers that the recorded node had, as far as its journal has been read.

use std::collections::{BTreeMap, HashMap};

use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{RecordedCall, RecordedEffect, SentMessage, StoredState};
use fogfun_core::value::{Address, TypedValue};
use foldhash::fast::FixedState;

/// The entries of an address's states, by name and subkey.
pub(super) type States = BTreeMap<(String, Vec<u8>), StateValue>;

#[derive(Default)]
pub(super) struct RecordedState {
    /// An address appears here only after a complete baseline (snapshot) of its states was read.
    pub(super) states: HashMap<Address, States, FixedState>,
    /// The pending timers, by the sender's id, because the function types of an id share their tokens.
    timers: HashMap<String, Vec<RecordedTimer>, FixedState>,
}

pub(super) struct RecordedTimer {
    pub(super) sender: Address,
    pub(super) due_ms: u64,
    pub(super) sent: SentMessage,
}

impl RecordedState {
    pub(super) fn apply(&mut self, now_ms: u64, call: &RecordedCall) {
        let Some(states) = self.states.get_mut(&call.address) else { return };
        let timers = self.timers.entry(call.address.id().to_owned()).or_default();
        for effect in call.effects() {
            match effect {
                RecordedEffect::State { name, subkey: None, .. } => states.retain(|key, _| key.0 != *name),
                RecordedEffect::State { name, subkey: Some(subkey), after, .. } => {
                    let key = (name.clone(), subkey.to_vec());
                    match after {
                        Some(value) => states.insert(key, value.clone()),
                        None => states.remove(&key),
                    };
                }
                RecordedEffect::Send(sent) if sent.delay_us.is_some() => {
                    timers.retain(|timer| sent.token.is_none() || timer.sent.token != sent.token);
                    timers.push(RecordedTimer::new(now_ms, &call.address, sent));
                }
                RecordedEffect::Cancel(token) => {
                    timers.retain(|timer| timer.sent.token.as_ref() != Some(token))
                }
                RecordedEffect::Send(_) | RecordedEffect::Output(_) => {}
            }
        }
    }

    pub(super) fn forget(&mut self, address: &Address) {
        self.states.remove(address);
        self.replace_timers(0, address, &[]);
    }

    pub(super) fn replace_timers(&mut self, now_ms: u64, sender: &Address, pending: &[SentMessage]) {
        let timers = self.timers.entry(sender.id().to_owned()).or_default();
        timers.retain(|timer| timer.sender != *sender);
        timers.extend(pending.iter().map(|sent| RecordedTimer::new(now_ms, sender, sent)));
    }

    pub(super) fn timers_of<'a>(&'a self, sender: &'a Address) -> impl Iterator<Item = &'a RecordedTimer> {
        self.timers.get(sender.id()).into_iter().flatten().filter(move |timer| timer.sender == *sender)
    }

    /// Removes and returns the earliest recorded timer that can have delivered this message to a call at
    /// `now_ms`.
    pub(super) fn take_timer(
        &mut self,
        now_ms: u64,
        call: &RecordedCall,
        sender: &Address,
        value: &TypedValue,
    ) -> Option<RecordedTimer> {
        let timers = self.timers.get_mut(sender.id())?;
        let fits = |timer: &RecordedTimer| {
            // If the node learned of a downtime late, timers fired before their recorded due time.
            let may_fire = call.is_timer || timer.due_ms <= now_ms;
            may_fire
                && timer.sender == *sender
                && timer.sent.target == call.address
                && timer.sent.value == *value
        };
        let fitting = timers.iter().enumerate().filter(|(_, timer)| fits(timer));
        let (position, _) = fitting.min_by_key(|(_, timer)| timer.due_ms)?;
        Some(timers.remove(position))
    }
}

impl RecordedTimer {
    fn new(now_ms: u64, sender: &Address, sent: &SentMessage) -> Self {
        Self { sender: sender.clone(), due_ms: sent.due_ms(now_ms), sent: sent.clone() }
    }
}

pub(super) fn index(entries: Vec<StoredState>) -> States {
    let mut states = States::new();
    for StoredState { name, subkey, value } in entries {
        states.insert((name, subkey.into()), value);
    }
    states
}

/// Visits each state entry of `old` or `new` with its value on both sides. A missing or expired value is
/// `None`.
pub(super) fn compare(
    now_ms: u64,
    [old, new]: [&States; 2],
    mut visit: impl FnMut(&str, &[u8], [Option<&StateValue>; 2]),
) {
    for key in old.keys().chain(new.keys().filter(|key| !old.contains_key(*key))) {
        let values = [old, new].map(|states| states.get(key).filter(|value| !value.is_expired(now_ms)));
        visit(&key.0, &key.1, values);
    }
}
