//! The status of a worker's endpoints, and of the functions there that fail for every id.

use embassy_time::Instant;
use fogfun_core::admin::{EndpointStatus, FailingFunction, MethodStatus};
use fogfun_core::remote::url::{ServerAddress, without_query};

use super::batch::{CallProgress, ProbePurpose};
use super::{RemoteCalls, UrlBreaker};
use crate::instances::{InstanceIndex, Instances};
use crate::io::QUICK_CALL;

impl RemoteCalls {
    pub(crate) fn status(&self, instances: &Instances) -> Vec<EndpointStatus> {
        let of = |(index, url): (usize, &UrlBreaker)| {
            let functions =
                || self.types.iter().enumerate().filter(|(_, function)| function.breaker == index);
            let for_permits: usize = functions().map(|(_, function)| function.permits.waiting()).sum();
            let failing: Vec<_> = functions().filter_map(|(function, _)| self.failing(function)).collect();

            let batches =
                self.calls.iter().filter(|(_, batch)| self.types[batch.function.0].breaker == index);
            let since = |batch: &CallProgress| {
                batch.history.timed_out_since.or(batch.is_in_flight().then_some(batch.began))
            };
            let unanswered = batches.filter_map(|(instance, batch)| Some((since(batch)?, instance))).min();

            let programs = || functions().filter(|(_, function)| function.is_program());
            EndpointStatus {
                url: self.name_of_url(index),
                program: match &url.url.server {
                    ServerAddress::Program(process) => Some(process.to_string()),
                    ServerAddress::Tcp { .. } | ServerAddress::Unix { .. } => None,
                },
                in_flight: url.breaker.in_flight() as u64,
                places: url.permits as u64,
                waiting: (for_permits + url.breaker.waiting()) as u64,
                failures: url.breaker.is_down().map_or(0, |(failures, _)| u64::from(failures)),
                down_since_ms: url.down_since.map(|since| since.as_millis()),
                failing_since_ms: failing.iter().map(|function| function.since_ms).min(),
                failing,
                unanswered_since_ms: unanswered.map(|(since, _)| since.as_millis()),
                unanswered: unanswered
                    .and_then(|(_, index)| instances.peek(index))
                    .map(|instance| instance.address.to_string()),
                refused: self
                    .batches_at(index)
                    .find_map(|batch| Some(batch.history.refused.clone()?.into_failure().to_string())),
                answered_ms: programs().next().and(url.answered).map(|answered| answered.as_millis()),
                methods: programs().flat_map(|(function, _)| self.methods(function, instances)).collect(),
                unused_attributes: programs()
                    .flat_map(|(_, function)| function.methods.unused_attributes(function.name.as_str()))
                    .collect(),
                last_error: url
                    .last_call
                    .as_ref()
                    .map(|failed| format!("{}: {}", failed.call, failed.failure)),
                last_failure: url.last_call.as_ref().map(|failed| failed.failure.clone()),
                failures_by_type: (self.types.iter().filter(|function| function.breaker == index))
                    .filter_map(|function| Some((function.name.to_string(), function.last_failure.clone()?)))
                    .collect(),
            }
        };

        self.breakers.iter().enumerate().map(of).collect()
    }

    /// Returns a URL as users see it. URLs that differ only in their hidden query get the name of a function
    /// too, because each metric needs labels of its own.
    fn name_of_url(&self, index: usize) -> String {
        let url = &self.breakers[index].url;
        let is_twin = |other: &UrlBreaker| {
            other.url != *url
                && other.url.server == url.server
                && without_query(&other.url.path) == without_query(&url.path)
        };
        match self.types.iter().find(|function| function.breaker == index) {
            Some(function) if self.breakers.iter().any(is_twin) => format!("{url} for {}", function.name),
            _ => url.to_string(),
        }
    }

    fn methods(&self, index: usize, instances: &Instances) -> impl Iterator<Item = MethodStatus> {
        let batches = self.calls.iter().filter(move |(_, batch)| batch.function.0 == index);
        let waits = batches.filter_map(|(instance, batch)| {
            let next = instances.peek(instance)?.mailbox.in_memory().next();
            Some((batch.waits_since?, next.map(|waiting| &waiting.envelope)))
        });
        let function = &self.types[index];
        function.methods.status(function.name.as_str(), waits)
    }

    /// Whether the function has failed for this instance, or fails for all; `None` if there is no call.
    pub(crate) fn has_failed(&self, index: InstanceIndex) -> Option<bool> {
        let batch = self.calls.get(index)?;
        Some(batch.history.has_failed() || self.types[batch.function.0].health.fails_since().is_some())
    }

    /// Whether the instance has a call in flight, and nothing suggests that its reply will be slow.
    pub(crate) fn is_quick_call(&self, index: InstanceIndex) -> bool {
        let Some(batch) = self.calls.get(index) else { return false };
        let function = &self.types[batch.function.0];
        let is_slow = function.per_message_us.iter().all(|us| *us > QUICK_CALL.as_micros());
        let is_retry = batch.history.has_failed() || batch.history.timed_out_since.is_some();
        batch.is_in_flight() && !is_slow && !is_retry && self.breakers[function.breaker].down_since.is_none()
    }

    /// Whether addresses wait for the permits of a function whose endpoint has just replied.
    pub(crate) fn has_backlog(&self, now: Instant) -> bool {
        self.awaited_types().any(|function| {
            let answered = self.breakers[function.breaker].answered;
            function.permits.waiting() > 0 && answered.is_some_and(|answered| now < answered + QUICK_CALL)
        })
    }

    /// Returns the status of a function that fails for every id. It needs a failed message that still waits,
    /// because a function that was removed from its endpoint never sends the answer that would clear the
    /// failure. The hangs of a single id do not count.
    fn failing(&self, index: usize) -> Option<FailingFunction> {
        let function = &self.types[index];
        let since = function.health.fails_since()?;
        let has_failed = |batch: &CallProgress| {
            batch.history.has_failed() || matches!(batch.probe, Some(ProbePurpose::CauseOf(_)))
        };
        let failed = self.calls.iter().filter(|(_, batch)| batch.function.0 == index && has_failed(batch));
        (failed.count() > usize::from(function.permits.quarantine.covers_all())).then(|| FailingFunction {
            function_type: function.name.to_string(),
            since_ms: since.as_millis(),
            error: function.last_failure.as_ref().map(ToString::to_string).unwrap_or_default(),
            has_bad_messages: self
                .calls
                .iter()
                .any(|(_, it)| it.function.0 == index && it.history.error.is_some()),
        })
    }
}
