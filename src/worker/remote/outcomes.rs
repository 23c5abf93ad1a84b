//! Ends a call: measures it, tells the circuit breaker and the permits, and passes its reply or failure on.

use embassy_time::{Duration, Instant};
use fogfun_core::remote::call::{AttemptFailureKind, CallKind, CallNumber, CallOutcome};
use fogfun_core::remote::outcome::{AttemptResult, EncodedReply, judge};
use fogfun_core::state::base::BaseRead;

use super::batch::{CallPhase, CallProgress, ProbePurpose, ReceivedReply, RequestValidity};
use super::breaker::UrlHealthSignal;
use super::{RemoteCalls, SLOW_AFTER};
use crate::call_context::{CallContext, NextAction};
use crate::instances::InstanceIndex;
use crate::io::{QUICK_CALL, WorkerNote};
use crate::permits::CallRiskClass;

impl RemoteCalls {
    /// Returns the address of a call that has ended. [`handle_outcome`](Self::handle_outcome) follows.
    pub(crate) fn end_call(&mut self, number: CallNumber) -> InstanceIndex {
        self.calls.end(number.0)
    }

    pub(crate) fn handle_outcome(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        outcome: &CallOutcome,
    ) -> NextAction {
        self.resize_permits(context.index, outcome);
        let batch = self.calls.batch(context.index);
        let function = &self.types[batch.function.0];
        self.budget.end(function.breaker, batch.sizes.budget_bytes());
        if let CallOutcome::Failed { failure: AttemptFailureKind::Declined, .. } = outcome {
            return self.handle_declined(context);
        }

        let result = judge(outcome, &function.config.retry);
        let call = EndedCall::new(context.now, batch, &result);
        batch.history.note_call(batch.began, call.failure);
        call.measure(context);
        if call.took > QUICK_CALL && call.has_messages() {
            context.outputs.note(WorkerNote::SlowCall {
                function_type: function.name.clone(),
                messages: batch.envelopes,
                took: call.took,
                waiting_ids: function.permits.waiting(),
            });
        }

        let breaker = self.update_breaker(context, &call);
        self.update_permits(context, &call);
        self.release(context.now, breaker, context.instances);
        if call.validity == RequestValidity::Dropped {
            self.discard_reply(context.index, context.instances);
            return context.requeue();
        }
        if let Some(probe) = self.calls.batch(context.index).probe.take() {
            return self.handle_probe(context, probe, &result);
        }
        match result {
            Ok(reply) => self.keep_reply(context, &call, reply),
            Err(failure) => self.handle_failure(context, failure),
        }
    }

    /// Tells the circuit breaker what the call shows about its URL, and returns the breaker's index.
    fn update_breaker(&mut self, context: &mut CallContext<'_, impl BaseRead>, call: &EndedCall) -> usize {
        let breaker = self.types[self.calls.batch(context.index).function.0].breaker;
        let is_down = self.breakers[breaker].breaker.is_down().is_some();
        let ended = match call.failure {
            None
            | Some(
                AttemptFailureKind::Refused | AttemptFailureKind::TooLarge | AttemptFailureKind::BadResponse,
            ) => UrlHealthSignal::Answered,
            // The messages may have caused the failure. A probe will show whether they did.
            Some(AttemptFailureKind::Broken | AttemptFailureKind::Hung)
                if call.has_messages() && !is_down =>
            {
                UrlHealthSignal::Unused
            }
            Some(_) => UrlHealthSignal::Down,
        };
        self.leave_breaker(context, ended);
        if ended == UrlHealthSignal::Answered && call.has_messages() {
            self.breakers[breaker].answered = Some(context.now);
            self.calls.batch(context.index).waits_since = None;
        }
        breaker
    }

    /// Updates the function's quarantine for hung calls, and gives back the address's permit unless its next
    /// call needs it.
    fn update_permits(&mut self, context: &mut CallContext<'_, impl BaseRead>, call: &EndedCall) {
        if call.failure.is_some_and(AttemptFailureKind::is_timeout) && call.kind.timeout_replaces_process() {
            self.note_replacement(context);
        }
        let batch = self.calls.batch(context.index);
        match (call.failure, &batch.probe) {
            // The first address to time out is the likeliest cause. It keeps its permit, so that it retries
            // first and is the one that gets quarantined if it hangs the program again.
            (None, Some(ProbePurpose::Availability)) if batch.permit == Some(CallRiskClass::Suspect) => {}
            // After a hang, the address keeps its permit for the probe that follows. Otherwise the next
            // suspected call could hang the program during that probe.
            (Some(AttemptFailureKind::Hung), None) => self.note_hang(context),
            (None, None) => {
                self.note_reply(context);
                self.return_permit(context);
            }
            _ => self.return_permit(context),
        }
    }

    /// Keeps a reply until the address has its turn.
    fn keep_reply(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        call: &EndedCall,
        reply: EncodedReply,
    ) -> NextAction {
        let EncodedReply { body, unix_us } = reply;
        self.calls.hold(context.index, body.len());
        let batch = self.calls.batch(context.index);
        self.types[batch.function.0].reply_growth.note(&batch.sizes, body.len());
        let reply = ReceivedReply { body, unix_us, took: call.took };
        batch.phase = CallPhase::Replied { reply, is_outdated: call.validity == RequestValidity::Outdated };
        context.requeue()
    }
}

/// A call or a probe that has just ended.
struct EndedCall {
    /// How the call has failed, or `None` if it has a reply.
    failure: Option<AttemptFailureKind>,
    kind: CallKind,
    validity: RequestValidity,
    took: Duration,
}

impl EndedCall {
    fn new(now: Instant, batch: &CallProgress, result: &AttemptResult) -> Self {
        let CallPhase::InFlight(validity) = batch.phase else {
            unreachable!("only a call in flight has an outcome")
        };
        let failure = result.as_ref().err().map(|failure| failure.kind);
        Self { failure, kind: batch.call_kind(), validity, took: now - batch.began }
    }

    fn has_messages(&self) -> bool {
        self.kind != CallKind::Probe
    }

    /// Notes whether the address's call was quick or slow, and adds it to its function's latency and failure
    /// counts.
    fn measure(&self, context: &mut CallContext<'_, impl BaseRead>) {
        let is_reply = self.failure.is_none();
        let instance = context.instances.at(context.index);
        if instance.risk != CallRiskClass::Offender || is_reply && self.has_messages() {
            instance.risk = if is_reply && self.took < SLOW_AFTER {
                CallRiskClass::Quick
            } else {
                CallRiskClass::Unproven
            };
        }
        if !is_reply {
            instance.called_envelopes = 0;
        }
        if let Some(function) = instance.function {
            let counts = context.functions.counts(function);
            counts.remote_invocation_latency.observe(self.took.as_micros());
            counts.remote_invocation_failures += u64::from(!is_reply);
        }
    }
}
