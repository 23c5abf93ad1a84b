//! Turns pages of the node's state into records for Flink: test entries for the check, then the real ones.
//!
//! A *kind* of entry is a function type, a state's name, a value's type, and whether the entry has a subkey.
//! A function accepts all entries of a kind or none, so one trial per kind shows what would stay behind (M5).
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::StateValue;
use fogfun_core::value::payload::Payload;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::parcel::{MovedStates, StateEntry};
use crate::{ADDRESS_BYTES_MAX, entry_bytes};

pub(super) type StatePage = Vec<(Vec<u8>, StateValue)>;

#[derive(Default)]
pub(super) struct StateExporter {
    kinds: Vec<u64>,
    /// The function type and id of the last entry that was read, and the size of that address's entries so
    /// far.
    address: (String, String, usize),
}

impl StateExporter {
    /// Returns a test entry for each kind of state in `page` that has not been tested on Flink yet. Adds to
    /// `findings` the states that are too large to move.
    pub(super) fn try_out(&mut self, page: StatePage, findings: &mut Vec<String>) -> Vec<MovedStates> {
        let mut trials = Vec::new();
        for (key, value) in page {
            let Some(Key::State { id, function_type, name, subkey }) = Key::decode(&key) else { continue };
            if (&*self.address.0, &*self.address.1) != (function_type, id) {
                self.address = (function_type.to_owned(), id.to_owned(), 0);
            }

            let before = self.address.2;
            self.address.2 += entry_bytes(name, subkey, &value);
            if (before..self.address.2).contains(&ADDRESS_BYTES_MAX.get()) {
                findings.push(format!(
                    "{function_type}/{id} has more than {ADDRESS_BYTES_MAX} bytes of state, and Flink sends \
                     all of it with each call: spread `{name}` over several ids"
                ));
            }
            if value.value.len() > VALUE_BYTES_DEFAULT {
                findings.push(format!(
                    "`{name}` of {function_type}/{id} is {} bytes long, but the limit on Flink is \
                     {VALUE_BYTES_DEFAULT}: spread it over several states",
                    value.value.len()
                ));
            }

            let kind = kind_of(function_type, name, subkey, &value);
            // Kinds of state beyond `KINDS_MAX` move without a test. If Flink refuses one of them, the move
            // is aborted then.
            if !self.kinds.contains(&kind) && self.kinds.len() < KINDS_MAX {
                self.kinds.push(kind);
                let entry = StateEntry::new(name, subkey, &StateValue { value: Payload::EMPTY, ..value });
                trials.push(MovedStates {
                    trial: Some(kind),
                    entries: vec![entry],
                    ..parcel(function_type, id)
                });
            }
        }
        trials
    }
}

/// Groups a page of state into one record for Flink per address. Leaves out the entries whose kind is in
/// `left`, which stay on the node.
pub(super) fn pack(page: StatePage, left: &[u64]) -> Vec<MovedStates> {
    let mut parcels = Vec::<MovedStates>::new();
    for (key, value) in page {
        let Some(Key::State { id, function_type, name, subkey }) = Key::decode(&key) else { continue };
        if left.contains(&kind_of(function_type, name, subkey, &value)) {
            continue;
        }
        let entry = StateEntry::new(name, subkey, &value);
        match parcels.last_mut().filter(|last| last.id == id && last.function_type == function_type) {
            Some(last) => last.entries.push(entry),
            None => parcels.push(MovedStates { entries: vec![entry], ..parcel(function_type, id) }),
        }
    }
    parcels
}

/// An empty `MovedStates` record for this address. The caller fills in its entries, the move's number and the
/// time.
pub(super) fn parcel(function_type: &str, id: &str) -> MovedStates {
    let function_type = function_type.to_owned();
    let id = id.to_owned();
    MovedStates { number: 0, trial: None, function_type, id, now_ms: 0, entries: Vec::new() }
}

fn kind_of(function_type: &str, name: &str, subkey: &[u8], value: &StateValue) -> u64 {
    let first = xxh3_64(function_type.as_bytes()) ^ u64::from(subkey.is_empty());
    xxh3_64_with_seed(value.typename.as_bytes(), xxh3_64_with_seed(name.as_bytes(), first))
}

/// The most kinds of state (function type, name and value type) that are tested on Flink before a move. An
/// application has a few per function.
const KINDS_MAX: usize = 1_024;
