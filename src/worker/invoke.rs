//! Invokes functions. The effects of an invocation are applied atomically, and only if it succeeds.
//!
//! A function that fails or panics is retried with backoff. After `attempts_max` attempts, or a terminal
//! error, its message becomes a dead letter. Retries write nothing to storage. Effects that do not fit the
//! memory account are discarded, and the address waits.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::ended::{TimerLetter, overtakes, split_letter};
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::{AlarmKind, DeadLetterKind, EventText};
use fogfun_core::backoff::Backoff;
use fogfun_core::connector::DeadLetterReason;
use fogfun_core::function::effects::{Change, DelayedEffect, Effects, Mutation, OperationEffect};
use fogfun_core::function::{FunctionError, StatefulFunction, panicked, rejection, too_many_effects};
use fogfun_core::list::LIST_TYPE;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::{DeadLetter, Envelope, TimerCancellationTag};
use fogfun_core::value::message::EgressRecord;
use fogfun_core::value::{Address, TypedValue};

use super::call_context::ApplyError;
use super::connectors::stand_in;
use super::delayed::{DelayedMessage, TimerKey};
use super::due_index::DUE_MS_MAX;
use super::epochs::Urgency;
use super::functions::ResolvedFunction;
use super::instances::{Instance, InstanceIndex, SchedulingState};
use super::invocation::{FunctionExit, Invocation, envelope_hash};
use super::invocation_outcome::InvocationOutcome;
use super::io::AddressedEnvelope;
use super::io::ConnectorIndex;
use super::mailbox::{Mailbox, WaitingMessage, key_of};
use super::operations::{OperationKey, PendingOperation};
use super::states::EntriesToDelete;
use super::{CONNECTOR_TYPE, InvocationMonitor, SendOutcome, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Invokes an instance with its first message.
    pub(crate) fn invoke_first(&mut self, now: Instant, index: InstanceIndex, effects: &mut Effects) {
        debug_assert_eq!(self.instances.at(index).status(), SchedulingState::Queued);
        self.too_large.remove(index);

        if self.waits_for_repair(now, index) {
            return;
        }
        if self.instances.pauses_or_redirects() && self.instances.hold_if_paused(index) {
            self.abandon_call(now, index);
            return;
        }
        if self.connectors.is_any_outrun() && self.waits_for_peer(now, index) {
            return;
        }
        if !self.fits(0) {
            // Memory is full, and even reading the message would take more. Discard any unapplied reply to
            // the address's last call, and wait.
            self.remote.yield_reply(index, &mut self.instances);
            self.offload.discard_response(index);
            self.wait_for_memory(index, 0);
            return;
        }

        let outcome = self.call(now, index, effects);
        self.instances.touch_if_dirty(index);
        // Check here whether a state was too large or damaged, because the function may have ignored the read
        // error.
        if self.waits_for_limit(now, index) || self.waits_for_repair(now, index) {
            return;
        }

        match outcome {
            InvocationOutcome::Succeeded => match self.apply(now, index, 1, effects) {
                Ok(()) => self.instances.queue_next(index),
                Err(ApplyError::NoRoom(bytes)) => self.wait_for_memory(index, bytes),
                Err(ApplyError::TooManyIds) => self.wait_for_fewer_ids(index),
                Err(ApplyError::Failed(error)) => self.fail(now, index, &error),
            },
            InvocationOutcome::Remote(function) => self.run_remote(now, index, function, effects),
            InvocationOutcome::Helper(function) => self.run_in_helper(now, index, function, effects),
            InvocationOutcome::List => self.queue_list(now, index),
            InvocationOutcome::Failed(error) => self.fail(now, index, &error),
            InvocationOutcome::Poisoned => {
                let failure = Failure::new(POISON_REASON);
                self.context(now, index).0.record_failure(&failure);
                self.give_up(now, index, failure);
            }
            InvocationOutcome::GivenUp(dead) => {
                self.instances.at(index).failures = dead.attempts;
                self.give_up(now, index, dead.reason);
            }
            InvocationOutcome::Cancelled => {
                self.abandon_call(now, index);
                self.consume_first(now, index);
                self.instances.at(index).mailbox.forget_first();
                self.instances.queue_next(index);
            }
            InvocationOutcome::Left => self.relay_first(now, index),
            InvocationOutcome::Unbound => {
                self.instances.set_status(index, SchedulingState::Unbound);
                self.park(index);
            }
            InvocationOutcome::TooLarge(size) => {
                self.wait_for_limit(now, index, format!("its next message is {size}"))
            }
            InvocationOutcome::NothingWaits => {
                self.instances.set_status(index, SchedulingState::Idle);
                self.abandon_call(now, index);
            }
        }
    }

    /// Runs an instance's function on its first message, or says why it cannot run here.
    fn call(&mut self, now: Instant, index: InstanceIndex, effects: &mut Effects) -> InvocationOutcome {
        let page_bytes = self.account.page_bytes();
        let Self { instances, functions, storage, monitor, config, remote, offload, journal, .. } = self;
        let Instance { address, mailbox, states, hash, function, group, .. } = instances.at(index);
        let address = &*address;
        let application = &*config.application;

        let envelope = match first_envelope(mailbox, address, storage.base(), page_bytes) {
            Ok(envelope) => envelope,
            Err(outcome) => return outcome,
        };
        if self.connectors.phase().has_left() {
            return stand_in(address, envelope, application, effects);
        }
        let sizes = config.limits.sizes;
        if let Err(size) = sizes.check_argument(envelope.value.bytes().len()) {
            return InvocationOutcome::TooLarge(size);
        }

        // Only a function that runs in this process gets past this step.
        let function_type = address.function_type();
        let function_index = *function.get_or_insert_with(|| functions.index_of(function_type));
        let add_remote =
            |endpoint| remote.add(function_type, endpoint, application, config.placement.worker_count());
        let (function, is_timed) = match functions.at(function_index, function_type, config, add_remote) {
            ResolvedFunction::Embedded(function) => (function, journal.is_recording(now)),
            ResolvedFunction::Movable(_) if offload.sends_out(config.compute, index, function_index) => {
                return InvocationOutcome::Helper(function_index);
            }
            ResolvedFunction::Movable(made) => {
                *made = made.take().or_else(|| application.make_function(function_type));
                let Some(function) = made else { return InvocationOutcome::Unbound };
                (&mut **function as &mut dyn StatefulFunction, true)
            }
            ResolvedFunction::Remote(first) => {
                return InvocationOutcome::Remote(remote.at_process(first, *group));
            }
            ResolvedFunction::Nowhere if *function_type == LIST_TYPE => return InvocationOutcome::List,
            ResolvedFunction::Nowhere => return InvocationOutcome::Unbound,
        };

        let features = self.connectors.features();
        let invocation = Invocation::new(now, address, *hash, envelope, function_index, is_timed, features);
        if invocation.is_poisoned(&config.suspects) {
            return InvocationOutcome::Poisoned;
        }

        let view = storage.view(address, states, now.as_millis(), sizes);
        let (completion, timing) =
            invocation.run(function, view, effects, config, monitor, journal.replayed_unix_us());
        if let Some(timing) = timing {
            timing.record(function_index, journal, offload);
        }

        let remark = match completion {
            FunctionExit::Returned(remark) => remark,
            FunctionExit::Failed(error) => return InvocationOutcome::Failed(error),
            FunctionExit::Panicked(panic) => {
                functions.forget(function_index);
                return InvocationOutcome::Failed(panicked(&*panic));
            }
        };
        if let Err(error) = self.timers.check_tokens(storage.base(), address, effects) {
            return InvocationOutcome::Failed(error);
        }

        if let Some(remark) = remark {
            invocation.report(remark, journal, &mut self.connectors, &mut self.outputs);
            self.note_if_late(now, index, effects);
        }
        InvocationOutcome::Succeeded
    }

    /// Applies the effects of a successful invocation in StateFun's order, and consumes its messages. The
    /// caller then calls `queue_next`.
    pub(crate) fn apply(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        envelopes: u32,
        effects: &mut Effects,
    ) -> Result<(), ApplyError> {
        let unread = std::mem::take(&mut self.journal.next_call().unread);
        let removed = self
            .prepare_removal(now, index, effects)
            .map_err(|error| ApplyError::Failed(FunctionError::new(error.to_string())))?;
        let cancellations = self
            .instances
            .prepare_cancellations(index, &effects.delayed, self.storage.base())
            .map_err(|error| ApplyError::Failed(error.into()))?;

        let bytes = effects_bytes(effects) + cancellations.bytes();
        if let Err(size) = self.config.limits.sizes.check_effects(bytes) {
            return Err(ApplyError::Failed(too_many_effects(size)));
        }
        let Self { admission, instances, channels, account, .. } = self;
        if admission.wakes_too_many(index, envelopes, effects, instances, channels, account) {
            return Err(ApplyError::TooManyIds);
        }

        let deletes = self.prepare_clears(index, effects, bytes).map_err(ApplyError::Failed)?;
        let bytes = bytes + deletes.bytes;
        if !self.fits(bytes) {
            // Evict this address's stored table entries and check again, so that it does not wait for memory
            // that it holds itself.
            self.instances.at(index).states.shed(self.epochs.folded());
            if !self.fits(bytes) {
                return Err(ApplyError::NoRoom(bytes));
            }
        }

        // Nothing can fail from here on, so the effects are applied completely.
        self.admission.on_applied(index, envelopes);
        for answer in &unread {
            self.connectors.report_unread(now, &self.instances.at(index).address, answer, &mut self.outputs);
        }
        if self.context(now, index).0.may_record(effects) {
            self.journal.next_call().unread = unread;
            self.context(now, index).0.record_call(envelopes as usize, effects, bytes);
            // `fogfun replay` reads these effects from the journal of calls, and delivers the messages
            // itself.
            if self.journal.replayed_unix_us().is_some() {
                effects.messages.clear();
                effects.operations.clear();
                effects.egress.clear();
                self.journal.causes.clear();
            }
        }
        if let Some(catch_up) = self.lifecycle.catch_up_mut() {
            catch_up.on_call(self.instances.at(index), envelopes as usize, &mut self.channels);
        }

        if self.connectors.is_any_outrun() {
            self.trace_invocation(index, envelopes, effects);
        }

        let replaced_bytes = self.apply_state(now, index, deletes, effects);
        self.timers.cancel_found(now, &removed.timers, &mut self.epochs);
        for client in removed.clients {
            self.fail_client(now, client);
        }
        if !cancellations.is_empty() {
            self.epochs.mark_dirty(now);
            self.instances.cancel_timers(cancellations);
        }

        self.consume_and_send(now, index, envelopes, effects);
        self.epochs.add_dirty(bytes - replaced_bytes);
        Ok(())
    }

    /// Consumes an invocation's messages, and passes on its own messages, timers, operations and results.
    #[inline]
    fn consume_and_send(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        envelopes: u32,
        effects: &mut Effects,
    ) {
        let instance = self.instances.at(index);
        let group = instance.group;
        let function = instance.function;
        let sent = effects.messages.len() as u64;
        let sent_out = effects.egress.len() as u64;
        let mut sent_here = 0;
        let is_sender_named =
            !(effects.delayed.is_empty() && effects.egress.is_empty() && effects.operations.is_empty());
        let sender = is_sender_named.then(|| instance.address.clone());

        for _ in 0..envelopes {
            self.consume_first(now, index);
            self.instances.at(index).mailbox.forget_first();
        }

        let must_overtake = effects.messages.iter().any(|message| overtakes(&message.argument))
            && !self.instances.at(index).mailbox.is_empty();
        for message in effects.messages.drain(..) {
            let message = AddressedEnvelope::caused_by(message, self.journal.causes.take_of_message());
            if let Some(timer) = split_letter(&message.envelope.value) {
                self.keep_timer(now, message, timer);
                continue;
            }

            let SendOutcome { is_here, to } = self.forward(now, group, message);
            sent_here += u64::from(is_here);
            if let (Some(from), Some(to)) = (function, to) {
                self.functions.flows().passed(from, to);
            }
        }
        if must_overtake {
            self.instances.at(index).mailbox.begin_overtaking();
        }

        if let Some(sender) = &sender
            && !(effects.delayed.is_empty() && effects.operations.is_empty())
        {
            self.apply_timers(now, sender, effects);
            for OperationEffect { operation, request } in effects.operations.drain(..) {
                self.epochs.mark_dirty(now);
                let key = OperationKey { group, number: self.storage.next_arrival(group) };
                self.operations.insert(key, PendingOperation { address: sender.clone(), operation, request });
            }
        }

        for EgressRecord { egress, value } in effects.egress.drain(..) {
            let Some(egress) = self.config.application.egress(&egress).map(ConnectorIndex) else {
                unreachable!("a context accepts only the module's egresses")
            };
            let urgency = self.connectors.urgency_of_result(egress, &value);
            if urgency == Urgency::Prompt {
                self.epochs.mark_result(now);
            }

            if let Some(from) = function {
                let flow = self.connectors.flow_of(egress);
                self.functions.flows().went_out(from, flow);
                if urgency == Urgency::Prompt && self.epochs.is_awaited_for_result() {
                    self.functions.flows().needs_commit(from, flow, self.epochs.working());
                }
            }
            self.pass_to_connector(now, egress, group, sender.clone(), value, urgency);
        }

        if let Some(function) = function {
            let counts = self.functions.counts(function);
            counts.r#in += u64::from(envelopes);
            counts.out_local += sent_here;
            counts.out_remote += sent - sent_here;
            counts.out_egress += sent_out;
        }
    }

    /// Lists the entries of the states that an invocation clears, so that deleting them cannot fail. Returns
    /// an error if the deletes are too large, given the `bytes` of the other effects.
    fn prepare_clears(
        &mut self,
        index: InstanceIndex,
        effects: &Effects,
        bytes: usize,
    ) -> Result<EntriesToDelete, FunctionError> {
        let mut deletes = EntriesToDelete::default();
        for Mutation { name, .. } in effects.mutations.iter().filter(|it| matches!(it.change, Change::Clear))
        {
            let Instance { address, states, .. } = self.instances.at(index);

            let bytes_max = self.account.clear_bytes_max().saturating_sub(bytes);
            if !states.prepare_clear(address, self.storage.states(), name, &mut deletes, bytes_max)? {
                return Err(FunctionError::new(format!(
                    "state `{name}` has too many entries to clear at once: remove single entries, \
                     use `fogfun state delete`, or raise `memory_bytes`"
                )));
            }
        }
        Ok(deletes)
    }

    /// Applies the state changes and removes them from `effects`.
    fn apply_state(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        deletes: EntriesToDelete,
        effects: &mut Effects,
    ) -> usize {
        let mut replaced_bytes = 0;
        let Instance { address, states, .. } = self.instances.at(at);
        let bytes_max = self.config.limits.sizes.value_bytes;
        states.delete(address, deletes);
        for mutation in effects.mutations.drain(..) {
            if let Some(downtime) = &mut self.downtime {
                downtime.note_written(address, &mutation);
            }
            self.large_states.note_change(now, address, &mutation, bytes_max, &mut self.outputs);
            replaced_bytes += states.apply(address, mutation, self.account.limit());
        }
        if states.is_dirty() {
            self.instances.touch(at);
        }
        replaced_bytes
    }

    #[inline]
    fn apply_timers(&mut self, now: Instant, sender: &Address, effects: &mut Effects) {
        let mut delayed = effects.delayed.drain(..).peekable();
        while let Some(effect) = delayed.next() {
            // Skip a cancel if the next effect has the same token. That effect replaces the timer anyway,
            // and can then be recognised as a postponement, whose commit may be deferred.
            let is_redundant = matches!(effect, DelayedEffect::Cancel { .. })
                && delayed.peek().is_some_and(|next| next.token() == effect.token());
            if !is_redundant {
                self.apply_delayed(now, sender, effect);
            }
        }
    }

    fn apply_delayed(&mut self, now: Instant, sender: &Address, effect: DelayedEffect) {
        match effect {
            DelayedEffect::Send { delay, message, token } => {
                let replaced = match &token {
                    Some(token) => self.timers.cancel(sender.id(), token, &mut self.epochs),
                    None => None,
                };
                let group = sender.key_group();
                // The function may have computed the delay from a clock that it read after `now`.
                let from = self.monitor.runtime().unwrap_or(now);
                let due = std::time::Duration::from_micros(from.as_micros()).saturating_add(delay);
                let due_ms = u64::try_from(due.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
                let due_ms = due_ms.min(DUE_MS_MAX);
                let key = TimerKey::new(due_ms, sender, self.storage.next_arrival(group));
                if let Some(live) = self.lifecycle.live_timers() {
                    live.on_timer(sender, &key, token.as_deref());
                }
                let cause = self.journal.causes.take_of_timer();
                let AddressedEnvelope { target, envelope } = AddressedEnvelope::caused_by(message, cause);
                let is_deferrable = replaced.is_some_and(|(old_ms, old)| {
                    is_postponed_early(now, old_ms, due_ms)
                        && old.target == target
                        && old.envelope.value == envelope.value
                });
                if !is_deferrable {
                    self.epochs.mark_dirty(now);
                }
                self.overtaking.on_timer(&key);
                self.timers.insert(key, DelayedMessage { target, envelope, token, persisted: Epoch(0) });
            }
            DelayedEffect::Cancel { token } => {
                if self.timers.cancel(sender.id(), &token, &mut self.epochs).is_some() {
                    self.epochs.mark_dirty(now);
                }
            }
        }
    }

    /// Records that the first message is consumed. The caller then removes it from the mailbox.
    pub(super) fn consume_first(&mut self, now: Instant, at: InstanceIndex) {
        let Instance { address, hash, mailbox, failures, .. } = self.instances.at(at);
        *failures = 0;
        let Some(WaitingMessage { envelope, .. }) = mailbox.in_memory().next() else {
            return;
        };
        if let Some(arrival) = mailbox.first_key() {
            self.epochs.delete(&key_of(address, arrival));
        }
        let may_leave_tombstone = mailbox.is_overtaking();
        if !self.config.suspects.is_empty() {
            let address_hash = *hash;
            let message_hash = envelope_hash(envelope);
            self.clear_suspect(now, address_hash, message_hash);
        }
        if may_leave_tombstone {
            self.instances.touch(at);
            self.epochs.add_dirty(MESSAGE_BYTES);
        }
        self.epochs.mark_deferrable(now);
    }

    /// Stops suspecting a message of crashing the process, once it was processed or became a dead letter. A
    /// later equal message is then invoked normally.
    pub(super) fn clear_suspect(&mut self, now: Instant, address_hash: u64, message_hash: u64) {
        let suspects = &mut self.config.suspects;
        let before = suspects.len();
        suspects
            .retain(|suspect| (suspect.address_hash, suspect.message_hash) != (address_hash, message_hash));
        if suspects.len() < before {
            self.epochs.mark_dirty(now);
            self.monitor.consumed(address_hash, message_hash);
        }
    }

    pub(super) fn fail(&mut self, now: Instant, at: InstanceIndex, error: &FunctionError) {
        if self.waits_for_limit(now, at) || self.waits_for_repair(now, at) {
            return;
        }
        let failure = Failure::new(error.to_string());
        self.context(now, at).0.record_failure(&failure);
        let instance = self.instances.at(at);
        instance.failures += 1;
        let failures = instance.failures;
        let is_operator_call = instance.mailbox.begins_with_operator_call();
        let address = instance.address.clone();
        if let Some(function) = instance.function {
            self.functions.counts(function).invocation_failures += 1;
        }
        if error.is_terminal() || is_operator_call || failures >= self.config.limits.attempts_max {
            self.give_up(now, at, failure);
            return;
        }
        let backoff = Backoff::configured(self.config.limits.backoff_min, self.config.limits.backoff_max);
        let wait = self.instances.backoff(failures, backoff);
        self.retry_after(now, at, wait);
        let wait_ms = wait.as_millis();
        let reason = format!("attempt {failures}: {error}; retrying in {wait_ms} ms");
        self.outputs.event(AlarmKind::InvocationFailed, EventText::from_address(&address, &reason));
        self.on_failing_message(now, at, &failure);
    }

    pub(crate) fn retry_after(&mut self, now: Instant, at: InstanceIndex, wait: Duration) {
        self.instances.retry_at(at, now + wait);
        self.park(at);
    }

    /// Makes a dead letter of an instance's first message, or of the continuation that it would run. If its
    /// function's dead letters are full and the module forbids drops, the message stays and is retried.
    pub(crate) fn give_up(&mut self, now: Instant, at: InstanceIndex, failure: Failure) {
        let reason = &failure.to_string();
        let instance = self.instances.at(at);
        let address = instance.address.clone();
        let attempts = instance.failures.max(1);
        if self.dead_letters.refuses(address.function_type()) && !instance.mailbox.begins_with_operator_call()
        {
            let wait_us = u64::try_from(self.config.limits.backoff_max.as_micros()).unwrap_or(u64::MAX / 4);
            self.retry_after(now, at, Duration::from_micros(wait_us));
            let reason = format!("{reason}; no room for dead letters: retry or drop some");
            self.outputs.event(AlarmKind::DeadLettersFull, EventText::from_address(&address, &reason));
            return;
        }
        if self.reject_continuation(now, at, &failure.cause) {
            return self.instances.queue_next(at);
        }

        self.context(now, at).0.record_dead_letter(reason);
        self.consume_first(now, at);
        if let Some(waiting) = self.instances.at(at).mailbox.pop()
            && !self.fail_built_in(now, &address, &waiting, reason)
        {
            let letter = self.connectors.moving().letter_of(&address, waiting.envelope);
            self.reply_with_failure(now, &address, &letter);
            self.dead_letter(
                now,
                &address,
                letter,
                DeadLetterReason { kind: DeadLetterKind::Failed, failure },
                attempts,
            );
        }
        self.instances.queue_next(at);
    }

    /// Suspends an address until storage is repaired if its key group is damaged, and returns whether it did.
    /// The address must have no call in flight.
    #[inline]
    pub(super) fn waits_for_repair(&mut self, now: Instant, at: InstanceIndex) -> bool {
        let group = self.instances.at(at).group;
        if self.storage.check_sound(group) {
            return false;
        }
        self.abandon_call(now, at);

        self.instances.set_status(at, SchedulingState::Damaged);
        true
    }

    /// Makes a message or record a dead letter. A question is rejected instead.
    pub(super) fn dead_letter(
        &mut self,
        now: Instant,
        target: &Address,
        letter: Envelope,
        reason: DeadLetterReason,
        attempts: u32,
    ) {
        // A crash may lose a record with QoS 0 anyway, and it leaves a skipped one in its mailbox.
        let has_qos_0 = letter.headers.as_ref().is_some_and(|headers| headers.text("qos") == Some("0"));
        let is_of_function = *target.function_type() != CONNECTOR_TYPE;
        if !(is_of_function && has_qos_0) && reason.kind != DeadLetterKind::Skipped {
            self.epochs.mark_dirty(now);
        }
        self.dead_letter_deferrably(now, target, letter, reason, attempts);
    }

    /// Makes a message or record a dead letter, without making the epoch awaited.
    pub(super) fn dead_letter_deferrably(
        &mut self,
        now: Instant,
        target: &Address,
        mut letter: Envelope,
        reason: DeadLetterReason,
        attempts: u32,
    ) {
        self.epochs.mark_deferrable(now);
        let DeadLetterReason { kind, failure: reason } = reason;
        if self.reject_question(now, target.key_group(), target, &letter, &reason) {
            return;
        }

        if let Some((_, value)) = rejection::split(&letter.value) {
            letter.value = value;
        }
        let dead =
            DeadLetter { letter, reason, kind: kind.as_str().into(), attempts, at_ms: now.as_millis() };
        self.dead_letters.add(target, &dead, &mut self.storage, &mut self.epochs, &mut self.outputs);
        self.release_displaced(now);
    }

    /// Makes a dead letter of the message that stands for a timer of an ended object.
    #[cold]
    fn keep_timer(
        &mut self,
        now: Instant,
        mut message: AddressedEnvelope,
        (letter, step): (TimerLetter, TypedValue),
    ) {
        let kind = if letter.is_quiet { DeadLetterKind::EndedTimer } else { DeadLetterKind::Failed };
        message.envelope.value = step;
        self.dead_letter(
            now,
            &message.target,
            message.envelope,
            DeadLetterReason::new(kind, letter.reason),
            0,
        );
    }
}

/// Loads the first message. Fails if it is unreadable, absent or a cancelled timer.
#[inline]
fn first_envelope<'m>(
    mailbox: &'m mut Mailbox,
    address: &Address,
    base: &impl BaseRead,
    page_bytes: usize,
) -> Result<&'m Envelope, InvocationOutcome> {
    if let Err(error) = mailbox.first(address, base, page_bytes) {
        return Err(InvocationOutcome::Failed(error.into()));
    }
    let Some(waiting) = mailbox.in_memory().next() else { return Err(InvocationOutcome::NothingWaits) };
    if mailbox.first_tag() == Some(TimerCancellationTag::Cancelled) {
        return Err(InvocationOutcome::Cancelled);
    }
    Ok(&waiting.envelope)
}

/// Whether a timer's postponement may be lost in a crash without harm. The postponement is about the interval
/// of the sensor that renews the timer, so this holds if the next reading will arrive well before the old due
/// time.
fn is_postponed_early(now: Instant, old_due_ms: u64, new_due_ms: u64) -> bool {
    let left_ms = old_due_ms.saturating_sub(now.as_millis());
    new_due_ms.checked_sub(old_due_ms).is_some_and(|moved_ms| left_ms >= moved_ms + DUE_SOON_MS)
}

/// A timer counts as due soon if it is due within this time (chosen: the longest `epoch_late_ms`, and a
/// restart).
const DUE_SOON_MS: u64 = 10_000;

/// The dead-letter reason for a message that crashed the process too often, and is not invoked again.
const POISON_REASON: &str =
    "it ended the process too often: an abort, no memory, or longer than invocation_max_ms";

/// Approximate bytes that applied effects take in memory and in the frame.
fn effects_bytes(effects: &Effects) -> usize {
    let of_value = |value: &TypedValue| value.typename.len() + value.bytes().len();
    let messages = effects.messages.iter().map(|message| MESSAGE_BYTES + of_value(&message.argument));
    let egress = effects.egress.iter().map(|record| MESSAGE_BYTES + of_value(&record.value));
    let operations = effects.operations.iter().map(|effect| 2 * MESSAGE_BYTES + of_value(&effect.request));
    let delayed = effects.delayed.iter().map(|effect| match effect {
        DelayedEffect::Send { message, .. } => 2 * MESSAGE_BYTES + of_value(&message.argument),
        DelayedEffect::Cancel { .. } => MESSAGE_BYTES,
    });
    let mutations = effects.mutations.iter().map(|mutation| match &mutation.change {
        Change::Put { subkey, value } => STATE_BYTES + subkey.len() + value.value.len(),
        Change::Delete { subkey } => STATE_BYTES + subkey.len(),
        Change::Clear => STATE_BYTES,
    });
    messages.chain(egress).chain(operations).chain(delayed).chain(mutations).sum()
}

/// Approximate bytes of a message in a mailbox, without its value.
const MESSAGE_BYTES: usize = size_of::<WaitingMessage>();
/// Approximate bytes of a changed state in a frame, without its value.
const STATE_BYTES: usize = 128;
