//! A worker's recovery: it replays the log over the base, then resumes mailboxes, timers and sessions.
//!
//! Stored messages come first, by arrival number, then unsent messages by number, then new input. Recovery
//! never scans state. Messages and timers that only the base holds are counted, and stay there until needed.
//! It reads without checks, and skips [damaged key groups](super::damage).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use embassy_time::Instant;

use crate::function::OperationOutcome;
use crate::state::key::{Key, Kind, address_of, group_of, kind_prefix};
use crate::state::value::{Envelope, decode_counter, decode_envelope, decode_operation, decode_unsent};
use crate::store::{BaseError, BaseRead};
use crate::value::Address;
use crate::value::key_group::KeyGroup;
use crate::value::message::Message;

use super::channels::join;
use super::connectors::StoredSessions;
use super::damage::{Peek, scan, unless_damaged};
use super::epochs::Epochs;
use super::instances::Status;
use super::mailbox::Waiting;
use super::operations::{self, Operation};
use super::{Notes, REPLAYED, SESSION_TYPE, Worker, WorkerStart};

/// Replayed log records that still have to be merged with the base.
///
/// A delete is kept only if the base holds its key. Otherwise recovery would keep an entry for every record
/// and message in the log.
#[derive(Default, Debug)]
pub(crate) struct Replayed {
    /// The base's keys of [`READ_WHOLE`]; read at the first delete.
    in_base: Option<BTreeSet<Vec<u8>>>,
    /// For each key group, a key range in which the base is known to have no delayed message. There may be a
    /// million of them, too many for `in_base`.
    without_delayed: BTreeMap<KeyGroup, Range<Vec<u8>>>,
    pub(super) sessions: StoredSessions,
    counters: BTreeMap<KeyGroup, u64>,
    /// The newest value of each unsent message and operation.
    pending: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Unsent messages, decoded, that wait until the sessions are open.
    unsent: Vec<(KeyGroup, u64, Message)>,
    operations: BTreeMap<operations::Place, Operation>,
    /// The highest consumed arrival number of each address. Messages are consumed in order.
    consumed: BTreeMap<Address, u64>,
}

/// The messages of one address that only the base holds.
struct InBase {
    from: u64,
    to: u64,
    count: u64,
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Replays one log record. Must be called in log order. Ignores keys that other workers own.
    pub fn replay(&mut self, bytes: &[u8], value: Option<&[u8]>) -> Result<(), BaseError> {
        let damaged = || BaseError::Damaged { key: bytes.escape_ascii().to_string() };
        let key = Key::decode(bytes).ok_or_else(damaged)?;
        if !self.owns(key.group()) {
            return Ok(());
        }
        let hides = value.is_none() && unless_damaged(self.is_in_base(&key, bytes))?.unwrap_or(true);
        let replayed = &mut self.replayed;
        match key {
            Key::Session { .. } | Key::Progress { .. } | Key::Outbox { .. } | Key::Accepted { .. } => {
                replayed.sessions.replay(bytes, value, hides);
            }
            Key::Counter { group } => {
                let next = value.and_then(decode_counter).ok_or_else(damaged)?;
                replayed.counters.insert(group, next);
            }
            Key::Mailbox { id, function_type, .. } if function_type == SESSION_TYPE.as_str() => {
                replayed.sessions.note_backlog(address_of(function_type, id).ok_or_else(damaged)?);
                if value.is_some() || hides {
                    self.overlay.replay(bytes, value, REPLAYED);
                } else {
                    self.overlay.forget_replayed(bytes);
                }
            }
            Key::Mailbox { id, function_type, arrival } => {
                let address = address_of(function_type, id).ok_or_else(damaged)?;
                let envelope = value.map(|value| decode_envelope(value).ok_or_else(damaged)).transpose()?;
                self.replay_envelope(address, arrival, envelope);
            }
            Key::Delayed { .. } => self.delayed.replay(bytes, value, hides).ok_or_else(damaged)?,
            Key::Unsent { .. } | Key::AsyncOperation { .. } => {
                replace(&mut replayed.pending, bytes.to_vec(), value.map(<[u8]>::to_vec), hides);
            }
            Key::Token { .. } => {}
            Key::Seen { .. } | Key::DeadLetter { .. } | Key::Dropped { .. } | Key::Announced { .. } => {
                self.overlay.replay(bytes, value, REPLAYED);
            }
            Key::State { .. } => self.logged.put(bytes, value),
        }
        Ok(())
    }

    /// Reads pending work from the base, opens the sessions, and queues the addresses that have messages.
    pub fn start(&mut self, now: Instant, start: WorkerStart) -> Result<(), BaseError> {
        self.epochs = Epochs::after(start.epoch);
        self.calls.start(now);
        self.logged.shrink();
        // The replayed log may hold entries that expire, so the first fold starts another sweep.
        self.expiry.note_written(1);
        self.account.is_log_full = start.is_log_full;
        if start.is_log_full && start.sessions.is_some() {
            self.delete_all_expired(now);
        }
        let mut in_base = BTreeMap::new();
        for group in self.groups_behind(&[]) {
            if unless_damaged(self.read_pending(group, &mut in_base))?.is_none() {
                self.prove(group);
            }
        }
        self.adopt_envelopes(in_base);
        for (key, value) in std::mem::take(&mut self.replayed.pending) {
            let value = value.filter(|_| group_of(&key).is_none_or(|group| self.is_sound(group)));
            if value.is_some_and(|value| self.adopt_pending(&key, &value).is_none()) {
                return Err(BaseError::Damaged { key: key.escape_ascii().to_string() });
            }
        }
        match start.sessions {
            Some(sessions) => {
                self.open_connectors(now, &start, sessions)?;
                self.resend(now);
            }
            None => {
                self.is_at_rest = true;
                self.count_records_at_rest(start.identity);
            }
        }
        self.replayed = Replayed::default();
        self.settle(now);
        Ok(())
    }

    fn read_pending(
        &mut self,
        group: KeyGroup,
        in_base: &mut BTreeMap<Address, InBase>,
    ) -> Result<(), BaseError> {
        self.read_counter(group)?;
        self.scan_envelopes(group, in_base)?;
        self.delayed.adopt(&Peek(&self.base), group)?;
        for kind in [Kind::Unsent, Kind::AsyncOperation] {
            scan(&self.base, &kind_prefix(group, kind), |key, value| {
                self.replayed.pending.entry(key.to_vec()).or_insert_with(|| Some(value.to_vec()));
                Some(())
            })?;
        }
        self.index_dead_letters(group)
    }

    pub(crate) fn owns(&self, group: KeyGroup) -> bool {
        self.config.placement.owner(group) == self.config.index
    }

    /// Whether the base holds this key. Always `false` for kinds whose replay does not need to know.
    fn is_in_base(&mut self, key: &Key<'_>, bytes: &[u8]) -> Result<bool, BaseError> {
        match key {
            Key::Mailbox { function_type, .. } if *function_type == SESSION_TYPE.as_str() => {
                return self.base.get(bytes, &mut self.scratch);
            }
            Key::Mailbox { .. } | Key::Counter { .. } | Key::State { .. } => return Ok(false),
            Key::Token { .. } | Key::Seen { .. } | Key::DeadLetter { .. } | Key::Dropped { .. } => {
                return Ok(false);
            }
            Key::Announced { .. } => return Ok(false),
            Key::Delayed { .. } => return self.is_delayed_in_base(key.group(), bytes),
            Key::Session { .. } | Key::Progress { .. } | Key::Outbox { .. } | Key::Accepted { .. } => {}
            Key::Unsent { .. } | Key::AsyncOperation { .. } => {}
        }
        if self.replayed.in_base.is_none() {
            let mut keys = BTreeSet::new();
            for group in self.groups_behind(&[]) {
                for kind in READ_WHOLE {
                    unless_damaged(scan(&self.base, &kind_prefix(group, kind), |key, _| {
                        keys.insert(key.to_vec());
                        Some(())
                    }))?;
                }
            }
            self.replayed.in_base = Some(keys);
        }
        Ok(self.replayed.in_base.as_ref().is_some_and(|keys| keys.contains(bytes)))
    }

    fn is_delayed_in_base(&mut self, group: KeyGroup, bytes: &[u8]) -> Result<bool, BaseError> {
        let without = self.replayed.without_delayed.entry(group).or_default();
        if without.start.as_slice() <= bytes && bytes < without.end.as_slice() {
            return Ok(false);
        }
        let mut next = kind_prefix(group, Kind::Token).to_vec();
        self.base.peek(bytes, &mut |key, _| {
            if key < next.as_slice() {
                next = key.to_vec();
            }
            ControlFlow::Break(())
        })?;
        *without = bytes.to_vec()..next;
        Ok(without.end == bytes)
    }

    fn replay_envelope(&mut self, address: Address, arrival: u64, envelope: Option<Envelope>) {
        let at = self.instances.find_or_insert(&address);
        let mailbox = &mut self.instances.at(at).mailbox;
        match envelope {
            Some(envelope) => mailbox.replay_put(Waiting { arrival, persisted: REPLAYED, envelope }),
            None => {
                mailbox.replay_delete(arrival);
                let consumed = self.replayed.consumed.entry(address).or_default();
                *consumed = arrival.max(*consumed);
            }
        }
    }

    fn read_counter(&mut self, group: KeyGroup) -> Result<(), BaseError> {
        let next = match self.replayed.counters.get(&group) {
            Some(&next) => next,
            None => {
                let key = Key::Counter { group }.to_vec();
                if !Peek(&self.base).get(&key, &mut self.scratch)? {
                    return Ok(());
                }
                decode_counter(&self.scratch)
                    .ok_or_else(|| BaseError::Damaged { key: key.escape_ascii().to_string() })?
            }
        };
        self.arrivals[group.index()] = next;
        Ok(())
    }

    fn scan_envelopes(
        &mut self,
        group: KeyGroup,
        in_base: &mut BTreeMap<Address, InBase>,
    ) -> Result<(), BaseError> {
        let Self { base, replayed, instances, .. } = self;
        scan(base, &kind_prefix(group, Kind::Mailbox), |key, value| {
            let Key::Mailbox { id, function_type, arrival } = key else {
                return None;
            };
            let address = address_of(function_type, id)?;
            if *address.function_type() == SESSION_TYPE {
                replayed.sessions.note_backlog(address);
                return Some(());
            }
            let consumed = replayed.consumed.get(&address).copied().unwrap_or_default();
            if arrival <= consumed {
                return Some(());
            }
            if let Some(at) = instances.find(&address) {
                let mailbox = &mut instances.at(at).mailbox;
                if !mailbox.leave_in_base(arrival) {
                    let envelope = decode_envelope(value)?;
                    mailbox.replay_put(Waiting { arrival, persisted: REPLAYED, envelope });
                    return Some(());
                }
            }
            let range = in_base.entry(address).or_insert(InBase { from: arrival, to: arrival, count: 0 });
            range.to = arrival;
            range.count += 1;
            Some(())
        })
    }

    fn adopt_pending(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let key = Key::decode(key)?;
        // If epochs were lost during an unfinished fold, the base may hold numbers beyond the counter.
        if let Key::Unsent { number, .. } | Key::AsyncOperation { number, .. } = key {
            let last = &mut self.arrivals[key.group().index()];
            *last = number.max(*last);
        }
        match key {
            Key::Unsent { group, number } => {
                let (target, envelope) = decode_unsent(value)?;
                self.replayed.unsent.push((group, number, join(target, envelope)));
            }
            Key::AsyncOperation { id, function_type, number } => {
                let address = address_of(function_type, id)?;
                let (operation, request) = decode_operation(value)?;
                let place = operations::Place { group: address.key_group(), number };
                self.replayed.operations.insert(place, Operation { address, operation, request });
            }
            _ => unreachable!("no other kind is kept so"),
        }
        Some(())
    }

    fn adopt_envelopes(&mut self, in_base: BTreeMap<Address, InBase>) {
        for (address, InBase { from, to, count }) in in_base {
            let at = self.instances.find_or_insert(&address);
            self.instances.at(at).mailbox.adopt_spilled(from, to, count);
        }
        let waiting = self.instances.iter().filter(|(_, instance)| !instance.mailbox.is_empty());
        self.run_queue.extend(waiting.map(|(at, _)| at));
        for &at in &self.run_queue {
            self.instances.at(at).status = Status::Queued;
        }
    }

    /// Resends unsent messages, and reports the outcome of each interrupted operation as unknown.
    fn resend(&mut self, now: Instant) {
        for (group, number, message) in std::mem::take(&mut self.replayed.unsent) {
            self.mark_dirty(now);
            self.frame.delete(&Key::Unsent { group, number });
            self.send(now, group, message);
        }
        for (place, operation) in std::mem::take(&mut self.replayed.operations) {
            self.tell_outcome(now, place, operation, OperationOutcome::Unknown);
        }
    }
}

/// Stores a key's newest replayed value. A delete is stored only if it `hides` a key of the base.
fn replace<K: Ord, V>(map: &mut BTreeMap<K, Option<V>>, key: K, value: Option<V>, hides: bool) {
    if value.is_some() || hides {
        map.insert(key, value);
    } else {
        map.remove(&key);
    }
}

/// The kinds that recovery reads completely. Messages for sessions are looked up one by one.
const READ_WHOLE: [Kind; 6] =
    [Kind::Session, Kind::Progress, Kind::Outbox, Kind::Accepted, Kind::Unsent, Kind::AsyncOperation];
