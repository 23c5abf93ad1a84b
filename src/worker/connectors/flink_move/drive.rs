//! Wires [`MoveState`](super::MoveState) to the worker's other parts: the check at a start, the answers to
//! the gateway, and the messages to and from functions that have moved to Flink.

use embassy_time::Instant;
use fogfun_core::connector::flink_move::{
    HAS_MOVED, MovePhase, MoveQuery, MoveReport, NO_GATEWAY, RemainingCounts,
};
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_core::value::TypeName;
use fogfun_core::value::question::QUESTION_TYPENAME;

use super::{damage, read_page, relayed, unbound};
use crate::channels::credit_of;
use crate::connectors::Connectors;
use crate::epochs::Urgency;
use crate::instances::{Instance, InstanceIndex};
use crate::io::AddressedEnvelope;
use crate::io::{ChannelItem, FlinkMoveItem};
use crate::{InvocationMonitor, Worker, WorkerConfig};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Handles the next queued item of a move to Flink: answers a query of the gateway, or passes a worker's
    /// report on to the gateway.
    pub(crate) fn advance_move(&mut self, now: Instant) {
        let Some((from, item)) = self.connectors.moving.pop() else { return };
        let report = match item {
            FlinkMoveItem::Report(report) => report,
            FlinkMoveItem::Query(MoveQuery::Remaining(_)) => self.count_remaining(now),
            FlinkMoveItem::Query(MoveQuery::States(after)) => {
                read_page(now, &self.storage, &self.instances, &after, self.account.page_bytes())
            }
        };
        let Some(gateway) = self.connectors.moving.gateway() else { return };
        if !self.connectors.open.contains(&gateway) {
            self.channels.pass(from, ChannelItem::Move(Box::new(FlinkMoveItem::Report(report))));
        } else if let Some(report) = self.connectors.moving.gather(now, self.config.index, report) {
            self.drive(now, gateway, |connector, api| {
                connector.handle_driver_message(&DriverMessage::new(report), api)
            });
        }
    }

    /// Applies the current phase of the move to Flink, and counts what this worker has yet to run or to hand
    /// over. Reports an obstacle instead if the move cannot proceed.
    fn count_remaining(&mut self, now: Instant) -> MoveReport {
        if self.connectors.moving.take_change() {
            self.tell_intake(now);
        }
        let phase = self.connectors.phase();
        if phase.has_left() {
            self.downtime = None;
            self.fire_timers(now);
        } else if let Some(text) = damage(&self.storage) {
            return MoveReport::Obstacle(text);
        } else if self.instances.awaits_migration() {
            return MoveReport::Obstacle(
                "states are being renamed or deleted: wait until that is finished".to_owned(),
            );
        } else if let Some(text) = (phase == MovePhase::Here).then(|| unbound(&self.instances)).flatten() {
            return MoveReport::Obstacle(text);
        }
        let slots = &self.connectors.slots;
        let unsent = self.channels.unsent_count() as u64;
        let operations = (self.operations.running_count() + self.operations.waiting_count()) as u64;
        let waiting = self.instances.held().envelopes + operations + unsent;
        let backlog = self.connectors.moving.gateway().map_or(0, |gateway| slots[gateway].backlog.records());
        let undelivered = self.timers.count() as u64 + unsent + backlog;
        let (sent, received) = self.channels.traffic();
        MoveReport::Remaining(RemainingCounts { waiting, undelivered, sent, received })
    }

    /// Passes an address's first message to the gateway, because its function has moved to Flink.
    pub(crate) fn relay_first(&mut self, now: Instant, at: InstanceIndex) {
        self.consume_first(now, at);
        let Instance { address, mailbox, group, .. } = self.instances.at(at);
        if let Some(waiting) = mailbox.pop() {
            let group = *group;
            let message = relayed(AddressedEnvelope { target: address.clone(), envelope: waiting.envelope });
            self.epochs.add_dirty(credit_of(&message) as usize);
            self.send(now, group, message);
        }
        self.instances.queue_next(at);
    }

    /// Delivers what a function on Flink sends to the node.
    pub(crate) fn take_from_gateway(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        message: AddressedEnvelope,
    ) {
        let from = self.connectors.slots[index].home().key_group;
        self.epochs.add_dirty(credit_of(&message) as usize);
        let name = if *message.target.function_type() == CONNECTOR_TYPE {
            TypeName::parse(message.target.id()).ok()
        } else {
            None
        };
        let Some(egress) = name.and_then(|name| self.config.application.egress(&name)).map(ConnectorIndex)
        else {
            self.send(now, from, message);
            return;
        };
        if let Some(caller) = &message.envelope.caller {
            let function = self.functions.index_of(caller.function_type());
            self.functions.flows().went_out(function, self.connectors.flow_of(egress));
        }
        let envelope = message.envelope;
        if envelope.value.typename == QUESTION_TYPENAME {
            // The question's headers already contain the time at which it was asked.
            return self.pass_question(now, egress, from, envelope);
        }
        self.pass_to_connector(now, egress, from, envelope.caller, envelope.value, Urgency::Prompt);
    }
}

impl Connectors {
    /// Refuses to start if the module cannot continue from the stored phase of the move.
    pub(crate) fn check_phase(&self, config: &WorkerConfig) -> Result<(), BaseError> {
        let phase = self.phase();
        if phase != MovePhase::Here && self.moving.gateway().is_none() {
            return Err(BaseError::Conflict(NO_GATEWAY.to_owned()));
        }
        match config.application.why_not_on_flink() {
            Some(why) if phase.has_left() => Err(BaseError::Conflict(format!("{HAS_MOVED}, and {why}"))),
            _ => Ok(()),
        }
    }
}
