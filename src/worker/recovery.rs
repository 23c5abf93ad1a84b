//! A worker's recovery: it replays the log over the base, then resumes mailboxes, timers and connectors.
//!
//! Stored messages come first, by arrival number, then unsent messages by number, then new input. Recovery
//! never scans state. Messages and timers that only the base holds are counted, and stay there until needed.
//! It reads without checks, and skips [damaged key groups](super::damage).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::flink_move::FENCE_KEY;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::{Key, KeyKind, address_of, group_of, kind_prefix};
use fogfun_core::state::migration::{FORMER_NAMES_KEY, MIGRATION_KEY};
use fogfun_core::state::value::{
    decode_closed_window, decode_counter, decode_envelope, decode_operation, decode_timer_tag, decode_unsent,
};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;

use super::CONNECTOR_TYPE;
use super::connectors::{StoredConnectors, TopicHash};
use super::damage::{UncheckedReader, damaged, scan, unless_damaged};
use super::dead_letters::DeadLetters;
use super::delayed::Timers;
use super::instances::Instances;
use super::io::AddressedEnvelope;
use super::mailbox::{SpilledRange, WaitingMessage};
use super::operations::{OperationKey, PendingOperation};
use super::storage::Storage;

/// Replayed log records that still have to be merged with the base.
///
/// Invariant: a delete is kept only if the base holds its key, or may get it. Otherwise recovery would keep
/// an entry for every record and message in the log.
#[derive(Default, Debug)]
pub(crate) struct ReplayedRecords {
    /// Whether a fold may end within the replayed log. The base then gets keys that later records delete.
    /// That matters only for delayed messages, refused results and `backlogs_with_gaps`: mailboxes and other
    /// backlogs are read from their first live entry on, and all other kinds are read during the start or
    /// keep every delete.
    expects_short_fold: bool,
    /// The egresses whose records leave their backlog out of order, so that the log's replay must keep all
    /// their deletes. It is filled only if `expects_short_fold` is set.
    backlogs_with_gaps: Vec<String>,
    /// The keys in the LMDB base whose kind is in [`READ_WHOLE`]. They are loaded when the replay meets its
    /// first delete of such a key.
    in_base: Option<BTreeSet<Vec<u8>>>,
    /// For each key group, a key range in which the base is known to have no delayed message. There may be a
    /// million of them, too many for `in_base`.
    without_delayed: BTreeMap<KeyGroup, Range<Vec<u8>>>,
    connectors: StoredConnectors,
    counters: BTreeMap<KeyGroup, u64>,
    /// The newest value of each unsent message and operation.
    pending: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The highest consumed arrival number of each address. Messages are consumed in order.
    consumed: BTreeMap<Address, u64>,
}

/// What a starting worker still has to do after [`ReplayedRecords::finish`].
#[derive(Default)]
pub(super) struct RemainingWork {
    pub(super) connectors: StoredConnectors,
    /// Messages to send again once the connectors are open, each with its sender's group and its number.
    pub(super) unsent: Vec<(KeyGroup, u64, AddressedEnvelope)>,
    pub(super) operations: BTreeMap<OperationKey, PendingOperation>,
}

impl ReplayedRecords {
    pub(super) fn expect_short_fold(&mut self, module: &[Arc<dyn ConnectorConfig>]) {
        self.expects_short_fold = true;
        let with_gaps = module
            .iter()
            .filter(|config| config.outbox_policy().is_some_and(|policy| policy.orders_by_sender));
        self.backlogs_with_gaps = with_gaps.map(|config| config.home_id().to_owned()).collect();
    }

    /// Merges the replayed log with the pending work in the base, and queues the addresses with messages.
    pub(super) fn finish(
        mut self,
        storage: &mut Storage<impl BaseRead>,
        instances: &mut Instances,
        timers: &mut Timers,
        dead_letters: &mut DeadLetters,
    ) -> Result<RemainingWork, BaseError> {
        storage.replay_into().0.shrink();

        let mut in_base = BTreeMap::new();
        for group in storage.groups(&[]) {
            let mut read = || {
                self.read_counter(storage, group)?;
                self.scan_envelopes(storage.base(), instances, group, &mut in_base)?;
                timers.adopt(&UncheckedReader(storage.base()), group)?;
                for kind in [KeyKind::Unsent, KeyKind::AsyncOperation] {
                    scan(storage.base(), &kind_prefix(group, kind), |key, value| {
                        self.pending.entry(key.to_vec()).or_insert_with(|| Some(value.to_vec()));
                        Some(())
                    })?;
                }
                dead_letters.recover(storage, group)
            };
            if unless_damaged(read())?.is_none() {
                storage.check(group);
            }
        }

        for (address, spilled) in in_base {
            let index = instances.find_or_insert(&address);
            instances.at(index).mailbox.adopt_spilled(spilled);
        }
        let waiting = instances.iter().filter(|(_, instance)| !instance.mailbox.is_empty());
        for index in waiting.map(|(index, _)| index).collect::<Vec<_>>() {
            instances.at(index).mailbox.begin_overtaking();
            instances.requeue(index);
        }

        let mut unfinished = RemainingWork { connectors: self.connectors, ..RemainingWork::default() };
        for (key, value) in self.pending {
            if group_of(&key).is_none_or(|group| storage.check_sound(group))
                && let Some(value) = value
            {
                unfinished.adopt(storage, &key, &value).ok_or_else(|| damaged(&key))?;
            }
        }
        Ok(unfinished)
    }

    /// Replays one log record. Must be called in log order. Ignores keys that other workers own.
    pub(super) fn replay(
        &mut self,
        bytes: &[u8],
        value: Option<&[u8]>,
        storage: &mut Storage<impl BaseRead>,
        instances: &mut Instances,
        timers: &mut Timers,
    ) -> Result<(), BaseError> {
        let damaged = || damaged(bytes);
        let key = Key::decode(bytes).ok_or_else(damaged)?;
        if !storage.owns(key.group()) {
            return Ok(());
        }

        let hides =
            value.is_none() && unless_damaged(self.may_be_in_base(storage, &key, bytes))?.unwrap_or(true);
        let (replayed, overlay) = storage.replay_into();

        match key {
            Key::Session { .. } | Key::Progress { .. } | Key::Outbox { .. } | Key::Accepted { .. } => {
                self.connectors.replay(bytes, value, hides);
            }
            Key::Counter { group } => {
                let next = value.and_then(decode_counter).ok_or_else(damaged)?;
                self.counters.insert(group, next);
            }
            Key::Mailbox { id, function_type, .. } if function_type == CONNECTOR_TYPE.as_str() => {
                self.connectors.note_backlog(address_of(function_type, id).ok_or_else(damaged)?);
                overlay.replay(bytes, value, hides);
            }
            Key::Mailbox { id, function_type, arrival } => {
                let address = address_of(function_type, id).ok_or_else(damaged)?;
                let index = instances.find_or_insert(&address);
                let mailbox = &mut instances.at(index).mailbox;
                if let Some(value) = value {
                    let envelope = decode_envelope(value).ok_or_else(damaged)?;
                    mailbox.replay_put(WaitingMessage::recovered(arrival, envelope));
                    note_timer_or_window(instances, &address, arrival, value);
                } else {
                    mailbox.replay_delete(arrival);
                    let consumed = self.consumed.entry(address).or_default();
                    *consumed = arrival.max(*consumed);
                }
            }
            Key::Delayed { .. } => timers.replay(bytes, value, hides).ok_or_else(damaged)?,
            Key::Unsent { .. } | Key::AsyncOperation { .. } if value.is_some() || hides => {
                self.pending.insert(bytes.to_vec(), value.map(<[u8]>::to_vec));
            }
            Key::Unsent { .. } | Key::AsyncOperation { .. } => _ = self.pending.remove(bytes),
            Key::Seen { .. }
            | Key::DeadLetter { .. }
            | Key::Dropped { .. }
            | Key::LetterIndex { .. }
            | Key::Announced { .. }
            | Key::Listener { .. } => {
                overlay.replay(bytes, value, true);
            }
            Key::State { .. } => replayed.put(bytes, value),
        }
        Ok(())
    }

    /// Whether the LMDB base holds this key, or a fold may still write it there, so that its replayed delete
    /// must be remembered. `false` for kinds whose replay does not need to know.
    fn may_be_in_base(
        &mut self,
        storage: &Storage<impl BaseRead>,
        key: &Key<'_>,
        bytes: &[u8],
    ) -> Result<bool, BaseError> {
        match key {
            Key::Mailbox { id, function_type, .. } if *function_type == CONNECTOR_TYPE.as_str() => {
                let has_gaps = self.backlogs_with_gaps.iter().any(|name| name == id);
                let is_refused =
                    |value: Vec<u8>| decode_envelope(&value).as_ref().and_then(TopicHash::read).is_some();
                if self.expects_short_fold && storage.read(bytes)?.is_some_and(is_refused) {
                    return Ok(true);
                }
                return Ok(has_gaps || storage.base().get(bytes, &mut Vec::new())?);
            }
            Key::Mailbox { .. } | Key::Counter { .. } | Key::State { .. } | Key::Announced { .. } => {
                return Ok(false);
            }
            Key::Seen { .. }
            | Key::DeadLetter { .. }
            | Key::Dropped { .. }
            | Key::LetterIndex { .. }
            | Key::Listener { .. } => {
                return Ok(false);
            }
            Key::Delayed { .. } if self.expects_short_fold => return Ok(true),
            Key::Delayed { .. } => return self.probe_base_for_timer(storage.base(), key.group(), bytes),
            Key::Session { .. } | Key::Progress { .. } | Key::Outbox { .. } | Key::Accepted { .. } => {}
            Key::Unsent { .. } | Key::AsyncOperation { .. } => {}
        }

        if self.in_base.is_none() {
            let mut keys = BTreeSet::new();
            for group in storage.groups(&[]) {
                for kind in READ_WHOLE {
                    unless_damaged(scan(storage.base(), &kind_prefix(group, kind), |key, _| {
                        keys.insert(key.to_vec());
                        Some(())
                    }))?;
                }
            }
            self.in_base = Some(keys);
        }
        Ok(self.in_base.as_ref().is_some_and(|keys| keys.contains(bytes)))
    }

    fn probe_base_for_timer(
        &mut self,
        base: &impl BaseRead,
        group: KeyGroup,
        bytes: &[u8],
    ) -> Result<bool, BaseError> {
        let without = self.without_delayed.entry(group).or_default();
        if without.start.as_slice() <= bytes && bytes < without.end.as_slice() {
            return Ok(false);
        }
        let mut next = kind_prefix(group, KeyKind::Outbox).to_vec();
        base.peek(bytes, &mut |key, _| {
            if key < next.as_slice() {
                next = key.to_vec();
            }
            ControlFlow::Break(())
        })?;
        *without = bytes.to_vec()..next;
        Ok(without.end == bytes)
    }

    fn scan_envelopes(
        &mut self,
        base: &impl BaseRead,
        instances: &mut Instances,
        group: KeyGroup,
        in_base: &mut BTreeMap<Address, SpilledRange>,
    ) -> Result<(), BaseError> {
        scan(base, &kind_prefix(group, KeyKind::Mailbox), |key, value| {
            let Key::Mailbox { id, function_type, arrival } = key else { return None };
            let address = address_of(function_type, id)?;
            if *address.function_type() == CONNECTOR_TYPE {
                self.connectors.note_backlog(address);
                return Some(());
            }
            let consumed = self.consumed.get(&address).copied().unwrap_or_default();
            if arrival <= consumed {
                return Some(());
            }
            note_timer_or_window(instances, &address, arrival, value);
            if let Some(index) = instances.find(&address) {
                let mailbox = &mut instances.at(index).mailbox;
                if !mailbox.leave_in_base(arrival) {
                    let envelope = decode_envelope(value)?;
                    mailbox.replay_put(WaitingMessage::recovered(arrival, envelope));
                    return Some(());
                }
            }
            in_base
                .entry(address)
                .and_modify(|range| range.add(arrival, Instant::MIN))
                .or_insert(SpilledRange::at(arrival, Instant::MIN));
            Some(())
        })
    }

    fn read_counter(&self, storage: &mut Storage<impl BaseRead>, group: KeyGroup) -> Result<(), BaseError> {
        let key = Key::Counter { group }.to_vec();
        let mut value = Vec::new();
        if let Some(&last) = self.counters.get(&group) {
            storage.restore_arrival(group, last);
        } else if UncheckedReader(storage.base()).get(&key, &mut value)? {
            storage.restore_arrival(group, decode_counter(&value).ok_or_else(|| damaged(&key))?);
        }
        Ok(())
    }
}

impl RemainingWork {
    /// Restores a stored unsent message or operation. It also raises the key group's arrival counter, because
    /// the LMDB base may hold higher numbers if epochs were lost during a fold.
    fn adopt(&mut self, storage: &mut Storage<impl BaseRead>, key: &[u8], value: &[u8]) -> Option<()> {
        match Key::decode(key)? {
            FENCE_KEY | MIGRATION_KEY | FORMER_NAMES_KEY => {}
            Key::Unsent { group, number } => {
                storage.restore_arrival(group, number);
                let (target, envelope) = decode_unsent(value)?;
                self.unsent.push((group, number, AddressedEnvelope { target, envelope }));
            }
            Key::AsyncOperation { id, function_type, number } => {
                let address = address_of(function_type, id)?;
                let (operation, request) = decode_operation(value)?;
                let key = OperationKey { group: address.key_group(), number };
                storage.restore_arrival(key.group, number);
                self.operations.insert(key, PendingOperation { address, operation, request });
            }
            _ => unreachable!("no other kind is kept so"),
        }
        Some(())
    }
}

/// Tells a mailbox if one of its stored messages is a closed window or a timer of its own.
fn note_timer_or_window(instances: &mut Instances, address: &Address, arrival: u64, value: &[u8]) {
    let tag = decode_timer_tag(value);
    if decode_closed_window(value).is_some() {
        let index = instances.find_or_insert(address);
        instances.at(index).mailbox.recover_window(arrival, tag);
    } else if let Some(tag) = tag {
        let index = instances.find_or_insert(address);
        instances.tag_timer(index, arrival, tag);
    }
}

/// The kinds that recovery reads completely. Messages for connectors are looked up one by one.
const READ_WHOLE: [KeyKind; 6] = [
    KeyKind::Session,
    KeyKind::Progress,
    KeyKind::Outbox,
    KeyKind::Accepted,
    KeyKind::Unsent,
    KeyKind::AsyncOperation,
];
