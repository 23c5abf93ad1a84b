//! `messages drop` for an egress: deletes its outbox, and its backlog an epoch at a time. For a site or a
//! client of the listener, it ends their sessions.

use embassy_time::Instant;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::sentences::DROPPED_BY_OPERATOR;
use fogfun_core::admin::wording;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::connector::{Connector, ConnectorRole};
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;

use super::Connectors;
use super::backlog::StoredBacklog;
use super::held_senders::AllowanceLeft;
use crate::io::ConnectorIndex;
use crate::task_error::TaskError;
use crate::{CONNECTOR_TYPE, InvocationMonitor, Worker};

impl Connectors {
    /// The number of results that wait for the egress of this name on this worker.
    pub(crate) fn count_results(&self, name: &str) -> u64 {
        if let Some(index) = self.find_egress(name) {
            let slot = &self.slots[index];
            return slot.backlog.records() + slot.connector.as_ref().map_or(0, |egress| egress.unsent());
        }
        let orphans = self.orphans.iter().flatten().filter(|orphan| orphan.name == name);
        orphans.map(|orphan| orphan.unsent()).sum()
    }

    /// The number of records that wait for the site (a remote node) or the client of this name, if this
    /// worker runs the MQTT listener.
    pub(crate) fn count_queued(&self, name: &str) -> u64 {
        self.listener().map_or(0, |listener| listener.queued_for(name))
    }

    /// The MQTT listener, if this worker runs it.
    pub(crate) fn listener(&self) -> Option<&dyn Connector> {
        self.slots[self.find_listener()?].connector.as_deref()
    }

    fn find_listener(&self) -> Option<ConnectorIndex> {
        self.open.iter().copied().find(|&index| self.slots[index].role == ConnectorRole::Listener)
    }

    fn find_egress(&self, name: &str) -> Option<ConnectorIndex> {
        self.find(name).filter(|&index| self.slots[index].only_sends())
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Drops the results of an egress until the epoch is full. Returns their number.
    pub(crate) fn drop_results(&mut self, now: Instant, name: &str) -> Result<u64, TaskError> {
        if self.connectors.count_results(name) == 0 || !self.storage.check_sound(KeyGroup::from_id(name)) {
            return Ok(0);
        }
        // Without the module, an egress cannot be distinguished from an ingress, whose session must be kept.
        if self.lifecycle.is_offline() {
            return Err(TaskError::Refused(format!(
                "only a running node can drop the results of `{name}`: start the node, with or without \
                 that egress"
            )));
        }
        let address = Address::new(CONNECTOR_TYPE, name).map_err(TaskError::refused)?;
        if let Some(index) = self.connectors.find_egress(name) {
            self.connectors.check_may_answer(index).map_err(TaskError::Refused)?;
        }
        self.epochs.mark_dirty(now);
        let count = match self.connectors.find_egress(name) {
            Some(index) => self.drop_of_egress(now, index, &address)?,
            None => self.drop_of_orphan(now, &address)?,
        };
        let what = format!("the operator dropped {}", wording::count(count, "result"));
        self.outputs.event(AlarmKind::MessagesDropped, EventText::about(name, &what));
        Ok(count)
    }

    /// Deletes the MQTT listener's queues for a site (a remote node) or a client. Returns their record count.
    pub(crate) fn drop_queued(&mut self, now: Instant, name: &str) -> Result<u64, String> {
        let count = self.connectors.count_queued(name);
        let Some(index) = self.connectors.find_listener() else { return Ok(0) };
        let mut ended = Ok(());
        self.drive(now, index, |listener, api| ended = listener.end_queues(now, name, api));
        ended?;
        let what = format!("the operator dropped its queue of {}", wording::count(count, "record"));
        self.outputs.event(AlarmKind::MessagesDropped, EventText::about(name, &what));
        Ok(count)
    }

    fn drop_of_egress(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        address: &Address,
    ) -> Result<u64, BaseError> {
        let mut backlog = std::mem::take(&mut self.connectors.slots[index].backlog);
        let dropped = self.drop_backlog(now, address, &mut backlog);
        self.connectors.slots[index].backlog = backlog;
        let mut count = dropped?;
        self.drive(now, index, |egress, _| count += egress.drop_unsent(now));
        Ok(count)
    }

    /// Drops the results of an egress that the module no longer declares. The outbox is deleted last, in the
    /// frame that ends the session, because the broker may still hold the packet ids of its results.
    fn drop_of_orphan(&mut self, now: Instant, address: &Address) -> Result<u64, BaseError> {
        let id = address.id();
        let Ok(orphans) = &mut self.connectors.orphans else { return Ok(0) };
        let Some(mut orphan) = orphans.extract_if(.., |orphan| orphan.name == id).next() else {
            return Ok(0);
        };
        let before = orphan.unsent();
        let dropped = self.drop_backlog(now, address, &mut orphan.backlog);
        if orphan.backlog.is_empty() && !orphan.outbox.is_empty() {
            self.delete_outbox(&mut orphan);
        }
        let count = before - orphan.unsent();
        self.end_session(now, orphan);
        dropped.and(Ok(count))
    }

    /// Drops at least one record, and more until the epoch is full.
    fn drop_backlog(
        &mut self,
        now: Instant,
        of: &Address,
        backlog: &mut StoredBacklog,
    ) -> Result<u64, BaseError> {
        let before = backlog.records();
        let page_bytes = self.account.page_bytes();
        while !backlog.is_empty() && (backlog.records() == before || !self.epochs.is_full()) {
            let page = match backlog.held.first_of(|_| true) {
                Some(from) => {
                    let mut page = backlog.read_held(&self.storage, of, from, page_bytes)?;
                    let last = page.last().map(|record| record.arrival);
                    page.retain(|record| {
                        let Some(envelope) = &record.envelope else { return false };
                        backlog.held.take(envelope.caller.as_ref(), record.arrival, AllowanceLeft::Half)
                    });
                    backlog.end_held(last);
                    page
                }
                None => backlog.read_main_queue(&self.storage, of, page_bytes)?,
            };

            if page.is_empty()
                && let Some(from) = backlog.refused.begin_drop()
            {
                let refused = backlog.read_refused(&self.storage, of, from, page_bytes)?;
                for (_, record) in refused.records {
                    backlog.remove(&record);
                    record.delete(now, of, &mut self.storage, &mut self.epochs);
                }
                backlog.refused.end_read(refused.end);
            }

            for record in page {
                backlog.remove(&record);
                record.delete(now, of, &mut self.storage, &mut self.epochs);
                if let Some(envelope) = &record.envelope {
                    self.reject_question(
                        now,
                        of.key_group(),
                        of,
                        envelope,
                        &Failure::new(DROPPED_BY_OPERATOR),
                    );
                }
            }
            backlog.take_lost();
        }

        Ok(before - backlog.records())
    }
}
