//! Invokes embedded functions in helper processes (`--compute`): builds requests, and applies responses.
//!
//! ```text
//! queued ─→ held (too many calls) ─→ calling ─→ queued again, and then for each step of the response:
//!   invoked    its effects are applied, and its message is consumed
//!   failed     the message is retried, as after a failure on this worker
//!   needs      the next request carries that part of the state
//!   too long   the next request leaves more room
//! ```
//! Invariants:
//! - An address has at most one call. Its messages stay in the mailbox until their effects are applied.
//! - A response is discarded if memory is short, or if the operator has changed the state meanwhile.
//! - A request and the room for its response count against the memory account.
//! - A message that has crashed its helper [`CRASHES_MAX`] times becomes a dead letter.
//! - The worker itself invokes a message that needs more state, or has more effects, than a call may carry.

mod reads;

use std::collections::VecDeque;

use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::{AlarmKind, Counter, EventText};
use fogfun_core::compute::ComputeMode;
use fogfun_core::compute::cost::InvocationCost;
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::compute::request::HelperRequest;
use fogfun_core::compute::response::InvocationResult;
use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::Effects;
use fogfun_core::limits::{EFFECTS_BYTES_DEFAULT, Limit};
use fogfun_core::state::base::{BaseError, BaseRead};
use reads::{MessageReads, TypeReads};

use super::call_context::{CallContext, NextAction};
use super::call_table::CallTable;
use super::flows::entry;
use super::instances::{Instance, InstanceIndex, Instances, SchedulingState};
use super::io::ShellRequest;
use super::memory::{MemoryAccount, MemoryShare};
use super::{CRASHES_MAX, FunctionIndex};

#[derive(Default)]
pub(crate) struct OffloadedCalls {
    /// What the worker has learned about each function type, by [`FunctionIndex`].
    types: Vec<TypeProfile>,
    calls: CallTable<OffloadedCall>,
    /// Addresses that wait until there are fewer calls.
    held: VecDeque<InstanceIndex>,
}

#[derive(Default)]
struct TypeProfile {
    cost: InvocationCost,
    reads: TypeReads,
    /// The room to reserve for a helper process's response: twice the size of the largest recent one.
    response_bytes: usize,
}

/// An address's call, and what earlier calls have shown about its first message.
#[derive(Default)]
struct OffloadedCall {
    /// The arrival number of the first message.
    first: u64,
    /// The arrival number of the call's last message.
    last: u64,
    /// The wall-clock time that was sent to the helper process, in Unix milliseconds.
    wall_ms: u64,
    reads: MessageReads,
    /// The bytes to reserve for the response, because an earlier call showed that the first message's effects
    /// need them.
    response_bytes: usize,
    /// How often a helper process has exited during a call with the first message.
    ends: u64,
    /// Messages up to this arrival number were in a call whose helper exited. They are sent one at a time.
    suspects_until: u64,
    /// Whether the worker must invoke the first message itself.
    stays: bool,
    /// Whether the state has changed since the request was built.
    is_outdated: bool,
    outcome: Option<HelperOutcome>,
}

impl OffloadedCalls {
    /// Decides whether a helper invokes an address's first message.
    pub(super) fn sends_out(
        &mut self,
        mode: ComputeMode,
        index: InstanceIndex,
        function: FunctionIndex,
    ) -> bool {
        match self.calls.get(index) {
            Some(batch) if batch.stays => {
                self.calls.close(index);
                false
            }
            Some(_) => true,
            None => self.is_sent_out(mode, function),
        }
    }

    /// Whether new messages of a function type go to helpers.
    pub(super) fn is_sent_out(&self, mode: ComputeMode, function: FunctionIndex) -> bool {
        mode == ComputeMode::All || mode == ComputeMode::Auto && self.cost(function).is_high()
    }

    pub(super) fn cost(&self, function: FunctionIndex) -> InvocationCost {
        self.types.get(function.0).map(|learned| learned.cost).unwrap_or_default()
    }

    pub(super) fn observe(&mut self, function: FunctionIndex, took_us: u64) {
        entry(&mut self.types, function.0).cost.observe(took_us);
    }

    pub(super) fn held(&self) -> usize {
        self.held.len()
    }

    pub(super) fn calls(&self) -> &CallTable<impl Sized + use<>> {
        &self.calls
    }

    /// Whether the address's latest request to a helper reaches as far as this waiting message.
    pub(super) fn has_sent(&self, index: InstanceIndex, arrival: u64) -> bool {
        self.calls.get(index).is_some_and(|batch| arrival <= batch.last)
    }

    /// Discards the response to an address's current call, now or when it arrives.
    pub(super) fn discard_response(&mut self, index: InstanceIndex) {
        let Some(batch) = self.calls.get_mut(index) else { return };
        batch.is_outdated = true;
        if batch.outcome.take_if(|outcome| matches!(outcome, HelperOutcome::Returned(_))).is_some() {
            self.calls.hold(index, 0);
        }
    }

    pub(super) fn handle_outcome(&mut self, number: u64, outcome: HelperOutcome, instances: &mut Instances) {
        let index = self.calls.end(number);
        self.calls
            .hold(index, if let HelperOutcome::Returned(response) = &outcome { response.len() } else { 0 });
        let batch = self.calls.batch(index);
        batch.outcome = Some(outcome);
        if batch.is_outdated {
            self.discard_response(index);
        }
        instances.requeue(index);
        // If no call is in flight, release all held addresses. A released address may make no call, and then
        // no answer would arrive to release the next one.
        self.release(if self.calls.in_flight() == 0 { usize::MAX } else { 1 }, instances);
    }

    /// Creates the address's batch if it has none, and takes the outcome of its call, if that has ended.
    pub(super) fn begin_turn(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
    ) -> Result<Option<HelperOutcome>, BaseError> {
        let outcome = self.calls.open(context.index, OffloadedCall::default).outcome.take();
        self.calls.hold(context.index, 0);
        self.load_first(context).map(|()| outcome)
    }

    /// Ends an address's turn. Its batch is discarded, unless a call is in flight or the batch holds
    /// information that the next call with the first message needs.
    pub(super) fn end_turn(&mut self, index: InstanceIndex, instance: &Instance) {
        let knows =
            |it: &OffloadedCall| it.ends > 0 || it.response_bytes > 0 || !it.reads.is_empty() || it.stays;
        let is_needed =
            instance.status() == SchedulingState::Calling || self.calls.get(index).is_some_and(knows);
        if instance.mailbox.is_empty() || !is_needed {
            self.calls.close(index);
        }
    }

    pub(super) fn abandon(&mut self, index: InstanceIndex, instances: &mut Instances) {
        self.calls.close(index);
        self.release(1, instances);
    }

    /// Returns whether the address may call now, and otherwise holds it until there are fewer calls.
    pub(super) fn admit(&mut self, context: &mut CallContext<'_, impl BaseRead>) -> bool {
        let may_call = self.may_call(context.account);
        if !may_call {
            self.held.push_back(context.index);
            context.instances.set_status(context.index, SchedulingState::Held);
        }
        may_call
    }

    pub(super) fn call(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        request: Vec<u8>,
        bytes: usize,
    ) {
        let number = self.calls.begin(context.index, bytes);
        context.instances.set_status(context.index, SchedulingState::Calling);
        context.outputs.request(ShellRequest::Compute { number, request });
        self.release(usize::from(self.may_call(context.account)), context.instances);
    }

    /// Updates the function's usual response size with a helper process's response of `bytes`. Returns the
    /// arrival number of the call's last message.
    pub(super) fn begin_response(
        &mut self,
        index: InstanceIndex,
        function: FunctionIndex,
        bytes: usize,
    ) -> u64 {
        let usual = &mut entry(&mut self.types, function.0).response_bytes;
        *usual = (*usual - *usual / 16).max(2 * bytes);
        self.calls.batch(index).last
    }

    /// Whether the address still has a message with an arrival number up to `last`.
    pub(super) fn has_message_until(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        last: u64,
    ) -> bool {
        self.calls.batch(context.index).first <= last && !context.instance().mailbox.is_empty()
    }

    /// Handles what a helper process reports for the address's first message: its effects, an error, or what
    /// it needs to proceed. Returns whether `effects` was filled.
    pub(super) fn read_step(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        function: FunctionIndex,
        step: InvocationResult,
        effects: &mut Effects,
    ) -> Result<bool, FunctionError> {
        let learned = entry(&mut self.types, function.0);
        let batch = self.calls.batch(context.index);
        match step {
            InvocationResult::Invoked(took_us, list) => {
                learned.cost.observe(took_us);
                context.journal.next_call().took_us = Some(took_us);
                context.journal.next_call().unix_us = Some(batch.wall_ms * 1000);
                context.collect(effects, |invocation| {
                    list.iter().try_for_each(|effect| effect.replay(invocation))
                })?;
                return context.check_tokens(effects).map(|()| true);
            }
            InvocationResult::Failed(text) => return Err(FunctionError::new(text)),
            InvocationResult::Rejected(text) => return Err(FunctionError::terminal(text)),
            InvocationResult::Needs(read) if learned.reads.learn(&read) => {}
            InvocationResult::Needs(read) => batch.reads.add(read),
            InvocationResult::TooLong(bytes) => {
                batch.response_bytes = bytes.saturating_add(bytes / 4);
                learned.response_bytes = batch.response_bytes;
            }
        }
        Ok(false)
    }

    /// Brings an address's first message into memory, since it may have been spilled during the call.
    pub(super) fn load_first(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
    ) -> Result<(), BaseError> {
        let Instance { address, mailbox, .. } = context.instances.at(context.index);
        if let Some(first) = mailbox.first(address, context.storage.base(), context.account.page_bytes())? {
            self.calls.batch(context.index).advance(first.arrival);
        }
        Ok(())
    }

    /// Returns the encoded request and the memory that its call takes, or `None` if that is too much.
    pub(super) fn build_request(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        function: FunctionIndex,
        wall_ms: u64,
    ) -> Result<Option<(Vec<u8>, usize)>, BaseError> {
        let account = context.account;
        let config = context.config;
        let Instance { address, mailbox, states, .. } = context.instances.at(context.index);
        let learned = entry(&mut self.types, function.0);
        let batch = self.calls.batch(context.index);
        batch.wall_ms = wall_ms;

        let bytes_max = config.limits.sizes.effects_bytes.min(EFFECTS_BYTES_DEFAULT);
        let usual = learned
            .response_bytes
            .min(account.share(MemoryShare::Call).min(bytes_max) / 4)
            .max(RESPONSE_BYTES_MIN);
        let now_ms = context.now.as_millis();
        let room = usual.max(batch.response_bytes);
        let mut request = HelperRequest::new(address, now_ms, wall_ms, room);
        request.sizes = config.limits.sizes;
        request.features = Some(context.features.0);

        let mut bytes = 0;
        for waiting in mailbox.batch().take(if batch.ends > 0 { 1 } else { learned.cost.batch() }) {
            request.add_message(&waiting.envelope);
            batch.last = waiting.arrival;
            bytes += waiting.memory_bytes();
            if bytes >= account.page_bytes() {
                break;
            }
        }
        batch.is_outdated = false;

        let mut view = context.storage.view(address, states, now_ms, config.limits.sizes);
        learned.reads.copy(&mut view, &mut request)?;
        if !batch.reads.copy(&mut view, &mut request, bytes_max / 2)? {
            return Ok(None);
        }

        let request = request.encode();
        let bytes = request.len().saturating_add(room);
        Ok((bytes <= bytes_max).then_some((request, bytes)))
    }

    /// Makes this worker invoke the first message itself, unless that message is known to have crashed a
    /// helper. A single crash proves nothing, because another message in the same call may have caused it.
    pub(super) fn keep_here(&mut self, context: &mut CallContext<'_, impl BaseRead>) -> NextAction {
        if self.calls.batch(context.index).ends > 1 {
            return self.blame_for_end(context, "it is too large for another attempt");
        }
        context.outputs.count(Counter::TooLargeForHelper);
        self.calls.batch(context.index).stays = true;
        context.requeue()
    }

    /// Counts a helper's crash against every message of its call. After too many crashes, the first message
    /// becomes a dead letter.
    pub(super) fn blame_for_end(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        why: &str,
    ) -> NextAction {
        let batch = self.calls.batch(context.index);
        batch.ends += 1;
        batch.suspects_until = batch.suspects_until.max(batch.last);
        let ends = batch.ends;
        let address = context.instance().address.clone();
        let reason = format!("the helper process exited during attempt {ends}: {why}");
        context.outputs.event(AlarmKind::HelperEnded, EventText::from_address(&address, &reason));
        if context.instance().mailbox.begins_with_operator_call() {
            let reason = Failure::new(reason);
            context.record_failure(&reason);
            return NextAction::GiveUp(reason);
        }
        if ends < CRASHES_MAX {
            return context.requeue();
        }
        let reason = Failure::new(format!("it ended its helper process {ends} times: {why}"));
        context.record_failure(&reason);
        context.instance().failures = u32::try_from(ends).unwrap_or(u32::MAX);
        NextAction::GiveUp(reason)
    }

    fn may_call(&self, account: &MemoryAccount) -> bool {
        let calls = self.calls.in_flight();
        let bytes = self.calls.memory_bytes();
        calls == 0 || calls < CALLS_MAX.get() && bytes < account.share(MemoryShare::Call)
    }

    fn release(&mut self, count: usize, instances: &mut Instances) {
        self.held.drain(..count.min(self.held.len())).for_each(|index| instances.requeue(index));
    }
}

impl OffloadedCall {
    /// If the mailbox has a new first message, with the arrival number `first`, forgets what earlier calls
    /// showed about the previous one.
    fn advance(&mut self, first: u64) {
        if self.first != first {
            let suspects_until = self.suspects_until;
            let ends = u64::from(first <= self.suspects_until);
            *self = Self { first, suspects_until, ends, ..Self::default() };
        }
    }
}

/// The most calls to helper processes that one worker has in flight: enough to keep seven boards with four
/// cores each busy.
const CALLS_MAX: Limit<usize> = Limit { real: 256, tiny: 4 };
/// The fewest bytes reserved for a helper process's response. It holds the effects of about five small
/// invocations.
const RESPONSE_BYTES_MIN: usize = 1024;
