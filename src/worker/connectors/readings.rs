//! Decides which values for connectors may wait for a late commit.
//!
//! A *reading* is a value for an egress that [takes readings](fogfun_core::connector::ConnectorConfig). Its
//! [`Urgency`] travels with it, so that what the connectors post and write on its behalf is deferrable too:
//! in the outbox of a shared session, or in the listener's queues. Once a value has waited in a backlog, it
//! is committed promptly.
//!
//! docs/internals/protocols/epochs.md has the schedules.

use embassy_time::{Duration, Instant};
use fogfun_core::connector::AllConfigs;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::question::QUESTION_TYPENAME;
use fogfun_core::value::{Address, TypedValue};

use super::{ConnectorSlot, Connectors};
use crate::epochs::{EpochTracker, Urgency};
use crate::io::ConnectorIndex;

impl Connectors {
    pub(super) fn find_readings(&mut self, late: Duration, module: &AllConfigs) {
        for slot in self.slots.iter_mut() {
            slot.takes_readings = late > Duration::MIN && slot.config.takes_readings(module);
        }
    }

    #[inline]
    pub(crate) fn urgency_of_result(&self, egress: ConnectorIndex, value: &TypedValue) -> Urgency {
        if self.slots[egress].takes_readings && value.typename != QUESTION_TYPENAME {
            Urgency::Deferrable
        } else {
            Urgency::Prompt
        }
    }

    /// The urgency of a value that another worker has sent in this worker's working epoch.
    pub(crate) fn urgency_from_channel(&self, target: &Address, envelope: &Envelope) -> Urgency {
        match self.find(target.id()) {
            // A post does not show its cause. But if that was urgent, the sender has made this epoch awaited.
            Some(index) if self.slots[index].is_posted(envelope) => Urgency::Deferrable,
            Some(index) => self.urgency_of_result(index, &envelope.value),
            None => Urgency::Prompt,
        }
    }
}

impl ConnectorSlot {
    /// Marks the working epoch as changed because the connector gets a value. A record for an ingress is
    /// deferrable, because the ingress decides itself whether it needs a prompt commit.
    #[inline]
    pub(super) fn mark_value(
        &self,
        now: Instant,
        envelope: &Envelope,
        urgency: Urgency,
        epochs: &mut EpochTracker,
    ) {
        epochs.mark(now, if self.takes_in(envelope) { Urgency::Deferrable } else { urgency });
    }

    /// The urgency of the changes that a dirty connector has made itself.
    pub(super) fn urgency_of_changes(&self) -> Urgency {
        let may_be_late = self.connector.as_ref().is_some_and(|connector| connector.may_commit_late());
        if may_be_late { Urgency::Deferrable } else { Urgency::Prompt }
    }
}
