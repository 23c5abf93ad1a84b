//! What a helper process does with a request: it invokes the function per message, on a copy of the state.
//!
//! Each invocation sees the state changes of the earlier ones in the same request. If the function reads
//! something that is not in the copy, the read fails, and the helper process discards the invocation and asks
//! the worker for the missing state.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use jiff::tz::TimeZone;
use smol_str::SmolStr;

use super::cost::BATCH_US;
use super::request::{HelperRequest, ReadResult, StateRead};
use super::response::{EncodedEffect, InvocationResult, MALFORMED};
use crate::function::effects::{Change, Effects, Mutation, StateAccess, StateValue};
use crate::function::{CallClock, Context, Directory, FunctionError, StatefulFunction, panicked};
use crate::limits::{SizeLimits, TABLE_KEY_BYTES_MAX};
use crate::state::base::BaseError;
use crate::state::value::{Envelope, decode_envelope, decode_state, encode};
use crate::support::DataFeatures;
use crate::value::payload::Payload;
use crate::value::{Address, TypeName};

/// What a helper process needs of the application to invoke its embedded functions.
pub trait FunctionSource: Directory {
    /// Creates a function of this type for the calling thread. Returns `None` unless it is embedded.
    fn make_function(&self, function_type: &TypeName) -> Option<Box<dyn StatefulFunction>>;

    /// The zone in which functions see the wall clock.
    fn zone_rules(&self) -> &TimeZone {
        static UTC: TimeZone = TimeZone::UTC;
        &UTC
    }
}

/// The function objects of a helper process, one per function type. Each is created for its first message,
/// and again after a panic.
#[derive(Default)]
pub struct HelperFunctions {
    functions: BTreeMap<TypeName, Box<dyn StatefulFunction>>,
    pub effects: Effects,
}

impl HelperFunctions {
    /// Returns the encoded response to an encoded request.
    pub fn respond(
        &mut self,
        from: &dyn FunctionSource,
        request: &[u8],
        clock_us: &dyn Fn() -> u64,
    ) -> Vec<u8> {
        let mut response = Vec::new();
        let Some((address, envelopes, mut state, bytes_max)) =
            HelperRequest::decode(request).and_then(unpack)
        else {
            encode(&InvocationResult::Failed(MALFORMED.to_owned()), &mut response);
            return response;
        };
        let end_us = clock_us() + BATCH_US;
        for envelope in &envelopes {
            let step = self.invoke(from, &address, envelope, &mut state, clock_us);
            let before = response.len();
            encode(&step, &mut response);
            if !matches!(step, InvocationResult::Invoked(..)) {
                break;
            }
            if response.len() > bytes_max {
                let bytes = response.split_off(before).len();
                if before == 0 {
                    encode(&InvocationResult::TooLong(bytes), &mut response);
                }
                break;
            }
            if clock_us() >= end_us {
                break;
            }
            self.effects.mutations.drain(..).for_each(|mutation| state.apply(mutation));
        }
        response
    }

    fn invoke(
        &mut self,
        from: &dyn FunctionSource,
        address: &Address,
        envelope: &Envelope,
        state: &mut PrefetchedState,
        clock_us: &dyn Fn() -> u64,
    ) -> InvocationResult {
        let result = self.run(from, address, envelope, state, clock_us);
        // If the function tried to read state that the request does not contain, its result is discarded and
        // the state is requested. This applies even on success, because the function may have ignored the
        // read error.
        match (state.missed.take(), result) {
            (Some(read), _) => InvocationResult::Needs(read),
            (None, Ok(took_us)) => InvocationResult::Invoked(took_us, EncodedEffect::all_of(&self.effects)),
            (None, Err(error)) => {
                let mut text = error.to_string();
                text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
                if error.is_terminal() {
                    InvocationResult::Rejected(text)
                } else {
                    InvocationResult::Failed(text)
                }
            }
        }
    }

    /// Invokes the function once, and leaves its effects in `effects`. Returns the microseconds it took.
    pub fn run(
        &mut self,
        from: &dyn FunctionSource,
        address: &Address,
        Envelope { caller, value: argument, headers, .. }: &Envelope,
        state: &mut PrefetchedState,
        clock_us: &dyn Fn() -> u64,
    ) -> Result<u64, FunctionError> {
        let function_type = address.function_type();
        let Some(mut function) =
            self.functions.remove(function_type).or_else(|| from.make_function(function_type))
        else {
            return Err(format!("the helper process has no function `{function_type}`").into());
        };
        self.effects.clear();
        let caller = caller.as_ref();
        let headers = headers.as_deref();
        let now_ms = state.now_ms;
        let wall_ms = state.wall_ms;
        let sizes = state.sizes;
        let node_features = state.node_features;
        let zone = from.zone_rules();
        let clock = CallClock { unix_ms: &|| wall_ms, zone };
        let context = Context::new(address, caller, headers, now_ms, &mut self.effects, state, from);
        let mut context = context.with_clock(clock).with_sizes(sizes);
        if let Some(features) = node_features {
            context = context.on_node(features);
        }
        let begun_us = clock_us();
        let result = catch_unwind(AssertUnwindSafe(|| function.invoke(&mut context, argument)));
        let took_us = clock_us().saturating_sub(begun_us);
        if result.is_ok() {
            self.functions.insert(function_type.clone(), function);
        }
        result.unwrap_or_else(|panic| Err(panicked(&*panic))).map(|()| took_us)
    }
}

/// Returns a request's address, messages, state, and bound on the response.
fn unpack(request: HelperRequest) -> Option<(Address, Vec<Envelope>, PrefetchedState, usize)> {
    let address = Address::new(TypeName::parse(&request.function_type).ok()?, &request.id).ok()?;
    let envelopes = request.envelopes.iter().map(|bytes| decode_envelope(bytes)).collect::<Option<_>>()?;
    let mut state = PrefetchedState {
        is_whole: false,
        wall_ms: request.wall_ms,
        sizes: request.sizes,
        node_features: Some(request.features.map_or(DataFeatures::LAST_RELEASE, DataFeatures)),
        ..PrefetchedState::whole(request.now_ms)
    };
    for fact in request.facts {
        match fact {
            ReadResult::Entry(name, subkey, value) => {
                let value = value.map_or(Some(None), |value| decode_state(&value).map(Some))?;
                state.known(&name).entries.insert(Payload::copy_from(&subkey), value);
            }
            ReadResult::Whole(name, entries) => {
                let known = state.known(&name);
                known.is_whole = true;
                for (subkey, value) in entries {
                    known.entries.insert(Payload::copy_from(&subkey), Some(decode_state(&value)?));
                }
            }
            ReadResult::Last(name, subkey) => {
                state.known(&name).last = Some(subkey.map(|subkey| Payload::copy_from(&subkey)));
            }
        }
    }
    Some((address, envelopes, state, request.response_bytes_max))
}

/// The part of an address's state that a request to a helper process carries.
#[derive(Clone)]
pub struct PrefetchedState {
    pub now_ms: u64,
    /// The wall-clock time that the call's invocations see, in Unix milliseconds.
    pub wall_ms: u64,
    sizes: SizeLimits,
    /// Present if the call comes from a node's worker, and not from the caller of a URL.
    node_features: Option<DataFeatures>,
    /// Whether the copy contains all states of the address.
    is_whole: bool,
    states: BTreeMap<SmolStr, KnownEntries>,
    /// The running invocation's first read of state that is missing from this copy.
    missed: Option<StateRead>,
}

#[derive(Clone, Default)]
struct KnownEntries {
    /// The state's entries by subkey. A value of `None` marks an entry that is known not to exist.
    entries: BTreeMap<Payload, Option<StateValue>>,
    /// Whether the copy contains all entries, so that any other entry is known to be absent.
    is_whole: bool,
    /// The highest subkey of an appending buffer before the call, if the request carries it.
    last: Option<Option<Payload>>,
}

impl PrefetchedState {
    /// Creates the state of an address that has nothing stored. It counts as complete, so no read fails.
    pub fn whole(now_ms: u64) -> Self {
        Self {
            now_ms,
            wall_ms: now_ms,
            sizes: SizeLimits::DEFAULT,
            node_features: None,
            is_whole: true,
            states: BTreeMap::new(),
            missed: None,
        }
    }

    pub fn get(&self, name: &str, subkey: &[u8]) -> Option<&StateValue> {
        self.states.get(name)?.entries.get(subkey)?.as_ref()
    }

    /// The entries that have not expired, each with its state's name and its subkey.
    pub fn live(&self) -> impl Iterator<Item = (&str, &[u8], &StateValue)> {
        let all = self.states.iter().flat_map(|(name, known)| {
            known
                .entries
                .iter()
                .filter_map(move |(subkey, value)| Some((&**name, &**subkey, value.as_ref()?)))
        });
        all.filter(|(.., value)| !value.is_expired(self.now_ms))
    }

    pub fn apply(&mut self, Mutation { name, change }: Mutation) {
        let known = self.known(&name);
        match change {
            Change::Put { subkey, value } => drop(known.entries.insert(subkey, Some(value))),
            Change::Delete { subkey } => drop(known.entries.insert(subkey, None)),
            Change::Clear => *known = KnownEntries { is_whole: true, ..KnownEntries::default() },
        }
    }

    fn known(&mut self, name: &str) -> &mut KnownEntries {
        self.states
            .entry(name.into())
            .or_insert_with(|| KnownEntries { is_whole: self.is_whole, ..KnownEntries::default() })
    }

    fn miss(&mut self, read: StateRead) -> BaseError {
        self.missed.get_or_insert(read);
        BaseError::Failed("the helper process did not get this state; the call will be retried".to_owned())
    }
}

impl StateAccess for PrefetchedState {
    fn entry(&mut self, name: &str, subkey: &[u8]) -> Result<Option<&StateValue>, BaseError> {
        let known = self.known(name);
        if !known.is_whole && !known.entries.contains_key(subkey) && subkey.len() <= TABLE_KEY_BYTES_MAX {
            return Err(self.miss(StateRead::Entry(name.to_owned(), subkey.to_vec())));
        }
        let now_ms = self.now_ms;
        let value = self.known(name).entries.get(subkey).and_then(Option::as_ref);
        Ok(value.filter(|value| !value.is_expired(now_ms)))
    }

    fn entries(&mut self, name: &str) -> Result<BTreeMap<Payload, StateValue>, FunctionError> {
        if !self.known(name).is_whole {
            return Err(self.miss(StateRead::Whole(name.to_owned())).into());
        }
        let now_ms = self.now_ms;
        let live = |(subkey, value): (&Payload, &Option<StateValue>)| {
            value
                .as_ref()
                .filter(|value| !value.is_expired(now_ms))
                .map(|value| (subkey.clone(), value.clone()))
        };
        Ok(self.known(name).entries.iter().filter_map(live).collect())
    }

    fn last(&mut self, name: &str) -> Result<Option<Payload>, BaseError> {
        let known = self.known(name);
        if !known.is_whole && known.last.is_none() {
            return Err(self.miss(StateRead::Last(name.to_owned())));
        }
        let in_copy = known.entries.iter().rev().find(|(_, value)| value.is_some());
        Ok(known.last.clone().flatten().max(in_copy.map(|(subkey, _)| subkey.clone())))
    }
}

/// A helper process truncates an error's text to this many bytes. They do not count towards the limit on the
/// effects.
const ERROR_BYTES_MAX: usize = 2048;
