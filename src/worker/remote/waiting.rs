//! Releases the addresses that wait: for a function's state declarations, a permit, a circuit breaker or
//! their backoff.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::wording;
use fogfun_core::remote::call::EndpointIndex;
use fogfun_core::remote::program::ProcessIndex;

use super::batch::CallProgress;
use super::{RemoteCalls, RemoteType, StateDiscovery};
use crate::instances::Instances;
use crate::outputs::OutputQueue;

impl RemoteCalls {
    /// Releases the held addresses whose wait is over.
    pub(crate) fn handle_timeout(&mut self, now: Instant, instances: &mut Instances) {
        (0..self.breakers.len()).for_each(|breaker| self.release(now, breaker, instances));
        let mut from = 0;
        while let Some(&function) = self.awaited.range(from..).next() {
            from = function + 1;
            if self.types[function].held_until().is_some_and(|until| until <= now) {
                self.types[function].held.drain(..).for_each(|index| instances.requeue(index));
            }
            self.release_permits(now, function, instances);
        }
    }

    /// Handles a process that has started to serve: its addresses may call again, and the countdown of the
    /// pauses that hung calls have caused starts.
    pub(crate) fn hasten(
        &mut self,
        now: Instant,
        endpoint: EndpointIndex,
        process: ProcessIndex,
        instances: &mut Instances,
    ) {
        let is_served = |function: &RemoteType| function.endpoint == endpoint && function.process == process;
        let function_of = |index| self.calls.get(index).map(|batch| &self.types[batch.function.0]);
        instances.retry(Instant::MAX, |index| function_of(index).is_some_and(is_served));
        for function in 0..self.types.len() {
            if is_served(&self.types[function]) {
                self.types[function].serving_since = now;
                self.types[function].permits.quarantine.on_serving(now);
                let breaker = self.types[function].breaker;
                self.breakers[breaker].breaker.close();
                self.release(now, breaker, instances);
            }
        }
    }

    /// Queues the addresses that a circuit breaker admits. Must be called whenever a call ends.
    pub(super) fn release(&mut self, now: Instant, breaker: usize, instances: &mut Instances) {
        self.breakers[breaker].breaker.afford(self.budget.window(breaker));
        while let Some(index) = self.breakers[breaker].breaker.released(now) {
            self.calls.batch(index).admit(now);
            instances.requeue(index);
        }
    }

    pub(super) fn release_permits(&mut self, now: Instant, function: usize, instances: &mut Instances) {
        while let Some((index, risk)) = self.types[function].permits.released(now) {
            self.calls.batch(index).permit = Some(risk);
            instances.requeue(index);
        }
        if self.types[function].permits.waiting() == 0 && self.types[function].held.is_empty() {
            self.awaited.remove(&function);
        }
    }

    /// Marks a function's declared states as known, and releases the addresses that waited for them.
    pub(super) fn states_known(&mut self, function: usize, instances: &mut Instances) {
        self.types[function].learning = StateDiscovery::Known;
        self.types[function].held.drain(..).for_each(|index| instances.requeue(index));
    }

    /// The batches of the functions behind a circuit breaker.
    pub(super) fn batches_at(&self, breaker: usize) -> impl Iterator<Item = &CallProgress> {
        let batches = self.calls.iter().map(|(_, batch)| batch);
        batches.filter(move |batch| self.types[batch.function.0].breaker == breaker)
    }

    pub(super) fn report_up(
        &self,
        name: &str,
        breaker: usize,
        down_for: Duration,
        outputs: &mut OutputQueue,
    ) {
        let seconds = down_for.as_secs();
        let ids = wording::count(self.batches_at(breaker).count() as u64, "id");
        outputs.event(
            AlarmKind::EndpointUp,
            format!("{name} answers again after {seconds} s; messages for {ids} had to wait"),
        );
    }
}
