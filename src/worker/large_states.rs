//! Warns of states that have passed three quarters of their size limit, while there is still room.
//!
//! It sees only writes, and stores nothing. So after a start, a state is listed from its next write on.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, LargeState};
use fogfun_core::function::effects::{Change, Mutation};
use fogfun_core::value::payload::Payload;
use fogfun_core::value::{Address, TypeName};
use smol_str::SmolStr;

use super::outputs::OutputQueue;

#[derive(Default)]
pub(super) struct LargeStates {
    /// The largest comes first.
    listed: Vec<ListedState>,
    /// The fields that the log has named lately, each with the time from which it may do so again.
    quiet_until: BTreeMap<(TypeName, SmolStr), Instant>,
}

pub(crate) struct StateSize {
    /// The state, or in a total the largest state.
    pub(crate) name: SmolStr,
    pub(crate) bytes: usize,
    pub(crate) bytes_max: usize,
}

struct ListedState {
    address: Address,
    /// The entry within the state, or `None` for the total of the id's states.
    subkey: Option<Payload>,
    size: StateSize,
    expires_at_ms: Option<u64>,
}

impl LargeStates {
    #[inline]
    pub(super) fn note_change(
        &mut self,
        now: Instant,
        address: &Address,
        mutation: &Mutation,
        bytes_max: usize,
        outputs: &mut OutputQueue,
    ) {
        let was_listed = self.remove(|it| it.address == *address && it.is_changed_by(mutation));
        let Change::Put { subkey, value } = &mutation.change else { return };

        let bytes = value.typename.len() + value.value.len();
        if is_near_limit(bytes, bytes_max) {
            let state = ListedState {
                address: address.clone(),
                subkey: Some(subkey.clone()),
                size: StateSize { name: mutation.name.clone(), bytes, bytes_max },
                expires_at_ms: value.expires_at_ms,
            };
            if !was_listed {
                self.log(now, &state, outputs);
            }
            self.insert(state);
        }
    }

    /// Notes the total of a remote id's states. It is `None` unless it is known to be near its limit.
    pub(super) fn note_total(
        &mut self,
        now: Instant,
        address: &Address,
        total: Option<StateSize>,
        outputs: &mut OutputQueue,
    ) {
        let was_listed = self.remove(|it| it.address == *address && it.subkey.is_none());
        let Some(size) = total else { return };

        let state = ListedState { address: address.clone(), subkey: None, size, expires_at_ms: None };
        if !was_listed {
            self.log(now, &state, outputs);
        }
        self.insert(state);
    }

    pub(super) fn forget(&mut self, is_outdated: impl Fn(&TypeName) -> bool) {
        self.remove(|it| is_outdated(it.address.function_type()));
    }

    pub(super) fn status(&self, now: Instant) -> Vec<LargeState> {
        let is_alive = |it: &&ListedState| it.expires_at_ms.is_none_or(|ms| now.as_millis() < ms);
        self.listed.iter().filter(is_alive).map(ListedState::status).collect()
    }

    /// Returns whether it has removed any.
    #[inline]
    fn remove(&mut self, is_it: impl Fn(&ListedState) -> bool) -> bool {
        let count = self.listed.len();
        self.listed.retain(|state| !is_it(state));
        self.listed.len() < count
    }

    #[cold]
    fn insert(&mut self, state: ListedState) {
        let position = self.listed.partition_point(|other| other.size.bytes >= state.size.bytes);
        self.listed.insert(position, state);
        self.listed.truncate(LISTED_MAX);
    }

    #[cold]
    fn log(&mut self, now: Instant, state: &ListedState, outputs: &mut OutputQueue) {
        self.quiet_until.retain(|_, until| now < *until);
        let field = (state.address.function_type().clone(), state.size.name.clone());
        if self.quiet_until.contains_key(&field) || self.quiet_until.len() == LISTED_MAX {
            return;
        }

        self.quiet_until.insert(field, now + LOG_PAUSE);
        outputs.event(AlarmKind::StateLarge, format!("{}. {}", state.status().text(), LargeState::ADVICE));
    }
}

impl ListedState {
    fn is_changed_by(&self, mutation: &Mutation) -> bool {
        let is_same_entry = match &mutation.change {
            Change::Put { subkey, .. } | Change::Delete { subkey } => self.subkey.as_ref() == Some(subkey),
            Change::Clear => true,
        };
        is_same_entry && self.size.name == mutation.name
    }

    fn status(&self) -> LargeState {
        LargeState {
            function_type: self.address.function_type().to_string(),
            id: self.address.id().to_owned(),
            name: self.size.name.to_string(),
            bytes: self.size.bytes,
            bytes_max: self.size.bytes_max,
            is_total: self.subkey.is_none(),
        }
    }
}

#[inline]
pub(crate) fn is_near_limit(bytes: usize, bytes_max: usize) -> bool {
    bytes > bytes_max / 4 * 3
}

/// The most states that a worker lists, and the most fields that it logs in an hour. Chosen: more than
/// `doctor` can usefully show.
const LISTED_MAX: usize = 16;
/// The log names a field at most this often, however many ids it has.
const LOG_PAUSE: Duration = Duration::from_secs(3600);
