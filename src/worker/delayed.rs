//! A worker's delayed messages in firing order: by due time, then per sender in the order scheduled.
//!
//! ```text
//! memory  messages that may not be folded yet, that are due, or that a function looked up by token
//! base    all others; `heads` marks where they begin in each key group
//! ```
//! Invariants:
//! - Within a key group the base sorts them in firing order, so a page is read only when its first is due.
//! - A message leaves memory when its epoch is folded and memory is short.
//! - A fired or cancelled message may stay in the base until the next fold. Reads skip everything up to
//!   `fired`, and the entries of `cancelled`.
//! - A token is unique per sender *id*. As in StateFun, two function types with the same id share their
//!   tokens. A function that uses its own token again replaces the message.
//! - A message that fires into its sender's own mailbox takes a [`TimerCancellationTag`] along, and stays
//!   cancellable.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};

use embassy_time::Instant;
use fogfun_core::admin::windows;
use fogfun_core::connector::io::TimerHold;
use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::{DelayedEffect, Effects};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Key, KeyKind, address_of, group_of, kind_prefix};
use fogfun_core::state::value::{
    Envelope, TimerCancellationTag, decode_delayed, decode_delayed_outline, encode_delayed,
};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::{Address, TypeName};
use smol_str::SmolStr;

use super::damage::{self, unless_damaged};
use super::due_index::{DueIndex, IndexKey};
use super::epochs::EpochTracker;
use super::{KeyGroupSet, REPLAYED};

#[derive(Default, Debug)]
pub(crate) struct Timers {
    waiting: BTreeMap<TimerKey, DelayedMessage>,
    /// For each key group, a lower bound of the messages that are only in the base.
    heads: BTreeSet<TimerKey>,
    fired: TimerKey,
    /// Cancelled messages that the LMDB base may still hold, with the epoch that deletes each.
    cancelled: BTreeMap<TimerKey, Epoch>,
    /// The delayed messages scheduled in the working epoch, which the next cut must store.
    fresh: Vec<TimerKey>,
    /// Has the [entries](TimerKey::index_entries) of all messages with a token, also of those in the base.
    index: DueIndex,
    count: usize,
    memory_bytes: usize,
    /// No message fires before this time, even if it is due. `Instant::MAX` means until there is room.
    held_until: Option<Instant>,
    /// Which due messages wait for a catch-up.
    catch_up_hold: TimerHold,
    /// The function types whose timers may [await the link](crate::link_waits).
    awaiting_link: BTreeSet<TypeName>,
}

/// The key of a delayed message. It starts with the due time, so that the messages of all key groups sort in
/// firing order.
///
/// ```text
/// due ms u64 BE │ group u16 BE │ rest of the key: id │ type │ number u64 BE
/// ```
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TimerKey(Box<[u8]>);

#[derive(Clone, Debug)]
pub(crate) struct DelayedMessage {
    pub(crate) target: Address,
    pub(crate) envelope: Envelope,
    pub(crate) token: Option<SmolStr>,
    /// The epoch whose log frame stores this message; 0 if it is not stored yet.
    pub(crate) persisted: Epoch,
}

impl Timers {
    pub(crate) fn insert(&mut self, timer: TimerKey, delayed: DelayedMessage) {
        for entry in timer.index_entries(delayed.target.id(), delayed.token.as_deref()) {
            self.index.insert(timer.group(), entry);
        }
        self.count_unlisted(&timer, delayed.target.id(), delayed.token.as_deref(), 1);
        if delayed.persisted == Epoch(0) {
            self.fresh.push(timer.clone());
        }
        if delayed.awaits_link() {
            self.awaiting_link.insert(delayed.target.function_type().clone());
        }
        self.count += 1;
        self.hold(timer, delayed);
    }

    pub(crate) fn awaiting_link(&self) -> &BTreeSet<TypeName> {
        &self.awaiting_link
    }

    pub(crate) fn awaiting_link_mut(&mut self) -> &mut BTreeSet<TypeName> {
        &mut self.awaiting_link
    }

    fn hold(&mut self, timer: TimerKey, delayed: DelayedMessage) {
        self.memory_bytes += entry_bytes(&timer, &delayed);
        self.waiting.insert(timer, delayed);
    }

    /// Finds the message with this token, and loads it, so that cancelling it cannot fail.
    pub(crate) fn recall<B: BaseRead>(
        &mut self,
        base: &B,
        id: &str,
        token: &str,
    ) -> Result<Option<TimerKey>, BaseError> {
        if let Some(timer) = self.find(id, token) {
            return Ok(Some(timer));
        }
        let mut found = None;
        for first in self.prefixes(id, token) {
            base.seek(&first.key(), &mut |key, value| {
                let Some(timer) = TimerKey::from_key(key).filter(|timer| timer.0.starts_with(&first.0))
                else {
                    return ControlFlow::Break(());
                };
                if self.is_in_base_alone(&timer)
                    && decode_delayed_outline(value).is_some_and(|(_, it)| it == Some(token))
                {
                    found = DelayedMessage::read(value).map(|delayed| (timer, delayed));
                }
                if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if found.is_some() {
                break;
            }
        }
        let Some((timer, delayed)) = found else { return Ok(None) };
        self.hold(timer.clone(), delayed);
        Ok(Some(timer))
    }

    /// Returns a message that [`recall`](Self::recall) has just found.
    pub(crate) fn recalled(&self, timer: &TimerKey) -> Option<&DelayedMessage> {
        self.waiting.get(timer)
    }

    /// The prefixes of the keys under which an id may have sent a message that the index has under `name`.
    fn prefixes(&self, id: &str, name: &str) -> impl Iterator<Item = TimerKey> {
        let group = KeyGroup::from_id(id);
        self.index
            .due_ms(group, IndexKey::new(id, name))
            .map(move |due_ms| TimerKey::prefix(due_ms, group, Some(id)))
    }

    fn find(&self, id: &str, token: &str) -> Option<TimerKey> {
        self.prefixes(id, token).find_map(|first| {
            let of_id =
                self.waiting.range(first.clone()..).take_while(|(timer, _)| timer.0.starts_with(&first.0));
            let mut of_token = of_id.filter(|(_, delayed)| delayed.token.as_deref() == Some(token));
            of_token.next().map(|(timer, _)| timer.clone())
        })
    }

    /// Removes the next due message, and reads about `page_bytes` from the base if necessary. Messages
    /// that cannot be decoded cause one error and are then skipped.
    pub(crate) fn pop_due<B: BaseRead>(
        &mut self,
        base: &B,
        now_ms: u64,
        page_bytes: usize,
    ) -> Result<Option<(TimerKey, DelayedMessage)>, BaseError> {
        while let Some(head) = self.heads.first()
            && head.due_ms() <= now_ms
            && self.waiting.first_key_value().is_none_or(|(first, _)| head <= first)
        {
            self.read_due(base, now_ms, page_bytes)?;
        }
        let Some((timer, _)) = self.waiting.first_key_value().filter(|(timer, _)| timer.due_ms() <= now_ms)
        else {
            return Ok(None);
        };
        let timer = timer.clone();
        let delayed = self.remove(&timer);
        if timer > self.fired {
            self.fired = timer.clone();
        }
        Ok(delayed.map(|delayed| (timer, delayed)))
    }

    fn read_due<B: BaseRead>(&mut self, base: &B, now_ms: u64, page_bytes: usize) -> Result<(), BaseError> {
        let mut heads = std::mem::take(&mut self.heads);
        let mut page = Vec::new();
        let mut bytes = 0;
        let mut damaged = Vec::new();
        let walked = walk(base, &mut heads, &mut |timer, value| {
            if now_ms < timer.due_ms() || bytes >= page_bytes {
                return ControlFlow::Break(());
            }
            if self.is_in_base_alone(timer) {
                let Some(delayed) = DelayedMessage::read(value) else {
                    damaged.push(timer.key().escape_ascii().to_string());
                    return ControlFlow::Continue(());
                };
                bytes += entry_bytes(timer, &delayed);
                page.push((timer.clone(), delayed));
            }
            ControlFlow::Continue(())
        });
        self.heads = heads;
        page.into_iter().for_each(|(timer, delayed)| self.hold(timer, delayed));
        self.count -= damaged.len();
        if damaged.is_empty() { walked } else { Err(BaseError::Damaged { key: damaged.join(", ") }) }
    }

    fn remove(&mut self, timer: &TimerKey) -> Option<DelayedMessage> {
        let delayed = self.waiting.remove(timer)?;
        self.memory_bytes -= entry_bytes(timer, &delayed);
        self.count -= 1;
        for entry in timer.index_entries(delayed.target.id(), delayed.token.as_deref()) {
            self.index.remove(timer.group(), entry);
        }
        self.count_unlisted(timer, delayed.target.id(), delayed.token.as_deref(), -1);
        Some(delayed)
    }

    fn count_unlisted(&mut self, timer: &TimerKey, target_id: &str, token: Option<&str>, change: isize) {
        if token.is_none() {
            self.index.count_unlisted(timer.group(), target_id != timer.sender_id(), change);
        }
    }

    /// Replays a log record. `hides` is set if it deletes a key that the base holds or may get.
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>, hides: bool) -> Option<()> {
        let timer = TimerKey::from_key(key)?;
        self.remove(&timer);
        match value {
            Some(value) => self.insert(timer, DelayedMessage::read(value)?),
            None if hides => self.note_cancelled(timer, REPLAYED),
            None => {}
        }
        Some(())
    }

    /// Counts a key group's messages in the base without loading them. Called at startup, after the replay.
    pub(crate) fn adopt<B: BaseRead>(&mut self, base: &B, group: KeyGroup) -> Result<(), BaseError> {
        let mut count = 0;
        let mut entries = Vec::new();
        let mut awaiting_link = BTreeSet::new();
        let mut head = None;
        let mut damage = None;
        base.seek(&kind_prefix(group, KeyKind::Delayed), &mut |key, value| {
            let Some(timer) = TimerKey::from_key(key).filter(|timer| timer.group() == group) else {
                return ControlFlow::Break(());
            };
            if self.is_in_base_alone(&timer) {
                let Some((target_id, token)) = decode_delayed_outline(value) else {
                    damage = Some(damage::damaged(key));
                    return ControlFlow::Break(());
                };
                if token.is_some_and(|token| token.starts_with(windows::TOKEN_PREFIX))
                    && let Some(delayed) = DelayedMessage::read(value)
                    && delayed.awaits_link()
                {
                    awaiting_link.insert(delayed.target.function_type().clone());
                }
                count += 1;
                entries.extend(timer.index_entries(target_id, token));
                self.count_unlisted(&timer, target_id, token, 1);
                head.get_or_insert(timer);
            }
            ControlFlow::Continue(())
        })?;
        self.count += count;
        self.index.extend(group, &entries);
        self.awaiting_link.append(&mut awaiting_link);
        self.heads.extend(head);
        damage.map_or(Ok(()), Err)
    }

    pub(crate) fn first_due_ms(&self) -> Option<u64> {
        let in_memory = self.waiting.first_key_value().map(|(timer, _)| timer.due_ms());
        in_memory.into_iter().chain(self.heads.first().map(TimerKey::due_ms)).min()
    }

    /// Writes the messages that are not stored yet into the frame.
    pub(crate) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder, counters: &mut KeyGroupSet) {
        for timer in self.fresh.drain(..) {
            // A message that fired or was cancelled in the epoch that scheduled it is never stored.
            let Some(delayed) = self.waiting.get_mut(&timer) else {
                continue;
            };
            let DelayedMessage { target, envelope, token, persisted } = delayed;
            timer.with_key(|key| {
                frame.put(key, |out| encode_delayed(target, envelope, token.as_deref(), out))
            });
            *persisted = epoch;
            counters.insert(timer.group());
        }
    }

    /// Forgets the cancelled messages that a fold up to epoch `folded` has deleted from the LMDB base.
    pub(crate) fn folded(&mut self, folded: Epoch) {
        self.cancelled.retain(|timer, deleted| {
            let is_kept = *deleted > folded;
            self.memory_bytes -= if is_kept { 0 } else { cancelled_bytes(timer) };
            is_kept
        });
    }

    /// Frees the memory of the delayed messages that are stored in the LMDB base. They are read again when
    /// due.
    pub(crate) fn spill(&mut self, folded: Epoch) {
        let mut heads: BTreeMap<KeyGroup, TimerKey> =
            std::mem::take(&mut self.heads).into_iter().map(|head| (head.group(), head)).collect();
        self.waiting.retain(|timer, delayed| {
            let is_held = delayed.persisted != Epoch(0) && delayed.persisted <= folded && *timer > self.fired;
            if is_held {
                self.memory_bytes -= entry_bytes(timer, delayed);
                let head = heads.entry(timer.group()).or_insert_with(|| timer.clone());
                if *timer < *head {
                    head.clone_from(timer);
                }
            }
            !is_held
        });
        self.heads = heads.into_values().collect();
    }

    /// Visits the messages after `after` in firing order, from memory and from the base.
    pub(crate) fn visit<B: BaseRead>(
        &self,
        base: &B,
        after: &TimerKey,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let heads = self.heads.iter().map(|head| head.clone().max(after.in_group_of(head))).collect();
        self.visit_with_prefix(base, heads, &[], after, visit).map(drop)
    }

    /// Like [`visit`](Self::visit), for the keys with a prefix. `after` is not below that prefix, and `heads`
    /// say where to read the base. Returns the last answer of `visit`.
    fn visit_with_prefix<B: BaseRead>(
        &self,
        base: &B,
        mut heads: BTreeSet<TimerKey>,
        prefix: &[u8],
        after: &TimerKey,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, BaseError> {
        let in_memory = self.waiting.range::<TimerKey, _>((Bound::Excluded(after), Bound::Unbounded));
        let mut in_memory = in_memory.take_while(|(timer, _)| timer.0.starts_with(prefix)).peekable();
        let mut flow = ControlFlow::Continue(());
        walk(base, &mut heads, &mut |timer, value| {
            if !timer.0.starts_with(prefix) {
                return ControlFlow::Break(());
            }
            while let Some((first, delayed)) = in_memory.next_if(|(first, _)| *first < timer) {
                flow = visit(first, delayed);
                flow?;
            }
            let is_wanted = timer > after && self.is_in_base_alone(timer);
            if is_wanted && let Some(delayed) = DelayedMessage::read(value) {
                flow = visit(timer, &delayed);
            }
            flow
        })?;
        while flow.is_continue()
            && let Some((timer, delayed)) = in_memory.next()
        {
            flow = visit(timer, delayed);
        }
        Ok(flow)
    }

    /// Like [`visit`](Self::visit), for the keys with one of these prefixes. They are in order, none contains
    /// another, and each has a key group.
    fn visit_prefixes<B: BaseRead>(
        &self,
        base: &B,
        prefixes: impl IntoIterator<Item = TimerKey>,
        after: &TimerKey,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let spilled_groups: BTreeSet<_> = self.heads.iter().map(TimerKey::group).collect();
        for prefix in prefixes {
            let from = after.max(&prefix);
            if !from.0.starts_with(&prefix.0) {
                continue;
            }
            let heads = spilled_groups.contains(&prefix.group()).then(|| from.clone()).into_iter().collect();
            if self.visit_with_prefix(base, heads, &prefix.0, from, visit)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Like [`visit`](Self::visit), but skips nearly all messages that are not for this id.
    pub(crate) fn visit_near_target<B: BaseRead>(
        &self,
        base: &B,
        id: &str,
        after: &TimerKey,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let mut prefixes = self.prefixes_of_sender(id);
        let key = IndexKey::new(id, AWAITED);
        for group in KeyGroup::all() {
            prefixes
                .extend(self.index.due_ms(group, key).map(|due_ms| TimerKey::prefix(due_ms, group, None)));
        }

        // Only a walk through a key group finds its messages without a token.
        let own_group = KeyGroup::from_id(id);
        let needs_walk = |group: &KeyGroup| {
            let unlisted = self.index.unlisted(*group);
            unlisted.for_others > 0 || *group == own_group && unlisted.all > 0
        };
        let mut groups: BTreeSet<_> = KeyGroup::all().filter(needs_walk).collect();
        if !groups.is_empty() {
            groups.extend(prefixes.iter().map(TimerKey::group));
            return self.visit_groups(base, &groups, after, visit);
        }

        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.0.starts_with(&earlier.0));
        self.visit_prefixes(base, prefixes, after, visit)
    }

    /// Visits all messages that an id has sent, and few others.
    fn visit_near_sender<B: BaseRead>(
        &self,
        base: &B,
        id: &str,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let group = KeyGroup::from_id(id);
        if self.index.unlisted(group).all > 0 {
            return self.visit_groups(base, &BTreeSet::from([group]), &TimerKey::default(), visit);
        }
        self.visit_prefixes(base, self.prefixes_of_sender(id), &TimerKey::default(), visit)
    }

    /// Like [`visit`](Self::visit), for the messages that the ids of some key groups have sent.
    fn visit_groups<B: BaseRead>(
        &self,
        base: &B,
        groups: &BTreeSet<KeyGroup>,
        after: &TimerKey,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let heads = self.heads.iter().filter(|head| groups.contains(&head.group()));
        let heads = heads.map(|head| head.clone().max(after.in_group_of(head))).collect();
        let mut visit_own = |timer: &TimerKey, delayed: &DelayedMessage| {
            if groups.contains(&timer.group()) { visit(timer, delayed) } else { ControlFlow::Continue(()) }
        };
        self.visit_with_prefix(base, heads, &[], after, &mut visit_own).map(drop)
    }

    /// The prefixes of the keys under which an id may have sent a message with a token, in order.
    fn prefixes_of_sender(&self, id: &str) -> Vec<TimerKey> {
        let due_times = self.index.due_ms_of_id(id).into_iter();
        due_times.map(|due_ms| TimerKey::prefix(due_ms, KeyGroup::from_id(id), Some(id))).collect()
    }

    /// Like [`visit`](Self::visit), but includes the message at `first`.
    pub(crate) fn visit_from<B: BaseRead>(
        &self,
        base: &B,
        first: &TimerKey,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage) -> ControlFlow<()>,
    ) -> Result<(), BaseError> {
        let prefix = TimerKey(first.0[..first.0.len().saturating_sub(1)].into());
        self.visit(base, &prefix, &mut |timer, delayed| {
            if timer < first { ControlFlow::Continue(()) } else { visit(timer, delayed) }
        })
    }

    /// Visits the delayed messages of one sender, and may miss some because the search stops at
    /// `SEARCH_COST_MAX`. Returns the search's cost, in the units of that limit.
    pub(crate) fn visit_sent_by<B: BaseRead>(
        &self,
        base: &B,
        sender: &Address,
        visit: &mut dyn FnMut(&TimerKey, &DelayedMessage),
    ) -> usize {
        let mut cost = 0;
        let _found_in_part = self.visit_near_sender(base, sender.id(), &mut |timer, delayed| {
            cost += 1;
            if delayed.envelope.caller.as_ref() == Some(sender) {
                cost += delayed.envelope.value.bytes().len();
                visit(timer, delayed);
            }
            if cost < SEARCH_COST_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        cost
    }

    /// Returns all messages of one sender.
    pub(crate) fn sent_by<B: BaseRead>(
        &self,
        base: &B,
        sender: &Address,
    ) -> Result<Vec<(TimerKey, DelayedMessage)>, BaseError> {
        let mut found = Vec::new();
        self.visit_near_sender(base, sender.id(), &mut |timer, delayed| {
            if delayed.envelope.caller.as_ref() == Some(sender) {
                found.push((timer.clone(), delayed.clone()));
            }
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    /// Whether a message found in the LMDB base is still pending and not in memory.
    fn is_in_base_alone(&self, timer: &TimerKey) -> bool {
        *timer > self.fired && !self.waiting.contains_key(timer) && !self.cancelled.contains_key(timer)
    }

    fn note_cancelled(&mut self, timer: TimerKey, deleted: Epoch) {
        self.memory_bytes += cancelled_bytes(&timer);
        self.cancelled.insert(timer, deleted);
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes + self.index.memory_bytes()
    }

    pub(crate) fn assert_sum(&self) {
        let waiting = self.waiting.iter().map(|(timer, delayed)| entry_bytes(timer, delayed));
        debug_assert_eq!(
            self.memory_bytes,
            waiting.chain(self.cancelled.keys().map(cancelled_bytes)).sum::<usize>()
        );
        debug_assert!(self.waiting.len() <= self.count);
    }

    /// Rejects a token that another function type holds at the sender's id. Loads each message that the
    /// effects name by its token.
    pub(crate) fn check_tokens(
        &mut self,
        base: &impl BaseRead,
        sender: &Address,
        effects: &Effects,
    ) -> Result<(), FunctionError> {
        for (index, effect) in effects.delayed.iter().enumerate() {
            // Check only the first effect with each token. After that effect, the token is free or belongs to
            // the sender.
            let is_first = |token: &_| effects.delayed[..index].iter().all(|it| it.token() != Some(token));
            let Some(token) = effect.token().filter(|token| is_first(*token)) else { continue };
            let holder = self.recall(base, sender.id(), token)?.and_then(|timer| timer.sender());
            if let (DelayedEffect::Send { .. }, Some(holder)) = (effect, holder)
                && holder != *sender
            {
                return Err(FunctionError::new(format!(
                    "the token `{token}` is in use already, by {holder}: functions with the same id share their \
                     tokens, so choose another one"
                )));
            }
        }
        Ok(())
    }

    /// Cancels the message that [`check_tokens`](Self::check_tokens) has loaded. Returns it, with its due
    /// time.
    pub(crate) fn cancel(
        &mut self,
        id: &str,
        token: &str,
        epochs: &mut EpochTracker,
    ) -> Option<(u64, DelayedMessage)> {
        let timer = self.find(id, token)?;
        let delayed = self.remove(&timer)?;
        let due_ms = timer.due_ms();
        if delayed.persisted != Epoch(0) {
            timer.with_key(|key| epochs.delete(key));
            self.note_cancelled(timer, epochs.working());
        }
        Some((due_ms, delayed))
    }

    /// Removes a message that [`visit`](Self::visit) has passed to its callback.
    pub(crate) fn take_shown(&mut self, timer: &TimerKey, shown: &DelayedMessage, epochs: &mut EpochTracker) {
        if !self.waiting.contains_key(timer) {
            self.hold(timer.clone(), shown.clone());
        }
        self.remove(timer);
        self.note_cancelled(timer.clone(), epochs.working());
        shown.delete(timer, epochs);
    }

    /// Postpones firing until a time, or with `Instant::MAX` until there is room.
    pub(crate) fn postpone(&mut self, until: Instant) {
        self.held_until = Some(until);
    }

    pub(crate) fn waits_for_room(&self) -> bool {
        self.held_until == Some(Instant::MAX)
    }

    /// Ends a postponement of firing, unless it is until a time after `now`. Returns whether messages may
    /// fire.
    pub(crate) fn resume(&mut self, now: Instant) -> bool {
        self.held_until.take_if(|until| *until == Instant::MAX || *until <= now);
        self.held_until.is_none()
    }

    pub(crate) fn set_hold(&mut self, hold: TimerHold) {
        self.catch_up_hold = hold;
    }

    /// The latest due time of the messages that may fire, if any may.
    pub(crate) fn released_until_ms(&self, now: Instant) -> Option<u64> {
        match self.catch_up_hold {
            TimerHold::Nothing => Some(now.as_millis()),
            TimerHold::Everything => None,
            TimerHold::After(last_ms) => Some(u64::try_from(last_ms).ok()?.min(now.as_millis())),
        }
    }

    /// The due time of the first message, if that has passed.
    pub(crate) fn overdue_ms(&self, now: Instant) -> Option<i64> {
        self.first_due_ms().filter(|due_ms| *due_ms <= now.as_millis()).map(u64::cast_signed)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due_ms = self.first_due_ms().filter(|due_ms| self.catch_up_hold.releases(due_ms.cast_signed()));
        due_ms.map(Instant::from_millis).max(self.held_until).filter(|due| *due != Instant::MAX)
    }
}

/// Visits the base's messages from `heads` on in firing order, and advances the heads. The entry at which
/// `visit` breaks becomes the head of its group. The head of a damaged key group is removed, so its messages
/// stay in the base and do not fire.
fn walk<B: BaseRead>(
    base: &B,
    heads: &mut BTreeSet<TimerKey>,
    visit: &mut dyn FnMut(&TimerKey, &[u8]) -> ControlFlow<()>,
) -> Result<(), BaseError> {
    let mut is_ended = false;
    while !is_ended && let Some(head) = heads.pop_first() {
        let end = heads.first();
        let mut next = None;
        let sought = base.seek(&head.key(), &mut |key, value| {
            let Some(timer) = TimerKey::from_key(key).filter(|timer| timer.group() == head.group()) else {
                return ControlFlow::Break(());
            };
            let is_others_turn = end.is_some_and(|end| timer > *end);
            is_ended = !is_others_turn && visit(&timer, value).is_break();
            if is_others_turn || is_ended {
                next = Some(timer);
            }
            if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if let Err(error) = unless_damaged(sought) {
            heads.insert(head);
            return Err(error);
        }
        heads.extend(next);
    }
    Ok(())
}

impl TimerKey {
    pub(crate) fn new(due_ms: u64, sender: &Address, number: u64) -> Self {
        let (id, function_type) = (sender.id(), sender.function_type().as_str());
        let key = Key::Delayed { due_ms, id, function_type, number }.to_vec();
        let Some(timer) = Self::from_key(&key) else { unreachable!("the key of a delayed message") };
        timer
    }

    /// The common prefix of the keys with this due time in a key group, or of those of one sender id in it.
    fn prefix(due_ms: u64, group: KeyGroup, id: Option<&str>) -> Self {
        let length = id.map(|id| u8::try_from(id.len()).unwrap_or(u8::MAX));
        let id = id.unwrap_or_default().as_bytes();
        Self(
            [&due_ms.to_be_bytes(), &group.number().to_be_bytes()[..], length.as_slice(), id].concat().into(),
        )
    }

    /// Returns `None` for a key of another kind.
    fn from_key(key: &[u8]) -> Option<Self> {
        let (group, rest) = key.split_first_chunk::<2>()?;
        let (kind, rest) = rest.split_first()?;
        let (due_ms, rest) = rest.split_first_chunk::<8>()?;
        (*kind == KeyKind::Delayed as u8).then(|| Self([due_ms, &group[..], rest].concat().into()))
    }

    fn key(&self) -> Vec<u8> {
        let (head, rest) = self.0.split_at(HEAD_BYTES);
        let (due_ms, group) = head.split_at(8);
        [group, &[KeyKind::Delayed as u8], due_ms, rest].concat()
    }

    pub(crate) fn with_key<T>(&self, with: impl FnOnce(&Key<'_>) -> T) -> T {
        let key = self.key();
        let Some(key) = Key::decode(&key) else { unreachable!("whole keys alone come into memory") };
        with(&key)
    }

    /// The entries by which the index finds a message with a token: by its sender's id with that token, and
    /// by its target's id if that is another.
    fn index_entries(&self, target_id: &str, token: Option<&str>) -> impl Iterator<Item = u64> + use<> {
        let id = self.sender_id();
        let keys = [
            token.map(|token| IndexKey::new(id, token)),
            token.filter(|_| target_id != id).map(|_| IndexKey::new(target_id, AWAITED)),
        ];
        let due_ms = self.due_ms();
        keys.into_iter().flatten().map(move |key| key.entry(due_ms))
    }

    fn sender_id(&self) -> &str {
        let (length, rest) = (self.0[HEAD_BYTES], &self.0[HEAD_BYTES + 1..]);
        let Ok(id) = std::str::from_utf8(&rest[..usize::from(length)]) else {
            unreachable!("whole keys alone come into memory")
        };
        id
    }

    /// The arrival number that the message got in its sender's key group.
    pub(crate) fn number(&self) -> u64 {
        self.0.last_chunk().map_or(0, |number| u64::from_be_bytes(*number))
    }

    pub(crate) fn sender(&self) -> Option<Address> {
        self.with_key(|key| match *key {
            Key::Delayed { id, function_type, .. } => address_of(function_type, id),
            _ => None,
        })
    }

    /// The inverse of [`bytes`](Self::bytes), for admin cursors. Arbitrary bytes are safe: they only sort
    /// somewhere among the valid keys.
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn due_ms(&self) -> u64 {
        self.0.first_chunk().map_or(0, |due_ms| u64::from_be_bytes(*due_ms))
    }

    pub(crate) fn group(&self) -> KeyGroup {
        let group = self.0.get(8..).and_then(group_of);
        group.unwrap_or_else(|| unreachable!("a timer has a group"))
    }

    /// The key from which to seek in the key group of `other`, to find the timers that may fire after this
    /// one.
    fn in_group_of(&self, other: &Self) -> Self {
        let group = &other.0[8..HEAD_BYTES];
        let due_ms = match self.0.get(8..HEAD_BYTES).map(|own| group.cmp(own)) {
            Some(Ordering::Equal) => return self.clone(),
            Some(Ordering::Less) => self.due_ms().saturating_add(1),
            Some(Ordering::Greater) | None => self.due_ms(),
        };
        Self([&due_ms.to_be_bytes(), group].concat().into())
    }
}

impl DelayedMessage {
    /// Decodes a value from the log or the base.
    fn read(value: &[u8]) -> Option<Self> {
        let (target, envelope, token) = decode_delayed(value)?;
        Some(Self { target, envelope, token, persisted: REPLAYED })
    }

    /// If this is a timer that its target set for itself with a token, returns the token's hash, by which it
    /// can still be cancelled in the mailbox.
    pub(crate) fn tag(&self) -> Option<TimerCancellationTag> {
        let token = self.token.as_deref()?;
        (self.envelope.caller.as_ref() == Some(&self.target)).then(|| TimerCancellationTag::from_token(token))
    }

    /// Whether this is the timer of a window that waits for the end of an outage.
    pub(crate) fn awaits_link(&self) -> bool {
        windows::awaits_link(&self.envelope.value)
    }

    /// Deletes the stored copy, if there is one.
    pub(crate) fn delete(&self, timer: &TimerKey, epochs: &mut EpochTracker) {
        if self.persisted != Epoch(0) {
            timer.with_key(|key| epochs.delete(key));
        }
    }
}

pub(super) fn entry_bytes(timer: &TimerKey, delayed: &DelayedMessage) -> usize {
    2 * (size_of::<TimerKey>() + size_of::<DelayedMessage>()) + timer.0.len() + delayed.envelope.heap_bytes()
}

fn cancelled_bytes(timer: &TimerKey) -> usize {
    2 * (size_of::<TimerKey>() + size_of::<Epoch>()) + timer.0.len()
}

/// The name under which the index has the messages that other ids have sent to an id. A token with the same
/// text only adds candidates.
const AWAITED: &str = "\0awaited";
/// Bytes of the due time and the key group.
const HEAD_BYTES: usize = 10;
/// The cost at which a search for one sender's messages stops. A message costs 1, and so does each
/// byte of its value (chosen: about a millisecond on a small board).
const SEARCH_COST_MAX: usize = 10_000;
