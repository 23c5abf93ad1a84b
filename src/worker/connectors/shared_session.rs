//! Carries the posts and the updates of a [shared session](fogfun_core::connector::shared_session) between
//! its connectors.
//!
//! Neither posts nor updates need channel credit. A worker whose backlog is full grants no credit, so two
//! such workers could otherwise deadlock, each waiting for the session on the other. An egress limits its
//! posts by its share of the outboxes instead.

use embassy_time::Instant;
use fogfun_core::connector::shared_session::SessionUpdate;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::TypedValue;

use super::Connectors;
use crate::channels::WorkerChannels;
use crate::epochs::Urgency;
use crate::io::AddressedEnvelope;
use crate::io::{ChannelItem, ConnectorIndex, WorkerIndex};
use crate::{InvocationMonitor, Worker, WorkerConfig};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(super) fn post_at_once(
        &mut self,
        now: Instant,
        from: ConnectorIndex,
        to: ConnectorIndex,
        value: TypedValue,
        urgency: Urgency,
    ) {
        let envelope = Envelope::new(None, value, None);
        self.epochs.mark(now, urgency);
        let Some(worker) = self.connectors.other_worker_of(to, &self.config) else {
            let from = self.connectors.slots[from].home().key_group;
            return self.pass_envelope(now, to, from, envelope, urgency);
        };

        let receiver = &mut self.connectors.slots[to];
        if let Some(load) = &mut receiver.reported_load {
            load.queued += 1;
        }
        self.channels.post(worker, AddressedEnvelope { target: receiver.home().address.clone(), envelope });
    }
}

impl Connectors {
    pub(super) fn other_worker_of(
        &self,
        connector: ConnectorIndex,
        config: &WorkerConfig,
    ) -> Option<WorkerIndex> {
        let worker = config.placement.owner(self.slots[connector].home().key_group);
        (worker != config.index).then_some(worker)
    }

    pub(crate) fn send_session_update(
        &mut self,
        now: Instant,
        to: ConnectorIndex,
        update: SessionUpdate,
        config: &WorkerConfig,
        channels: &mut WorkerChannels,
    ) {
        if let Some(worker) = self.other_worker_of(to, config) {
            return channels.pass(worker, ChannelItem::SessionUpdate(Box::new((to, update))));
        }

        match update {
            SessionUpdate::OutboxLoad { owner, load } => self.slots[owner].reported_load = Some(load),
            // The connector may not have been opened, because its key group is damaged.
            _ if !self.runs_here(to) => {}
            SessionUpdate::FormerOutboxSent { owner } => self.release_egress(now, to, owner),
            SessionUpdate::FormerSession { .. } | SessionUpdate::Session(_) => {
                self.slots[to].session_updates.push(update);
                self.flush_later(to);
            }
        }
    }
}
