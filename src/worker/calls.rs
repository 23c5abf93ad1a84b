//! Runs the addresses whose function is remote or invoked by a helper process. The code for that kind of call
//! performs one step, and the worker carries out the action that the step returns.

use embassy_time::Instant;
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::admin::sentences::skip_cause;
use fogfun_core::compute::message::HelperOutcome;
use fogfun_core::compute::response::steps;
use fogfun_core::connector::DeadLetterReason;
use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::Effects;
use fogfun_core::remote::call::{CallNumber, CallOutcome};
use fogfun_core::state::base::BaseRead;

use super::call_context::{ApplyError, CallContext, NextAction};
use super::functions::RemoteIndex;
use super::instances::{InstanceIndex, SchedulingState};
use super::offload::OffloadedCalls;
use super::remote::{HandledMessages, RemoteCalls};
use super::{FunctionIndex, InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Applies the reply of a remote function if there is one, or else makes a call.
    #[inline(never)]
    pub(super) fn run_remote(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        function: RemoteIndex,
        effects: &mut Effects,
    ) {
        self.quick_calls.remove(&index);
        let next = if let Some(reply) = self.remote.reply(now, index, function, &mut self.instances) {
            let (context, remote, _) = &mut self.context(now, index);
            let applied = match remote.read_reply(context, &reply, effects) {
                Ok(Some(handled)) => self.apply_reply(now, index, handled, effects),
                Ok(None) => return,
                Err(error) => Err(ApplyError::Failed(error)),
            };
            let (context, remote, _) = &mut self.context(now, index);
            remote.finish_reply(context, applied, reply.body.len())
        } else if self.instances.at(index).mailbox.is_repeat_forbidden() {
            self.refuse_repeat(now, index)
        } else {
            self.join_undeclared_steps(now, index, function);
            let room = self.room_for_effects();
            let (context, remote, _) = &mut self.context(now, index);
            remote.call(context, room)
        };
        if self.remote.is_quick_call(index) {
            self.quick_calls.insert(index);
        }
        self.proceed(now, index, next);
        self.park(index);
    }

    fn apply_reply(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        mut handled: HandledMessages,
        effects: &mut Effects,
    ) -> Result<HandledMessages, ApplyError> {
        // If the function failed at the batch's first message, the reply has no effects to apply.
        if handled.messages > 0 {
            self.apply(now, index, handled.messages, effects)?;
            let address = &self.instances.at(index).address;
            self.large_states.note_total(now, address, handled.large_total.take(), &mut self.outputs);
        }
        for asked in handled.late_answers.iter().flatten() {
            self.late_answers.note(now, asked);
        }
        self.keep_skipped_records(now, index, &mut handled);
        Ok(handled)
    }

    fn keep_skipped_records(&mut self, now: Instant, index: InstanceIndex, handled: &mut HandledMessages) {
        for (record, reason) in handled.take_kept_records() {
            let address = self.instances.at(index).address.clone();
            // Strip the topic from the reason, because a dead letter shows its topic separately.
            let reason = DeadLetterReason::new(DeadLetterKind::Skipped, skip_cause(&reason, record.topic()));
            self.dead_letter(now, &address, record, reason, 1);
        }
    }

    pub(super) fn handle_called(&mut self, now: Instant, number: CallNumber, outcome: &CallOutcome) {
        let index = self.remote.end_call(number);
        let (context, remote, _) = &mut self.context(now, index);
        let next = remote.handle_outcome(context, outcome);
        self.proceed(now, index, next);
        if self.instances.at(index).status() != SchedulingState::Queued {
            self.quick_calls.remove(&index);
        }
    }

    /// Runs an address whose function is invoked in a helper process: handles the outcome of its last call if
    /// there is one, or else makes a call.
    #[inline(never)]
    pub(super) fn run_in_helper(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        function: FunctionIndex,
        effects: &mut Effects,
    ) {
        let (context, _, offload) = &mut self.context(now, index);
        let next = match offload.begin_turn(context) {
            Ok(Some(HelperOutcome::Returned(response))) => {
                self.apply_response(now, index, function, &response, effects)
            }
            Ok(Some(HelperOutcome::Ended(why))) => Ok(offload.blame_for_end(context, &why)),
            Ok(None) if context.instance().mailbox.is_repeat_forbidden() => {
                Ok(self.refuse_repeat(now, index))
            }
            Ok(None) => self.call_helper(now, index, function),
            Err(error) => Err(error.into()),
        };
        match next {
            Ok(next) => self.proceed(now, index, next),
            Err(error) => self.fail(now, index, &error),
        }
        self.instances.touch_if_dirty(index);
        self.offload.end_turn(index, self.instances.at(index));
    }

    fn call_helper(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        function: FunctionIndex,
    ) -> Result<NextAction, FunctionError> {
        let wall_ms = self.monitor.wall_ms_of_call(now);
        let (context, _, offload) = &mut self.context(now, index);
        if !offload.admit(context) {
            return Ok(NextAction::Nothing);
        }
        let Some((request, bytes)) = offload.build_request(context, function, wall_ms)? else {
            return Ok(offload.keep_here(context));
        };
        if !self.fits(bytes) {
            return Ok(NextAction::WaitForMemory(bytes));
        }
        let (context, _, offload) = &mut self.context(now, index);
        offload.call(context, request, bytes);
        Ok(NextAction::Nothing)
    }

    /// Applies a helper process's response, one invocation at a time, and schedules the address again. An
    /// error belongs to the message that is then first in the mailbox.
    fn apply_response(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        function: FunctionIndex,
        response: &[u8],
        effects: &mut Effects,
    ) -> Result<NextAction, FunctionError> {
        let last = self.offload.begin_response(index, function, response.len());
        for step in steps(response) {
            let (context, _, offload) = &mut self.context(now, index);
            if !offload.has_message_until(context, last) {
                break;
            }
            if offload.read_step(context, function, step, effects)? {
                self.note_if_late(now, index, effects);
                match self.apply(now, index, 1, effects) {
                    Ok(()) => {}
                    Err(ApplyError::Failed(error)) => return Err(error),
                    Err(ApplyError::NoRoom(bytes)) => return Ok(NextAction::WaitForMemory(bytes)),
                    Err(ApplyError::TooManyIds) => return Ok(NextAction::WaitForFewerIds),
                }
                let (context, _, offload) = &mut self.context(now, index);
                offload.load_first(context)?;
            }
        }
        self.instances.queue_next(index);
        Ok(NextAction::Nothing)
    }

    /// Discards an address's call that is being prepared or already has its reply, so that other addresses
    /// can call.
    pub(super) fn abandon_call(&mut self, now: Instant, index: InstanceIndex) {
        let (context, remote, offload) = &mut self.context(now, index);
        remote.abandon(context);
        offload.abandon(index, context.instances);
    }

    fn proceed(&mut self, now: Instant, index: InstanceIndex, next: NextAction) {
        match next {
            NextAction::Nothing => {}
            NextAction::Retry(wait) => {
                self.retry_after(now, index, wait);
                if let Some(error) = self.remote.error_of(index) {
                    self.on_failing_message(now, index, &error);
                }
            }
            NextAction::RetryTooLarge(wait, reason) => {
                self.too_large.insert(index, reason);
                self.retry_after(now, index, wait);
            }
            NextAction::WaitForMemory(bytes) => self.wait_for_memory(index, bytes),
            NextAction::WaitForFewerIds => self.wait_for_fewer_ids(index),
            NextAction::WaitForRepair => _ = self.waits_for_repair(now, index),
            NextAction::WaitForLimit(reason) => self.wait_for_limit(now, index, reason),
            NextAction::GiveUp(reason) => self.give_up(now, index, reason),
        }
    }

    pub(super) fn context(
        &mut self,
        now: Instant,
        index: InstanceIndex,
    ) -> (CallContext<'_, B>, &mut RemoteCalls, &mut OffloadedCalls) {
        let features = self.connectors.features();
        let Self {
            config, account, instances, storage, timers, functions, journal, monitor, outputs, ..
        } = self;
        let context = CallContext {
            now,
            index,
            config,
            account,
            instances,
            storage,
            timers,
            functions,
            journal,
            monitor,
            outputs,
            features,
        };
        (context, &mut self.remote, &mut self.offload)
    }
}
