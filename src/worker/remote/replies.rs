//! Reads the reply of a remote function, or discards it.

use embassy_time::Duration;
use fogfun_core::admin::Counter;
use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::Effects;
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use fogfun_core::remote::extension::{
    BatchStop, SkipReason, StopCause, elapsed_us, skipped, skips, unread_answers,
};
use fogfun_core::remote::reply::{ReplyError, ReplyOutcome, apply_reply, read_result, results_by_message};
use fogfun_core::remote::size::AdaptiveBatchSize;
use fogfun_core::remote::specs::StateSpecs;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::question::ANSWER_TYPENAME;
use smol_str::SmolStr;

use super::batch::{CallPhase, CallProgress, ReceivedReply};
use super::methods::SkippedRecord;
use super::{RemoteCalls, RemoteType, SLOW_AFTER};
use crate::call_context::{ApplyError, CallContext, NextAction};
use crate::instances::{InstanceIndex, Instances};
use crate::journal_buffer::NextCallDetails;
use crate::large_states::StateSize;

/// The messages that a reply has handled. Their statistics are counted only once the reply's effects are
/// applied.
pub(crate) struct HandledMessages {
    pub(crate) messages: u32,
    /// The duration of the call.
    took: Duration,
    /// Set if the function handled only a part of the batch.
    stop: Option<BatchStop>,
    skipped: u32,
    /// The senders of the skipped messages that are late answers to the function's own requests.
    pub(crate) late_answers: Vec<Option<Address>>,
    /// The total of the id's states, if it is near its limit.
    pub(crate) large_total: Option<StateSize>,
    /// The records that the function skipped, as far as their method and reason are known.
    skipped_records: Vec<SkippedRecord>,
}

impl HandledMessages {
    /// Returns the skipped records that the node keeps as dead letters, each with its reason.
    pub(crate) fn take_kept_records(&mut self) -> impl Iterator<Item = (Envelope, SmolStr)> {
        let skipped = self.skipped_records.iter_mut();
        skipped.filter_map(|record| Some((record.kept.take()?, record.reason.clone())))
    }
}

impl RemoteCalls {
    /// Decodes a reply into effects, and returns the messages that they consume. If the reply declares
    /// missing states instead, registers them and queues the address again. A value whose type differs from
    /// the declared one may come from a new version of the function, which must then declare its states
    /// again.
    pub(crate) fn read_reply(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        received: &ReceivedReply,
        effects: &mut Effects,
    ) -> Result<Option<HandledMessages>, FunctionError> {
        let &ReceivedReply { ref body, unix_us, took } = received;
        let &mut CallProgress { function, envelopes, began, specs_version, .. } =
            self.calls.batch(context.index);
        let specs = &mut self.types[function.0].specs;
        let reply = context.collect(effects, |invocation| apply_reply(body, specs, invocation));

        if matches!(reply, Err(ReplyError::StateType { .. }))
            && !self.calls.batch(context.index).history.has_outdated_specs
        {
            self.calls.batch(context.index).history.has_outdated_specs = true;
            specs.outdate();
            self.free_reply(context.index);
            context.instances.requeue(context.index);
            return Ok(None);
        }

        match reply.map_err(|error| failure_of(&error))? {
            ReplyOutcome::Done => {
                let stop = BatchStop::read(body, envelopes)
                    .map_err(|error| FunctionError::new(error.to_string()))?;
                let handled = stop.as_ref().map_or(envelopes, |stop| stop.handled);
                let batch = self.calls.batch(context.index);
                let RemoteType { config, specs, .. } = &self.types[function.0];
                let large_total = batch.sizes.check_states(context, config, specs, effects)?;

                let skipped = skipped(body, handled);
                let skips = if skipped > 0 { skips(body, handled) } else { Vec::new() };
                let late_answers = late_answers(context, &skips);
                let skipped_records = self.note_methods(context, received, handled, &skips);

                effects.round_delays_up();
                context.check_tokens(effects)?;

                if context.would_record(effects) {
                    let specs = &self.types[function.0].specs;
                    let took_us = Some((context.now - began).as_micros());
                    let each_message = effects_by_message(context, body, specs, handled).unwrap_or_default();
                    *context.journal.next_call() = NextCallDetails {
                        unix_us,
                        elapsed_us: elapsed_us(body),
                        took_us,
                        each_message,
                        skips: skips.clone(),
                        unread: Vec::new(),
                    };
                }
                context.journal.next_call().unread = unread_answers(body);

                Ok(Some(HandledMessages {
                    messages: handled,
                    took,
                    stop,
                    skipped,
                    late_answers,
                    large_total,
                    skipped_records,
                }))
            }
            ReplyOutcome::Missing(missing) => {
                let new = specs.register(missing).map_err(|error| FunctionError::new(error.to_string()))?;
                if new == 0 && specs.version() == specs_version {
                    return Err(FunctionError::new("it asks for states that it was sent"));
                }

                self.free_reply(context.index);
                context.instances.requeue(context.index);
                self.states_known(function.0, context.instances);
                Ok(None)
            }
        }
    }

    /// Notes what a program's reply shows about the methods, while its messages are still in the mailbox.
    /// Returns the skipped records whose method and reason are known.
    fn note_methods(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        received: &ReceivedReply,
        handled: u32,
        skips: &[Option<SkipReason>],
    ) -> Vec<SkippedRecord> {
        let batch = self.calls.batch(context.index);
        let function = &mut self.types[batch.function.0];
        if !function.is_program() {
            return Vec::new();
        }
        let instance = &*context.instances.at(context.index);
        let messages =
            || instance.mailbox.in_memory().take(handled as usize).map(|waiting| &waiting.envelope);
        let skipped_records =
            function.methods.note_records(context.now, instance.address.id(), messages(), skips);
        function.methods.note_unused_attributes(&received.body);
        // Do not blame the method for time that the call waited for the program's start, or behind other
        // calls that are suspected of hanging it.
        if received.took >= SLOW_AFTER && batch.began >= function.serving_since && !batch.history.is_suspect()
        {
            function.methods.note_duration(messages(), received.took);
        }
        skipped_records
    }

    /// Continues after the worker has tried to apply a reply of `reply_bytes`.
    pub(crate) fn finish_reply(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        applied: Result<HandledMessages, ApplyError>,
        reply_bytes: usize,
    ) -> NextAction {
        // Discard the per-message effects that were kept for the journal. They remain if the reply was not
        // applied.
        context.journal.next_call().each_message.clear();

        match applied {
            Err(ApplyError::NoRoom(bytes)) => {
                let is_yielded = self.yield_reply(context.index, context.instances);
                NextAction::WaitForMemory(bytes + if is_yielded { reply_bytes } else { 0 })
            }
            // The reply's messages would exceed the limit on ids with waiting messages. Discard it and call
            // again later, because the replies of all addresses that wait for this reason could fill the
            // memory.
            Err(ApplyError::TooManyIds) => {
                self.discard_reply(context.index, context.instances);
                NextAction::WaitForFewerIds
            }
            Err(ApplyError::Failed(error)) => {
                self.free_reply(context.index);
                if let Some(reason) = context.storage.take_too_large() {
                    NextAction::WaitForLimit(reason)
                } else if error.is_terminal() {
                    self.refuse(context, error.to_string())
                } else {
                    self.fail(
                        context,
                        AttemptFailure::new(AttemptFailureKind::BadResponse, error.to_string()),
                    )
                }
            }
            Ok(mut handled) => {
                self.free_reply(context.index);
                if let Some(stop) = handled.stop.take() {
                    return self.stopped(context, handled, stop);
                }
                self.consumed(context, handled);
                NextAction::Nothing
            }
        }
    }

    fn consumed(&mut self, context: &mut CallContext<'_, impl BaseRead>, handled: HandledMessages) {
        let function = self.calls.batch(context.index).function;
        let envelopes = handled.messages;
        context.instances.queue_next(context.index);
        self.note_success(context, handled);
        self.finish_batch(context, envelopes);
        self.states_known(function.0, context.instances);
    }

    /// Continues after a partial reply. Its handled messages are consumed, so the failed one is the first.
    fn stopped(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        handled: HandledMessages,
        stop: BatchStop,
    ) -> NextAction {
        if stop.cause == StopCause::ClosedWindow {
            // The next batch is sized by the messages that ran, since it will probably end as early.
            context.instance().timed_size = AdaptiveBatchSize::default();
            self.consumed(context, handled);
            return NextAction::Nothing;
        }

        let function = self.calls.batch(context.index).function;
        self.states_known(function.0, context.instances);
        if stop.handled > 0 {
            self.note_success(context, handled);
            self.calls.batch(context.index).pass(stop.handled);
        }
        self.calls.batch(context.index).envelopes = 1;
        let instance = context.instance();
        instance.called_envelopes = 0;
        // Reset the batch size. Otherwise each of many bad messages would cost a request that carries all the
        // messages behind it.
        instance.timed_size = AdaptiveBatchSize::default();
        if stop.cause == StopCause::Rejection {
            self.reject(context, stop.error)
        } else {
            self.fail(context, AttemptFailure::raised(stop.error))
        }
    }

    /// Updates the counters, the batch sizes and the function's health after a call that handled at least one
    /// message.
    fn note_success(&mut self, context: &mut CallContext<'_, impl BaseRead>, handled: HandledMessages) {
        let HandledMessages { messages: envelopes, took, skipped, late_answers, skipped_records, .. } =
            handled;
        let function = self.calls.batch(context.index).function;
        for _ in &late_answers {
            context.outputs.count(Counter::AnswersLate);
        }
        for _ in late_answers.len()..skipped as usize {
            context.outputs.count(Counter::RecordsSkipped);
        }
        let remote = &mut self.types[function.0];
        for record in skipped_records {
            remote.methods.count_skipped(record);
        }
        let instance = context.instances.at(context.index);
        instance.timed_size.measured(envelopes, took.as_micros(), remote.config.transport.work_time_max());
        remote.size.fits(envelopes);
        remote.per_message_us = [remote.per_message_us[1], took.as_micros() / u64::from(envelopes.max(1))];
        if let Some(down_for) = remote.health.answered(context.now) {
            let breaker = remote.breaker;
            let name = format!("{} at {}", remote.name, self.breakers[breaker].url);
            self.report_up(&name, breaker, down_for, context.outputs);
        }
    }

    /// Discards an address's reply if another address already waits for memory, and returns whether it did.
    /// If all addresses kept their replies, they could deadlock. The address calls again when there is room.
    pub(crate) fn yield_reply(&mut self, index: InstanceIndex, instances: &mut Instances) -> bool {
        let yields = instances.awaited_bytes().is_some() && instances.at(index).called_envelopes > 0;
        if yields {
            self.discard_reply(index, instances);
        }
        yields
    }

    /// Resets a batch whose messages the operator has dropped. A call in flight will be ignored. The address
    /// stays in whichever queue it is in. At its next turn it finds no message, and only then releases its
    /// permit and memory, so the queues need no removal operation.
    pub(crate) fn drop_batch(&mut self, index: InstanceIndex, instances: &mut Instances) {
        let Some(batch) = self.calls.get_mut(index) else { return };
        batch.drop_messages();
        if !batch.is_in_flight() {
            self.discard_reply(index, instances);
        }
    }

    pub(super) fn discard_reply(&mut self, index: InstanceIndex, instances: &mut Instances) {
        self.calls.batch(index).envelopes = 0;
        instances.at(index).called_envelopes = 0;
        self.free_reply(index);
    }

    fn free_reply(&mut self, index: InstanceIndex) {
        let batch = self.calls.batch(index);
        if matches!(batch.phase, CallPhase::Replied { .. }) {
            batch.phase = CallPhase::Waiting;
        }
        self.calls.hold(index, 0);
    }
}

/// Returns the senders of the skipped messages that are answers to the function's own requests.
fn late_answers(
    context: &mut CallContext<'_, impl BaseRead>,
    skips: &[Option<SkipReason>],
) -> Vec<Option<Address>> {
    let mut senders = Vec::new();
    for (skip, waiting) in skips.iter().zip(context.instance().mailbox.in_memory()) {
        if skip.is_some() && waiting.envelope.value.typename == ANSWER_TYPENAME {
            senders.push(waiting.envelope.caller.clone());
        }
    }
    senders
}

fn failure_of(error: &ReplyError) -> FunctionError {
    let failure = FunctionError::new(error.to_string());
    if error.is_too_large() { failure.into_terminal() } else { failure }
}

/// Returns the effects of each message of a batch, if the reply keeps them apart.
fn effects_by_message(
    context: &mut CallContext<'_, impl BaseRead>,
    body: &[u8],
    specs: &StateSpecs,
    handled: u32,
) -> Option<Vec<Effects>> {
    if handled < 2 {
        return None;
    }
    let mut each = Vec::new();
    for result in results_by_message(body, handled)? {
        let mut effects = Effects::default();
        context.collect(&mut effects, |invocation| read_result(result, specs, invocation)).ok()?;
        effects.round_delays_up();
        each.push(effects);
    }
    Some(each)
}
