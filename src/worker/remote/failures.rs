//! Handles failed requests: their messages wait, are sent in smaller batches, or become dead letters.
//!
//! [`blame`] decides whether a message or the endpoint caused a failure. It can blame a harmless message: see
//! `LONE_FAILURE_FACTOR` and `Health::gives_one_up`.

use std::sync::Arc;

use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::backoff::{Backoff, ticks};
use fogfun_core::remote::blame::{self, CallerKind, FailureCause};
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use fogfun_core::remote::config::{EndpointConfig, OnFailure};
use fogfun_core::remote::outcome::AttemptResult;
use fogfun_core::state::base::BaseRead;

use super::RemoteCalls;
use super::batch::ProbePurpose;
use super::history::{CrashSuspicion, FailedCall};
use crate::call_context::{CallContext, NextAction};
use crate::permits::CallRiskClass;
use crate::quarantine::HungCall;

impl RemoteCalls {
    /// Decides what follows a failed call that had messages.
    pub(super) fn handle_failure(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        failure: AttemptFailure,
    ) -> NextAction {
        let batch = self.calls.batch(context.index);
        match failure.kind {
            AttemptFailureKind::Unreachable => self.retry_while_down(context, &failure.text),
            AttemptFailureKind::Declined => unreachable!("a declined call is no failure"),
            AttemptFailureKind::Refused => self.wait_for_proxy(context, &failure.text),
            AttemptFailureKind::TimedOut if context.instance().mailbox.begins_with_operator_call() => {
                self.fail(context, failure)
            }
            AttemptFailureKind::TimedOut => {
                batch.history.suspect();
                self.halve(context, &failure.text)
            }
            AttemptFailureKind::Broken => {
                // The call has crashed its program, so the supervisor must run it separately from other
                // calls.
                if self.types[batch.function.0].is_program() {
                    batch.history.suspect();
                }
                self.fail(context, failure)
            }
            AttemptFailureKind::Hung | AttemptFailureKind::BadResponse => self.fail(context, failure),
            AttemptFailureKind::TooLarge => self.ask_for_less(context, &failure.text),
        }
    }

    /// The endpoint is down: schedules a retry of the same request.
    fn retry_while_down(&mut self, context: &mut CallContext<'_, impl BaseRead>, text: &str) -> NextAction {
        self.hand_on_learning(context);
        let (policy, failed) = self.record_failure(context, Failure::new(text));
        let text = event_text(context, &failed, "");
        context.outputs.event(AlarmKind::EndpointDown, text);
        self.try_again(context, &policy)
    }

    /// A proxy has refused the request, perhaps for the size of its batch. No message is at fault.
    fn wait_for_proxy(&mut self, context: &mut CallContext<'_, impl BaseRead>, text: &str) -> NextAction {
        let next = self.halve(context, text);
        let batch = self.calls.batch(context.index);
        batch.history.refused.clone_from(&self.breakers[self.types[batch.function.0].breaker].last_call);
        next
    }

    /// After a timeout, schedules a retry with half of the request's messages. If that times out too, a local
    /// program gets the messages one by one, because its calls are cheap and each timeout may stop all its
    /// functions.
    fn halve(&mut self, context: &mut CallContext<'_, impl BaseRead>, text: &str) -> NextAction {
        let batch = self.calls.batch(context.index);
        if batch.envelopes == 1 {
            return self.retry_while_down(context, text);
        }
        let is_program = self.types[batch.function.0].is_program();
        let envelopes = std::mem::take(&mut batch.envelopes);
        let fewer = if is_program && batch.split.now().is_some() { 1 } else { envelopes / 2 };
        batch.split.begin(envelopes, fewer);
        self.retry_while_down(context, &format!("{text}; retrying {envelopes} messages, {fewer} at a time"))
    }

    /// Handles the timeout of a probe or of a single suspected message, after which the node restarts the
    /// program. The suspected message is then made to wait before its next attempt.
    pub(super) fn note_replacement(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let batch = self.calls.batch(context.index);
        let function = &mut self.types[batch.function.0];
        if function.is_program() && batch.history.is_suspect() {
            batch.history.suspicion = CrashSuspicion::PrimeSuspect;
            function.permits.quarantine.replaced(ticks(function.config.transport.work_time_max()));
        }
    }

    /// Notes that a call hung its program, which may put the address or the whole function into quarantine.
    pub(super) fn note_hang(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let batch = self.calls.batch(context.index);
        let function = &mut self.types[batch.function.0];
        let workers = u32::try_from(context.config.placement.worker_count()).unwrap_or(u32::MAX);
        let timeout = function.config.transport.work_time_max().saturating_mul(workers);
        let hang = HungCall {
            is_first_of_message: batch.history.blamed_attempts == 0,
            is_of_offender: batch.permit == Some(CallRiskClass::Offender),
            timeout: ticks(timeout),
        };
        function.permits.quarantine.hung(hang);
        if function.permits.quarantine.covers_all() {
            function.health.fails_for_all(context.now);
        }
    }

    pub(super) fn note_reply(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let batch = self.calls.batch(context.index);
        let function = batch.function;
        let is_offender = batch.permit == Some(CallRiskClass::Offender);
        self.types[function.0].permits.quarantine.answered(is_offender);
    }

    /// Decides who caused a failed call. If the function has answered other addresses meanwhile, the messages
    /// are blamed. Otherwise a probe (a request without messages) tests the endpoint. An operator's call is
    /// given up whatever the cause, because its method may have run.
    pub(super) fn fail(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        failure: AttemptFailure,
    ) -> NextAction {
        self.hand_on_learning(context);
        if context.instance().mailbox.begins_with_operator_call() {
            self.return_permit(context);
            return self.reject(context, failure.value());
        }
        self.notice_outage(context, &failure);

        let batch = self.calls.batch(context.index);
        if self.types[batch.function.0].health.has_answered_since(batch.began) {
            self.return_permit(context);
            self.blame(context, &failure)
        } else {
            batch.probe = Some(ProbePurpose::CauseOf(failure));
            context.requeue()
        }
    }

    pub(super) fn handle_probe(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        probe: ProbePurpose,
        result: &AttemptResult,
    ) -> NextAction {
        let ProbePurpose::CauseOf(failure) = probe else {
            return match result {
                Err(lost) if lost.kind.is_down() || lost.kind == AttemptFailureKind::Broken => {
                    self.retry_while_down(context, &lost.text)
                }
                _ => context.requeue(),
            };
        };
        match (CallerKind::Node.fault(failure.kind, result), result) {
            (FailureCause::Endpoint, Err(lost)) => {
                self.calls.batch(context.index).probe = Some(ProbePurpose::CauseOf(failure));
                self.retry_while_down(context, &lost.text)
            }
            (FailureCause::Function, _) => self.blame_endpoint(context, &failure),
            _ => self.blame(context, &failure),
        }
    }

    /// Blames the messages for exceeding a size limit. No probe is needed, because the function has answered.
    pub(super) fn refuse(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        reason: String,
    ) -> NextAction {
        self.hand_on_learning(context);
        if context.instance().mailbox.begins_with_operator_call() {
            return self.reject(context, Failure::new(reason));
        }
        self.blame(context, &AttemptFailure::new(AttemptFailureKind::TooLarge, reason))
    }

    /// The reply was too long. Repeats the call with more room, or else reduces the batch size for all
    /// addresses of the function.
    fn ask_for_less(&mut self, context: &mut CallContext<'_, impl BaseRead>, reason: &str) -> NextAction {
        let batch = self.calls.batch(context.index);
        let config = &self.types[batch.function.0].config;
        let sizes = &context.config.limits.sizes;
        if batch.sizes.widen(config.body_bytes_max(sizes)) {
            return context.requeue();
        }
        if batch.envelopes == 1 {
            let remedy = config.body_remedy(sizes);
            let reason =
                format!("{reason}. {remedy}. Or split the work, so that one call sends and stores less");
            return self.refuse(context, reason);
        }
        let size = &mut self.types[batch.function.0].size;
        size.too_long(batch.envelopes);
        let envelopes = std::mem::take(&mut batch.envelopes);
        let fewer = size.now();
        let (_, failed) = self.record_failure(context, Failure::new(reason));
        let consequence =
            format!("; {envelopes} messages were too many for one request, now sending {fewer} at a time");
        let text = event_text(context, &failed, &consequence);
        context.outputs.event(AlarmKind::BatchFailed, text);
        context.requeue()
    }

    /// The messages caused the failure. A batch is split into single messages; a single message is retried,
    /// and finally becomes a dead letter.
    pub(super) fn blame(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        failure: &AttemptFailure,
    ) -> NextAction {
        if !context.storage.check_sound(context.instances.at(context.index).group) {
            return NextAction::WaitForRepair;
        }

        if let Some(function) = context.instance().function {
            context.functions.counts(function).invocation_failures += 1;
        }
        let (policy, mut failed) = self.record_failure(context, failure.value());
        let batch = self.calls.batch(context.index);
        batch.history.note_failed_attempt(context.now);

        if batch.envelopes > 1 {
            batch.split.begin(batch.envelopes, 1);
            batch.envelopes = 0;
            let text = event_text(context, &failed, "; retrying its messages one by one");
            context.outputs.event(AlarmKind::BatchFailed, text);
            return context.requeue();
        }

        batch.history.blamed_attempts = batch.history.blamed_attempts.saturating_add(1);
        if failure.kind.has_response() {
            batch.history.error = Some(failed.failure.clone());
        } else if let Some(error) = &batch.history.error {
            // Another address may have crashed the endpoint, so also report the error of this message's
            // earlier attempt.
            failed.failure.cause += &format!("; an earlier attempt: {error}");
        }

        let is_too_large = failure.kind == AttemptFailureKind::TooLarge;
        let is_last = is_too_large
            || batch.history.blamed_attempts >= CallerKind::Node.attempts_max(failure.kind, &policy.retry);
        if !is_last || policy.on_failure == OnFailure::Block {
            let text = event_text(context, &failed, "");
            context.outputs.event(AlarmKind::InvocationFailed, text);
            match self.try_again(context, &policy) {
                NextAction::Retry(wait) if is_too_large => {
                    NextAction::RetryTooLarge(wait, failure.text.clone())
                }
                next => next,
            }
        } else if !is_too_large && self.fails_for_all(context) {
            self.calls.batch(context.index).history.blamed_attempts = 0;
            self.wait_for_function(context, &policy, &failed)
        } else {
            let instance = context.instances.at(context.index);
            instance.failures += 1;
            if failure.kind == AttemptFailureKind::Hung {
                instance.risk = CallRiskClass::Offender;
            }
            self.finish_batch(context, 1);
            NextAction::GiveUp(failed.into_failure())
        }
    }

    /// Gives up the first message whatever `retry` and `onFailure` say, because the function has rejected
    /// it, or because it is an operator's call.
    pub(super) fn reject(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        reason: Failure,
    ) -> NextAction {
        if !context.storage.check_sound(context.instances.at(context.index).group) {
            return NextAction::WaitForRepair;
        }
        if let Some(function) = context.instance().function {
            context.functions.counts(function).invocation_failures += 1;
        }
        let (_, failed) = self.record_failure(context, reason);
        let instance = context.instance();
        instance.failures = instance.failures.saturating_add(1).min(FAILURES_COUNTED_MAX);
        self.finish_batch(context, 1);
        NextAction::GiveUp(failed.into_failure())
    }

    /// Handles a failed call whose probe failed too: the endpoint is presumed at fault, and the batch is
    /// retried unchanged. After `LONE_FAILURE_FACTOR * attempts_max` failures the messages are blamed, unless
    /// another address fails too.
    fn blame_endpoint(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        failure: &AttemptFailure,
    ) -> NextAction {
        let batch = self.calls.batch(context.index);
        batch.history.note_failed_attempt(context.now);
        let failed_attempts = batch.history.failed_attempts;
        let (policy, failed) = self.record_failure(context, failure.value());
        if failed_attempts > LONE_FAILURE_FACTOR * policy.retry.attempts_max && !self.others_fail(context) {
            self.blame(context, &AttemptFailure::raised(failure.value()))
        } else {
            self.wait_for_function(context, &policy, &failed)
        }
    }

    /// Notes that the function fails for all addresses, once no call has succeeded for as long as the retries
    /// of one message take. The calls and probes of many addresses wait for each other, so it may take
    /// minutes until one of them has used up its attempts. Until then, `status` would be silent and no
    /// standby would take over.
    fn notice_outage(&mut self, context: &mut CallContext<'_, impl BaseRead>, failure: &AttemptFailure) {
        let batch = self.calls.batch(context.index);
        let function = &mut self.types[batch.function.0];
        if failure.kind != AttemptFailureKind::BadResponse || function.config.on_failure == OnFailure::Block {
            return;
        }

        let retry = &function.config.retry;
        let retries_take =
            Backoff::configured(retry.backoff_first, retry.backoff_max).total(retry.attempts_max);
        let failing_for = function.health.failed(context.now, batch.began, context.instance().hash);
        if failing_for.is_some_and(|time| time > retries_take) {
            function.health.fails_for_all(context.now);
            function.last_failure = Some(Failure { traceback: None, ..failure.value() });
        }
    }

    /// Whether the function itself seems broken: another address fails too, and no address has had a reply
    /// since this address's second failure.
    fn fails_for_all(&mut self, context: &mut CallContext<'_, impl BaseRead>) -> bool {
        let others_fail = self.others_fail(context);
        let batch = self.calls.batch(context.index);
        let function = batch.function;
        let since = batch.history.failed_again.unwrap_or(batch.began);
        let health = &mut self.types[function.0].health;
        blame::fails_for_all(health, others_fail, since) && !health.gives_one_up(context.now)
    }

    fn others_fail(&mut self, context: &mut CallContext<'_, impl BaseRead>) -> bool {
        let function = self.calls.batch(context.index).function;
        let mut others = self.calls.iter().filter(|(other, _)| *other != context.index);
        others.any(|(_, batch)| batch.function == function && batch.history.has_failed())
    }

    fn wait_for_function(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        policy: &EndpointConfig,
        failed: &FailedCall,
    ) -> NextAction {
        let function = self.calls.batch(context.index).function;
        self.types[function.0].health.fails_for_all(context.now);
        let text = event_text(context, failed, "; the function fails for every id, so its messages wait");
        context.outputs.event(AlarmKind::EndpointFailing, text);
        self.try_again(context, policy)
    }

    fn try_again(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        policy: &EndpointConfig,
    ) -> NextAction {
        let instance = context.instances.at(context.index);
        instance.failures = instance.failures.saturating_add(1).min(FAILURES_COUNTED_MAX);
        let failures = instance.failures;
        let backoff = Backoff::configured(policy.retry.backoff_first, policy.retry.backoff_max);
        NextAction::Retry(context.instances.backoff(failures, backoff))
    }

    /// Records a failure. Returns the endpoint's configuration and the call that has failed.
    fn record_failure(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        mut failure: Failure,
    ) -> (Arc<EndpointConfig>, FailedCall) {
        context.record_failure(&failure);
        failure.traceback = None;

        let batch = self.calls.batch(context.index);
        let function = &mut self.types[batch.function.0];
        function.last_failure = Some(failure.clone());
        let url = &mut self.breakers[function.breaker];
        let instance = context.instances.at(context.index);
        let call = format!("{} at {}, attempt {}", instance.address, url.url, instance.failures + 1);
        let failed = FailedCall { call, failure };
        url.last_call = Some(failed.clone());
        (Arc::clone(&function.config), failed)
    }
}

/// Describes a failed call for the log. `consequence` is appended to its cause.
fn event_text(
    context: &mut CallContext<'_, impl BaseRead>,
    failed: &FailedCall,
    consequence: &str,
) -> EventText {
    let reason = format!("{}{consequence}", failed.failure);
    EventText::at(context.instance().address.function_type().as_str(), &failed.call, &reason)
}

/// If an address's calls and probes both fail, but no other address fails, its messages are blamed after this
/// multiple of `attempts`. An endpoint without an SDK may never answer probes.
const LONE_FAILURE_FACTOR: u32 = 4;
/// Caps the failure count, because an endpoint may stay down forever.
const FAILURES_COUNTED_MAX: u32 = 1 << 20;
