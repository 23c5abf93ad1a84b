//! Finds the states of one address that have expired, while its entries are read backwards.
//!
//! The journal does not record expiries. A state's value has expired if its expiry time is earlier than the
//! next journal entry that replaces it.

use std::collections::HashMap;

use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedEffect, StoredState};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The most expiries that are reported. The newest ones are kept.
const EXPIRIES_MAX: usize = 32;
/// A marker in `replaced_ms`, in place of a time: the earlier value had not expired when it was replaced.
const ALIVE: u64 = 0;

pub(super) struct ExpirySearch {
    /// The runtime time up to which expiries can be inferred: that of the address's next baseline (a snapshot
    /// of its states), or else the present.
    known_until_ms: u64,
    /// When each entry of a state is next overwritten, on the node's monotonic clock. Keyed by the hash of
    /// its name and subkey.
    replaced_ms: HashMap<u64, u64>,
    progress: SearchProgress,
    /// The newest first.
    pub(super) found: Vec<StateExpiry>,
}

pub(super) struct StateExpiry {
    pub(super) runtime_ms: u64,
    pub(super) unix_ms: u64,
    pub(super) state: StoredState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SearchProgress {
    NoEntry,
    AmongWanted,
    /// The search has read a call older than those asked for, and continues back to the state snapshot
    /// (baseline) before that call. It has all states that may have expired since.
    BeforeWanted,
    Complete,
}

impl ExpirySearch {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            known_until_ms: now_ms,
            replaced_ms: HashMap::new(),
            progress: SearchProgress::NoEntry,
            found: Vec::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.progress == SearchProgress::Complete
    }

    /// Handles a gap in the journal. Unless a later entry of the address was read, no expiry can be inferred,
    /// because a missing call may have renewed the state.
    pub(super) fn on_gap(&mut self) {
        if self.progress == SearchProgress::NoEntry {
            self.known_until_ms = 0;
        }
    }

    /// Processes the address's next older journal entry. `is_early` says that the search wants neither this
    /// call nor any older one.
    pub(super) fn take(&mut self, entry: &JournalEntry, is_early: bool) {
        match &entry.event {
            JournalEvent::Call(call) if call.refusal.is_none() && call.omitted_effects.is_none() => {
                self.progress =
                    if is_early { SearchProgress::BeforeWanted } else { SearchProgress::AmongWanted };
                for effect in call.effects().iter().rev() {
                    let RecordedEffect::State { name, subkey, before, after } = effect else { continue };
                    let subkey = subkey.as_ref().map(|subkey| &subkey[..]);
                    if let (Some(subkey), Some(value)) = (subkey, after) {
                        self.judge(entry, name, subkey, value);
                    }
                    let at_ms = if before.is_some() { ALIVE } else { entry.runtime_ms() };
                    self.replaced_ms.insert(hash(name, subkey), at_ms);
                }
            }
            JournalEvent::Baseline(baseline) => {
                let states = baseline.states.as_deref().unwrap_or_default();
                states.iter().for_each(|state| self.judge(entry, &state.name, &state.subkey, &state.value));
                self.replaced_ms.clear();
                for state in states {
                    self.replaced_ms.insert(hash(&state.name, Some(&state.subkey)), ALIVE);
                }
                self.known_until_ms = if baseline.states.is_some() { entry.runtime_ms() } else { 0 };
                if self.progress == SearchProgress::BeforeWanted {
                    self.progress = SearchProgress::Complete;
                }
            }
            JournalEvent::Call(_) | JournalEvent::Gap(_) => {}
        }
    }

    fn judge(&mut self, entry: &JournalEntry, name: &str, subkey: &[u8], value: &StateValue) {
        let Some(runtime_ms) = value.expires_at_ms.filter(|at_ms| *at_ms <= self.known_until_ms) else {
            return;
        };
        let is_replaced =
            |subkey| self.replaced_ms.get(&hash(name, subkey)).is_some_and(|at| *at < runtime_ms);
        if is_replaced(Some(subkey)) || is_replaced(None) {
            return;
        }
        let unix_ms = entry.unix_ms + runtime_ms.saturating_sub(entry.runtime_ms());
        let state =
            StoredState { name: name.to_owned(), subkey: subkey.to_vec().into(), value: value.clone() };
        let position = self.found.partition_point(|other| other.runtime_ms >= runtime_ms);
        self.found.insert(position, StateExpiry { runtime_ms, unix_ms, state });
        self.found.truncate(EXPIRIES_MAX);
    }
}

/// Hashes one entry of a state. Without a subkey, the hash stands for the whole state, as needed when a call
/// clears it.
fn hash(name: &str, subkey: Option<&[u8]>) -> u64 {
    let of_name = xxh3_64(name.as_bytes());
    subkey.map_or(of_name, |subkey| xxh3_64_with_seed(subkey, of_name))
}
