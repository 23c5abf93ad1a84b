//! Keeps a quick program busy with more calls than may run at once.
//!
//! A node and its program work at the same time only while each has enough calls at hand. But `pool_size`
//! also limits the calls that block or await, and so protects a slow service. A call beyond that limit is
//! therefore marked as *extra*, and the program runs it only while no other call is running.
//!
//! | event | consequence |
//! |---|---|
//! | many small replies in a row ask for extra calls | the URL and their functions get more permits |
//! | any other outcome | they get their usual permits again |
//! | a call blocks, or has a large reply | the program declines the extra calls, which keep their turn |
//!
//! Invariant: a call that is not extra was within the usual limits when it was sent, counting all extra calls
//! in flight. So no more calls run at once than without extra calls.

use fogfun_core::remote::call::CallOutcome;
use fogfun_core::state::base::BaseRead;

use super::RemoteCalls;
use super::breaker::UrlHealthSignal;
use crate::call_context::{CallContext, NextAction};
use crate::instances::{InstanceIndex, SchedulingState};

/// How many times as many calls may be in flight. The memory for an extra call's reply is counted at that
/// fraction, so together they take the same. The program sends at most one large reply among them.
pub(super) const EXTRA_FACTOR: usize = 4;
/// How many replies in a row must ask for extra calls. Chosen: twice `CALLS_MAX`, so that a program whose
/// calls often block or are large gets none to decline.
const REQUESTS_MIN: u32 = 256;
/// Extra calls raise the calls in flight to a process to at most this number. After a crash, the supervisor
/// repeats all of them one by one.
const CALLS_MAX: usize = 128;
/// The most bytes of a request and its reply that allow extra calls. Chosen: with larger ones, the bytes cost
/// far more than the waits, and the program would only hold more of them.
const CALL_BYTES_MAX: usize = 8 * 1024;

/// The permits of a URL with extra calls, on one of that many workers.
pub(super) fn permits_with_extra(permits: usize, workers: usize) -> usize {
    (EXTRA_FACTOR * permits).min(CALLS_MAX.div_ceil(workers)).max(permits)
}

impl RemoteCalls {
    /// Whether an address's admitted call exceeds the calls that may run at once.
    pub(super) fn is_extra(&mut self, index: InstanceIndex) -> bool {
        let batch = self.calls.batch(index);
        let function = &self.types[batch.function.0];
        let url = &self.breakers[function.breaker];
        let exceeds_function = batch.permit.is_some_and(|risk| function.permits.is_extra(risk));
        batch.probe.is_none() && (exceeds_function || url.breaker.admitted() > url.permits)
    }

    /// Allows or ends extra calls, according to the outcome of an address's call.
    pub(super) fn resize_permits(&mut self, index: InstanceIndex, outcome: &CallOutcome) {
        let batch = self.calls.batch(index);
        let function = &mut self.types[batch.function.0];
        let url = &mut self.breakers[function.breaker];
        let asks_for_extra = matches!(outcome, CallOutcome::Answered { takes_extra_calls: true, body, .. }
            if batch.sizes.request_bytes + body.len() <= CALL_BYTES_MAX);
        url.requests_for_extra = if asks_for_extra { url.requests_for_extra.saturating_add(1) } else { 0 };

        let permits =
            if url.requests_for_extra >= REQUESTS_MIN { url.permits_with_extra } else { url.permits };
        function.permits.resize(permits);
        url.breaker.resize(permits);
    }

    /// Lets an address whose call was declined wait for the next permit.
    pub(super) fn handle_declined(&mut self, context: &mut CallContext<'_, impl BaseRead>) -> NextAction {
        let breaker = self.leave_breaker(context, UrlHealthSignal::Unused);
        self.discard_reply(context.index, context.instances);

        let batch = self.calls.batch(context.index);
        let function = batch.function.0;
        let Some(risk) = batch.permit.take() else { unreachable!("a call in flight has a permit") };
        self.types[function].permits.queue_first(context.index, risk);
        self.awaited.insert(function);
        context.instances.set_status(context.index, SchedulingState::Held);

        self.release_permits(context.now, function, context.instances);
        self.release(context.now, breaker, context.instances);
        NextAction::Nothing
    }
}
