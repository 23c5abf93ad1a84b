//! Passes an operator's test record to the ingresses, and reports if they have not routed it.
//!
//! An ingress tells no sender what has become of a record. But it decides at once, so the worker's counts of
//! dead letters and of dropped records differ by exactly this record.

use embassy_time::Instant;
use fogfun_core::admin::{AdminReply, Counter, DeadLetterSummary};
use fogfun_core::connector::UNDECODED_TYPENAME;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::Headers;
use fogfun_core::value::{Address, TypedValue};

use super::parse_address;
use crate::task_error::TaskError;
use crate::{InvocationMonitor, Worker};

/// The counters of the records that an ingress drops without a dead letter, each with its reason.
const DROPS: [(Counter, &str); 2] = [
    (Counter::RecordsRepeated, "the record was dropped as a repeat: give it a new message id"),
    (Counter::RecordsEmpty, "the record was ignored, because its payload is empty"),
];

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// `receiver` is the address `namespace/name/id` that the record must reach.
    pub(super) fn send_record(
        &mut self,
        now: Instant,
        topic: &str,
        payload: &str,
        receiver: Option<&str>,
    ) -> Result<AdminReply, TaskError> {
        self.check_takes_messages()?;
        if let Some(receiver) = receiver {
            let (function_type, id) = Address::split(receiver).ok_or_else(|| {
                TaskError::Refused(format!("`{receiver}` is not an address `namespace/name/id`"))
            })?;
            self.check_receiver(topic, payload, &parse_address(function_type, id)?)?;
        }

        let letters_before = self.dead_letters.status(&self.storage);
        let drops_before = DROPS.map(|(counter, _)| self.count_of(counter));
        let count = self.send_test_record(now, topic, payload.as_bytes());

        if let Some(reason) = self.new_refusal(&letters_before) {
            return Err(TaskError::Refused(format!(
                "the record was refused, and is a dead letter: {reason}"
            )));
        }
        for ((counter, reason), before) in DROPS.into_iter().zip(drops_before) {
            if self.count_of(counter) > before {
                return Err(TaskError::refused(reason));
            }
        }
        Ok(AdminReply::Done { count })
    }

    /// Refuses a record that would miss `receiver`, or would also reach another id of its function. It reads
    /// the ingresses of all workers, so that all workers decide alike.
    fn check_receiver(&self, topic: &str, payload: &str, receiver: &Address) -> Result<(), TaskError> {
        let mut headers = Headers::new();
        headers.push("topic", topic.as_bytes());
        let value = TypedValue::new(UNDECODED_TYPENAME, payload.as_bytes());
        let record = Envelope::new(None, value, Some(headers.into()));

        let connectors = self.config.application.connectors();
        let mut reached: Vec<_> = connectors.iter().flat_map(|config| config.addressees(&record)).collect();
        reached.retain(|address| address.function_type() == receiver.function_type());

        let id = receiver.id();
        let fault = match reached.iter().find(|address| address.id() != id) {
            Some(other) => format!("it would go to `{}`", other.id()),
            None if reached.is_empty() => format!("its topic and payload do not name `{id}`"),
            None => return Ok(()),
        };
        Err(TaskError::Refused(format!("the record was not sent to `{id}`, because {fault}")))
    }

    /// The reason of a dead letter that an ingress has made since `before` was taken.
    fn new_refusal(&self, before: &[DeadLetterSummary]) -> Option<String> {
        let total = |group: &DeadLetterSummary| group.letters + group.dropped;
        let has_grown = |group: &DeadLetterSummary| {
            let earlier = before.iter().find(|earlier| earlier.of == group.of && earlier.kind == group.kind);
            total(group) > earlier.map_or(0, total)
        };
        let connectors = self.config.application.connectors();
        let is_of_connector =
            |group: &DeadLetterSummary| connectors.iter().any(|config| config.name().as_str() == group.of);

        let mut groups = self.dead_letters.status(&self.storage).into_iter();
        Some(groups.find(|group| has_grown(group) && is_of_connector(group))?.newest?.reason)
    }

    fn count_of(&self, counter: Counter) -> u64 {
        self.outputs.counters().find(|(name, _)| name == counter.as_str()).map_or(0, |(_, count)| count)
    }
}
