//! Creates the journal entries of an address: its calls, its baselines (snapshots of states), and its refused
//! records.

use std::ops::Range;

use embassy_time::Instant;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::objects::ANNOUNCE_TYPENAME;
use fogfun_core::connector::{DecodedRecord, REPLY_TYPE};
use fogfun_core::function::effects::{Change, DelayedEffect, Effects, Mutation, StateAccess};
use fogfun_core::journal::causes::{Cause, OmittedCall};
use fogfun_core::journal::{
    EARLIER_VALUES_MAX, JournalEvent, RecordRefusal, RecordedCall, RecordedEffect, RecordedOutcome,
    RecordedOutput, SentMessage, StateBaseline,
};
use fogfun_core::limits::{EFFECTS_BYTES_DEFAULT, Limit, SizeLimits, VALUE_BYTES_DEFAULT};
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::{CallId, Envelope};
use fogfun_core::value::Address;
use fogfun_core::value::message::{EgressRecord, Message};

use super::InvocationMonitor;
use super::admin::StateSearch;
use super::call_context::CallContext;
use super::instances::Instance;
use super::journal_buffer::{JournalBuffer, NextCallDetails};
use super::rare_calls::CallSort;

/// The most bytes of states in a baseline, the journal's snapshot of an address (chosen: an address with this
/// much state writes 12 MB a day).
const BASELINE_BYTES_MAX: Limit<usize> = Limit { real: 128 * 1024, tiny: 4 * 1024 };
/// Looking at this many timers, or bytes of states, takes about as long as recording one byte.
const LOOKS_PER_BYTE: usize = 4;
/// A call with a larger value is not recorded once half of the journal's byte budget is spent (chosen: more
/// than devices send, and a quarter of one second's budget).
const LARGE_BYTES: usize = 32 * 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum CallSizeVerdict {
    Fits,
    /// The call is not recorded. Either it exceeds the default size limits, so that some boards could not
    /// replay it, or it is large and the budget is short.
    TooLarge,
}

/// What `why` shows as the message of a direct edit.
const EDIT: &str = "a direct edit";

/// Which calls of an address the journal takes at present.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordedCalls {
    All,
    /// Recording has paused.
    Rare,
    None,
}

impl RecordedCalls {
    fn includes(self, is_rare: bool) -> bool {
        self == Self::All || self == Self::Rare && is_rare
    }
}

impl<B: BaseRead> CallContext<'_, B> {
    /// Whether the journal may get an entry for a call or batch with these effects. If so, the caller must
    /// pass it to [`Self::record_call`].
    #[inline]
    pub(super) fn may_record(&mut self, effects: &Effects) -> bool {
        if self.journal.needs_entry(self.now) {
            return true;
        }
        if !self.journal.is_enabled() {
            return false;
        }
        // A message may lead to a rare call.
        if !effects.messages.is_empty() {
            return true;
        }
        let sort = self.sort_of(effects);
        self.journal.rare_calls.has_room(self.now, sort) || self.journal.rare_calls.count(self.now, sort)
    }

    /// Whether the journal would record the calls of a batch with these effects, a rare one among them, or
    /// one that may lead to a rare one.
    pub(super) fn would_record(&mut self, effects: &Effects) -> bool {
        let sort = self.sort_of(effects);
        self.journal.is_recording(self.now)
            || self.journal.is_enabled()
                && (!effects.messages.is_empty() || self.journal.rare_calls.has_room(self.now, sort))
    }

    /// Writes the journal entries for a call that handled the address's first `messages`, and notes the
    /// causes of what it sends. Call it before the effects, whose size is `bytes`, are applied.
    #[inline(never)]
    pub(super) fn record_call(&mut self, messages: usize, effects: &Effects, bytes: usize) {
        let mut next = std::mem::take(self.journal.next_call());
        let size = if bytes > EFFECTS_BYTES_DEFAULT {
            CallSizeVerdict::TooLarge
        } else {
            self.size_of(messages, effects.value_bytes_max())
        };
        let selection = self.prepare_entry(size);
        if next.each_message.is_empty() {
            let id = self.record_applied(0..messages, &next, effects, selection);
            return self.journal.causes.assign(effects, &[(id, effects)]);
        }

        add_renewals(&mut next.each_message, effects);
        next.took_us = next.took_us.map(|took_us| took_us / messages as u64);
        let mut calls = Vec::new();
        for (position, effects) in next.each_message.iter().enumerate() {
            calls.push((self.record_applied(position..position + 1, &next, effects, selection), effects));
        }
        self.journal.causes.assign(effects, &calls);

        // The batch has a sort of its own, which decides whether it is taken apart during a pause.
        let sort = self.sort_of(effects);
        if next.each_message.iter().all(|effects| self.sort_of(effects) != sort) {
            self.journal.rare_calls.count(self.now, sort);
        }
    }

    /// Records the call for the messages at `positions`, if it is selected. Returns its id.
    fn record_applied(
        &mut self,
        positions: Range<usize>,
        next: &NextCallDetails,
        effects: &Effects,
        selection: RecordedCalls,
    ) -> Option<CallId> {
        let sort = self.sort_of(effects);
        let is_rare = self.journal.rare_calls.count(self.now, sort);
        if !selection.includes(is_rare) {
            return if selection == RecordedCalls::Rare {
                self.note_omitted(positions, effects)
            } else {
                None
            };
        }

        let id = self.journal.causes.new_id(self.now, effects);
        let outcome =
            RecordedOutcome::Applied(self.effects_of(effects, &next.each_message[..positions.start]));
        let call = self.call_at(positions, next, outcome)?;
        self.write_call(RecordedCall { id, is_rare: is_rare.then_some(true), ..call }, selection);
        id
    }

    /// Remembers a call that is not recorded, if its messages may lead to a rare call. Returns its id.
    fn note_omitted(&mut self, positions: Range<usize>, effects: &Effects) -> Option<CallId> {
        if effects.messages.is_empty() || positions.len() != 1 {
            return None;
        }

        let id = self.journal.causes.new_id(self.now, effects)?;
        let Instance { address, mailbox, group, .. } = self.instances.at(self.index);
        let waiting = mailbox.in_memory().nth(positions.start)?;
        let Effects { mutations, messages, delayed, operations, egress, .. } = effects;
        let effect_count = mutations.len() + messages.len() + delayed.len() + operations.len() + egress.len();
        let call = OmittedCall {
            id,
            runtime_us: self.now.as_micros(),
            address: address.clone(),
            message: waiting.envelope.clone(),
            // Only a function sets timers, so a record needs no search among them.
            is_timer: waiting.envelope.caller.is_some() && self.journal.is_timer(*group, waiting.arrival),
            effect_count: effect_count as u64,
        };
        self.journal.omitted.push(call);
        Some(id)
    }

    /// Records a failed attempt at the address's first message.
    pub(super) fn record_failure(&mut self, failure: &Failure) {
        let next = std::mem::take(self.journal.next_call());
        let sort = CallSort::of_failure(self.instance().address.function_type());
        let is_rare = self.journal.is_enabled() && self.journal.rare_calls.count(self.now, sort);
        // A replay does not need failed attempts, so leaving one out does not create a gap.
        if self.journal.is_full() || !(is_rare || self.journal.is_recording(self.now)) {
            return;
        }

        let size = self.size_of(1, 0);
        let selection = self.prepare_entry(size);
        if selection.includes(is_rare)
            && let Some(call) = self.call_at(0..1, &next, RecordedOutcome::Failed(failure.cause.clone()))
        {
            let traceback =
                failure.traceback.as_ref().filter(|_| self.journal.note_site(self.now, failure.site()));
            let call = RecordedCall {
                is_rare: (is_rare || traceback.is_some()).then_some(true),
                detail: failure.detail.clone(),
                site: failure.site,
                traceback: traceback.cloned(),
                ..call
            };
            self.write_call(call, selection);
        }
    }

    /// Records that the address's first message is about to become a dead letter.
    pub(super) fn record_dead_letter(&mut self, reason: &str) {
        let size = self.size_of(1, 0);
        if self.journal.needs_entry(self.now)
            && self.prepare_entry(size) == RecordedCalls::All
            && let Some(call) =
                self.call_at(0..1, &NextCallDetails::default(), RecordedOutcome::GivenUp(reason.to_owned()))
        {
            self.write_call(call, RecordedCalls::All);
        }
    }

    /// Records an operator's direct edit of a state. Call it before the edit is applied.
    pub(super) fn record_edit(&mut self, mutation: &Mutation) {
        let mut effects = Effects::default();
        effects.mutations.push(mutation.clone());
        let is_too_large = effects.value_bytes_max() > VALUE_BYTES_DEFAULT;
        if !self.journal.is_enabled() || self.journal.is_full() || is_too_large {
            return;
        }

        let unix_ms = self.unix_ms();
        let outcome = RecordedOutcome::Applied(self.effects_of(&effects, &[]));
        let message = Envelope::new(None, EDIT.into(), None);
        let call = RecordedCall::new(self.instance().address.clone(), message, unix_ms * 1000, outcome);
        let call = RecordedCall { is_rare: Some(true), is_edit: Some(true), ..call };
        self.journal.write(self.now, unix_ms, JournalEvent::Call(call));
    }

    #[inline]
    fn sort_of(&mut self, effects: &Effects) -> CallSort {
        CallSort::of_call(self.instance().address.function_type(), effects)
    }

    /// Decides whether a call is too large to record, from the address's first messages and the largest value
    /// among the call's effects.
    fn size_of(&mut self, messages: usize, effect_bytes: usize) -> CallSizeVerdict {
        let waiting = self.instances.at(self.index).mailbox.in_memory().take(messages);
        let message_bytes = waiting.map(|waiting| waiting.envelope.value.bytes().len()).max().unwrap_or(0);
        let exceeds_limits =
            effect_bytes > VALUE_BYTES_DEFAULT || SizeLimits::DEFAULT.check_argument(message_bytes).is_err();
        let must_give_way =
            message_bytes.max(effect_bytes) > LARGE_BYTES && self.journal.is_half_spent(self.now);
        if exceeds_limits || must_give_way { CallSizeVerdict::TooLarge } else { CallSizeVerdict::Fits }
    }

    /// Writes the gap entry or the baseline (a snapshot of the address's states) that must precede a call in
    /// the journal. Returns which calls may follow.
    fn prepare_entry(&mut self, size: CallSizeVerdict) -> RecordedCalls {
        if !self.journal.is_recording(self.now) {
            if self.journal.needs_entry(self.now) {
                self.journal.begin_gap(self.now, self.unix_ms());
            }
            let has_room = size == CallSizeVerdict::Fits && !self.journal.is_full();
            return if has_room { RecordedCalls::Rare } else { RecordedCalls::None };
        }
        let hash = self.instance().hash;
        if self.journal.is_left_out(self.now, hash) {
            return RecordedCalls::None;
        }
        // A replay compares the calls of the new code, so it needs all of them.
        if size == CallSizeVerdict::TooLarge && self.journal.replayed_unix_us().is_none() {
            let address = self.instance().address.clone();
            self.journal.leave_out(self.now, self.unix_ms(), address, hash);
            return RecordedCalls::None;
        }
        if self.journal.note_call(self.now, hash) {
            self.write_baseline();
        }
        RecordedCalls::All
    }

    fn write_baseline(&mut self) {
        let address = self.instance().address.clone();
        let search = StateSearch::new(self.now, self.storage, self.instances);
        let states = search.states_of(&address, BASELINE_BYTES_MAX.get());
        if states.is_none() {
            self.journal.spend(self.now, BASELINE_BYTES_MAX.get() / LOOKS_PER_BYTE);
        }
        let mut timers = Vec::new();
        let now_ms = self.now.as_millis();
        let looked_at = self.timers.visit_sent_by(self.storage.base(), &address, &mut |timer, delayed| {
            timers.push(SentMessage {
                target: delayed.target.clone(),
                value: delayed.envelope.value.clone(),
                delay_us: Some(timer.due_ms().saturating_sub(now_ms) * 1000),
                token: delayed.token.as_deref().map(str::to_owned),
            });
        });
        self.journal.spend(self.now, looked_at / LOOKS_PER_BYTE);
        self.journal.write(
            self.now,
            self.unix_ms(),
            JournalEvent::Baseline(StateBaseline { address, states, timers }),
        );
    }

    /// During a pause, the call stands between a baseline without states and a gap. A replay then leaves it
    /// out, because the calls before it are missing.
    fn write_call(&mut self, call: RecordedCall, selection: RecordedCalls) {
        log::debug!("{}", log_line(&call));
        let unix_ms = self.unix_ms();
        if call.is_rare.is_some()
            && let [message] = &call.messages[..]
            && let Some(cause) = Cause::new(&call.address, message)
        {
            self.journal.write_causes(self.now, unix_ms, cause);
        }
        if selection == RecordedCalls::All {
            return self.journal.write(self.now, unix_ms, JournalEvent::Call(call));
        }

        let baseline = StateBaseline { address: call.address.clone(), states: None, timers: Vec::new() };
        self.journal.write(self.now, unix_ms, JournalEvent::Baseline(baseline));
        self.journal.write(self.now, unix_ms, JournalEvent::Call(call));
        self.journal.begin_gap(self.now, unix_ms);
    }

    /// Describes the call for the messages at these `positions` of the mailbox.
    fn call_at(
        &mut self,
        positions: Range<usize>,
        next: &NextCallDetails,
        outcome: RecordedOutcome,
    ) -> Option<RecordedCall> {
        let unix_ms = self.unix_ms();
        let Instance { address, mailbox, failures, group, .. } = self.instances.at(self.index);
        let mut waiting = mailbox.in_memory().skip(positions.start).take(positions.len()).peekable();
        let first = waiting.peek()?;
        let skipped = if positions.len() == 1 { next.skips.get(positions.start) } else { None };
        let unread = next.unread.iter().find(|it| !it.is_own && positions.contains(&it.position));
        Some(RecordedCall {
            address: address.clone(),
            is_timer: positions.len() == 1 && self.journal.is_timer(*group, first.arrival),
            messages: waiting.map(|waiting| waiting.envelope.clone()).collect(),
            unix_us: positions.map(|position| next.unix_us_at(position).unwrap_or(unix_ms * 1000)).collect(),
            took_us: next.took_us,
            attempt: *failures + 1,
            outcome,
            skipped: skipped.and_then(|skip| Some(skip.as_ref()?.reason.to_string())),
            refusal: None,
            unread: unread.map(|unread| unread.reason.clone()),
            id: None,
            is_rare: None,
            detail: None,
            site: None,
            traceback: None,
            is_edit: None,
            omitted_effects: None,
        })
    }

    /// Converts a message's effects to their journal form, with the previous value of each changed state.
    /// `earlier` has the effects of the batch's earlier messages, which are not applied yet.
    fn effects_of(&mut self, effects: &Effects, earlier: &[Effects]) -> Vec<RecordedEffect> {
        let Instance { address, states, .. } = self.instances.at(self.index);
        let mut view = self.storage.view(address, states, self.now.as_millis(), SizeLimits::HIGHEST);

        let mut all = Vec::new();
        for Mutation { name, change } in &effects.mutations {
            let (subkey, after) = match change {
                Change::Put { subkey, value } => (Some(&**subkey), Some(value.clone())),
                Change::Delete { subkey } => (Some(&**subkey), None),
                Change::Clear => (None, None),
            };

            let mut written = earlier.iter().flat_map(|effects| &effects.mutations);
            let before = match written.rfind(|written| written.name == *name) {
                Some(Mutation { change: Change::Put { value, .. }, .. }) => Some(value.clone()),
                None if all.len() < EARLIER_VALUES_MAX => {
                    let stored = view.entry(name, subkey.unwrap_or_default()).ok().flatten();
                    stored.filter(|stored| stored.value.len() <= VALUE_BYTES_DEFAULT).cloned()
                }
                _ => None,
            };

            let subkey = subkey.map(|subkey| subkey.to_vec().into());
            all.push(RecordedEffect::State { name: name.as_str().to_owned(), subkey, before, after });
        }

        for message in &effects.messages {
            all.push(sent(message, None, None));
        }

        for effect in &effects.delayed {
            all.push(match effect {
                DelayedEffect::Send { delay, message, token } => {
                    sent(message, u64::try_from(delay.as_nanos().div_ceil(1000)).ok(), token.as_deref())
                }
                DelayedEffect::Cancel { token } => RecordedEffect::Cancel(token.as_str().to_owned()),
            });
        }

        for operation in &effects.operations {
            let to = operation.operation.to_string();
            all.push(RecordedEffect::Output(RecordedOutput {
                to,
                value: operation.request.clone(),
                published: None,
            }));
        }

        for EgressRecord { egress, value } in &effects.egress {
            // An announcement is not a result, so `why` must not show it and a replay must not compare it.
            if value.typename == ANNOUNCE_TYPENAME {
                continue;
            }
            let published = self.config.application.published(egress, address, value);
            let published = published.map(|(topic, payload)| (topic, payload.into()));
            all.push(RecordedEffect::Output(RecordedOutput {
                to: egress.to_string(),
                value: value.clone(),
                published,
            }));
        }

        all
    }

    fn unix_ms(&self) -> u64 {
        match self.journal.replayed_unix_us() {
            Some(unix_us) => unix_us / 1000,
            None => self.monitor.wall_ms_of_call(self.now),
        }
    }
}

impl JournalBuffer {
    /// Records that an ingress did not deliver a record to these addresses.
    #[inline(never)]
    pub(super) fn record_refusal(
        &mut self,
        now: Instant,
        addressees: Vec<Address>,
        record: &Envelope,
        refusal: RecordRefusal,
        reason: &str,
        monitor: &impl InvocationMonitor,
    ) {
        let unix_ms = monitor.wall_ms_of_call(now);
        for address in addressees {
            if self.is_recording(now) {
                let call = RecordedCall::refused(address, record.clone(), unix_ms * 1000, refusal, reason);
                self.write(now, unix_ms, JournalEvent::Call(call));
            } else if self.needs_entry(now) {
                self.begin_gap(now, unix_ms);
            }
        }
    }

    #[cold]
    pub(super) fn note_repeat(
        &mut self,
        now: Instant,
        DecodedRecord { targets, id, value, headers, .. }: DecodedRecord<'_>,
        monitor: &impl InvocationMonitor,
    ) {
        let Some(id) = id else { return };
        let addressees = targets.iter().filter_map(|target| Address::new(target.clone(), &id).ok()).collect();
        let record = Envelope::new(None, value, headers);
        self.record_refusal(
            now,
            addressees,
            &record,
            RecordRefusal::Ignored,
            "its message id was seen before",
            monitor,
        );
    }
}

fn sent(message: &Message, delay_us: Option<u64>, token: Option<&str>) -> RecordedEffect {
    let value = message.argument.clone();
    if *message.target.function_type() == REPLY_TYPE && delay_us.is_none() {
        return RecordedEffect::Output(RecordedOutput {
            to: message.target.to_string(),
            value,
            published: None,
        });
    }
    RecordedEffect::Send(SentMessage {
        target: message.target.clone(),
        value,
        delay_us,
        token: token.map(str::to_owned),
    })
}

/// Adds the batch's changes that only renew a state's lifetime to the effects of its first message.
fn add_renewals(each_message: &mut [Effects], batch: &Effects) {
    for mutation in &batch.mutations {
        let mut written = each_message.iter().flat_map(|effects| &effects.mutations);
        if written.all(|written| written.name != mutation.name) {
            each_message[0].mutations.push(mutation.clone());
        }
    }
}

/// Describes a call without its values.
fn log_line(call: &RecordedCall) -> String {
    let message = &call.messages[0];
    let from = match (message.topic(), &message.caller) {
        _ if call.is_timer => "a timer".to_owned(),
        (Some(topic), _) => topic.to_owned(),
        (None, Some(caller)) => caller.to_string(),
        (None, None) => {
            message.schedule().map_or("outside".to_owned(), |name| format!("the schedule {name}"))
        }
    };
    let mut line = format!("{from} → {}", call.address);
    match &call.outcome {
        RecordedOutcome::Applied(_) if call.skipped.is_some() => line += " · is skipped",
        RecordedOutcome::Applied(_) => {}
        RecordedOutcome::Failed(reason) => line += &format!(" · fails: {reason}"),
        RecordedOutcome::GivenUp(_) => line += " · becomes a dead letter",
    }
    for effect in call.effects().iter().take(EARLIER_VALUES_MAX) {
        line += &match effect {
            RecordedEffect::State { name, .. } => format!(" · changes {name}"),
            RecordedEffect::Send(sent) => format!(" · sends to {}", sent.target),
            RecordedEffect::Cancel(token) => format!(" · cancels {token}"),
            RecordedEffect::Output(output) => format!(" · sends to {}", output.to),
        };
    }
    line
}
