//! A worker's dead letters, in bounded groups. A full group keeps the first and the newest, and counts the
//! rest.
//!
//! A group holds the failures of one ingress or egress with one kind of reason, or those of one function
//! type. So a faulty device displaces dead letters only in the groups that it fills.
//!
//! ```text
//! the first 10, which show how it began │ dropped, and counted durably │ the newest
//! ```
//! `module.yaml` can choose to wait for the operator instead ([`WhenFull`]). Then nothing is dropped, the
//! intake closes, and an address whose message would exceed the bound keeps retrying.
//!
//! Dead letters and drop counts are ordinary keys, so one frame holds the deletion, the new dead letter and
//! the count. This module keeps an index of them, which each start rebuilds.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;

use embassy_time::Instant;

use crate::admin::DeadLetterSummary;
pub(crate) use crate::connector::Reason;
use crate::limits::{DEAD_LETTERS_FIRST, VALUE_BYTES_MAX};
use crate::module::WhenFull;
use crate::state::key::{Key, Kind, group_of, kind_prefix};
use crate::state::value::{
    DeadLetter, Envelope, decode_counter, decode_dead_letter, encode_counter, encode_dead_letter,
};
use crate::store::{BaseError, BaseRead};
use crate::value::key_group::KeyGroup;
use crate::value::{Address, TypeName};

use super::damage::Peek;
use super::{Notes, SESSION_TYPE, Worker, WorkerLimits};

#[derive(Default, Debug)]
pub(crate) struct DeadLetters {
    piles: BTreeMap<GroupName, Group>,
    messages_max: usize,
    bytes_max: usize,
    memory_bytes: usize,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct GroupName {
    /// A session's name or a function type.
    of: String,
    /// The kind of reason, for a session. Empty for a function type, which has a single group.
    kind: String,
}

#[derive(Default, Debug)]
struct Group {
    /// Maps the time and key of each dead letter to the bytes of its key and value.
    letters: BTreeMap<(u64, Vec<u8>), usize>,
    bytes: usize,
    /// Dead letters dropped since the data directory was created, by the key group of their address.
    dropped: BTreeMap<KeyGroup, u64>,
}

impl DeadLetters {
    pub(crate) fn new(limits: &WorkerLimits) -> Self {
        Self {
            messages_max: limits.dead_letters_max,
            bytes_max: limits.dead_letter_bytes_max,
            ..Self::default()
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.piles.values().map(|pile| pile.letters.len() as u64).sum()
    }

    /// The number of dead letters per function type and id.
    pub(crate) fn by_address(&self) -> BTreeMap<(&str, &str), u64> {
        let mut counts = BTreeMap::new();
        for (_, key) in self.piles.values().flat_map(|pile| pile.letters.keys()) {
            if let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(key) {
                *counts.entry((function_type, id)).or_default() += 1;
            }
        }
        counts
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn assert_sum(&self) {
        let letters = self.piles.values().flat_map(|pile| pile.letters.keys());
        debug_assert_eq!(self.memory_bytes, letters.map(|(_, key)| INDEXED_BYTES + key.len()).sum::<usize>());
    }

    /// Whether any group may lack room for another dead letter.
    pub(crate) fn is_any_full(&self) -> bool {
        self.piles.values().any(|pile| self.is_full(pile))
    }

    /// Summarises each group that has or has dropped dead letters, with the key of its newest one.
    pub(crate) fn status(&self, when_full: WhenFull) -> Vec<(DeadLetterSummary, Option<&[u8]>)> {
        let word = match when_full {
            WhenFull::Drop => "drops",
            WhenFull::Wait => "waits",
        };
        let piles =
            self.piles.iter().filter(|(_, pile)| !pile.letters.is_empty() || !pile.dropped.is_empty());
        let status = |(name, pile): (&GroupName, &Group)| DeadLetterSummary {
            of: name.of.clone(),
            kind: name.kind.clone(),
            letters: pile.letters.len() as u64,
            dropped: pile.dropped.values().sum(),
            full: self.is_full(pile).then(|| word.to_owned()),
            first_at_ms: pile.letters.keys().next().map(|(at_ms, _)| *at_ms),
            newest: None,
        };
        let mut found = Vec::new();
        for (name, pile) in piles {
            let newest = pile.letters.keys().next_back().map(|(_, key)| &key[..]);
            found.push((status((name, pile)), newest));
        }
        found
    }

    pub(crate) fn is_full_for(&self, function_type: &TypeName) -> bool {
        self.piles.get(&GroupName::of(function_type.as_str(), "", "")).is_some_and(|pile| self.is_full(pile))
    }

    fn is_full(&self, pile: &Group) -> bool {
        self.messages_max <= pile.letters.len() || self.bytes_max < pile.bytes + VALUE_BYTES_MAX
    }

    fn add(&mut self, name: GroupName, at_ms: u64, key: &[u8], bytes: usize) {
        self.memory_bytes += INDEXED_BYTES + key.len();
        let pile = self.piles.entry(name).or_default();
        pile.bytes += bytes;
        pile.letters.insert((at_ms, key.to_vec()), bytes);
    }

    fn remove(&mut self, name: &GroupName, at_ms: u64, key: &[u8]) {
        if let Some(pile) = self.piles.get_mut(name)
            && let Some(bytes) = pile.letters.remove(&(at_ms, key.to_vec()))
        {
            pile.bytes -= bytes;
            self.memory_bytes -= INDEXED_BYTES + key.len();
        }
    }

    /// Counts a drop, and returns the total for this key group.
    fn count_dropped(&mut self, name: &GroupName, group: KeyGroup) -> u64 {
        let pile = self.piles.entry(name.clone()).or_default();
        let dropped = pile.dropped.entry(group).or_default();
        *dropped += 1;
        *dropped
    }

    /// The dead letter to drop if the group exceeds its bound: the oldest after the protected first ones.
    fn surplus(&self, name: &GroupName) -> Option<(u64, Vec<u8>)> {
        let pile = self.piles.get(name)?;
        let first = DEAD_LETTERS_FIRST.min(self.messages_max / 2);
        // The first and the newest stay, however long they are.
        let is_over = self.messages_max < pile.letters.len()
            || self.bytes_max < pile.bytes && first + 1 < pile.letters.len();
        pile.letters.keys().nth(first).filter(|_| is_over).cloned()
    }
}

impl GroupName {
    fn of(function_type: &str, id: &str, kind: &str) -> Self {
        if function_type == SESSION_TYPE.as_str() {
            Self { of: id.to_owned(), kind: kind.to_owned() }
        } else {
            Self { of: function_type.to_owned(), kind: String::new() }
        }
    }
}

impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.of)?;
        if self.kind.is_empty() { Ok(()) } else { write!(f, ", {}", self.kind) }
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Makes a message or record a dead letter.
    pub(crate) fn bury(
        &mut self,
        now: Instant,
        target: &Address,
        letter: Envelope,
        reason: Reason,
        attempts: u32,
    ) {
        self.mark_dirty(now);
        let group = target.key_group();
        let number = self.next_arrival(group);
        self.arrivals_used.insert(group);
        let (id, function_type) = (target.id(), target.function_type().as_str());
        let Reason { kind, text } = reason;
        let told = match topic_of(&letter) {
            Some(topic) => format!("{target}: {topic}: {text}"),
            None => format!("{target}: {text}"),
        };
        let key = Key::DeadLetter { id, function_type, number }.to_vec();
        let dead = DeadLetter { letter, reason: text, kind: kind.into(), attempts, at_ms: now.as_millis() };
        let mut value = Vec::new();
        encode_dead_letter(&dead, &mut value);
        let bytes = key.len() + value.len();
        self.account.add_dirty(bytes);
        let pile = GroupName::of(function_type, id, kind);
        self.dead_letters.add(pile.clone(), dead.at_ms, &key, bytes);
        self.overlay.write(key, Some(value), self.epochs.working);
        self.event("dead-letter", told);
        if self.config.application.when_full == WhenFull::Drop {
            self.make_room(&pile);
        }
    }

    fn make_room(&mut self, name: &GroupName) {
        while let Some((at_ms, key)) = self.dead_letters.surplus(name) {
            self.dead_letters.remove(name, at_ms, &key);
            let Some(group) = group_of(&key) else { continue };
            let dropped = self.dead_letters.count_dropped(name, group);
            let mut value = Vec::new();
            encode_counter(dropped, &mut value);
            let counter = Key::Dropped { group, of: &name.of, kind: &name.kind }.to_vec();
            self.account.add_dirty(key.len() + counter.len() + value.len());
            self.overlay.write(key, None, self.epochs.working);
            self.overlay.write(counter, Some(value), self.epochs.working);
            let text =
                format!("{name}: there are too many; the first and the newest are kept: `fogfun dlq list`");
            self.event("dead-letters-dropped", text);
        }
    }

    /// Deletes a dead letter that the operator has retried or dropped.
    pub(crate) fn forget_dead_letter(&mut self, now: Instant, key: Vec<u8>, dead: &DeadLetter) {
        if let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(&key) {
            self.dead_letters.remove(&GroupName::of(function_type, id, &dead.kind), dead.at_ms, &key);
        }
        self.mark_dirty(now);
        self.account.add_dirty(key.len());
        self.overlay.write(key, None, self.epochs.working);
    }

    /// Indexes the dead letters of a key group at startup.
    pub(crate) fn index_dead_letters(&mut self, group: KeyGroup) -> Result<(), BaseError> {
        let Self { overlay, base, dead_letters, .. } = self;
        let base = &Peek(base);
        overlay.scan(base, &kind_prefix(group, Kind::DeadLetter), &[], &mut |key, value| {
            if let (Some(Key::DeadLetter { id, function_type, .. }), Some(dead)) =
                (Key::decode(key), decode_dead_letter(value))
            {
                let pile = GroupName::of(function_type, id, &dead.kind);
                dead_letters.add(pile, dead.at_ms, key, key.len() + value.len());
            }
            ControlFlow::Continue(())
        })?;
        overlay.scan(base, &kind_prefix(group, Kind::Dropped), &[], &mut |key, value| {
            if let (Some(Key::Dropped { of, kind, .. }), Some(dropped)) =
                (Key::decode(key), decode_counter(value))
            {
                let name = GroupName { of: of.to_owned(), kind: kind.to_owned() };
                dead_letters.piles.entry(name).or_default().dropped.insert(group, dropped);
            }
            ControlFlow::Continue(())
        })
    }
}

/// The topic that the record arrived on or was addressed to.
pub(crate) fn topic_of(letter: &Envelope) -> Option<&str> {
    letter.headers.as_deref().and_then(|headers| headers.text("topic"))
}

/// Approximate bytes of an index entry beyond its key.
const INDEXED_BYTES: usize = 2 * size_of::<((u64, Vec<u8>), usize)>();
